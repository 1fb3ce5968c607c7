//! Commits that have no later one to replace them, and meet a temporary error.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Value};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

/// Starts three brokers and a member that has processed five records without committing them.
async fn uncommitted(protocol: &str, more: &[(&str, Value)]) -> (Cluster, Arc<Consumer>) {
    let cluster = start(options_with(|config| (config.brokers, config.cooperative_groups) = (3, true)), 1, 5).await;
    let settings = [
        ("group_protocol", protocol.into()),
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
    ];
    let consumer = consumer_with(&cluster, &[&settings, more].concat());
    offsets(&consumer, 5).await;
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    (cluster, consumer)
}

#[tokio::test]
async fn the_commit_at_close_follows_a_moving_coordinator() {
    for protocol in ["classic", "cooperative", "multi_topic"] {
        let (cluster, consumer) = uncommitted(protocol, &[]).await;
        let commit = cluster.hold("BATCH_COMMIT");
        tokio::join!(closed(&consumer), async {
            commit.reached().await;
            cluster.move_coordinator("g", (cluster.coordinator("g") + 1) % 3).unwrap();
            commit.release();
        });
        assert_eq!(cluster.committed("g", "t"), [(0, 5)].into(), "{protocol}");
        assert_eq!(consumer.statistics().commit_failures, 1, "{protocol}: the first attempt raced the move");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_commit_at_close_outlasts_errors_that_are_wrongly_flagged_as_permanent() {
    let (cluster, consumer) = uncommitted("classic", &[]).await;
    for error in [
        "coordinator_error reason=\"resolve durable consumer offset partition: no route\"",
        "coordinator_error reason=\"consumer offset topic is unavailable\"",
        "topic_lifecycle_pending topic=t operation=truncate",
    ] {
        cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
    }
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 5)].into());
    cluster.stop().await;
}

#[tokio::test]
async fn the_commit_after_a_poll_timeout_follows_a_moving_coordinator() {
    for (protocol, command) in
        [("classic", "COMMIT_OFFSET"), ("cooperative", "COMMIT_OFFSET"), ("multi_topic", "BATCH_COMMIT")]
    {
        let (cluster, consumer) = uncommitted(protocol, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]).await;
        let commit = cluster.hold(command);
        skip_time(SHORT_TIMEOUT).await;
        within_timeout("the poll timeout", commit.reached()).await;
        cluster.move_coordinator("g", (cluster.coordinator("g") + 1) % 3).unwrap();
        commit.release();
        within_timeout("the leave", wait_for_requests(&cluster, "LEAVE_GROUP", 1)).await;
        assert_eq!(cluster.committed("g", "t"), [(0, 5)].into(), "{protocol}");
        finish(&cluster, &[consumer]).await;
    }
}
