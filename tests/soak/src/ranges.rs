//! Sets of offsets as ranges.

use std::collections::BTreeMap;
use std::ops::Range;

/// A set of offsets, as disjoint, non-adjacent ranges keyed by their start.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    /// Adds offsets, and gives how many of them are new.
    pub(crate) fn add(&mut self, added: Range<u64>) -> u64 {
        if added.is_empty() {
            return 0;
        }
        let (mut start, mut end) = (added.start, added.end);
        let mut known = 0;
        // Merge all overlapping and adjacent ranges.
        while let Some((&from, &to)) = self.0.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            known += to.min(added.end).saturating_sub(from.max(added.start));
            start = start.min(from);
            end = end.max(to);
            self.0.remove(&from);
        }
        self.0.insert(start, end);
        (added.end - added.start) - known
    }

    /// Whether all of these are in it.
    pub(crate) fn has(&self, range: Range<u64>) -> bool {
        self.0.range(..=range.start).next_back().is_some_and(|(_, to)| *to >= range.end)
    }

    /// The gaps below `end`.
    pub(crate) fn missing(&self, end: u64) -> Vec<Range<u64>> {
        let mut missing = Vec::new();
        let mut next = 0;
        for (&from, &to) in &self.0 {
            if next < from.min(end) {
                missing.push(next..from.min(end));
            }
            next = to;
        }
        if next < end {
            missing.push(next..end);
        }
        missing
    }

    /// The last offset plus one.
    pub(crate) fn end(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(_, to)| *to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_offsets_are_counted() {
        let mut ranges = Ranges::default();
        assert_eq!(ranges.add(10..20), 10);
        assert_eq!(ranges.add(10..20), 0);
        assert_eq!(ranges.add(15..25), 5);
        assert_eq!(ranges.add(30..40), 10);
        assert_eq!(ranges.add(5..45), 5 + 5 + 5);
        assert_eq!(ranges.add(45..45), 0);
        assert_eq!((ranges.missing(50), ranges.end()), (vec![0..5, 45..50], 45));
    }

    #[test]
    fn neighbours_become_one_range() {
        let mut ranges = Ranges::default();
        for from in [0, 20, 10] {
            assert_eq!(ranges.add(from..from + 10), 10);
        }
        assert_eq!(ranges.0.len(), 1);
        assert_eq!(ranges.missing(30), []);
    }

    #[test]
    fn gaps_are_found_at_any_position() {
        let mut ranges = Ranges::default();
        assert_eq!(ranges.missing(0), []);
        assert_eq!(ranges.missing(3), [0..3]);
        ranges.add(2..4);
        ranges.add(6..9);
        assert_eq!(ranges.missing(12), [0..2, 4..6, 9..12]);
        assert_eq!(ranges.missing(5), [0..2, 4..5]);
        assert_eq!(ranges.missing(1), [0..1]);
    }

    #[test]
    fn ranges_match_a_plain_set() {
        let random = cursus_net::SplitMix::seeded(5);
        let below = |bound| cursus_net::Randomness::below(&random, bound);
        for _ in 0..200 {
            let (mut ranges, mut plain) = (Ranges::default(), std::collections::BTreeSet::new());
            for _ in 0..20 {
                let from = below(60);
                let added = from..from + below(12);
                let fresh = added.clone().filter(|offset| plain.insert(*offset)).count() as u64;
                assert_eq!(ranges.add(added), fresh);
            }
            let missing: Vec<u64> = ranges.missing(80).into_iter().flatten().collect();
            assert_eq!(missing, (0..80).filter(|offset| !plain.contains(offset)).collect::<Vec<_>>());
        }
    }
}
