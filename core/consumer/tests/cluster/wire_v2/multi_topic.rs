//! Multi-topic and glob groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Value};
use cursus_embedded::Cluster;

use super::{proxy::editing, support::*};
use crate::common::*;

/// Topics `t` and `u`, each with five records in each of two partitions.
async fn two_topics() -> Cluster {
    let cluster = start(options_with(|config| config.brokers = 3), 2, 10).await;
    cluster.create_topic("u", 2).unwrap();
    cluster.fill("u", 10, 1).unwrap();
    cluster
}

fn member(cluster: &Cluster, protocol: &str, topics: &[&str], more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = consumer_with(cluster, &[&[("group_protocol", protocol.into())], more].concat());
    consumer.subscribe(topics).unwrap();
    consumer
}

fn with_glob(cluster: &Cluster, glob: &str) -> Arc<Consumer> {
    consumer_with(
        cluster,
        &[
            ("group_protocol", "multi_topic".into()),
            ("topic", "".into()),
            ("topic_glob", glob.into()),
            ("topic_missing_timeout_ms", 100u64.into()),
        ],
    )
}

#[tokio::test]
async fn members_share_all_topics_and_a_rebalance_fences_earlier_batches() {
    let cluster = two_topics().await;
    let first = member(&cluster, "multi_topic", &["t", "u"], &[]);
    offsets(&first, 20).await;
    within_timeout("the commit", first.commit(&polled(&first), None)).await.unwrap();
    assert_eq!(
        ["t", "u"].map(|topic| cluster.committed("g", topic)),
        ["t", "u"].map(|topic| cluster.end_offsets(topic))
    );
    first.seek(&tp(0), 4).unwrap();
    let batch = within_timeout("the replayed record", first.poll(None)).await.unwrap();
    first.driver().listen();
    cluster.move_coordinator("g", (cluster.coordinator("g") + 1) % 3).unwrap();
    let second = member(&cluster, "auto", &["u", "t"], &[]);
    started(&second).await;
    assert_eq!((second.assignment(), second.position(&named("u", 1))), (vec![named("u", 0), named("u", 1)], Some(5)));
    assert!(next_event(&first).await.is_lost());
    assert_eq!(first.commit(&batch, None).await.unwrap_err().kind(), ErrorKind::Rebalancing);
    assert_eq!(received(&cluster, "REGISTER_GROUP"), 1);
    finish(&cluster, &[first, second]).await;
}

#[tokio::test]
async fn the_latest_offsets_are_committed_as_the_start() {
    let cluster = two_topics().await;
    let consumer = member(&cluster, "multi_topic", &["t", "u"], &[("auto_offset_reset", "latest".into())]);
    started(&consumer).await;
    for topic in ["t", "u"] {
        assert_eq!(cluster.committed("g", topic), cluster.end_offsets(topic));
    }
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_group_is_shared_with_another_client_that_registered_it() {
    let cluster = two_topics().await;
    send(&cluster, "REGISTER_GROUP group=g pattern=?").await;
    send(&cluster, "JOIN_GROUP group=g member=other").await;
    // The glob now matches more than was registered.
    cluster.create_topic("v", 1).unwrap();
    for consumer in [with_glob(&cluster, "?"), member(&cluster, "auto", &["t", "u"], &[])] {
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 10).await;
        assert_eq!(Vec::from_iter(seen.0.into_keys()), [named("u", 0), named("u", 1)]);
        closed(&consumer).await;
    }
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
    cluster.stop().await;
}

#[tokio::test]
async fn another_subscription_is_rejected_before_the_join() {
    let cluster = two_topics().await;
    let first = with_glob(&cluster, "?");
    offsets(&first, 20).await;
    for (consumer, remedy) in [
        (consumer(&cluster), "subscribe to exactly"),
        (member(&cluster, "auto", &["u"], &[]), "subscribe to exactly"),
        (member(&cluster, "multi_topic", &["t", "u", "v"], &[]), "subscribe to exactly"),
        (with_glob(&cluster, "t*"), "registered for \"?\""),
    ] {
        assert_fatal(&consumer, ErrorKind::GroupTopicMismatch, remedy).await;
    }
    assert_eq!(cluster.group("g").unwrap().generation, 1);
    let second = member(&cluster, "auto", &["t", "u"], &[]);
    started(&second).await;
    for result in [first.subscribe(["t"]), second.subscribe(["t"]), second.subscribe_pattern(".*")] {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::InvalidState);
    }
    assert_eq!(second.subscription(), ["t", "u"]);
    finish(&cluster, &[first, second]).await;
}

#[tokio::test]
async fn only_an_explicit_setting_with_existing_topics_registers_a_group() {
    let cluster = two_topics().await;
    assert_fatal(&member(&cluster, "auto", &["t", "u"], &[]), ErrorKind::GroupTopicMismatch, "multi_topic").await;
    assert_fatal(
        &member(&cluster, "multi_topic", &["t", "x"], &[("topic_missing_timeout_ms", 100u64.into())]),
        ErrorKind::UnknownTopic,
        "must exist",
    )
    .await;
    assert_fatal(&with_glob(&cluster, "x*"), ErrorKind::UnknownTopic, "must exist").await;
    assert_eq!(cluster.group("g"), None);
    cluster.stop().await;
}

#[tokio::test]
async fn offsets_of_a_deleted_group_are_not_committed_to_its_replacement() {
    let cluster = start(options(), 1, 5).await;
    let consumer = member(
        &cluster,
        "multi_topic",
        &["t"],
        &[("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())],
    );
    offsets(&consumer, 5).await;
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    cluster.truncate_topic("t").unwrap();
    cluster.fill("t", 3, 1).unwrap();
    assert_eq!(offsets(&consumer, 3).await, [0, 1, 2]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn the_registration_waits_for_a_new_topic() {
    let cluster = start(options(), 1, 1).await;
    let consumer = member(&cluster, "multi_topic", &["t", "u"], &[("topic_missing_timeout_ms", 60_000u64.into())]);
    consumer.start_nowait().unwrap();
    within_timeout("a retry", wait_for_requests(&cluster, "REGISTER_GROUP", 2)).await;
    cluster.create_topic("u", 1).unwrap();
    wait_until("both topics", &consumer, has(2)).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_retried_registration_uses_the_current_subscription() {
    let cluster = two_topics().await;
    let consumer = member(&cluster, "multi_topic", &["t", "typo"], &[("topic_missing_timeout_ms", 600_000u64.into())]);
    consumer.start_nowait().unwrap();
    within_timeout("a retry", wait_for_requests(&cluster, "REGISTER_GROUP", 2)).await;
    consumer.subscribe(["t", "u"]).unwrap();
    wait_until("both topics", &consumer, has(4)).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn the_registration_epoch_comes_from_a_partition_that_no_transaction_has_reserved() {
    let cluster = two_topics().await;
    cluster.fail_next("FETCH_OFFSET", 2, "unstable_offset_commit").unwrap();
    cluster.fail_next("FETCH_OFFSET", 1, "invalid_partition").unwrap();
    let consumer = member(&cluster, "multi_topic", &["t", "u"], &[]);
    offsets(&consumer, 20).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    for (line, (topic, partition)) in
        requests(&cluster, "FETCH_OFFSET").iter().zip([("t", 0), ("t", 1), ("t", 2), ("u", 0)])
    {
        assert!(line.contains(&format!("topic={topic}")) && line.contains(&format!("partition={partition}")), "{line}");
    }
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn the_description_covers_every_topic() {
    let cluster = two_topics().await;
    let members = [(); 2].map(|()| member(&cluster, "multi_topic", &["t", "u"], &[]));
    for consumer in &members {
        started(consumer).await;
    }
    wait_until("the rebalance", &members[0], has(2)).await;
    let group = within_timeout("the description", members[0].describe_group(None)).await.unwrap();
    assert_eq!((&*group.topic, group.members.len(), group.partitions.len()), ("t,u", 2, 4));
    for consumer in &members {
        let id = consumer.statistics().member;
        let listed = group.members.iter().find(|listed| Some(&listed.member) == id.as_ref()).unwrap();
        assert_eq!(listed.partitions, consumer.assignment());
        for partition in &listed.partitions {
            assert_eq!((&group.partitions[partition].member, group.partitions[partition].lag), (&id, Some(5)));
        }
    }
    finish(&cluster, &members).await;
}

#[tokio::test]
async fn the_registration_epoch_of_a_recovering_coordinator_is_not_used() {
    let (cluster, is_recovering) = (start(options(), 1, 5).await, AtomicBool::new(true));
    let brokers = editing(&cluster, &["FETCH_OFFSET"], move |text| match is_recovering.swap(false, Ordering::SeqCst) {
        true => text.replace("registration_epoch=1", "registration_epoch=0"),
        false => text.to_owned(),
    });
    let consumer = member(&cluster, "multi_topic", &["t"], &[brokers.await]);
    offsets(&consumer, 5).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), [(0, 5)].into());
    finish(&cluster, &[consumer]).await;
}
