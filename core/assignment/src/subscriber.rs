//! The member's side of the subscription group protocol.
//!
//! A member never reads a topic outside its current subscription, even if the coordinator assigns it. It keeps
//! reporting a revoked partition as owned until the application has finished processing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::current::Epoch;
use crate::group::Heartbeat;
use crate::subscription::Subscription;
use crate::topics::{Partition, TopicId};

/// A heartbeat response, with the member's full assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Answer {
    /// The member's epoch from now on.
    pub epoch: Epoch,
    /// The assigned partitions. The member must release any other partitions that it owns.
    pub assigned: BTreeSet<Partition>,
    /// The names of the assigned topics.
    pub names: BTreeMap<TopicId, Arc<str>>,
}

/// The actions that a heartbeat response requires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The partitions to stop reading. Call [`Subscriber::revoked`] once their processing has finished.
    pub revoke: BTreeSet<Partition>,
    /// The partitions to start reading, at their committed offsets.
    pub install: BTreeSet<Partition>,
}

/// The client-side state of a group member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscriber {
    subscription: Subscription,
    epoch: Epoch,
    sequence: u64,
    reading: BTreeSet<Partition>,
    revoking: BTreeSet<Partition>,
    names: BTreeMap<TopicId, Arc<str>>,
}

impl Subscriber {
    /// Creates a member that has not joined yet.
    pub fn new(subscription: Subscription) -> Self {
        Self { subscription, ..Self::default() }
    }

    /// Returns the current subscription.
    pub fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Returns the member epoch to send with commits, or 0 before joining.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the partitions that the member is reading or is about to start reading.
    pub fn reading(&self) -> &BTreeSet<Partition> {
        &self.reading
    }

    /// Returns the revoked partitions that the application may still be processing.
    pub fn revoking(&self) -> &BTreeSet<Partition> {
        &self.revoking
    }

    /// Replaces the subscription, and returns the partitions that this revokes.
    pub fn subscribe(&mut self, subscription: Subscription) -> BTreeSet<Partition> {
        self.subscription = subscription;
        let unwanted = self.reading.iter().filter(|partition| !self.wants(**partition)).copied().collect();
        self.stop(unwanted)
    }

    /// Builds the next heartbeat. Returns `None` while a fenced member must still release partitions before rejoining.
    pub fn heartbeat(&mut self) -> Option<Heartbeat> {
        let owned: BTreeSet<_> = self.reading.union(&self.revoking).copied().collect();
        if self.epoch == 0 && !owned.is_empty() {
            return None;
        }
        self.sequence += 1;
        let epoch = self.epoch;
        let sequence = self.sequence;
        let subscription = self.subscription.clone();
        Some(Heartbeat { epoch, sequence, subscription, owned: Some(owned) })
    }

    /// Applies a heartbeat response. A response to any but the latest heartbeat is ignored, since it may be obsolete.
    pub fn answered(&mut self, sequence: u64, answer: Answer) -> Change {
        if sequence != self.sequence {
            return Change::default();
        }
        self.epoch = answer.epoch;
        self.names.extend(answer.names);

        let unassigned = self.reading.difference(&answer.assigned).copied().collect();
        let revoke = self.stop(unassigned);
        // If a partition is assigned again while the application is still releasing it, do not start reading it until
        // the release is complete.
        let is_new = |partition: &Partition| !self.reading.contains(partition) && !self.revoking.contains(partition);
        let install = answer.assigned.into_iter().filter(|partition| is_new(partition) && self.wants(*partition));
        let install: BTreeSet<_> = install.collect();
        self.reading.extend(&install);
        self.names.retain(|topic, _| self.reading.iter().any(|partition| partition.topic == *topic));
        Change { revoke, install }
    }

    /// Handles an unknown-member or fenced-epoch error. Returns the partitions to release before rejoining.
    pub fn fenced(&mut self) -> BTreeSet<Partition> {
        self.epoch = 0;
        // Skip a sequence number, so that the response to a heartbeat sent before the fencing is ignored.
        self.sequence += 1;
        self.stop(self.reading.clone())
    }

    /// Marks revoked partitions as released.
    pub fn revoked(&mut self, partitions: &BTreeSet<Partition>) {
        self.revoking.retain(|partition| !partitions.contains(partition));
    }

    fn stop(&mut self, partitions: BTreeSet<Partition>) -> BTreeSet<Partition> {
        self.reading.retain(|partition| !partitions.contains(partition));
        self.revoking.extend(&partitions);
        partitions
    }

    fn wants(&self, partition: Partition) -> bool {
        self.names.get(&partition.topic).is_some_and(|name| self.subscription.matches(name))
    }
}
