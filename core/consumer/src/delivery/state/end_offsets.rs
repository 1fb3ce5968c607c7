//! The offsets at which a consumer with `stop_at_end` stops reading.

use std::collections::BTreeSet;
use std::ops::Range;

use cursus_wire::RecordBatch;

use crate::end_outcome::EndOutcome;
use crate::types::{OffsetMap, TopicPartition};

/// The state of `stop_at_end` that outlives an assignment.
#[derive(Default)]
pub(crate) struct Ends {
    /// Each partition's end offset. It is looked up once, so that a rebalance does not move it.
    pub(crate) offsets: OffsetMap,
    /// The partitions whose logs then ended below an offset that the group had already committed. Their leaders were
    /// catching up, or have lost records.
    pub(crate) doubtful: BTreeSet<TopicPartition>,
    /// The application acknowledges its last records only after it has seen the stop begin.
    pub(crate) acks_follow_stop: bool,
    /// `None` without `stop_at_end`.
    pub(crate) outcome: Option<EndOutcome>,
}

impl Ends {
    pub(crate) fn is_finishing(&self) -> bool {
        self.outcome.as_ref().is_some_and(EndOutcome::is_finishing)
    }
}

/// The end of one assigned partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionEnd {
    offset: u64,
    /// A fetch position after which the log is known to have no record below `offset`. The offsets in between hold
    /// control records or aborted ones, or were compacted.
    exhausted_at: Option<u64>,
    /// The log has been checked since the connection to its leader was last lost.
    pub(crate) is_verified: bool,
    /// The brokers have denied the partition for too long, so it can be neither fetched nor checked.
    pub(crate) is_abandoned: bool,
    /// The position at which the job began its stop. Nothing is delivered after that, so it must not go back.
    pub(crate) final_position: Option<u64>,
    /// The offsets from the end of the log to a position that the application has chosen beyond it.
    pub(crate) past_log: Option<std::range::Range<u64>>,
}

impl PartitionEnd {
    pub(crate) fn new(offset: u64) -> Self {
        Self {
            offset,
            exhausted_at: None,
            is_verified: false,
            is_abandoned: false,
            final_position: None,
            past_log: None,
        }
    }

    /// Returns those of a batch's `records`, fetched from position `fetched`, that are below the end. Any other one shows
    /// that they are the last.
    pub(crate) fn trim(&mut self, batch: &RecordBatch, records: Range<usize>, fetched: u64) -> Range<usize> {
        let kept = records.start..batch.position_of(self.offset).max(records.start);
        if kept.end < records.end {
            let after_kept = if kept.is_empty() { fetched } else { batch.offset(kept.end - 1) + 1 };
            self.set_exhausted(after_kept);
        }
        kept
    }

    /// Whether the end lies within a gap that begins at the fetch position, or directly after it.
    pub(crate) fn is_behind(self, gap: Range<u64>) -> bool {
        gap.start < self.offset && self.offset <= gap.end
    }

    pub(crate) fn set_exhausted(&mut self, fetched: u64) {
        self.exhausted_at = Some(fetched);
    }

    /// Whether nothing is left to fetch from this position. A committed offset beyond the end is no proof of that: the
    /// log may have been truncated, and then the fetcher goes back.
    pub(crate) fn is_reached(self, fetched: u64, committed: Option<u64>) -> bool {
        let was_moved_beyond = fetched > self.offset && committed != Some(fetched);
        fetched == self.offset || was_moved_beyond || self.exhausted_at == Some(fetched)
    }
}
