//! The error type of cluster control operations.

use std::io;

use thiserror::Error;

/// The error for a failed control operation. If a name is unknown, the message lists the valid ones.
#[derive(Debug, Error)]
pub enum ControlError {
    /// There is no such broker.
    #[error("no broker {broker}; there are {count}, counted from 0")]
    NoBroker {
        /// The broker that was named.
        broker: usize,
        /// The number of brokers.
        count: usize,
    },
    /// There is no such topic.
    #[error("no topic {topic:?}; there are: {}", listed(.existing))]
    NoTopic {
        /// The topic that was named.
        topic: String,
        /// The existing topics.
        existing: Vec<String>,
    },
    /// The topic has no such partition.
    #[error("no partition {partition} in topic {topic:?}; it has {count}, counted from 0")]
    NoPartition {
        /// The topic.
        topic: String,
        /// The partition that was named.
        partition: u32,
        /// The number of partitions.
        count: u32,
    },
    /// There is no such group.
    #[error("no group {group:?}; there are: {}", listed(.existing))]
    NoGroup {
        /// The group that was named.
        group: String,
        /// The existing groups.
        existing: Vec<String>,
    },
    /// The group has no such member.
    #[error("no member {member:?} in group {group:?}; its members are: {}", listed(.existing))]
    NoMember {
        /// The group.
        group: String,
        /// The member that was named.
        member: String,
        /// The current members.
        existing: Vec<String>,
    },
    /// The topic name is invalid.
    #[error("a topic can't be named {topic:?}: {problem}")]
    InvalidTopic {
        /// The rejected topic name.
        topic: String,
        /// Why the name is invalid.
        problem: String,
    },
    /// The partition count is out of range, or below the topic's current count.
    #[error("topic {topic:?} can't have {partitions} partitions: {problem}")]
    InvalidPartitions {
        /// The topic.
        topic: String,
        /// The requested count.
        partitions: u32,
        /// Why the count is invalid.
        problem: String,
    },
    /// The brokers have no command with this name.
    #[error("no command {command:?}; there are: {}", listed(.existing))]
    NoCommand {
        /// The name that was given.
        command: String,
        /// The valid command names.
        existing: Vec<String>,
    },
    /// A record's key, value or another field exceeds the wire protocol's size limit.
    #[error("record {index} has {problem}")]
    RecordTooLarge {
        /// The record's index in the input, or the offset of a stored record.
        index: usize,
        /// The oversized field and its limit.
        problem: String,
    },
    /// The broker is already in the requested state.
    #[error("broker {broker} is {state} already")]
    BrokerState {
        /// The broker.
        broker: usize,
        /// The broker's state: `running`, `paused`, `cut off` or `down`.
        state: &'static str,
    },
    /// The operation needs a running broker, but the broker is down.
    #[error("broker {broker} is down; restart it first")]
    Down {
        /// The broker.
        broker: usize,
    },
    /// A paused broker cannot be restarted.
    #[error("broker {broker} is paused: resume it, or kill it before it is restarted")]
    Paused {
        /// The broker.
        broker: usize,
    },
    /// Only a broker of a Wire v2 cluster can be cut off.
    #[error("broker {broker} can't be cut off from its peers: start several brokers, on Wire v2")]
    NoPeers {
        /// The broker.
        broker: usize,
    },
    /// The address to advertise is invalid.
    #[error("cannot advertise {address:?}: {problem}")]
    InvalidAddress {
        /// The rejected address.
        address: String,
        /// Why the address is invalid.
        problem: String,
    },
    /// The reason given to `close_streams` is not a single word, or contains `=`.
    #[error("invalid close reason {reason:?}: use one word, such as timeout, stopped, removed or error")]
    InvalidReason {
        /// The rejected close reason.
        reason: String,
    },
    /// A restarting broker could not bind its address.
    #[error("broker {broker} can't listen on {address} again: {source}")]
    Listen {
        /// The broker.
        broker: usize,
        /// The address that the broker tried to bind.
        address: String,
        /// The error from binding the address.
        source: io::Error,
    },
    /// The TLS certificates could not be generated or written.
    #[error("the certificates can't be written to the folder {folder:?}: {source}")]
    Certificates {
        /// The output folder.
        folder: String,
        /// The error from generating or writing the certificates.
        source: io::Error,
    },
    /// The cluster was stopped.
    #[error("the cluster was stopped")]
    Stopped,
}

impl ControlError {
    /// Returns the error code that the control port reports.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NoBroker { .. } => "no_broker",
            Self::NoTopic { .. } => "no_topic",
            Self::NoPartition { .. } => "no_partition",
            Self::NoGroup { .. } => "no_group",
            Self::NoMember { .. } => "no_member",
            Self::InvalidTopic { .. } => "invalid_topic",
            Self::InvalidPartitions { .. } => "invalid_partitions",
            Self::NoCommand { .. } => "no_command",
            Self::RecordTooLarge { .. } => "record_too_large",
            Self::BrokerState { .. } | Self::NoPeers { .. } => "broker_state",
            Self::Down { .. } => "down",
            Self::Paused { .. } => "paused",
            Self::InvalidAddress { .. } => "invalid_address",
            Self::InvalidReason { .. } => "invalid_reason",
            Self::Listen { .. } => "listen",
            Self::Certificates { .. } => "certificates",
            Self::Stopped => "stopped",
        }
    }
}

fn listed(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_lists_the_valid_names() {
        let error = ControlError::NoTopic { topic: "x".into(), existing: vec!["orders".into(), "returns".into()] };
        assert_eq!(error.to_string(), "no topic \"x\"; there are: orders, returns");
        let error = ControlError::NoGroup { group: "g".into(), existing: Vec::new() };
        assert_eq!(error.to_string(), "no group \"g\"; there are: none");
    }
}
