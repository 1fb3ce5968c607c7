//! The brokers over sockets, as a client sees them. Tests outside `v1` use Wire v2.

#[cfg(feature = "cli")]
mod cli;
mod client;
mod clock;
mod connections;
mod control;
mod cooperative;
mod faults;
mod fetch;
mod groups;
mod lifecycle;
mod multi_topic;
mod network;
mod offsets;
mod pause;
mod pipes;
mod publish;
mod raft;
mod random_commands;
mod records;
mod replication_lag;
mod streams;
mod topic_changes;
mod topics;
mod transaction_commands;
mod transactions;
mod v1;
mod writer;
mod writer_acks;
