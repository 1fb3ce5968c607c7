//! Looks up the end offsets for `stop_at_end`, and what is left to fetch before them.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::{BrokerError, Meaning};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::committed::Committed;
use super::query::{Position, QueryClient};
use crate::transport::RequestError;
use crate::types::{OffsetMap, TopicPartition};
use crate::{address::Address, delivery::Delivery, metadata::LogClient, metadata::Watermarks};

/// Why a partition has no record to fetch, although its position is not at its end offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Exhausted {
    /// The remaining offsets hold nothing to deliver, as when the log ends in a control record.
    Finished,
    /// The leader has the records, but its high watermark is below them.
    Unreadable,
    /// The log has become shorter.
    Missing,
    /// The brokers report the partition or its topic as unknown.
    Denied,
    /// The log even ends before the position, which the fetcher must check.
    Short { leader: Address, end: u64 },
}

/// Ensures that the `assigned` partitions have end offsets. The topic's other partitions get theirs now too, if their
/// leaders respond, because a later rebalance may assign them. `fetch_committed` returns the group's offsets.
pub(super) async fn look_up_ends<F: Future<Output = Result<Committed, RequestError>>>(
    delivery: &Delivery,
    logs: &LogClient,
    assigned: &[u32],
    fetch_committed: impl FnOnce(Vec<u32>) -> F,
) -> Result<(), RequestError> {
    let name = |number| TopicPartition::new(logs.topic.clone(), number);
    let is_unknown = |number: &u32| delivery.end.offset(&name(*number)).is_none();
    if !assigned.iter().any(is_unknown) {
        return Ok(());
    }

    let metadata = logs.confirmed_metadata().await?;
    let count = metadata.leaders.len() as u32;
    let unknown = Vec::from_iter((0..count).filter(is_unknown));

    // These offsets are older than the ends, so only a log that lacks records can end below them.
    let committed = fetch_committed(unknown.clone()).await?;

    let (found, problem) = logs.verified(&metadata, &BTreeSet::from_iter(unknown)).await;
    for (number, log) in found {
        // A restarted broker begins with an old high watermark, so the records above it may have been readable before.
        let is_behind = log.bounds.high_watermark < log.bounds.log_end;
        let end = if is_behind { log.bounds.log_end } else { logs.end(&log.bounds) };
        let is_doubtful = matches!(committed.get(&number), Some(Ok(Some(offset))) if *offset > log.bounds.log_end);
        delivery.end.set_offset(name(number), end, is_doubtful);
    }

    match assigned.iter().copied().find(is_unknown) {
        None => Ok(()),
        Some(number) => Err(problem.unwrap_or_else(|| {
            RequestError::Unsent(format!("{} has no end offset: the topic has {count} partitions", name(number)))
        })),
    }
}

impl QueryClient {
    /// Returns the partitions whose logs have no record after these fetch positions. If a log has a record beyond its
    /// end offset, the fetcher finds that instead. Partitions that cannot be probed by `deadline` are left out.
    pub(crate) async fn exhausted(
        &self,
        positions: &OffsetMap,
        deadline: Instant,
    ) -> Result<BTreeMap<TopicPartition, Exhausted>, RequestError> {
        match self.find_exhausted(positions, deadline).await {
            // The topic's metadata decides whether it was deleted. Meanwhile, the other topics' probes must not wait.
            Err(RequestError::Broker(error)) if is_denial(&error) => {
                Ok(positions.keys().map(|name| (name.clone(), Exhausted::Denied)).collect())
            }
            result => result,
        }
    }

    async fn find_exhausted(
        &self,
        positions: &OffsetMap,
        deadline: Instant,
    ) -> Result<BTreeMap<TopicPartition, Exhausted>, RequestError> {
        let logs = self.raw_watermarks(positions.keys().map(|name| name.partition).collect()).await?;

        // Commits continue until the fetcher learns of a short log, so no further request may delay that.
        let short = BTreeMap::from_iter(positions.iter().filter_map(|(name, position)| {
            let log = logs.get(&name.partition).filter(|log| (1..*position).contains(&log.bounds.log_end))?;
            Some((name.clone(), Exhausted::Short { leader: log.leader.clone(), end: log.bounds.log_end }))
        }));
        if !short.is_empty() {
            return Ok(short);
        }

        let from =
            positions.iter().map(|(name, offset)| (name.clone(), Position { offset: *offset, more: false })).collect();
        let lags = self.lag_in(&logs, &from, deadline - Instant::now()).await?;
        let exhausted = lags.into_iter().filter_map(|(name, lag)| {
            let Watermarks { bounds, .. } = logs.get(&name.partition)?;
            let end = self.cx.delivery.end.offset(&name)?;
            // The fetcher resets a deleted position, and counts the loss.
            let cause = if lag > 0 || positions[&name] < bounds.earliest.min(end) {
                return None;
            } else if bounds.log_end < end {
                Exhausted::Missing
            } else if positions[&name] < end && bounds.high_watermark < end {
                Exhausted::Unreadable
            } else {
                Exhausted::Finished
            };
            Some((name, cause))
        });
        let exhausted: Vec<_> = exhausted.collect();
        let finished = exhausted.iter().filter(|(_, cause)| *cause == Exhausted::Finished);
        let searches = finished.map(|(name, _)| self.find_gap(name, positions[name], &logs[&name.partition]));
        let _ = timeout_at(deadline, join_all(searches)).await;

        let unlisted = positions.keys().filter(|name| !logs.contains_key(&name.partition));
        Ok(exhausted.into_iter().chain(unlisted.map(|name| (name.clone(), Exhausted::Denied))).collect())
    }

    /// Lets the job's last commit pass the offsets after its position. Its fetcher may not have looked for them yet.
    async fn find_gap(&self, name: &TopicPartition, position: u64, log: &Watermarks) {
        let delivery = &self.cx.delivery;
        let Some(state) = delivery.assignment.get(name) else { return };
        let from = delivery.gaps.end_from(name, position);
        if from >= log.bounds.latest {
            return;
        }
        let protocol = self.logs.negotiator.protocol();
        if let Ok(end) = protocol.gap_end(self.logs.prober(&log.leader), name.partition, from).await {
            delivery.gaps.set(name, state.epoch, state.fetch_epoch, position..end);
        }
    }
}

/// Whether an error says that a topic or partition does not exist.
pub(crate) fn is_denial(error: &BrokerError) -> bool {
    error.meaning() == Meaning::TopicNotFound || error.is_partition_not_found()
}
