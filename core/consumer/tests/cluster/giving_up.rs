//! Partitions that a subscription group takes away: what goes wrong meanwhile, and many at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::driver::Telling;
use cursus_consumer::{Commit, Consumer, ErrorKind, Rebalance, TopicPartition, Value};
use cursus_embedded::{Cluster, SubscriptionGroups};

/// A cluster where what is given up has to be so within this time, with a topic of two partitions.
async fn given_up_within(revocation_timeout: Duration) -> Cluster {
    let cluster = sharing(SubscriptionGroups { revocation_timeout, ..SubscriptionGroups::default() }).await;
    cluster.create_topic("t", 2).unwrap();
    cluster
}

fn subscriber(cluster: &Cluster, topics: &[&str], more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = consumer_with(cluster, more);
    consumer.subscribe(topics).unwrap();
    consumer.begin().unwrap();
    consumer
}

async fn told(consumer: &Consumer) -> Telling {
    soon("something to be told", async {
        loop {
            let changed = consumer.driver().changed();
            if let Some(telling) = consumer.driver().next_rebalance() {
                return telling;
            }
            changed.await;
        }
    })
    .await
}

#[tokio::test]
async fn a_commit_that_was_made_before_the_next_poll_counts_though_that_gives_the_partition_up() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let first = subscriber(&cluster, &["t"], &[]);
    until("both", &first, has(2)).await;
    let mut last = BTreeMap::new();
    while last.len() < 2 {
        let batch = soon("records", first.poll(None)).await.unwrap();
        last.extend(batch.next_offsets());
    }
    let second = subscriber(&cluster, &["t"], &[]);
    until("one to go", &first, |c| c.assignment().len() == 1).await;
    let outcome = first.begin_commit(Commit::Offsets(&last), None).unwrap();
    // Whoever polls again is done with what was taken before.
    drop(first.poll(Some(Duration::ZERO)).await);
    soon("the commit", outcome).await.unwrap();
    until("the other to have it", &second, has(1)).await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_being_given_up_when_the_member_was_forgotten_is_not_what_it_gets_again() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    let first = consumer_with(&cluster, &[]);
    first.driver().listen();
    first.subscribe(["t"]).unwrap();
    first.begin().unwrap();
    told(&first).await.done();
    until("both", &first, has(2)).await;
    let member = cluster.subscription_group("g").unwrap().members.into_keys().next().unwrap();
    let second = subscriber(&cluster, &["t"], &[]);
    let revoked = told(&first).await;
    assert!(matches!(revoked.rebalance(), Rebalance::Revoked(partitions) if partitions.len() == 1));
    cluster.expire_member("g", &member).unwrap();
    closed(&second).await;
    until("both again", &first, |c| c.assignment().len() == 2).await;
    let generation = first.statistics().local_generation;
    revoked.done();
    let heartbeats = received(&cluster, "SUBSCRIBE");
    soon("more heartbeats", cluster.wait_for("ten heartbeats", |c| received(c, "SUBSCRIBE") > heartbeats + 10)).await;
    assert_eq!((first.assignment().len(), first.statistics().local_generation), (2, generation));
    closed(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_without_an_answer_when_its_topic_is_gone_is_unknown() {
    let cluster = given_up_within(Duration::from_millis(400)).await;
    cluster.fill("t", 20, 10).unwrap();
    cluster.create_topic("u", 1).unwrap();
    let consumer = subscriber(&cluster, &["t", "u"], &[]);
    until("all", &consumer, has(3)).await;
    let batch = soon("records", consumer.poll(None)).await.unwrap();
    let commit = cluster.hold("BATCH_COMMIT");
    let outcome = consumer.begin_commit(Commit::from(&batch), None).unwrap();
    soon("the commit to be sent", commit.reached()).await;
    consumer.subscribe(["u"]).unwrap();
    let error = soon("the outcome", outcome).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    until("it to go on with the other", &consumer, has(1)).await;
    commit.release();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_for_one_partition_is_not_taken_for_all() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let consumer = subscriber(&cluster, &["t"], &[]);
    until("both", &consumer, has(2)).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    cluster.fail_next("BATCH_COMMIT", 1, "STALE_EPOCH requested=1 group=g member=m").unwrap();
    soon("the commit", consumer.commit(Commit::All, None)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 10), (1, 10)]));
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_begins_is_told_that_others_still_have_its_part() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    cluster.fill("t", 20, 10).unwrap();
    let first = subscriber(&cluster, &["t"], &[]);
    read(&first, &mut Seen::default(), 20).await;
    let second = subscriber(&cluster, &["t"], &[]);
    soon("the reason", async {
        // Before others are asked for its part there is none, which is an assignment too.
        while !second
            .start(Some(Duration::from_millis(10)))
            .await
            .is_err_and(|error| error.to_string().contains("other members may not release"))
        {
            tokio::task::yield_now().await;
        }
    })
    .await;
    soon("an empty poll", first.poll(Some(Duration::ZERO))).await.unwrap();
    started(&second).await;
    closed(&second).await;
    closed(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_may_have_joined_leaves() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    cluster.lose_reply("SUBSCRIBE", 1).unwrap();
    let pauses = [("retry_backoff_ms", 20_000u64.into()), ("retry_backoff_max_ms", 20_000u64.into())];
    let consumer = subscriber(&cluster, &["t"], &pauses);
    let is_there = |c: &Cluster| c.subscription_group("g").is_some_and(|group| group.members.len() == 1);
    soon("the member", cluster.wait_for("the member", is_there)).await;
    until("the answer to be missed", &consumer, |c| c.statistics().failing_seconds.is_some()).await;
    closed(&consumer).await;
    assert!(cluster.subscription_group("g").unwrap().members.is_empty(), "it has left a ghost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_comes_back_and_gets_nothing_is_in_no_trouble() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    cluster.create_topic("u", 1).unwrap();
    let first = subscriber(&cluster, &["u"], &[("max_poll_interval_ms", 300u64.into())]);
    until("the partition", &first, has(1)).await;
    let second = subscriber(&cluster, &["u"], &[]);
    until("the other to have it", &second, has(1)).await;
    assert_eq!(soon("the error", first.poll(None)).await.unwrap_err().kind(), ErrorKind::MaxPollInterval);
    let back = |c: &Cluster| c.subscription_group("g").unwrap().members.len() == 2;
    soon("it to come back", cluster.wait_for("two members", back)).await;
    until("all to be well", &first, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_rebalance_over_many_topics_is_told_once_and_close_ends_in_the_middle_of_another() {
    let cluster = given_up_within(Duration::from_secs(30)).await;
    for topic in 0..300 {
        cluster.create_topic(&format!("n{topic}"), 1).unwrap();
    }
    let first = consumer_with(&cluster, &[]);
    first.subscribe_pattern("n.*").unwrap();
    first.begin().unwrap();
    until("all", &first, has(300)).await;
    let second = consumer_with(&cluster, &[]);
    second.subscribe_pattern("n.*").unwrap();
    second.begin().unwrap();
    let error = soon("the error", first.poll(None)).await.unwrap_err();
    assert_eq!((error.kind(), error.stale().len(), error.still_owned().len()), (ErrorKind::Rebalancing, 150, 150));
    let is_owned = |partition: &TopicPartition| error.still_owned().contains(partition);
    assert!(!error.stale().iter().any(is_owned), "what was taken isn't owned");
    until("half of it", &second, has(150)).await;
    assert!(soon("an empty poll", first.poll(Some(Duration::from_millis(100)))).await.unwrap().is_empty());
    closed(&second).await;
    closed(&first).await;
}
