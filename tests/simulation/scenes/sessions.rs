//! A member whose coordinator moves, or is out of reach until the session may have expired.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Commit, Consumer, Handler, Ordering, Record, RunOptions, State, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
/// The default of `expected_session_timeout_ms`, and of the brokers.
const SESSION: Duration = Duration::from_secs(10);
const WORK: Duration = Duration::from_millis(200);
const COORDINATOR: u16 = 2;
const RECORDS: usize = 600;

#[derive(Debug, Clone, Copy)]
enum Way {
    Poll,
    Batches,
    TimedBatches,
    Records,
    Handler(Ordering),
    BatchHandler,
}

/// The group protocols, each with every way to consume and every commit mode.
fn combinations() -> impl Iterator<Item = (&'static str, Way, &'static str)> {
    let loops = [Way::Poll, Way::Batches, Way::TimedBatches, Way::Records];
    let handlers = [Way::Handler(Ordering::Partition), Way::Handler(Ordering::Key), Way::BatchHandler];
    let ways = loops.into_iter().flat_map(|way| ["default", "auto", "manual", "ack"].map(|mode| (way, mode)));
    let ways = ways.chain(handlers.map(|way| (way, "default")));
    ways.flat_map(|(way, mode)| ["cooperative", "classic", "multi_topic"].map(|protocol| (protocol, way, mode)))
}

/// The records that a member has received, each with the time at which it did.
#[derive(Clone, Default)]
struct Started(Arc<Mutex<Vec<(Record, Instant)>>>);

impl Started {
    async fn work(&self, records: impl IntoIterator<Item = Record>) {
        self.0.lock().unwrap().extend(records.into_iter().map(|record| (record, Instant::now())));
        sleep(WORK).await;
    }

    fn times(&self, topic: &str) -> Vec<Instant> {
        let all = self.0.lock().unwrap();
        all.iter().filter(|(record, _)| record.partition().topic.as_str() == topic).map(|(_, time)| *time).collect()
    }

    fn last(&self) -> Instant {
        self.times("t").pop().unwrap()
    }

    fn distinct(&self) -> BTreeSet<(u32, u64)> {
        self.0.lock().unwrap().iter().map(|(record, _)| (record.partition().partition, record.offset())).collect()
    }
}

fn records_of(batch: &Batch) -> Vec<Record> {
    (0..batch.len()).filter_map(|index| batch.get(index)).collect()
}

/// Consumes until the consumer closes. Commits do not wait, so that only the consumer can stop the loop.
async fn consume(consumer: Consumer, way: Way, mode: &str, started: Started) {
    let process = async |records: Vec<Record>| {
        started.work(records.clone()).await;
        match mode {
            "manual" => drop(consumer.commit(Commit::Records(&records), Some(Duration::from_millis(10))).await),
            "default" | "ack" => records.iter().for_each(|record| drop(consumer.ack(record))),
            _ => {}
        }
    };
    let batching = Batching::new(2, SECOND).unwrap();
    match way {
        Way::Poll => loop {
            match consumer.poll(None).await {
                Ok(batch) => process(records_of(&batch)).await,
                Err(error) if error.is_retryable() => {}
                Err(_) => return,
            }
        },
        Way::Batches | Way::TimedBatches => {
            let mut batches =
                if matches!(way, Way::Batches) { consumer.batches() } else { consumer.batches_of(batching) };
            while let Some(batch) = batches.next().await.unwrap() {
                process(records_of(&batch)).await;
            }
        }
        Way::Records => {
            let mut records = consumer.records();
            while let Some(record) = records.next().await.unwrap() {
                process(vec![record]).await;
            }
        }
        Way::Handler(ordering) => {
            let started = started.clone();
            let handler = Handler::each_record(move |record| handle(started.clone(), vec![record]));
            consumer.run_with(RunOptions::default().ordering(ordering).concurrency(2), handler).await.unwrap();
        }
        Way::BatchHandler => {
            let started = started.clone();
            let handler = Handler::each_batch(batching, move |batch| handle(started.clone(), records_of(&batch)));
            consumer.run_with(RunOptions::default().concurrency(1), handler).await.unwrap();
        }
    }
}

async fn handle(started: Started, records: Vec<Record>) -> Result<(), &'static str> {
    started.work(records).await;
    Ok(())
}

fn member(scene: &Scene, how: (&str, Way, &'static str), more: &[(&str, Value)]) -> (Consumer, Started) {
    let (protocol, way, mode) = how;
    let commit_mode = if mode == "default" { Value::Unset } else { mode.into() };
    let settings =
        [("group_protocol", protocol.into()), ("commit_mode", commit_mode), ("max_poll_records", 2u64.into())];
    let (consumer, started) = (scene.consumer(&[&settings, more].concat()), Started::default());
    tokio::spawn(consume(consumer.clone(), way, mode, started.clone()));
    (consumer, started)
}

fn wire_v2(session_timeout: Duration) -> Options {
    Options { cooperative_groups: true, session_timeout, ..Options::default() }
}

fn fill(scene: &Scene, partitions: u32) {
    scene.cluster.create_topic("t", partitions).unwrap();
    scene.cluster.fill("t", RECORDS as u64, 100).unwrap();
    scene.cluster.move_coordinator("g", COORDINATOR.into()).unwrap();
}

#[test]
fn no_record_starts_once_the_session_may_have_expired() {
    for how in combinations() {
        play(wire_v2(SESSION), async |scene| {
            fill(scene, 2);
            let (first, started) = member(scene, how, &[]);
            sleep(2 * SECOND).await;
            // The last confirmation is slow, and the session counts from its request.
            let heartbeat = scene.cluster.hold("HEARTBEAT");
            heartbeat.reached().await;
            let sent = Instant::now();
            sleep(2 * SECOND).await;
            heartbeat.release();
            sleep(Duration::from_millis(50)).await;
            scene.cut_off(0, COORDINATOR);
            let (_second, taken_over) = member(scene, how, &[]);
            sleep(30 * SECOND).await;
            let worked = started.last() - sent;
            assert!(
                (SESSION - SECOND..=SESSION).contains(&worked),
                "{how:?}: the last record started after {worked:?}"
            );
            let health = first.health();
            assert!(health.live && health.reason.unwrap().contains("may have expired"), "{how:?}");

            scene.heal();
            sleep(200 * SECOND).await;
            assert_eq!(started.distinct().union(&taken_over.distinct()).count(), RECORDS, "{how:?}");
            assert!(first.health().ready && first.assignment().len() == 1, "{how:?}");
        });
    }
}

#[test]
fn a_confirmed_session_continues_without_repeats_or_a_poll_timeout() {
    // With the small buffer, suspended partitions lose their prefetched records to each other.
    for (how, (partitions, buffer)) in combinations().zip([(2, 1u64 << 26), (20, 1 << 16)].into_iter().cycle()) {
        play(wire_v2(100 * SESSION), async |scene| {
            fill(scene, partitions);
            let settings = [("max_poll_interval_ms", 5_000u64.into()), ("max_buffered_bytes", buffer.into())];
            let (consumer, started) = member(scene, how, &settings);
            sleep(2 * SECOND).await;
            scene.cut_off(0, COORDINATOR);
            sleep(6 * SESSION).await;
            assert!(started.last().elapsed() >= 5 * SESSION && consumer.health().live, "{how:?}");

            scene.heal();
            sleep(200 * SECOND).await;
            assert_eq!((started.times("t").len(), started.distinct().len()), (RECORDS, RECORDS), "{how:?}");
            assert_eq!((consumer.health().reason, consumer.statistics().rebalances), (None, 0), "{how:?}");
        });
    }
}

#[test]
fn a_stop_starts_no_suspended_record_and_meets_its_deadline() {
    for how in combinations() {
        play(wire_v2(SESSION), async |scene| {
            fill(scene, 2);
            let (consumer, started) = member(scene, how, &[]);
            sleep(2 * SECOND).await;
            scene.cut_off(0, COORDINATOR);
            sleep(2 * SESSION).await;
            consumer.stop(Some(4 * SECOND));
            sleep(5 * SECOND).await;
            assert_eq!(consumer.state(), State::Closed, "{how:?}");
            assert!(started.last().elapsed() >= SESSION, "{how:?}");
        });
    }
}

#[test]
fn topics_whose_coordinators_respond_keep_running() {
    play(wire_v2(SESSION), async |scene| {
        fill(scene, 2);
        scene.cluster.create_topic("u", 1).unwrap();
        scene.cluster.fill("u", RECORDS as u64, 100).unwrap();
        scene.cluster.move_coordinator("g.t", COORDINATOR.into()).unwrap();
        scene.cluster.move_coordinator("g.u", 0).unwrap();
        let how = ("cooperative", Way::Handler(Ordering::Partition), "auto");
        let (consumer, started) = member(scene, how, &[("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(["t", "u"]).unwrap();
        sleep(2 * SECOND).await;
        scene.cut_off(0, COORDINATOR);
        sleep(3 * SESSION).await;
        assert!(started.last().elapsed() >= 2 * SESSION);
        assert!(started.times("u").pop().unwrap().elapsed() < SECOND);
    });
}

#[test]
fn a_wire_v1_member_outlasts_its_dead_coordinator() {
    play(crate::wire_v1(), async |scene| {
        fill(scene, 2);
        let (_consumer, started) = member(scene, ("classic", Way::Records, "auto"), &[]);
        sleep(2 * SECOND).await;
        scene.cluster.kill_broker(COORDINATOR.into()).await.unwrap();
        sleep(6 * SESSION).await;
        assert!(started.last().elapsed() < SECOND);
    });
}

#[test]
fn a_stop_right_after_a_coordinator_move_commits_every_record() {
    for how in combinations().filter(|(_, _, mode)| *mode != "manual") {
        play(wire_v2(SESSION), async |scene| {
            fill(scene, 2);
            let (consumer, started) = member(scene, how, &[]);
            sleep(200 * SECOND).await;
            scene.cluster.produce("t", 0, [("a", "1"), ("b", "2")]).unwrap();
            while started.times("t").len() < RECORDS + 2 {
                sleep(WORK).await;
            }
            scene.cluster.move_coordinator("g", 0).unwrap();
            consumer.stop(None);
            sleep(SESSION).await;
            assert_eq!(scene.cluster.committed("g", "t"), scene.cluster.end_offsets("t"), "{how:?}");
        });
    }
}
