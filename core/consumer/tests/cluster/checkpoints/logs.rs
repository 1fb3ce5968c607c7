//! The log changes below a checkpoint, or its broker restarts.

use std::time::Duration;

use cursus_consumer::{ErrorKind, HandlerError};
use cursus_embedded::{Cluster, WireVersion};
use tokio::time::sleep;

use super::consumer_error;
use super::store::*;
use crate::common::*;

/// A log of 30 records, and a store that has them.
async fn stored(version: WireVersion) -> (Cluster, Store) {
    let cluster = cluster_on(version, 1, 1, 0).await;
    produce(&cluster, "old", 30);
    let store = Store::default();
    store.run_job(&cluster).await.unwrap();
    (cluster, store)
}

/// Awaits a run while the clock goes faster, because a short log gets 10 s to catch up.
async fn hurried<T>(run: impl Future<Output = T>) -> T {
    let hurry = async {
        loop {
            sleep(Duration::from_millis(100)).await;
            skip_time(Duration::from_millis(700)).await;
        }
    };
    tokio::select! {
        result = run => result,
        () = hurry => unreachable!(),
    }
}

#[derive(Debug, Clone, Copy)]
enum Change {
    Recreated,
    Emptied,
    LostTail,
}

impl Change {
    /// Replaces the log's last records, or all, so that it ends at `end`.
    fn apply(self, cluster: &Cluster, end: u64) {
        match self {
            Self::Recreated => {
                cluster.delete_topic("t").unwrap();
                cluster.create_topic("t", 1).unwrap();
            }
            Self::Emptied => cluster.truncate_topic("t").unwrap(),
            Self::LostTail => {
                cluster.lose_tail("t", 0, 15).unwrap();
                cluster.cut_connections(None).unwrap();
            }
        }
        produce(cluster, "new", end - cluster.end_offsets("t")[&0]);
    }
}

const CHANGES: [(WireVersion, Change); 5] = [
    (V1, Change::Recreated),
    (V1, Change::LostTail),
    (V2, Change::Recreated),
    (V2, Change::Emptied),
    (V2, Change::LostTail),
];

const REPLACED: &str = "the topic was recreated or truncated";

fn cause_of(version: WireVersion, change: Change) -> &'static str {
    match (version, change) {
        (V1, _) | (_, Change::LostTail) => "the record at offset 29 is not the one",
        _ => REPLACED,
    }
}

fn assert_refused(result: Result<(), HandlerError>, store: &Store, cause: &str) {
    let message = consumer_error(result, ErrorKind::OffsetGap);
    assert!(message.contains("cannot continue t-0 at its checkpoint") && message.contains(cause), "{message}");
    assert_eq!(store.offsets(0), Vec::from_iter(0..30));
}

#[tokio::test]
async fn a_log_with_other_records_ends_the_run_before_any_write() {
    for (version, change) in CHANGES {
        for end in [30, 60] {
            let (cluster, store) = stored(version).await;
            change.apply(&cluster, end);
            assert_refused(store.run_job(&cluster).await, &store, cause_of(version, change));

            store.state().tables.clear();
            store.run_job(&cluster).await.unwrap();
            store.assert_complete(&cluster);
        }
    }
}

#[tokio::test]
async fn a_log_that_is_replaced_during_a_run_ends_it_before_any_write() {
    for (version, change) in CHANGES {
        for is_paused in [false, true] {
            println!("{version:?}, {change:?}, paused: {is_paused}");
            let (cluster, store) = stored(version).await;
            // Wire v2 brokers refuse to replace the log of a group that has members.
            let is_member = version == V1 || matches!(change, Change::LostTail);
            let consumer = if is_member {
                member(&cluster, &[("heartbeat_interval_ms", 3_000u64.into())])
            } else {
                reader(&cluster)
            };
            cluster.clear_requests();
            let run = store.spawn(&consumer);
            wait_until("an empty fetch", &consumer, |_| {
                received(&cluster, "CONSUME") + received(&cluster, "STREAM") > 1
            })
            .await;
            if is_paused {
                consumer.pause(&[tp(0)]).unwrap();
            }
            if version == V1 {
                // Without a lull, only a request that comes before the new records can notice the change.
                skip_time(Duration::from_millis(500)).await;
            }
            change.apply(&cluster, 60);
            if is_paused {
                consumer.resume(&[tp(0)]).unwrap();
            }
            assert_refused(hurried(ended(run)).await, &store, cause_of(version, change));
        }
    }
}

#[tokio::test]
async fn a_replaced_log_ends_the_run_even_if_its_record_before_the_checkpoint_proves_nothing() {
    let long = |middle: &str| format!("{0}{middle}{0}", "x".repeat(1_024));
    for change in [Change::Recreated, Change::Emptied] {
        for (boundary, is_compacted) in [(long("old"), false), (long("new"), false), (long("new"), true)] {
            let cluster = cluster_with(1, 1, 0).await;
            produce(&cluster, "old", 29);
            cluster.produce("t", 0, [("k", long("old"))]).unwrap();
            let store = Store::default();
            store.run_job(&cluster).await.unwrap();

            change.apply(&cluster, 29);
            cluster.produce("t", 0, [("k", boundary), ("k", "later".to_owned())]).unwrap();
            if is_compacted {
                cluster.compact("t", 0).unwrap();
            }
            assert_refused(store.run_job(&cluster).await, &store, REPLACED);
        }
    }
}

#[tokio::test]
async fn a_run_waits_for_the_identity_unless_it_may_not_ask() {
    let (cluster, store) = stored(V2).await;
    cluster.fail_next("DESCRIBE", 1_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
    store.run_job(&cluster).await.unwrap();

    cluster.clear_faults();
    cluster.truncate_topic("t").unwrap();
    produce(&cluster, "old", 60);
    cluster.fail_next("DESCRIBE", 4, "no_raft_leader").unwrap();
    assert_refused(store.run_job(&cluster).await, &store, REPLACED);
}

#[tokio::test]
async fn an_emptied_topic_ends_a_service() {
    let (cluster, store) = stored(V2).await;
    cluster.truncate_topic("t").unwrap();
    assert_refused(ended(store.spawn(&member(&cluster, &[]))).await, &store, REPLACED);

    store.set_checkpoint(0, "30");
    let result = hurried(ended(store.spawn(&member(&cluster, &[])))).await;
    assert_refused(result, &store, "the log ends at offset 0, before offset 30");
}

#[tokio::test]
async fn a_running_sink_knows_the_log_of_a_plain_offset() {
    let (cluster, store) = stored(V2).await;
    store.set_checkpoint(0, "30");
    cluster.clear_requests();
    let consumer = reader(&cluster);
    let run = store.spawn(&consumer);
    wait_until("an empty fetch", &consumer, |_| received(&cluster, "CONSUME") + received(&cluster, "STREAM") > 1).await;
    Change::Recreated.apply(&cluster, 60);
    assert_refused(hurried(ended(run)).await, &store, REPLACED);
}

#[tokio::test]
async fn retention_may_delete_a_marker_but_not_the_records_that_a_restored_destination_lacks() {
    let cluster = cluster_with(1, 1, 0).await;
    commit_transaction(&cluster, 30).await;
    let store = Store::default();
    store.run_job(&cluster).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), [(0, 31)].into());
    let backup = store.state().tables.clone();

    cluster.delete_records("t", 0, 31).unwrap();
    store.run_job(&cluster).await.unwrap();
    produce(&cluster, "old", 1);
    store.run_job(&cluster).await.unwrap();
    assert_eq!(store.offsets(0)[29..], [29, 31]);

    cluster.delete_records("t", 0, 32).unwrap();
    store.state().tables = backup;
    assert_refused(store.run_job(&cluster).await, &store, "the unread offsets 31 to 31 have been deleted");
}

#[tokio::test]
async fn a_batch_that_ends_within_a_response_counts_the_marker_after_it() {
    let cluster = cluster_with(1, 1, 0).await;
    commit_transaction(&cluster, 10).await;
    produce(&cluster, "old", 10);
    let store = Store::default();
    store.run_job(&cluster).await.unwrap();
    let first = store.state().history[0].clone();

    cluster.delete_records("t", 0, 11).unwrap();
    let restored = Store::default();
    restored.set_checkpoint(0, &first);
    restored.run_job(&cluster).await.unwrap();
    assert_eq!(restored.offsets(0), Vec::from_iter(11..21));
}

#[tokio::test]
async fn a_running_sink_outlasts_the_deletion_of_a_transaction_that_was_aborted_after_its_last_write() {
    let (cluster, store) = stored(V2).await;
    let consumer = member(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    let run = store.spawn(&consumer);
    cluster.append_aborted("t", 0, [("", "v"); 2]).unwrap();
    hurried(all_committed(&cluster)).await;

    cluster.delete_records("t", 0, 33).unwrap();
    cluster.kill_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    produce(&cluster, "old", 10);
    store.wait_for_rows(&consumer, 40).await;
    assert_eq!(store.offsets(0)[30..], Vec::from_iter(33..43));
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_log_that_stays_short_ends_the_run() {
    let (cluster, store) = stored(V2).await;
    Change::LostTail.apply(&cluster, 20);
    assert_refused(hurried(store.run_job(&cluster)).await, &store, "the log ends at offset 20, before offset 30");

    let (cluster, store) = stored(V1).await;
    let consumer = member(&cluster, &[]);
    cluster.clear_requests();
    let run = store.spawn(&consumer);
    wait_until("the comparison", &consumer, |_| received(&cluster, "CONSUME") + received(&cluster, "STREAM") > 1).await;
    Change::LostTail.apply(&cluster, 15);
    assert_refused(hurried(ended(run)).await, &store, "the log ends at offset 15, before offset 30");
    closed(&consumer).await;
    assert_eq!(consumer.statistics().given_up, [""; 0]);
}

#[tokio::test]
async fn a_short_log_that_catches_up_is_read_on() {
    let (cluster, store) = stored(V2).await;
    cluster.lose_tail("t", 0, 15).unwrap();
    let consumer = member(&cluster, &[]);
    let run = store.spawn(&consumer);
    let is_noticed = |error: &String| error.contains("ends at 15");
    wait_until("the short log", &consumer, |consumer| consumer.statistics().last_error.iter().any(is_noticed)).await;

    produce(&cluster, "old", 25);
    all_committed(&cluster).await;
    store.assert_complete(&cluster);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn retention_ends_the_run_only_if_it_has_deleted_unread_records() {
    for version in [V1, V2] {
        let (cluster, store) = stored(version).await;
        produce(&cluster, "old", 10);
        cluster.delete_records("t", 0, 33).unwrap();
        let cause = "the unread offsets 30 to 32 have been deleted, probably by retention. To continue without them, \
                     store 33 as the checkpoint";
        assert_refused(store.run_job(&cluster).await, &store, cause);
        store.set_checkpoint(0, "33");
        store.run_job(&cluster).await.unwrap();
        assert_eq!(store.offsets(0)[30..], Vec::from_iter(33..40));

        let (cluster, store) = stored(version).await;
        cluster.delete_records("t", 0, 30).unwrap();
        store.run_job(&cluster).await.unwrap();
        produce(&cluster, "old", 10);
        store.run_job(&cluster).await.unwrap();
        store.assert_complete(&cluster);
    }
}

#[tokio::test]
async fn retention_that_overtakes_a_run_ends_it() {
    let (cluster, store) = stored(V2).await;
    let consumer = member(&cluster, &[]);
    cluster.clear_requests();
    let run = store.spawn(&consumer);
    wait_until("the comparison", &consumer, |_| received(&cluster, "CONSUME") + received(&cluster, "STREAM") > 1).await;
    produce(&cluster, "old", 20);
    cluster.delete_records("t", 0, 40).unwrap();
    assert_refused(ended(run).await, &store, "the unread offsets 30 to 39 have been deleted");
}

#[tokio::test]
async fn compaction_a_damaged_replica_and_aborted_transactions_do_not_end_the_run() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 0).await;
        let store = Store::default();
        cluster.produce("t", 0, [("a", "1"), ("b", "1")]).unwrap();
        store.run_job(&cluster).await.unwrap();

        cluster.produce("t", 0, [("b", &b"\x08\x96\x01"[..])]).unwrap();
        cluster.compact("t", 0).unwrap();
        store.run_job(&cluster).await.unwrap();

        cluster.damage_binary_records("t", 0).unwrap();
        cluster.append_aborted("t", 0, [("c", "aborted")]).unwrap();
        store.run_job(&cluster).await.unwrap();

        let last = cluster.end_offsets("t")[&0];
        cluster.produce("t", 0, [("c", "1")]).unwrap();
        cluster.append_marker("t", 0).unwrap();
        store.run_job(&cluster).await.unwrap();
        assert_eq!(store.offsets(0), [0, 1, 2, last]);
    }
}

#[tokio::test]
async fn a_restart_of_the_broker_repeats_no_call() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 2, 60).await;
        let store = Store::default();
        let consumer = member(&cluster, &[]);
        let run = store.spawn(&consumer);
        all_committed(&cluster).await;

        cluster.kill_broker(0).await.unwrap();
        cluster.restart_broker(0).await.unwrap();
        cluster.fill("t", 60, 10).unwrap();
        all_committed(&cluster).await;
        store.assert_complete(&cluster);
        assert_eq!(consumer.statistics().handler_failures, 0);
        stopped(&consumer, run).await;
    }
}
