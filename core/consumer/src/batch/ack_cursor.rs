//! Lets the application acknowledge the records of a frame in order without the delivery lock.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The value of a closed cursor, which is no record's index.
const CLOSED: usize = usize::MAX;

/// The index of the record that may be acknowledged next without the lock. Only the holder of the delivery lock opens
/// and closes it.
pub(crate) struct AckCursor(AtomicUsize);

impl AckCursor {
    pub(super) fn new() -> Self {
        Self(AtomicUsize::new(CLOSED))
    }

    pub(crate) fn open(&self, index: usize) {
        self.0.store(index, Ordering::Release);
    }

    /// Acknowledges the record with this index. Returns false if the caller must take the lock to do so.
    #[inline]
    pub(crate) fn advance(&self, index: usize) -> bool {
        self.0.compare_exchange(index, index + 1, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// The index after the records that were acknowledged through an open cursor so far.
    pub(crate) fn position(&self) -> usize {
        self.0.load(Ordering::Acquire)
    }

    /// Closes an open cursor, and returns the index after the acknowledged records.
    pub(crate) fn close(&self) -> usize {
        self.0.swap(CLOSED, Ordering::AcqRel)
    }
}
