//! Records that *wait* for a dependency or for the failure budget. Each is retried with its own backoff, and spends no
//! attempt. This file has what the whole run knows about them, and the pace of their retries.

use tokio::time::{Duration, Instant};

use super::item::Item;

/// Shorter waits do not show in the gauge or in health checks, and a stop or revocation completes them.
pub(super) const BRIEF: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitReason {
    Unavailable,
    /// The failure is not classified, but other calls report an outage.
    Suspected,
    OverBudget,
}

/// Why an item waits, as of its last call.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) reason: WaitReason,
    pub(super) was_ever_unavailable: bool,
    pub(super) since: Instant,
    pub(super) due: Instant,
    pub(super) failed_retries: u32,
    pub(super) call_time: Duration,
    pub(super) message: String,
}

#[derive(Default)]
pub(super) struct WaitingRecords {
    /// The number of items that waited at the scheduler's last review.
    pub(super) count: usize,
    pub(super) needs_review: bool,
    /// How many calls have reported an unavailable dependency since `last_success`.
    pub(super) reports: usize,
    /// Since the last such report, no success has shown that the outage is partial.
    pub(super) may_be_total: bool,
    /// It is updated only while records wait.
    pub(super) last_success: Option<Instant>,
    /// When a waiting item last succeeded.
    pub(super) last_recovery: Option<Instant>,
    /// No waiting item is retried before this time.
    pub(super) next_retry: Option<Instant>,
}

impl WaitingRecords {
    /// Why the item must wait after its failed call, if it must. `waits` are those of the whole run.
    pub(super) fn reason_for<'a>(&self, item: &Item, waits: impl Iterator<Item = &'a Wait>) -> Option<WaitReason> {
        if item.is_unavailable() {
            return Some(WaitReason::Unavailable);
        }
        let (wait, do_others_wait) = (item.wait.as_deref(), self.count > usize::from(item.is_waiting));
        // A dependency that is down may hang for any length of time, while the records that the handler ignores succeed.
        let is_still_down = wait.is_some_and(|wait| wait.was_ever_unavailable && self.last_recovery < Some(wait.since));
        let hangs = item.has_timed_out() && (self.reports > 1 || do_others_wait && is_still_down);
        // Other errors get the benefit of the doubt once, or for as long as several items are down and none recovers.
        let is_first = do_others_wait && self.reports > 0 && wait.is_none_or(|it| it.reason == WaitReason::Unavailable);
        let is_outage = self.may_be_total
            && wait.is_none_or(|wait| wait.reason != WaitReason::OverBudget && self.last_recovery < Some(wait.due))
            && waits.filter(|other| other.reason == WaitReason::Unavailable).nth(1).is_some();
        let is_stray = (is_first || is_outage) && !item.is_given_up && !item.is_permanent();
        (hangs || is_stray).then_some(WaitReason::Suspected)
    }

    /// One failure whose retry merely takes long says nothing about the dependency.
    pub(super) fn is_lasting(&self, wait: &Wait, now: Instant) -> bool {
        wait.since + BRIEF <= if wait.failed_retries > 0 || self.reports > 1 { now } else { now.min(wait.due) }
    }

    pub(super) fn retry_sooner(&mut self, time: Duration) {
        self.next_retry = self.next_retry.and_then(|next| next.checked_sub(time));
    }
}
