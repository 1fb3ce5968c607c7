//! Moves a member's current assignment towards its target, without two members ever owning the same partition.
//!
//! A member must first release its revoked partitions and acknowledge that. It then receives the new partitions that no
//! other member owns. At every step, the member is assigned only topics that it subscribes to, even if the target
//! predates a subscription change. The prior art for that rule is Apache Kafka's ticket KAFKA-19431, which made the
//! assignments of its consumer groups consistent with their subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use crate::subscription::Subscribed;
use crate::topics::{Partition, TopicId};

/// A version of a group. Each change of members, subscriptions or subscribed topics increments it.
pub type Epoch = u64;

/// The partitions that a member owns, each with the member epoch in which the member received it.
pub type Held = BTreeMap<Partition, Epoch>;

/// A member's progress towards the target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// The member owns all of its target partitions, except those of topics that it no longer subscribes to.
    #[default]
    Stable,
    /// The member has not yet acknowledged releasing its revoked partitions.
    UnrevokedPartitions,
    /// Some of the member's target partitions cannot be given to it yet, usually because other members have not
    /// released them.
    UnreleasedPartitions,
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CurrentAssignment {
    /// The member epoch: the epoch of the latest target assignment that the member has reached. It never decreases.
    pub epoch: Epoch,
    /// The member's progress towards the target assignment.
    pub state: MemberState,
    /// The partitions that the member may read.
    pub assigned: Held,
    /// Revoked partitions that the member has not released. Non-empty exactly in [`MemberState::UnrevokedPartitions`].
    pub pending_revocation: Held,
}

impl CurrentAssignment {
    /// Returns the epoch in which the member received a partition, if it is assigned or pending revocation.
    pub fn held_since(&self, partition: Partition) -> Option<Epoch> {
        self.assigned.get(&partition).or_else(|| self.pending_revocation.get(&partition)).copied()
    }
}

/// The inputs for computing one step from a member's current assignment towards its target.
pub struct Reconciliation<'a> {
    /// The epoch of the target assignment.
    pub target_epoch: Epoch,
    /// The member's target partitions.
    pub target: &'a BTreeSet<Partition>,
    /// The topics that the member subscribes to now. The target may have been computed for an older subscription.
    pub subscribed: Subscribed<'a>,
    /// The partitions that the member reports as owned. `None` means all that it was assigned.
    pub owned: Option<&'a BTreeSet<Partition>>,
    /// Whether a partition cannot be given to this member yet, usually because another member still owns it.
    pub is_taken: &'a dyn Fn(Partition) -> bool,
    /// Whether to revoke the partitions of unsubscribed topics even if the member has reached its target.
    pub force_subscription_consistency: bool,
}

impl Reconciliation<'_> {
    /// Returns the member's assignment after one step towards its target, or `None` if the member keeps `current`.
    pub fn next(&self, current: &CurrentAssignment) -> Option<CurrentAssignment> {
        match current.state {
            MemberState::Stable if current.epoch != self.target_epoch => Some(self.compute_next_assignment(current)),
            MemberState::Stable if !self.force_subscription_consistency => None,
            MemberState::Stable => self.compute_current_assignment(current),
            MemberState::UnrevokedPartitions if self.owns_any(&current.pending_revocation) => {
                self.compute_current_assignment(current)
            }
            MemberState::UnrevokedPartitions | MemberState::UnreleasedPartitions => {
                Some(self.compute_next_assignment(current))
            }
        }
    }

    /// Takes one step towards the target, ignoring target partitions of topics that are no longer subscribed.
    fn compute_next_assignment(&self, current: &CurrentAssignment) -> CurrentAssignment {
        let mut is_subscribed = self.is_subscribed();
        let target = || self.target.iter().copied();
        let mut assigned = current.assigned.clone();
        assigned.retain(|partition, _| self.target.contains(partition) && is_subscribed(partition.topic));
        let mut pending_revocation = current.assigned.clone();
        pending_revocation.retain(|partition, _| !assigned.contains_key(partition));
        if self.owns_any(&pending_revocation) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment { epoch: current.epoch, state, assigned, pending_revocation };
        }

        let mut state = MemberState::Stable;
        for partition in target().filter(|partition| is_subscribed(partition.topic)) {
            if assigned.contains_key(&partition) {
                continue;
            }
            if (self.is_taken)(partition) {
                state = MemberState::UnreleasedPartitions;
            } else {
                assigned.insert(partition, self.target_epoch);
            }
        }
        CurrentAssignment { epoch: self.target_epoch, state, assigned, pending_revocation: Held::new() }
    }

    /// Revokes the partitions of unsubscribed topics, without adding any or changing the epoch.
    fn compute_current_assignment(&self, current: &CurrentAssignment) -> Option<CurrentAssignment> {
        let mut is_subscribed = self.is_subscribed();
        let mut next = CurrentAssignment { epoch: current.epoch, state: current.state, ..Default::default() };
        for (partition, epoch) in &current.assigned {
            if is_subscribed(partition.topic) {
                next.assigned.insert(*partition, *epoch);
            } else {
                next.pending_revocation.insert(*partition, *epoch);
            }
        }
        if next.pending_revocation.is_empty() {
            return None;
        }
        next.pending_revocation.extend(&current.pending_revocation);
        if self.owns_any(&next.pending_revocation) {
            next.state = MemberState::UnrevokedPartitions;
        } else {
            // The member reports that it owns none of the revoked partitions, so it need not acknowledge releasing
            // them.
            next.pending_revocation.clear();
        }
        Some(next)
    }

    fn owns_any(&self, partitions: &Held) -> bool {
        match self.owned {
            None => !partitions.is_empty(),
            Some(owned) => partitions.keys().any(|partition| owned.contains(partition)),
        }
    }

    /// Returns a function that tests whether the member subscribes to a topic. It caches its last answer, so sorted
    /// partitions need one lookup per topic.
    fn is_subscribed(&self) -> impl FnMut(TopicId) -> bool {
        let mut last = None;
        move |topic| match last {
            Some((known, subscribed)) if known == topic => subscribed,
            _ => {
                let subscribed = self.subscribed.contains(topic);
                last = Some((topic, subscribed));
                subscribed
            }
        }
    }
}
