//! Wire v2: its frames and the broker behaviour that differs from Wire v1.

mod client;
mod connections;
mod cooperative;
mod fetch;
mod golden;
mod groups;
mod multi_topic;
mod records;
mod topics;
mod transactions;
mod writer;
