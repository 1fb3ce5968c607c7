//! The admin commands DESCRIBE, LIST_CLUSTER and CLUSTER_STATUS.

use cursus_wire::TextReply;
use cursus_wire::reply::{Brokers, ListedBroker};
use serde::Serialize;
use serde_json::{Value, json};

use super::arguments::Arguments;
use super::context::TextResult;
use super::timestamp::rfc3339;
use crate::state::topics::{Log, Partition, Policy, Topic};
use crate::state::{At, Leaderless, State};

/// A partition in the reply to DESCRIBE.
#[derive(Serialize)]
pub(super) struct DescribedPartition {
    id: usize,
    leader: String,
    replicas: Option<Vec<String>>,
    isr: Option<Vec<String>>,
    leo: u64,
    hwm: u64,
}

pub(super) fn partitions(state: &State, topic: &Topic) -> Vec<DescribedPartition> {
    let describe = |(id, partition): (usize, &Partition)| DescribedPartition {
        id,
        leader: if state.is_cluster() { state.raft_address(partition.leader) } else { String::new() },
        replicas: replicas(state),
        isr: replicas(state),
        leo: partition.log_handle.end(),
        hwm: partition.log_handle.read(Log::high_watermark),
    };
    topic.partitions.iter().enumerate().map(describe).collect()
}

/// The reply to DESCRIBE on Wire v1.
#[derive(Serialize)]
struct Description<'a> {
    status: &'static str,
    topic: &'a str,
    partitions: Vec<DescribedPartition>,
    policy: DescribedPolicy<'a>,
}

#[derive(Serialize)]
struct DescribedPolicy<'a> {
    cleanup_policy: &'a str,
    partitioner: &'a str,
    auth_policy: &'a str,
}

pub(super) fn topic(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("topic", "DESCRIBE")?;
    let topic = state.topic(name, at).ok_or_else(|| format!("topic_not_found topic={name}"))?;
    let Policy { cleanup, partitioner, auth, .. } = &topic.policy;
    let policy = DescribedPolicy { cleanup_policy: cleanup, partitioner, auth_policy: auth };
    let description = Description { status: "OK", topic: name, partitions: partitions(state, topic), policy };
    Ok(serde_json::to_string_pretty(&description)?)
}

/// Returns all broker ids, or `None` for a standalone broker.
fn replicas(state: &State) -> Option<Vec<String>> {
    let ids = (0..state.brokers.len()).map(|broker| state.broker_id(broker));
    state.is_cluster().then(|| ids.collect())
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
