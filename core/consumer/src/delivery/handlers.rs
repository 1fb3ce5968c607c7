//! The interface through which the handler scheduler takes records from the buffer. Polls fail while handlers are
//! attached.

use std::sync::Arc;

use tokio::time::Instant;

use super::flow::Refetch;
use super::state::{Acks, Activity, Config, Grant, Inner, Lease, Monitor, PartitionSnapshot};
use crate::batch::{AssignmentEpoch, MemberInfo, Slice};
use crate::error::Result;
use crate::settings::CommitMode;
use crate::types::{State, TopicPartition};

pub(crate) struct Handlers(pub(super) Arc<Monitor>);

impl Handlers {
    /// Switches delivery from polls to handlers, so that an offset is stored only when its handler completes. With
    /// `is_unordered`, records of a partition complete out of order, so even an explicit commit stops at the first
    /// unfinished one.
    pub(crate) fn attach(&self, is_unordered: bool) -> Result<Refetch> {
        self.0.update(|inner| {
            if inner.stop_deadline.is_none() || inner.polls.has_handlers() {
                inner.check_pollable()?;
            }
            inner.polls.check_not_polling(self.0.config.spelling)?;
            inner.offsets.requeue_item(&mut inner.buffer);
            inner.polls.set_handlers(true);
            for (_, state) in inner.buffer.iter_mut(None) {
                // In `ack` mode the handlers start at the first unacknowledged record. Otherwise, committing the later
                // records that they handle would commit that record too, unprocessed.
                let unacknowledged = state.acks.oldest().filter(|_| self.0.config.commit_mode == CommitMode::Ack);
                state.acks = Acks::at(unacknowledged.map_or(state.position, |(offset, _)| offset.min(state.position)));
            }
            inner.offsets.forget(|_| true);
            inner.offsets.is_auto = false;
            inner.offsets.is_unordered = is_unordered;
            Ok(rewind(inner))
        })
    }

    pub(crate) fn are_attached(&self) -> bool {
        self.0.lock().polls.has_handlers()
    }

    /// Runs `action` for the scheduler under the delivery lock. Unlike most uses of that lock, this does not revoke
    /// leases (records that handlers take without locking).
    pub(crate) fn access<T>(&self, action: impl FnOnce(&mut HandlerView<'_>) -> T) -> (T, EngineRequests) {
        let mut inner = self.0.lock_keeping_leases();
        let mut view =
            HandlerView { inner: &mut inner, config: &self.0.config, notifies: false, requests: Default::default() };
        let result = action(&mut view);
        let HandlerView { notifies, requests, .. } = view;
        self.0.notify_if(notifies, inner);
        if notifies {
            self.0.resumed.notify_waiters();
        }
        (result, requests)
    }
}

/// Messages to send to the engine after the lock is released.
#[derive(Default)]
pub(crate) struct EngineRequests {
    pub(crate) refetch: Refetch,
    pub(crate) rejoin: bool,
}

/// The locked delivery state, as the scheduler sees it.
pub(crate) struct HandlerView<'a> {
    inner: &'a mut Inner,
    config: &'a Config,
    notifies: bool,
    requests: EngineRequests,
}

impl HandlerView<'_> {
    /// Wakes all waiters once the lock is released.
    pub(crate) fn notify(&mut self) {
        self.notifies = true;
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        self.inner.check_open()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.state == State::Closed
    }

    pub(crate) fn stop_deadline(&self) -> Option<Instant> {
        self.inner.stop_deadline
    }

    /// A value that changes whenever a stop begins or is shortened, or the result of
    /// [`hold_partitions`](Self::hold_partitions) may differ.
    pub(crate) fn version(&self) -> (u64, bool, Option<Instant>) {
        (self.inner.buffer.version(), self.inner.events.has_callback(), self.inner.stop_deadline)
    }

    pub(crate) fn has_runnable_callback(&self) -> bool {
        self.inner.has_runnable_callback()
    }

    /// Discards the rebalancing and poll-timeout errors, because no poll runs to return them while handlers consume.
    /// After a poll timeout, it also asks the engine to rejoin the group.
    pub(crate) fn skip_poll_errors(&mut self) {
        if self.inner.events.take_timeout().is_some() {
            self.requests.rejoin = true;
            // Restart the poll-interval timer, or a handler that ignores its cancellation would exceed the interval
            // again right after the rejoin.
            self.inner.polls.restart_timer();
            self.inner.activity.have_handlers_stalled = true;
            let setting = self.config.spelling.spell("max_poll_interval_ms");
            tracing::warn!(
                target: "cursus_consumer::stalled",
                "no handler returned within {setting}, so the running handlers were cancelled and the consumer \
                 rejoins its group: set a handler timeout, or raise that setting"
            );
        }
        self.notifies |= !self.inner.events.take_stale().is_empty() || self.requests.rejoin;
    }

    /// Gives newly assigned partitions to the handlers once the assignment callback has returned. Returns all
    /// partitions that the handlers hold.
    pub(crate) fn hold_partitions(&mut self) -> Vec<(TopicPartition, PartitionSnapshot)> {
        let may_take = !self.inner.events.has_callback() && self.inner.stop_deadline.is_none();
        let held = self.inner.buffer.iter_mut(None).filter_map(|(partition, state)| {
            state.is_held |= may_take && !state.revoking;
            state.is_held.then(|| (partition.clone(), state.snapshot))
        });
        held.collect()
    }

    /// Records that the handlers have finished with a partition, so that its revocation or a stop can proceed.
    pub(crate) fn release(&mut self, partition: &TopicPartition) {
        self.inner.buffer.get_mut(partition).into_iter().for_each(|state| state.is_held = false);
        self.notify();
    }

    pub(crate) fn is_subscribed(&self, partition: &TopicPartition) -> bool {
        self.inner.topics.is_active(&partition.topic)
    }

    pub(crate) fn member(&mut self, partition: &TopicPartition) -> Option<Arc<MemberInfo>> {
        self.inner.topics.member_of(&partition.topic).cloned()
    }

    /// The assignment and seek epochs of the partitions that have records to deliver.
    pub(crate) fn deliverable(&self) -> Vec<(AssignmentEpoch, u64)> {
        self.inner.buffer.deliverable().map(|state| (state.epoch, state.seek_epoch)).collect()
    }

    /// Dequeues a partition's next records from one fetch response: at most `records` of them, and at most `bytes` in
    /// total. The first record is returned whatever its size.
    pub(crate) fn dequeue(&mut self, partition: &TopicPartition, records: usize, bytes: usize) -> Option<Slice> {
        let buffer = &mut self.inner.buffer;
        let count = buffer.select(partition).then(|| buffer.count_within(bytes))??.clamp(1, records);
        let slice = buffer.pop(count, true, Instant::now())?;
        buffer.grant();
        slice.frame.mark_delivered();
        Some(slice)
    }

    /// Marks records as processed, and returns the partition's first unfinished offset. Returns `None` if a seek or
    /// rebalance has happened since they were fetched.
    pub(crate) fn complete(&mut self, slice: &Slice) -> Option<u64> {
        let state = self.inner.buffer.get_mut(&slice.partition).filter(|state| state.is_source_of(slice))?;
        state.complete(slice.first_offset()..slice.next_offset());
        Some(state.acks.first_open())
    }

    /// Lets a handler take these dequeued records one by one without locking. Taking one marks all earlier records of
    /// the partition as processed.
    pub(crate) fn lease(&mut self, slice: Slice) -> Lease {
        let (grant, lease) = Grant::new(self.config.consumer_id, slice);
        self.inner.leases.push(grant);
        lease
    }

    /// Ends lock-free access to the records of the partition with this assignment epoch, or of all partitions if it is
    /// `None`.
    pub(crate) fn revoke_leases(&mut self, epoch: Option<AssignmentEpoch>) {
        self.inner.revoke_leases(|slice| epoch.is_none_or(|epoch| slice.epoch == epoch));
    }

    /// Updates the `max_poll_interval_ms` timer with the number of busy handlers, and whether a handler call has just
    /// returned.
    pub(crate) fn set_running(&mut self, count: usize, has_returned: bool, now: Instant) {
        self.inner.polls.set_running(count, has_returned, now);
    }

    pub(crate) fn activity(&mut self) -> &mut Activity {
        &mut self.inner.activity
    }

    /// Stops or resumes fetching a partition, independently of `pause`. While it is stopped, its buffered records may
    /// be evicted to free memory for other partitions.
    pub(crate) fn set_throttled(&mut self, partition: &TopicPartition, throttled: bool) {
        let evicted = self.inner.buffer.set_flag(partition, |state| state.throttled = throttled);
        self.requests.refetch.extend(evicted.map(|epoch| (partition.clone(), epoch)));
        self.inner.buffer.grant();
        self.notify();
    }

    /// Switches delivery from handlers back to polls, which resume at the first unfinished record of each partition.
    pub(crate) fn detach(&mut self) {
        self.revoke_leases(None);
        self.requests.refetch.extend(rewind(self.inner));
        self.inner.buffer.release_from_handlers();
        self.inner.buffer.grant();
        self.inner.polls.set_handlers(false);
        self.inner.activity.have_handlers_stalled = false;
        self.inner.offsets.is_auto = self.config.commit_mode == CommitMode::Auto;
        self.inner.offsets.is_unordered = false;
        self.notify();
    }
}

/// Resumes the partitions that were throttled for slow handlers, and moves every partition back to its first unfinished
/// record. Returns the partitions whose fetchers must restart.
fn rewind(inner: &mut Inner) -> Refetch {
    let mut moved: Refetch = inner.buffer.iter().map(|(name, state)| (name.clone(), state.epoch)).collect();
    moved.retain(|(name, _)| {
        let was_evicted = inner.buffer.set_flag(name, |state| state.throttled = false).is_some();
        let (first, position) = (inner.buffer[name].acks.first_open(), inner.buffer[name].position);
        first < position && inner.buffer.reposition(name, first, true).is_some() || was_evicted
    });
    moved
}
