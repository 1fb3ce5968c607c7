//! A manual assignment between the application's `assign` and its installation by the engine.

use std::collections::BTreeMap;

use crate::types::TopicPartition;

/// The seek and the pause of a partition that is not installed yet.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EarlyRequests {
    pub(crate) seek: Option<u64>,
    pub(crate) is_paused: bool,
}

#[derive(Default)]
pub(crate) struct PendingAssignment {
    /// The partitions that the last `assign` has named.
    pub(crate) partitions: BTreeMap<TopicPartition, EarlyRequests>,
    /// The calls of `assign` that the engine has yet to receive. Any assignment that it installs meanwhile is outdated.
    pub(crate) unreceived: u32,
}
