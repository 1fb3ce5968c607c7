//! A frame as it came from a broker, and the neighbouring records of it that are handed out together.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_wire::RecordBatch;

use crate::types::TopicPartition;

/// A partition's fence: a number that only grows, renewed whenever the partition is handed out. Work carries the fence it
/// was born under, and is refused once that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Fence(pub(crate) u64);

/// A decoded frame, and the count of bytes that the application holds.
pub(crate) struct Frame {
    pub(crate) batch: RecordBatch,
    held: Arc<AtomicU64>,
    counted: AtomicU64,
}

impl Frame {
    pub(crate) fn new(batch: RecordBatch, held: Arc<AtomicU64>) -> Self {
        Self { batch, held, counted: AtomicU64::new(0) }
    }

    /// A copy of some of its records: counted where this one is.
    pub(super) fn beside(&self, batch: RecordBatch) -> Self {
        Self::new(batch, Arc::clone(&self.held))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.batch.frame().len() as u64
    }

    /// The frame passes into the application's hands; it counts as held until its last record is gone.
    pub(super) fn hand_out(&self) {
        if self.counted.swap(self.bytes(), Ordering::Relaxed) == 0 {
            self.held.fetch_add(self.bytes(), Ordering::Relaxed);
        }
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        self.held.fetch_sub(*self.counted.get_mut(), Ordering::Relaxed);
    }
}

/// Neighbouring records of one frame.
#[derive(Clone)]
pub(crate) struct Slice {
    pub(crate) partition: TopicPartition,
    pub(crate) fence: Fence,
    /// How often the partition had been moved when this was fetched: given back after another move, it is void.
    pub(crate) placed: u64,
    pub(crate) frame: Arc<Frame>,
    pub(crate) records: Range<usize>,
}

impl fmt::Debug for Slice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slice({} {:?} of a frame)", self.partition, self.records)
    }
}

impl Slice {
    /// Per partition, the oldest fence of these slices and the offset after their last record.
    pub(crate) fn claims(slices: &[Self]) -> BTreeMap<TopicPartition, (Fence, u64)> {
        let mut claims = BTreeMap::new();
        for slice in slices {
            let claim = claims.entry(slice.partition.clone()).or_insert((slice.fence, 0));
            *claim = (slice.fence.min(claim.0), slice.next_offset().max(claim.1));
        }
        claims
    }

    /// Its frame without the other records, in memory of its own.
    pub(super) fn by_itself(&self) -> RecordBatch {
        RecordBatch::parse(self.frame.batch.copy_range(self.records.clone())).expect("a part of a valid batch is valid")
    }

    pub(crate) fn first_offset(&self) -> u64 {
        self.frame.batch.offset(self.records.start)
    }

    /// The offset after the last record: what a commit of this slice commits.
    pub(crate) fn next_offset(&self) -> u64 {
        self.frame.batch.offset(self.records.end - 1) + 1
    }

    /// Whether the other one is of the same frame, handed out under the same assignment and after the same move.
    pub(crate) fn is_beside(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.frame, &other.frame) && (self.fence, self.placed) == (other.fence, other.placed)
    }

    /// Whether the other one is the same records, or a copy of them.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let place = |slice: &Self| (slice.fence, slice.placed, slice.first_offset(), slice.next_offset());
        self.partition == other.partition && place(self) == place(other)
    }
}
