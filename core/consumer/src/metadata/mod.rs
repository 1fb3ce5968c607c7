//! Owns the knowledge about a topic: its leaders, whether it exists, and whether the positions are within its logs.

mod client;
mod leaders;
mod lifecycle;
pub(crate) mod monitor;
mod topic;

pub(crate) use client::{LogClient, MetadataError, MetadataSnapshot, Watermarks};
pub(crate) use topic::{Response, TopicMetadata};
