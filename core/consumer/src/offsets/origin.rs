//! Tells the partitions that a topic gained after its group began from those that the group began with. Neither has a
//! committed offset at first, but all records of an added partition are new, so `latest` must not skip them.
//!
//! Brokers do not store which is which. A group that begins at `latest` commits every partition, so one without an
//! offset was added, unless that first commit is only half done: other members may be starting too, or a leader may be
//! down. That is the cause if this member has seen the group before its first commit, or if the group has never grown.
//! In the remaining doubt a partition counts as added, because a replay is better than a loss.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use cursus_wire::command::{FetchOffset, FetchRegistrationEpoch};
use cursus_wire::{Meaning, Topic};

use super::client::GroupOffsets;
use crate::protocol::Fencing;
use crate::transport::{Coordinator, RequestError, is_retryable};

/// The partition whose offset shows that a group has begun. Every group began with it.
pub(super) const FIRST_PARTITION: u32 = 0;

/// A member's evidence of how its group began in one topic.
pub(crate) struct GroupOrigin {
    /// The lowest partition count that the topic or the group has had since this member started.
    fewest_partitions: AtomicUsize,
    /// The group had not begun when this member started.
    is_witnessed: AtomicBool,
}

impl GroupOrigin {
    pub(crate) fn new() -> Self {
        Self { fewest_partitions: AtomicUsize::new(usize::MAX), is_witnessed: AtomicBool::new(false) }
    }

    pub(crate) fn on_partition_count(&self, count: usize) {
        if count > 0 {
            self.fewest_partitions.fetch_min(count, Relaxed);
        }
    }

    /// Finds out whether the group has begun, and remembers if it has not. A member also asks before it joins, because
    /// members that start together may commit their partitions before this one gets its own.
    pub(crate) async fn has_begun(&self, coordinator: &Coordinator, topic: &Topic) -> Result<bool, RequestError> {
        if self.is_witnessed.load(Relaxed) {
            return Ok(false);
        }
        let request = FetchOffset {
            topic: topic.clone(),
            partition: FIRST_PARTITION,
            group: coordinator.group().clone(),
            member: None,
            generation: None,
        };
        let has_begun = match coordinator.probe(&request).await {
            Ok(reply) => reply.committed.unwrap_or(reply.offset > 0),
            Err(RequestError::Broker(error)) if error.is_unstable_offset() => true,
            Err(error) if error.means(&Meaning::GroupNotFound) => false,
            Err(error) => return Err(error),
        };
        self.is_witnessed.fetch_or(!has_begun, Relaxed);
        Ok(has_begun)
    }

    /// Returns the added ones among partitions that have no committed offset.
    pub(super) async fn added(
        &self,
        offsets: &GroupOffsets,
        uncommitted: &BTreeSet<u32>,
    ) -> Result<BTreeSet<u32>, RequestError> {
        if uncommitted.contains(&FIRST_PARTITION) {
            self.is_witnessed.store(true, Relaxed);
        }
        let fewest = self.fewest_partitions.load(Relaxed);
        let (later, earlier): (BTreeSet<u32>, BTreeSet<u32>) =
            uncommitted.iter().partition(|partition| **partition as usize >= fewest);
        let Some(&doubtful) = earlier.first() else { return Ok(later) };
        if self.is_witnessed.load(Relaxed) || !may_have_grown(offsets, doubtful).await? {
            return Ok(later);
        }

        match self.has_begun(&offsets.coordinator, &offsets.topic).await {
            Ok(true) => Ok(uncommitted.clone()),
            Ok(false) => Ok(later),
            // A subscription group shows an offset only to the partition's owner.
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => Ok(later),
            Err(error) => Err(error),
        }
    }
}

/// Whether the group may have more partitions than it began with. `partition` is one that this member owns.
async fn may_have_grown(offsets: &GroupOffsets, partition: u32) -> Result<bool, RequestError> {
    match offsets.fencing {
        Fencing::Tokens(_) | Fencing::MemberEpoch => Ok(true),
        Fencing::Generation if offsets.protocol.has_group_kinds() => {
            // The epoch of a classic group starts at 1. It rises when the group is extended, or created again.
            let request =
                FetchRegistrationEpoch { topic: offsets.topic.clone(), partition, group: offsets.group.clone() };
            let epoch = offsets.coordinator.call(&request).await?;
            Ok(epoch.0 > Some(1))
        }
        Fencing::Generation | Fencing::Registration(_) => Ok(false),
    }
}
