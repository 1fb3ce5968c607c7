//! The interface that every group protocol implements.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::{BrokerError, Member, Topic, reply};
use tokio::time::{Duration, Instant};

use super::lookup::JoinError;
use super::member::{Identity, TopicMember};
use crate::{error::Result, transport::RequestError, types::TopicPartition};

/// The members of all topics.
pub(crate) type Members<'a> = [&'a mut TopicMember];

/// The response to a request that a protocol sent itself, rather than through a member.
pub(crate) enum Response {
    Subscribed(u64, Result<reply::Subscribed, RequestError>),
    Left(Result<(), String>),
    /// For the cooperative session with this member id.
    Grants(Member, Result<reply::Grants, JoinError>),
    /// For the multi-topic request with this ticket.
    MultiTopic(u64, Result<MultiTopicReply, JoinError>),
    Heartbeat(Member, u64, Result<(), RequestError>),
}

pub(crate) enum MultiTopicReply {
    Joined(Registration, reply::TopicAssignment),
    Synced(reply::TopicAssignment),
    Left,
    RetryDue,
}

/// The permanent topics of a multi-topic group, and the epoch that its commits carry.
#[derive(Clone)]
pub(crate) struct Registration {
    pub(super) topics: BTreeSet<Topic>,
    pub(super) epoch: Option<u64>,
}

/// A change that a response requires.
pub(crate) enum Change {
    /// The coordinator rejects this protocol for the group.
    Unsupported(BrokerError),
    /// Another protocol is in use now, so all members must be replaced.
    Protocol,
    /// The assignment contains a topic that the pattern has not matched yet.
    UnknownTopic,
}

/// The default methods do nothing, which suits a protocol without the feature in question.
pub(crate) trait GroupProtocol: Send {
    /// `None` if no valid group name can be derived from the topic.
    fn identity(&self, topic: &Topic) -> Option<Identity>;

    fn on_subscription_changed(&mut self) {}

    fn assign(&mut self, _partitions: &BTreeMap<TopicPartition, Option<u64>>, _: &mut Members) {}

    /// The time of the next heartbeat, if the protocol has its own schedule.
    fn next_heartbeat(&self) -> Option<Instant> {
        None
    }

    /// Called on every timer. `is_tick` is true once per heartbeat interval.
    fn heartbeat(&mut self, _is_tick: bool, _: &mut Members) {}

    fn on_response(&mut self, _: Response, _: &mut Members) -> Result<Option<Change>> {
        Ok(None)
    }

    /// Moves the members towards the target assignment. Called after every batch of events.
    fn reconcile(&mut self, _: &mut Members) -> Result<()> {
        Ok(())
    }

    /// Handles the error response to a cancelled request.
    fn on_late_error(&mut self, error: &BrokerError, members: &mut Members) {
        members.iter_mut().for_each(|member| member.on_late_error(error));
    }

    /// The coordinator's limit, if it has one below `revocation_timeout_ms`.
    fn revocation_timeout(&self) -> Option<Duration> {
        None
    }

    /// The topics that the coordinator vouches for, if it resolves patterns itself.
    fn assigned_topics(&self) -> Option<Vec<Topic>> {
        None
    }

    fn check_describable(&self) -> Result<()> {
        Ok(())
    }

    /// Leaves the group until [`rejoin`](Self::rejoin).
    fn on_poll_timeout(&mut self, _: &mut Members) {}

    fn rejoin(&mut self, _: &mut Members) {}

    /// The brokers have changed their wire version. No data or offset survives that upgrade.
    fn on_cluster_replaced(&mut self, _: &mut Members) -> Result<()> {
        Ok(())
    }

    /// Replaces [`reconcile`](Self::reconcile) during a close. Returns false while final commits wait for a rebalance.
    fn flush(&mut self, _: &mut Members) -> bool {
        true
    }

    /// Ends the protocol's own membership at close. The members have already been closed.
    fn leave(&mut self, _: &mut Members) {}

    fn has_left(&self) -> bool {
        true
    }

    /// Reports the memberships that remain at the close deadline.
    fn report_failed_leave(&self, _: &Members) {}

    /// Sends one leave request per group without waiting, for a consumer that was dropped.
    fn leave_nowait(&self, _: &Members) {}
}
