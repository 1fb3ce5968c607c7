//! Disjoint ranges of offsets, each with a value.
//!
//! Every handler call changes these several times, usually by moving the start of a range. A map that is keyed by the end
//! does that in place, whereas a general range map removes and inserts entries.

use std::collections::{BTreeMap, btree_map::Entry};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

/// The start and the value of each range, by its end. Adjacent ranges with equal values are merged. Without a value, this is
/// a set of offsets.
#[derive(Debug)]
pub(super) struct Ranges<V = ()>(BTreeMap<u64, (u64, V)>);

impl<V> Default for Ranges<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V: Copy + PartialEq> Ranges<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of ranges.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn first(&self) -> Option<(Range<u64>, V)> {
        self.0.first_key_value().map(entry)
    }

    pub(super) fn last(&self) -> Option<(Range<u64>, V)> {
        self.0.last_key_value().map(entry)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u64>, V)> {
        self.0.iter().map(entry)
    }

    /// Returns the range that contains `offset`.
    pub(super) fn get(&self, offset: u64) -> Option<(Range<u64>, V)> {
        self.ending_after(offset).next().filter(|(range, _)| range.start <= offset)
    }

    /// The parts of `offsets` that are in a range.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        self.ending_after(offsets.start)
            .map(move |(range, _)| range.start.max(offsets.start)..range.end.min(offsets.end))
            .take_while(|part| !part.is_empty())
    }

    /// The parts of `offsets` that are in no range.
    pub(super) fn gaps(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        let (mut gaps, mut start) = (Vec::new(), offsets.start);
        for part in self.within(offsets.clone()) {
            gaps.push(start..part.start);
            start = part.end;
        }
        gaps.push(start..offsets.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    /// Adds a range, which replaces whatever it overlaps.
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        if offsets.is_empty() {
            return;
        }
        let mut start = offsets.start;
        let is_last = self.last().is_none_or(|(last, _)| last.end <= start);
        if !is_last {
            self.remove(offsets.clone());
        }
        if let Entry::Occupied(previous) = self.0.entry(start)
            && previous.get().1 == value
        {
            start = previous.remove().0;
        }
        if !is_last
            && let Some((_, next)) = self.0.range_mut((Excluded(offsets.end), Unbounded)).next()
            && *next == (offsets.end, value)
        {
            next.0 = start;
        } else {
            self.0.insert(offsets.end, (start, value));
        }
    }

    pub(super) fn remove(&mut self, offsets: Range<u64>) {
        while !offsets.is_empty()
            && let Some((&end, found)) = self.0.range_mut((Excluded(offsets.start), Unbounded)).next()
            && found.0 < offsets.end
        {
            let (start, value) = *found;
            if end > offsets.end {
                found.0 = offsets.end;
            } else {
                self.0.remove(&end);
            }
            if start < offsets.start {
                self.0.insert(offsets.start, (start, value));
            }
            if end >= offsets.end {
                return;
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    fn ending_after(&self, offset: u64) -> impl Iterator<Item = (Range<u64>, V)> {
        self.0.range((Excluded(offset), Unbounded)).map(entry)
    }
}

fn entry<V: Copy>((end, (start, value)): (&u64, &(u64, V))) -> (Range<u64>, V) {
    (*start..*end, *value)
}

#[cfg(test)]
mod tests {
    use cursus_net::{Randomness as _, SplitMix};

    use super::*;

    const END: u64 = 24;

    #[test]
    fn ranges_agree_with_a_value_per_offset() {
        let random = SplitMix::seeded(1);
        let draw = || random.below(END)..random.below(END + 1);
        let (mut ranges, mut model) = (Ranges::default(), [None; END as usize]);
        for _ in 0..20_000 {
            let (offsets, value) = (draw(), random.below(3).checked_sub(1));
            offsets.clone().for_each(|offset| model[offset as usize] = value);
            match value {
                Some(value) => ranges.insert(offsets, value),
                None => ranges.remove(offsets),
            }

            let all: Vec<_> = (0..END).collect();
            let runs = all.chunk_by(|a, b| model[*a as usize] == model[*b as usize]);
            let runs = runs.filter_map(|run| Some((run[0]..run[0] + run.len() as u64, model[run[0] as usize]?)));
            assert_eq!(ranges.iter().collect::<Vec<_>>(), runs.collect::<Vec<_>>());
            assert!((0..END).map(|offset| ranges.get(offset).map(|(_, value)| value)).eq(model));

            let asked = draw();
            let (present, absent): (Vec<_>, Vec<_>) = asked.clone().partition(|it| model[*it as usize].is_some());
            assert!(ranges.within(asked.clone()).flatten().eq(present));
            assert!(ranges.gaps(asked).into_iter().flatten().eq(absent));
        }
    }
}
