//! Positions beyond the end of a log, after a topic is recreated and its group keeps the old offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{Consumer, Topic, TopicPartition};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::lost_tail::finish;

fn partition() -> TopicPartition {
    TopicPartition::new(Topic::new("t").unwrap(), 0)
}

/// Polls for `seconds`, and returns the offsets received.
async fn poll(consumer: &Consumer, seconds: u32) -> Vec<u64> {
    let mut offsets = Vec::new();
    for _ in 0..seconds {
        let batch = consumer.poll(Some(Duration::from_secs(1))).await.unwrap_or_else(|error| panic!("{error}"));
        let batch = finish(consumer, batch);
        offsets.extend(batch.iter().map(|record| record.offset()));
        sleep(Duration::from_secs(u64::from(!batch.is_empty()))).await;
    }
    offsets
}

fn trouble(consumer: &Consumer) -> Option<String> {
    let statistics = consumer.statistics();
    statistics.failing_seconds.and(statistics.last_error)
}

/// Reads and commits 100 records, then recreates the topic with 10.
async fn recreated(scene: &Scene, mode: &str, isolation: &str, reset: &str) -> Consumer {
    scene.cluster.create_topic("t", 1).unwrap();
    let settings = [("mode", mode.into()), ("read_isolation", isolation.into()), ("auto_offset_reset", reset.into())];
    let consumer = scene.consumer(&settings);
    consumer.start(None).await.unwrap();
    scene.cluster.fill("t", 100, 100).unwrap();
    assert_eq!(poll(&consumer, 20).await.len(), 100);
    assert_eq!(scene.cluster.committed("g", "t")[&0], 100);
    scene.cluster.delete_topic("t").unwrap();
    scene.cluster.create_topic("t", 1).unwrap();
    scene.cluster.fill("t", 10, 99).unwrap();
    scene.cluster.clear_requests();
    consumer
}

#[test]
fn a_reader_starts_over_and_reports_that_it_cannot_commit() {
    for (reset, isolation) in [("earliest", "read_committed"), ("latest", "read_uncommitted")] {
        for mode in ["auto", "streaming"] {
            play(crate::wire_v1(), async |scene: &Scene| {
                let consumer = recreated(scene, mode, isolation, reset).await;
                let case = format!("{mode}, {reset}");
                assert_eq!(poll(&consumer, 40).await, (0..10).collect::<Vec<_>>(), "{case}");
                scene.cluster.fill("t", 20, 100).unwrap();
                assert_eq!(poll(&consumer, 20).await, (10..30).collect::<Vec<_>>(), "{case}");
                let told = trouble(&consumer).unwrap_or_default();
                let words = ["has committed t-0 up to 100", "recreated", "auto_offset_reset", "another group"];
                assert!(words.iter().all(|word| told.contains(word)), "{case}: {told:?}");
                assert_eq!(consumer.lag(None).await.unwrap(), BTreeMap::from([(partition(), 0)]), "{case}");
                let group = consumer.describe_group(None).await.unwrap();
                assert_eq!(group.partitions[&partition()].lag, Some(70), "{case}: the group is beyond the end");
                // The consumer must not return to the old offset after it reconnects.
                scene.cluster.cut_connections(None).unwrap();
                sleep(Duration::from_secs(10)).await;
                scene.cluster.fill("t", 60, 100).unwrap();
                assert_eq!(poll(&consumer, 20).await, (30..90).collect::<Vec<_>>(), "{case}");
                let tried: Vec<_> =
                    scene.cluster.requests().into_iter().filter(|r| r.command == "BATCH_COMMIT").collect();
                assert!(tried.iter().all(|request| request.text.contains("P0:100")), "{case}: {tried:#?}");
                // Commits work again once the log passes the old offset.
                scene.cluster.fill("t", 30, 100).unwrap();
                assert_eq!(poll(&consumer, 30).await, (90..120).collect::<Vec<_>>(), "{case}");
                assert_eq!((scene.cluster.committed("g", "t")[&0], trouble(&consumer)), (120, None), "{case}");
            });
        }
    }
}

#[test]
fn a_reader_that_seeks_past_the_end_waits_and_reports_nonzero_lag() {
    for mode in ["auto", "streaming"] {
        play(Options::default(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fill("t", 10, 100).unwrap();
            let consumer = scene.consumer(&[("mode", mode.into())]);
            consumer.start(None).await.unwrap();
            consumer.seek(&partition(), 100).unwrap();
            assert_eq!(poll(&consumer, 40).await, [0; 0], "{mode}");
            let told = trouble(&consumer).unwrap_or_default();
            assert!(told.contains("position 100 of t-0 is past the log end 10"), "{mode}: {told:?}");
            assert_eq!(consumer.lag(None).await.unwrap(), BTreeMap::from([(partition(), 90)]), "{mode}");
            scene.cluster.fill("t", 100, 100).unwrap();
            assert_eq!(poll(&consumer, 30).await, (100..110).collect::<Vec<_>>(), "{mode}");
            assert_eq!(trouble(&consumer), None, "{mode}");
        });
    }
}

#[test]
fn old_offsets_are_not_committed_to_a_recreated_topic() {
    for mode in ["auto", "streaming"] {
        play(crate::wire_v1(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fill("t", 100, 100).unwrap();
            let consumer = scene.consumer(&[
                ("mode", mode.into()),
                ("read_isolation", "read_uncommitted".into()),
                ("auto_commit_interval_ms", 3_600_000u64.into()),
            ]);
            assert_eq!(poll(&consumer, 5).await.len(), 100, "{mode}");
            scene.cluster.delete_topic("t").unwrap();
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fill("t", 10, 99).unwrap();
            assert_eq!(poll(&consumer, 90).await, (0..10).collect::<Vec<_>>(), "{mode}");
            assert_eq!(scene.cluster.committed("g", "t")[&0], 10, "{mode}");
            assert_eq!(trouble(&consumer), None, "{mode}");
        });
    }
}
