//! Distributes records and batches (items) to the threads or tasks that call handlers (jobs), and decides what follows
//! each call. It runs under the delivery lock and never waits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::lanes::{Action, Item};
use super::{Policy, partition::PartitionQueue};
use crate::batch::{AssignmentEpoch, MemberInfo};
use crate::delivery::{Activity, HandlerView, Lease};
use crate::error::{Error, ErrorKind, Result};
use crate::{backoff, shared::Shared};

/// How long a call has to return after a timeout or close has cancelled it. After that it is abandoned: the scheduler
/// continues without waiting for it.
const CANCEL_GRACE: Duration = Duration::from_secs(1);

/// The run fails if more than this many cancelled calls, plus `concurrency`, have never returned. Each may hold a
/// thread.
const MAX_ABANDONED: usize = 1_000;

/// How long, during a stop or revocation, the scheduler keeps starting the queued records and retries whose offsets are
/// below an already started record. A commit can cover that record only if all earlier ones finish.
const MAX_GAP_FILLING: Duration = Duration::from_secs(5);

/// A handler task that returns to the scheduler within this time gets a longer lease: more records to take without
/// locking. A slower task gets no lease, so that partitions take turns.
const FAST: Duration = Duration::from_millis(1);
const MAX_LEASE: usize = 256;

const DEFAULT_MAX_BACKOFF: Duration = Duration::from_secs(10);

/// A partition's assignment epoch and seek epoch.
type QueueId = (AssignmentEpoch, u64);

fn queue_of(item: &Item) -> QueueId {
    (item.slices[0].epoch, item.slices[0].seek_epoch)
}

/// The scheduler's state for one `Job`, a thread or task that calls handlers.
struct Slot {
    item: Item,
    since: Instant,
    /// When the handler timeout expires or, once the job is cancelled, when to stop waiting for it.
    deadline: Option<Instant>,
    lease_length: usize,
    cancellation: CancellationToken,
    is_cancelled: bool,
}

impl Slot {
    /// Adds `calls` handler calls, which together ran from `self.since` until `end`, to the statistics.
    fn record_calls(&self, calls: usize, end: Instant, activity: &mut Activity) {
        if self.item.action == Action::Handle && calls > 0 {
            activity.handler_seconds.observe_many(calls as u64, end - self.since);
            activity.handler_retries += u64::from(self.item.attempt > 1);
            activity.have_handlers_stalled &= self.is_cancelled;
        }
    }
}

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Succeeded,
    Failed,
    NotStarted,
    Dropped,
}

pub(super) enum Event {
    Start(u64, CancellationToken, Work),
    Cancel(u64),
    End(Result<()>),
}

pub(super) struct Scheduler {
    shared: Arc<Shared>,
    policy: Policy,
    /// The current time, read once in `enter` and used for the whole operation.
    now: Instant,
    /// The delivery state's version when `reconcile` last updated the queues. `None` forces another update.
    version: Option<(u64, bool, Option<Instant>)>,
    queues: BTreeMap<QueueId, PartitionQueue>,
    /// The partition queues that may have a record or batch ready to start, in round-robin order.
    runnable: VecDeque<QueueId>,
    slots: BTreeMap<u64, Slot>,
    last_job: u64,
    cancellations: VecDeque<u64>,
    abandoned: BTreeSet<u64>,
    /// When the earliest pending timer expires.
    wake_at: Option<Instant>,
    /// A call of `next_event` found nothing, so its caller must be woken when there is an event.
    is_awaited: bool,
    /// The result of the run. Once it is set, no further record is started, and the run ends when the last job has
    /// exited.
    result: Option<Result<()>>,
    is_detached: bool,
}

impl Scheduler {
    pub(super) fn new(shared: Arc<Shared>, policy: Policy) -> Self {
        Self {
            shared,
            policy,
            now: Instant::now(),
            version: None,
            queues: BTreeMap::new(),
            runnable: VecDeque::new(),
            slots: BTreeMap::new(),
            last_job: 0,
            cancellations: VecDeque::new(),
            abandoned: BTreeSet::new(),
            wake_at: None,
            is_awaited: false,
            result: None,
            is_detached: false,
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
        if self.result.is_some() && self.slots.is_empty() {
            self.is_detached = true;
            self.queues.clear();
            view.detach();
        }
        let has_event = !self.cancellations.is_empty() || self.has_free_slot() && !self.runnable.is_empty();
        if has_event && std::mem::take(&mut self.is_awaited) {
            view.notify();
        }
        result
    }

    fn reconcile(&mut self, view: &mut HandlerView<'_>) {
        if let Err(error) = view.check_open() {
            self.halt(if error.kind() == ErrorKind::Closed { Ok(()) } else { Err(error) }, view);
            self.queues.clear();
            return self.cancel(|_| true, CANCEL_GRACE, view);
        }
        view.skip_poll_errors();
        if self.version.replace(view.version()) == self.version {
            return;
        }
        let (held, now, revocation) = (view.hold_partitions(), self.now, self.shared.settings.revocation_timeout());
        let seek_epochs: BTreeMap<_, _> = held.iter().map(|(_, state)| (state.epoch, state.seek_epoch)).collect();
        self.queues.retain(|(epoch, seek_epoch), _| seek_epochs.get(epoch) == Some(seek_epoch));
        self.cancel(|slot| !seek_epochs.contains_key(&queue_of(&slot.item).0), revocation, view);
        let stale = self.slots.values().filter(|slot| !self.queues.contains_key(&queue_of(&slot.item)));
        let blocked: BTreeSet<_> = stale.map(|slot| slot.item.slices[0].partition.clone()).collect();
        let awaits_cancelled = self.policy.has_partition_workers && self.slots.values().any(|slot| slot.is_cancelled);
        let max_bytes = self.shared.settings.max_buffered_bytes() as usize / held.len().max(1);
        for (name, state) in held {
            let id = (state.epoch, state.seek_epoch);
            let queue = self.queues.entry(id).or_insert_with(|| PartitionQueue::new(name, &self.policy));
            let is_blocked = blocked.contains(&queue.name) || awaits_cancelled && !queue.has_started();
            queue.configure(&state, &self.policy, is_blocked, max_bytes);
            if self.result.is_some() || !view.is_subscribed(&queue.name) {
                queue.drain(now);
            }
            for deadline in view.stop_deadline().into_iter().chain(state.revoking.then(|| now + revocation)) {
                queue.drain(now + MAX_GAP_FILLING.min(deadline.duration_since(now) / 2));
            }
            self.advance(id, view);
        }
    }

    /// Refills a partition's queue from the buffer, and adds it to `runnable` if a call can start. If a revocation or
    /// stop has nothing left to wait for in the queue, removes it and releases the partition instead. Call it after any
    /// change to the queue.
    fn advance(&mut self, id: QueueId, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let deadline = queue.advance(view, self.now);
        if queue.is_drained() {
            queue.report_repeats();
            view.release(&queue.name);
            return drop(self.queues.remove(&id));
        }
        if queue.has_ready() && !std::mem::replace(&mut queue.is_listed, true) {
            self.runnable.push_back(id);
        }
        self.wake_by(deadline, view);
    }

    fn wake_by(&mut self, deadline: Option<Instant>, view: &mut HandlerView<'_>) {
        if deadline.is_some_and(|deadline| self.wake_at.is_none_or(|earlier| deadline < earlier)) {
            self.wake_at = deadline;
            view.notify();
        }
    }

    /// Takes newly fetched records and applies expired timers. Returns `None` if the run has ended, `Some(None)` if no
    /// timer is pending, and otherwise the time of the next timer.
    pub(super) fn tick(&mut self, view: &mut HandlerView<'_>) -> Option<Option<Instant>> {
        if self.is_detached {
            return None;
        }
        let now = self.now;
        let is_due = self.wake_at.take_if(|at| *at <= now).is_some();
        if is_due {
            self.expire_jobs(view);
        }
        for id in if is_due { self.queues.keys().copied().collect() } else { view.deliverable() } {
            self.advance(id, view);
        }
        Some(self.wake_at)
    }

    fn expire_jobs(&mut self, view: &mut HandlerView<'_>) {
        let now = self.now;
        let is_due = |slot: &Slot| slot.deadline.is_some_and(|deadline| deadline <= now);
        let overdue: Vec<_> = self.slots.extract_if(.., |_, slot| slot.is_cancelled && is_due(slot)).collect();
        for (job, slot) in overdue {
            if self.abandoned.is_empty() {
                let (partition, offset) = (&slot.item.slices[0].partition, slot.item.offset());
                tracing::warn!(
                    target: "cursus_consumer::stalled",
                    "a cancelled handler of {partition} (from offset {offset}) did not return and was abandoned. It may overlap \
                     with later calls: make the handler return when it is cancelled"
                );
            }
            self.abandoned.insert(job);
            slot.record_calls(1, now, view.activity());
            self.end_cancelled(slot.item, view);
        }
        if self.abandoned.len() > MAX_ABANDONED.saturating_add(self.policy.options.concurrency) {
            let count = self.abandoned.len();
            let message = format!(
                "stopped because {count} cancelled handler calls have not returned: make the handler return when it is cancelled"
            );
            self.halt(Err(Error::new(ErrorKind::InvalidState, message)), view);
        }
        self.cancel(is_due, CANCEL_GRACE, view);
    }

    fn cancel(&mut self, which: impl Fn(&Slot) -> bool, grace: Duration, view: &mut HandlerView<'_>) {
        let abandon_at = (!self.policy.has_partition_workers).then(|| self.now + grace);
        // Never cancel a job whose action is `Fail`: it runs no application code, and must get to store the error that
        // ends the run.
        for (job, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.item.action != Action::Fail && which(slot)) {
            if !std::mem::replace(&mut slot.is_cancelled, true) {
                slot.deadline = slot.deadline.map(|timeout| timeout.max(self.now) + CANCEL_GRACE);
                slot.cancellation.cancel();
                self.cancellations.push_back(*job);
            }
            slot.deadline = slot.deadline.into_iter().chain(abandon_at).min();
        }
        self.wake_by(self.slots.values().filter_map(|slot| slot.deadline).min(), view);
    }

    /// Lets the running calls finish, and starts no others. `result` becomes the result of the run, unless it already
    /// has one.
    fn halt(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        self.result.get_or_insert(result);
        self.version = None;
        view.revoke_leases(None);
    }

    /// Ends the run without waiting for its jobs.
    pub(super) fn abort(&mut self) {
        self.result.get_or_insert_with(|| Err(Error::new(ErrorKind::InvalidState, "the handler run was aborted")));
        std::mem::take(&mut self.slots).values().for_each(|slot| slot.cancellation.cancel());
    }

    fn has_free_slot(&self) -> bool {
        self.result.is_none() && self.slots.len() < self.policy.options.concurrency
    }

    pub(super) fn next_cancellation(&mut self) -> Option<u64> {
        self.cancellations.pop_front()
    }

    pub(super) fn next_event(&mut self, view: &mut HandlerView<'_>) -> Option<Event> {
        if let Some(job) = self.next_cancellation() {
            return Some(Event::Cancel(job));
        }
        if self.is_detached {
            // Report a normal end only after the final commit, because the program may exit as soon as the run returns.
            return self.result.clone().filter(|result| result.is_err() || view.is_closed()).map(Event::End);
        }
        let item = self.take(None);
        self.is_awaited |= item.is_none();
        let (item, job, cancellation) = (item?, self.last_job + 1, CancellationToken::new());
        self.last_job = job;
        let work = self.start(job, cancellation.clone(), item, 0, view);
        self.suspend(job);
        Some(Event::Start(job, cancellation, work))
    }

    /// Stops the handler timeout of a job while it is between handler calls. A cancelled job keeps its deadline.
    pub(super) fn suspend(&mut self, job: u64) {
        self.slots.get_mut(&job).filter(|slot| !slot.is_cancelled).into_iter().for_each(|slot| slot.deadline = None);
    }

    /// Takes a ready record or batch from the partition queue `only` if that is given, and otherwise from the next
    /// queue in round-robin order. Returns `None` if none is ready, the concurrency limit is reached or the run is
    /// ending.
    fn take(&mut self, only: Option<QueueId>) -> Option<Item> {
        if !self.has_free_slot() {
            return None;
        }
        loop {
            let index = only.map_or(Some(0), |only| self.runnable.iter().rposition(|id| *id == only))?;
            let Some(queue) = self.queues.get_mut(&self.runnable.remove(index)?) else { continue };
            queue.is_listed = false;
            if let Some(item) = queue.take(self.now) {
                return Some(item);
            }
        }
    }

    fn start(
        &mut self,
        job: u64,
        cancellation: CancellationToken,
        item: Item,
        lease_length: usize,
        view: &mut HandlerView<'_>,
    ) -> Work {
        let (id, is_handler, since) = (queue_of(&item), item.action == Action::Handle, self.now);
        if item.action == Action::Fail {
            self.halt(Err(failure(&item, self.policy.has_failure_callback)), view);
        }
        let deadline = self.policy.options.handler_timeout.filter(|_| is_handler).map(|timeout| since + timeout);
        self.wake_by(deadline, view);
        self.advance(id, view);
        let may_lease = self.policy.allows_leases() && is_handler && item.attempt == 1;
        let queue = self.queues.get(&id).filter(|queue| may_lease && queue.may_lease());
        let lease = queue.and_then(|queue| queue.lanes.peek(&item, lease_length)).map(|slice| view.lease(slice));
        let member = self.policy.batching.and_then(|_| view.member(&item.slices[0].partition));
        let slot = Slot { item: item.clone(), since, deadline, lease_length, cancellation, is_cancelled: false };
        self.slots.insert(job, slot);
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
        self.abandoned.remove(&job);
        let slot = self.slots.remove(&job)?;
        let (calls, end) = match outcome {
            Outcome::NotStarted => (work.claimed, *work.suspended_at.get().unwrap_or(&self.now)),
            _ => (work.claimed + 1, self.now),
        };
        slot.record_calls(calls, end, view.activity());
        let Slot { mut item, since, lease_length, cancellation, is_cancelled, .. } = slot;
        let (id, now) = (queue_of(&item), self.now);
        if let Some(lease) = &work.lease {
            view.revoke_leases(Some(id.0));
            if let Some(last) = work.claimed.checked_sub(1) {
                self.queues.get_mut(&id).into_iter().for_each(|queue| queue.lanes.skip(&item, work.claimed));
                item.slices = Arc::new([lease.record(last).to_slice()]);
            }
        }
        if is_cancelled && outcome != Outcome::NotStarted {
            self.end_cancelled(item, view);
            return None;
        }
        view.set_running(self.slots.len() + 1, outcome != Outcome::NotStarted, now);
        match (outcome, self.queues.get_mut(&id)) {
            _ if item.action == Action::Fail => self.put_back(item, None),
            (Outcome::Succeeded, Some(queue)) => queue.complete(&item, view, now),
            (Outcome::NotStarted, Some(queue)) => queue.put_back_unstarted(item),
            (Outcome::Succeeded | Outcome::NotStarted, None) => self.put_back(item, None),
            (Outcome::Failed, None) if !self.policy.has_partition_workers => self.put_back(item, None),
            (Outcome::Dropped, _) => {
                let message = "a handler's worker was dropped before its end: its executor may have shut down";
                self.halt(Err(Error::new(ErrorKind::InvalidState, message)), view);
                self.put_back(item, None);
            }
            (Outcome::Failed, _) => match self.on_failure(&mut item, false) {
                // No retry is left. This same job must run the failure callback or fail the run, because only it holds
                // the handler's error.
                None if item.action == Action::Report || self.result.is_none() => {
                    return Some(self.start(job, cancellation, item, 0, view));
                }
                retry_at => self.put_back(item, retry_at),
            },
        }
        self.advance(id, view);
        // End the job if a rebalance callback is due, because the application may have no other thread to run that
        // callback.
        if is_cancelled || outcome != Outcome::NotStarted && view.has_runnable_callback() {
            return None;
        }
        let next = self.take(self.policy.has_partition_workers.then_some(id))?;
        let lease_length = if now - since < FAST { MAX_LEASE.min(lease_length * 4 + 1) } else { 0 };
        Some(self.start(job, cancellation, next, lease_length, view))
    }

    /// Requeues the record or batch of a cancelled call as timed out. If a rebalance or close caused the cancellation
    /// instead, the partition's queue is gone and the records are dropped.
    fn end_cancelled(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let (id, retry_at) = (queue_of(&item), self.on_failure(&mut item, true));
        view.set_running(self.slots.len(), true, self.now);
        self.put_back(item, retry_at);
        self.advance(id, view);
    }

    fn put_back(&mut self, item: Item, retry_at: Option<Instant>) {
        match self.queues.get_mut(&queue_of(&item)) {
            Some(queue) => queue.put_back(item, retry_at),
            // A seek or rebalance has removed the queue of this record or batch. The partition's new queue may be
            // waiting for its handler call to end, so force a `reconcile`, which unblocks that queue.
            None => self.version = None,
        }
    }

    /// Decides what follows a failed call: a retry, the failure callback or the end of the run. Returns the time of a
    /// retry.
    fn on_failure(&self, item: &mut Item, timed_out: bool) -> Option<Instant> {
        let (options, was_handler) = (&self.policy.options, item.action == Action::Handle);
        if was_handler && item.attempt <= options.max_retries {
            let longest = options.max_retry_backoff.unwrap_or(DEFAULT_MAX_BACKOFF.max(options.retry_backoff));
            let random = &*self.shared.environment.randomness;
            let delay = backoff::delay(options.retry_backoff, longest, item.attempt - 1, random);
            (item.attempt, item.follows_timeout) = (item.attempt.saturating_add(1), timed_out);
            return Some(self.now + delay);
        }
        item.action = if was_handler && self.policy.has_failure_callback { Action::Report } else { Action::Fail };
        item.timed_out = timed_out;
        None
    }
}

fn failure(item: &Item, has_failure_callback: bool) -> Error {
    let (partition, offset, attempt) = (&item.slices[0].partition, item.offset(), item.attempt);
    let (failed, remedy) = match has_failure_callback {
        true => ("the handler and the failure callback", ""),
        false => ("the handler", "; set a failure callback to continue past it"),
    };
    let message = format!(
        "{failed} failed at offset {offset} of {partition}, on attempt {attempt}. The record was not committed and will be \
         redelivered{remedy}"
    );
    Error::new(ErrorKind::HandlerFailed, message)
}
