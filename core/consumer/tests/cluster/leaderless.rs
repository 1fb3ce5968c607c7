//! A partition that has no leader when it is assigned must not delay the others.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Commit, Consumer, Environment, ErrorKind, Settings, State, Value};
use cursus_embedded::{Cluster, Options};

/// Starts a cluster without leader failover. Also returns a partition and its leader, which is neither the coordinator
/// nor the Raft leader.
async fn cluster_and_leaderless() -> (Cluster, u32, usize) {
    let options = Options {
        session_timeout: Duration::from_secs(60),
        leader_election: Duration::from_secs(3_600),
        ..Options::default()
    };
    let cluster = start_cluster(options).await;
    cluster.create_topic("t", 3).unwrap();
    cluster.fill("t", 300, 10).unwrap();
    let lost = (0..3).find(|p| ![0, cluster.coordinator("g")].contains(&cluster.leader("t", *p).unwrap())).unwrap();
    let broker = cluster.leader("t", lost).unwrap();
    (cluster, lost, broker)
}

#[tokio::test]
async fn leaderless_partition_delays_no_other_and_starts_at_its_end_with_latest() {
    for grouped in [true, false] {
        let (cluster, lost, broker) = cluster_and_leaderless().await;
        cluster.kill_broker(broker).await.unwrap();
        let mut values = vec![
            ("brokers", Value::List(cluster.brokers())),
            ("topic", "t".into()),
            ("auto_offset_reset", "latest".into()),
        ];
        if grouped {
            values.extend([("group_id", "g".into()), ("commit_mode", "manual".into())]);
        }
        let consumer = Consumer::new(Settings::from_values(values).unwrap(), Environment::current());
        if !grouped {
            consumer.assign((0..3).map(|partition| (tp(partition), None))).unwrap();
        }
        started(&consumer).await;
        let others: Vec<_> = (0..3).filter(|partition| *partition != lost).collect();
        for partition in &others {
            cluster.produce("t", *partition, (0..10).map(|i| (i.to_string(), vec![0; 10]))).unwrap();
        }
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 20).await;
        assert!(!seen.0.contains_key(&tp(lost)), "grouped {grouped}: {seen:?}");
        cluster.restart_broker(broker).await.unwrap();
        wait_until("the last partition's start offset", &consumer, |c| c.position(&tp(lost)) == Some(100)).await;
        cluster.produce("t", lost, (0..10).map(|i| (i.to_string(), vec![0; 10]))).unwrap();
        read(&consumer, &mut seen, 30).await;
        assert_eq!(seen.0[&tp(lost)], (100..110).collect::<Vec<_>>(), "grouped {grouped}");
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn a_fetch_that_cannot_connect_reports_the_cause() {
    let (cluster, lost, broker) = cluster_and_leaderless().await;
    let consumer = consumer_with(&cluster, &[("mode", "polling".into())]);
    read(&consumer, &mut Seen::default(), 300).await;
    let reason = format!("fetching {} failed: {}: connection refused", tp(lost), cluster.brokers()[broker]);
    cluster.kill_broker(broker).await.unwrap();
    wait_until("the health report to give the cause", &consumer, |c| c.health().reason.as_ref() == Some(&reason)).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn reset_error_is_deferred_until_the_partition_has_a_leader() {
    let (cluster, lost, broker) = cluster_and_leaderless().await;
    let before = consumer(&cluster);
    let mut seen = Seen::default();
    read(&before, &mut seen, 300).await;
    let others: BTreeMap<_, _> = (0..3).filter(|other| *other != lost).map(|other| (tp(other), 90)).collect();
    before.commit(Commit::Offsets(&others), Some(TIMEOUT)).await.unwrap();
    closed(&before).await;
    cluster.kill_broker(broker).await.unwrap();
    let consumer = consumer_with(&cluster, &[("auto_offset_reset", "error".into())]);
    read(&consumer, &mut Seen::default(), 20).await;
    assert!(consumer.fatal_error().is_none(), "{:?}", consumer.fatal_error());
    cluster.restart_broker(broker).await.unwrap();
    wait_until("the error", &consumer, |c| c.fatal_error().is_some()).await;
    let error = consumer.fatal_error().unwrap();
    assert_eq!(error.kind(), ErrorKind::OffsetGap, "{error}");
    assert!(error.to_string().contains(&tp(lost).to_string()), "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn fenced_start_offset_commit_revokes_the_assignment_immediately() {
    let (cluster, _, broker) = cluster_and_leaderless().await;
    cluster.kill_broker(broker).await.unwrap();
    // Use a long heartbeat interval, so that the commit detects the rebalance first.
    let slow = [
        ("auto_offset_reset", "latest".into()),
        ("heartbeat_interval_ms", 60_000u64.into()),
        ("expected_session_timeout_ms", 600_000u64.into()),
    ];
    let consumer = consumer_with(&cluster, &slow);
    started(&consumer).await;
    let other = consumer_with(&cluster, &slow);
    started(&other).await;
    closed(&other).await;
    cluster.restart_broker(broker).await.unwrap();
    wait_until("the next assignment", &consumer, |c| c.statistics().rebalances == 1 && c.state() == State::Running)
        .await;
    closed(&consumer).await;
}
