//! The limits of a batch: those that the application sets, and one that makes batches smaller while they are too large.

use std::time::Duration;

use super::invalid_argument;
use crate::error::Result;

/// Caps durations, so that adding them to the clock cannot overflow. About 95 years.
pub(crate) const MAX_DURATION: Duration = Duration::from_secs(3_000_000_000);

/// Delivers a batch when it has `max_records` records, or `max_wait` after it began to fill. A batch is
/// delivered earlier if it reaches a memory limit, and is never empty.
///
/// A loop's batch has two such limits:
///
/// - `max_poll_bytes`. The default of 4 MiB holds about 3,900 records of 1 KB.
/// - Half of `max_buffered_bytes`. Records that are buffered for paused partitions lower this limit.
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
    sizes: Option<Sizes>,
}

#[derive(Clone, Copy)]
struct Sizes {
    limit: usize,
    /// The size to which the limit was lowered, or the largest that has succeeded since.
    accepted: usize,
}

impl SizeLimit {
    pub(crate) fn new(max_poll_interval: Duration) -> Self {
        Self { max_poll_interval, sizes: None }
    }

    /// The most records of the next batch.
    #[inline]
    pub(crate) fn apply(&self, wanted: usize) -> usize {
        self.sizes.map_or(wanted, |sizes| sizes.limit.min(wanted))
    }

    /// Allows at most this many records, and returns the new limit.
    pub(crate) fn lower(&mut self, records: usize) -> usize {
        let limit = self.apply(records).max(1);
        self.sizes = Some(Sizes { limit, accepted: limit });
        limit
    }

    /// Whether batches have been too large, and none of this size has succeeded since.
    pub(crate) fn is_untried(&self, records: usize) -> bool {
        self.sizes.is_some_and(|sizes| records > sizes.accepted)
    }

    /// Notes a successful batch. Returns true if it has reached the limit, which may then [grow](Self::grow).
    #[inline]
    pub(crate) fn on_success(&mut self, records: usize) -> bool {
        let Some(sizes) = &mut self.sizes else { return false };
        sizes.accepted = sizes.accepted.max(records);
        records >= sizes.limit
    }

    /// Doubles the limit if a batch that reached it took less than a quarter of the poll interval. The next one should then
    /// still take less than half of it. The limit ends once a batch of the `wanted` size has succeeded.
    #[cold]
    pub(crate) fn grow(&mut self, wanted: usize, took: Duration) {
        if took >= self.max_poll_interval / 4 {
            return;
        }
        self.sizes.take_if(|sizes| sizes.accepted >= wanted);
        if let Some(sizes) = &mut self.sizes {
            sizes.limit = wanted.min(2 * sizes.limit);
        }
    }
}
