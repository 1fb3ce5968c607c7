//! FETCH_OFFSET, COMMIT_OFFSET and BATCH_COMMIT. A commit is visible as soon as it is acknowledged.

use std::collections::BTreeSet;
use std::time::Duration;

use cursus_wire::binary::MAX_OFFSET_PARTITIONS;
use cursus_wire::cooperative::MAX_COMMIT_PARTITIONS;
use cursus_wire::reply::CommittedOffsets;
use cursus_wire::{TextReply, quote};

use super::cooperative::{self, INVALID};
use super::groups::UNAVAILABLE;
use crate::commands::arguments::{Arguments, signed, unsigned};
use crate::commands::context::{Refused, TextResult, check_coordinator, check_group, check_topic_owner};
use crate::commands::forwarding::check_quorum;
use crate::commands::groups::{MemberArguments, generation};
use crate::commands::offsets::{partition, read_entry};
use crate::state::groups::{Group, Regression};
use crate::state::{At, State};

const FETCH: &str = "FETCH_OFFSET";
const MAX_PAIRS: usize = 1_024;

/// Parses the `offsets=` field: 1 to 1,024 pairs, each partition once.
pub(super) fn pairs(arguments: &Arguments) -> Result<Vec<(u32, u64)>, String> {
    let mut pairs = Vec::new();
    let mut listed = BTreeSet::new();
    for entry in arguments.get("offsets").ok_or("missing offset pairs")?.split(',') {
        let (number, offset) = read_entry(entry).map_err(|_| format!("invalid offset pair {}", quote(entry)))?;
        pairs.push((number, offset));
        if !listed.insert(number) {
            return Err(format!("duplicate partition {number}"));
        }
        if pairs.len() > MAX_PAIRS {
            return Err(format!("offset pair count exceeds maximum {MAX_PAIRS}"));
        }
    }
    Ok(pairs)
}

fn find_group<'a>(state: &'a State, at: At, group: &str, topic: &str) -> Result<&'a Group, Refused> {
    check_group(state, at, group, topic)?;
    Ok(state.groups.get(group).ok_or_else(|| format!("group_not_found group={group}"))?)
}

pub(super) fn fetch(state: &State, at: At, arguments: &Arguments) -> TextResult {
    if arguments.has("partitions") { fetch_several(state, at, arguments) } else { fetch_one(state, at, arguments) }
}

/// Returns the group that a FETCH_OFFSET names, and the offset that it has committed in each of the partitions.
fn committed<'a>(
    state: &'a State,
    at: At,
    arguments: &Arguments,
    topic: &str,
    partitions: &[u32],
) -> Result<(&'a Group, Vec<Option<u64>>), Refused> {
    let name = arguments.require("group", FETCH)?;
    check_coordinator(state, at, name)?;
    if state.groups.get(name).is_some_and(|group| group.registration.is_some() && !group.reads(topic)) {
        return Err(format!("topic_not_assigned_to_group actual={topic}").into());
    }
    let group = find_group(state, at, name, topic)?;
    let topic = if group.reads(topic) { topic } else { &group.topic };
    for &number in partitions {
        state.transactions.check_unreserved(name, topic, number)?;
    }
    Ok((group, partitions.iter().map(|number| group.seen(topic, *number, at.now)).collect()))
}

fn fetch_several(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let invalid = |reason: &str| format!("invalid_partition command={FETCH} reason={}", quote(reason));
    if ["partition", "cooperative_check", "include_found", "include_epoch"].iter().any(|key| arguments.has(key)) {
        return Err(invalid("partitions cannot be combined with single-partition options").into());
    }
    let topic = arguments.require("topic", FETCH)?;
    let numbers = partition_list(arguments.get("partitions").unwrap_or_default()).map_err(|reason| invalid(&reason))?;

    let (_, found) = committed(state, at, arguments, topic, &numbers)?;
    let mut offsets = Vec::from_iter(numbers.into_iter().zip(found.into_iter().map(Option::unwrap_or_default)));
    offsets.sort_unstable();
    Ok(CommittedOffsets { offsets }.to_text())
}

/// Parses the `partitions=` field: 1 to 1,024 partitions, each once.
fn partition_list(list: &str) -> Result<Vec<u32>, String> {
    if list.split(',').count() > MAX_OFFSET_PARTITIONS {
        return Err(format!("partition list exceeds the limit of {MAX_OFFSET_PARTITIONS} entries"));
    }
    let mut numbers = Vec::new();
    for entry in list.split(',') {
        let number = partition(entry).ok_or_else(|| format!("invalid partition {}", quote(entry)))?;
        if numbers.contains(&number) {
            return Err(format!("duplicate partition {number}"));
        }
        numbers.push(number);
    }
    Ok(numbers)
}

fn fetch_one(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let topic = arguments.require("topic", FETCH)?;
    let number = signed(arguments.require("partition", FETCH)?).ok_or("invalid_partition")?;
    let number = u32::try_from(number).unwrap_or(u32::MAX);
    let (group, found) = committed(state, at, arguments, topic, &[number])?;
    let offset = found[0];

    let mut reply = format!("OK offset={}", offset.unwrap_or(0));
    if arguments.get("include_found") == Some("true") {
        reply += &format!(" found={}", offset.is_some());
        if arguments.get("include_epoch") == Some("true") {
            reply += &format!(" registration_epoch={}", group.registration_epoch);
        }
    }
    Ok(reply)
}

/// Fails the first commit that reaches a group's former coordinator, as if the group had moved between the broker's
/// routing check and its append.
pub(super) fn check_not_moving(state: &mut State, at: At, arguments: &Arguments) -> Result<(), Refused> {
    let Some(name) = arguments.get("group").filter(|name| state.coordinator(name) != at.broker) else { return Ok(()) };
    let Ok(group) = state.groups.find(name) else { return Ok(()) };
    if group.former_coordinator.take_if(|former| *former == at.broker).is_none() {
        return Ok(());
    }
    Err(Refused::from("consumer metadata origin is not the current coordinator").because("coordinator_error"))
}

pub(super) fn commit(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "COMMIT_OFFSET";
    let named = MemberArguments::read(arguments, NAME)?;
    let number = partition(arguments.require("partition", NAME)?).ok_or("invalid_partition")?;
    let offset = unsigned(arguments.require("offset", NAME)?).ok_or("invalid_offset")?;

    let actual = find_group(state, at, named.group, named.topic)?.registration_epoch;
    if let Some(expected) = arguments.get("registration_epoch")
        && unsigned(expected).ok_or("invalid_group_epoch")? != actual
    {
        return Err(format!("group_epoch_mismatch group={} expected={expected} actual={actual}", named.group).into());
    }

    let token = cooperative::token(arguments, number)?;
    state.groups.check_token(named.group, token.as_ref())?;
    if token.is_none() {
        let MemberArguments { topic, group, .. } = named;
        let caller = named.caller(generation(arguments, NAME)?);
        check_topic_owner(state, caller, topic, number)?;
        if let Some(current) = state.groups.start(group, topic, number, at.now).filter(|current| offset < *current) {
            let place = format!("group={group} topic={topic} partition={number}");
            let reason = format!("offset regression {place} current={current} got={offset}");
            return Err(Refused::from(reason).because("offset_regression"));
        }
        // This refuses every member of a multi-topic group.
        state.groups.check_owner(caller, number)?;
    }
    if arguments.get("validate_only") == Some("true") {
        return Ok("OK validated=true".to_owned());
    }
    store(state, at, named.group, named.topic, &[(number, offset)])?;
    Ok("OK".to_owned())
}

pub(super) fn commit_batch(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "BATCH_COMMIT";
    let named = MemberArguments::read(arguments, NAME)?;
    let caller = named.caller(generation(arguments, NAME)?);
    check_group(state, at, named.group, named.topic)?;
    arguments.get("offsets").ok_or("invalid_batch_commit_format")?;
    let offsets = pairs(arguments).map_err(|reason| Refused::from(reason).because("invalid_batch_commit_entry"))?;
    for (number, _) in &offsets {
        state.groups.check_owner(caller, *number)?;
    }
    store(state, at, named.group, named.topic, &offsets)?;
    Ok(format!("OK batched={}", offsets.len()))
}

/// Executes a cooperative group's BATCH_COMMIT, which has one ownership token per partition in `ownerships=`.
pub(super) fn commit_with_tokens(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let [Some(group), Some(topic), Some(_), None] =
        ["group", "topic", "member", "topic_offsets"].map(|key| arguments.get(key))
    else {
        return Err(INVALID.into());
    };
    check_coordinator(state, at, group)?;
    let offsets = pairs(arguments).ok().filter(|offsets| offsets.len() <= MAX_COMMIT_PARTITIONS).ok_or(INVALID)?;
    state.topics.get(topic).ok_or("topic_not_found")?;
    for token in &cooperative::tokens(arguments, &offsets)? {
        state.groups.check_token(group, Some(token))?;
    }
    store(state, at, group, topic, &offsets)?;
    Ok(format!("OK batched={}", offsets.len()))
}

/// Checks that offsets can be committed, but not that the member owns the partitions. `code`, if given, replaces the
/// error codes `coordinator_error` (a join or leave is still being stored) and `offset_regression`.
pub(super) fn check_storable(
    state: &State,
    group: &str,
    topic: &str,
    offsets: &[(u32, u64)],
    code: Option<&str>,
) -> Result<(), Refused> {
    if state.groups.get(group).is_some_and(|found| found.has_pending_change() && found.cooperative.is_none()) {
        let reason = format!("group {} lifecycle update in progress", quote(group));
        return Err(Refused::from(reason).because(code.unwrap_or("coordinator_error")));
    }
    for (number, _) in offsets {
        state.transactions.check_unreserved(group, topic, *number)?;
    }
    check_quorum(state, UNAVAILABLE)?;
    state.groups.check_offsets(group, topic, offsets)?.map_err(|Regression { partition, current, attempted }| {
        let place = format!("group={group} topic={topic} partition={partition}");
        Refused::from(format!("offset regression for {place}: current={current} attempted={attempted}"))
            .because(code.unwrap_or("offset_regression"))
    })
}

/// Stores all of the offsets or none.
pub(super) fn store(
    state: &mut State,
    at: At,
    group: &str,
    topic: &str,
    offsets: &[(u32, u64)],
) -> Result<(), Refused> {
    check_storable(state, group, topic, offsets, None)?;
    // `check_storable` has ruled out a regression.
    let _ = state.groups.commit(group, topic, offsets, at.now, Duration::ZERO)?;
    Ok(())
}
