//! FETCH_OFFSET, COMMIT_OFFSET, BATCH_COMMIT.

use cursus_wire::reply::{BatchCommitted, Done, Offset};
use cursus_wire::{TextReply, quote};

use super::arguments::{Arguments, signed, unsigned};
use super::context::{TextResult, check_coordinator, check_group};
use super::forwarding::check_quorum;
use super::groups::{MemberArguments, generation};
use super::subscriptions::{self, CommitMode, MemberEpoch};
use crate::state::groups::Regression;
use crate::state::{At, State};

/// Parses a partition number. Values over 32 bits saturate, and so match no partition.
pub(super) fn partition(text: &str) -> Option<u32> {
    signed(text).filter(|number| *number >= 0).map(|number| u32::try_from(number).unwrap_or(u32::MAX))
}

/// Parses the member epoch, which subscription groups send in the `generation` argument.
fn epoch(arguments: &Arguments, command: &str) -> Result<u64, String> {
    unsigned(arguments.require("generation", command)?).ok_or_else(|| format!("invalid_generation command={command}"))
}

pub(super) fn fetch(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "FETCH_OFFSET";
    let topic = arguments.require("topic", NAME)?;
    let number = signed(arguments.require("partition", NAME)?).ok_or("invalid_partition")?;
    let group = arguments.require("group", NAME)?;
    check_coordinator(state, at, group)?;
    if state.subscriptions.has(group) {
        // A request without a member is only a lookup, so it needs no ownership check.
        let member = match arguments.get("member") {
            Some(id) => Some(MemberEpoch { id, epoch: epoch(arguments, NAME)? }),
            None => None,
        };
        return subscriptions::fetch(state, at, group, member, topic, number);
    }

    let found = match state.groups.get(group) {
        Some(found) if !state.is_recovering(at) => found,
        _ => return Err(format!("group_not_found group={group}").into()),
    };
    state.groups.check_topic(group, topic)?;
    // Offset 0 is also the answer if nothing was committed or the partition does not exist.
    let offset = u32::try_from(number).ok().and_then(|number| found.seen(topic, number, at.now)).unwrap_or(0);
    Ok(Offset { offset, committed: None }.to_text())
}

pub(super) fn commit(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "COMMIT_OFFSET";
    let topic = arguments.require("topic", NAME)?;
    let number = partition(arguments.require("partition", NAME)?).ok_or("invalid_partition")?;
    let group = arguments.require("group", NAME)?;
    let offset = unsigned(arguments.require("offset", NAME)?).ok_or("invalid_offset")?;
    check_group(state, at, group, topic)?;

    let named = MemberArguments::read(arguments, NAME)?;
    if state.subscriptions.has(group) {
        let epoch = epoch(arguments, NAME)?;
        let dry_run = arguments.get("validate_only") == Some("true");
        let mode = if dry_run { CommitMode::ValidateOnly } else { CommitMode::Store };
        subscriptions::commit(state, at, named, epoch, &[(number, offset)], mode)?;
        return Ok(if dry_run { "OK validated=true".to_owned() } else { Done.to_text() });
    }

    let caller = named.caller(generation(arguments, NAME)?);
    state.groups.check_owner(caller, number)?;
    if arguments.get("validate_only") == Some("true") {
        return Ok("OK validated=true".to_owned());
    }

    check_quorum(state, "offset_sync_failed")?;
    let done = state.groups.commit(group, topic, &[(number, offset)], at.now, state.commit_lag())?;
    match done {
        Ok(()) => Ok(Done.to_text()),
        Err(Regression { partition, current, attempted }) => Err(format!(
            "offset_regression reason=\"offset regression group={group} topic={topic} partition={partition} \
             current={current} got={attempted}\""
        )
        .into()),
    }
}

pub(super) fn commit_batch(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "BATCH_COMMIT";
    let named = MemberArguments::read(arguments, NAME)?;
    let MemberArguments { topic, group, .. } = named;
    let caller = named.caller(generation(arguments, NAME)?);
    state.groups.check_topic(group, topic)?;
    check_group(state, at, group, topic)?;

    let entries = arguments.last_word().split(',').map(read_entry);
    if state.subscriptions.has(group) {
        let offsets: Vec<_> = entries.collect::<Result<_, _>>()?;
        subscriptions::commit(state, at, named, epoch(arguments, NAME)?, &offsets, CommitMode::Store)?;
        return Ok(BatchCommitted { count: offsets.len() }.to_text());
    }

    let mut offsets = Vec::new();
    for entry in entries {
        let (number, offset) = entry?;
        state.groups.check_owner(caller, number)?;
        offsets.push((number, offset));
    }

    check_quorum(state, "raft_batch_apply_failed")?;
    let done = state.groups.commit(group, topic, &offsets, at.now, state.commit_lag())?;
    match done {
        Ok(()) => Ok(BatchCommitted { count: offsets.len() }.to_text()),
        Err(Regression { partition, current, attempted }) => {
            // A cluster detects an offset below the committed one only when Raft applies the commit, so it reports a
            // Raft error.
            let code = if state.is_cluster() { "raft_apply_failed" } else { "offset_regression" };
            Err(format!(
                "{code} reason=\"offset regression for group={group} topic={topic} partition={partition}: \
                 current={current} attempted={attempted}\""
            )
            .into())
        }
    }
}

/// Parses one `P<partition>:<offset>` entry of a batch commit.
pub(super) fn read_entry(entry: &str) -> Result<(u32, u64), String> {
    let invalid = |code: &str| format!("{code} entry={}", quote(entry));
    let [number, offset] = entry.split(':').collect::<Vec<_>>()[..] else {
        return Err(invalid("invalid_batch_commit_entry"));
    };
    let number = number.strip_prefix('P').and_then(partition).ok_or_else(|| invalid("invalid_partition"))?;
    let offset = unsigned(offset).ok_or_else(|| invalid("invalid_offset"))?;
    Ok((number, offset))
}
