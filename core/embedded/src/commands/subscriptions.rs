//! SUBSCRIBE, UNSUBSCRIBE and the offset commands of subscription groups. See core/assignment/README.md.
//!
//! No real broker has these commands, so there are no quirks to imitate and `cursus_wire` parses the arguments.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_assignment::{Heartbeat, Partition, Pattern, Refusal, Subscription, TopicId};
use cursus_wire::command::{Command, Partitions, SUBSCRIPTION_GROUPS, Subscribe, Unsubscribe};
use cursus_wire::reply::{AssignedTopic, Left, Offset, Subscribed};
use cursus_wire::{TextReply, quote};

use super::context::{Refused, TextResult, check_coordinator};
use super::forwarding::check_quorum;
use super::groups::{MemberArguments, REPLICATION_FAILED};
use crate::state::groups::Regression;
use crate::state::subscriptions::HeartbeatContext;
use crate::state::{At, State};

/// A member's id and the member epoch that it sent.
#[derive(Clone, Copy)]
pub(super) struct MemberEpoch<'a> {
    pub(super) id: &'a str,
    pub(super) epoch: u64,
}

/// Whether a commit stores its offsets or only validates them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitMode {
    Store,
    ValidateOnly,
}

pub(super) fn is_subscription_command(name: &str) -> bool {
    matches!(name, "SUBSCRIBE" | "UNSUBSCRIBE")
}

pub(super) fn execute(state: &mut State, at: At, name: &str, text: &[u8]) -> TextResult {
    let text = format!("{name} {}", String::from_utf8_lossy(text));
    match Command::parse(&text) {
        Ok(Command::Subscribe(command)) => subscribe(state, at, command),
        Ok(Command::Unsubscribe(command)) => unsubscribe(state, at, command),
        Ok(_) => Err(format!("unknown_command command={}", quote(&text)).into()),
        Err(error) => Err(format!("invalid_argument reason={}", quote(&error.to_string())).into()),
    }
}

fn subscribe(state: &mut State, at: At, command: Subscribe) -> TextResult {
    let Subscribe { group, member, epoch, heartbeat, topics, pattern, owned } = command;
    let pattern = pattern.map(|pattern| Pattern::new(&pattern.0)).transpose();
    let pattern = pattern.map_err(|error| format!("invalid_pattern reason={}", quote(&error.to_string())))?;
    let names = topics.unwrap_or_default().iter().map(|topic| topic.as_str().into()).collect();
    let partition = |(topic, number)| Partition { topic: TopicId(topic), number };
    let owned = owned.map(|Partitions(owned)| owned.into_iter().map(partition).collect());
    let heartbeat = Heartbeat { epoch, sequence: heartbeat, subscription: Subscription { names, pattern }, owned };

    check_coordinator(state, at, group.as_str())?;
    if epoch == 0 {
        check_quorum(state, REPLICATION_FAILED)?;
    }
    if state.groups.get(group.as_str()).is_some() {
        return Err(
            format!("group_protocol_mismatch group={group} expected=classic actual={SUBSCRIPTION_GROUPS}").into()
        );
    }

    let group = group.as_str();
    let member = member.as_str();
    state.catch_up_with(group, at.now);
    let image = state.topics.image().clone();
    let options = &state.options;
    let context = HeartbeatContext { now: at.now, options, can_coordinate: state.can_coordinate(group) };
    let result = state.subscriptions.heartbeat(group, member, heartbeat, &image, context);
    let result = result.map_err(|refusal| refused(refusal, group, member, epoch))?;

    let mut assigned: BTreeMap<TopicId, Vec<u32>> = BTreeMap::new();
    for partition in result.assigned.keys() {
        assigned.entry(partition.topic).or_default().push(partition.number);
    }
    let topic = |(id, partitions): (TopicId, Vec<u32>)| {
        // Omit deleted topics: the member cannot read them anyway.
        let topic = image.get(id)?.name.to_string();
        Some(AssignedTopic { id: id.0, topic, partitions })
    };
    let times = [
        result.next_heartbeat(options.session_timeout),
        options.session_timeout,
        options.subscription_groups.unwrap_or_default().revocation_timeout,
    ];
    let assigned = assigned.into_iter().filter_map(topic).collect();
    Ok(Subscribed::new(result.epoch, times.map(milliseconds), result.is_settled, assigned).to_text())
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn unsubscribe(state: &mut State, at: At, Unsubscribe { group, member }: Unsubscribe) -> TextResult {
    check_coordinator(state, at, group.as_str())?;
    check_quorum(state, REPLICATION_FAILED)?;
    if !state.subscriptions.remove(group.as_str(), member.as_str()) {
        return Err(refused(Refusal::UnknownMember, group.as_str(), member.as_str(), 0).into());
    }
    Ok(Left { group, member }.to_text())
}

/// Converts the coordinator's rejection of a member's request into the error text that follows `ERROR: `.
fn refused(refusal: Refusal, group: &str, member: &str, epoch: u64) -> String {
    let code = match refusal {
        Refusal::UnknownMember => return format!("member_not_found member={member} group={group}"),
        Refusal::FencedEpoch => "FENCED_EPOCH",
        Refusal::StaleEpoch => "STALE_EPOCH",
    };
    format!("{code} requested={epoch} group={group} member={member}")
}

/// FETCH_OFFSET, which also reports whether an offset was committed. If a member is given, its epoch is validated.
pub(super) fn fetch(
    state: &mut State,
    at: At,
    group: &str,
    member: Option<MemberEpoch<'_>>,
    topic: &str,
    number: i64,
) -> TextResult {
    let number = u32::try_from(number).map_err(|_| "invalid_partition")?;
    let partition = partition(state, topic, number)?;
    state.catch_up_with(group, at.now);
    if let Some(MemberEpoch { id, epoch }) = member {
        let allowed = state.subscriptions.check_fetch(group, id, epoch, partition);
        allowed.map_err(|refusal| refused(refusal, group, id, epoch))?;
    }
    let seen = state.subscriptions.seen(group, partition, at.now);
    Ok(Offset { offset: seen.unwrap_or(0), committed: Some(seen.is_some()) }.to_text())
}

/// Validates or commits offsets for COMMIT_OFFSET, BATCH_COMMIT or a transaction.
pub(super) fn commit(
    state: &mut State,
    at: At,
    named: MemberArguments<'_>,
    epoch: u64,
    offsets: &[(u32, u64)],
    mode: CommitMode,
) -> Result<(), Refused> {
    let MemberArguments { topic, group, member } = named;
    let mut all = BTreeMap::new();
    for (number, offset) in offsets {
        if all.insert(partition(state, topic, *number)?, *offset).is_some() {
            return Err(format!("duplicate_partition partition={number} group={group} topic={topic}").into());
        }
    }

    state.catch_up_with(group, at.now);
    let refused = |refusal| refused(refusal, group, member, epoch);
    state.subscriptions.check_commit(group, member, epoch, all.keys()).map_err(refused)?;
    state.subscriptions.check_offsets(group, &all).map_err(|regression| {
        let Regression { partition, current, attempted } = regression;
        format!(
            "offset_regression reason=\"offset regression for group={group} topic={topic} partition={partition}: \
             current={current} attempted={attempted}\""
        )
    })?;

    if mode == CommitMode::Store {
        check_quorum(state, "raft_batch_apply_failed")?;
        state.subscriptions.commit(group, &all, at.now, state.commit_lag());
    }
    Ok(())
}

/// Resolves a topic name to the id that subscription groups use.
fn partition(state: &State, topic: &str, number: u32) -> Result<Partition, String> {
    let topic = state.topics.image().id(topic).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
    Ok(Partition { topic, number })
}
