//! Offset and group queries while brokers are recovering or failing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, ErrorKind, Result};
use cursus_embedded::{Cluster, WireVersion};

/// The error that a recovering broker returns for an existing topic.
const DENIED: &str = "topic_not_found topic=t";

/// Returns a consumer that has read and committed all records. Each log ends with a control record.
async fn at_the_end(
    version: WireVersion,
    partitions: u32,
    more: &[(&str, cursus_consumer::Value)],
) -> (Cluster, std::sync::Arc<Consumer>) {
    let cluster = cluster_on(version, 1, partitions, u64::from(partitions) * 10).await;
    let consumer = consumer_with(&cluster, more);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, u64::from(partitions) * 10).await;
    within_timeout("a commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.expect("the commit succeeds");
    for partition in 0..partitions {
        cluster.append_marker("t", partition).expect("a partition of the topic");
    }
    (cluster, consumer)
}

/// Runs every query, calling `before` ahead of each one.
async fn run_all_queries(consumer: &Consumer, mut before: impl FnMut()) {
    before();
    let ends = consumer.end_offsets(&[tp(0)], Some(TIMEOUT)).await;
    assert_eq!(ends.expect("the end"), BTreeMap::from([(tp(0), 11)]));
    before();
    let begins = consumer.begin_offsets(&[tp(0)], Some(TIMEOUT)).await;
    assert_eq!(begins.expect("the beginning"), BTreeMap::from([(tp(0), 0)]));
    before();
    let lag = consumer.lag(Some(TIMEOUT)).await;
    assert_eq!(lag.expect("the lag"), BTreeMap::from([(tp(0), 0), (tp(1), 0)]));
    before();
    assert_eq!(consumer.committed(&tp(0), Some(TIMEOUT)).await.expect("the committed offset"), Some(10));
    before();
    let group = consumer.describe_group(Some(TIMEOUT)).await.expect("the group");
    let lags: Vec<_> = group.partitions.values().map(|partition| (partition.committed, partition.lag)).collect();
    assert_eq!(lags, [(Some(10), Some(0)); 2]);
}

#[tokio::test]
async fn temporarily_unknown_topic_is_retried() {
    let (cluster, consumer) = at_the_end(V2, 2, &[]).await;
    for commands in [&["METADATA"][..], &["LIST_OFFSETS", "FETCH_OFFSET", "GROUP_STATUS"]] {
        let denied = || commands.iter().for_each(|command| cluster.fail_next(command, 3, DENIED).unwrap());
        run_all_queries(&consumer, denied).await;
    }
    closed(&consumer).await;
}

#[tokio::test]
async fn corrupt_reply_is_retried() {
    let (cluster, consumer) = at_the_end(V2, 2, &[]).await;
    let damaged = || {
        for command in ["METADATA", "LIST_OFFSETS", "FETCH_OFFSET", "GROUP_STATUS"] {
            cluster.corrupt_next(command, 2).unwrap();
        }
    };
    run_all_queries(&consumer, damaged).await;
    assert!(consumer.statistics().corrupt_frames >= 5, "{:?}", consumer.statistics());
    closed(&consumer).await;
}

#[tokio::test]
async fn topic_is_missing_after_all_brokers_report_it_unknown_for_the_timeout() {
    let (cluster, consumer) = at_the_end(V2, 1, &[("topic_missing_timeout_ms", 300u64.into())]).await;
    cluster.fail_next("METADATA", 100_000, DENIED).unwrap();
    let before = tokio::time::Instant::now();
    let error = within_timeout("an answer", consumer.end_offsets(&[tp(0)], None)).await.expect_err("there is no topic");
    assert_eq!(error.kind(), ErrorKind::Broker, "{error}");
    assert!(error.to_string().contains("topic_not_found"), "{error}");
    assert!(before.elapsed() >= Duration::from_millis(300), "the query failed after only {:?}", before.elapsed());
    closed(&consumer).await;
}

#[tokio::test]
async fn broker_restart_resets_the_missing_topic_timer() {
    let missing_timeout = Duration::from_secs(3);
    let (cluster, consumer) = at_the_end(V2, 1, &[("topic_missing_timeout_ms", 3_000u64.into())]).await;
    cluster.fail_next("METADATA", 100_000, DENIED).unwrap();
    let asking = consumer.clone();
    let asked = tokio::spawn(async move { asking.end_offsets(&[tp(0)], None).await });
    let asking_since = tokio::time::Instant::now();
    cluster.clear_requests();
    let is_denied = |c: &Cluster| !c.requests().is_empty() && asking_since.elapsed() > missing_timeout / 6;
    within_timeout("denials", cluster.wait_for("errors for a part of the timeout", is_denied)).await;
    cluster.kill_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    let restarted = tokio::time::Instant::now();
    within_timeout("an answer", asked).await.unwrap().expect_err("there is no topic");
    assert!(
        restarted.elapsed() >= missing_timeout,
        "the query failed only {:?} after the restart",
        restarted.elapsed()
    );
    closed(&consumer).await;
}

#[tokio::test]
async fn topic_unknown_only_to_its_leader_times_out_with_the_cause() {
    let (cluster, consumer) = at_the_end(V2, 1, &[("topic_missing_timeout_ms", 1u64.into())]).await;
    cluster.fail_next("LIST_OFFSETS", 100_000, DENIED).unwrap();
    let asked: Result<_> = consumer.lag(Some(SHORT_TIMEOUT)).await;
    let error = asked.expect_err("the leader does not know the topic");
    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
    assert!(error.to_string().contains("topic_not_found"), "the cause must be included: {error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn lag_probes_many_partitions_over_one_connection() {
    for version in [V1, V2] {
        let (cluster, consumer) = at_the_end(version, 64, &[]).await;
        // Open the long-lived connections before counting.
        consumer.end_offsets(&[tp(0)], Some(TIMEOUT)).await.expect("the end");
        cluster.clear_requests();
        let lag = consumer.lag(Some(TIMEOUT)).await.expect("the lag");
        assert_eq!(lag, (0..64).map(|partition| (tp(partition), 0)).collect());
        let requests = cluster.requests();
        let looks: Vec<_> = requests
            .iter()
            .filter(|request| request.command == "BROWSE_MESSAGES" || request.text.ends_with(" batch=1"))
            .collect();
        let connections: BTreeSet<u64> = looks.iter().map(|request| request.connection).collect();
        assert_eq!((looks.len(), connections.len()), (64, 1), "{looks:#?}");
        let opened = requests.iter().filter(|request| request.command == "NEGOTIATE").count();
        // On Wire v2, the connection of the first query is normally still open. The watcher may open its own meanwhile.
        assert!(opened <= 2, "{opened} connections were opened");
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn position_past_the_log_end_has_a_positive_lag() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    for (position, behind) in [(15, 5), (10, 0), (4, 6)] {
        consumer.seek(&tp(0), position).unwrap();
        assert_eq!(consumer.lag(Some(TIMEOUT)).await.unwrap()[&tp(0)], behind, "at {position}");
    }
    closed(&consumer).await;
}
