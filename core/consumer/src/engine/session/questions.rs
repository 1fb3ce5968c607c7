//! What an application asks, and brokers answer: offsets, bounds of logs, the group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::{FetchOffset, GroupStatus, Isolation};
use cursus_wire::{BrokerError, Group, Meaning, Topic, reply as wire};
use futures_util::future::try_join_all;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::brokers::{Address, CallError, Coordinator, is_passing};
use crate::engine::Outcome;
use crate::engine::logs::{Logs, Unseen};
use crate::error::{Error, ErrorKind, Result};
use crate::health::{Health, Part};
use crate::types::{GroupDescription, GroupMember, LogBounds, PartitionDescription, TopicPartition};

use super::Session;

pub(crate) type Answer<T> = oneshot::Sender<Result<T>>;

/// A question of the application.
pub(crate) enum Question {
    Committed {
        partition: TopicPartition,
        answer: Answer<Option<u64>>,
    },
    Bounds {
        partitions: BTreeSet<TopicPartition>,
        answer: Answer<BTreeMap<TopicPartition, LogBounds>>,
    },
    /// How far these positions are behind the ends of their logs.
    Lag {
        positions: BTreeMap<TopicPartition, Position>,
        answer: Answer<BTreeMap<TopicPartition, u64>>,
    },
    Partitions {
        topic: Topic,
        answer: Answer<Vec<TopicPartition>>,
    },
    /// Who is in the group, and how far it is.
    Group {
        answer: Answer<GroupDescription>,
    },
}

/// A position, and whether it is known already that there is something to read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    pub(crate) more: bool,
}

impl Question {
    /// What to say where nobody can be asked any more.
    pub(crate) fn refuse(self, error: Error) {
        match self {
            Self::Committed { answer, .. } => drop(answer.send(Err(error))),
            Self::Bounds { answer, .. } => drop(answer.send(Err(error))),
            Self::Lag { answer, .. } => drop(answer.send(Err(error))),
            Self::Partitions { answer, .. } => drop(answer.send(Err(error))),
            Self::Group { answer } => drop(answer.send(Err(error))),
        }
    }
}

/// Whom to ask.
#[derive(Clone)]
struct Asked {
    coordinator: Arc<Coordinator>,
    topic: Topic,
    group: Group,
    logs: Logs,
    /// A group that nobody has joined yet has committed nothing. A member knows better than a coordinator that denies it.
    may_be_missing: bool,
}

impl Session {
    pub(crate) fn ask_for_application(&mut self, question: Question) {
        let asked = Asked {
            coordinator: Arc::clone(&self.coordinator),
            topic: self.topic.clone(),
            group: self.group.clone(),
            logs: self.logs(),
            may_be_missing: self.machine.identity().is_none(),
        };
        match question {
            Question::Committed { partition, answer } => {
                let what = format!("the committed offset of {partition}");
                self.find_out(what, answer, move || {
                    let (asked, partition) = (asked.clone(), partition.partition);
                    async move { asked.committed(partition).await }
                });
            }
            Question::Bounds { partitions, answer } => {
                let what = format!("where {} begins and ends", self.topic);
                self.find_out(what, answer, move || {
                    let (asked, partitions) = (asked.clone(), partitions.clone());
                    async move { asked.bounds(&partitions).await }
                });
            }
            Question::Lag { positions, answer } => {
                let what = format!("how far {} is ahead", self.topic);
                self.find_out(what, answer, move || {
                    let (asked, positions) = (asked.clone(), positions.clone());
                    async move { asked.lag(&positions).await }
                });
            }
            Question::Partitions { topic, answer } => {
                self.find_out(format!("which partitions {topic} has"), answer, move || {
                    let asked = asked.clone();
                    async move {
                        let count = asked.logs.leadership().await?.leaders.len() as u32;
                        Ok((0..count).map(|partition| asked.partition(partition)).collect())
                    }
                });
            }
            Question::Group { answer } => {
                let what = format!("what group {:?} does", self.group.as_str());
                self.find_out(what, answer, move || {
                    let asked = asked.clone();
                    async move { asked.describe().await }
                });
            }
        }
    }

    /// Asks until there is an answer that can be believed, or nobody waits for one any more. A broker that restarts denies for
    /// some seconds what it will know again, and what it sends may be damaged.
    fn find_out<T: Send + 'static, F: Future<Output = Result<T, CallError>> + Send>(
        &mut self,
        what: String,
        mut answer: Answer<T>,
        ask: impl Fn() -> F + Send + 'static,
    ) {
        let mut backoff = self.common.shared.backoff();
        let health = Arc::clone(&self.common.shared.health);
        let patience = Duration::from_millis(self.common.shared.settings.topic_missing_timeout_ms());
        let mut denials = Denials { logs: self.logs(), health: Arc::clone(&health), patience, since: None };
        let shared = Arc::clone(&self.common.shared);
        let attempts = async move {
            loop {
                let error = match ask().await {
                    Ok(found) => {
                        health.recovered(&Part::Question);
                        return Ok(found);
                    }
                    Err(error) => error,
                };
                match &error {
                    CallError::Unsent(why) | CallError::Withdrawn(why) | CallError::Lost(why) => {
                        health.unreachable(Part::Question, why);
                    }
                    CallError::Refused(_) | CallError::Corrupt(_) => health.trouble(Part::Question, &error.to_string()),
                }
                if let Some(refused) = denials.believed(error).await {
                    let message = format!("the broker doesn't say {what}: {refused}");
                    return Err(Error::from_broker(ErrorKind::Broker, message, refused));
                }
                sleep(backoff.next()).await;
            }
        };
        self.run(async move {
            tokio::select! {
                biased;
                // Dropping the attempt withdraws its unsent requests.
                () = answer.closed() => {}
                result = attempts => drop(answer.send(result)),
            }
            shared.health.dropped(&Part::Question);
            Outcome::Nothing
        });
    }
}

/// Judges refusals: which of them will be the same tomorrow.
struct Denials {
    logs: Logs,
    health: Arc<Health>,
    /// How long a topic has to be denied for.
    patience: Duration,
    /// Since when every broker in reach has denied it.
    since: Option<Instant>,
}

impl Denials {
    /// The refusal, where there is no use in asking again.
    async fn believed(&mut self, error: CallError) -> Option<BrokerError> {
        let refused = match error {
            CallError::Refused(refused) => refused,
            _ => {
                self.since = None;
                return None;
            }
        };
        let meaning = refused.meaning();
        if meaning != Meaning::TopicNotFound {
            self.since = None;
            return (!is_passing(&meaning) && meaning != Meaning::GroupNotFound).then_some(refused);
        }
        // Whoever has said so may be the only one: METADATA is asked of all of them.
        let Err(Unseen { asked, error: CallError::Refused(all) }) = self.logs.leadership().await else {
            self.since = None;
            return None;
        };
        let since = self.health.counts_from(self.since.unwrap_or_else(Instant::now));
        self.since = (all.meaning() == meaning).then_some(since);
        (self.since.is_some() && asked.saturating_duration_since(since) >= self.patience).then_some(refused)
    }
}

impl Asked {
    async fn committed(&self, partition: u32) -> Result<Option<u64>, CallError> {
        let request = FetchOffset {
            topic: self.topic.clone(),
            partition,
            group: self.group.clone(),
            member: None,
            generation: None,
        };
        match self.coordinator.call(&request).await {
            // The wire version may be unknown until this response has arrived.
            Ok(reply) => Ok(self.logs.negotiator.protocol().committed(reply)),
            Err(CallError::Refused(error)) if self.may_be_missing && error.meaning() == Meaning::GroupNotFound => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn bounds(
        &self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, LogBounds>, CallError> {
        let numbers = partitions.iter().map(|partition| partition.partition).collect();
        let mut logs = self.logs.of(&numbers).await?;
        let bounds = |partition: &TopicPartition| {
            let log = logs.remove(&partition.partition)?;
            let (begin, end) = (log.bounds.earliest, self.logs.end(&log.bounds));
            Some((partition.clone(), LogBounds { begin, end }))
        };
        Ok(partitions.iter().filter_map(bounds).collect())
    }

    /// A committed reader never comes to an end that is a control record, or what an aborted transaction left: where nothing
    /// visible is left, nothing is behind.
    async fn lag(
        &self,
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> Result<BTreeMap<TopicPartition, u64>, CallError> {
        // Lag counts up to the high watermark, which saves the request for each partition's last stable offset.
        let raw = Logs { isolation: Isolation::ReadUncommitted, ..self.logs.clone() };
        let logs = raw.of(&positions.keys().map(|partition| partition.partition).collect()).await?;
        let mut lags = BTreeMap::new();
        let mut doubtful: BTreeMap<&Address, BTreeMap<u32, Range<u64>>> = BTreeMap::new();
        for (name, position) in positions {
            let Some(log) = logs.get(&name.partition) else { continue };
            if position.offset > log.bounds.log_end {
                // Nothing is read before the log gets there. 0 would say that all is well.
                lags.insert(name.clone(), position.offset - log.bounds.log_end);
                continue;
            }
            // Below what is kept, reading goes on where the log begins.
            let from = position.offset.max(log.bounds.earliest);
            let behind = self.logs.end(&log.bounds).saturating_sub(from);
            if behind > 0 && !position.more {
                doubtful.entry(&log.leader).or_default().insert(name.partition, from..from + behind);
            }
            lags.insert(name.clone(), behind);
        }
        let protocol = self.logs.negotiator.protocol();
        let probes =
            doubtful.iter().map(|(leader, ranges)| protocol.without_visible_records(self.logs.prober(leader), ranges));
        for partition in try_join_all(probes).await?.into_iter().flatten() {
            lags.insert(self.partition(partition), 0);
        }
        Ok(lags)
    }

    async fn describe(&self) -> Result<GroupDescription, CallError> {
        let status = match self.coordinator.call(&GroupStatus { group: self.group.clone() }).await {
            // A group that nobody has joined yet is one without members and offsets.
            Err(CallError::Refused(error)) if self.may_be_missing && error.meaning() == Meaning::GroupNotFound => {
                wire::GroupStatus::new(&self.group, &self.topic, "Dead", 0, 0, Vec::new())
            }
            answer => answer?,
        };
        let leadership = self.logs.leadership().await?;
        let numbers: BTreeSet<u32> = (0..leadership.leaders.len() as u32).collect();
        let committed = try_join_all(numbers.iter().map(|partition| self.committed(*partition))).await?;
        let positions: BTreeMap<TopicPartition, Position> = numbers
            .iter()
            .zip(&committed)
            .map(|(partition, committed)| {
                (self.partition(*partition), Position { offset: committed.unwrap_or(0), more: false })
            })
            .collect();
        let lags = self.lag(&positions).await?;
        let owner = |partition: u32| {
            let owns = status.members.iter().find(|member| member.assignments.contains(&partition))?;
            Some(owns.member_id.clone())
        };
        let partitions = numbers.iter().zip(committed).map(|(partition, committed)| {
            let name = self.partition(*partition);
            let lag = lags.get(&name).copied();
            (name, PartitionDescription { member: owner(*partition), committed, lag })
        });
        let member = |member: &cursus_wire::reply::MemberStatus| GroupMember {
            member: member.member_id.clone(),
            partitions: member.assignments.iter().map(|partition| self.partition(*partition)).collect(),
        };
        Ok(GroupDescription {
            group: self.group.to_string(),
            topic: status.topic_name.clone(),
            state: status.state.clone(),
            generation: status.generation,
            members: status.members.iter().map(member).collect(),
            partitions: partitions.collect(),
        })
    }

    fn partition(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), partition)
    }
}
