//! Chooses the partition that gets a free slot, so that slow or failing calls cannot take the slots of the others.
//!
//! The slot goes to the topic with the fewest running calls, and there to the partition with the fewest. Ties go in turn.
//! Partitions of each [`Standing`] are ranked separately. Otherwise a topic's healthy calls would count against its one
//! troubled partition, which would lose every slot that it may have to a topic that is down.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use slab::Slab;

use super::min_tree::MinTree;
use crate::batch::AssignmentEpoch;

/// A partition's health, judged by its calls. A backoff paces all partitions but the healthy ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has no waiting record. If the run backs off, a call that started since then has succeeded too.
    Healthy,
    /// The run backs off, and one call may show that the partition is healthy. Either it has no waiting record and has
    /// started no call since then, or it has been healthy since then, and its next call is the first retry after a reset.
    Untried,
    /// Any other partition.
    Troubled,
}

/// The state of a partition, as far as the choice depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) standing: Standing,
    /// A call needs only a slot.
    pub(super) is_ready: bool,
    pub(super) running: usize,
}

impl Claim {
    const NONE: Self = Self { standing: Standing::Healthy, is_ready: false, running: 0 };
}

/// Identifies a partition in a [`FairShare`].
#[derive(Debug, Clone, Copy)]
pub(super) struct ShareKey {
    topic: usize,
    partition: usize,
}

/// The position of a ready topic or partition. The lowest goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    running: usize,
    /// The number of its latest call, counted over the whole run.
    last_call: u64,
    index: usize,
}

/// The topics of the run, or the partitions of a topic, that have one standing.
#[derive(Default)]
struct Group {
    ready: MinTree<Rank>,
    running: usize,
    last_call: u64,
}

struct PartitionShare {
    epoch: AssignmentEpoch,
    claim: Claim,
    last_call: u64,
}

#[derive(Default)]
struct TopicShare {
    partitions: Slab<PartitionShare>,
    /// By standing.
    groups: [Group; 3],
}

/// The first ready partition of one standing.
#[derive(Clone, Copy)]
struct Candidate {
    key: ShareKey,
    rank: Rank,
}

pub(super) struct FairShare {
    /// The slots that troubled partitions may hold while a healthy one is ready.
    max_troubled: usize,
    topics: Slab<TopicShare>,
    topic_indexes: BTreeMap<Topic, usize>,
    /// By standing.
    groups: [Group; 3],
    calls: u64,
    ready_partitions: usize,
}

impl FairShare {
    pub(super) fn new(concurrency: usize) -> Self {
        Self {
            max_troubled: (concurrency / 2).max(1),
            topics: Slab::new(),
            topic_indexes: BTreeMap::new(),
            groups: Default::default(),
            calls: 0,
            ready_partitions: 0,
        }
    }

    pub(super) fn add(&mut self, topic: &Topic, epoch: AssignmentEpoch) -> ShareKey {
        let topic =
            *self.topic_indexes.entry(topic.clone()).or_insert_with(|| self.topics.insert(TopicShare::default()));
        let partition =
            self.topics[topic].partitions.insert(PartitionShare { epoch, claim: Claim::NONE, last_call: 0 });
        ShareKey { topic, partition }
    }

    pub(super) fn remove(&mut self, topic: &Topic, key: ShareKey) {
        self.update(key, Claim::NONE);
        let partitions = &mut self.topics[key.topic].partitions;
        partitions.remove(key.partition);
        if partitions.is_empty() {
            self.topics.remove(key.topic);
            self.topic_indexes.remove(topic);
        }
    }

    /// Notes a partition's state. If it has one more running call than before, it has had its turn.
    #[inline]
    pub(super) fn update(&mut self, key: ShareKey, claim: Claim) {
        let topic = &mut self.topics[key.topic];
        let partition = &mut topic.partitions[key.partition];
        let previous = std::mem::replace(&mut partition.claim, claim);
        if claim == previous {
            return;
        }
        let (from, to) = (previous.standing as usize, claim.standing as usize);
        if claim.running > previous.running {
            self.calls += 1;
            partition.last_call = self.calls;
            topic.groups[from].last_call = self.calls;
        }
        for groups in [&mut topic.groups, &mut self.groups] {
            groups[from].running -= previous.running;
            groups[to].running += claim.running;
        }
        self.ready_partitions = self.ready_partitions + usize::from(claim.is_ready) - usize::from(previous.is_ready);
        let rank = Rank { running: claim.running, last_call: partition.last_call, index: key.partition };
        self.set_rank(key, claim.standing, claim.is_ready.then_some(rank));
        if from != to {
            self.set_rank(key, previous.standing, None);
        }
    }

    /// Ranks a partition within its topic, and then that topic.
    #[inline]
    fn set_rank(&mut self, key: ShareKey, standing: Standing, rank: Option<Rank>) {
        let group = &mut self.topics[key.topic].groups[standing as usize];
        group.ready.set(key.partition, rank);
        let topic_rank = Rank { running: group.running, last_call: group.last_call, index: key.topic };
        self.groups[standing as usize].ready.set(key.topic, group.ready.min().and(Some(topic_rank)));
    }

    pub(super) fn ready_partitions(&self) -> usize {
        self.ready_partitions
    }

    /// The running calls of the partitions that have this standing.
    #[inline]
    pub(super) fn running(&self, standing: Standing) -> usize {
        self.groups[standing as usize].running
    }

    /// The partition of the next call, and its standing. A healthy partition goes before those whose standing
    /// `is_held` by a backoff.
    #[inline]
    pub(super) fn next(&self, is_held: impl Fn(Standing) -> bool) -> Option<(AssignmentEpoch, Standing)> {
        let candidates = [self.first(Standing::Healthy), self.first(Standing::Untried), self.first(Standing::Troubled)];
        let chosen = match candidates {
            [Some(healthy), Some(_), _] if is_held(Standing::Untried) => healthy,
            // One call can free this partition from the backoff.
            [_, Some(untried), _] => untried,
            [Some(healthy), None, _] if is_held(Standing::Troubled) => healthy,
            [Some(healthy), None, Some(troubled)] if self.precedes(troubled, healthy) => troubled,
            [healthy, None, troubled] => healthy.or(troubled)?,
        };
        let partition = &self.topics[chosen.key.topic].partitions[chosen.key.partition];
        Some((partition.epoch, partition.claim.standing))
    }

    #[inline]
    fn first(&self, standing: Standing) -> Option<Candidate> {
        let topic = self.groups[standing as usize].ready.min()?.index;
        let rank = self.topics[topic].groups[standing as usize].ready.min()?;
        Some(Candidate { key: ShareKey { topic, partition: rank.index }, rank })
    }

    fn precedes(&self, troubled: Candidate, healthy: Candidate) -> bool {
        let order = |candidate: Candidate| {
            let topic_running: usize = self.topics[candidate.key.topic].groups.iter().map(|it| it.running).sum();
            (topic_running, candidate.rank)
        };
        self.running(Standing::Troubled) < self.max_troubled && order(troubled) < order(healthy)
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Healthy, Troubled, Untried};
    use super::*;

    /// A partition's topic, standing and running calls, and whether it is ready.
    type Row = (&'static str, Standing, usize, bool);

    /// A rule, the partitions of a run with 8 slots, the standings that a backoff holds now, and the chosen row.
    type Case = (&'static str, &'static [Row], &'static [Standing], Option<u64>);

    /// Gives each partition its row's index as the epoch. Those with running calls have had their turns in that order.
    fn share(concurrency: usize, rows: &[Row]) -> (FairShare, Vec<(ShareKey, Claim)>) {
        let (mut share, mut partitions) = (FairShare::new(concurrency), Vec::new());
        for (index, &(topic, standing, running, is_ready)) in (0..).zip(rows) {
            let key = share.add(&Topic::new(topic).unwrap(), AssignmentEpoch(index));
            let claim = Claim { standing, is_ready, running };
            share.update(key, Claim { running: 0, ..claim });
            share.update(key, claim);
            partitions.push((key, claim));
        }
        (share, partitions)
    }

    #[test]
    fn a_free_slot_goes_to_the_partition_that_the_rules_name() {
        let table: &[Case] = &[
            ("none is ready", &[("a", Healthy, 1, false)], &[], None),
            ("fewest calls", &[("a", Healthy, 2, true), ("a", Healthy, 1, true)], &[], Some(1)),
            ("a tie goes in turn", &[("a", Healthy, 1, true), ("a", Healthy, 1, true)], &[], Some(0)),
            ("only ready ones", &[("a", Healthy, 0, false), ("a", Healthy, 5, true)], &[], Some(1)),
            (
                "the topic comes first",
                &[("a", Healthy, 3, false), ("a", Healthy, 0, true), ("b", Healthy, 2, true)],
                &[],
                Some(2),
            ),
            ("a troubled one has its share", &[("a", Healthy, 4, true), ("a", Troubled, 3, true)], &[], Some(1)),
            ("and no more", &[("a", Healthy, 1, true), ("b", Troubled, 2, true)], &[], Some(0)),
            (
                "troubled ones hold at most half",
                &[("a", Troubled, 4, false), ("a", Troubled, 0, true), ("a", Healthy, 3, true)],
                &[],
                Some(2),
            ),
            ("unless no other is ready", &[("a", Troubled, 7, true), ("a", Healthy, 0, false)], &[], Some(0)),
            (
                "healthy calls do not count against a troubled partition",
                &[("a", Troubled, 1, true), ("b", Troubled, 0, true), ("b", Healthy, 6, true)],
                &[],
                Some(1),
            ),
            (
                "an untried one goes first",
                &[("a", Troubled, 0, true), ("a", Healthy, 0, true), ("b", Untried, 3, true)],
                &[],
                Some(2),
            ),
            (
                "a backoff holds no healthy one",
                &[("a", Troubled, 0, true), ("a", Untried, 0, true), ("b", Healthy, 7, true)],
                &[Untried, Troubled],
                Some(2),
            ),
            (
                "an untried one is held for less time",
                &[("a", Troubled, 0, true), ("a", Untried, 0, true), ("b", Healthy, 7, true)],
                &[Troubled],
                Some(1),
            ),
            ("the gate gets to hold the others", &[("a", Troubled, 0, true)], &[Untried, Troubled], Some(0)),
        ];
        for &(rule, rows, held, expected) in table {
            let chosen = share(8, rows).0.next(|standing| held.contains(&standing));
            assert_eq!(chosen.map(|(epoch, _)| epoch.0), expected, "{rule}");
        }
    }

    #[test]
    fn a_single_slot_goes_round_the_topics_and_their_partitions() {
        let table: [(&[Row], _); 2] = [
            (&[("a", Healthy, 0, true), ("a", Healthy, 0, true), ("b", Healthy, 0, true)], [0, 2, 1, 2, 0, 2]),
            (&[("a", Healthy, 0, true), ("a", Troubled, 0, true)], [0, 1, 0, 1, 0, 1]),
        ];
        for (rows, expected) in table {
            let (mut share, partitions) = share(1, rows);
            let calls = [(); 6].map(|()| {
                let chosen = share.next(|_| false).unwrap().0.0;
                let (key, claim) = partitions[chosen as usize];
                share.update(key, Claim { running: 1, ..claim });
                share.update(key, claim);
                chosen
            });
            assert_eq!(calls, expected);
        }
    }

    #[test]
    fn calls_follow_their_partition_to_another_standing_and_leave_with_it() {
        let (mut share, partitions) = share(8, &[("a", Healthy, 3, true)]);
        let (key, claim) = partitions[0];
        share.update(key, Claim { standing: Troubled, ..claim });
        assert_eq!((share.running(Healthy), share.running(Troubled)), (0, 3));
        assert_eq!(share.next(|_| true), Some((AssignmentEpoch(0), Troubled)));
        share.remove(&Topic::new("a").unwrap(), key);
        assert_eq!((share.running(Troubled), share.next(|_| false), share.topics.len()), (0, None, 0));
    }
}
