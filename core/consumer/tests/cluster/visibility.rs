//! Transaction visibility, and warnings about partitions that would otherwise stall silently.

use std::collections::BTreeMap;

use crate::common::*;
use cursus_consumer::{Commit, Consumer, State};

async fn wait_for_error(consumer: &Consumer, words: &[&str]) {
    wait_until(&format!("an error that contains {words:?}"), consumer, |c| {
        c.statistics().last_error.is_some_and(|error| words.iter().all(|word| error.contains(word)))
            && c.statistics().failing_seconds.is_some()
    })
    .await;
}

#[tokio::test]
async fn transaction_gaps_lose_no_records_and_lag_reaches_zero() {
    let cluster = cluster_with(1, 1, 10).await;
    cluster.append_marker("t", 0).unwrap();
    cluster.append_aborted("t", 0, [("never", "seen"), ("nor", "this")]).unwrap();
    cluster.fill("t", 5, 10).unwrap();
    cluster.append_marker("t", 0).unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 15).await;
    let visible: Vec<u64> = (0..10).chain(14..19).collect();
    assert_eq!(seen.0[&tp(0)], visible);
    let ends = consumer.end_offsets(&[tp(0)], Some(TIMEOUT)).await.unwrap();
    assert_eq!((ends[&tp(0)], consumer.position(&tp(0))), (20, Some(19)), "the last offset is a transaction marker");
    assert_eq!(consumer.lag(Some(TIMEOUT)).await.unwrap(), BTreeMap::from([(tp(0), 0)]));
    assert_eq!(consumer.statistics().skipped_offsets, 4);
    consumer.commit(Commit::All, Some(TIMEOUT)).await.unwrap();
    let group = consumer.describe_group(Some(TIMEOUT)).await.unwrap();
    assert_eq!(group.partitions[&tp(0)].lag, Some(0), "the group's lag is zero too");
    cluster.fill("t", 1, 10).unwrap();
    read(&consumer, &mut seen, 16).await;
    assert_eq!(seen.0[&tp(0)].last(), Some(&20));
    closed(&consumer).await;
}

#[tokio::test]
async fn read_uncommitted_returns_and_flags_control_records() {
    let cluster = cluster_with(1, 1, 2).await;
    cluster.append_marker("t", 0).unwrap();
    cluster.fill("t", 1, 10).unwrap();
    let consumer = consumer_with(&cluster, &[("read_isolation", "read_uncommitted".into())]);
    let (mut control, mut records) = (Vec::new(), consumer.records());
    while control.len() < 4 {
        control.push(within_timeout("a record", records.next()).await.unwrap().unwrap().is_control());
    }
    assert_eq!(control, [false, false, true, false]);
    closed(&consumer).await;
}

#[tokio::test]
async fn recreated_topic_is_reported_and_read_from_its_start() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    consumer.commit(Commit::All, Some(TIMEOUT)).await.unwrap();
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    wait_for_error(&consumer, &["t-0", "recreated"]).await;
    let mut recreated = Seen::default();
    read(&consumer, &mut recreated, 10).await;
    assert_eq!(recreated.0[&tp(0)], (0..10).collect::<Vec<_>>());
    cluster.fill("t", 90, 10).unwrap();
    read(&consumer, &mut recreated, 100).await;
    wait_until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn partitions_unknown_to_the_group_are_reported() {
    let cluster = cluster_with(1, 2, 20).await;
    let consumer = consumer_with(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    cluster.create_topic("t", 3).unwrap();
    wait_for_error(&consumer, &["3 partitions", "assigns only the 2"]).await;
    assert_eq!((consumer.state(), consumer.assignment().len()), (State::Running, 2));
    // A new group includes the added partition.
    let other = consumer_with(&cluster, &[("group_id", "other".into())]);
    started(&other).await;
    assert_eq!(other.assignment().len(), 3);
    closed(&consumer).await;
    closed(&other).await;
}
