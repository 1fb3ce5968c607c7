//! A service works off a backlog of ten buffers, without faults or rebalances. The oracle bounds what that costs the
//! brokers, in bytes and connections, as well as the consumer's memory, delay and repeats.

mod seeds;
mod service;

use cursus_consumer::Consumer;
use cursus_embedded::{Options, WireVersion};
use tokio::time::{Duration, Instant, sleep};

pub use self::seeds::run_catch_up;
use self::service::Application;
pub use self::service::Service;
use crate::{Scene, play};

const BACKLOG_BUFFERS: u64 = 10;
const STEP: Duration = Duration::from_millis(100);

/// The longest time without a processed record, which exceeds the longest backoff of a handler.
const MAX_STALL: Duration = Duration::from_secs(30);

/// A `nack` moves the few partitions of its batch. Each needs a new connection, and one to verify its position.
const CONNECTIONS_PER_NACK: u64 = 8;

/// When the backlog is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Onset {
    /// Before the consumer starts.
    Before,
    /// Within this many seconds, after the consumer has caught up.
    Within(u64),
    /// In ten equal bursts, this many seconds apart, after the consumer has caught up.
    Bursts(u32),
}

/// A service, its backlog and its network.
#[derive(Debug, Clone, Copy)]
pub struct CatchUp {
    /// The application.
    pub service: Service,
    /// The partitions of the topic, which have equal backlogs.
    pub partitions: u32,
    /// The size of each record's value.
    pub value_bytes: usize,
    /// The consumer's `max_buffered_bytes`.
    pub buffer: u64,
    /// The consumer's `mode`.
    pub mode: &'static str,
    /// When the backlog is written.
    pub onset: Onset,
    /// The brokers' protocol.
    pub wire_version: WireVersion,
    /// The time added to each round trip.
    pub round_trip: Duration,
}

/// The bytes that the brokers sent, and the connections that they accepted, while a service caught up.
#[derive(Debug, Clone, Copy)]
pub struct Traffic {
    /// The encoded size of all records.
    pub backlog: u64,
    /// The bytes that the brokers have written to their sockets.
    pub sent: u64,
    /// The connections opened between 30 % and 70 % of the work, which excludes the start and the switch to streams.
    pub later_connections: u64,
    /// The calls of `nack`.
    pub nacks: u64,
}

impl CatchUp {
    /// Runs the service to the end of its backlog, or to the first violation.
    pub fn check(self) -> Result<Traffic, String> {
        play(Options::default().with_wire_version(self.wire_version), async |scene| {
            let record_bytes = encoded_size(scene, self.value_bytes).await;
            let each = (BACKLOG_BUFFERS * self.buffer / record_bytes).div_ceil(self.partitions.into());
            scene.cluster.create_topic("t", self.partitions).expect("a new topic");
            scene.add_round_trip(self.round_trip);
            scene.set_socket_buffer(self.buffer as usize / 64);
            let commit_mode = if matches!(self.service, Service::Nacks(..)) { "ack" } else { "auto" };
            let consumer = scene.consumer(&[
                ("max_buffered_bytes", self.buffer.into()),
                ("mode", self.mode.into()),
                ("commit_mode", commit_mode.into()),
            ]);
            let application = Application::new(consumer.clone(), self.partitions, each);
            let records = each * u64::from(self.partitions);
            let serve = async { tokio::join!(biased; self.write(scene, each), application.run(self.service)).1 };
            tokio::select! {
                biased;
                result = serve => Err(format!("the service ended: {result:?}")),
                result = self.watch(scene, &consumer, &application, records, record_bytes) => result,
            }
        })
    }

    async fn write(&self, scene: &Scene, each: u64) {
        let append = |each| {
            scene.cluster.fill("t", each * u64::from(self.partitions), self.value_bytes).expect("the topic exists");
        };
        let (steps, interval) = match self.onset {
            Onset::Before => return append(each),
            Onset::Within(seconds) => ((10 * seconds).max(1), STEP),
            Onset::Bursts(seconds) => (10, 10 * seconds * STEP),
        };
        append(1);
        sleep(100 * STEP).await;
        for step in 0..steps {
            append((each - 1) * (step + 1) / steps - (each - 1) * step / steps);
            sleep(interval).await;
        }
    }

    async fn watch(
        &self,
        scene: &Scene,
        consumer: &Consumer,
        application: &Application,
        records: u64,
        record_bytes: u64,
    ) -> Result<Traffic, String> {
        let mut traffic = Traffic { backlog: records * record_bytes, sent: 0, later_connections: 0, nacks: 0 };
        let (sent_before, batch_bytes) = (scene.sent(), consumer.settings().max_poll_records() * record_bytes);
        let (mut processed, mut progressed_at, mut opened, mut later_nacks) = (0, Instant::now(), 0, 0);
        while processed < records {
            sleep(STEP).await;
            let tally = application.tally();
            if processed >= records * 3 / 10 && tally.processed <= records * 7 / 10 {
                traffic.later_connections += scene.opened_connections() - opened;
                later_nacks += tally.nacks - traffic.nacks;
            }
            if tally.processed > processed {
                progressed_at = Instant::now();
            }
            (processed, opened) = (tally.processed, scene.opened_connections());
            (traffic.sent, traffic.nacks) = (scene.sent() - sent_before, tally.nacks);

            if traffic.sent > traffic.backlog * 12 / 10 + 2 * self.buffer + 2 * batch_bytes * traffic.nacks {
                return Err(format!("too many bytes after {processed} of {records} records: {traffic:?}"));
            }
            let buffered = consumer.statistics().buffered_bytes;
            if buffered > self.buffer {
                return Err(format!("{buffered} bytes are buffered"));
            }
            if progressed_at.elapsed() > MAX_STALL {
                return Err(format!("no progress after {processed} of {records} records"));
            }
        }
        // A partition that is ahead of the others opens its stream, and verifies its position.
        if traffic.later_connections > 2 * u64::from(self.partitions) + CONNECTIONS_PER_NACK * later_nacks {
            return Err(format!("too many connections: {traffic:?}"));
        }
        if application.tally().calls.iter().flatten().any(|calls| *calls != 1) {
            return Err("a record was repeated or skipped".to_owned());
        }
        Ok(traffic)
    }
}

/// Measures the size of a record in a response, on a topic of its own.
async fn encoded_size(scene: &Scene, value_bytes: usize) -> u64 {
    const RECORDS: u64 = 200;
    scene.cluster.create_topic("sample", 1).expect("a new topic");
    scene.cluster.fill("sample", RECORDS, value_bytes).expect("the topic exists");
    let reader = scene.consumer(&[("topic", "sample".into()), ("group_id", "sample".into())]);
    reader.start(None).await.expect("the cluster is healthy");
    while reader.statistics().partitions.values().all(|partition| partition.fetched < RECORDS) {
        sleep(STEP).await;
    }
    let bytes = reader.statistics().buffered_bytes;
    reader.close(None).await;
    bytes / RECORDS
}
