//! How the handlers' windows share their half of `max_buffered_bytes`.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, Handler, Ordering, Record, RunOptions, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const LARGE: usize = 100_000;

/// Appends records with distinct keys.
fn produce(scene: &Scene, partition: u32, records: u64, size: usize) {
    scene.cluster.produce("t", partition, (0..records).map(|i| (i.to_string(), vec![0_u8; size]))).unwrap();
}

/// Runs a handler that takes a second, and never returns for the first record of the partitions below `stuck`. Returns the
/// number of calls that have started in each partition.
fn spawn(consumer: &Consumer, stuck: u32) -> Arc<Mutex<BTreeMap<u32, usize>>> {
    let (consumer, calls) = (consumer.clone(), Arc::new(Mutex::new(BTreeMap::new())));
    let counts = calls.clone();
    let handler = Handler::each_record(move |record: Record| {
        let partition = record.partition().partition;
        *counts.lock().unwrap().entry(partition).or_default() += 1;
        async move {
            if partition < stuck && record.offset() == 0 {
                pending::<()>().await;
            }
            sleep(SECOND).await;
            Ok::<_, &str>(())
        }
    });
    let options = RunOptions::default().ordering(Ordering::Key).concurrency(64);
    tokio::spawn(async move { consumer.run_with(options, handler).await });
    calls
}

#[test]
fn a_partition_with_large_records_fills_every_slot_while_the_others_are_idle() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 64).unwrap();
        produce(scene, 0, 600, LARGE);
        let consumer = scene.consumer(&[]);
        spawn(&consumer, 0);
        sleep(SECOND / 2).await;
        for _ in 0..4 {
            sleep(SECOND).await;
            assert_eq!(consumer.statistics().handlers_in_flight, 64);
        }
    });
}

#[test]
fn stuck_partitions_keep_within_half_of_the_buffer_and_leave_a_window_to_the_others() {
    const BUFFER: usize = 16 << 20;
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 16).unwrap();
        let consumer = scene.consumer(&[("max_buffered_bytes", (BUFFER as u64).into())]);
        let calls = spawn(&consumer, 15);
        // One after another, so that each borrows as much as it can.
        for partition in 0..15 {
            produce(scene, partition, 30, LARGE);
            sleep(3 * SECOND).await;
        }
        let held = calls.lock().unwrap().clone();
        assert!(held[&0] > 2 * BUFFER / 2 / 16 / LARGE, "the first partition has borrowed nothing: {held:?}");

        produce(scene, 15, 30, LARGE);
        let mut most = 0;
        for _ in 0..200 {
            sleep(SECOND / 10).await;
            most = most.max(consumer.statistics().handlers_in_flight as usize - 15);
        }
        assert!((held.values().sum::<usize>() + most) * LARGE <= BUFFER / 2, "{most} and {held:?}");
        assert!(most > 1 && scene.cluster.committed("g", "t")[&15] == 30, "{most}");
    });
}

#[test]
fn partition_ordering_fills_the_batches_that_key_ordering_cuts_and_the_log_says_so() {
    for ordering in [Ordering::Key, Ordering::Partition] {
        let log = Warnings::capture();
        play(Options::default(), async |scene| {
            scene.cluster.create_topic("t", 8).unwrap();
            (0..8).for_each(|partition| produce(scene, partition, 2_400, 1_000));
            // A batch needs more than half of a partition's equal share. Small frames leave the rest of it free.
            let settings = [("max_buffered_bytes", (16u64 << 20).into()), ("fetch_batch_size", 100u64.into())];
            let consumer = scene.consumer(&settings);
            let sizes = Arc::new(Mutex::new(Vec::new()));
            let seen = sizes.clone();
            let handler = Handler::each_batch(Batching::new(600, 60 * SECOND).unwrap(), move |batch: Batch| {
                seen.lock().unwrap().push(batch.len());
                async {
                    sleep(SECOND / 10).await;
                    Ok::<_, &str>(())
                }
            });
            tokio::spawn(async move { consumer.run_with(RunOptions::default().ordering(ordering), handler).await });
            sleep(10 * SECOND).await;
            let (sizes, hints) = (sizes.lock().unwrap().clone(), log.containing("has fewer than"));
            if ordering == Ordering::Partition {
                assert_eq!((sizes, hints), (vec![600; 32], vec![]));
            } else {
                assert!(!sizes.is_empty() && !sizes.contains(&600), "{sizes:?}");
                assert!(hints.len() == 1 && hints[0].contains("partition ordering"), "{hints:?}");
            }
        });
    }
}

/// Runs batches of 3,000 records of 1 KB on six partitions. Returns their sizes, and the value that a warning gives.
fn batch_sizes(settings: &[(&str, Value)], options: RunOptions, name: &str) -> (Vec<usize>, Option<u64>) {
    let log = Warnings::capture();
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 6).unwrap();
        (0..6).for_each(|partition| produce(scene, partition, 9_000, 1_000));
        let sizes = Arc::new(Mutex::new(Vec::new()));
        let seen = sizes.clone();
        let handler = Handler::each_batch(Batching::new(3_000, 20 * SECOND).unwrap(), move |batch: Batch| {
            seen.lock().unwrap().push(batch.len());
            async {
                sleep(SECOND).await;
                Ok::<_, &str>(())
            }
        });
        let consumer = scene.consumer(&[settings, &[("stop_at_end", true.into())]].concat());
        consumer.run_with(options, handler).await.unwrap();

        let warnings = log.containing("");
        assert!(warnings.len() <= 1, "{warnings:?}");
        let value = warnings.first().map(|warning| {
            let (_, advice) = warning.split_once(&format!("set {name}=")).expect(warning);
            advice.split(' ').next().unwrap().parse().unwrap()
        });
        (sizes.lock().unwrap().clone(), value)
    })
}

#[test]
fn one_warning_gives_the_value_that_fills_the_batches() {
    let bytes = "max_buffered_bytes";
    let (sizes, value) = batch_sizes(&[(bytes, (7u64 << 20).into())], RunOptions::default(), bytes);
    assert!(!sizes.contains(&3_000), "{sizes:?}");
    assert!((50 << 20..64 << 20).contains(&value.unwrap()), "{value:?}");
    let advised = batch_sizes(&[(bytes, value.unwrap().into())], RunOptions::default(), bytes);
    assert_eq!(advised, (vec![3_000; 18], None));

    let (_, value) = batch_sizes(&[], RunOptions::default().max_pending(1_000), "max_pending");
    let advised = batch_sizes(&[], RunOptions::default().max_pending(value.unwrap() as usize), "max_pending");
    assert_eq!(advised, (vec![3_000; 18], None));
}
