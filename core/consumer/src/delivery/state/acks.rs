//! Tracks out-of-order acknowledgements and the contiguous prefix that can be committed.

use std::{collections::BTreeMap, ops::Range};

use tokio::time::Instant;

use super::delivery_times::DeliveryTimes;

/// The delivered and acknowledged offsets of one partition. Offsets without a record (control records, aborted
/// transactions) count as acknowledged.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acks {
    /// All offsets below this one are acknowledged.
    done: u64,
    /// All offsets below this one were delivered or skipped.
    delivered: u64,
    /// Acknowledged ranges above `done`, as start and end.
    ahead: BTreeMap<u64, u64>,
    /// `ahead` exceeded `MAX_RANGES` and was cleared, so it is unknown which offsets above `done` are acknowledged.
    overflowed: bool,
    times: DeliveryTimes,
}

/// The most acknowledged ranges to track. Every control record adds one, so they would grow without limit if the
/// application never acknowledged.
const MAX_RANGES: usize = 65_536;

impl Acks {
    pub(crate) fn at(position: u64) -> Self {
        Self { done: position, delivered: position, ..Self::default() }
    }

    /// Records the delivery of the offsets `first..=last`. `offsets` lists those that hold a record, and may be empty
    /// if all of them do.
    pub(crate) fn deliver(&mut self, first: u64, last: u64, offsets: impl IntoIterator<Item = u64>) {
        self.skip_to(first);
        let mut next = first;
        for offset in offsets {
            self.add(next, offset);
            next = offset + 1;
        }
        self.delivered = self.delivered.max(last + 1);
        if self.ahead.len() > MAX_RANGES {
            self.ahead.clear();
            self.overflowed = true;
        }
    }

    /// Records the time of the delivery that started at `first`.
    pub(crate) fn stamp(&mut self, first: u64, now: Instant) {
        self.times.record(first, self.done, now);
    }

    /// The offset and delivery time of the oldest record that is delivered but not acknowledged.
    pub(crate) fn oldest(&self) -> Option<(u64, Instant)> {
        self.times.of(self.done).filter(|_| self.done < self.delivered).map(|time| (self.done, time))
    }

    pub(crate) fn is_delivered(&self, offset: u64) -> bool {
        offset < self.delivered
    }

    /// The number of records that are delivered but not acknowledged.
    pub(crate) fn open_count(&self) -> u64 {
        self.delivered.saturating_sub(self.done + self.ahead.iter().map(|(start, end)| end - start).sum::<u64>())
    }

    /// Whether this offset is acknowledged.
    pub(crate) fn contains(&self, offset: u64) -> bool {
        offset < self.done || self.ahead.range(..=offset).next_back().is_some_and(|(_, end)| offset < *end)
    }

    /// Skips ahead to `offset`: the offsets between the last delivered record and `offset` count as acknowledged.
    pub(crate) fn skip_to(&mut self, offset: u64) {
        self.add(self.delivered, offset);
        self.delivered = self.delivered.max(offset);
    }

    /// Whether there were too many separate acknowledged ranges to track. Tracking resumes once every delivered record
    /// is committed.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.overflowed
    }

    /// Applies a seek. Delivered records below `offset` still need acknowledgements; later ones will be redelivered.
    pub(crate) fn seek(&mut self, offset: u64) {
        if offset >= self.delivered {
            return;
        }
        self.delivered = offset;
        self.done = self.done.min(offset);
        self.overflowed &= self.done < offset;
        drop(self.ahead.split_off(&offset));
        if let Some(mut last) = self.ahead.last_entry() {
            let end = last.get_mut();
            *end = (*end).min(offset);
        }
    }

    /// The lowest unacknowledged offset.
    pub(crate) fn first_open(&self) -> u64 {
        self.done
    }

    /// Acknowledges one offset. Returns the lowest unacknowledged offset if that has advanced.
    pub(crate) fn acknowledge(&mut self, offset: u64) -> Option<u64> {
        self.acknowledge_all(offset..offset + 1)
    }

    /// Like [`acknowledge`](Self::acknowledge), for the delivered records in a range.
    pub(crate) fn acknowledge_all(&mut self, offsets: Range<u64>) -> Option<u64> {
        let before = self.done;
        self.add(offsets.start, offsets.end.min(self.delivered));
        (self.done > before).then_some(self.done)
    }

    /// Acknowledges every delivered record below `to`.
    pub(crate) fn advance(&mut self, to: u64) {
        self.add(self.done, to.min(self.delivered));
        self.overflowed &= self.done < self.delivered;
    }

    fn add(&mut self, from: u64, to: u64) {
        let (mut from, mut to) = (from.max(self.done), to);
        if from >= to {
            return;
        }
        if let Some((&start, &end)) = self.ahead.range(..=from).next_back()
            && end >= from
        {
            self.ahead.remove(&start);
            (from, to) = (start, to.max(end));
        }
        while let Some((&start, &end)) = self.ahead.range(from..=to).next() {
            self.ahead.remove(&start);
            to = to.max(end);
        }
        if from <= self.done {
            self.done = to;
        } else {
            self.ahead.insert(from, to);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_grows_when_the_oldest_missing_record_is_acknowledged() {
        let mut acks = Acks::at(10);
        acks.deliver(10, 14, 10..15);
        assert_eq!(acks.acknowledge(12), None);
        assert_eq!(acks.acknowledge(14), None);
        assert_eq!(acks.acknowledge(10), Some(11));
        assert_eq!(acks.acknowledge(10), None, "a repeated ack has no effect");
        assert_eq!(acks.acknowledge(11), Some(13));
        assert_eq!(acks.acknowledge(13), Some(15));
        assert_eq!(acks.acknowledge(15), None, "it was never delivered");
        assert!(acks.ahead.is_empty(), "{acks:?}");
    }

    #[test]
    fn offsets_without_a_record_do_not_block_the_prefix() {
        let mut acks = Acks::at(0);
        acks.deliver(2, 7, [2, 3, 6, 7]);
        assert_eq!(acks.acknowledge(2), Some(3));
        assert_eq!(acks.acknowledge(6), None);
        assert_eq!(acks.acknowledge(3), Some(7), "4 and 5 are no records");
        acks.deliver(9, 9, [9]);
        assert_eq!(acks.acknowledge(7), Some(9), "nor is 8");
    }

    #[test]
    fn records_delivered_before_a_seek_still_need_acks() {
        let mut acks = Acks::at(0);
        acks.deliver(0, 9, 0..10);
        acks.acknowledge(7);
        acks.seek(5);
        assert_eq!(acks.acknowledge(8), None, "it will be redelivered");
        acks.deliver(5, 9, 5..10);
        for offset in 5..10 {
            assert_eq!(acks.acknowledge(offset), None, "0 to 4 are unacknowledged");
        }
        for offset in (0..4).rev() {
            acks.acknowledge(offset);
        }
        assert_eq!(acks.acknowledge(4), Some(10));
        acks.seek(50);
        acks.deliver(50, 50, [50]);
        assert_eq!(acks.acknowledge(50), Some(51), "skipped offsets need no ack");
        acks.deliver(51, 52, 51..53);
        acks.seek(60);
        acks.deliver(60, 60, [60]);
        assert_eq!(acks.acknowledge(60), None, "51 and 52 are unacknowledged");
    }

    #[test]
    fn a_seek_discards_only_the_acks_from_its_offset_on() {
        let mut acks = Acks::at(0);
        acks.deliver(0, 9, 0..10);
        for offset in [2, 4, 5, 8, 9] {
            acks.acknowledge(offset);
        }
        acks.seek(5);
        acks.deliver(5, 9, 5..10);
        let done: Vec<_> = [0, 1, 3, 5, 6, 7, 8, 9].map(|offset| acks.acknowledge(offset)).into();
        assert_eq!(done, [Some(1), Some(3), Some(5), Some(6), Some(7), Some(8), Some(9), Some(10)]);
        acks.seek(5);
        acks.deliver(5, 9, 5..10);
        assert_eq!(acks.acknowledge(5), Some(6), "also if everything was acknowledged");
    }

    #[test]
    fn memory_is_bounded_if_nothing_is_acknowledged() {
        let mut acks = Acks::at(0);
        // Every record is followed by a control record.
        for offset in (0..400_000).step_by(2) {
            acks.deliver(offset, offset, [offset]);
        }
        assert!(acks.ahead.len() <= MAX_RANGES && acks.has_overflowed());
        acks.advance(200_001);
        assert!(acks.has_overflowed(), "later offsets are still untracked");
        acks.advance(399_999);
        assert!(!acks.has_overflowed(), "tracking resumes when everything is committed");
        acks.deliver(400_000, 400_000, [400_000]);
        assert_eq!(acks.acknowledge(400_000), Some(400_001));
        // A single delivery can overflow too.
        acks.deliver(400_001, 800_000, (400_001..800_000).step_by(2));
        assert!(acks.has_overflowed());
    }

    #[test]
    fn a_seek_before_the_first_delivery_moves_the_prefix_back() {
        let mut acks = Acks::at(3);
        acks.seek(1);
        acks.deliver(1, 4, 1..5);
        assert_eq!(acks.acknowledge(3), None, "1 and 2 are unacknowledged");
        assert_eq!(acks.acknowledge(1), Some(2));
        assert_eq!(acks.acknowledge(2), Some(4));
    }

    #[test]
    fn the_prefix_matches_a_simple_model_for_random_ack_orders() {
        use cursus_net::{Randomness, SplitMix};
        let random = SplitMix::seeded(7);
        for _ in 0..200 {
            let count = 1 + random.below(40);
            let offsets: Vec<u64> = (0..count).filter(|_| random.below(4) > 0).collect();
            let Some((&first, &last)) = offsets.first().zip(offsets.last()) else { continue };
            let mut acks = Acks::at(0);
            acks.deliver(first, last, offsets.iter().copied());
            let mut open = offsets.clone();
            while !open.is_empty() {
                let offset = open.swap_remove(random.below(open.len() as u64) as usize);
                acks.acknowledge(offset);
                let expected = open.iter().min().copied().unwrap_or(last + 1);
                assert!(
                    acks.done <= expected && !(acks.done..expected).any(|offset| offsets.contains(&offset)),
                    "{acks:?}, expected {expected} of {offsets:?}"
                );
            }
        }
    }
}
