//! Keeps a call that *overruns* from being repeated for ever. Such a call outlasts `max_poll_interval_ms`, so the consumer
//! leaves its group, and the call's result is discarded.
//!
//! The partition's history counts the overruns until the partition returns. Batches are halved from the second overrun in a
//! row on, and a single record or a load counts as failed at its fourth. A call that ends by reporting an outage is not
//! counted, and neither is one that was waiting for a thread.
//!
//! A call that holds a lock or blocks an event loop makes the calls beside it overrun too. After a record's second overrun,
//! the run therefore makes one call at a time, until such records are finished. Other partitions do not wait for such a call
//! once it is cancelled.

use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use crate::delivery::HandlerView;
use crate::handler::call::{Failed, Item, Task, messages};
use crate::handler::dispatch::Slot;
use crate::handler::retry::Verdict;

/// The share of the interval for which a call must have run when the consumer leaves. That timer may start a little before
/// the call does.
const OVERRUN_SHARE: f64 = 0.9;

impl Scheduler {
    /// Notes that the consumer has left its group, because no call has returned for the interval.
    #[cold]
    pub(super) fn on_poll_timeout(&mut self) {
        self.must_rejoin = true;
        // A call that has run beside an earlier overrun was not isolated, and may only have waited for that one's lock.
        let has_overrun_before = |slot: &Slot| slot.is_cancelled() && Some(slot.since) < self.last_poll_timeout;
        let is_excused = self.workers.is_isolating && self.workers.slots.iter().any(has_overrun_before);
        if !is_excused {
            self.last_poll_timeout = Some(self.now);
        }
    }

    /// Counts a call that has just ended without its partition, if it has made the consumer leave its group.
    #[cold]
    pub(super) fn count_overrun(&mut self, item: &Item, took: Duration) {
        let interval = self.policy.poll_interval;
        let overrun_at = self.now - took + interval.mul_f64(OVERRUN_SHARE);
        if !item.is_attempt() || self.last_poll_timeout < Some(overrun_at) {
            return;
        }

        let history = self.queues.history_of(item.partition(), self.now);
        if let Task::Load(_) = item.task() {
            return history.add_load_overrun(item, self.now);
        }
        let previous_records = history.add_overrun(item, self.now);
        let is_repeated = previous_records.is_some();
        self.workers.is_isolating |= is_repeated && item.len() == 1;

        // Each rejoin may start with another partition, whose batch then overruns for its first time.
        let previous = std::mem::replace(&mut self.last_overrun, self.last_poll_timeout);
        let follows_another = previous.is_some_and(|time| time < overrun_at && self.now - took < time + interval);
        if (is_repeated || follows_another) && item.len() > 1 {
            // A backlog has built up meanwhile, so the repeated batch may be larger than the one that overran first.
            let smallest = item.len().min(previous_records.unwrap_or(usize::MAX));
            self.queues.size_limit.lower(smallest / 2);
            self.log.batches_halved(item, &self.shared.settings);
        }
    }

    /// Gives the run its slots back if no record that has overrun is left, or if those have stopped overrunning.
    #[cold]
    pub(super) fn review_isolation(&mut self, view: &mut HandlerView<'_>) {
        let is_recent = self.last_overrun.is_some_and(|time| self.now < time + 2 * self.policy.poll_interval);
        if !is_recent || !self.queues.has_overruns() {
            self.workers.is_isolating = false;
            view.request_wake_up();
        }
    }

    /// Lets batches grow after one that has reached the size limit, unless a record that has overrun is unfinished. Its next
    /// batch could otherwise be as large as its last. During a rebalance, its partition may yet return.
    #[cold]
    pub(super) fn review_size_limit(&mut self, took: Duration, view: &HandlerView<'_>) {
        if view.is_settled() && !self.queues.has_overruns() {
            self.queues.size_limit.grow(self.policy.max_records(), took);
        }
    }

    /// Fails a record or a load that has overrun too often, instead of calling it again.
    #[cold]
    pub(super) fn fail_overrun(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let failure = messages::overrun_failure(&item, &self.shared.settings);
        let failed = Failed { is_timeout: true, ..Failed::new(&failure, std::iter::empty()) };
        item.failures_mut().fail(Arc::new(failed), self.now);
        self.log.failed(&item, self.now);
        view.activity().handler_failures += 1;

        // Giving up ends a run that has no destination.
        let epoch = item.epoch();
        self.apply(Verdict::Exhausted, item, Duration::ZERO, view);
        self.advance(epoch, view);
    }
}
