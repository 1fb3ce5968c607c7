//! How `group_protocol=auto` reacts to failed lookups and to a group that changes its kind.

use cursus_consumer::ErrorKind::{Authorization, Unsupported};
use cursus_consumer::State;
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

/// Starts a cluster with one record and an empty group of this kind.
async fn with_group(protocol: &str) -> Cluster {
    let cluster = start(cooperative_options(), 1, 1).await;
    let creator = consumer_with(&cluster, &[("group_protocol", protocol.into())]);
    started(&creator).await;
    closed(&creator).await;
    cluster.clear_requests();
    cluster
}

#[tokio::test]
async fn single_topic_members_work_although_the_group_lookup_fails() {
    for error in ["group_status_failed", "NOT_AUTHORIZED_FOR_OPERATION"] {
        for (existing, protocol) in [("classic", "classic"), ("classic", "auto"), ("cooperative", "auto")] {
            let cluster = with_group(existing).await;
            cluster.fail_next("GROUP_STATUS", 1_000, error).unwrap();
            let [first, standby] = [(); 2].map(|()| consumer_with(&cluster, &[("group_protocol", protocol.into())]));
            assert_eq!(offsets(&first, 1).await, [0]);
            standby.subscribe(["t"]).unwrap();
            within_timeout("the join", standby.start(None)).await.unwrap();
            assert_eq!([&first, &standby].map(|it| it.statistics().last_error), [None, None], "{existing}, {protocol}");
            finish(&cluster, &[first, standby]).await;
        }
    }
}

#[tokio::test]
async fn one_failed_lookup_does_not_hide_a_multi_topic_group() {
    let cluster = with_group("multi_topic").await;
    cluster.fail_next("GROUP_STATUS", 1, "group_status_failed").unwrap();
    let consumer = consumer(&cluster);
    assert_eq!(offsets(&consumer, 1).await, [0]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_multi_topic_group_that_cannot_be_described_is_not_joined() {
    for protocol in ["auto", "classic"] {
        let cluster = with_group("multi_topic").await;
        cluster.fail_next("GROUP_STATUS", 1_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
        let consumer = consumer_with(&cluster, &[("group_protocol", protocol.into())]);
        assert_fatal(&consumer, Authorization, "which a multi-topic group requires").await;
        assert_eq!(received(&cluster, "JOIN_GROUP"), 0);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_multi_topic_group_is_joined_as_one_after_many_failed_lookups() {
    let cluster = with_group("multi_topic").await;
    cluster.fail_next("GROUP_STATUS", 12, "group_status_failed").unwrap();
    let consumer = consumer(&cluster);
    assert_eq!(offsets(&consumer, 1).await, [0]);
    assert_eq!(received(&cluster, "JOIN_GROUP"), 1);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_close_during_the_check_for_a_multi_topic_group_creates_no_group() {
    let cluster = start(options(), 1, 1).await;
    cluster.fail_next("GROUP_STATUS", 1_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
    let (hold, consumer) = (cluster.hold("SYNC_GROUP"), consumer(&cluster));
    consumer.start_nowait().unwrap();
    within_timeout("the check", hold.reached()).await;
    tokio::join!(closed(&consumer), async {
        wait_until("the close", &consumer, |it| matches!(it.state(), State::Closing | State::Closed)).await;
        hold.release();
    });
    assert_eq!((received(&cluster, "JOIN_GROUP"), cluster.group("g")), (0, None));
    cluster.stop().await;
}

#[tokio::test]
async fn a_denied_lookup_is_the_reported_cause_for_several_topics() {
    let cluster = start(options(), 1, 1).await;
    cluster.fail_next("GROUP_STATUS", 1_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
    let consumer = consumer(&cluster);
    consumer.subscribe(["t", "u"]).unwrap();
    assert_fatal(&consumer, Authorization, "not allowed to describe").await;
    cluster.stop().await;
}

#[tokio::test]
async fn no_cooperative_join_is_sent_while_the_group_is_reported_missing() {
    let cluster = with_group("cooperative").await;
    cluster.fail_next("GROUP_STATUS", 1_000, "group_not_found group=g").unwrap();
    let consumer = consumer(&cluster);
    let check = async {
        wait_for_requests(&cluster, "JOIN_GROUP", 2).await;
        assert!(requests(&cluster, "JOIN_GROUP").iter().all(|join| !join.contains("cooperative")));
        cluster.clear_faults();
    };
    assert_eq!(tokio::join!(offsets(&consumer, 1), check).0, [0]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn the_return_to_a_classic_join_is_reported_and_backs_off() {
    let cluster = with_group("cooperative").await;
    cluster.fail_next("GROUP_STATUS", 1_000, "group_not_found group=g").unwrap();
    let consumer = consumer_with(&cluster, &long_backoff());
    consumer.start_nowait().unwrap();
    wait_until("the failure", &consumer, |consumer| consumer.statistics().failing_seconds.is_some()).await;
    // An immediate retry needs fewer round trips than these.
    for _ in 0..20 {
        send(&cluster, "HELP").await;
    }
    assert_eq!(received(&cluster, "JOIN_GROUP"), 1);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_group_that_became_classic_before_the_cooperative_join_stays_classic() {
    // The cooperative join fails because the group has a member, has no effect, or may have taken effect.
    for join_error in [None, Some("consumer_metadata_recovering"), Some("coordinator_not_available")] {
        let cluster = with_group("classic").await;
        if join_error.is_none() {
            send(&cluster, "JOIN_GROUP topic=t group=g member=other").await;
        }
        cluster.fail_next("JOIN_GROUP", 1, "cooperative_protocol_required").unwrap();
        if let Some(error) = join_error {
            cluster.fail_next("JOIN_GROUP", 1, error).unwrap();
        }
        let consumer = consumer(&cluster);
        started(&consumer).await;
        assert_eq!(consumer.group_metadata().unwrap().ownership, None);
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_cooperative_group_on_brokers_without_the_feature_does_not_suggest_classic() {
    let cluster = start(options(), 1, 1).await;
    cluster.fail_next("JOIN_GROUP", 10_000, "cooperative_protocol_required").unwrap();
    assert_fatal(&consumer(&cluster), Unsupported, "consumer_cooperative_enabled there, or use another group").await;
    cluster.stop().await;
}
