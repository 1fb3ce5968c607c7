//! The replies, which a broker encodes and a client parses.
//!
//! A reply is `OK`, `OK k=v …`, a JSON object with `"status":"OK"`, a batch of records, or `ERROR: …`. A stream also
//! has empty keep-alives and a final `STREAM_CONTROL …` line.

mod browse;
mod cluster;
mod groups;
mod lists;
mod offsets;
mod records;
mod registered;
mod session;
mod topics;
mod transactions;

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::batch::CorruptBatch;
use crate::error::BrokerError;
use crate::fields::{FieldError, Fields, excerpt, invalid};
use lists::list;

pub use browse::BrowsePage;
pub use cluster::{Brokers, ListedBroker};
pub use groups::{
    AssignedTopic, Assignment, Coordinator, CoordinatorKind, GroupStatus, Groups, Heartbeat, Left, MemberStatus,
    Subscribed,
};
pub use lists::MOST_ENTRIES;
pub use offsets::{BatchCommitted, CommittedOffsets, Done, Offset};
pub use records::{Published, Records, StreamClose, StreamFrame};
pub use registered::{Grants, RegistrationEpoch, TopicAssignment};
pub use session::{Authenticated, Capabilities, Negotiated, ProtocolInfo};
pub use topics::{Bounds, Created, Deleted, Description, Metadata, Offsets, TopicDefinition, Topics};
pub use transactions::{
    OffsetsStaged, ProducerEpoch, RecordStaged, TransactionBegun, TransactionEnded, TransactionState, TransactionStatus,
};

/// An error reply, or a reply that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReplyError {
    /// The broker returned an error.
    #[error("{0}")]
    Broker(#[from] BrokerError),
    /// The reply is malformed. The connection must not be reused.
    #[error("the reply {text} to {expected} is malformed: {problem}")]
    Malformed {
        /// The command that was answered.
        expected: &'static str,
        /// A description of the problem.
        problem: String,
        /// The first bytes of the reply, in quotes.
        text: String,
    },
    /// A batch of records that can't be decoded.
    #[error(transparent)]
    Corrupt(#[from] CorruptBatch),
}

impl ReplyError {
    fn malformed(expected: &'static str, problem: &dyn fmt::Display, body: &[u8]) -> Self {
        // Convert lossily, so that a binary reply can be shown too.
        let start = String::from_utf8_lossy(&body[..body.len().min(256)]);
        Self::Malformed { expected, problem: problem.to_string(), text: format!("{:?}", excerpt(&start)) }
    }
}

/// A reply that can be parsed.
pub trait Reply: Sized + Send + 'static {
    /// Parses a reply body.
    ///
    /// # Errors
    ///
    /// The body is a broker error, or is malformed.
    fn parse(body: &Bytes) -> Result<Self, ReplyError>;
}

/// A text reply that can be both parsed and encoded.
pub trait TextReply: Sized + Send + 'static {
    /// The name of the command that this reply answers, for error messages.
    const OF: &'static str;

    /// Parses the text of a successful reply.
    ///
    /// # Errors
    ///
    /// A field is missing or invalid.
    fn from_text(text: &str) -> Result<Self, FieldError>;

    /// The reply as text.
    fn to_text(&self) -> String;
}

impl<T: TextReply> Reply for T {
    fn parse(body: &Bytes) -> Result<Self, ReplyError> {
        let text = text(T::OF, body)?;
        T::from_text(text).map_err(|problem| ReplyError::malformed(T::OF, &problem, body))
    }
}

/// Decodes a body as UTF-8, and converts an `ERROR:` reply to an error.
fn text<'a>(of: &'static str, body: &'a [u8]) -> Result<&'a str, ReplyError> {
    let text = std::str::from_utf8(body).map_err(|error| {
        let problem = format!("it is not UTF-8 from byte {} on", error.valid_up_to());
        ReplyError::malformed(of, &problem, body)
    })?;
    match BrokerError::parse(text) {
        None => Ok(text),
        Some(Ok(error)) => Err(error.into()),
        Some(Err(problem)) => Err(ReplyError::malformed(of, &problem, body)),
    }
}

/// Parses the fields that follow `OK`.
fn ok(text: &str) -> Result<Fields<'_>, FieldError> {
    match text.strip_prefix("OK") {
        Some(rest) if rest.is_empty() || rest.starts_with(char::is_whitespace) => Fields::parse(text, 2),
        _ => Err(FieldError::Start("OK")),
    }
}

fn name<T: std::str::FromStr>(fields: &Fields<'_>, key: &'static str) -> Result<T, FieldError> {
    let value = fields.require(key)?;
    value.parse().map_err(|_| invalid(key, &value, "a name"))
}

fn json<T: for<'a> Deserialize<'a>>(text: &str) -> Result<T, FieldError> {
    // Truncate the message, because serde may quote input of any length.
    serde_json::from_str(text).map_err(|error| FieldError::Json(excerpt(&error.to_string())))
}

/// Serializes a reply. This cannot fail for the types in this module.
fn to_json<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Checks the `"status"` of a JSON reply.
fn status_ok(status: &str) -> Result<(), FieldError> {
    if status == "OK" { Ok(()) } else { Err(invalid("status", status, "OK")) }
}
