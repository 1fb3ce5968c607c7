//! Chooses the partition that gets a free slot, so that slow or failing calls cannot take the slots of the others.
//!
//! The slot goes to the topic with the fewest running calls, and there to the partition with the fewest. Ties go in turn.
//! Partitions of each [`PartitionHealth`] are ranked separately. Otherwise a topic's healthy calls would count against its
//! one troubled partition, which would lose every slot that it may have to a topic that is down.
//!
//! No call is interrupted, so a slot is kept free for a topic without a running call.
//!
//! One slot is kept free in a run of at least four. From 16 slots on, two are kept if there are two such topics, so
//! that a second slow topic leaves one to a third.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use slab::Slab;

use super::min_tree::{Entry, MinTree};
use crate::batch::AssignmentEpoch;
use crate::handler::retry::PartitionHealth;

/// The most slots that are kept free for topics without a running call, however many of those there are.
const MAX_RESERVED: usize = 2;

/// The state of a partition, as far as the choice depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) health: PartitionHealth,
    /// A call needs only a slot.
    pub(crate) is_ready: bool,
    pub(crate) running: usize,
}

impl Claim {
    const NONE: Self = Self { health: PartitionHealth::Healthy, is_ready: false, running: 0 };

    fn is_active(self) -> bool {
        self.is_ready || self.running > 0
    }
}

/// Identifies a partition in a [`FairShare`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShareKey {
    topic: usize,
    partition: usize,
}

/// The position of a ready topic or partition. The lowest goes first. Every call compares a dozen ranks, so the parts are
/// packed into one integer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank(u128);

impl Rank {
    /// `load` is the result of [`FairShare::load`] for its running calls, and `last_call` the number of its latest call,
    /// counted over the whole run.
    #[inline]
    fn new(load: usize, last_call: u64, index: usize) -> Self {
        Self((load as u128) << 96 | u128::from(last_call) << 32 | u128::from(index as u32))
    }

    #[inline]
    fn index(self) -> usize {
        self.0 as u32 as usize
    }
}

impl Entry for Rank {
    const VACANT: Self = Self(u128::MAX);
}

/// The topics of the run, or the partitions of a topic, that have one health.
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
    /// By health.
    groups: [Group; 3],
    running: usize,
    /// The partitions that are ready or have a running call.
    active_partitions: usize,
}

/// The first ready partition of one health.
#[derive(Clone, Copy)]
struct Candidate {
    key: ShareKey,
    rank: Rank,
}

pub(crate) struct FairShare {
    concurrency: usize,
    has_rate_limit: bool,
    /// The slots that troubled partitions may hold while a healthy one is ready.
    max_troubled: usize,
    topics: Slab<TopicShare>,
    topic_indexes: BTreeMap<Topic, usize>,
    /// By health.
    groups: [Group; 3],
    calls: u64,
    ready_partitions: usize,
    /// The topics that have a running call.
    busy_topics: usize,
    /// The topics that are ready or have a running call.
    active_topics: usize,
}

impl FairShare {
    pub(crate) fn new(concurrency: usize, has_rate_limit: bool) -> Self {
        Self {
            concurrency,
            has_rate_limit,
            max_troubled: (concurrency / 2).max(1),
            topics: Slab::new(),
            topic_indexes: BTreeMap::new(),
            groups: Default::default(),
            calls: 0,
            ready_partitions: 0,
            busy_topics: 0,
            active_topics: 0,
        }
    }

    pub(crate) fn add(&mut self, topic: &Topic, epoch: AssignmentEpoch) -> ShareKey {
        let entry = self.topic_indexes.entry(topic.clone());
        let topic = *entry.or_insert_with(|| self.topics.insert(TopicShare::default()));
        let share = PartitionShare { epoch, claim: Claim::NONE, last_call: 0 };
        let partition = self.topics[topic].partitions.insert(share);
        ShareKey { topic, partition }
    }

    pub(crate) fn remove(&mut self, topic: &Topic, key: ShareKey) {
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
    pub(crate) fn update(&mut self, key: ShareKey, claim: Claim) {
        let topic = &mut self.topics[key.topic];
        let partition = &mut topic.partitions[key.partition];
        let previous = std::mem::replace(&mut partition.claim, claim);
        if claim == previous {
            return;
        }

        let from = previous.health as usize;
        let to = claim.health as usize;
        if claim.running > previous.running {
            self.calls += 1;
            partition.last_call = self.calls;
            topic.groups[from].last_call = self.calls;
        }
        for groups in [&mut topic.groups, &mut self.groups] {
            groups[from].running -= previous.running;
            groups[to].running += claim.running;
        }

        let was_busy = topic.running > 0;
        let was_active = topic.active_partitions > 0;
        topic.running = topic.running + claim.running - previous.running;
        recount(&mut topic.active_partitions, previous.is_active(), claim.is_active());
        recount(&mut self.ready_partitions, previous.is_ready, claim.is_ready);
        recount(&mut self.busy_topics, was_busy, topic.running > 0);
        recount(&mut self.active_topics, was_active, topic.active_partitions > 0);

        let last_call = partition.last_call;
        let rivals = self.active_topics * topic.active_partitions;
        let rank = Rank::new(self.load(claim.running, rivals), last_call, key.partition);
        self.set_rank(key, claim.health, if claim.is_ready { rank } else { Rank::VACANT });
        if from != to {
            self.set_rank(key, previous.health, Rank::VACANT);
        }
    }

    /// Ranks a partition within its topic, and then that topic.
    #[inline]
    fn set_rank(&mut self, key: ShareKey, health: PartitionHealth, rank: Rank) {
        let load = self.load(self.topics[key.topic].groups[health as usize].running, self.active_topics);
        let group = &mut self.topics[key.topic].groups[health as usize];
        group.ready.set(key.partition, rank);

        let topic_rank = match group.ready.min() {
            Some(_) => Rank::new(load, group.last_call, key.topic),
            None => Rank::VACANT,
        };
        self.groups[health as usize].ready.set(key.topic, topic_rank);
    }

    /// The running calls that count against one of `rivals` topics or partitions. Under a rate limit, those below their
    /// equal share of the slots go in turn. Otherwise the one with the quickest calls would get nearly all of the rate.
    #[inline]
    fn load(&self, running: usize, rivals: usize) -> usize {
        if self.has_rate_limit && running * rivals < self.concurrency { 0 } else { running }
    }

    /// The slots that only a topic without a running call may take.
    #[inline]
    fn reserved(&self) -> usize {
        let most = if self.concurrency < 4 { 0 } else { (self.concurrency / 8).clamp(1, MAX_RESERVED) };
        most.min(self.topics.len() - self.busy_topics)
    }

    pub(crate) fn ready_partitions(&self) -> usize {
        self.ready_partitions
    }

    /// The running calls of the partitions that have this health.
    #[inline]
    pub(crate) fn running(&self, health: PartitionHealth) -> usize {
        self.groups[health as usize].running
    }

    /// The partition of the next call, and its health, while `used` slots are taken. A healthy partition goes before those
    /// that a backoff delays.
    #[inline]
    pub(crate) fn next(
        &self,
        used: usize,
        is_delayed: impl Fn(PartitionHealth) -> bool,
    ) -> Option<(AssignmentEpoch, PartitionHealth)> {
        let is_reserved = used < self.concurrency && self.concurrency - used <= self.reserved();
        if is_reserved && self.active_topics == self.busy_topics {
            return None;
        }
        let candidates = [PartitionHealth::Healthy, PartitionHealth::Untried, PartitionHealth::Troubled]
            .map(|it| self.first(it, is_reserved));
        let chosen = match candidates {
            [Some(healthy), Some(_), _] if is_delayed(PartitionHealth::Untried) => healthy,
            // One call can free this partition from the backoff.
            [_, Some(untried), _] => untried,
            [Some(healthy), None, _] if is_delayed(PartitionHealth::Troubled) => healthy,
            [Some(healthy), None, Some(troubled)] if self.precedes(troubled, healthy) => troubled,
            [healthy, None, troubled] => healthy.or(troubled)?,
        };
        let partition = &self.topics[chosen.key.topic].partitions[chosen.key.partition];
        Some((partition.epoch, partition.claim.health))
    }

    #[inline]
    fn first(&self, health: PartitionHealth, is_reserved: bool) -> Option<Candidate> {
        let ready = &self.groups[health as usize].ready;
        let is_eligible = |rank: &Rank| !is_reserved || self.topics[rank.index()].running == 0;
        let mut topic_rank = ready.min()?;
        if !is_eligible(&topic_rank) {
            topic_rank = ready.values().filter(is_eligible).min()?;
        }

        let topic = topic_rank.index();
        let rank = self.topics[topic].groups[health as usize].ready.min()?;
        Some(Candidate { key: ShareKey { topic, partition: rank.index() }, rank })
    }

    fn precedes(&self, troubled: Candidate, healthy: Candidate) -> bool {
        let order = |candidate: Candidate| {
            (self.load(self.topics[candidate.key.topic].running, self.active_topics), candidate.rank)
        };
        self.running(PartitionHealth::Troubled) < self.max_troubled && order(troubled) < order(healthy)
    }
}

/// Updates a count for one member that may have joined or left.
#[inline]
fn recount(count: &mut usize, was_counted: bool, is_counted: bool) {
    *count = *count + usize::from(is_counted) - usize::from(was_counted);
}

#[cfg(test)]
mod tests {
    use super::PartitionHealth::{Healthy, Troubled, Untried};
    use super::*;

    /// A partition's topic, health and running calls, and whether it is ready.
    type Row = (&'static str, PartitionHealth, usize, bool);

    /// A rule, the partitions of a run with 8 slots, the kinds of health that a backoff holds now, and the chosen row.
    type Case = (&'static str, &'static [Row], &'static [PartitionHealth], Option<u64>);

    /// Gives each partition its row's index as the epoch. Those with running calls have had their turns in that order.
    fn share(mut share: FairShare, rows: &[Row]) -> (FairShare, Vec<(ShareKey, Claim)>) {
        let mut partitions = Vec::new();
        for (index, &(topic, health, running, is_ready)) in (0..).zip(rows) {
            let key = share.add(&Topic::new(topic).unwrap(), AssignmentEpoch(index));
            let claim = Claim { health, is_ready, running };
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
            let chosen = share(FairShare::new(8, false), rows).0.next(0, |health| held.contains(&health));
            assert_eq!(chosen.map(|(epoch, _)| epoch.0), expected, "{rule}");
        }
    }

    #[test]
    fn the_last_slots_go_only_to_topics_without_a_running_call() {
        const IDLE: [Row; 3] = [("x", Healthy, 0, false), ("y", Healthy, 0, false), ("z", Healthy, 0, false)];
        let table: &[(&str, usize, &[Row], Option<u64>)] = &[
            ("one topic", 16, &[("a", Healthy, 15, true)], Some(0)),
            ("an idle topic", 16, &[("a", Healthy, 15, true), IDLE[0]], None),
            ("it needs only one", 16, &[("a", Healthy, 14, true), IDLE[0]], Some(0)),
            ("or none while it has a call", 16, &[("a", Healthy, 14, true), ("b", Healthy, 1, false)], Some(0)),
            ("two idle topics", 16, &[("a", Healthy, 14, true), IDLE[0], IDLE[1]], None),
            ("never more than two", 64, &[("a", Healthy, 61, true), IDLE[0], IDLE[1], IDLE[2]], Some(0)),
            ("only one of a few", 8, &[("a", Healthy, 6, true), IDLE[0], IDLE[1]], Some(0)),
            ("one of four", 4, &[("a", Healthy, 3, true), IDLE[0]], None),
            ("none of three", 3, &[("a", Healthy, 2, true), IDLE[0]], Some(0)),
            (
                "a busy topic's better health does not block it",
                16,
                &[("a", Troubled, 15, true), ("a", Untried, 0, true), ("b", Troubled, 0, true)],
                Some(2),
            ),
            (
                "nor does its better rank",
                16,
                &[("a", Troubled, 15, false), ("a", Healthy, 0, true), ("b", Healthy, 0, true)],
                Some(2),
            ),
        ];
        for &(rule, concurrency, rows, expected) in table {
            let used = rows.iter().map(|(_, _, running, _)| running).sum();
            let chosen = share(FairShare::new(concurrency, false), rows).0.next(used, |_| false);
            assert_eq!(chosen.map(|(epoch, _)| epoch.0), expected, "{rule}");
        }
    }

    #[test]
    fn under_a_rate_limit_those_below_their_share_of_the_slots_go_in_turn() {
        let table: [(&[Row], _); 4] = [
            (&[("a", Healthy, 3, true), ("b", Healthy, 1, true)], 0),
            (&[("a", Healthy, 3, true), ("a", Healthy, 1, true)], 0),
            (&[("b", Healthy, 0, true), ("a", Healthy, 4, true), ("b", Healthy, 1, false)], 0),
            (&[("a", Healthy, 0, false), ("a", Healthy, 8, true), ("a", Healthy, 1, true)], 2),
        ];
        for (rows, expected) in table {
            let chosen = share(FairShare::new(8, true), rows).0.next(5, |_| false);
            assert_eq!(chosen.map(|(epoch, _)| epoch.0), Some(expected), "{rows:?}");
        }
    }

    #[test]
    fn a_single_slot_goes_round_the_topics_and_their_partitions() {
        let table: [(&[Row], _); 2] = [
            (&[("a", Healthy, 0, true), ("a", Healthy, 0, true), ("b", Healthy, 0, true)], [0, 2, 1, 2, 0, 2]),
            (&[("a", Healthy, 0, true), ("a", Troubled, 0, true)], [0, 1, 0, 1, 0, 1]),
        ];
        for (rows, expected) in table {
            let (mut share, partitions) = share(FairShare::new(1, false), rows);
            let calls = [(); 6].map(|()| {
                let chosen = share.next(0, |_| false).unwrap().0.0;
                let (key, claim) = partitions[chosen as usize];
                share.update(key, Claim { running: 1, ..claim });
                share.update(key, claim);
                chosen
            });
            assert_eq!(calls, expected);
        }
    }

    #[test]
    fn calls_follow_their_partition_to_another_health_and_leave_with_it() {
        let (mut share, partitions) = share(FairShare::new(8, false), &[("a", Healthy, 3, true)]);
        let (key, claim) = partitions[0];
        share.update(key, Claim { health: Troubled, ..claim });
        assert_eq!((share.running(Healthy), share.running(Troubled)), (0, 3));
        assert_eq!(share.next(3, |_| true), Some((AssignmentEpoch(0), Troubled)));
        share.remove(&Topic::new("a").unwrap(), key);
        assert_eq!((share.running(Troubled), share.next(0, |_| false), share.topics.len()), (0, None, 0));
        assert_eq!((share.busy_topics, share.active_topics), (0, 0));
    }
}
