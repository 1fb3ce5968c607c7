//! CONSUME and STREAM on Wire v2. Before it reads each batch (a page), the broker asks the group's coordinator for the
//! committed offset, and never reads below that offset.
//!
//! Not implemented: topic patterns, which are treated as unknown topics.

use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::Isolation;
use cursus_wire::cooperative::Token;

use super::cooperative;
use super::definition::default_group;
use super::groups::{RECOVERING, UNAVAILABLE};
use crate::commands::arguments::{Arguments, signed};
use crate::commands::consume::{FetchArguments, Source, StreamEnd, failed};
use crate::commands::context::{Answer, Context, Refused, Session, StreamRequest};
use crate::commands::forwarding::reach;
use crate::state::topics::{Bounds, MAX_PAGE_BYTES, PartitionLog, Slices};
use crate::state::{At, State};

const MAX_BATCH: u64 = 8_192;
const MAX_WAIT_MS: u64 = 30_000;
const LEADER_NOT_FOUND: &str = "leader_not_found";

/// In a cluster, fails unless this broker leads the partition.
pub(super) fn check_leader(state: &State, at: At, topic: &str, partition: i64) -> Result<(), String> {
    if !state.is_cluster() {
        return Ok(());
    }
    match state.topic(topic, at).and_then(|found| found.partition(partition.try_into().ok()?)) {
        Some(found) if found.leader == at.broker => Ok(()),
        Some(found) => Err(format!("NOT_LEADER leader={}", state.endpoint(found.leader))),
        None => Err(format!("{LEADER_NOT_FOUND} topic={topic} partition={partition}")),
    }
}

/// Converts an error into its reply. If the partition's leader is unknown, the real broker sends two error replies with
/// different codes, and so does this one.
fn error_reply(refused: Refused) -> Answer {
    if !refused.text.starts_with(LEADER_NOT_FOUND) {
        return Err(refused).into();
    }
    Answer::Several(vec![Err(refused).into(), Err(failed("partition leader not found").into()).into()])
}

/// Parses an optional numeric argument, which must be between 1 and `maximum`.
fn bounded(arguments: &Arguments, key: &str, maximum: u64, too_large: &str) -> Result<Option<u64>, String> {
    if !arguments.has(key) {
        return Ok(None);
    }
    match arguments.get(key).and_then(signed).and_then(|value| u64::try_from(value).ok()) {
        None | Some(0) => Err(format!("invalid_{key} maximum={maximum}")),
        Some(value) if value > maximum => Err(format!("{too_large} requested={value} maximum={maximum}")),
        value => Ok(value),
    }
}

/// A validated CONSUME or STREAM request for a partition that this broker leads.
struct Fetch<'a> {
    wanted: FetchArguments<'a>,
    group: String,
    token: Option<Token>,
    partition: u32,
    log_handle: Arc<PartitionLog>,
    wait: Duration,
}

impl<'a> Fetch<'a> {
    fn parse(
        context: &Context<'_>,
        arguments: &'a Arguments,
        topic: &'a str,
        partition: &str,
    ) -> Result<Self, Refused> {
        let wanted = FetchArguments::read(arguments, topic, partition)?;
        bounded(arguments, "batch", MAX_BATCH, "fetch_batch_too_large")?;
        let wait = bounded(arguments, "wait_ms", MAX_WAIT_MS, "fetch_wait_too_large")?.unwrap_or(0);
        let Source { partition, log_handle, .. } = context.shared.read(|state| {
            if let Some(stale) = wanted.find_stale(state, context.at()) {
                return Ok(stale);
            }
            check_leader(state, context.at(), topic, wanted.partition)?;
            wanted.find_in(state, topic.to_owned())
        })?;
        let group = arguments.get("group").filter(|group| *group != "-");
        let group = group.map_or_else(|| default_group(topic), str::to_owned);
        let token = cooperative::token(arguments, partition)?;
        Ok(Self { wanted, group, token, partition, log_handle, wait: Duration::from_millis(wait) })
    }
}

/// Asks the group's coordinator to check a cooperative member's ownership token and to return the committed offset.
/// Returns `None` if nothing is committed or the group is unknown.
async fn committed(
    context: &Context<'_>,
    group: &str,
    token: Option<&Token>,
    topic: &str,
    partition: u32,
) -> Result<Option<u64>, Refused> {
    context.shared.change_quietly(|state| {
        if state.coordinator(group) != context.at().broker {
            state.remote_offset_lookups += 1;
        }
    });

    let lookup = |state: &State, at: At| {
        let coordinator = state.coordinator(group);
        if coordinator != at.broker {
            reach(state, coordinator).map_err(|refused| refused.because(UNAVAILABLE))?;
            if state.is_recovering(At { broker: coordinator, ..at }) {
                return Err(RECOVERING.into());
            }
            state.groups.check_topic(group, topic)?;
        }
        state.groups.check_token(group, token)?;
        state.transactions.check_unreserved(group, topic, partition)?;
        Ok(state.groups.start(group, topic, partition, at.now))
    };

    match context.shared.read(|state| lookup(state, context.at())) {
        Err(Refused { awaits: Some(_), .. }) => context.execute(|state, at| lookup(state, at)).await,
        found => found,
    }
}

/// Reads one batch of records, or returns the earliest and end offsets if `start` is out of range.
fn page(log_handle: &PartitionLog, start: u64, batch: u32, isolation: Isolation) -> Result<Slices, Bounds> {
    log_handle.read(|log| {
        log.check_range(start, isolation)?;
        Ok(log.page(start..log.end(), batch, MAX_PAGE_BYTES, isolation))
    })
}

pub(super) async fn consume(context: &Context<'_>, session: &mut Session, arguments: &Arguments) -> Answer {
    try_consume(context, session, arguments).await.unwrap_or_else(error_reply)
}

async fn try_consume(context: &Context<'_>, session: &mut Session, arguments: &Arguments) -> Result<Answer, Refused> {
    let mandatory = ["topic", "partition", "offset", "member"].map(|key| arguments.get(key));
    let [Some(topic), Some(partition), Some(_), Some(member)] = mandatory else {
        return Err("invalid_consume_syntax".into());
    };
    let Fetch { wanted, group, token, partition, log_handle, wait } =
        Fetch::parse(context, arguments, topic, partition)?;
    let generation = arguments.get("generation").and_then(signed).unwrap_or(-1);
    let cursor = match &token {
        Some(token) => format!("{group} {token:?}"),
        None => format!("{group} {member} {generation} {topic} {partition}"),
    };
    let deadline = context.at().now + wait.min(context.shared.options.request_timeout);
    let mut appended = log_handle.watch_end();

    // Start at the connection's read position or the committed offset, whichever is higher, and use the requested
    // offset only if there is neither. With a cooperative group's ownership token, the requested offset stands in for a
    // missing read position, so it can skip ahead of the committed offset.
    let requested = if token.is_some() { wanted.offset } else { None };
    let slices = loop {
        let committed = committed(context, &group, token.as_ref(), topic, partition).await?;
        let position = session.cursors.get(&cursor).copied().or(requested);
        let start = position.max(committed).or(wanted.offset).unwrap_or(0);
        let slices = page(&log_handle, start, wanted.batch, wanted.isolation).map_err(|Bounds { earliest, end }| {
            format!("OFFSET_OUT_OF_RANGE requested={start} earliest={earliest} latest={end}")
        })?;
        // A read that only skipped aborted or control records also ends a long poll, with an empty batch.
        if slices.next > start {
            session.cursors.insert(cursor, slices.next);
            break slices;
        }
        if wait.is_zero() {
            break slices;
        }
        tokio::select! {
            biased;
            _ = context.pause_until(deadline) => break slices,
            _ = appended.changed() => {}
        }
    };

    context.shared.read(|state| state.groups.check_token(&group, token.as_ref()))?;
    let head = context.layout().batch_head(topic, partition, &slices);
    let head = head.map_err(|problem| failed(&format!("failed to encode batch: {problem}")))?;
    Ok(Answer::Records(head, slices))
}

pub(super) async fn stream(context: &Context<'_>, arguments: &Arguments) -> Answer {
    try_stream(context, arguments).await.map_or_else(error_reply, Answer::Stream)
}

async fn try_stream(context: &Context<'_>, arguments: &Arguments) -> Result<StreamRequest, Refused> {
    let [Some(topic), Some(partition), Some(_)] = ["topic", "partition", "group"].map(|key| arguments.get(key)) else {
        return Err("invalid_stream_syntax".into());
    };
    let Fetch { wanted, group, token, partition, log_handle, .. } = Fetch::parse(context, arguments, topic, partition)?;
    let FetchArguments { offset, batch, isolation, .. } = wanted;
    let latest = arguments.get("autoOffsetReset").is_some_and(|reset| reset.eq_ignore_ascii_case("latest"));

    // A broker opens a stream that lacks the token of its cooperative group, and ends it at the first read.
    let lacks_token = token.is_none() && context.shared.read(|state| state.groups.check_token(&group, None).is_err());
    let committed = if lacks_token {
        context.shared.read(|state| state.groups.start(&group, topic, partition, context.at().now))
    } else {
        committed(context, &group, token.as_ref(), topic, partition).await?
    };
    let requested = if token.is_some() { offset } else { None };
    let start = committed.max(requested).or(offset);
    let start = start.unwrap_or_else(|| if latest { log_handle.end() } else { 0 });
    Ok(StreamRequest { topic: topic.to_owned(), partition, group, token, log_handle, start, batch, isolation })
}

/// Reads a stream's next batch, from `position` or from the group's committed offset if that is higher. A stream with
/// an ownership token stays idle while a transaction has reserved that offset.
pub(crate) async fn read_stream(
    context: &Context<'_>,
    request: &StreamRequest,
    position: u64,
) -> Result<Slices, StreamEnd> {
    let StreamRequest { topic, partition, group, token, log_handle, batch, isolation, .. } = request;
    let committed = match committed(context, group, token.as_ref(), topic, *partition).await {
        Ok(committed) => committed,
        Err(refused) if token.is_some() && refused.text.starts_with("unstable_offset_commit") => {
            return Ok(Slices { next: position, ..Slices::default() });
        }
        Err(_) => return Err(StreamEnd::Error),
    };
    let requested = position.max(committed.unwrap_or(0));
    page(log_handle, requested, *batch, *isolation).map_err(|Bounds { earliest, end }| StreamEnd::OutOfRange {
        requested,
        earliest,
        latest: end,
    })
}
