//! Assigns partitions as evenly as the subscriptions permit.
//!
//! Members first keep their previous partitions, and the rest go to the least loaded subscribers. Partitions are then
//! transferred from a member to one with at least two fewer, directly or along a chain of members that each receive one
//! and pass one on. When no such chain remains, no assignment is more even (in graph theory, an *optimal
//! semi-matching*).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Assignable, TargetAssignment};
use crate::topics::{Partition, TopicId};

pub(super) fn assign(assignable: &Assignable, previous: &TargetAssignment) -> TargetAssignment {
    let mut balancer = Balancer::new(assignable);
    balancer.keep(previous);
    balancer.assign_remaining();
    balancer.balance();
    assignable.named(balancer.shares)
}

struct Balancer<'a> {
    assignable: &'a Assignable,
    subscribers: BTreeMap<TopicId, Vec<usize>>,
    /// Each member's partitions.
    shares: Vec<BTreeSet<Partition>>,
}

/// One link in a chain of transfers: the member with index `from` passes `partition` to the next member.
#[derive(Clone, Copy)]
struct Transfer {
    partition: Partition,
    from: usize,
}

impl<'a> Balancer<'a> {
    fn new(assignable: &'a Assignable) -> Self {
        let shares = vec![BTreeSet::new(); assignable.members.len()];
        Self { assignable, subscribers: assignable.subscribers(), shares }
    }

    fn keep(&mut self, previous: &TargetAssignment) {
        for (share, (member, topics)) in self.shares.iter_mut().zip(&self.assignable.members) {
            let exists = |partition: &Partition| {
                let partitions = self.assignable.partitions.get(&partition.topic);
                topics.contains(&partition.topic) && partitions.is_some_and(|count| partition.number < *count)
            };
            share.extend(previous.get(member).into_iter().flatten().filter(|partition| exists(partition)));
        }
    }

    fn assign_remaining(&mut self) {
        let kept: BTreeSet<Partition> = self.shares.iter().flatten().copied().collect();
        for (topic, subscribers) in &self.subscribers {
            for number in 0..self.assignable.partitions.get(topic).copied().unwrap_or_default() {
                let partition = Partition { topic: *topic, number };
                if !kept.contains(&partition)
                    && let Some(least) = subscribers.iter().min_by_key(|member| self.shares[**member].len())
                {
                    self.shares[*least].insert(partition);
                }
            }
        }
    }

    /// Balances the partition counts, starting with the most loaded members so that no transfer has to be undone. One
    /// pass suffices: if a member has no chain of transfers to a member with two fewer partitions, then every member it
    /// can reach has at most one fewer, and later transfers do not change that.
    fn balance(&mut self) {
        let counts = self.shares.iter().map(BTreeSet::len);
        let least = counts.clone().min().unwrap_or_default();
        let most = counts.max().unwrap_or_default();
        for count in (least + 2..=most).rev() {
            for member in 0..self.shares.len() {
                if self.shares[member].len() == count {
                    self.transfer_from(member);
                }
            }
        }
    }

    /// Moves one partition's worth of load from `member` to a member with at least two fewer partitions, if possible.
    /// It finds the shortest chain of members between them in which each can pass a partition to the next.
    fn transfer_from(&mut self, member: usize) {
        let enough = self.shares[member].len() - 2;
        let mut reached: BTreeMap<usize, Option<Transfer>> = BTreeMap::from([(member, None)]);
        let mut visited = BTreeSet::new();
        let mut open = VecDeque::from([member]);
        while let Some(from) = open.pop_front() {
            for partition in self.shares[from].iter().rev() {
                if !visited.insert(partition.topic) {
                    continue;
                }
                let subscribers = &self.subscribers[&partition.topic];
                for to in subscribers {
                    if let Entry::Vacant(entry) = reached.entry(*to) {
                        entry.insert(Some(Transfer { partition: *partition, from }));
                        open.push_back(*to);
                    }
                }

                let least = subscribers.iter().min_by_key(|to| self.shares[**to].len());
                if let Some(to) = least.filter(|to| self.shares[**to].len() <= enough) {
                    return self.apply_transfers(&reached, *to);
                }
            }
        }
    }

    fn apply_transfers(&mut self, reached: &BTreeMap<usize, Option<Transfer>>, last: usize) {
        let mut to = last;
        while let Some(Transfer { partition, from }) = reached[&to] {
            self.shares[from].remove(&partition);
            self.shares[to].insert(partition);
            to = from;
        }
    }
}
