//! Behaviour that all group protocols share, and the errors for a protocol that does not fit.

use cursus_consumer::ErrorKind::{Authorization, GroupTopicMismatch, MaxPollInterval, Unsupported};
use cursus_embedded::{ClusterConfig, SubscriptionGroups};
use futures_util::future::join_all;

use super::support::*;
use crate::common::*;

#[tokio::test]
async fn brokers_without_the_protocol_are_fatal_and_get_no_join() {
    for (config, protocol, remedy) in [
        (options(), "cooperative", "consumer_cooperative_enabled"),
        (ClusterConfig::default(), "cooperative", "Wire v2"),
        (ClusterConfig::default(), "multi_topic", "Wire v2"),
    ] {
        let cluster = start(config, 1, 1).await;
        assert_fatal(&consumer_with(&cluster, &[("group_protocol", protocol.into())]), Unsupported, remedy).await;
        assert_eq!((received(&cluster, "JOIN_GROUP"), cluster.group("g")), (0, None));
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_group_of_another_kind_is_fatal_and_stays_unchanged() {
    for (existing, joining, kind, remedy) in [
        ("classic", "cooperative", GroupTopicMismatch, "stop them all"),
        ("classic", "multi_topic", GroupTopicMismatch, "single-topic group"),
        ("cooperative", "classic", Unsupported, "auto or cooperative"),
        ("cooperative", "multi_topic", GroupTopicMismatch, "single-topic group"),
        ("multi_topic", "classic", Unsupported, "multi-topic group"),
        ("multi_topic", "cooperative", GroupTopicMismatch, "use another group"),
    ] {
        let cluster = start(cooperative_options(), 1, 1).await;
        let [first, second] =
            [existing, joining].map(|name| consumer_with(&cluster, &[("group_protocol", name.into())]));
        started(&first).await;
        let before = cluster.group("g");
        assert_fatal(&second, kind, remedy).await;
        assert_eq!(cluster.group("g"), before);
        finish(&cluster, &[first]).await;
    }
}

#[tokio::test]
async fn require_existing_group_joins_but_never_creates() {
    let on_v2 = ["auto", "classic", "cooperative", "multi_topic"].map(|name| (cooperative_options(), name));
    join_all(on_v2.into_iter().chain([(ClusterConfig::default(), "auto")]).map(async |(config, protocol)| {
        let cluster = start(config, 1, 1).await;
        let member = |require: bool| {
            consumer_with(
                &cluster,
                &[
                    ("group_protocol", protocol.into()),
                    ("require_existing_group", require.into()),
                    ("topic_missing_timeout_ms", 100u64.into()),
                ],
            )
        };
        assert_fatal(&member(true), GroupTopicMismatch, "does not exist").await;
        assert_eq!(cluster.group("g"), None, "{protocol}");
        for consumer in [member(false), member(true)] {
            assert_eq!(offsets(&consumer, 1).await, [0]);
            closed(&consumer).await;
        }
        cluster.stop().await;
    }))
    .await;
}

#[tokio::test]
async fn a_poll_timeout_commits_the_processed_offsets_and_the_next_poll_rejoins() {
    let mut wire_v1 = ClusterConfig::default();
    wire_v1.subscription_groups = Some(SubscriptionGroups::default());
    let on_v2 = ["classic", "cooperative", "multi_topic"].map(|name| (cooperative_options(), name, "LEAVE_GROUP"));
    join_all(on_v2.into_iter().chain([(wire_v1, "subscription", "UNSUBSCRIBE")]).map(
        async |(config, protocol, leave)| {
            let cluster = start(config, 1, 3).await;
            let consumer = consumer_with(
                &cluster,
                &[
                    ("group_protocol", protocol.into()),
                    ("max_poll_interval_ms", 500u64.into()),
                    ("enable_auto_commit", true.into()),
                    ("auto_commit_interval_ms", 3_600_000u64.into()),
                ],
            );
            for _ in 0..2 {
                within_timeout("a record", consumer.poll_at_most(1, None)).await.unwrap();
            }
            within_timeout("the poll timeout", wait_for_requests(&cluster, leave, 1)).await;
            assert_eq!(cluster.committed("g", "t"), [(0, 1)].into(), "{protocol}");
            assert_eq!(within_timeout("the error", consumer.poll(None)).await.unwrap_err().kind(), MaxPollInterval);
            assert_eq!(offsets(&consumer, 2).await, [1, 2], "{protocol}");
            finish(&cluster, &[consumer]).await;
        },
    ))
    .await;
}

#[tokio::test]
async fn a_denied_request_before_the_join_is_fatal_and_creates_no_group() {
    for (protocol, command) in [("multi_topic", "GROUP_STATUS"), ("cooperative", "FIND_COORDINATOR")] {
        let cluster = start(cooperative_options(), 1, 1).await;
        cluster.fail_next(command, 1_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
        assert_fatal(&consumer_with(&cluster, &[("group_protocol", protocol.into())]), Authorization, "not allowed")
            .await;
        assert_eq!(cluster.group("g"), None, "{protocol}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_classic_member_joins_although_the_group_lookup_fails() {
    let cluster = start(options(), 1, 1).await;
    cluster.fail_next("GROUP_STATUS", 1_000, "group_status_failed").unwrap();
    let consumer = consumer_with(&cluster, &[("group_protocol", "classic".into())]);
    assert_eq!(offsets(&consumer, 1).await, [0]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn auto_sends_no_cooperative_join_while_the_group_is_reported_missing() {
    let cluster = start(cooperative_options(), 1, 1).await;
    let [first, second] =
        ["cooperative", "auto"].map(|name| consumer_with(&cluster, &[("group_protocol", name.into())]));
    started(&first).await;
    closed(&first).await;
    cluster.fail_next("GROUP_STATUS", 1_000, "group_not_found group=g").unwrap();
    let check = async {
        within_timeout("two more joins", wait_for_requests(&cluster, "JOIN_GROUP", 3)).await;
        assert!(requests(&cluster, "JOIN_GROUP")[1..].iter().all(|join| !join.contains("cooperative")));
        cluster.clear_faults();
    };
    assert_eq!(tokio::join!(offsets(&second, 1), check).0, [0]);
    finish(&cluster, &[second]).await;
}
