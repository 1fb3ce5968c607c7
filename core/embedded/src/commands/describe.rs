//! The admin commands DESCRIBE, LIST_CLUSTER and CLUSTER_STATUS.

use cursus_wire::TextReply;
use cursus_wire::reply::{Brokers, ListedBroker};
use serde_json::{Value, json};

use super::arguments::Arguments;
use super::context::TextResult;
use super::timestamp::rfc3339;
use crate::state::{At, Leaderless, State};

pub(super) fn topic(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let Some(name) = arguments.get("topic") else {
        return Err("missing_topic command=DESCRIBE".to_owned().into());
    };
    let topic = state.topic(name, at).ok_or_else(|| format!("topic_not_found topic={name}"))?;
    let replicas = replicas(state);
    let mut out = format!("{{\n  \"status\": \"OK\",\n  \"topic\": {},\n  \"partitions\": [\n", json!(name));
    for (number, partition) in topic.partitions.iter().enumerate() {
        let end = partition.log_handle.end();
        let leader = if state.is_cluster() { state.raft_address(partition.leader) } else { String::new() };
        let comma = if number + 1 == topic.partitions.len() { "" } else { "," };
        let list = nested(&replicas);
        out.push_str(&format!(
            "    {{\n      \"id\": {number},\n      \"leader\": {},\n      \"replicas\": {list},\n      \"isr\": {list},\n      \"leo\": {end},\n      \"hwm\": {end}\n    }}{comma}\n",
            json!(leader)
        ));
    }

    let policy = &topic.policy;
    out.push_str(&format!(
        "  ],\n  \"policy\": {{\n    \"cleanup_policy\": {},\n    \"partitioner\": {},\n    \"auth_policy\": {}\n  }}\n}}",
        json!(policy.cleanup),
        json!(policy.partitioner),
        json!(policy.auth)
    ));
    Ok(out)
}

/// Returns all broker ids, or `None` for a standalone broker.
fn replicas(state: &State) -> Option<Vec<String>> {
    let ids = (0..state.brokers.len()).map(|broker| state.broker_id(broker));
    state.is_cluster().then(|| ids.collect())
}

/// Formats a list with the indentation of DESCRIBE's JSON.
fn nested(ids: &Option<Vec<String>>) -> String {
    let Some(ids) = ids else { return "null".to_owned() };
    let lines: Vec<String> = ids.iter().map(|id| format!("        {}", json!(id))).collect();
    format!("[\n{}\n      ]", lines.join(",\n"))
}

/// Returns a broker's id, Raft address and client address.
fn broker(state: &State, broker: usize) -> [String; 3] {
    [state.broker_id(broker), state.raft_address(broker), state.endpoint(broker).to_string()]
}

pub(super) fn brokers(state: &State) -> TextResult {
    if !state.is_cluster() {
        return Err("distribution_not_enabled".to_owned().into());
    }
    let each = (0..state.brokers.len()).map(|index| {
        let [id, addr, client_addr] = broker(state, index);
        ListedBroker { id, addr, client_addr, status: "active".to_owned(), last_seen: rfc3339(None) }
    });
    Ok(Brokers { brokers: each.collect() }.to_text())
}

pub(super) fn cluster(state: &State, at: At) -> TextResult {
    if !state.is_cluster() {
        return Err("distribution_required command=CLUSTER_STATUS".to_owned().into());
    }
    let brokers: Vec<Value> = (0..state.brokers.len())
        .map(|index| {
            let [id, addr, client] = broker(state, index);
            json!({"id": id, "status": "active", "addr": addr, "client_addr": client})
        })
        .collect();

    let replicas = replicas(state);
    let partitions: Vec<Value> = state
        .topics
        .iter()
        .flat_map(|(name, topic)| topic.partitions.iter().enumerate().map(move |found| (name, found)))
        .map(|(name, (number, partition))| {
            json!({
                "key": format!("{name}-{number}"), "topic": name, "partition": number,
                "leader": state.broker_id(partition.leader), "leader_epoch": partition.epoch,
                "replicas": replicas, "isr": replicas, "committed_hwm": partition.log_handle.end(),
                "leader_available": state.is_running(partition.leader), "under_replicated": false,
            })
        })
        .collect();

    let leaderless = partitions.iter().filter(|found| found["leader_available"] == false).count();
    let raft_state = match state.raft_leader() {
        Ok(leader) if leader == at.broker => "Leader",
        Ok(_) | Err(Leaderless::Away(_)) => "Follower",
        Err(Leaderless::Vacant) => "Candidate",
    };
    let status = json!({
        "raft_leader": state.raft_leader_address(), "raft_state": raft_state,
        "broker_count": brokers.len(), "active_brokers": brokers.len(), "inactive_brokers": 0,
        "partition_count": partitions.len(), "leaderless_partitions": leaderless,
        "under_replicated_partitions": 0, "brokers": brokers, "partitions": partitions,
    });
    Ok(format!("OK cluster={status}"))
}
