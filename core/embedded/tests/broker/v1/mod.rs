//! Tests of commands and replies that are particular to Wire v1.

#[cfg(feature = "cli")]
mod cli;
pub(crate) mod client;
mod clock;
mod faults;
mod fetch;
mod golden;
mod groups;
mod lifecycle;
mod network;
mod offsets;
mod protocol;
mod publish;
mod raft;
mod replication_lag;
mod streams;
mod subscriptions;
mod topic_changes;
mod topics;
mod transactions;
mod writer;
