//! Changing subscriptions to several topics, with one classic group per topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, ErrorKind, Rebalance, State, Value};
use cursus_embedded::Cluster;

/// A cluster with these topics, of two partitions and 100 records each.
async fn with_topics(topics: &[&str]) -> Cluster {
    let cluster = cluster(3).await;
    for topic in topics {
        cluster.create_topic(topic, 2).unwrap();
        cluster.fill(topic, 100, 20).unwrap();
    }
    cluster
}

fn subscriber(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let template = [("group_template", "{group}.{topic}".into())];
    consumer_with(cluster, &[&template, more].concat())
}

fn topics(seen: &Seen) -> BTreeSet<String> {
    seen.0.keys().map(|partition| partition.topic.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_topics_are_read_and_committed_each_by_its_group() {
    let cluster = with_topics(&["t", "u"]).await;
    let consumer = subscriber(&cluster, &[]);
    consumer.subscribe(["t", "u"]).unwrap();
    started(&consumer).await;
    assert_eq!(consumer.subscription(), ["t", "u"]);
    assert_eq!(consumer.assignment().len(), 4);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    seen.assert_exactly_in_order();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    for topic in ["t", "u"] {
        assert_eq!(cluster.committed(&format!("g.{topic}"), topic), BTreeMap::from([(0, 50), (1, 50)]));
    }
    assert_eq!(consumer.group_metadata().unwrap_err().kind(), ErrorKind::InvalidState);
    let error = within_timeout("the error", consumer.describe_group(None)).await.unwrap_err();
    assert!(error.to_string().contains("g.t, g.u"), "{error}");
    let lag = within_timeout("the lag", consumer.lag(None)).await.unwrap();
    assert_eq!(lag.values().copied().collect::<Vec<_>>(), [0; 4]);
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsubscribed_topic_stops_immediately_and_the_other_continues() {
    let cluster = with_topics(&["t", "u"]).await;
    let consumer = subscriber(&cluster, &[("max_poll_records", 10u64.into())]);
    consumer.subscribe(["t", "u"]).unwrap();
    started(&consumer).await;
    let all = |c: &Consumer| c.statistics().partitions.values().all(|partition| partition.fetched == 50);
    wait_until("everything to be fetched", &consumer, all).await;
    let first = within_timeout("records", consumer.poll(None)).await.unwrap();
    assert_eq!(first.len(), 10);
    let kept = consumer.statistics().local_generation;

    consumer.subscribe(["u"]).unwrap();
    assert_eq!(consumer.state(), State::Running, "the remaining topic must keep running");
    assert_eq!(consumer.assignment(), [named("u", 0), named("u", 1)]);
    let mut seen = Seen::default();
    let mine = first.iter().filter(|record| record.partition().topic.as_str() == "u").count() as u64;
    read(&consumer, &mut seen, 100 - mine).await;
    assert_eq!(topics(&seen), BTreeSet::from(["u".to_owned()]));
    assert_eq!(consumer.statistics().local_generation, kept, "its assignment is the same");
    within_timeout(
        "the member to leave",
        cluster.wait_for("g.t to be empty", |c| c.group("g.t").unwrap().members.is_empty()),
    )
    .await;
    assert_eq!(cluster.group("g.u").unwrap().members.len(), 1);
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsubscribed_topic_can_be_committed_until_its_revocation_is_handled() {
    let cluster = with_topics(&["t", "u"]).await;
    let consumer = subscriber(&cluster, &[]);
    consumer.driver().listen();
    consumer.subscribe(["t", "u"]).unwrap();
    consumer.start_nowait().unwrap();
    let reported = async || {
        loop {
            let changed = consumer.driver().changed();
            if let Some(event) = consumer.driver().next_rebalance() {
                return event;
            }
            changed.await;
        }
    };
    let mut assigned = Vec::new();
    while assigned.len() < 4 {
        let Rebalance::Assigned(more) = within_timeout("an assignment", reported()).await.done() else {
            panic!("unexpected revocation")
        };
        assigned.extend(more);
    }
    let mut batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    while batch.iter().all(|record| record.partition().topic.as_str() != "t") {
        within_timeout("the commit", consumer.commit(&batch, None)).await.unwrap();
        batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    }

    consumer.subscribe(["u"]).unwrap();
    let event = within_timeout("the revocation", reported()).await;
    assert_eq!(*event.rebalance(), Rebalance::Revoked(vec![named("t", 0), named("t", 1)]));
    within_timeout("the commit", consumer.commit(&batch, None)).await.unwrap();
    assert!(!cluster.committed("g.t", "t").is_empty());
    event.done();
    within_timeout(
        "the member to leave",
        cluster.wait_for("g.t to be empty", |c| c.group("g.t").unwrap().members.is_empty()),
    )
    .await;
    let error = within_timeout("the error", consumer.commit(&batch, None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Rebalancing);
    assert!(error.stale().iter().all(|partition| partition.topic.as_str() == "t"), "{error}");
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resubscribed_topic_is_revoked_first_and_resumes_at_its_commit() {
    let cluster = with_topics(&["t", "u"]).await;
    let consumer = subscriber(&cluster, &[("enable_auto_commit", true.into())]);
    consumer.subscribe(["t", "u"]).unwrap();
    started(&consumer).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    // The next poll marks all records as processed.
    within_timeout("an empty poll", consumer.poll(Some(Duration::ZERO))).await.unwrap();
    for _ in 0..5 {
        consumer.subscribe(["u"]).unwrap();
        consumer.subscribe(["t", "u"]).unwrap();
    }
    wait_until("both to be reassigned", &consumer, |c| c.state() == State::Running && c.assignment().len() == 4).await;
    cluster.fill("t", 10, 20).unwrap();
    let mut more = Seen::default();
    read(&consumer, &mut more, 10).await;
    assert_eq!(more.total(), 10, "no record may be redelivered: {more:?}");
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_missing_topic_among_several_is_awaited() {
    let cluster = with_topics(&["t"]).await;
    let consumer =
        subscriber(&cluster, &[("topic_missing_timeout_ms", 100u64.into()), ("metadata_refresh_ms", 100u64.into())]);
    consumer.subscribe(["t", "later"]).unwrap();
    started(&consumer).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    assert!(consumer.statistics().last_error.unwrap().contains("later"));
    cluster.create_topic("later", 1).unwrap();
    cluster.fill("later", 5, 20).unwrap();
    read(&consumer, &mut seen, 105).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_topic_is_awaited_if_missing_with_a_group_template() {
    let cluster = with_topics(&["t"]).await;
    let consumer =
        subscriber(&cluster, &[("topic_missing_timeout_ms", 50u64.into()), ("metadata_refresh_ms", 100u64.into())]);
    consumer.subscribe(["later"]).unwrap();
    started(&consumer).await;
    assert_eq!((consumer.state(), consumer.assignment().len()), (State::Running, 0), "{:?}", consumer.fatal_error());
    cluster.create_topic("later", 1).unwrap();
    cluster.fill("later", 5, 20).unwrap();
    read(&consumer, &mut Seen::default(), 5).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_topics_require_a_group_template() {
    let cluster = with_topics(&["t", "u"]).await;
    let says_how = |error: &cursus_consumer::Error| {
        let message = error.to_string();
        message.contains("group_template") && message.contains("{group}.{topic}")
    };
    let classic = consumer_with(&cluster, &[("group_protocol", "classic".into())]);
    let error = classic.subscribe(["t", "u"]).unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidState && says_how(&error), "{error}");
    let error = subscriber(&cluster, &[]).subscribe(["a b"]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");

    // Otherwise it depends on the brokers' features, so the first poll reports the error for an earlier subscribe.
    let plain = consumer(&cluster);
    plain.subscribe(["t"]).unwrap();
    started(&plain).await;
    let error = plain.subscribe(["t", "u"]).unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidState && says_how(&error), "{error}");
    assert_eq!((plain.state(), plain.assignment().len()), (State::Running, 2), "nothing has changed");
    closed(&plain).await;
    assert_eq!(plain.subscribe(["t"]).unwrap_err().kind(), ErrorKind::Closed);

    for is_pattern in [false, true] {
        let early = consumer(&cluster);
        if is_pattern { early.subscribe_pattern("t|u") } else { early.subscribe(["t", "u"]) }.unwrap();
        let error = within_timeout("the error", early.poll(None)).await.unwrap_err();
        assert!(error.kind() == ErrorKind::GroupTopicMismatch && says_how(&error), "{error}");
        closed(&early).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn close_leaves_every_group_and_an_empty_subscription_idles() {
    let cluster = with_topics(&["t", "u"]).await;
    let consumer = subscriber(&cluster, &[]);
    consumer.subscribe(["t", "u"]).unwrap();
    started(&consumer).await;
    consumer.subscribe::<&str>([]).unwrap();
    assert_eq!((consumer.state(), consumer.assignment().len()), (State::Running, 0));
    assert!(consumer.poll(Some(Duration::from_millis(50))).await.unwrap().is_empty());
    consumer.subscribe(["u"]).unwrap();
    wait_until("topic u to be reassigned", &consumer, |c| c.assignment().len() == 2).await;
    closed(&consumer).await;
    for group in ["g.t", "g.u"] {
        assert!(cluster.group(group).unwrap().members.is_empty(), "{group}");
    }
    assert!(consumer.statistics().given_up.is_empty(), "{:?}", consumer.statistics().given_up);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pattern_adds_created_topics_and_removes_deleted_ones() {
    let cluster = with_topics(&["t", "orders.eu", "other"]).await;
    let quick = [("metadata_refresh_ms", 100u64.into()), ("topic_missing_timeout_ms", 100u64.into())];
    let consumer = subscriber(&cluster, &quick);
    consumer.subscribe_pattern(r"orders\..*").unwrap();
    started(&consumer).await;
    assert_eq!(consumer.subscription(), ["orders.eu"]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    cluster.create_topic("orders.us", 1).unwrap();
    cluster.fill("orders.us", 10, 20).unwrap();
    read(&consumer, &mut seen, 110).await;
    assert_eq!(topics(&seen), BTreeSet::from(["orders.eu".to_owned(), "orders.us".to_owned()]));

    cluster.delete_topic("orders.eu").unwrap();
    wait_until("the deleted topic to be removed", &consumer, |c| c.subscription() == ["orders.us"]).await;
    assert_eq!(consumer.assignment(), [named("orders.us", 0)]);
    wait_until("the consumer to run", &consumer, |c| c.state() == State::Running).await;

    let error = consumer.subscribe_pattern("orders(").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
    consumer.subscribe(["other"]).unwrap();
    assert_eq!(consumer.assignment(), []);
    wait_until("the named topic", &consumer, |c| c.assignment().len() == 2).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pattern_waits_for_matching_topics_and_for_unavailable_brokers() {
    let cluster = with_topics(&["t"]).await;
    let consumer = subscriber(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    for broker in 0..3 {
        cluster.pause_broker(broker).unwrap();
    }
    consumer.subscribe_pattern("later").unwrap();
    consumer.start_nowait().unwrap();
    wait_until("the topic lookup", &consumer, |c| c.state() == State::Rebalancing).await;
    for broker in 0..3 {
        cluster.resume_broker(broker).unwrap();
    }
    started(&consumer).await;
    assert_eq!(consumer.assignment(), []);
    cluster.create_topic("later", 1).unwrap();
    wait_until("the topic to be found", &consumer, |c| c.assignment() == [named("later", 0)]).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pattern_finds_topics_if_the_raft_leader_is_not_a_bootstrap_broker() {
    let cluster = with_topics(&["orders"]).await;
    let other = Value::List(vec![cluster.brokers()[2].clone()]);
    let consumer = subscriber(&cluster, &[("brokers", other)]);
    consumer.subscribe_pattern("orders").unwrap();
    started(&consumer).await;
    read(&consumer, &mut Seen::default(), 100).await;
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscription_changes_deliver_only_subscribed_topics_without_loss() {
    let all = ["t", "u", "v"];
    let cluster = with_topics(&all).await;
    let more = [("enable_auto_commit", true.into()), ("max_poll_records", 7u64.into())];
    let (consumer, other) = (subscriber(&cluster, &more), subscriber(&cluster, &more));
    let mut seen = Seen::default();
    other.subscribe(all).unwrap();
    started(&other).await;
    for round in 0..90u32 {
        let wanted: Vec<&str> = (0..3).filter(|at| (round * 5 / 3) >> at & 1 == 1).map(|at| all[at]).collect();
        consumer.subscribe(&wanted).unwrap();
        for _ in 0..2 {
            match consumer.poll(Some(Duration::from_millis(u64::from(round % 7)))).await {
                Ok(batch) => {
                    for record in batch.iter() {
                        let topic = record.partition().topic.as_str();
                        assert!(wanted.contains(&topic), "round {round} is subscribed to {wanted:?}, but got {topic}");
                    }
                    seen.add(&batch);
                }
                Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
            }
        }
    }
    closed(&consumer).await;
    read(&other, &mut seen, 300).await;
    closed(&other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topic_list_received_during_close_starts_no_group() {
    let cluster = cluster(1).await;
    for topic in ["t", "u"] {
        cluster.create_topic(topic, 1).unwrap();
        cluster.fill(topic, 10, 20).unwrap();
    }
    let consumer = subscriber(&cluster, &[("enable_auto_commit", true.into())]);
    started(&consumer).await;
    read(&consumer, &mut Seen::default(), 10).await;
    let listing = cluster.hold("LIST");
    consumer.subscribe_pattern("t|u").unwrap();
    within_timeout("the LIST request", listing.reached()).await;
    let leaving = cluster.hold("LEAVE_GROUP");
    let closing = tokio::spawn({
        let consumer = Arc::clone(&consumer);
        async move { closed(&consumer).await }
    });
    within_timeout("the consumer to close", leaving.reached()).await;
    listing.release();
    leaving.release();
    closing.await.unwrap();
    let of_u: Vec<_> = cluster.requests().into_iter().filter(|request| request.text.contains("topic=u")).collect();
    assert!(of_u.is_empty(), "{of_u:#?}");
    assert!(consumer.statistics().given_up.is_empty(), "{:?}", consumer.statistics().given_up);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_for_an_unsubscribed_topic_is_rejected() {
    let cluster = cluster(1).await;
    for topic in ["t", "u"] {
        cluster.create_topic(topic, 1).unwrap();
    }
    let consumer = subscriber(&cluster, &[]);
    consumer.subscribe(["t", "u"]).unwrap();
    started(&consumer).await;
    consumer.subscribe(["u"]).unwrap();
    let gone = |c: &Cluster| c.group("g.t").is_some_and(|group| group.members.is_empty());
    within_timeout("the group to be left", cluster.wait_for("the group of t to be empty", gone)).await;
    // The query still succeeds until the reply to LEAVE_GROUP arrives.
    let refused = async {
        loop {
            if let Err(error) = consumer.committed(&tp(0), None).await {
                break error;
            }
        }
    };
    let error = within_timeout("the error", refused).await;
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
    let error = within_timeout("an answer", consumer.end_offsets(&[tp(0)], None)).await.unwrap_err();
    assert!(error.to_string().contains("t-0"), "{error}");
    assert_eq!(consumer.state(), State::Running);
    closed(&consumer).await;
}
