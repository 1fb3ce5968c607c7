//! Auto-commit bookkeeping: remembers the records that the application is processing, and marks them as processed when
//! it polls again or asks its iterator for more.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{batch_timer::BatchTimer, buffer::Buffer, partition::PartitionState};
use crate::batch::{AssignmentEpoch, Batching, FencedOffsets, Slice};
use crate::settings::CommitMode;
use crate::types::TopicPartition;

/// The identity of one iterator. With auto-commit, the record or batch that it last returned counts as processed only
/// when the same iterator is asked for the next one, because a loop that ended early may have failed on it.
#[derive(Debug, Default)]
pub struct IteratorState(AtomicU64, Option<Mutex<BatchTimer>>);

impl IteratorState {
    /// Creates the state of a batch iterator that waits for its batches to fill.
    pub fn batching(limits: Batching) -> Self {
        Self(AtomicU64::new(0), Some(Mutex::new(BatchTimer::new(limits))))
    }

    pub(crate) fn batch_timer(&self) -> Option<MutexGuard<'_, BatchTimer>> {
        self.1.as_ref().map(|timer| timer.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The iterator's id, or 0 if it has not been given one yet.
    pub(crate) fn id(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct OffsetStore {
    /// Each poll marks the previous poll's records as processed. True if auto-commit is on and no handlers run.
    pub(crate) is_auto: bool,
    /// The application acknowledges records, so only acknowledged ones count as processed.
    pub(crate) uses_acks: bool,
    /// True if handlers may complete the records of a partition out of order.
    pub(crate) is_unordered: bool,
    /// Per partition, the offset after the last record that the last poll returned.
    polled: FencedOffsets,
    /// The record or batch that an iterator last returned. It is redelivered if another iterator or a poll takes over.
    item: Vec<Slice>,
    /// The id of the active iterator, or 0.
    iterator: u64,
    last_iterator: u64,
}

impl OffsetStore {
    pub(super) fn new(mode: CommitMode) -> Self {
        let uses_acks = mode == CommitMode::Ack;
        Self { is_auto: mode == CommitMode::Auto, uses_acks, ..Self::default() }
    }

    /// Gives an iterator its id. Returns false if it already has one.
    pub(crate) fn register(&mut self, iterator: &IteratorState) -> bool {
        let is_new = iterator.id() == 0;
        if is_new {
            self.last_iterator += 1;
            iterator.0.store(self.last_iterator, Ordering::Relaxed);
        }
        is_new
    }

    pub(crate) fn on_polled(&mut self, slices: &[Slice]) {
        if self.is_auto {
            self.polled = Slice::fenced_offsets(slices);
        }
    }

    pub(crate) fn on_item(&mut self, slices: &[Slice]) {
        self.item.extend_from_slice(slices);
    }

    /// Whether this iterator may take records through a lease, without the delivery lock. That is so for the active
    /// iterator with auto-commit, and otherwise unless the application acknowledges records, because
    /// [`on_claimed`](Self::on_claimed) must be able to do all the bookkeeping afterwards.
    pub(crate) fn allows_lease(&self, iterator: &IteratorState) -> bool {
        if self.is_auto { self.iterator != 0 && self.iterator == iterator.id() } else { !self.uses_acks }
    }

    /// Accounts for records that an iterator took without the lock. With auto-commit, all but the last count as
    /// processed.
    pub(super) fn on_claimed(&mut self, mut claimed: Slice, buffer: &mut Buffer) {
        if self.is_auto {
            let last = Slice { records: claimed.records.end - 1..claimed.records.end, ..claimed.clone() };
            claimed.records.end -= 1;
            for slice in self.item.drain(..).chain([claimed]).filter(|slice| !slice.records.is_empty()) {
                store(buffer, &slice.partition, slice.epoch, slice.next_offset());
            }
            self.item.push(last);
        }
    }

    pub(crate) fn on_requeued(&mut self, slices: &[Slice]) {
        let requeued = Slice::fenced_offsets(slices);
        self.polled.retain(|partition, offset| requeued.get(partition) != Some(offset));
        self.item.retain(|item| !slices.iter().any(|slice| slice.is_same(item)));
    }

    /// Marks the records of the last poll as processed.
    pub(crate) fn store_polled(&mut self, buffer: &mut Buffer) {
        while let Some((partition, (epoch, offset))) = self.polled.pop_first() {
            store(buffer, &partition, epoch, offset);
        }
    }

    /// Marks the record or batch that this iterator last returned as processed. A new iterator replaces the active one,
    /// whose last record or batch is requeued. Returns false if this iterator has itself been replaced, or a poll has
    /// taken over.
    pub(crate) fn advance(&mut self, iterator: &IteratorState, buffer: &mut Buffer) -> bool {
        if self.register(iterator) {
            self.requeue_item(buffer);
            self.iterator = iterator.id();
        } else if iterator.id() != self.iterator {
            return false;
        }
        self.item.iter().for_each(|slice| store(buffer, &slice.partition, slice.epoch, slice.next_offset()));
        self.item.clear();
        self.store_polled(buffer);
        true
    }

    pub(crate) fn end_iteration(&mut self, iterator: &IteratorState) {
        if self.iterator == iterator.id() {
            self.iterator = 0;
        }
    }

    /// Deactivates the current iterator, and requeues the uncommitted part of the record or batch that it last
    /// returned.
    pub(crate) fn requeue_item(&mut self, buffer: &mut Buffer) {
        self.iterator = 0;
        for mut slice in self.item.drain(..).rev() {
            slice.records = buffer.get(&slice.partition).map_or(0..0, |state| state.unfinished(&slice));
            if !slice.records.is_empty() {
                buffer.requeue(&slice);
            }
        }
    }

    /// The first offset that an ended iterator left unprocessed in a partition.
    pub(crate) fn first_abandoned(&self, partition: &TopicPartition, state: &PartitionState) -> Option<u64> {
        let abandoned = self.item.iter().filter(|slice| self.iterator == 0 && slice.partition == *partition);
        abandoned.filter_map(|slice| state.unfinished(slice).next().map(|i| slice.frame.batch.offset(i))).min()
    }

    /// Limits the records that the next poll or iterator call marks as processed to those before `offset`.
    pub(crate) fn truncate(&mut self, partition: &TopicPartition, offset: u64, seek_epoch: u64) {
        if let Some((_, next)) = self.polled.get_mut(partition) {
            *next = offset.min(*next);
        }
        for slice in self.item.iter_mut().filter(|slice| slice.partition == *partition) {
            slice.records.end = slice.records.end.min(slice.frame.batch.position_of(offset));
            slice.seek_epoch = seek_epoch;
        }
        self.item.retain(|slice| !slice.records.is_empty());
    }

    /// Forgets the records that the application is processing in these partitions, so that they are not marked as
    /// processed.
    pub(crate) fn forget(&mut self, which: impl Fn(&TopicPartition) -> bool) {
        self.polled.retain(|partition, _| !which(partition));
        self.item.retain(|slice| !which(&slice.partition));
    }
}

fn store(buffer: &mut Buffer, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) {
    if let Some(state) = buffer.current(partition, epoch) {
        state.processed = state.processed.max(Some(offset));
    }
}
