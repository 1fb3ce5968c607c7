//! Decides what follows a failed call: a wait, a retry, a split, giving up, or the end of the run.

use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Result;
use crate::handler::item::{Action, Ending, Failed, Item};
use crate::handler::waiting::{BRIEF, Wait, WaitReason, WaitingRecords};
use crate::handler::{Failure, Ordering, failure::Retry, letters::Write, limits::MINUTE, log};
use crate::handler::{partition::PartitionQueue, policy::Profile, reports, timers::TimerKind};

/// How often the log, the gauge and readiness are updated while records wait.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// How often the recovery of other records gives an exhausted item another call.
const MAX_EXTRA_CALLS: u8 = 3;

impl Scheduler {
    pub(super) fn on_timeout(&mut self, item: Item, took: Duration, view: &mut HandlerView<'_>) {
        let failure = Failure::unlocated(reports::timeout_message(&self.policy, &self.shared.settings));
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
        self.gate.on_failure(self.now);
        if let Some(wait) = item.wait.as_ref().filter(|_| item.is_waiting) {
            let [charged, used] = [wait.call_time, took].map(|time| self.gate.retry_interval(time));
            self.waiting.retry_sooner(charged.saturating_sub(used));
        }
        let waits = self.queues.values().filter(|it| !it.is_paused).flat_map(|it| it.history.waits.values());
        let reason = self.waiting.reason_for(&item, waits.map(Arc::as_ref));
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
            item.action = Action::Report;
            return self.reports.push_back(item);
        }
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.history.waits.remove(&item.offset());
        }
        self.spend_attempt(item, view);
    }

    /// Requeues a failed item without spending an attempt.
    fn wait(&mut self, mut item: Item, reason: WaitReason, call_time: Duration, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&item.epoch()) else { return };
        let (since, failed_retries) = match &item.wait {
            Some(wait) => (wait.since, wait.failed_retries.saturating_add(1)),
            None => (queue.history.inherited.remove(&item.offset()).unwrap_or(self.now), 0),
        };
        let mut delay = self.policy.wait_delay(&item, failed_retries, &*self.shared.environment.randomness);
        if reason == WaitReason::OverBudget {
            // The budget has renewed by then.
            delay = delay.min(MINUTE);
        }
        let (due, message) = (self.now + delay, reports::failure_message(&item));
        if let Retry::WhenAvailable(Some(_)) = item.retry() {
            self.gate.held_until = self.gate.held_until.max(Some(due));
            self.log.held(delay, &message, self.now);
            view.revoke_leases(None);
            self.version = None;
        }
        self.waiting.reports += usize::from(reason == WaitReason::Unavailable);
        self.waiting.may_be_total |= reason == WaitReason::Unavailable;
        self.waiting.needs_review = true;
        item.is_waiting = true;
        let was_ever_unavailable =
            item.is_unavailable() || item.wait.as_ref().is_some_and(|it| it.was_ever_unavailable);
        item.wait =
            Some(Arc::new(Wait { reason, was_ever_unavailable, since, due, failed_retries, call_time, message }));
        self.put_back(item.again(), Some(delay), view);
    }

    /// Notes a successful call while records wait.
    #[cold]
    pub(super) fn on_success(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        // Only a ratio says that handled records justify letters. Without it, they may be ones that the handler ignores.
        if item.is_waiting || self.policy.options.max_failure_ratio.is_some() {
            self.waiting.may_be_total = false;
        }
        // With that many waiting records, the other successes may be those of records that the handler ignores.
        if item.is_waiting || !self.gate.is_backing_off() {
            self.waiting.reports = 0;
            self.waiting.last_success = Some(self.now);
            view.activity().is_failing = false;
        }
        let Some(wait) = item.wait.as_ref().filter(|_| item.is_waiting) else { return };
        // Two further retries may start at once, so a recovery gathers speed.
        self.waiting.retry_sooner(2 * self.gate.retry_interval(wait.call_time));
        self.waiting.last_recovery = Some(self.now);
        self.gate.on_recovery();

        // The items that have failed their last attempt meanwhile may have had the same cause.
        if wait.reason == WaitReason::OverBudget {
            self.queues.values_mut().for_each(|queue| queue.retry_exhausted(0, |it| self.policy.is_budgeted(it)));
            self.version = None;
        } else if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.retry_exhausted(item.offset(), |it| !it.is_permanent() && it.extra_calls < MAX_EXTRA_CALLS);
        }
    }

    /// Counts the waiting items, releases those whose turn has come, and publishes a lasting wait.
    #[cold]
    pub(super) fn review_waiting(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        self.waiting.needs_review = false;
        let waits = || self.queues.values().filter_map(PartitionQueue::waiting);
        let count = waits().map(|(_, count)| count).sum();
        // A rebalance may return the partitions with their waiting items.
        if count > 0 || view.is_settled() {
            self.waiting.count = count;
            if count == 0 {
                self.waiting = WaitingRecords::default();
            }
            self.gate.set_waiting(count, now);
            self.gate.held_until.take_if(|until| count == 0 || *until <= now);

            let lasting = waits().map(|(wait, _)| wait).filter(|wait| self.waiting.is_lasting(wait, now));
            let oldest = lasting.min_by_key(|wait| wait.since);
            let (is_backing_off, settings) = (self.gate.is_backing_off(), &self.shared.settings);
            let message =
                oldest.map(|wait| reports::waiting_message(wait, count, is_backing_off, &self.policy, settings));
            if message.is_some() || !is_backing_off && view.is_settled() {
                self.log.waiting(message.as_ref(), now);
            }
            view.activity().is_failing =
                oldest.is_some() && self.waiting.last_success.is_none_or(|it| it + BRIEF <= now);
            view.activity().backoff = oldest.map(|wait| wait.since).zip(message);
        }
        self.set_timer(TimerKind::Waiting, (self.waiting.count > 0).then(|| now + REVIEW_INTERVAL), view);
        self.release_waiting(view);
    }

    /// Lets waiting items start, in the order in which they are due.
    fn release_waiting(&mut self, view: &mut HandlerView<'_>) {
        loop {
            let queues = self.queues.iter_mut().filter(|(_, queue)| !queue.is_paused);
            let waiting = queues.filter_map(|(epoch, queue)| Some((queue.lanes.next_waiting()?, *epoch, queue)));
            let Some((due, epoch, queue)) = waiting.min_by_key(|(due, ..)| *due) else { return };
            let start = self.waiting.next_retry.map_or(due, |next| next.max(due));
            if self.now < start {
                return self.set_timer(TimerKind::Waiting, Some(start), view);
            }
            let call_time = queue.lanes.release_waiting().unwrap_or_default();
            self.waiting.next_retry = Some(start + self.gate.retry_interval(call_time));
            self.advance(epoch, view);
        }
    }

    /// Requeues an item whose handler has failed, or decides what follows its last attempt.
    fn spend_attempt(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        if let Some(delay) = self.policy.retry_delay(&item, &*self.shared.environment.randomness) {
            item.attempt = item.attempt.saturating_add(1);
            self.put_back(item.again(), Some(delay), view);
        } else if item.follows_stop {
            // The application may have closed what the handler needs, so the failure says nothing about the record.
            if let Some(queue) = self.queue_for_rest(&mut item, view) {
                queue.leave_unfinished(item);
            }
        } else if self.policy.splits(&item) {
            self.put_back(item.split(), None, view);
        } else if !self.policy.can_give_up() && (self.budget.is_none() || item.is_permanent()) {
            self.end_run(item, Ending::NoRetryLeft, view);
        } else if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.add_exhausted(item);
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
        let limit = self.policy.options.max_consecutive_failures;
        if let Some(limit) = limit.filter(|limit| queue.failures_before(&item) >= *limit) {
            return self.end_run(item, Ending::Limit(limit), view);
        }
        if let Some(budget) = self.budget.as_mut().filter(|_| self.policy.is_budgeted(&item)) {
            budget.earn(queue.window.pass(item.offset()));
            match budget.spend(item.len(), self.now) {
                true => {}
                false if queue.is_draining() => return queue.leave_unfinished(item),
                false => return self.wait(item, WaitReason::OverBudget, Duration::ZERO, view),
            }
        }
        // A handler that gives up after some time would otherwise wait that long for each record of a key that is down.
        if let Some((wait, next)) = item.wait.as_ref().zip(queue.lanes.peek(&item, 1))
            && wait.was_ever_unavailable
            && self.policy.options.ordering != Ordering::None
        {
            queue.history.inherited.insert(next.first_offset(), wait.since);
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

    /// Queues the item for the next job to fail the run with, unless the run already has a result.
    fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) {
        item.action = Action::Fail;
        item.ending = Some(Box::new(ending));
        if self.result.is_none() {
            let earlier_endings = self.reports.partition_point(|it| it.action == Action::Fail);
            return self.reports.insert(earlier_endings, item);
        }
        self.put_back(item, None, view);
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
        self.log.given_up(records);
        self.set_timer(TimerKind::Log, Some(self.now + log::INTERVAL), view);
    }

    pub(in crate::handler) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(in crate::handler) fn on_topic_checked(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        match result {
            Ok(()) => self.gate.on_topic_checked(),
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
