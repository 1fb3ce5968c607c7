//! A consumer of hundreds of topics shares work among them, and still reads and commits every one.

use cursus_consumer::{Consumer, Value};
use cursus_embedded::WireVersion::V2;
use cursus_simulation::{Scene, play};
use tokio::time::{Duration, sleep};

use crate::jobs::count;
use crate::lost_tail::config;
use crate::patterns::create;

/// Creates topics with two records each, and returns their names.
fn create_topics(scene: &Scene, count: usize) -> Vec<String> {
    let topics = Vec::from_iter((0..count).map(|number| format!("t{number}")));
    for topic in &topics {
        create(scene, topic, 1, 2);
    }
    topics
}

fn job(scene: &Scene, topics: &[String], groups: (&str, Value)) -> Consumer {
    let topics = Value::List(topics.to_vec());
    scene.consumer(&[("topic", Value::Unset), ("topics", topics), ("stop_at_end", true.into()), groups])
}

#[test]
fn a_job_reads_and_commits_300_topics() {
    for (name, value) in [("group_protocol", "multi_topic"), ("group_template", "{group}.{topic}")] {
        play(config(3, V2), async |scene| {
            let topics = create_topics(scene, 300);
            for expected in [600, 0] {
                let job = job(scene, &topics, (name, value.into()));
                assert_eq!((count(&job).await, job.reached_end()), (expected, true), "with {name}");
            }
        });
    }
}

#[test]
fn the_topics_of_a_multi_topic_group_share_its_description() {
    play(config(1, V2), async |scene| {
        let topics = create_topics(scene, 50);
        let job = job(scene, &topics, ("group_protocol", "multi_topic".into()));
        assert_eq!(count(&job).await, 100);
        let requests = scene.cluster.requests();
        let descriptions = requests.iter().filter(|request| request.command == "GROUP_STATUS").count();
        assert!(descriptions <= 10, "{descriptions}");
    });
}

async fn read(consumer: &Consumer, count: usize) {
    let mut received = 0;
    while received < count {
        let batch = consumer.poll(Some(Duration::from_secs(10))).await.unwrap();
        assert!(!batch.is_empty(), "only {received} of {count} records have arrived");
        received += batch.len();
        consumer.ack_batch(&batch).unwrap();
    }
    assert_eq!(received, count);
}

#[test]
fn a_seek_in_each_of_300_topics_replays_them_all() {
    play(config(3, V2), async |scene| {
        let topics = Value::List(create_topics(scene, 300));
        let protocol = ("group_protocol", "multi_topic".into());
        let consumer = scene.consumer(&[("topic", Value::Unset), ("topics", topics), protocol]);
        read(&consumer, 600).await;

        for partition in consumer.assignment() {
            consumer.seek(&partition, 1).unwrap();
            // The engine gets the seeks one by one, so that most fall between two passes.
            sleep(Duration::from_millis(1)).await;
        }
        read(&consumer, 300).await;
        consumer.close(None).await;
    });
}
