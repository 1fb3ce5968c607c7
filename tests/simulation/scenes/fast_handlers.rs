//! The guarantees of very fast handlers, which may take records without the lock, and of very large batches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::Action;
use cursus_consumer::net::{Randomness as _, SplitMix};
use cursus_consumer::{Batch, Batching, Cause, Commit, Handler, HandlerError, Ordering, Record, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::handlers::next_worker;

const SECOND: Duration = Duration::from_secs(1);

/// How long a slow call can hold the lease that it got after quick ones.
const LEASE_TIME: Duration = Duration::from_millis(1);

#[test]
fn a_call_after_many_fast_ones_times_out_on_time() {
    for timeout in [SECOND / 10, 30 * SECOND] {
        for stuck in [1, 2, 7, 200, 256, 257, 700] {
            play(Options::default(), async |scene| {
                scene.cluster.create_topic("t", 1).unwrap();
                scene.cluster.fill("t", 1_000, 10).unwrap();
                let (consumer, calls) = (scene.consumer(&[]), Arc::new(Mutex::new(Vec::new())));
                let handler = Handler::each_record({
                    let calls = calls.clone();
                    move |record: Record| {
                        calls.lock().unwrap().push((record.offset(), Instant::now()));
                        async move {
                            if record.offset() == stuck {
                                std::future::pending::<()>().await;
                            }
                            Ok::<_, &str>(())
                        }
                    }
                });
                let result = consumer.run_with(RunOptions::default().handler_timeout(timeout), handler).await;
                let Err(HandlerError::Failed { records, cause: Cause::TimedOut(_), .. }) = result else {
                    panic!("{result:?}");
                };
                let calls = calls.lock().unwrap().clone();
                assert!(calls.iter().map(|(offset, _)| *offset).eq(0..=stuck));
                let took = calls[stuck as usize].1.elapsed();
                assert!((timeout..=timeout + LEASE_TIME).contains(&took), "offset {stuck}: {took:?}");
                assert_eq!(records.get(0).unwrap().offset(), stuck);
                assert_eq!(consumer.statistics().handler_seconds.count(), stuck + 1);
                consumer.close(None).await;
                assert_eq!(scene.cluster.committed("g", "t")[&0], stuck);
            });
        }
    }
}

#[test]
fn slow_calls_after_fast_ones_each_get_the_whole_timeout() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 60).unwrap();
        scene.cluster.fill("t", 60 * 200, 10).unwrap();
        let consumer = scene.consumer(&[]);
        let handler = Handler::each_record(|record: Record| async move {
            if record.offset() % 50 > 45 {
                sleep(SECOND - SECOND / 100).await;
            }
            Ok::<_, &str>(())
        });
        let run = consumer.run_with(RunOptions::default().concurrency(16).handler_timeout(SECOND), handler);
        let stop = async {
            sleep(120 * SECOND).await;
            consumer.stop(None);
        };
        tokio::join!(run, stop).0.unwrap();
        assert_eq!(scene.cluster.committed("g", "t").into_values().collect::<Vec<_>>(), [200; 60]);
    });
}

#[test]
fn a_batch_of_100_000_records_is_whole_and_committed_despite_a_gap_after_each() {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        play(Options::default(), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            for _ in 0..100_000 {
                scene.cluster.produce("t", 0, [("k", "v")]).unwrap();
                scene.cluster.append_marker("t", 0).unwrap();
            }
            let consumer = scene.consumer(&[("max_buffered_bytes", (256u64 << 20).into())]);
            let handler = Handler::each_batch(Batching::new(100_000, 600 * SECOND).unwrap(), {
                let consumer = consumer.clone();
                move |batch: Batch| {
                    consumer.stop(None);
                    async move { if batch.len() == 100_000 { Ok(()) } else { Err(format!("{} records", batch.len())) } }
                }
            });
            consumer.run_with(RunOptions::default().ordering(ordering), handler).await.unwrap();
            // The commit passes the last marker if the consumer has found it before the stop.
            assert!(scene.cluster.committed("g", "t")[&0] >= 199_999, "{ordering:?}");
        });
    }
}

/// Fills a topic in which a record's key is its offset modulo 7.
fn fill_with_keys(scene: &Scene, partitions: u32, records: u64) {
    scene.cluster.create_topic("t", partitions).unwrap();
    for partition in 0..partitions {
        scene.cluster.produce("t", partition, (0..records).map(|offset| ((offset % 7).to_string(), "v"))).unwrap();
    }
}

#[test]
fn quick_calls_take_records_from_leases_with_any_ordering() {
    let default = RunOptions::default().max_pending(4_000);
    for (options, largest) in [
        (default.clone(), 249),
        (default.clone().handler_timeout(SECOND), 128),
        (default.clone().ordering(Ordering::Key), 128),
        (default.ordering(Ordering::None), 128),
    ] {
        play(Options::default(), async |scene| {
            fill_with_keys(scene, 1, 1_000);
            let consumer = scene.consumer(&[]);
            let run = consumer.driver().run(&options, None, false).unwrap();
            let (mut worker, mut sizes) = (next_worker(&consumer, &run).await, Vec::new());
            sleep(SECOND).await;
            let mut action = worker.begin();
            while action == Action::Handle {
                assert_eq!(worker.record().offset(), sizes.len() as u64);
                sizes.push(worker.leased().map_or(0, |(lease, _)| lease.part().len()));
                action = worker.finish(true);
            }
            assert_eq!((sizes.len(), sizes.into_iter().max()), (1_000, Some(largest)), "{options:?}");
        });
    }
}

#[test]
fn partitions_take_turns_even_if_the_worker_yields_after_each_call() {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        play(Options::default(), async |scene| {
            fill_with_keys(scene, 4, 1_000);
            let consumer = scene.consumer(&[]);
            let run = consumer.driver().run(&RunOptions::default().ordering(ordering), None, false).unwrap();
            let (mut worker, mut calls) = (next_worker(&consumer, &run).await, [0; 4]);
            sleep(SECOND).await;
            for _ in 0..400 {
                assert_eq!(worker.begin(), Action::Handle);
                calls[worker.record().partition().partition as usize] += 1;
                worker.finish(true);
                worker.suspend();
            }
            assert!(calls.iter().all(|count| (99..=101).contains(count)), "{ordering:?}: {calls:?}");
        });
    }
}

#[test]
fn among_many_partitions_only_quick_calls_share_a_turn() {
    for (time, longest) in [(Duration::ZERO, 64..=129), (SECOND / 1_000, 1..=1)] {
        play(Options::default(), async |scene| {
            fill_with_keys(scene, 100, 500);
            let consumer = scene.consumer(&[]);
            let run = consumer.driver().run(&RunOptions::default().ordering(Ordering::Key), None, false).unwrap();
            let (mut worker, mut partitions) = (next_worker(&consumer, &run).await, Vec::new());
            sleep(5 * SECOND).await;
            worker.begin();
            for _ in 0..200 * longest.end() {
                if !time.is_zero() {
                    sleep(time).await;
                }
                assert_eq!(worker.finish(true), Action::Handle);
                partitions.push(worker.record().partition().partition);
            }
            let later = &partitions[50 * longest.end()..];
            let turn = later.chunk_by(u32::eq).map(<[u32]>::len).max().unwrap();
            assert!(longest.contains(&turn), "{turn} calls in a row");
            assert!((0..100).all(|partition| later.contains(&partition)), "{later:?}");
        });
    }
}

#[test]
fn a_call_that_blocks_after_many_fast_ones_delays_other_keys_only_until_its_lease_ends() {
    for (ordering, partitions) in [(Ordering::Key, 1), (Ordering::Key, 60), (Ordering::None, 1), (Ordering::None, 60)] {
        play(Options::default(), async |scene| {
            fill_with_keys(scene, partitions, 1_000);
            let consumer = scene.consumer(&[]);
            let options = RunOptions::default().ordering(ordering).concurrency(8);
            let run = consumer.driver().run(&options, None, false).unwrap();
            let mut worker = next_worker(&consumer, &run).await;
            sleep(SECOND).await;
            worker.begin();
            while worker.record().offset() < 600 {
                assert_eq!(worker.finish(true), Action::Handle);
            }

            sleep(2 * LEASE_TIME).await;
            let (blocked, begun) = (worker.record(), Instant::now());
            let mut other = next_worker(&consumer, &run).await;
            assert_eq!(begun.elapsed(), Duration::ZERO);
            let mut overtaking = Vec::new();
            let mut action = other.begin();
            while action == Action::Handle {
                overtaking.extend(Some(other.record()).filter(|record| record.partition() == blocked.partition()));
                action = other.finish(true);
            }
            let may_overtake = |offset: &u64| ordering == Ordering::None || offset % 7 != blocked.offset() % 7;
            assert!(overtaking.iter().map(Record::offset).eq((blocked.offset() + 1..1_000).filter(may_overtake)));
            consumer.commit(Commit::All, None).await.unwrap();
            assert_eq!(scene.cluster.committed("g", "t")[&blocked.partition().partition], blocked.offset());
        });
    }
}

#[test]
fn mostly_short_calls_keep_their_order_through_failures_timeouts_and_a_rebalance() {
    for (seed, partitions) in (0..24).zip([1, 3, 30].into_iter().cycle()) {
        let config = Options { cooperative_groups: true, ..Options::default() };
        play(config, async |scene| {
            let (records, ordering) = (30_000 / u64::from(partitions), [Ordering::Key, Ordering::None][seed % 2]);
            fill_with_keys(scene, partitions, records);
            let finished = Arc::new(Mutex::new(BTreeMap::<_, Vec<u64>>::new()));
            let random = Arc::new(SplitMix::seeded(seed as u64));
            let member = async |delay: Duration| {
                sleep(delay).await;
                let settings = [("group_protocol", "cooperative".into()), ("heartbeat_interval_ms", 100u64.into())];
                let (consumer, finished, random) = (scene.consumer(&settings), finished.clone(), random.clone());
                let handler = Handler::each_record(move |record: Record| {
                    let (finished, event) = (finished.clone(), random.below(1_500));
                    async move {
                        match event {
                            0 => return Err("failed"),
                            1 if seed % 4 < 2 => sleep(SECOND).await,
                            2..=4 => sleep(Duration::from_millis(event * event * event * 3)).await,
                            _ => {}
                        }
                        let lane = (record.partition().partition, record.key().to_vec());
                        finished.lock().unwrap().entry(lane).or_default().push(record.offset());
                        Ok(())
                    }
                });
                let options = RunOptions::default().ordering(ordering).concurrency(4).max_pending(500).max_retries(9);
                let run = consumer.run_with(options.handler_timeout(SECOND / 4), handler);
                let stop = async {
                    sleep(60 * SECOND).await;
                    consumer.stop(None);
                };
                tokio::join!(run, stop).0.unwrap();
            };
            tokio::join!(member(Duration::ZERO), member(SECOND));

            let finished = finished.lock().unwrap();
            assert_eq!(finished.len(), 7 * partitions as usize);
            for ((_, key), offsets) in finished.iter() {
                // A revocation leaves a timed-out call and the records after it to the next owner, so those repeat.
                let mut seen = BTreeSet::new();
                let mut first_calls: Vec<_> = offsets.iter().copied().filter(|offset| seen.insert(*offset)).collect();
                if ordering == Ordering::None {
                    first_calls.sort_unstable();
                }
                assert!(first_calls.into_iter().eq((u64::from(key[0] - b'0')..records).step_by(7)), "seed {seed}");
            }
            let calls: usize = finished.values().map(Vec::len).sum();
            assert!(calls <= 30_000 + 500 * partitions as usize / 2, "seed {seed}: {calls} calls succeeded");
            assert!(scene.cluster.committed("g", "t").values().all(|offset| *offset == records), "seed {seed}");
        });
    }
}
