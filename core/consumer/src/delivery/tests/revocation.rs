//! Graceful revocation.

use std::collections::BTreeSet;

use super::*;

/// Assigns partitions 0 and 1, with ten records each.
fn filled(auto_commit: bool) -> Arc<Delivery> {
    let delivery = delivery(1 << 20, auto_commit);
    install(&delivery, &[(0, 0), (1, 0)]);
    for partition in [0, 1] {
        push(&delivery, partition, epoch(&delivery, partition), 0..10).unwrap();
    }
    delivery
}

fn only(partition: u32) -> BTreeSet<TopicPartition> {
    BTreeSet::from([tp(partition)])
}

#[test]
fn a_revoked_partition_stops_delivering_but_commits_until_its_release() {
    let delivery = filled(false);
    let batch = delivery.polls.try_next(4).unwrap().unwrap();
    delivery.assignment.revoke(&only(0));
    let rest = delivery.polls.try_next(100).unwrap().unwrap();
    assert_eq!(offsets(&rest), (0..10).map(|offset| (1, offset)).collect::<Vec<_>>());
    delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).unwrap();
    delivery.assignment.release(&only(0));
    assert_eq!(delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).unwrap_err().stale(), [tp(0)]);
    assert_eq!(delivery.polls.try_next(100).unwrap_err().stale(), [tp(0)], "the next poll reports it");
}

#[test]
fn records_requeued_during_a_revocation_are_neither_committed_nor_delivered() {
    let delivery = filled(true);
    let batch = delivery.polls.try_next(4).unwrap().unwrap();
    delivery.assignment.revoke(&only(0));
    delivery.polls.requeue(&batch);
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 0, "the next owner starts there");
    assert!(delivery.polls.try_next(100).unwrap().unwrap().iter().all(|record| *record.partition() == tp(1)));
    assert!(delivery.assignment.release(&only(0)).is_empty(), "nothing of it was processed");
}

#[test]
fn a_partition_is_drained_at_the_next_poll() {
    let delivery = filled(false);
    let batch = delivery.polls.try_next(4).unwrap().unwrap();
    delivery.assignment.revoke(&only(0));
    assert!(delivery.assignment.drained(&only(0)).now_or_never().is_none(), "its records may be in progress");
    drop(batch);
    assert!(delivery.assignment.drained(&only(0)).now_or_never().is_none(), "its records may still be in progress");
    let _poll = delivery.polls.begin_wait();
    assert!(delivery.assignment.drained(&only(0)).now_or_never().is_some());
}
