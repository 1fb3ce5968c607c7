//! The processed and committed offsets that the consumer remembers from one assignment of a topic to the next.

use std::collections::BTreeMap;

use super::reset::{OffsetResolver, Starts};
use super::start::StartLookup;
use crate::types::{OffsetMap, TopicPartition};

/// Whether a group may be recreated once the consumer's membership has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupFate {
    Remains,
    MayBeRecreated,
}

#[derive(Default)]
pub(crate) struct Handover {
    /// Offsets that were processed under an ended assignment. They are committed if the partition is assigned again.
    carried: OffsetMap,
    /// Carried offsets that must never be committed. A close before the next assignment reports them.
    discarded: OffsetMap,
    /// The group no longer exists, so the offsets of the assignment that is ending must not be kept for the next one
    /// either.
    is_group_gone: bool,
    /// The last committed offsets seen. If the coordinator later reports a lower one, its state may be out of date.
    known: OffsetMap,
    /// The offsets given with a manual assignment.
    chosen: BTreeMap<u32, u64>,
}

impl Handover {
    pub(crate) fn is_carrying(&self) -> bool {
        !self.carried.is_empty()
    }

    pub(crate) fn carry(&mut self, processed: BTreeMap<TopicPartition, u64>) {
        self.carried.extend(processed);
    }

    pub(crate) fn set_carried(&mut self, partition: TopicPartition, processed: Option<u64>) {
        match processed {
            Some(offset) => self.carried.insert(partition, offset),
            None => self.carried.remove(&partition),
        };
    }

    pub(crate) fn choose(&mut self, chosen: &BTreeMap<TopicPartition, Option<u64>>) {
        self.chosen = chosen.iter().filter_map(|(name, offset)| Some((name.partition, (*offset)?))).collect();
    }

    pub(crate) fn lookup(&self, resolver: OffsetResolver, partitions: Vec<u32>, defers_reset: bool) -> StartLookup {
        StartLookup {
            resolver,
            partitions,
            carried: self.carried.clone(),
            known: self.known.clone(),
            chosen: self.chosen.clone(),
            defers_reset,
        }
    }

    /// Records the committed offsets found for a new assignment. Returns the processed offsets that remain uncommitted,
    /// because they were discarded or their partitions were not assigned again.
    pub(crate) fn complete(&mut self, starts: &Starts) -> OffsetMap {
        let mut carried = self.take_carried();
        carried.retain(|partition, _| !starts.contains_key(partition));
        carried.append(&mut self.discarded);
        for (partition, start) in starts {
            match start.committed {
                Some(committed) => self.known.insert(partition.clone(), committed),
                None => self.known.remove(partition),
            };
        }
        carried
    }

    /// Removes the processed offsets kept from earlier assignments, and returns those that are not known to be
    /// committed.
    pub(crate) fn take_carried(&mut self) -> BTreeMap<TopicPartition, u64> {
        let known = &self.known;
        let mut carried = std::mem::take(&mut self.carried);
        carried.retain(|partition, offset| known.get(partition).is_none_or(|known| known < offset));
        carried
    }

    /// Like [`take_carried`](Self::take_carried), but includes the discarded offsets, so the result must not be committed.
    pub(crate) fn take_uncommitted(&mut self) -> OffsetMap {
        let mut uncommitted = std::mem::take(&mut self.discarded);
        uncommitted.extend(self.take_carried());
        uncommitted
    }

    pub(crate) fn note_committed(&mut self, partition: &TopicPartition, offset: u64) {
        let known = self.known.entry(partition.clone()).or_insert(offset);
        *known = (*known).max(offset);
        if self.discarded.get(partition).is_some_and(|discarded| *discarded <= offset) {
            self.discarded.remove(partition);
        }
    }

    /// Keeps offsets that must not be committed again, for a close to report unless a pending commit of them succeeds.
    pub(crate) fn discard(&mut self, offsets: OffsetMap) {
        self.discarded.extend(offsets);
    }

    /// Discards all offsets, because the group no longer exists.
    pub(crate) fn forget(&mut self) {
        self.discarded = self.take_uncommitted();
        self.known.clear();
        self.is_group_gone = true;
    }

    /// Call it when the membership ends. Discards the remembered offsets if the group is gone or may be recreated: they
    /// could then refer to a deleted log, and committing them would skip records of the new one.
    pub(crate) fn end_membership(&mut self, fate: GroupFate) {
        if self.is_group_gone || fate == GroupFate::MayBeRecreated {
            self.forget();
            self.is_group_gone = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;

    use super::*;

    #[test]
    fn processed_offsets_are_carried_until_they_are_committed() {
        let [a, b, c] = [0, 1, 2].map(|number| TopicPartition::new(Topic::new("t").unwrap(), number));
        let mut handover = Handover::default();
        handover.carry([(&a, 5), (&b, 5), (&c, 5)].map(|(name, offset)| (name.clone(), offset)).into());
        handover.set_carried(b, None);
        handover.set_carried(c.clone(), Some(7));
        handover.note_committed(&a, 5);
        handover.note_committed(&a, 3);
        handover.note_committed(&c, 6);
        assert!(handover.is_carrying());
        assert_eq!(handover.take_carried(), [(c.clone(), 7)].into());
        assert!(!handover.is_carrying());
        handover.carry([(a.clone(), 4), (c, 8)].into());
        handover.forget();
        assert!(!handover.is_carrying(), "the group is gone");
        handover.carry([(a.clone(), 4)].into());
        assert_eq!(handover.take_carried(), [(a, 4)].into(), "its committed offsets are forgotten too");
    }

    #[test]
    fn a_discarded_offset_is_not_reported_once_it_is_committed() {
        let [a, b] = [0, 1].map(|number| TopicPartition::new(Topic::new("t").unwrap(), number));
        let mut handover = Handover::default();
        handover.discard([(a.clone(), 5), (b.clone(), 5)].into());
        handover.note_committed(&a, 5);
        handover.note_committed(&b, 4);
        assert_eq!(handover.take_uncommitted(), [(b, 5)].into());
    }

    #[test]
    fn discarded_offsets_are_reported_until_the_next_assignment_but_never_carried() {
        let processed = OffsetMap::from([(TopicPartition::new(Topic::new("t").unwrap(), 0), 5)]);
        let after_expiry = || {
            let mut handover = Handover::default();
            handover.carry(processed.clone());
            handover.end_membership(GroupFate::MayBeRecreated);
            handover.end_membership(GroupFate::MayBeRecreated);
            assert!(handover.take_carried().is_empty());
            handover
        };
        assert_eq!(after_expiry().take_uncommitted(), processed);

        let mut reassigned = after_expiry();
        assert_eq!(reassigned.complete(&Starts::new()), processed);
        assert!(reassigned.take_uncommitted().is_empty());
    }
}
