//! The consumer's knowledge of one partition's log, which outlives an assignment.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::{Duration, Instant};

use super::fingerprints::{Fingerprint, Fingerprints};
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(in crate::fetch) struct LogHistory {
    pub(in crate::fetch) fingerprints: Fingerprints,
    /// A report of a short log whose broker has not been confirmed as the leader yet.
    claim: Option<Claim>,
    shortfall: Option<Shortfall>,
    /// The offsets of lost records that the group may have committed, and the assignment that last went back for them.
    lost_commit: Option<(Range<u64>, AssignmentEpoch)>,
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
    /// Returns the fingerprints that can vouch for the records before `position`. If a seek or another member has moved
    /// past all that is known about the log, that is discarded.
    pub(super) fn begin_check(&mut self, position: u64) -> Vec<Fingerprint> {
        if !self.fingerprints.reach(position) {
            self.fingerprints.forget_from(0);
            self.shortfall.take_if(|shortfall| !(shortfall.lowest_end + 1..=shortfall.position).contains(&position));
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
        let mut earlier = self.lowest_end().into_iter().chain(self.claim.as_ref().map(|claim| claim.end));
        let is_new = earlier.all(|end| claim.end < end);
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
        if self.claim.take_if(|open| open == claim).is_none() || claim.broker != *leader {
            return;
        }
        let (position, end, now) = (claim.position, claim.end, Instant::now());
        let first = Shortfall { position, lowest_end: end, proven: None, proven_at: now, end, end_at: now };
        self.shortfall.get_or_insert(first).lowest_end = end;
    }

    /// Whether to keep waiting for a short log that ends at `end`, and is unchanged below `proven`.
    pub(super) fn may_catch_up(&mut self, proven: Option<u64>, end: u64, is_job: bool) -> bool {
        let Some(shortfall) = &mut self.shortfall else { return false };
        // Waiting for an empty log delays no record, so that time does not count unless the consumer has to end.
        let is_free = end == 0 && !is_job;
        if shortfall.proven != proven || is_free {
            (shortfall.proven, shortfall.proven_at) = (proven, Instant::now());
        }
        if shortfall.end != end || is_free {
            (shortfall.end, shortfall.end_at) = (end, Instant::now());
        }
        shortfall.end_at.elapsed() < IDLE_TIME && shortfall.proven_at.elapsed() < GROWING_TIME
    }

    pub(super) fn on_intact(&mut self) {
        self.shortfall = None;
    }

    /// Records that the position has gone back to `offset`. `state` is the partition's state after that.
    pub(in crate::fetch) fn on_truncated(&mut self, offset: u64, state: &PartitionSnapshot) {
        self.shortfall = None;
        self.fingerprints.forget_from(offset);
        let earlier = self.lost_commit.take().filter(|(lost, _)| state.committed <= Some(lost.end));
        let start = earlier.map_or(offset, |(lost, _)| lost.start.min(offset));
        self.lost_commit = (start < state.lost_commit).then_some((start..state.lost_commit, state.epoch));
    }

    /// Returns where a new assignment must go back to if it starts at an offset that was committed for lost records.
    /// Brokers cannot lower that offset, so it would skip the records that have replaced them.
    pub(in crate::fetch) fn start_of_new_assignment(&mut self, state: &PartitionSnapshot) -> Option<u64> {
        let (lost, _) = self.lost_commit.take_if(|(_, epoch)| *epoch != state.epoch)?;
        let is_affected = state.seek_epoch == 0 && lost.start < state.fetched && state.fetched <= lost.end;
        self.lost_commit = is_affected.then(|| (lost.clone(), state.epoch));
        is_affected.then_some(lost.start)
    }
}
