//! Membership and commits.

use std::time::Duration;

use cursus_consumer::ErrorKind;

use super::support::*;
use crate::common::*;

#[tokio::test]
async fn a_commit_is_split_at_1024_partitions() {
    let cluster = start(options(), 1_030, 1_030).await;
    let consumer = consumer_with(&cluster, &[("fetch_wait_ms", 5_000u64.into())]);
    offsets(&consumer, 1_030).await;
    cluster.clear_requests();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 2);
    assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), 1_030);
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_failed_commit_is_unknown_only_if_it_may_have_been_appended() {
    for (error, expected) in [
        ("coordinator_error reason=\"lifecycle update in progress\"", ErrorKind::Rebalancing),
        ("request_timeout outcome=not_accepted", ErrorKind::Rebalancing),
        ("coordinator_error reason=\"consumer offset append failed\"", ErrorKind::CommitOutcomeUnknown),
        ("coordinator_not_available", ErrorKind::CommitOutcomeUnknown),
        ("request_timeout outcome=unknown", ErrorKind::CommitOutcomeUnknown),
    ] {
        let cluster = start(options(), 1, 5).await;
        let consumer = consumer(&cluster);
        offsets(&consumer, 5).await;
        cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
        cluster.fail_next("BATCH_COMMIT", 1, "NOT_OWNER").unwrap();
        assert_eq!(
            within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap_err().kind(),
            expected,
            "{error}"
        );
        closed(&consumer).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_classic_member_leaves_a_multi_topic_group_that_was_registered_during_its_join() {
    for denied_lookups in [0, 1_000] {
        let cluster = start(options(), 1, 1).await;
        cluster.fail_next("GROUP_STATUS", denied_lookups, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
        let (join, consumer) = (cluster.hold("JOIN_GROUP"), consumer(&cluster));
        consumer.start_nowait().unwrap();
        within_timeout("the join", join.reached()).await;
        send(&cluster, "REGISTER_GROUP group=g topics=t").await;
        join.release();
        assert_fatal(&consumer, ErrorKind::Unsupported, "multi-topic group").await;
        assert!(cluster.group("g").unwrap().members.is_empty());
        cluster.stop().await;
    }
}

#[tokio::test]
async fn subscription_groups_are_not_offered() {
    let cluster = start(options(), 1, 1).await;
    let error = fatal_error(&consumer_with(&cluster, &[("group_protocol", "subscription".into())])).await;
    assert!(error.message().contains("don't offer"), "{error}");
    cluster.stop().await;
}

#[tokio::test]
async fn offsets_of_a_truncated_or_recreated_topic_are_not_committed_to_the_new_log() {
    for is_recreated in [false, true] {
        let cluster = start(options(), 1, 5).await;
        let given = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())];
        let consumer = consumer_with(&cluster, &given);
        offsets(&consumer, 5).await;
        consumer.poll(Some(Duration::ZERO)).await.unwrap();
        if is_recreated {
            cluster.delete_topic("t").unwrap();
            cluster.create_topic("t", 1).unwrap();
        } else {
            cluster.truncate_topic("t").unwrap();
        }
        cluster.fill("t", 3, 1).unwrap();
        assert_eq!(offsets(&consumer, 3).await, [0, 1, 2]);
        closed(&consumer).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_lookup_that_meets_the_start_of_a_recovery_is_repeated() {
    let cluster = start(options(), 1, 0).await;
    send(&cluster, "REGISTER_GROUP topic=t group=g").await;
    let reason = "ERROR: consumer_metadata_recovering class=availability retryable=true";
    cluster.fail_next("GROUP_STATUS", 3, &format!("group_status_failed reason={reason:?}")).unwrap();
    let environment = cursus_consumer::Environment::current();
    let admin = cursus_consumer::admin::Admin::new(settings(&cluster, &[]), environment, TIMEOUT);
    assert_eq!(admin.find_group("g").await.unwrap().unwrap().topics, ["t"]);
    cluster.stop().await;
}
