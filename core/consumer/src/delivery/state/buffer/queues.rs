//! The record queues of the assigned partitions. Keeps them consistent with the delivery order and the memory budget.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_wire::{RecordBatch, Topic};
use tokio::{sync::oneshot, time::Instant};

use super::budget::Budget;
use super::round_robin::{MAX_TURN, RoundRobin};
use crate::batch::{AssignmentEpoch, Frame, Slice};
use crate::delivery::state::end_offsets::PartitionEnd;
use crate::delivery::state::finish_rule::FinishRule;
use crate::delivery::state::partition::{Demand, PartitionState, Size, Start};
use crate::types::TopicPartition;

/// The fetcher must stop, because its partition was revoked or repositioned, or its buffered records were discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stale;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) records: u64,
    /// The number of fetched records that were discarded because they were below the fetch position.
    pub(crate) dropped: u64,
    /// The number of offsets that fetches passed over because the broker returned no record for them.
    pub(crate) skipped: u64,
    pub(crate) buffered_bytes: u64,
    pub(crate) held_bytes: u64,
}

#[derive(Default)]
pub(crate) struct Buffer {
    partitions: BTreeMap<TopicPartition, PartitionState>,
    names: BTreeMap<AssignmentEpoch, TopicPartition>,
    last_epoch: u64,
    /// Increases when a partition is added, removed, revoked, repositioned, paused or resumed.
    version: u64,
    /// Increases when partitions are removed or revoked. The handler scheduler then looks at all of them again.
    removals: u64,
    /// The partitions that were added, repositioned, paused or resumed since the handler scheduler last looked.
    pub(crate) adjusted: BTreeSet<AssignmentEpoch>,
    order: RoundRobin,
    /// The partitions that the handler scheduler has yet to look at, usually because records have arrived.
    pub(crate) changed: BTreeSet<AssignmentEpoch>,
    pub(crate) budget: Budget,
    counts: Counts,
    /// The size of the frames that the application still references.
    held: Arc<AtomicU64>,
    /// The partitions in which a record has just been delivered so often that it deserves a warning.
    pub(crate) newly_stuck: Vec<TopicPartition>,
    /// A fetch has brought records that can be delivered, or has reached the end offset.
    pub(in crate::delivery::state) wakes_waiters: bool,
}

/// Gives read-only access to the map of assigned partitions.
impl std::ops::Deref for Buffer {
    type Target = BTreeMap<TopicPartition, PartitionState>;
    fn deref(&self) -> &Self::Target {
        &self.partitions
    }
}

impl Buffer {
    pub(crate) fn new(limit: u64, max_poll_records: usize) -> Self {
        let turn = max_poll_records.min(MAX_TURN);
        Self { budget: Budget::new(limit, turn), order: RoundRobin::new(turn), ..Self::default() }
    }

    pub(crate) fn counts(&self) -> Counts {
        let held_bytes = self.held.load(Ordering::Relaxed);
        Counts { buffered_bytes: self.budget.buffered(), held_bytes, ..self.counts }
    }

    pub(crate) fn get_mut(&mut self, partition: &TopicPartition) -> Option<&mut PartitionState> {
        self.partitions.get_mut(partition)
    }

    /// Returns the partition if it still has this assignment epoch.
    pub(crate) fn current(
        &mut self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
    ) -> Option<&mut PartitionState> {
        self.partitions.get_mut(partition).filter(|state| state.epoch == epoch)
    }

    /// Iterates over the partitions of one topic, or of all.
    pub(crate) fn iter_mut(
        &mut self,
        topic: Option<&Topic>,
    ) -> btree_map::RangeMut<'_, TopicPartition, PartitionState> {
        match topic {
            Some(topic) => self.partitions.range_mut(TopicPartition::all_of(topic)),
            None => self.partitions.range_mut(..),
        }
    }

    pub(crate) fn insert(&mut self, partition: &TopicPartition, start: Start, end: Option<u64>) {
        self.last_epoch += 1;
        self.version += 1;
        let mut state = PartitionState::new(AssignmentEpoch(self.last_epoch), start);
        state.end = end.map(PartitionEnd::new);
        self.adjusted.insert(state.epoch);
        self.names.insert(state.epoch, partition.clone());
        self.partitions.insert(partition.clone(), state);
        self.budget.read_ahead.partitions = self.partitions.len();
    }

    pub(in crate::delivery::state) fn remove(
        &mut self,
        which: impl Fn(&TopicPartition, &PartitionState) -> bool,
    ) -> BTreeMap<TopicPartition, PartitionState> {
        self.version += 1;
        let mut removed: BTreeMap<_, _> = self.partitions.extract_if(.., |name, state| which(name, state)).collect();
        for state in removed.values_mut() {
            self.changed.remove(&state.epoch);
            self.names.remove(&state.epoch);
            self.adjusted.remove(&state.epoch);
            self.removals += 1;
            clear_queue(state, &mut self.budget);
            state.deferred.clear();
        }
        self.budget.read_ahead.partitions = self.partitions.len();
        for partition in removed.keys() {
            self.order.remove(partition);
        }
        removed
    }

    /// Marks partitions as being revoked and discards their records. Returns those that were not marked yet.
    pub(in crate::delivery::state) fn stop(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<TopicPartition> {
        self.version += 1;
        self.removals += 1;
        let mut stopped = Vec::new();
        for (partition, state) in self.partitions.iter_mut().filter(|(name, state)| which(name) && !state.revoking) {
            state.revoking = true;
            discard_prefetched(state, &mut self.budget);
            state.deferred.clear();
            stopped.push(partition.clone());
        }
        self.order.retain(|partition| !which(partition));
        stopped
    }

    /// Discards all records and fails the waiting fetchers. Offsets remain for the final commit.
    pub(crate) fn seal(&mut self) {
        self.order.retain(|_| false);
        for state in self.partitions.values_mut() {
            clear_queue(state, &mut self.budget);
            state.deferred.clear();
        }
        self.budget.reject_waiters();
    }

    pub(in crate::delivery::state) fn has_records(&self) -> bool {
        !self.order.is_empty()
    }

    /// Returns the partition that is assigned under this epoch.
    pub(crate) fn of_epoch(&self, epoch: AssignmentEpoch) -> Option<(&TopicPartition, &PartitionState)> {
        let name = self.names.get(&epoch)?;
        self.partitions.get_key_value(name).filter(|(_, state)| state.epoch == epoch)
    }

    pub(crate) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(crate) fn removals(&self) -> u64 {
        self.removals
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Records when a partition's revocation ends even if records are unfinished.
    pub(crate) fn set_release_time(&mut self, partition: &TopicPartition, time: Instant) {
        if let Some(state) = self.partitions.get_mut(partition).filter(|state| state.revoking) {
            state.release_at = Some(state.release_at.map_or(time, |earlier| earlier.min(time)));
            self.version += 1;
            self.adjusted.insert(state.epoch);
        }
    }

    /// Marks all partitions as no longer held by handlers, so that the scheduler cancels the running handler calls
    /// instead of waiting for them.
    pub(crate) fn release_from_handlers(&mut self) {
        self.version += 1;
        self.removals += 1;
        for state in self.partitions.values_mut() {
            state.is_held = false;
        }
    }

    /// The partitions that have records and are not paused.
    pub(crate) fn deliverable(&self) -> impl Iterator<Item = &PartitionState> {
        self.order.iter().map(|partition| &self.partitions[partition])
    }

    /// Dequeues a partition's next records for handlers: at most `records` of them, and at most `bytes` in total. The
    /// first record is returned whatever its size.
    pub(crate) fn pop_for_handlers(
        &mut self,
        partition: &TopicPartition,
        records: usize,
        bytes: usize,
    ) -> Option<Slice> {
        let state = self.partitions.get(partition)?;
        if state.is_parked() || state.queue.is_empty() {
            return None;
        }
        self.order.put_first(partition);
        let count = self.count_within(bytes)?.clamp(1, records);
        let slice = self.pop(count, FinishRule::Handler, Instant::now())?;
        // The scheduler may take more before it unlocks, which would change the size of the next fetch.
        self.distribute_memory();
        Some(slice)
    }

    /// Returns up to `max` of the records that [`pop`](Self::pop) would return, without removing them. Excludes the
    /// last record of a fetch response, because dequeuing that one may have to start the next fetch.
    pub(crate) fn peek(&mut self, max: usize) -> Option<Slice> {
        let (partition, limit) = self.order.next()?;
        let front = self.partitions.get(partition)?.queue.front()?;
        let count = (front.records.len() - 1).min(max).min(limit);
        let records = front.records.start..front.records.start + count;
        (count > 0).then(|| Slice { records, ..front.clone() })
    }

    /// Buffers a fetched batch, except for records below the fetch position and those that the application has
    /// skipped. Returns the next offset to fetch.
    pub(crate) fn push(
        &mut self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        batch: RecordBatch,
    ) -> Result<u64, Stale> {
        let state = self.partitions.get_mut(partition).ok_or(Stale)?;
        if state.epoch != epoch || state.fetch_epoch != fetch_epoch {
            return Err(Stale);
        }

        if batch.has_record_within(&state.gap) {
            // The broker has lost the end of its log, and has reused those offsets.
            state.gap = 0..0;
        }
        state.usage.last_response_bytes = Some(batch.frame().len() as u64);
        let records = batch.position_of(state.fetched)..batch.len();
        self.counts.dropped += records.start as u64;
        let records = match &mut state.end {
            Some(end) => end.trim(&batch, records, state.fetched),
            None => records,
        };
        if records.is_empty() {
            self.wakes_waiters |= state.is_fetched_to_end();
            return Ok(state.fetched);
        }

        let next = batch.offset(records.end - 1) + 1;
        self.counts.skipped += (next - state.fetched) - records.len() as u64;
        if state.fetched < state.progress.dequeued_end() {
            // These records were put back and then evicted. Compaction may have removed some of them since.
            let mut expected = state.fetched;
            for offset in records.map(|i| batch.offset(i)) {
                state.progress.forget_deleted(expected..offset);
                expected = offset + 1;
            }
        }
        let wanted = state.progress.unskipped(&(state.fetched..next));
        state.fetched = next;
        state.log_end.on_records(next);

        let frame = Arc::new(Frame::new(batch, Arc::clone(&self.held)));
        let seek_epoch = state.progress.seek_epoch();
        for offsets in wanted {
            let records = frame.batch.position_of(offsets.start)..frame.batch.position_of(offsets.end);
            if records.is_empty() {
                continue;
            }
            let slice = Slice { partition: partition.clone(), epoch, seek_epoch, frame: frame.clone(), records };
            self.budget.add(state, share(&slice));
            if !state.is_parked() && state.queue.is_empty() {
                self.order.add(partition);
            }
            state.queue.push_back(slice);
        }
        self.changed.insert(epoch);
        self.wakes_waiters |= !state.is_parked();
        Ok(state.fetched)
    }

    /// How many of the records that `pop` would return next fit into `bytes`. `None` if there is nothing to deliver.
    pub(crate) fn count_within(&mut self, bytes: usize) -> Option<usize> {
        let (partition, _) = self.order.next()?;
        let front = self.partitions.get(partition)?.queue.front()?;
        Some(front.frame.batch.count_within(front.records.clone(), bytes))
    }

    /// Dequeues up to `max` records, all from one fetch response, of the partition whose turn it is, and reports them
    /// to its progress. Every record leaves the buffer here. It counts as delivered, unless it waits for a handler.
    pub(crate) fn pop(&mut self, max: usize, rule: FinishRule, now: Instant) -> Option<Slice> {
        let (partition, limit) = self.order.next()?;
        // Handlers choose the partition themselves, so short polls do not shorten their turns.
        let limit = if rule == FinishRule::Handler { limit.max(MAX_TURN) } else { limit };
        let state = self.partitions.get_mut(partition)?;
        let front = state.queue.front_mut()?;
        let count = front.records.len().min(max).min(limit);
        if count == 0 {
            return None;
        }

        let mut slice = front.clone();
        slice.records.end = slice.records.start + count;
        front.records.start += count;
        let is_frame_done = front.records.is_empty();
        if is_frame_done {
            state.queue.pop_front();
        }
        self.order.advance(count, state.queue.is_empty());

        // Handlers work through a frame of every partition at once, so their frames count whole until they are done.
        let bytes = share(&slice);
        state.retained += bytes;
        if is_frame_done || rule != FinishRule::Handler {
            release_retained(state, &mut self.budget);
        }
        self.counts.records += count as u64;
        self.budget.read_ahead.on_taken(&mut state.usage, count as u64, bytes);
        if state.buffered == 0 {
            self.budget.mark_starved(&slice.partition);
        }
        self.budget.review_deferred(state);

        if rule != FinishRule::Handler && state.deliveries.count(slice.offsets()) {
            self.newly_stuck.push(slice.partition.clone());
        }
        if rule == FinishRule::Handler {
            for offsets in slice.offset_runs() {
                state.progress.enqueue(offsets);
            }
        } else if rule == FinishRule::NextPoll {
            // Finishing a record finishes all earlier offsets, so gaps need not be found.
            state.progress.deliver(slice.offsets(), now);
        } else {
            for offsets in slice.offset_runs() {
                state.progress.deliver(offsets, now);
            }
        }
        // Under the other rules, the size of a batch or `max_pending` limits the open records.
        if matches!(rule, FinishRule::Commit | FinishRule::Ack) {
            state.progress.limit_open();
        }
        Some(slice)
    }

    /// Marks the outstanding records of a delivered slice as undelivered, except those that a seek or `nack` has replaced.
    /// Returns the part of the slice that may have such records.
    pub(crate) fn undeliver(&mut self, slice: &Slice) -> Option<Slice> {
        let state = self.partitions.get_mut(&slice.partition)?;
        let slice = state.valid_part(slice).filter(|slice| slice.first_offset() >= state.progress.start())?;
        for offsets in slice.offset_runs() {
            state.progress.put_back(offsets);
        }
        Some(slice)
    }

    /// Puts the unfinished records of a delivered slice back into their queue.
    pub(crate) fn requeue(&mut self, slice: &Slice) {
        let Some(mut slice) = self.undeliver(slice) else { return };
        let state = &self.partitions[&slice.partition];
        if !state.is_source_of(&slice) {
            // A `nack` has voided later records of this frame, so these must not share its ack cursor with them.
            slice = Slice { seek_epoch: state.progress.seek_epoch(), ..slice.detach() };
        }

        // Another thread may have requeued these records too, and after an eviction they may be fetched again anyway.
        let is_missing = |offset| state.progress.is_queued(offset) && !state.will_deliver(offset);
        let missing: Vec<_> = slice.records.clone().filter(|i| is_missing(slice.frame.batch.offset(*i))).collect();
        for run in missing.chunk_by(|a, b| a + 1 == *b).rev() {
            self.insert_in_order(slice.with_records(run[0]..run[0] + run.len()));
        }
    }

    fn insert_in_order(&mut self, slice: Slice) {
        let Some(state) = self.partitions.get_mut(&slice.partition) else { return };
        self.counts.records = self.counts.records.saturating_sub(slice.records.len() as u64);
        if state.revoking {
            // The partition's next owner will fetch these records.
            return;
        }
        if !state.is_parked() {
            self.order.put_first(&slice.partition);
        }
        self.budget.add(state, share(&slice));
        let at = state.queue.partition_point(|other| other.next_offset() <= slice.first_offset());
        state.queue.insert(at, slice);
        self.changed.insert(state.epoch);
    }

    /// Changes a partition's `paused`, `throttled` or `suspended` flag. Returns its assignment epoch if evicted records
    /// must now be fetched again.
    pub(crate) fn set_flag(
        &mut self,
        partition: &TopicPartition,
        set: impl FnOnce(&mut PartitionState),
    ) -> Option<AssignmentEpoch> {
        let state = self.partitions.get_mut(partition)?;
        let was_parked = state.is_parked();
        let was_paused = state.paused;
        let was_suspended = state.suspended;

        // The budget counts the bytes of parked partitions separately.
        let bytes = state.buffered;
        self.budget.subtract(state, bytes);
        set(state);
        self.budget.add(state, bytes);

        if state.paused != was_paused || state.suspended != was_suspended {
            self.version += 1;
            self.adjusted.insert(state.epoch);
            state.pause_changed_at = Some(Instant::now());
        }
        match (was_parked, state.is_parked()) {
            (false, true) => self.order.remove(partition),
            (true, false) if !state.queue.is_empty() => self.order.add(partition),
            _ => {}
        }
        if state.is_parked() {
            self.budget.needs_distribution = true;
            return None;
        }

        self.budget.review_deferred(state);
        let was_evicted = std::mem::take(&mut state.evicted);
        was_evicted.then_some(state.epoch)
    }

    /// Like [`set_flag`](Self::set_flag), for the scheduler, which may change more before it unlocks.
    pub(crate) fn set_throttled(&mut self, partition: &TopicPartition, throttled: bool) -> Option<AssignmentEpoch> {
        let evicted = self.set_flag(partition, |state| state.throttled = throttled);
        self.distribute_memory();
        evicted
    }

    /// Sets a partition's position and discards its buffered records. Returns `None` if the partition is not assigned.
    pub(in crate::delivery) fn seek(&mut self, partition: &TopicPartition, offset: u64) -> Option<&mut PartitionState> {
        self.reposition(partition, |state| {
            state.commits.on_seek();
            state.progress.seek(offset);
        })
    }

    /// Like a seek backwards, except that the records before `offset` still count as delivered.
    pub(crate) fn rewind(&mut self, partition: &TopicPartition, offset: u64) -> Option<&mut PartitionState> {
        self.reposition(partition, |state| {
            state.commits.on_rewind(offset);
            state.progress.rewind(offset);
        })
    }

    /// Skips the records of a slice, so that they are not delivered again. The partition's fetcher must restart.
    pub(crate) fn skip(&mut self, slice: &Slice) {
        self.reposition(&slice.partition, |state| {
            for offset in slice.record_offsets() {
                state.progress.skip(offset);
            }
        });
    }

    /// Changes a partition's progress, and discards its buffered records so that fetching restarts at the position.
    fn reposition(
        &mut self,
        partition: &TopicPartition,
        change: impl FnOnce(&mut PartitionState),
    ) -> Option<&mut PartitionState> {
        let state = self.partitions.get_mut(partition)?;
        self.version += 1;
        self.adjusted.insert(state.epoch);
        change(state);
        state.evicted = false;
        state.usage.on_seek();
        discard_prefetched(state, &mut self.budget);
        state.fetched = state.progress.position();
        state.deferred.clear();
        self.order.remove(partition);
        self.budget.needs_distribution = true;
        Some(state)
    }

    /// Moves a partition's position forward to `offset`, and discards the buffered records below it. Returns true if
    /// `offset` is beyond the fetched records, so that the fetcher must restart there.
    pub(crate) fn skip_to(&mut self, partition: &TopicPartition, offset: u64) -> bool {
        let Some(state) = self.partitions.get_mut(partition) else { return false };
        state.progress.advance_to(offset);
        self.changed.insert(state.epoch);

        release_retained(state, &mut self.budget);
        while let Some(front) = state.queue.front_mut() {
            let bytes = share(front);
            front.records.start = front.frame.batch.position_of(offset).clamp(front.records.start, front.records.end);
            let left = if front.records.is_empty() { 0 } else { share(front) };
            self.budget.subtract(state, bytes - left);
            if left > 0 {
                break;
            }
            state.queue.pop_front();
        }
        if state.buffered == 0 {
            self.budget.mark_starved(partition);
        }

        let is_beyond_fetched = state.fetched < offset;
        if is_beyond_fetched {
            state.fetched = offset;
            state.fetch_epoch += 1;
        }
        if state.queue.is_empty() {
            self.order.remove(partition);
        }
        self.budget.review_deferred(state);
        is_beyond_fetched
    }

    /// Moves a partition's fetcher forward to `offset`, because the log no longer has the records in between. The buffered
    /// and delivered records stay valid.
    pub(crate) fn skip_deleted(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(state) = self.partitions.get_mut(partition) else { return };
        state.progress.forget_deleted(state.fetched..offset);
        state.fetched = offset;
        state.fetch_epoch += 1;
        if state.buffered == 0 {
            state.progress.advance_to(offset);
        }
        self.budget.needs_distribution = true;
    }

    /// Asks for memory for a partition's fetcher. The channel fires once it has been reserved.
    pub(crate) fn request(&mut self, partition: &TopicPartition, demand: Demand) -> Option<oneshot::Receiver<Size>> {
        let state = self.partitions.get_mut(partition)?;
        Some(self.budget.request(partition, state, demand))
    }

    /// Lifts the partitions' limits on read-ahead until the next record is taken, so that an iterator's batch can fill.
    pub(crate) fn fill_batch(&mut self) {
        if self.budget.read_ahead.is_batch_filling {
            return;
        }
        self.budget.read_ahead.is_batch_filling = true;
        for state in self.partitions.values_mut().filter(|state| !state.is_parked()) {
            self.budget.review_deferred(state);
        }
        self.budget.needs_distribution = true;
    }

    /// Reserves memory for waiting fetchers, evicting the records of paused partitions if necessary.
    #[inline]
    pub(in crate::delivery::state) fn distribute_memory(&mut self) {
        if !std::mem::take(&mut self.budget.needs_distribution) {
            return;
        }
        while let Some(bytes) = self.budget.distribute_memory(&mut self.partitions) {
            if !self.evict_for(bytes) {
                break;
            }
        }
    }

    /// Discards the buffered records of the largest parked partition, if `bytes` that have to wait depend on that.
    /// Returns true if it did.
    pub(crate) fn evict_for(&mut self, bytes: u64) -> bool {
        // While all partitions are parked, the application could not take the records that would get the memory.
        if !self.budget.must_evict_for(bytes) || self.partitions.values().all(PartitionState::is_parked) {
            return false;
        }
        let parked = self.partitions.values_mut().filter(|state| state.is_parked() && !state.queue.is_empty());
        let Some(state) = parked.max_by_key(|state| state.buffered) else { return false };
        state.evicted = true;
        discard_prefetched(state, &mut self.budget);
        true
    }
}

fn release_retained(state: &mut PartitionState, budget: &mut Budget) {
    let bytes = std::mem::take(&mut state.retained);
    budget.subtract(state, bytes);
}

fn clear_queue(state: &mut PartitionState, budget: &mut Budget) {
    state.retained = 0;
    let bytes = state.buffered;
    budget.subtract(state, bytes);
    state.queue.clear();
}

/// Discards a partition's buffered records and invalidates its fetch in flight, so that fetching restarts at the first
/// of those records.
fn discard_prefetched(state: &mut PartitionState, budget: &mut Budget) {
    state.fetched = state.queue.front().map_or(state.fetched, Slice::first_offset);
    clear_queue(state, budget);
    state.fetch_epoch += 1;
}

/// The bytes that a slice counts against the memory budget: its share of the fetched frame, in proportion to its number
/// of records. The shares of all slices of a frame add up to exactly the frame's size.
pub(crate) fn share(slice: &Slice) -> u64 {
    let bytes = slice.frame.bytes();
    let all = slice.frame.batch.len() as u64;
    let from = |index: usize| bytes * (all - index as u64) / all;
    from(slice.records.start) - from(slice.records.end)
}
