//! The state of one assigned partition.

use std::collections::VecDeque;
use std::ops::Range;

use tokio::time::{Duration, Instant};

use super::checkpoint::CheckpointState;
use super::commits::CommitHistory;
use super::deliveries::Deliveries;
use super::demand::Waiter;
use super::log_end::LogEnd;
use super::nacks::Nacks;
use super::progress::Progress;
use super::usage::Usage;
use crate::batch::{AssignmentEpoch, Slice};
use crate::delivery::state::end_offsets::PartitionEnd;

/// An assigned partition's buffered records, progress and flags. See the [module documentation](crate::delivery) for the
/// epochs.
#[derive(Debug, Default)]
pub(crate) struct PartitionState {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) fetch_epoch: u64,
    pub(crate) progress: Progress,
    pub(crate) commits: CommitHistory,
    pub(crate) queue: VecDeque<Slice>,
    /// The offset after the buffered records.
    pub(crate) fetched: u64,
    /// The last offsets that were proven to hold nothing for the application. See `delivery/gaps.rs`.
    pub(crate) gap: Range<u64>,
    /// Where fetching restarted after the application's last seek.
    pub(crate) sought: Option<u64>,
    /// The committed offset, if that seek went below it. A rebalance ends such a replay, because it returns there.
    pub(crate) replay_end: Option<u64>,
    pub(crate) buffered: u64,
    /// The part of `buffered` that belongs to records which handlers have taken from the first buffered frame.
    pub(in crate::delivery::state) retained: u64,
    pub(in crate::delivery::state) usage: Usage,
    /// The fetchers that wait until the partition is resumed, or the application has taken more of its records.
    pub(in crate::delivery::state) deferred: Vec<Waiter>,
    pub(crate) paused: bool,
    /// Paused internally, because the partition's handlers have stalled.
    pub(crate) throttled: bool,
    /// Paused internally, because the member's session may have expired.
    pub(crate) suspended: bool,
    /// When `paused` or `suspended` last changed.
    pub(crate) pause_changed_at: Option<Instant>,
    /// Buffered records were evicted during a pause, and must be fetched again on resume.
    pub(crate) evicted: bool,
    /// The partition is being revoked or unsubscribed. No more records are delivered, but commits still succeed.
    pub(crate) revoking: bool,
    /// When the revocation ends even if records are unfinished, once the engine has decided that.
    pub(crate) release_at: Option<Instant>,
    /// Handlers are consuming the partition, so a revocation or stop must wait until they have finished with it.
    pub(crate) is_held: bool,
    /// The revocation callback was queued, or is not needed.
    pub(crate) is_reported: bool,
    /// The offset named in the last warning about a long-unfinished record, so that the warning is not repeated.
    pub(crate) reported_stall: Option<u64>,
    pub(crate) nacks: Option<Nacks>,
    pub(in crate::delivery::state) deliveries: Deliveries,
    pub(crate) log_end: LogEnd,
    /// How long the last fetch request that brought records took.
    pub(crate) fetch_time: Option<Duration>,
    /// Set with `stop_at_end`. No record from this end on enters the buffer.
    pub(crate) end: Option<PartitionEnd>,
    /// The group's committed offset at the last periodic check. It is used only for statistics, and never moves the
    /// position.
    pub(crate) observed_commit: Option<u64>,
    /// Only a run with checkpoints uses it.
    pub(crate) checkpoint: CheckpointState,
}

impl PartitionState {
    /// Lets the fetches after a seek have their full size at once.
    pub(crate) fn skip_slow_start(&mut self) {
        self.usage.records_since_seek = None;
    }

    pub(in crate::delivery::state) fn new(epoch: AssignmentEpoch, Start { position, committed }: Start) -> Self {
        let progress = Progress::new(position);
        let commits = CommitHistory::new(committed);
        Self { epoch, progress, commits, fetched: position, ..Self::default() }
    }

    pub(crate) fn snapshot(&self) -> PartitionSnapshot {
        let position = self.progress.position();
        PartitionSnapshot {
            epoch: self.epoch,
            fetch_epoch: self.fetch_epoch,
            seek_epoch: self.progress.seek_epoch(),
            position,
            fetched: self.fetched,
            sought: self.sought,
            committed: self.commits.committed(),
            commit_floor: self.commits.floor(),
            has_seeked: self.commits.has_seeked(),
            lost_commit: self.commits.lost(),
            commit_limit: self.commits.limit,
            buffered: self.buffered,
            has_undelivered: self.buffered > 0 || position < self.progress.dequeued_end(),
            is_parked: self.is_parked(),
            is_fetched_to_end: self.is_fetched_to_end(),
            revoking: self.revoking,
        }
    }

    /// Returns the end of the gap that `offset` is in, or else `offset`.
    pub(crate) fn past_gap(&self, offset: u64) -> u64 {
        if self.gap.contains(&offset) { self.gap.end } else { offset }
    }

    /// Whether the application has yet to receive some records of a replay.
    pub(crate) fn has_unfinished_replay(&self) -> bool {
        let position = self.past_gap(self.progress.position());
        // The committed offset may lie behind control records, or beyond the end of the log.
        let is_at_log_end = self.log_end.lag(position) == Some(0);
        self.replay_end.is_some_and(|end| position < end) && !is_at_log_end
    }

    /// The record that keeps being delivered, unless the application has got past it.
    pub(crate) fn stuck_at(&self) -> Option<u64> {
        self.deliveries.repeated().filter(|offset| self.progress.first_unfinished() <= *offset)
    }

    pub(crate) fn is_parked(&self) -> bool {
        self.paused || self.throttled || self.suspended
    }

    /// Whether `stop_at_end` leaves nothing more to fetch.
    pub(crate) fn is_fetched_to_end(&self) -> bool {
        let committed = if self.commits.has_seeked() { None } else { self.commits.committed() };
        let gap = self.fetched..self.past_gap(self.fetched);
        self.end.is_some_and(|end| end.is_reached(self.fetched, committed) || end.is_behind(gap))
    }

    /// Whether the record with this offset is buffered, or will be fetched.
    pub(in crate::delivery::state) fn will_deliver(&self, offset: u64) -> bool {
        let later = self.queue.partition_point(|slice| slice.next_offset() <= offset);
        offset >= self.fetched || self.queue.get(later).is_some_and(|slice| slice.first_offset() <= offset)
    }

    /// Whether the slice was fetched under the current assignment and since the last seek.
    pub(crate) fn is_source_of(&self, slice: &Slice) -> bool {
        self.epoch == slice.epoch && self.progress.seek_epoch() == slice.seek_epoch
    }

    /// Returns the records of a delivered slice that can still be finished, if there are any.
    pub(crate) fn valid_part(&self, slice: &Slice) -> Option<Slice> {
        if slice.epoch != self.epoch {
            return None;
        }
        slice.before(self.progress.void_from(slice.seek_epoch))
    }

    /// The offset for an automatic commit, unless it is committed already.
    pub(crate) fn uncommitted(&self) -> Option<u64> {
        let processed = self.progress.processed().max(self.commits.withheld())?;
        let offset = processed.min(self.commits.limit.unwrap_or(u64::MAX));
        (self.commits.committed().unwrap_or(0) < offset).then_some(offset)
    }

    /// The highest offset that a commit may have without covering records that the log has lost, or may have lost.
    pub(crate) fn commit_ceiling(&self) -> Option<u64> {
        let reread = self.progress.dequeued_end();
        if reread < self.commits.read_before_reset() {
            Some(reread.min(self.commits.limit.unwrap_or(u64::MAX)))
        } else {
            self.commits.limit
        }
    }

    /// Records a successful commit by this consumer.
    pub(crate) fn confirm_commit(&mut self, offset: u64) {
        self.commits.confirm(offset);
        self.finish_committed(offset);
    }

    /// Records the group's committed offset.
    pub(crate) fn learn_commit(&mut self, offset: u64) {
        self.commits.learn(offset);
        self.finish_committed(offset);
    }

    /// Records that the application has passed these records to a commit.
    pub(crate) fn begin_commit(&mut self, offsets: Range<u64>) {
        self.progress.begin_commit(offsets);
        // No request is sent for replayed records that are committed already.
        if let Some(committed) = self.commits.committed() {
            self.progress.confirm_committing(committed);
        }
    }

    /// Finishes the records that a commit of `offset` covers. A commit from before the last seek covers only the records
    /// that were passed to it, and that the seek has not asked for again.
    pub(crate) fn finish_committed(&mut self, offset: u64) {
        self.progress.confirm_committing(offset);
        if self.commits.is_since_seek(offset) {
            self.progress.finish_committed(offset);
            // Records that have not left the buffer are delivered despite the commit, so their skips must stay. The position
            // passes a skipped record at once, and can therefore be ahead of the fetcher.
            let passed = self.progress.dequeued_end().min(self.fetched);
            self.progress.forget_skipped(0..offset.min(passed));
        }
    }
}

/// A copy of an assigned partition's offsets and flags, for the engine and for queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionSnapshot {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) fetch_epoch: u64,
    pub(crate) seek_epoch: u64,
    pub(crate) position: u64,
    pub(crate) fetched: u64,
    pub(crate) sought: Option<u64>,
    pub(crate) committed: Option<u64>,
    /// See [`CommitHistory::floor`].
    pub(crate) commit_floor: Option<u64>,
    pub(crate) has_seeked: bool,
    /// The highest offset that was submitted for records which the log has since lost, or 0. A lower commit cannot be
    /// stored, but is no error of the application.
    pub(crate) lost_commit: u64,
    /// See [`CommitHistory::limit`].
    pub(crate) commit_limit: Option<u64>,
    pub(crate) buffered: u64,
    /// Records are buffered, or queued for a handler.
    pub(crate) has_undelivered: bool,
    pub(crate) is_parked: bool,
    pub(crate) is_fetched_to_end: bool,
    pub(crate) revoking: bool,
}

impl PartitionSnapshot {
    /// Whether the group's committed offset shows that the log once reached the fetch position. One that the application
    /// has chosen may be past the end.
    pub(crate) fn is_within_committed(&self) -> bool {
        self.committed >= Some(self.fetched) && self.sought != Some(self.fetched)
    }

    /// The committed offset, if it covers lost records and the position has not reached it again.
    pub(crate) fn unreached_commit(&self) -> Option<u64> {
        self.committed.filter(|offset| self.fetched < *offset && *offset <= self.lost_commit)
    }
}

/// The start offset and the committed offset of a newly assigned partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) position: u64,
    pub(crate) committed: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_keeps_the_skip_of_a_record_that_is_still_to_be_fetched() {
        let mut state = PartitionState::default();
        state.progress.skip(1);
        state.fetched = 1;
        state.progress.deliver(0..1, Instant::now());
        assert_eq!(state.progress.position(), 2);

        state.confirm_commit(2);
        assert_eq!(state.progress.unskipped(&(1..4)).first(), Some(&(2..4)));
    }
}
