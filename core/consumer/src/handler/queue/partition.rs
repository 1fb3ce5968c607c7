//! The handler scheduler's queue for one assignment of a partition. It takes records from the buffer, applies
//! backpressure, and completes the started work before a revocation or stop (draining). Which records are started or
//! finished is recorded only in the partition's [`Progress`].

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use super::{
    awaited::{AwaitedCalls, HeldCalls},
    call_log::CallLog,
    history::{FailureHistory, Streak},
    lanes::Lanes,
    letters::LetterQueue,
    obstacle::{FrequentKey, QueueObstacle},
    window::{Window, WindowLimit},
    window_pool::WindowPool,
};
use super::{consecutive::ConsecutiveFailures, drain::Drain};
use crate::batch::{AssignmentEpoch, SizeLimit, Slice};
use crate::delivery::{HandlerView, HeldPartition, Progress};
use crate::handler::Ordering;
use crate::handler::call::{Item, Load, Policy, Wait};
use crate::handler::dispatch::{Burst, Claim, Pace, ShareKey, earlier};
use crate::handler::retry::{Pacer, PartitionHealth, RecentCalls};
use crate::types::TopicPartition;

/// How long a partition may stay at its limit of pending records before it stops prefetching and leaves the buffer to
/// other partitions. Stopping immediately would stall the fetches of a fast handler.
const STALL: Duration = Duration::from_millis(500);

/// A partition's place in the order of retries. The lowest goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RetryPriority {
    /// When the pace allows the retry.
    pub(super) start: Instant,
    rank: Option<Instant>,
    due: Instant,
}

/// An item whose call may start.
pub(crate) struct Admitted {
    pub(crate) item: Item,
    /// The records of its worker's lease. They are boxed so that the calls without one move less.
    pub(crate) leasable: Option<Box<Slice>>,
    /// The item must fail instead, because its calls keep outlasting the poll interval.
    pub(crate) has_overrun_too_often: bool,
}

pub(crate) struct PartitionQueue {
    pub(crate) name: TopicPartition,
    /// The seek epoch of the queued records.
    seek_epoch: u64,
    pub(super) lanes: Lanes,
    pub(crate) window: Window,
    /// The items that have failed their last attempt and wait for the earlier records, by offset. Each occupies its lane.
    exhausted: BTreeMap<u64, Item>,
    consecutive_failures: ConsecutiveFailures,
    pub(crate) history: FailureHistory,
    pub(crate) letters: LetterQueue,
    pub(crate) awaited: AwaitedCalls,
    /// `None` unless the run has `exactly_once`.
    pub(crate) held: Option<Box<HeldCalls>>,
    /// No call may start at this offset or a higher one, because the held calls have used up their memory.
    pub(crate) held_limit: Option<u64>,
    /// Records must finish in offset order, so none starts while a letter is being written.
    is_sequential: bool,
    full_since: Option<Instant>,
    /// The next record alone exceeds the window. It stays in the buffer, which bounds the memory of such records over
    /// all partitions, until a worker can start it.
    has_oversized: bool,
    is_throttled: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_suspended: bool,
    /// No handler call may start, because one from before the last seek or assignment is still running.
    pub(crate) is_blocked: bool,
    /// No handler call may start, because a dependency of the topic has asked for a delay. A drain may wait for its end.
    pub(crate) is_topic_on_hold: bool,
    /// The number of records or batches that workers have taken and not returned, or that wait for a worker to report them.
    running: usize,
    drain: Option<Drain>,
    /// An incomplete batch has been delivered before its time, because the window had reached this limit.
    pub(super) cut_by: Option<WindowLimit>,
    pub(crate) share: ShareKey,
    pub(crate) recent_calls: RecentCalls,
    pub(crate) call_log: CallLog,
    /// `None` unless the run watches its leases.
    pub(crate) pace: Option<Pace>,
    /// The earliest time for which the queue has set the scheduler's timer.
    pub(crate) due: Option<Instant>,
}

impl PartitionQueue {
    pub(crate) fn new(
        partition: &HeldPartition,
        policy: &Policy,
        history: FailureHistory,
        progress: &Progress,
        share: ShareKey,
    ) -> Self {
        let streak = history.streak.filter(|streak| streak.next_offset == progress.first_unfinished());
        Self {
            name: partition.name.clone(),
            seek_epoch: partition.seek_epoch,
            lanes: Lanes::new(policy),
            window: Window::new(policy.max_pending, policy.needed_records, Lanes::overhead(policy)),
            exhausted: BTreeMap::new(),
            consecutive_failures: ConsecutiveFailures::after(streak.map_or(0, |streak| streak.count)),
            history,
            letters: LetterQueue::default(),
            awaited: AwaitedCalls::default(),
            held: None,
            held_limit: None,
            is_sequential: policy.options.ordering == Ordering::Partition,
            full_since: None,
            has_oversized: false,
            is_throttled: false,
            is_paused: false,
            is_suspended: false,
            is_blocked: false,
            is_topic_on_hold: false,
            running: 0,
            drain: None,
            cut_by: None,
            share,
            recent_calls: RecentCalls::default(),
            call_log: CallLog::default(),
            pace: policy.watches_leases().then(Pace::default),
            due: None,
        }
    }

    pub(crate) fn configure(&mut self, partition: &HeldPartition) {
        self.is_suspended = partition.is_suspended;
        self.is_paused = partition.is_paused;
        self.is_throttled = partition.is_throttled;
    }

    /// Discards the queued records if the partition has been repositioned since they were fetched.
    pub(super) fn follow_seek(
        &mut self,
        epoch: AssignmentEpoch,
        seek_epoch: u64,
        view: &HandlerView<'_>,
        now: Instant,
    ) {
        if seek_epoch == self.seek_epoch {
            return;
        }
        if let Some(held) = &mut self.held {
            held.void_from(view.void_from(&self.name, epoch, self.seek_epoch));
        }
        self.seek_epoch = seek_epoch;

        self.lanes.discard_queued(|item| item.retain_valid(view));
        for (_, item) in self.exhausted.extract_if(.., |_, item| !item.retain_valid(view)) {
            self.lanes.complete(&item, now);
        }
        self.letters.retain_valid(view);

        self.history.forget_failures();
        self.window.release_below(u64::MAX);
        self.window.pass(u64::MAX);
    }

    /// Whether the item was fetched since the last seek.
    pub(super) fn is_source_of(&self, item: &Item) -> bool {
        item.seek_epoch() == self.seek_epoch
    }

    /// Begins to drain the queue, or shortens the time in which calls may start.
    pub(crate) fn drain(&mut self, partition: &HeldPartition, until: Instant, now: Instant) {
        self.letters.drain(until, now);
        self.awaited.drain(until, now);
        let drain = self.drain.get_or_insert_with(|| {
            // A program that is restarted more often than `max_wait` would otherwise never handle these batches. After a
            // revocation, the next owner continues to fill them.
            let filling_end = if partition.is_revoking { None } else { self.lanes.filling_end() };
            if filling_end.is_some() {
                self.lanes.merge_filling(now);
            }
            Drain { until, limit: u64::MAX, filling_end: filling_end.unwrap_or(0) }
        });
        drain.until = drain.until.min(until);
        for (due, item) in self.lanes.delayed_items() {
            if !drain.allows_retry(item, due) {
                drain.stop_at(item.offset());
            }
        }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_some()
    }

    fn limit(&self) -> u64 {
        self.drain.map_or(u64::MAX, |drain| drain.limit).min(self.held_limit.unwrap_or(u64::MAX))
    }

    /// The offset after the highest record that needs no further call.
    fn handled_end(&self, progress: &Progress) -> u64 {
        let held_end = self.held.as_ref().map_or(0, |held| held.end());
        progress.finished_end().max(self.awaited.end()).max(held_end)
    }

    #[inline]
    pub(super) fn is_drained(&self, view: &mut HandlerView<'_>) -> bool {
        if !self.is_draining() {
            return false;
        }
        let is_busy = self.running > 0 || self.is_blocked || self.is_writing();
        !is_busy && !self.has_ready() && !self.awaits_retry(view.progress(&self.name))
    }

    /// Whether records wait for their dead letters or their outputs to be acknowledged.
    #[inline]
    pub(super) fn is_writing(&self) -> bool {
        self.letters.is_writing() || !self.awaited.is_empty()
    }

    /// Leaves the records that wait for their outputs unfinished, if a drain has no more time for those. Returns true then.
    pub(super) fn abandon_late_outputs(&mut self, progress: &mut Progress, now: Instant) -> bool {
        if self.awaited.deadline().is_none_or(|deadline| now < deadline) {
            return false;
        }
        self.awaited.abandon();
        progress.leave(progress.first_unfinished(), "The output topic has not acknowledged their outputs in time");
        true
    }

    /// Whether a stop or revocation should wait for a retry, because later records have finished and cannot be
    /// committed without it.
    fn awaits_retry(&self, progress: &Progress) -> bool {
        if self.is_paused || self.is_suspended {
            return false;
        }
        let limit = self.limit().min(self.handled_end(progress));
        self.lanes.delayed_items().any(|(_, item)| item.offset() < limit)
    }

    #[inline]
    pub(super) fn has_ready(&self) -> bool {
        let has_record = if self.drain.is_some() || self.held_limit.is_some() {
            self.lanes.first_ready().is_some_and(|offset| offset < self.limit())
        } else {
            self.has_oversized || self.lanes.has_ready()
        };
        let awaits_letter = self.is_sequential && !self.letters.is_empty();
        let is_stopped = self.is_paused || self.is_suspended || self.is_blocked;
        has_record && !is_stopped && !awaits_letter
    }

    #[inline]
    pub(crate) fn health(&self, pacer: &Pacer) -> PartitionHealth {
        pacer.health(&self.recent_calls, self.history.waits.values().map(|wait| &**wait))
    }

    /// Whether the partition has started a call during the backoff, and is not known to be healthy or down yet.
    pub(super) fn is_on_trial(&self, pacer: &Pacer) -> bool {
        self.history.waits.is_empty() && self.health(pacer) == PartitionHealth::Troubled
    }

    #[inline]
    pub(crate) fn claim(&self, pacer: &Pacer) -> Claim {
        Claim {
            health: self.health(pacer),
            is_ready: self.has_ready() && !self.is_topic_on_hold,
            running: self.running,
        }
    }

    /// Why most of the queue's records have not started.
    pub(crate) fn obstacle(&self) -> QueueObstacle {
        if self.is_topic_on_hold {
            return QueueObstacle::Wait;
        }
        if self.has_ready() || self.lanes.is_leased() {
            return QueueObstacle::Ready;
        }
        let is_mostly_finished = self.window.is_full() && self.lanes.queued() < self.window.len() / 2;
        let awaits_letter = !self.letters.is_empty() && (self.is_sequential || is_mostly_finished);
        if self.is_blocked || self.lanes.is_holding_back() || awaits_letter {
            return QueueObstacle::Other;
        }

        let mut delayed = self.lanes.delayed_items().map(|(_, item)| item);
        let (blocker, otherwise) = if is_mostly_finished {
            (delayed.min_by_key(|item| item.offset()), QueueObstacle::Window)
        } else if let Some(lane) = self.lanes.longest_blocked() {
            // An exhausted item occupies its lane until the earlier records are finished.
            let is_exhausted = self.exhausted.values().any(|item| item.lane == lane);
            (delayed.find(|item| is_exhausted || item.lane == lane), QueueObstacle::Order)
        } else {
            (None, QueueObstacle::Empty)
        };
        match blocker {
            Some(item) if item.is_waiting() => QueueObstacle::Wait,
            Some(_) => QueueObstacle::RetryDelay,
            None if self.running == 0 && !self.awaited.is_empty() && otherwise != QueueObstacle::Empty => {
                QueueObstacle::Outputs
            }
            None => otherwise,
        }
    }

    pub(crate) fn frequent_key(&self) -> Option<FrequentKey> {
        self.lanes.frequent_key()
    }

    /// Takes the next record or batch for a worker if one is ready, and reports it as delivered. Also returns at most
    /// `max_lease` following records that the worker may take without locking: none after a failure, during a drain or
    /// beside a lost call.
    pub(super) fn take(
        &mut self,
        max_lease: usize,
        size_limit: &SizeLimit,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Option<Admitted> {
        if !self.has_ready() {
            return None;
        }
        let is_oversized = std::mem::take(&mut self.has_oversized);
        if is_oversized {
            self.dequeue(view, now);
            // The window is full now, so the background task must time its stall.
            view.mark_changed(&self.name);
        }
        self.lanes.expire(now);
        if is_oversized {
            self.lanes.flush();
        }

        let has_history = !self.history.is_empty();
        let max_lease = match &self.pace {
            _ if has_history || self.is_draining() || self.lanes.has_lost_offsets() => 0,
            Some(pace) => max_lease.min(pace.lease(now)),
            None => max_lease,
        };
        let (mut item, leasable) = self.lanes.take(self.limit(), size_limit, max_lease, now)?;
        if self.lanes.overlaps_lost_call(&item) {
            self.lanes.hold_back(item);
            return None;
        }
        let progress = view.progress(&self.name);
        for slice in item.slices.iter() {
            progress.deliver(slice.offsets(), now);
        }
        self.running += 1;

        // Records that failed under an earlier assignment keep the time of their retry.
        if has_history
            && item.is_first_call()
            && let Some(due) = self.history.restore(&mut item)
        {
            self.put_back(item, Some(due), progress);
            view.mark_changed(&self.name);
            return None;
        }
        self.recent_calls.on_start(now);
        let leasable = if self.is_source_of(&item) { leasable } else { None };
        let has_overrun_too_often = has_history && self.history.take_overrun_failure(&item);
        Some(Admitted { item, leasable: leasable.map(Box::new), has_overrun_too_often })
    }

    /// Adds a load without records, unless the queue has another item or is draining.
    #[cold]
    pub(crate) fn add_load(&mut self, epoch: AssignmentEpoch, progress: &Progress) -> bool {
        if !self.lanes.is_empty() || self.is_draining() {
            return false;
        }
        let offset = progress.first_unfinished();
        let load = Load { partition: self.name.clone(), epoch, seek_epoch: self.seek_epoch, offset };
        self.lanes.push_load(Item::load(load));
        true
    }

    /// Drops a load that has no records, or whose checkpoint has moved.
    pub(crate) fn finish_load(&mut self, item: &Item, now: Instant) {
        self.history.forget_failures();
        self.forget(item, now);
    }

    /// The wait of the first waiting item, unless the partition is paused.
    pub(super) fn first_wait(&self) -> Option<&Wait> {
        if self.is_paused {
            return None;
        }
        self.history.waits.values().next().map(|wait| &**wait)
    }

    /// The number of waiting items. Behind one that waits after its last attempt, no other failed item can be given up either.
    pub(super) fn count_waiting(&self) -> usize {
        match self.first_wait() {
            None => 0,
            Some(wait) if wait.reason.follows_last_attempt() => self.history.len().max(self.exhausted.len()),
            Some(_) => self.history.waits.len(),
        }
    }

    /// The priority of the first waiting item, unless the partition is paused.
    pub(super) fn next_retry(&self, pacer: &Pacer) -> Option<RetryPriority> {
        if self.is_paused {
            return None;
        }
        let due = self.lanes.next_waiting()?;
        let start = pacer.retry_start(self.health(pacer), due);
        Some(RetryPriority { start, rank: self.recent_calls.retry_rank(), due })
    }

    /// Gives the selected exhausted items from this offset on another call.
    pub(crate) fn retry_exhausted(&mut self, offset: u64, which: impl Fn(&Item) -> bool) {
        for (_, mut item) in self.exhausted.extract_if(offset.., |_, item| which(item)) {
            item.failures_mut().grant_extra_call();
            self.lanes.put_back(item, None);
        }
    }

    #[inline]
    pub(crate) fn has_failed_records(&self) -> bool {
        !self.exhausted.is_empty() || !self.letters.is_empty()
    }

    pub(super) fn add_exhausted(&mut self, item: Item) {
        self.running -= 1;
        self.exhausted.insert(item.offset(), item);
    }

    /// Takes the exhausted item at `next_to_give_up`, unless it may be too late to commit it.
    pub(crate) fn take_exhausted(&mut self, next_to_give_up: u64, now: Instant) -> Option<Item> {
        let can_commit = !self.is_suspended && self.drain.is_none_or(|drain| now < drain.until);
        let entry = self.exhausted.first_entry()?;
        if !can_commit || *entry.key() > next_to_give_up {
            return None;
        }
        self.running += 1;
        Some(entry.remove())
    }

    /// How many records or batches directly before this one were given up.
    pub(crate) fn failures_before(&self, item: &Item) -> u32 {
        let records = item.slices.first().and_then(|slice| self.window.sequence_of(slice));
        records.map_or(0, |records| self.consecutive_failures.before(records.start))
    }

    pub(crate) fn on_given_up(&mut self, item: &Item, ordering: Ordering) {
        self.window.pass(item.slices[0].next_offset());

        // The key's next record inherits the time waited. A handler that gives up after ten minutes would otherwise
        // wait ten minutes for each record of a key that is down.
        if let Some(wait) = item.last_wait()
            && wait.unavailable_calls > 0
            && ordering != Ordering::None
            && let Some(next) = self.lanes.peek(item, 1)
        {
            self.history.inherited.insert(next.first_offset(), wait.since);
        }

        // The run may have been wrong about such a record, so it says nothing about the handler.
        if item.failures().has_expired() {
            return;
        }
        let records: Vec<_> = item.slices.iter().filter_map(|slice| self.window.sequence_of(slice)).collect();
        let count = self.consecutive_failures.add(&records);
        self.history.streak = item.slices.last().map(|last| Streak { next_offset: last.next_offset(), count });
    }

    /// Notes the successful calls of a worker's burst. `records` is the size of the last.
    #[inline]
    pub(crate) fn on_success(&mut self, burst: Burst, records: usize, now: Instant) {
        self.call_log.on_success(burst, records, now);
        if let Some(pace) = &mut self.pace {
            pace.on_burst(burst);
        }
    }

    /// Finishes a record or batch.
    pub(crate) fn complete(&mut self, item: Item, view: &mut HandlerView<'_>, now: Instant) {
        for slice in item.slices.iter() {
            view.finish(slice);
        }
        self.continue_after(item, view, now);
    }

    /// Frees the lane of an item that needs no further call. The next part of a split batch takes its place.
    #[inline]
    pub(crate) fn continue_after(&mut self, mut item: Item, view: &mut HandlerView<'_>, now: Instant) {
        if item.failures().is_retry() {
            self.history.forget(&item);
        }
        if let Some(mut next) = item.next_part()
            && next.retain_valid(view)
        {
            return self.put_back(next, None, view.progress(&self.name));
        }
        self.forget(&item, now);
    }

    /// Leaves a record or batch of a draining queue to the partition's next owner. No later record starts, because it
    /// could not be committed.
    pub(crate) fn leave_unfinished(&mut self, item: Item) {
        self.running -= 1;
        if let Some(drain) = &mut self.drain {
            drain.stop_at(item.offset());
        }
        self.lanes.put_back(item, None);
    }

    /// Lets the records that are ordered after a worker's record or batch start.
    pub(super) fn forget(&mut self, item: &Item, now: Instant) {
        self.running -= 1;
        self.lanes.complete(item, now);
    }

    /// Requeues a record or batch whose handler was never called. Unless it is a retry, it no longer counts as delivered.
    pub(crate) fn put_back_unstarted(&mut self, item: Item, progress: &mut Progress) {
        self.recent_calls.on_not_started();
        if item.is_first_call() {
            for slice in item.slices.iter() {
                progress.put_back(slice.offsets());
            }
        }
        self.put_back(item, None, progress);
    }

    /// Requeues an unfinished record or batch, to be retried at `retry_at` if that is given. A stop or revocation in
    /// progress skips a retry that no later record depends on or that does not fit its time. It then starts no later
    /// records either, because they could not be committed.
    pub(crate) fn put_back(&mut self, item: Item, retry_at: Option<Instant>, progress: &Progress) {
        self.running -= 1;
        if let Some(due) = retry_at {
            self.history.add_retry(&item, item.failures().attempts().clone(), due);
        }
        if let Some(due) = retry_at
            && self.drain.is_some()
        {
            let is_last = self.running == 0 && self.handled_end(progress) <= item.offset();
            if let Some(drain) = &mut self.drain
                && (is_last || !drain.allows_retry(&item, due))
            {
                drain.stop_at(item.offset());
            }
        }
        self.lanes.put_back(item, retry_at);
    }

    /// Takes more records from the buffer, up to the pending limit, and applies expired timers. Returns the time at which
    /// the window stalls or the drain ends.
    pub(super) fn advance(
        &mut self,
        first_unfinished: u64,
        pool: &mut WindowPool,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Option<Instant> {
        self.has_oversized = false;
        if self.letters.deadline().is_some_and(|deadline| deadline <= now) {
            self.letters.abandon();
        }

        if let Some(drain) = &mut self.drain {
            let progress = view.progress(&self.name);
            let has_time = now < drain.until;
            let end = progress.delivered_end().max(drain.filling_end);
            drain.stop_at(if has_time { end } else { 0 });
            self.lanes.expire(now);
            self.lanes.flush();
            return if has_time {
                Some(drain.until)
            } else {
                earlier(self.letters.deadline(), self.awaited.deadline())
            };
        }

        self.window.release_below(first_unfinished);
        if !self.history.is_empty() {
            self.history.forget_below(first_unfinished);
        }
        self.refill(pool, view, now);
        let throttle_at = self.throttle_if_stalled(view, now);

        // Incomplete batches are delivered early if they cannot grow.
        let mut must_flush = false;
        if self.lanes.has_incomplete_batch() {
            let is_stuck = self.full_since.is_some() && self.is_idle();
            if is_stuck {
                self.cut_by = Some(self.window.reached_limit(pool));
            }
            must_flush = is_stuck || view.is_dequeued_to_end(&self.name);
        }
        self.lanes.expire(now);
        if must_flush {
            self.lanes.flush();
        }
        throttle_at
    }

    /// Whether no call is running or ready, and nothing is being written.
    fn is_idle(&self) -> bool {
        self.running == 0 && !self.is_writing() && !self.lanes.has_ready()
    }

    /// Whether further records would let no more calls start. A stuck key instead needs them to keep the others going.
    fn has_enough_work(&self) -> bool {
        let needed = self.window.needed_records();
        if self.is_sequential {
            return self.lanes.queued() >= needed;
        }
        (self.lanes.has_ready() || self.lanes.is_leased()) && self.window.len() >= needed
    }

    fn refill(&mut self, pool: &mut WindowPool, view: &mut HandlerView<'_>, now: Instant) {
        self.window.borrow(pool);
        if self.window.awaits_room() && !self.has_enough_work() {
            self.window.stop_awaiting_room();
        }
        while !self.window.is_full() {
            self.full_since = None;
            if self.is_throttled {
                self.is_throttled = false;
                view.set_throttled(&self.name, false);
            }
            let Some(next) = view.next_records(&self.name) else { return };
            if self.has_enough_work() && self.window.await_room_for(next) {
                return;
            }
            let size = next.frame.batch.encoded(next.records.start).len();
            if !self.window.fits(size) {
                self.has_oversized = self.window.is_empty() && self.running == 0;
                return;
            }
            self.dequeue(view, now);
            self.window.borrow(pool);
        }
    }

    fn dequeue(&mut self, view: &mut HandlerView<'_>, now: Instant) {
        let dequeued = view.dequeue(&self.name, self.window.step_records(), self.window.step_bytes());
        if let Some(slice) = dequeued {
            let slice = self.window.add(slice);
            self.lanes.push(slice, now);
        }
    }

    /// Stops prefetching once the window has been full for `STALL`. Returns that time if it is still to come.
    fn throttle_if_stalled(&mut self, view: &mut HandlerView<'_>, now: Instant) -> Option<Instant> {
        if !self.window.is_full() {
            return None;
        }
        let throttle_at = *self.full_since.get_or_insert(now) + STALL;
        if now >= throttle_at && !self.is_throttled {
            self.is_throttled = true;
            view.set_throttled(&self.name, true);
        }
        (!self.is_throttled).then_some(throttle_at)
    }
}
