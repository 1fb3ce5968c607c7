//! The memory budget: enforces `max_buffered_bytes`, and queues the fetchers that wait for memory.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::{Notify, futures::OwnedNotified, oneshot};

use super::partition::PartitionState;
use crate::types::TopicPartition;

#[derive(Default)]
pub(crate) struct Budget {
    limit: u64,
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
}

struct Waiter {
    partition: TopicPartition,
    estimate: u64,
    sequence: u64,
    granted: oneshot::Sender<()>,
}

impl Budget {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(crate) fn buffered(&self) -> u64 {
        self.buffered
    }

    #[cfg(test)]
    pub(crate) fn reserved_and_arriving(&self) -> (u64, u64) {
        (self.reserved, self.arriving)
    }

    pub(super) fn has_parked(&self) -> bool {
        self.parked > 0
    }

    pub(super) fn add(&mut self, partition: &mut PartitionState, bytes: u64) {
        partition.buffered += bytes;
        self.buffered += bytes;
        self.parked += if partition.is_parked() { bytes } else { 0 };
    }

    pub(super) fn subtract(&mut self, partition: &mut PartitionState, bytes: u64) {
        partition.buffered -= bytes;
        self.buffered -= bytes;
        self.parked -= if partition.is_parked() { bytes } else { 0 };
    }

    /// Whether `estimate` more bytes fit. An empty buffer accepts any size, so that a record above the limit is still
    /// delivered.
    pub(crate) fn fits(&self, estimate: u64) -> bool {
        let used = self.buffered + self.reserved;
        used == 0 || used.saturating_add(estimate) <= self.limit
    }

    /// Whether a partition that already has buffered records may fetch more. Such fetches fill at most three quarters
    /// of the buffer, which leaves memory for new records of other partitions.
    fn may_prefetch(&self, estimate: u64) -> bool {
        let backlog = self.buffered - self.parked;
        backlog == 0 || backlog.saturating_add(estimate) <= self.limit - self.limit / 4
    }

    /// Reserves memory now and returns `None`, or returns a channel that fires once the memory has been reserved.
    pub(crate) fn reserve(
        &mut self,
        partition: &TopicPartition,
        estimate: u64,
        is_starved: bool,
    ) -> Option<oneshot::Receiver<()>> {
        let is_first = self.starved.is_empty() && self.prefetching.is_empty();
        if is_first && self.fits(estimate) && (is_starved || self.may_prefetch(estimate)) {
            self.reserved += estimate;
            return None;
        }
        let (granted, receiver) = oneshot::channel();
        self.last_sequence += 1;
        let queue = if is_starved { &mut self.starved } else { &mut self.prefetching };
        queue.push_back(Waiter { partition: partition.clone(), estimate, sequence: self.last_sequence, granted });
        Some(receiver)
    }

    /// Enlarges a reservation, even beyond the limit.
    pub(crate) fn grow(&mut self, bytes: u64) {
        self.reserved += bytes;
    }

    pub(crate) fn release(&mut self, reserved: u64, arriving: u64) {
        self.reserved -= reserved;
        self.arriving -= arriving;
    }

    /// Returns whether a response of `length` bytes may be read now, and if so counts it in `arriving`. The `hedged`
    /// bytes, which belong to a duplicate of the same fetch, are ignored because that response may never finish. Other
    /// reservations are ignored too, because their responses may be queued after this one on the same connection.
    pub(crate) fn admit(&mut self, length: u64, hedged: u64) -> bool {
        let used = self.buffered + self.arriving - hedged;
        let fits = used == 0 || used + length <= self.limit;
        self.arriving += if fits { length } else { 0 };
        fits
    }

    /// Completes when memory may have been freed.
    pub(crate) fn freed(&mut self) -> OwnedNotified {
        self.has_blocked_response = true;
        Arc::clone(&self.freed).notified_owned()
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.starved.iter().chain(&self.prefetching).any(|waiter| !waiter.granted.is_closed())
    }

    /// Reserves memory for the waiting fetchers, oldest first. Returns false if the next one's estimate does not fit.
    pub(super) fn grant(&mut self) -> bool {
        if std::mem::take(&mut self.has_blocked_response) {
            self.freed.notify_waiters();
        }
        while let Some(estimate) = self.next_queue().front().map(|waiter| waiter.estimate) {
            if !self.fits(estimate) {
                return false;
            }
            let Some(waiter) = self.next_queue().pop_front() else { break };
            self.reserved += waiter.granted.send(()).map_or(0, |()| waiter.estimate);
        }
        true
    }

    /// Returns the queue, `starved` or `prefetching`, whose first fetcher has waited longest. Returns `starved` if
    /// `may_prefetch` rejects the first fetcher in `prefetching`.
    fn next_queue(&mut self) -> &mut VecDeque<Waiter> {
        for queue in [&mut self.starved, &mut self.prefetching] {
            while queue.front().is_some_and(|waiter| waiter.granted.is_closed()) {
                queue.pop_front();
            }
        }
        let oldest = |queue: &VecDeque<Waiter>| queue.front().map_or(u64::MAX, |waiter| waiter.sequence);
        let is_full = self.prefetching.front().is_some_and(|waiter| !self.may_prefetch(waiter.estimate));
        let is_older = oldest(&self.starved) < oldest(&self.prefetching);
        if is_full || is_older { &mut self.starved } else { &mut self.prefetching }
    }

    /// Moves a partition's waiting fetcher to `starved`, because the partition has no buffered records left. The
    /// fetcher may then use the whole buffer, not only the share that `may_prefetch` allows.
    pub(super) fn mark_starved(&mut self, partition: &TopicPartition) {
        while let Some(index) = self.prefetching.iter().position(|waiter| waiter.partition == *partition) {
            let Some(waiter) = self.prefetching.remove(index) else { break };
            self.starved.insert(self.starved.partition_point(|other| other.sequence < waiter.sequence), waiter);
        }
    }

    pub(super) fn reject_waiters(&mut self) {
        self.starved.clear();
        self.prefetching.clear();
    }
}
