//! The brokers over sockets, as a client sees them. Tests outside `v1` use Wire v2.

mod client;
mod connections;
mod cooperative;
mod fetch;
mod golden;
mod groups;
mod multi_topic;
mod pipes;
mod records;
mod topics;
mod transactions;
mod v1;
mod writer;
