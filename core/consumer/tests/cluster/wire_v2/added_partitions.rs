//! Partitions that are added to the topic of a cooperative group, which disables that group on older brokers.

use std::sync::Arc;

use cursus_consumer::{Consumer, Environment, ErrorKind, admin::Admin};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

const REPLAY: &str = "--group g --replay g-2";

fn member(cluster: &Cluster, protocol: &str) -> Arc<Consumer> {
    consumer_with(cluster, &[("group_protocol", protocol.into())])
}

async fn running_member(protocol: &str, strict_cooperative_groups: bool) -> (Cluster, Arc<Consumer>) {
    let mut config = cooperative_options();
    (config.brokers, config.strict_cooperative_groups) = (3, strict_cooperative_groups);
    let cluster = start(config, 2, 0).await;
    let consumer = member(&cluster, protocol);
    started(&consumer).await;
    (cluster, consumer)
}

#[tokio::test]
async fn every_member_fails_with_the_cause_and_the_remedy() {
    let (cluster, first) = running_member("cooperative", true).await;
    let second = member(&cluster, "auto");
    started(&second).await;
    cluster.create_topic("t", 4).unwrap();
    let later = [member(&cluster, "cooperative"), member(&cluster, "auto")];
    for consumer in [first, second].iter().chain(&later) {
        wait_until("the failure", consumer, |it| it.start_nowait().is_err() || it.fatal_error().is_some()).await;
        assert_fatal(consumer, ErrorKind::GroupTopicMismatch, "partitions were added to topic \"t\"").await;
        assert_fatal(consumer, ErrorKind::GroupTopicMismatch, REPLAY).await;
    }
    // A coordinator that has replayed its log fails in the same way.
    cluster.move_coordinator("g", 0).unwrap();
    assert_fatal(&member(&cluster, "cooperative"), ErrorKind::GroupTopicMismatch, REPLAY).await;
    cluster.stop().await;
}

#[tokio::test]
async fn auto_finds_the_cause_even_if_its_join_does_not_reveal_the_kind_of_group() {
    let (cluster, first) = running_member("cooperative", true).await;
    cluster.create_topic("t", 4).unwrap();
    cluster.fail_next("JOIN_GROUP", usize::MAX, "coordinator_not_available").unwrap();
    assert_fatal(&member(&cluster, "auto"), ErrorKind::GroupTopicMismatch, REPLAY).await;
    finish(&cluster, &[first]).await;
}

#[tokio::test]
async fn auto_finds_the_cause_with_a_group_template_too() {
    let mut config = cooperative_options();
    (config.brokers, config.strict_cooperative_groups) = (3, true);
    let cluster = start(config, 2, 0).await;
    let member = |protocol: &str| {
        consumer_with(&cluster, &[("group_protocol", protocol.into()), ("group_template", "{group}.{topic}".into())])
    };
    let first = member("cooperative");
    started(&first).await;
    cluster.create_topic("t", 4).unwrap();
    cluster.fail_next("JOIN_GROUP", usize::MAX, "coordinator_not_available").unwrap();
    assert_fatal(&member("auto"), ErrorKind::GroupTopicMismatch, "disabled cooperative group \"g.t\"").await;
    finish(&cluster, &[first]).await;
}

#[tokio::test]
async fn an_unavailable_coordinator_is_not_mistaken_for_it() {
    // An unchanged topic, a classic group, and brokers that grant the added partitions at the next heartbeat.
    for (protocol, is_strict, partitions) in [("cooperative", true, 2), ("auto", true, 4), ("cooperative", false, 4)] {
        let (cluster, first) = running_member(protocol, is_strict).await;
        for command in ["HEARTBEAT", "JOIN_GROUP"] {
            cluster.fail_next(command, usize::MAX, "coordinator_not_available").unwrap();
        }
        cluster.create_topic("t", partitions).unwrap();
        let second = member(&cluster, protocol);
        second.start_nowait().unwrap();
        wait_until("several checks", &second, |it| it.statistics().failing_seconds > Some(3.0)).await;
        cluster.clear_faults();
        for consumer in [&first, &second] {
            wait_until("a share", consumer, |it| it.health().ready && !it.assignment().is_empty()).await;
        }
        finish(&cluster, &[first, second]).await;
    }
}

#[tokio::test]
async fn a_group_that_will_grow_is_not_reported_as_disabled() {
    let (cluster, first) = running_member("cooperative", false).await;
    closed(&first).await;
    cluster.create_topic("t", 4).unwrap();
    let warnings = async |protocol: &str| {
        let admin =
            Admin::new(settings(&cluster, &[("group_protocol", protocol.into())]), Environment::current(), TIMEOUT);
        admin.unread_partitions(&["t"], None).await.unwrap()
    };
    assert_eq!(warnings("cooperative").await, []);
    let warning = &warnings("auto").await[0].1;
    assert!(warning.contains("2 of 4 partitions") && warning.contains("unless it is cooperative"), "{warning}");

    let second = member(&cluster, "auto");
    wait_until("all partitions", &second, |it| it.start_nowait().is_ok() && it.assignment().len() == 4).await;
    assert_eq!(warnings("auto").await, []);
    finish(&cluster, &[second]).await;
}
