//! Replies for cooperative and multi-topic groups. Wire v2 only.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::lists::{in_json, list};
use super::{TextReply, name, ok};
use crate::cooperative::{self, Grant, Token};
use crate::fields::{FieldError, invalid};
use crate::name::{Member, Topic};

/// The reply to a cooperative JOIN_GROUP, HEARTBEAT or LEAVE_GROUP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// A counter that changes when the group is recreated.
    pub registration_epoch: u64,
    /// The group revision: a counter that increases with every change of the group.
    pub revision: u64,
    /// The member id.
    pub member: String,
    /// The member's session id, which tells its current membership from earlier ones: the group revision at which it
    /// joined, or 0 after it has left.
    pub session: u64,
    /// All partitions that the member owns, including those being revoked. Brokers send `null` instead of an empty
    /// list.
    #[serde(default, deserialize_with = "in_json")]
    pub grants: Vec<Grant>,
}

impl Grants {
    /// Returns the fencing token for an assigned partition. The token omits `revoke_revision`: brokers key a
    /// connection's read position by the token, so a token that changed when a revocation starts would lose that
    /// position.
    pub fn token(&self, grant: &Grant) -> Token {
        Token { registration_epoch: self.registration_epoch, grant: Grant { revoke_revision: None, ..grant.clone() } }
    }
}

impl TextReply for Grants {
    const OF: &'static str = "a cooperative group request";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        cooperative::decode("cooperative", &ok(text)?.require("cooperative")?)
    }
    fn to_text(&self) -> String {
        format!("OK cooperative={}", cooperative::encode(self))
    }
}

/// The reply to JOIN_GROUP and SYNC_GROUP in a multi-topic group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicAssignment {
    /// The group's generation.
    pub generation: u64,
    /// The full member id, including the suffix that the broker added.
    pub member: Member,
    /// The partitions assigned to the member, by topic.
    pub partitions: BTreeMap<Topic, Vec<u32>>,
    /// Whether an existing membership was resumed without a rebalance.
    pub resumed: bool,
}

impl TextReply for TopicAssignment {
    const OF: &'static str = "a multi-topic group request";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        fields.require("topic_assignments")?;

        let mut partitions = BTreeMap::<Topic, Vec<u32>>::new();
        for entry in list(&fields, "topic_assignments")? {
            let parsed =
                entry.rsplit_once(":P").and_then(|(topic, number)| topic.parse().ok().zip(number.parse().ok()));
            let (topic, number) = parsed.ok_or_else(|| invalid("topic_assignments", &entry, "topic:P0"))?;
            partitions.entry(topic).or_default().push(number);
        }

        let resumed = fields.get("resumed").as_deref() == Some("true");
        Ok(Self { generation: fields.number("generation")?, member: name(&fields, "member")?, partitions, resumed })
    }
    fn to_text(&self) -> String {
        let Self { generation, member, partitions, resumed } = self;
        let entries = partitions.iter().flat_map(|(topic, all)| all.iter().map(move |one| format!("{topic}:P{one}")));
        let entries = Vec::from_iter(entries).join(",");
        let resumed = if *resumed { " resumed=true" } else { "" };
        format!("OK generation={generation} member={member} topic_assignments={entries}{resumed}")
    }
}

/// The group's registration epoch in a FETCH_OFFSET reply. Early Wire v2 brokers omit it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistrationEpoch(pub Option<u64>);

impl TextReply for RegistrationEpoch {
    const OF: &'static str = "FETCH_OFFSET";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        if fields.get("registration_epoch").is_none() {
            return Ok(Self(None));
        }
        Ok(Self(Some(fields.number("registration_epoch")?)))
    }
    fn to_text(&self) -> String {
        self.0.map_or_else(|| "OK".to_owned(), |epoch| format!("OK registration_epoch={epoch}"))
    }
}
