//! Makes failed items wait, paces their retries, and tells `OutageEvidence` how the calls end.

use std::cmp::Reverse;
use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use crate::delivery::HandlerView;
use crate::handler::outage::{FailedCall, FailureKind};
use crate::handler::waiting::{Wait, WaitReason};
use crate::handler::{
    failure::Retry, item::Item, limits::MINUTE, messages, partition::PartitionQueue, timers::TimerKind,
};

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
        if failed_retries > 0 {
            queue.last_failed_retry = Some(self.now);
        }
        let mut delay = self.policy.wait_delay(&item, failed_retries, &*self.shared.environment.randomness);
        if reason == WaitReason::OverBudget {
            // `max_failures_per_minute` allows further dead letters after a minute at most.
            delay = delay.min(MINUTE);
        }
        let (due, message) = (self.now + delay, messages::failure_message(&item));
        if let Retry::WhenAvailable(Some(_)) = item.retry() {
            self.gate.held_until = self.gate.held_until.max(Some(due));
            self.log.held(delay, &message, self.now);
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
        item.wait = Some(Arc::new(Wait { reason, unavailable_calls, since, due, failed_retries, call_time, message }));
        self.put_back(item.again(), Some(delay), view);
    }

    /// Notes a successful call while records wait.
    #[cold]
    pub(super) fn on_success(&mut self, item: &Item, took: Duration, view: &mut HandlerView<'_>) {
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.last_successful_start = queue.last_successful_start.max(Some(self.now - took));
        }
        if item.is_waiting {
            self.outage.on_recovery(self.now);
        } else {
            self.outage.on_success(self.gate.is_backing_off(), self.now);
        }
        self.restore_readiness(view);
        let Some(wait) = item.wait.as_ref().filter(|_| item.is_waiting) else { return };
        // Two further retries may start at once, so a recovery gathers speed.
        self.waiting.retry_sooner(2 * self.gate.retry_interval(wait.call_time));
        self.gate.on_recovery();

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
            let was_backing_off = self.gate.is_backing_off();
            self.gate.set_waiting(count, now);
            if self.gate.is_backing_off() != was_backing_off {
                for queue in self.queues.values() {
                    self.shares.update(queue.share, queue.claim(self.gate.backoff_start()));
                }
            }
            self.gate.held_until.take_if(|until| count == 0 || *until <= now);
            self.publish_waits(view);
        }
        self.set_timer(TimerKind::Waiting, (self.waiting.count() > 0).then(|| now + REVIEW_INTERVAL), view);
        self.release_waiting(view);
    }

    /// Lets waiting items start when they are due. If the pace delays several, the partition whose retries have not failed
    /// for the longest time goes first, so that one reset does not queue behind the whole outage of another partition.
    /// Among those without a failed retry, that is the one with the latest success.
    fn release_waiting(&mut self, view: &mut HandlerView<'_>) {
        loop {
            let queues = self.queues.iter_mut().filter(|(_, queue)| !queue.is_paused);
            let waiting = queues.filter_map(|(epoch, queue)| Some((queue.lanes.next_waiting()?, *epoch, queue)));
            let first = waiting.min_by_key(|(due, _, it)| {
                (self.waiting.retry_start(*due), it.last_failed_retry, Reverse(it.last_successful_start), *due)
            });
            let Some((due, epoch, queue)) = first else { return };
            let start = self.waiting.retry_start(due);
            if self.now < start {
                return self.set_timer(TimerKind::Waiting, Some(start), view);
            }
            let call_time = queue.lanes.release_waiting().unwrap_or_default();
            self.waiting.on_retry(start, self.gate.retry_interval(call_time));
            self.advance(epoch, view);
        }
    }
}
