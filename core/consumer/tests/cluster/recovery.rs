//! How start and poll report unreachable brokers, missing topics and mismatched groups.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{ErrorKind, State};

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
async fn start_distinguishes_unreachable_from_timed_out() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    consumer.start_nowait().unwrap();
    wait_until("the broker's reply", &consumer, |c| c.statistics().last_error.is_some()).await;
    let error =
        within_timeout("start", consumer.start(Some(Duration::from_millis(300)))).await.expect_err("no such topic yet");
    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
    assert!(error.message().contains("topic_not_found"), "{error}");
    closed(&consumer).await;
}
