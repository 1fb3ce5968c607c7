//! Applies the outcome of a call, and gives its worker the next one. A failed call continues in `failures.rs`.

use std::sync::Arc;

use tokio::time::Duration;

use super::{Outcome, Scheduler, Work};
use crate::delivery::{Calls, HandlerView};
use crate::error::{Error, ErrorKind};
use crate::handler::call::{Action, Failed, Halving, Item, messages};
use crate::handler::dispatch::{Burst, CancelReason};
use crate::handler::retry::ExtraCalls;
use crate::health::{Reason, Wording};

impl Scheduler {
    /// Records the outcome of a worker's call, and returns its next record or batch. `None` ends the worker.
    pub(in crate::handler) fn on_outcome(
        &mut self,
        work: &Work,
        mut outcome: Outcome,
        view: &mut HandlerView<'_>,
    ) -> Option<Work> {
        let was_called = !matches!(outcome, Outcome::NotStarted);
        let Some(mut slot) = self.workers.vacate(work.slot, was_called, self.now) else {
            // An abandoned call has returned, which is progress. After the run's end, the timer belongs to polls.
            if !self.is_detached {
                view.set_running(self.busy_calls(), Calls::OneReturned, self.now);
            }
            return None;
        };

        let epoch = slot.item.epoch();
        let leased_calls = self.queues.end_lease(&mut slot, view, self.now);
        let end = if was_called { self.now } else { *work.suspended_at.get().unwrap_or(&self.now) };
        let burst = Burst { calls: leased_calls + usize::from(was_called), took: end - slot.since };
        slot.record_calls(burst, view.activity());
        self.count_handled(&slot.item, leased_calls, burst.took, view);
        let returned = if was_called { Calls::OneReturned } else { Calls::NoneReturned };
        view.set_running(self.workers.running() + 1, returned, self.now);
        if was_called {
            view.activity().thread_wait = None;
        }

        let cancelled = slot.worker.cancellation.reason();
        let may_be_at_fault = was_called && slot.queued_since.is_none() && !outcome.reports_outage();
        if cancelled == Some(CancelReason::PartitionLost) && may_be_at_fault {
            self.count_overrun(&slot.item, burst.took);
        }
        if cancelled == Some(CancelReason::TimedOut) && outcome.reports_outage() {
            // A call that outlasts its timeout may still say that a dependency is the cause.
            view.activity().handler_timeouts += 1;
        } else if was_called && let Some(reason) = cancelled {
            outcome = Outcome::Cancelled(reason, slot.worker.cancellation.place());
        }
        if let Some(checkpoints) = &work.checkpoints
            && matches!(outcome, Outcome::Succeeded)
        {
            self.on_stored(&slot.item, checkpoints.next, view);
        }
        self.settle(slot.item, outcome, burst, view);
        self.advance(epoch, view);

        // End the worker if a rebalance callback is due, because the application may have no other thread to run that
        // callback.
        let ends_run = self.failed_items.front().is_some_and(|item| item.action() == Action::Fail);
        let yields_to_callback = was_called && view.has_runnable_callback() && !ends_run;
        if cancelled.is_some() || yields_to_callback {
            return None;
        }

        // A partition keeps its turn until it has had a call. Otherwise workers that yield after each call would pass over
        // every second partition.
        let keeps_turn = burst.calls == 0;
        let mut next = if keeps_turn { self.take(Some(epoch), Some(burst), view) } else { None };
        if next.is_none() {
            next = self.take(None, Some(burst), view);
        }
        Some(self.start(slot.worker, next?, view))
    }

    /// Applies the outcome of a call to its record or batch.
    pub(super) fn settle(&mut self, mut item: Item, outcome: Outcome, burst: Burst, view: &mut HandlerView<'_>) {
        let took = burst.took;
        if !self.queues.is_current(&item) {
            // The partition's queue may be waiting for this call to end. After a rebalance, it has another epoch.
            if self.queues.get(item.epoch()).is_some() {
                view.mark_adjusted(item.epoch());
            } else {
                self.request_reconcile();
            }
        }
        if item.last_wait().is_some() {
            self.retries.request_review();
        }
        match outcome {
            _ if item.action() == Action::Fail => self.queues.put_back(item, None, view, self.now),
            Outcome::Succeeded if item.action() == Action::Report => self.dead_letter(item, view),
            Outcome::Succeeded => {
                self.on_success(&mut item, took, view);
                self.on_call_without_outputs();
                if let Some(queue) = self.queues.get_mut(item.epoch()) {
                    queue.on_success(burst, item.len(), self.now);
                    queue.complete(item, view, self.now);
                }
            }
            Outcome::Returned(returned) => {
                self.on_success(&mut item, took, view);
                self.await_outputs(item, *returned, burst, view);
            }
            Outcome::Mistaken(error) => {
                self.fail(*error, view);
                self.queues.put_back(item, None, view, self.now);
            }
            Outcome::Loaded(loaded) => self.on_loaded(item, *loaded, took, view),
            Outcome::NotStarted => {
                if let Some(queue) = self.queues.for_rest_of(&mut item, view, self.now) {
                    queue.put_back_unstarted(item, view.progress(&queue.name));
                }
            }
            Outcome::Failed(failed) => self.on_failure(item, failed, took, view),
            Outcome::Cancelled(CancelReason::TimedOut, place) => {
                let failure = messages::timeout_failure(&self.policy, &self.shared.settings, place.as_deref());
                let failed = Failed { is_timeout: true, ..Failed::new(&failure, std::iter::empty()) };
                view.activity().handler_timeouts += 1;
                self.on_failure(item, Arc::new(failed), took, view);
            }
            Outcome::Cancelled(..) => self.queues.put_back(item, None, view, self.now),
            Outcome::Dropped(panic) => {
                let message = "a handler's worker was dropped before its end: its executor may have shut down";
                let reason = panic.map_or_else(|| Reason::plain(message), |panic| *panic);
                let error = Error::new(ErrorKind::InvalidState, reason.text(Wording::Full));
                self.fail_because(reason, error, view);
                self.queues.put_back(item, None, view, self.now);
            }
        }
    }

    /// Applies what a successful handler call shows about the run's dependencies and the size of its batches.
    #[inline(always)]
    fn on_success(&mut self, item: &mut Item, took: Duration, view: &mut HandlerView<'_>) {
        let records = item.len();
        self.count_handled(item, records, took, view);
        if self.retries.waiting().total() > 0 {
            self.on_success_while_waiting(item, took, view);
        }
        if self.workers.is_isolating {
            self.review_isolation(view);
        }
        let may_grow = self.queues.size_limit.on_success(records);
        if may_grow {
            self.review_size_limit(took, view);
        }
        if let Some(halving) = item.finish_halving() {
            self.on_parts_succeeded(item, halving);
        }
    }

    /// Limits later batches to the size of the parts in which a waiting batch has succeeded. `last` is its last part.
    #[cold]
    fn on_parts_succeeded(&mut self, last: &Item, halving: Halving) {
        self.queues.size_limit.lower(halving.largest_success);
        // A batch that was halved at once, because its size was untried, may only have met a brief outage.
        if last.waited() >= self.policy.poll_interval {
            self.log.halved_batch_succeeded(last.partition(), halving, &self.shared.settings);
        }
    }

    /// Counts handled records of the item's partition.
    #[inline]
    pub(super) fn count_handled(&mut self, item: &Item, records: usize, took: Duration, view: &mut HandlerView<'_>) {
        view.activity().handled_records += records as u64;
        let has_outage_ended = self.retries.on_handled(item, records, took, self.now);
        if has_outage_ended {
            self.queues.retry_exhausted(item, ExtraCalls::InTopic, &self.retries);
            self.request_reconcile();
        }
    }
}
