//! Sorts the dequeued records of one partition into lanes: queues, by key or for the whole partition, that are handled
//! in order. Unless ordering is off, a lane has at most one item (record or batch) running or waiting for a retry.

use std::collections::{BTreeMap, BTreeSet, VecDeque, hash_map::Entry};
use std::hash::Hasher;
use std::ops::Range;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHasher};
use tokio::time::{Duration, Instant};

use super::obstacle::FrequentKey;
use crate::batch::{Batching, SizeLimit, Slice};
use crate::handler::Ordering;
use crate::handler::call::{Item, Policy};
use crate::handler::dispatch::earlier;

/// The memory that a record needs in a lane of its own or while it waits for a retry, rounded up.
const BYTES_PER_RECORD: usize = 400;

struct Queued {
    slice: Slice,
    /// When the records left the delivery buffer.
    since: Instant,
}

#[derive(Default)]
struct Lane {
    queue: VecDeque<Queued>,
    len: usize,
    /// The lane is listed in `Lanes::ready`, or a record or batch taken from it has not completed.
    is_scheduled: bool,
}

impl Lane {
    fn push(&mut self, slice: Slice, now: Instant) {
        self.len += slice.records.len();
        self.queue.push_back(Queued { slice, since: now });
    }

    fn front(&self) -> Option<&Slice> {
        self.queue.front().map(|queued| &queued.slice)
    }

    /// Removes up to `max` records of one frame, all below `limit`.
    fn pop(&mut self, max: usize, limit: u64) -> Option<Slice> {
        let front = &mut self.queue.front_mut()?.slice;
        if max == 0 || front.first_offset() >= limit {
            return None;
        }
        let end = if front.next_offset() <= limit { front.records.end } else { front.frame.batch.position_of(limit) };
        let records = front.records.start..end.min(front.records.start.saturating_add(max));

        self.len -= records.len();
        if records == front.records {
            return self.queue.pop_front().map(|queued| queued.slice);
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
        let mut slices = vec![first];
        while let Some(slice) = self.pop(left, limit) {
            left -= slice.records.len();
            slices.push(slice);
        }
        Some(slices.into())
    }
}

enum Ready {
    Lane(u64),
    Again(Box<Item>),
}

pub(super) struct Lanes {
    ordering: Ordering,
    batching: Batching,
    /// The number of lanes (ordered queues) that keys are hashed into. Only batching limits it: a batch comes from
    /// one lane, and a lane with a single key would rarely fill one.
    lane_count: Option<u64>,
    lanes: FxHashMap<u64, Lane>,
    /// The records that are in no lane yet. The first can start, because its key has no lane. Most records thus start from
    /// here, and a key has a lane only while it is busy. This is empty with partition ordering, and with batches, which
    /// form in lanes.
    unsorted: Lane,
    /// The id of the lane that the first record of `unsorted` will occupy.
    unsorted_lane: u64,
    /// A worker is taking records from the front of `unsorted` without the lock. Their keys have no lanes, so no later
    /// record may start or be sorted.
    is_leased: bool,
    /// The lanes and retries that can start, by the offset of their first record. The lowest offset goes first, which
    /// lets the committed offset advance.
    ready: BTreeMap<u64, Ready>,
    /// The ids of the lanes whose batch is not full yet, ordered by the time at which it must be delivered anyway.
    filling: BTreeSet<(Instant, u64)>,
    /// The failed records or batches that wait for a retry, by retry time and offset.
    retries: BTreeMap<(Instant, u64), Item>,
    /// Like `retries`, for the waiting items. The scheduler paces these over all partitions.
    waiting: BTreeMap<(Instant, u64), Item>,
    /// The ids of the lanes that calls from an earlier assignment of the partition occupy.
    lost: BTreeSet<u64>,
    /// Without ordering, the offsets of those calls instead.
    lost_offsets: Vec<Range<u64>>,
    /// The records or batches that wait for their first call, because they overlap `lost_offsets`.
    held_back: Vec<Item>,
}

impl Lanes {
    pub(super) fn new(policy: &Policy) -> Self {
        Self {
            ordering: policy.options.ordering,
            batching: policy.batching.unwrap_or(Batching { max_records: 1, max_wait: Duration::ZERO }),
            lane_count: policy.batching.map(|_| policy.options.concurrency as u64),
            lanes: FxHashMap::default(),
            unsorted: Lane::default(),
            unsorted_lane: 0,
            is_leased: false,
            ready: BTreeMap::new(),
            filling: BTreeSet::new(),
            retries: BTreeMap::new(),
            waiting: BTreeMap::new(),
            lost: BTreeSet::new(),
            lost_offsets: Vec::new(),
            held_back: Vec::new(),
        }
    }

    /// The memory that the lanes may need for each record, besides the record itself.
    pub(super) fn overhead(policy: &Policy) -> usize {
        if policy.options.ordering == Ordering::Partition { 0 } else { BYTES_PER_RECORD }
    }

    /// Occupies the lanes of the calls from an earlier assignment, and frees those whose call has returned. No lane can be
    /// added after the first [`push`](Self::push).
    pub(super) fn set_lost(&mut self, lost: BTreeSet<u64>, now: Instant) {
        let previous = std::mem::take(&mut self.lost);
        for id in lost.difference(&previous) {
            self.lanes.insert(*id, Lane { is_scheduled: true, ..Lane::default() });
        }
        for id in previous.difference(&lost) {
            self.schedule(*id, now);
        }
        self.lost = lost;
    }

    /// Like [`set_lost`](Self::set_lost) without ordering, where such a call holds back only its own records.
    pub(super) fn set_lost_offsets(&mut self, lost: Vec<Range<u64>>) {
        self.lost_offsets = lost;
        for item in std::mem::take(&mut self.held_back) {
            if self.overlaps_lost_call(&item) {
                self.held_back.push(item);
            } else {
                self.put_back(item, None);
            }
        }
    }

    pub(super) fn has_lost_offsets(&self) -> bool {
        !self.lost_offsets.is_empty()
    }

    #[inline]
    pub(super) fn overlaps_lost_call(&self, item: &Item) -> bool {
        self.lost_offsets.iter().any(|lost| lost.start < item.offsets().end && item.offset() < lost.end)
    }

    /// Keeps an item that was just taken until the lost calls that it overlaps have returned.
    pub(super) fn hold_back(&mut self, item: Item) {
        self.held_back.push(item);
    }

    pub(super) fn is_holding_back(&self) -> bool {
        !self.held_back.is_empty()
    }

    pub(super) fn push(&mut self, slice: Slice, now: Instant) {
        let is_batched = self.lane_count.is_some();
        if self.ordering == Ordering::Partition || (self.ordering == Ordering::None && is_batched) {
            return self.push_to(0, slice, now);
        }
        self.unsorted.push(slice, now);
        self.sort(now);
    }

    /// With partition ordering, whether no record is queued, and no item is running or waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Occupies the lane of an [empty](Self::is_empty) partition with a load of its checkpoint.
    pub(super) fn push_load(&mut self, item: Item) {
        self.lanes.insert(item.lane, Lane { is_scheduled: true, ..Lane::default() });
        self.put_back(item, None);
    }

    /// Moves unsorted records into their lanes, up to the first that can start without one.
    fn sort(&mut self, now: Instant) {
        if self.is_leased || self.ordering == Ordering::None {
            return;
        }
        while let Some(front) = self.unsorted.front() {
            self.unsorted_lane = self.lane_of(front, front.records.start);
            if self.batching.max_records == 1 && !self.lanes.contains_key(&self.unsorted_lane) {
                return;
            }
            if let Some(record) = self.unsorted.pop(1, u64::MAX) {
                self.push_to(self.unsorted_lane, record, now);
            }
        }
    }

    fn lane_of(&self, slice: &Slice, index: usize) -> u64 {
        // Use another hash than the producer's partitioner, which would send all keys of a partition to the same few
        // lanes.
        let mut hasher = FxHasher::default();
        hasher.write(slice.frame.batch.payload(index).key);
        self.lane_count.map_or(hasher.finish(), |count| hasher.finish() % count)
    }

    fn push_to(&mut self, id: u64, slice: Slice, now: Instant) {
        let lane = self.lanes.entry(id).or_default();
        if lane.queue.capacity() == 0 {
            // Most lanes of a topic with many keys never have a second record waiting.
            lane.queue.reserve_exact(1);
        }
        lane.push(slice, now);
        if !lane.is_scheduled {
            self.schedule(id, now);
        }
    }

    /// Adds a lane that has no call in progress to `ready`, or to `filling` if its batch is incomplete. Removes an
    /// empty lane.
    fn schedule(&mut self, id: u64, now: Instant) {
        let Entry::Occupied(mut entry) = self.lanes.entry(id) else { return };
        let lane = entry.get_mut();
        let Some(front) = lane.queue.front() else {
            entry.remove();
            return;
        };

        let due = front.since + self.batching.max_wait;
        lane.is_scheduled = lane.len >= self.batching.max_records || due <= now;
        if lane.is_scheduled {
            self.filling.remove(&(due, id));
            self.ready.insert(front.slice.first_offset(), Ready::Lane(id));
        } else {
            self.filling.insert((due, id));
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty() || (self.unsorted.len > 0 && !self.is_leased)
    }

    pub(super) fn is_leased(&self) -> bool {
        self.is_leased
    }

    pub(super) fn first_ready(&self) -> Option<u64> {
        let first = self.ready.keys().next().copied();
        if self.is_leased {
            return first;
        }
        first.or_else(|| self.unsorted.front().map(Slice::first_offset))
    }

    pub(super) fn has_incomplete_batch(&self) -> bool {
        !self.filling.is_empty()
    }

    /// The offset after the incomplete batches, if they have every record that has not started. Otherwise the partition has
    /// a backlog, and those batches could be committed only after it.
    pub(super) fn filling_end(&self) -> Option<u64> {
        let filling = self.filling.iter().map(|(_, id)| &self.lanes[id]);
        let records: usize = filling.clone().map(|lane| lane.len).sum();
        if records < self.queued() {
            return None;
        }
        filling.filter_map(|lane| lane.queue.back()).map(|last| last.slice.next_offset()).max()
    }

    /// Joins the incomplete batches of all key groups into one lane. Each call then lets the committed offset advance,
    /// which matters if there is no time for all of them.
    pub(super) fn merge_filling(&mut self, now: Instant) {
        let ids: Vec<_> = std::mem::take(&mut self.filling).into_iter().map(|(_, id)| id).collect();
        let mut records: Vec<_> =
            ids.iter().filter_map(|id| self.lanes.remove(id)).flat_map(|lane| lane.queue).collect();
        records.sort_by_key(|queued| queued.slice.first_offset());
        for queued in records {
            self.push_to(ids[0], queued.slice, now);
        }
    }

    /// Takes the ready record or batch with the lowest offset, which the caller has checked to be below `limit`. A
    /// newly formed batch contains only offsets below `limit`.
    ///
    /// Also returns up to `max_lease` following records that its worker may take without the lock. If there are any, call
    /// [`end_lease`](Self::end_lease) later.
    pub(super) fn take(
        &mut self,
        limit: u64,
        size_limit: &SizeLimit,
        max_lease: usize,
        now: Instant,
    ) -> Option<(Item, Option<Slice>)> {
        let item = match self.ready.pop_first() {
            Some((_, Ready::Lane(id))) => {
                let slices = self.lanes.get_mut(&id)?.pop_item(size_limit.apply(self.batching.max_records), limit)?;
                if self.ordering == Ordering::None {
                    self.schedule(id, now);
                }
                Item::new(id, slices)
            }
            Some((_, Ready::Again(item))) => *item,
            None => return self.take_unsorted(max_lease, now),
        };
        let may_lease = max_lease > 0 && self.ordering == Ordering::Partition && item.is_first_call();
        let leasable = if may_lease { self.peek(&item, max_lease) } else { None };
        Some((item, leasable))
    }

    fn take_unsorted(&mut self, max_lease: usize, now: Instant) -> Option<(Item, Option<Slice>)> {
        if self.is_leased {
            return None;
        }
        let record = self.unsorted.pop(1, u64::MAX)?;
        let item = Item::new(self.unsorted_lane, Arc::new([record]));
        let leasable = self.free_records(max_lease);
        self.is_leased = leasable.is_some();
        self.occupy(item.lane);
        self.sort(now);
        Some((item, leasable))
    }

    /// Up to `max` of the first unsorted records, ending before one whose key is busy.
    fn free_records(&self, max: usize) -> Option<Slice> {
        let front = self.unsorted.front()?;
        let mut records = front.records.start..front.records.end.min(front.records.start + max);
        if !self.lanes.is_empty()
            && let Some(busy) = records.clone().find(|index| self.lanes.contains_key(&self.lane_of(front, *index)))
        {
            records.end = busy;
        }
        (!records.is_empty()).then(|| front.with_records(records))
    }

    fn occupy(&mut self, id: u64) {
        if self.ordering == Ordering::Key {
            self.lanes.insert(id, Lane { is_scheduled: true, ..Lane::default() });
        }
    }

    /// Removes the `count` records that a worker has taken from its lease. `item` is now the last of them, and gets its lane.
    pub(super) fn end_lease(&mut self, item: &mut Item, count: usize, now: Instant) {
        if self.ordering == Ordering::Partition {
            if let Some(lane) = self.lanes.get_mut(&item.lane) {
                lane.pop(count, u64::MAX);
            }
            return;
        }

        self.unsorted.pop(count, u64::MAX);
        if self.ordering == Ordering::Key {
            self.lanes.remove(&item.lane);
            item.lane = self.lane_of(&item.slices[0], item.slices[0].records.start);
            self.occupy(item.lane);
        }
        self.is_leased = false;
        self.sort(now);
    }

    /// When the first waiting item is due.
    pub(super) fn next_waiting(&self) -> Option<Instant> {
        self.waiting.keys().next().map(|(due, _)| *due)
    }

    /// Lets the first waiting item start when it is due. Returns how long its last call took.
    pub(super) fn release_waiting(&mut self) -> Option<Duration> {
        let (key, item) = self.waiting.pop_first()?;
        let item = self.retries.entry(key).or_insert(item);
        item.last_wait().map(|wait| wait.call_time)
    }

    /// Up to `max` of the records that follow `item` in its lane, without removing them.
    pub(super) fn peek(&self, item: &Item, max: usize) -> Option<Slice> {
        let next = self.lanes.get(&item.lane)?.front()?;
        let end = next.records.end.min(next.records.start + max);
        Some(next.with_records(next.records.start..end))
    }

    pub(super) fn complete(&mut self, item: &Item, now: Instant) {
        if self.ordering != Ordering::None {
            self.schedule(item.lane, now);
        }
    }

    /// Requeues a record or batch, to be taken again immediately or at the given time. Records ordered after it keep
    /// waiting.
    pub(super) fn put_back(&mut self, item: Item, at: Option<Instant>) {
        let offset = item.offset();
        let Some(at) = at else {
            self.ready.insert(offset, Ready::Again(Box::new(item)));
            return;
        };
        if item.is_waiting() {
            self.waiting.insert((at, offset), item);
        } else {
            self.retries.insert((at, offset), item);
        }
    }

    /// Discards all records that wait for their first call, and the requeued items that `keep` rejects. The lanes of
    /// running calls and kept items stay occupied.
    pub(super) fn discard_queued(&mut self, keep: impl Fn(&mut Item) -> bool) {
        self.unsorted = Lane::default();
        self.held_back.clear();

        let mut idle = Vec::new();
        for (_, id) in std::mem::take(&mut self.filling) {
            idle.push(id);
        }
        for delayed in [&mut self.retries, &mut self.waiting] {
            for (_, item) in delayed.extract_if(.., |_, item| !keep(item)) {
                idle.push(item.lane);
            }
        }
        for (offset, ready) in std::mem::take(&mut self.ready) {
            match ready {
                Ready::Lane(id) => idle.push(id),
                Ready::Again(mut item) => {
                    if keep(&mut item) {
                        self.ready.insert(offset, Ready::Again(item));
                    } else {
                        idle.push(item.lane);
                    }
                }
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

    /// The failed items whose next call is delayed, including the waiting ones, each with the time of that call.
    pub(super) fn delayed_items(&self) -> impl Iterator<Item = (Instant, &Item)> {
        self.retries.iter().chain(&self.waiting).map(|((due, _), item)| (*due, item))
    }

    /// Marks the retries whose backoff has ended, and the incomplete batches whose wait has ended, as ready to start.
    #[inline]
    pub(super) fn expire(&mut self, now: Instant) {
        if !self.retries.is_empty() || !self.filling.is_empty() {
            self.make_ready(now);
        }
    }

    fn make_ready(&mut self, now: Instant) {
        while let Some(retry) = self.retries.first_entry() {
            let (due, _) = *retry.key();
            if due > now {
                break;
            }
            let item = retry.remove();
            self.put_back(item, None);
        }
        while let Some(&(due, id)) = self.filling.first()
            && due <= now
        {
            self.schedule(id, due);
        }
    }

    /// Marks all incomplete batches as ready to start.
    pub(super) fn flush(&mut self) {
        while let Some(&(due, id)) = self.filling.first() {
            self.schedule(id, due);
        }
    }

    /// The number of records that have not started.
    pub(super) fn queued(&self) -> usize {
        let sorted: usize = self.lanes.values().map(|lane| lane.len).sum();
        sorted + self.unsorted.len
    }

    /// The id of the lane that has the most records behind an unfinished item, if any lane has such records.
    pub(super) fn longest_blocked(&self) -> Option<u64> {
        let blocked = self.lanes.iter().filter(|(_, lane)| lane.is_scheduled && lane.len > 0);
        blocked.max_by_key(|(id, lane)| (lane.len, **id)).map(|(id, _)| *id)
    }

    pub(super) fn frequent_key(&self) -> Option<FrequentKey> {
        let lane = &self.lanes[&self.longest_blocked()?];
        let lane_share = lane.len as f64 / self.queued() as f64;
        FrequentKey::estimate(lane.queue.iter().map(|queued| &queued.slice), lane_share)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let retry = self.retries.keys().next().map(|(due, _)| *due);
        let batch = self.filling.first().map(|(due, _)| *due);
        earlier(retry, batch)
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;

    use super::*;
    use crate::{Record, RunOptions, Settings, TopicPartition};

    /// Lanes with one record for each letter of `keys`, which is its key.
    fn keyed(keys: &str, now: Instant) -> Lanes {
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").build().unwrap();
        let options = RunOptions::default().ordering(Ordering::Key);
        let mut lanes = Lanes::new(&Policy::new(&settings, &options, None, false).unwrap());
        for (offset, key) in (0..).zip(keys.bytes()) {
            let partition = TopicPartition::new(Topic::new("t").unwrap(), 0);
            lanes.push(Record::new(partition, offset, &[key], b"").unwrap().to_slice(), now);
        }
        lanes
    }

    fn take_all(lanes: &mut Lanes, now: Instant) -> Vec<u64> {
        std::iter::from_fn(|| lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 0, now))
            .map(|(item, _)| item.offset())
            .collect()
    }

    #[test]
    fn a_record_waits_for_its_key_and_then_goes_before_later_ones() {
        let now = Instant::now();
        let mut lanes = keyed("aabacb", now);
        let (first, _) = lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 0, now).unwrap();
        let (second, _) = lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 0, now).unwrap();
        assert_eq!((first.offset(), second.offset()), (0, 2));
        lanes.complete(&first, now);
        assert_eq!(take_all(&mut lanes, now), [1, 4]);
        lanes.complete(&second, now);
        assert_eq!(take_all(&mut lanes, now), [5]);
    }

    #[test]
    fn a_lease_ends_before_a_busy_key_and_leaves_its_last_record_in_a_lane() {
        let now = Instant::now();
        let mut lanes = keyed("", now);
        let partition = TopicPartition::new(Topic::new("t").unwrap(), 0);
        let record = |(offset, key)| cursus_wire::Record { offset, key, ..Default::default() };
        let records: Vec<_> = (0..).zip(b"abbcacd".chunks(1)).map(record).collect();
        let batch = cursus_wire::RecordBatch::parse(cursus_wire::batch::encode("t", 0, "1", false, &records)).unwrap();
        let frame = Arc::new(crate::batch::Frame::new(batch, Arc::default()));
        let frame = Slice { frame, records: 0..7, ..Record::new(partition, 0, b"", b"").unwrap().to_slice() };
        lanes.push(frame.clone(), now);

        let (running, _) = lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 0, now).unwrap();
        let (mut item, leased) = lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 100, now).unwrap();
        assert_eq!((item.offset(), leased.unwrap().offsets(), lanes.has_ready()), (1, 2..4, false));

        item.slices = Arc::new([frame.with_records(3..4)]);
        lanes.end_lease(&mut item, 2, now);
        assert_eq!(take_all(&mut lanes, now), [6]);
        lanes.complete(&running, now);
        lanes.complete(&item, now);
        assert_eq!(take_all(&mut lanes, now), [4, 5]);
    }

    #[test]
    fn a_retry_holds_up_only_its_key() {
        let (now, due) = (Instant::now(), Instant::now() + Duration::from_secs(1));
        let mut lanes = keyed("aab", now);
        let failed = lanes.take(u64::MAX, &SizeLimit::new(Duration::MAX), 0, now).unwrap().0;
        lanes.put_back(failed, Some(due));
        lanes.expire(now);
        assert_eq!((take_all(&mut lanes, now), lanes.next_deadline()), (vec![2], Some(due)));
        lanes.expire(due);
        assert_eq!((take_all(&mut lanes, due), lanes.next_deadline()), (vec![0], None));
    }
}
