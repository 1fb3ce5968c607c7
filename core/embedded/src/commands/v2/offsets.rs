//! FETCH_OFFSET, COMMIT_OFFSET and BATCH_COMMIT. A commit is visible as soon as it is acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use super::groups::UNAVAILABLE;
use crate::commands::arguments::{Arguments, signed, unsigned};
use crate::commands::context::{Refused, TextResult, check_group};
use crate::commands::forwarding::check_quorum;
use crate::commands::groups::{MemberArguments, generation};
use crate::commands::offsets::{partition, read_entry};
use crate::quote::quote;
use crate::state::groups::{Group, Regression};
use crate::state::{At, State};

const MAX_PAIRS: usize = 1_024;

/// Parses the `offsets=` field: 1 to 1,024 pairs, each partition once.
pub(super) fn pairs(arguments: &Arguments) -> Result<BTreeMap<u32, u64>, String> {
    let mut pairs = BTreeMap::new();
    for entry in arguments.get("offsets").ok_or("missing offset pairs")?.split(',') {
        let (number, offset) = read_entry(entry).map_err(|_| format!("invalid offset pair {}", quote(entry)))?;
        if pairs.insert(number, offset).is_some() {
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
    const NAME: &str = "FETCH_OFFSET";
    let topic = arguments.require("topic", NAME)?;
    let number = signed(arguments.require("partition", NAME)?).ok_or("invalid_partition")?;
    let number = u32::try_from(number).unwrap_or(u32::MAX);
    let name = arguments.require("group", NAME)?;
    let group = find_group(state, at, name, topic)?;
    state.transactions.check_unreserved(name, &group.topic, number)?;
    let offset = group.seen(number, at.now);
    let mut reply = format!("OK offset={}", offset.unwrap_or(0));
    if arguments.get("include_found") == Some("true") {
        reply += &format!(" found={}", offset.is_some());
        if arguments.get("include_epoch") == Some("true") {
            reply += &format!(" registration_epoch={}", group.registration_epoch);
        }
    }
    Ok(reply)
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
    state.groups.check_owner(named.caller(generation(arguments, NAME)?), number)?;
    if arguments.get("validate_only") == Some("true") {
        return Ok("OK validated=true".to_owned());
    }
    store(state, at, named, &[(number, offset)])?;
    Ok("OK".to_owned())
}

pub(super) fn commit_batch(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "BATCH_COMMIT";
    let named = MemberArguments::read(arguments, NAME)?;
    let caller = named.caller(generation(arguments, NAME)?);
    check_group(state, at, named.group, named.topic)?;
    arguments.get("offsets").ok_or("invalid_batch_commit_format")?;
    let offsets = pairs(arguments).map_err(|reason| Refused::from(reason).because("invalid_batch_commit_entry"))?;
    offsets.keys().try_for_each(|number| state.groups.check_owner(caller, *number))?;
    let offsets = Vec::from_iter(offsets);
    store(state, at, named, &offsets)?;
    Ok(format!("OK batched={}", offsets.len()))
}

/// Stores all of the offsets or none.
fn store(state: &mut State, at: At, named: MemberArguments<'_>, offsets: &[(u32, u64)]) -> Result<(), Refused> {
    let MemberArguments { topic, group, .. } = named;
    if state.groups.get(group).is_some_and(Group::has_pending_change) {
        let reason = format!("group {} lifecycle update in progress", quote(group));
        return Err(Refused::from(reason).because("coordinator_error"));
    }
    offsets.iter().try_for_each(|(number, _)| state.transactions.check_unreserved(group, topic, *number))?;
    check_quorum(state, UNAVAILABLE)?;
    let stored = state.groups.commit(group, offsets, at.now, Duration::ZERO)?;
    stored.map_err(|Regression { partition, current, attempted }| {
        let place = format!("group={group} topic={topic} partition={partition}");
        Refused::from(format!("offset regression for {place}: current={current} attempted={attempted}"))
            .because("offset_regression")
    })
}
