//! A coordinator that is cut off from its peers, and is the first broker that a client asks.

use std::time::Duration;

use cursus_consumer::{Environment, Value, admin::Admin};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

/// Returns a cluster whose broker 0 coordinates `g` and leads no partition of `t`.
async fn prepared(request_timeout: Duration) -> Cluster {
    let mut config = cluster_options(3);
    config.request_timeout = request_timeout;
    let cluster = start(config, 1, 10).await;
    cluster.move_leader("t", 0, 1).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    cluster
}

async fn cut_off(cluster: &Cluster) {
    cluster.cut_off_broker(0).unwrap();
    within_timeout("a failover", cluster.wait_for("a failover", |it| it.coordinator("g") != 0)).await;
}

/// Reads and commits the ten records.
async fn consume(cluster: &Cluster, settings: &[(&str, Value)]) {
    let consumer = consumer_with(cluster, settings);
    read(&consumer, &mut Seen::default(), 10).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    closed(&consumer).await;
}

/// All brokers, only the first, and another name of the first.
fn bootstraps(cluster: &Cluster) -> [Value; 3] {
    let first = cluster.brokers().remove(0);
    [Value::List(cluster.brokers()), first.replace("127.0.0.1", "localhost").into(), first.into()]
}

#[tokio::test]
async fn a_new_member_joins_at_the_successor() {
    for number in 0..3 {
        let cluster = prepared(TIMEOUT).await;
        cut_off(&cluster).await;
        consume(&cluster, &[("brokers", bootstraps(&cluster)[number].clone())]).await;
        assert_eq!(received(&cluster, "JOIN_GROUP"), 1);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_lag_comes_from_the_successor() {
    let cluster = prepared(TIMEOUT).await;
    send(&cluster, "REGISTER_GROUP topic=t group=g").await;
    cut_off(&cluster).await;
    consume(&cluster, &[("brokers", cluster.brokers().remove(1).into())]).await;
    for brokers in bootstraps(&cluster) {
        let admin = Admin::new(settings(&cluster, &[("brokers", brokers)]), Environment::current(), TIMEOUT);
        assert!(admin.find_group("g").await.unwrap().is_some());
        let partition = admin.describe_group("g", "t").await.unwrap().partitions.remove(&tp(0)).unwrap();
        assert_eq!((partition.committed, partition.lag), (Some(10), Some(0)));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_group_that_was_created_after_the_cut_exists() {
    let cluster = prepared(TIMEOUT).await;
    cut_off(&cluster).await;
    send(&cluster, "REGISTER_GROUP topic=t group=g").await;
    consume(&cluster, &[("require_existing_group", true.into())]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_running_member_commits_at_the_successor() {
    // Either the broker or the client gives up on the first commit.
    for (broker_timeout, client_timeout) in [(Duration::from_secs(1), 20_000u64), (TIMEOUT, 1_000)] {
        let cluster = prepared(broker_timeout).await;
        let consumer = consumer_with(&cluster, &[("request_timeout_ms", client_timeout.into())]);
        read(&consumer, &mut Seen::default(), 10).await;
        cut_off(&cluster).await;
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        assert_eq!(cluster.committed("g", "t"), [(0, 10)].into());
        finish(&cluster, &[consumer]).await;
    }
}
