//! The limits on read-ahead neither slow a busy partition nor shorten batches, and discarded responses are counted.

use std::time::Duration;

use cursus_consumer::{Batching, Consumer};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);

fn append(scene: &Scene, partition: u32, records: usize) {
    let value = "v".repeat(1_000);
    scene.cluster.produce("t", partition, (0..records).map(|key| (key.to_string(), value.clone()))).unwrap();
}

async fn started(scene: &Scene) -> Consumer {
    scene.set_socket_buffer(4 << 20);
    scene.add_round_trip(SECOND / 100);
    let consumer = scene.consumer(&[("commit_mode", "auto".into())]);
    consumer.start(None).await.unwrap();
    sleep(10 * SECOND).await;
    consumer
}

/// Returns the simulated time for a burst on one partition, beside others that are idle or paused with a backlog.
fn burst(partitions: u32, backlog_of_others: usize) -> Duration {
    const RECORDS: usize = 300_000;
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", partitions).unwrap();
        if backlog_of_others > 0 {
            (1..partitions).for_each(|partition| append(scene, partition, backlog_of_others));
        }
        let consumer = started(scene).await;
        if backlog_of_others > 0 {
            consumer.pause(&consumer.assignment()[1..]).unwrap();
        }
        append(scene, 0, RECORDS);
        let mut received = consumer.poll(None).await.unwrap().len();
        let start = Instant::now();
        while received < RECORDS {
            received += consumer.poll(None).await.unwrap().len();
            sleep(SECOND / 500).await;
        }
        start.elapsed()
    })
}

#[test]
fn a_busy_partition_keeps_its_speed_among_199_idle_or_paused_ones() {
    let (alone, idle, paused) = (burst(1, 0), burst(200, 0), burst(200, 1_000));
    assert!(idle.max(paused).mul_f64(0.8) <= alone, "{idle:?} and {paused:?}, against {alone:?}");
}

#[test]
fn batches_fill_up_after_a_seek() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 200).unwrap();
        append(scene, 0, 20_000);
        let consumer = started(scene).await;
        consumer.seek(&consumer.assignment()[0], 100).unwrap();
        let mut batches = consumer.batches_of(Batching::new(3_000, SECOND).unwrap());
        for _ in 0..5 {
            assert_eq!(batches.next().await.unwrap().unwrap().len(), 3_000);
        }
    });
}

#[test]
fn a_batch_does_not_wait_for_memory_that_a_paused_partition_holds() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.fill("t", 60_000, 1_000).unwrap();
        let consumer = scene.consumer(&[("commit_mode", "auto".into()), ("max_buffered_bytes", (8u64 << 20).into())]);
        consumer.start(None).await.unwrap();
        sleep(5 * SECOND).await;
        consumer.pause(&consumer.assignment()[1..]).unwrap();
        let (mut batches, start) = (consumer.batches_of(Batching::new(5_000, 60 * SECOND).unwrap()), Instant::now());
        for _ in 0..5 {
            batches.next().await.unwrap().unwrap();
        }
        assert!(start.elapsed() < 60 * SECOND, "{:?}", start.elapsed());
    });
}

#[test]
fn a_seek_fetches_about_one_batch() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        append(scene, 0, 20_000);
        let consumer = started(scene).await;
        for offset in [5_000, 10, 12_000] {
            let before = scene.sent();
            consumer.seek(&consumer.assignment()[0], offset).unwrap();
            assert_eq!(consumer.poll(None).await.unwrap().iter().next().unwrap().offset(), offset);
            sleep(5 * SECOND).await;
            assert!(scene.sent() - before < 600_000, "{} bytes", scene.sent() - before);
        }
    });
}

#[test]
fn a_long_pause_opens_no_connection() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 20).unwrap();
        scene.cluster.fill("t", 100_000, 1_000).unwrap();
        let consumer = started(scene).await;
        consumer.pause(&consumer.assignment()).unwrap();
        assert!(consumer.poll(Some(30 * SECOND)).await.unwrap().is_empty());
        let before = scene.opened_connections();
        assert!(consumer.poll(Some(600 * SECOND)).await.unwrap().is_empty());
        assert_eq!(scene.opened_connections(), before);
    });
}

fn streams(scene: &Scene) -> usize {
    scene.cluster.requests().iter().filter(|request| request.command == "STREAM").count()
}

/// Returns a consumer with a small buffer that streams one partition.
async fn streaming(scene: &Scene) -> Consumer {
    scene.cluster.create_topic("t", 1).unwrap();
    append(scene, 0, 1);
    let given = [("mode", "streaming"), ("commit_mode", "auto"), ("max_buffered_bytes", "1048576")];
    let consumer = scene.consumer(&given.map(|(name, value)| (name, value.into())));
    consumer.poll(None).await.unwrap();
    sleep(5 * SECOND).await;
    consumer
}

#[test]
fn streaming_resumes_after_the_application_has_caught_up() {
    play(Options::default(), async |scene| {
        let (log, consumer) = (Warnings::capture(), streaming(scene).await);
        for delay in [2, 8, 32] {
            let before = streams(scene);
            append(scene, 0, 5_000);
            while !consumer.poll(Some(SECOND / 2)).await.unwrap().is_empty() {
                sleep(SECOND / 5).await;
            }
            assert_eq!(streams(scene), before);
            sleep((delay + 1) * SECOND).await;
            assert_eq!(streams(scene), before + 1, "after {delay} s");
        }
        let lines = log.hints_containing("fallen behind");
        let delays: Vec<_> = lines.iter().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(delays, ["8s", "32s"], "{lines:?}");
    });
}

#[test]
fn pauses_do_not_lengthen_the_delay_before_a_stream() {
    play(Options::default(), async |scene| {
        let consumer = streaming(scene).await;
        // Only paced frames count as a backlog.
        scene.cluster.pace_streams(SECOND / 20).unwrap();
        for pause in 0..4 {
            let before = streams(scene);
            append(scene, 0, 10_000);
            // The consumer leaves the stream, but is too fast to make a fetch wait for long.
            for _ in 0..8 {
                consumer.poll(None).await.unwrap();
                sleep(SECOND / 50).await;
            }
            consumer.pause(&consumer.assignment()).unwrap();
            sleep(5 * SECOND).await;
            consumer.resume(&consumer.assignment()).unwrap();
            while !consumer.poll(Some(SECOND / 2)).await.unwrap().is_empty() {}
            sleep(3 * SECOND).await;
            assert!(streams(scene) > before, "after pause {pause}");
        }
    });
}

#[test]
fn the_bytes_statistic_includes_discarded_responses() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 40).unwrap();
        scene.cluster.fill("t", 40_000, 1_000).unwrap();
        let consumer = scene.consumer(&[("mode", "polling".into())]);
        consumer.start(None).await.unwrap();
        for round in 0..30 {
            for partition in consumer.assignment() {
                consumer.seek(&partition, round).unwrap();
                sleep(SECOND / 500).await;
            }
        }
        sleep(5 * SECOND).await;
        let (counted, read) = (consumer.statistics().bytes, scene.taken());
        assert!((read * 95 / 100..read * 105 / 100).contains(&counted), "{counted} of {read} bytes");
    });
}

#[test]
fn only_a_distant_broker_is_asked_for_the_largest_fetches() {
    for (round_trip, is_distant) in [(Duration::ZERO, false), (SECOND / 50, true)] {
        play(Options::default(), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fill("t", 60_000, 100).unwrap();
            scene.set_socket_buffer(4 << 20);
            scene.add_round_trip(round_trip);
            let consumer = scene.consumer(&[("commit_mode", "auto".into()), ("fetch_batch_size", 100_000u64.into())]);
            while !consumer.poll(Some(SECOND)).await.unwrap().is_empty() {}
            let has_largest = scene.cluster.requests().iter().any(|request| request.text.contains(" batch=8192"));
            assert_eq!((has_largest, consumer.statistics().last_error), (is_distant, None));
        });
    }
}
