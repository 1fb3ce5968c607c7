//! Tracks a topic's partition leaders, whether the topic exists, and whether the consumer's positions are within its
//! logs.
//!
//! Each refresh also checks for unassigned partitions and for positions past the log end, which it reports after two or
//! three sightings.

mod client;
mod confirmation;
mod group_partitions;
mod identity;
mod leaders;
pub(crate) mod monitor;
mod open_transactions;
mod topic;

pub(crate) use client::{LogClient, MetadataError, MetadataSnapshot, Watermarks};
pub(crate) use group_partitions::{GroupPartitions, GroupSize};
pub(crate) use identity::IdentityLookup;
pub(crate) use open_transactions::open_transaction_message;
pub(crate) use topic::{Response, TopicMetadata, missing_topic_message};
