//! The queue itself: readers push to it, and slices are taken from it and put back.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cursus_wire::RecordBatch;
use tokio::time::Instant;

use super::partition::Kept;
use super::{Delivery, Inner, Proof, Room, Stale};
use crate::batch::{Fence, Frame, Slice};
use crate::types::{State, TopicPartition};

impl Delivery {
    /// Appends what a reader fetched. Records below the position are dropped, whoever sent them. Returns the next offset
    /// to fetch.
    pub(crate) fn push(
        &self,
        partition: &TopicPartition,
        fence: Fence,
        turn: u64,
        batch: RecordBatch,
        room: Room,
    ) -> Result<u64, Stale> {
        let mut inner = self.lock();
        // The reservation becomes the real size under the same lock.
        room.use_up(&mut inner.budget);
        let result = inner.push(partition, fence, turn, batch, &self.held);
        inner.grant_room(self.max_buffered);
        drop(inner);
        if matches!(result, Ok((_, true))) {
            self.announce();
        }
        result.map(|(next, _)| next)
    }
}

impl Inner {
    /// How many of the next slice's records fit into `bytes`.
    pub(super) fn count_within(&mut self, bytes: usize) -> Option<usize> {
        let front = self.partitions.get(self.serving.next()?.0)?.queue.front()?;
        Some(front.frame.batch.count_within(front.records.clone(), bytes))
    }

    /// The next records, at most `max`, all of one frame.
    pub(super) fn take_slice(&mut self, max: usize, now: Instant) -> Option<Slice> {
        let (partition, most) = self.serving.next()?;
        let owned = self.partitions.get_mut(partition)?;
        let front = owned.queue.front_mut()?;
        let count = front.records.len().min(max).min(most);
        if count == 0 {
            return None;
        }
        let mut slice = front.clone();
        slice.records.end = slice.records.start + count;
        front.records.start += count;
        if front.records.is_empty() {
            owned.queue.pop_front();
        }
        self.serving.gave(count, owned.queue.is_empty());
        let bytes = share(&slice);
        self.budget.take(owned, bytes);
        self.counts.records += count as u64;
        if owned.buffered == 0 {
            self.budget.starve(&slice.partition);
        }
        owned.position = slice.next_offset();
        owned.returned = Some(owned.position);
        if self.proofs.by == Proof::Words {
            let batch = &slice.frame.batch;
            let (first, last) = (batch.offset(slice.records.start), slice.next_offset() - 1);
            let whole = last - first + 1 == count as u64;
            let inside = if whole { 0..0 } else { slice.records.clone() };
            owned.acks.deliver(first, last, inside.map(|i| batch.offset(i)));
            owned.acks.stamp(first, now);
        }
        Some(slice)
    }

    /// The opposite, unless the slice isn't ours any more.
    pub(super) fn put_slice(&mut self, slice: &Slice) {
        let owned = self.partitions.get_mut(&slice.partition);
        let is_ours = |owned: &&mut Kept| (owned.fence, owned.placed) == (slice.fence, slice.placed);
        let Some(owned) = owned.filter(is_ours) else {
            return;
        };
        let (first, next) = (slice.first_offset(), slice.next_offset());
        // Others may have given back what lies before it, or this already.
        let at = owned.queue.partition_point(|other| other.next_offset() <= first);
        if owned.queue.get(at).is_some_and(|other| other.first_offset() < next) {
            return;
        }
        // Where another thread has taken what lies behind, the position falls all the same: nothing may be skipped.
        owned.owned.position = owned.owned.position.min(first);
        // Where nothing else was returned since it was moved, there is nothing to commit.
        owned.owned.returned = Some(owned.owned.position).filter(|position| *position > owned.begun);
        self.counts.records -= slice.records.len() as u64;
        if owned.revoking {
            // Whoever gets the partition next reads it.
            return;
        }
        owned.queue.insert(at, slice.clone());
        if !owned.is_held() {
            self.serving.put_first(&slice.partition);
        }
        self.budget.put(owned, share(slice));
    }

    fn push(
        &mut self,
        partition: &TopicPartition,
        fence: Fence,
        turn: u64,
        batch: RecordBatch,
        held: &Arc<AtomicU64>,
    ) -> Result<(u64, bool), Stale> {
        if matches!(self.state, State::Closing | State::Closed) {
            return Err(Stale);
        }
        let owned = self.partitions.get_mut(partition);
        let owned = owned.filter(|owned| (owned.fence, owned.turn) == (fence, turn)).ok_or(Stale)?;
        let first = batch.position_of(owned.fetched);
        let records = first..batch.len();
        self.counts.dropped += first as u64;
        if records.is_empty() {
            return Ok((owned.fetched, false));
        }
        let last = batch.offset(records.end - 1);
        self.counts.skipped += (last + 1 - owned.fetched) - records.len() as u64;
        owned.fetched = last + 1;
        let next = owned.fetched;
        let slice = Slice {
            partition: partition.clone(),
            fence,
            placed: owned.placed,
            frame: Arc::new(Frame::new(batch, Arc::clone(held))),
            records,
        };
        let bytes = share(&slice);
        self.budget.put(owned, bytes);
        let ready = !owned.is_held();
        if ready && owned.queue.is_empty() {
            self.serving.add(partition);
        }
        owned.queue.push_back(slice);
        Ok((next, ready))
    }
}

/// A slice's share of its frame's bytes. The shares of the slices that a frame is cut into add up to the frame.
pub(super) fn share(slice: &Slice) -> u64 {
    let (bytes, all) = (slice.frame.bytes(), slice.frame.batch.len() as u64);
    let behind = |index: usize| bytes * (all - index as u64) / all;
    behind(slice.records.start) - behind(slice.records.end)
}
