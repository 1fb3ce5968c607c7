//! Replies to the topic management, metadata and log offset commands.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::lists::{count_entries, list, parse_entries, words};
use super::{TextReply, json, name, ok, status_ok, to_json};
use crate::address::endpoint;
use crate::fields::{FieldError, invalid, number};
use crate::name::Topic;

/// Formats the policy fields of a CREATE or METADATA reply. The others have their defaults.
fn policy(cleanup: &str, auth: &str) -> String {
    format!(
        "cleanup_policy={cleanup} partitioner=hash_key auth_policy={auth} read_acl= write_acl= retention_hours=0 retention_bytes=0"
    )
}

/// The reply to CREATE. The topic may have existed already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    /// The topic's name.
    pub topic: Topic,
    /// The topic's partition count.
    pub partitions: u32,
}

impl TextReply for Created {
    const OF: &'static str = "CREATE";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self { topic: name(&fields, "topic")?, partitions: fields.number("partitions")? })
    }
    fn to_text(&self) -> String {
        format!("OK topic={} partitions={} {}", self.topic, self.partitions, policy("delete", "open"))
    }
}

/// The reply to DELETE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deleted {
    /// The topic's name.
    pub topic: Topic,
}

impl TextReply for Deleted {
    const OF: &'static str = "DELETE";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        Ok(Self { topic: name(&ok(text)?, "topic")? })
    }
    fn to_text(&self) -> String {
        format!("OK topic={} deleted=true", self.topic)
    }
}

/// The topics of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topics {
    /// The topic names.
    pub topics: Vec<String>,
}

impl TextReply for Topics {
    const OF: &'static str = "LIST";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        Ok(Self { topics: list(&ok(text)?, "topics")? })
    }
    fn to_text(&self) -> String {
        format!("OK count={} topics={}", self.topics.len(), self.topics.join(","))
    }
}

/// The leaders of a topic's partitions, and the topic's policies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metadata {
    /// The topic.
    pub topic: Topic,
    /// Each partition's leader address, or an empty string if it has no leader.
    pub leaders: Vec<String>,
    /// Each partition's leader epoch. Empty if the broker reports none.
    pub epochs: Vec<u64>,
    /// Whether the cleanup policy includes compaction, which keeps only the last record of each key.
    pub is_compacted: bool,
    /// Whether the broker indexes the records as events, whose versions must have no gaps. Only Wire v2 reports it.
    pub is_event_sourced: bool,
    /// Whether the topic accepts only writes with `acks=all`. Only Wire v2 reports it.
    pub is_idempotent: bool,
    /// How many replicas `acks=all` requires, by the topic's setting or else the broker's. Wire v2 only.
    pub min_in_sync_replicas: Option<u32>,
    /// The topic's access policy: `open`, `acl`, `deny_read` or `deny_write`.
    pub auth_policy: String,
}

const MIN_IN_SYNC_REPLICAS: &str = "effective_min_in_sync_replicas";

impl TextReply for Metadata {
    const OF: &'static str = "METADATA";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let min_in_sync_replicas = fields.get(MIN_IN_SYNC_REPLICAS).map(|count| number(MIN_IN_SYNC_REPLICAS, &count));
        let partitions: usize = fields.number("partitions")?;
        let leaders = fields.require("leaders")?;
        let epochs = fields.get("epochs").unwrap_or_default();

        // Keep empty entries: they are leaderless partitions, and the list is indexed by partition.
        let has_no_entries = partitions == 0 && leaders.is_empty();
        let entries = leaders.split(',').take(if has_no_entries { 0 } else { usize::MAX });
        if count_entries("leaders", entries.clone())? != partitions {
            return Err(invalid("leaders", &leaders, "one address per partition"));
        }
        if !epochs.is_empty() && count_entries("epochs", epochs.split(','))? != partitions {
            return Err(invalid("epochs", &epochs, "one epoch per partition"));
        }
        Ok(Self {
            topic: name(&fields, "topic")?,
            leaders: parse_entries("leaders", entries, |leader| Ok(endpoint(leader).into_owned()))?,
            epochs: parse_entries("epochs", words(&epochs), |epoch| number("epochs", epoch))?,
            is_compacted: fields.get("cleanup_policy").is_some_and(|policy| policy.contains("compact")),
            is_event_sourced: fields.get("event_sourcing").is_some_and(|flag| flag == "true"),
            is_idempotent: fields.get("idempotent").is_some_and(|flag| flag == "true"),
            min_in_sync_replicas: min_in_sync_replicas.transpose()?,
            auth_policy: fields.get("auth_policy").map_or_else(|| "open".to_owned(), String::from),
        })
    }
    fn to_text(&self) -> String {
        let epochs: Vec<String> = self.epochs.iter().map(u64::to_string).collect();
        let partitions = self.leaders.len();
        let leaders = self.leaders.join(",");
        let epochs = epochs.join(",");
        let policy = policy(if self.is_compacted { "compact" } else { "delete" }, &self.auth_policy);
        let mut out =
            format!("OK topic={} partitions={partitions} leaders={leaders} epochs={epochs} {policy}", self.topic);
        if self.is_event_sourced {
            out.push_str(" event_sourcing=true");
        }
        if self.is_idempotent {
            out.push_str(" idempotent=true");
        }
        if let Some(count) = self.min_in_sync_replicas {
            out.push_str(&format!(" {MIN_IN_SYNC_REPLICAS}={count}"));
        }
        out
    }
}

/// The reply to DESCRIBE, without its partitions and policies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// Only Wire v2 reports it.
    pub definition: Option<TopicDefinition>,
}

/// The fields of a topic's definition that identify its logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDefinition {
    /// Changes when the topic is deleted and created again. An older topic may have none, and then this is empty.
    #[serde(default)]
    pub instance_id: String,
    /// Starts at 1, and increases when the topic is truncated and its offsets restart at 0.
    #[serde(default)]
    pub lifecycle_epoch: u64,
}

#[derive(Serialize, Deserialize)]
struct DescriptionJson {
    status: String,
    definition: Option<TopicDefinition>,
}

impl TextReply for Description {
    const OF: &'static str = "DESCRIBE";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let DescriptionJson { status, definition } = json(text)?;
        status_ok(&status)?;
        Ok(Self { definition })
    }
    fn to_text(&self) -> String {
        to_json(&DescriptionJson { status: "OK".to_owned(), definition: self.definition.clone() })
    }
}

/// The start and end offsets of one partition's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The partition.
    pub partition: u32,
    /// The earliest retained offset.
    pub earliest: u64,
    /// The end offset for `read_committed` readers: one past the last record that they may see. A Wire v2 broker may
    /// report an offset inside an open transaction.
    pub latest: u64,
    /// One past the last record that was written.
    pub log_end: u64,
    /// One past the last record that is replicated.
    pub high_watermark: u64,
}

/// The reply to LIST_OFFSETS: the start and end offsets of a topic's partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offsets {
    /// The topic.
    pub topic: Topic,
    /// The start and end offsets of each partition.
    pub partitions: Vec<Bounds>,
}

impl Bounds {
    /// Parses `P<partition>:earliest=…:latest=…:leo=…:hwm=…`. The named fields may be in any order.
    fn parse(entry: &str) -> Option<Self> {
        // The parts are too short for the search that a `char` pattern starts.
        let mut parts = entry.split([':']);
        let partition = number("partition", parts.next()?.strip_prefix('P')?).ok()?;
        let [mut earliest, mut latest, mut log_end, mut high_watermark] = [None; 4];
        for part in parts {
            let (key, value) = part.split_once(['='])?;
            let bound = match key {
                "earliest" => &mut earliest,
                "latest" => &mut latest,
                "leo" => &mut log_end,
                "hwm" => &mut high_watermark,
                _ => continue,
            };
            *bound = Some(number(key, value).ok()?);
        }
        Some(Self {
            partition,
            earliest: earliest?,
            latest: latest?,
            log_end: log_end?,
            high_watermark: high_watermark?,
        })
    }
}

impl TextReply for Offsets {
    const OF: &'static str = "LIST_OFFSETS";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let bounds = |entry: &str| {
            Bounds::parse(entry).ok_or_else(|| invalid("offsets", entry, "P<n>:earliest=…:latest=…:leo=…:hwm=…"))
        };
        let offsets = fields.get("offsets").unwrap_or_default();
        let partitions = parse_entries("offsets", words(&offsets), bounds)?;
        if fields.number::<usize>("partitions")? != partitions.len() {
            return Err(invalid("offsets", &offsets, "one entry per partition"));
        }
        Ok(Self { topic: name(&fields, "topic")?, partitions })
    }
    fn to_text(&self) -> String {
        let mut out = format!("OK topic={} partitions={} offsets=", self.topic, self.partitions.len());
        for (i, b) in self.partitions.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            let _ = write!(
                out,
                "{comma}P{}:earliest={}:latest={}:leo={}:hwm={}",
                b.partition, b.earliest, b.latest, b.log_end, b.high_watermark
            );
        }
        out
    }
}
