//! The limits of a batch that is collected by size or time.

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
