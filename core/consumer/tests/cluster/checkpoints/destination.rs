//! The destination fails, goes back, or is written to by another member.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::{Batching, ErrorKind, Failure, Handler, HandlerError, RunOptions};
use cursus_embedded::Options;
use tokio::sync::Semaphore;

use super::consumer_error;
use super::store::*;
use crate::common::*;

/// Undoes all writes to partition 0 but the first.
fn restore_first_batch(state: &mut State) {
    let table = state.tables.get_mut(&0).unwrap();
    table.offsets.truncate(10);
    table.checkpoint = Some(state.history[0].clone());
}

#[tokio::test]
async fn a_write_that_commits_and_then_fails_spends_no_attempt() {
    for max_retries in [0, 2] {
        let cluster = cluster_with(1, 1, 50).await;
        let store = Store::default();
        store.state().lost_replies = 5;
        let consumer = member(&cluster, &[]);
        let options = RunOptions::default().max_retries(max_retries).retry_backoff(Duration::from_millis(1));
        let run = store.spawn_with(&consumer, options, 10);
        all_committed(&cluster).await;
        store.assert_complete(&cluster);
        assert_eq!(store.state().attempts, [1; 5]);
        stopped(&consumer, run).await;
    }
}

#[tokio::test]
async fn a_write_that_outlasts_its_timeout_is_not_repeated() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    let stall = Arc::new(Semaphore::new(0));
    store.state().stall = Some(stall.clone());
    let consumer = member(&cluster, &[]);
    let options = RunOptions::default().handler_timeout(SHORT_TIMEOUT).max_retries(1);
    let run = store.spawn_with(&consumer, options, 10);

    wait_until("the call", &consumer, |_| !store.state().attempts.is_empty()).await;
    skip_time(SHORT_TIMEOUT).await;
    wait_until("its timeout", &consumer, |consumer| consumer.statistics().handler_timeouts == 1).await;
    stall.add_permits(1);
    all_committed(&cluster).await;
    store.assert_complete(&cluster);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_failure_counts_if_the_checkpoint_has_not_moved() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    store.state().after_write = Some(|state| state.write_failure = Some(Failure::new("a bad row")));
    let consumer = member(&cluster, &[]);
    let options = RunOptions::default().max_retries(2).retry_backoff(Duration::from_millis(1));
    let result = ended(store.spawn_with(&consumer, options, 10)).await;

    let Err(HandlerError::Failed { records, attempts: 3, cause }) = result else { panic!("{result:?}") };
    assert_eq!((records.iter().next().unwrap().offset(), cause.to_string().as_str()), (10, "a bad row"));
    assert_eq!(store.state().attempts, [1, 1, 2, 3]);
    assert_eq!(store.state().loads, 4);
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 10)].into());
}

#[tokio::test]
async fn the_parts_of_a_split_batch_have_checkpoints_of_their_own() {
    let cluster = cluster_with(1, 1, 10).await;
    let store = Store::default();
    store.state().write_failure = Some(Failure::new("too large"));
    let stall = Arc::new(Semaphore::new(0));
    store.state().stall = Some(stall.clone());
    let consumer = member(&cluster, &[]);
    let run = store.spawn_with(&consumer, RunOptions::default().split_on_failure(true), 10);

    wait_until("the batch", &consumer, |_| store.state().attempts.len() == 1).await;
    store.state().stall = Some(stall.clone());
    stall.add_permits(1);
    wait_until("its first half", &consumer, |_| store.state().attempts.len() == 2).await;
    store.state().write_failure = None;
    stall.add_permits(1);

    all_committed(&cluster).await;
    store.assert_complete(&cluster);
    assert_eq!(store.state().history.len(), 2);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_failed_load_ends_the_run_with_its_error_unless_it_follows_the_handlers() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    store.state().load_failure = Some(Failure::new("no such table"));
    let message = consumer_error(store.run_job(&cluster).await, ErrorKind::HandlerFailed);
    assert_eq!(message, "loading the checkpoint failed for t-0, on attempt 1: no such table");

    store.state().load_failure = None;
    store.state().after_write = Some(|state| {
        state.write_failure = Some(Failure::new("a bad row"));
        state.load_failure = Some(Failure::new("the transaction is aborted"));
    });
    let message = store.run_job(&cluster).await.unwrap_err().to_string();
    assert!(message.ends_with("offsets 10 to 19 of t-0, on attempt 1: a bad row"), "{message}");
}

#[tokio::test]
async fn an_outage_of_the_load_waits_and_shows_in_the_health() {
    let cluster = cluster_with(1, 3, 90).await;
    let store = Store::default();
    store.state().load_failure = Some(Failure::unavailable("the database is down"));
    let consumer = member(&cluster, &[]);
    let run = store.spawn(&consumer);

    wait_until("the retries", &consumer, |_| store.state().loads > 6).await;
    skip_time(Duration::from_secs(4)).await;
    wait_until("the outage to show", &consumer, |consumer| !consumer.health().ready).await;
    let health = format!("{:?}", consumer.health());
    assert!(health.contains("loading the checkpoint failed for t-"), "{health}");
    assert_eq!(received(&cluster, "CONSUME") + received(&cluster, "STREAM"), 0);

    store.state().load_failure = None;
    all_committed(&cluster).await;
    store.assert_complete(&cluster);
    wait_until("readiness", &consumer, |consumer| consumer.health().ready).await;
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_stop_does_not_wait_for_a_destination_that_is_down() {
    let cluster = cluster_with(1, 2, 20).await;
    let store = Store::default();
    store.state().load_failure = Some(Failure::unavailable("the database is down"));
    let consumer = member(&cluster, &[("stop_at_end", true.into())]);
    let run = store.spawn(&consumer);
    wait_until("the retries", &consumer, |_| store.state().loads > 4).await;
    stopped(&consumer, run).await;
    assert!(!consumer.reached_end() && cluster.committed("g", "t").is_empty());
}

#[tokio::test]
async fn a_destination_that_returns_from_an_outage_with_fewer_rows_is_refilled() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    let consumer = member(&cluster, &[]);
    let run = store.spawn(&consumer);
    all_committed(&cluster).await;

    // The write's error is not classified, but that of the load shows the outage.
    store.state().write_failure = Some(Failure::new("the connection was closed"));
    store.state().load_failure = Some(Failure::unavailable("the database is down"));
    produce(&cluster, "new", 10);
    wait_until("the retries", &consumer, |_| store.state().loads > 3).await;
    restore_first_batch(&mut store.state());
    store.state().write_failure = None;
    store.state().load_failure = None;

    all_committed(&cluster).await;
    store.assert_complete(&cluster);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_checkpoint_that_has_gone_back_makes_the_run_refill_idle_partitions_too() {
    let cluster = cluster_with(1, 3, 60).await;
    let store = Store::default();
    let consumer = member(&cluster, &[]);
    let run = store.spawn(&consumer);
    all_committed(&cluster).await;

    store.state().tables.clear();
    produce(&cluster, "new", 10);
    store.wait_for_rows(&consumer, 70).await;
    store.assert_complete(&cluster);
    assert_eq!(store.state().loads, 6);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn idle_partitions_are_loaded_once_in_each_poll_interval_and_refilled() {
    let cluster = cluster_with(1, 2, 60).await;
    let store = Store::default();
    let consumer = member(&cluster, &[("max_poll_interval_ms", 20_000u64.into())]);
    let run = store.spawn(&consumer);
    all_committed(&cluster).await;

    store.state().tables.remove(&1);
    skip_time(Duration::from_secs(20)).await;
    store.wait_for_rows(&consumer, 60).await;
    store.assert_complete(&cluster);
    // Each at the start and after the interval, and partition 0 again if it was loaded before the other had gone back.
    assert!((4..=5).contains(&store.state().loads));
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_new_record_waits_for_only_one_load_of_an_idle_partition() {
    let cluster = cluster_with(1, 6, 60).await;
    let store = Store::default();
    let consumer = member(&cluster, &[("max_poll_interval_ms", 20_000u64.into())]);
    let (permits, loads) = (Arc::new(Semaphore::new(6)), Arc::new(AtomicUsize::new(0)));
    let (writer, loader, gate, count) = (store.clone(), store.clone(), permits.clone(), loads.clone());
    let handler =
        Handler::each_batch(Batching::new(10, Duration::ZERO).unwrap(), move |batch| writer.clone().write(batch))
            .load_checkpoint(move |partition| {
                let (loader, gate) = (loader.clone(), gate.clone());
                count.fetch_add(1, Relaxed);
                async move {
                    gate.acquire().await.unwrap().forget();
                    loader.load(partition.partition)
                }
            });
    let runner = consumer.clone();
    let run = tokio::spawn(async move { runner.run_with(RunOptions::default(), handler).await });
    all_committed(&cluster).await;

    skip_time(Duration::from_secs(20)).await;
    wait_until("a routine load", &consumer, |_| loads.load(Relaxed) == 7).await;
    cluster.produce("t", 3, [("", "new")]).unwrap();
    wait_until("the record", &consumer, |it| it.statistics().partitions[&tp(3)].fetched == 11).await;
    permits.add_permits(1);
    store.wait_for_rows(&consumer, 61).await;

    permits.add_permits(100);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_destination_that_is_down_while_the_topic_is_idle_does_not_end_the_run() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    let consumer = member(&cluster, &[("max_poll_interval_ms", 20_000u64.into())]);
    let run = store.spawn_with(&consumer, RunOptions::default().max_retries(0), 10);
    all_committed(&cluster).await;

    store.state().load_failure = Some(Failure::new("the database is down"));
    skip_time(Duration::from_secs(20)).await;
    wait_until("the failed load", &consumer, |consumer| consumer.statistics().handler_failures == 1).await;

    store.state().load_failure = None;
    store.state().tables.clear();
    skip_time(Duration::from_secs(20)).await;
    store.wait_for_rows(&consumer, 30).await;
    store.assert_complete(&cluster);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_job_refills_a_destination_that_went_back_before_it_or_after_its_last_write() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    store.state().after_write = Some(|state| {
        if state.history.len() == 3 {
            restore_first_batch(state);
        }
    });
    store.run_job(&cluster).await.unwrap();
    store.assert_complete(&cluster);

    restore_first_batch(&mut store.state());
    store.run_job(&cluster).await.unwrap();
    store.assert_complete(&cluster);
}

#[tokio::test]
async fn a_destination_that_never_keeps_its_checkpoints_ends_the_run() {
    let cluster = cluster_with(1, 1, 10).await;
    let store = Store::default();
    store.state().after_write = Some(|state| state.tables.clear());
    let message = consumer_error(store.run_job(&cluster).await, ErrorKind::InvalidState);
    assert!(message.contains("Store the checkpoint in every call"), "{message}");
}

#[tokio::test]
async fn the_late_write_of_a_previous_owner_is_followed_or_refused() {
    for is_first in [true, false] {
        let cluster = cluster_with(1, 1, 30).await;
        let store = Store::default();
        let stalls = [(); 2].map(|()| Arc::new(Semaphore::new(0)));
        store.state().stall = Some(stalls[0].clone());
        let old = member(&cluster, &[]);
        let old_run = store.spawn_with(&old, RunOptions::default(), 7);
        wait_until("the old owner's call", &old, |_| store.state().attempts.len() == 1).await;
        closed(&old).await;
        ended(old_run).await.unwrap();

        store.state().stall = Some(stalls[1].clone());
        let new = member(&cluster, &[]);
        let run = store.spawn_with(&new, RunOptions::default(), 1);
        wait_until("the new owner's call", &new, |_| store.state().attempts.len() == 2).await;
        stalls[usize::from(!is_first)].add_permits(1);
        store.wait_for_rows(&new, 1).await;
        stalls[usize::from(is_first)].add_permits(1);

        all_committed(&cluster).await;
        store.assert_complete(&cluster);
        stopped(&new, run).await;
    }
}

#[tokio::test]
async fn a_rebalance_during_a_refill_continues_at_the_checkpoints() {
    for protocol in ["classic", "cooperative"] {
        let cluster = start_cluster(Options { cooperative_groups: true, ..cluster_options(1) }).await;
        cluster.create_topic("t", 4).unwrap();
        cluster.fill("t", 400, 10).unwrap();
        let settings = [("group_protocol", protocol.into())];
        let first = member(&cluster, &settings);
        let run = Store::default().spawn(&first);
        all_committed(&cluster).await;
        stopped(&first, run).await;

        let store = Store::default();
        store.state().after_write = Some(|state| {
            if state.history.len() == 6 {
                state.write_failure = Some(Failure::unavailable("the disk is full"));
            }
        });
        let members = [(); 2].map(|()| member(&cluster, &settings));
        let first_run = store.spawn(&members[0]);
        store.wait_for_rows(&members[0], 60).await;
        let second_run = store.spawn(&members[1]);
        for consumer in &members {
            wait_until("the rebalance", consumer, has(2)).await;
        }
        store.state().write_failure = None;

        store.wait_for_rows(&members[0], 400).await;
        stopped(&members[0], first_run).await;
        stopped(&members[1], second_run).await;
        store.assert_complete(&cluster);
    }
}
