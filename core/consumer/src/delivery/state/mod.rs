//! The delivery state, which one lock protects: the record buffer, progress, topics and pending events. This file has
//! the lock, and the rules that involve several of those parts.

mod activity;
mod batch_history;
mod batch_timer;
mod budget;
pub(super) mod buffer;
mod commits;
mod events;
mod finish_rule;
mod leases;
mod log_end;
mod loops;
mod partition;
mod poll_state;
mod progress;
pub(super) mod round_robin;
mod topics;
pub(super) mod wakers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_wire::Topic;
use tokio::{sync::Notify, time::Instant};

pub(crate) use activity::Activity;
pub(super) use batch_history::Span;
pub(crate) use buffer::{Counts, Stale};
pub(super) use finish_rule::FinishRule;
pub use leases::Lease;
pub(super) use leases::{Grant, Holder};
pub use loops::IteratorState;
pub(crate) use partition::{PartitionSnapshot, PartitionState, Start};
pub(super) use poll_state::concurrent_use;
pub(crate) use progress::Progress;
pub use wakers::Changed;

use crate::batch::Slice;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{CommitMode, Spelling};
use crate::types::{Rebalance, State, TopicPartition};

pub(super) struct Config {
    pub(super) consumer_id: u64,
    pub(super) max_buffered: u64,
    pub(super) max_poll_bytes: usize,
    pub(super) commit_mode: CommitMode,
    pub(super) spelling: Spelling,
}

/// The lock around the delivery state, and the notifiers that wake the tasks waiting for that state to change.
pub(super) struct Monitor {
    inner: Mutex<Inner>,
    changed: Arc<Notify>,
    /// The number of `WakeUp` callbacks waiting to be called. It is usually 0, and then [`notify`](Self::notify) skips
    /// the lock.
    pub(super) armed: AtomicUsize,
    /// Wakes the fetchers of paused partitions.
    pub(super) resumed: Notify,
    pub(super) config: Config,
}

impl Monitor {
    pub(super) fn new(config: Config, topic: Option<Topic>) -> Self {
        let inner = Mutex::new(Inner {
            state: State::New,
            fatal: None,
            stop_deadline: None,
            leases: Vec::new(),
            ack_lease: None,
            topics: topics::Topics::new(topic),
            buffer: buffer::Buffer::new(config.max_buffered),
            polls: poll_state::PollState::new(),
            mode_rule: FinishRule::of(config.commit_mode),
            run: None,
            batches: Default::default(),
            loops: Default::default(),
            events: Default::default(),
            wakers: Default::default(),
            activity: Activity::default(),
        });
        Self { inner, changed: Arc::default(), armed: AtomicUsize::new(0), resumed: Notify::new(), config }
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.lock_keeping_leases();
        if !inner.leases.is_empty() {
            inner.revoke_leases(|_| true);
        }
        // This comes second, because the acknowledged records may have been taken through a lease.
        if let Some(acknowledged) = inner.ack_lease.take().and_then(leases::AckLease::revoke) {
            inner.finish(&acknowledged);
        }
        inner
    }

    /// Locks without revoking the leases, so the partitions' progress may not include the records taken or
    /// acknowledged through a lease.
    pub(super) fn lock_keeping_leases(&self) -> MutexGuard<'_, Inner> {
        // Nothing should panic under this lock. If it does, continuing is better than a panic in every later poll.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, then wakes every poll and fetcher that it may have unblocked.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock();
        let result = change(&mut inner);
        inner.buffer.grant();
        self.notify_if(true, inner);
        self.resumed.notify_waiters();
        result
    }

    /// Returns a future for the next change of the state. Create it before checking the state, so that no change is
    /// missed.
    pub(super) fn changed(&self) -> Changed {
        Changed::new(&self.changed)
    }

    /// Waits until a condition on the state holds.
    pub(super) async fn until(&self, condition: impl Fn(&Inner) -> bool) {
        loop {
            let changed = self.changed();
            if condition(&self.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Releases the lock, and wakes waiting polls if the condition holds.
    #[inline]
    pub(super) fn notify_if(&self, condition: bool, inner: MutexGuard<'_, Inner>) {
        drop(inner);
        if condition {
            self.notify();
        }
    }

    /// Wakes waiting polls. The lock must not be held.
    pub(super) fn notify(&self) {
        self.changed.notify_waiters();
        // `WakeUp::arm` checks readiness under the lock, so it has either seen this change or already incremented
        // `armed`.
        if self.armed.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut inner = self.lock();
        let (state, is_ready) = (inner.state, inner.is_ready());
        let callbacks = inner.wakers.fire(state, is_ready);
        callbacks.iter().for_each(|_| inner.polls.end_wait());
        self.armed.fetch_sub(callbacks.len(), Ordering::Release);
        // Release the lock first, because a wake-up callback may call into the consumer.
        drop(inner);
        callbacks.iter().for_each(wakers::run);
    }
}

/// The order in which the handlers of a run finish a partition's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunOrder {
    ByOffset,
    Any,
}

pub(super) struct Inner {
    pub(super) state: State,
    pub(super) fatal: Option<Error>,
    /// The deadline of the graceful stop, if one has begun. No records are delivered once it is set.
    pub(super) stop_deadline: Option<Instant>,
    /// The active leases: records that one iterator, or the handlers, may take without this lock.
    pub(super) leases: Vec<Grant>,
    ack_lease: Option<leases::AckLease>,
    pub(super) topics: topics::Topics,
    pub(super) buffer: buffer::Buffer,
    pub(super) polls: poll_state::PollState,
    /// The commit mode's rule, which applies outside a run.
    pub(super) mode_rule: FinishRule,
    /// Set while handlers consume the records.
    pub(super) run: Option<RunOrder>,
    pub(super) batches: batch_history::BatchHistory,
    pub(super) loops: loops::Loops,
    pub(super) events: events::PendingEvents,
    pub(super) wakers: wakers::Wakers,
    pub(super) activity: Activity,
}

impl Inner {
    pub(super) fn rule(&self) -> FinishRule {
        if self.run.is_some() { FinishRule::Handler } else { self.mode_rule }
    }

    /// Marks the records of a slice as finished, except for copies that a seek or `nack` has voided.
    pub(super) fn finish(&mut self, slice: &Slice) {
        if let Some(state) = self.buffer.current(&slice.partition, slice.epoch) {
            let end = slice.next_offset().min(state.progress.void_from(slice.seek_epoch));
            state.progress.finish(slice.first_offset()..end);
        }
    }

    /// With auto-commit, finishes the records of the last poll.
    pub(super) fn finish_polled(&mut self) {
        for partition in self.polls.take_polled() {
            if let Some(state) = self.buffer.get_mut(&partition) {
                state.progress.finish_open();
            }
        }
    }

    /// Ends a loop's current step, which with auto-commit finishes its records. Returns false if the loop is not running.
    pub(super) fn end_step(&mut self, id: u64) -> bool {
        let Some(current) = self.loops.current(id) else { return false };
        for slice in current.drain(..) {
            if self.mode_rule == FinishRule::NextPoll
                && let Some(state) = self.buffer.get_mut(&slice.partition)
            {
                state.progress.finish_open();
            }
        }
        true
    }

    /// Puts the unfinished records that ended loops last returned back into the buffer.
    pub(super) fn requeue_ended_loops(&mut self) {
        for slice in self.loops.take_ended().iter().rev() {
            self.buffer.requeue(slice);
        }
    }

    /// Ends the selected leases, and reports the records that were taken through them without the lock.
    pub(super) fn revoke_leases(&mut self, which: impl Fn(&Slice) -> bool) {
        while let Some(index) = self.leases.iter().rposition(|grant| which(&grant.slice)) {
            let grant = self.leases.swap_remove(index);
            let holder = grant.holder;
            if let Some(claimed) = grant.revoke() {
                self.on_claimed(holder, &claimed);
            }
        }
    }

    /// Reports the records claimed from a lease as if each had been taken under the lock.
    fn on_claimed(&mut self, holder: Holder, claimed: &Slice) {
        let (rule, now) = (self.rule(), self.polls.restart_timer());
        let last = claimed.with_records(claimed.records.end - 1..claimed.records.end);
        if let Holder::Loop(id) = holder {
            self.end_step(id);
            self.buffer.pop(claimed.records.len(), rule, now);
            self.loops.set_current(id, std::slice::from_ref(&last));
            self.polls.on_records();
            self.buffer.grant();
        }
        // Under these rules, claiming a record reports that the previous one is finished.
        if matches!(rule, FinishRule::NextPoll | FinishRule::Handler)
            && let Some(state) = self.buffer.get_mut(&claimed.partition)
        {
            state.progress.deliver(last.offsets(), now);
            state.progress.finish(0..last.first_offset());
        }
    }

    /// Lets the application acknowledge the records of a delivered slice's frame without the lock, in order from
    /// `index` on. Does nothing if an acknowledgement could fail, or must wake a stop or revocation.
    pub(super) fn lease_acks(&mut self, slice: &Slice, index: usize) {
        let is_usable = |state: &PartitionState| {
            state.is_source_of(slice) && !state.progress.has_overflowed() && !self.is_draining(state)
        };
        if matches!(self.rule(), FinishRule::Ack | FinishRule::CommitOrAck)
            && self.buffer.get(&slice.partition).is_some_and(is_usable)
        {
            self.ack_lease = Some(leases::AckLease::open(slice, index));
        }
    }

    /// Whether a stop or revocation may be waiting for this partition's progress.
    pub(super) fn is_draining(&self, state: &PartitionState) -> bool {
        state.revoking || self.stop_deadline.is_some()
    }

    /// Whether handlers, or the body of a poll loop or iterator, may still be working on this partition's records.
    pub(super) fn is_busy(&self, partition: &TopicPartition, state: &PartitionState) -> bool {
        state.is_held || self.polls.is_awaited_for(partition) && state.progress.first_open().is_some()
    }

    /// Whether the application still has to acknowledge records of this partition.
    pub(super) fn awaits_acks(&self, state: &PartitionState) -> bool {
        self.run.is_none() && self.mode_rule.reports_each_record() && state.progress.first_open().is_some()
    }

    /// Describes the work on a partition that its next owner will repeat, if there is any.
    pub(super) fn describe_repeats(&self, partition: &TopicPartition, state: &PartitionState) -> Option<String> {
        let progress = &state.progress;
        let (open, finished) = (progress.open_count(), progress.uncommittable_count());
        (self.rule().reports_each_record() && open + finished > 0).then(|| {
            let first = progress.first_unfinished();
            format!(
                "{partition} will be redelivered from offset {first}, including {open} records in progress and up to \
                 {finished} finished ones"
            )
        })
    }

    /// Whether the next rebalance callback may start. A revocation callback waits until the handlers have finished with
    /// its partitions. An assignment callback waits until a poll has returned the rebalancing error, because the
    /// application's cleanup after that error would otherwise discard the state of the new assignment.
    pub(super) fn has_runnable_callback(&self) -> bool {
        let is_draining = |name| self.buffer.get(name).is_some_and(|state| state.revoking && state.is_held);
        self.events.peek().filter(|_| !self.events.is_in_callback()).is_some_and(|event| match event {
            Rebalance::Revoked(partitions) => !partitions.iter().any(is_draining),
            Rebalance::Assigned(_) => !self.has_poll_error() && self.check_open().is_ok(),
        })
    }

    pub(super) fn is_closing(&self) -> bool {
        matches!(self.state, State::Closing | State::Closed)
    }

    /// Fails with the fatal error, or because the consumer is closing.
    pub(super) fn check_open(&self) -> Result<()> {
        match &self.fatal {
            Some(fatal) => Err(fatal.clone()),
            None if self.is_closing() => Err(Error::closed()),
            None => Ok(()),
        }
    }

    /// Like `check_open`, but also fails while handlers consume the records.
    pub(super) fn check_pollable(&self) -> Result<()> {
        self.check_open()?;
        if self.run.is_some() {
            let message = "handlers are consuming this consumer's records: wait for run to return before you poll, iterate, nack or run again. To retry a record, let its handler fail";
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        Ok(())
    }

    pub(super) fn set_state(&mut self, state: State) {
        self.state = state;
        self.activity.on_state(state);
    }

    /// Switches between `Running` and `Rebalancing` according to the topics' assignments.
    pub(super) fn update_state(&mut self) {
        if matches!(self.state, State::Running | State::Rebalancing) {
            self.set_state(if self.topics.is_stable() { State::Running } else { State::Rebalancing });
        }
    }

    /// Sets a partition's position. Records from `offset` on no longer count as finished.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(PartitionState { progress, .. }) = self.buffer.get_mut(partition) else { return };
        let is_forward = progress.is_forward(offset);
        progress.forget_skipped(offset..u64::MAX);
        // In a run, earlier records may still be queued or, out of order, running. Only a forward seek skips them.
        let offset = match self.run {
            Some(RunOrder::ByOffset) if !is_forward => offset.min(progress.position()),
            Some(RunOrder::Any) if !is_forward => {
                progress.keep_reached();
                offset.min(progress.first_unfinished())
            }
            _ => offset,
        };
        let rule = self.rule();
        let Some(PartitionState { progress, .. }) = self.buffer.seek(partition, offset) else { return };
        match rule {
            FinishRule::NextPoll | FinishRule::Commit => progress.write_off(offset),
            FinishRule::Handler if is_forward => {
                progress.write_off(offset);
                progress.void(0);
            }
            FinishRule::Handler => progress.void(offset),
            FinishRule::CommitUntilAck | FinishRule::CommitOrAck | FinishRule::Ack => {}
        }
    }

    /// Stops delivery and queues the revocation callback. Returns the partitions that were not being revoked yet.
    pub(super) fn begin_revocation(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<TopicPartition> {
        let revoked = self.buffer.stop(which);
        if self.run.is_none() {
            let in_progress = revoked.iter().filter(|partition| self.buffer[partition].progress.first_open().is_some());
            in_progress.for_each(|partition| self.polls.await_next_poll(partition));
        }
        let mut unreported = revoked.clone();
        unreported.retain(|partition| self.buffer.get_mut(partition).is_some_and(PartitionState::report));
        if !unreported.is_empty() {
            self.events.push(Rebalance::Revoked(unreported));
        }
        revoked
    }

    /// Removes and returns the partitions that `which` selects. Queues the revocation callback for those that have not
    /// had one.
    pub(super) fn remove(
        &mut self,
        which: impl Fn(&TopicPartition, &PartitionState) -> bool,
    ) -> BTreeMap<TopicPartition, PartitionState> {
        let removed = self.buffer.remove(which);
        self.polls.forget(|partition| removed.contains_key(partition));
        let lost: Vec<_> =
            removed.iter().filter(|(_, state)| !state.is_reported).map(|(name, _)| name.clone()).collect();
        if !lost.is_empty() {
            self.events.push(Rebalance::Revoked(lost));
        }
        removed
    }

    /// Whether the next poll returns a rebalancing or poll-timeout error. A rebalancing error is delayed while other
    /// partitions are still being revoked, so that one error names them all. It is not delayed if a removed partition
    /// has been assigned again, or if a failed call has told the application to poll.
    pub(super) fn has_poll_error(&self) -> bool {
        let stale = self.events.stale();
        if self.events.has_timeout() || stale.is_empty() {
            return self.events.has_timeout();
        }
        let is_reassigned = |partition| self.buffer.get(partition).is_some_and(|state| !state.revoking);
        self.events.is_urgent()
            || stale.iter().any(is_reassigned)
            || !self.buffer.iter().any(|(name, state)| state.revoking && self.topics.is_active(&name.topic))
    }

    /// Whether a poll would return records or an error, or a rebalance event is queued. It is false during a rebalance
    /// callback. It is also false during a close without a fatal error, so that the application is not woken again
    /// until the lifecycle state changes.
    pub(super) fn is_ready(&self) -> bool {
        if self.state == State::Closing && self.fatal.is_none() || self.events.is_in_callback() {
            return false;
        }
        self.check_open().is_err()
            || self.events.peek().is_some()
            || self.has_poll_error()
            || self.buffer.has_records() && self.stop_deadline.is_none()
    }
}
