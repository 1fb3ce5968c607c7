//! Replies to CONSUME, STREAM and PUBLISH.

use std::fmt::Write as _;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Reply, ReplyError, TextReply, json, status_ok, text, to_json};
use crate::batch::RecordBatch;
use crate::error::printable;
use crate::fields::{FieldError, Fields, invalid, number, word};

/// A batch of records: the reply to CONSUME.
#[derive(Debug, Clone)]
pub struct Records(pub RecordBatch);

impl Reply for Records {
    fn parse(body: &Bytes) -> Result<Self, ReplyError> {
        if RecordBatch::is_batch(body) {
            return Ok(Self(RecordBatch::parse(body.clone())?));
        }
        text("CONSUME", body)?;
        Err(ReplyError::malformed("CONSUME", &"it is neither a batch of records nor an error", body))
    }
}

/// A frame of a stream.
#[derive(Debug, Clone)]
pub enum StreamFrame {
    /// A batch of records.
    Records(RecordBatch),
    /// An empty frame, sent every few seconds while there are no records.
    KeepAlive,
    /// The broker closed the stream.
    Close(StreamClose),
}

impl Reply for StreamFrame {
    fn parse(body: &Bytes) -> Result<Self, ReplyError> {
        if body.is_empty() {
            return Ok(Self::KeepAlive);
        }
        if RecordBatch::is_batch(body) {
            return Ok(Self::Records(RecordBatch::parse(body.clone())?));
        }
        StreamClose::parse(body).map(Self::Close)
    }
}

/// The final frame of a stream: `STREAM_CONTROL type=CLOSE reason=… offset=…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamClose {
    /// Why the broker closed the stream, such as `offset_out_of_range`, `replaced` or `error`.
    pub reason: String,
    /// The stream's position when it closed.
    pub offset: Option<u64>,
    /// With `offset_out_of_range`: the requested offset.
    pub requested: Option<u64>,
    /// With `offset_out_of_range`: the earliest retained offset.
    pub earliest: Option<u64>,
    /// With `offset_out_of_range`: the end offset of the log.
    pub latest: Option<u64>,
}

const STREAM_CONTROL: &str = "STREAM_CONTROL";

impl TextReply for StreamClose {
    const OF: &'static str = "STREAM";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        if !text.starts_with(STREAM_CONTROL) {
            return Err(FieldError::Start(STREAM_CONTROL));
        }
        let fields = Fields::parse(text, STREAM_CONTROL.len())?;
        let kind = fields.require("type")?;
        if kind != "CLOSE" {
            return Err(invalid("type", &kind, "CLOSE"));
        }
        let offset = |key| fields.get(key).map(|value| number(key, &value)).transpose();
        Ok(Self {
            reason: printable(&fields.require("reason")?).into_owned(),
            offset: offset("offset")?,
            requested: offset("requested")?,
            earliest: offset("earliest")?,
            latest: offset("latest")?,
        })
    }
    fn to_text(&self) -> String {
        let mut out = format!("{STREAM_CONTROL} type=CLOSE reason={}", word(&self.reason));
        let offsets = [
            ("offset", self.offset),
            ("requested", self.requested),
            ("earliest", self.earliest),
            ("latest", self.latest),
        ];
        for (key, offset) in offsets {
            if let Some(offset) = offset {
                let _ = write!(out, " {key}={offset}");
            }
        }
        out
    }
}

/// The JSON reply to PUBLISH.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    status: String,
    /// In a cluster, the offset of the last record written. A standalone broker reports that offset plus one.
    pub last_offset: u64,
    /// The producer's epoch.
    pub producer_epoch: i64,
    /// The producer id.
    pub producer_id: String,
    /// The producer sequence number of the first published record.
    pub seq_start: u64,
    /// The producer sequence number of the last published record.
    pub seq_end: u64,
    /// In a cluster, the Raft leader's address for inter-broker traffic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
}

impl Published {
    /// Creates the reply to a successful publish.
    pub fn new(
        last_offset: u64,
        producer_id: &str,
        producer_epoch: i64,
        sequences: (u64, u64),
        leader: Option<String>,
    ) -> Self {
        let (seq_start, seq_end) = sequences;
        Self {
            status: "OK".to_owned(),
            last_offset,
            producer_epoch,
            producer_id: producer_id.to_owned(),
            seq_start,
            seq_end,
            leader,
        }
    }
}

impl TextReply for Published {
    const OF: &'static str = "PUBLISH";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let published: Self = json(text)?;
        status_ok(&published.status)?;
        Ok(published)
    }
    fn to_text(&self) -> String {
        to_json(self)
    }
}
