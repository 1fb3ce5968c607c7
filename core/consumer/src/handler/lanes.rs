//! Sorts the dequeued records of one partition into lanes: queues, by key or for the whole partition, that are handled
//! in order. Unless ordering is off, a lane has at most one item (record or batch) running or waiting for a retry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use tokio::time::{Duration, Instant};

use super::item::Item;
use super::{Ordering, Policy};
use crate::batch::{Batching, Slice};

/// The memory that a record needs in a lane of its own or while it waits for a retry, rounded up.
const BYTES_PER_RECORD: usize = 400;

#[derive(Default)]
struct Lane {
    /// Records and the time at which they were dequeued.
    queue: VecDeque<(Slice, Instant)>,
    len: usize,
    /// The lane is listed in `Lanes::ready`, or a record or batch taken from it has not completed.
    is_scheduled: bool,
}

impl Lane {
    /// Removes up to `max` records of one frame, all below `limit`.
    fn pop(&mut self, max: usize, limit: u64) -> Option<Slice> {
        let (front, _) = self.queue.front_mut().filter(|(front, _)| max > 0 && front.first_offset() < limit)?;
        let end = if front.next_offset() <= limit { front.records.end } else { front.frame.batch.position_of(limit) };
        let records = front.records.start..end.min(front.records.start.saturating_add(max));
        self.len -= records.len();
        if records == front.records {
            return self.queue.pop_front().map(|(slice, _)| slice);
        }
        front.records.start = records.end;
        Some(Slice { records, ..front.clone() })
    }

    /// Like `pop`, for any number of frames.
    fn pop_item(&mut self, max: usize, limit: u64) -> Option<Arc<[Slice]>> {
        let first = self.pop(max, limit)?;
        let mut left = max - first.records.len();
        if left == 0 {
            return Some(Arc::new([first]));
        }
        let others = std::iter::from_fn(|| self.pop(left, limit).inspect(|slice| left -= slice.records.len()));
        Some(std::iter::once(first).chain(others).collect())
    }
}

#[expect(clippy::disallowed_types, reason = "every call looks up a lane, and nothing depends on their order")]
type LanesById = std::collections::HashMap<u64, Lane>;

enum Ready {
    Lane(u64),
    Again(Box<Item>),
}

pub(super) struct Lanes {
    ordering: Ordering,
    batching: Batching,
    /// The number of lanes (ordered queues) that keys are hashed into. It is small with batching: a batch comes from
    /// one lane, and a lane with a single key would rarely fill one.
    lane_count: u64,
    lanes: LanesById,
    /// With key ordering, the records that are in no lane yet. Without batching they stay here while anything is ready,
    /// which has a lower offset. That keeps the maps about as small as the number of running calls.
    unsorted: VecDeque<Slice>,
    /// The lanes and retries that can start, by the offset of their first record. The lowest offset goes first, which
    /// lets the committed offset advance.
    ready: BTreeMap<u64, Ready>,
    /// The ids of the lanes whose batch is not full yet, ordered by the time at which it must be delivered anyway.
    filling: BTreeSet<(Instant, u64)>,
    /// The failed records or batches that wait for a retry, by retry time and offset.
    retries: BTreeMap<(Instant, u64), Item>,
}

impl Lanes {
    pub(super) fn new(policy: &Policy) -> Self {
        Self {
            ordering: policy.options.ordering,
            batching: policy.batching.unwrap_or(Batching { max_records: 1, max_wait: Duration::ZERO }),
            lane_count: policy.batching.map_or(u64::MAX, |_| policy.options.concurrency as u64),
            lanes: LanesById::new(),
            unsorted: VecDeque::new(),
            ready: BTreeMap::new(),
            filling: BTreeSet::new(),
            retries: BTreeMap::new(),
        }
    }

    /// The memory that the lanes may need for each record, besides the record itself.
    pub(super) fn overhead(policy: &Policy) -> usize {
        if policy.options.ordering == Ordering::Partition { 0 } else { BYTES_PER_RECORD }
    }

    pub(super) fn push(&mut self, slice: Slice, now: Instant) {
        if self.ordering != Ordering::Key {
            return self.push_to(0, slice, now);
        }
        self.unsorted.push_back(slice);
        self.sort(now);
    }

    fn sort(&mut self, now: Instant) {
        while (self.ready.is_empty() || self.batching.max_records > 1)
            && let Some(front) = self.unsorted.front_mut()
        {
            let index = front.records.start;
            let record = front.with_records(index..index + 1);
            front.records.start += 1;
            if front.records.is_empty() {
                self.unsorted.pop_front();
            }
            self.push_to(self.lane_of(&record), record, now);
        }
    }

    fn lane_of(&self, record: &Slice) -> u64 {
        // Use another hash than the producer's partitioner, which would send all keys of a partition to the same few
        // lanes.
        let mut hasher = DefaultHasher::new();
        hasher.write(record.frame.batch.marked_payload(record.records.start).payload.key);
        hasher.finish() % self.lane_count
    }

    fn push_to(&mut self, id: u64, slice: Slice, now: Instant) {
        // Most lanes of a topic with many keys never have a second record.
        let lane =
            self.lanes.entry(id).or_insert_with(|| Lane { queue: VecDeque::with_capacity(1), ..Lane::default() });
        lane.len += slice.records.len();
        lane.queue.push_back((slice, now));
        if !lane.is_scheduled {
            self.schedule(id, now);
        }
    }

    /// Adds a lane that has no call in progress to `ready`, or to `filling` if its batch is incomplete. Removes an
    /// empty lane.
    fn schedule(&mut self, id: u64, now: Instant) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let Some((front, since)) = lane.queue.front() else { return drop(self.lanes.remove(&id)) };
        let due = *since + self.batching.max_wait;
        lane.is_scheduled = lane.len >= self.batching.max_records || due <= now;
        if lane.is_scheduled {
            self.filling.remove(&(due, id));
            self.ready.insert(front.first_offset(), Ready::Lane(id));
        } else {
            self.filling.insert((due, id));
        }
    }

    pub(super) fn first_ready(&self) -> Option<u64> {
        self.ready.keys().next().copied()
    }

    pub(super) fn has_incomplete_batch(&self) -> bool {
        !self.filling.is_empty()
    }

    /// Takes the ready record or batch with the lowest offset, which the caller has checked to be below `limit`. A
    /// newly formed batch contains only offsets below `limit`.
    pub(super) fn take(&mut self, limit: u64, now: Instant) -> Option<Item> {
        let item = match self.ready.pop_first()?.1 {
            Ready::Lane(id) => {
                let slices = self.lanes.get_mut(&id)?.pop_item(self.batching.max_records, limit)?;
                if self.ordering == Ordering::None {
                    self.schedule(id, now);
                }
                Item::new(id, slices)
            }
            Ready::Again(item) => *item,
        };
        self.sort(now);
        Some(item)
    }

    /// Up to `max` of the records that follow `item`, the only one that is running, without removing them. Returns `None`
    /// if a record has been put back, because it may lie before them.
    pub(super) fn peek(&self, item: &Item, max: usize) -> Option<Slice> {
        if !self.retries.is_empty() || self.ready.values().any(|ready| matches!(ready, Ready::Again(_))) {
            return None;
        }
        let (next, start) = if self.ordering == Ordering::Key {
            // The first few are in lanes already, unless they have been handled.
            let (next, start) = (self.unsorted.front()?, item.slices[0].records.end);
            let sorted: usize = self.lanes.values().map(|lane| lane.len).sum();
            (next.shares_frame(&item.slices[0]) && start + sorted == next.records.start).then_some((next, start))?
        } else {
            let (next, _) = self.lanes.get(&item.lane)?.queue.front()?;
            (next, next.records.start)
        };
        Some(next.with_records(start..next.records.end.min(start + max)))
    }

    /// Removes the first `count` records, which a job has taken from the result of [`peek`](Self::peek). Its item, which
    /// now has the last of them, moves to that record's lane.
    pub(super) fn skip(&mut self, item: &mut Item, mut count: usize, now: Instant) {
        if self.ordering != Ordering::Key {
            self.lanes.get_mut(&item.lane).and_then(|lane| lane.pop(count, u64::MAX));
            self.ready.clear();
            if self.ordering == Ordering::None {
                self.schedule(item.lane, now);
            }
            return;
        }
        let mut sorted: Vec<_> = self.lanes.drain().flat_map(|(_, lane)| lane.queue).map(|(slice, _)| slice).collect();
        sorted.sort_by_key(Slice::first_offset);
        sorted.into_iter().rev().for_each(|slice| self.unsorted.push_front(slice));
        while count > 0
            && let Some(front) = self.unsorted.front_mut()
        {
            let skipped = count.min(front.records.len());
            front.records.start += skipped;
            count -= skipped;
            if front.records.is_empty() {
                self.unsorted.pop_front();
            }
        }
        item.lane = self.lane_of(&item.slices[0]);
        self.lanes.insert(item.lane, Lane { is_scheduled: true, ..Lane::default() });
        self.ready.clear();
        self.sort(now);
    }

    pub(super) fn complete(&mut self, item: &Item, now: Instant) {
        if self.ordering != Ordering::None {
            self.schedule(item.lane, now);
        }
    }

    /// Requeues a record or batch, to be taken again immediately or at the given time. Records ordered after it keep
    /// waiting.
    pub(super) fn put_back(&mut self, item: Item, at: Option<Instant>) {
        match at {
            Some(at) => drop(self.retries.insert((at, item.offset()), item)),
            None => drop(self.ready.insert(item.offset(), Ready::Again(Box::new(item)))),
        }
    }

    /// Discards all records that wait for their first call, and the requeued items that `keep` rejects. The lanes of
    /// running calls and kept items stay occupied.
    pub(super) fn discard_queued(&mut self, keep: impl Fn(&mut Item) -> bool) {
        self.unsorted.clear();
        let mut idle: Vec<_> = std::mem::take(&mut self.filling).into_iter().map(|(_, id)| id).collect();
        idle.extend(self.retries.extract_if(.., |_, item| !keep(item)).map(|(_, item)| item.lane));
        for (offset, mut ready) in std::mem::take(&mut self.ready) {
            match &mut ready {
                Ready::Lane(id) => idle.push(*id),
                Ready::Again(item) => match keep(item) {
                    true => drop(self.ready.insert(offset, ready)),
                    false => idle.push(item.lane),
                },
            }
        }
        for id in idle {
            self.lanes.remove(&id);
        }
        for lane in self.lanes.values_mut() {
            lane.queue.clear();
            lane.len = 0;
        }
    }

    /// The records and batches that wait for a retry, each with the time of that retry.
    pub(super) fn retries(&self) -> impl Iterator<Item = (Instant, &Item)> {
        self.retries.iter().map(|((due, _), item)| (*due, item))
    }

    /// Marks the retries whose backoff has ended, and the incomplete batches whose wait has ended, as ready to start.
    /// With `flushes`, all incomplete batches become ready.
    pub(super) fn expire(&mut self, now: Instant, flushes: bool) {
        while let Some(due) = self.retries.first_entry().filter(|retry| retry.key().0 <= now) {
            let item = due.remove();
            self.put_back(item, None);
        }
        while let Some(&(due, id)) = self.filling.first().filter(|(due, _)| flushes || *due <= now) {
            self.schedule(id, due);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.retries.keys().next().into_iter().chain(self.filling.first()).map(|(due, _)| *due).min()
    }
}
