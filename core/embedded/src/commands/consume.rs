//! CONSUME and the start of STREAM.

use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::Isolation;
use cursus_wire::quote;

use super::arguments::{Arguments, signed, unsigned};
use super::context::{Answer, Context, Session, StreamRequest};
use crate::state::patterns;
use crate::state::topics::{Bounds, PartitionLog, Slices};
use crate::state::{At, DEFAULT_GROUP, State};

/// The maximum number of records per reply if the request has no `batch`.
const DEFAULT_BATCH: u32 = 8_192;

/// The interval at which a long poll checks for records.
const STEP: Duration = Duration::from_millis(100);

/// The arguments that CONSUME and STREAM share.
#[derive(Debug)]
pub(super) struct FetchArguments<'a> {
    topic: &'a str,
    pub(super) partition: i64,
    group: &'a str,
    pub(super) offset: Option<u64>,
    pub(super) batch: u32,
    pub(super) isolation: Isolation,
}

/// A partition that a fetch reads, with its log.
pub(super) struct Source {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) log_handle: Arc<PartitionLog>,
}

pub(super) fn failed(reason: &str) -> String {
    format!("command_failed reason={}", quote(reason))
}

fn batch_size(arguments: &Arguments) -> u32 {
    let given = arguments.get("batch").and_then(signed).filter(|n| *n > 0);
    given.map_or(DEFAULT_BATCH, |n| u32::try_from(n).unwrap_or(u32::MAX))
}

fn isolation(arguments: &Arguments) -> Result<Isolation, String> {
    let Some(name) = arguments.get("isolation") else { return Ok(Isolation::ReadCommitted) };
    [Isolation::ReadCommitted, Isolation::ReadUncommitted]
        .into_iter()
        .find(|isolation| isolation.name().eq_ignore_ascii_case(name))
        .ok_or_else(|| format!("invalid_isolation isolation={name}"))
}

impl<'a> FetchArguments<'a> {
    pub(super) fn read(arguments: &'a Arguments, topic: &'a str, partition: &str) -> Result<Self, String> {
        let isolation = isolation(arguments)?;
        let partition = signed(partition).ok_or_else(|| failed(&format!("invalid partition value: {partition}")))?;
        if let Some(text) = arguments.get("generation") {
            signed(text).ok_or_else(|| failed(&format!("invalid generation value: {text}")))?;
        }
        let offset = match arguments.get("offset") {
            Some(text) => Some(unsigned(text).ok_or_else(|| failed(&format!("invalid offset value: {text}")))?),
            None => None,
        };
        let group = arguments.get("group").filter(|group| *group != "-").unwrap_or(DEFAULT_GROUP);
        Ok(Self { topic, partition, group, offset, batch: batch_size(arguments), isolation })
    }

    /// Returns the outdated log that this broker serves, if it is a former leader that has just restarted.
    pub(super) fn find_stale(&self, state: &State, at: At) -> Option<Source> {
        let number = u32::try_from(self.partition).ok()?;
        let partition = state.topic(self.topic, at)?.partition(number)?;
        let log_handle = state.stale_copy(partition, at)?;
        Some(Source { topic: self.topic.to_owned(), partition: number, log_handle })
    }

    /// Resolves the topic or pattern to the partition logs that this broker serves.
    fn find(&self, context: &Context<'_>) -> Result<Vec<Source>, String> {
        context.shared.read(|state| {
            if let Some(stale) = self.find_stale(state, context.at()) {
                return Ok(vec![stale]);
            }
            let number = u32::try_from(self.partition).ok();
            if state.is_cluster() {
                // For an unknown topic, an invalid partition or a topic pattern, the broker replies NOT_LEADER and
                // names itself as the leader.
                let found = state.topic(self.topic, context.at()).zip(number);
                let partition = found.and_then(|(topic, number)| topic.partition(number));
                let leader = partition.map_or(context.broker, |partition| partition.leader);
                return match partition {
                    Some(found) if leader == context.broker => Ok(vec![Source {
                        topic: self.topic.to_owned(),
                        partition: number.unwrap_or_default(),
                        log_handle: found.log_handle.clone(),
                    }]),
                    _ => Err(format!("NOT_LEADER LEADER_IS {}", state.endpoint(leader))),
                };
            }

            let names: Vec<String> = if patterns::is_pattern(self.topic) {
                state.topics.names().into_iter().filter(|name| patterns::matches(self.topic, name)).collect()
            } else {
                vec![self.topic.to_owned()]
            };
            if names.is_empty() {
                return Err(failed(&format!("no topics match pattern '{}'", self.topic)));
            }
            names.into_iter().map(|name| self.find_in(state, name)).collect()
        })
    }

    pub(super) fn find_in(&self, state: &State, name: String) -> Result<Source, String> {
        let Some(topic) = state.topics.get(&name) else {
            return Err(failed(&format!("topic '{name}' does not exist")));
        };
        if let Ok(number) = u32::try_from(self.partition)
            && let Some(found) = topic.partition(number)
        {
            return Ok(Source { topic: name, partition: number, log_handle: found.log_handle.clone() });
        }

        let partition = self.partition;
        let last = i64::from(topic.count()) - 1;
        Err(failed(&format!("partition {partition} out of range for topic '{name}' (0-{last})")))
    }

    /// Looks up the partition logs in `found` again, since a topic may be deleted or recreated during a long poll. It
    /// does not check that this broker still leads the partitions.
    fn find_again(&self, context: &Context<'_>, found: Vec<Source>) -> Result<Vec<Source>, String> {
        context.shared.read(|state| match self.find_stale(state, context.at()) {
            Some(stale) => Ok(vec![stale]),
            None => found.into_iter().map(|source| self.find_in(state, source.topic)).collect(),
        })
    }

    fn read_from(&self, log_handle: &PartitionLog, start: u64, batch: u32) -> Result<Slices, String> {
        read(log_handle, start, batch, self.isolation).map_err(|Bounds { earliest, end }| {
            format!("OFFSET_OUT_OF_RANGE requested={start} earliest={earliest} latest={end}")
        })
    }
}

/// Reads from a log, or returns its bounds if `start` is out of range. A start past the end is an error only with
/// `read_uncommitted`; `read_committed` gets an empty result.
fn read(log_handle: &PartitionLog, start: u64, batch: u32, isolation: Isolation) -> Result<Slices, Bounds> {
    log_handle.read(|log| {
        log.check_range(start, isolation)?;
        Ok(match isolation {
            Isolation::ReadCommitted => log.read_committed(start, batch),
            Isolation::ReadUncommitted => log.read(start, batch),
        })
    })
}

/// Why a stream cannot continue.
pub(crate) enum StreamEnd {
    OutOfRange { requested: u64, earliest: u64, latest: u64 },
    Error,
}

/// Reads a Wire v1 stream's next batch, which may be empty.
pub(crate) fn read_stream(request: &StreamRequest, position: u64) -> Result<Slices, StreamEnd> {
    read(&request.log_handle, position, request.batch, request.isolation)
        .map_err(|Bounds { earliest, end }| StreamEnd::OutOfRange { requested: position, earliest, latest: end })
}

pub(super) async fn consume(context: &Context<'_>, session: &mut Session, arguments: &Arguments) -> Answer {
    try_consume(context, session, arguments).await.unwrap_or_else(|error| Err(error.into()).into())
}

async fn try_consume(context: &Context<'_>, session: &mut Session, arguments: &Arguments) -> Result<Answer, String> {
    let mandatory = ["topic", "partition", "offset", "member"].map(|key| arguments.get(key));
    let [Some(topic), Some(partition), Some(_), Some(_)] = mandatory else {
        return Err("invalid_consume_syntax".to_owned());
    };
    let wanted = FetchArguments::read(arguments, topic, partition)?;
    let wait = arguments.get("wait_ms").and_then(signed).and_then(|ms| u64::try_from(ms).ok()).unwrap_or(0);
    let until = context.shared.clock.now() + Duration::from_millis(wait.min(u64::from(u32::MAX)));
    let mut found = wanted.find(context)?;

    let slices = loop {
        let slices = read_all(context, session, &wanted, &found)?;
        let now = context.shared.clock.now();
        if slices.count > 0 || now >= until {
            break slices;
        }
        let has_waited = context.pause(STEP.min(until - now)).await;
        if !has_waited {
            break slices;
        }
        found = wanted.find_again(context, found)?;
    };

    let number = u32::try_from(wanted.partition).unwrap_or_default();
    let head = context.layout().batch_head(topic, number, &slices);
    let head = head.map_err(|problem| failed(&format!("failed to stream batch: {problem}")))?;
    Ok(Answer::Records(head, slices))
}

/// Reads at most `wanted.batch` records in total from these partitions. The connection's read position in each
/// partition advances even if the reply later fails to be sent.
fn read_all(
    context: &Context<'_>,
    session: &mut Session,
    wanted: &FetchArguments<'_>,
    found: &[Source],
) -> Result<Slices, String> {
    let mut all = Slices::default();
    for Source { topic, partition: number, log_handle } in found {
        let cursor = format!("{topic}-{number}");
        // Start where this connection's previous CONSUME ended. Failing that, start at the group's committed offset,
        // and only then at the requested offset.
        let start = session.cursors.get(&cursor).copied();
        let now = context.shared.clock.now();
        let committed = || context.shared.read(|s| s.start(wanted.group, topic, *number, now));
        let start = start.or_else(committed).or(wanted.offset).unwrap_or(0);
        let slices = wanted.read_from(log_handle, start, wanted.batch - all.count)?;
        if slices.count == 0 {
            continue;
        }
        session.cursors.insert(cursor, slices.next);
        all.extend(slices);
    }
    Ok(all)
}

pub(super) fn stream(context: &Context<'_>, arguments: &Arguments) -> Answer {
    try_stream(context, arguments).map_or_else(|error| Err(error.into()).into(), Answer::Stream)
}

fn try_stream(context: &Context<'_>, arguments: &Arguments) -> Result<StreamRequest, String> {
    let [Some(topic), Some(partition), Some(_)] = ["topic", "partition", "group"].map(|key| arguments.get(key)) else {
        return Err("invalid_stream_syntax".to_owned());
    };
    let wanted = FetchArguments::read(arguments, topic, partition)?;
    let found = wanted.find(context)?;
    // For a topic pattern, stream only the first matching topic. The broker's own clients never send a pattern here.
    let Some(Source { topic, partition, log_handle }) = found.into_iter().next() else {
        return Err("invalid_stream_syntax".to_owned());
    };

    let now = context.shared.clock.now();
    let committed = context.shared.read(|s| s.start(wanted.group, &topic, partition, now));
    let latest = arguments.get("autoOffsetReset").is_some_and(|reset| reset.eq_ignore_ascii_case("latest"));
    let start = committed.or(wanted.offset).unwrap_or_else(|| if latest { log_handle.end() } else { 0 });
    let FetchArguments { group, batch, isolation, .. } = wanted;
    Ok(StreamRequest { topic, partition, group: group.to_owned(), token: None, log_handle, start, batch, isolation })
}
