//! Healthy partitions keep working while others are down, whatever small failures they have themselves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::*;

const PARTITIONS: u32 = 4;

/// A service with 8 slots, whose calls for `t` fail as unavailable until `is_repaired` is set.
#[derive(Default)]
struct TwoTopics {
    is_repaired: bool,
    /// How the next calls for these partitions of `u` fail.
    failures: BTreeMap<u32, Vec<Failure>>,
    /// The successful calls for each partition of `u`.
    handled: BTreeMap<u32, u64>,
}

type Shared = Arc<Mutex<TwoTopics>>;

/// Starts the service, and waits until the outage has lasted for a while. The calls for `u` take 20 ms, and every hundredth
/// takes 200 ms.
async fn start_in_outage(scene: &Scene, failure_time: Duration) -> (Consumer, Shared) {
    scene.cluster.create_topic("u", PARTITIONS).unwrap();
    for partition in 0..PARTITIONS {
        // Each key comes twice in a row, so that later records overtake the second.
        scene.cluster.produce("u", partition, (0..10_000).map(|i| ((i / 2 % 50).to_string(), "v"))).unwrap();
    }
    let settings = [("group_protocol", "cooperative".into()), ("group_template", "{group}.{topic}".into())];
    let (consumer, state) = (scene.consumer(&settings), Shared::default());
    consumer.subscribe(["t", "u"]).unwrap();
    let (own, shared) = (consumer.clone(), state.clone());
    let handler = Handler::each_record(move |record: Record| {
        let state = shared.clone();
        async move {
            if record.partition().topic.as_str() == "t" {
                sleep(failure_time).await;
                return if state.lock().unwrap().is_repaired { Ok(()) } else { Err(Failure::unavailable("down")) };
            }
            sleep(if record.offset().is_multiple_of(100) { SECOND / 5 } else { SECOND / 50 }).await;
            let (mut state, partition) = (state.lock().unwrap(), record.partition().partition);
            if let Some(failure) = state.failures.get_mut(&partition).and_then(Vec::pop) {
                return Err(failure);
            }
            *state.handled.entry(partition).or_default() += 1;
            Ok(())
        }
    });
    tokio::spawn(async move { own.run_with(options().concurrency(8), handler).await });
    sleep(40 * SECOND).await;
    assert!(consumer.statistics().handler_backoff_seconds > Some(30.0));
    // Slow failures take much longer to reach a backoff.
    assert!(!failure_time.is_zero() || consumer.health().reason.unwrap().contains("backing off"));
    (consumer, state)
}

/// Checks that each partition of `u` gets at least one slot during the next two seconds.
async fn assert_all_work(state: &Shared) {
    state.lock().unwrap().handled.clear();
    sleep(2 * SECOND).await;
    let handled = state.lock().unwrap().handled.clone();
    assert!((0..PARTITIONS).all(|partition| handled.get(&partition) >= Some(&70)), "{handled:?}");
}

#[test]
fn every_healthy_partition_keeps_a_slot_and_returns_soon_after_a_reset() {
    for failure_time in [Duration::ZERO, 2 * SECOND] {
        with_records(PARTITIONS, 500, async |scene| {
            let (_consumer, state) = start_in_outage(scene, failure_time).await;
            assert_all_work(&state).await;
            state.lock().unwrap().failures.insert(1, vec![Failure::unavailable("reset")]);
            sleep(3 * SECOND).await;
            assert_all_work(&state).await;
        });
    }
}

#[test]
fn the_bad_records_of_an_exempt_partition_do_not_delay_the_recovery_of_others() {
    with_records(PARTITIONS, 100, async |scene| {
        let (_consumer, state) = start_in_outage(scene, Duration::ZERO).await;
        state.lock().unwrap().failures.insert(1, vec![Failure::permanent("bad"); 10_000]);
        sleep(SECOND).await;
        state.lock().unwrap().is_repaired = true;
        sleep(20 * SECOND).await;
        assert_eq!(scene.cluster.committed("g.t", "t").values().sum::<u64>(), 400);
        assert!(scene.cluster.end_offsets("dead")[&0] > 500);
    });
}

#[test]
fn a_stop_during_a_backoff_repeats_no_record_of_an_exempt_partition() {
    with_records(PARTITIONS, 500, async |scene| {
        let (consumer, state) = start_in_outage(scene, Duration::ZERO).await;
        consumer.stop(None);
        sleep(10 * SECOND).await;
        let finished = state.lock().unwrap().handled.values().sum::<u64>();
        assert!(finished > 10_000, "{finished}");
        assert_eq!(scene.cluster.committed("g.u", "u").values().sum::<u64>(), finished);
    });
}

/// A service that reads four healthy partitions, and further ones of the same topic that are down.
#[derive(Clone, Copy)]
struct LostShard {
    partitions_down: u32,
    /// The mean time of a call that fails during the first 20 s. Later calls are refused at once.
    failure_time: Duration,
    concurrency: usize,
    /// One in this many calls of the healthy partitions is reset.
    reset_interval: u64,
}

impl LostShard {
    /// The longest time between two successful calls of a healthy partition, once the run has settled. They take 200 ms.
    async fn longest_gap(self, scene: &Scene) -> Duration {
        let consumer = scene.consumer(&[]);
        let (successes, calls) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicU64::new(1)));
        let (own, log, began) = (consumer.clone(), successes.clone(), Instant::now());
        let handler = Handler::each_record(move |record: Record| {
            let (log, calls, partition) = (log.clone(), calls.clone(), record.partition().partition);
            async move {
                if partition >= PARTITIONS {
                    if began.elapsed() < 20 * SECOND {
                        sleep(self.failure_time * (50 + record.offset() * 37 % 100) as u32 / 100).await;
                    }
                    return Err(Failure::unavailable("down"));
                }
                sleep(SECOND / 5).await;
                if calls.fetch_add(1, Relaxed).is_multiple_of(self.reset_interval) {
                    return Err(Failure::unavailable("reset"));
                }
                log.lock().unwrap().push((partition, Instant::now()));
                Ok(())
            }
        });
        tokio::spawn(async move { own.run_with(options().concurrency(self.concurrency), handler).await });
        sleep(15 * SECOND).await;
        successes.lock().unwrap().clear();
        let mut latest = [Instant::now(); PARTITIONS as usize];
        sleep(45 * SECOND).await;
        assert!(consumer.health().reason.unwrap().contains("backing off"));

        let ends = (0..PARTITIONS).map(|partition| (partition, Instant::now()));
        let successes = successes.lock().unwrap().clone().into_iter().chain(ends);
        successes.map(|(index, time)| time - std::mem::replace(&mut latest[index as usize], time)).max().unwrap()
    }

    fn assert_no_gap(self, records: u64) {
        with_records(PARTITIONS + self.partitions_down, records, async |scene| {
            let gap = self.longest_gap(scene).await;
            assert!(gap < 3 * SECOND / 2, "{gap:?}");
        });
    }
}

#[test]
fn the_start_of_a_backoff_does_not_stop_healthy_partitions_while_slow_calls_fail() {
    LostShard { partitions_down: 4, failure_time: 10 * SECOND, concurrency: 64, reset_interval: u64::MAX }
        .assert_no_gap(6_000);
}

#[test]
fn the_retry_of_a_reset_does_not_queue_behind_the_partitions_that_are_down() {
    LostShard { partitions_down: 60, failure_time: Duration::ZERO, concurrency: 8, reset_interval: 500 }
        .assert_no_gap(1_000);
}

#[test]
fn the_first_record_of_an_idle_partition_does_not_queue_behind_the_partitions_that_are_down() {
    with_records(61, 0, async |scene| {
        for partition in 1..61 {
            scene.cluster.produce("t", partition, [("key", "down")]).unwrap();
        }
        let (consumer, (handled, mut receiver)) = (scene.consumer(&[]), tokio::sync::mpsc::unbounded_channel());
        let own = consumer.clone();
        let handler = Handler::each_record(move |record: Record| {
            let is_up = record.partition().partition == 0 && handled.send(()).is_ok();
            async move { if is_up { Ok(()) } else { Err(Failure::unavailable("down")) } }
        });
        tokio::spawn(async move { own.run_with(options().concurrency(8), handler).await });
        sleep(20 * SECOND).await;
        assert!(consumer.health().reason.unwrap().contains("backing off"));
        scene.cluster.produce("t", 0, [("key", "up")]).unwrap();
        tokio::time::timeout(SECOND, receiver.recv()).await.unwrap().unwrap();
    });
}

#[test]
fn the_first_calls_of_many_partitions_keep_the_pace_of_a_total_outage() {
    with_records(1_000, 1, async |scene| {
        let service = Service::start(scene.consumer(&[]), options(), |_| Some(Failure::unavailable("down")));
        sleep(5 * SECOND).await;
        assert!(service.take_calls().len() >= 256);
        sleep(10 * SECOND).await;
        let calls = service.take_calls().len();
        assert!((80..=110).contains(&calls), "{calls}");
    });
}
