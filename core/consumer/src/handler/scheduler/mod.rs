//! Distributes records and batches (items) to the threads or tasks that call handlers (jobs), and decides what follows
//! each call. It runs under the delivery lock and never waits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};

use super::item::{Action, Item};
use super::letters::Write;
use super::reports::{self, FailureLog, Report};
use super::slots::{CANCEL_GRACE, CancelReason, Cancellation, Slot, Slots};
use super::{Failure, Policy, partition::PartitionQueue, solo::Solo, streaks::Streaks};
use crate::batch::{AssignmentEpoch, MemberInfo};
use crate::dead_letters::loop_error;
use crate::delivery::{HandlerView, HeldPartition, Lease, Version, stop_work_at};
use crate::error::{Error, ErrorKind, Result};
use crate::shared::Shared;

mod failures;

/// The run fails if more than this many cancelled calls, plus `concurrency`, have never returned. Each may hold a
/// thread.
const MAX_ABANDONED: usize = 1_000;

/// The share of its time in which a stop or revocation starts handler calls. The rest lets them return, and the
/// revocation callback run.
const DRAIN_SHARE: f64 = 0.9;

/// A handler task that returns to the scheduler within this time gets a longer lease: more records to take without
/// locking. A slower task gets no lease, so that partitions take turns.
const FAST: Duration = Duration::from_millis(1);
const MAX_LEASE: usize = 256;

/// Calls that take their record from a lease do not read the clock. Instead, the scheduler ends the lease after this share
/// of the handler timeout, or `MAX_LEASE_TIME` if that is shorter, and times the call that it then finds running. So
/// that call may time out this much late, but never early.
const LEASE_SHARE: u32 = 16;
const MAX_LEASE_TIME: Duration = Duration::from_millis(100);

/// The record or batch that a `Job` is working on.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) item: Item,
    pub(super) member: Option<Arc<MemberInfo>>,
    pub(super) lease: Option<Lease>,
    /// How many records the job has taken from `lease` after `item`. The success or failure that the job reports
    /// applies to the last of those records.
    pub(super) claimed: usize,
    /// When the job yielded to its executor while taking records from `lease`. The wait that follows does not count as
    /// handler time.
    pub(super) suspended_at: OnceLock<Instant>,
}

#[derive(PartialEq, Eq)]
pub(super) enum Outcome {
    Succeeded,
    Failed(Failure),
    /// The handler timeout cancelled the call, so its result does not count.
    TimedOut,
    /// A rebalance or close cancelled the call, so its result does not count.
    Cancelled,
    NotStarted,
    Dropped,
}

/// The event that the scheduler's background task waits for next.
pub(super) enum Wait {
    /// Nothing, because the run has ended.
    End,
    /// A change of the delivery state.
    Change,
    /// Such a change, or this time.
    Timer(Instant),
}

impl Outcome {
    fn cancelled(reason: CancelReason) -> Self {
        if reason == CancelReason::TimedOut { Self::TimedOut } else { Self::Cancelled }
    }
}

pub(super) enum Event {
    Start(u64, Cancellation, Work),
    Cancel(u64),
    End(Result<()>),
}

pub(super) struct Scheduler {
    shared: Arc<Shared>,
    policy: Policy,
    /// The current time, read once in `enter` and used for the whole operation.
    now: Instant,
    /// The delivery state's version when `reconcile` last updated the queues. `None` forces another update.
    version: Option<Version>,
    queues: BTreeMap<AssignmentEpoch, PartitionQueue>,
    /// The partition queues that may have a record or batch ready to start, in round-robin order.
    runnable: VecDeque<AssignmentEpoch>,
    slots: Slots,
    solo: Solo,
    last_job: u64,
    /// When the earliest pending timer expires, apart from those of leases, which need no look at every queue.
    wake_at: Option<Instant>,
    /// When all leases must end, so that the handler timeout applies to the calls that have come from them.
    leases_end_at: Option<Instant>,
    /// The background task will check the deadline of `solo` without being woken.
    is_solo_timed: bool,
    /// A call of `next_event` found nothing, so its caller must be woken when there is an event.
    is_awaited: bool,
    /// The result of the run. Once it is set, no further record is started, and the run ends when the last job has
    /// exited.
    result: Option<Result<()>>,
    /// Why the run failed, for health checks.
    failure: Option<String>,
    is_detached: bool,
    /// No call starts until the dead-letter topic is known to be usable.
    awaits_topic_check: bool,
    /// The requests for the dead-letter topic that the background task has yet to send.
    writes: Vec<Write>,
    has_reported_cut: bool,
    streaks: Streaks,
    log: FailureLog,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>, policy: Policy) -> Self {
        Self {
            shared,
            awaits_topic_check: policy.dead_letter_topic.is_some(),
            policy,
            now: Instant::now(),
            version: None,
            queues: BTreeMap::new(),
            runnable: VecDeque::new(),
            slots: Slots::default(),
            solo: Solo::default(),
            last_job: 0,
            wake_at: None,
            leases_end_at: None,
            is_solo_timed: false,
            is_awaited: false,
            result: None,
            failure: None,
            is_detached: false,
            writes: Vec::new(),
            has_reported_cut: false,
            streaks: Streaks::default(),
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
        self.reconcile(view);
        view.set_running(self.slots.len(), false, self.now);
        view.activity().handlers_in_flight = self.slots.len() as u64;
        if self.result.is_some() && self.slots.len() == 0 && self.queues.values().all(|queue| queue.letters.is_empty())
        {
            self.is_detached = true;
            self.queues.clear();
            view.detach(self.failure.take());
        }
        let has_event = self.slots.has_cancellation() || self.has_free_slot() && !self.runnable.is_empty();
        if has_event && std::mem::take(&mut self.is_awaited) {
            view.notify();
        }
        result
    }

    /// Takes the failures to log, which must happen without the delivery lock.
    pub(super) fn take_report(&mut self) -> Option<Report> {
        self.log.take()
    }

    /// Updates the queues and jobs if the assignment, a partition's flags or the consumer's state have changed.
    fn reconcile(&mut self, view: &mut HandlerView<'_>) {
        if let Err(error) = view.check_open() {
            return self.on_closing(error, view);
        }
        view.skip_poll_errors();
        if self.version == Some(view.version()) {
            return;
        }
        // The broker expands a glob, so only now may it turn out to include the dead-letter topic.
        if let Some(topic) = self.policy.dead_letter_topic.as_ref().filter(|topic| view.is_subscribed(topic)) {
            self.fail(loop_error(&self.shared.settings, topic), view);
        }
        self.version = Some(view.version());

        let held = view.hold_partitions();
        self.queues.retain(|epoch, _| held.contains_key(epoch));
        let reason = if view.stop_deadline().is_some() { CancelReason::Closing } else { CancelReason::PartitionLost };
        let grace = self.shared.settings.revocation_timeout();
        self.cancel(|slot| !held.contains_key(&slot.item.epoch()), reason, grace, view);
        for (epoch, partition) in &held {
            let queue = self.queues.entry(*epoch).or_insert_with(|| PartitionQueue::new(partition, &self.policy));
            queue.follow_seek(partition.seek_epoch, view);
        }

        let blocked = self.blocked_queues(view);
        // Together, the windows may hold half as much as the prefetch buffer.
        let max_bytes = self.shared.settings.max_buffered_bytes() as usize / 2 / held.len().max(1);
        for (epoch, partition) in &held {
            let drain_until = self.drain_deadline(partition, view);
            let Some(queue) = self.queues.get_mut(epoch) else { continue };
            queue.configure(partition, &self.policy, blocked.contains(epoch), max_bytes);
            if let Some(until) = drain_until {
                queue.drain(until, self.now);
            }
            self.advance(*epoch, view);
        }
    }

    fn on_closing(&mut self, error: Error, view: &mut HandlerView<'_>) {
        let result = if error.kind() == ErrorKind::Closed { Ok(()) } else { Err(error) };
        self.halt(result, view);
        self.queues.clear();
        self.cancel(|_| true, CancelReason::Closing, CANCEL_GRACE, view);
    }

    /// The queues that must wait for a call from before their partition's last seek or assignment. If calls are never
    /// abandoned, those that have started no record also wait for the cancelled calls of other partitions.
    fn blocked_queues(&self, view: &mut HandlerView<'_>) -> BTreeSet<AssignmentEpoch> {
        let outdated = self.slots.iter().filter(|slot| !self.is_current(&slot.item));
        let busy: BTreeSet<_> = outdated.map(|slot| slot.item.partition()).collect();
        let awaits_cancelled = !self.policy.abandons_calls && self.slots.iter().any(Slot::is_cancelled);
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
    fn drain_deadline(&self, partition: &HeldPartition, view: &HandlerView<'_>) -> Option<Instant> {
        if self.result.is_some() || !partition.is_subscribed {
            return Some(self.now);
        }
        let default_release = self.now + self.shared.settings.revocation_timeout();
        let release = partition.is_revoking.then(|| partition.release_at.unwrap_or(default_release));
        let close = view.stop_deadline().map(|deadline| stop_work_at(deadline, self.now));
        let end = release.into_iter().chain(close).min()?;
        Some(self.now + end.duration_since(self.now).mul_f64(DRAIN_SHARE))
    }

    /// Refills a partition's queue from the buffer, and adds it to `runnable` if a call can start. If a revocation or
    /// stop has nothing left to wait for in the queue, removes it and releases the partition instead. Call it after any
    /// change to the queue.
    fn advance(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&epoch) else { return };
        let deadline = queue.advance(view, self.now);
        if queue.is_drained(view) {
            view.release(&queue.name);
            self.queues.remove(&epoch);
            return;
        }
        if queue.has_cut_batch && !std::mem::replace(&mut self.has_reported_cut, true) {
            reports::batch_cut(&queue.name, &self.shared.settings);
        }
        if queue.has_ready() && !queue.is_listed {
            queue.is_listed = true;
            self.runnable.push_back(epoch);
        }
        if let Some(write) = queue.letters.next_write(&self.shared.settings) {
            self.writes.push(write);
            view.notify();
        }
        self.wake_by(deadline, view);
    }

    fn wake_by(&mut self, deadline: Option<Instant>, view: &mut HandlerView<'_>) {
        if deadline.is_some_and(|deadline| self.wake_at.is_none_or(|earlier| deadline < earlier)) {
            self.wake_at = deadline;
            view.notify();
        }
    }

    /// Takes newly fetched records and applies expired timers.
    pub(super) fn tick(&mut self, view: &mut HandlerView<'_>) -> Wait {
        if self.is_detached {
            return Wait::End;
        }
        if self.solo.deadline().is_some_and(|deadline| deadline <= self.now) {
            self.end_leases(view);
            self.solo.end();
        }
        if self.leases_end_at.take_if(|time| *time <= self.now).is_some() {
            self.end_leases(view);
        }
        let changed = if self.wake_at.is_some_and(|at| at <= self.now) {
            self.wake_at = None;
            self.expire_jobs(view);
            self.queues.keys().copied().collect()
        } else {
            view.deliverable()
        };
        for epoch in changed {
            self.advance(epoch, view);
        }
        self.is_solo_timed = self.solo.is_running();
        [self.wake_at, self.leases_end_at, self.solo.deadline()]
            .into_iter()
            .flatten()
            .min()
            .map_or(Wait::Change, Wait::Timer)
    }

    /// Abandons the cancelled calls that have not returned in time, and cancels those that have timed out.
    fn expire_jobs(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        self.end_leases(view);
        for slot in self.slots.abandon_overdue(now) {
            let epoch = slot.item.epoch();
            slot.record_calls(1, now, view.activity());
            view.set_running(self.slots.len(), true, now);
            let outcome = slot.cancellation.reason().map_or(Outcome::Cancelled, Outcome::cancelled);
            self.settle(slot.item, outcome, view);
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

    /// Ends all leases, and starts the handler timeout of the calls that took their record from one.
    fn end_leases(&mut self, view: &mut HandlerView<'_>) {
        for job in self.slots.with_leases() {
            let Some(mut slot) = self.slots.remove(job) else { continue };
            let returned = self.end_lease(&mut slot, view);
            if returned > 0 && !slot.is_cancelled() {
                slot.record_calls(returned, self.now, view.activity());
                slot.since = self.now;
                slot.deadline =
                    slot.deadline.and(self.policy.options.handler_timeout).map(|timeout| self.now + timeout);
            }
            let epoch = slot.item.epoch();
            self.slots.insert(job, slot);
            self.advance(epoch, view);
        }
    }

    fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        grace: Duration,
        view: &mut HandlerView<'_>,
    ) {
        let abandon_at = self.policy.abandons_calls.then(|| self.now + grace);
        self.slots.cancel(which, reason, self.now, abandon_at);
        self.wake_by(self.slots.next_deadline(), view);
    }

    /// Lets the running calls finish, and starts no others. `result` becomes the result of the run, unless it already
    /// has one.
    fn halt(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        self.result.get_or_insert(result);
        self.version = None;
        view.revoke_leases(None);
    }

    /// Like [`halt`](Self::halt), for an error that health checks and `last_error` must show.
    fn fail(&mut self, error: Error, view: &mut HandlerView<'_>) {
        if self.result.is_none() {
            self.log.ended(error.message(), false);
            self.failure = Some(error.to_string());
        }
        self.halt(Err(error), view);
    }

    /// Ends the run without waiting for its jobs.
    pub(super) fn abort(&mut self) {
        self.result.get_or_insert_with(|| Err(Error::new(ErrorKind::InvalidState, "the handler run was aborted")));
        self.slots.abort();
        self.queues.clear();
    }

    fn has_free_slot(&self) -> bool {
        let is_open = self.result.is_none() && !self.awaits_topic_check && !self.solo.is_running();
        is_open && self.slots.len() < self.policy.options.concurrency
    }

    pub(super) fn next_cancellation(&mut self) -> Option<u64> {
        self.slots.next_cancellation()
    }

    pub(super) fn next_event(&mut self, view: &mut HandlerView<'_>) -> Option<Event> {
        if let Some(job) = self.next_cancellation() {
            return Some(Event::Cancel(job));
        }
        if self.is_detached {
            // Report a normal end only after the final commit, because the program may exit as soon as the run returns.
            return self.result.clone().filter(|result| result.is_err() || view.is_closed()).map(Event::End);
        }
        let Some(item) = self.take(None, view) else {
            self.is_awaited = true;
            return None;
        };
        self.last_job += 1;
        let (job, cancellation) = (self.last_job, Cancellation::default());
        let work = self.start(job, cancellation.clone(), item, 0, view);
        self.suspend(job, view);
        Some(Event::Start(job, cancellation, work))
    }

    /// Stops the handler timeout of a job while it is between handler calls. A cancelled job keeps its deadline.
    pub(super) fn suspend(&mut self, job: u64, view: &mut HandlerView<'_>) {
        let Some(slot) = self.slots.get_mut(job).filter(|slot| !slot.is_cancelled()) else { return };
        slot.deadline = None;
        // The next call must take the lock, which starts the timeout again.
        if slot.lease.is_some() {
            view.revoke_leases(Some(slot.item.epoch()));
        }
    }

    /// Takes a ready record or batch from the partition queue `only` if that is given, and otherwise from the next
    /// queue in round-robin order. Returns `None` if none is ready, the concurrency limit is reached or the run is
    /// ending.
    fn take(&mut self, only: Option<AssignmentEpoch>, view: &mut HandlerView<'_>) -> Option<Item> {
        if !self.has_free_slot() {
            return None;
        }
        loop {
            let epoch = match only {
                Some(only) => self.runnable.remove(self.runnable.iter().rposition(|epoch| *epoch == only)?)?,
                None => self.runnable.pop_front()?,
            };
            let Some(queue) = self.queues.get_mut(&epoch) else { continue };
            queue.is_listed = false;
            if let Some(item) = queue.take(view, self.now) {
                return Some(item);
            }
        }
    }

    fn start(
        &mut self,
        job: u64,
        cancellation: Cancellation,
        mut item: Item,
        lease_length: usize,
        view: &mut HandlerView<'_>,
    ) -> Work {
        item.follows_stop = view.stop_deadline().is_some();
        if item.action == Action::Fail {
            self.fail_at(&item, view);
        }
        let timeout = self.policy.options.handler_timeout.filter(|_| item.action == Action::Handle);
        let deadline = timeout.map(|timeout| self.now + timeout);
        self.wake_by(deadline, view);
        self.advance(item.epoch(), view);
        let is_solo = self.solo.on_start(job, self.now);
        if is_solo && !std::mem::replace(&mut self.is_solo_timed, true) {
            view.notify();
        }
        let may_lease = (is_solo || self.policy.allows_leases()) && item.is_first_call();
        let queue = may_lease.then(|| self.queues.get(&item.epoch())).flatten();
        let lease = queue.and_then(|queue| queue.leasable(&item, lease_length)).map(|slice| view.lease(slice));
        if let Some(timeout) = timeout.filter(|_| lease.is_some() && self.leases_end_at.is_none()) {
            self.leases_end_at = Some(self.now + MAX_LEASE_TIME.min(timeout / LEASE_SHARE));
            view.notify();
        }
        let member = self.policy.batching.and_then(|_| view.member(item.partition()));
        let slot =
            Slot { item: item.clone(), since: self.now, deadline, lease: lease.clone(), lease_length, cancellation };
        self.slots.insert(job, Box::new(slot));
        Work { item, member, lease, claimed: 0, suspended_at: OnceLock::new() }
    }

    /// Records the outcome of a job's call, and returns its next record or batch. `None` ends the job.
    pub(super) fn finish(
        &mut self,
        job: u64,
        work: &Work,
        outcome: Outcome,
        view: &mut HandlerView<'_>,
    ) -> Option<Work> {
        let mut slot = self.slots.remove(job)?;
        let (epoch, was_called) = (slot.item.epoch(), outcome != Outcome::NotStarted);
        let end = *work.suspended_at.get().filter(|_| !was_called).unwrap_or(&self.now);
        let calls = self.end_lease(&mut slot, view) + usize::from(was_called);
        slot.record_calls(calls, end, view.activity());
        if self.policy.allows_solo() {
            self.solo.on_return(job, calls as u32, end - slot.since, self.slots.len() as u32 + 1, self.now);
        }
        view.set_running(self.slots.len() + 1, was_called, self.now);

        let cancelled = slot.cancellation.reason();
        let outcome = cancelled.filter(|_| was_called).map_or(outcome, Outcome::cancelled);
        if let Some(failed) = self.settle(slot.item, outcome, view) {
            // This same job must run the failure callback or fail the run, because only it holds the handler's error.
            return Some(self.start(job, slot.cancellation, failed, 0, view));
        }
        self.advance(epoch, view);

        // End the job if a rebalance callback is due, because the application may have no other thread to run that
        // callback.
        if cancelled.is_some() || was_called && view.has_runnable_callback() {
            return None;
        }
        let next = self.take(self.policy.keeps_jobs_on_partition.then_some(epoch), view)?;
        let lease_length = if self.now < slot.since + FAST { MAX_LEASE.min(slot.lease_length * 4 + 1) } else { 0 };
        Some(self.start(job, slot.cancellation, next, lease_length, view))
    }

    /// Ends a job's lease, and replaces its item with the last record that the job took from it. Returns how many it took,
    /// which is also the number of calls that have returned meanwhile.
    fn end_lease(&mut self, slot: &mut Slot, view: &mut HandlerView<'_>) -> usize {
        let Some(lease) = slot.lease.take() else { return 0 };
        let item = &mut slot.item;
        view.revoke_leases(Some(item.epoch()));
        let claimed = lease.claimed();
        let Some(last) = claimed.checked_sub(1) else { return 0 };
        self.streaks.on_success(item);
        item.slices = Arc::new([lease.record(last).to_slice()]);
        if let Some(queue) = self.queues.get_mut(&item.epoch()) {
            queue.remove_leased(item, claimed, self.now);
        }
        claimed
    }

    /// Applies the outcome of a call to its record or batch. Returns the item if it has failed its last attempt, and
    /// its job must report that.
    fn settle(&mut self, mut item: Item, outcome: Outcome, view: &mut HandlerView<'_>) -> Option<Item> {
        if !self.is_current(&item) {
            // The partition's queue may be waiting for this call to end, so force a `reconcile`, which unblocks it.
            self.version = None;
        }
        match outcome {
            _ if item.action == Action::Fail => self.put_back(item, None, view),
            Outcome::Succeeded if item.action == Action::Report => self.dead_letter(item, view),
            Outcome::Succeeded => {
                self.streaks.on_success(&item);
                if let Some(queue) = self.queues.get_mut(&item.epoch()) {
                    queue.complete(item, view, self.now);
                }
            }
            Outcome::NotStarted => {
                if let Some(queue) = self.queue_for_rest(&mut item, view) {
                    queue.put_back_unstarted(item, view.progress(&queue.name));
                }
            }
            Outcome::TimedOut => self.on_timeout(item, view),
            Outcome::Cancelled => self.put_back(item, None, view),
            Outcome::Dropped => {
                let message = "a handler's worker was dropped before its end: its executor may have shut down";
                self.fail(Error::new(ErrorKind::InvalidState, message), view);
                self.put_back(item, None, view);
            }
            Outcome::Failed(failure) => return self.on_failure(item, &failure, view),
        }
        None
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
