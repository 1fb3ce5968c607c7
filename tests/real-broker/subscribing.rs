//! Several topics in one consumer, each by a group of its own.

use std::collections::BTreeSet;

use cursus_consumer::{Commit, Consumer, Topic, TopicPartition, Value};

use crate::consumers::{closed, started, until, within_timeout};
use crate::fixture::{Fixture, unique};

fn subscriber(fixture: &Fixture, more: &[(&'static str, Value)]) -> std::sync::Arc<Consumer> {
    let template = [("group_template", "{group}.{topic}".into())];
    fixture.consumer(&[&template, more].concat())
}

/// Reads `count` records from any topics.
async fn read(consumer: &Consumer, seen: &mut BTreeSet<(TopicPartition, u64)>, count: usize) {
    within_timeout(&format!("{count} records"), async {
        while seen.len() < count {
            let batch = consumer.poll(None).await.expect("these groups have no other members");
            for record in batch.iter() {
                assert!(seen.insert((record.partition().clone(), record.offset())), "a record was duplicated");
            }
        }
    })
    .await;
}

/// Switches the fixture to a new topic with ten records in each of two partitions.
async fn another(fixture: &mut Fixture, name: &str) -> Topic {
    fixture.topic = unique(name).parse().unwrap();
    fixture.create(2).await;
    fixture.fill(2, 0..10, 10).await;
    fixture.topic.clone()
}

async fn two_topics_are_read_and_committed_and_one_is_dropped() {
    let mut fixture = Fixture::any().await;
    let (first, second) = (another(&mut fixture, "first").await, another(&mut fixture, "second").await);
    let consumer = subscriber(&fixture, &[]);
    consumer.subscribe([&first, &second].map(Topic::as_str)).unwrap();
    started(&consumer).await;
    assert_eq!(consumer.assignment().len(), 4);
    let mut seen = BTreeSet::new();
    read(&consumer, &mut seen, 40).await;
    within_timeout("the commit", consumer.commit(Commit::All, None)).await.unwrap();
    let group = fixture.group.clone();
    for topic in [&first, &second] {
        (fixture.topic, fixture.group) = (topic.clone(), format!("{group}.{topic}").parse().unwrap());
        fixture.wait_committed(&[(0, 10), (1, 10)].into()).await;
        fixture.wait_members(1).await;
    }
    consumer.subscribe([second.as_str()]).unwrap();
    assert!(consumer.assignment().iter().all(|partition| partition.topic == second));
    fixture.fill(2, 10..15, 10).await;
    read(&consumer, &mut seen, 50).await;
    (fixture.topic, fixture.group) = (first.clone(), format!("{group}.{first}").parse().unwrap());
    fixture.wait_members(0).await;
    closed(&consumer).await;
}

async fn a_pattern_picks_up_a_topic_that_is_created_later() {
    let mut fixture = Fixture::any().await;
    let mark = unique("orders");
    let first = another(&mut fixture, &mark).await;
    let consumer = subscriber(&fixture, &[("metadata_refresh_ms", 200u64.into())]);
    consumer.subscribe_pattern(&format!("{mark}.*")).unwrap();
    started(&consumer).await;
    let mut seen = BTreeSet::new();
    read(&consumer, &mut seen, 20).await;
    let second = another(&mut fixture, &mark).await;
    read(&consumer, &mut seen, 40).await;
    let both = BTreeSet::from([first.to_string(), second.to_string()]);
    until("both", &consumer, |c| c.subscription().into_iter().collect::<BTreeSet<_>>() == both).await;
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        two_topics_are_read_and_committed_and_one_is_dropped,
        a_pattern_picks_up_a_topic_that_is_created_later;
}
