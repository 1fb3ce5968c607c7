//! Partition revocation in subscription groups, including failures during it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Commit, Consumer, ErrorKind, Rebalance, TopicPartition, Value};
use cursus_embedded::{Cluster, SubscriptionGroups};

/// Starts a cluster with this revocation timeout and a topic of two partitions.
async fn with_revocation_timeout(revocation_timeout: Duration) -> Cluster {
    let cluster =
        subscription_cluster(SubscriptionGroups { revocation_timeout, ..SubscriptionGroups::default() }).await;
    cluster.create_topic("t", 2).unwrap();
    cluster
}

fn subscriber(cluster: &Cluster, topics: &[&str], more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = consumer_with(cluster, more);
    consumer.subscribe(topics).unwrap();
    consumer.start_nowait().unwrap();
    consumer
}

#[tokio::test]
async fn commit_queued_before_the_releasing_poll_succeeds() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let first = subscriber(&cluster, &["t"], &[]);
    wait_until("both", &first, has(2)).await;
    let mut last = BTreeMap::new();
    while last.len() < 2 {
        let batch = within_timeout("records", first.poll(None)).await.unwrap();
        last.extend(batch.next_offsets());
    }
    let second = subscriber(&cluster, &["t"], &[]);
    wait_until("a revocation", &first, |c| c.assignment().len() == 1).await;
    let outcome = first.commit_async(Commit::Offsets(&last), None).unwrap();
    // The next poll releases the revoked partition.
    drop(first.poll(Some(Duration::ZERO)).await);
    within_timeout("the commit", outcome).await.unwrap();
    wait_until("the handover", &second, has(1)).await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_from_an_expired_membership_does_not_affect_the_new_one() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    let first = consumer_with(&cluster, &[]);
    first.driver().listen();
    first.subscribe(["t"]).unwrap();
    first.start_nowait().unwrap();
    next_event(&first).await.done();
    wait_until("both", &first, has(2)).await;
    let member = cluster.subscription_group("g").unwrap().members.into_keys().next().unwrap();
    let second = subscriber(&cluster, &["t"], &[]);
    let revoked = next_event(&first).await;
    assert!(matches!(revoked.rebalance(), Rebalance::Revoked(partitions) if partitions.len() == 1));
    cluster.expire_member("g", &member).unwrap();
    closed(&second).await;
    wait_until("both to be reassigned", &first, |c| c.assignment().len() == 2).await;
    let generation = first.statistics().local_generation;
    revoked.done();
    let heartbeats = received(&cluster, "SUBSCRIBE");
    within_timeout(
        "more heartbeats",
        cluster.wait_for("ten heartbeats", |c| received(c, "SUBSCRIBE") > heartbeats + 10),
    )
    .await;
    assert_eq!((first.assignment().len(), first.statistics().local_generation), (2, generation));
    closed(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_commit_for_a_deleted_topic_has_an_unknown_outcome() {
    let cluster = with_revocation_timeout(2 * SHORT_TIMEOUT).await;
    cluster.fill("t", 20, 10).unwrap();
    cluster.create_topic("u", 1).unwrap();
    let consumer = subscriber(&cluster, &["t", "u"], &[]);
    wait_until("all", &consumer, has(3)).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    let commit = cluster.hold("BATCH_COMMIT");
    let outcome = consumer.commit_async(Commit::from(&batch), None).unwrap();
    within_timeout("the commit to be sent", commit.reached()).await;
    consumer.subscribe(["u"]).unwrap();
    let error = within_timeout("the outcome", outcome).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    wait_until("only the other topic to remain", &consumer, has(1)).await;
    commit.release();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_error_for_one_partition_does_not_affect_the_others() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let consumer = subscriber(&cluster, &["t"], &[]);
    wait_until("both", &consumer, has(2)).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    cluster.fail_next("BATCH_COMMIT", 1, "STALE_EPOCH requested=1 group=g member=m").unwrap();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 10), (1, 10)]));
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_timeout_explains_that_other_members_hold_partitions() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let first = subscriber(&cluster, &["t"], &[]);
    read(&first, &mut Seen::default(), 20).await;
    let second = subscriber(&cluster, &["t"], &[]);
    within_timeout("the reason", async {
        // Retry, because start succeeds with an empty assignment until the new target is computed.
        while !second
            .start(Some(Duration::from_millis(10)))
            .await
            .is_err_and(|error| error.to_string().contains("may be waiting for other members"))
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
    // The poll releases the partition, and reports that if the release finishes first.
    let result = within_timeout("the poll", first.poll(Some(Duration::ZERO))).await;
    assert!(result.err().is_none_or(|error| error.kind() == ErrorKind::Rebalancing));
    started(&second).await;
    closed(&second).await;
    closed(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn close_leaves_after_an_unanswered_join() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    cluster.lose_reply("SUBSCRIBE", 1).unwrap();
    let pauses = [("retry_backoff_ms", 20_000u64.into()), ("retry_backoff_max_ms", 20_000u64.into())];
    let consumer = subscriber(&cluster, &["t"], &pauses);
    let is_there = |c: &Cluster| c.subscription_group("g").is_some_and(|group| group.members.len() == 1);
    within_timeout("the member", cluster.wait_for("the member", is_there)).await;
    wait_until("the answer to be missed", &consumer, |c| c.statistics().failing_seconds.is_some()).await;
    closed(&consumer).await;
    assert!(cluster.subscription_group("g").unwrap().members.is_empty(), "a stale member was left behind");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejoining_with_an_empty_assignment_clears_the_failure() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    cluster.create_topic("u", 1).unwrap();
    let first = subscriber(&cluster, &["u"], &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    wait_until("the partition", &first, has(1)).await;
    let second = subscriber(&cluster, &["u"], &[]);
    wait_until("the handover", &second, has(1)).await;
    assert_eq!(within_timeout("the error", first.poll(None)).await.unwrap_err().kind(), ErrorKind::MaxPollInterval);
    let back = |c: &Cluster| c.subscription_group("g").unwrap().members.len() == 2;
    within_timeout("the member to rejoin", cluster.wait_for("two members", back)).await;
    wait_until("the failure to clear", &first, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebalance_of_many_topics_is_reported_once_and_close_interrupts_another() {
    let cluster = with_revocation_timeout(Duration::from_secs(30)).await;
    for topic in 0..300 {
        cluster.create_topic(&format!("n{topic}"), 1).unwrap();
    }
    let first = consumer_with(&cluster, &[]);
    first.subscribe_pattern("n.*").unwrap();
    first.start_nowait().unwrap();
    wait_until("all", &first, has(300)).await;
    let second = consumer_with(&cluster, &[]);
    second.subscribe_pattern("n.*").unwrap();
    second.start_nowait().unwrap();
    let error = within_timeout("the error", first.poll(None)).await.unwrap_err();
    assert_eq!((error.kind(), error.stale().len(), error.still_owned().len()), (ErrorKind::Rebalancing, 150, 150));
    let is_owned = |partition: &TopicPartition| error.still_owned().contains(partition);
    assert!(!error.stale().iter().any(is_owned), "revoked partitions must not be listed as owned");
    wait_until("half of the partitions", &second, has(150)).await;
    assert!(within_timeout("an empty poll", first.poll(Some(Duration::from_millis(100)))).await.unwrap().is_empty());
    closed(&second).await;
    closed(&first).await;
}
