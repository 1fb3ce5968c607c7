//! CREATE, DELETE, LIST, METADATA, LIST_OFFSETS, ELECT_LEADER.

use cursus_wire::reply::Topics;
use cursus_wire::{TextReply, quote};

use super::arguments::{Arguments, signed};
use super::context::TextResult;
use super::forwarding::check_raft_leader;
use crate::state::topics::{Bounds, Log, MAX_PARTITIONS, Partition, Policy, Topic, check_name};
use crate::state::{At, DEFAULT_GROUP, INTERNAL_TOPIC, State};

/// The arguments of CREATE that choose among words, each with its default first.
pub(super) const POLICY_CHOICES: [(&str, &[&str]); 3] = [
    ("cleanup_policy", &["delete", "compact", "delete,compact", "compact,delete"]),
    ("partitioner", &["hash_key", "round_robin"]),
    ("auth_policy", &["open", "acl", "deny_read", "deny_write"]),
];

pub(super) fn create(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let Some(name) = arguments.get("topic") else {
        return Err("missing_topic expected=\"CREATE topic=<name> [partitions=<N>]\"".to_owned().into());
    };
    check_name(name).map_err(|reason| format!("invalid_topic_name topic={} reason={}", quote(name), quote(&reason)))?;
    let positive = |text: &str| signed(text).and_then(|n| u32::try_from(n).ok()).filter(|n| *n > 0);
    let partitions = positive(arguments.get("partitions").unwrap_or("4"))
        .ok_or("invalid_partitions reason=\"must be a positive integer\"")?;
    let policy = policy(arguments)?;
    if state.is_cluster() && !state.options.is_v2() && policy.cleanup.contains("compact") {
        let reason = "compaction is not supported in distributed mode";
        return Err(format!("unsupported_topic_policy field=cleanup_policy reason={}", quote(reason)).into());
    }
    let replication_factor = positive(arguments.get("replication_factor").unwrap_or("3"))
        .ok_or("invalid_replication_factor reason=\"must be a positive integer\"")?;
    if partitions > MAX_PARTITIONS {
        let reason = format!("the embedded cluster makes at most {MAX_PARTITIONS} partitions");
        return Err(format!("create_topic_failed topic={name} reason={}", quote(&reason)).into());
    }

    let flag = |key| arguments.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    check_raft_leader(state)?;
    let existed = state.topics.get(name).map(Topic::count);
    if let Some(count) = existed.filter(|count| *count > partitions) {
        let (quoted, topic) = if state.is_cluster() {
            (quote(name), String::new())
        } else {
            (format!("'{name}'"), format!("topic={name} "))
        };
        let reason = format!("cannot decrease partition count for topic {quoted}: {count} -> {partitions}");
        return Err(format!("create_topic_failed {topic}reason={}", quote(&reason)).into());
    }

    let topic = state.create_topic(name, partitions, at.now);
    if existed.is_none() {
        topic.idempotent = flag("idempotent");
        topic.event_sourcing = flag("event_sourcing");
        topic.replication_factor = replication_factor;
    }
    // A policy option that the request omits is reset to its default, even if the topic already exists.
    topic.policy = policy;
    let reply = format!("OK topic={name} partitions={partitions} {}", topic.policy);

    if !state.default_group_made && !state.options.is_v2() {
        state.default_group_made = true;
        // The first CREATE also registers `default-group` for its topic. Like the real broker, ignore the error if that
        // group already exists for another topic.
        if !state.subscriptions.has(DEFAULT_GROUP) {
            let _ = state.groups.register(DEFAULT_GROUP, name, partitions);
        }
    }
    Ok(reply)
}

fn policy(arguments: &Arguments) -> Result<Policy, String> {
    let number = |key: &str| match arguments.get(key) {
        Some(value) => signed(value).ok_or_else(|| format!("invalid_{key} value={value}")),
        None => Ok(0),
    };
    let retention_hours = number("retention_hours")?;
    let retention_bytes = number("retention_bytes")?;

    let invalid = |reason: String| Err(format!("invalid_topic_policy reason={}", quote(&reason)));
    let [cleanup, partitioner, auth] = POLICY_CHOICES.map(|(key, allowed)| {
        let value = arguments.get(key).unwrap_or(allowed[0]).to_ascii_lowercase();
        if allowed.contains(&value.as_str()) {
            return Ok(value);
        }
        let reason = format!("invalid {} {}", key.replace('_', " "), quote(&value));
        Err(format!("invalid_topic_policy reason={}", quote(&reason)))
    });
    let policy = Policy {
        cleanup: cleanup?.replace("compact,delete", "delete,compact"),
        partitioner: partitioner?,
        auth: auth?,
        read_acl: arguments.get("read_acl").unwrap_or_default().to_owned(),
        write_acl: arguments.get("write_acl").unwrap_or_default().to_owned(),
        retention_hours,
        retention_bytes,
    };
    for (key, value) in [("retention_hours", retention_hours), ("retention_bytes", retention_bytes)] {
        if value < 0 {
            return invalid(format!("{key} must be >= 0"));
        }
    }
    Ok(policy)
}

pub(super) fn delete(state: &mut State, arguments: &Arguments) -> TextResult {
    let Some(name) = arguments.get("topic") else {
        return Err("missing_topic expected=\"DELETE topic=<name>\"".to_owned().into());
    };
    if name == INTERNAL_TOPIC {
        let reason = "cannot delete broker-owned internal consumer metadata topic";
        return Err(format!("delete_topic_failed topic={name} reason={}", quote(reason)).into());
    }
    check_raft_leader(state)?;
    // In Wire v1, the groups of a deleted topic keep their members and committed offsets.
    if !state.topics.remove(name) {
        return Err(format!("topic_not_found topic={name}").into());
    }
    Ok(format!("OK topic={name} deleted=true"))
}

/// Executes LIST. In a cluster it fails on every broker but the Raft leader: a real broker appends the inter-broker
/// token when it forwards LIST to the leader, which rejects a LIST that has arguments.
pub(super) fn list(state: &State, at: At, principal: Option<&str>) -> TextResult {
    check_raft_leader(state)?;
    if state.is_cluster() && state.raft_leader() != Ok(at.broker) {
        return Err(format!("unknown_command command={}", quote("LIST internal_token=embedded")).into());
    }
    let mut topics = state.topics.names();
    topics.truncate((topics.len() as f64 * state.replayed_share(at)) as usize);
    topics.retain(|name| state.topics.get(name).is_some_and(|topic| topic.policy.may_read(principal)));
    Ok(Topics { topics }.to_text())
}

pub(super) fn metadata(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "METADATA")?;
    let (topic, led) = state.led_topic(name, at).ok_or_else(|| format!("topic_not_found topic={name}"))?;
    let leaders: Vec<String> = led.iter().map(|leader| state.endpoint(leader.broker).to_string()).collect();
    let epochs: Vec<String> = led.iter().map(|leader| leader.epoch.to_string()).collect();

    let partitions = led.len();
    let leaders = leaders.join(",");
    let epochs = epochs.join(",");
    let policy = &topic.policy;
    Ok(format!("OK topic={name} partitions={partitions} leaders={leaders} epochs={epochs} {policy}"))
}

pub(super) fn list_offsets(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "LIST_OFFSETS")?;
    let topic = state.topic(name, at).ok_or_else(|| format!("topic_not_found topic={name}"))?;
    format_offsets(name, topic, arguments, |found| {
        if let Some(copy) = state.stale_copy(found, at) {
            return copy.read(Log::bounds);
        }
        let mut bounds = found.log_handle.read(Log::bounds);
        let lags = found.leader != at.broker && !state.options.follower_lag.is_zero();
        if lags {
            bounds.end = found.follower_end.max(bounds.earliest);
        }
        bounds
    })
}

/// The reply of LIST_OFFSETS, with each partition's earliest and end offsets taken from `bounds`.
pub(super) fn format_offsets(
    name: &str,
    topic: &Topic,
    arguments: &Arguments,
    bounds: impl Fn(&Partition) -> Bounds,
) -> TextResult {
    let wanted = match arguments.get("partition") {
        None => 0..topic.count(),
        Some(text) => {
            let number = signed(text).filter(|n| *n >= 0).ok_or("invalid_partition command=LIST_OFFSETS")?;
            let found = u32::try_from(number).ok().filter(|n| *n < topic.count());
            let partition = found.ok_or_else(|| format!("partition_not_found partition={number}"))?;
            partition..partition + 1
        }
    };
    let entries: Vec<String> = wanted
        .filter_map(|number| {
            let partition = topic.partition(number)?;
            let Bounds { earliest, end } = bounds(partition);
            let watermark = end.min(partition.log_handle.read(Log::high_watermark));
            Some(format!("P{number}:earliest={earliest}:latest={watermark}:leo={end}:hwm={watermark}"))
        })
        .collect();
    Ok(format!("OK topic={name} partitions={} offsets={}", entries.len(), entries.join(",")))
}

/// Executes ELECT_LEADER, which makes the named broker a partition's leader. Any broker qualifies, because all count as
/// replicas. As on a real cluster, even one that is down can be elected.
pub(super) fn elect_leader(state: &mut State, arguments: &Arguments) -> TextResult {
    if !state.is_cluster() {
        return Err("distribution_required command=ELECT_LEADER".to_owned().into());
    }
    let name = arguments.require("topic", "ELECT_LEADER")?;
    let partition = arguments.get("partition").and_then(signed).filter(|number| *number >= 0);
    let partition = partition.ok_or("invalid_partition command=ELECT_LEADER")?;
    let id = arguments.require("broker", "ELECT_LEADER")?;

    check_raft_leader(state)?;
    let ids: Vec<String> = (0..state.brokers.len()).map(|broker| state.broker_id(broker)).collect();
    let found = usize::try_from(partition).ok();
    let found = state.topics.get_mut(name).and_then(|topic| topic.partitions.get_mut(found?));
    let target = found.ok_or_else(|| format!("partition_not_found topic={name} partition={partition}"))?;
    let Some(broker) = ids.iter().position(|known| known == id) else {
        let reason = quote(&format!("broker {id} not found"));
        return Err(
            format!("leader_election_rejected topic={name} partition={partition} broker={id} reason={reason}").into()
        );
    };
    let previous = std::mem::replace(&mut target.leader, broker);
    let changed = previous != broker;
    if changed {
        target.epoch += 1;
    }

    let previous = &ids[previous];
    let epoch = target.epoch;
    Ok(format!(
        "OK topic={name} partition={partition} previous_leader={previous} leader={id} leader_epoch={epoch} changed={changed}"
    ))
}
