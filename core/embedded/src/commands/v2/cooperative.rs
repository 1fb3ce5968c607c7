//! JOIN_GROUP, HEARTBEAT and LEAVE_GROUP with `protocol=cooperative`, and the parsing of the ownership tokens with
//! which fetches and commits prove that the member owns a partition.

use cursus_wire::cooperative::{self, Acknowledgement, PartitionId, Token};
use cursus_wire::reply::Grants;
use serde::de::DeserializeOwned;

use super::groups::{UNAVAILABLE, wait_until_stored};
use crate::commands::arguments::{Arguments, unsigned};
use crate::commands::context::{Context, Refused, TextResult, check_coordinator};
use crate::commands::forwarding::check_quorum;
use crate::state::groups::{Group, Ownership, Refusal};
use crate::state::{At, State};

pub(super) const INVALID: &str = "invalid_cooperative_payload";

const OTHER_TOPOLOGY: &str = "persist group lifecycle: cooperative ownership differs from group topology or membership";

fn decode<T: DeserializeOwned>(arguments: &Arguments, key: &'static str) -> Result<Option<T>, Refused> {
    Ok(arguments.get(key).map(|text| cooperative::decode(key, text)).transpose().map_err(|_| INVALID)?)
}

/// Checks that a token names the request's member, topic and partition.
fn check_subject(arguments: &Arguments, partition: u32, Token { grant, .. }: &Token) -> Result<(), Refusal> {
    let is_same_member = arguments.get("member") == Some(&*grant.member);
    let is_same_partition =
        arguments.get("topic") == Some(&*grant.partition.topic) && grant.partition.partition == partition;
    if is_same_member && is_same_partition { Ok(()) } else { Err(Refusal::Fenced) }
}

/// Parses `ownership=`, if present.
pub(super) fn token(arguments: &Arguments, partition: u32) -> Result<Option<Token>, Refused> {
    let token = decode(arguments, "ownership")?;
    if let Some(token) = &token {
        check_subject(arguments, partition, token)?;
    }
    Ok(token)
}

/// Parses `ownerships=`, if present: one token per offset, in the same order.
pub(super) fn tokens(arguments: &Arguments, offsets: &[(u32, u64)]) -> Result<Vec<Token>, Refused> {
    let Some(tokens) = decode::<Vec<Token>>(arguments, "ownerships")? else { return Ok(Vec::new()) };
    let session = |token: &Token| (token.registration_epoch, token.grant.session);
    if tokens.len() != offsets.len() || tokens.iter().any(|token| session(token) != session(&tokens[0])) {
        return Err(INVALID.into());
    }
    for (token, (number, _)) in tokens.iter().zip(offsets) {
        check_subject(arguments, *number, token)?;
    }
    Ok(tokens)
}

/// Executes JOIN_GROUP, HEARTBEAT or LEAVE_GROUP, and replies once the coordinator has stored any resulting change.
pub(super) async fn membership(context: &Context<'_>, command: &str, arguments: &Arguments) -> TextResult {
    if !context.shared.options.cooperative_groups {
        return Err("cooperative_not_enabled".into());
    }
    let name = arguments.get("group").ok_or(INVALID)?;
    let member = arguments.get("member").ok_or(INVALID)?;
    if command == "JOIN_GROUP" {
        context.shared.read(|state| check_not_registering(state, context.at(), name))?;
    }

    // While an earlier membership change is being stored, a join or leave waits for it, and a heartbeat fails.
    let is_busy = |state: &State| state.groups.get(name).is_some_and(Group::has_pending_change);
    while command != "HEARTBEAT" && context.shared.read(is_busy) {
        let is_stored = wait_until_stored(context).await;
        if !is_stored {
            break;
        }
    }

    let failures = |state: &State| state.groups.get(name).map_or(0, |group| group.write_fault.failures());
    let applied = context.execute(|state, at| {
        let earlier_failures = failures(state);
        let applied = apply(state, at, command, name, member, arguments)?;
        Ok((earlier_failures, applied))
    });
    let (earlier_failures, Applied { reply, has_changed }) = applied.await?;

    if has_changed && context.shared.read(is_busy) {
        let is_stored = wait_until_stored(context).await;
        if !is_stored {
            return Err(UNAVAILABLE.into());
        }
    }
    if has_changed && context.shared.read(failures) > earlier_failures {
        return Err(Refused::from("cannot store the membership change").because("coordinator_error"));
    }

    let mut json = serde_json::to_value(&reply)?;
    if reply.grants.is_empty() {
        json["grants"].take();
    }
    Ok(format!("OK cooperative={}", cooperative::encode(&json)))
}

/// While a new group's first join is being stored, its coordinator refuses other joins as if it had classic members.
fn check_not_registering(state: &State, at: At, name: &str) -> Result<(), Refusal> {
    let is_registering =
        |group: &Group| group.generation == 0 && group.cooperative.is_none() && group.has_pending_change();
    if state.coordinator(name) == at.broker && state.groups.get(name).is_some_and(is_registering) {
        return Err(Refusal::CooperativeRequired);
    }
    Ok(())
}

/// The result of a membership command.
struct Applied {
    /// The partitions that the member will own.
    reply: Grants,
    /// Whether there is a change to store.
    has_changed: bool,
}

/// Executes JOIN_GROUP, HEARTBEAT or LEAVE_GROUP without waiting for the change to be stored.
fn apply(
    state: &mut State,
    at: At,
    command: &str,
    name: &str,
    member: &str,
    arguments: &Arguments,
) -> Result<Applied, Refused> {
    check_coordinator(state, at, name)?;
    let is_join = command == "JOIN_GROUP";
    let topic = arguments.get("topic").ok_or("missing_topic")?;
    let partitions = bind_topic(state, name, topic, is_join)?;
    let counter = |key| arguments.get(key).and_then(unsigned).filter(|value| *value > 0).ok_or(INVALID);
    let epoch = if is_join { 0 } else { counter("registration_epoch")? };
    let session = if is_join { 0 } else { counter("session")? };
    let acknowledged: Vec<Acknowledgement> = decode::<Option<_>>(arguments, "revoked")?.flatten().unwrap_or_default();
    let is_join = is_join && acknowledged.is_empty();
    let is_strict = state.options.strict_cooperative_groups;

    let group = state.groups.find(name)?;
    if group.write_fault.awaits_replay() {
        return Err(UNAVAILABLE.into());
    }
    let mut next = match &group.cooperative {
        Some(current) if is_join || current.has_session(member, epoch, session) => current.clone(),
        Some(_) => return Err(Refusal::Fenced.into()),
        None if is_join && group.members.is_empty() => {
            Ownership::new(group.registration_epoch, group.generation.unsigned_abs() + 1, partitions.clone())
        }
        None => return Err(Refusal::CooperativeRequired.into()),
    };
    if let Some(found) = group.members.get_mut(member) {
        found.last_seen = at.now;
    }
    if group.has_pending_change() {
        return Err(UNAVAILABLE.into());
    }
    if is_strict && partitions.len() != group.partitions as usize {
        group.write_fault.reject(next);
        return Err(Refused::from(OTHER_TOPOLOGY).because("coordinator_error"));
    }

    next.set_partitions(partitions, &group.reserved);
    match command {
        "JOIN_GROUP" => next.join(member, &group.reserved),
        "LEAVE_GROUP" => next.retain(|id| id != member, &group.reserved),
        _ => {
            let is_valid = next.acknowledge(member, &acknowledged, &group.reserved);
            if !is_valid {
                return Err(Refused::from("invalid revocation acknowledgement").because("coordinator_error"));
            }
        }
    }

    let reply = next.grants_of(member);
    let has_changed = group.cooperative.as_ref() != Some(&next);
    if has_changed {
        check_quorum(state, UNAVAILABLE)?;
        state.groups.set_ownership(name, next, at.now)?;
    }
    Ok(Applied { reply, has_changed })
}

/// Checks that the group reads only this topic, and returns the topic's partitions. With `may_create`, a missing group
/// is created.
fn bind_topic(state: &mut State, group: &str, topic: &str, may_create: bool) -> Result<Vec<PartitionId>, Refused> {
    let found = state.topics.get(topic).ok_or("topic_not_found")?;
    let count = found.count();
    let lifecycle_epoch = found.lifecycle_epoch;
    match state.groups.get(group) {
        Some(found) if found.topic == topic && found.registration.is_none() => {}
        Some(_) => return Err(INVALID.into()),
        None if may_create => {
            check_quorum(state, UNAVAILABLE)?;
            state.groups.register(group, topic, count)?;
        }
        None => return Err(Refusal::Fenced.into()),
    }
    Ok((0..count).map(|partition| PartitionId { topic: topic.to_owned(), partition, lifecycle_epoch }).collect())
}
