//! Subscription groups: one group for several topics, with incremental rebalances.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, ErrorKind, Rebalance, State, TopicPartition, Value};
use cursus_embedded::{Cluster, SubscriptionGroups};
use tokio::sync::{Notify, Semaphore};

/// A cluster with subscription groups and these topics, of two partitions and 100 records each.
async fn with_topics(topics: &[&str], groups: SubscriptionGroups) -> Cluster {
    let cluster = subscription_cluster(groups).await;
    for topic in topics {
        cluster.create_topic(topic, 2).unwrap();
        cluster.fill(topic, 100, 20).unwrap();
    }
    cluster
}

async fn subscriber(cluster: &Cluster, topics: &[&str], more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = consumer_with(cluster, more);
    consumer.subscribe(topics).unwrap();
    started(&consumer).await;
    consumer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_group_reads_and_commits_several_topics() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let consumer = subscriber(&cluster, &["t", "u"], &[]).await;
    assert_eq!(consumer.assignment().len(), 4);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    seen.assert_exactly_in_order();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    for topic in ["t", "u"] {
        assert_eq!(cluster.committed("g", topic), BTreeMap::from([(0, 50), (1, 50)]));
        assert_eq!(within_timeout("the answer", consumer.committed(&named(topic, 1), None)).await.unwrap(), Some(50));
    }
    closed(&consumer).await;
    assert!(cluster.subscription_group("g").unwrap().members.is_empty(), "the member must have left");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_member_takes_only_its_share_and_the_first_keeps_the_rest() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let first = subscriber(&cluster, &["t", "u"], &[]).await;
    let mut seen = Seen::default();
    read(&first, &mut seen, 200).await;
    within_timeout("the commit", first.commit(&polled(&first), None)).await.unwrap();
    let generation = first.statistics().local_generation;
    let second = subscriber(&cluster, &["t", "u"], &[]).await;
    wait_until("the first member to own two partitions", &first, |c| {
        c.state() == State::Running && c.assignment().len() == 2
    })
    .await;
    wait_until("the second member to own two partitions", &second, |c| {
        c.state() == State::Running && c.assignment().len() == 2
    })
    .await;
    assert_eq!(first.statistics().local_generation, generation, "retained partitions must not be reassigned");
    let mut all = first.assignment();
    all.extend(second.assignment());
    all.sort();
    assert_eq!(all, [named("t", 0), named("t", 1), named("u", 0), named("u", 1)]);
    closed(&first).await;
    wait_until("the second member to own all partitions", &second, |c| {
        c.state() == State::Running && c.assignment().len() == 4
    })
    .await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsubscribed_topic_stops_without_a_rebalancing_error() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let consumer = subscriber(&cluster, &["t", "u"], &[("max_poll_records", 10u64.into())]).await;
    let mut first = within_timeout("records", consumer.poll(None)).await.unwrap();
    while first.iter().all(|record| record.partition().topic.as_str() == "u") {
        within_timeout("the commit", consumer.commit(&first, None)).await.unwrap();
        first = within_timeout("records", consumer.poll(None)).await.unwrap();
    }
    consumer.subscribe(["u"]).unwrap();
    assert_eq!(consumer.assignment(), [named("u", 0), named("u", 1)]);
    within_timeout("the commit of the batch in progress", consumer.commit(&first, None)).await.unwrap();
    // Add records, since the first poll may have drained `u`.
    cluster.fill("u", 100, 20).unwrap();
    for _ in 0..5 {
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        assert!(batch.iter().all(|record| record.partition().topic.as_str() == "u"));
    }
    let is_given_up = |c: &Cluster| {
        let view = c.subscription_group("g").unwrap();
        view.members.values().all(|member| member.state == "Stable" && !member.assigned.contains_key("t"))
    };
    within_timeout("the release to reach the coordinator", cluster.wait_for("topic t to be released", is_given_up))
        .await;
    assert_eq!(
        within_timeout("the error", consumer.commit(&first, None)).await.unwrap_err().kind(),
        ErrorKind::Rebalancing
    );
    consumer.subscribe(["t", "u"]).unwrap();
    wait_until("topic t to be reassigned", &consumer, has(4)).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pattern_follows_created_and_deleted_topics() {
    let cluster = with_topics(&["orders.eu", "other"], SubscriptionGroups::default()).await;
    let consumer = consumer_with(&cluster, &[]);
    consumer.subscribe_pattern(r"orders\..*").unwrap();
    started(&consumer).await;
    assert_eq!(consumer.assignment(), [named("orders.eu", 0), named("orders.eu", 1)]);
    cluster.create_topic("orders.us", 1).unwrap();
    cluster.fill("orders.us", 10, 20).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 110).await;
    cluster.delete_topic("orders.eu").unwrap();
    wait_until("the deleted topic to be removed", &consumer, |c| c.assignment() == [named("orders.us", 0)]).await;
    // A recreated topic is a new topic, and is read from its start.
    cluster.create_topic("orders.eu", 1).unwrap();
    cluster.fill("orders.eu", 5, 20).unwrap();
    let mut recreated = Seen::default();
    read(&consumer, &mut recreated, 5).await;
    assert_eq!(recreated.0, BTreeMap::from([(named("orders.eu", 0), (0..5).collect())]));
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_member_drops_its_partitions_and_rejoins() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let consumer = subscriber(&cluster, &["t", "u"], &[]).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    let member = cluster.subscription_group("g").unwrap().members.into_keys().next().unwrap();
    cluster.expire_member("g", &member).unwrap();
    let error = within_timeout("the error", consumer.poll(None)).await.unwrap_err();
    assert_eq!((error.kind(), error.stale().len()), (ErrorKind::Rebalancing, 4), "{error}");
    wait_until("all partitions to be reassigned", &consumer, has(4)).await;
    cluster.fill("t", 10, 20).unwrap();
    let mut more = Seen::default();
    read(&consumer, &mut more, 10).await;
    assert_eq!(more.total(), 10, "no record may be redelivered");
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_timeout_leaves_the_group_and_the_next_poll_rejoins() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let consumer = subscriber(&cluster, &["t", "u"], &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]).await;
    let left = |c: &Cluster| c.subscription_group("g").unwrap().members.is_empty();
    within_timeout("the member to leave", cluster.wait_for("an empty group", left)).await;
    let error = within_timeout("the error", consumer.poll(None)).await.unwrap_err();
    assert_eq!((error.kind(), error.stale().len()), (ErrorKind::MaxPollInterval, 4), "{error}");
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_group_keeps_its_protocol_and_a_mismatch_is_reported() {
    let cluster = with_topics(&["t", "u"], SubscriptionGroups::default()).await;
    let before = consumer_with(&cluster, &[("group_protocol", "classic".into())]);
    started(&before).await;
    let beside = subscriber(&cluster, &["t"], &[]).await;
    assert_eq!(cluster.group("g").unwrap().members.len(), 2);
    let strict = consumer_with(&cluster, &[("group_protocol", "subscription".into())]);
    let error = within_timeout("the error", strict.poll(None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::GroupTopicMismatch);
    assert!(error.to_string().contains("group_protocol"), "{error}");
    for consumer in [before, beside, strict] {
        closed(&consumer).await;
    }

    let other = [("group_id", "h".into())];
    let new = subscriber(&cluster, &["t", "u"], &other).await;
    let classic = consumer_with(&cluster, &[&other[..], &[("group_protocol", "classic".into())]].concat());
    let error = within_timeout("the error", classic.poll(None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::GroupTopicMismatch, "{error}");
    closed(&classic).await;
    closed(&new).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_partition_can_be_committed_until_the_listener_finishes() {
    let cluster = with_topics(&["t"], SubscriptionGroups::default()).await;
    let first = consumer_with(&cluster, &[]);
    first.driver().listen();
    first.subscribe(["t"]).unwrap();
    first.start_nowait().unwrap();
    let reported = async || {
        loop {
            let changed = first.driver().changed();
            if let Some(event) = first.driver().next_rebalance() {
                return event;
            }
            changed.await;
        }
    };
    assert_eq!(
        within_timeout("the assignment", reported()).await.done(),
        Rebalance::Assigned(vec![named("t", 0), named("t", 1)])
    );
    let mut seen = Seen::default();
    read(&first, &mut seen, 100).await;
    let second = consumer_with(&cluster, &[]);
    second.subscribe(["t"]).unwrap();
    second.start_nowait().unwrap();
    let event = within_timeout("a revocation", reported()).await;
    let Rebalance::Revoked(revoked) = event.rebalance().clone() else { panic!("{event:?}") };
    assert_eq!(revoked.len(), 1);
    let heartbeats = received(&cluster, "SUBSCRIBE");
    within_timeout(
        "more heartbeats",
        cluster.wait_for("ten heartbeats", |c| received(c, "SUBSCRIBE") > heartbeats + 10),
    )
    .await;
    assert_eq!(second.assignment(), [], "the partition is not released yet");
    within_timeout("the commit", first.commit(&BTreeMap::from([(tp(0), 50), (tp(1), 50)]), None)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 50), (1, 50)]));
    event.done();
    wait_until("the handover", &second, |c| c.assignment() == revoked).await;
    let error = within_timeout("the error", first.poll(None)).await.unwrap_err();
    assert_eq!((error.kind(), error.stale()), (ErrorKind::Rebalancing, &revoked[..]));
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_waits_for_its_handler_while_other_handlers_continue() {
    let cluster = with_topics(&["t"], SubscriptionGroups::default()).await;
    let first = subscriber(&cluster, &["t"], &[]).await;
    let began = Arc::new(Semaphore::new(0));
    let go = Arc::new(Notify::new());
    let finished = Arc::new(Mutex::new(Vec::new()));
    let running = tokio::spawn({
        let (first, began, go, finished) =
            (Arc::clone(&first), Arc::clone(&began), Arc::clone(&go), Arc::clone(&finished));
        async move {
            let handler = move |record: cursus_consumer::Record| {
                let (began, go, finished) = (Arc::clone(&began), Arc::clone(&go), Arc::clone(&finished));
                async move {
                    if record.offset() == 0 {
                        began.add_permits(1);
                        go.notified().await;
                    }
                    finished.lock().unwrap().push((record.partition().partition, record.offset()));
                    Ok::<(), String>(())
                }
            };
            let options = cursus_consumer::RunOptions::default().concurrency(2);
            first.run_with(options, cursus_consumer::Handler::each_record(handler)).await
        }
    });
    within_timeout("both handlers to begin", began.acquire_many(2)).await.unwrap().forget();
    let second = consumer_with(&cluster, &[]);
    second.subscribe(["t"]).unwrap();
    second.start_nowait().unwrap();
    let goes = |c: &Cluster| {
        c.subscription_group("g").unwrap().members.values().any(|member| !member.pending_revocation.is_empty())
    };
    within_timeout("a revocation", cluster.wait_for("a pending revocation", goes)).await;
    wait_until("the first member to own one partition", &first, |c| c.assignment().len() == 1).await;
    let kept = first.assignment()[0].partition;
    let heartbeats = received(&cluster, "SUBSCRIBE");
    within_timeout(
        "more heartbeats",
        cluster.wait_for("ten heartbeats", |c| received(c, "SUBSCRIBE") > heartbeats + 10),
    )
    .await;
    assert_eq!(second.assignment(), [], "the partition's handler is still running");
    go.notify_one();
    go.notify_one();
    // Both handlers are waiting, and each notification wakes only one.
    wait_until("both handlers to continue", &first, |_| {
        go.notify_one();
        finished.lock().unwrap().len() > 50
    })
    .await;
    wait_until("the second member to own the other partition", &second, |c| c.assignment().len() == 1).await;
    let gone = second.assignment()[0].partition;
    assert_ne!(gone, kept);
    assert_eq!(cluster.committed("g", "t")[&gone], 1, "the record in progress must be committed");
    let mut of_both: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    finished
        .lock()
        .unwrap()
        .iter()
        .for_each(|(partition, offset)| of_both.entry(*partition).or_default().push(*offset));
    assert_eq!(of_both, BTreeMap::from([(kept, (0..50).collect()), (gone, vec![0])]), "each once, and in order");
    let mut rest = Seen::default();
    read(&second, &mut rest, 49).await;
    assert_eq!(rest.0, BTreeMap::from([(named("t", gone), (1..50).collect())]));
    closed(&first).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    closed(&second).await;
}

/// Members join, change subscriptions and close cleanly, so no record may be duplicated or lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clean_membership_changes_deliver_every_record_once() {
    let topics = ["t", "u", "v"];
    let delay = Duration::from_millis(20);
    let cluster =
        with_topics(&topics, SubscriptionGroups { assignor_delay: delay, ..SubscriptionGroups::default() }).await;
    let read: Arc<Mutex<BTreeMap<(TopicPartition, u64), u32>>> = Arc::default();
    let all = 3 * (100 + 20 * 30);
    let polled = Semaphore::new(0);
    let member = async |number: u64| {
        let more = [("enable_auto_commit", true.into()), ("max_poll_records", 5u64.into())];
        for life in 0..6u64 {
            let consumer = consumer_with(&cluster, &more);
            for turn in 0..5u64 {
                let wanted = topics.iter().enumerate().filter(|(at, _)| (number + life + turn) % 4 != *at as u64);
                let wanted: BTreeSet<&str> = wanted.map(|(_, topic)| *topic).collect();
                consumer.subscribe(&wanted).unwrap();
                for _ in 0..(number + life) % 5 + 3 {
                    let batch = consumer.poll(Some(Duration::from_millis(30))).await;
                    polled.add_permits(1);
                    match batch {
                        Ok(batch) => {
                            for record in batch.iter() {
                                assert!(wanted.contains(record.partition().topic.as_str()));
                                *read
                                    .lock()
                                    .unwrap()
                                    .entry((record.partition().clone(), record.offset()))
                                    .or_default() += 1;
                            }
                        }
                        Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
                    }
                }
            }
            // Each poll marks the previous batch as processed.
            while let Ok(false) | Err(_) = consumer.poll(Some(Duration::ZERO)).await.map(|batch| {
                let mut read = read.lock().unwrap();
                batch.iter().for_each(|r| *read.entry((r.partition().clone(), r.offset())).or_default() += 1);
                batch.is_empty()
            }) {}
            closed(&consumer).await;
        }
    };
    let producer = async {
        for _ in 0..20 {
            topics.iter().for_each(|topic| cluster.fill(topic, 30, 20).unwrap());
            // Spread the writes over the whole run, in which the members poll at least 360 times.
            polled.acquire_many(15).await.unwrap().forget();
        }
    };
    within_timeout(
        "all members to finish",
        futures_util::future::join(producer, futures_util::future::join_all((0..4).map(member))),
    )
    .await;
    let last = subscriber(&cluster, &topics, &[]).await;
    within_timeout("the rest", async {
        while read.lock().unwrap().len() < all {
            let batch = last.poll(Some(Duration::from_secs(5))).await.unwrap();
            let mut read = read.lock().unwrap();
            batch.iter().for_each(|r| *read.entry((r.partition().clone(), r.offset())).or_default() += 1);
        }
    })
    .await;
    closed(&last).await;
    let read = read.lock().unwrap();
    let twice: Vec<_> = read.iter().filter(|(_, times)| **times > 1).collect();
    assert_eq!((read.len(), twice), (all, Vec::new()));
}
