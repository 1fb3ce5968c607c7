//! Dequeues records for polls and iterators.

use std::sync::Arc;

use tokio::time::{Duration, Instant, sleep_until};

use super::redelivery::warn_of_repeats;
use super::state::{ActiveLease, FinishRule, Holder, Inner, IteratorState, Lease, Monitor, PartitionState, taken_over};
use super::{PollTimer, end_status::is_fetched_to_end};
use crate::batch::{Batch, Membership, Record, Slice};
use crate::error::{Error, ErrorKind, Result};
use crate::types::{Iteration, Rebalance, State, listed};

/// The most records in one lease (records that an iterator takes without locking). It is small because their buffer
/// memory is released only when the lease ends.
const MAX_LEASE: usize = 1_000;

pub(crate) struct Polls(pub(super) Arc<Monitor>);

impl Polls {
    /// Starts a poll. With auto-commit, this marks the records of the previous poll as processed.
    pub(crate) fn begin(&self) -> Result<PollGuard> {
        let inner = &mut *self.0.lock_settling_leases();
        if inner.awaits_last_commits() {
            inner.polls.begin_wait();
            return Ok(PollGuard { monitor: self.0.clone(), waiter: Waiter::Other });
        }
        inner.check_pollable()?;
        inner.polls.check_not_polling(self.0.config.spelling)?;

        inner.polls.is_exclusive = inner.rule().is_sequential();
        if inner.rule() == FinishRule::NextPoll {
            take_over(inner);
        }
        inner.polls.begin_responsive_wait();
        Ok(PollGuard { monitor: self.0.clone(), waiter: Waiter::Poll })
    }

    pub(crate) fn timer(&self) -> PollTimer {
        PollTimer(Arc::downgrade(&self.0))
    }

    /// Notes that a call of the application has failed, so that the next poll or loop step delivers its unfinished
    /// records again. Its own mistakes do not count, because it would repeat them with those records forever.
    pub(crate) fn on_error(&self, error: &Error) {
        if !matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::InvalidState) {
            self.on_interrupt();
        }
    }

    /// Like [`on_error`](Self::on_error), for a call that a signal or a cancellation has ended.
    pub(crate) fn on_interrupt(&self) {
        self.0.lock_settling_leases().polls.was_interrupted = true;
    }

    /// Suspends the poll-interval timer without starting a poll.
    pub(crate) fn begin_wait(&self) -> PollGuard {
        self.0.lock_settling_leases().polls.begin_wait();
        PollGuard { monitor: self.0.clone(), waiter: Waiter::Other }
    }

    /// Like [`begin_wait`](Self::begin_wait), for an iterator that takes a step after every change.
    pub(crate) fn begin_iterator_wait(&self) -> PollGuard {
        self.0.lock_settling_leases().polls.begin_responsive_wait();
        PollGuard { monitor: self.0.clone(), waiter: Waiter::Iterator }
    }

    /// Wakes the waiting polls and iterators, and runs the poll-interval timer until one responds. A stuck application may
    /// have left one waiting, behind a combinator that reads ahead or on a blocked event loop.
    pub(crate) fn check_waiters(&self) {
        let mut inner = self.0.lock_keeping_leases();
        inner.polls.expect_response();
        // The wait of a binding's iterator ends when it is woken, which starts the timer too.
        if inner.run.is_none() && inner.polls.is_waiting() {
            inner.request_wake_up();
        }
    }

    /// The time since the last poll. `None` while the application waits for records or has no assignment, and while a
    /// run is busy with nothing but a rebalance callback. Leaving the group would repeat a slow callback forever, so that
    /// only ends liveness.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        let inner = self.0.lock_settling_leases();
        if inner.polls.is_in_run_callback() && inner.activity.handlers_in_flight == 0 {
            return None;
        }
        let elapsed = inner.polls.elapsed()?;
        let must_poll = inner.check_open().is_ok() && inner.topics.has_assignment();
        must_poll.then_some(elapsed)
    }

    /// Removes and returns the error for an exceeded `max_poll_interval_ms`, which the next poll would otherwise
    /// return.
    pub(crate) fn take_timeout(&self) -> Option<Error> {
        self.0.lock_settling_leases().events.take_timeout()
    }

    /// Dequeues up to `max` records, if any are ready.
    pub(crate) fn try_next(&self, max: usize) -> Result<Option<Batch>> {
        let mut inner = self.0.lock_settling_leases();
        if inner.awaits_last_commits() {
            return Ok(None);
        }
        inner.polls.on_response();
        inner.batch_limit.on_poll();
        inner.check_open()?;

        let may_deliver = may_deliver(&mut inner)? && inner.stop_deadline.is_none();
        let batch = if may_deliver { self.dequeue(&mut inner, max) } else { None };
        if let Some(batch) = &batch
            && inner.rule().is_sequential()
        {
            inner.polls.set_polled(batch.slices());
        }
        inner.polls.found_nothing = batch.is_none();

        if max == 1
            && let Some([current]) = batch.as_ref().map(Batch::slices)
            && let Some(records) = leasable(&mut inner)
            && records.shares_frame(current)
        {
            inner.open_ack_cursor(current, current.records.start);
            inner.leases.push(ActiveLease::new(self.0.config.consumer_id, Holder::Polls, records).0);
        }
        Ok(batch)
    }

    /// Does a whole poll of one record, if the last such poll has left a lease that nothing has ended since.
    #[inline]
    pub(crate) fn try_next_leased(&self) -> Option<Batch> {
        let mut inner = self.0.lock_keeping_leases();
        if inner.polls.is_exclusive {
            return None;
        }
        let slice = inner.leases.first()?.claim_for_poll(inner.rule() == FinishRule::AckOrCommit)?;
        let member = inner.topics.member_of(&slice.partition.topic).cloned();
        Some(Batch::new(self.0.config.consumer_id, member, vec![slice]))
    }

    fn dequeue(&self, inner: &mut Inner, wanted: usize) -> Option<Batch> {
        let max = inner.batch_limit.apply(wanted);
        let mut slices: Vec<Slice> = Vec::new();
        let mut left = max;
        let mut bytes_left = self.0.config.max_poll_bytes;
        let now = Instant::now();
        while left > 0
            && let Some(fitting) = inner.buffer.count_within(bytes_left)
        {
            // The first record is returned whatever its size.
            let least = if slices.is_empty() { 1 } else { 0 };
            let count = left.min(fitting.max(least));
            let Some(slice) = inner.buffer.pop(count, inner.rule(), now) else { break };
            left -= slice.records.len();
            bytes_left = bytes_left.saturating_sub(slice.frame.batch.encoded_length(slice.records.clone()));
            slices.push(slice);
        }

        if slices.is_empty() {
            return None;
        }
        let membership = Membership::of_slices(&slices, |topic| inner.topics.member_of(topic).cloned());

        inner.polls.on_batch(max - left);
        inner.batch_limit.on_batch(max - left, wanted, now);
        inner.batches.record(&slices);
        warn_of_repeats(inner);
        Some(Batch::with_membership(self.0.config.consumer_id, membership, slices))
    }

    /// Puts back a batch that never reached the application. Records from before a seek or rebalance are dropped
    /// instead.
    pub(crate) fn requeue(&self, batch: &Batch) {
        if batch.consumer != self.0.config.consumer_id {
            return;
        }
        let mut inner = self.0.lock_settling_leases();
        for slice in batch.slices().iter().rev() {
            if inner.buffer.get(&slice.partition).is_some_and(|state| state.is_source_of(slice)) {
                inner.buffer.requeue(slice);
            }
        }
        inner.request_wake_up();
    }

    pub(crate) fn next_batch(&self, iterator: &IteratorState, max: usize) -> Result<Iteration<Batch>> {
        self.step(iterator, |inner, now| {
            let is_stopping = inner.stop_deadline.is_some();
            let was_filling = std::mem::take(&mut inner.polls.is_batch_filling);
            if is_stopping {
                if !was_filling {
                    return None;
                }
                // The stop waits for this step, even if the records are gone.
                inner.request_wake_up();
            }

            let mut max = max;
            if let Some(mut timer) = iterator.batch_timer() {
                max = timer.limits.max_records;
                inner.polls.batch_wait = timer.limits.max_wait;
                let slices = inner.buffer.deliverable().flat_map(|state| &state.queue);
                let available = slices.map(|slice| slice.records.len()).sum();
                let is_full = available >= inner.batch_limit.apply(max);
                let cannot_grow = is_full || is_stopping || self.is_batch_at_limit(inner);
                if !timer.is_due(available, cannot_grow, now) {
                    if available > 0 {
                        inner.polls.is_batch_filling = true;
                        inner.buffer.fill_batch();
                    }
                    return None;
                }
            }

            let batch = self.dequeue(inner, max)?;
            inner.loops.set_current(iterator.id(), batch.slices());
            if is_stopping {
                inner.delay_stop_until_next_poll();
            }
            Some(batch)
        })
    }

    /// Whether the buffered records already make the largest batch that waiting could produce.
    fn is_batch_at_limit(&self, inner: &Inner) -> bool {
        let bytes: u64 = inner.buffer.deliverable().map(|state| state.buffered).sum();
        // Treat a half-full buffer as full: prefetching may stop well below the limit, and then the batch could not grow.
        let limit = (inner.buffer.budget.unparked_limit() / 2).min(self.0.config.max_poll_bytes as u64);
        bytes >= limit || is_fetched_to_end(inner)
    }

    /// Returns a timer task for the caller to spawn, which wakes the iterator when its incomplete batch must be
    /// delivered. Returns `None` if no new timer is needed.
    pub(crate) fn batch_wake_up(&self, iterator: &IteratorState) -> Option<impl Future<Output = ()> + use<>> {
        let due = iterator.batch_timer()?.next_wake_up()?;
        let monitor = Arc::downgrade(&self.0);
        Some(async move {
            sleep_until(due).await;
            if let Some(monitor) = monitor.upgrade() {
                monitor.lock_keeping_leases().request_wake_up();
            }
        })
    }

    pub(crate) fn lease(&self, iterator: &IteratorState) -> Option<Lease> {
        let inner = &mut *self.0.lock_settling_leases();
        let has_ended = inner.rule() != FinishRule::Commit && inner.loops.current(iterator.id()).is_none();
        if has_ended {
            return None;
        }

        let records = leasable(inner)?;
        if let Some(step) = inner.loops.current(iterator.id())
            && let Some(current) = step.last().cloned()
        {
            inner.open_ack_cursor(&current, current.records.start);
        }
        let (active, lease) = ActiveLease::new(self.0.config.consumer_id, Holder::Loop(iterator.id()), records);
        inner.leases.push(active);
        Some(if inner.rule() == FinishRule::AckOrCommit { lease.awaiting_acks() } else { lease })
    }

    /// Dequeues exactly one record, so that the position never passes the records that the application has seen.
    pub(crate) fn next_record(&self, iterator: &IteratorState) -> Result<Iteration<Record>> {
        self.step(iterator, |inner, now| {
            if inner.stop_deadline.is_some() {
                return None;
            }
            let slice = inner.buffer.pop(1, inner.rule(), now)?;
            inner.polls.on_records();
            warn_of_repeats(inner);
            inner.loops.set_current(iterator.id(), std::slice::from_ref(&slice));
            Some(Record::first_of(self.0.config.consumer_id, slice))
        })
    }

    /// Ends an iterator. If its last record or batch was not processed, the next poll or iterator redelivers it.
    pub(crate) fn end_iteration(&self, iterator: &IteratorState) {
        let inner = &mut *self.0.lock_settling_leases();
        if iterator.batch_timer().is_some_and(|timer| timer.is_filling()) {
            inner.polls.is_batch_filling = false;
            inner.request_wake_up();
        }
        let Some(last) = inner.loops.end(iterator.id()) else { return };
        if inner.mode_rule == FinishRule::NextPoll {
            // Nothing can finish these records any more, except a commit that covers them.
            for slice in last {
                inner.buffer.undeliver(slice);
            }
        } else if inner.loops.is_any_waiting() && inner.check_pollable().is_ok() {
            // Without a waiting loop, the application can still acknowledge them before its next loop or poll.
            inner.requeue_ended_loops();
        }
        inner.request_wake_up();
    }

    /// With auto-commit, marks the record or batch that an iterator last returned as processed, without dequeuing
    /// another. Errors are ignored, because the iterator's next call returns them.
    pub(crate) fn advance(&self, iterator: &IteratorState) {
        let _ = self.try_advance(&mut self.0.lock_settling_leases(), iterator);
    }

    fn try_advance(&self, inner: &mut Inner, iterator: &IteratorState) -> Result<()> {
        inner.check_pollable()?;
        inner.polls.check_not_polling(self.0.config.spelling)?;
        if inner.rule() != FinishRule::NextPoll {
            return Ok(());
        }

        if iterator.id() == 0 {
            take_over(inner);
            inner.loops.begin(iterator);
        }
        let is_running = inner.end_step(iterator.id());
        if is_running { Ok(()) } else { Err(taken_over(self.0.config.spelling)) }
    }

    fn step<T>(
        &self,
        iterator: &IteratorState,
        dequeue: impl FnOnce(&mut Inner, Instant) -> Option<T>,
    ) -> Result<Iteration<T>> {
        let mut inner = self.0.lock_settling_leases();
        match self.try_advance(&mut inner, iterator) {
            Ok(()) => {}
            Err(error) if error.kind() != ErrorKind::Closed && !inner.awaits_last_commits() => return Err(error),
            // Do not end the application's loop before the final commit is done, because the program may exit right
            // after the loop.
            Err(_) => return Ok(if inner.state == State::Closed { Iteration::End } else { Iteration::Wait }),
        }

        let now = inner.polls.restart_timer();
        // Iterators discard the rebalancing error instead of returning it.
        inner.events.take_stale();
        let may_deliver = may_deliver(&mut inner)?;
        inner.polls.on_poll();
        inner.batch_limit.on_poll();

        let item = if may_deliver { dequeue(&mut inner, now) } else { None };
        inner.polls.found_nothing = item.is_none();
        Ok(item.map_or(Iteration::Wait, Iteration::Item))
    }
}

/// The next records of the buffer, unless something must happen before the application takes them.
fn leasable(inner: &mut Inner) -> Option<Slice> {
    let has_event = inner.events.has_callback() || inner.events.has_timeout() || !inner.events.stale().is_empty();
    let is_draining = inner.polls.is_awaited() || inner.stop_deadline.is_some();
    // In the modes that track loops, the records that an ended loop has left are delivered again under the lock.
    let has_leftovers = inner.rule() != FinishRule::Commit && inner.loops.has_leftovers();
    if has_event || is_draining || has_leftovers || inner.check_pollable().is_err() {
        return None;
    }

    let records = inner.buffer.peek(MAX_LEASE)?;
    // A program that commits each record would end each lease before it has used it.
    (!follows_commit(&inner.buffer[&records.partition], &records)).then_some(records)
}

/// Whether the application has committed exactly the records before the one that it has just received. `next` follows that
/// record in the buffer.
fn follows_commit(state: &PartitionState, next: &Slice) -> bool {
    let submitted = state.commits.submitted();
    submitted > state.progress.start() && next.first_offset().checked_sub(1) == Some(submitted)
}

/// With auto-commit, lets a new poll or loop replace the previous one. A poll's records are then finished, whereas those
/// of a loop's last step are delivered again, because the loop may have failed on them.
fn take_over(inner: &mut Inner) {
    inner.loops.end_all();
    inner.requeue_ended_loops();
    inner.loops.clear_leftovers();
    inner.finish_polled();
}

/// Whether the rebalances let records be delivered. After one, the application must see, in this order: the revocation
/// callback, the rebalancing error (returned as `Err` here), the assignment callback, and only then records.
fn may_deliver(inner: &mut Inner) -> Result<bool> {
    if inner.events.is_in_callback() || matches!(inner.events.peek(), Some(Rebalance::Revoked(_))) {
        return Ok(false);
    }
    inner.events.allow_repeat();
    if inner.has_poll_error() { Err(take_poll_error(inner)) } else { Ok(inner.events.peek().is_none()) }
}

#[cold]
fn take_poll_error(inner: &mut Inner) -> Error {
    if let Some(timeout) = inner.events.take_timeout() {
        return timeout;
    }

    let stale = inner.events.take_stale();
    let message = format!(
        "a rebalance ended the assignment of {}: records already polled from these partitions can no longer be committed. Poll to continue",
        listed(&stale)
    );
    // The error's list of partitions that are still assigned omits those that were revoked and assigned again, because
    // their earlier records cannot be committed.
    let owned = inner.buffer.keys().filter(|partition| !stale.contains(partition)).cloned().collect();
    Error::rebalancing(message, stale.into_iter().collect(), owned)
}

/// Suspends the `max_poll_interval_ms` timer until this guard is dropped.
pub(crate) struct PollGuard {
    monitor: Arc<Monitor>,
    waiter: Waiter,
}

enum Waiter {
    Poll,
    Iterator,
    /// It need not respond to [`Polls::check_waiters`].
    Other,
}

impl Drop for PollGuard {
    fn drop(&mut self) {
        // The poll may have left a lease for the next one.
        let polls = &mut self.monitor.lock_keeping_leases().polls;
        match self.waiter {
            Waiter::Poll => {
                polls.is_exclusive = false;
                polls.end_responsive_wait();
            }
            Waiter::Iterator => polls.end_responsive_wait(),
            Waiter::Other => polls.end_wait(),
        }
    }
}
