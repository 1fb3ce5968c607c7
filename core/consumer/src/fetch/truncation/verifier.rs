//! Checks that the leader's log still has the records before the fetch position, and finds where it diverges if not.
//!
//! A fetcher does this once for each connection, after the connection is established and before it buffers a record from
//! it. A broker that loses records later has crashed, which ends the connection.

use std::sync::Arc;

use cursus_wire::command::{Consume, Isolation, ListOffsets};
use cursus_wire::{Group, Meaning, Member, RecordBatch, reply::Bounds};
use tokio::time::{Duration, Instant};

use super::comparison::Comparison;
use super::fingerprints::Fingerprint;
use super::history::{Claim, SharedHistory};
use super::recovery::{Evidence, MAX_REPEATS, Truncation};
use crate::error::Error;
use crate::fetch::mismatch::wrong_partition;
use crate::log_identity::LogIdentity;
use crate::logging;
use crate::metadata::{IdentityLookup, LogClient, monitor::report_past_end};
use crate::transport::{ProbeKind, RequestError};
use crate::{address::Address, context::Context, delivery::PartitionSnapshot};
use crate::{settings::Reset, types::TopicPartition};

#[derive(Debug)]
pub(in crate::fetch) enum Verdict {
    Intact,
    /// The log ends at this offset, before the position. The broker may be recovering or lagging, so check again later.
    Behind(u64),
    Truncated(Truncation),
    /// The position is one of an earlier log than this.
    Replaced(LogIdentity),
    /// The log does not match the run's checkpoint.
    Contradicts(Error),
}

/// The result of a read of the leader's log.
pub(super) enum Found<R> {
    /// At least one record. Compaction may have removed some of those requested.
    Records(R),
    /// Retention has deleted the records before this offset.
    Earliest(u64),
    /// The log ends at this offset, or earlier.
    End(u64),
    TooLarge,
}

pub(in crate::fetch) struct Verifier {
    pub(in crate::fetch) cx: Arc<Context>,
    pub(in crate::fetch) logs: LogClient,
    pub(in crate::fetch) history: SharedHistory,
    pub(in crate::fetch) identities: Arc<IdentityLookup>,
    pub(in crate::fetch) assigned_at: Instant,
    pub(in crate::fetch) partition: TopicPartition,
    pub(in crate::fetch) leader: Address,
    pub(in crate::fetch) member: Member,
    /// The partition's state when the fetcher started.
    pub(in crate::fetch) state: PartitionSnapshot,
}

impl Verifier {
    /// Checks the log. From the first sign of a loss until it is cleared up, this also limits the partition's commits.
    pub(in crate::fetch) async fn verify(&self, position: u64, group: &Group) -> Result<Verdict, RequestError> {
        if let Some(replaced) = Box::pin(self.identify()).await? {
            return Ok(replaced);
        }
        self.settle_claim().await?;
        let PartitionSnapshot { epoch, fetch_epoch, .. } = self.state;
        if let Some(checkpoint) = self.cx.delivery.checkpoints.unverified(&self.partition, epoch, fetch_epoch) {
            return Box::pin(self.verify_checkpoint(checkpoint, group)).await;
        }

        let known = self.history.lock().begin_check(position);
        let verdict = if position == 0 && self.lowest_end().is_none() {
            Verdict::Intact
        } else if known.is_empty() {
            self.verify_start(position, group).await?
        } else {
            let comparison = self.compare(known, position, group).await?;
            if let Some(offset) = comparison.first_damaged() {
                self.report_damage(offset);
            }
            self.judge(position, comparison, group).await?
        };

        if matches!(verdict, Verdict::Intact) {
            if self.cx.delivery.end.is_doubtful(&self.partition) && self.state.is_within_committed() {
                let log_end = self.log_end(group).await?;
                self.cx.delivery.end.replace_stale(&self.partition, position, log_end);
            }
            self.history.lock().on_intact();
            let identity = self.history.lock().identity;
            self.cx.delivery.checkpoints.set_log(&self.partition, epoch, fetch_epoch, identity);
            self.limit_commits(None);
        }
        Ok(verdict)
    }

    /// Checks a position that this consumer has not read up to, and takes a first fingerprint for later checks.
    async fn verify_start(&self, position: u64, group: &Group) -> Result<Verdict, RequestError> {
        let must_exist = self.state.is_within_committed();
        let mut comparison = Comparison::new(Vec::new());
        match self.probe(position - 1, 1, group).await? {
            // An empty response alone proves nothing, because a broker does not read what it has not flushed.
            Found::End(end) if must_exist && (end + 1 < position || self.log_end(group).await? < position) => {
                self.on_short(position, end).await?;
                comparison.on_end(end);
            }
            // A log that was too short may have grown by other records.
            _ if must_exist && self.lowest_end().is_some() => {}
            Found::Records(records) if records[0].offset < position => {
                self.history.lock().fingerprints.add(records[0]);
                return Ok(Verdict::Intact);
            }
            // A `read_uncommitted` fetch past the end fails, and causes an offset reset.
            Found::End(_) if !must_exist && self.logs.isolation == Isolation::ReadCommitted => {
                // If the brokers cannot answer now, the periodic check reports the position.
                let _ = self.check_chosen_position(position, group).await;
                return Ok(Verdict::Intact);
            }
            _ => return Ok(Verdict::Intact),
        }
        self.judge(position, comparison, group).await
    }

    /// Reports a position past the end of the log at once, because the log may reach it before a periodic check.
    async fn check_chosen_position(&self, position: u64, group: &Group) -> Result<(), RequestError> {
        let end = self.log_end(group).await?;
        if end < position {
            let leader = self.logs.confirmed_leader(self.partition.partition).await?;
            self.expect_leader(&leader)?;
            report_past_end(&self.cx, &self.partition, position, end);
        }
        Ok(())
    }

    async fn compare(&self, known: Vec<Fingerprint>, position: u64, group: &Group) -> Result<Comparison, RequestError> {
        let mut comparison = Comparison::new(known);
        let mut max_records = u64::MAX;
        while let Some(mut page) = comparison.next_page(self.lowest_end().is_some()) {
            while !page.is_empty() {
                let count = max_records.min(page.end - page.start) as u32;
                match self.probe(page.start, count, group).await? {
                    Found::Records(records) => {
                        comparison.on_records(&records);
                        page.start = page.start.max(records[records.len() - 1].offset).saturating_add(1);
                    }
                    Found::Earliest(earliest) => {
                        comparison.on_earliest(earliest);
                        page.start = earliest;
                    }
                    Found::End(end) => {
                        comparison.on_end(end);
                        self.on_short(position, end).await?;
                        break;
                    }
                    Found::TooLarge if count > 1 => max_records = 1,
                    Found::TooLarge => page.start += 1,
                }
                if comparison.first_change().is_some() {
                    self.limit_commits(Some(0));
                }
            }
        }
        Ok(comparison)
    }

    async fn judge(&self, position: u64, mut comparison: Comparison, group: &Group) -> Result<Verdict, RequestError> {
        if let Some(end) = comparison.end()
            && comparison.proven_end().is_none()
        {
            // An empty response does not say where the log ends.
            let end = end.min(self.log_end(group).await?);
            comparison.on_end(end);
            self.on_short(position, end).await?;
        }

        let mut proven = comparison.proven_end();
        let lowest_end = self.lowest_end();
        // A log that was too short has only been behind if a record that was missing is back.
        let is_complete = lowest_end.is_none() || proven > lowest_end;
        if !comparison.has_diverged() && is_complete {
            // A new owner starts with one fingerprint, which can neither locate a loss nor show that its value repeats.
            self.history.lock().fingerprints.add_earlier(comparison.found());
            return Ok(Verdict::Intact);
        }

        let first_lost = [comparison.first_change(), lowest_end].into_iter().flatten().min().unwrap_or(0);
        if position <= first_lost && (self.is_sought(position) || position == 0) {
            proven = proven.max(Some(position));
        }
        self.limit_commits(Some(proven.unwrap_or(0).min(first_lost)));

        // A member's assignment has ended with the old log, and the next one gives it a position in the new log.
        if !self.has_group()
            && let Some(replaced) = Box::pin(self.check_identity()).await?
        {
            return Ok(replaced);
        }

        let is_only_short = comparison.first_change().is_none() && proven < Some(position);
        if is_only_short && let Some(end) = comparison.end() {
            let may_catch_up = self.history.lock().may_catch_up(proven, end, self.cx.settings.stop_at_end());
            if may_catch_up {
                return Ok(Verdict::Behind(end));
            }
        }

        // A former leader's copy can also have records that were never replicated.
        let leader = self.logs.confirmed_leader(self.partition.partition).await?;
        self.expect_leader(&leader)?;

        let Bounds { earliest, log_end, .. } = self.bounds().await?;
        let (offset, evidence) = match proven {
            Some(proven) => {
                let matching_end = comparison.matching_end().unwrap_or(0).min(first_lost);
                match matching_end.checked_sub(MAX_REPEATS) {
                    Some(bound) if bound > proven => (bound, Evidence::Unlocated),
                    _ => (proven, Evidence::Located),
                }
            }
            None if comparison.has_diverged() => {
                (self.guess_divergence(position, first_lost).max(earliest), Evidence::Unlocated)
            }
            None => (first_lost.max(earliest), Evidence::CaughtUp),
        };
        if evidence == Evidence::CaughtUp {
            self.cx.delivery.end.replace_stale(&self.partition, position, log_end);
        }
        let log_end = comparison.end().or(lowest_end).unwrap_or(log_end);
        Ok(Verdict::Truncated(Truncation { offset, evidence, earliest, log_end }))
    }

    /// Warns, once for each leader, that its copy of the binary record at `offset` is not what was fetched earlier.
    fn report_damage(&self, offset: u64) {
        let is_new = self.history.lock().on_damaged(&self.leader);
        if !is_new {
            return;
        }
        let Self { partition, leader, .. } = self;
        let message = format!(
            "the binary records of {partition} are damaged on its leader {leader}: its copy of offset {offset} has \
             U+FFFD in place of each byte that is not UTF-8, because of a defect in the brokers' replication. Every \
             binary record that this broker received as a follower is delivered like that. Only the broker that led \
             when a record was written has it intact, so make that one the leader again, and have the producers \
             write keys and values as text, such as base64"
        );
        logging::warn!(target: "cursus_consumer::stalled", "{message}");
        self.cx.health.status().last_error = Some(message);
    }

    /// Chooses where to continue if the loss begins at `first_lost` or anywhere before it.
    fn guess_divergence(&self, position: u64, first_lost: u64) -> u64 {
        let bound = first_lost.saturating_sub(MAX_REPEATS);
        let oldest = self.history.lock().fingerprints.all().first().map_or(position, |oldest| oldest.offset);
        match self.cx.settings.reset() {
            Reset::Earliest | Reset::Latest => bound,
            Reset::Error => oldest.clamp(bound, first_lost),
        }
    }

    /// Whether the application has chosen this position, and so expects no record before it.
    fn is_sought(&self, position: u64) -> bool {
        self.state.sought == Some(position)
    }

    fn lowest_end(&self) -> Option<u64> {
        self.history.lock().lowest_end()
    }

    pub(super) async fn on_short(&self, position: u64, end: u64) -> Result<(), RequestError> {
        self.history.lock().on_short(Claim { broker: self.leader.clone(), position, end });
        self.settle_claim().await
    }

    /// Finds out whether the broker that has reported a short log, if one has, is the leader.
    async fn settle_claim(&self) -> Result<(), RequestError> {
        let Some(claim) = self.history.lock().claim() else { return Ok(()) };
        // The log may have been shorter still, and have grown since.
        self.limit_commits(Some(0));
        let leader = self.logs.confirmed_leader(self.partition.partition).await?;
        self.history.lock().settle(&claim, &leader);
        self.expect_leader(&leader)
    }

    pub(super) fn expect_leader(&self, leader: &Address) -> Result<(), RequestError> {
        if *leader == self.leader {
            return Ok(());
        }
        Err(RequestError::Unsent(format!("{} no longer leads {}: {leader} does", self.leader, self.partition)))
    }

    pub(super) fn limit_commits(&self, limit: Option<u64>) {
        self.cx.delivery.offsets.limit_commits(&self.partition, self.state.epoch, limit);
    }

    /// Like [`read`](Self::read), and returns the records' fingerprints.
    async fn probe(&self, offset: u64, count: u32, group: &Group) -> Result<Found<Vec<Fingerprint>>, RequestError> {
        Ok(match self.read(offset, count, group).await? {
            Found::Records(batch) => {
                Found::Records((0..batch.len()).map(|index| Fingerprint::of_whole(&batch, index)).collect())
            }
            Found::Earliest(earliest) => Found::Earliest(earliest),
            Found::End(end) => Found::End(end),
            Found::TooLarge => Found::TooLarge,
        })
    }

    /// Reads the raw log, in which an open transaction or a lagging high watermark hides no record.
    pub(super) async fn read(
        &self,
        offset: u64,
        count: u32,
        group: &Group,
    ) -> Result<Found<RecordBatch>, RequestError> {
        let request = Consume {
            topic: self.partition.topic.clone(),
            partition: self.partition.partition,
            offset,
            member: self.member.clone(),
            group: Some(group.clone()),
            generation: None,
            isolation: Some(Isolation::ReadUncommitted),
            batch: Some(count),
            wait_ms: None,
        };
        let partitions = std::slice::from_ref(&self.partition);
        let connection = self.cx.pool.probe(&self.leader, ProbeKind::Position, partitions).await?;
        let result = connection.call(&request, Duration::ZERO).await;
        if let Ok(reply) = &result
            && let Some(problem) = wrong_partition(&self.partition, &reply.0)
        {
            connection.poison();
            return Err(RequestError::Corrupt(format!("{}: {problem}", self.leader)));
        }

        match result {
            Ok(reply) if reply.0.is_empty() => Ok(Found::End(offset)),
            Ok(reply) => {
                self.cx.health.status().fetched_bytes += reply.0.frame().len() as u64;
                Ok(Found::Records(reply.0))
            }
            Err(RequestError::Broker(error)) => match error.meaning() {
                Meaning::OutOfRange { earliest, .. } if offset < earliest => Ok(Found::Earliest(earliest)),
                Meaning::OutOfRange { latest, .. } => Ok(Found::End(latest.min(offset))),
                Meaning::ReplyTooLarge => Ok(Found::TooLarge),
                _ => Err(RequestError::Broker(error)),
            },
            Err(error) => Err(error),
        }
    }

    /// Returns where the log ends. A recovering partition reports 0, but still serves its records.
    pub(super) async fn log_end(&self, group: &Group) -> Result<u64, RequestError> {
        let end = self.bounds().await?.log_end;
        if end == 0 && !matches!(self.probe(0, 1, group).await?, Found::End(_)) {
            return Err(RequestError::Unsent(format!("{} is recovering {}", self.leader, self.partition)));
        }
        Ok(end)
    }

    async fn bounds(&self) -> Result<Bounds, RequestError> {
        let TopicPartition { topic, partition } = self.partition.clone();
        let request = ListOffsets { topic, partition: Some(partition) };
        let reply = self.cx.pool.call(&self.leader, &request, None).await?;
        let bounds = reply.partitions.into_iter().find(|bounds| bounds.partition == partition);
        bounds.ok_or_else(|| RequestError::Unsent(format!("{} reports no offsets for {}", self.leader, self.partition)))
    }
}
