//! Everything that can follow a failed call, in order:
//!
//! 1. `retry/verdict.rs` gives the [`Verdict`].
//! 2. The item waits, is retried, is split or is left to the partition's next owner. Otherwise it is exhausted, as it
//!    is when a guessed outage expires.
//! 3. Once the earlier records are finished, an exhausted item is given up, unless its [`Fate`] or the budget forbids that.
//! 4. It goes to the failure callback, and then to the dead-letter topic.
//! 5. An item that has nowhere to go ends the run.

use std::sync::Arc;

use tokio::time::Duration;

use super::Scheduler;
use super::checkpoints::is_routine_load;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Result;
use crate::handler::call::{Action, Ending, Failed, Item, Phase, Task, WaitReason, messages};
use crate::handler::dispatch::TimerKind;
use crate::handler::log;
use crate::handler::queue::Write;
use crate::handler::retry::{Circumstances, Fate, TopicWaits, Verdict};
use crate::health::Wording;
use crate::writer::TopicFacts;

impl Scheduler {
    #[cold]
    pub(super) fn on_failure(
        &mut self,
        mut item: Item,
        failed: Arc<Failed>,
        took: Duration,
        view: &mut HandlerView<'_>,
    ) {
        if self.policy.has_checkpoints {
            if self.queues.is_current(&item) && is_routine_load(&item, view) {
                return self.postpone_routine_load(&item, &failed, view);
            }
            if item.failures().is_confirming() && self.queues.is_current(&item) && !failed.retry.is_outage() {
                // The handler's error says more than that of the load, which it may have caused.
                return self.end_run_after_load(item, view);
            }
            self.doubt_checkpoint(&item, view);
        }

        let epoch = item.epoch();
        if let Some(queue) = self.queues.get_mut(epoch) {
            queue.call_log.on_failure(&failed, took);
        }
        let health = self.queues.health(epoch, self.retries.pacer());
        let mut circumstances = self.circumstances(&item, took, view);
        self.retries.on_failure(&mut item, failed, health, circumstances, self.now);

        // A seek may have discarded records during the call. The verdict is about the rest, but the log names them all.
        let called_with = item.slices.clone();
        let is_discarded = self.queues.for_rest_of(&mut item, view, self.now).is_none();
        circumstances.is_leaving |= is_discarded;
        let verdict = self.retries.judge(&mut item, circumstances, self.now);

        self.log.failed(&item.with_slices(called_with), self.now);
        self.timers.schedule(TimerKind::Log, Some(self.now + log::INTERVAL), view);
        if item.is_attempt() {
            view.activity().handler_failures += 1;
        }
        if !is_discarded {
            self.apply(verdict, item, took, view);
        }
    }

    fn circumstances(&self, item: &Item, took: Duration, view: &HandlerView<'_>) -> Circumstances {
        let epoch = item.epoch();
        // A paused partition's items are not retried, so their waits may be out of date. They count only for a call that
        // was still running when its own partition was paused.
        let waiting = self.retries.waiting();
        let waiting = if self.queues.is_paused(epoch) { waiting.total() } else { waiting.unpaused };
        let has_guess = item.last_wait().is_some_and(|wait| wait.guess.is_some());
        Circumstances {
            took,
            is_stopping: view.stop_deadline().is_some(),
            is_leaving: self.queues.get(epoch).is_none_or(|queue| queue.is_draining()),
            do_others_wait: waiting > usize::from(item.is_waiting()),
            are_several_unavailable: self.queues.are_several_unavailable(epoch),
            is_size_untried: self.queues.size_limit.is_untried(item.len()),
            waits: if has_guess { self.queues.topic_waits(item, self.now) } else { TopicWaits::default() },
        }
    }

    pub(super) fn apply(&mut self, verdict: Verdict, mut item: Item, took: Duration, view: &mut HandlerView<'_>) {
        let waits = matches!(verdict, Verdict::Wait(_) | Verdict::Halve(_) | Verdict::Outdated);
        let has_spent_attempt = !waits && !item.failures().is_given_up();
        if has_spent_attempt && let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.history.waits.remove(&item.offset());
        }
        match verdict {
            Verdict::Wait(reason) => self.wait(item, reason, took, view),
            Verdict::Outdated => self.wait(item, WaitReason::Suspected, took, view),
            Verdict::Halve(reason) => {
                let delay = self.begin_wait(&mut item, reason, took, view);
                self.queues.put_back(item.split(), Some(delay), view, self.now);
            }
            Verdict::Expired => {
                self.log.guess_expired(&item, &self.shared.settings);
                item.failures_mut().expire();
                self.queues.add_exhausted(item);
            }
            Verdict::Retry => {
                let delay = self.retries.begin_retry(&mut item);
                self.queues.put_back(item, Some(delay), view, self.now);
            }
            Verdict::Split => self.queues.put_back(item.split(), None, view, self.now),
            Verdict::Exhausted => {
                item.failures_mut().exhaust();
                self.queues.add_exhausted(item);
            }
            Verdict::ReportAgain => {
                item.failures_mut().give_up();
                self.failed_items.push_back(item);
            }
            Verdict::LeaveToNextOwner => {
                let reason = messages::failed_after_stop(&item);
                if let Some(queue) = self.queues.for_rest_of(&mut item, view, self.now) {
                    view.progress(&queue.name).leave(item.offset(), reason);
                    queue.leave_unfinished(item);
                }
            }
            Verdict::EndRun(ending) => self.end_run(item, ending, view),
        }
    }

    /// Requeues a failed item without spending an attempt.
    fn wait(&mut self, mut item: Item, reason: WaitReason, call_time: Duration, view: &mut HandlerView<'_>) {
        let delay = self.begin_wait(&mut item, reason, call_time, view);
        self.queues.put_back(item, Some(delay), view, self.now);
    }

    /// Returns the delay before the item's next call.
    fn begin_wait(
        &mut self,
        item: &mut Item,
        reason: WaitReason,
        call_time: Duration,
        view: &mut HandlerView<'_>,
    ) -> Duration {
        let queue = self.queues.get_mut(item.epoch());
        let since = queue.map_or(self.now, |queue| queue.history.start_of_wait(item, self.now));
        let holds_topic = item.holds_topic();
        let delay = self.retries.begin_wait(item, reason, call_time, since, self.now);

        if holds_topic && let Some(wait) = item.last_wait() {
            self.log.held(&item.partition().topic, delay, wait.message.text(Wording::Full), self.now);
            self.queues.update_claims(&self.retries);
            view.revoke_leases(None);
            self.request_reconcile();
        }
        delay
    }

    // Giving up.

    /// Gives up on the exhausted items at the front of a partition, in offset order, and writes the letters that are ready.
    #[cold]
    pub(super) fn give_up_exhausted(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        while let Some(queue) = self.queues.get_mut(epoch) {
            let next_to_give_up = queue.letters.advance(view.progress(&queue.name));
            if self.result.is_none()
                && let Some(item) = queue.take_exhausted(next_to_give_up, self.now)
            {
                self.give_up(item, view);
                continue;
            }
            if let Some(write) = queue.letters.next_write() {
                self.writes.push(write);
                view.request_wake_up();
            }
            return;
        }
    }

    /// Passes a partition's first unfinished item to the failure callback or the dead-letter topic, unless
    /// `max_consecutive_failures` ends the run, or an assumed outage or the failure budget makes the item wait.
    fn give_up(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(item.epoch()) else { return };
        match self.retries.fate(&item, queue.failures_before(&item), self.now) {
            Fate::Wait(reason) => return self.postpone_giving_up(item, reason, view),
            Fate::EndRun(ending) => return self.end_run(item, ending, view),
            Fate::GiveUp => {}
        }
        if self.retries.needs_budget(&item) {
            let handled = queue.window.pass(item.offset());
            self.retries.refill_budget(&queue.name.topic, handled);
            let is_allowed = self.retries.try_give_up(&item, self.now);
            if !is_allowed {
                return self.postpone_giving_up(item, WaitReason::OverBudget, view);
            }
        }

        queue.on_given_up(&item, self.policy.options.ordering);
        item.failures_mut().give_up();
        if self.policy.has_failure_callback {
            self.failed_items.push_back(item);
        } else {
            self.dead_letter(item, view);
        }
    }

    /// Makes an exhausted item wait. A stop or revocation leaves it to the partition's next owner instead.
    fn postpone_giving_up(&mut self, item: Item, reason: WaitReason, view: &mut HandlerView<'_>) {
        match self.queues.get_mut(item.epoch()) {
            Some(queue) if queue.is_draining() => queue.leave_unfinished(item),
            _ => self.wait(item, reason, Duration::ZERO, view),
        }
    }

    /// Queues a failed item for the dead-letter topic. Without one, the failure callback has finished the item.
    pub(super) fn dead_letter(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.for_rest_of(&mut item, view, self.now) else { return };
        if self.policy.dead_letter_topic.is_some() {
            queue.letters.push(&item);
            queue.continue_after(item, view, self.now);
        } else {
            let records = item.len();
            queue.complete(item, view, self.now);
            self.count_given_up(records, view);
        }
    }

    fn count_given_up(&mut self, records: usize, view: &mut HandlerView<'_>) {
        view.activity().dead_letters += records as u64;
        view.commit_soon();
        self.log.given_up(records);
        self.timers.schedule(TimerKind::Log, Some(self.now + log::INTERVAL), view);
    }

    pub(in crate::handler) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(in crate::handler) fn on_topics_checked(&mut self, result: Result<&[TopicFacts]>, view: &mut HandlerView<'_>) {
        match result {
            Ok(facts) => {
                for (topic, facts) in self.policy.output_topics.iter().zip(facts) {
                    self.outbox.add_topic(topic.clone(), facts.partitions);
                }
                self.workers.gate.on_topic_checked();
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
        let Some(queue) = self.queues.get_mut(epoch) else { return };
        if let Err(error) = result {
            queue.letters.abandon();
            return self.fail(error, view);
        }
        let mut records = 0;
        for slice in &queue.letters.on_written() {
            view.finish(slice);
            records += slice.records.len();
        }
        self.count_given_up(records, view);
        self.advance(epoch, view);
    }

    // Ending the run.

    /// Queues the item for the next worker to fail the run with, unless the run already has a result.
    pub(super) fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) {
        if self.policy.has_checkpoints && item.action() == Action::Handle && !item.failures().is_confirming() {
            return self.load_before_ending(item, view);
        }
        item.failures_mut().end_run(ending);
        if self.result.is_none() {
            let earlier_endings = self.failed_items.partition_point(|it| it.action() == Action::Fail);
            self.failed_items.insert(earlier_endings, item);
        } else {
            self.queues.put_back(item, None, view, self.now);
        }
    }

    /// Ends the run because of an item whose action is `Fail`.
    pub(super) fn fail_at(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        if let Task::Call = item.task() {
            for slice in item.slices.iter() {
                view.fail(slice);
            }
        }
        let Phase::Ending(_, ending) = item.failures().phase() else { unreachable!("only that phase has the action") };
        let error = messages::run_error(item, ending, &self.shared.settings);
        let reason = messages::run_failure(item, ending, &self.shared.settings);
        self.log.ended_at_item(reason.text(Wording::Full), ending);
        self.failure = Some(reason);
        self.halt(Err(error), view);
    }
}
