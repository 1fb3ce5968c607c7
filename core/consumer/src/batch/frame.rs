//! Frames (the record batches of fetch responses), and slices of consecutive records within them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_wire::RecordBatch;

use super::AckCursor;
use crate::types::TopicPartition;

/// A partition's assignment epoch, which increases each time the partition is assigned. Fetches and commits carry the
/// epoch they started in, and are rejected once it has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct AssignmentEpoch(pub(crate) u64);

/// An offset to commit, with the assignment epoch under which its records were fetched. A later epoch sorts higher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FencedOffset {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) offset: u64,
}

pub(crate) type FencedOffsets = BTreeMap<TopicPartition, FencedOffset>;

/// The records of one fetch response, with an index of their positions. Once any of them is delivered, the whole frame
/// counts towards the `held_bytes` statistic.
pub(crate) struct Frame {
    pub(crate) batch: RecordBatch,
    pub(crate) acks: AckCursor,
    held: Arc<AtomicU64>,
    counted: AtomicU64,
}

impl Frame {
    pub(crate) fn new(batch: RecordBatch, held: Arc<AtomicU64>) -> Self {
        Self { batch, acks: AckCursor::new(), held, counted: AtomicU64::new(0) }
    }

    /// Builds a frame from `batch`, a copy of some of this frame's records. Both frames count towards the same
    /// `held_bytes` statistic.
    pub(super) fn with_batch(&self, batch: RecordBatch) -> Self {
        Self::new(batch, Arc::clone(&self.held))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.batch.frame().len() as u64
    }

    /// Adds the frame to `held_bytes` on its first delivery. Dropping the frame subtracts it again.
    pub(crate) fn mark_delivered(&self) {
        // Every record of a handler comes here, and a load costs less than a swap.
        if self.counted.load(Ordering::Relaxed) == 0 && self.counted.swap(self.bytes(), Ordering::Relaxed) == 0 {
            self.held.fetch_add(self.bytes(), Ordering::Relaxed);
        }
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        self.held.fetch_sub(*self.counted.get_mut(), Ordering::Relaxed);
    }
}

/// Consecutive records of one fetch response, which share its memory.
#[derive(Clone)]
pub(crate) struct Slice {
    pub(crate) partition: TopicPartition,
    pub(crate) epoch: AssignmentEpoch,
    /// The partition's seek counter at fetch time. A slice cannot be put back into the buffer after a later seek.
    pub(crate) seek_epoch: u64,
    pub(crate) frame: Arc<Frame>,
    pub(crate) records: Range<usize>,
}

impl fmt::Debug for Slice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slice({} {:?} of a frame)", self.partition, self.records)
    }
}

impl Slice {
    /// Returns, per partition, the oldest assignment epoch of these slices and the offset after their last record.
    pub(crate) fn fenced_offsets(slices: &[Self]) -> FencedOffsets {
        let mut fenced_offsets = BTreeMap::new();
        for slice in slices {
            let own = FencedOffset { epoch: slice.epoch, offset: slice.next_offset() };
            let merged = fenced_offsets.entry(slice.partition.clone()).or_insert(own);
            merged.epoch = merged.epoch.min(own.epoch);
            merged.offset = merged.offset.max(own.offset);
        }
        fenced_offsets
    }

    /// Returns the same records in a frame of their own, which keeps no others in memory.
    pub(crate) fn detach(&self) -> Self {
        let copy = self.frame.batch.copy_indexed(self.records.clone());
        let frame = Arc::new(self.frame.with_batch(copy));
        Self { frame, records: 0..self.records.len(), ..self.clone() }
    }

    /// Returns the records with these indices in the frame.
    pub(crate) fn with_records(&self, records: Range<usize>) -> Self {
        Self { records, ..self.clone() }
    }

    /// Returns the records below `offset`, if there are any.
    pub(crate) fn before(&self, offset: u64) -> Option<Self> {
        if self.next_offset() <= offset {
            return Some(self.clone());
        }
        let records = self.records.start..self.frame.batch.position_of(offset);
        (!records.is_empty()).then(|| self.with_records(records))
    }

    /// The offsets from the first record to the last, including any in between that have no record.
    pub(crate) fn offsets(&self) -> Range<u64> {
        self.first_offset()..self.next_offset()
    }

    /// The records' offsets, as ranges without gaps.
    pub(crate) fn offset_runs(&self) -> impl Iterator<Item = Range<u64>> {
        let batch = &self.frame.batch;
        let mut records = self.records.clone();
        std::iter::from_fn(move || {
            let first = batch.offset(records.next()?);
            let mut run = first..first + 1;
            let is_rest_contiguous = self.next_offset() - run.end == records.len() as u64;
            if is_rest_contiguous {
                run.end = self.next_offset();
                records = 0..0;
            }
            while !records.is_empty() && batch.offset(records.start) == run.end {
                run.end += 1;
                records.start += 1;
            }
            Some(run)
        })
    }

    pub(crate) fn record_offsets(&self) -> impl Iterator<Item = u64> {
        self.records.clone().map(|i| self.frame.batch.offset(i))
    }

    pub(crate) fn first_offset(&self) -> u64 {
        self.frame.batch.offset(self.records.start)
    }

    /// The offset to commit for this slice: its last offset plus one.
    pub(crate) fn next_offset(&self) -> u64 {
        self.frame.batch.offset(self.records.end - 1) + 1
    }

    /// Whether both slices have the same frame, assignment epoch and seek epoch.
    pub(crate) fn shares_frame(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.frame, &other.frame) && (self.epoch, self.seek_epoch) == (other.epoch, other.seek_epoch)
    }
}
