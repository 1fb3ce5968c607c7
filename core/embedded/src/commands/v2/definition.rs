//! A topic's definition on Wire v2: CREATE and ALTER_TOPIC_CONFIG change it, and METADATA and DESCRIBE report it.

use std::time::UNIX_EPOCH;

use aws_lc_rs::digest::{SHA256, digest};
use cursus_wire::quote;
use serde::Serialize;

use crate::commands::arguments::{Arguments, signed};
use crate::commands::context::{Refused, TextResult};
use crate::commands::describe::{self, DescribedPartition};
use crate::commands::forwarding::check_raft_leader;
use crate::commands::topics;
use crate::state::topics::{Policy, Topic};
use crate::state::{At, DEFAULT_GROUP, State};

pub(super) fn not_found(name: &str) -> String {
    format!("topic_not_found topic={name}")
}

/// Returns the group that a read of this topic uses if it names none.
pub(super) fn default_group(topic: &str) -> String {
    format!("{DEFAULT_GROUP}@{topic}")
}

/// Formats the topic's own `min_in_sync_replicas`, and the one that applies.
fn in_sync_fields(state: &State, topic: &Topic) -> String {
    let own = topic.min_in_sync_replicas.map_or_else(|| "default".to_owned(), |count| count.to_string());
    let effective = topic.min_in_sync_replicas.unwrap_or(state.options.min_in_sync_replicas);
    format!("min_in_sync_replicas={own} effective_min_in_sync_replicas={effective}")
}

/// Formats the fields that Wire v2 adds to the replies of CREATE and METADATA.
fn details(state: &State, topic: &Topic) -> String {
    let Topic { revision, replication_factor, idempotent, event_sourcing, lifecycle_epoch, .. } = topic;
    let in_sync = in_sync_fields(state, topic);
    format!(
        "revision={revision} replication_factor={replication_factor} idempotent={idempotent} \
         event_sourcing={event_sourcing} lifecycle_epoch={lifecycle_epoch} {in_sync} aggregate_replay=false"
    )
}

/// Formats a topic's id as brokers do: 26 digits in base 32. It depends on the time at which the topic's cluster
/// started, so that the topics of two clusters differ, as real ones do.
fn instance_id(state: &State, topic: &Topic) -> String {
    const DIGITS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let started = state.date.duration_since(UNIX_EPOCH).unwrap_or_default();
    let hash = digest(&SHA256, format!("{} {}", started.as_nanos(), topic.id.0).as_bytes());
    hash.as_ref().iter().take(26).map(|byte| char::from(DIGITS[usize::from(byte % 32)])).collect()
}

/// Parses a `min_in_sync_replicas`, which cannot exceed the number of the topic's replicas.
fn min_in_sync_replicas(state: &State, text: &str, replication_factor: u32) -> Result<usize, String> {
    let count = signed(text).and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
    let count = count.ok_or_else(|| format!("invalid_min_in_sync_replicas value={text}"))?;
    let replicas = state.brokers.len().min(replication_factor as usize);
    if count > replicas {
        return Err(format!("invalid_min_in_sync_replicas value={count} replication_factor={replicas}"));
    }
    Ok(count)
}

/// Checks the modes of a CREATE. For an existing topic, a request may repeat them, but not change them.
fn check_modes(name: &str, existing: Option<&Topic>, arguments: &Arguments) -> Result<(), Refused> {
    let flag = |key: &str| {
        let parse = |text: &str| text.to_ascii_lowercase().parse::<bool>().map_err(|_| quote(text));
        arguments.get(key).map(parse).transpose().map_err(|text| format!("invalid_{key} value={text}"))
    };
    let idempotent = flag("idempotent")?;
    let event_sourcing = flag("event_sourcing")?;
    let Some(topic) = existing else { return Ok(()) };

    let failed = |reason: String| Refused::from(reason).because(&format!("create_topic_failed topic={name}"));
    let unchanged = |what: &str, current: String, requested: Option<String>| match requested {
        Some(requested) if requested != current => Err(failed(format!(
            "{what} is immutable for existing topic {}: current={current} requested={requested}",
            quote(name)
        ))),
        _ => Ok(()),
    };
    let positive = |key| arguments.get(key).and_then(signed).filter(|number| *number > 0);

    let count = topic.count();
    if let Some(requested) = positive("partitions").filter(|requested| *requested < count.into()) {
        return Err(failed(format!(
            "cannot decrease partition count for topic {}: {count} -> {requested}",
            quote(name)
        )));
    }
    let replication_factor = positive("replication_factor").map(|factor| factor.to_string());
    unchanged("replication_factor", topic.replication_factor.to_string(), replication_factor)?;
    unchanged("idempotent mode", topic.idempotent.to_string(), idempotent.map(|on| on.to_string()))?;
    unchanged("event_sourcing mode", topic.event_sourcing.to_string(), event_sourcing.map(|on| on.to_string()))
}

/// Checks the choices of a CREATE that Wire v2 refuses in other words than Wire v1, or that only it refuses.
fn check_policy(existing: Option<&Topic>, arguments: &Arguments) -> Result<(), Refused> {
    let invalid = |key, reason: String| Refused::from(reason).because(&format!("invalid_topic_policy field={key}"));
    for (key, allowed) in topics::POLICY_CHOICES {
        if let Some(value) = arguments.get(key).filter(|value| !allowed.contains(&&*value.to_ascii_lowercase())) {
            return Err(invalid(key, format!("invalid {} {value}", key.replace('_', " "))));
        }
    }

    let is_asked = arguments.get("event_sourcing").is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
    let is_event_sourcing = existing.map_or(is_asked, |topic| topic.event_sourcing);
    let cleanup = arguments.get("cleanup_policy").unwrap_or_default().to_ascii_lowercase();
    if is_event_sourcing && cleanup.contains("compact") {
        return Err(invalid("cleanup_policy", "compaction is not supported for event-sourcing topics".to_owned()));
    }
    Ok(())
}

/// Executes CREATE. On an existing topic, the settings that the request omits keep their values.
pub(super) fn create(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let settings = |topic: &Topic| format!("partitions={} {}", topic.count(), topic.policy);
    let name = arguments.get("topic").unwrap_or_default();
    let existing = state.topics.get(name);
    check_modes(name, existing, arguments)?;
    check_policy(existing, arguments)?;

    let asked_factor = arguments.get("replication_factor").and_then(|text| text.parse().ok());
    let replication_factor = existing.map(|topic| topic.replication_factor).or(asked_factor).unwrap_or(3);
    let old_in_sync = existing.and_then(|topic| topic.min_in_sync_replicas);
    let in_sync = match arguments.get("min_in_sync_replicas") {
        Some(text) => Some(min_in_sync_replicas(state, text, replication_factor)?),
        None => old_in_sync,
    };
    let old_settings = existing.map(settings).unwrap_or_default();
    let old_revision = existing.map_or(0, |topic| topic.revision);

    let reply = topics::create(state, at, &arguments.with_defaults(&old_settings))?;
    let topic = state.topics.get_mut(name).ok_or_else(|| not_found(name))?;
    topic.min_in_sync_replicas = in_sync;
    topic.revision = old_revision + u64::from(settings(topic) != old_settings || in_sync != old_in_sync);

    // A standalone broker registers the group of reads that name none, and ignores a refusal.
    let partitions = topic.count();
    if !state.is_cluster() {
        let _ = state.groups.register(&default_group(name), name, partitions);
    }

    let topic = state.topics.get(name).ok_or_else(|| not_found(name))?;
    Ok(format!("{reply} {} instance_id={} snapshot_retention=off", details(state, topic), instance_id(state, topic)))
}

/// Executes ALTER_TOPIC_CONFIG, whose only setting is `min_in_sync_replicas`.
pub(super) fn alter(state: &mut State, _: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "ALTER_TOPIC_CONFIG";
    let name = arguments.require("topic", NAME)?;
    let text = arguments.require("min_in_sync_replicas", NAME)?;
    check_raft_leader(state)?;
    let replication_factor = state.topics.get(name).ok_or_else(|| not_found(name))?.replication_factor;
    let in_sync = if text.eq_ignore_ascii_case("default") {
        None
    } else {
        Some(min_in_sync_replicas(state, text, replication_factor)?)
    };

    let topic = state.topics.get_mut(name).ok_or_else(|| not_found(name))?;
    topic.revision += u64::from(topic.min_in_sync_replicas != in_sync);
    topic.min_in_sync_replicas = in_sync;
    let topic = state.topics.get(name).ok_or_else(|| not_found(name))?;
    Ok(format!("OK topic={name} {}", in_sync_fields(state, topic)))
}

pub(super) fn metadata(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let reply = topics::metadata(state, at, arguments)?;
    let name = arguments.require("topic", "METADATA")?;
    let topic = state.topics.get(name).ok_or_else(|| not_found(name))?;
    Ok(format!("{reply} {} snapshot_retention=off", details(state, topic)))
}

/// The reply to DESCRIBE.
#[derive(Serialize)]
struct Description<'a> {
    status: &'static str,
    topic: &'a str,
    definition: Definition<'a>,
    partitions: Vec<DescribedPartition>,
    policy: &'a DescribedPolicy<'a>,
}

#[derive(Serialize)]
struct Definition<'a> {
    name: &'a str,
    revision: u64,
    lifecycle_epoch: u64,
    instance_id: String,
    partitions: u32,
    replication_factor: u32,
    idempotent: bool,
    event_sourcing: bool,
    policy: &'a DescribedPolicy<'a>,
}

#[derive(Serialize)]
struct DescribedPolicy<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_hours: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_bytes: Option<i64>,
    cleanup_policy: &'a str,
    partitioner: &'a str,
    auth_policy: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    read_acl: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    write_acl: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    min_in_sync_replicas: Option<usize>,
}

impl<'a> DescribedPolicy<'a> {
    fn of(topic: &'a Topic) -> Self {
        let Policy { cleanup, partitioner, auth, read_acl, write_acl, retention_hours, retention_bytes } =
            &topic.policy;
        let principals = |list: &'a str| list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        Self {
            retention_hours: Some(*retention_hours).filter(|hours| *hours != 0),
            retention_bytes: Some(*retention_bytes).filter(|bytes| *bytes != 0),
            cleanup_policy: cleanup,
            partitioner,
            auth_policy: auth,
            read_acl: principals(read_acl),
            write_acl: principals(write_acl),
            min_in_sync_replicas: topic.min_in_sync_replicas,
        }
    }
}

/// Executes DESCRIBE. In a cluster the Raft leader answers it, so it knows a new topic before the other brokers do.
pub(super) fn describe(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.get("topic").ok_or("missing_topic expected=\"DESCRIBE topic=<name>\"")?;
    check_raft_leader(state)?;
    let at = At { broker: state.raft_leader().unwrap_or(at.broker), ..at };
    let topic = state.topic(name, at).ok_or_else(|| not_found(name))?;

    let policy = &DescribedPolicy::of(topic);
    let definition = Definition {
        name,
        revision: topic.revision,
        lifecycle_epoch: topic.lifecycle_epoch,
        instance_id: instance_id(state, topic),
        partitions: topic.count(),
        replication_factor: topic.replication_factor,
        idempotent: topic.idempotent,
        event_sourcing: topic.event_sourcing,
        policy,
    };
    let partitions = describe::partitions(state, topic);
    let description = Description { status: "OK", topic: name, definition, partitions, policy };
    Ok(serde_json::to_string_pretty(&description)?)
}
