//! The classic group commands: FIND_COORDINATOR, REGISTER_GROUP, JOIN_GROUP, SYNC_GROUP, HEARTBEAT, LEAVE_GROUP,
//! GROUP_STATUS and LIST_GROUPS.
//!
//! Replies that echo arguments are formatted here, because the broker accepts names and negative generations that the
//! `cursus_wire` types reject.

use std::time::Duration;

use cursus_wire::command::SUBSCRIPTION_GROUPS;
use cursus_wire::reply::{Coordinator, CoordinatorKind, Groups};
use cursus_wire::{TextReply, quote};
use serde::Serialize;
use tokio::time::Instant;

use super::arguments::{Arguments, signed};
use super::context::{Context, Refused, TextResult, check_coordinator, check_group};
use super::forwarding::check_quorum;
use super::timestamp::rfc3339;
use crate::state::groups::Caller;
use crate::state::transactions::coordinator_key;
use crate::state::{At, DEFAULT_GROUP, Endpoint, State};

/// The error code for a group change that cannot be replicated.
pub(super) const REPLICATION_FAILED: &str = "register_group_failed";

/// The topic, group and member id that every request of a group member names.
#[derive(Clone, Copy)]
pub(super) struct MemberArguments<'a> {
    pub(super) topic: &'a str,
    pub(super) group: &'a str,
    pub(super) member: &'a str,
}

impl<'a> MemberArguments<'a> {
    pub(super) fn read(arguments: &'a Arguments, command: &str) -> Result<Self, String> {
        Ok(Self {
            topic: arguments.require("topic", command)?,
            group: arguments.require("group", command)?,
            member: arguments.require("member", command)?,
        })
    }

    pub(super) fn caller(&self, generation: i64) -> Caller<'a> {
        Caller { group: self.group, member: self.member, generation }
    }
}

pub(super) fn generation(arguments: &Arguments, command: &str) -> Result<i64, String> {
    let text = arguments.require("generation", command)?;
    signed(text).ok_or_else(|| format!("invalid_generation command={command}"))
}

pub(super) fn find_coordinator(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let group = arguments.get("group");
    let transactional = ["transactional_id", "txn", "transaction"].into_iter().find_map(|key| arguments.get(key));
    let (key, kind) = match (group, transactional) {
        (Some(group), _) => (group.to_owned(), CoordinatorKind::Group),
        (None, Some(id)) => (coordinator_key(id), CoordinatorKind::Transaction),
        (None, None) => return Err("missing_coordinator_key command=FIND_COORDINATOR".into()),
    };
    if state.is_starting(at) {
        return Err("find_coordinator_failed reason=\"no active brokers available\"".into());
    }
    let broker = state.coordinator(&key);
    let Endpoint { host, port } = state.endpoint(broker);
    Ok(Coordinator { kind, id: state.broker_id(broker), host, port }.to_text())
}

pub(super) fn register(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let topic = arguments.require("topic", "REGISTER_GROUP")?;
    let group = arguments.require("group", "REGISTER_GROUP")?;
    let found = state.topic(topic, at).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
    let partitions = found.count();
    check_classic(state, group)?;
    check_quorum(state, REPLICATION_FAILED)?;
    state.groups.register(group, topic, partitions)?;
    Ok(format!("OK group={group} topic={topic} registered=true"))
}

/// Fails if the group is a subscription group, which never accepts the classic group commands.
fn check_classic(state: &State, group: &str) -> Result<(), String> {
    if state.subscriptions.has(group) {
        return Err(format!("group_protocol_mismatch group={group} expected={SUBSCRIPTION_GROUPS} actual=classic"));
    }
    Ok(())
}

/// Formats the reply of JOIN_GROUP and SYNC_GROUP, with spaces between the partitions.
pub(super) fn membership(generation: i64, member: &str, partitions: &[u32]) -> String {
    let partitions: Vec<String> = partitions.iter().map(u32::to_string).collect();
    format!("OK generation={generation} member={member} assignments=[{}]", partitions.join(" "))
}

/// JOIN_GROUP: adds a new member, or resumes a membership if a generation is given.
pub(super) async fn join(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    const NAME: &str = "JOIN_GROUP";
    let named = MemberArguments::read(arguments, NAME)?;
    if arguments.get("generation").is_some() {
        return context
            .execute(|state, at| {
                check_group(state, at, named.group, named.topic)?;
                let generation = generation(arguments, NAME)?;
                let partitions = state.groups.sync(named.caller(generation), at.now)?;
                Ok(format!("{} resumed=true", membership(generation, named.member, &partitions)))
            })
            .await;
    }

    // A recovering broker delays the join until it has restored its groups.
    let recovered = context.shared.read(|state| {
        let until = state.recovered(context.broker)?;
        if state.is_starting(context.at()) { None } else { Some(until) }
    });
    if let Some(recovered) = recovered {
        context.pause_until(recovered).await;
    }

    let Joined { generation, member, partitions } = context.execute(|state, at| enter(state, at, named)).await?;
    if !partitions.is_empty() || !context.shared.options.is_cluster() {
        return Ok(membership(generation, &member, &partitions));
    }

    // In a cluster, the join may not have taken effect yet. Check up to ten times, 50 ms apart, whether the member has
    // partitions, and reply with them and the generation at that time.
    for _ in 0..10 {
        if !context.pause(Duration::from_millis(50)).await {
            break;
        }
        let found = context.shared.read(|state| {
            let group = state.groups.get(named.group)?;
            let partitions = group.members.get(&member)?.partitions.clone();
            (!partitions.is_empty()).then_some((group.generation, partitions))
        });
        if let Some((generation, partitions)) = found {
            return Ok(membership(generation, &member, &partitions));
        }
    }
    let now = context.shared.read(|state| state.groups.get(named.group).map_or(generation, |group| group.generation));
    Ok(membership(now, &member, &[]))
}

/// A new member's id, with the generation and its partitions right after the join was accepted.
pub(super) struct Joined {
    generation: i64,
    pub(super) member: String,
    partitions: Vec<u32>,
}

/// Adds a member whose id is the requested name plus four random digits.
pub(super) fn enter(state: &mut State, at: At, named: MemberArguments<'_>) -> Result<Joined, Refused> {
    let MemberArguments { topic, group, member } = named;
    check_group(state, at, group, topic)?;
    check_classic(state, group)?;
    check_quorum(state, REPLICATION_FAILED)?;

    if state.groups.get(group).is_none() {
        let missing =
            || if state.is_cluster() { missing_in_cluster(topic) } else { format!("topic_not_found topic={topic}") };
        let partitions = state.topics.get(topic).ok_or_else(missing)?.count();
        state.groups.register(group, topic, partitions)?;
    }

    let member = member_id(state, member);
    let (generation, partitions) = state.groups.join(group, &member, at.now)?;
    Ok(Joined { generation, member, partitions })
}

/// A real broker may repeat the digits of the previous member. This one does not, so that a test can rely on a consumer
/// getting another id when it rejoins.
pub(super) fn member_id(state: &mut State, name: &str) -> String {
    let mut digits = state.options.randomness.below(10_000);
    if state.last_member_digits == Some(digits) {
        digits = (digits + 1) % 10_000;
    }
    state.last_member_digits = Some(digits);
    format!("{name}-{digits:04}")
}

/// Builds the error for joining a group whose topic does not exist, in a cluster. It nests the Raft leader's error in
/// the coordinator's.
fn missing_in_cluster(topic: &str) -> String {
    let inner = format!("topic '{topic}' not found during group join");
    let outer = format!("leader raft apply: ERROR: raft_apply_failed reason={}", quote(&inner));
    format!("register_group_failed reason={}", quote(&outer))
}

pub(super) fn sync(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "SYNC_GROUP";
    let named = MemberArguments::read(arguments, NAME)?;
    check_group(state, at, named.group, named.topic)?;
    let generation = generation(arguments, NAME)?;
    let partitions = state.groups.sync(named.caller(generation), at.now)?;
    Ok(membership(generation, named.member, &partitions))
}

pub(super) fn heartbeat(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "HEARTBEAT";
    let named = MemberArguments::read(arguments, NAME)?;
    check_group(state, at, named.group, named.topic)?;
    let generation = generation(arguments, NAME)?;
    state.groups.heartbeat(named.caller(generation), at.now)?;
    Ok(format!("OK member={} generation={generation}", named.member))
}

pub(super) fn leave(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const NAME: &str = "LEAVE_GROUP";
    let named = MemberArguments::read(arguments, NAME)?;
    // Unlike SYNC_GROUP and HEARTBEAT, LEAVE_GROUP parses the generation before it checks the group, so an invalid
    // generation is reported even by a broker that is not the coordinator.
    let generation = generation(arguments, NAME)?;
    check_group(state, at, named.group, named.topic)?;
    state.groups.check_generation(named.caller(generation))?;
    check_quorum(state, REPLICATION_FAILED)?;
    state.groups.leave(named.caller(generation), at.now)?;
    Ok(format!("OK group={} member={} left=true", named.group, named.member))
}

/// The JSON of GROUP_STATUS, its fields in the broker's order.
#[derive(Serialize)]
struct Status<'a> {
    status: &'static str,
    group_name: &'a str,
    topic_name: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics: Vec<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_pattern: Option<&'a str>,
    state: &'static str,
    generation: i64,
    member_count: usize,
    partition_count: u32,
    members: Vec<MemberStatus<'a>>,
    last_rebalance: String,
}

#[derive(Serialize)]
struct MemberStatus<'a> {
    member_id: &'a str,
    last_heartbeat: String,
    assignments: &'a [u32],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topic_assignments: Vec<TopicAssignment<'a>>,
}

#[derive(Serialize)]
struct TopicAssignment<'a> {
    topic: &'a str,
    partition: u32,
}

pub(super) fn status(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let name = arguments.require("group", "GROUP_STATUS")?;
    let time = |when: Instant| rfc3339(Some(state.date_of(when)));
    check_coordinator(state, at, name)?;
    check_classic(state, name)?;
    let group = match state.groups.get(name) {
        Some(group) if !state.is_recovering(at) => group,
        _ => {
            let reason = format!("group '{name}' not found");
            return Err(format!("group_status_failed reason={}", quote(&reason)).into());
        }
    };

    let members = group.members.iter().map(|(id, member)| MemberStatus {
        member_id: id,
        last_heartbeat: time(member.last_seen),
        assignments: group.assignments(id),
        topic_assignments: group
            .topic_assignments(id)
            .map(|(topic, partition)| TopicAssignment { topic, partition })
            .collect(),
    });
    let status = Status {
        status: "OK",
        group_name: name,
        topic_name: &group.topic,
        topics: group.registration.iter().flat_map(|found| found.topics.keys()).collect(),
        topic_pattern: group.registration.as_ref().and_then(|found| found.pattern.as_deref()),
        state: group.state(),
        generation: group.generation,
        member_count: group.members.len(),
        partition_count: group.partitions,
        members: members.collect(),
        last_rebalance: group.rebalanced.map_or_else(|| rfc3339(None), time),
    };
    serde_json::to_string(&status).map_err(|error| format!("group_status_failed reason=\"{error}\"").into())
}

pub(super) fn list(state: &State, at: At) -> String {
    if state.is_recovering(at) {
        return Groups { groups: Vec::new() }.to_text();
    }

    // On Wire v1, only the broker that executed the first CREATE, and so registered `default-group`, lists that group.
    // In a cluster, the current Raft leader is taken to be that broker.
    let knows = !state.is_cluster() || state.raft_leader() == Ok(at.broker);
    let groups = state.groups.names().filter(|name| knows || *name != DEFAULT_GROUP);
    let groups = groups.chain(state.subscriptions.names());
    Groups { groups: groups.cloned().collect() }.to_text()
}
