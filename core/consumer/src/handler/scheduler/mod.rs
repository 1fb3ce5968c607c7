//! Hands the items of the [`Queues`] to the [`Workers`]. It runs under the delivery lock and never waits.
//!
//! This file keeps the queues and timers up to date, and starts calls. `timeouts` cancels them, `outcomes` takes their
//! results, `failures` has everything that can follow a failed call, and `waiting` looks after the items that wait.
//! `overruns` counts the calls that outlast the poll interval, and `checkpoints` loads and follows checkpoints.
//! `outputs` keeps records unfinished until their outputs are written.

mod checkpoints;
mod failures;
mod leases;
pub(super) mod observation;
mod outcomes;
mod outputs;
mod overruns;
mod timeouts;
mod waiting;
mod work;

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};

use super::call::{Action, CANCEL_GRACE, Item, Policy};
use super::dispatch::{Admission, Burst, CancelReason, Slot, TimerKind, TimerTable, WorkerHandle, Workers};
use super::log::{FailureLog, FailureReport};
use super::queue::{Admitted, Outbox, Queues, Write, drain_deadline};
use super::retry::RetryController;
use crate::batch::AssignmentEpoch;
use crate::delivery::{Calls, HandlerView, HeldPartition, Scope, Version};
use crate::error::{Error, ErrorKind, Result};
use crate::health::Reason;
use crate::shared::Shared;
use work::WorkItem;
pub(super) use work::{Event, Outcome, Work};

/// How often the log, the gauge and readiness are updated while records wait.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Scheduler {
    shared: Arc<Shared>,
    policy: Arc<Policy>,
    /// The current time, read once in `enter` and used for the whole operation.
    now: Instant,
    /// The delivery state's version when `reconcile` last updated the queues. `None` forces another update.
    version: Option<Version>,
    queues: Queues,
    /// The items whose action is `Report` or `Fail`, and that wait for a worker. They go before all handler calls.
    failed_items: VecDeque<Item>,
    workers: Workers,
    retries: RetryController,
    timers: TimerTable,
    /// The idle partitions whose routine loads have yet to start.
    idle_checkpoints: Vec<AssignmentEpoch>,
    /// A call of `next_event` found nothing, so its caller must be woken when there is an event.
    is_awaited: bool,
    /// A watched lease has been granted since the leases were last reviewed.
    has_new_lease: bool,
    /// The consumer has left its group after a poll timeout.
    must_rejoin: bool,
    /// The latest poll timeout that counts against the calls that it has cancelled.
    last_poll_timeout: Option<Instant>,
    /// The poll timeout that the latest overrun has caused.
    last_overrun: Option<Instant>,
    /// The result of the run. Once it is set, no further record is started, and the run ends when the last worker has
    /// exited.
    result: Option<Result<()>>,
    /// Why the run failed, for health checks.
    failure: Option<Reason>,
    is_detached: bool,
    /// The requests for the dead-letter topic that the background task has yet to send.
    writes: Vec<Write>,
    outbox: Outbox,
    /// The sum of the queues' held outputs.
    held_bytes: usize,
    /// The successful calls of a run with output topics, until one of them returns an output.
    calls_without_outputs: Option<u32>,
    log: FailureLog,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>, policy: Arc<Policy>) -> Self {
        let now = Instant::now();
        let workers = Workers::new(policy.clone(), now);
        let randomness = shared.environment.randomness.clone();
        let mut timers = TimerTable::default();
        if policy.has_checkpoints {
            timers.set(TimerKind::Checkpoints, now);
        }
        Self {
            queues: Queues::new(&policy),
            held_bytes: 0,
            calls_without_outputs: (!policy.output_topics.is_empty()).then_some(0),
            outbox: Outbox::new(outputs::memory_share(&policy, &shared.settings), policy.options.exactly_once),
            retries: RetryController::new(policy.clone(), randomness, workers.gate.call_interval()),
            workers,
            shared,
            policy,
            now,
            version: None,
            failed_items: VecDeque::new(),
            timers,
            idle_checkpoints: Vec::new(),
            is_awaited: false,
            has_new_lease: false,
            must_rejoin: false,
            last_poll_timeout: None,
            last_overrun: None,
            result: None,
            failure: None,
            is_detached: false,
            writes: Vec::new(),
            log: FailureLog::default(),
        }
    }

    /// Updates the scheduler with every seek, pause and rebalance so far, runs `operation`, and then passes the
    /// resulting changes on to the delivery state.
    pub(super) fn enter<T>(
        &mut self,
        view: &mut HandlerView<'_>,
        operation: impl FnOnce(&mut Self, &mut HandlerView<'_>) -> T,
    ) -> T {
        if self.is_detached {
            return operation(self, view);
        }
        self.now = Instant::now();
        self.reconcile(view);

        let result = operation(self, view);

        if self.retries.needs_review() {
            self.review_waiting(view);
        }
        self.reconcile(view);
        self.publish(view);
        result
    }

    /// Wakes the application if there is an event, reports the running calls, and detaches a run that has ended.
    #[inline]
    fn publish(&mut self, view: &mut HandlerView<'_>) {
        if self.is_awaited && (self.workers.slots.has_cancellation() || self.can_start_worker(view)) {
            self.is_awaited = false;
            view.request_wake_up();
        }

        let running = self.workers.running();
        let has_abandoned = self.workers.slots.abandoned_count() > 0;
        view.set_running(self.busy_calls(), Calls::NoneReturned, self.now);
        view.activity().is_out_of_threads = running == 0 && self.is_unattended() && has_abandoned;
        view.set_in_flight(running);

        let has_ended = self.result.is_some() && running == 0 && !self.queues.are_writing();
        if has_ended {
            self.is_detached = true;
            self.queues.clear();
            self.drop_unawaited_outputs(view);
            self.failed_items.clear();
            self.log.summarise(&self.policy.options, &self.shared.settings);
            view.detach(self.failure.take());
        }

        // Without a free thread and slot, the consumer would take partitions from the members that can handle them.
        if self.must_rejoin && (self.is_detached || (self.is_awaited && self.workers.has_slot())) {
            self.must_rejoin = false;
            view.rejoin();
        }
    }

    /// Whether the application has yet to ask for the next event. Its event loop may be blocked, or all its threads stuck.
    #[inline]
    fn is_unattended(&self) -> bool {
        !self.is_awaited && self.result.is_none()
    }

    /// The calls that keep the poll-interval timer running. The one that an unattended run cannot start counts too.
    #[inline]
    fn busy_calls(&self) -> usize {
        self.workers.running() + usize::from(self.is_unattended())
    }

    /// Takes the failures to log, which must happen without the delivery lock.
    pub(super) fn take_report(&mut self) -> Option<Box<FailureReport>> {
        self.log.take()
    }

    /// Updates the queues and workers if the assignment, a partition's flags or the consumer's state have changed.
    #[inline]
    fn reconcile(&mut self, view: &mut HandlerView<'_>) {
        if let Err(error) = view.check_open() {
            return self.on_closing(error, view);
        }
        let has_timed_out = view.skip_poll_errors();
        if has_timed_out {
            self.on_poll_timeout();
        }
        if self.version != Some(view.version()) || view.has_adjusted() {
            self.update_queues(view);
        }
    }

    /// Makes the next `reconcile` update and advance every queue, although the delivery state has not changed.
    fn request_reconcile(&mut self) {
        self.version = None;
    }

    #[cold]
    fn update_queues(&mut self, view: &mut HandlerView<'_>) {
        // The broker expands a glob, so only now may it turn out to include a topic that the run writes to.
        if let Some(read) = self.policy.destinations.iter().find(|destination| view.is_subscribed(&destination.topic)) {
            self.fail(read.loop_error(&self.shared.settings), view);
        }
        let previous = self.version.replace(view.version());
        let is_local = previous == self.version && !self.queues.has_outgrown_memory(view.partition_count());
        let scope = if is_local { Scope::Adjusted } else { Scope::All };

        let held = view.hold_partitions(scope);
        self.end_watched_leases(|epoch| !is_local || held.contains_key(&epoch), view);
        if !is_local {
            self.remove_lost(&held, view);
            // Together, the windows may hold half as much as the prefetch buffer.
            self.queues.divide_memory(self.shared.settings.max_buffered_bytes() as usize / 2, held.len(), view);
        }
        self.queues.add_held(&held, &self.policy, &self.shared.settings, view, self.now);
        if self.policy.options.exactly_once {
            self.held_bytes = self.queues.held_bytes();
        }

        for mut item in std::mem::take(&mut self.failed_items) {
            if self.result.is_some() {
                self.queues.put_back(item, None, view, self.now);
            } else if self.queues.for_rest_of(&mut item, view, self.now).is_some() {
                self.failed_items.push_back(item);
            }
        }

        self.queues.hold_lost_keys(&held, &self.workers.slots, &self.policy, self.now);
        let holding_call = self.queues.oldest_holding_call(&mut self.workers.slots, &self.policy, view, self.now);
        view.activity().holding_call = holding_call;
        let blocked = self.queues.blocked(&self.workers.slots, &self.policy);
        for (epoch, partition) in &held {
            let Some(queue) = self.queues.get_mut(*epoch) else { continue };
            let drain_until = if self.result.is_some() {
                Some(self.now)
            } else {
                let health = queue.health(self.retries.pacer());
                drain_deadline(
                    partition,
                    health,
                    &self.retries,
                    self.shared.settings.revocation_timeout(),
                    view,
                    self.now,
                )
            };
            queue.configure(partition);
            queue.is_blocked = blocked.contains(&partition.name);
            queue.is_topic_on_hold = self.retries.holds().contains(&partition.name.topic);
            if let Some(until) = drain_until {
                queue.drain(partition, until, self.now);
            }
            self.advance(*epoch, view);
        }
        // A review visits every partition.
        if !is_local || self.retries.waiting().total() > 0 {
            self.review_waiting(view);
        }
    }

    /// Removes the queues of the partitions that are no longer `held`, and cancels their calls.
    fn remove_lost(&mut self, held: &BTreeMap<AssignmentEpoch, HeldPartition>, view: &mut HandlerView<'_>) {
        self.retries.retain_topics(|topic| view.is_subscribed(topic));
        self.queues.remove_lost(held, self.now);
        self.drop_unawaited_outputs(view);

        let is_lost = |slot: &Slot| !held.contains_key(&slot.item.epoch());
        let reason = if view.stop_deadline().is_some() { CancelReason::Closing } else { CancelReason::PartitionLost };
        if reason == CancelReason::PartitionLost {
            view.on_cut_off(self.workers.slots.first_offsets(is_lost));
        }
        let revocation_timeout = self.shared.settings.revocation_timeout();
        // A lost call may still write, so its key or partition must wait for it, unless the run is ending.
        let is_ending = reason == CancelReason::Closing || self.result.is_some();
        self.cancel(is_lost, reason, is_ending.then_some(revocation_timeout), view);
        view.activity().lost_call = self.workers.slots.oldest_call(is_lost);
    }

    /// Gives up on a queue's exhausted items, and then [advances](Queues::advance) it. Call it after any change to the queue.
    fn advance(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        if self.policy.options.exactly_once {
            self.release_held_calls(epoch, view);
        }
        if self.queues.get(epoch).is_some_and(|queue| queue.has_failed_records()) {
            self.give_up_exhausted(epoch, view);
        }
        if self.policy.has_checkpoints {
            self.prepare_load(epoch, view);
        }
        let advanced = self.queues.advance(epoch, &mut self.retries, &self.workers.slots, view, self.now);
        if advanced.has_abandoned_outputs {
            self.drop_unawaited_outputs(view);
        }
        if advanced.has_cut_batch
            && let Some(cut) = self.queues.take_batch_cut(epoch)
        {
            self.log.batch_cut(&cut, &self.policy, &self.shared.settings, view.log());
        }
        self.timers.schedule(TimerKind::Queues, advanced.deadline, view);
    }

    /// Takes newly fetched records and applies expired timers. Returns the time of the next timer, until the run ends.
    pub(super) fn tick(&mut self, view: &mut HandlerView<'_>) -> ControlFlow<(), Option<Instant>> {
        if self.is_detached {
            return ControlFlow::Break(());
        }
        if self.timers.take_expired(TimerKind::Leases, self.now) {
            self.review_leases(view);
        }
        let may_be_blocked = self.workers.ping_event_loop(&mut self.timers, view, self.now);
        let is_call_due = self.timers.take_expired(TimerKind::Calls, self.now);
        if is_call_due && !may_be_blocked {
            self.expire_calls(view);
        }
        if self.timers.take_expired(TimerKind::ThreadWait, self.now) {
            self.review_thread_wait(view);
        }
        if self.timers.take_expired(TimerKind::Log, self.now) {
            self.log.summarise(&self.policy.options, &self.shared.settings);
        }
        if self.timers.take_expired(TimerKind::Checkpoints, self.now) {
            self.load_idle_checkpoints(view);
        }
        if self.timers.take_expired(TimerKind::Outputs, self.now) {
            self.review_outputs(view);
        }
        // `enter` asks the gate after every operation.
        self.timers.take_expired(TimerKind::Gate, self.now);

        let mut changed = view.take_changed();
        if self.timers.take_expired(TimerKind::Queues, self.now) {
            let next = self.queues.take_expired(self.now, &mut changed);
            if let Some(next) = next {
                self.timers.set(TimerKind::Queues, next);
            }
        }
        // A partition can reach its end without a further record, which completes its last batch.
        if self.policy.batching.is_some() && self.shared.settings.stop_at_end() {
            changed.extend(self.queues.with_incomplete_batch());
        }
        for epoch in changed {
            self.advance(epoch, view);
        }

        if self.timers.take_expired(TimerKind::Waiting, self.now) {
            self.review_waiting(view);
        }
        ControlFlow::Continue(self.timers.next())
    }

    // Starting calls.

    pub(super) fn next_event(&mut self, view: &mut HandlerView<'_>) -> Option<Event> {
        if let Some(worker) = self.next_cancellation(view) {
            return Some(Event::Cancel(worker));
        }
        if self.is_detached {
            // Report a normal end only after the final commit, because the program may exit as soon as the run returns.
            return self.result.clone().filter(|result| result.is_err() || view.is_closed()).map(Event::End);
        }
        let Some(admitted) = self.take(None, None, view) else {
            self.is_awaited = true;
            return None;
        };

        let worker = self.workers.slots.new_worker();
        let cancellation = worker.cancellation.clone();
        let work = self.start(worker, admitted, view);
        self.workers.suspend(work.slot);
        Some(Event::Start(cancellation, work))
    }

    /// Whether a new worker may find a call to make. If it is too early for that, sets the timer.
    #[inline]
    fn can_start_worker(&mut self, view: &mut HandlerView<'_>) -> bool {
        if !self.workers.has_slot() {
            return false;
        }
        if !self.failed_items.is_empty() {
            return true;
        }
        let next = self.queues.next_call(None, None, &self.workers, self.retries.pacer(), self.now);
        let Some(next) = next else { return false };
        if let Admission::NotBefore(time) = next.admission {
            self.timers.schedule(TimerKind::Gate, Some(time), view);
        }
        matches!(next.admission, Admission::Now { .. })
    }

    /// Takes the record or batch of the next call that may start now. It comes from the queue `only` if that is given, and
    /// otherwise from the queue whose turn it is.
    fn take(
        &mut self,
        only: Option<AssignmentEpoch>,
        last_burst: Option<Burst>,
        view: &mut HandlerView<'_>,
    ) -> Option<Admitted> {
        if !self.failed_items.is_empty() && self.workers.has_slot() {
            return self.failed_items.pop_front().map(|item| Admitted {
                item,
                leasable: None,
                has_overrun_too_often: false,
            });
        }
        loop {
            let next = self.queues.next_call(only, last_burst, &self.workers, self.retries.pacer(), self.now)?;
            let Admission::Now { lease } = next.admission else { return None };
            let taken = self.queues.take(next.epoch, lease, self.retries.pacer(), view, self.now)?;
            self.timers.schedule(TimerKind::Queues, taken.deadline, view);

            if let Some(admitted) = taken.admitted {
                if admitted.has_overrun_too_often {
                    self.fail_overrun(admitted.item, view);
                    return self.take(only, last_burst, view);
                }
                self.retries.on_call(next.health, self.now);
                return Some(admitted);
            }
            // The item may have been waiting under an earlier assignment.
            if self.retries.waiting().unpaused > 0 {
                self.retries.request_review();
            }
        }
    }

    fn start(&mut self, worker: WorkerHandle, admitted: Admitted, view: &mut HandlerView<'_>) -> Work {
        let Admitted { mut item, leasable, .. } = admitted;
        if item.is_attempt() && view.stop_deadline().is_some() {
            item.failures_mut().start_after_stop();
        } else if item.action() == Action::Fail {
            self.fail_at(&item, view);
        }

        let lease = leasable.map(|records| self.grant_lease(&item, *records, view));
        let member = if self.policy.batching.is_some() { view.member(item.partition()) } else { None };

        let mut checkpoints = None;
        if self.policy.has_checkpoints && item.is_attempt() {
            checkpoints = Self::begin_checkpointed_call(&mut item, view).map(Box::new);
        }

        let work_item = WorkItem::of(&item);
        let slot = self.workers.occupy(worker, item, lease.clone(), &mut self.timers, view, self.now);
        Work { slot, item: work_item, checkpoints, member, lease, claimed: 0, suspended_at: OnceLock::new() }
    }

    // Ending the run.

    /// Like [`halt`](Self::halt), for an error that health checks and `last_error` must show.
    fn fail(&mut self, error: Error, view: &mut HandlerView<'_>) {
        self.fail_because(Reason::plain(&error.to_string()), error, view);
    }

    /// Like [`fail`](Self::fail), for an error that may quote the application.
    fn fail_because(&mut self, reason: Reason, error: Error, view: &mut HandlerView<'_>) {
        if self.result.is_none() {
            self.log.ended(error.message());
            self.failure = Some(reason);
        }
        self.halt(Err(error), view);
    }

    /// Lets the running calls finish, and starts no others. `result` becomes the result of the run, unless it already
    /// has one.
    fn halt(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        self.result.get_or_insert(result);
        self.workers.gate.close();
        self.request_reconcile();
        view.revoke_leases(None);
    }

    #[cold]
    fn on_closing(&mut self, error: Error, view: &mut HandlerView<'_>) {
        let result = if error.kind() == ErrorKind::Closed { Ok(()) } else { Err(error) };
        self.halt(result, view);
        self.queues.clear();
        self.drop_unawaited_outputs(view);
        self.cancel(|_| true, CancelReason::Closing, Some(CANCEL_GRACE), view);
    }

    /// Ends the run without waiting for its workers.
    pub(super) fn abort(&mut self) {
        self.result.get_or_insert_with(|| Err(Error::new(ErrorKind::InvalidState, "the handler run was aborted")));
        self.workers.gate.close();
        self.workers.slots.abort();
        self.queues.clear();
    }
}
