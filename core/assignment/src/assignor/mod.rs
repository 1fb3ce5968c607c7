//! The strategies that compute a group's target assignment.

mod balanced;
mod range;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::topics::{Partition, TopicId};

/// A member's name in its group.
pub type MemberId = Arc<str>;

/// The partitions that each member should own. No partition appears twice.
pub type TargetAssignment = BTreeMap<MemberId, BTreeSet<Partition>>;

/// The input of an assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Assignable {
    /// The partition count of each subscribed topic.
    pub partitions: BTreeMap<TopicId, u32>,
    /// The topics that each member subscribes to. Every one of these topics is a key of `partitions`.
    pub members: BTreeMap<MemberId, Arc<BTreeSet<TopicId>>>,
    /// The previous target assignment.
    pub previous: TargetAssignment,
}

/// An assignment strategy. Each assigns all partitions of the subscribed topics, and only to subscribers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Assignor {
    /// Splits each topic into one range per subscriber, in member id order. Topics with the same subscribers and
    /// partition count are co-partitioned. With many topics of few partitions, the members that sort first get most of
    /// the load.
    Range,
    /// Balances across all topics, ignoring the previous assignment.
    Uniform,
    /// Balances like `Uniform`, but keeps existing assignments. Movement is minimal among members with equal
    /// subscriptions.
    #[default]
    Sticky,
}

impl Assignor {
    /// Computes the target assignment deterministically.
    pub fn assign(self, assignable: &Assignable) -> TargetAssignment {
        match self {
            Self::Range => range::assign(assignable),
            Self::Uniform => balanced::assign(assignable, &TargetAssignment::new()),
            Self::Sticky => balanced::assign(assignable, &assignable.previous),
        }
    }
}

impl Assignable {
    /// Returns each topic's subscribers, as their positions in `members`.
    fn subscribers(&self) -> BTreeMap<TopicId, Vec<usize>> {
        let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
        for (at, topics) in self.members.values().enumerate() {
            for topic in topics.iter() {
                subscribers.entry(*topic).or_default().push(at);
            }
        }
        subscribers
    }

    /// Pairs partition sets, given in member order, with the member ids.
    fn named(&self, shares: impl IntoIterator<Item = BTreeSet<Partition>>) -> TargetAssignment {
        self.members.keys().cloned().zip(shares).collect()
    }
}

#[cfg(test)]
mod tests;
