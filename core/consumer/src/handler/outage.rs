//! Decides whether a failed call is part of an outage, so that its record waits instead of spending an attempt.
//!
//! A call *reports* an outage by failing as unavailable. A dependency that is down also causes timeouts and errors that
//! the application has not classified. Those look like a bad record, so they are judged by the run's other calls.
//!
//! A *recovery*, the success of a waiting item, shows that the dependency works. Any other success is weaker evidence,
//! because the handler may have ignored that record without using the dependency.
//!
//! `docs/internals/scheduler.md` lists the rules under the names of their predicates.

use tokio::time::Instant;

use super::waiting::{BRIEF, Wait, WaitReason};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureKind {
    Unavailable,
    /// The call exceeded `handler_timeout`.
    Timeout,
    Unclassified,
    /// The handler has named the record as the cause.
    RecordAtFault,
}

/// A failed call, and the waiting items at that time.
#[derive(Debug, Clone, Copy)]
pub(super) struct FailedCall<'a> {
    pub(super) kind: FailureKind,
    /// The item's latest wait before this call.
    pub(super) wait: Option<&'a Wait>,
    pub(super) is_given_up: bool,
    pub(super) do_others_wait: bool,
    /// At least two items, which may include this one, wait because their previous call reported an outage.
    pub(super) are_several_unavailable: bool,
}

/// What a run's calls have shown about its dependencies since items began to wait.
pub(super) struct OutageEvidence {
    has_failure_ratio: bool,
    reports_since_success: usize,
    /// An outage was reported, and no success since then has shown that the dependency works for some records.
    may_be_total: bool,
    /// While the run backs off, only a recovery counts here and for `reports_since_success`.
    last_success: Option<Instant>,
    last_recovery: Option<Instant>,
}

impl OutageEvidence {
    pub(super) fn new(has_failure_ratio: bool) -> Self {
        Self {
            has_failure_ratio,
            reports_since_success: 0,
            may_be_total: false,
            last_success: None,
            last_recovery: None,
        }
    }

    pub(super) fn on_outage_reported(&mut self) {
        self.reports_since_success += 1;
        self.may_be_total = true;
    }

    /// Notes the success of an item that was not waiting.
    pub(super) fn on_success(&mut self, is_backing_off: bool, now: Instant) {
        // With `max_failure_ratio`, the application has asked to give up on bad records for as long as others succeed.
        // A few keys that stay down must not prevent that.
        if self.has_failure_ratio {
            self.may_be_total = false;
        }
        // If so many items wait that the run backs off, the handler has probably just ignored this record.
        if !is_backing_off {
            self.reports_since_success = 0;
            self.last_success = Some(now);
        }
    }

    /// Notes the success of a waiting item.
    pub(super) fn on_recovery(&mut self, now: Instant) {
        self.reports_since_success = 0;
        self.may_be_total = false;
        self.last_success = Some(now);
        self.last_recovery = Some(now);
    }

    /// Forgets the outage, because no item waits any more.
    pub(super) fn on_waits_ended(&mut self) {
        *self = Self::new(self.has_failure_ratio);
    }

    /// Why the item must wait after this call. `None` means that the failure counts against the item.
    pub(super) fn reason_to_wait(&self, call: FailedCall<'_>) -> Option<WaitReason> {
        let is_suspected = match call.kind {
            FailureKind::Unavailable => return Some(WaitReason::Unavailable),
            FailureKind::RecordAtFault => false,
            FailureKind::Unclassified => self.explains_error(call),
            FailureKind::Timeout => self.is_confirmed() || self.is_still_down(call) || self.explains_error(call),
        };
        is_suspected.then_some(WaitReason::Suspected)
    }

    fn explains_error(&self, call: FailedCall<'_>) -> bool {
        !call.is_given_up && (self.is_first_stray_error(call) || self.is_total(call))
    }

    /// Several calls have reported an outage since the last success. A single report may be just a reset connection.
    fn is_confirmed(&self) -> bool {
        self.reports_since_success > 1
    }

    /// The item has reported an outage itself, others wait too, and nothing shows that the outage has ended. A dependency
    /// may refuse connections at first and hang later, so that no further reports arrive.
    fn is_still_down(&self, call: FailedCall<'_>) -> bool {
        call.do_others_wait
            && call.wait.is_some_and(|wait| wait.was_ever_unavailable && !self.has_recovery_since(wait.since))
    }

    /// An outage was reported since the last success, and the item has not been excused since its own last report. This
    /// costs a bad record only one more call.
    fn is_first_stray_error(&self, call: FailedCall<'_>) -> bool {
        call.do_others_wait
            && self.reports_since_success > 0
            && call.wait.is_none_or(|wait| wait.reason == WaitReason::Unavailable)
    }

    /// Several items are unavailable, and nothing has shown that the dependency worked when this call was made. The rule
    /// does not cover an item that waits for the budget, which has already failed all its attempts.
    fn is_total(&self, call: FailedCall<'_>) -> bool {
        self.may_be_total
            && call.are_several_unavailable
            && call.wait.is_none_or(|wait| wait.reason != WaitReason::OverBudget && !self.has_recovery_since(wait.due))
    }

    fn has_recovery_since(&self, time: Instant) -> bool {
        self.last_recovery >= Some(time)
    }

    pub(super) fn has_recent_success(&self, now: Instant) -> bool {
        self.last_success.is_some_and(|time| now < time + BRIEF)
    }

    /// Whether a wait is long enough to show in the log, the gauge and health checks. After an isolated failure, the time
    /// of the first retry does not count, because the handler may just be slow.
    pub(super) fn is_lasting(&self, wait: &Wait, now: Instant) -> bool {
        let is_isolated = wait.failed_retries == 0 && !self.is_confirmed();
        let end = if is_isolated { now.min(wait.due) } else { now };
        wait.since + BRIEF <= end
    }
}
