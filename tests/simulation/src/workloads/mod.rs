//! Measures what even and uneven workloads cost the brokers and the application, without rebalances. A service
//! works off a backlog, while other partitions may get live records.

mod costs;
mod ledger;
mod oracle;
mod seeds;
mod service;
mod shape;
mod table;
mod trouble;

use std::collections::BTreeMap;
use std::ops::Range;

use cursus_consumer::Consumer;
use cursus_embedded::{Options, WireVersion};
use tokio::time::{Duration, sleep};

pub use self::costs::Costs;
use self::costs::Meter;
use self::ledger::{Ledger, Purpose};
use self::oracle::Oracle;
pub use self::seeds::{even_workload, run_catch_up};
use self::service::Application;
pub use self::service::Service;
pub use self::shape::{Sizes, Spread};
pub use self::table::{Row, rows};
pub use self::trouble::Trouble;
use crate::{Scene, play};

const STEP: Duration = Duration::from_millis(100);

/// The time in which a consumer catches up, or fills its buffer, before a measurement.
const WARM_UP: Duration = Duration::from_secs(10);

const DEFAULT_BUFFER: u64 = 64 << 20;

/// When the backlog is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Onset {
    /// Before the consumer starts.
    Before,
    /// The same, but the measurement starts with a seek to the beginning, once the buffer has filled.
    BeforeSeek,
    /// In this many equal parts at this interval, after the consumer has caught up.
    Parts(u64, Duration),
}

impl Onset {
    /// Steadily within this many seconds, after the consumer has caught up.
    const fn within(seconds: u64) -> Self {
        Self::Parts(if seconds == 0 { 1 } else { 10 * seconds }, STEP)
    }
}

/// A service, its records and its network.
#[derive(Debug, Clone, Copy)]
pub struct Workload {
    /// The application.
    pub service: Service,
    /// The partitions of the topic.
    pub partitions: u32,
    /// The backlog's least size in bytes.
    pub backlog: u64,
    /// The sizes of its records.
    pub sizes: Sizes,
    /// Their partitions.
    pub spread: Spread,
    /// When they are written.
    pub onset: Onset,
    /// This many of the last partitions each get a record of 1 kB a second. Without any, the backlog counts as live if
    /// it is written after the consumer has caught up.
    pub live_partitions: u32,
    /// The consumer's `max_buffered_bytes`.
    pub buffer: u64,
    /// The consumer's `mode`.
    pub mode: &'static str,
    /// The consumer's `max_poll_records`.
    pub max_poll_records: u64,
    /// The brokers' protocol.
    pub wire_version: WireVersion,
    /// The time added to each round trip.
    pub round_trip: Duration,
    /// Whether streams send one frame per append or 100 ms, as those of real brokers do.
    pub has_paced_streams: bool,
    /// Whether a consumer that catches up before the onset finds no record, and so learns no size.
    pub starts_empty: bool,
    /// The fault of the brokers or the network, which begins at the onset.
    pub trouble: Option<Trouble>,
}

/// The result of a workload.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// Its requests, bytes, connections and delays.
    pub costs: Costs,
    /// The first of the oracle's bounds that it has exceeded.
    pub violation: Option<String>,
}

/// The amounts of a backlog.
struct Backlog {
    /// The records of each partition.
    records: Vec<u64>,
    /// Their encoded size.
    bytes: u64,
}

impl Backlog {
    fn total(&self) -> u64 {
        self.records.iter().sum()
    }
}

impl Workload {
    /// Returns the costs, or the violation.
    pub fn check(self) -> Result<Costs, String> {
        let Outcome { costs, violation } = self.measure();
        violation.map_or(Ok(costs), |violation| Err(format!("{violation}: {costs:?}, in {self:?}")))
    }

    /// Runs the service to the end of its backlog, or until it stalls.
    pub fn measure(self) -> Outcome {
        play(Options { wire_version: self.wire_version, ..Options::default() }, async |scene| {
            let ledger = Ledger::new(scene, self.partitions).await;
            let backlog = self.count_backlog(ledger.overhead);
            let consumer = self.connect(scene);
            if !matches!(self.onset, Onset::Parts(..)) {
                self.write(scene, &ledger, 0..backlog.total(), Purpose::Backlog);
            }
            if self.onset == Onset::BeforeSeek {
                consumer.start(None).await.expect("the cluster is healthy");
                sleep(WARM_UP).await;
                consumer.seek_to_beginning(None, None).await.expect("the cluster is healthy");
            }
            let application = Application::new(consumer.clone(), ledger.clone(), &backlog.records);
            let observe = async {
                self.warm_up(scene, &ledger).await;
                tokio::select! {
                    biased;
                    outcome = self.watch(scene, &consumer, &ledger, &backlog) => outcome,
                    never = self.cause_trouble(scene, &ledger, backlog.total()) => never,
                    never = self.write_parts(scene, &ledger, backlog.total()) => never,
                    never = self.write_live(scene, &ledger, Purpose::Live) => never,
                }
            };
            tokio::select! {
                biased;
                result = application.run(self.service) => panic!("the service ended: {result:?}, in {self:?}"),
                outcome = observe => outcome,
            }
        })
    }

    /// The same number of records and bytes, in equal records that are spread evenly.
    pub fn even(self) -> Self {
        const TYPICAL_OVERHEAD: u64 = 64;
        let backlog = self.count_backlog(TYPICAL_OVERHEAD);
        let size = backlog.bytes / backlog.total() - TYPICAL_OVERHEAD;
        Self { sizes: Sizes::Even(size as usize), spread: Spread::Even, ..self }
    }

    fn count_backlog(&self, overhead: u64) -> Backlog {
        let mut backlog = Backlog { records: vec![0; self.partitions as usize], bytes: 0 };
        let mut index = 0;
        while backlog.bytes < self.backlog {
            let partition = self.spread.partition(index, self.partitions);
            let offset = &mut backlog.records[partition as usize];
            backlog.bytes += self.sizes.at(partition, *offset) as u64 + overhead;
            *offset += 1;
            index += 1;
        }
        backlog
    }

    fn connect(&self, scene: &Scene) -> Consumer {
        scene.add_round_trip(self.round_trip);
        scene.set_socket_buffer(self.buffer.min(DEFAULT_BUFFER) as usize / 64);
        if self.has_paced_streams {
            scene.cluster.pace_streams(STEP).expect("the cluster is running");
        }
        let commit_mode = if matches!(self.service, Service::Nacks(..)) { "ack" } else { "auto" };
        scene.consumer(&[
            ("max_buffered_bytes", self.buffer.into()),
            ("max_poll_records", self.max_poll_records.into()),
            ("mode", self.mode.into()),
            ("commit_mode", commit_mode.into()),
        ])
    }

    /// Lets the consumer catch up, unless the backlog is already there.
    async fn warm_up(&self, scene: &Scene, ledger: &Ledger) {
        if !matches!(self.onset, Onset::Parts(..)) {
            return;
        }
        if !self.starts_empty {
            for partition in 0..self.partitions {
                ledger.append(&scene.cluster, partition, 1, self.sizes, Purpose::WarmUp);
            }
        }
        let _ = tokio::time::timeout(WARM_UP, self.write_live::<()>(scene, ledger, Purpose::WarmUp)).await;
    }

    /// Writes these records of the backlog.
    fn write(&self, scene: &Scene, ledger: &Ledger, records: Range<u64>, purpose: Purpose) {
        let mut counts = BTreeMap::new();
        records.for_each(|index| *counts.entry(self.spread.partition(index, self.partitions)).or_default() += 1);
        for (partition, count) in counts {
            ledger.append(&scene.cluster, partition, count, self.sizes, purpose);
        }
    }

    /// Writes the backlog if it comes in parts. Never returns.
    async fn write_parts<T>(&self, scene: &Scene, ledger: &Ledger, records: u64) -> T {
        if let Onset::Parts(parts, interval) = self.onset {
            let purpose = if self.live_partitions == 0 { Purpose::LiveBacklog } else { Purpose::Backlog };
            for part in 0..parts {
                self.write(scene, ledger, records * part / parts..records * (part + 1) / parts, purpose);
                sleep(interval).await;
            }
        }
        std::future::pending().await
    }

    /// Never returns.
    async fn cause_trouble<T>(&self, scene: &Scene, ledger: &Ledger, records: u64) -> T {
        if let Some(trouble) = self.trouble {
            trouble.cause(scene, ledger, records).await;
        }
        std::future::pending().await
    }

    /// Writes to a tenth of the live partitions at each step. Never returns.
    async fn write_live<T>(&self, scene: &Scene, ledger: &Ledger, purpose: Purpose) -> T {
        let first = self.partitions - self.live_partitions;
        loop {
            for tenth in 0..10 {
                for partition in (first + tenth..self.partitions).step_by(10) {
                    ledger.append(&scene.cluster, partition, 1, Sizes::Even(1_000), purpose);
                }
                sleep(STEP).await;
            }
        }
    }

    async fn watch(&self, scene: &Scene, consumer: &Consumer, ledger: &Ledger, backlog: &Backlog) -> Outcome {
        let records = backlog.total();
        let mut meter = Meter::start(scene, ledger, records);
        let mut oracle = Oracle::new(self, consumer, backlog.bytes / records);
        loop {
            sleep(STEP).await;
            let (mut costs, totals) = (meter.read(), ledger.totals());
            oracle.check_step(&meter, &totals);
            if costs.records == records || oracle.is_stalled(&totals) {
                oracle.check_end(&costs, &totals);
                costs.longest_delay = costs.longest_delay.max(ledger.longest_wait());
                return Outcome { costs, violation: oracle.violation };
            }
        }
    }
}
