//! Single-record fetches, which reveal facts about a log that no other request reports.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::{Consume, Isolation};
use cursus_wire::{Group, Meaning, Member, Topic};
use futures_util::{StreamExt, TryFutureExt, future::try_join_all, stream::FuturesUnordered};

use crate::address::Address;
use crate::transport::{Connection, ConnectionPool, ProbeConnection, ProbeKind, RequestError};
use crate::types::TopicPartition;

/// How many probes are in flight at once. Each response may hold a record of any size.
const CONCURRENCY: usize = 8;

/// The result of fetching one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    /// The offset of the first visible record.
    At(u64),
    Empty,
    OutOfRange,
    /// A record exists, but it does not fit into a response.
    TooLarge,
}

impl Probe {
    /// Whether the fetch shows that the log has, or had, a record before offset `end`. An out-of-range or too-large
    /// result counts as such a record.
    pub(super) fn is_before(self, end: u64) -> bool {
        match self {
            Self::At(offset) => offset < end,
            Self::Empty => false,
            Self::OutOfRange | Self::TooLarge => true,
        }
    }
}

/// Probes the partitions of one topic on one leader.
#[derive(Clone, Copy)]
pub(crate) struct Prober<'a> {
    pub(crate) pool: &'a ConnectionPool,
    pub(crate) leader: &'a Address,
    pub(crate) topic: &'a Topic,
    pub(crate) isolation: Isolation,
    pub(crate) member: &'a Member,
    /// The group to name in each fetch. Its committed offset, if it has one, overrides the requested offset.
    pub(crate) group: &'a Group,
}

impl Prober<'_> {
    /// Returns a connection on which the broker has no read positions for these partitions yet. A second fetch from a
    /// partition on that connection continues after the first, whatever offset it requests.
    pub(crate) async fn connect(&self, partitions: &[u32]) -> Result<Arc<ProbeConnection>, RequestError> {
        let names = Vec::from_iter(partitions.iter().map(|number| TopicPartition::new(self.topic.clone(), *number)));
        self.pool.probe(self.leader, ProbeKind::Record, &names).await
    }

    pub(super) async fn fetch(
        &self,
        connection: &Connection,
        partition: u32,
        offset: u64,
    ) -> Result<Probe, RequestError> {
        let request = Consume {
            topic: self.topic.clone(),
            partition,
            offset,
            member: self.member.clone(),
            group: Some(self.group.clone()),
            generation: None,
            isolation: Some(self.isolation),
            batch: Some(1),
            wait_ms: None,
        };
        match connection.call(&request, Duration::ZERO).await {
            Ok(records) => Ok(records.0.bounds().map_or(Probe::Empty, |(first, _)| Probe::At(first))),
            Err(RequestError::Broker(error)) => match error.meaning() {
                Meaning::OutOfRange { .. } => Ok(Probe::OutOfRange),
                Meaning::ReplyTooLarge => Ok(Probe::TooLarge),
                _ => Err(RequestError::Broker(error)),
            },
            Err(error) => Err(error),
        }
    }

    /// Returns the partitions in which the group has a committed offset before the end of the log. A fetch that
    /// requests the end offset reveals this: it returns an earlier record only if a committed offset overrode the
    /// request.
    pub(super) async fn committed_before(self, ends: BTreeMap<u32, u64>) -> Result<Vec<u32>, RequestError> {
        let partitions = Vec::from_iter(ends.keys().copied());
        let connection = self.connect(&partitions).await?;
        let mut committed = Vec::new();
        for chunk in partitions.chunks(CONCURRENCY) {
            let fetches = chunk.iter().map(|number| self.fetch(&connection, *number, ends[number]));
            let probes = try_join_all(fetches).await?;
            for (number, probe) in chunk.iter().zip(probes) {
                if probe.is_before(ends[number]) {
                    committed.push(*number);
                }
            }
        }
        Ok(committed)
    }
}

/// A search for offset ranges that hold no record that a fetch would deliver. It keeps its findings if it is cancelled.
#[derive(Default)]
pub(crate) struct RangeSearch {
    pub(crate) ranges: BTreeMap<u32, Range<u64>>,
    /// The partitions whose ranges have proved to be empty.
    pub(crate) empty: Vec<u32>,
}

impl RangeSearch {
    pub(super) fn partitions(&self) -> Vec<u32> {
        self.ranges.keys().copied().collect()
    }

    /// Checks [`CONCURRENCY`] ranges at a time. The shortest go first, because they are the most likely to be empty.
    pub(super) async fn run<F: Future<Output = Result<bool, RequestError>>>(
        &mut self,
        is_empty: impl Fn(u32, Range<u64>) -> F,
    ) -> Result<(), RequestError> {
        let mut ranges = Vec::from_iter(self.ranges.clone());
        ranges.sort_by_key(|(_, range)| range.end - range.start);
        for chunk in ranges.chunks(CONCURRENCY) {
            let mut checks = FuturesUnordered::new();
            for (partition, range) in chunk.iter().cloned() {
                checks.push(is_empty(partition, range).map_ok(move |is_empty| is_empty.then_some(partition)));
            }
            while let Some(result) = checks.next().await {
                if let Some(partition) = result? {
                    self.empty.push(partition);
                }
            }
        }
        Ok(())
    }
}
