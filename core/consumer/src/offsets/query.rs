//! The application's queries about one topic: committed offsets, watermarks, lag and the group's description.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::command::{FetchOffset, FetchOffsets, GroupStatus, Isolation};
use cursus_wire::{BrokerError, Group, Meaning, Topic, reply as wire};
use futures_util::future::try_join_all;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::committed::{Committed, Zeros, fetch_committed};
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::{LogClient, Watermarks};
use crate::transport::{Coordinator, RequestError, is_retryable};
use crate::types::{GroupDescription, GroupMember, LogBounds, PartitionDescription, TopicPartition};
use crate::{absence::Absence, sightings::Subject};
use crate::{address::Address, context::Context, health::Operation, protocol::RangeSearch};

/// A position, and whether records after it are already buffered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    pub(crate) more: bool,
}

pub(crate) struct QueryClient {
    pub(crate) cx: Arc<Context>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) group: Group,
    pub(crate) logs: LogClient,
    /// True if the consumer is not a member, so the group may not exist. For a member, "group not found" instead means
    /// that the coordinator is recovering.
    pub(crate) may_be_missing: bool,
}

impl QueryClient {
    /// Retries a query until it succeeds or fails permanently. `subject` names it in the error.
    pub(crate) async fn retry<T, F>(&self, subject: &str, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, RequestError>>,
    {
        let health = &self.cx.health;
        let mut backoff = self.cx.backoff();
        let mut absence = Absence::of(Subject::Topic(self.logs.topic.clone()));
        loop {
            let error = match attempt().await {
                Ok(value) => {
                    health.recovered(&Operation::Query);
                    return Ok(value);
                }
                Err(error) => error,
            };

            match &error {
                RequestError::Broker(_) | RequestError::Corrupt(_) => {
                    health.failed(Operation::Query, &error.to_string());
                }
                _ => health.unreachable(Operation::Query, &error.to_string()),
            }
            if let Some(cause) = self.permanent(error, &mut absence).await {
                let message = format!("cannot get {subject} of topic {}: {cause}", self.logs.topic);
                return Err(Error::from_broker(ErrorKind::Broker, message, cause));
            }
            sleep(backoff.next()).await;
        }
    }

    /// Returns the broker's error if a retry cannot help, and `None` otherwise. A restarted broker briefly reports
    /// groups as missing, so that error is always retried.
    async fn permanent(&self, error: RequestError, absence: &mut Absence) -> Option<BrokerError> {
        let RequestError::Broker(error) = error else {
            absence.clear();
            return None;
        };
        let meaning = error.meaning();
        // Confirm that the topic is missing with a metadata request, which asks every reachable broker.
        if meaning == Meaning::TopicNotFound
            && let Err(failure) = self.logs.metadata().await
            && failure.error.means(&meaning)
        {
            return absence.on_denial(&self.cx, failure.requested).then_some(error);
        }
        absence.clear();
        let may_pass = is_retryable(&meaning) || matches!(meaning, Meaning::GroupNotFound | Meaning::TopicNotFound);
        (!may_pass).then_some(error)
    }

    pub(crate) async fn committed(&self, partition: u32) -> Result<Option<u64>, RequestError> {
        let topic = self.logs.topic.clone();
        let group = self.group.clone();
        let request = FetchOffset { topic, partition, group, member: None, generation: None };
        match self.coordinator.call(&request).await {
            // Get the protocol adapter only now, because the wire version may be unknown until a response has arrived.
            Ok(reply) => Ok(self.logs.negotiator.protocol().committed(reply)),
            Err(error) if self.may_be_missing && error.means(&Meaning::GroupNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn fetch_all(&self, partitions: Vec<u32>, zeros: Zeros) -> Result<Committed, RequestError> {
        let request = FetchOffsets { topic: self.logs.topic.clone(), partitions, group: self.group.clone() };
        let protocol = self.logs.negotiator.protocol();
        fetch_committed(&*protocol, &self.coordinator, request, zeros, |partition| self.committed(partition)).await
    }

    /// Returns the committed offsets of all the topic's partitions, in their order.
    pub(crate) async fn all_committed(&self) -> Result<Vec<Option<u64>>, RequestError> {
        let numbers = self.partitions().await?.iter().map(|name| name.partition).collect();
        let answers = self.fetch_all(numbers, Zeros::Exact).await?;
        answers.into_values().map(|answer| answer.map_err(RequestError::Broker)).collect()
    }

    pub(crate) async fn partitions(&self) -> Result<Vec<TopicPartition>, RequestError> {
        let count = self.logs.metadata().await?.leaders.len() as u32;
        Ok((0..count).map(|number| self.partition(number)).collect())
    }

    pub(crate) async fn bounds(
        &self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, LogBounds>, RequestError> {
        let numbers = partitions.iter().map(|partition| partition.partition).collect();
        let logs = self.logs.watermarks(&numbers).await?;
        let bounds = |partition: &TopicPartition| {
            let log = logs.get(&partition.partition)?;
            let bounds = LogBounds { begin: log.bounds.earliest, end: self.logs.end(&log.bounds) };
            Some((partition.clone(), bounds))
        };
        Ok(partitions.iter().filter_map(bounds).collect())
    }

    /// Returns each partition's lag from the given position. It is 0 if only control records or aborted records remain,
    /// because a `read_committed` consumer never reaches those offsets.
    ///
    /// Finding that out takes a probe per partition. The probes get half of the time until the caller's `deadline`, and
    /// at most half of a request timeout.
    pub(crate) async fn lag(
        &self,
        positions: &BTreeMap<TopicPartition, Position>,
        deadline: Option<Instant>,
    ) -> Result<BTreeMap<TopicPartition, u64>, RequestError> {
        let logs = self.raw_watermarks(positions.keys().map(|name| name.partition).collect()).await?;
        let remaining = deadline.map_or(Duration::MAX, |deadline| deadline - Instant::now());
        let probe_time = remaining.min(self.cx.settings.request_timeout()) / 2;
        self.lag_in(&logs, positions, probe_time).await
    }

    /// Requests the offsets as `read_uncommitted`, which saves one request per partition for its last stable offset. A
    /// lag therefore counts up to the high watermark.
    pub(super) async fn raw_watermarks(
        &self,
        partitions: BTreeSet<u32>,
    ) -> Result<BTreeMap<u32, Watermarks>, RequestError> {
        LogClient { isolation: Isolation::ReadUncommitted, ..self.logs.clone() }.watermarks(&partitions).await
    }

    /// The lag of a partition that was not probed within `probe_time` is the plain difference of its offsets. That is
    /// never too low, so a lag of 0 proves that no record is left.
    pub(super) async fn lag_in(
        &self,
        logs: &BTreeMap<u32, Watermarks>,
        positions: &BTreeMap<TopicPartition, Position>,
        probe_time: Duration,
    ) -> Result<BTreeMap<TopicPartition, u64>, RequestError> {
        let mut lags = BTreeMap::new();
        let mut to_probe: BTreeMap<&Address, RangeSearch> = BTreeMap::new();
        for (name, position) in positions {
            let Some(log) = logs.get(&name.partition) else { continue };
            if position.offset > log.bounds.log_end {
                // The position is past the end of the log, and nothing is delivered until the log reaches it. Report
                // the distance as lag, because 0 would hide the problem.
                lags.insert(name.clone(), position.offset - log.bounds.log_end);
                continue;
            }
            // Records that retention has deleted do not count as lag.
            let from = position.offset.max(log.bounds.earliest);
            let lag = self.logs.end(&log.bounds).saturating_sub(from);
            if lag > 0 && !position.more {
                to_probe.entry(&log.leader).or_default().ranges.insert(name.partition, from..from + lag);
            }
            lags.insert(name.clone(), lag);
        }

        let protocol = self.logs.negotiator.protocol();
        let probes =
            to_probe.iter_mut().map(|(leader, search)| protocol.find_empty_ranges(self.logs.prober(leader), search));
        if let Ok(result) = timeout(probe_time, try_join_all(probes)).await {
            result?;
        }
        for partition in to_probe.into_values().flat_map(|search| search.empty) {
            lags.insert(self.partition(partition), 0);
        }
        Ok(lags)
    }

    /// Describes the group's members, and its progress in the topics of `clients`, which must be clients of this group.
    pub(crate) async fn describe(
        &self,
        clients: &[Self],
        deadline: Option<Instant>,
    ) -> Result<GroupDescription, RequestError> {
        let status = match self.coordinator.call(&GroupStatus { group: self.group.clone() }).await {
            // A group that was never joined has no members and no offsets.
            Err(error) if self.may_be_missing && error.means(&Meaning::GroupNotFound) => {
                wire::GroupStatus::new(&self.group, &self.logs.topic, "Dead", 0, 0, Vec::new())
            }
            result => result?,
        };

        let progress = try_join_all(clients.iter().map(|client| client.progress(deadline))).await?;
        let mut partitions = BTreeMap::from_iter(progress.concat());
        let members = Vec::from_iter(status.members.iter().map(|member| self.member(&status, member)));
        for member in &members {
            for name in &member.partitions {
                if let Some(partition) = partitions.get_mut(name) {
                    partition.member = Some(member.member.clone());
                }
            }
        }

        Ok(GroupDescription {
            group: self.group.to_string(),
            topic: if status.topics.is_empty() { status.topic_name } else { status.topics.join(",") },
            state: status.state,
            generation: status.generation,
            members,
            partitions,
        })
    }

    /// Returns the committed offset and the lag of each partition, without its member.
    async fn progress(
        &self,
        deadline: Option<Instant>,
    ) -> Result<Vec<(TopicPartition, PartitionDescription)>, RequestError> {
        let committed = self.all_committed().await?;
        let names = Vec::from_iter((0..committed.len() as u32).map(|number| self.partition(number)));
        let positions = committed.iter().map(|offset| Position { offset: offset.unwrap_or(0), more: false });
        let positions = names.iter().cloned().zip(positions).collect();
        let lags = self.lag(&positions, deadline).await?;
        let partitions = names.into_iter().zip(committed).map(|(name, committed)| {
            let lag = lags.get(&name).copied();
            (name, PartitionDescription { member: None, committed, lag })
        });
        Ok(partitions.collect())
    }

    pub(super) fn member(&self, status: &wire::GroupStatus, member: &wire::MemberStatus) -> GroupMember {
        let numbered = member.assignments.iter().map(|number| self.partition(*number));
        let named = status.topic_assignments.get(&member.member_id).into_iter().flatten();
        let named = named.filter_map(|(topic, number)| Some(TopicPartition::new(Topic::new(topic).ok()?, *number)));
        GroupMember { member: member.member_id.clone(), partitions: numbered.chain(named).collect() }
    }

    pub(super) fn partition(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.logs.topic.clone(), partition)
    }
}
