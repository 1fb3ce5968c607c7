//! Poll loops that `run` would not help, and records that a producer's transaction holds back.

use std::time::Duration;

use cursus_consumer::{Batch, Consumer, Value};
use cursus_embedded::{Options, TransactionalWriter};
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use super::ms;
use super::service::SECOND;
use crate::lost_tail::finish;
use crate::warnings::Warnings;

const RECORDS: u64 = 2_000;

fn fill(scene: &Scene) {
    scene.cluster.create_topic("t", 1).unwrap();
    scene.cluster.fill("t", RECORDS, 10).unwrap();
}

/// Polls for `time`. Returns the last cause with its detail.
async fn poll_for(
    scene: &Scene,
    settings: &[(&str, Value)],
    time: Duration,
    process: impl AsyncFn(&Consumer, Batch),
) -> Option<(String, String)> {
    let consumer = scene.consumer(settings);
    let polling = async {
        loop {
            if let Ok(batch) = consumer.poll(Some(SECOND)).await {
                process(&consumer, batch.clone()).await;
                finish(&consumer, batch);
            }
        }
    };
    let statistics = tokio::select! {
        () = sleep(time) => consumer.statistics(),
        never = polling => never,
    };
    consumer.close(None).await;
    statistics.bottleneck.zip(statistics.bottleneck_detail)
}

fn committed(scene: &Scene) -> u64 {
    scene.cluster.committed("g", "t").values().sum()
}

#[test]
fn a_record_that_is_nacked_forever_is_stuck() {
    for pause in [ms(100), 8 * SECOND] {
        play(Options::default(), async |scene| {
            fill(scene);
            let nack_bad_record = async |consumer: &Consumer, batch: Batch| {
                if let Some(bad) = (0..batch.len()).filter_map(|index| batch.get(index)).find(|it| it.offset() == 7) {
                    consumer.nack(&bad).unwrap();
                    sleep(pause).await;
                }
            };
            let (cause, detail) = poll_for(scene, &[], 50 * SECOND, nack_bad_record).await.unwrap();
            assert_eq!(cause, "stuck", "{detail}");
            assert!(detail.contains("offset 7 of t-0 to nack ") && !detail.contains("run"), "{detail}");

            assert_eq!(poll_for(scene, &[], 50 * SECOND, async |_, _| ()).await, None);
            assert_eq!(committed(scene), RECORDS);
        });
    }
}

#[test]
fn batches_that_exceed_the_poll_interval_get_a_size_that_fits() {
    // The second loop returns between two samples.
    for per_record in [ms(100), Duration::from_micros(60_400)] {
        play(Options::default(), async |scene| {
            fill(scene);
            let interval = ("max_poll_interval_ms", Value::from(30_000_u64));
            let process = async |_: &Consumer, batch: Batch| sleep(per_record * batch.len() as u32).await;
            let (cause, detail) = poll_for(scene, std::slice::from_ref(&interval), 75 * SECOND, process).await.unwrap();
            assert_eq!(cause, "application", "{detail}");
            assert!(committed(scene) < 500);
            assert!(detail.contains("a batch of 500 records, which exceeds max_poll_interval_ms=30000"), "{detail}");

            let (_, rest) = detail.split_once("Lower max_poll_records to about ").unwrap();
            let size: u64 = rest.split(',').next().unwrap().parse().unwrap();
            let settings = [interval, ("max_poll_records", size.into())];
            assert_eq!(poll_for(scene, &settings, 300 * SECOND, process).await, None);
            assert_eq!(committed(scene), RECORDS);
        });
    }
}

#[test]
fn a_loop_that_has_once_exceeded_the_poll_interval_recovers() {
    play(Options::default(), async |scene| {
        fill(scene);
        let has_hung = std::cell::Cell::new(false);
        let hang_once = async |consumer: &Consumer, _| {
            if !has_hung.replace(true) {
                sleep(60 * SECOND).await;
                let detail = consumer.statistics().bottleneck_detail.unwrap();
                assert!(detail.contains("so the consumer has left its group"), "{detail}");
            }
        };
        let settings = [("max_poll_interval_ms", 30_000_u64.into())];
        assert_eq!(poll_for(scene, &settings, 90 * SECOND, hang_once).await, None);
    });
}

#[test]
fn a_loop_that_commits_each_record_is_told_the_time_of_its_commits() {
    play(Options::default(), async |scene| {
        fill(scene);
        scene.add_round_trip(ms(50));
        let settings = [("commit_mode", "manual".into())];
        let commit_each = async |consumer: &Consumer, batch: Batch| {
            for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
                sleep(ms(5)).await;
                consumer.commit(&record, None).await.unwrap();
            }
        };
        let (cause, detail) = poll_for(scene, &settings, 40 * SECOND, commit_each).await.unwrap();
        assert_eq!(cause, "application");
        assert!(detail.starts_with("The poll loop spends 9") && detail.contains("waiting for commits"), "{detail}");
        assert!(committed(scene) < RECORDS / 2);

        let commit_batches = async |consumer: &Consumer, batch: Batch| {
            sleep(ms(5) * batch.len() as u32).await;
            consumer.commit(&batch, None).await.unwrap();
        };
        assert_eq!(poll_for(scene, &settings, 40 * SECOND, commit_batches).await, None);
        assert_eq!(committed(scene), RECORDS);
    });
}

fn warning_count(consumer: &Consumer) -> f64 {
    super::reports::gauge(consumer, "warnings", None)
}

async fn poll_nothing(consumer: &Consumer, seconds: u32) {
    assert!(consumer.poll(Some(seconds * SECOND)).await.unwrap().is_empty());
}

#[test]
fn a_transaction_that_stays_open_for_half_a_minute_is_a_warning() {
    for mode in ["auto", "streaming"] {
        let cluster = Options { transaction_timeout: 600 * SECOND, ..Options::default() };
        play(cluster, async |scene| {
            let log = Warnings::capture();
            scene.cluster.create_topic("t", 1).unwrap();
            let consumer = scene.consumer(&[("mode", mode.into())]);
            poll_nothing(&consumer, 5).await;
            let mut writer =
                TransactionalWriter::new(scene.cluster.brokers(), "x").unwrap().with_network(scene.network());
            writer.begin().await.unwrap();
            writer.publish("t", "", "undecided", Some(0)).await.unwrap();
            scene.cluster.fill("t", 899, 10).unwrap();

            poll_nothing(&consumer, 29).await;
            assert_eq!(warning_count(&consumer), 0.0);
            poll_nothing(&consumer, 22).await;
            assert_eq!((warning_count(&consumer), consumer.health().ready), (1.0, true));
            poll_nothing(&consumer, 60).await;
            log.assert_one(&["at offset 0 of t-0", "holds back up to 900 records"]);

            writer.commit().await.unwrap();
            assert!(!consumer.poll(Some(20 * SECOND)).await.unwrap().is_empty());
            assert_eq!(warning_count(&consumer), 0.0);
        });
    }
}

#[test]
fn a_log_that_ends_with_many_aborted_records_is_no_warning_and_is_asked_about_once() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let consumer = scene.consumer(&[]);
        poll_nothing(&consumer, 5).await;
        let browses = || scene.cluster.requests().iter().filter(|request| request.command == "BROWSE_MESSAGES").count();
        let before = browses();
        scene.cluster.append_aborted("t", 0, [("k", "aborted"); 900]).unwrap();
        for _ in 0..20 {
            poll_nothing(&consumer, 10).await;
            assert_eq!(warning_count(&consumer), 0.0);
        }
        assert_eq!(browses() - before, 1);
    });
}
