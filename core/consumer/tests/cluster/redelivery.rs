//! `nack` and the commit modes: no record is committed before it has been processed.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, ErrorKind, Record};
use cursus_embedded::Cluster;
use futures_util::FutureExt;

use crate::common::*;
use crate::front_example::consume;

/// A consumer that has buffered 3 partitions of 10 records.
async fn buffered(mode: &str) -> (Cluster, Arc<Consumer>) {
    let cluster = cluster_with(1, 3, 30).await;
    let consumer = consumer_with(&cluster, &[("commit_mode", mode.into()), ("enable_auto_commit", "".into())]);
    fetched(&cluster, &consumer).await;
    (cluster, consumer)
}

fn id(record: &Record) -> (u32, u64) {
    (record.partition().partition, record.offset())
}

fn ids(batch: &Batch) -> BTreeSet<(u32, u64)> {
    (0..batch.len()).map(|i| id(&batch.get(i).unwrap())).collect()
}

async fn poll(consumer: &Consumer) -> Batch {
    within_timeout("records", consumer.poll(None)).await.unwrap()
}

async fn committed_at_close(cluster: Cluster, consumer: &Consumer) -> u64 {
    closed(consumer).await;
    let total = cluster.committed("g", "t").values().sum();
    cluster.stop().await;
    total
}

#[tokio::test]
async fn nack_redelivers_the_rest_of_the_batch_in_every_partition() {
    for mode in ["auto", "manual", "ack"] {
        for failed in [0, 4, 14, 29] {
            let (cluster, consumer) = buffered(mode).await;
            let batch = poll(&consumer).await;
            // A record that has been to another process works too.
            consumer.nack(&Record::unpack(&batch.get(failed).unwrap().pack()).unwrap()).unwrap();
            fetched(&cluster, &consumer).await;
            assert_eq!(ids(&poll(&consumer).await), ids(&batch.select(failed..30)));
            match mode {
                "manual" => consumer.commit(&batch, None).await.unwrap(),
                "ack" => consumer.ack_batch(&batch).unwrap(),
                _ => {}
            }
            assert_eq!(committed_at_close(cluster, &consumer).await, failed as u64, "{mode}");
        }
    }
}

#[tokio::test]
async fn nack_of_a_batch_keeps_the_batches_before_it() {
    for mode in ["auto", "manual"] {
        let (cluster, consumer) = buffered(mode).await;
        consumer.poll_at_most(7, None).await.unwrap();
        let mut batches = consumer.batches();
        let failed = batches.next().await.unwrap().unwrap();
        consumer.nack_batch(&failed).unwrap();
        // A second nack never moves a partition forward.
        consumer.nack(&failed.get(1).unwrap()).unwrap();
        consumer.commit(&polled(&consumer), None).await.unwrap();
        fetched(&cluster, &consumer).await;
        assert_eq!(ids(&batches.next().await.unwrap().unwrap()), ids(&failed));
        assert_eq!(committed_at_close(cluster, &consumer).await, 7);
    }
}

#[tokio::test]
async fn nack_of_a_forgotten_batch_redelivers_everything_uncommitted() {
    let (cluster, consumer) = buffered("manual").await;
    let old = poll(&consumer).await;
    cluster.fill("t", 4_200, 1).unwrap();
    for _ in 0..4_200 {
        within_timeout("a record", consumer.poll_at_most(1, None)).await.unwrap();
    }
    consumer.nack(&old.get(0).unwrap()).unwrap();
    assert_eq!([0, 1, 2].map(|partition| consumer.position(&tp(partition))), [Some(0); 3]);
    assert_eq!(committed_at_close(cluster, &consumer).await, 0);
}

#[tokio::test]
async fn in_ack_mode_no_form_of_commit_passes_an_unacknowledged_record() {
    for acknowledged in [0, 3] {
        let (cluster, consumer) = buffered("ack").await;
        let batch = poll(&consumer).await;
        consumer.ack_batch(&batch.select(0..acknowledged)).unwrap();
        let (records, offsets) = ([batch.get(9).unwrap(), batch.get(29).unwrap()], batch.next_offsets());
        for what in [Commit::All, (&batch).into(), (&records[0]).into(), (&records[..]).into(), (&offsets).into()] {
            consumer.commit(what, None).await.unwrap();
        }
        assert_eq!(committed_at_close(cluster, &consumer).await, acknowledged as u64);
    }
}

#[tokio::test]
async fn in_ack_mode_a_seek_back_does_not_unlock_the_old_batch() {
    let (cluster, consumer) = buffered("ack").await;
    let batch = poll(&consumer).await;
    consumer.ack_batch(&batch.select(0..3)).unwrap();
    consumer.seek(batch.get(3).unwrap().partition(), 3).unwrap();
    consumer.commit(&batch, None).await.unwrap();
    assert_eq!(committed_at_close(cluster, &consumer).await, 3);
}

#[tokio::test]
async fn nack_of_a_list_equals_nack_of_its_records() {
    let (cluster, consumer) = buffered("auto").await;
    consumer.nack_batch(&poll(&consumer).await.select([14, 4])).unwrap();
    consumer.commit(&polled(&consumer), None).await.unwrap();
    assert_eq!(committed_at_close(cluster, &consumer).await, 4);
}

#[tokio::test]
async fn in_ack_mode_a_new_loop_takes_over_from_one_that_read_ahead_and_still_waits() {
    let (cluster, consumer) = buffered("ack").await;
    let (mut old, mut new) = (consumer.records(), consumer.records());
    // While the clock stands still, a loop never yields with records ready.
    tokio::time::pause();
    while old.next().now_or_never().is_some() {}
    assert!(new.next().now_or_never().is_none());
    tokio::time::resume();
    // Like a destroyed stream, the old loop takes one more record before it ends.
    within_timeout("a record", old.next()).await.unwrap();
    drop(old);
    for _ in 0..30 {
        consumer.ack(&within_timeout("a record", new.next()).await.unwrap().unwrap()).unwrap();
    }
    assert_eq!(committed_at_close(cluster, &consumer).await, 30);
}

#[tokio::test]
async fn a_second_nack_keeps_the_copies_of_the_first_void() {
    let (cluster, consumer) = buffered("ack").await;
    let first = consumer.poll_at_most(10, None).await.unwrap();
    let failed = first.get(2).unwrap();
    consumer.nack(&failed).unwrap();
    fetched(&cluster, &consumer).await;
    consumer.nack(&poll(&consumer).await.by_partition()[failed.partition()].get(5).unwrap()).unwrap();
    consumer.ack_batch(&first).unwrap();
    assert_eq!(committed_at_close(cluster, &consumer).await, 2);
}

#[tokio::test]
async fn in_ack_mode_records_abandoned_after_a_requeued_one_are_redelivered() {
    let (cluster, consumer) = buffered("ack").await;
    let (mut first, mut second) = (consumer.records(), consumer.records());
    first.next().await.unwrap();
    for _ in 0..9 {
        second.next().await.unwrap();
    }
    drop(first);
    consumer.ack_batch(&poll(&consumer).await).unwrap();
    drop(second);
    while cluster.committed("g", "t").values().sum::<u64>() < 30 {
        consumer.ack_batch(&poll(&consumer).await).unwrap();
        consumer.commit(&polled(&consumer), None).await.unwrap();
    }
    assert_eq!(committed_at_close(cluster, &consumer).await, 30);
}

#[tokio::test]
async fn manual_mode_rejects_ack_and_commits_a_list() {
    let (cluster, consumer) = buffered("manual").await;
    let batch = poll(&consumer).await;
    assert_eq!(consumer.ack_batch(&batch).unwrap_err().kind(), ErrorKind::InvalidState);
    consumer.commit(&[11, 2, 0, 10, 1].map(|i| batch.get(i).unwrap())[..], None).await.unwrap();
    assert_eq!(committed_at_close(cluster, &consumer).await, 3 + 2);
}

#[tokio::test]
async fn in_ack_mode_a_new_loop_starts_with_the_failed_record() {
    let (cluster, consumer) = buffered("ack").await;
    for _ in 0..30 {
        let failed = consumer.records().next().await.unwrap().unwrap();
        let retried = within_timeout("the retry", consumer.records().next()).await.unwrap().unwrap();
        assert_eq!(id(&retried), id(&failed));
        consumer.ack(&retried).unwrap();
    }
    assert_eq!(committed_at_close(cluster, &consumer).await, 30);
}

#[tokio::test]
async fn in_ack_mode_a_new_loop_gets_every_record_that_the_last_one_left_unacknowledged() {
    let (cluster, consumer) = buffered("ack").await;
    let batch = consumer.batches().next().await.unwrap().unwrap();
    consumer.ack_batch(&batch.select((0..30).step_by(2))).unwrap();
    let (mut records, mut left) = (consumer.records(), BTreeSet::new());
    for _ in 0..15 {
        left.insert(id(&within_timeout("a record", records.next()).await.unwrap().unwrap()));
    }
    assert_eq!(left, ids(&batch.select((1..30).step_by(2))));
    drop(records);
    let mut records = consumer.records();
    while !left.is_empty() {
        let record = within_timeout("a record", records.next()).await.unwrap().unwrap();
        left.remove(&id(&record));
        consumer.ack(&record).unwrap();
    }
    assert_eq!(committed_at_close(cluster, &consumer).await, 30);
}

#[tokio::test]
async fn concurrent_loops_in_ack_mode_do_not_get_each_others_records() {
    let (cluster, consumer) = buffered("ack").await;
    let mut running = consumer.records();
    assert_eq!(running.next().await.unwrap().unwrap().offset(), 0);
    for _ in 0..2 {
        assert_eq!(consumer.records().next().await.unwrap().unwrap().offset(), 1);
    }
    assert_eq!(committed_at_close(cluster, &consumer).await, 0);
}

#[tokio::test]
async fn statistics_show_the_record_that_blocks_commits() {
    let (cluster, consumer) = buffered("ack").await;
    let batch = poll(&consumer).await;
    consumer.ack_batch(&batch.select((0..30).filter(|i| *i != 17))).unwrap();
    let (stuck, statistics) = (batch.get(17).unwrap(), consumer.statistics());
    let blocked =
        statistics.partitions.iter().filter_map(|(name, of)| Some((name.partition, of.unacknowledged_offset?)));
    assert_eq!(Vec::from_iter(blocked), [id(&stuck)]);
    assert!(statistics.oldest_unacknowledged_seconds.is_some());
    consumer.ack(&stuck).unwrap();
    assert_eq!(consumer.statistics().oldest_unacknowledged_seconds, None);
    assert_eq!(committed_at_close(cluster, &consumer).await, 30);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_front_example_survives_a_failing_record_and_a_rebalance() {
    let (cluster, consumer) = buffered("ack").await;
    let (mut calls, mut processed) = (0, BTreeSet::new());
    let example = consume(&consumer, |record| {
        calls += 1;
        if calls == 5 {
            return Err(io::Error::other("the database is down"));
        }
        if calls == 12 {
            cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
            let rebalanced = wait_until("the rebalance", &consumer, |consumer| consumer.statistics().rebalances > 0);
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(rebalanced));
        }
        processed.insert(id(record));
        Ok(())
    });
    let stop = async {
        cluster.wait_for("all commits", |cluster| cluster.committed("g", "t").values().sum::<u64>() == 30).await;
        consumer.close(Some(Duration::from_secs(10))).await;
    };
    tokio::join!(example, stop).0.unwrap();
    assert_eq!(processed.len(), 30);
    cluster.stop().await;
}
