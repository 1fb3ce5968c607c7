//! The values of the cooperative group protocol. On the wire, each is JSON in unpadded base64url.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::fields::{FieldError, invalid};
use crate::redaction::HIDDEN;

/// The feature that HELP lists if cooperative groups are enabled.
pub const FEATURE: &str = "consumer_cooperative_v1";

/// The feature that HELP lists if a cooperative group takes on the partitions that are added to its topic.
pub const GROWTH_FEATURE: &str = "consumer_cooperative_partition_growth";

/// The maximum number of partitions in one cooperative BATCH_COMMIT.
pub const MAX_COMMIT_PARTITIONS: usize = 64;

/// Identifies a partition between two truncations of its topic. Truncating restarts the offsets at 0, so the partition
/// then gets a different `PartitionId`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionId {
    /// The topic.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// A counter that changes when the topic is truncated.
    pub lifecycle_epoch: u64,
}

/// The assignment of one partition to one member of a cooperative group, which lets the member fetch and commit it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// The partition.
    pub partition: PartitionId,
    /// The owner's member id.
    pub member: String,
    /// The owner's session id, which tells its current membership from earlier ones: the group revision at which it
    /// joined.
    pub session: u64,
    /// The group revision (a counter of changes to the group) at which the partition was assigned.
    pub epoch: u64,
    /// The group revision at which the coordinator asked for the partition back, if it has. The member keeps the
    /// partition until it acknowledges the revocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoke_revision: Option<u64>,
}

impl Grant {
    /// Returns the acknowledgement that the owner sends to release the partition, or `None` if it is not being revoked.
    pub fn acknowledgement(&self) -> Option<Acknowledgement> {
        let revoke_revision = self.revoke_revision.filter(|revision| *revision > 0)?;
        Some(Acknowledgement { partition: self.partition.clone(), grant_epoch: self.epoch, revoke_revision })
    }
}

/// The fencing token that a fetch, commit or transaction carries for one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Token {
    /// A counter that changes when the group is recreated.
    pub registration_epoch: u64,
    /// The grant that assigned the partition to the member, with `revoke_revision` unset so that this token does not
    /// change when a revocation starts.
    pub grant: Grant,
}

/// A member's confirmation that it has stopped using a revoked partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// The partition.
    pub partition: PartitionId,
    /// The `epoch` of the `Grant` (partition assignment) that is released.
    pub grant_epoch: u64,
    /// The `revoke_revision` of the `Grant` (partition assignment) that is released.
    pub revoke_revision: u64,
}

/// Encodes a value as a command argument or reply field.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).unwrap_or_default())
}

/// Decodes the value of the field `key`.
///
/// # Errors
///
/// The text is not unpadded base64url, or its JSON does not match `T`.
pub fn decode<T: DeserializeOwned>(key: &'static str, text: &str) -> Result<T, FieldError> {
    let value = URL_SAFE_NO_PAD.decode(text).ok().and_then(|json| serde_json::from_slice(&json).ok());
    value.ok_or_else(|| invalid(key, HIDDEN, "the expected JSON in unpadded base64url"))
}
