//! The ways in which the group protocols differ for one topic, each as a question.

use crate::protocol::Fencing;

/// Answers questions about the group protocol that a member uses. Its kind of fencing identifies that protocol, and a
/// manual assignment has the fencing of a classic group.
#[derive(Clone, Copy)]
pub(crate) struct ProtocolRules<'a>(pub(super) &'a Fencing);

impl ProtocolRules<'_> {
    /// Whether the `TopicMember` sends its own joins and leave requests, as in a classic group. Otherwise the group
    /// protocol sends them, and may evict the `TopicMember`.
    pub(super) fn joins_by_itself(self) -> bool {
        matches!(self.0, Fencing::Generation)
    }

    /// Whether every rebalance revokes all partitions, as in a classic or multi-topic group.
    pub(crate) fn rebalances_eagerly(self) -> bool {
        self.0.is_eager()
    }

    /// Whether the group's description lists the partitions of all its topics, as in a multi-topic group.
    pub(crate) fn describes_all_topics(self) -> bool {
        matches!(self.0, Fencing::Registration(_))
    }

    /// Whether the member can go on without one of its topics, as in a subscription group.
    pub(crate) fn allows_missing_topics(self) -> bool {
        matches!(self.0, Fencing::MemberEpoch)
    }

    /// Whether other members may still be listed with partitions that they must hand over, as in a cooperative group.
    pub(crate) fn lists_pending_handovers(self) -> bool {
        matches!(self.0, Fencing::Tokens(_))
    }

    /// Whether adding partitions to the topic may disable the group permanently, as it may a cooperative one.
    pub(super) fn is_disabled_by_added_partitions(self) -> bool {
        matches!(self.0, Fencing::Tokens(_))
    }

    /// Whether the topic's group is left only after the `TopicMember` has been removed, as a cooperative one is.
    pub(super) fn leaves_after_removal(self) -> bool {
        matches!(self.0, Fencing::Tokens(_))
    }

    /// Whether a heartbeat's response renews the proof of ownership of each partition, as in a cooperative group.
    pub(super) fn heartbeat_renews_ownership(self) -> bool {
        matches!(self.0, Fencing::Tokens(_))
    }

    /// Whether the group protocol keeps a separate session for each topic, as the cooperative one does. A fenced member
    /// then keeps the partitions of its other topics.
    pub(super) fn has_session_per_topic(self) -> bool {
        matches!(self.0, Fencing::Tokens(_))
    }
}
