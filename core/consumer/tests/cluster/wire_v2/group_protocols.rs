//! Behaviour that all group protocols share, and the errors for a protocol that does not fit.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::ErrorKind::{Authorization, GroupTopicMismatch, MaxPollInterval, Unsupported};
use cursus_consumer::{Consumer, State, Value};
use cursus_embedded::{Cluster, Options, SubscriptionGroups};
use futures_util::future::join_all;

use super::support::*;
use crate::common::*;

fn wire_v1() -> Options {
    Options { wire_version: V1, ..Options::default() }
}

/// Returns a consumer that has processed record 0 without committing it, and is processing record 1.
async fn with_one_stored_offset(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let base = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())];
    let consumer = consumer_with(cluster, &[&base, more].concat());
    for _ in 0..2 {
        within_timeout("a record", consumer.poll_at_most(1, None)).await.unwrap();
    }
    consumer
}

#[tokio::test]
async fn brokers_without_the_protocol_are_fatal_and_get_no_join() {
    for (config, protocol, remedy) in [
        (options(), "cooperative", "disabled on the brokers: enable consumer_cooperative_enabled"),
        (wire_v1(), "cooperative", "uses Wire v1"),
        (wire_v1(), "multi_topic", "classic and set group_template"),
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
        ("multi_topic", "cooperative", GroupTopicMismatch, "is a multi-topic group"),
    ] {
        let cluster = start(cooperative_options(), 1, 1).await;
        let [first, second] = [(existing, 10_000u64), (joining, 1_000)].map(|(name, timeout)| {
            consumer_with(&cluster, &[("group_protocol", name.into()), ("request_timeout_ms", timeout.into())])
        });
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
    join_all(on_v2.into_iter().chain([(wire_v1(), "auto")]).map(async |(config, protocol)| {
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
    let on_v1 = Options { subscription_groups: Some(SubscriptionGroups::default()), ..wire_v1() };
    let on_v2 = ["classic", "cooperative", "multi_topic"].map(|name| (cooperative_options(), name, "LEAVE_GROUP"));
    join_all(on_v2.into_iter().chain([(on_v1, "subscription", "UNSUBSCRIBE")]).map(
        async |(config, protocol, leave)| {
            let cluster = start(config, 1, 3).await;
            let given = [("group_protocol", protocol.into()), ("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())];
            let consumer = with_one_stored_offset(&cluster, &given).await;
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
async fn rebalances_do_not_extend_the_poll_interval() {
    join_all(["classic", "cooperative", "multi_topic"].map(async |protocol| {
        let cluster = start(cooperative_options(), 1, 1).await;
        let consumer =
            consumer_with(&cluster, &[("group_protocol", protocol.into()), ("max_poll_interval_ms", 2_000u64.into())]);
        offsets(&consumer, 1).await;
        wait_until(protocol, &consumer, |consumer| {
            if let Some(metadata) = consumer.group_metadata().ok().filter(|_| has(1)(consumer)) {
                // This fails until the consumer has noticed the previous expiry.
                drop(cluster.expire_member("g", &metadata.member));
            }
            // A member that learns of its expiry just after the timeout has no session to leave.
            let has_timed_out = consumer.statistics().last_error.is_some_and(|error| error.contains("did not poll"));
            has_timed_out || received(&cluster, "LEAVE_GROUP") > 0
        })
        .await;
        assert_eq!(within_timeout("the error", consumer.poll(None)).await.unwrap_err().kind(), MaxPollInterval);
        finish(&cluster, &[consumer]).await;
    }))
    .await;
}

#[tokio::test]
async fn close_commits_the_processed_offsets_after_a_rebalance() {
    for (protocol, other) in [("classic", "topic=t "), ("multi_topic", "")] {
        // The rebalance is either in progress at the close, or first noticed by the final commit.
        for held in ["SYNC_GROUP", "HEARTBEAT"] {
            let cluster = start(options(), 1, 3).await;
            let consumer = with_one_stored_offset(&cluster, &[("group_protocol", protocol.into())]).await;
            let hold = cluster.hold(held);
            send(&cluster, &format!("JOIN_GROUP {other}group=g member=zzz")).await;
            within_timeout(held, hold.reached()).await;
            tokio::join!(closed(&consumer), async {
                wait_until("the close", &consumer, |consumer| {
                    matches!(consumer.state(), State::Closing | State::Closed)
                })
                .await;
                if held == "HEARTBEAT" {
                    cluster
                        .wait_for("a commit", |it| received(it, "BATCH_COMMIT") + received(it, "COMMIT_OFFSET") > 0)
                        .await;
                }
                hold.release();
            });
            assert_eq!(cluster.committed("g", "t"), [(0, 1)].into(), "{protocol}, {held}");
            assert_eq!(cluster.group("g").unwrap().members.len(), 1);
            cluster.stop().await;
        }
    }
}

#[tokio::test]
async fn an_unfinished_revocation_commits_halfway_and_shortly_before_its_deadline() {
    let mut config = cooperative_options();
    config.session_timeout = Duration::from_secs(3_600);
    let cluster = start(config, 1, 3).await;
    cluster.create_topic("u", 1).unwrap();
    let given = [
        ("group_protocol", "cooperative".into()),
        ("group_template", "{group}.{topic}".into()),
        ("commit_mode", "ack".into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
        ("expected_session_timeout_ms", 3_600_000u64.into()),
        ("revocation_timeout_ms", 200_000u64.into()),
    ];
    let consumer = consumer_with(&cluster, &given);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("the records", consumer.poll(None)).await.unwrap();
    let records: Vec<_> = (0..3).map(|i| batch.get(i).unwrap()).collect();
    consumer.subscribe(["u"]).unwrap();
    wait_until("the other topic", &consumer, |c| c.assignment() == [named("u", 0)]).await;
    for (record, seconds) in records.iter().zip([100, 90]) {
        consumer.ack(record).unwrap();
        skip_time(Duration::from_secs(seconds)).await;
        let is_committed = |c: &Cluster| c.committed("g.t", "t") == [(0, record.offset() + 1)].into();
        within_timeout("the commit", cluster.wait_for("the commit", is_committed)).await;
    }
    consumer.ack(&records[2]).expect("the partition is not released yet");
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_dropped_topic_commits_its_processed_offsets_at_the_revocation_timeout() {
    for protocol in ["classic", "cooperative"] {
        let cluster = start(cooperative_options(), 1, 3).await;
        cluster.create_topic("u", 1).unwrap();
        let given = [
            ("group_protocol", protocol.into()),
            ("group_template", "{group}.{topic}".into()),
            ("revocation_timeout_ms", 50u64.into()),
        ];
        let consumer = with_one_stored_offset(&cluster, &given).await;
        consumer.subscribe(["u"]).unwrap();
        wait_for_requests(&cluster, "LEAVE_GROUP", 1).await;
        assert_eq!(cluster.committed("g.t", "t"), [(0, 1)].into(), "{protocol}");
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn close_withdraws_a_join_that_is_still_being_prepared() {
    for (protocol, command) in [("classic", "GROUP_STATUS"), ("cooperative", "HELP"), ("multi_topic", "FETCH_OFFSET")] {
        let cluster = start(cooperative_options(), 1, 1).await;
        let (hold, consumer) = (cluster.hold(command), consumer_with(&cluster, &[("group_protocol", protocol.into())]));
        consumer.start_nowait().unwrap();
        within_timeout(command, hold.reached()).await;
        tokio::join!(closed(&consumer), async {
            wait_until("the close", &consumer, |consumer| consumer.state() != State::Rebalancing).await;
            hold.release();
        });
        assert_eq!(received(&cluster, "JOIN_GROUP"), 0, "{protocol}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn members_that_create_a_group_together_all_join() {
    join_all(["cooperative", "classic", "auto", "multi_topic"].map(async |protocol| {
        let mut config = cooperative_options();
        config.brokers = 3;
        config.rebalance_lag = Duration::from_millis(200);
        let cluster = start(config, 3, 0).await;
        let members = [(); 3].map(|()| consumer_with(&cluster, &[("group_protocol", protocol.into())]));
        for result in join_all(members.iter().map(|member| member.start(Some(TIMEOUT)))).await {
            result.unwrap_or_else(|error| panic!("{protocol}: {error}"));
        }
        for member in &members {
            wait_until("an equal share", member, has(1)).await;
        }
        finish(&cluster, &members).await;
    }))
    .await;
}
