//! A member as the coordinator knows it.

use crate::current::{CurrentAssignment, Epoch};
use crate::subscription::Subscription;

/// A member's subscription and assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub(super) subscription: Subscription,
    pub(super) current: CurrentAssignment,
    /// The member epoch that the member sent in its last heartbeat.
    pub(super) confirmed_epoch: Epoch,
    /// The sequence number of the member's last heartbeat.
    pub(crate) sequence: u64,
    /// How many times the coordinator has started revoking partitions from this member.
    pub(super) revocations: u64,
    /// The value of `Group::facts` (a counter of changes to topics and pattern matches) when this member's assignment
    /// was last checked for topics outside its subscription.
    pub(super) consistent_at: Option<u64>,
}

impl Member {
    /// Returns the member's subscription.
    pub fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Returns the member's current assignment.
    pub fn current(&self) -> &CurrentAssignment {
        &self.current
    }

    /// Returns the latest epoch that the member has acknowledged.
    pub fn confirmed_epoch(&self) -> Epoch {
        self.confirmed_epoch
    }

    /// Returns how many times the coordinator has started revoking partitions from this member. Adding partitions to a
    /// pending revocation does not count. Restart the revocation timeout when the number changes.
    pub fn revocations(&self) -> u64 {
        self.revocations
    }
}
