//! Makes failed items wait, releases them for their retries, and tells `OutageEvidence` and `Pacer` how the calls end.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use crate::delivery::HandlerView;
use crate::handler::call::{Item, Wait, WaitReason, messages};
use crate::handler::retry::{FailedCall, FailureKind, MINUTE, PartitionHealth};
use crate::handler::{dispatch::TimerKind, errors::Retry, queue::PartitionQueue};

/// How often the log, the gauge and readiness are updated while records wait.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// How often the recovery of other records gives an exhausted item another call.
const MAX_EXTRA_CALLS: u8 = 3;

impl Scheduler {
    /// Why an item must wait after its failed call, if an outage is the likely cause.
    pub(super) fn reason_to_wait(&self, item: &Item) -> Option<WaitReason> {
        let kind = match item.retry() {
            Retry::WhenAvailable(_) => FailureKind::Unavailable,
            Retry::Never => FailureKind::Permanent,
            Retry::After(_) => FailureKind::RetryRequested,
            Retry::WithBackoff if item.has_timed_out() => FailureKind::Timeout,
            Retry::WithBackoff => FailureKind::Unclassified,
        };
        // A paused partition's items are not retried, so their waits may be out of date. They count only for a call that
        // was still running when its own partition was paused.
        let is_paused = self.queues.get(&item.epoch()).is_some_and(|queue| queue.is_paused);
        let count = if is_paused { self.waiting.count_with_paused() } else { self.waiting.count() };
        let queues = self.queues.values().filter(|queue| is_paused || !queue.is_paused);
        let waits = queues.flat_map(|queue| queue.history.waits.values());
        self.outage.reason_to_wait(FailedCall {
            kind,
            wait: item.wait.as_deref(),
            is_given_up: item.is_given_up,
            do_others_wait: count > usize::from(item.is_waiting),
            are_several_unavailable: waits.filter(|wait| wait.reason == WaitReason::Unavailable).nth(1).is_some(),
        })
    }

    /// Requeues a failed item without spending an attempt.
    pub(super) fn wait(&mut self, mut item: Item, reason: WaitReason, call_time: Duration, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&item.epoch()) else { return };
        let (since, failed_retries) = match &item.wait {
            Some(wait) => (wait.since, wait.failed_retries.saturating_add(1)),
            None => (queue.history.inherited.remove(&item.offset()).unwrap_or(self.now), 0),
        };
        let mut delay = self.policy.wait_delay(&item, failed_retries, &*self.shared.environment.randomness);
        if reason == WaitReason::OverBudget {
            // `max_failures_per_minute` allows further dead letters after a minute at most.
            delay = delay.min(MINUTE);
        }
        let (due, message) = (self.now + delay, messages::failure_message(&item));
        if let Retry::WhenAvailable(Some(_)) = item.retry() {
            self.holds.add(&queue.name.topic, delay, self.now);
            self.log.held(&queue.name.topic, delay, &message, self.now);
            self.update_claims();
            view.revoke_leases(None);
            self.version = None;
        }
        if reason == WaitReason::Unavailable {
            self.outage.on_outage_reported();
        }
        self.waiting.on_change();
        item.is_waiting = true;
        let earlier = item.wait.as_ref().map_or(0, |it| it.unavailable_calls);
        let unavailable_calls = earlier.saturating_add(item.is_unavailable().into());
        let has_timed_out = item.has_timed_out();
        let wait = Wait { reason, unavailable_calls, since, due, failed_retries, call_time, has_timed_out, message };
        item.wait = Some(Arc::new(wait));
        self.put_back(item.again(), Some(delay), view);
    }

    /// Notes a successful call while records wait.
    #[cold]
    pub(super) fn on_success(&mut self, item: &Item, took: Duration, view: &mut HandlerView<'_>) {
        let health = self.health(item.epoch()).unwrap_or(PartitionHealth::Troubled);
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.recent_calls.on_success(self.now - took);
            if item.is_waiting {
                queue.recent_calls.on_recovery();
            }
        }
        if item.is_waiting {
            self.outage.on_recovery(self.now);
        } else {
            self.outage.on_success(self.pacer.is_backing_off(), self.now);
        }
        self.restore_readiness(view);
        let Some(wait) = item.wait.as_ref().filter(|_| item.is_waiting) else { return };
        self.pacer.on_recovery(health, wait);

        // Whatever made this item fail has been repaired. Exhausted items may have failed for the same reason, so call
        // them again before giving them up.
        if wait.reason == WaitReason::OverBudget {
            // Only permanent failures are limited here. Others would be given up after the repair, for an outdated error.
            let may_retry =
                |it: &Item| self.policy.is_budgeted(it) && (!it.is_permanent() || it.extra_calls < MAX_EXTRA_CALLS);
            self.queues.values_mut().for_each(|queue| queue.retry_exhausted(0, may_retry));
            self.version = None;
        } else if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.retry_exhausted(item.offset(), |it| !it.is_permanent() && it.extra_calls < MAX_EXTRA_CALLS);
        }
    }

    /// Counts the waiting items, releases those whose turn has come, and publishes a lasting wait.
    #[cold]
    pub(super) fn review_waiting(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        self.waiting.on_review();
        let count = self.queues.values().filter_map(PartitionQueue::waiting).map(|(_, count)| count).sum();
        // A count of zero during a rebalance is ignored, because the partitions may return with their waiting items.
        if count > 0 || view.is_settled() {
            let paused = self.queues.values().filter(|queue| queue.is_paused);
            self.waiting.on_counted(count, paused.map(|queue| queue.history.waits.len()).sum());
            if self.waiting.count_with_paused() == 0 {
                self.outage.on_waits_ended();
            }
            if self.pacer.set_waiting(count, now) {
                self.update_claims();
            }
            self.publish_waits(view);
        }
        self.set_timer(TimerKind::Waiting, (self.waiting.count() > 0).then(|| now + REVIEW_INTERVAL), view);
        if !self.holds.is_empty() {
            self.end_holds(view);
        }
        self.release_waiting(view);
    }

    /// Ends the explicit delays that have passed, and those of topics that have no waiting item left.
    fn end_holds(&mut self, view: &mut HandlerView<'_>) {
        let waiting = self.queues.values().filter(|queue| queue.waiting().is_some());
        let topics: BTreeSet<_> = waiting.map(|queue| &queue.name.topic).collect();
        // During a rebalance, the partitions may return with their waiting items.
        let has_released = self.holds.release(self.now, |topic| topics.contains(topic) || !view.is_settled());
        self.set_timer(TimerKind::Waiting, self.holds.next_end(), view);
        if has_released {
            self.update_claims();
        }
    }

    /// Updates every queue's claim to a slot, after the start or end of a backoff or an explicit delay.
    fn update_claims(&mut self) {
        for queue in self.queues.values_mut() {
            queue.is_held = self.holds.contains(&queue.name.topic);
            self.shares.update(queue.share, queue.claim(&self.pacer));
        }
    }

    /// Lets waiting items start when they are due, and when the pace of retries allows it.
    fn release_waiting(&mut self, view: &mut HandlerView<'_>) {
        loop {
            let queues = self.queues.iter_mut().filter(|(_, queue)| !queue.is_paused);
            let waiting = queues.filter_map(|(epoch, queue)| {
                let due = queue.lanes.next_waiting()?;
                Some((self.pacer.retry_start(queue.health(&self.pacer), due), due, *epoch, queue))
            });
            let first = waiting.min_by_key(|(start, due, _, queue)| (*start, queue.recent_calls.retry_rank(), *due));
            let Some((start, _, epoch, queue)) = first else { return };
            if self.now < start {
                return self.set_timer(TimerKind::Waiting, Some(start), view);
            }
            let call_time = queue.lanes.release_waiting().unwrap_or_default();
            queue.recent_calls.on_retry(self.now);
            self.pacer.on_retry(queue.health(&self.pacer), start, call_time);
            self.advance(epoch, view);
        }
    }
}
