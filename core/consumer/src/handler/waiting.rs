//! The state of records that *wait* for a dependency or for the failure budget. A waiting record is retried after a
//! growing delay, and those calls do not count towards `max_retries`.

use tokio::time::{Duration, Instant};

/// Shorter waits do not show in the gauge or in health checks, and a stop or revocation completes them.
pub(super) const BRIEF: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// The call reported that a dependency is down.
    Unavailable,
    /// The call timed out or raised an unclassified error, probably because of an outage that other calls reported.
    Suspected,
    /// The item has no attempt left, but the failure budget does not allow giving it up.
    OverBudget,
}

/// One item's wait, as of its last call.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) reason: WaitReason,
    /// How many calls of this item have reported that a dependency is down.
    pub(super) unavailable_calls: u32,
    /// When the item first had to wait.
    pub(super) since: Instant,
    /// The earliest time of the next call.
    pub(super) due: Instant,
    pub(super) failed_retries: u32,
    /// How long the last call took, which is the estimate for the next.
    pub(super) call_time: Duration,
    /// The last call exceeded `handler_timeout`.
    pub(super) has_timed_out: bool,
    pub(super) message: String,
}

/// The number of a run's waiting items. The items stay in their partitions' queues, where
/// the scheduler counts them in a *review*.
#[derive(Default)]
pub(super) struct WaitingRecords {
    count: usize,
    paused: usize,
    needs_review: bool,
}

impl WaitingRecords {
    /// The number of items that waited at the last review, except in paused partitions.
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn count_with_paused(&self) -> usize {
        self.count + self.paused
    }

    pub(super) fn needs_review(&self) -> bool {
        self.needs_review
    }

    /// Notes that an item may have begun or ended a wait.
    pub(super) fn on_change(&mut self) {
        self.needs_review = true;
    }

    pub(super) fn on_review(&mut self) {
        self.needs_review = false;
    }

    pub(super) fn on_counted(&mut self, count: usize, paused: usize) {
        self.count = count;
        self.paused = paused;
    }
}
