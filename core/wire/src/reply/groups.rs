//! Replies to the coordinator lookup and group membership commands.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::lists::{in_json, list, parse_entries};
use super::{TextReply, json, name, ok, status_ok, to_json};
use crate::address;
use crate::fields::{FieldError, invalid, number};
use crate::name::{Group, Member, Topic};

/// The role of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CoordinatorKind {
    /// The broker coordinates a consumer group.
    Group,
    /// The broker coordinates the transactions of a transactional id.
    Transaction,
}

impl CoordinatorKind {
    /// The name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Group => "group",
            Self::Transaction => "transaction",
        }
    }
}

/// The coordinator of a group or a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coordinator {
    /// Whether this broker coordinates a group or a transactional id.
    pub kind: CoordinatorKind,
    /// The broker's id, or `standalone` for a single broker.
    pub id: String,
    /// The coordinator's advertised host. An IPv6 address has no brackets.
    pub host: String,
    /// The coordinator's port.
    pub port: u16,
}

impl TextReply for Coordinator {
    const OF: &'static str = "FIND_COORDINATOR";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let advertised = fields.require("host")?;
        let host = address::host(&advertised).ok_or_else(|| invalid("host", &advertised, "a host"))?;
        let kind = match fields.get("coordinator_type").as_deref() {
            Some("transaction") => CoordinatorKind::Transaction,
            _ => CoordinatorKind::Group,
        };
        Ok(Self {
            kind,
            id: fields.get("coordinator_id").unwrap_or_default().into_owned(),
            host: host.to_owned(),
            port: fields.number("port")?,
        })
    }
    fn to_text(&self) -> String {
        let Self { kind, id, host, port } = self;
        format!("OK coordinator_id={id} coordinator_type={} host={host} port={port}", kind.name())
    }
}

/// The reply to JOIN_GROUP and SYNC_GROUP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The group's generation.
    pub generation: u64,
    /// The full member id, including the suffix that the broker added.
    pub member: Member,
    /// The partitions assigned to the member.
    pub partitions: Vec<u32>,
    /// Whether an existing membership was resumed without a rebalance.
    pub resumed: bool,
}

impl TextReply for Assignment {
    const OF: &'static str = "JOIN_GROUP or SYNC_GROUP";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        // The reply for a multi-topic group has `topic_assignments` instead of `assignments`. Parse it as an empty
        // assignment; the caller can recognise such a group with GROUP_STATUS.
        let assignments = match fields.require("assignments") {
            Ok(assignments) => assignments,
            Err(_) if fields.get("topic_assignments").is_some() => "[]".into(),
            Err(missing) => return Err(missing),
        };
        let bad = |expected| invalid("assignments", &assignments, expected);
        let inner = assignments.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let inner = inner.ok_or_else(|| bad("partitions in brackets"))?;
        // Accept both separators: the broker writes spaces, but its documentation says commas.
        let words = inner.split([' ', ',']).filter(|word| !word.is_empty());
        let partitions: Vec<u32> = parse_entries("assignments", words, |word| number("assignments", word))?;

        let mut sorted = partitions.clone();
        sorted.sort_unstable();
        if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(bad("a list that has each partition once"));
        }
        Ok(Self {
            generation: fields.number("generation")?,
            member: name(&fields, "member")?,
            partitions,
            resumed: fields.get("resumed").as_deref() == Some("true"),
        })
    }
    fn to_text(&self) -> String {
        let partitions: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        let resumed = if self.resumed { " resumed=true" } else { "" };
        format!(
            "OK generation={} member={} assignments=[{}]{resumed}",
            self.generation,
            self.member,
            partitions.join(" ")
        )
    }
}

/// The reply to HEARTBEAT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The member.
    pub member: Member,
    /// The group's generation.
    pub generation: u64,
}

impl TextReply for Heartbeat {
    const OF: &'static str = "HEARTBEAT";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self { member: name(&fields, "member")?, generation: fields.number("generation")? })
    }
    fn to_text(&self) -> String {
        format!("OK member={} generation={}", self.member, self.generation)
    }
}

/// The reply to LEAVE_GROUP and UNSUBSCRIBE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Left {
    /// The group.
    pub group: Group,
    /// The member that left.
    pub member: Member,
}

impl TextReply for Left {
    const OF: &'static str = "LEAVE_GROUP";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self { group: name(&fields, "group")?, member: name(&fields, "member")? })
    }
    fn to_text(&self) -> String {
        format!("OK group={} member={} left=true", self.group, self.member)
    }
}

/// The JSON reply to SUBSCRIBE. It has the member's complete assignment; the member must release any other partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscribed {
    status: String,
    /// The member's epoch from now on.
    pub epoch: u64,
    /// The requested delay before the next heartbeat, in milliseconds.
    pub heartbeat_ms: u64,
    /// The time without a heartbeat after which the member expires, in milliseconds.
    pub session_timeout_ms: u64,
    /// The time limit for releasing revoked partitions, in milliseconds.
    pub revocation_timeout_ms: u64,
    /// Whether the assignment is stable: no revocation or assignment computation is pending.
    pub settled: bool,
    /// The assigned partitions.
    #[serde(default, deserialize_with = "in_json")]
    pub assigned: Vec<AssignedTopic>,
}

/// The partitions of one topic that are assigned to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedTopic {
    /// The topic id. A recreated topic gets a new one.
    pub id: u64,
    /// The topic's name.
    pub topic: String,
    /// The numbers of the assigned partitions.
    #[serde(default, deserialize_with = "in_json")]
    pub partitions: Vec<u32>,
}

impl Subscribed {
    /// Creates a successful reply to SUBSCRIBE.
    pub fn new(
        epoch: u64,
        [heartbeat_ms, session_timeout_ms, revocation_timeout_ms]: [u64; 3],
        settled: bool,
        assigned: Vec<AssignedTopic>,
    ) -> Self {
        let status = "OK".to_owned();
        Self { status, epoch, heartbeat_ms, session_timeout_ms, revocation_timeout_ms, settled, assigned }
    }
}

impl TextReply for Subscribed {
    const OF: &'static str = "SUBSCRIBE";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let subscribed: Self = json(text)?;
        status_ok(&subscribed.status)?;
        Ok(subscribed)
    }
    fn to_text(&self) -> String {
        to_json(self)
    }
}

/// The groups of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Groups {
    /// The group names.
    pub groups: Vec<String>,
}

impl TextReply for Groups {
    const OF: &'static str = "LIST_GROUPS";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        Ok(Self { groups: list(&ok(text)?, "groups")? })
    }
    fn to_text(&self) -> String {
        format!("OK count={} groups={}", self.groups.len(), self.groups.join(","))
    }
}

/// The JSON reply to GROUP_STATUS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    status: String,
    /// The group.
    pub group_name: String,
    /// The topic that the group reads.
    pub topic_name: String,
    /// The topics of a registered multi-topic or pattern group. Wire v2 only.
    #[serde(default, deserialize_with = "in_json", skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// The glob that the group was registered with, or empty. Wire v2 only.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub topic_pattern: String,
    /// The name of the group's state, such as `Stable` or `Empty`.
    pub state: String,
    /// The group's generation.
    pub generation: u64,
    /// The number of members.
    pub member_count: usize,
    /// How many partitions the topic had when the group was created.
    pub partition_count: usize,
    /// The members.
    #[serde(default, deserialize_with = "in_json")]
    pub members: Vec<MemberStatus>,
    /// In a multi-topic group, each member's topics and partitions, by member id. Its `assignments` are then empty.
    #[serde(skip)]
    pub topic_assignments: BTreeMap<String, Vec<(String, u32)>>,
    /// The time of the group's last rebalance, in RFC 3339 format.
    #[serde(default)]
    pub last_rebalance: String,
}

/// One member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The full member id, including the suffix that the broker added.
    pub member_id: String,
    /// The time of the last heartbeat, in RFC 3339 format.
    #[serde(default)]
    pub last_heartbeat: String,
    /// The partitions assigned to this member.
    #[serde(default, deserialize_with = "in_json")]
    pub assignments: Vec<u32>,
}

/// The part of a multi-topic group's status for which [`MemberStatus`], whose fields are fixed, has no room.
#[derive(Deserialize)]
struct MultiTopicStatus {
    #[serde(default, deserialize_with = "in_json")]
    members: Vec<MultiTopicMember>,
}

#[derive(Deserialize)]
struct MultiTopicMember {
    member_id: String,
    #[serde(default, deserialize_with = "in_json")]
    topic_assignments: Vec<AssignedPartition>,
}

#[derive(Deserialize)]
struct AssignedPartition {
    topic: String,
    partition: u32,
}

impl GroupStatus {
    /// Creates the GROUP_STATUS reply for a single-topic group with these members.
    pub fn new(
        group: &Group,
        topic: &Topic,
        state: &str,
        generation: u64,
        partitions: usize,
        members: Vec<MemberStatus>,
    ) -> Self {
        Self {
            status: "OK".to_owned(),
            group_name: group.to_string(),
            topic_name: topic.to_string(),
            topics: Vec::new(),
            topic_pattern: String::new(),
            state: state.to_owned(),
            generation,
            member_count: members.len(),
            partition_count: partitions,
            members,
            topic_assignments: BTreeMap::new(),
            last_rebalance: "0001-01-01T00:00:00Z".to_owned(),
        }
    }
}

impl TextReply for GroupStatus {
    const OF: &'static str = "GROUP_STATUS";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let mut status: Self = json(text)?;
        status_ok(&status.status)?;
        if !status.topics.is_empty() {
            for member in json::<MultiTopicStatus>(text)?.members {
                let assigned = member.topic_assignments.into_iter().map(|one| (one.topic, one.partition));
                status.topic_assignments.insert(member.member_id, assigned.collect());
            }
        }
        Ok(status)
    }
    fn to_text(&self) -> String {
        if self.topic_assignments.is_empty() {
            return to_json(self);
        }
        let mut status = serde_json::json!(self);
        for (index, member) in self.members.iter().enumerate() {
            let assigned = self.topic_assignments.get(&member.member_id).into_iter().flatten();
            status["members"][index]["topic_assignments"] = assigned
                .map(|(topic, partition)| serde_json::json!({ "topic": topic, "partition": partition }))
                .collect();
        }
        status.to_string()
    }
}
