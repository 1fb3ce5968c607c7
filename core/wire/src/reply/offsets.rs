//! Committed offsets.

use super::lists::{parse_entries, words};
use super::{TextReply, ok};
use crate::fields::{FieldError, invalid, number};

/// A committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offset {
    /// The next offset to read. If `committed` is `None`, 0 can also mean "never committed" or "no such partition".
    pub offset: u64,
    /// Whether anything was committed. Reported by Wire v2 brokers (`found=`) and subscription groups (`committed=`).
    pub committed: Option<bool>,
}

impl TextReply for Offset {
    const OF: &'static str = "FETCH_OFFSET";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let name = if fields.get("found").is_some() { "found" } else { "committed" };
        let committed = match fields.get(name).as_deref() {
            None => None,
            Some("true") => Some(true),
            Some("false") => Some(false),
            Some(other) => return Err(invalid(name, other, "true or false")),
        };
        Ok(Self { offset: fields.number("offset")?, committed })
    }
    fn to_text(&self) -> String {
        let committed = self.committed.map(|committed| format!(" committed={committed}")).unwrap_or_default();
        format!("OK offset={}{committed}", self.offset)
    }
}

/// The committed offsets of several partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffsets {
    /// Pairs of partition and next offset to read. 0 can also mean "never committed" or "no such partition".
    pub offsets: Vec<(u32, u64)>,
}

impl TextReply for CommittedOffsets {
    const OF: &'static str = "FETCH_OFFSET";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let list = fields.get("offsets").ok_or(FieldError::Missing("offsets"))?;
        let read = |entry: &str| {
            let pair = entry.strip_prefix('P').and_then(|pair| pair.split_once(':'));
            let (partition, offset) = pair.ok_or_else(|| invalid("offsets", entry, "P<partition>:<offset>"))?;
            Ok((number("partition", partition)?, number("offset", offset)?))
        };
        Ok(Self { offsets: parse_entries("offsets", words(&list), read)? })
    }
    fn to_text(&self) -> String {
        let pairs = self.offsets.iter().map(|(partition, offset)| format!("P{partition}:{offset}"));
        format!("OK offsets={}", Vec::from_iter(pairs).join(","))
    }
}

/// The reply to BATCH_COMMIT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchCommitted {
    /// The number of partitions committed. If it is lower than the number sent, the broker ignored some entries.
    pub count: usize,
}

impl TextReply for BatchCommitted {
    const OF: &'static str = "BATCH_COMMIT";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        Ok(Self { count: ok(text)?.number("batched")? })
    }
    fn to_text(&self) -> String {
        format!("OK batched={}", self.count)
    }
}

/// A successful reply that carries no data: `OK`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Done;

impl TextReply for Done {
    const OF: &'static str = "COMMIT_OFFSET";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        ok(text).map(|_| Self)
    }
    fn to_text(&self) -> String {
        "OK".to_owned()
    }
}
