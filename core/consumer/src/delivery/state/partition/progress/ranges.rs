//! Disjoint ranges of offsets, each with a value.
//!
//! Every handler call changes these several times, usually at one end of the last range. That range is therefore kept
//! outside the map of the others.

use std::collections::{BTreeMap, btree_map::Entry};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

/// Adjacent ranges with equal values are merged. Without a value, this is a set of offsets.
#[derive(Debug)]
pub(super) struct Ranges<V = ()> {
    /// The start and the value of each range, by its end. Moving a start needs no removal and insertion then.
    map: BTreeMap<u64, (u64, V)>,
    /// A range after all those in the map.
    tail: Option<(Range<u64>, V)>,
}

impl<V> Default for Ranges<V> {
    fn default() -> Self {
        Self { map: BTreeMap::new(), tail: None }
    }
}

impl<V: Copy + PartialEq> Ranges<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.tail.is_none() && self.map.is_empty()
    }

    /// The number of ranges.
    pub(super) fn len(&self) -> usize {
        self.map.len() + usize::from(self.tail.is_some())
    }

    pub(super) fn first(&self) -> Option<(Range<u64>, V)> {
        if self.map.is_empty() { self.tail.clone() } else { self.map.first_key_value().map(entry) }
    }

    pub(super) fn last(&self) -> Option<(Range<u64>, V)> {
        self.tail.clone().or_else(|| self.map.last_key_value().map(entry))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<u64>, V)> {
        self.map.iter().map(entry).chain(self.tail.clone())
    }

    /// Returns the range that contains `offset`.
    pub(super) fn get(&self, offset: u64) -> Option<(Range<u64>, V)> {
        self.first_ending_after(offset).filter(|(range, _)| range.start <= offset)
    }

    /// The parts of `offsets` that are in a range.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let mut rest = offsets;
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let (range, _) = self.first_ending_after(rest.start)?;
            let part = range.start.max(rest.start)..range.end.min(rest.end);
            rest.start = range.end;
            (!part.is_empty()).then_some(part)
        })
    }

    /// The parts of `offsets` that are in no range.
    pub(super) fn gaps(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        let mut start = offsets.start;
        for part in self.within(offsets.clone()) {
            gaps.push(start..part.start);
            start = part.end;
        }
        gaps.push(start..offsets.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    /// Adds a range, which replaces whatever it overlaps.
    #[inline]
    pub(super) fn insert(&mut self, offsets: Range<u64>, value: V) {
        if offsets.is_empty() {
            return;
        }
        if let Some((tail, old)) = &mut self.tail
            && tail.end == offsets.start
            && *old == value
        {
            tail.end = offsets.end;
        } else if self.last().is_none_or(|(last, _)| last.end < offsets.start) {
            self.move_tail_to_map();
            self.tail = Some((offsets, value));
        } else if self.is_tail_alone_within(&offsets) {
            self.tail = Some((offsets, value));
        } else {
            self.change_map(|ranges| ranges.insert_into_map(offsets, value));
        }
    }

    fn is_tail_alone_within(&self, offsets: &Range<u64>) -> bool {
        let is_within = |(tail, _): &(Range<u64>, V)| offsets.start <= tail.start && tail.end <= offsets.end;
        self.map.is_empty() && self.tail.as_ref().is_some_and(is_within)
    }

    #[inline]
    pub(super) fn remove(&mut self, offsets: Range<u64>) {
        match &mut self.tail {
            Some((tail, _)) if tail.start == offsets.start && offsets.end >= tail.end => self.tail = None,
            Some((tail, _)) if tail.start == offsets.start => tail.start = tail.start.max(offsets.end),
            Some((tail, _)) if tail.start >= offsets.end => self.remove_from_map(offsets),
            _ => self.change_map(|ranges| ranges.remove_from_map(offsets)),
        }
    }

    pub(super) fn clear(&mut self) {
        self.map.clear();
        self.tail = None;
    }

    /// Makes a change while all ranges are in the map.
    #[inline(never)]
    fn change_map(&mut self, change: impl FnOnce(&mut Self)) {
        self.move_tail_to_map();
        change(self);
        self.tail = self.map.pop_last().map(|(end, (start, value))| (start..end, value));
    }

    fn move_tail_to_map(&mut self) {
        if let Some((tail, value)) = self.tail.take() {
            self.map.insert(tail.end, (tail.start, value));
        }
    }

    fn insert_into_map(&mut self, offsets: Range<u64>, value: V) {
        self.remove_from_map(offsets.clone());

        let mut start = offsets.start;
        if let Entry::Occupied(previous) = self.map.entry(start)
            && previous.get().1 == value
        {
            start = previous.remove().0;
        }
        if let Some((_, next)) = self.map.range_mut((Excluded(offsets.end), Unbounded)).next()
            && *next == (offsets.end, value)
        {
            next.0 = start;
        } else {
            self.map.insert(offsets.end, (start, value));
        }
    }

    fn remove_from_map(&mut self, offsets: Range<u64>) {
        while !offsets.is_empty()
            && let Some((&end, found)) = self.map.range_mut((Excluded(offsets.start), Unbounded)).next()
            && found.0 < offsets.end
        {
            let (start, value) = *found;
            if end > offsets.end {
                found.0 = offsets.end;
            } else {
                self.map.remove(&end);
            }
            if start < offsets.start {
                self.map.insert(offsets.start, (start, value));
            }
            if end >= offsets.end {
                return;
            }
        }
    }

    fn first_ending_after(&self, offset: u64) -> Option<(Range<u64>, V)> {
        match &self.tail {
            Some((tail, _)) if tail.start <= offset => self.tail.clone().filter(|(tail, _)| tail.end > offset),
            _ => self.map.range((Excluded(offset), Unbounded)).next().map(entry).or_else(|| self.tail.clone()),
        }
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
