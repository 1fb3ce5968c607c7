//! The coordinator's state for one group.
//!
//! The caller provides timers, networking and offset storage. It [removes](Group::remove) expired members, and runs the
//! slow tasks from [`Group::resolution_due`] and [`Group::assignment_due`] outside request handling. A member's
//! assignment changes only on its own heartbeat or removal.

mod heartbeat;
mod member;
mod tasks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use heartbeat::{Heartbeat, Refusal};
pub use member::Member;
pub use tasks::{AssignmentTask, ComputedAssignment, ComputedResolution, ResolutionTask};

use crate::assignor::{Assignor, MemberId, TargetAssignment};
use crate::current::{CurrentAssignment, Epoch};
use crate::pattern::Pattern;
use crate::subscription::{Subscribed, Subscription, UnresolvedPattern};
use crate::topics::{Partition, Topics};

/// A group's assignment settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GroupSettings {
    /// The assignment strategy.
    pub assignor: Assignor,
    /// How a subscription pattern is treated until it has been resolved (matched against the topic names).
    pub unresolved_pattern: UnresolvedPattern,
    /// Whether a member loses the partitions of a topic as soon as it unsubscribes from it. If false, it keeps them
    /// until it reaches a target assignment that was computed after the change.
    pub subscription_consistency: bool,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            assignor: Assignor::default(),
            unresolved_pattern: UnresolvedPattern::default(),
            subscription_consistency: true,
        }
    }
}

/// A group's members, with their subscriptions and their target and current assignments.
#[derive(Clone, Debug)]
pub struct Group {
    settings: GroupSettings,
    topics: Arc<Topics>,
    members: BTreeMap<MemberId, Member>,
    /// The topic names that each resolved pattern matches.
    resolved: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// Whether the members' patterns must be matched against the topic names, because one is new or the topics have
    /// changed.
    resolution_due: bool,
    epoch: Epoch,
    target_epoch: Epoch,
    target: TargetAssignment,
    /// Each partition's owner. A member remains the owner of a revoked partition until it has released it.
    holders: BTreeMap<Partition, MemberId>,
    /// Partitions that a member released after it had reached the epoch of the current target assignment. They are not
    /// assigned again before the next target: if the member got one back in the same epoch, a delayed commit from
    /// before the release would be accepted.
    spent: BTreeSet<Partition>,
    /// The metadata version, incremented when topics or pattern matches change.
    facts: u64,
}

impl Group {
    /// A group without members.
    pub fn new(settings: GroupSettings, topics: Arc<Topics>) -> Self {
        Self {
            settings,
            topics,
            members: BTreeMap::new(),
            resolved: BTreeMap::new(),
            resolution_due: false,
            // The group epoch starts at 1, with an empty target assignment, because epoch 0 means that a member has not
            // joined.
            epoch: 1,
            target_epoch: 1,
            target: TargetAssignment::new(),
            holders: BTreeMap::new(),
            spent: BTreeSet::new(),
            facts: 0,
        }
    }

    /// Returns the group epoch, which increases with each change that requires a new target assignment.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the group epoch for which the target assignment was computed.
    pub fn target_epoch(&self) -> Epoch {
        self.target_epoch
    }

    /// Returns the target assignment.
    pub fn target(&self) -> &TargetAssignment {
        &self.target
    }

    /// The members, by name.
    pub fn members(&self) -> &BTreeMap<MemberId, Member> {
        &self.members
    }

    /// Returns the topics that a subscription currently covers.
    pub fn subscribed<'a>(&'a self, subscription: &'a Subscription) -> Subscribed<'a> {
        let matched = subscription.pattern.as_ref().and_then(|pattern| self.resolved.get(pattern.as_str()));
        Subscribed::new(&self.topics, subscription, matched, self.settings.unresolved_pattern)
    }

    /// Updates the topic metadata. Patterns keep their previous matches until they are resolved again.
    pub fn set_topics(&mut self, topics: Arc<Topics>) {
        if Arc::ptr_eq(&self.topics, &topics) {
            return;
        }
        let before = std::mem::replace(&mut self.topics, topics);
        let id_and_count = |topics: &Topics, name: &str| {
            let id = topics.id(name)?;
            Some((id, topics.get(id)?.partitions))
        };
        let has_changed = |name: &str| id_and_count(&before, name) != id_and_count(&self.topics, name);
        let names = before.names().chain(self.topics.names());
        let changed: Vec<&Arc<str>> = names.filter(|name| has_changed(name)).collect();
        if changed.is_empty() {
            return;
        }

        self.facts += 1;
        self.resolution_due = self.members.values().any(|member| member.subscription.pattern.is_some());

        let resolved = &self.resolved;
        let is_wanted = |name: &Arc<str>, Subscription { names, pattern }: &Subscription| {
            let matched = pattern.as_ref().and_then(|pattern| resolved.get(pattern.as_str()));
            names.contains(name) || matched.is_some_and(|matched| matched.contains(name))
        };
        if self.members.values().any(|member| changed.iter().any(|name| is_wanted(name, &member.subscription))) {
            self.epoch += 1;
        }
    }

    /// Removes a member that left or expired. Returns whether it existed.
    pub fn remove(&mut self, member: &str) -> bool {
        let Some((id, mut removed)) = self.members.remove_entry(member) else { return false };
        self.replace_assignment(&id, &mut removed, CurrentAssignment::default());
        self.target.remove(member);
        self.epoch += 1;
        self.forget_unless_used(removed.subscription.pattern.as_ref());
        true
    }

    /// Checks that a member may commit a partition: it must have owned the partition continuously since `epoch`.
    ///
    /// # Errors
    ///
    /// [`Refusal::UnknownMember`]; [`Refusal::StaleEpoch`] if the member does not own the partition, or received it
    /// (again) after `epoch`; [`Refusal::FencedEpoch`] if `epoch` is newer than the member's.
    pub fn check_commit(&self, member: &str, epoch: Epoch, partition: Partition) -> Result<(), Refusal> {
        let current = &self.members.get(member).ok_or(Refusal::UnknownMember)?.current;
        if epoch > current.epoch {
            return Err(Refusal::FencedEpoch);
        }
        match current.held_since(partition) {
            Some(since) if since <= epoch => Ok(()),
            _ => Err(Refusal::StaleEpoch),
        }
    }

    /// Checks that a member may fetch a partition's committed offset in order to start reading it.
    ///
    /// # Errors
    ///
    /// As for [`Self::check_commit`]. A partition that is pending revocation also fails with `StaleEpoch`.
    pub fn check_fetch(&self, member: &str, epoch: Epoch, partition: Partition) -> Result<(), Refusal> {
        self.check_commit(member, epoch, partition)?;
        let is_assigned = self.members[member].current.assigned.contains_key(&partition);
        if is_assigned { Ok(()) } else { Err(Refusal::StaleEpoch) }
    }

    /// Sets a member's assignment, and updates the record of which member owns each partition.
    fn replace_assignment(&mut self, id: &MemberId, member: &mut Member, next: CurrentAssignment) {
        let before = std::mem::replace(&mut member.current, next);
        for partition in before.assigned.keys().chain(before.pending_revocation.keys()) {
            if member.current.held_since(*partition).is_none() {
                self.holders.remove(partition);
                if before.epoch == self.target_epoch {
                    self.spent.insert(*partition);
                }
            }
        }
        for partition in member.current.assigned.keys() {
            if before.held_since(*partition).is_none() {
                self.holders.insert(*partition, id.clone());
            }
        }
    }

    fn is_resolved(&self, pattern: &Pattern) -> bool {
        self.resolved.contains_key(pattern.as_str())
    }

    /// Forgets which topics a pattern matches once no member uses it, since that list would not be refreshed when
    /// topics change.
    fn forget_unless_used(&mut self, pattern: Option<&Pattern>) {
        if let Some(pattern) = pattern
            && !self.members.values().any(|member| member.subscription.pattern.as_ref() == Some(pattern))
        {
            self.resolved.remove(pattern.as_str());
        }
    }
}

/// Accessors for the model checker.
#[cfg(test)]
impl Group {
    pub(crate) fn is_resolution_due(&self) -> bool {
        self.resolution_due
    }

    pub(crate) fn is_consistent(&self, member: &Member) -> bool {
        member.consistent_at == Some(self.facts)
    }

    /// Returns the pattern matches, `resolution_due` and `spent`, which the model checker includes in a state's hash.
    pub(crate) fn common(&self) -> impl std::hash::Hash + '_ {
        (&self.resolved, self.resolution_due, &self.spent)
    }
}
