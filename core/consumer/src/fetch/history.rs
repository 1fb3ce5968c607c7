//! The consumer's knowledge of one partition's log, which outlives an assignment.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::{Duration, Instant};

use super::fingerprints::{Fingerprint, Fingerprints};
use crate::{batch::AssignmentEpoch, delivery::PartitionSnapshot};

/// How long a log that ends before the position may stay as it is before it counts as truncated.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The same, for a log that grows, but only by records that have no fingerprint. It may be catching up.
const GROWING_TIME: Duration = Duration::from_secs(60);

/// A [`LogHistory`] that the partition's fetchers and the engine share.
#[derive(Clone, Default)]
pub(super) struct SharedHistory(Arc<Mutex<LogHistory>>);

impl SharedHistory {
    pub(super) fn lock(&self) -> MutexGuard<'_, LogHistory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(super) struct LogHistory {
    pub(super) fingerprints: Fingerprints,
    shortfall: Option<Shortfall>,
    /// The offsets of lost records that the group may have committed, and the assignment that last went back for them.
    lost_commit: Option<(Range<u64>, AssignmentEpoch)>,
}

/// The log ends before the position, and no record shows yet whether it is truncated or only behind.
#[derive(Clone, Copy)]
pub(super) struct Shortfall {
    position: u64,
    /// The offset after the last record that is known to be unchanged.
    matched: Option<u64>,
    /// When `matched` last changed.
    matched_at: Instant,
    end: u64,
    /// When `end` last changed.
    end_at: Instant,
    pub(super) lowest_end: u64,
}

impl Shortfall {
    pub(super) fn may_catch_up(&self) -> bool {
        self.end_at.elapsed() < IDLE_TIME && self.matched_at.elapsed() < GROWING_TIME
    }
}

impl LogHistory {
    /// Returns the fingerprint that vouches for all records before `position`. If a seek or another member has moved
    /// out of the range of the fingerprints, they are discarded.
    pub(super) fn anchor(&mut self, position: u64) -> Option<Fingerprint> {
        self.shortfall.take_if(|shortfall| shortfall.position != position);
        let all = self.fingerprints.all();
        let anchor = all.iter().find(|known| known.offset >= position - 1 && all[0].offset < position).copied();
        if anchor.is_none() {
            self.fingerprints.forget_from(0);
        }
        anchor
    }

    pub(super) fn shortfall(&self) -> Option<Shortfall> {
        self.shortfall
    }

    /// Records that the log ends at `end`, and is unchanged up to `matched`.
    pub(super) fn on_short(&mut self, position: u64, matched: Option<u64>, end: u64) -> Shortfall {
        let now = Instant::now();
        let first = Shortfall { position, matched, matched_at: now, end, end_at: now, lowest_end: end };
        let shortfall = self.shortfall.get_or_insert(first);
        if shortfall.matched != matched {
            (shortfall.matched, shortfall.matched_at) = (matched, now);
        }
        if shortfall.end != end {
            (shortfall.end, shortfall.end_at) = (end, now);
        }
        shortfall.lowest_end = shortfall.lowest_end.min(end);
        *shortfall
    }

    pub(super) fn on_intact(&mut self) {
        self.shortfall = None;
    }

    /// Records that the position has gone back to `offset`. `state` is the partition's state after that.
    pub(super) fn on_truncated(&mut self, offset: u64, state: &PartitionSnapshot) {
        self.shortfall = None;
        self.fingerprints.forget_from(offset);
        let earlier = self.lost_commit.take().filter(|(lost, _)| state.committed <= Some(lost.end));
        let start = earlier.map_or(offset, |(lost, _)| lost.start.min(offset));
        self.lost_commit = (start < state.lost_commit).then_some((start..state.lost_commit, state.epoch));
    }

    /// Returns where a new assignment must go back to if it starts at an offset that was committed for lost records.
    /// Brokers cannot lower that offset, so it would skip the records that have replaced them.
    pub(super) fn start_of_new_assignment(&mut self, state: &PartitionSnapshot) -> Option<u64> {
        let (lost, _) = self.lost_commit.take_if(|(_, epoch)| *epoch != state.epoch)?;
        let is_affected = state.seek_epoch == 0 && lost.start < state.fetched && state.fetched <= lost.end;
        self.lost_commit = is_affected.then(|| (lost.clone(), state.epoch));
        is_affected.then_some(lost.start)
    }
}
