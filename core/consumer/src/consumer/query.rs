//! Queries: the consumer's local state, and offset and group lookups on the brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_wire::{Group, GroupMetadata, Topic};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Consumer, deadline};
use crate::delivery::PartitionSnapshot;
use crate::engine::{Message, Query, Responder};
use crate::error::{Error, ErrorKind, Result};
use crate::health::Operation;
use crate::offsets::Position;
use crate::statistics::Statistics;
use crate::types::{GroupDescription, LogBounds, State, TopicPartition};

impl Consumer {
    /// Returns the partitions currently assigned to this consumer.
    ///
    /// After `assign`, they are complete once `start` has returned.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.0.shared.delivery.assignment.active().into_keys().collect()
    }

    /// Returns the paused partitions.
    pub fn paused(&self) -> Vec<TopicPartition> {
        self.0.shared.delivery.flow.paused()
    }

    /// Returns the group, member id and generation, for a transaction that commits offsets for this consumer. Prefer
    /// [`Batch::group_metadata`](crate::Batch::group_metadata), which identifies the assignment that the records were
    /// read under, even after a rebalance.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Rebalancing`] during a rebalance; [`ErrorKind::InvalidState`] before the first assignment, without
    /// a group or with several topics; [`ErrorKind::Closed`].
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        self.check_group("group metadata")?;
        let topics = self.subscription();
        if topics.len() > 1 {
            let message = format!(
                "group metadata is per topic, and this consumer reads {}: get the group metadata from a polled batch instead",
                topics.join(", ")
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        if let Some(member) = self.0.shared.delivery.assignment.member() {
            return Ok(GroupMetadata::clone(&member));
        }
        self.reported(Err(match self.state() {
            State::Closing | State::Closed => self.ended(),
            State::Rebalancing if self.0.shared.delivery.assignment.local_generation() > 0 => {
                Error::rebalancing("group metadata is unavailable during a rebalance: poll again", vec![], vec![])
            }
            _ => Error::new(ErrorKind::InvalidState, "there is no assignment yet: call start or poll first"),
        }))
    }

    /// Returns the next offset that poll will return from a partition, or `None` if the partition is not assigned. During
    /// a run, it is the first offset that no handler has received.
    ///
    /// After `assign`, it is known once `start` has returned.
    ///
    /// After a partition's last record, the position and commits pass control records and aborted records. They pass a
    /// transaction's marker together with its records. If a transaction is aborted later, they pass it within about two
    /// `metadata_refresh_ms`. In `manual` mode, only your own commits pass those offsets.
    pub fn position(&self, partition: &TopicPartition) -> Option<u64> {
        self.0.shared.delivery.assignment.position(partition)
    }

    /// Fetches the group's committed offset for a partition from the coordinator. Returns `None` if there is none. With
    /// Wire v1, a committed offset of 0 is `None` too.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] without a group; [`ErrorKind::InvalidArgument`] if the consumer does not read the
    /// topic; [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`].
    pub async fn committed(&self, partition: &TopicPartition, timeout: Option<Duration>) -> Result<Option<u64>> {
        self.check_group("a committed offset")?;
        self.check_topic([partition])?;
        let query = |responder| Query::Committed(partition.clone(), responder);
        self.query_for_application(query, timeout, &format!("the coordinator did not return the offset of {partition}"))
            .await
    }

    /// Fetches the earliest retained offset of each partition from its leader. Partitions that do not exist are
    /// omitted. A timeout of `None` waits indefinitely.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`] if the consumer does not read the topic; [`ErrorKind::Broker`] if the topic does
    /// not exist; [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`].
    pub async fn begin_offsets(
        &self,
        partitions: &[TopicPartition],
        timeout: Option<Duration>,
    ) -> Result<BTreeMap<TopicPartition, u64>> {
        self.bounds(partitions, timeout, |bounds| bounds.begin).await
    }

    /// Fetches the end offset of each partition from its leader: the last offset visible at this isolation level, plus
    /// one. If the log ends with a control record, the position never reaches the end offset.
    ///
    /// # Errors
    ///
    /// As for [`begin_offsets`](Self::begin_offsets).
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
        timeout: Option<Duration>,
    ) -> Result<BTreeMap<TopicPartition, u64>> {
        self.bounds(partitions, timeout, |bounds| bounds.end).await
    }

    /// Lists the partitions of any topic. It does not join the group.
    ///
    /// # Errors
    /// [`ErrorKind::Broker`] if the topic does not exist or the brokers reject the request permanently;
    /// [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`]; the consumer's fatal error.
    pub async fn partitions_for(&self, topic: &Topic, timeout: Option<Duration>) -> Result<Vec<TopicPartition>> {
        let query = |responder| Query::Partitions(topic.clone(), responder);
        self.query_for_application(query, timeout, &format!("no broker listed the partitions of {topic}")).await
    }

    pub(super) async fn bounds(
        &self,
        partitions: &[TopicPartition],
        timeout: Option<Duration>,
        bound: impl Fn(LogBounds) -> u64,
    ) -> Result<BTreeMap<TopicPartition, u64>> {
        self.check_topic(partitions)?;
        let partitions = partitions.iter().cloned().collect();
        let query = |responder| Query::Bounds(partitions, responder);
        let found = self
            .query_for_application(query, timeout, "the leaders did not return their start and end offsets")
            .await?;
        Ok(found.into_iter().map(|(partition, bounds)| (partition, bound(bounds))).collect())
    }

    /// Returns the number of offsets between the position and the end of the log, for each assigned partition.
    /// Directly after [`assign`](Self::assign), it waits for that assignment. A timeout of `None` waits indefinitely.
    ///
    /// The lag is 0 if nothing is left to read, even if the log ends with a control record. If the position is past the
    /// end of the log, for example after the topic was recreated, the lag is the distance between the two.
    ///
    /// If the brokers answer too slowly for the consumer to check that only control records remain, the lag includes
    /// those records.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Broker`] if a broker rejects a request permanently; [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`];
    /// the consumer's fatal error.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.start(None).await?;
    /// for (partition, lag) in consumer.lag(Some(std::time::Duration::from_secs(10))).await? {
    ///     println!("{partition} is {lag} records behind");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn lag(&self, timeout: Option<Duration>) -> Result<BTreeMap<TopicPartition, u64>> {
        let timeout = self.await_manual_assignment(timeout).await?;
        let owned = self.0.shared.delivery.assignment.active();
        let position = |owned: PartitionSnapshot| Position { offset: owned.position, more: owned.has_undelivered };
        let positions = owned.into_iter().map(|(partition, owned)| (partition, position(owned))).collect();
        let query = |responder| Query::Lag(positions, deadline(timeout), responder);
        self.query_for_application(query, timeout, "the leaders did not return their end offsets").await
    }

    /// Waits until the partitions of the last `assign` are installed. Returns what is left of the timeout.
    pub(super) async fn await_manual_assignment(&self, timeout: Option<Duration>) -> Result<Option<Duration>> {
        let delivery = &self.0.shared.delivery;
        let deadline = deadline(timeout);
        loop {
            let changed = delivery.lifecycle.changed();
            if !delivery.assignment.is_manual_pending() {
                return Ok(deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())));
            }
            if matches!(self.state(), State::Closing | State::Closed) {
                return Err(self.ended());
            }
            if !self.wait(changed, deadline).await {
                return Err(Error::new(ErrorKind::TimedOut, self.not_started(timeout).message()));
            }
        }
    }

    /// Fetches the group's members, assignments, committed offsets and lag. A timeout of `None` waits indefinitely.
    ///
    /// It does not join the group. A group that never had a member is `Dead`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] unless the consumer has exactly one group, which is not a subscription group;
    /// [`ErrorKind::Broker`] if a broker rejects a request permanently; [`ErrorKind::TimedOut`]; [`ErrorKind::Closed`];
    /// the consumer's fatal error.
    pub async fn describe_group(&self, timeout: Option<Duration>) -> Result<GroupDescription> {
        self.check_group("a group description")?;
        let query = |responder| Query::Group(deadline(timeout), responder);
        self.query_for_application(query, timeout, "the coordinator did not describe the group").await
    }

    fn query_timeout(&self, timeout_message: &str) -> Error {
        let status = self.0.shared.health.status();
        let reason = status.failures.get(&Operation::Query).map(|failure| &failure.reason);
        let why = match reason.or(status.throttling()) {
            Some(reason) => format!(": {reason}"),
            None => String::new(),
        };
        Error::new(ErrorKind::TimedOut, format!("{timeout_message} in time{why}"))
    }

    async fn query_for_application<T>(
        &self,
        query: impl FnOnce(Responder<T>) -> Query,
        timeout: Option<Duration>,
        timeout_message: &str,
    ) -> Result<T> {
        self.reported(self.query(query, timeout, timeout_message).await)
    }

    /// Sends a query to the engine and waits for the result.
    pub(super) async fn query<T>(
        &self,
        query: impl FnOnce(Responder<T>) -> Query,
        timeout: Option<Duration>,
        timeout_message: &str,
    ) -> Result<T> {
        if matches!(self.state(), State::Closing | State::Closed) {
            return Err(self.ended());
        }

        self.spawn_engine();
        let (responder, receiver) = oneshot::channel();
        self.send(Message::Query(query(responder)))?;

        let response = match deadline(timeout) {
            Some(deadline) => {
                let response = self.0.shared.environment.timeout_at(deadline, receiver).await;
                response.map_err(|_| self.query_timeout(timeout_message))?
            }
            None => receiver.await,
        };
        response.unwrap_or_else(|_| Err(self.ended()))
    }

    /// Returns a snapshot of the consumer's statistics.
    ///
    /// # The bottleneck
    ///
    /// The diagnosis needs no setting, and affects neither readiness nor scheduling. A cause appears once records are
    /// about 15 s late. A service may need 30 s or more to fall that far behind, and names no cause while it keeps up.
    /// Of several causes, the one that holds back the most records is named. A service that catches up on a backlog has
    /// a bottleneck too.
    ///
    /// The diagnosis cannot see records whose leader is down, a queue inside your application, a lock inside a
    /// database, or a handler that returns before its work is done.
    ///
    /// Offsets that a transaction commits show in `committed_lag` after the next metadata refresh.
    pub fn statistics(&self) -> Statistics {
        let delivery = &self.0.shared.delivery;
        let counts = delivery.intake.counts();
        let status = self.0.shared.health.status().clone();
        let unacknowledged = delivery.statistics.unfinished();
        let mut partitions = delivery.statistics.partitions();
        let activity = delivery.statistics.activity();
        let report = self.diagnosis().report();

        for (partition, statistics) in &mut partitions {
            if self.settings().group_id().is_none() {
                statistics.committed_lag = None;
            }
            statistics.leader = status.leaders.get(partition).cloned();
            statistics.unacknowledged_offset = unacknowledged.get(partition).map(|record| record.offset);
        }

        let age = |since: Instant| since.elapsed().as_secs_f64();
        let away = status.failures.iter().filter(|(part, _)| matches!(part, Operation::Coordinator(_)));
        let unreachable = away.filter_map(|(_, failure)| failure.unreachable_since).map(age).reduce(f64::max);
        let failing = status.failures.values().map(|failure| age(failure.since)).reduce(f64::max);
        // A consumer in several groups has no single member id.
        let member = only_value(&status.members);
        Statistics {
            state: self.state(),
            member: member.map(|member| member.id.clone()),
            generation: member.map(|member| member.generation),
            local_generation: delivery.assignment.local_generation(),
            coordinator: only_value(&status.coordinators).cloned(),
            coordinator_unreachable_seconds: unreachable,
            partitions,
            rebalances: status.rebalances,
            reconnects: status.reconnects,
            corrupt_frames: status.corrupt_frames,
            records: counts.records,
            dropped_records: counts.dropped,
            skipped_offsets: counts.skipped,
            commits: status.commits,
            overtaken_commits: status.overtaken_commits,
            buffered_bytes: counts.buffered_bytes,
            held_bytes: counts.held_bytes,
            last_error: self.fatal_error().map(|error| error.to_string()).or_else(|| status.last_error.clone()),
            failing_seconds: failing,
            given_up: status.warnings.repeats.into_iter().chain(status.warnings.abandoned).collect(),
            wire_version: status.wire_version.map(u64::from),
            oldest_unacknowledged_seconds: unacknowledged
                .values()
                .map(|record| record.age.as_secs_f64())
                .reduce(f64::max),
            bytes: status.fetched_bytes,
            commit_failures: status.commit_failures,
            offset_gaps: status.offset_gaps,
            lost_records: status.lost_records,
            log_truncations: status.log_truncations,
            fetch_seconds: status.fetch_seconds,
            commit_seconds: status.commit_seconds,
            handler_retries: activity.handler_retries,
            handler_failures: activity.handler_failures,
            handler_timeouts: activity.handler_timeouts,
            dead_letters: activity.dead_letters,
            outputs: activity.outputs,
            skipped_outputs: activity.skipped_outputs,
            repeated_outputs: activity.repeated_outputs,
            pending_output_bytes: activity.pending_output_bytes,
            output_wait_seconds: activity.output_wait.map(|wait| age(wait.since)),
            handlers_in_flight: activity.handlers_in_flight,
            handler_backoff_seconds: activity.backoff.map(|wait| age(wait.since)),
            backlog_seconds: report.backlog.map(|age| age.as_secs_f64()),
            bottleneck: report.finding.as_ref().map(|finding| finding.bottleneck.name().to_owned()),
            bottleneck_detail: report.finding.map(|finding| finding.detail),
            handler_seconds: activity.handler_seconds,
            rebalance_seconds: activity.rebalance_seconds,
        }
    }
}

/// Returns the only group's value, or `None` if the map has no group or several.
fn only_value<T>(all: &BTreeMap<Group, T>) -> Option<&T> {
    if all.len() == 1 { all.values().next() } else { None }
}
