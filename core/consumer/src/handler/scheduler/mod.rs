//! Distributes records and batches (items) to the threads or tasks that call handlers (workers), and decides what follows
//! each call. It runs under the delivery lock and never waits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};

use super::call::{Action, BRIEF, Failed, Item, Policy, Profile};
use super::dispatch::{
    Admission, CANCEL_GRACE, CancelReason, Cancellation, FairShare, Gate, LoopWatch, QueueTimers, Slot, SlotKey, Slots,
    TimerKind, TimerTable, Turn,
};
use super::errors::Retry;
use super::log::{FailureLog, FailureReport};
use super::queue::{FailureHistory, PartitionQueue, RETENTION, WindowPool, Write};
use super::retry::{FailureBudget, Holds, OutageEvidence, Pacer, PartitionHealth, WaitingRecords};
use crate::batch::{AssignmentEpoch, MemberInfo};
use crate::dead_letters::loop_error;
use crate::delivery::{Calls, HandlerView, HeldPartition, Lease, Version, stop_work_at};
use crate::error::{Error, ErrorKind, Result};
use crate::{shared::Shared, types::TopicPartition};

mod dead_letters;
mod failures;
mod readiness;
mod waits;

/// The run fails if more than this many cancelled calls, plus `concurrency`, have never returned. Each may hold a
/// thread.
const MAX_ABANDONED: usize = 1_000;

/// The share of its time in which a stop or revocation starts handler calls. The rest lets them return, and the
/// revocation callback run.
const DRAIN_SHARE: f64 = 0.9;

/// The record or batch that a worker is working on.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) slot: SlotKey,
    pub(super) item: Item,
    pub(super) member: Option<Arc<MemberInfo>>,
    pub(super) lease: Option<Arc<Lease>>,
    /// How many records the worker has taken from `lease` after `item`. The success or failure that the worker reports
    /// applies to the last of those records.
    pub(super) claimed: usize,
    /// When the worker yielded to its executor while taking records from `lease`. The wait that follows does not count as
    /// handler time.
    pub(super) suspended_at: OnceLock<Instant>,
}

pub(super) enum Outcome {
    Succeeded,
    Failed(Arc<Failed>),
    /// The call's result does not count.
    Cancelled(CancelReason),
    NotStarted,
    /// The worker ended early. The text describes the panic that ended it, if one did.
    Dropped(Option<String>),
}

pub(super) enum Event {
    Start(Cancellation, Work),
    Cancel(u64),
    End(Result<()>),
}

pub(super) struct Scheduler {
    shared: Arc<Shared>,
    policy: Arc<Policy>,
    /// The current time, read once in `enter` and used for the whole operation.
    now: Instant,
    /// The delivery state's version when `reconcile` last updated the queues. `None` forces another update.
    version: Option<Version>,
    queues: BTreeMap<AssignmentEpoch, PartitionQueue>,
    /// Knows which of the queues have a record or batch ready to start.
    shares: FairShare,
    window_pool: WindowPool,
    /// The items whose action is `Report` or `Fail`, and that wait for a worker. They go before all handler calls.
    failed_items: VecDeque<Item>,
    slots: Slots,
    gate: Gate,
    pacer: Pacer,
    holds: Holds,
    timers: TimerTable,
    queue_timers: QueueTimers,
    /// A call of `next_event` found nothing, so its caller must be woken when there is an event.
    is_awaited: bool,
    /// The consumer has left its group after a poll timeout.
    must_rejoin: bool,
    /// The result of the run. Once it is set, no further record is started, and the run ends when the last worker has
    /// exited.
    result: Option<Result<()>>,
    /// Why the run failed, for health checks.
    failure: Option<String>,
    is_detached: bool,
    /// The requests for the dead-letter topic that the background task has yet to send.
    writes: Vec<Write>,
    budget: Option<FailureBudget>,
    waiting: WaitingRecords,
    outage: OutageEvidence,
    /// The histories of the partitions that the run has lost, each with the time of that loss.
    lost_histories: BTreeMap<TopicPartition, (Instant, FailureHistory)>,
    /// Only for calls that have a timeout and share an event loop.
    event_loop: Option<LoopWatch>,
    log: FailureLog,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>, policy: Arc<Policy>) -> Self {
        let now = Instant::now();
        let ratio = policy.options.max_failure_ratio.unwrap_or(0.0);
        let gate = Gate::new(&policy, now);
        Self {
            shared,
            pacer: Pacer::new(policy.options.concurrency, gate.call_interval()),
            gate,
            holds: Holds::default(),
            budget: policy.options.max_failures_per_minute.map(|limit| FailureBudget::new(limit, ratio)),
            waiting: WaitingRecords::default(),
            outage: OutageEvidence::new(policy.options.max_failure_ratio.is_some()),
            shares: FairShare::new(policy.options.concurrency, policy.options.max_calls_per_second.is_some()),
            policy,
            now,
            version: None,
            queues: BTreeMap::new(),
            window_pool: WindowPool::default(),
            failed_items: VecDeque::new(),
            slots: Slots::default(),
            timers: TimerTable::default(),
            queue_timers: QueueTimers::default(),
            is_awaited: false,
            must_rejoin: false,
            result: None,
            failure: None,
            is_detached: false,
            writes: Vec::new(),
            lost_histories: BTreeMap::new(),
            event_loop: None,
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
        if self.waiting.needs_review() {
            self.review_waiting(view);
        }
        self.reconcile(view);
        if self.is_awaited && (self.slots.has_cancellation() || self.can_start_worker(view)) {
            self.is_awaited = false;
            view.notify();
        }
        view.set_running(self.busy_calls(), Calls::NoneReturned, self.now);
        view.activity().is_out_of_threads =
            self.slots.len() == 0 && self.is_unattended() && self.slots.abandoned_count() > 0;
        view.activity().handlers_in_flight = self.slots.len() as u64;
        if self.result.is_some()
            && self.slots.len() == 0
            && self.queues.values().all(|queue| !queue.letters.is_writing())
        {
            self.is_detached = true;
            self.clear_queues();
            self.failed_items.clear();
            self.log.summarise(&self.policy.options, &self.shared.settings);
            view.detach(self.failure.take());
        }
        // Without a free thread, the consumer would take partitions from the members that can handle them.
        if self.must_rejoin && (self.is_awaited || self.is_detached) {
            self.must_rejoin = false;
            view.rejoin();
        }
        result
    }

    /// Whether the application has yet to ask for the next event. Its event loop may be blocked, or all its threads stuck.
    #[inline]
    fn is_unattended(&self) -> bool {
        !self.is_awaited && self.result.is_none()
    }

    /// The calls that keep the poll-interval timer running. The one that an unattended run cannot start counts too.
    #[inline]
    fn busy_calls(&self) -> usize {
        self.slots.len() + usize::from(self.is_unattended())
    }

    /// Whether a new worker may find a call to make. If it is too early for that, sets the timer.
    #[inline]
    fn can_start_worker(&mut self, view: &mut HandlerView<'_>) -> bool {
        if !self.gate.has_slot(self.slots.len()) {
            return false;
        }
        if !self.failed_items.is_empty() {
            return true;
        }
        let Some((_, _, admission)) = self.next_call(None, None) else { return false };
        if let Admission::Held(time) = admission {
            self.set_timer(TimerKind::Gate, Some(time), view);
        }
        matches!(admission, Admission::Now { .. })
    }

    /// The queue whose call comes next, its health, and whether that call may start. Returns `None` if no queue is
    /// ready. If `only` is given, no other queue is considered.
    #[inline]
    fn next_call(
        &self,
        only: Option<AssignmentEpoch>,
        last_turn: Option<Turn>,
    ) -> Option<(AssignmentEpoch, PartitionHealth, Admission)> {
        let (epoch, health) = match only {
            Some(epoch) => {
                let claim = self.queues.get(&epoch)?.claim(&self.pacer);
                claim.is_ready.then_some((epoch, claim.health))?
            }
            None => {
                let is_held = |health| self.pace(health).is_some_and(|time| self.now < time);
                self.shares.next(self.slots.len(), is_held)?
            }
        };
        Some((epoch, health, self.gate.admit(self.slots.len(), self.pace(health), last_turn, self.now)))
    }

    /// While the run backs off, the time from which a partition of this health may start a call.
    #[inline]
    fn pace(&self, health: PartitionHealth) -> Option<Instant> {
        self.pacer.next_call(health, || {
            if health == PartitionHealth::Untried {
                // The slow calls of partitions that are down would otherwise stop a healthy one until they have failed.
                let queues = self.slots.iter().filter_map(|slot| self.queues.get(&slot.item.epoch()));
                return queues.filter(|queue| queue.is_on_trial(&self.pacer)).count();
            }
            self.slots.len().saturating_sub(self.shares.running(PartitionHealth::Healthy))
        })
    }

    fn health(&self, epoch: AssignmentEpoch) -> Option<PartitionHealth> {
        self.queues.get(&epoch).map(|queue| queue.health(&self.pacer))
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
        if self.version != Some(view.version()) {
            self.update_queues(view);
        }
    }

    #[cold]
    fn update_queues(&mut self, view: &mut HandlerView<'_>) {
        // The broker expands a glob, so only now may it turn out to include the dead-letter topic.
        if let Some(topic) = self.policy.dead_letter_topic.as_ref().filter(|topic| view.is_subscribed(topic)) {
            self.fail(loop_error(&self.shared.settings, topic), view);
        }
        self.version = Some(view.version());

        let held = view.hold_partitions();
        if let Some(budget) = &mut self.budget {
            budget.retain_topics(|topic| view.is_subscribed(topic));
        }
        self.lost_histories.retain(|_, (since, history)| self.now < *since + RETENTION && !history.is_empty());
        for (_, lost) in self.queues.extract_if(.., |epoch, _| !held.contains_key(epoch)) {
            self.shares.remove(&lost.name.topic, lost.share);
            self.lost_histories.insert(lost.name, (self.now, lost.history));
        }
        let is_lost = |slot: &Slot| !held.contains_key(&slot.item.epoch());
        let reason = if view.stop_deadline().is_some() { CancelReason::Closing } else { CancelReason::PartitionLost };
        if reason == CancelReason::PartitionLost {
            view.on_cut_off(self.slots.first_offsets(is_lost));
        }
        self.cancel(is_lost, reason, self.shared.settings.revocation_timeout(), view);
        // Together, the windows may hold half as much as the prefetch buffer.
        self.window_pool = WindowPool::new(self.shared.settings.max_buffered_bytes() as usize / 2, held.len());
        for (epoch, partition) in &held {
            let queue = self.queues.entry(*epoch).or_insert_with(|| {
                let history = self.lost_histories.remove(&partition.name).map(|(_, history)| history);
                PartitionQueue::new(
                    partition,
                    &self.policy,
                    history.unwrap_or_default(),
                    view.progress(&partition.name),
                    self.shares.add(&partition.name.topic, *epoch),
                )
            });
            queue.follow_seek(partition.seek_epoch, view, self.now);
            queue.window.join(&mut self.window_pool);
        }
        for mut item in std::mem::take(&mut self.failed_items) {
            if self.result.is_some() {
                self.put_back(item, None, view);
            } else if self.queue_for_rest(&mut item, view).is_some() {
                self.failed_items.push_back(item);
            }
        }

        let blocked = self.blocked_queues(view);
        for (epoch, partition) in &held {
            let drain_until = self.drain_deadline(*epoch, partition, view);
            let Some(queue) = self.queues.get_mut(epoch) else { continue };
            queue.configure(partition, &self.policy, blocked.contains(epoch));
            queue.is_held = self.holds.contains(&partition.name.topic);
            if let Some(until) = drain_until {
                queue.drain(until, self.now);
            }
            self.advance(*epoch, view);
        }
        self.review_waiting(view);
    }

    #[cold]
    fn on_closing(&mut self, error: Error, view: &mut HandlerView<'_>) {
        let result = if error.kind() == ErrorKind::Closed { Ok(()) } else { Err(error) };
        self.halt(result, view);
        self.clear_queues();
        self.cancel(|_| true, CancelReason::Closing, CANCEL_GRACE, view);
    }

    fn clear_queues(&mut self) {
        for queue in std::mem::take(&mut self.queues).into_values() {
            self.shares.remove(&queue.name.topic, queue.share);
        }
    }

    /// The queues that must wait for a call from before their partition's last seek or assignment. If calls are never
    /// abandoned, those that have started no record also wait for the cancelled calls of other partitions.
    fn blocked_queues(&self, view: &mut HandlerView<'_>) -> BTreeSet<AssignmentEpoch> {
        let outdated = self.slots.iter().filter(|slot| !self.is_current(&slot.item));
        let busy: BTreeSet<_> = outdated.map(|slot| slot.item.partition()).collect();
        let awaits_cancelled =
            self.policy.profile == Profile::PartitionWorkers && self.slots.iter().any(Slot::is_cancelled);
        let blocked = self.queues.iter().filter(|(_, queue)| {
            busy.contains(&queue.name) || awaits_cancelled && view.progress(&queue.name).returned().is_none()
        });
        blocked.map(|(epoch, _)| *epoch).collect()
    }

    /// Whether the item was fetched under its partition's current assignment, and since the last seek.
    fn is_current(&self, item: &Item) -> bool {
        self.queues.get(&item.epoch()).is_some_and(|queue| queue.is_source_of(item))
    }

    /// The time until which calls may start for a partition that the handlers must give up. `None` if they keep it.
    fn drain_deadline(
        &self,
        epoch: AssignmentEpoch,
        partition: &HeldPartition,
        view: &HandlerView<'_>,
    ) -> Option<Instant> {
        if self.result.is_some() || !partition.is_subscribed {
            return Some(self.now);
        }
        let default_release = self.now + self.shared.settings.revocation_timeout();
        let release = partition.is_revoking.then(|| partition.release_at.unwrap_or(default_release));
        let close = view.stop_deadline().map(|deadline| stop_work_at(deadline, self.now));
        let end = release.into_iter().chain(close).min()?;
        let is_paced = self.health(epoch).is_some_and(|health| self.pacer.paces(health));
        if is_paced || self.holds.lasts_beyond(&partition.name.topic, self.now + BRIEF) {
            return Some(self.now);
        }
        Some(self.now + end.duration_since(self.now).mul_f64(DRAIN_SHARE))
    }

    /// Refills a partition's queue from the buffer, and offers its next call for a slot. If a revocation or
    /// stop has nothing left to wait for in the queue, removes it and releases the partition instead. Call it after any
    /// change to the queue.
    fn advance(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        let mut queue = self.queues.get_mut(&epoch);
        if queue.as_ref().is_some_and(|queue| queue.has_failed_records()) {
            self.give_up_exhausted(epoch, view);
            queue = self.queues.get_mut(&epoch);
        }
        let Some(queue) = queue else { return };
        if let Some(budget) = self.budget.as_mut().filter(|_| self.policy.options.max_failure_ratio.is_some()) {
            budget.refill(&queue.name.topic, queue.window.pass(view.progress(&queue.name).first_unfinished()));
        }
        let deadline = queue.advance(&mut self.window_pool, view, self.now);
        self.queue_timers.set(epoch, &mut queue.due, deadline);
        if queue.is_draining() {
            let running =
                self.slots.iter().filter(|slot| slot.item.epoch() == epoch).map(|slot| slot.item.len() as u64);
            view.progress(&queue.name).set_running(running.sum());
        }
        if queue.is_drained(view) {
            view.release(&queue.name);
            self.lost_histories.insert(queue.name.clone(), (self.now, std::mem::take(&mut queue.history)));
            self.shares.remove(&queue.name.topic, queue.share);
            self.queues.remove(&epoch);
            return;
        }
        if queue.has_cut_batch {
            self.log.batch_cut(&queue.name, self.policy.options.ordering, &self.shared.settings);
        }
        self.offer(epoch, view);
        self.set_timer(TimerKind::Queues, deadline, view);
    }

    /// Updates a queue's claim to a slot. If its next call is not ready, sets the timer for that call.
    #[inline]
    fn offer(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&epoch) else { return };
        let claim = queue.claim(&self.pacer);
        self.shares.update(queue.share, claim);
        if !claim.is_ready {
            let due = queue.lanes.next_deadline();
            self.queue_timers.set(epoch, &mut queue.due, due);
            self.set_timer(TimerKind::Queues, due, view);
        }
    }

    #[inline]
    fn set_timer(&mut self, timer: TimerKind, time: Option<Instant>, view: &mut HandlerView<'_>) {
        if time.is_some_and(|time| self.timers.set(timer, time)) {
            view.notify();
        }
    }

    /// Takes newly fetched records and applies expired timers. Returns the time of the next timer, until the run ends.
    pub(super) fn tick(&mut self, view: &mut HandlerView<'_>) -> ControlFlow<(), Option<Instant>> {
        if self.is_detached {
            return ControlFlow::Break(());
        }
        let may_be_blocked = self.ping_event_loop(view);
        if self.timers.take_expired(TimerKind::Calls, self.now) && !may_be_blocked {
            self.expire_workers(view);
        }
        if self.timers.take_expired(TimerKind::Log, self.now) {
            self.log.summarise(&self.policy.options, &self.shared.settings);
        }
        // `enter` asks the gate after every operation.
        self.timers.take_expired(TimerKind::Gate, self.now);
        let mut changed = view.take_changed();
        if self.timers.take_expired(TimerKind::Queues, self.now) {
            while let Some(epoch) = self.queue_timers.pop_expired(self.now) {
                if let Some(queue) = self.queues.get_mut(&epoch) {
                    queue.due = None;
                    changed.insert(epoch);
                }
            }
            if let Some(next) = self.queue_timers.next() {
                self.timers.set(TimerKind::Queues, next);
            }
        }
        // A partition can reach its end without a further record, which completes its last batch.
        if self.policy.batching.is_some() && self.shared.settings.stop_at_end() {
            let incomplete = self.queues.iter().filter(|(_, queue)| queue.lanes.has_incomplete_batch());
            changed.extend(incomplete.map(|(epoch, _)| *epoch));
        }
        for epoch in changed {
            self.advance(epoch, view);
        }
        if self.timers.take_expired(TimerKind::Waiting, self.now) {
            self.review_waiting(view);
        }
        ControlFlow::Continue(self.timers.next())
    }

    pub(super) fn watch_event_loop(&mut self) {
        self.event_loop = self.policy.options.handler_timeout.map(LoopWatch::new);
    }

    /// Pings the event loop if that is due. Returns true if the loop has yet to answer.
    fn ping_event_loop(&mut self, view: &mut HandlerView<'_>) -> bool {
        let Some(watch) = &mut self.event_loop else { return false };
        if self.timers.take_expired(TimerKind::EventLoop, self.now) && self.slots.len() > 0 {
            watch.ping(self.now);
            view.notify();
        }
        watch.awaits_answer()
    }

    fn on_event_loop_turn(&mut self, view: &mut HandlerView<'_>) {
        let Some(watch) = &mut self.event_loop else { return };
        let Some(blocked) = watch.answer(self.now) else { return };
        let next_ping = watch.next_ping(self.now);
        self.slots.postpone_timeouts(blocked, watch.take_limit(), self.now);
        if let Some(total) = watch.long_block() {
            self.log.loop_blocked(total, &self.shared.settings, self.now);
        }
        self.set_timer(TimerKind::EventLoop, Some(next_ping), view);
        self.set_timer(TimerKind::Calls, self.slots.next_deadline(), view);
    }

    /// Abandons the cancelled calls that have not returned in time, and cancels those that have timed out.
    fn expire_workers(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        for mut slot in self.slots.abandon_overdue(now) {
            let epoch = slot.item.epoch();
            if slot.is_suspended {
                self.gate.on_resumed(false, now);
            }
            let calls = self.end_lease(&mut slot, view) + 1;
            slot.record_calls(Turn { calls, took: now - slot.since }, view.activity());
            view.set_running(self.busy_calls(), Calls::OneReturned, now);
            let outcome = Outcome::Cancelled(slot.cancellation.reason().expect("only cancelled calls are abandoned"));
            self.settle(slot.item, outcome, now - slot.since, view);
            self.advance(epoch, view);
        }
        let count = self.slots.abandoned_count();
        if count > MAX_ABANDONED.saturating_add(self.policy.options.concurrency) {
            let message = format!(
                "stopped because {count} cancelled handler calls have not returned: make the handler return when it is cancelled"
            );
            self.fail(Error::new(ErrorKind::InvalidState, message), view);
        }
        self.cancel(|slot| slot.is_due(now), CancelReason::TimedOut, CANCEL_GRACE, view);
    }

    fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        grace: Duration,
        view: &mut HandlerView<'_>,
    ) {
        let abandon_at = (self.policy.profile == Profile::Standard).then(|| self.now + grace);
        self.slots.cancel(which, reason, self.now, abandon_at);
        self.set_timer(TimerKind::Calls, self.slots.next_deadline(), view);
    }

    /// Lets the running calls finish, and starts no others. `result` becomes the result of the run, unless it already
    /// has one.
    fn halt(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        self.result.get_or_insert(result);
        self.gate.close();
        self.version = None;
        view.revoke_leases(None);
    }

    /// Like [`halt`](Self::halt), for an error that health checks and `last_error` must show.
    fn fail(&mut self, error: Error, view: &mut HandlerView<'_>) {
        if self.result.is_none() {
            self.log.ended(error.message());
            self.failure = Some(error.to_string());
        }
        self.halt(Err(error), view);
    }

    /// Ends the run without waiting for its workers.
    pub(super) fn abort(&mut self) {
        self.result.get_or_insert_with(|| Err(Error::new(ErrorKind::InvalidState, "the handler run was aborted")));
        self.gate.close();
        self.slots.abort();
        self.clear_queues();
    }

    pub(super) fn next_cancellation(&mut self, view: &mut HandlerView<'_>) -> Option<u64> {
        self.on_event_loop_turn(view);
        self.slots.next_cancellation()
    }

    pub(super) fn next_event(&mut self, view: &mut HandlerView<'_>) -> Option<Event> {
        if let Some(worker) = self.next_cancellation(view) {
            return Some(Event::Cancel(worker));
        }
        if self.is_detached {
            // Report a normal end only after the final commit, because the program may exit as soon as the run returns.
            return self.result.clone().filter(|result| result.is_err() || view.is_closed()).map(Event::End);
        }
        let Some((item, lease)) = self.take(None, None, view) else {
            self.is_awaited = true;
            return None;
        };
        let (worker, cancellation) = (self.slots.new_worker(), Cancellation::default());
        let work = self.start(worker, cancellation.clone(), item, lease, view);
        self.suspend(work.slot);
        Some(Event::Start(cancellation, work))
    }

    /// Stops the handler timeout of a worker while it is between handler calls. A cancelled worker keeps its deadline.
    pub(super) fn suspend(&mut self, key: SlotKey) {
        if let Some(slot) = self.slots.get_mut(key).filter(|slot| !slot.is_cancelled()) {
            slot.deadline = None;
            if slot.item.action == Action::Handle && !std::mem::replace(&mut slot.is_suspended, true) {
                self.gate.on_suspended();
            }
        }
    }

    /// Pauses or resumes the timeout of a worker's running call. A cancelled worker keeps its deadline.
    pub(super) fn set_timeout_paused(&mut self, key: SlotKey, is_paused: bool, view: &mut HandlerView<'_>) {
        let Some(slot) = self.slots.get_mut(key).filter(|slot| !slot.is_cancelled()) else { return };
        if is_paused && let Some(deadline) = slot.deadline.take() {
            slot.time_left = Some(deadline - self.now);
        } else if !is_paused && let Some(time_left) = slot.time_left.take() {
            let deadline = Some(self.now + time_left);
            slot.deadline = deadline;
            self.set_timer(TimerKind::Calls, deadline, view);
        }
    }

    /// Takes the record or batch of the next call that may start now, with the size of its lease. It comes from the
    /// partition queue `only` if that is given, and otherwise from the queue that [`FairShare`] chooses.
    fn take(
        &mut self,
        only: Option<AssignmentEpoch>,
        last_turn: Option<Turn>,
        view: &mut HandlerView<'_>,
    ) -> Option<(Item, usize)> {
        if !self.failed_items.is_empty() && self.gate.has_slot(self.slots.len()) {
            return self.failed_items.pop_front().map(|item| (item, 0));
        }
        loop {
            let (epoch, health, Admission::Now { lease }) = self.next_call(only, last_turn)? else { return None };
            let queue = self.queues.get_mut(&epoch)?;
            let taken = if queue.has_ready() { queue.take(view, self.now).map(|item| (item, lease)) } else { None };
            self.offer(epoch, view);
            if taken.is_some() {
                self.pacer.on_call(health, self.now);
                return taken;
            }
            // The item may have been waiting under an earlier assignment.
            if self.waiting.count() > 0 {
                self.waiting.on_change();
            }
        }
    }

    fn start(
        &mut self,
        worker: u64,
        cancellation: Cancellation,
        mut item: Item,
        lease_size: usize,
        view: &mut HandlerView<'_>,
    ) -> Work {
        if item.action == Action::Handle {
            item.follows_stop = view.stop_deadline().is_some();
            self.gate.on_call(self.now);
        } else if item.action == Action::Fail {
            self.fail_at(&item, view);
        }
        let timeout = self.policy.options.handler_timeout.filter(|_| item.action == Action::Handle);
        let deadline = timeout.map(|timeout| self.now + timeout);
        self.set_timer(TimerKind::Calls, deadline, view);
        self.set_timer(TimerKind::EventLoop, self.event_loop.as_ref().map(|watch| watch.next_ping(self.now)), view);
        let queue = (lease_size > 0).then(|| self.queues.get(&item.epoch())).flatten();
        let lease = queue.and_then(|queue| queue.leasable(&item, lease_size)).map(|slice| Arc::new(view.lease(slice)));
        let member = self.policy.batching.and_then(|_| view.member(item.partition()));
        let slot = Slot {
            worker,
            item: item.clone(),
            since: self.now,
            deadline,
            time_left: None,
            lease: lease.clone(),
            cancellation,
            is_suspended: false,
            busy_turns: 0,
        };
        Work { slot: self.slots.insert(slot), item, member, lease, claimed: 0, suspended_at: OnceLock::new() }
    }

    /// Records the outcome of a worker's call, and returns its next record or batch. `None` ends the worker.
    pub(super) fn finish(&mut self, work: &Work, outcome: Outcome, view: &mut HandlerView<'_>) -> Option<Work> {
        let Some(mut slot) = self.slots.remove(work.slot) else {
            // An abandoned call has returned, which is progress. After the run's end, the timer belongs to polls.
            if !self.is_detached {
                view.set_running(self.busy_calls(), Calls::OneReturned, self.now);
            }
            return None;
        };
        let (epoch, was_called) = (slot.item.epoch(), !matches!(outcome, Outcome::NotStarted));
        if slot.is_suspended {
            self.gate.on_resumed(was_called, self.now);
        }
        let end = *work.suspended_at.get().filter(|_| !was_called).unwrap_or(&self.now);
        let calls = self.end_lease(&mut slot, view) + usize::from(was_called);
        let turn = Turn { calls, took: end - slot.since };
        slot.record_calls(turn, view.activity());
        let returned = if was_called { Calls::OneReturned } else { Calls::NoneReturned };
        view.set_running(self.slots.len() + 1, returned, self.now);
        if let Some(watch) = &mut self.event_loop {
            watch.has_progress |= was_called;
        }

        let cancelled = slot.cancellation.reason();
        let outcome = match (cancelled, outcome) {
            // A call that outlasts its timeout may still say that a dependency is the cause.
            (Some(CancelReason::TimedOut), Outcome::Failed(failed))
                if matches!(failed.retry, Retry::WhenAvailable(_)) =>
            {
                view.activity().handler_timeouts += 1;
                Outcome::Failed(failed)
            }
            (Some(reason), _) if was_called => Outcome::Cancelled(reason),
            (_, outcome) => outcome,
        };
        let extends_turn =
            matches!(outcome, Outcome::Succeeded) && self.gate.extends_turn(turn, self.shares.ready_partitions());
        self.settle(slot.item, outcome, turn.took, view);
        self.advance(epoch, view);

        // End the worker if a rebalance callback is due, because the application may have no other thread to run that
        // callback.
        let ends_run = self.failed_items.front().is_some_and(|item| item.action == Action::Fail);
        if cancelled.is_some() || was_called && view.has_runnable_callback() && !ends_run {
            return None;
        }
        // A partition keeps its turn until it has had a call. Otherwise workers that yield after each call would pass over
        // every second partition.
        let is_bound = self.policy.profile == Profile::PartitionWorkers;
        let keeps_turn = is_bound || calls == 0 || extends_turn;
        let mut next = if keeps_turn { self.take(Some(epoch), Some(turn), view) } else { None };
        if next.is_none() && !is_bound {
            next = self.take(None, Some(turn), view);
        }
        let (next, lease) = next?;
        Some(self.start(slot.worker, slot.cancellation, next, lease, view))
    }

    /// Ends a worker's lease, and replaces its item with the last record that the worker took from it. Returns how many it took,
    /// which is also the number of calls that have returned meanwhile.
    #[inline]
    fn end_lease(&mut self, slot: &mut Slot, view: &mut HandlerView<'_>) -> usize {
        let Some(lease) = slot.lease.take() else { return 0 };
        let item = &mut slot.item;
        view.revoke_leases(Some(item.epoch()));
        let claimed = lease.claimed();
        let Some(last) = claimed.checked_sub(1) else { return 0 };
        item.slices = Arc::new([lease.record(last).to_slice()]);
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.remove_leased(item, claimed);
        }
        claimed
    }

    /// Applies the outcome of a call to its record or batch.
    fn settle(&mut self, mut item: Item, outcome: Outcome, took: Duration, view: &mut HandlerView<'_>) {
        if !self.is_current(&item) {
            // The partition's queue may be waiting for this call to end, so force a `reconcile`, which unblocks it.
            self.version = None;
        }
        if item.wait.is_some() {
            self.waiting.on_change();
        }
        match outcome {
            _ if item.action == Action::Fail => self.put_back(item, None, view),
            Outcome::Succeeded if item.action == Action::Report => self.dead_letter(item, view),
            Outcome::Succeeded => {
                if self.waiting.count_with_paused() > 0 {
                    self.on_success(&item, took, view);
                }
                if let Some(queue) = self.queues.get_mut(&item.epoch()) {
                    queue.complete(item, view, self.now);
                }
            }
            Outcome::NotStarted => {
                if let Some(queue) = self.queue_for_rest(&mut item, view) {
                    queue.put_back_unstarted(item, view.progress(&queue.name));
                }
            }
            Outcome::Cancelled(CancelReason::TimedOut) => self.on_timeout(item, took, view),
            Outcome::Cancelled(_) => self.put_back(item, None, view),
            Outcome::Dropped(panic) => {
                let message = "a handler's worker was dropped before its end: its executor may have shut down";
                self.fail(Error::new(ErrorKind::InvalidState, panic.as_deref().unwrap_or(message)), view);
                self.put_back(item, None, view);
            }
            Outcome::Failed(failed) => self.on_failure(item, failed, took, view),
        }
    }

    /// Requeues an unfinished record or batch, for a retry after `delay` if that is given.
    fn put_back(&mut self, mut item: Item, delay: Option<Duration>, view: &mut HandlerView<'_>) {
        let retry_at = delay.map(|delay| self.now + delay);
        if let Some(queue) = self.queue_for_rest(&mut item, view) {
            queue.put_back(item, retry_at, view.progress(&queue.name));
        }
    }

    /// Removes the records that a seek has discarded from an unfinished item, and returns the queue to put the rest back
    /// into. Returns `None` if nothing is left, or if a rebalance or close has removed the queue.
    fn queue_for_rest(&mut self, item: &mut Item, view: &HandlerView<'_>) -> Option<&mut PartitionQueue> {
        let queue = self.queues.get_mut(&item.epoch())?;
        if !item.retain_valid(view) {
            queue.forget(item, self.now);
            return None;
        }
        Some(queue)
    }
}
