//! The memory budget: enforces `max_buffered_bytes`, and queues the fetchers that wait for memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::{Notify, futures::OwnedNotified, oneshot};

use super::read_ahead::{ReadAhead, three_quarters};
use crate::delivery::state::partition::{Demand, PartitionState, Size, Waiter};
use crate::types::TopicPartition;

type Partitions = BTreeMap<TopicPartition, PartitionState>;

#[derive(Default)]
pub(crate) struct Budget {
    limit: u64,
    pub(crate) read_ahead: ReadAhead,
    /// Bytes that were fetched but not delivered.
    buffered: u64,
    /// The part of `buffered` that belongs to paused partitions and can be evicted.
    parked: u64,
    /// Bytes reserved for fetches in flight.
    reserved: u64,
    /// Bytes of the responses that are being read.
    arriving: u64,
    /// The fetchers that wait for memory and whose partition has no buffered records.
    starved: VecDeque<Waiter>,
    /// The fetchers that wait for memory although their partition still has buffered records.
    prefetching: VecDeque<Waiter>,
    last_sequence: u64,
    /// A fetch response does not fit into the buffer, and its reader waits for `freed` to be notified.
    has_blocked_response: bool,
    freed: Arc<Notify>,
    /// A waiting fetcher may fit now, because memory was freed or a partition's records or position have changed.
    pub(in crate::delivery::state) needs_distribution: bool,
}

/// Names one of the budget's two queues of fetchers.
#[derive(Clone, Copy)]
enum Queue {
    Starved,
    Prefetching,
}

/// The first fetcher of a queue.
#[derive(Clone, Copy)]
struct Candidate {
    queue: Queue,
    sequence: u64,
    size: Size,
}

impl Budget {
    pub(super) fn new(limit: u64, turn: usize) -> Self {
        Self { limit, read_ahead: ReadAhead::new(limit, turn), ..Self::default() }
    }

    pub(crate) fn buffered(&self) -> u64 {
        self.buffered
    }

    #[cfg(test)]
    pub(crate) fn reserved_and_arriving(&self) -> (u64, u64) {
        (self.reserved, self.arriving)
    }

    /// The memory that parked partitions leave to the others.
    pub(crate) fn unparked_limit(&self) -> u64 {
        self.limit.saturating_sub(self.parked)
    }

    /// Whether parked records must make way for `bytes` that have to wait. Otherwise the application frees that memory
    /// by reading the other partitions, which have at least a quarter of the buffer.
    pub(super) fn must_evict_for(&self, bytes: u64) -> bool {
        self.parked > three_quarters(self.limit).min(self.limit.saturating_sub(bytes))
    }

    /// Whether a stream's frame would take a partition beyond its read-ahead.
    pub(crate) fn is_too_far_ahead(&self, state: &PartitionState, bytes: u64) -> bool {
        let is_needed = state.buffered == 0 || self.read_ahead.is_batch_filling;
        !is_needed && state.buffered + bytes > self.read_ahead.allowance(state, self.buffered)
    }

    pub(super) fn add(&mut self, partition: &mut PartitionState, bytes: u64) {
        partition.buffered += bytes;
        self.buffered += bytes;
        if partition.is_parked() {
            self.parked += bytes;
        }
    }

    pub(super) fn subtract(&mut self, partition: &mut PartitionState, bytes: u64) {
        partition.buffered -= bytes;
        self.buffered -= bytes;
        if partition.is_parked() {
            self.parked -= bytes;
        }
    }

    /// Whether `estimate` more bytes fit. An empty buffer accepts any size, so that a record above the limit is still
    /// delivered.
    pub(crate) fn fits(&self, estimate: u64) -> bool {
        let used = self.buffered + self.reserved;
        used == 0 || used.saturating_add(estimate) <= self.limit
    }

    /// Whether a partition that already has buffered records may fetch more. Such fetches fill at most three quarters
    /// of what parked partitions leave, which keeps memory for new records of other partitions.
    fn may_prefetch(&self, estimate: u64) -> bool {
        let backlog = self.buffered - self.parked;
        backlog == 0 || backlog.saturating_add(estimate) <= three_quarters(self.unparked_limit())
    }

    /// Adds a waiting fetcher. Returns a channel that fires once [`distribute_memory`](Self::distribute_memory) has reserved its memory.
    pub(super) fn request(
        &mut self,
        partition: &TopicPartition,
        state: &mut PartitionState,
        demand: Demand,
    ) -> oneshot::Receiver<Size> {
        let (allocation, receiver) = oneshot::channel();
        self.last_sequence += 1;
        state.deferred.push(Waiter {
            partition: partition.clone(),
            epoch: state.epoch,
            fetch_epoch: state.fetch_epoch,
            demand,
            sequence: self.last_sequence,
            allocation,
        });
        self.review_deferred(state);
        receiver
    }

    /// Queues a partition's deferred fetcher if it may now read ahead, or stops it if it is stale.
    pub(super) fn review_deferred(&mut self, state: &mut PartitionState) {
        self.needs_distribution = true;
        for index in (0..state.deferred.len()).rev() {
            let waiter = &state.deferred[index];
            if !is_current(waiter, state) {
                state.deferred.remove(index);
            } else if self.read_ahead.size(waiter.demand, state, self.buffered).is_some() {
                let queue = if state.buffered == 0 { Queue::Starved } else { Queue::Prefetching };
                self.enqueue(state.deferred.remove(index), queue);
            }
        }
    }

    fn waiters(&mut self, queue: Queue) -> &mut VecDeque<Waiter> {
        match queue {
            Queue::Starved => &mut self.starved,
            Queue::Prefetching => &mut self.prefetching,
        }
    }

    /// A fetcher keeps its place in the order, so that pauses cannot starve it.
    fn enqueue(&mut self, waiter: Waiter, queue: Queue) {
        let waiters = self.waiters(queue);
        let at = waiters.partition_point(|other| other.sequence < waiter.sequence);
        waiters.insert(at, waiter);
    }

    /// Enlarges a reservation, even beyond the limit.
    pub(crate) fn grow(&mut self, bytes: u64) {
        self.reserved += bytes;
    }

    pub(crate) fn release(&mut self, reserved: u64, arriving: u64) {
        self.reserved -= reserved;
        self.arriving -= arriving;
        self.needs_distribution = true;
    }

    /// Returns whether a response of `length` bytes may be read now, and if so counts it in `arriving`. The `hedged`
    /// bytes, which belong to a duplicate of the same fetch, are ignored because that response may never finish. Other
    /// reservations are ignored too, because their responses may be queued after this one on the same connection.
    pub(crate) fn admit(&mut self, length: u64, hedged: u64) -> bool {
        let used = self.buffered + self.arriving - hedged;
        let fits = used == 0 || used + length <= self.limit;
        if fits {
            self.arriving += length;
        }
        fits
    }

    /// Completes when memory may have been freed.
    pub(crate) fn freed(&mut self) -> OwnedNotified {
        self.has_blocked_response = true;
        Arc::clone(&self.freed).notified_owned()
    }

    /// Whether a fetcher waits for memory, or may have to once the application has read its partition's records.
    pub(crate) fn is_contended(&self) -> bool {
        let is_tight = self.buffered > self.parked && self.buffered + self.reserved > three_quarters(self.limit);
        let mut waiters = self.starved.iter().chain(&self.prefetching);
        is_tight || waiters.any(|waiter| !waiter.allocation.is_closed())
    }

    /// Reserves memory for the queued fetchers, oldest first. Returns the bytes that the next one has to wait for.
    pub(super) fn distribute_memory(&mut self, partitions: &mut Partitions) -> Option<u64> {
        if std::mem::take(&mut self.has_blocked_response) {
            self.freed.notify_waiters();
        }
        loop {
            let starved = self.first(Queue::Starved, partitions);
            let prefetching = self.first(Queue::Prefetching, partitions);
            let allowed = prefetching.filter(|next| self.may_prefetch(next.size.bytes));
            let oldest = [starved, allowed].into_iter().flatten().min_by_key(|next| next.sequence);
            let Some(next) = oldest else {
                return prefetching.map(|next| next.size.bytes);
            };
            if !self.fits(next.size.bytes) {
                return Some(next.size.bytes);
            }

            let waiter = self.waiters(next.queue).pop_front()?;
            if waiter.allocation.send(next.size).is_ok() {
                self.reserved += next.size.bytes;
            }
        }
    }

    /// Sizes the fetch of a queue's first fetcher, after removing those that are stale or may no longer read ahead.
    fn first(&mut self, queue: Queue, partitions: &mut Partitions) -> Option<Candidate> {
        loop {
            let waiter = self.waiters(queue).pop_front()?;
            let Some(state) = partitions.get_mut(&waiter.partition) else { continue };
            if !is_current(&waiter, state) {
                continue;
            }
            let Some(mut size) = self.read_ahead.size(waiter.demand, state, self.buffered) else {
                state.deferred.push(waiter);
                continue;
            };

            if self.read_ahead.is_batch_filling {
                // A batch waits for half of the unparked memory, so `may_prefetch` must allow fetches until then.
                size = size.at_most(self.unparked_limit().max(self.limit / 4) / 4);
            }
            let sequence = waiter.sequence;
            self.waiters(queue).push_front(waiter);
            return Some(Candidate { queue, sequence, size });
        }
    }

    /// Moves a partition's waiting fetcher to `starved`, because the partition has no buffered records left. The
    /// fetcher may then use the whole buffer, not only the share that `may_prefetch` allows.
    pub(super) fn mark_starved(&mut self, partition: &TopicPartition) {
        while let Some(index) = self.prefetching.iter().position(|waiter| waiter.partition == *partition) {
            let Some(waiter) = self.prefetching.remove(index) else { break };
            self.enqueue(waiter, Queue::Starved);
        }
    }

    pub(super) fn reject_waiters(&mut self) {
        self.starved.clear();
        self.prefetching.clear();
    }
}

fn is_current(waiter: &Waiter, state: &PartitionState) -> bool {
    waiter.epoch == state.epoch && waiter.fetch_epoch == state.fetch_epoch && !waiter.allocation.is_closed()
}
