//! The operations that are currently failing. A failure is logged when it starts, changes its reason or ends, not on
//! every retry.

use std::collections::BTreeMap;
use std::fmt;

use cursus_wire::{BrokerError, Group, Meaning, Topic};
use tokio::time::Instant;

use crate::types::TopicPartition;

/// Identifies an activity of the consumer that can fail. Each has at most one ongoing failure.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    /// Any request to the group's coordinator.
    Coordinator(Group),
    /// Joining, syncing or resolving start offsets. This can fail while the coordinator is reachable.
    Membership(Group),
    /// Fetching a topic's metadata.
    Topic(Topic),
    /// Listing topics for a pattern.
    Topics,
    Partition(TopicPartition),
    /// Reading a partition whose position is invalid: beyond the end of the log, or reset to below the committed
    /// offset.
    Position(TopicPartition),
    Commits(Topic),
    /// Looking up start offsets in a cooperative, multi-topic or subscription group.
    StartOffsets(Topic),
    /// An offset or group query by the application.
    Query,
    /// The topic has partitions that the group does not assign.
    UnassignedPartitions(Topic),
    /// Writing a partition's failed records to this dead-letter topic or, without a partition, checking the topic.
    DeadLetters(Topic, Option<TopicPartition>),
    /// Writing to this partition of an output topic or, without a partition, checking the topic.
    Outputs(Topic, Option<u32>),
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Coordinator(_) => f.write_str("coordinator request"),
            Self::Membership(_) => f.write_str("joining the group"),
            Self::Topic(_) => f.write_str("metadata request"),
            Self::Topics => f.write_str("listing topics"),
            Self::Partition(partition) => write!(f, "fetching {partition}"),
            Self::Position(partition) => write!(f, "position check of {partition}"),
            Self::Commits(_) => f.write_str("offset commit"),
            Self::StartOffsets(topic) => write!(f, "start offset lookup for {topic}"),
            Self::Query => f.write_str("query"),
            Self::UnassignedPartitions(_) => f.write_str("partition coverage check"),
            Self::DeadLetters(topic, None) => write!(f, "checking the dead-letter topic {topic}"),
            Self::DeadLetters(topic, Some(origin)) => write!(f, "writing dead letters from {origin} to {topic}"),
            Self::Outputs(topic, None) => write!(f, "checking the output topic {topic}"),
            Self::Outputs(topic, Some(partition)) => write!(f, "writing outputs to {topic}-{partition}"),
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct OngoingFailure {
    pub(crate) reason: String,
    pub(crate) since: Instant,
    pub(crate) unreachable: bool,
    /// The time since which the broker has not responded. This is later than `since` if the failure began with error
    /// responses.
    pub(crate) unreachable_since: Option<Instant>,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    NoResponse,
    /// The broker responded that it cannot serve the request for now.
    Unavailable,
    Other,
}

impl Cause {
    pub(super) fn of(error: &BrokerError) -> Self {
        if error.meaning() == Meaning::Transient { Self::Unavailable } else { Self::Other }
    }
}

#[derive(Default, Clone)]
pub(crate) struct OngoingFailures(BTreeMap<Operation, OngoingFailure>);

impl OngoingFailures {
    pub(crate) fn get(&self, operation: &Operation) -> Option<&OngoingFailure> {
        self.0.get(operation)
    }

    pub(crate) fn contains(&self, operation: &Operation) -> bool {
        self.0.contains_key(operation)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Operation, &OngoingFailure)> {
        self.0.iter()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &OngoingFailure> {
        self.0.values()
    }

    /// Records a failure. Returns true if it is new, or its reason has changed.
    pub(super) fn record(&mut self, operation: Operation, reason: &str, cause: Cause) -> bool {
        let known = self.0.get(&operation);
        let unchanged = known.filter(|failure| failure.reason == reason);
        let is_new = unchanged.is_none();

        let since = known.map_or_else(Instant::now, |failure| failure.since);
        let unreachable = cause == Cause::NoResponse || unchanged.is_some_and(|failure| failure.unreachable);
        let unreachable_since = if unreachable {
            let earlier = known.and_then(|failure| failure.unreachable_since);
            Some(earlier.unwrap_or_else(Instant::now))
        } else {
            None
        };
        let failure = OngoingFailure { reason: reason.to_owned(), since, unreachable, unreachable_since, cause };
        self.0.insert(operation, failure);
        is_new
    }

    /// Records that the broker responded to a failing operation, although with an error.
    pub(super) fn record_response(&mut self, operation: &Operation, error: &BrokerError) {
        if let Some(failure) = self.0.get_mut(operation) {
            failure.unreachable = false;
            failure.unreachable_since = None;
            failure.cause = Cause::of(error);
        }
    }

    /// Removes the operation's failure. Returns true if it had one.
    pub(super) fn clear(&mut self, operation: &Operation) -> bool {
        self.0.remove(operation).is_some()
    }

    /// Whether any operation fails because its broker is unreachable or unavailable.
    pub(super) fn is_any_broker_down(&self) -> bool {
        self.values().any(|failure| failure.unreachable || failure.cause == Cause::Unavailable)
    }
}
