//! Times the running calls, cancels them, and abandons those that do not return.

use tokio::time::Duration;

use super::{Outcome, REVIEW_INTERVAL, Scheduler};
use crate::delivery::{Calls, HandlerView};
use crate::handler::call::{CANCEL_GRACE, messages};
use crate::handler::dispatch::{Burst, CancelReason, ExecutorProbe, Slot, SlotKey, TimerKind};

/// The run fails if more than this many cancelled calls, plus `concurrency`, have never returned. Each may hold a
/// thread.
const MAX_ABANDONED: usize = 1_000;

impl Scheduler {
    pub(in crate::handler) fn suspend(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        self.end_watched_lease(key, view);
        self.workers.suspend(key);
    }

    pub(in crate::handler) fn pause_timeout(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        self.end_watched_lease(key, view);
        self.workers.pause_timeout(key, self.now);
        let too_long = self.policy.options.handler_timeout.map(|timeout| self.now + timeout);
        self.timers.schedule(TimerKind::ThreadWait, too_long, view);
    }

    pub(in crate::handler) fn resume_timeout(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        let deadline = self.workers.resume_timeout(key, self.now);
        self.timers.schedule(TimerKind::Calls, deadline, view);
        if view.activity().thread_wait.is_some() {
            self.review_thread_wait(view);
        }
    }

    /// Makes the run not ready while a call has waited for a thread for a whole handler timeout, in which no call has
    /// returned or got one. The call keeps waiting, because a busy executor cannot be told from a hung one.
    #[cold]
    pub(super) fn review_thread_wait(&mut self, view: &mut HandlerView<'_>) {
        let was_reported = view.activity().thread_wait.take().is_some();
        let Some(timeout) = self.policy.options.handler_timeout else { return };
        let Some(start) = self.workers.thread_wait_start() else { return };
        if self.now < start + timeout {
            return self.timers.schedule(TimerKind::ThreadWait, Some(start + timeout), view);
        }

        if !was_reported {
            self.log.thread_wait(timeout, self.now);
        }
        view.activity().thread_wait = Some(timeout);
        self.timers.schedule(TimerKind::ThreadWait, Some(self.now + REVIEW_INTERVAL), view);
    }

    pub(in crate::handler) fn watch_event_loop(&mut self) {
        self.workers.watch_event_loop();
    }

    pub(in crate::handler) fn set_worker_wait(&mut self, reason: Option<String>, view: &mut HandlerView<'_>) {
        // After the run's end, the activity belongs to polls or to the next run.
        if !self.is_detached {
            view.activity().worker_wait.clone_from(&reason);
            self.workers.probe.worker_wait = reason;
        }
    }

    pub(in crate::handler) fn probe(&mut self) -> &mut ExecutorProbe {
        &mut self.workers.probe
    }

    pub(in crate::handler) fn next_cancellation(&mut self, view: &mut HandlerView<'_>) -> Option<u64> {
        let long_block = self.workers.on_event_loop_turn(&mut self.timers, view, self.now);
        if let Some(time) = long_block {
            self.log.loop_blocked(time, &self.shared.settings, self.now);
        }
        self.workers.slots.next_cancellation()
    }

    /// Abandons the cancelled calls that have not returned in time, and cancels those that have timed out.
    pub(super) fn expire_calls(&mut self, view: &mut HandlerView<'_>) {
        // The timeout of a leased call has yet to start.
        self.review_leases(view);
        let now = self.now;
        for mut slot in self.workers.abandon_overdue(now, view.log()) {
            let epoch = slot.item.epoch();
            let leased_calls = self.queues.end_lease(&mut slot, view, self.now);
            let burst = Burst { calls: leased_calls + 1, took: now - slot.since };
            slot.record_calls(burst, view.activity());
            self.count_handled(&slot.item, leased_calls, burst.took, view);
            view.set_running(self.busy_calls(), Calls::OneReturned, now);

            let reason = slot.worker.cancellation.reason().expect("only cancelled calls are abandoned");
            let outcome = Outcome::Cancelled(reason, slot.worker.cancellation.place());
            self.settle(slot.item, outcome, burst, view);
            self.advance(epoch, view);
        }

        let count = self.workers.slots.abandoned_count();
        if count > MAX_ABANDONED.saturating_add(self.policy.options.concurrency) {
            self.fail(messages::too_many_abandoned(count), view);
        }
        self.cancel(|slot| slot.is_due(now), CancelReason::TimedOut, Some(CANCEL_GRACE), view);
    }

    pub(super) fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        grace: Option<Duration>,
        view: &mut HandlerView<'_>,
    ) {
        self.workers.cancel(which, reason, grace, self.now);
        self.timers.schedule(TimerKind::Calls, self.workers.slots.next_deadline(), view);
    }
}
