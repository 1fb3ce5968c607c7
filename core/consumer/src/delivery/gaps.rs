//! Lets commits pass *gaps*: offsets that are proven to hold nothing for the application, such as a transaction's marker
//! and aborted records. A commit that stopped before them would leave a lag, and their deletion would look like a loss.
//!
//! A gap moves neither the fetcher nor the partition's progress, so it never finishes a record. It only raises a commit,
//! or the position that the application asks for, once that has reached it.

use std::ops::Range;
use std::sync::Arc;

use tokio::time::Instant;

use super::state::{FinishRule, Inner, Monitor, PartitionState};
use crate::batch::{AssignmentEpoch, FencedOffset, FencedOffsets};
use crate::types::TopicPartition;

pub(crate) struct Gaps(pub(super) Arc<Monitor>);

impl Gaps {
    /// Replaces a partition's gap, unless the partition has been moved or reassigned since `fetch_epoch`.
    pub(crate) fn set(&self, partition: &TopicPartition, epoch: AssignmentEpoch, fetch_epoch: u64, gap: Range<u64>) {
        let mut inner = self.0.lock_keeping_leases();
        let Some(state) = inner.buffer.current(partition, epoch) else { return };
        if state.fetch_epoch != fetch_epoch {
            return;
        }
        state.log_end.on_gap(gap.clone());
        state.gap = gap;
        // A job's last batch may be waiting for further records.
        if state.is_fetched_to_end() {
            inner.request_wake_up();
        }
    }

    /// Returns the end of the gap that `offset` is in, or else `offset`.
    pub(crate) fn end_from(&self, partition: &TopicPartition, offset: u64) -> u64 {
        self.0.lock_keeping_leases().buffer.get(partition).map_or(offset, |state| state.past_gap(offset))
    }

    /// Whether the log is known to have more than `count` offsets from `offset` on.
    pub(crate) fn has_backlog(&self, partition: &TopicPartition, offset: u64, count: u64) -> bool {
        let inner = self.0.lock_keeping_leases();
        inner.buffer.get(partition).is_some_and(|state| state.log_end.lag(offset) > Some(count))
    }

    /// Whether the log was known at `time` to have offsets from `offset` on that are not part of the gap.
    pub(crate) fn had_more_offsets(&self, partition: &TopicPartition, offset: u64, time: Instant) -> bool {
        let inner = self.0.lock_keeping_leases();
        inner.buffer.get(partition).is_some_and(|state| state.log_end.known_at(time) > Some(state.past_gap(offset)))
    }
}

/// Returns the offset that a commit of `offset` stores.
pub(super) fn past_gap(inner: &Inner, partition: &TopicPartition, state: &PartitionState, offset: u64) -> u64 {
    // The application may repeat its last commit, even in a later assignment. That must not look like going back.
    let offset = match inner.passed_gaps.get(partition) {
        Some(passed) if passed.contains(&offset) && passed.end == state.commits.submitted() => passed.end,
        _ => offset,
    };
    if state.commit_ceiling().is_some() { offset } else { state.past_gap(offset) }
}

/// Raises the offsets of a commit that have reached a gap.
pub(super) fn pass(inner: &mut Inner, offsets: &mut FencedOffsets) {
    for (partition, FencedOffset { offset, .. }) in offsets {
        let state = &inner.buffer[partition];
        *offset = past_gap(inner, partition, state, *offset);
        if state.gap.is_empty() || state.gap.end != *offset {
            continue;
        }

        let mut passed = state.gap.clone();
        if let Some(earlier) = inner.passed_gaps.get(partition)
            && earlier.end >= passed.start
        {
            passed.start = passed.start.min(earlier.start);
        }
        inner.passed_gaps.insert(partition.clone(), passed);
    }
}

/// Returns the offset from which a commit that names no records must [`pass`] the gap, if the application has finished
/// everything before it, and nothing else is left to commit.
pub(super) fn reached(state: &PartitionState) -> Option<u64> {
    let committed = state.commits.committed().unwrap_or(0);
    let has_finished = state.progress.first_unfinished() >= state.gap.start;
    (state.gap.contains(&committed) && has_finished && state.commit_ceiling().is_none()).then_some(committed)
}

/// Whether the consumer may commit a gap although the application has not asked for a commit.
pub(super) fn are_committed_automatically(inner: &Inner) -> bool {
    inner.rule() != FinishRule::Commit || inner.polls.has_run
}
