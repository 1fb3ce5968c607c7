//! Hands the items of the [`Queues`] to the [`Workers`], and applies the outcome of each call. After a failure, it acts on
//! the [`Verdict`] of the [`RetryController`]. It runs under the delivery lock and never waits.

mod leases;
pub(super) mod observation;
mod readiness;
mod work;

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};

use super::call::{Action, CANCEL_GRACE, Ending, Failed, Item, Policy, WaitReason, messages};
use super::dispatch::{Admission, Burst, CancelReason, ExecutorProbe, Slot, SlotKey, WorkerHandle, Workers};
use super::dispatch::{TimerKind, TimerTable};
use super::log::{self, FailureLog, FailureReport};
use super::queue::{Admitted, Queues, Release, Write, drain_deadline};
use super::retry::{Circumstances, ExtraCalls, RetryController, Verdict};
use crate::batch::AssignmentEpoch;
use crate::dead_letters::loop_error;
use crate::delivery::{Calls, HandlerView, HeldPartition, Scope, Version};
use crate::error::{Error, ErrorKind, Result};
use crate::health::{Reason, Wording};
use crate::shared::Shared;
use work::WorkItem;
pub(super) use work::{Event, Outcome, Work};

/// The run fails if more than this many cancelled calls, plus `concurrency`, have never returned. Each may hold a
/// thread.
const MAX_ABANDONED: usize = 1_000;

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
    /// A call of `next_event` found nothing, so its caller must be woken when there is an event.
    is_awaited: bool,
    /// A watched lease has been granted since the leases were last reviewed.
    has_new_lease: bool,
    /// The consumer has left its group after a poll timeout.
    must_rejoin: bool,
    /// The result of the run. Once it is set, no further record is started, and the run ends when the last worker has
    /// exited.
    result: Option<Result<()>>,
    /// Why the run failed, for health checks.
    failure: Option<Reason>,
    is_detached: bool,
    /// The requests for the dead-letter topic that the background task has yet to send.
    writes: Vec<Write>,
    log: FailureLog,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>, policy: Arc<Policy>) -> Self {
        let now = Instant::now();
        let workers = Workers::new(policy.clone(), now);
        let randomness = shared.environment.randomness.clone();
        Self {
            queues: Queues::new(&policy),
            retries: RetryController::new(policy.clone(), randomness, workers.gate.call_interval()),
            workers,
            shared,
            policy,
            now,
            version: None,
            failed_items: VecDeque::new(),
            timers: TimerTable::default(),
            is_awaited: false,
            has_new_lease: false,
            must_rejoin: false,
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

        if self.retries.waiting().needs_review() {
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

        let has_ended = self.result.is_some() && running == 0 && !self.queues.are_writing_letters();
        if has_ended {
            self.is_detached = true;
            self.queues.clear();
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
        self.must_rejoin |= view.skip_poll_errors();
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
        // The broker expands a glob, so only now may it turn out to include the dead-letter topic.
        if let Some(topic) = &self.policy.dead_letter_topic
            && view.is_subscribed(topic)
        {
            self.fail(loop_error(&self.shared.settings, topic), view);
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
        self.queues.add_held(&held, &self.policy, view, self.now);

        for mut item in std::mem::take(&mut self.failed_items) {
            if self.result.is_some() {
                self.queues.put_back(item, None, view, self.now);
            } else if self.queues.for_rest_of(&mut item, view, self.now).is_some() {
                self.failed_items.push_back(item);
            }
        }

        self.queues.hold_lost_keys(&held, &self.workers.slots, &self.policy, self.now);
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
                queue.drain(until, self.now);
            }
            self.advance(*epoch, view);
        }
        // A review visits every partition.
        if !is_local || self.retries.waiting().count_with_paused() > 0 {
            self.review_waiting(view);
        }
    }

    /// Removes the queues of the partitions that are no longer `held`, and cancels their calls.
    fn remove_lost(&mut self, held: &BTreeMap<AssignmentEpoch, HeldPartition>, view: &mut HandlerView<'_>) {
        self.retries.retain_topics(|topic| view.is_subscribed(topic));
        self.queues.remove_lost(held, self.now);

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
        if self.queues.get(epoch).is_some_and(|queue| queue.has_failed_records()) {
            self.give_up_exhausted(epoch, view);
        }
        let advanced = self.queues.advance(epoch, &mut self.retries, &self.workers.slots, view, self.now);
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
            return self.failed_items.pop_front().map(|item| Admitted { item, leasable: None });
        }
        loop {
            let next = self.queues.next_call(only, last_burst, &self.workers, self.retries.pacer(), self.now)?;
            let Admission::Now { lease } = next.admission else { return None };
            let taken = self.queues.take(next.epoch, lease, self.retries.pacer(), view, self.now)?;
            self.timers.schedule(TimerKind::Queues, taken.deadline, view);

            if let Some(admitted) = taken.admitted {
                self.retries.on_call(next.health, self.now);
                return Some(admitted);
            }
            // The item may have been waiting under an earlier assignment.
            if self.retries.waiting().count() > 0 {
                self.retries.request_review();
            }
        }
    }

    fn start(&mut self, worker: WorkerHandle, admitted: Admitted, view: &mut HandlerView<'_>) -> Work {
        let Admitted { mut item, leasable } = admitted;
        if item.action == Action::Handle {
            item.follows_stop = view.stop_deadline().is_some();
        } else if item.action == Action::Fail {
            self.fail_at(&item, view);
        }

        let lease = leasable.map(|records| self.grant_lease(&item, *records, view));
        let member = if self.policy.batching.is_some() { view.member(item.partition()) } else { None };

        let work_item = WorkItem::of(&item);
        let slot = self.workers.occupy(worker, item, lease.clone(), &mut self.timers, view, self.now);
        Work { slot, item: work_item, member, lease, claimed: 0, suspended_at: OnceLock::new() }
    }

    // Timeouts and cancellation.

    pub(super) fn suspend(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        self.end_watched_lease(key, view);
        self.workers.suspend(key);
    }

    pub(super) fn pause_timeout(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        self.end_watched_lease(key, view);
        self.workers.pause_timeout(key, self.now);
        let too_long = self.policy.options.handler_timeout.map(|timeout| self.now + timeout);
        self.timers.schedule(TimerKind::ThreadWait, too_long, view);
    }

    pub(super) fn resume_timeout(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        let deadline = self.workers.resume_timeout(key, self.now);
        self.timers.schedule(TimerKind::Calls, deadline, view);
        if view.activity().thread_wait.is_some() {
            self.review_thread_wait(view);
        }
    }

    /// Makes the run not ready while a call has waited for a thread for a whole handler timeout, in which no call has
    /// returned or got one. The call keeps waiting, because a busy executor cannot be told from a hung one.
    #[cold]
    fn review_thread_wait(&mut self, view: &mut HandlerView<'_>) {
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

    pub(super) fn watch_event_loop(&mut self) {
        self.workers.watch_event_loop();
    }

    pub(super) fn set_worker_wait(&mut self, reason: Option<String>, view: &mut HandlerView<'_>) {
        // After the run's end, the activity belongs to polls or to the next run.
        if !self.is_detached {
            view.activity().worker_wait.clone_from(&reason);
            self.workers.probe.worker_wait = reason;
        }
    }

    pub(super) fn probe(&mut self) -> &mut ExecutorProbe {
        &mut self.workers.probe
    }

    pub(super) fn next_cancellation(&mut self, view: &mut HandlerView<'_>) -> Option<u64> {
        let long_block = self.workers.on_event_loop_turn(&mut self.timers, view, self.now);
        if let Some(time) = long_block {
            self.log.loop_blocked(time, &self.shared.settings, self.now);
        }
        self.workers.slots.next_cancellation()
    }

    /// Abandons the cancelled calls that have not returned in time, and cancels those that have timed out.
    fn expire_calls(&mut self, view: &mut HandlerView<'_>) {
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

    fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        grace: Option<Duration>,
        view: &mut HandlerView<'_>,
    ) {
        self.workers.cancel(which, reason, grace, self.now);
        self.timers.schedule(TimerKind::Calls, self.workers.slots.next_deadline(), view);
    }

    // The outcomes of calls.

    /// Records the outcome of a worker's call, and returns its next record or batch. `None` ends the worker.
    pub(super) fn on_outcome(&mut self, work: &Work, mut outcome: Outcome, view: &mut HandlerView<'_>) -> Option<Work> {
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
        if cancelled == Some(CancelReason::TimedOut) && outcome.reports_outage() {
            // A call that outlasts its timeout may still say that a dependency is the cause.
            view.activity().handler_timeouts += 1;
        } else if was_called && let Some(reason) = cancelled {
            outcome = Outcome::Cancelled(reason, slot.worker.cancellation.place());
        }
        self.settle(slot.item, outcome, burst, view);
        self.advance(epoch, view);

        // End the worker if a rebalance callback is due, because the application may have no other thread to run that
        // callback.
        let ends_run = self.failed_items.front().is_some_and(|item| item.action == Action::Fail);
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
    fn settle(&mut self, mut item: Item, outcome: Outcome, burst: Burst, view: &mut HandlerView<'_>) {
        let took = burst.took;
        if !self.queues.is_current(&item) {
            // The partition's queue may be waiting for this call to end. After a rebalance, it has another epoch.
            if self.queues.get(item.epoch()).is_some() {
                view.mark_adjusted(item.epoch());
            } else {
                self.request_reconcile();
            }
        }
        if item.wait.is_some() {
            self.retries.request_review();
        }
        match outcome {
            _ if item.action == Action::Fail => self.queues.put_back(item, None, view, self.now),
            Outcome::Succeeded if item.action == Action::Report => self.dead_letter(item, view),
            Outcome::Succeeded => {
                let records = item.len();
                self.count_handled(&item, records, took, view);
                if self.retries.waiting().count_with_paused() > 0 {
                    self.on_success_while_waiting(&item, took, view);
                }
                if let Some(queue) = self.queues.get_mut(item.epoch()) {
                    queue.on_success(burst, records, self.now);
                    queue.complete(item, view, self.now);
                }
            }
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

    /// Counts handled records of the item's partition.
    #[inline]
    fn count_handled(&mut self, item: &Item, records: usize, took: Duration, view: &mut HandlerView<'_>) {
        view.activity().handled_records += records as u64;
        let has_outage_ended = self.retries.on_handled(item, records, took, self.now);
        if has_outage_ended {
            self.queues.retry_exhausted(item, ExtraCalls::InTopic, &self.retries);
            self.request_reconcile();
        }
    }

    #[cold]
    fn on_success_while_waiting(&mut self, item: &Item, took: Duration, view: &mut HandlerView<'_>) {
        let health = self.queues.health(item.epoch(), self.retries.pacer());
        if let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.recent_calls.on_success(self.now - took);
            if item.is_waiting {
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

    #[cold]
    fn on_failure(&mut self, mut item: Item, failed: Arc<Failed>, took: Duration, view: &mut HandlerView<'_>) {
        let epoch = item.epoch();
        if let Some(queue) = self.queues.get_mut(epoch) {
            queue.call_log.on_failure(&failed, took);
        }
        let circumstances = Circumstances {
            took,
            is_stopping: view.stop_deadline().is_some(),
            health: self.queues.health(epoch, self.retries.pacer()),
            is_paused: self.queues.is_paused(epoch),
            are_several_unavailable: self.queues.are_several_unavailable(epoch),
        };
        let assessment = self.retries.on_failure(&mut item, failed, circumstances, self.now);

        self.log.failed(&item, self.now);
        self.timers.schedule(TimerKind::Log, Some(self.now + log::INTERVAL), view);
        if item.action != Action::Report {
            view.activity().handler_failures += 1;
        }

        let is_discarded = self.queues.for_rest_of(&mut item, view, self.now).is_none();
        if is_discarded {
            return;
        }
        let verdict = self.retries.verdict(&item, &assessment);
        self.apply(verdict, item, took, view);
    }

    fn apply(&mut self, verdict: Verdict, mut item: Item, took: Duration, view: &mut HandlerView<'_>) {
        let has_spent_attempt = !matches!(verdict, Verdict::Wait(_)) && !item.is_given_up;
        if has_spent_attempt && let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.history.waits.remove(&item.offset());
        }
        match verdict {
            Verdict::Wait(reason) => self.wait(item, reason, took, view),
            Verdict::Retry(delay) => {
                item.attempt = item.attempt.saturating_add(1);
                self.queues.put_back(item.again(), Some(delay), view, self.now);
            }
            Verdict::Split => self.queues.put_back(item.split(), None, view, self.now),
            Verdict::Exhausted => {
                if let Some(queue) = self.queues.get_mut(item.epoch()) {
                    queue.add_exhausted(item);
                }
            }
            Verdict::ReportAgain => {
                item.action = Action::Report;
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

    // Waiting items.

    /// Requeues a failed item without spending an attempt.
    fn wait(&mut self, mut item: Item, reason: WaitReason, call_time: Duration, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(item.epoch()) else { return };
        let since = queue.history.start_of_wait(&item, self.now);
        let delay = self.retries.begin_wait(&mut item, reason, call_time, since, self.now);

        if item.holds_topic()
            && let Some(wait) = &item.wait
        {
            self.log.held(&item.partition().topic, delay, wait.message.text(Wording::Full), self.now);
            self.queues.update_claims(&self.retries);
            view.revoke_leases(None);
            self.request_reconcile();
        }
        self.queues.put_back(item.again(), Some(delay), view, self.now);
    }

    /// Counts the waiting items, publishes a lasting wait, ends holds, and releases the items whose turn has come.
    #[cold]
    fn review_waiting(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        self.retries.begin_review();
        let count = self.queues.count_waiting();
        // A count of zero during a rebalance is ignored, because the partitions may return with their waiting items.
        if count.unpaused > 0 || view.is_settled() {
            let has_backoff_changed = self.retries.on_counted(count, now);
            if has_backoff_changed {
                self.queues.update_claims(&self.retries);
            }
            let settings = &self.shared.settings;
            readiness::publish_waits(&self.queues, &self.retries, &self.policy, settings, &mut self.log, view, now);
        }
        if self.retries.waiting().count() > 0 {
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

    // Giving up.

    /// Gives up on the exhausted items at the front of a partition, in offset order, and writes the letters that are ready.
    #[cold]
    fn give_up_exhausted(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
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
        if let Some(reason) = self.retries.wait_for_assumed_outage(&item, self.now) {
            return self.postpone_giving_up(item, reason, view);
        }
        // Only an assumed outage, which has ended, can have kept such an item.
        if self.retries.ends_run(&item) {
            return self.end_run(item, Ending::NoRetryLeft, view);
        }

        let Some(queue) = self.queues.get_mut(item.epoch()) else { return };
        if let Some(limit) = self.policy.options.max_consecutive_failures
            && queue.failures_before(&item) >= limit
        {
            return self.end_run(item, Ending::Limit(limit), view);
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
        item.is_given_up = true;
        if self.policy.has_failure_callback {
            item.action = Action::Report;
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
    fn dead_letter(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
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

    pub(super) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(super) fn on_topic_checked(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        match result {
            Ok(()) => self.workers.gate.on_topic_checked(),
            Err(_) if self.is_detached => {}
            Err(error) => self.fail(error, view),
        }
    }

    /// Applies the result of a partition's request to the dead-letter topic.
    pub(super) fn on_written(&mut self, epoch: AssignmentEpoch, result: Result<()>, view: &mut HandlerView<'_>) {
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
    fn end_run(&mut self, mut item: Item, ending: Ending, view: &mut HandlerView<'_>) {
        item.action = Action::Fail;
        item.ending = Some(Box::new(ending));
        if self.result.is_none() {
            let earlier_endings = self.failed_items.partition_point(|it| it.action == Action::Fail);
            self.failed_items.insert(earlier_endings, item);
        } else {
            self.queues.put_back(item, None, view, self.now);
        }
    }

    /// Ends the run because of an item whose action is `Fail`.
    fn fail_at(&mut self, item: &Item, view: &mut HandlerView<'_>) {
        for slice in item.slices.iter() {
            view.fail(slice);
        }
        let ending = item.ending.as_deref().unwrap_or(&Ending::NoRetryLeft);
        let error = messages::run_error(item, ending, &self.shared.settings);
        let reason = messages::run_failure(item, ending, &self.shared.settings);
        self.log.ended_at_item(reason.text(Wording::Full), ending);
        self.failure = Some(reason);
        self.halt(Err(error), view);
    }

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
