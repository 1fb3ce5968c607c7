//! The commands of multi-topic groups: registration, JOIN_GROUP and SYNC_GROUP without a topic, and BATCH_COMMIT with
//! `topic_offsets=`.

use std::collections::BTreeMap;

use cursus_wire::command::PartitionOffset;
use cursus_wire::cooperative::decode;
use cursus_wire::quote;

use super::groups::{UNAVAILABLE, partition_count, wait_until_stored};
use super::offsets::{check_storable, store};
use crate::commands::arguments::{Arguments, unsigned};
use crate::commands::context::{Context, Refused, TextResult, check_coordinator, check_topic_owner};
use crate::commands::forwarding::check_quorum;
use crate::commands::groups::{REPLICATION_FAILED, generation, member_id};
use crate::state::groups::{Caller, Registration};
use crate::state::{At, State, patterns};

const MAX_PATTERN_BYTES: usize = 256;
const COMMIT_FAILED: &str = "raft_batch_apply_failed";

pub(super) fn register(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let invalid = |reason: &str| Err(Refused::from(reason).because("invalid_subscription"));
    let [topic, list, pattern] = ["topic", "topics", "pattern"].map(|key| arguments.get(key));
    if topic.is_some() || list.is_some() && pattern.is_some() {
        return invalid("topic, topics and pattern are mutually exclusive");
    }
    let group = arguments.require("group", "REGISTER_GROUP")?;
    check_coordinator(state, at, group)?;

    let names: Vec<String> = match pattern {
        Some(pattern) if pattern.len() > MAX_PATTERN_BYTES => return invalid("the topic pattern is too long"),
        Some(pattern) => {
            let matches = |name: &String| patterns::matches(pattern, name) && state.topic(name, at).is_some();
            state.topics.names().into_iter().filter(matches).collect()
        }
        None => list.unwrap_or_default().split(',').map(str::to_owned).collect(),
    };
    if names.is_empty() {
        return invalid(&format!("no topics match pattern '{}'", pattern.unwrap_or_default()));
    }

    let mut topics = BTreeMap::new();
    for name in &names {
        if topics.insert(name.clone(), partition_count(state, at, name)?).is_some() {
            return Err(Refused::from(format!("topic {} is listed twice", quote(name))).because(REPLICATION_FAILED));
        }
    }
    check_quorum(state, REPLICATION_FAILED)?;
    state.groups.register_topics(group, Registration { topics, pattern: pattern.map(str::to_owned) })?;
    Ok(format!("OK group={group} topics={} pattern={} registered=true", names.join(","), pattern.unwrap_or_default()))
}

/// Fails with `missing_topic` unless the group is a multi-topic group and this broker coordinates it. There is no
/// redirect to the coordinator, because a real broker that does not know the group sends none either.
fn check_registered(state: &State, at: At, group: &str, command: &str) -> Result<(), String> {
    let is_multi_topic = state.groups.get(group).is_some_and(|found| found.registration.is_some());
    if is_multi_topic && state.coordinator(group) == at.broker {
        return Ok(());
    }
    Err(format!("missing_topic command={command}"))
}

/// Executes JOIN_GROUP or SYNC_GROUP for a multi-topic group.
pub(super) async fn membership(context: &Context<'_>, command: &str, arguments: &Arguments) -> TextResult {
    let group = arguments.require("group", command)?;
    let member = arguments.require("member", command)?;
    let is_join = command == "JOIN_GROUP";
    if !is_join || arguments.get("generation").is_some() {
        return context.shared.change(|state| {
            let at = context.at();
            check_registered(state, at, group, command)?;
            let caller = Caller { group, member, generation: generation(arguments, command)? };
            state.groups.heartbeat(caller, at.now)?;
            let reply = assignment(state, group, member).ok_or(UNAVAILABLE)?;
            Ok(if is_join { reply + " resumed=true" } else { reply })
        });
    }

    let joined = context.execute(|state, at| {
        check_registered(state, at, group, command)?;
        check_quorum(state, UNAVAILABLE)?;
        let member = member_id(state, member);
        state.groups.join(group, &member, at.now)?;
        Ok(member)
    });
    let member = joined.await?;
    wait_until_stored(context).await;
    Ok(context.shared.read(|state| assignment(state, group, &member)).ok_or(UNAVAILABLE)?)
}

fn assignment(state: &State, group: &str, member: &str) -> Option<String> {
    let group = state.groups.get(group).filter(|group| group.members.contains_key(member))?;
    let entries = Vec::from_iter(group.topic_assignments(member).map(|(topic, number)| format!("{topic}:P{number}")));
    Some(format!("OK generation={} member={member} topic_assignments={}", group.generation, entries.join(",")))
}

/// Checks that the caller is a current member, and that its group was registered with this partition.
fn check_partition(state: &State, caller: Caller<'_>, topic: &str, partition: u32) -> Result<(), Refused> {
    state.groups.check_generation(caller)?;
    let name = caller.group;
    let group = state.groups.get(name).ok_or_else(|| format!("group_not_found group={name}"))?;
    let registered = group.registration.as_ref().and_then(|registration| registration.topics.get(topic));
    let count = registered.copied().unwrap_or(group.partitions);
    let reason = if !group.reads(topic) {
        format!("topic mismatch for group={name} (existing: {}, requested: {topic})", group.topic)
    } else if partition >= count {
        format!("invalid partition {partition} for group={name} topic={topic} partition_count={count}")
    } else {
        return Ok(());
    };
    Err(Refused::from(reason).because(COMMIT_FAILED))
}

/// Executes BATCH_COMMIT with `topic_offsets=`. The offsets of all topics are validated before any are stored.
pub(super) fn commit(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "BATCH_COMMIT";
    let group = arguments.require("group", NAME)?;
    let member = arguments.require("member", NAME)?;
    let caller = Caller { group, member, generation: generation(arguments, NAME)? };
    let epoch = arguments.get("registration_epoch").and_then(unsigned).filter(|epoch| *epoch > 0);
    let epoch = epoch.ok_or("invalid_group_epoch")?;
    let topics: BTreeMap<String, Vec<PartitionOffset>> =
        decode("topic_offsets", arguments.require("topic_offsets", NAME)?).unwrap_or_default();
    if topics.is_empty() {
        return Err("invalid_batch_commit_format".into());
    }

    check_coordinator(state, at, group)?;
    let actual = state.groups.find(group)?.registration_epoch;
    if actual != epoch {
        return Err(format!("group_epoch_mismatch group={group} expected={epoch} actual={actual}").into());
    }

    let pairs =
        |entries: &[PartitionOffset]| Vec::from_iter(entries.iter().map(|entry| (entry.partition, entry.offset)));
    for (topic, entries) in &topics {
        for entry in entries {
            check_partition(state, caller, topic, entry.partition)?;
            check_topic_owner(state, caller, topic, entry.partition)?;
        }
        check_storable(state, group, topic, &pairs(entries), Some(COMMIT_FAILED))?;
    }

    for (topic, entries) in &topics {
        store(state, at, group, topic, &pairs(entries))?;
    }
    Ok(format!("OK batched={} topics={}", topics.values().map(Vec::len).sum::<usize>(), topics.len()))
}
