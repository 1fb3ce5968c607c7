//! Lets a fast loop take consecutive records without the delivery lock.
//!
//! A lease has an atomic cursor. Locking the delivery state revokes every lease and applies its progress first, so other
//! callers see the same state as if each record had been dequeued under the lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::batch::{FramePart, Record, Slice};

/// Beyond every slice, with enough headroom for failed claims.
const REVOKED: usize = usize::MAX / 2;

/// Buffered records that an iterator can take with one atomic operation each. See
/// [`Driver::lease`](crate::driver::Driver::lease).
#[derive(Debug)]
pub struct Lease {
    part: FramePart,
    cursor: Arc<AtomicUsize>,
}

impl Lease {
    /// Performs one step of the iterator, and returns the index of its record in [`part`](Self::part). Returns `None` if the
    /// lease is used up or revoked; take a normal step then.
    #[inline]
    pub fn claim(&self) -> Option<usize> {
        let index = self.cursor.fetch_add(1, Ordering::AcqRel);
        (index < self.part.len()).then_some(index)
    }

    /// Returns the leased records. Only claimed ones count as delivered.
    #[inline]
    pub fn part(&self) -> &FramePart {
        &self.part
    }

    /// Returns a claimed record. Panics if `index` is out of range.
    #[inline]
    pub fn record(&self, index: usize) -> Record {
        self.part.record(index)
    }
}

/// The delivery state's side of a lease.
pub(crate) struct Grant {
    pub(crate) slice: Slice,
    cursor: Arc<AtomicUsize>,
}

impl Grant {
    pub(crate) fn new(consumer: u64, slice: Slice) -> (Self, Lease) {
        let cursor = Arc::<AtomicUsize>::default();
        let lease = Lease { part: FramePart::new(consumer, slice.clone()), cursor: cursor.clone() };
        (Self { slice, cursor }, lease)
    }

    /// Returns the claimed records, if there are any.
    pub(super) fn revoke(mut self) -> Option<Slice> {
        let claimed = self.cursor.swap(REVOKED, Ordering::AcqRel).min(self.slice.records.len());
        self.slice.records.end = self.slice.records.start + claimed;
        (claimed > 0).then_some(self.slice)
    }
}
