//! The delivery state, which one lock protects: the record buffer, offsets, topics and pending events. This file has
//! the lock, and the rules that involve several of those parts.

mod ack_loops;
mod acks;
mod activity;
mod batch_history;
mod batch_timer;
mod budget;
pub(super) mod buffer;
mod delivery_times;
mod events;
mod leases;
mod log_end;
mod offset_store;
mod partition;
mod poll_state;
pub(super) mod round_robin;
mod topics;
pub(super) mod wakers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_wire::Topic;
use tokio::{sync::Notify, time::Instant};

pub(super) use acks::Acks;
pub(crate) use activity::Activity;
pub(super) use batch_history::Span;
pub(crate) use buffer::{Counts, Stale};
pub(super) use leases::Grant;
pub use leases::Lease;
pub use offset_store::IteratorState;
pub(crate) use partition::{PartitionSnapshot, PartitionState, Start};
pub(super) use poll_state::concurrent_use;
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
            topics: topics::Topics::new(topic),
            buffer: buffer::Buffer::new(config.max_buffered),
            polls: poll_state::PollState::new(),
            offsets: offset_store::OffsetStore::new(config.commit_mode),
            batches: Default::default(),
            ack_loops: Default::default(),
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
        inner
    }

    /// Locks without revoking the leases, so positions and stored offsets may not include the records taken through a
    /// lease.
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

pub(super) struct Inner {
    pub(super) state: State,
    pub(super) fatal: Option<Error>,
    /// The deadline of the graceful stop, if one has begun. No records are delivered once it is set.
    pub(super) stop_deadline: Option<Instant>,
    /// The active leases: records that one iterator, or the handlers, may take without this lock.
    pub(super) leases: Vec<Grant>,
    pub(super) topics: topics::Topics,
    pub(super) buffer: buffer::Buffer,
    pub(super) polls: poll_state::PollState,
    pub(super) offsets: offset_store::OffsetStore,
    pub(super) batches: batch_history::BatchHistory,
    pub(super) ack_loops: ack_loops::AckLoops,
    pub(super) events: events::PendingEvents,
    pub(super) wakers: wakers::Wakers,
    pub(super) activity: Activity,
}

impl Inner {
    /// Ends the selected leases, and accounts for the records that were taken through them without the lock. The last
    /// record taken from each lease does not count as processed yet.
    pub(super) fn revoke_leases(&mut self, which: impl Fn(&Slice) -> bool) {
        for claimed in self.leases.extract_if(.., |grant| which(&grant.slice)).filter_map(Grant::revoke) {
            let now = self.polls.restart_timer();
            if self.polls.has_handlers() {
                let state = self.buffer.get_mut(&claimed.partition);
                state.into_iter().for_each(|state| state.complete(0..claimed.next_offset() - 1));
            } else {
                self.buffer.pop(claimed.records.len(), !self.offsets.is_auto, now);
                self.offsets.on_claimed(claimed, &mut self.buffer);
                self.polls.on_records();
                self.buffer.grant();
            }
        }
    }

    /// Whether a revocation or a stop must wait for the application's work on this partition.
    pub(super) fn is_busy(&self, partition: &TopicPartition, state: &PartitionState) -> bool {
        state.is_held || self.polls.is_awaited_for(partition) && state.has_records_in_progress()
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
        if self.polls.has_handlers() {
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

    /// Returns a copy of a partition's offsets and flags. If an iterator has ended and left records unprocessed, the
    /// position in the copy is the offset of the first such record.
    pub(super) fn snapshot(&self, partition: &TopicPartition, state: &PartitionState) -> PartitionSnapshot {
        let position = self.offsets.first_abandoned(partition, state).unwrap_or(state.position);
        PartitionSnapshot { position, ..state.snapshot }
    }

    /// Sets a partition's position. Records from `offset` on no longer count as processed.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: u64) {
        self.offsets.forget(|other| other == partition);
        // Unordered handlers may have left records before `offset` unfinished. A seek backwards must not skip those, so
        // it goes back to the first of them.
        let state = self.buffer.get(partition).filter(|state| self.offsets.is_unordered && offset <= state.position);
        let offset = state.map_or(offset, |state| offset.min(state.acks.first_open()));
        if let Some(state) = self.buffer.reposition(partition, offset, self.polls.has_handlers()) {
            state.processed = state.processed.map(|processed| processed.min(offset));
            state.has_seeked = true;
        }
    }

    /// Stops delivery and queues the revocation callback. Returns the partitions that were not being revoked yet.
    pub(super) fn begin_revocation(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<TopicPartition> {
        let revoked = self.buffer.stop(which);
        for partition in revoked.iter().filter(|partition| self.buffer[partition].has_records_in_progress()) {
            self.polls.await_next_poll(partition);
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
        self.offsets.forget(|partition| removed.contains_key(partition));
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

    /// Puts the unacknowledged records that ended iterators last returned back into the buffer. Returns false, and
    /// drops them instead, if the consumer has failed, is closing or runs handlers.
    pub(super) fn requeue_ended_loops(&mut self) -> bool {
        let (ended, is_open) = (self.ack_loops.take_ended(), self.check_pollable().is_ok());
        ended.iter().rev().filter(|_| is_open).for_each(|slice| self.buffer.requeue_unacknowledged(slice));
        is_open
    }
}
