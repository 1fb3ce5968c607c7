//! Records a run's calls as evidence, asks `verdict.rs` what follows a failed one, and keeps the pace and the budget.
//!
//! When a waiting item succeeds, the later items that have failed their last attempt get another call, because they may
//! have had the same cause. If it waited after its own last attempt, that applies to all partitions, and only permanent
//! failures are limited to [`MAX_EXTRA_CALLS`]. The end of an assumed outage gives its topic's items another call too.

use std::sync::Arc;

use cursus_net::Randomness;
use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::assumed_outages::KeyId;
use super::budget::{FailureBudget, Letters, MINUTE};
use super::evidence::{Evidence, OutageEvidence, TopicEvidence};
use super::holds::Holds;
use super::pacer::{PacedFailure, Pacer, PartitionHealth};
use super::verdict::{self, Case, Circumstances, Fate, Verdict};
use crate::handler::Ordering;
use crate::handler::call::{Failed, Item, Policy, Wait, WaitReason, messages};
use crate::handler::errors::Retry;
use crate::health::Reason;

/// How often the recovery of other records gives an exhausted item another call.
const MAX_EXTRA_CALLS: u8 = 3;

/// The number of a run's waiting items. They stay in their partitions' queues, where the scheduler counts them in a *review*.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct WaitCount {
    pub(crate) unpaused: usize,
    /// Those in paused partitions.
    pub(crate) paused: usize,
}

impl WaitCount {
    #[inline]
    pub(crate) fn total(self) -> usize {
        self.unpaused + self.paused
    }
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

/// The state of a run's failures: the count of waiting items, the holds, the pace, the evidence and the budget.
pub(crate) struct RetryController {
    policy: Arc<Policy>,
    randomness: Arc<dyn Randomness>,
    waiting: WaitCount,
    needs_review: bool,
    holds: Holds,
    pacer: Pacer,
    evidence: Evidence,
    budget: Option<FailureBudget>,
}

impl RetryController {
    /// `call_interval` is the time between calls that the rate limit requires.
    pub(crate) fn new(policy: Arc<Policy>, randomness: Arc<dyn Randomness>, call_interval: Duration) -> Self {
        let options = &policy.options;
        let ratio = options.max_failure_ratio.unwrap_or(0.0);
        Self {
            randomness,
            waiting: WaitCount::default(),
            needs_review: false,
            holds: Holds::default(),
            pacer: Pacer::new(options.concurrency, call_interval),
            evidence: Evidence::default(),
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
        &self.evidence.outage
    }

    /// The items that waited at the last review.
    #[inline]
    pub(crate) fn waiting(&self) -> WaitCount {
        self.waiting
    }

    #[inline]
    pub(crate) fn needs_review(&self) -> bool {
        self.needs_review
    }

    /// Notes that a partition of this health starts a call.
    #[inline]
    pub(crate) fn on_call(&mut self, health: PartitionHealth, now: Instant) {
        self.pacer.on_call(health, now);
    }

    /// Records a failure in its item, in the pace and in the evidence. `health` is that of its partition before the failure.
    pub(crate) fn on_failure(
        &mut self,
        item: &mut Item,
        failed: Arc<Failed>,
        health: PartitionHealth,
        circumstances: Circumstances,
        now: Instant,
    ) {
        item.failures_mut().fail(failed, now);
        let expected = item.current_wait().map(|wait| wait.call_time);
        let failure =
            PacedFailure { health, is_unavailable: item.is_unavailable(), took: circumstances.took, expected };
        self.pacer.on_failure(failure, now);

        if item.is_attempt() {
            item.failures_mut().judge_stop(circumstances.is_stopping, self.policy.can_give_up());
            self.count_first_failure(item);
        }
    }

    /// Counts an item's first unclassified error or timeout towards an assumed outage. A batch that will be split does
    /// not count, because one bad record fails each of its halves in turn.
    fn count_first_failure(&mut self, item: &mut Item) {
        let is_counted = self.policy.options.assume_outage_for.is_some() && item.retry() == Retry::WithBackoff;
        if !is_counted || verdict::splits(item, &self.policy) {
            return;
        }
        let is_first = item.failures_mut().count_as_failed();
        if is_first {
            let key = key_of(item, &self.policy);
            let handled_before = item.handled_before();
            let topic = &item.partition().topic;
            self.evidence.update(topic, |topic| topic.failed_records.on_first_failure(key, handled_before));
        }
    }

    /// Returns the verdict on an item whose failure is [recorded](Self::on_failure), and notes what it means for later ones.
    pub(crate) fn judge(&mut self, item: &mut Item, circumstances: Circumstances, now: Instant) -> Verdict {
        let (verdict, shows_total_outage) =
            self.with_case(item, circumstances, now, |case| (case.verdict(), case.shows_total_outage()));

        let is_excused = matches!(verdict, Verdict::Wait(_) | Verdict::Halve(_) | Verdict::Expired);
        item.failures_mut().set_excused(is_excused);
        if shows_total_outage {
            self.evidence.update(&item.partition().topic, |topic| topic.last_outage = Some(now));
        }
        if let Verdict::Expired = verdict {
            self.evidence.last_expiry = Some(now);
        }
        verdict
    }

    fn with_case<T>(&self, item: &Item, circumstances: Circumstances, now: Instant, ask: impl Fn(&Case<'_>) -> T) -> T {
        let none = TopicEvidence::default();
        let topic = self.evidence.topic(&item.partition().topic).unwrap_or(&none);
        ask(&Case { item, circumstances, run: &self.evidence, topic, policy: &self.policy, now })
    }

    /// Returns the [fate](verdict::fate) of an exhausted item. Its wait starts the clock of an assumed outage.
    pub(crate) fn fate(&mut self, item: &Item, failures_before: u32, now: Instant) -> Fate {
        self.evidence.update(&item.partition().topic, |topic| {
            let fate = verdict::fate(item, failures_before, topic, &self.policy, now);
            if let Fate::Wait(WaitReason::AssumedOutage { until }) = fate {
                topic.failed_records.on_wait(until);
            }
            fate
        })
    }

    /// Prepares a failed item's next attempt, and returns the delay before it.
    pub(crate) fn begin_retry(&self, item: &mut Item) -> Duration {
        let delay = self.policy.retry_delay(item, &*self.randomness);
        item.failures_mut().retry();
        delay
    }

    /// Notes that the handler has succeeded on records of this item's topic, in calls that took this long together. Returns
    /// true if that ends an assumed outage.
    #[inline]
    pub(crate) fn on_handled(&mut self, item: &Item, records: usize, took: Duration, now: Instant) -> bool {
        if records == 0 {
            return false;
        }
        // The later parts of a halved batch have waited too, but do not count until their turn.
        let is_amid_waits = self.waiting.total() > 0 || item.last_wait().is_some();
        let assumes_outages = self.policy.options.assume_outage_for.is_some();
        if self.budget.is_none() && !is_amid_waits && !assumes_outages {
            return false;
        }

        let start = now - took;
        self.evidence.update(&item.partition().topic, |topic| {
            topic.last_success = topic.last_success.max(Some(start));
            if let Some(budget) = &mut self.budget {
                budget.on_success(&mut topic.savings, start);
            }
            assumes_outages && topic.failed_records.on_handled(key_of(item, &self.policy), records, now)
        })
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
            self.evidence.outage.on_report();
        }
        self.needs_review = true;

        let earlier_reports = item.last_wait().map_or(0, |wait| wait.unavailable_calls);
        let wait = Wait {
            reason,
            unavailable_calls: earlier_reports.saturating_add(item.is_unavailable().into()),
            since,
            first_failure: item.last_wait().map_or(now, |wait| wait.first_failure),
            guess: self.with_case(item, Circumstances::default(), now, |case| case.guess(reason)),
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
            let has_failure_ratio = self.has_failure_ratio();
            self.evidence.outage.on_success(has_failure_ratio, self.pacer.is_backing_off(), now);
            return None;
        }
        self.evidence.outage.on_recovery(now);

        let wait = item.last_wait()?;
        self.pacer.on_recovery(health, wait);
        // The first call of a halved batch's part may succeed just because the bad record is in another part.
        let has_failed_itself = wait.guess.as_ref().is_none_or(|guess| guess.offsets == item.offsets());
        if has_failed_itself && wait.is_lasting(now) {
            self.evidence.update(&item.partition().topic, |topic| topic.last_outage = Some(now));
        }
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
        self.needs_review = true;
    }

    pub(crate) fn begin_review(&mut self) {
        self.needs_review = false;
    }

    /// Notes how many items wait. Returns true if that begins or ends the run's backoff.
    pub(crate) fn on_counted(&mut self, count: WaitCount, now: Instant) -> bool {
        self.waiting = count;
        if count.total() == 0 {
            self.evidence.outage = OutageEvidence::default();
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
            self.evidence.update(topic, |topic| budget.refill(&mut topic.savings, handled));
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
        let count = item.len().max(1);
        self.evidence.update(&item.partition().topic, |topic| {
            let letters = Letters { count, failure, last_success: topic.last_success };
            budget.try_acquire(&mut topic.savings, letters, now)
        })
    }

    /// Forgets the evidence of the topics that the run no longer reads.
    pub(crate) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.evidence.retain_topics(is_read);
    }
}

/// Identifies the item's key, if the run orders by key.
#[inline]
fn key_of(item: &Item, policy: &Policy) -> Option<KeyId> {
    let key = KeyId { partition: item.partition().partition, lane: item.lane };
    (policy.options.ordering == Ordering::Key).then_some(key)
}
