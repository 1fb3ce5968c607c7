//! Decides what follows a failed call: a retry, a split, the failure callback, a dead letter or the end of the run.

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Result;
use crate::handler::item::{Action, Ending, Failed, Item};
use crate::handler::{Failure, failure::Retry, letters::Write, policy::Profile, reports};

impl Scheduler {
    /// Handles a call that returned an error. Returns the item if its job must run the failure callback or fail the run.
    pub(super) fn on_failure(&mut self, mut item: Item, failure: &Failure, view: &mut HandlerView<'_>) -> Option<Item> {
        item.timed_out = false;
        self.after_failure(item, failure, view)
    }

    pub(super) fn on_timeout(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let timeout = self.policy.options.handler_timeout.unwrap_or_default();
        let failure = Failure::new(reports::timeout_message(timeout, &self.shared.settings));
        view.activity().handler_timeouts += 1;
        item.timed_out = true;
        // The call's job is cancelled, so another one must take the item.
        if let Some(failed) = self.after_failure(item, &failure, view) {
            self.put_back(failed, None, view);
        }
    }

    fn after_failure(&mut self, mut item: Item, failure: &Failure, view: &mut HandlerView<'_>) -> Option<Item> {
        let cause = reports::printable(&failure.cause, &item);
        let is_callback = item.action == Action::Report;
        self.log.failed(if is_callback { "the failure callback" } else { "the handler" }, &item, &cause, self.now);
        view.activity().handler_failures += u64::from(!is_callback);
        let previous = item.failed.replace(Box::new(Failed { cause, ending: Ending::NoRetryLeft }));

        let is_discarded = !self.queues.contains_key(&item.epoch()) || !item.retain_valid(view);
        if is_discarded && self.policy.profile == Profile::Standard {
            self.put_back(item, None, view);
            return None;
        }
        if is_callback {
            let handler_cause = previous.map(|failed| failed.cause).unwrap_or_default();
            return self.end_run(item, Ending::CallbackFailed { handler_cause }, view);
        }
        self.streaks.on_failure(&mut item);
        let item = self.try_again(item, failure.retry, view)?;
        self.give_up(item, view)
    }

    /// Requeues an item whose handler has failed. Returns it instead if the failure is final.
    fn try_again(&mut self, mut item: Item, retry: Retry, view: &mut HandlerView<'_>) -> Option<Item> {
        if let Some(delay) = self.policy.retry_delay(&item, retry, &*self.shared.environment.randomness) {
            item.attempt = item.attempt.saturating_add(1);
            item.follows_timeout = item.timed_out;
            item.failed = None;
            self.put_back(item, Some(delay), view);
        } else if item.follows_stop {
            // The application may have closed what the handler needs, so the failure says nothing about the record.
            if let Some(queue) = self.queue_for_rest(&mut item, view) {
                queue.leave_unfinished(item);
            }
        } else if self.policy.options.split_on_failure && item.len() > 1 {
            self.put_back(item.split(), None, view);
        } else {
            return Some(item);
        }
        None
    }

    /// Passes on an item that has failed its last attempt. Returns it if its job has more to do.
    fn give_up(&mut self, mut item: Item, view: &mut HandlerView<'_>) -> Option<Item> {
        if !self.policy.has_failure_callback && self.policy.dead_letter_topic.is_none() {
            return self.end_run(item, Ending::NoRetryLeft, view);
        }
        if let Some(limit) = self.policy.max_consecutive_failures
            && self.streaks.on_final_failure(&item, &self.slots) >= limit
        {
            return self.end_run(item, Ending::Limit(limit), view);
        }
        if self.policy.has_failure_callback {
            item.action = Action::Report;
            return Some(item);
        }
        self.dead_letter(item, view);
        None
    }

    /// Returns the item for its job to fail the run with, unless the run already has a result.
    fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) -> Option<Item> {
        item.action = Action::Fail;
        if let Some(failed) = &mut item.failed {
            failed.ending = ending;
        }
        if self.result.is_none() {
            return Some(item);
        }
        self.put_back(item, None, view);
        None
    }

    /// Ends the run because of an item whose action is `Fail`.
    pub(super) fn fail_at(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        item.slices.iter().for_each(|slice| view.fail(slice));
        let ending = item.failed.as_ref().map_or(&Ending::NoRetryLeft, |failed| &failed.ending);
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
            queue.letters.push(item);
        } else {
            view.activity().dead_letters += item.len() as u64;
            queue.complete(item, view, now);
        }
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
            queue.give_up_letters();
            return self.fail(error, view);
        }
        for item in queue.letters.on_written() {
            view.activity().dead_letters += item.len() as u64;
            queue.complete(item, view, self.now);
        }
        self.advance(epoch, view);
    }
}
