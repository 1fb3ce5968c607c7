//! The limits of a batch: those that the application sets, and one that makes batches smaller while they are too large.

use std::time::Duration;

use super::invalid_argument;
use crate::error::Result;

/// Caps durations, so that adding them to the clock cannot overflow. About 95 years.
pub(crate) const MAX_DURATION: Duration = Duration::from_secs(3_000_000_000);

/// Delivers a batch when it has `max_records` records, or `max_wait` after it began to fill. A batch is
/// delivered earlier if it reaches a memory limit, and is never empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batching {
    pub(crate) max_records: usize,
    pub(crate) max_wait: Duration,
}

impl Batching {
    /// Creates limits of `max_records` records per batch and `max_wait` for a batch to fill.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if `max_records` is 0.
    pub fn new(max_records: usize, max_wait: Duration) -> Result<Self> {
        if max_records == 0 {
            return Err(invalid_argument("a batch size of 0 records is not accepted: it must be 1 or more"));
        }
        Ok(Self { max_records, max_wait: max_wait.min(MAX_DURATION) })
    }
}

/// Makes the batches of polls or of a run smaller than the application asks for, and lets them grow again.
pub(crate) struct SizeLimit {
    max_poll_interval: Duration,
    /// `None` while the application gets as many records as it asks for.
    limit: Option<usize>,
}

impl SizeLimit {
    pub(crate) fn new(max_poll_interval: Duration) -> Self {
        Self { max_poll_interval, limit: None }
    }

    /// The most records of the next batch.
    #[inline]
    pub(crate) fn apply(&self, wanted: usize) -> usize {
        self.limit.map_or(wanted, |limit| limit.min(wanted))
    }

    /// Allows at most this many records, and returns the new limit.
    pub(crate) fn lower(&mut self, records: usize) -> usize {
        *self.limit.insert(self.apply(records))
    }

    #[inline]
    pub(crate) fn is_reached_by(&self, records: usize) -> bool {
        self.limit.is_some_and(|limit| records >= limit)
    }

    /// Doubles the limit if a batch that reached it took less than a quarter of the poll interval. The next one should then
    /// still take less than half of it.
    #[cold]
    pub(crate) fn grow(&mut self, wanted: usize, took: Duration) {
        if took < self.max_poll_interval / 4 {
            self.limit = self.limit.map(|limit| 2 * limit).filter(|doubled| *doubled < wanted);
        }
    }
}
