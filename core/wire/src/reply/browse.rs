//! The reply to BROWSE_MESSAGES.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Reply, ReplyError, json, status_ok, text};
use crate::BrokerError;

/// The first frame of a successful browse. A batch follows in a second frame with the same request id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrowsePage {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset at which the next page starts.
    pub next_offset: u64,
    /// The first retained offset.
    pub earliest_offset: u64,
    /// The last stable offset, or `to_offset` if that is lower.
    pub readable_end_offset: u64,
    /// Whether `next_offset` is below `readable_end_offset`.
    pub has_more: bool,
}

/// The status fields of a browse reply. A broker reports a failed browse as JSON in a success frame, not as an error
/// frame.
#[derive(Deserialize)]
struct Outcome {
    status: String,
    #[serde(default)]
    error: String,
}

impl Reply for BrowsePage {
    fn parse(body: &Bytes) -> Result<Self, ReplyError> {
        const OF: &str = "BROWSE_MESSAGES";
        let malformed = |problem| ReplyError::malformed(OF, &problem, body);
        let text = text(OF, body)?;
        let Outcome { status, error } = json(text).map_err(malformed)?;
        if status == "ERROR" {
            let error = error.trim_start_matches(BrokerError::PREFIX).trim_start();
            return Err(BrokerError::parse_from(error, 0).map_or_else(malformed, ReplyError::Broker));
        }
        status_ok(&status).map_err(malformed)?;
        json(text).map_err(malformed)
    }
}
