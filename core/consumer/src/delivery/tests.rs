//! Unit tests of the delivery component, and their helpers.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use proptest::prelude::*;
use tokio::time::Duration;

use super::*;
use crate::batch::tests::frame;
use crate::batch::{AssignmentEpoch, Batch};
use crate::delivery::state::{Buffer, FinishRule, MAX_TURN};
use crate::error::{ErrorKind, Result};
use crate::settings::{CommitMode, Spelling};
use crate::types::{Iteration, Rebalance, State, TopicPartition};
use cursus_wire::Topic;

mod budget;
mod events;
mod flow;
mod iterators;
mod poll_timer;
mod progress;
mod requeue;
mod revocation;
mod topics;
mod wake_ups;

pub(super) fn topic() -> Topic {
    Topic::new("t").unwrap()
}

pub(super) fn tp(partition: u32) -> TopicPartition {
    TopicPartition::new(topic(), partition)
}

pub(super) fn delivery(max_buffered: u64, auto_commit: bool) -> Arc<Delivery> {
    let mode = if auto_commit { CommitMode::Auto } else { CommitMode::Manual };
    configured(Config { max_buffered, ..config(mode) })
}

fn config(commit_mode: CommitMode) -> Config {
    Config {
        consumer_id: 1,
        max_buffered: 1 << 20,
        max_poll_records: 500,
        max_poll_bytes: usize::MAX,
        max_poll_interval: Duration::from_secs(300),
        commit_mode,
        has_group: true,
        spelling: Spelling::Snake,
    }
}

fn configured(config: Config) -> Arc<Delivery> {
    Arc::new(Delivery::new(config, Some(topic())))
}

pub(super) fn install(delivery: &Delivery, partitions: &[(u32, u64)]) {
    let start = |position| Start { position, committed: None };
    let starts = partitions.iter().map(|(partition, position)| (tp(*partition), start(*position))).collect();
    delivery.assignment.install(&topic(), &starts, None, false);
}

pub(super) fn epoch(delivery: &Delivery, partition: u32) -> AssignmentEpoch {
    delivery.assignment.get(&tp(partition)).unwrap().epoch
}

pub(super) fn push(
    delivery: &Arc<Delivery>,
    partition: u32,
    epoch: AssignmentEpoch,
    offsets: std::ops::Range<u64>,
) -> Result<u64, Stale> {
    let fetch_epoch = delivery.assignment.get(&tp(partition)).map_or(0, |owned| owned.fetch_epoch);
    let reservation = delivery
        .intake
        .reserve(&tp(partition), epoch, fetch_epoch, Demand::Frame(1))
        .now_or_never()
        .expect("memory is available")?;
    delivery.intake.push(&tp(partition), epoch, fetch_epoch, frame("t", partition, offsets), reservation)
}

/// The offset that an automatic commit would send.
fn stored(delivery: &Delivery, partition: u32) -> Option<u64> {
    delivery.offsets.0.lock_settling_leases().buffer[&tp(partition)].progress.processed()
}

/// Takes records as the handler scheduler does when it starts a call.
fn start_call(delivery: &Delivery, partition: u32, records: usize) -> Batch {
    let (slice, _) = delivery.handlers.access(|view| {
        let slice = view.dequeue(&tp(partition), records, usize::MAX).expect("records are buffered");
        view.progress(&tp(partition)).deliver(slice.offsets(), tokio::time::Instant::now());
        slice
    });
    Batch::new(1, None, vec![slice])
}

fn offsets(batch: &Batch) -> Vec<(u32, u64)> {
    batch.iter().map(|record| (record.partition().partition, record.offset())).collect()
}

#[test]
fn records_below_the_position_are_dropped_and_gaps_counted() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 5)]);
    let epoch = epoch(&delivery, 0);
    assert_eq!(push(&delivery, 0, epoch, 0..5), Ok(5), "nothing new");
    assert_eq!(push(&delivery, 0, epoch, 3..8), Ok(8));
    assert_eq!(push(&delivery, 0, epoch, 10..12), Ok(12));
    let batch = delivery.polls.try_next(100).unwrap().unwrap();
    assert_eq!(offsets(&batch), [(0, 5), (0, 6), (0, 7), (0, 10), (0, 11)]);
    let counts = delivery.intake.counts();
    assert_eq!((counts.dropped, counts.skipped, counts.records), (7, 2, 5));
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 12);
    assert!(delivery.polls.try_next(100).unwrap().is_none());
}

#[test]
fn a_poll_is_bounded_and_the_position_follows_polls_not_fetches() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    assert_eq!(offsets(&delivery.polls.try_next(4).unwrap().unwrap()).len(), 4);
    let owned = delivery.assignment.get(&tp(0)).unwrap();
    assert_eq!((owned.position, owned.fetched), (4, 10));
    assert_eq!(delivery.intake.counts().buffered_bytes, owned.buffered);
    let rest = delivery.polls.try_next(100).unwrap().unwrap();
    assert_eq!(delivery.intake.counts().buffered_bytes, 0);
    assert_eq!(delivery.intake.counts().held_bytes, rest.slices()[0].frame.bytes(), "the application has it now");
    drop(rest);
    assert_eq!(delivery.intake.counts().held_bytes, 0);
}

#[test]
fn an_ended_assignment_is_reported_once_and_rejects_pushes_polls_and_commits() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 0)]);
    let old = epoch(&delivery, 0);
    push(&delivery, 0, old, 0..10).unwrap();
    let batch = delivery.polls.try_next(6).unwrap().unwrap();
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(delivery.lifecycle.state(), State::Rebalancing);
    assert_eq!(push(&delivery, 0, old, 10..20), Err(Stale));
    assert_eq!(
        delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).unwrap_err().kind(),
        ErrorKind::Rebalancing
    );
    install(&delivery, &[(0, 0)]);
    assert_eq!(push(&delivery, 0, old, 10..20), Err(Stale), "the partition has a new epoch");
    assert_eq!(delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).unwrap_err().stale(), [tp(0)]);
    let error = delivery.polls.try_next(5).unwrap_err();
    assert_eq!((error.kind(), error.stale()), (ErrorKind::Rebalancing, &[tp(0), tp(1)][..]));
    assert!(delivery.polls.try_next(5).unwrap().is_none(), "the error is reported once, and no old record remains");
    assert_eq!(delivery.intake.counts().buffered_bytes, 0);
}

#[test]
fn a_poll_stores_the_previous_batch_only_within_its_assignment() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let poll = delivery.polls.begin().unwrap();
    delivery.polls.try_next(4).unwrap();
    drop(poll);
    assert!(delivery.offsets.uncommitted(&topic()).is_empty());
    drop(delivery.polls.begin().unwrap());
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 4);
    delivery.polls.try_next(3).unwrap();
    let carried = delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(carried, BTreeMap::from([(tp(0), 4)]), "the batch in progress is not stored");
    install(&delivery, &[(0, 4)]);
    assert!(delivery.polls.try_next(1).is_err(), "the rebalance is reported");
    drop(delivery.polls.begin().unwrap());
    assert!(delivery.offsets.uncommitted(&topic()).is_empty(), "a batch of the old assignment stores nothing");
}

#[test]
fn an_iterator_stores_a_record_when_the_next_is_requested() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..3).unwrap();
    let processed = || stored(&delivery, 0);
    let iteration = IteratorState::default();
    for expected in [None, Some(1), Some(2)] {
        assert!(matches!(delivery.polls.next_record(&iteration), Ok(Iteration::Item(_))));
        assert_eq!(processed(), expected);
    }
    assert!(matches!(delivery.polls.next_record(&iteration), Ok(Iteration::Wait)));
    assert_eq!(processed(), Some(3));
    delivery.lifecycle.seal();
    assert!(matches!(delivery.polls.next_record(&iteration), Ok(Iteration::Wait)), "it isn't closed yet");
    delivery.lifecycle.enter(State::Closed);
    assert!(matches!(delivery.polls.next_record(&iteration), Ok(Iteration::End)));
}

#[test]
fn commits_are_limited_to_owned_partitions_and_the_position() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    delivery.polls.try_next(4).unwrap();
    let claim = |partition, offset| delivery.offsets.of_explicit(&BTreeMap::from([(tp(partition), offset)]));
    assert!(claim(0, 4).is_ok());
    assert_eq!(claim(0, 5).unwrap_err().kind(), ErrorKind::InvalidArgument);
    assert_eq!(claim(1, 0).unwrap_err().kind(), ErrorKind::Rebalancing);
    let other = TopicPartition::new(Topic::new("other").unwrap(), 0);
    let error = delivery.offsets.of_explicit(&BTreeMap::from([(other, 0)])).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "the error is not retryable");
}

#[test]
fn a_commit_of_all_is_empty_before_the_first_assignment_and_fails_during_a_rebalance() {
    let delivery = delivery(1 << 20, true);
    delivery.lifecycle.enter(State::Rebalancing);
    assert!(delivery.offsets.of_finished().unwrap().is_empty());
    install(&delivery, &[(0, 0)]);
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(delivery.offsets.of_finished().unwrap_err().stale(), [tp(0)]);
    assert!(delivery.polls.try_next(1).is_err(), "told");
    let error = delivery.offsets.of_finished().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Rebalancing);
    assert!(error.message().contains("nothing is assigned"), "{error}");
    install(&delivery, &[(0, 0)]);
    assert!(delivery.offsets.of_finished().unwrap().is_empty());
}

#[test]
fn closed_is_final() {
    let delivery = delivery(1, false);
    delivery.lifecycle.enter(State::Closing);
    delivery.lifecycle.enter(State::Running);
    assert_eq!(delivery.lifecycle.state(), State::Closing);
    install(&delivery, &[(0, 0)]);
    assert!(delivery.assignment.active().is_empty());
    delivery.lifecycle.enter(State::Closed);
    for state in State::ALL {
        delivery.lifecycle.enter(state);
        assert_eq!(delivery.lifecycle.state(), State::Closed);
    }
}

#[test]
fn memory_is_granted_in_order_and_one_frame_may_exceed_the_limit() {
    let delivery = delivery(100, false);
    install(&delivery, &[(0, 0)]);
    let (partition, epoch) = (tp(0), epoch(&delivery, 0));
    let reserve = |bytes| delivery.intake.reserve(&partition, epoch, 0, Demand::Frame(bytes));
    let first = reserve(u64::MAX).now_or_never().expect("an empty buffer grants any reservation");
    assert!(!delivery.intake.is_contended(), "no reservation is waiting");
    let mut second = Box::pin(reserve(60));
    let mut third = Box::pin(reserve(30));
    let mut fourth = Box::pin(reserve(30));
    assert!((&mut second).now_or_never().is_none());
    assert!((&mut third).now_or_never().is_none());
    assert!((&mut fourth).now_or_never().is_none());
    assert!(delivery.intake.is_contended());
    drop(first);
    let second = (&mut second).now_or_never().expect("it was first in the queue");
    // A waiter that is cancelled after its grant passes the memory on.
    drop(third);
    let fourth = (&mut fourth).now_or_never().expect("memory is available again");
    let mut fifth = Box::pin(reserve(90));
    assert!((&mut fifth).now_or_never().is_none() && delivery.intake.is_contended());
    drop(fifth);
    assert!(!delivery.intake.is_contended(), "the waiter was cancelled");
    drop((second, fourth));
    assert_eq!(delivery.intake.0.lock_settling_leases().buffer.budget.reserved_and_arriving().0, 0);
}

#[test]
fn concurrent_rebalances_deliver_no_stale_record_and_lose_no_current_one() {
    for round in 0..200u64 {
        let delivery = delivery(1 << 20, false);
        install(&delivery, &[(0, 0)]);
        let old = epoch(&delivery, 0);
        let before = std::sync::atomic::AtomicBool::new(true);
        std::thread::scope(|scope| {
            let reader =
                scope.spawn(|| (0..50).take_while(|i| push(&delivery, 0, old, i * 2..i * 2 + 2).is_ok()).count());
            let poller = scope.spawn(|| {
                let mut last = None;
                loop {
                    let live = before.load(Ordering::SeqCst);
                    match delivery.polls.try_next(3) {
                        Ok(Some(batch)) => {
                            for (_, offset) in offsets(&batch) {
                                assert_eq!(offset, last.map_or(0, |last| last + 1), "in order, without duplicates");
                                last = Some(offset);
                            }
                        }
                        Ok(None) if live => std::thread::yield_now(),
                        Ok(None) => panic!("the rebalance was not reported"),
                        Err(error) => return (error.kind(), last),
                    }
                }
            });
            for _ in 0..round {
                std::hint::spin_loop();
            }
            delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
            before.store(false, Ordering::SeqCst);
            assert_eq!(poller.join().unwrap().0, ErrorKind::Rebalancing);
            let pushed = reader.join().unwrap();
            assert!(pushed <= 50);
        });
        assert_eq!(
            (
                delivery.intake.counts().buffered_bytes,
                delivery.intake.0.lock_settling_leases().buffer.budget.reserved_and_arriving().0
            ),
            (0, 0)
        );
    }
}

#[test]
fn acks_are_stored_up_to_the_first_unacknowledged_record() {
    let delivery = configured(config(CommitMode::Ack));
    install(&delivery, &[(0, 3)]);
    let epoch = epoch(&delivery, 0);
    push(&delivery, 0, epoch, 3..6).unwrap();
    push(&delivery, 0, epoch, 8..10).unwrap();
    let batch = delivery.polls.try_next(100).unwrap().unwrap();
    for (index, expected) in [(1, None), (0, Some(5)), (4, Some(5)), (2, Some(8)), (3, Some(10))] {
        delivery.offsets.acknowledge(&[batch.get(index).unwrap().to_slice()]).unwrap();
        assert_eq!(stored(&delivery, 0), expected, "after record {index}");
    }
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(0, 3)]);
    delivery.offsets.acknowledge(batch.slices()).unwrap();
    assert_eq!(stored(&delivery, 0), None, "revoked records are ignored");
}

proptest! {
    /// For any sequence of pushes and polls, each offset is delivered once and in order, and the byte counts add up.
    #[test]
    fn polls_return_exactly_the_pushed_records(
        pushes in proptest::collection::vec((0u32..3, 0u64..4, 1u64..20), 1..20),
        takes in proptest::collection::vec(1usize..30, 1..40),
    ) {
        let delivery = delivery(1 << 30, false);
        install(&delivery, &[(0, 0), (1, 0), (2, 0)]);
        let mut next = [0u64; 3];
        let (mut taken, mut buffered) = (vec![Vec::new(); 3], 0);
        let mut takes = takes.into_iter();
        let take = |max, taken: &mut Vec<Vec<u64>>| {
            if let Some(batch) = delivery.polls.try_next(max).unwrap() {
                for (partition, offset) in offsets(&batch) {
                    taken[partition as usize].push(offset);
                }
            }
        };
        for (partition, overlap, count) in pushes {
            let start = next[partition as usize].saturating_sub(overlap);
            let end = start + count;
            push(&delivery, partition, epoch(&delivery, partition), start..end).unwrap();
            next[partition as usize] = next[partition as usize].max(end);
            if let Some(max) = takes.next() {
                take(max, &mut taken);
            }
            buffered = buffered.max(delivery.intake.counts().buffered_bytes);
        }
        take(usize::MAX, &mut taken);
        for partition in 0..3 {
            prop_assert_eq!(&taken[partition], &(0..next[partition]).collect::<Vec<_>>());
        }
        prop_assert_eq!(delivery.intake.counts().buffered_bytes, 0);
        prop_assert!(delivery.assignment.active().values().all(|owned| owned.buffered == 0));
    }
}

#[test]
fn an_iteration_moves_the_position_record_by_record_and_leaves_the_rest_to_poll() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let iteration = IteratorState::default();
    for offset in 0..4 {
        assert!(
            matches!(delivery.polls.next_record(&iteration), Ok(Iteration::Item(record)) if record.offset() == offset)
        );
        let owned = delivery.assignment.get(&tp(0)).unwrap();
        assert_eq!((owned.position, stored(&delivery, 0)), (offset + 1, (offset > 0).then_some(offset)));
    }
    assert_eq!(delivery.offsets.of_finished().unwrap()[&tp(0)].offset, 3, "not the current record");
    let _polling = delivery.polls.begin().unwrap();
    assert_eq!(
        offsets(&delivery.polls.try_next(100).unwrap().unwrap()),
        (3..10).map(|offset| (0, offset)).collect::<Vec<_>>()
    );
    assert_eq!(stored(&delivery, 0), Some(3), "the loop may have failed on record 3");
}

#[test]
fn a_new_manual_assignment_stops_delivery_of_the_old_one() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    delivery.assignment.clear(&topic());
    assert!(delivery.polls.try_next(100).unwrap().is_none(), "the poll is empty and does not fail");
    install(&delivery, &[(1, 0)]);
    assert!(delivery.polls.try_next(100).unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn the_poll_interval_starts_at_the_first_assignment_only() {
    let delivery = delivery(1 << 20, false);
    tokio::time::advance(Duration::from_secs(7)).await;
    assert_eq!(delivery.polls.idle_time(), None, "there is nothing to poll for yet");
    install(&delivery, &[(0, 0)]);
    tokio::time::advance(Duration::from_secs(5)).await;
    assert_eq!(delivery.polls.idle_time(), Some(Duration::from_secs(5)));
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(0, 0)]);
    assert_eq!(delivery.polls.idle_time(), Some(Duration::from_secs(5)));
    let poll = delivery.polls.begin().unwrap();
    assert_eq!(delivery.polls.idle_time(), None);
    tokio::time::advance(Duration::from_secs(5)).await;
    drop(poll);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(delivery.polls.idle_time(), Some(Duration::from_secs(1)));
}

#[tokio::test(start_paused = true)]
async fn running_handlers_keep_the_poll_interval_timer_running() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let running = std::cell::Cell::new(0);
    let set = |count, calls| {
        running.set(count);
        delivery.handlers.access(|view| view.set_running(count, calls, tokio::time::Instant::now()));
    };
    let (begin, end) = (|| set(running.get() + 1, Calls::NoneReturned), || set(running.get() - 1, Calls::OneReturned));
    let later = || tokio::time::advance(Duration::from_secs(10));
    let idle = || delivery.polls.idle_time().map(|idle| idle.as_secs());
    let attending = delivery.polls.begin_wait();
    later().await;
    assert_eq!(idle(), None, "the dispatcher waits for records");
    begin();
    later().await;
    assert_eq!(idle(), Some(10), "a handler is running");
    begin();
    drop(delivery.polls.begin_wait());
    later().await;
    assert_eq!(idle(), Some(20), "starting a second handler does not restart the timer");
    end();
    later().await;
    assert_eq!(idle(), Some(10), "a handler that returns restarts it");
    end();
    later().await;
    assert_eq!(idle(), None);
    drop(attending);
    later().await;
    assert_eq!(idle(), Some(10));
}

#[test]
fn gaps_inside_a_frame_do_not_block_acks() {
    let delivery = configured(config(CommitMode::Ack));
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    let reservation = delivery.intake.reserve(&tp(0), epoch, 0, Demand::Frame(1)).now_or_never().unwrap().unwrap();
    delivery.intake.push(&tp(0), epoch, 0, frame("t", 0, [0, 1, 3, 4]), reservation).unwrap();
    let batch = delivery.polls.try_next(100).unwrap().unwrap();
    for (index, expected) in [(0, 1), (1, 3), (2, 4), (3, 5)] {
        delivery.offsets.acknowledge(&[batch.get(index).unwrap().to_slice()]).unwrap();
        assert_eq!(stored(&delivery, 0), Some(expected));
    }
}

#[test]
fn auto_commit_skips_offsets_that_are_already_committed() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    drop(delivery.polls.begin().unwrap());
    delivery.polls.try_next(100).unwrap();
    drop(delivery.polls.begin().unwrap());
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 10);
    delivery.offsets.set_committed(&tp(0), epoch(&delivery, 0), 10);
    assert!(delivery.offsets.uncommitted(&topic()).is_empty());
    assert!(delivery.offsets.of_finished().unwrap().is_empty());
    assert!(delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration).is_empty());
}

/// The runs of consecutive records from one partition, as partition and length.
fn runs(batches: impl IntoIterator<Item = Batch>) -> Vec<(u32, usize)> {
    let mut runs: Vec<(u32, usize)> = Vec::new();
    for (partition, _) in batches.into_iter().flat_map(|batch| offsets(&batch)) {
        match runs.last_mut() {
            Some((last, count)) if *last == partition => *count += 1,
            _ => runs.push((partition, 1)),
        }
    }
    runs
}

#[test]
fn a_new_record_waits_at_most_one_turn_per_other_partition() {
    let delivery = delivery(1 << 30, false);
    install(&delivery, &[(0, 0), (1, 0), (2, 0)]);
    for partition in [0, 1] {
        for start in (0..3000).step_by(1000) {
            push(&delivery, partition, epoch(&delivery, partition), start..start + 1000).unwrap();
        }
    }
    delivery.polls.try_next(500).unwrap().unwrap();
    push(&delivery, 2, epoch(&delivery, 2), 0..1).unwrap();
    let ahead = |runs: &[(u32, usize)]| -> usize { runs.iter().take_while(|run| run.0 != 2).map(|run| run.1).sum() };
    let next = runs(delivery.polls.try_next(1000).unwrap());
    assert!(ahead(&next) <= 3 * MAX_TURN, "{next:?}");
    // Drain the rest one record at a time.
    push(&delivery, 2, epoch(&delivery, 2), 1..2).unwrap();
    let rest = runs(std::iter::from_fn(|| delivery.polls.try_next(1).unwrap()));
    assert!(ahead(&rest) <= 3 * MAX_TURN, "{rest:?}");
    let longest = rest.iter().map(|run| run.1).max();
    assert!(longest <= Some(MAX_TURN), "equal backlogs alternate until both are empty: {rest:?}");
}

#[test]
fn a_turn_is_at_most_one_poll() {
    let delivery = configured(Config { max_buffered: 1 << 30, max_poll_records: 2, ..config(CommitMode::Manual) });
    install(&delivery, &[(0, 0), (1, 0)]);
    for partition in [0, 1] {
        push(&delivery, partition, epoch(&delivery, partition), 0..4).unwrap();
    }
    assert_eq!(runs(std::iter::from_fn(|| delivery.polls.try_next(1).unwrap())), [(0, 2), (1, 2), (0, 2), (1, 2)]);
}

#[test]
fn short_polls_do_not_shorten_the_turns_of_handlers() {
    let mut buffer = Buffer::new(1 << 30, 1);
    for partition in [0, 1] {
        buffer.insert(&tp(partition), Start { position: 0, committed: None }, None);
        buffer.push(&tp(partition), buffer[&tp(partition)].epoch, 0, frame("t", partition, 0..10)).unwrap();
    }
    assert_eq!(buffer.pop(10, FinishRule::Handler, tokio::time::Instant::now()).unwrap().records.len(), 10);
}
