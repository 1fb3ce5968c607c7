//! Counts a partition's failures in a row.

use std::collections::BTreeMap;
use std::ops::Range;

/// The count for `max_consecutive_failures`: the records or batches of a partition that were given up with no other
/// record between them. It takes the window's sequence numbers, because offsets have gaps.
#[derive(Default)]
pub(super) struct ConsecutiveFailures {
    count: u32,
    /// The first record after the counted ones.
    next: u64,
    /// The ends of the ranges after `next` that were given up, by their start. Batches of different keys interleave.
    ahead: BTreeMap<u64, u64>,
}

impl ConsecutiveFailures {
    /// Continues the count of an earlier assignment.
    pub(super) fn after(count: u32) -> Self {
        Self { count, ..Self::default() }
    }

    /// How many failures directly precede this record.
    pub(super) fn before(&self, record: u64) -> u32 {
        if record == self.next { self.count } else { 0 }
    }

    /// Counts one record or batch, and returns the new count. They must be added in the order of their first records.
    pub(super) fn add(&mut self, records: &[Range<u64>]) -> u32 {
        let Some(first) = records.first() else { return self.count };
        self.count = self.before(first.start).saturating_add(1);
        self.next = first.start;
        self.ahead = self.ahead.split_off(&first.start);
        self.ahead.extend(records.iter().map(|range| (range.start, range.end)));
        while let Some(end) = self.ahead.remove(&self.next) {
            self.next = end;
        }
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_batches_are_consecutive_unless_another_record_lies_between() {
        let mut failures = ConsecutiveFailures::default();
        failures.add(&[3..4, 5..6]);
        assert_eq!(failures.before(4), 1);
        failures.add(&[4..5, 8..9]);
        assert_eq!((failures.before(6), failures.before(7)), (2, 0));
        failures.add(&[7..8, 9..10]);
        assert_eq!(failures.before(10), 1);
    }
}
