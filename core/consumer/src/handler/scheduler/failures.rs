//! Decides what follows a failed call: a wait, a retry, a split, giving up, or the end of the run.

use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::handler::call::{Action, Ending, Failed, Item, Profile, WaitReason, messages};
use crate::handler::retry::{PacedFailure, PartitionHealth};
use crate::handler::{Failure, Ordering, dispatch::TimerKind, log};

impl Scheduler {
    pub(super) fn on_timeout(&mut self, item: Item, took: Duration, view: &mut HandlerView<'_>) {
        let failure = Failure::unlocated(messages::timeout_message(&self.policy, &self.shared.settings));
        let failed = Failed { is_timeout: true, ..Failed::new(&failure, std::iter::empty()) };
        view.activity().handler_timeouts += 1;
        self.on_failure(item, Arc::new(failed), took, view);
    }

    pub(super) fn on_failure(
        &mut self,
        mut item: Item,
        failed: Arc<Failed>,
        took: Duration,
        view: &mut HandlerView<'_>,
    ) {
        let is_callback = item.action == Action::Report;
        let previous = item.failed.replace(failed);
        // The shutdown may have broken a call that was already running. Without a destination, a failure gives up nothing.
        item.follows_stop |=
            view.stop_deadline().is_some() && !is_callback && !item.is_permanent() && self.policy.can_give_up();
        let failure = PacedFailure {
            health: self.health(item.epoch()).unwrap_or(PartitionHealth::Troubled),
            is_unavailable: item.is_unavailable(),
            took,
            expected: item.wait.as_ref().filter(|_| item.is_waiting).map(|wait| wait.call_time),
        };
        self.pacer.on_failure(failure, self.now);
        let reason = self.reason_to_wait(&item);
        let is_over_budget = item.wait.as_ref().is_some_and(|wait| wait.reason == WaitReason::OverBudget);
        item.is_waiting = reason.is_some() || item.is_waiting && is_over_budget;
        self.log.failed(&item, self.now);
        self.set_timer(TimerKind::Log, Some(self.now + log::INTERVAL), view);
        view.activity().handler_failures += u64::from(!is_callback);

        if self.policy.profile == Profile::Standard && self.queue_for_rest(&mut item, view).is_none() {
            return;
        }
        if let Some(reason) = reason {
            return self.wait(item, reason, took, view);
        }
        if is_callback {
            let handler_cause = previous.map(|failed| failed.cause.clone()).unwrap_or_default();
            return self.end_run(item, Ending::CallbackFailed { handler_cause }, view);
        }
        if item.is_given_up {
            if item.follows_stop {
                return self.leave_to_next_owner(item, view);
            }
            // The failure callback reported an outage earlier. Call it again, without spending the budget twice.
            item.action = Action::Report;
            return self.failed_items.push_back(item);
        }
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.history.waits.remove(&item.offset());
        }
        self.spend_attempt(item, view);
    }

    /// Requeues an item whose handler has failed, or decides what follows its last attempt.
    fn spend_attempt(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        if let Some(delay) = self.policy.retry_delay(&item, &*self.shared.environment.randomness) {
            item.attempt = item.attempt.saturating_add(1);
            self.put_back(item.again(), Some(delay), view);
        } else if item.follows_stop {
            self.leave_to_next_owner(item, view);
        } else if self.policy.splits(&item) {
            self.put_back(item.split(), None, view);
        } else if !self.policy.can_give_up() && (self.budget.is_none() || item.is_permanent()) {
            self.end_run(item, Ending::NoRetryLeft, view);
        } else if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.add_exhausted(item);
        }
    }

    /// Leaves an item uncommitted whose call failed after a stop. The application may have closed what the
    /// handler needs, and that can cause the same error as a bad record does.
    fn leave_to_next_owner(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let reason = messages::failed_after_stop(&item);
        if let Some(queue) = self.queue_for_rest(&mut item, view) {
            view.progress(&queue.name).leave(item.offset(), reason);
            queue.leave_unfinished(item);
        }
    }

    /// Gives up on the exhausted items at the front of a partition, in offset order, and writes the letters that are ready.
    #[cold]
    pub(super) fn give_up_exhausted(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        while let Some(queue) = self.queues.get_mut(&epoch) {
            let first_unfinished = queue.letters.advance(view.progress(&queue.name));
            if self.result.is_none()
                && let Some(item) = queue.take_exhausted(first_unfinished, self.now)
            {
                self.give_up(item, view);
                continue;
            }
            return self.write_letters(epoch, view);
        }
    }

    /// Passes a partition's first unfinished item to the failure callback or the dead-letter topic, unless
    /// `max_consecutive_failures` ends the run or the failure budget makes the item wait.
    fn give_up(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&item.epoch()) else { return };
        let limit = self.policy.options.max_consecutive_failures;
        if let Some(limit) = limit.filter(|limit| queue.failures_before(&item) >= *limit) {
            return self.end_run(item, Ending::Limit(limit), view);
        }
        if let Some(budget) = self.budget.as_mut().filter(|_| self.policy.is_budgeted(&item)) {
            budget.refill(&queue.name.topic, queue.window.pass(item.offset()));
            match budget.try_acquire(&queue.name.topic, item.len(), self.now) {
                true => {}
                false if queue.is_draining() => return queue.leave_unfinished(item),
                false => return self.wait(item, WaitReason::OverBudget, Duration::ZERO, view),
            }
        }
        // The key's next record inherits the time waited. A handler that gives up after ten minutes would otherwise
        // wait ten minutes for each record of a key that is down.
        if let Some((wait, next)) = item.wait.as_ref().zip(queue.lanes.peek(&item, 1))
            && wait.unavailable_calls > 0
            && self.policy.options.ordering != Ordering::None
        {
            queue.history.inherited.insert(next.first_offset(), wait.since);
        }
        queue.count_failure(&item);
        item.is_given_up = true;
        if self.policy.has_failure_callback {
            item.action = Action::Report;
            self.failed_items.push_back(item);
        } else {
            self.dead_letter(item, view);
        }
    }

    /// Queues the item for the next worker to fail the run with, unless the run already has a result.
    fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) {
        item.action = Action::Fail;
        item.ending = Some(Box::new(ending));
        if self.result.is_none() {
            let earlier_endings = self.failed_items.partition_point(|it| it.action == Action::Fail);
            return self.failed_items.insert(earlier_endings, item);
        }
        self.put_back(item, None, view);
    }

    /// Ends the run because of an item whose action is `Fail`.
    pub(super) fn fail_at(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        item.slices.iter().for_each(|slice| view.fail(slice));
        let ending = item.ending.as_deref().unwrap_or(&Ending::NoRetryLeft);
        let error = messages::run_error(item, ending, &self.shared.settings);
        let reason = format!("{error}. Cause: {}", item.cause());
        self.log.ended_at_item(&reason, ending);
        self.failure = Some(reason);
        self.halt(Err(error), view);
    }
}
