//! Checks that the leader's log still has the records before the fetch position, and finds where it diverges if not.
//!
//! A fetcher does this once for each connection, after the connection is established and before it buffers a record from
//! it. A broker that loses records later has crashed, which ends the connection.

use std::sync::Arc;

use cursus_wire::command::{Consume, Isolation, ListOffsets};
use cursus_wire::{Group, Meaning, Member, reply::Bounds};
use tokio::time::Duration;

use super::{fingerprints::Fingerprint, history::SharedHistory, mismatch::wrong_partition};
use crate::{address::Address, context::Context, settings::Reset, transport::RequestError, types::TopicPartition};

#[derive(Debug)]
pub(super) enum Verdict {
    Intact,
    /// The log ends at this offset, before the position. The broker may be recovering or lagging, so check again later.
    Behind(u64),
    Truncated(Truncation),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Truncation {
    /// The offset to continue at.
    pub(super) offset: u64,
    /// Whether the record before `offset` is known to be unchanged. If not, the logs may diverge anywhere.
    pub(super) is_located: bool,
    /// The end of the log when the loss was noticed.
    pub(super) log_end: u64,
}

/// The leader's record at one offset.
#[derive(PartialEq)]
enum Found {
    Record(Fingerprint),
    /// Retention or compaction has deleted the record, or it is too large to fetch.
    Unreadable,
    PastEnd,
}

pub(super) struct Verifier {
    pub(super) cx: Arc<Context>,
    pub(super) history: SharedHistory,
    pub(super) partition: TopicPartition,
    pub(super) leader: Address,
    pub(super) member: Member,
    /// The position is the group's committed offset, which the log must have reached. An offset that the application
    /// has chosen may be past the end.
    pub(super) is_committed: bool,
}

impl Verifier {
    pub(super) async fn verify(&self, position: u64, group: &Group) -> Result<Verdict, RequestError> {
        if position == 0 {
            return Ok(Verdict::Intact);
        }
        let anchor = self.history.lock().anchor(position);
        let Some(anchor) = anchor else { return self.verify_start(position, group).await };
        match self.probe(anchor.offset, group).await? {
            Found::Record(record) if record != anchor => self.locate(position, self.bounds().await?, true, group).await,
            Found::PastEnd => self.locate(position, self.bounds().await?, false, group).await,
            Found::Record(_) | Found::Unreadable => {
                self.history.lock().on_intact();
                Ok(Verdict::Intact)
            }
        }
    }

    /// Checks a position that this consumer has not read up to, and takes a first fingerprint for later checks.
    async fn verify_start(&self, position: u64, group: &Group) -> Result<Verdict, RequestError> {
        let found = self.probe(position - 1, group).await?;
        if found == Found::PastEnd && self.is_committed {
            let bounds = self.bounds().await?;
            if bounds.log_end < position {
                return self.locate(position, bounds, false, group).await;
            }
        }
        let mut history = self.history.lock();
        if let Some(shortfall) = history.shortfall() {
            // The log has grown past the position while it was being checked, possibly with other records.
            let offset = shortfall.lowest_end;
            return Ok(Verdict::Truncated(Truncation {
                offset: offset.min(position - 1),
                is_located: false,
                log_end: offset,
            }));
        }
        if let Found::Record(record) = found {
            history.fingerprints.add(record);
        }
        Ok(Verdict::Intact)
    }

    /// Searches the fingerprints for the last record that is unchanged. `has_changed` means that a later one is known
    /// to have changed, rather than just to be missing.
    async fn locate(
        &self,
        position: u64,
        bounds: Bounds,
        mut has_changed: bool,
        group: &Group,
    ) -> Result<Verdict, RequestError> {
        let Bounds { earliest, log_end, .. } = bounds;
        if log_end == 0 {
            // A recovering partition looks empty. Waiting delays no record, however long it takes.
            return Ok(Verdict::Behind(0));
        }
        let mut known = self.history.lock().fingerprints.all().to_vec();
        let oldest = known.first().map_or(position - 1, |oldest| oldest.offset);
        known.retain(|fingerprint| (earliest..log_end.min(position - 1)).contains(&fingerprint.offset));
        let (mut unchanged, mut changed) = (0, known.len());
        while unchanged < changed {
            let middle = unchanged.midpoint(changed);
            match self.probe(known[middle].offset, group).await? {
                Found::Record(record) if record == known[middle] => unchanged = middle + 1,
                found => {
                    has_changed |= matches!(found, Found::Record(_));
                    changed = middle;
                }
            }
        }
        let matched = known[..unchanged].last().map(|fingerprint| fingerprint.offset + 1);
        let shortfall = self.history.lock().on_short(position, matched, log_end);
        if !has_changed && shortfall.may_catch_up() {
            return Ok(Verdict::Behind(log_end));
        }
        let offset = matched.unwrap_or_else(|| match self.cx.settings.reset() {
            Reset::Earliest => earliest,
            Reset::Latest | Reset::Error => oldest.min(shortfall.lowest_end).max(earliest),
        });
        let offset = offset.min(position - 1);
        Ok(Verdict::Truncated(Truncation { offset, is_located: matched.is_some(), log_end }))
    }

    /// Reads the raw log, in which an open transaction or a lagging high watermark hides no record.
    async fn probe(&self, offset: u64, group: &Group) -> Result<Found, RequestError> {
        let request = Consume {
            topic: self.partition.topic.clone(),
            partition: self.partition.partition,
            offset,
            member: self.member.clone(),
            group: Some(group.clone()),
            generation: None,
            isolation: Some(Isolation::ReadUncommitted),
            batch: Some(1),
            wait_ms: None,
        };
        let connection = self.cx.probes.get(&self.cx.pool, &self.leader, &self.partition);
        let result = connection.call(&request, Duration::ZERO).await;
        if let Some(problem) = result.as_ref().ok().and_then(|reply| wrong_partition(&self.partition, &reply.0)) {
            connection.poison();
            return Err(RequestError::Corrupt(format!("{}: {problem}", self.leader)));
        }
        match result {
            Ok(reply) if reply.0.is_empty() => Ok(Found::PastEnd),
            Ok(reply) if reply.0.offset(0) == offset => Ok(Found::Record(Fingerprint::of(&reply.0, 0))),
            Ok(_) => Ok(Found::Unreadable),
            Err(RequestError::Broker(error)) => match error.meaning() {
                Meaning::OutOfRange { earliest, .. } if offset >= earliest => Ok(Found::PastEnd),
                Meaning::OutOfRange { .. } | Meaning::ReplyTooLarge => Ok(Found::Unreadable),
                _ => Err(RequestError::Broker(error)),
            },
            Err(error) => Err(error),
        }
    }

    async fn bounds(&self) -> Result<Bounds, RequestError> {
        let TopicPartition { topic, partition } = self.partition.clone();
        let reply = self.cx.pool.call(&self.leader, &ListOffsets { topic, partition: Some(partition) }, None).await?;
        let bounds = reply.partitions.into_iter().find(|bounds| bounds.partition == partition);
        bounds.ok_or_else(|| RequestError::Unsent(format!("{} reports no offsets for {}", self.leader, self.partition)))
    }
}
