//! The state of one assigned partition.

use std::collections::VecDeque;
use std::ops::Range;

use super::{acks::Acks, log_end::LogEnd};
use crate::batch::{AssignmentEpoch, Slice};

/// The positions and flags of an assigned partition. See the [module documentation](crate::delivery) for the epochs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PartitionSnapshot {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) fetch_epoch: u64,
    pub(crate) seek_epoch: u64,
    /// The next offset that poll returns.
    pub(crate) position: u64,
    /// The offset after the buffered records.
    pub(crate) fetched: u64,
    /// The group's last known committed offset.
    pub(crate) committed: Option<u64>,
    /// The highest offset that this consumer has committed, or else the group's committed offset when the assignment
    /// began.
    pub(crate) own_commit: Option<u64>,
    /// During this assignment, a seek or a backwards offset reset has moved the position, or a redelivery (such as a
    /// `nack`) has rewound it to below an offset already submitted for a commit.
    pub(crate) has_seeked: bool,
    /// The stored offset: records below it are processed and may be committed.
    pub(crate) processed: Option<u64>,
    /// The offset after the last record returned since the last seek.
    pub(crate) returned: Option<u64>,
    pub(crate) buffered: u64,
    pub(crate) paused: bool,
    /// Paused internally, because the partition's handlers have stalled.
    pub(crate) throttled: bool,
    /// The partition is being revoked or unsubscribed. No more records are delivered, but commits still succeed.
    pub(crate) revoking: bool,
}

/// The state of an assigned partition: its offsets and flags (`snapshot`), buffered records and acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct PartitionState {
    pub(crate) snapshot: PartitionSnapshot,
    pub(crate) queue: VecDeque<Slice>,
    /// Buffered records were evicted during a pause, and must be fetched again on resume.
    pub(crate) evicted: bool,
    pub(crate) acks: Acks,
    /// Handlers are consuming the partition, so a revocation or stop must wait until they have finished with it.
    pub(crate) is_held: bool,
    /// The revocation callback was queued, or is not needed.
    pub(crate) is_reported: bool,
    /// The start offset, or the target of the last seek.
    pub(crate) start: u64,
    /// The highest offset that was committed or submitted for a commit.
    pub(crate) submitted: u64,
    /// The value of `submitted` at the last seek, or a higher offset that another member has committed since. A commit
    /// up to this offset does not mark the records delivered after the seek as processed.
    pub(crate) submitted_at_seek: u64,
    /// For each recent `nack`: the partition's seek epoch after the `nack`, and the offset that the `nack` rewound to.
    /// The entries are in ascending order of both values.
    pub(crate) nacked: Vec<(u64, u64)>,
    /// The offset named in the last warning about a long-unacknowledged record, so that the warning is not repeated.
    pub(crate) reported_stall: Option<u64>,
    pub(crate) log_end: LogEnd,
    /// The group's committed offset at the last periodic check. It is used only for statistics, and never moves the
    /// position.
    pub(crate) observed_commit: Option<u64>,
}

impl PartitionState {
    pub(super) fn new(epoch: AssignmentEpoch, Start { position, committed }: Start) -> Self {
        let snapshot = PartitionSnapshot {
            epoch,
            position,
            fetched: position,
            committed,
            own_commit: committed,
            ..<_>::default()
        };
        let (acks, submitted) = (Acks::at(position), committed.unwrap_or(0));
        Self { snapshot, acks, start: position, submitted, submitted_at_seek: submitted, ..Self::default() }
    }

    /// Whether the slice was fetched under the current assignment and since the last seek.
    pub(crate) fn is_source_of(&self, slice: &Slice) -> bool {
        (self.epoch, self.seek_epoch) == (slice.epoch, slice.seek_epoch)
    }

    pub(crate) fn has_records_in_progress(&self) -> bool {
        self.returned > self.committed.max(self.processed)
    }

    /// Marks the revocation as reported. Returns true only the first time, when the caller must queue the revocation
    /// callback.
    pub(crate) fn report(&mut self) -> bool {
        !std::mem::replace(&mut self.is_reported, true)
    }

    /// Marks the offsets that a handler has finished as processed.
    pub(crate) fn complete(&mut self, offsets: Range<u64>) {
        self.snapshot.processed = self.snapshot.processed.max(self.acks.acknowledge_all(offsets));
    }

    pub(crate) fn note_nack(&mut self, offset: u64) {
        const REMEMBERED: usize = 256;
        self.nacked.retain(|(_, earlier)| *earlier < offset);
        self.nacked.drain(..self.nacked.len().saturating_sub(REMEMBERED));
        self.nacked.push((self.snapshot.seek_epoch, offset));
    }

    /// The lowest offset that a `nack` has rewound to since this slice was fetched, or `u64::MAX`. Records from there
    /// on are delivered again, and only the new copies can be acknowledged or committed.
    pub(crate) fn void_from(&self, slice: &Slice) -> u64 {
        let later = self.nacked.partition_point(|(seek_epoch, _)| *seek_epoch <= slice.seek_epoch);
        self.nacked.get(later).map_or(u64::MAX, |(_, offset)| *offset)
    }

    /// Records a commit by this or another member.
    pub(crate) fn commit(&mut self, offset: u64) {
        self.snapshot.committed = self.snapshot.committed.max(Some(offset));
        self.submitted = self.submitted.max(offset);
        if offset > self.submitted_at_seek {
            self.acks.advance(offset);
        }
    }

    /// Returns the indices of the records in `slice` that are not committed yet. Commits from before the last seek do
    /// not count.
    pub(crate) fn unfinished(&self, slice: &Slice) -> Range<usize> {
        let finished = self.committed.filter(|committed| *committed > self.submitted_at_seek).unwrap_or(0);
        slice.records.start.max(slice.frame.batch.position_of(finished))..slice.records.end
    }
}

impl std::ops::Deref for PartitionState {
    type Target = PartitionSnapshot;
    fn deref(&self) -> &PartitionSnapshot {
        &self.snapshot
    }
}

impl std::ops::DerefMut for PartitionState {
    fn deref_mut(&mut self) -> &mut PartitionSnapshot {
        &mut self.snapshot
    }
}

/// The start offset and the committed offset of a newly assigned partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) position: u64,
    pub(crate) committed: Option<u64>,
}

impl PartitionSnapshot {
    pub(crate) fn is_parked(&self) -> bool {
        self.paused || self.throttled
    }

    /// The lowest offset that the application may commit without an offset regression error. Commits of other members
    /// raise it only after a seek.
    pub(crate) fn commit_floor(&self) -> Option<u64> {
        if self.has_seeked { self.committed } else { self.own_commit }
    }

    pub(crate) fn uncommitted(&self) -> Option<u64> {
        self.processed.filter(|processed| self.committed.unwrap_or(0) < *processed)
    }
}
