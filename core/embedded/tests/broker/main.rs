//! The brokers over sockets, as a client sees them.

#[cfg(feature = "cli")]
mod cli;
mod client;
mod clock;
mod control;
mod faults;
mod fetch;
mod golden;
mod groups;
mod lifecycle;
mod network;
mod offsets;
mod pause;
mod pipes;
mod protocol;
mod publish;
mod raft;
mod replication_lag;
mod streams;
mod subscriptions;
mod topic_changes;
mod topics;
mod transactions;
mod v2;
mod writer;
