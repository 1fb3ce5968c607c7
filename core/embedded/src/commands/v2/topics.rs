//! CREATE, DELETE, TRUNCATE, METADATA and LIST_OFFSETS.

use cursus_wire::quote;
use cursus_wire::reply::TransactionState;

use crate::commands::arguments::{Arguments, unsigned};
use crate::commands::context::{Refused, TextResult};
use crate::commands::forwarding::check_raft_leader;
use crate::commands::topics;
use crate::state::groups::Registration;
use crate::state::topics::{Bounds, Topic};
use crate::state::{At, INTERNAL_TOPIC, State};

fn not_found(name: &str) -> String {
    format!("topic_not_found topic={name}")
}

/// Formats the fields that Wire v2 adds to the replies of CREATE and METADATA.
fn details(topic: &Topic, min_in_sync_replicas: usize) -> String {
    let Topic { revision, replication_factor, idempotent, event_sourcing, lifecycle_epoch, .. } = topic;
    format!(
        "revision={revision} replication_factor={replication_factor} idempotent={idempotent} \
         event_sourcing={event_sourcing} lifecycle_epoch={lifecycle_epoch} min_in_sync_replicas=default \
         effective_min_in_sync_replicas={min_in_sync_replicas} aggregate_replay=false"
    )
}

/// Formats a topic's id as brokers do: 26 digits in base 32.
fn instance_id(topic: &Topic) -> String {
    const DIGITS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let digit = |place: u32| char::from(DIGITS[(u128::from(topic.id.0) >> (5 * place)) as usize % 32]);
    (0..26).rev().map(digit).collect()
}

/// Executes CREATE. On an existing topic, the settings that the request omits keep their values.
pub(super) fn create(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let definition = |topic: &Topic| format!("partitions={} {}", topic.count(), topic.policy);
    let name = arguments.get("topic").unwrap_or_default();
    let existing = state.topics.get(name);
    let before = existing.map(definition).unwrap_or_default();
    let revision = existing.map_or(0, |topic| topic.revision);

    let reply = topics::create(state, at, &arguments.with_defaults(&before))?;
    let min_in_sync_replicas = state.options.min_in_sync_replicas;
    let topic = state.topics.get_mut(name).ok_or_else(|| not_found(name))?;
    topic.revision = revision + u64::from(definition(topic) != before);

    let details = details(topic, min_in_sync_replicas);
    let id = instance_id(topic);
    Ok(format!("{reply} {details} instance_id={id} snapshot_retention=off"))
}

pub(super) fn metadata(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let reply = topics::metadata(state, at, arguments)?;
    let name = arguments.require("topic", "METADATA")?;
    let topic = state.topics.get(name).ok_or_else(|| not_found(name))?;
    Ok(format!("{reply} {} snapshot_retention=off", details(topic, state.options.min_in_sync_replicas)))
}

/// Executes LIST_OFFSETS. A restarted broker that knows the topic but has not recovered its partitions reports all
/// offsets as 0, as brokers from before 2027 do. That is harder for a client than the error of later ones.
pub(super) fn list_offsets(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "LIST_OFFSETS")?;
    if state.is_recovering(at)
        && let Some((topic, _)) = state.led_topic(name, at)
    {
        return topics::format_offsets(name, topic, arguments, |_| Bounds { earliest: 0, end: 0 });
    }
    topics::list_offsets(state, at, arguments)
}

pub(super) fn delete(state: &mut State, _: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "DELETE")?;
    let if_exists = arguments.get("if_exists").unwrap_or("false");
    let if_exists: bool = if_exists.parse().map_err(|_| format!("invalid_if_exists value={}", quote(if_exists)))?;
    check_unused(state, name, "delete")?;
    let deleted = state.delete_topic(name);
    if deleted || if_exists { Ok(format!("OK topic={name} deleted={deleted}")) } else { Err(not_found(name).into()) }
}

pub(super) fn truncate(state: &mut State, _: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "TRUNCATE")?;
    let text = arguments.require("expected_revision", "TRUNCATE")?;
    let expected = unsigned(text).filter(|revision| *revision > 0);
    let expected = expected.ok_or_else(|| format!("invalid_expected_revision value={}", quote(text)))?;
    check_unused(state, name, "truncate")?;
    let current = state.topics.get(name).ok_or_else(|| not_found(name))?.revision;
    if current != expected {
        let code = format!("topic_revision_conflict topic={name} expected={expected}");
        return Err(Refused::from(format!("the current revision is {current}")).because(&code));
    }
    state.truncate_topic(name);
    let Topic { revision, lifecycle_epoch, .. } = state.topics.get(name).ok_or_else(|| not_found(name))?;
    Ok(format!("OK topic={name} truncated=true revision={revision} lifecycle_epoch={lifecycle_epoch} leo=0 hwm=0"))
}

/// Refuses to delete or truncate the internal offsets topic, or a topic that a group member, a multi-topic group or an
/// unfinished transaction uses. Also fails if the Raft leader is unreachable.
fn check_unused(state: &State, topic: &str, action: &str) -> Result<(), Refused> {
    if topic == INTERNAL_TOPIC {
        return Err(format!("internal_topic_{action}_forbidden topic={topic}").into());
    }
    check_raft_leader(state)?;
    let blocked = |reason: String| {
        let reason = format!("topic {action} blocked: {reason}");
        Err(Refused::from(reason).because(&format!("topic_{action}_blocked topic={topic}")))
    };

    for (name, group) in state.groups.iter().filter(|(_, group)| group.reads(topic)) {
        let name = quote(name);
        let topic = quote(topic);
        let members = group.members.len();
        if group.registration.as_ref().is_some_and(Registration::pins_topics) {
            return blocked(format!("consumer group {name} retains subscriptions or offsets outside topic {topic}"));
        }
        if members > 0 {
            return blocked(format!("topic {topic} has active consumer group {name} with {members} member(s)"));
        }
    }

    for (id, transaction) in state.transactions.iter() {
        let written = transaction.participants.keys().map(|(name, _)| name);
        let mut used = written.chain(transaction.staged.iter().map(|staged| &staged.scope.topic));
        let is_unfinished = transaction.state == TransactionState::Open || transaction.is_prepared();
        if is_unfinished && used.any(|name| name == topic) {
            return blocked(format!("transaction {} is active", quote(id)));
        }
    }
    Ok(())
}
