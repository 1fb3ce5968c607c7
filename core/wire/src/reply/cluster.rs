//! The brokers of a cluster.

use serde::{Deserialize, Serialize};

use super::lists::in_json;
use super::{TextReply, json, ok, to_json};
use crate::fields::FieldError;

/// The brokers of a cluster, those that are down included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Brokers {
    /// One entry per broker.
    pub brokers: Vec<ListedBroker>,
}

/// A broker as its cluster lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedBroker {
    /// The broker's id in the cluster.
    pub id: String,
    /// The address for inter-broker traffic.
    pub addr: String,
    /// The `host:port` address for clients.
    #[serde(default)]
    pub client_addr: String,
    /// Always `active`, even if the broker is down.
    pub status: String,
    /// When the broker was last seen, or the year 1 if never.
    pub last_seen: String,
}

/// The JSON value of the `brokers` field.
#[derive(Deserialize)]
#[serde(transparent)]
struct Listed(#[serde(deserialize_with = "in_json")] Vec<ListedBroker>);

impl TextReply for Brokers {
    const OF: &'static str = "LIST_CLUSTER";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let Listed(brokers) = json(&ok(text)?.require("brokers")?)?;
        Ok(Self { brokers })
    }
    fn to_text(&self) -> String {
        format!("OK brokers={}", to_json(&self.brokers))
    }
}
