//! Single-record fetches, which reveal facts about a log that no other request reports.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_wire::command::{Consume, Isolation};
use cursus_wire::{Group, Meaning, Member, Topic};
use futures_util::future::try_join_all;

use crate::address::Address;
use crate::transport::{Connection, ConnectionPool, RequestError};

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
    /// Opens a new connection, on which the broker has no read positions yet. A second fetch from a partition on that
    /// connection continues after the first, whatever offset it requests.
    pub(super) fn connect(&self) -> Connection {
        self.pool.fresh(self.leader)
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
        let connection = &self.connect();
        filter_partitions(&ends, |partition, end| async move {
            Ok(self.fetch(connection, partition, end).await?.is_before(end))
        })
        .await
    }
}

/// Returns the partitions that pass `check`, which runs for [`CONCURRENCY`] of them at a time.
pub(super) async fn filter_partitions<T: Clone, F: Future<Output = Result<bool, RequestError>>>(
    partitions: &BTreeMap<u32, T>,
    check: impl Fn(u32, T) -> F,
) -> Result<Vec<u32>, RequestError> {
    let numbers: Vec<u32> = partitions.keys().copied().collect();
    let mut passed = Vec::new();
    for chunk in numbers.chunks(CONCURRENCY) {
        let checks: Vec<F> = chunk.iter().map(|number| check(*number, partitions[number].clone())).collect();
        let results = try_join_all(checks).await?;
        passed.extend(chunk.iter().zip(results).filter_map(|(number, passes)| passes.then_some(*number)));
    }
    Ok(passed)
}
