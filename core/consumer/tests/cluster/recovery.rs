//! How start and poll report unreachable brokers, missing topics and mismatched groups.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{ErrorKind, State};

#[tokio::test]
async fn unreachable_broker_fails_start_and_appears_in_statistics() {
    let cluster = cluster_with(1, 1, 10).await;
    cluster.kill_broker(0).await.unwrap();
    let consumer = consumer(&cluster);
    let error = within_timeout("start to time out", consumer.start(Some(Duration::from_millis(200))))
        .await
        .expect_err("the broker is down");
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    assert!(error.message().contains("connection refused"), "{error}");
    let poll = consumer.poll(Some(Duration::from_millis(100)));
    assert!(within_timeout("the poll to time out", poll).await.unwrap().is_empty());
    let statistics = consumer.statistics();
    assert!(statistics.last_error.unwrap().contains("refused") && statistics.failing_seconds.unwrap() > 0.1);
    // It recovers by itself.
    cluster.restart_broker(0).await.unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    wait_until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn unknown_topic_is_fatal_after_the_timeout() {
    for brokers in [1, 3] {
        let cluster = cluster(brokers).await;
        let consumer = consumer_with(&cluster, &[("topic_missing_timeout_ms", 100u64.into())]);
        let error = within_timeout("the error", consumer.poll(None)).await.expect_err("there is no such topic");
        assert_eq!(error.kind(), ErrorKind::UnknownTopic);
        assert!(error.message().contains("\"t\"") && error.is_fatal(), "{error}");
        wait_until("the consumer to close", &consumer, |c| c.state() == State::Closed).await;
        assert_eq!(consumer.poll(None).await.expect_err("still").kind(), ErrorKind::UnknownTopic);
        assert_eq!(consumer.fatal_error().unwrap().kind(), ErrorKind::UnknownTopic);
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn a_topic_created_shortly_after_start_is_found() {
    let cluster = cluster(3).await;
    let consumer = consumer(&cluster);
    assert!(consumer.poll(Some(Duration::from_millis(50))).await.unwrap().is_empty());
    cluster.create_topic("t", 2).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn group_topic_mismatch_is_fatal_and_names_the_group_and_both_topics() {
    let cluster = cluster_with(3, 1, 10).await;
    cluster.create_topic("other", 1).unwrap();
    let first = consumer(&cluster);
    started(&first).await;
    let second = consumer_with(&cluster, &[("topic", "other".into())]);
    let error = within_timeout("the error", second.start(None)).await.expect_err("the group is bound to another topic");
    assert_eq!(error.kind(), ErrorKind::GroupTopicMismatch);
    for name in ["\"g\"", "\"t\"", "\"other\""] {
        assert!(error.message().contains(name), "{error}");
    }
    closed(&first).await;
}

#[tokio::test]
async fn start_distinguishes_unreachable_from_timed_out() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    let error =
        within_timeout("start", consumer.start(Some(Duration::from_millis(300)))).await.expect_err("no such topic yet");
    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
    assert!(error.message().contains("topic_not_found"), "{error}");
    closed(&consumer).await;
}
