//! Decides whether a failed call is part of an outage, so that its record waits instead of spending an attempt.
//!
//! A call *reports* an outage by failing as unavailable. A dependency that is down also causes timeouts and errors that
//! the application has not classified. Those look like a bad record, so they are judged by the run's other calls.
//!
//! A *recovery*, the success of a waiting item, shows that the dependency works. Any other success is weaker evidence,
//! because the handler may have ignored that record without using the dependency.
//!
//! Each rule is a predicate of [`OutageEvidence`], and none applies to a permanent failure. The evidence is kept until
//! no item waits, also through a pause.

use tokio::time::Instant;

use crate::handler::call::{BRIEF, Wait, WaitReason};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    Unavailable,
    /// The call exceeded `handler_timeout`.
    Timeout,
    Unclassified,
    Permanent,
    /// The handler has asked for a retry after a delay.
    RetryRequested,
}

/// A failed call, and the waiting items at that time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailedCall<'a> {
    pub(crate) kind: FailureKind,
    /// The item's latest wait before this call.
    pub(crate) wait: Option<&'a Wait>,
    pub(crate) is_given_up: bool,
    pub(crate) do_others_wait: bool,
    /// At least two items, which may include this one, wait because their previous call reported an outage.
    pub(crate) are_several_unavailable: bool,
}

/// What a run's calls have shown about its dependencies since items began to wait.
pub(crate) struct OutageEvidence {
    has_failure_ratio: bool,
    reports_since_success: usize,
    /// An outage was reported, and no success since then has shown that the dependency works for some records.
    may_be_total: bool,
    /// While the run backs off, only a recovery counts here and for `reports_since_success`.
    last_success: Option<Instant>,
    last_recovery: Option<Instant>,
}

impl OutageEvidence {
    pub(crate) fn new(has_failure_ratio: bool) -> Self {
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
    pub(crate) fn on_success(&mut self, is_backing_off: bool, now: Instant) {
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
    pub(crate) fn on_recovery(&mut self, now: Instant) {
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
            FailureKind::Permanent => false,
            FailureKind::RetryRequested => self.may_be_circuit_breaker(call) && self.explains_error(call),
            FailureKind::Unclassified => self.explains_error(call),
            FailureKind::Timeout => self.is_confirmed() || self.is_still_down(call) || self.explains_error(call),
        };
        is_suspected.then_some(WaitReason::Suspected)
    }

    /// Whether a request for a retry may come from a circuit breaker that an outage has opened, rather than from a record
    /// that is too early.
    fn may_be_circuit_breaker(&self, call: FailedCall<'_>) -> bool {
        let own_reports = call.wait.map_or(0, |wait| wait.unavailable_calls);
        if !call.do_others_wait {
            // A single report may be just a reset connection.
            return own_reports > 1;
        }
        // With `max_failure_ratio`, other keys that stay down must not give a record unlimited retries.
        own_reports > 0 || !self.has_failure_ratio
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
        let Some(wait) = call.wait else { return false };
        // While other records succeed, a single report may be just a reset connection.
        let needed_reports = if self.may_be_total { 1 } else { 2 };
        call.do_others_wait && wait.unavailable_calls >= needed_reports && !self.has_recovery_since(wait.since)
    }

    /// An outage was reported since the last success, and the item has not been excused since its own last report. This
    /// costs a bad record one more call for each report of its own, and one for those of other items.
    fn is_first_stray_error(&self, call: FailedCall<'_>) -> bool {
        self.reports_since_success > 0 && call.wait.is_none_or(|wait| wait.reason == WaitReason::Unavailable)
    }

    /// Several items are unavailable, and nothing has shown that the dependency worked when this call was made. The rule
    /// does not cover an item that has already failed all its attempts.
    fn is_total(&self, call: FailedCall<'_>) -> bool {
        self.may_be_total
            && call.are_several_unavailable
            && call.wait.is_none_or(|wait| !wait.reason.follows_last_attempt() && !self.has_recovery_since(wait.due))
    }

    fn has_recovery_since(&self, time: Instant) -> bool {
        self.last_recovery >= Some(time)
    }

    pub(crate) fn has_recent_success(&self, now: Instant) -> bool {
        self.last_success.is_some_and(|time| now < time + BRIEF)
    }

    /// Whether a wait is long enough to show in the log, the gauge and health checks. After an isolated failure, the time
    /// of the first retry does not count, because the handler may just be slow.
    pub(crate) fn is_lasting(&self, wait: &Wait, now: Instant) -> bool {
        let is_isolated = wait.failed_retries == 0 && !self.is_confirmed();
        let end = if is_isolated { now.min(wait.due) } else { now };
        wait.since + BRIEF <= end
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Duration;

    use self::{Event::*, Others::*, Waits::*};
    use super::FailureKind::{Permanent, RetryRequested, Timeout, Unclassified};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// What precedes the failed call. The `Own` events make its item wait.
    #[derive(Debug, Clone, Copy)]
    enum Event {
        Report,
        Success,
        SuccessInBackoff,
        Recovery,
        WaitsEnded,
        OwnReport,
        OwnStray,
        OwnOverBudget,
        GivenUp,
    }

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Others {
        Alone,
        OneWaits,
        SeveralDown,
    }

    #[derive(Clone, Copy, PartialEq)]
    enum Waits {
        Always,
        WithoutRatio,
        Never,
    }

    fn wait_after(previous: Option<&Wait>, reason: WaitReason, now: Instant) -> Wait {
        Wait {
            reason,
            unavailable_calls: previous.map_or(0, |it| it.unavailable_calls)
                + u32::from(reason == WaitReason::Unavailable),
            since: previous.map_or(now, |it| it.since),
            first_failure: previous.map_or(now, |it| it.first_failure),
            guess: None,
            due: now + SECOND / 2,
            failed_retries: previous.map_or(0, |it| it.failed_retries + 1),
            call_time: Duration::ZERO,
            has_timed_out: false,
            message: Default::default(),
        }
    }

    fn judge(events: &[Event], others: Others, kind: FailureKind, has_ratio: bool) -> Option<WaitReason> {
        let (mut evidence, mut now) = (OutageEvidence::new(has_ratio), Instant::now());
        let (mut wait, mut is_given_up) = (None, false);
        for event in events {
            now += SECOND;
            match event {
                Report => evidence.on_outage_reported(),
                Success => evidence.on_success(false, now),
                SuccessInBackoff => evidence.on_success(true, now),
                Recovery => evidence.on_recovery(now),
                WaitsEnded => evidence.on_waits_ended(),
                OwnReport => {
                    evidence.on_outage_reported();
                    wait = Some(wait_after(wait.as_ref(), WaitReason::Unavailable, now));
                }
                OwnStray => wait = Some(wait_after(wait.as_ref(), WaitReason::Suspected, now)),
                OwnOverBudget => wait = Some(wait_after(wait.as_ref(), WaitReason::OverBudget, now)),
                GivenUp => is_given_up = true,
            }
        }
        evidence.reason_to_wait(FailedCall {
            kind,
            wait: wait.as_ref(),
            is_given_up,
            do_others_wait: others != Alone,
            are_several_unavailable: others == SeveralDown,
        })
    }

    #[test]
    fn a_failure_waits_only_if_a_rule_attributes_it_to_an_outage() {
        let table: &[(&[Event], Others, FailureKind, Waits)] = &[
            // No rule applies.
            (&[], Alone, Unclassified, Never),
            (&[], Alone, Timeout, Never),
            (&[Report, Report, WaitsEnded], Alone, Timeout, Never),
            (&[], Alone, RetryRequested, Never),
            (&[Report, OwnReport], SeveralDown, Permanent, Never),
            (&[Report, Report, GivenUp], SeveralDown, Unclassified, Never),
            // is_confirmed
            (&[OwnReport, OwnReport, OwnStray], Alone, Timeout, Always),
            (&[OwnReport, OwnStray], Alone, Timeout, Never),
            (&[Report, Report, OwnStray, Success], OneWaits, Timeout, Never),
            (&[Report, Report, OwnStray, SuccessInBackoff], OneWaits, Timeout, Always),
            // is_still_down
            (&[OwnReport, OwnReport, Success], OneWaits, Timeout, Always),
            (&[Report, Success, OwnReport, OwnStray], OneWaits, Timeout, Always),
            (&[Report, OwnReport, Success], OneWaits, Timeout, WithoutRatio),
            (&[OwnReport, OwnStray, Recovery, Report], OneWaits, Timeout, Never),
            (&[Report, OwnStray], OneWaits, Timeout, Never),
            // is_first_stray_error
            (&[Report], OneWaits, Unclassified, Always),
            (&[OwnReport], Alone, Unclassified, Always),
            (&[OwnReport], Alone, Timeout, Always),
            (&[OwnReport, OwnStray], Alone, Unclassified, Never),
            (&[OwnReport, OwnStray, OwnReport], Alone, Unclassified, Always),
            (&[Report, Success], OneWaits, Unclassified, Never),
            // may_be_circuit_breaker
            (&[OwnReport], Alone, RetryRequested, Never),
            (&[OwnReport, OwnReport], Alone, RetryRequested, Always),
            (&[Report, OwnReport], OneWaits, RetryRequested, Always),
            (&[Report, Report], SeveralDown, RetryRequested, WithoutRatio),
            (&[Report, OwnReport, OwnStray], SeveralDown, RetryRequested, Always),
            // is_total
            (&[Report, Report, OwnStray], SeveralDown, Unclassified, Always),
            (&[Report, Report, OwnStray], OneWaits, Unclassified, Never),
            (&[Report, OwnStray, Success], SeveralDown, Unclassified, WithoutRatio),
            (&[Report, OwnStray, SuccessInBackoff], SeveralDown, Unclassified, WithoutRatio),
            (&[Report, OwnStray, Success, Report], SeveralDown, Unclassified, Always),
            (&[Report, Recovery], SeveralDown, Unclassified, Never),
            (&[Report, OwnStray, Recovery, Report], SeveralDown, Unclassified, Never),
            (&[OwnOverBudget, Report, Report], SeveralDown, Unclassified, Never),
        ];
        for &(events, others, kind, waits) in table {
            for has_ratio in [false, true] {
                let expected =
                    (waits == Always || waits == WithoutRatio && !has_ratio).then_some(WaitReason::Suspected);
                assert_eq!(
                    judge(events, others, kind, has_ratio),
                    expected,
                    "{events:?} {others:?} {kind:?} {has_ratio}"
                );
                assert_eq!(judge(events, others, FailureKind::Unavailable, has_ratio), Some(WaitReason::Unavailable));
            }
        }
    }
}
