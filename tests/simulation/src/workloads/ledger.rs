//! Writes a workload's records, and keeps account of their sizes, calls and delays.

use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use cursus_consumer::Record;
use cursus_embedded::Cluster;
use tokio::time::{Duration, Instant, sleep};

use super::Sizes;
use crate::Scene;

const MAX_VALUE_BYTES: usize = 8 << 20;

/// Why a record is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It lets the consumer settle before the measurement.
    WarmUp,
    /// The measurement ends when all such records are processed.
    Backlog,
    /// Its delay is measured.
    Live,
    /// Both of these.
    LiveBacklog,
}

struct Entry {
    /// The encoded size of the partition's records up to and including this one.
    end_bytes: u64,
    purpose: Purpose,
    written: Instant,
    calls: u8,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Totals {
    /// The encoded size of the records written, except for the warm-up.
    pub(super) bytes: u64,
    /// How often records were appended to a partition.
    pub(super) appends: u64,
    /// The backlog's records that were processed, and when the last one was.
    pub(super) processed: u64,
    pub(super) processed_at: Option<Instant>,
    pub(super) repeats: u64,
    pub(super) nacks: u64,
    pub(super) live_records: u32,
    pub(super) total_delay: Duration,
    pub(super) longest_delay: Duration,
}

struct State {
    partitions: Vec<Vec<Entry>>,
    totals: Totals,
}

#[derive(Clone)]
pub(super) struct Ledger {
    state: Arc<Mutex<State>>,
    filler: Bytes,
    /// The bytes that a response adds to each record's value.
    pub(super) overhead: u64,
}

impl Ledger {
    pub(super) async fn new(scene: &Scene, partitions: u32) -> Self {
        let filler = Bytes::from(vec![b'.'; MAX_VALUE_BYTES]);
        let overhead = measure_overhead(scene, filler.slice(..100)).await;
        scene.cluster.create_topic("t", partitions).expect("a new topic");
        let state = State { partitions: (0..partitions).map(|_| Vec::new()).collect(), totals: Totals::default() };
        Self { state: Arc::new(Mutex::new(state)), filler, overhead }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    pub(super) fn totals(&self) -> Totals {
        self.state().totals
    }

    pub(super) fn append(&self, cluster: &Cluster, partition: u32, count: u64, sizes: Sizes, purpose: Purpose) {
        let State { partitions, totals } = &mut *self.state();
        let entries = &mut partitions[partition as usize];
        let first = entries.len() as u64;
        let records = (first..first + count).map(|offset| {
            let size = sizes.at(partition, offset);
            let bytes = size as u64 + self.overhead;
            let end_bytes = entries.last().map_or(0, |last| last.end_bytes) + bytes;
            entries.push(Entry { end_bytes, purpose, written: Instant::now(), calls: 0 });
            totals.bytes += if purpose == Purpose::WarmUp { 0 } else { bytes };
            (key(offset), self.filler.slice(..size))
        });
        cluster.produce("t", partition, records).expect("the topic exists");
        totals.appends += 1;
    }

    /// The size of the records that a fetch would find now.
    pub(super) fn bytes_from(&self, partition: usize, offset: usize, records: usize) -> u64 {
        let entries = &self.state().partitions[partition];
        let before = |offset: usize| entries[..offset.min(entries.len())].last().map_or(0, |last| last.end_bytes);
        before(offset + records) - before(offset)
    }

    /// The largest size of so many consecutive records.
    pub(super) fn largest_span(&self, partition: usize, records: usize) -> u64 {
        let count = self.state().partitions[partition].len();
        (0..count).map(|offset| self.bytes_from(partition, offset, records)).max().unwrap_or(0)
    }

    pub(super) fn on_processed(&self, record: &Record) {
        let State { partitions, totals } = &mut *self.state();
        let entry = &mut partitions[record.partition().partition as usize][record.offset() as usize];
        entry.calls += 1;
        if entry.calls > 1 {
            totals.repeats += 1;
            return;
        }
        if matches!(entry.purpose, Purpose::Backlog | Purpose::LiveBacklog) {
            totals.processed += 1;
            totals.processed_at = Some(Instant::now());
        }
        if matches!(entry.purpose, Purpose::Live | Purpose::LiveBacklog) {
            totals.live_records += 1;
            totals.total_delay += entry.written.elapsed();
            totals.longest_delay = totals.longest_delay.max(entry.written.elapsed());
        }
    }

    pub(super) fn on_nack(&self) {
        self.state().totals.nacks += 1;
    }

    /// How long the oldest live record that is not yet processed has waited.
    pub(super) fn longest_wait(&self) -> Duration {
        let state = self.state();
        let waiting = state.partitions.iter().flatten().filter(|it| it.purpose == Purpose::Live && it.calls == 0);
        waiting.map(|entry| entry.written.elapsed()).max().unwrap_or_default()
    }
}

/// Keys are distinct and equally long.
fn key(offset: u64) -> String {
    format!("{offset:07}")
}

/// Measures what a response adds to a value, on a topic of its own. Its name is as long as that of the workload's.
async fn measure_overhead(scene: &Scene, value: Bytes) -> u64 {
    const RECORDS: u64 = 200;
    scene.cluster.create_topic("s", 1).expect("a new topic");
    let records = (0..RECORDS).map(|offset| (key(offset), value.clone()));
    scene.cluster.produce("s", 0, records).expect("the topic exists");
    let reader = scene.consumer(&[("topic", "s".into()), ("group_id", "s".into()), ("mode", "polling".into())]);
    reader.start(None).await.expect("the cluster is healthy");
    while reader.statistics().partitions.values().all(|partition| partition.fetched < RECORDS) {
        sleep(super::STEP).await;
    }
    let bytes = reader.statistics().bytes;
    reader.close(None).await;
    bytes / RECORDS - value.len() as u64
}
