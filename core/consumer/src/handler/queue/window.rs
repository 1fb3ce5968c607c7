//! Limits the records and the memory that the handler scheduler holds for a partition, counted from the first unfinished
//! record. Finished records count until all earlier ones are finished too.

use std::collections::VecDeque;
use std::ops::Range;

use super::window_pool::WindowPool;
use crate::batch::Slice;

/// The most records that are taken from the delivery buffer at a time.
const MAX_STEP: usize = 250;

/// The limit of a full window, with the value of its option that would leave room for the records that its calls need.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WindowLimit {
    /// `max_pending`.
    Records { needed: u64 },
    /// `max_buffered_bytes`.
    Bytes { needed: u64 },
}

/// Records that were taken from the buffer together.
struct Step {
    slice: Slice,
    /// The number of records that the window had taken before these.
    sequence: u64,
    /// The bookkeeping for the records, and their size if they were copied out of their frame.
    bytes: usize,
    /// The size of the frame that the records keep in memory, unless a later step counts that frame.
    frame_bytes: usize,
}

#[derive(Default)]
pub(crate) struct Window {
    /// Oldest first.
    steps: VecDeque<Step>,
    taken: u64,
    /// The number of records that [`pass`](Self::pass) has counted.
    passed: u64,
    bytes: usize,
    max_records: usize,
    /// With fewer records than this, the window may hold more than its equal share.
    needed_records: usize,
    equal_share: usize,
    /// The part of `bytes` that the pool has lent, and the limit that it has set, as of the last [`borrow`](Self::borrow).
    loan: usize,
    max_bytes: usize,
    /// The limit under which the last step was taken. That step may exceed it, which must not cost other windows their share.
    granted: usize,
    step_records: usize,
    /// The scheduler's memory for each record, besides the record itself.
    overhead: usize,
    /// The last known size of the partition's next record.
    next_size: usize,
    /// The next records stay in the buffer until there is room for their whole frame, which saves copying them.
    awaits_room: bool,
}

impl Window {
    pub(crate) fn new(max_records: usize, needed_records: usize, overhead: usize) -> Self {
        Self { max_records, needed_records, step_records: 1, overhead, ..Self::default() }
    }

    /// Forgets the loan from a pool that has been replaced.
    pub(super) fn leave_pool(&mut self) {
        self.loan = 0;
    }

    /// Sizes the window for its share of the pool.
    pub(super) fn join(&mut self, pool: &mut WindowPool) {
        self.equal_share = pool.equal_share();
        let fitting_records = self.step_bytes() / self.overhead.max(1);
        self.step_records = fitting_records.min(self.max_records / 8).clamp(1, MAX_STEP);
        self.borrow(pool);
    }

    /// Tells the pool what the window holds, and updates its limit. Call it after adding or releasing records.
    #[inline]
    pub(super) fn borrow(&mut self, pool: &mut WindowPool) {
        let needs_more = self.len() < self.needed_records;
        self.max_bytes = pool.lend(&mut self.loan, self.bytes.min(self.granted), needs_more);
    }

    pub(super) fn len(&self) -> usize {
        self.steps.front().map_or(0, |first| (self.taken - first.sequence) as usize)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Whether the next records must wait for earlier ones to finish.
    pub(super) fn is_full(&self) -> bool {
        let has_room_for_step = self.len() + self.step_records <= self.max_records;
        !self.is_empty() && (self.awaits_room || !has_room_for_step || !self.has_room())
    }

    /// Says why the window is full.
    pub(super) fn reached_limit(&self, pool: &WindowPool) -> WindowLimit {
        let needed_records = self.needed_records as u64;
        if self.has_room() {
            // The window stops up to an eighth short of this limit, because it takes whole steps.
            return WindowLimit::Records { needed: 2 * needed_records };
        }
        let records = self.steps.iter().map(|step| step.slice.frame.batch.encoded_length(step.slice.records.clone()));
        let record_size = (records.sum::<usize>() / self.len().max(1)).max(1) + self.overhead;
        // The windows get half of the setting, and need half as much again for the frames that they share with the buffer.
        let needed = 3 * pool.partitions() as u64 * needed_records * record_size as u64;
        let doubled = 4 * (pool.partitions() * pool.equal_share()) as u64;
        WindowLimit::Bytes { needed: needed.max(doubled).next_multiple_of(1 << 20) }
    }

    /// Notes the size of the partition's next record, and returns whether it fits.
    pub(super) fn fits(&mut self, size: usize) -> bool {
        self.next_size = size;
        self.has_room()
    }

    fn has_room(&self) -> bool {
        self.bytes + self.next_size + self.overhead <= self.max_bytes
    }

    /// The most records to take from the buffer at a time. The amount is constant, because taking exactly the free space
    /// would produce ever smaller slices.
    pub(super) fn step_records(&self) -> usize {
        self.step_records
    }

    /// Like [`step_records`](Self::step_records), in bytes.
    pub(super) fn step_bytes(&self) -> usize {
        self.equal_share / 8
    }

    /// The most bytes with which the window keeps a further frame in memory. Memory beyond the equal share is only for
    /// records.
    fn max_bytes_with_frames(&self) -> usize {
        let own_bytes = self.max_bytes.min(self.equal_share);
        own_bytes - own_bytes / 4
    }

    /// Counts the window as full, if the next records would now be copied but need not be once earlier ones are finished.
    pub(super) fn await_room_for(&mut self, next: &Slice) -> bool {
        let frame_bytes = next.frame.bytes() as usize;
        let limit = self.max_bytes_with_frames();
        let is_new_frame = self.steps.back().is_some_and(|last| !last.slice.shares_frame(next));
        self.awaits_room = is_new_frame && frame_bytes <= limit && self.bytes + frame_bytes > limit;
        self.awaits_room
    }

    pub(super) fn awaits_room(&self) -> bool {
        self.awaits_room
    }

    pub(super) fn stop_awaiting_room(&mut self) {
        self.awaits_room = false;
    }

    pub(super) fn needed_records(&self) -> usize {
        self.needed_records
    }

    /// Counts records, and returns them. They are copied if keeping their whole frame in memory would crowd the window.
    pub(crate) fn add(&mut self, mut slice: Slice) -> Slice {
        let records = slice.records.len();
        let bytes = records * self.overhead;
        let mut step = Step { slice: slice.clone(), sequence: self.taken, bytes, frame_bytes: 0 };

        let frame_bytes = slice.frame.bytes() as usize;
        let has_room_for_frame = self.bytes + frame_bytes <= self.max_bytes_with_frames();
        let is_whole_frame = records == slice.frame.batch.len();
        if let Some(previous) = self.steps.back_mut()
            && previous.slice.shares_frame(&slice)
        {
            step.frame_bytes = std::mem::take(&mut previous.frame_bytes);
            self.bytes -= step.frame_bytes;
        } else if has_room_for_frame || is_whole_frame {
            step.frame_bytes = frame_bytes;
        } else {
            step.bytes += slice.frame.batch.encoded_length(slice.records.clone());
            slice = slice.detach();
            step.slice = slice.clone();
        }

        self.taken += records as u64;
        self.granted = self.max_bytes;
        self.bytes += step.bytes + step.frame_bytes;
        self.steps.push_back(step);
        slice.frame.mark_delivered();
        slice
    }

    /// The sequence numbers of records in the window. Unlike offsets, they have no gaps.
    pub(super) fn sequence_of(&self, slice: &Slice) -> Option<Range<u64>> {
        let index = self.steps.partition_point(|step| step.slice.next_offset() <= slice.first_offset());
        let step = self.steps.get(index).filter(|step| step.slice.shares_frame(slice))?;
        let first = step.sequence + slice.records.start.checked_sub(step.slice.records.start)? as u64;
        Some(first..first + slice.records.len() as u64)
    }

    /// Marks the records below `offset` as counted for the failure budget, and returns how many of them are new.
    pub(crate) fn pass(&mut self, offset: u64) -> u64 {
        let step = self.steps.iter().find(|step| offset < step.slice.next_offset());
        let below = step.map_or(self.taken, |Step { slice, sequence, .. }| {
            sequence + slice.frame.batch.position_of(offset).saturating_sub(slice.records.start) as u64
        });
        let count = below.saturating_sub(self.passed);
        self.passed += count;
        count
    }

    /// Stops counting the records that were taken together and all lie below `offset`.
    pub(super) fn release_below(&mut self, offset: u64) {
        while let Some(step) = self.steps.front().filter(|step| step.slice.next_offset() <= offset) {
            self.bytes -= step.bytes + step.frame_bytes;
            self.steps.pop_front();
            self.awaits_room = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cursus_wire::Topic;

    use super::*;
    use crate::batch::{AssignmentEpoch, Frame, tests::frame};
    use crate::types::TopicPartition;

    fn fetched(offsets: Range<u64>) -> Slice {
        let partition = TopicPartition::new(Topic::new("t").unwrap(), 0);
        let frame = Arc::new(Frame::new(frame("t", 0, offsets), Arc::default()));
        Slice { partition, epoch: AssignmentEpoch(1), seek_epoch: 0, records: 0..frame.batch.len(), frame }
    }

    #[test]
    fn sequence_numbers_ignore_gaps_between_offsets() {
        let mut window = Window::new(1_000, 1, 0);
        window.join(&mut WindowPool::new(1 << 20, 1));
        let (first, second) = (window.add(fetched(5..10)), window.add(fetched(20..30).with_records(2..6)));
        window.release_below(10);
        assert_eq!((window.sequence_of(&first), window.sequence_of(&second.with_records(3..5))), (None, Some(6..8)));
    }

    #[test]
    fn a_frame_counts_once_and_until_its_last_record_is_finished() {
        let (all, mut window) = (fetched(0..100), Window::new(1_000, 1, 10));
        let size = all.frame.bytes() as usize;
        window.join(&mut WindowPool::new(2 * size, 1));
        for records in [0..10, 10..20] {
            assert!(window.add(all.with_records(records)).shares_frame(&all));
        }
        assert_eq!(window.bytes, size + 200);
        window.release_below(10);
        assert_eq!(window.bytes, size + 100);
        window.release_below(20);
        assert_eq!((window.bytes, window.is_empty()), (0, true));
    }

    #[test]
    fn a_last_step_beyond_the_limit_leaves_the_other_window_its_share() {
        let all = fetched(0..100);
        let share = all.frame.bytes() as usize * 3 / 4;
        let (mut pool, mut windows) = (WindowPool::new(2 * share, 2), [(); 2].map(|()| Window::new(1_000, 1, 0)));
        windows[0].join(&mut pool);
        windows[0].add(all);
        windows[0].borrow(&mut pool);
        windows[1].join(&mut pool);
        assert!(windows[0].is_full());
        assert_eq!(windows[1].max_bytes, pool.equal_share());
    }

    #[test]
    fn a_frame_that_will_fit_waits_instead_of_being_copied() {
        let first = fetched(0..100);
        let second = fetched(100..200);
        let mut window = Window::new(1_000, 1, 0);
        window.join(&mut WindowPool::new(2 * second.frame.bytes() as usize, 1));
        assert!(!window.await_room_for(&first), "an empty window waits for nothing");
        window.add(first.with_records(0..50));
        assert!(!window.await_room_for(&first.with_records(50..100)), "it already counts that frame");
        window.add(first.with_records(50..100));

        assert!(window.await_room_for(&second) && window.is_full());
        assert!(!window.await_room_for(&fetched(100..400)), "that frame would never fit");
        window.release_below(100);
        assert!(!window.await_room_for(&second) && !window.is_full());
        assert!(window.add(second.with_records(0..10)).shares_frame(&second));
    }

    #[test]
    fn records_are_copied_out_of_a_frame_that_exceeds_the_window() {
        let (all, mut window) = (fetched(0..100), Window::new(1_000, 1, 0));
        window.join(&mut WindowPool::new(all.frame.bytes() as usize / 2, 1));
        let copy = window.add(all.with_records(5..15));
        assert_eq!((copy.offsets(), copy.frame.batch.len(), Arc::strong_count(&all.frame)), (5..15, 10, 1));
        assert!(!window.is_full());
        assert!(!window.fits(all.frame.bytes() as usize) && window.is_full());
    }
}
