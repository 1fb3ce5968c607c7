//! A consumer's counters and ongoing failures. The engine writes them and `stats()` reads them. A failure is logged
//! when it starts, changes its reason or ends, not on every retry.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_wire::{BrokerError, Group, Meaning, Topic, WireVersion};
use tokio::time::{Duration, Instant};

use crate::histogram::Histogram;
use crate::outage::Outage;
use crate::sightings::Sightings;
use crate::types::TopicPartition;

/// How many entries `Status::repeats` keeps. A long-lived consumer can go through any number of revocations.
const MAX_REPEATS: usize = 1_000;

const DESCRIPTOR_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The work on a partition that its next owner will repeat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Repeats {
    pub(crate) extent: String,
    /// Why the work was left, if more time would not have helped.
    pub(crate) reason: Option<&'static str>,
}

/// Identifies an activity of the consumer that can fail. The health status keeps one ongoing failure for each.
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
enum Cause {
    NoResponse,
    /// The broker responded that it cannot serve the request for now.
    Unavailable,
    Other,
}

impl Cause {
    fn of(error: &BrokerError) -> Self {
        if error.meaning() == Meaning::Transient { Self::Unavailable } else { Self::Other }
    }
}

#[derive(Default)]
pub(crate) struct Health {
    status: Mutex<Status>,
    pub(crate) outage: Outage,
    pub(crate) sightings: Sightings,
}

#[derive(Default, Clone)]
pub(crate) struct Status {
    /// The member id and generation in each group.
    pub(crate) members: BTreeMap<Group, (String, u64)>,
    pub(crate) coordinators: BTreeMap<Group, String>,
    pub(crate) leaders: BTreeMap<TopicPartition, String>,
    /// The wire version of the last successful handshake.
    pub(crate) wire_version: Option<WireVersion>,
    pub(crate) rebalances: u64,
    pub(crate) reconnects: u64,
    pub(crate) corrupt_frames: u64,
    last_descriptor_warning: Option<Instant>,
    pub(crate) commits: u64,
    pub(crate) overtaken_commits: u64,
    pub(crate) commit_failures: u64,
    pub(crate) offset_gaps: u64,
    pub(crate) lost_records: u64,
    pub(crate) log_truncations: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) fetch_seconds: Histogram,
    pub(crate) commit_seconds: Histogram,
    pub(crate) last_error: Option<String>,
    pub(crate) failures: BTreeMap<Operation, OngoingFailure>,
    pub(crate) given_up: Vec<String>,
    /// The most recent work that a stop or revocation left to be repeated, oldest first.
    pub(crate) repeats: VecDeque<String>,
}

impl Health {
    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the commits and group leave requests that `close` could not complete. It is logged too, because
    /// applications rarely read statistics after closing.
    pub(crate) fn abandon(&self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            tracing::warn!(target: "cursus_consumer::group", "close abandoned {note}");
            self.status().given_up.push(note);
        }
    }

    /// Records and logs the work that a stop or revocation, named by `cause`, leaves to the partitions' next owners.
    /// `timeout` names the limit that it had.
    pub(crate) fn report_repeats(&self, cause: &str, timeout: &str, notes: Vec<Repeats>) {
        for Repeats { extent, reason } in notes {
            let advice = format!("That is expected if handlers were failing or backing off. Otherwise raise {timeout}");
            let note = format!("{cause} ended before all work was finished: {extent}. {}", reason.unwrap_or(&advice));
            tracing::warn!(target: "cursus_consumer::stalled", "{note}");
            let repeats = &mut self.status().repeats;
            repeats.push_back(note);
            if repeats.len() > MAX_REPEATS {
                repeats.pop_front();
            }
        }
    }

    /// Returns why commits or other requests to a coordinator currently fail, if they do.
    pub(crate) fn coordinator_failure(&self) -> Option<String> {
        self.status().failures.iter().find_map(|(operation, failure)| match operation {
            Operation::Coordinator(_) | Operation::Commits(_) => Some(failure.reason.clone()),
            _ => None,
        })
    }

    /// Counts a connection that could not be opened, or was lost with requests in flight.
    pub(crate) fn reconnect(&self) {
        self.status().reconnects += 1;
    }

    /// Warns that a connection could not be opened for lack of descriptors. The outage warning would miss that while
    /// the open connections work.
    pub(crate) fn out_of_descriptors(&self, reason: &str) {
        let mut status = self.status();
        if status.last_descriptor_warning.is_none_or(|last| last.elapsed() >= DESCRIPTOR_WARNING_INTERVAL) {
            status.last_descriptor_warning = Some(Instant::now());
            tracing::warn!(target: "cursus_consumer::stalled", "cannot connect: {reason}; the consumer keeps retrying");
        }
    }

    /// Counts an offset reset that moved a position forward by `skipped` offsets, if any.
    pub(crate) fn offset_reset(&self, skipped: u64) {
        let mut status = self.status();
        status.offset_gaps += u64::from(skipped > 0);
        status.lost_records = status.lost_records.saturating_add(skipped);
    }

    /// Counts a malformed response, which also closes its connection.
    pub(crate) fn corrupt_frame(&self) {
        let mut status = self.status();
        status.corrupt_frames += 1;
        status.reconnects += 1;
    }

    /// Counts and logs a response that matches no request.
    pub(crate) fn unsolicited(&self, reason: &str) {
        self.corrupt_frame();
        let mut status = self.status();
        if status.last_error.as_deref() != Some(reason) {
            tracing::warn!(target: "cursus_consumer::brokers", "{reason}");
            status.last_error = Some(reason.to_owned());
        }
    }

    /// Like [`failed`](Self::failed), for a failure without a response.
    pub(crate) fn unreachable(&self, operation: Operation, reason: &str) {
        self.note(operation, reason, Cause::NoResponse);
    }

    /// Like [`failed`](Self::failed), for an error response.
    pub(crate) fn refused(&self, operation: Operation, error: &BrokerError) {
        self.note(operation, &error.to_string(), Cause::of(error));
    }

    /// Records a failure. It is logged only if its reason has changed.
    pub(crate) fn failed(&self, operation: Operation, reason: &str) {
        self.note(operation, reason, Cause::Other);
    }

    fn note(&self, operation: Operation, reason: &str, cause: Cause) {
        let mut status = self.status();
        status.last_error = Some(reason.to_owned());
        let known = status.failures.get(&operation).map(|failure| (failure.reason == reason, failure.since));
        if !matches!(known, Some((true, _))) {
            tracing::warn!(target: "cursus_consumer::brokers", "{operation} failed: {reason}");
        }
        let since = known.map_or_else(Instant::now, |(_, since)| since);
        let unreachable = cause == Cause::NoResponse
            || status.failures.get(&operation).is_some_and(|failure| failure.unreachable && failure.reason == reason);
        let unreachable_since = status.failures.get(&operation).and_then(|failure| failure.unreachable_since);
        let unreachable_since = unreachable.then(|| unreachable_since.unwrap_or_else(Instant::now));
        let failure = OngoingFailure { reason: reason.to_owned(), since, unreachable, unreachable_since, cause };
        status.failures.insert(operation, failure);
    }

    /// Records that the broker is reachable for a failing operation, because it responded, even if with an error.
    pub(crate) fn reached(&self, operation: &Operation, error: &BrokerError) {
        if let Some(failure) = self.status().failures.get_mut(operation) {
            (failure.unreachable, failure.unreachable_since) = (false, None);
            failure.cause = Cause::of(error);
        }
    }

    /// Records that the brokers deny a topic, a group or a feature. That has its own warning, and explains the lack of
    /// progress better than an earlier connection error, unless a broker is still unreachable or unavailable.
    pub(crate) fn on_denial(&self) {
        let is_outage =
            self.status().failures.values().any(|failure| failure.unreachable || failure.cause == Cause::Unavailable);
        if !is_outage {
            self.outage.dismiss();
        }
    }

    pub(crate) fn recovered(&self, operation: &Operation) {
        if self.status().failures.remove(operation).is_some() {
            tracing::info!(target: "cursus_consumer::brokers", "{operation} works again");
        }
    }

    /// Clears a failure because the broker answers, although that does not show that the failed request would succeed.
    pub(crate) fn answered(&self, operation: &Operation) {
        if self.status().failures.remove(operation).is_some() {
            tracing::info!(target: "cursus_consumer::brokers", "another {operation} was answered");
        }
    }

    /// Removes the member id, coordinator address and ongoing failures of a group that the consumer has left.
    pub(crate) fn forget_group(&self, group: &Group) {
        self.status().members.remove(group);
        self.status().coordinators.remove(group);
        [Operation::Membership, Operation::Coordinator].iter().for_each(|of| self.cancelled(&of(group.clone())));
    }

    /// Clears the failure of an operation that is no longer needed.
    pub(crate) fn cancelled(&self, operation: &Operation) {
        if self.status().failures.remove(operation).is_some() {
            tracing::info!(target: "cursus_consumer::brokers", "{operation} is no longer retried");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_ends_an_outage_once_the_coordinator_is_available() {
        let error = |text| BrokerError::parse(text).unwrap().unwrap();
        let (health, operation) = (Health::default(), Operation::Coordinator(Group::new("g").unwrap()));
        health.outage.record_failure(Instant::now(), "refused".to_owned());
        health.refused(operation.clone(), &error("ERROR: coordinator_not_available"));
        health.on_denial();
        assert!(health.outage.deadline().is_some());
        health.reached(&operation, &error("ERROR: group_not_found"));
        health.on_denial();
        assert_eq!(health.outage.deadline(), None);
    }
}
