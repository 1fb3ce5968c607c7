//! Tracks a topic's partition leaders, whether the topic exists, and whether the consumer's positions are within its
//! logs.

mod client;
mod confirmation;
mod leaders;
mod lifecycle;
pub(crate) mod monitor;
mod topic;

pub(crate) use client::{LogClient, MetadataError, MetadataSnapshot, Watermarks};
pub(crate) use topic::{Response, TopicMetadata, missing_topic_message};
