//! The size of a poll, the ends of partitions, and the cost of cancelled queries.

use std::time::Duration;

use cursus_consumer::{ErrorKind, Topic};

use crate::common::*;

#[tokio::test]
async fn a_poll_returns_at_most_max_poll_bytes_but_at_least_one_record() {
    let cluster = cluster_with(1, 1, 0).await;
    cluster.produce("t", 0, [400, 400, 400, 5_000, 1, 1, 1].map(|size| ("", "x".repeat(size)))).unwrap();
    let consumer = consumer_with(&cluster, &[("max_poll_bytes", 1_100u64.into())]);
    fetched(&cluster, &consumer).await;
    for expected in [2, 1, 1, 3] {
        assert_eq!(within_timeout("records", consumer.poll(None)).await.unwrap().len(), expected);
    }
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn seeks_to_the_ends_wait_for_the_assignment_and_move_all_partitions_or_none() {
    let cluster = cluster_with(3, 2, 20).await;
    cluster.delete_records("t", 1, 4).unwrap();
    for group in ["g", ""] {
        let consumer = consumer_with(&cluster, &[("group_id", group.into())]);
        if group.is_empty() {
            consumer.assign([(tp(0), None), (tp(1), None)]).unwrap();
        }
        let positions = || [0, 1].map(|partition| consumer.position(&tp(partition)).unwrap());
        consumer.seek_to_end(None, Some(TIMEOUT)).await.unwrap();
        assert_eq!(
            consumer.seek_to_beginning(Some(&[tp(0), tp(7)]), Some(TIMEOUT)).await.unwrap_err().kind(),
            ErrorKind::InvalidState
        );
        assert_eq!(positions(), [10, 10]);
        consumer.seek_to_beginning(Some(&[tp(1)]), Some(TIMEOUT)).await.unwrap();
        assert_eq!(positions(), [10, 4]);
        closed(&consumer).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn the_partitions_of_any_topic_are_listed_without_joining() {
    let cluster = cluster_with(1, 1, 0).await;
    cluster.create_topic("u", 2).unwrap();
    let consumer = consumer_with(&cluster, &[("topic_missing_timeout_ms", 0u64.into())]);
    let list = async |topic| consumer.partitions_for(&Topic::new(topic).unwrap(), Some(TIMEOUT)).await;
    assert_eq!(list("u").await.unwrap(), [named("u", 0), named("u", 1)]);
    assert!(list("missing").await.unwrap_err().message().contains("topic_not_found"));
    assert_eq!(received(&cluster, "JOIN_GROUP"), 0);
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn queries_cancelled_during_an_outage_are_not_sent_afterwards() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    cluster.pause_broker(0).unwrap();
    cluster.clear_requests();
    for _ in 0..200 {
        assert_eq!(consumer.lag(Some(Duration::from_millis(1))).await.unwrap_err().kind(), ErrorKind::TimedOut);
    }
    cluster.resume_broker(0).unwrap();
    consumer.lag(Some(TIMEOUT)).await.unwrap();
    let sent = received(&cluster, "METADATA") + received(&cluster, "LIST_OFFSETS");
    assert!(sent < 15, "{sent} requests");
    closed(&consumer).await;
    cluster.stop().await;
}
