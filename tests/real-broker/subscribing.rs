//! Several topics in one consumer, each by a group of its own.

use std::collections::BTreeSet;

use cursus_consumer::{Commit, Consumer, Topic, TopicPartition, Value};

use crate::consumers::{closed, soon, started, until};
use crate::place::{Place, unique};

fn subscriber(place: &Place, more: &[(&'static str, Value)]) -> std::sync::Arc<Consumer> {
    let template = [("group_template", "{group}.{topic}".into())];
    place.consumer(&[&template, more].concat())
}

/// Reads `count` records from any topics.
async fn read(consumer: &Consumer, seen: &mut BTreeSet<(TopicPartition, u64)>, count: usize) {
    soon(&format!("{count} records"), async {
        while seen.len() < count {
            let batch = consumer.poll(None).await.expect("these groups have no other members");
            for record in batch.iter() {
                assert!(seen.insert((record.partition().clone(), record.offset())), "a record came twice");
            }
        }
    })
    .await;
}

/// Switches the fixture to a new topic with ten records in each of two partitions.
async fn another(place: &mut Place, name: &str) -> Topic {
    place.topic = unique(name).parse().unwrap();
    place.create(2).await;
    place.fill(2, 0..10, 10).await;
    place.topic.clone()
}

async fn two_topics_are_read_and_committed_and_one_is_dropped() {
    let mut place = Place::any().await;
    let (first, second) = (another(&mut place, "first").await, another(&mut place, "second").await);
    let consumer = subscriber(&place, &[]);
    consumer.subscribe([&first, &second].map(Topic::as_str)).unwrap();
    started(&consumer).await;
    assert_eq!(consumer.assignment().len(), 4);
    let mut seen = BTreeSet::new();
    read(&consumer, &mut seen, 40).await;
    soon("the commit", consumer.commit(Commit::All, None)).await.unwrap();
    let group = place.group.clone();
    for topic in [&first, &second] {
        (place.topic, place.group) = (topic.clone(), format!("{group}.{topic}").parse().unwrap());
        place.wait_committed(&[(0, 10), (1, 10)].into()).await;
        place.wait_members(1).await;
    }
    consumer.subscribe([second.as_str()]).unwrap();
    assert!(consumer.assignment().iter().all(|partition| partition.topic == second));
    place.fill(2, 10..15, 10).await;
    read(&consumer, &mut seen, 50).await;
    (place.topic, place.group) = (first.clone(), format!("{group}.{first}").parse().unwrap());
    place.wait_members(0).await;
    closed(&consumer).await;
}

async fn a_pattern_picks_up_a_topic_that_is_made_later() {
    let mut place = Place::any().await;
    let mark = unique("orders");
    let first = another(&mut place, &mark).await;
    let consumer = subscriber(&place, &[("metadata_refresh_ms", 200u64.into())]);
    consumer.subscribe_pattern(&format!("{mark}.*")).unwrap();
    started(&consumer).await;
    let mut seen = BTreeSet::new();
    read(&consumer, &mut seen, 20).await;
    let second = another(&mut place, &mark).await;
    read(&consumer, &mut seen, 40).await;
    let both = BTreeSet::from([first.to_string(), second.to_string()]);
    until("both", &consumer, |c| c.subscription().into_iter().collect::<BTreeSet<_>>() == both).await;
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        two_topics_are_read_and_committed_and_one_is_dropped,
        a_pattern_picks_up_a_topic_that_is_made_later;
}
