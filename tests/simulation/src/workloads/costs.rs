//! Counts a workload's requests, bytes and connections at the brokers.

use std::collections::BTreeSet;

use cursus_embedded::{Request, WireVersion};
use cursus_wire::binary::frame::MAX_PAYLOAD;
use tokio::time::{Duration, Instant};

use super::ledger::{Ledger, Totals};
use crate::Scene;

/// The costs of a workload, from the onset of its backlog.
#[derive(Debug, Clone, Copy, Default)]
pub struct Costs {
    /// The backlog's records that were processed.
    pub records: u64,
    /// The time until the last of them.
    pub time: Duration,
    /// The encoded size of the records that were written, live ones included.
    pub bytes: u64,
    /// The bytes that the brokers have written to their sockets.
    pub sent: u64,
    /// The responses that the brokers have read from their logs, and then refused as too large.
    pub refusals: u64,
    /// Their size.
    pub refused: u64,
    /// All CONSUME requests, including checks of positions.
    pub fetches: u64,
    /// Those of them at the end of a log.
    pub empty_fetches: u64,
    /// The connections that were opened.
    pub connections: u64,
    /// Those opened between 30 % and 70 % of the work, which excludes the start and the switch to streams.
    pub later_connections: u64,
    /// The partitions that first changed from a stream to fetches between 30 % and 70 % of the work.
    pub later_stream_exits: u64,
    /// The calls of `nack`.
    pub nacks: u64,
    /// Those between 30 % and 70 % of the work.
    pub later_nacks: u64,
    /// The mean time from writing a live record to processing it.
    pub mean_delay: Duration,
    /// The longest such time. Zero without live records.
    pub longest_delay: Duration,
}

impl Costs {
    /// The speed at which the backlog was processed.
    pub fn records_per_second(&self) -> f64 {
        self.records as f64 / self.time.as_secs_f64()
    }

    /// Fetches for each million bytes written.
    pub fn fetches_per_mb(&self) -> f64 {
        self.fetches as f64 * 1e6 / self.bytes as f64
    }

    /// How often each byte was downloaded.
    pub fn sent_per_byte(&self) -> f64 {
        self.sent as f64 / self.bytes as f64
    }

    /// How often each byte was part of a refused response.
    pub fn refused_per_byte(&self) -> f64 {
        self.refused as f64 / self.bytes as f64
    }
}

pub(super) struct Meter<'a> {
    scene: &'a Scene,
    ledger: &'a Ledger,
    /// The number of the backlog's records.
    backlog: u64,
    began: Instant,
    sent_before: u64,
    opened_before: u64,
    largest_response: u64,
    /// The partition and the records per frame of each stream so far.
    streams: BTreeSet<(usize, usize)>,
    /// The partitions that have left a stream for fetches.
    left_stream: BTreeSet<usize>,
    costs: Costs,
}

impl<'a> Meter<'a> {
    pub(super) fn start(scene: &'a Scene, ledger: &'a Ledger, backlog: u64) -> Self {
        let streams = scene.cluster.requests().iter().filter_map(stream_of).collect();
        scene.cluster.clear_requests();
        Self {
            scene,
            ledger,
            backlog,
            began: Instant::now(),
            sent_before: scene.sent(),
            opened_before: scene.opened_connections(),
            largest_response: 0,
            streams,
            left_stream: BTreeSet::new(),
            costs: Costs::default(),
        }
    }

    /// The most bytes that one response has had, or one frame of a stream may have had.
    pub(super) fn largest_frame(&self) -> u64 {
        let frames = self.streams.iter().map(|(partition, records)| self.ledger.largest_span(*partition, *records));
        frames.fold(self.largest_response, u64::max)
    }

    /// Returns the costs so far. Call it often, because the brokers keep only their last 10,000 requests.
    pub(super) fn read(&mut self) -> Costs {
        let requests = self.scene.cluster.requests();
        assert!(requests.len() < 10_000, "the request log has overflowed");
        self.scene.cluster.clear_requests();
        let earlier_exits = self.left_stream.len();
        for request in &requests {
            self.streams.extend(stream_of(request));
            if request.command == "CONSUME" {
                self.count_fetch(request);
                self.note_stream_exit(request);
            }
        }

        let Totals { bytes, processed, processed_at, nacks, live_records, total_delay, longest_delay, .. } =
            self.ledger.totals();
        let connections = self.scene.opened_connections() - self.opened_before;
        let mut costs = self.costs;
        if costs.records >= self.backlog * 3 / 10 && processed <= self.backlog * 7 / 10 {
            costs.later_connections += connections - costs.connections;
            costs.later_stream_exits += (self.left_stream.len() - earlier_exits) as u64;
            costs.later_nacks += nacks - costs.nacks;
        }
        self.costs = Costs {
            records: processed,
            time: processed_at.map_or(Duration::ZERO, |time| time - self.began),
            bytes,
            sent: self.scene.sent() - self.sent_before,
            connections,
            nacks,
            mean_delay: total_delay / live_records.max(1),
            longest_delay,
            ..costs
        };
        self.costs
    }

    fn note_stream_exit(&mut self, fetch: &Request) {
        let partition = argument(fetch, "partition=");
        let is_probe = fetch.text.contains("isolation=read_uncommitted");
        let has_streamed = self.streams.iter().any(|(streamed, _)| *streamed == partition);
        if has_streamed && !is_probe {
            self.left_stream.insert(partition);
        }
    }

    fn count_fetch(&mut self, request: &Request) {
        let [partition, offset, records] = ["partition=", "offset=", "batch="].map(|name| argument(request, name));
        let bytes = self.ledger.bytes_from(partition, offset, records);
        self.costs.fetches += 1;
        self.costs.empty_fetches += u64::from(bytes == 0);
        // Wire v2 ends a response at its limit instead.
        if self.scene.cluster.options().wire_version == WireVersion::V1 && bytes > cursus_wire::MAX_BODY as u64 {
            self.costs.refusals += 1;
            self.costs.refused += bytes;
        } else {
            self.largest_response = self.largest_response.max(bytes.min(MAX_PAYLOAD as u64));
        }
    }
}

fn stream_of(request: &Request) -> Option<(usize, usize)> {
    (request.command == "STREAM").then(|| (argument(request, "partition="), argument(request, "batch=")))
}

fn argument(request: &Request, prefix: &str) -> usize {
    let value = request.text.split(' ').find_map(|word| word.strip_prefix(prefix));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {prefix} in {}", request.text))
}
