//! The state of records that *wait* for a dependency or for the failure budget. A waiting record is retried after a
//! growing delay, and those calls do not count towards `max_retries`.

use std::ops::Range;

use tokio::time::{Duration, Instant};

use crate::health::Reason;

/// Shorter waits do not show in the gauge or in health checks, and a stop or revocation completes them.
pub(crate) const BRIEF: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitReason {
    /// The call reported that a dependency is down.
    Unavailable,
    /// The call timed out or raised an unclassified error, probably because of an outage that other calls reported.
    Suspected,
    /// The item has no attempt left, but the failure budget does not allow giving it up.
    OverBudget,
    /// The item has no attempt left, but so many of its topic's records fail that the run assumes an outage.
    AssumedOutage { until: Instant },
}

impl WaitReason {
    /// Whether the item has no attempt left, and waits instead of being given up.
    pub(crate) fn follows_last_attempt(self) -> bool {
        matches!(self, Self::OverBudget | Self::AssumedOutage { .. })
    }
}

/// The evidence that the records of a waiting item cause the error from which the run has guessed an outage.
#[derive(Debug)]
pub(crate) struct Guess {
    /// The offsets that the item spans.
    pub(crate) offsets: Range<u64>,
    /// When the item first failed after a call of its topic had begun during its wait and succeeded.
    pub(crate) failed_amid_successes: Option<Instant>,
}

/// One item's wait, as of its last call.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) reason: WaitReason,
    /// How many calls of this item have reported that a dependency is down.
    pub(crate) unavailable_calls: u32,
    /// When the item first had to wait, or the record before it with the same key, if that was given up while it waited.
    pub(crate) since: Instant,
    /// When the item itself, or the batch that it is a part of, first had to wait.
    pub(crate) first_failure: Instant,
    /// `None` unless the run has only guessed the outage.
    pub(crate) guess: Option<Guess>,
    /// The earliest time of the next call.
    pub(crate) due: Instant,
    pub(crate) failed_retries: u32,
    /// How long the last call took, which is the estimate for the next.
    pub(crate) call_time: Duration,
    /// The last call exceeded `handler_timeout`.
    pub(crate) has_timed_out: bool,
    pub(crate) message: Reason,
}

impl Wait {
    /// Whether the item has kept failing for more than a moment. The time for which its next call is overdue does not
    /// count, because slow calls and the pace also delay the retry after a brief error.
    pub(crate) fn is_lasting(&self, now: Instant) -> bool {
        self.first_failure + BRIEF <= now.min(self.due)
    }
}
