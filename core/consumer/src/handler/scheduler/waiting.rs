//! Looks after the items that wait: counts them, reports lasting waits, and releases each for its retry.

use tokio::time::Duration;

use super::{REVIEW_INTERVAL, Scheduler};
use crate::delivery::{HandlerView, OldestWait};
use crate::handler::call::{Item, messages};
use crate::handler::dispatch::TimerKind;
use crate::handler::queue::Release;
use crate::handler::retry::ExtraCalls;
use crate::health::Wording;

impl Scheduler {
    /// Counts the waiting items, publishes a lasting wait, ends holds, and releases the items whose turn has come.
    #[cold]
    pub(super) fn review_waiting(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        self.retries.begin_review();
        let count = self.queues.count_waiting();
        // A count of zero during a rebalance is ignored, because the partitions may return with their waiting items.
        if count.unpaused > 0 || view.is_settled() {
            let has_backoff_changed = self.retries.on_counted(count, now);
            if has_backoff_changed {
                self.queues.update_claims(&self.retries);
            }
            self.publish_waits(view);
        }
        if self.retries.waiting().unpaused > 0 {
            self.timers.schedule(TimerKind::Waiting, Some(now + REVIEW_INTERVAL), view);
        }

        if !self.retries.holds().is_empty() {
            self.queues.end_holds(&mut self.retries, view, now);
            self.timers.schedule(TimerKind::Waiting, self.retries.holds().next_end(), view);
        }
        loop {
            match self.queues.release_next_waiting(&mut self.retries, now) {
                Release::Released(epoch) => self.advance(epoch, view),
                Release::NotBefore(time) => return self.timers.schedule(TimerKind::Waiting, Some(time), view),
                Release::NothingWaits => return,
            }
        }
    }

    /// Shows the oldest lasting wait in the log and the backoff gauge. The run is not ready if there is one and no call
    /// has succeeded recently.
    fn publish_waits(&mut self, view: &mut HandlerView<'_>) {
        let Self { queues, retries, policy, log, .. } = self;
        let settings = &self.shared.settings;
        let now = self.now;
        let lasting = queues.first_waits().filter(|wait| retries.outage().is_worth_reporting(wait, now));
        let oldest = lasting.min_by_key(|wait| wait.since);
        let count = retries.waiting().unpaused;
        let is_backing_off = retries.pacer().is_backing_off();
        let message = oldest.map(|wait| messages::waiting_message(wait, count, is_backing_off, policy, settings));

        // Without a message, the log says that the wait is over. During a backoff or a rebalance, it may not be.
        let may_still_wait = is_backing_off || !view.is_settled();
        if message.is_some() || !may_still_wait {
            log.waiting(message.as_ref().map(|reason| reason.text(Wording::Full)), now);
        }

        let activity = view.activity();
        activity.waiting = count;
        activity.is_failing = oldest.is_some() && !retries.outage().has_recent_success(now);
        activity.backoff = oldest.zip(message).map(|(wait, reason)| OldestWait { since: wait.since, reason });
    }

    #[cold]
    pub(super) fn on_success_while_waiting(&mut self, item: &Item, took: Duration, view: &mut HandlerView<'_>) {
        let health = self.queues.health(item.epoch(), self.retries.pacer());
        if let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.recent_calls.on_success(self.now - took);
            if item.is_waiting() {
                queue.recent_calls.on_recovery();
            }
        }
        let extra_calls = self.retries.on_success(item, health, self.now);

        // Become ready at once, instead of at the next review.
        if self.retries.outage().has_recent_success(self.now) {
            view.activity().is_failing = false;
        }

        let Some(scope) = extra_calls else { return };
        self.queues.retry_exhausted(item, scope, &self.retries);
        if scope == ExtraCalls::AllBudgeted {
            // Other queues have changed too.
            self.request_reconcile();
        }
    }
}
