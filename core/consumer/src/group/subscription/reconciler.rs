//! Revokes and assigns partitions until each `TopicMember` holds what the coordinator has assigned. Every pass compares
//! the held partitions with the target assignment instead of applying individual changes, so no change can be missed.

use std::collections::{BTreeMap, BTreeSet};

use cursus_assignment::{Partition, Subscriber, TopicId};
use cursus_wire::Topic;
use tokio::time::Instant;

use crate::context::Context;
use crate::group::interface::Members;
use crate::types::{OffsetMap, TopicPartition};

#[derive(Default)]
pub(super) struct Reconciler {
    pub(super) topics: BTreeMap<TopicId, Topic>,
    /// The partitions that the `TopicMember`s hold, each with its topic id. A partition of a recreated topic is not
    /// assigned until the deleted topic's partition of the same name and number has been released.
    held: BTreeMap<TopicPartition, Partition>,
    /// The uncommitted offsets of a lost membership, in case their partitions are assigned again.
    carried: BTreeMap<Partition, u64>,
}

impl Reconciler {
    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    pub(super) fn carry(&mut self, offsets: &OffsetMap) {
        for (name, offset) in offsets {
            if let Some(partition) = self.held.get(name) {
                self.carried.insert(*partition, *offset);
            }
        }
    }

    pub(super) fn take_carried(&mut self) -> OffsetMap {
        let carried = std::mem::take(&mut self.carried).into_iter();
        carried.filter_map(|(partition, offset)| Some((self.name(&partition)?, offset))).collect()
    }

    fn name(&self, partition: &Partition) -> Option<TopicPartition> {
        Some(TopicPartition::new(self.topics.get(&partition.topic)?.clone(), partition.number))
    }

    /// Stops the delivery of all held partitions that are not in the target assignment, and starts their revocation.
    pub(super) fn revoke(&self, cx: &Context, target: &Subscriber, members: &mut Members, deadline: Instant) {
        let unwanted = self.held.iter().filter(|(_, partition)| !target.reading().contains(partition));
        let unwanted: BTreeSet<_> = unwanted.map(|(name, _)| name.clone()).collect();
        if unwanted.is_empty() {
            return;
        }

        let stopped = cx.delivery.assignment.revoke(&unwanted);
        if !stopped.is_empty() {
            cx.health.status().rebalances += 1;
        }
        for member in members {
            member.revoke(&unwanted, &stopped, deadline);
        }
    }

    /// Returns the partitions that the coordinator is revoking and that no `TopicMember` holds any more.
    pub(super) fn released(&mut self, cx: &Context, target: &Subscriber, members: &Members) -> BTreeSet<Partition> {
        let members: BTreeMap<_, _> = members.iter().map(|member| (&member.topic, member)).collect();
        self.held.retain(|name, _| {
            let Some(member) = members.get(&name.topic) else { return false };
            let is_busy = member.pending.installing.contains(&name.partition) || member.state().is_stopping();
            is_busy || cx.delivery.assignment.get(name).is_some()
        });

        let held = self.held.values().copied().collect();
        target.revoking().difference(&held).copied().collect()
    }

    /// Passes each partition that the coordinator has assigned, and that is not held yet, to its topic's `TopicMember`.
    pub(super) fn assign(&mut self, target: &Subscriber, members: &mut Members) {
        let added = target.reading().iter().filter_map(|partition| Some((self.name(partition)?, *partition)));
        let added: BTreeMap<_, _> = added.filter(|(name, _)| !self.held.contains_key(name)).collect();
        for member in members.iter_mut().filter(|member| !member.is_unsubscribed) {
            let added = added.range(TopicPartition::all_of(&member.topic));
            for (name, partition) in added.clone() {
                self.held.insert(name.clone(), *partition);

                // `carried` is keyed by topic id, so a recreated topic inherits no uncommitted offset of the deleted
                // one.
                member.handover.set_carried(name.clone(), self.carried.remove(partition));
            }
            let added: Vec<_> = added.map(|(name, _)| name.partition).collect();
            if !added.is_empty() {
                member.assign(added);
            }
        }

        let known: BTreeSet<_> = target.reading().union(target.revoking()).map(|partition| partition.topic).collect();
        self.topics.retain(|id, _| known.contains(id));
    }
}
