//! Several topics in one consumer, each by a group of its own.

use std::collections::BTreeSet;
use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions, Topic, TopicPartition, Value};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::consumers::{closed, polled, started, until, within_timeout};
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
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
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

async fn names_with_an_equals_sign_work_by_name_by_pattern_and_for_dead_letters() {
    let mut fixture = Fixture::any().await;
    let dead: Topic = unique("failed=prod").parse().unwrap();
    fixture.create_topic(&dead, 1).await;
    let topic = another(&mut fixture, "env=prod").await;

    let by_name = fixture.consumer(&[("consumer_id", "host=a".into()), ("stop_at_end", true.into())]);
    let handler = Handler::each_record(|record: Record| async move {
        if record.offset() == 3 { Err(Failure::permanent("a bad record")) } else { Ok(()) }
    });
    let options = RunOptions::default().dead_letter_topic(dead.as_str());
    within_timeout("the run", by_name.run_with(options, handler)).await.unwrap();
    fixture.wait_committed(&[(0, 10), (1, 10)].into()).await;

    let by_pattern = subscriber(&fixture, &[]);
    by_pattern.subscribe_pattern(&format!("{topic}|{dead}")).unwrap();
    let mut seen = BTreeSet::new();
    read(&by_pattern, &mut seen, 22).await;
    assert_eq!(seen.iter().filter(|(partition, _)| partition.topic == dead).count(), 2);
    within_timeout("the commit", by_pattern.commit(&polled(&by_pattern), None)).await.unwrap();
    fixture.group = format!("{}.{topic}", fixture.group).parse().unwrap();
    fixture.wait_committed(&[(0, 10), (1, 10)].into()).await;
    closed(&by_pattern).await;
}

async fn count_records(job: &Consumer) -> usize {
    let (mut records, mut seen) = (job.records(), BTreeSet::new());
    while let Some(record) = within_timeout("a record or the end", records.next()).await.unwrap() {
        seen.insert((record.partition().clone(), record.offset()));
        job.ack(&record).unwrap();
    }
    seen.len()
}

async fn pattern_jobs_that_start_during_a_restart_read_every_topic() {
    let (mut fixture, mark) = (Fixture::with_faults().await, unique("restarted"));
    another(&mut fixture, &mark).await;
    // The Raft leader lists only the first topic while it replays these.
    for _ in 0..20 {
        fixture.create_topic(&unique("filler").parse().unwrap(), 3).await;
    }
    another(&mut fixture, &mark).await;
    // A killed broker loses the records that it has not flushed.
    sleep(Duration::from_secs(2)).await;

    let (cluster, fixture, mark) = (fixture.cluster(), &fixture, &mark);
    fixture.brokers.iter().for_each(|broker| cluster.kill(broker));
    let jobs = (0..10).map(|_| async move {
        let job = fixture.alone(&[
            ("topic", Value::Unset),
            ("group_id", unique("job").as_str().into()),
            ("group_template", "{group}.{topic}".into()),
            ("stop_at_end", true.into()),
            // Frequent listings make sure that one falls into the replay.
            ("retry_backoff_max_ms", 200u64.into()),
        ]);
        job.subscribe_pattern(&format!("{mark}.*")).unwrap();
        (count_records(&job).await, job.reached_end())
    });
    let restart = async {
        sleep(Duration::from_secs(1)).await;
        fixture.brokers.iter().for_each(|broker| cluster.start(broker));
    };
    let (results, ()) = tokio::join!(join_all(jobs), restart);
    cluster.settled(fixture).await;
    assert_eq!(
        fixture.ends().await,
        [(0, 10), (1, 10)].into(),
        "the brokers lost records: see RAFT_SNAPSHOT_THRESHOLD in tests/real-broker/README.md"
    );
    assert_eq!(results, [(40, true); 10]);
}

crate::harness::tests! {
    one thread:
        two_topics_are_read_and_committed_and_one_is_dropped,
        a_pattern_picks_up_a_topic_that_is_created_later,
        names_with_an_equals_sign_work_by_name_by_pattern_and_for_dead_letters;
    two threads: pattern_jobs_that_start_during_a_restart_read_every_topic;
}
