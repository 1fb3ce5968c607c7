//! Decides what follows a failed call. This is a pure function of the item, its failure and the evidence.
//!
//! [`Case::verdict`] asks these questions, in this order:
//!
//! 1. **Is an outage the likely cause?** Then the item waits, and spends no attempt. A dependency that is down also causes
//!    timeouts and unclassified errors. Those look like a bad record, so they are judged by the run's other calls.
//! 2. **Has a guess made it wait for too long?** A record can cause the error from which the run guesses an outage, by
//!    outlasting its request's timeout, and so can a batch that is too large. The application's own claim never expires.
//! 3. **Was it given up already, or has it an attempt left?**
//! 4. Otherwise a batch is split, and a record is exhausted. Once the records before it are finished, [`fate`] decides
//!    whether it is given up.
//!
//! *The interval* is `max_poll_interval_ms`.

use tokio::time::{Duration, Instant};

use super::evidence::{Evidence, TopicEvidence};
use crate::handler::call::{Ending, Guess, Item, Phase, Policy, Wait, WaitReason};
use crate::handler::errors::Retry;
use crate::health::Reason;

/// The failed retries that a guess needs to expire if its server names a delay.
const MIN_DELAYED_RETRIES: u32 = 30;

/// The scheduler's next action for an item whose call has failed.
#[derive(Debug)]
pub(crate) enum Verdict {
    /// Call the handler again later, without spending an attempt.
    Wait(WaitReason),
    /// Like `Wait`, for the first half of the batch. The second half follows it.
    Halve(WaitReason),
    /// The run's guess of an outage has expired. Treat the item as exhausted.
    Expired,
    /// Make the next attempt, after a delay.
    Retry,
    /// Call the handler with each half of the batch.
    Split,
    /// The last attempt began during an assumed outage that has ended since, as one that hangs until its timeout does. Wait.
    Outdated,
    /// No attempt is left. Ask for the item's [`fate`] once the records before it are finished.
    Exhausted,
    /// The handler has failed again on a given-up item whose failure callback had reported an outage. Repeat the
    /// callback, without using the budget twice.
    ReportAgain,
    /// Leave the item uncommitted, because its call failed after a stop. The application may have closed what the handler
    /// or the failure callback needs, and that can cause the same error as a bad record does.
    LeaveToNextOwner,
    EndRun(Ending),
}

/// The scheduler's action for an exhausted item that is the first unfinished one of its partition.
#[derive(Debug)]
pub(crate) enum Fate {
    /// Give the item up. It waits instead if the failure budget cannot pay for it.
    GiveUp,
    Wait(WaitReason),
    EndRun(Ending),
}

/// The state of the queues when a call has failed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Circumstances {
    pub(crate) took: Duration,
    pub(crate) is_stopping: bool,
    /// The item's partition is draining, or a seek or rebalance has discarded the item.
    pub(crate) is_leaving: bool,
    pub(crate) do_others_wait: bool,
    /// At least two items, which may include this one, wait because their previous call reported an outage.
    pub(crate) are_several_unavailable: bool,
    /// Batches have been too large, and none as large as this one has succeeded since.
    pub(crate) is_size_untried: bool,
    /// Only needed for an item that waits for a guessed outage.
    pub(crate) waits: TopicWaits,
}

/// The waiting items of the failed item's topic. Those of other topics say nothing about its records.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TopicWaits {
    /// An earlier item of the same partition waits.
    pub(crate) has_earlier: bool,
    /// When the latest [lasting](Wait::is_lasting) wait began. Brief errors occur on an ordinary day too.
    pub(crate) newest_lasting: Option<Instant>,
}

/// A failed call, with everything that its verdict depends on. The item holds the failure.
pub(super) struct Case<'a> {
    pub(super) item: &'a Item,
    pub(super) circumstances: Circumstances,
    pub(super) run: &'a Evidence,
    pub(super) topic: &'a TopicEvidence,
    pub(super) policy: &'a Policy,
    pub(super) now: Instant,
}

impl Case<'_> {
    pub(super) fn verdict(&self) -> Verdict {
        if let Some(reason) = self.reason_to_wait() {
            return self.end_of_guess(reason).unwrap_or(Verdict::Wait(reason));
        }

        let state = self.item.failures();
        match state.phase() {
            Phase::GivenUp { .. } if self.circumstances.is_stopping => Verdict::LeaveToNextOwner,
            Phase::GivenUp { failed, .. } => {
                let handler_cause = Reason::new(|wording| failed.describe(wording));
                Verdict::EndRun(Ending::CallbackFailed { handler_cause })
            }
            Phase::Repeating(_) if state.follows_stop() => Verdict::LeaveToNextOwner,
            Phase::Repeating(_) => Verdict::ReportAgain,
            _ if self.has_attempt_left() => Verdict::Retry,
            _ if state.follows_stop() => Verdict::LeaveToNextOwner,
            _ if splits(self.item, self.policy) => Verdict::Split,
            _ => self.after_last_attempt(),
        }
    }

    // 1. Is an outage the likely cause?

    /// Why the item must wait. `None` means that the failure counts against the item.
    fn reason_to_wait(&self) -> Option<WaitReason> {
        // If the failure callback fails after a guess has expired, it may need the dependency that was down after all.
        if self.item.failures().has_expired() {
            return Some(WaitReason::Unavailable);
        }
        let is_suspected = match self.item.retry() {
            Retry::WhenAvailable(_) | Retry::GuessedOutage { .. } => return Some(WaitReason::Unavailable),
            Retry::Never => false,
            Retry::After(_) => self.may_be_circuit_breaker() && self.outage_explains_error(),
            Retry::WithBackoff if self.item.has_timed_out() => {
                self.run.outage.is_confirmed() || self.is_still_down() || self.outage_explains_error()
            }
            Retry::WithBackoff => self.outage_explains_error(),
        };
        is_suspected.then_some(WaitReason::Suspected)
    }

    /// Whether a request for a retry may come from a circuit breaker that an outage has opened, rather than from a record
    /// that is too early.
    fn may_be_circuit_breaker(&self) -> bool {
        let own_reports = self.wait().map_or(0, |wait| wait.unavailable_calls);
        if !self.circumstances.do_others_wait {
            // A single report may be just a reset connection.
            return own_reports > 1;
        }
        // With `max_failure_ratio`, other keys that stay down must not give a record unlimited retries.
        own_reports > 0 || self.policy.options.max_failure_ratio.is_none()
    }

    /// The item has reported an outage itself, others wait too, and nothing shows that the outage has ended. A dependency
    /// may refuse connections at first and hang later, so that no further reports arrive.
    fn is_still_down(&self) -> bool {
        let Some(wait) = self.wait() else { return false };
        let outage = &self.run.outage;
        // While other records succeed, a single report may be just a reset connection.
        let needed_reports = if outage.may_be_total { 1 } else { 2 };
        let has_reported = wait.unavailable_calls >= needed_reports;
        has_reported && self.circumstances.do_others_wait && !outage.has_recovery_since(wait.since)
    }

    fn outage_explains_error(&self) -> bool {
        !self.item.failures().is_given_up() && (self.is_first_stray_error() || self.is_outage_total())
    }

    /// An outage was reported since the last success, and the item has not been excused since its own last report. This
    /// costs a bad record one more call for each report of its own, and one for those of other items.
    fn is_first_stray_error(&self) -> bool {
        let is_first = self.wait().is_none_or(|wait| wait.reason == WaitReason::Unavailable);
        is_first && self.run.outage.reports_since_success > 0
    }

    /// Several items are unavailable, and nothing has shown that the dependency worked when this call was made. The rule
    /// does not cover an item that has already failed all its attempts.
    fn is_outage_total(&self) -> bool {
        let outage = &self.run.outage;
        let is_covered = |wait: &Wait| !wait.reason.follows_last_attempt() && !outage.has_recovery_since(wait.due);
        outage.may_be_total && self.circumstances.are_several_unavailable && self.wait().is_none_or(is_covered)
    }

    // 2. Has a guess made the item wait for too long?

    /// Returns `None` if the item keeps waiting as it is.
    fn end_of_guess(&self, reason: WaitReason) -> Option<Verdict> {
        let item = self.item;
        if self.circumstances.is_leaving || !self.is_guess(reason) {
            return None;
        }
        let may_split = self.policy.options.split_on_failure;
        if may_split && self.circumstances.is_size_untried {
            return Some(Verdict::Halve(reason));
        }

        let wait = self.wait().filter(|wait| self.is_interval_ago(wait.first_failure))?;
        if item.len() > 1 && (may_split || item.is_part()) {
            return Some(Verdict::Halve(reason));
        }
        if !self.is_guess_disproved(wait) {
            return None;
        }
        // A batch that is still whole is split only if the budget could never pay for it.
        Some(if splits(item, self.policy) { Verdict::Halve(reason) } else { Verdict::Expired })
    }

    /// Whether only a guess makes the item wait. A timeout or a stray error that is excused continues the item's guess.
    fn is_guess(&self, reason: WaitReason) -> bool {
        let continues_guess = reason == WaitReason::Suspected && self.wait().is_some_and(|wait| wait.guess.is_some());
        let is_guessed = matches!(self.item.retry(), Retry::GuessedOutage { .. });
        !self.item.failures().is_given_up() && (is_guessed || continues_guess)
    }

    /// Whether the item's records count as bad.
    fn is_guess_disproved(&self, wait: &Wait) -> bool {
        let waits = self.circumstances.waits;
        // Records are given up in order, and only one in each interval, which limits the cost of being wrong.
        let is_next = !waits.has_earlier && self.run.last_expiry.is_none_or(|time| self.is_interval_ago(time));

        // Under a rate limit, a good record can miss a few turns in a row.
        let names_delay = matches!(self.item.retry(), Retry::GuessedOutage { least_delay } if !least_delay.is_zero());
        let has_had_turns = !names_delay || wait.failed_retries >= MIN_DELAYED_RETRIES;

        // The first success after an outage proves nothing about the records that still fail, because servers recover
        // gradually. The item must fail again an interval later.
        let keeps_failing = self.failed_amid_successes().is_some_and(|time| self.is_interval_ago(time));

        // Otherwise a new outage may have begun.
        let newest = waits.newest_lasting.map_or(wait.first_failure, |newest| newest.max(wait.first_failure));
        let topic_works = self.is_interval_ago(newest) && self.topic.has_success_since(newest);

        // A record must not expire at the first success after a total outage, or while others are still recovering.
        let has_worked = self.topic.last_outage.is_none_or(|time| self.is_interval_ago(time));

        is_next && has_had_turns && keeps_failing && topic_works && has_worked
    }

    /// When exactly these records first failed after a success. The failures of a whole batch say nothing about one part.
    fn failed_amid_successes(&self) -> Option<Instant> {
        let guess = self.wait()?.guess.as_ref()?;
        if guess.offsets == self.item.offsets() { guess.failed_amid_successes } else { None }
    }

    /// The evidence against the item for its next verdict, if only a guess makes it wait.
    pub(super) fn guess(&self, reason: WaitReason) -> Option<Guess> {
        if !self.is_guess(reason) {
            return None;
        }
        let is_amid_successes = self.wait().is_some_and(|wait| self.topic.has_success_since(wait.first_failure));
        let failed_amid_successes = self.failed_amid_successes().or(is_amid_successes.then_some(self.now));
        Some(Guess { offsets: self.item.offsets(), failed_amid_successes })
    }

    /// Whether the item has failed amid successes, which a total outage has ended since.
    pub(super) fn shows_total_outage(&self) -> bool {
        let newest = self.circumstances.waits.newest_lasting;
        self.failed_amid_successes().is_some() && newest.is_some_and(|newest| !self.topic.has_success_since(newest))
    }

    // 3. Has the item an attempt left?

    fn has_attempt_left(&self) -> bool {
        let is_retried = match self.item.retry() {
            Retry::Never => false,
            Retry::After(Some(_)) => true,
            // The whole batch has had its retries, so its parts are split at once. Single records get their own.
            _ => !(self.item.is_part() && self.item.len() > 1),
        };
        is_retried && self.item.failures().attempt() <= self.policy.options.max_retries
    }

    // 4. No attempt is left.

    fn after_last_attempt(&self) -> Verdict {
        let failed_records = &self.topic.failed_records;
        if !self.item.is_permanent() {
            if failed_records.is_outage_assumed(self.now) {
                return Verdict::Exhausted;
            }
            if failed_records.has_outage_ended_since(self.now - self.circumstances.took) {
                return self.end_of_guess(WaitReason::Suspected).unwrap_or(Verdict::Outdated);
            }
        }
        if ends_run(self.item, self.policy) { Verdict::EndRun(Ending::NoRetryLeft) } else { Verdict::Exhausted }
    }

    /// The item's latest wait before this call.
    fn wait(&self) -> Option<&Wait> {
        self.item.last_wait().map(|wait| &**wait)
    }

    fn is_interval_ago(&self, time: Instant) -> bool {
        time + self.policy.poll_interval <= self.now
    }
}

/// Decides on an exhausted item. `failures_before` items directly before it in its partition were given up.
pub(super) fn fate(item: &Item, failures_before: u32, topic: &TopicEvidence, policy: &Policy, now: Instant) -> Fate {
    if let Some(duration) = policy.options.assume_outage_for
        && !item.is_permanent()
        && topic.failed_records.is_outage_assumed(now)
    {
        let until = topic.failed_records.deadline().unwrap_or(now + duration);
        return Fate::Wait(WaitReason::AssumedOutage { until });
    }
    // Only overruns, or an assumed outage that has ended, can have kept such an item.
    if ends_run(item, policy) {
        return Fate::EndRun(Ending::NoRetryLeft);
    }
    match policy.options.max_consecutive_failures {
        // The run may be wrong about a record whose guess has expired, so that one says nothing about the handler.
        Some(limit) if failures_before >= limit && !item.failures().has_expired() => Fate::EndRun(Ending::Limit(limit)),
        _ => Fate::GiveUp,
    }
}

/// Whether to halve an item after its last attempt. A batch that exceeds the whole failure budget could never be given up
/// otherwise.
pub(super) fn splits(item: &Item, policy: &Policy) -> bool {
    let options = &policy.options;
    let allows_letters = |limit: &u32| *limit > 0 || options.max_failure_ratio.is_some();
    let limit = options.max_failures_per_minute.filter(allows_letters);
    let exceeds_budget = limit.is_some_and(|limit| item.len() > limit as usize) && policy.is_budgeted(item);
    item.len() > 1 && (options.split_on_failure || item.is_part() || exceeds_budget)
}

/// Whether an item without an attempt left ends the run, unless an outage is assumed.
fn ends_run(item: &Item, policy: &Policy) -> bool {
    // Without a destination the budget is zero, so an item that counts towards it waits instead of ending the run.
    let can_wait_for_budget = policy.options.max_failures_per_minute.is_some() && !item.is_permanent();
    !policy.can_give_up() && !can_wait_for_budget
}
