//! The interface that every group protocol implements.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::{BrokerError, Member, Topic, reply};
use tokio::time::{Duration, Instant};

use super::lookup::JoinError;
use super::member::{Identity, TopicMember};
use crate::{error::Result, transport::RequestError, types::TopicPartition};

/// The consumer's `TopicMember`s, one per subscribed topic.
pub(crate) type Members<'a> = [&'a mut TopicMember];

/// The response to a request that a group protocol sent itself, rather than through a `TopicMember`.
pub(crate) enum Response {
    /// The response to the subscription group's heartbeat with this sequence number.
    Subscribed {
        sequence: u64,
        result: Result<reply::Subscribed, RequestError>,
    },
    Left(Result<(), String>),
    /// The response to a join, heartbeat or leave of the cooperative session with this member id.
    Grants {
        id: Member,
        result: Result<reply::Grants, JoinError>,
    },
    /// The response to a multi-topic group's request. The ticket identifies outdated responses.
    MultiTopic {
        ticket: u64,
        result: Result<MultiTopicReply, JoinError>,
    },
    /// The response to a multi-topic group's heartbeat.
    Heartbeat {
        member: Member,
        generation: u64,
        result: Result<(), RequestError>,
    },
}

pub(crate) enum MultiTopicReply {
    Joined(Registration, reply::TopicAssignment),
    Synced(reply::TopicAssignment),
    Left,
    RetryDue,
}

/// The topics that a multi-topic group was registered with, which never change, and the registration epoch that the
/// group's commits must carry.
#[derive(Clone)]
pub(crate) struct Registration {
    pub(super) topics: BTreeSet<Topic>,
    pub(super) epoch: Option<u64>,
}

/// A change that a group protocol asks its caller (the `Selector` or the engine) to act on.
pub(crate) enum Change {
    /// The coordinator has rejected this group protocol, in general or for this group.
    Unsupported(BrokerError),
    /// The group protocol or its set of topics has changed, so the engine must recreate every topic's `Session` and
    /// `TopicMember`.
    Protocol,
    /// The coordinator has assigned a topic that this consumer has not yet found to match the subscription pattern, so
    /// the engine must list the cluster's topics again.
    UnknownTopic,
}

/// A way of getting partitions assigned, such as a classic group or manual assignment. Most methods do nothing by
/// default, so a protocol implements only those that it needs.
pub(crate) trait GroupProtocol: Send {
    /// Returns the group and member id to use for a topic, or `None` if no valid group name can be derived from the
    /// topic.
    fn identity(&self, topic: &Topic) -> Option<Identity>;

    fn on_subscription_changed(&mut self) {}

    fn assign(&mut self, _partitions: &BTreeMap<TopicPartition, Option<u64>>, _: &mut Members) {}

    /// The time of the next heartbeat, if the protocol has its own schedule.
    fn next_heartbeat(&self) -> Option<Instant> {
        None
    }

    /// Sends the heartbeats that are due. Called whenever one of the engine's timers fires; `is_tick` is true once per
    /// heartbeat interval.
    fn heartbeat(&mut self, _is_tick: bool, _: &mut Members) {}

    fn on_response(&mut self, _: Response, _: &mut Members) -> Result<Option<Change>> {
        Ok(None)
    }

    /// Assigns and revokes partitions, so that each `TopicMember` comes to hold what the coordinator has assigned. The
    /// engine calls it after each round of events, except during a close.
    fn reconcile(&mut self, _: &mut Members) -> Result<()> {
        Ok(())
    }

    /// Handles the error response to a cancelled request.
    fn on_late_error(&mut self, error: &BrokerError, members: &mut Members) {
        for member in members {
            member.on_late_error(error);
        }
    }

    /// The time that a revocation may take, if the coordinator imposes a limit. It never exceeds
    /// `revocation_timeout_ms`.
    fn revocation_timeout(&self) -> Option<Duration> {
        None
    }

    /// The topics in the coordinator's assignment, which are thus known to exist. `None` unless the coordinator
    /// resolves subscription patterns itself.
    fn assigned_topics(&self) -> Option<Vec<Topic>> {
        None
    }

    fn check_describable(&self) -> Result<()> {
        Ok(())
    }

    /// Leaves the group because `max_poll_interval_ms` was exceeded, until [`rejoin`](Self::rejoin) is called.
    fn on_poll_timeout(&mut self, _: &mut Members) {}

    fn rejoin(&mut self, _: &mut Members) {}

    /// Called when the brokers have changed their wire protocol version. No record or offset survives that upgrade, so
    /// the cluster counts as a new one.
    fn on_cluster_replaced(&mut self, _: &mut Members) -> Result<()> {
        Ok(())
    }

    /// Called instead of [`reconcile`](Self::reconcile) during a close. Returns false while the final commits cannot be
    /// sent until a rebalance has finished.
    fn flush(&mut self, _: &mut Members) -> bool {
        true
    }

    /// Leaves the group at close, if the protocol keeps one membership itself instead of one in each `TopicMember`. The
    /// `TopicMember`s have already been closed.
    fn leave(&mut self, _: &mut Members) {}

    fn has_left(&self) -> bool {
        true
    }

    /// Reports each group that the consumer has not managed to leave by the close deadline.
    fn report_failed_leave(&self, _: &Members) {}

    /// Sends one leave request per group without waiting, for a consumer that was dropped.
    fn leave_nowait(&self, _: &Members) {}
}
