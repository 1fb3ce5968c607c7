//! The offsets of an ended assignment are committed together, because each request stores a snapshot of the group.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::Consumer;
use cursus_embedded::Cluster;
use futures_util::future::join_all;

use super::support::*;
use crate::common::*;

/// Starts a member that has processed one record of each of eight partitions, without committing them.
async fn uncommitted(protocol: &str, max_poll_interval_ms: u64) -> (Cluster, Arc<Consumer>) {
    let cluster = start(cooperative_options(), 8, 8).await;
    let settings = [
        ("group_protocol", protocol.into()),
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
        ("max_poll_interval_ms", max_poll_interval_ms.into()),
    ];
    let consumer = consumer_with(&cluster, &settings);
    offsets(&consumer, 8).await;
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    (cluster, consumer)
}

fn commits(cluster: &Cluster) -> usize {
    received(cluster, "BATCH_COMMIT") + received(cluster, "COMMIT_OFFSET")
}

#[tokio::test]
async fn the_partitions_that_are_kept_in_a_rebalance_share_a_commit_unless_one_is_refused() {
    for protocol in ["classic", "multi_topic"] {
        for (error, expected) in [
            (None, 1),
            (Some("coordinator_not_available"), 2),
            (Some("offset_regression"), 1 + 4),
            (Some("unstable_offset_commit"), 1 + 4),
        ] {
            let (cluster, first) = uncommitted(protocol, 60_000).await;
            if let Some(error) = error {
                cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
            }
            let second = consumer(&cluster);
            started(&second).await;
            wait_until("the rebalance", &first, has(4)).await;
            let kept = first.assignment().iter().map(|name| (name.partition, 1)).collect();
            assert_eq!((cluster.committed("g", "t"), commits(&cluster)), (kept, expected), "{protocol}, {error:?}");
            finish(&cluster, &[first, second]).await;
        }
    }
}

#[tokio::test]
async fn the_partitions_of_a_leaving_member_share_a_commit_unless_one_is_refused() {
    let cases = [
        ("classic", None, 1),
        ("cooperative", None, 1),
        ("multi_topic", None, 1),
        ("classic", Some("coordinator_not_available"), 2),
        ("classic", Some("offset_regression"), 1 + 8),
        ("classic", Some("unstable_offset_commit"), 1 + 8),
        ("cooperative", Some("cooperative_fenced"), 1 + 8),
    ];
    join_all(cases.map(async |(protocol, error, expected)| {
        let (cluster, consumer) = uncommitted(protocol, 1_000).await;
        if let Some(error) = error {
            cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
        }
        within_timeout("the poll timeout", wait_for_requests(&cluster, "LEAVE_GROUP", 1)).await;
        assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"), "{protocol}, {error:?}");
        assert_eq!(commits(&cluster), expected, "{protocol}, {error:?}");
        finish(&cluster, &[consumer]).await;
    }))
    .await;
}
