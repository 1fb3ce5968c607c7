//! Decides what follows a failed call: a backoff of the whole run, a retry, a split, giving up, or the end of the run.

use std::sync::Arc;

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Result;
use crate::handler::item::{Action, Ending, Failed, Item};
use crate::handler::{Failure, breaker::BackoffReason, failure::Retry, letters::Write};
use crate::handler::{partition::PartitionQueue, policy::Profile, reports, timers::TimerKind};

impl Scheduler {
    pub(super) fn on_timeout(&mut self, item: Item, view: &mut HandlerView<'_>) {
        let timeout = self.policy.options.handler_timeout.unwrap_or_default();
        let failure = Failure::unlocated(reports::timeout_message(timeout, &self.shared.settings));
        let failed = Failed { is_timeout: true, ..Failed::new(&failure, std::iter::empty()) };
        view.activity().handler_timeouts += 1;
        // The call's job is cancelled, so another one must take the item.
        if let Some(mut item) = self.on_failure(item, Arc::new(failed), view) {
            item.is_probe = false;
            self.reports.push_back(item);
        }
    }

    /// Handles a failed call. Returns the item if its job must run the failure callback or fail the run.
    pub(super) fn on_failure(
        &mut self,
        mut item: Item,
        failed: Arc<Failed>,
        view: &mut HandlerView<'_>,
    ) -> Option<Item> {
        let is_callback = item.action == Action::Report;
        let previous = item.failed.replace(failed);
        self.log.failed(&item, self.now);
        self.set_timer(TimerKind::Log, self.log.summary_at(), view);
        view.activity().handler_failures += u64::from(!is_callback);

        let is_discarded = !self.queues.contains_key(&item.epoch()) || !item.retain_valid(view);
        if is_discarded && self.policy.profile == Profile::Standard {
            self.put_back(item, None, view);
            return None;
        }
        if let Some(reason) = self.backoff_reason(&item) {
            self.back_off(item, reason, view);
            return None;
        }
        if is_callback {
            let handler_cause = previous.map(|failed| failed.cause.clone()).unwrap_or_default();
            return self.end_run(item, Ending::CallbackFailed { handler_cause }, view);
        }
        if item.is_given_up {
            item.action = Action::Report;
            return Some(item);
        }
        if std::mem::take(&mut item.is_probe) {
            let why = match self.gate.breaker.reason() {
                Some(BackoffReason::OverBudget) => "it may give up on a record again. The handler still fails",
                _ => "the repeated call has failed for another reason",
            };
            self.resume(why, view);
        }
        let item = self.try_again(item, view)?;
        if !self.policy.can_give_up() && (self.budget.is_none() || item.is_permanent()) {
            return self.end_run(item, Ending::NoRetryLeft, view);
        }
        self.queues.get_mut(&item.epoch())?.add_exhausted(item);
        None
    }

    /// Why this item's failure makes the run back off or continue to, if it does.
    fn backoff_reason(&mut self, item: &Item) -> Option<BackoffReason> {
        if matches!(item.retry(), Retry::WhenAvailable(_)) {
            return Some(BackoffReason::Unavailable);
        }
        self.gate.breaker.reason().filter(|reason| match reason {
            _ if !item.is_probe || item.is_permanent() || item.is_given_up && !item.has_timed_out() => false,
            BackoffReason::Unavailable => item.has_timed_out(),
            BackoffReason::OverBudget if self.policy.splits(item) => false,
            BackoffReason::OverBudget => {
                self.budget.as_mut().is_some_and(|budget| !budget.allows(item.len(), self.now))
            }
        })
    }

    /// Holds back all calls until a probe with this item, or another such one, shows that they can succeed.
    fn back_off(&mut self, item: Item, reason: BackoffReason, view: &mut HandlerView<'_>) {
        if !self.gate.breaker.is_open() {
            view.revoke_leases(None);
            self.version = None;
        }
        let random = &*self.shared.environment.randomness;
        let delay = |failed_probes| self.policy.probe_delay(item.retry(), failed_probes, random);
        self.gate.breaker.trip(reason, item.is_probe, self.now, delay);

        let message = reports::backoff_message(reason, &item, &self.policy, &self.shared.settings);
        self.log.backing_off(&message, self.now);
        let backoff = &mut view.activity().backoff;
        *backoff = Some((backoff.as_ref().map_or(self.now, |(since, _)| *since), message));
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.history.add_probe(&item);
        }
        self.put_back(item.again(), None, view);
    }

    /// Ends a backoff if the item is one that caused it. After a rebalance, other records may have to go first.
    #[cold]
    pub(super) fn on_probe_succeeded(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        let queue = self.queues.get(&item.epoch());
        if queue.is_some_and(|queue| queue.history.probes().iter().any(|offset| item.contains(*offset))) {
            self.resume("a repeated call has succeeded", view);
        }
    }

    /// Ends a backoff whose probe is due, if no failed call is left to repeat.
    #[cold]
    pub(super) fn check_backoff(&mut self, view: &mut HandlerView<'_>) {
        let Some(probe_at) = self.gate.breaker.probe_at().filter(|_| self.result.is_none()) else { return };
        if self.now < probe_at {
            self.set_timer(TimerKind::Gate, Some(probe_at), view);
        } else if view.is_settled() && !self.queues.values().any(PartitionQueue::expects_probe) {
            self.resume("the failed records were reassigned, paused or skipped", view);
        }
    }

    fn resume(&mut self, why: &str, view: &mut HandlerView<'_>) {
        let Some(reason) = self.gate.breaker.close() else { return };
        self.queues.values_mut().for_each(|queue| queue.end_backoff(reason));
        self.lost_histories.clear_probes();
        self.version = None;
        if let Some((since, _)) = view.activity().backoff.take() {
            self.log.resumed(self.now - since, why);
        }
    }

    /// Requeues an item whose handler has failed. Returns it instead if that was its last attempt.
    fn try_again(&mut self, mut item: Item, view: &mut HandlerView<'_>) -> Option<Item> {
        if self.gate.breaker.reason().is_some_and(|reason| item.excuse(reason)) {
            // The call was running when the backoff began, and probably has the same cause. It spends no attempt.
            let delay = item.retry().delay();
            self.put_back(item.again(), delay, view);
        } else if let Some(delay) = self.policy.retry_delay(&item, &*self.shared.environment.randomness) {
            item.attempt = item.attempt.saturating_add(1);
            self.put_back(item.again(), Some(delay), view);
        } else if item.follows_stop {
            // The application may have closed what the handler needs, so the failure says nothing about the record.
            if let Some(queue) = self.queue_for_rest(&mut item, view) {
                queue.leave_unfinished(item);
            }
        } else if self.policy.splits(&item) {
            self.put_back(item.split(), None, view);
        } else {
            return Some(item);
        }
        None
    }

    /// Gives up on the exhausted items at the front of a partition, in offset order, and writes the letters that are ready.
    #[cold]
    pub(super) fn give_up_exhausted(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        while let Some(queue) = self.queues.get_mut(&epoch) {
            let first_unfinished = queue.letters.advance(view.progress(&queue.name));
            if self.result.is_none()
                && !self.gate.breaker.is_open()
                && let Some(item) = queue.take_exhausted(first_unfinished, self.now)
            {
                self.give_up(item, view);
                continue;
            }
            if let Some(write) = queue.letters.next_write() {
                self.writes.push(write);
                view.notify();
            }
            return;
        }
    }

    /// Applies the limits to a partition's first unfinished item, and passes it on if they allow that.
    fn give_up(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&item.epoch()) else { return };
        if let Some(limit) = self.policy.max_consecutive_failures.filter(|limit| queue.failures_before(&item) >= *limit)
        {
            let last = self.end_run(item, Ending::Limit(limit), view);
            return self.reports.extend(last);
        }
        if !item.is_permanent() {
            match self.budget.as_mut().map(|budget| budget.spend(item.len(), self.now)) {
                Some(true) => {}
                Some(false) if queue.is_draining() => return queue.leave_unfinished(item),
                Some(false) => return self.back_off(item, BackoffReason::OverBudget, view),
                None => self.log.unbudgeted(item.len(), &self.shared.settings, self.now),
            }
        }
        queue.count_failure(&item);
        item.is_given_up = true;
        if self.policy.has_failure_callback {
            item.action = Action::Report;
            self.reports.push_back(item);
        } else {
            self.dead_letter(item, view);
        }
    }

    /// Returns the item for a job to fail the run with, unless the run already has a result.
    fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) -> Option<Item> {
        item.action = Action::Fail;
        item.ending = Some(Box::new(ending));
        if self.result.is_none() {
            return Some(item);
        }
        self.put_back(item, None, view);
        None
    }

    /// Ends the run because of an item whose action is `Fail`.
    pub(super) fn fail_at(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        item.slices.iter().for_each(|slice| view.fail(slice));
        let ending = item.ending.as_deref().unwrap_or(&Ending::NoRetryLeft);
        let error = reports::run_error(item, ending, &self.shared.settings);
        let reason = format!("{error}. Cause: {}", item.cause());
        self.log.ended(&reason, !matches!(ending, Ending::NoRetryLeft));
        self.failure = Some(reason);
        self.halt(Err(error), view);
    }

    /// Queues a failed item for the dead-letter topic. Without one, the failure callback has finished the item.
    pub(super) fn dead_letter(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let (has_topic, now) = (self.policy.dead_letter_topic.is_some(), self.now);
        let Some(queue) = self.queue_for_rest(&mut item, view) else { return };
        if has_topic {
            queue.letters.push(&item);
            queue.continue_after(item, view, now);
        } else {
            let records = item.len();
            queue.complete(item, view, now);
            self.on_given_up(records, view);
        }
    }

    fn on_given_up(&mut self, records: usize, view: &mut HandlerView<'_>) {
        view.activity().dead_letters += records as u64;
        view.commit_soon();
        self.log.given_up(records, self.now);
        self.set_timer(TimerKind::Log, self.log.summary_at(), view);
    }

    pub(in crate::handler) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(in crate::handler) fn on_topic_checked(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        match result {
            Ok(()) => {
                self.gate.on_topic_checked();
                self.version = None;
            }
            Err(_) if self.is_detached => {}
            Err(error) => self.fail(error, view),
        }
    }

    /// Applies the result of a partition's request to the dead-letter topic.
    pub(in crate::handler) fn on_written(
        &mut self,
        epoch: AssignmentEpoch,
        result: Result<()>,
        view: &mut HandlerView<'_>,
    ) {
        let Some(queue) = self.queues.get_mut(&epoch) else { return };
        if let Err(error) = result {
            queue.letters.abandon();
            return self.fail(error, view);
        }
        let written = queue.letters.on_written();
        written.iter().for_each(|slice| view.finish(slice));
        self.on_given_up(written.iter().map(|slice| slice.records.len()).sum(), view);
        self.advance(epoch, view);
    }
}
