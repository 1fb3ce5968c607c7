//! DELETE, TRUNCATE and LIST_OFFSETS.

use cursus_wire::quote;
use cursus_wire::reply::TransactionState;

use super::definition::not_found;
use crate::commands::arguments::{Arguments, signed, unsigned};
use crate::commands::context::{Refused, TextResult};
use crate::commands::forwarding::check_raft_leader;
use crate::commands::topics;
use crate::state::topics::{Bounds, Topic};
use crate::state::{At, INTERNAL_TOPIC, State};

/// Executes LIST_OFFSETS. A restarted broker that knows the topic but has not recovered its partitions reports all
/// offsets as 0, as brokers from before 2027 do. That is harder for a client than the error of later ones.
pub(super) fn list_offsets(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "LIST_OFFSETS")?;
    if let Some(number @ ..0) = arguments.get("partition").and_then(signed) {
        return Err(format!("partition_not_found partition={number}").into());
    }
    if state.is_recovering(at)
        && let Some((topic, _)) = state.led_topic(name, at)
    {
        return topics::format_offsets(name, topic, arguments, |_| Bounds { earliest: 0, end: 0 });
    }
    topics::list_offsets(state, at, arguments)
}

pub(super) fn delete(state: &mut State, _: At, arguments: &Arguments) -> TextResult {
    let name = arguments.get("topic").ok_or("missing_topic expected=\"DELETE topic=<name>\"")?;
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
        let reason =
            format!("topic revision conflict for topic {}: current={current} expected={expected}", quote(name));
        return Err(Refused::from(reason).because(&code));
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
        // The reason says "delete" for TRUNCATE too.
        let reason = format!("topic delete blocked: {reason}");
        Err(Refused::from(reason).because(&format!("topic_{action}_blocked topic={topic}")))
    };

    for (name, group) in state.groups.iter().filter(|(_, group)| group.reads(topic)) {
        let name = quote(name);
        let topic = quote(topic);
        let members = group.members.len();
        if members > 0 {
            return blocked(format!("topic {topic} has active consumer group {name} with {members} member(s)"));
        }
        let Some(registration) = group.registration.as_ref().filter(|found| found.pins_topics()) else { continue };
        return blocked(if registration.pattern.is_some() {
            format!(
                "consumer group {name} has a pattern subscription; topic {topic} cleanup cannot delete the entire group"
            )
        } else {
            format!("consumer group {name} retains subscriptions or offsets outside topic {topic}")
        });
    }

    let mut active = Vec::new();
    for (id, transaction) in state.transactions.iter() {
        let written = transaction.participants.keys().map(|(name, _)| name);
        let mut used = written.chain(transaction.staged.iter().map(|staged| &staged.scope.topic));
        let is_unfinished = transaction.state == TransactionState::Open || transaction.is_prepared();
        if is_unfinished && used.any(|name| name == topic) {
            active.push(id.as_str());
        }
    }
    if active.is_empty() {
        return Ok(());
    }
    blocked(format!("topic {} is referenced by active transaction(s): [{}]", quote(topic), active.join(" ")))
}
