//! Lets a fast loop or handler take and finish consecutive records without the delivery lock.
//!
//! A *lease* is a range of records that the application claims with one atomic operation each. A *loop lease* has
//! records of the buffer, and a *worker lease* records of a handler's queue. An *ack cursor* acknowledges records in the
//! same way. `Monitor::lock_settling_leases` first ends all three and reports their records to the partition's
//! progress, so its callers see the same state as if each had been reported under the lock.
//!
//! Polls of single records get a lease too. They have no iterator that could keep it, so each takes the lock to claim its
//! record, but leaves the bookkeeping to the end of the lease.
//!
//! The poll-interval timer and a record's age start only then, so they can expire up to one heartbeat interval late.
//! In Node, only a record loop acknowledges without the lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::batch::{FramePart, Record, Slice};

/// The cursor value of a revoked lease. It exceeds every record index, and later failed claims cannot make it overflow.
const REVOKED: usize = usize::MAX / 2;

#[derive(Debug, Default)]
struct Cursor {
    /// The index of the next record to claim, or at least `REVOKED`.
    next: AtomicUsize,
    /// How many records had been claimed when the lease was revoked. It is accessed only under the delivery lock.
    claimed: AtomicUsize,
}

/// Buffered records that an iterator can take with one atomic operation each. See
/// [`Driver::lease`](crate::driver::Driver::lease).
#[derive(Debug, Clone)]
pub struct Lease {
    part: FramePart,
    cursor: Arc<Cursor>,
    /// A record can be claimed only once the previous one is acknowledged.
    awaits_acks: bool,
}

impl Lease {
    /// Advances the iterator by one record, and returns that record's index in [`part`](Self::part). Returns `None` if
    /// the lease is used up or revoked, or if the previous record had to be acknowledged first; get the next record from
    /// `Driver::try_next_record` then.
    #[inline]
    pub fn claim(&self) -> Option<usize> {
        if self.awaits_acks && !self.part.is_acknowledged_before(self.cursor.next.load(Ordering::Acquire)) {
            return None;
        }
        let index = self.cursor.next.fetch_add(1, Ordering::AcqRel);
        (index < self.part.len()).then_some(index)
    }

    /// Makes each claim depend on the acknowledgement of the previous record, through its frame's `OpenAckCursor`.
    pub(crate) fn awaiting_acks(self) -> Self {
        Self { awaits_acks: true, ..self }
    }

    /// Returns all records of the lease. A record counts as delivered only once `claim` has returned its index.
    #[inline]
    pub fn part(&self) -> &FramePart {
        &self.part
    }

    /// Whether both are clones of one lease. Clones share their cursor, so each record is claimed only once.
    #[inline]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.cursor, &other.cursor)
    }

    /// Returns a claimed record. Panics if `index` is out of range.
    #[inline]
    pub fn record(&self, index: usize) -> Record {
        self.part.record(index)
    }

    /// How many records were claimed so far. The caller must hold the delivery lock.
    pub(crate) fn claimed(&self) -> usize {
        let next = self.cursor.next.load(Ordering::Acquire);
        if next >= REVOKED { self.cursor.claimed.load(Ordering::Relaxed) } else { next.min(self.part.len()) }
    }
}

/// The user of a `Lease`.
#[derive(Clone, Copy)]
pub(crate) enum Holder {
    /// The loop with this iterator id. The records are still in the buffer.
    Loop(u64),
    /// The polls that ask for one record. The records are still in the buffer, and directly follow the last poll's.
    Polls,
    /// A worker that calls handlers. The records are queued, and directly follow its record at the offset `first`.
    Worker { first: u64 },
}

/// The delivery state's handle to a `Lease`, used to revoke it and to learn how many records were taken from it.
pub(crate) struct ActiveLease {
    pub(crate) slice: Slice,
    pub(in crate::delivery::state) holder: Holder,
    cursor: Arc<Cursor>,
}

impl ActiveLease {
    pub(crate) fn new(consumer: u64, holder: Holder, slice: Slice) -> (Self, Lease) {
        let cursor = Arc::<Cursor>::default();
        let lease = Lease { part: FramePart::new(consumer, slice.clone()), cursor: cursor.clone(), awaits_acks: false };
        (Self { slice, holder, cursor }, lease)
    }

    /// The records that were taken from the lease so far, if there are any.
    pub(crate) fn claimed(&self) -> Option<Slice> {
        let claimed = self.cursor.next.load(Ordering::Acquire).min(self.slice.records.len());
        let start = self.slice.records.start;
        (claimed > 0).then(|| self.slice.with_records(start..start + claimed))
    }

    pub(crate) fn is_for_polls(&self) -> bool {
        matches!(self.holder, Holder::Polls)
    }

    /// Like [`Lease::claim`], if polls hold this lease.
    #[inline]
    pub(crate) fn claim_for_poll(&self, awaits_acks: bool) -> Option<Slice> {
        let claimed = self.cursor.next.load(Ordering::Acquire);
        let index = self.slice.records.start + claimed;
        let is_available = self.is_for_polls() && index < self.slice.records.end;
        if !is_available || (awaits_acks && self.slice.frame.acks.position() != index) {
            return None;
        }
        self.cursor.next.store(claimed + 1, Ordering::Release);
        Some(self.slice.with_records(index..index + 1))
    }

    /// Ends the lease. Returns the records that were taken from it, if there are any.
    pub(in crate::delivery::state) fn revoke(mut self) -> Option<Slice> {
        let next = self.cursor.next.swap(REVOKED, Ordering::AcqRel);
        let claimed = next.min(self.slice.records.len());
        self.cursor.claimed.store(claimed, Ordering::Relaxed);
        self.slice.records.end = self.slice.records.start + claimed;
        (claimed > 0).then_some(self.slice)
    }
}

/// The open `AckCursor` of one frame. The slice starts at the record for which the cursor was opened.
pub(crate) struct OpenAckCursor(Slice);

impl OpenAckCursor {
    /// Lets the application acknowledge the records of the slice's frame in order, from `index` on.
    pub(in crate::delivery::state) fn open(slice: &Slice, index: usize) -> Self {
        slice.frame.acks.open(index);
        Self(slice.with_records(index..index))
    }

    /// The records that were acknowledged through the cursor so far, if there are any.
    pub(in crate::delivery::state) fn acknowledged(&self) -> Option<Slice> {
        let records = self.0.records.start..self.0.frame.acks.position();
        (!records.is_empty()).then(|| self.0.with_records(records))
    }

    /// Closes the cursor. Returns the records that were acknowledged through it, if there are any.
    pub(in crate::delivery::state) fn close(self) -> Option<Slice> {
        let Self(mut acknowledged) = self;
        acknowledged.records.end = acknowledged.frame.acks.close();
        (!acknowledged.records.is_empty()).then_some(acknowledged)
    }
}
