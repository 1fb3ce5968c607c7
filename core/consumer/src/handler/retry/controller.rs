//! Decides what follows a failed call, from the run's options and from what its other calls have shown.
//!
//! When a waiting item succeeds, the later items that have failed their last attempt get another call, because they may
//! have had the same cause. If it waited after its own last attempt, that applies to all partitions, and only permanent
//! failures are limited to [`MAX_EXTRA_CALLS`]. The end of an assumed outage gives its topic's items another call too.

use std::sync::Arc;

use cursus_net::Randomness;
use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::assumed_outages::{AssumedOutages, KeyId};
use super::budget::{FailureBudget, Letters, MINUTE};
use super::guesses::{Guesses, OtherWaits};
use super::holds::Holds;
use super::outage::{FailedCall, FailureKind, OutageEvidence};
use super::pacer::{PacedFailure, Pacer, PartitionHealth};
use super::waiting::{WaitCount, WaitingRecords};
use crate::handler::Ordering;
use crate::handler::call::{Action, Ending, Failed, Halving, Item, Phase, Policy, Wait, WaitReason, messages};
use crate::handler::errors::Retry;
use crate::health::Reason;

/// How often the recovery of other records gives an exhausted item another call.
const MAX_EXTRA_CALLS: u8 = 3;

/// The state of the run and of the call's partition when a call failed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Circumstances {
    pub(crate) took: Duration,
    pub(crate) is_stopping: bool,
    pub(crate) health: PartitionHealth,
    pub(crate) is_paused: bool,
    /// At least two items, which may include this one, wait because their previous call reported an outage.
    pub(crate) are_several_unavailable: bool,
}

/// An item's reason to wait, from which [`RetryController::verdict`] decides.
pub(crate) struct Assessment {
    wait_reason: Option<WaitReason>,
    is_stopping: bool,
    is_outage_assumed: bool,
    /// The call began during an assumed outage that has ended since, as one that then hangs until its timeout does.
    is_outdated: bool,
}

/// The scheduler's next action for an item whose call has failed.
#[derive(Debug)]
pub(crate) enum Verdict {
    /// Call the handler again later, without spending an attempt.
    Wait(WaitReason),
    /// Like `Wait`, for the first half of the batch. The second half follows it.
    Halve(WaitReason),
    /// The run's guess of an outage has expired. Treat the item as exhausted.
    Expired,
    /// Make the next attempt after this delay.
    Retry(Duration),
    /// Call the handler with each half of the batch.
    Split,
    /// No attempt is left. Give the item up once the records before it are finished.
    Exhausted,
    /// The handler has failed again on a given-up item whose failure callback had reported an outage. Repeat the
    /// callback, without using the budget twice.
    ReportAgain,
    /// Leave the item uncommitted, because its call failed after a stop. The application may have closed what the handler
    /// or the failure callback needs, and that can cause the same error as a bad record does.
    LeaveToNextOwner,
    EndRun(Ending),
}

/// Which exhausted items get another call after a waiting item has succeeded. They may have failed for the same reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExtraCalls {
    /// The later ones of its partition.
    InPartition,
    /// Those of its topic, because the item has ended an assumed outage.
    InTopic,
    /// Those of all partitions that count towards the budget, because the item waited after its last attempt.
    AllBudgeted,
}

/// The state of a run's failures: the count of waiting items, the holds, the pace, the evidence of an outage and the budget.
pub(crate) struct RetryController {
    policy: Arc<Policy>,
    randomness: Arc<dyn Randomness>,
    waiting: WaitingRecords,
    holds: Holds,
    pacer: Pacer,
    outage: OutageEvidence,
    guesses: Guesses,
    assumed_outages: Option<AssumedOutages>,
    budget: Option<FailureBudget>,
}

impl RetryController {
    /// `call_interval` is the time between calls that the rate limit requires.
    pub(crate) fn new(policy: Arc<Policy>, randomness: Arc<dyn Randomness>, call_interval: Duration) -> Self {
        let options = &policy.options;
        let ratio = options.max_failure_ratio.unwrap_or(0.0);
        Self {
            randomness,
            waiting: WaitingRecords::default(),
            holds: Holds::default(),
            pacer: Pacer::new(options.concurrency, call_interval),
            outage: OutageEvidence::new(options.max_failure_ratio.is_some()),
            guesses: Guesses::new(policy.poll_interval),
            assumed_outages: options.assume_outage_for.map(AssumedOutages::new),
            budget: options.max_failures_per_minute.map(|limit| FailureBudget::new(limit, ratio)),
            policy,
        }
    }

    #[inline]
    pub(crate) fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    pub(crate) fn holds(&self) -> &Holds {
        &self.holds
    }

    pub(crate) fn outage(&self) -> &OutageEvidence {
        &self.outage
    }

    #[inline]
    pub(crate) fn waiting(&self) -> &WaitingRecords {
        &self.waiting
    }

    /// Notes that a partition of this health starts a call.
    #[inline]
    pub(crate) fn on_call(&mut self, health: PartitionHealth, now: Instant) {
        self.pacer.on_call(health, now);
    }

    /// Records a failure in its item, and counts it towards the pace. Ask for the [`verdict`](Self::verdict) next, unless
    /// a seek or a rebalance has discarded the item.
    pub(crate) fn on_failure(
        &mut self,
        item: &mut Item,
        failed: Arc<Failed>,
        circumstances: Circumstances,
        now: Instant,
    ) -> Assessment {
        item.failures_mut().fail(failed, now);

        let is_callback = item.action() == Action::Report;
        if !is_callback {
            item.failures_mut().judge_stop(circumstances.is_stopping, self.policy.can_give_up());
        }

        let failure = PacedFailure {
            health: circumstances.health,
            is_unavailable: item.is_unavailable(),
            took: circumstances.took,
            expected: item.current_wait().map(|wait| wait.call_time),
        };
        self.pacer.on_failure(failure, now);

        let mut wait_reason = self.reason_to_wait(item, circumstances);
        if is_callback && item.failures().has_expired() {
            // The guess may have been right after all, and the callback may need the same dependency.
            wait_reason = Some(WaitReason::Unavailable);
        }
        item.failures_mut().set_excused(wait_reason.is_some());

        self.count_first_failure(item);
        let topic = &item.partition().topic;
        let outages = if item.is_permanent() { None } else { self.assumed_outages.as_ref() };
        Assessment {
            wait_reason,
            is_stopping: circumstances.is_stopping,
            is_outage_assumed: outages.is_some_and(|outages| outages.is_assumed(topic, now)),
            is_outdated: outages.is_some_and(|outages| outages.has_ended_since(topic, now - circumstances.took)),
        }
    }

    /// Counts an item's first unclassified error or timeout towards an assumed outage. A batch that will be split does
    /// not count, because one bad record fails each of its halves in turn.
    fn count_first_failure(&mut self, item: &mut Item) {
        let Some(outages) = &mut self.assumed_outages else { return };
        let is_unclassified = item.is_attempt() && item.retry() == Retry::WithBackoff;
        if is_unclassified && !self.policy.splits(item) && item.failures_mut().count_as_failed() {
            outages.on_first_failure(&item.partition().topic, key_of(item, &self.policy), item.handled_before());
        }
    }

    /// Why an item must wait after its failed call, if an outage is the likely cause.
    fn reason_to_wait(&self, item: &Item, circumstances: Circumstances) -> Option<WaitReason> {
        let kind = match item.retry() {
            Retry::WhenAvailable(_) | Retry::GuessedOutage { .. } => FailureKind::Unavailable,
            Retry::Never => FailureKind::Permanent,
            Retry::After(_) => FailureKind::RetryRequested,
            Retry::WithBackoff if item.has_timed_out() => FailureKind::Timeout,
            Retry::WithBackoff => FailureKind::Unclassified,
        };
        // A paused partition's items are not retried, so their waits may be out of date. They count only for a call that
        // was still running when its own partition was paused.
        let count = if circumstances.is_paused { self.waiting.count_with_paused() } else { self.waiting.count() };
        self.outage.reason_to_wait(FailedCall {
            kind,
            wait: item.last_wait().map(Arc::as_ref),
            is_given_up: item.failures().is_given_up(),
            do_others_wait: count > usize::from(item.is_waiting()),
            are_several_unavailable: circumstances.are_several_unavailable,
        })
    }

    pub(crate) fn verdict(&self, item: &Item, assessment: &Assessment) -> Verdict {
        if let Some(reason) = assessment.wait_reason {
            return Verdict::Wait(reason);
        }
        if item.action() == Action::Report && assessment.is_stopping {
            return Verdict::LeaveToNextOwner;
        }
        if let Phase::GivenUp { failed, .. } = item.failures().phase() {
            let handler_cause = Reason::new(|wording| failed.describe(wording));
            return Verdict::EndRun(Ending::CallbackFailed { handler_cause });
        }
        if item.failures().is_given_up() {
            return if item.failures().follows_stop() { Verdict::LeaveToNextOwner } else { Verdict::ReportAgain };
        }
        if let Some(delay) = self.policy.retry_delay(item, &*self.randomness) {
            return Verdict::Retry(delay);
        }

        if item.failures().follows_stop() {
            Verdict::LeaveToNextOwner
        } else if self.policy.splits(item) {
            Verdict::Split
        } else if assessment.is_outdated && !assessment.is_outage_assumed {
            Verdict::Wait(WaitReason::Suspected)
        } else if assessment.is_outage_assumed || !self.ends_run(item) {
            Verdict::Exhausted
        } else {
            Verdict::EndRun(Ending::NoRetryLeft)
        }
    }

    /// Replaces the verdict that an item must wait, if a guessed outage has kept it waiting for too long.
    pub(crate) fn limit_wait(
        &mut self,
        item: &Item,
        reason: WaitReason,
        other_waits: impl Fn() -> OtherWaits,
        now: Instant,
    ) -> Verdict {
        self.guesses.review(item, &other_waits, now);
        if self.policy.options.split_on_failure && self.guesses.is_too_large(item, reason) {
            return Verdict::Halve(reason);
        }
        if !self.guesses.has_lasted(item, reason, now) {
            return Verdict::Wait(reason);
        }
        if item.len() > 1 && (self.policy.options.split_on_failure || item.is_part()) {
            return Verdict::Halve(reason);
        }
        if !self.guesses.is_disproved(item, other_waits(), now) {
            return Verdict::Wait(reason);
        }
        // The budget could never pay for the whole batch.
        if self.policy.splits(item) {
            return Verdict::Halve(reason);
        }
        self.guesses.on_expiry(now);
        Verdict::Expired
    }

    /// Notes that every part of a halved batch has succeeded.
    pub(crate) fn on_parts_succeeded(&mut self, halving: Halving) {
        self.guesses.on_parts_succeeded(halving);
    }

    /// Whether an item without an attempt left ends the run, unless an outage is assumed.
    pub(crate) fn ends_run(&self, item: &Item) -> bool {
        // Without a destination the budget is zero, so an item that counts towards it waits instead of ending the run.
        let can_wait_for_budget = self.budget.is_some() && !item.is_permanent();
        !self.policy.can_give_up() && !can_wait_for_budget
    }

    /// Returns the reason for which an exhausted item must wait, if the run assumes an outage of its topic.
    pub(crate) fn wait_for_assumed_outage(&mut self, item: &Item, now: Instant) -> Option<WaitReason> {
        if item.is_permanent() {
            return None;
        }
        let outages = self.assumed_outages.as_mut()?;
        let until = outages.begin_wait(&item.partition().topic, now)?;
        Some(WaitReason::AssumedOutage { until })
    }

    /// Notes that the handler has succeeded on records of this item's topic, in calls that took this long together. Returns
    /// true if that ends an assumed outage.
    #[inline]
    pub(crate) fn on_handled(&mut self, item: &Item, records: usize, took: Duration, now: Instant) -> bool {
        if records == 0 {
            return false;
        }
        if let Some(budget) = &mut self.budget {
            budget.on_success(&item.partition().topic, now - took);
        }
        self.guesses.on_size_accepted(records);
        // The later parts of a halved batch have waited too, but do not count until their turn.
        if self.waiting.count_with_paused() > 0 || item.last_wait().is_some() {
            self.guesses.on_success(&item.partition().topic, now - took);
        }
        let Some(outages) = &mut self.assumed_outages else { return false };
        outages.on_handled(&item.partition().topic, key_of(item, &self.policy), records, now)
    }

    /// Makes a failed item wait, and holds its topic if its failure asks for that. `since` is when the item first had to
    /// wait. Returns the delay before its next call.
    pub(crate) fn begin_wait(
        &mut self,
        item: &mut Item,
        reason: WaitReason,
        call_time: Duration,
        since: Instant,
        now: Instant,
    ) -> Duration {
        let failed_retries = item.last_wait().map_or(0, |wait| wait.failed_retries.saturating_add(1));
        let mut delay = self.policy.wait_delay(item.retry(), failed_retries, &*self.randomness);
        if reason == WaitReason::OverBudget {
            // `max_failures_per_minute` allows further dead letters after a minute at most.
            delay = delay.min(MINUTE);
        } else if let WaitReason::AssumedOutage { until } = reason {
            delay = delay.min(until - now);
        }

        if item.holds_topic() {
            self.holds.add(&item.partition().topic, delay, now);
        }
        if reason == WaitReason::Unavailable {
            self.outage.on_outage_reported();
        }
        self.waiting.on_change();

        let earlier_reports = item.last_wait().map_or(0, |wait| wait.unavailable_calls);
        let wait = Wait {
            reason,
            unavailable_calls: earlier_reports.saturating_add(item.is_unavailable().into()),
            since,
            first_failure: item.last_wait().map_or(now, |wait| wait.first_failure),
            guess: self.guesses.after_failure(item, reason, now),
            due: now + delay,
            failed_retries,
            call_time,
            has_timed_out: item.has_timed_out(),
            message: Reason::new(|wording| messages::failure_message(item, wording)),
        };
        item.failures_mut().wait(Arc::new(wait));
        delay
    }

    /// Notes that a waiting item is released for a retry from `start` on. Its last call took `call_time`.
    pub(crate) fn on_retry(&mut self, health: PartitionHealth, start: Instant, call_time: Duration) {
        self.pacer.on_retry(health, start, call_time);
    }

    /// Notes a successful call while items wait, in a partition that had this health.
    pub(crate) fn on_success(&mut self, item: &Item, health: PartitionHealth, now: Instant) -> Option<ExtraCalls> {
        if !item.is_waiting() {
            self.outage.on_success(self.pacer.is_backing_off(), now);
            return None;
        }
        self.outage.on_recovery(now);

        let wait = item.last_wait()?;
        self.pacer.on_recovery(health, wait);
        match wait.reason {
            WaitReason::OverBudget | WaitReason::AssumedOutage { .. } => Some(ExtraCalls::AllBudgeted),
            WaitReason::Unavailable | WaitReason::Suspected => Some(ExtraCalls::InPartition),
        }
    }

    pub(crate) fn gets_extra_call(&self, exhausted: &Item, scope: ExtraCalls) -> bool {
        let has_calls_left = exhausted.failures().extra_calls() < MAX_EXTRA_CALLS;
        match scope {
            ExtraCalls::InPartition | ExtraCalls::InTopic => !exhausted.is_permanent() && has_calls_left,
            // Only permanent failures are limited here. Others would be given up after the repair, for an outdated error.
            ExtraCalls::AllBudgeted => {
                self.policy.is_budgeted(exhausted) && (!exhausted.is_permanent() || has_calls_left)
            }
        }
    }

    /// Notes that an item may have begun or ended a wait, so that the waiting items must be counted again.
    pub(crate) fn request_review(&mut self) {
        self.waiting.on_change();
    }

    pub(crate) fn begin_review(&mut self) {
        self.waiting.on_review();
    }

    /// Notes how many items wait. Returns true if that begins or ends the run's backoff.
    pub(crate) fn on_counted(&mut self, count: WaitCount, now: Instant) -> bool {
        self.waiting.on_counted(count);
        if self.waiting.count_with_paused() == 0 {
            self.outage.on_waits_ended();
        }
        self.pacer.set_waiting(count.unpaused, now)
    }

    /// Ends the holds that have passed or are not needed. Returns true if there were any.
    pub(crate) fn release_holds(&mut self, now: Instant, is_needed: impl Fn(&Topic) -> bool) -> bool {
        self.holds.release(now, is_needed)
    }

    /// Whether handled records add to the budget.
    #[inline]
    pub(crate) fn has_failure_ratio(&self) -> bool {
        self.policy.options.max_failure_ratio.is_some()
    }

    #[inline]
    pub(crate) fn refill_budget(&mut self, topic: &Topic, handled: u64) {
        if let Some(budget) = &mut self.budget {
            budget.refill(topic, handled);
        }
    }

    /// Whether giving up on this item needs [`try_give_up`](Self::try_give_up).
    pub(crate) fn needs_budget(&self, item: &Item) -> bool {
        self.budget.is_some() && self.policy.is_budgeted(item)
    }

    /// Takes the item's records from the budget and returns true, if that allows giving them up.
    pub(crate) fn try_give_up(&mut self, item: &Item, now: Instant) -> bool {
        let Some(budget) = &mut self.budget else { return true };
        let failure = item.failures().failing_since().expect("only failed items are given up");
        // A load without records must not pass a budget of zero.
        let letters = Letters { topic: &item.partition().topic, count: item.len().max(1), failure };
        budget.try_acquire(letters, now)
    }

    /// Forgets the failures and budgets of the topics that the run no longer reads.
    pub(crate) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.guesses.retain_topics(&is_read);
        if let Some(outages) = &mut self.assumed_outages {
            outages.retain_topics(&is_read);
        }
        if let Some(budget) = &mut self.budget {
            budget.retain_topics(is_read);
        }
    }
}

/// Identifies the item's key, if the run orders by key.
#[inline]
fn key_of(item: &Item, policy: &Policy) -> Option<KeyId> {
    let key = KeyId { partition: item.partition().partition, lane: item.lane };
    (policy.options.ordering == Ordering::Key).then_some(key)
}
