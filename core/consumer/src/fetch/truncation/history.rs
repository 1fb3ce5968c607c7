//! The consumer's knowledge of one partition's log, which outlives an assignment.

use std::ops::Range;
use std::sync::Arc;

use cursus_nonpoison::{Mutex, MutexGuard};
use cursus_wire::RecordBatch;
use tokio::time::{Duration, Instant};

use super::fingerprints::{Fingerprint, Fingerprints};
use crate::log_identity::LogIdentity;
use crate::{address::Address, batch::AssignmentEpoch, delivery::PartitionSnapshot};

/// How long a log that ends before the position may stay as it is before it counts as truncated.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The same, for a log that grows, but only by records that have no fingerprint. It may be catching up.
const GROWING_TIME: Duration = Duration::from_secs(60);

/// A [`LogHistory`] that the partition's fetchers and the engine share.
#[derive(Clone, Default)]
pub(in crate::fetch) struct SharedHistory(Arc<Mutex<LogHistory>>);

impl SharedHistory {
    pub(in crate::fetch) fn lock(&self) -> MutexGuard<'_, LogHistory> {
        self.0.lock()
    }
}

#[derive(Default)]
pub(in crate::fetch) struct LogHistory {
    /// The log that everything below refers to, if the brokers identify it.
    pub(in crate::fetch) identity: Option<LogIdentity>,
    /// The last assignment that has looked up the identity.
    identified_in: Option<AssignmentEpoch>,
    pub(in crate::fetch) fingerprints: Fingerprints,
    /// The last offsets that are known to have held nothing for the application, so that their deletion is no loss.
    pub(in crate::fetch) gap: Range<u64>,
    /// A report of a short log whose broker has not been confirmed as the leader yet.
    claim: Option<Claim>,
    shortfall: Option<Shortfall>,
    lost_commit: Option<LostCommit>,
    /// The leaders whose binary records have been found to be damaged.
    damaged_leaders: Vec<Address>,
}

/// Lost records that the group may have committed.
struct LostCommit {
    offsets: Range<u64>,
    /// The assignment that last went back for them.
    epoch: AssignmentEpoch,
}

/// A broker's report that the log ends before the position.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::fetch) struct Claim {
    pub(in crate::fetch) broker: Address,
    pub(in crate::fetch) position: u64,
    pub(in crate::fetch) end: u64,
}

/// The log has been seen without records that it once had, and nothing shows yet whether it is truncated or only behind.
struct Shortfall {
    /// The highest position that the log was too short for.
    position: u64,
    lowest_end: u64,
    /// The offset below which the log is known to be unchanged.
    proven: Option<u64>,
    /// When `proven` last changed.
    proven_at: Instant,
    end: u64,
    /// When `end` last changed.
    end_at: Instant,
}

impl LogHistory {
    pub(in crate::fetch) fn is_identified_in(&self, epoch: AssignmentEpoch) -> bool {
        self.identified_in == Some(epoch)
    }

    /// Notes the log in which a new assignment has its position, and forgets what is known about any other.
    pub(in crate::fetch) fn on_assigned(&mut self, epoch: AssignmentEpoch, identity: Option<LogIdentity>) {
        if self.identity.zip(identity).is_some_and(|(known, current)| known.is_replaced_by(current)) {
            *self = Self::default();
        }
        self.identity = identity;
        self.identified_in = Some(epoch);
    }

    /// Notes the records of a batch that was fetched from `position`.
    pub(in crate::fetch) fn add_batch(&mut self, batch: &RecordBatch, position: u64) {
        self.fingerprints.add_batch(batch, position);
        if batch.has_record_within(&self.gap) {
            self.gap = 0..0;
        }
    }

    /// Returns the end of the gap that `offset` is in, or else `offset`.
    pub(in crate::fetch) fn past_gap(&self, offset: u64) -> u64 {
        if self.gap.contains(&offset) { self.gap.end } else { offset }
    }

    /// Returns the fingerprints that can vouch for the records before `position`. If a seek or another member has moved
    /// past all that is known about the log, that is discarded.
    pub(super) fn begin_check(&mut self, position: u64) -> Vec<Fingerprint> {
        // A new assignment starts behind the gap that the last commit has passed.
        let records_end = if position <= self.gap.end { position.min(self.gap.start) } else { position };
        if !self.fingerprints.reach(records_end) {
            self.fingerprints.forget_from(0);
            let is_affected = |shortfall: &Shortfall| shortfall.lowest_end < position && position <= shortfall.position;
            if !self.shortfall.as_ref().is_some_and(is_affected) {
                self.shortfall = None;
            }
        }
        self.fingerprints.all().to_vec()
    }

    /// The lowest end of the log since it was last verified, if it has been too short.
    pub(super) fn lowest_end(&self) -> Option<u64> {
        self.shortfall.as_ref().map(|shortfall| shortfall.lowest_end)
    }

    /// Records a report of a short log. Returns true if the log has not been reported that short yet, so that the claim
    /// must be [settled](Self::settle).
    pub(in crate::fetch) fn on_short(&mut self, claim: Claim) -> bool {
        if let Some(shortfall) = &mut self.shortfall {
            shortfall.position = shortfall.position.max(claim.position);
        }

        let is_below_shortfall = self.lowest_end().is_none_or(|end| claim.end < end);
        let is_below_open_claim = self.claim.as_ref().is_none_or(|open| claim.end < open.end);
        let is_new = is_below_shortfall && is_below_open_claim;
        if is_new {
            self.claim = Some(claim);
        }
        is_new
    }

    pub(super) fn claim(&self) -> Option<Claim> {
        self.claim.clone()
    }

    /// Accepts a claim if it came from the confirmed `leader`, and otherwise discards it.
    pub(in crate::fetch) fn settle(&mut self, claim: &Claim, leader: &Address) {
        if self.claim.as_ref() != Some(claim) {
            return;
        }
        self.claim = None;
        if claim.broker != *leader {
            return;
        }

        let Claim { position, end, .. } = *claim;
        let now = Instant::now();
        let first = Shortfall { position, lowest_end: end, proven: None, proven_at: now, end, end_at: now };
        self.shortfall.get_or_insert(first).lowest_end = end;
    }

    /// Whether to keep waiting for a short log that ends at `end`, and is unchanged below `proven`.
    pub(super) fn may_catch_up(&mut self, proven: Option<u64>, end: u64, must_decide: bool) -> bool {
        let Some(shortfall) = &mut self.shortfall else { return false };
        // Waiting for an empty log delays no record, so that time counts only if the caller needs a decision.
        let is_free = end == 0 && !must_decide;
        if shortfall.proven != proven || is_free {
            shortfall.proven = proven;
            shortfall.proven_at = Instant::now();
        }
        if shortfall.end != end || is_free {
            shortfall.end = end;
            shortfall.end_at = Instant::now();
        }
        shortfall.end_at.elapsed() < IDLE_TIME && shortfall.proven_at.elapsed() < GROWING_TIME
    }

    /// Records that `leader` has damaged copies of binary records. Returns whether that is news.
    pub(super) fn on_damaged(&mut self, leader: &Address) -> bool {
        let is_new = !self.damaged_leaders.contains(leader);
        if is_new {
            self.damaged_leaders.push(leader.clone());
        }
        is_new
    }

    /// Starts afresh at a checkpoint, with the fingerprint of the record before it if the log has one.
    pub(in crate::fetch) fn restart_with(&mut self, fingerprint: Option<Fingerprint>) {
        let damaged_leaders = std::mem::take(&mut self.damaged_leaders);
        *self = Self { identity: self.identity, identified_in: self.identified_in, damaged_leaders, ..Self::default() };
        if let Some(fingerprint) = fingerprint {
            self.fingerprints.add(fingerprint);
        }
    }

    pub(super) fn on_intact(&mut self) {
        self.shortfall = None;
    }

    /// Records that the position has gone back to `offset`. `state` is the partition's state after that.
    pub(in crate::fetch) fn on_truncated(&mut self, offset: u64, state: &PartitionSnapshot) {
        self.shortfall = None;
        self.fingerprints.forget_from(offset);
        self.gap = 0..0;

        let start = match &self.lost_commit {
            Some(earlier) if state.committed <= Some(earlier.offsets.end) => earlier.offsets.start.min(offset),
            _ => offset,
        };
        let offsets = start..state.lost_commit;
        self.lost_commit = (!offsets.is_empty()).then_some(LostCommit { offsets, epoch: state.epoch });
    }

    /// Returns where a new assignment must go back to if it starts at an offset that was committed for lost records.
    /// Brokers cannot lower that offset, so it would skip the records that have replaced them.
    pub(in crate::fetch) fn start_of_new_assignment(&mut self, state: &PartitionSnapshot) -> Option<u64> {
        let lost = self.lost_commit.as_mut()?;
        if lost.epoch == state.epoch {
            return None;
        }

        let is_affected =
            state.seek_epoch == 0 && lost.offsets.start < state.fetched && state.fetched <= lost.offsets.end;
        if !is_affected {
            self.lost_commit = None;
            return None;
        }
        lost.epoch = state.epoch;
        Some(lost.offsets.start)
    }
}
