//! What a run knows about the checkpoint that its destination has for one partition.

use tokio::time::Instant;

use crate::checkpoint::Checkpoint;
use crate::log_identity::LogIdentity;

#[derive(Debug, Default)]
pub(crate) struct CheckpointState {
    pub(crate) stage: CheckpointStage,
    /// The checkpoint that was last loaded, or that the last successful call has stored.
    pub(crate) stored: Option<Checkpoint>,
    /// The log from which the records after `stored` are fetched, once a fetcher has verified that position.
    pub(crate) log: Option<LogIdentity>,
    /// The destination may have another checkpoint than `stored`.
    pub(crate) is_in_doubt: bool,
    /// When a call last stored the checkpoint, or a load last ended.
    pub(crate) last_access: Option<Instant>,
    /// The buffer's version when a job last asked for a load at its end.
    pub(crate) end_version: Option<u64>,
    pub(crate) setbacks: Setbacks,
}

impl CheckpointState {
    /// Whether the checkpoint must be loaded before the handler is called.
    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.is_in_doubt || self.stage == CheckpointStage::Unloaded
    }

    /// Whether no call or load has ended after `time`, so that nothing would have noticed a restore of the destination.
    pub(crate) fn is_idle_since(&self, time: Instant) -> bool {
        self.last_access.is_some_and(|last| last <= time)
    }
}

/// How far a partition is from delivering records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum CheckpointStage {
    /// The position means nothing yet, so no fetcher starts.
    #[default]
    Unloaded,
    /// The position is that of the checkpoint. The fetcher must compare the log with it before it buffers a record.
    Unverified,
    /// Records are delivered. Without a checkpoint, there was nothing to verify.
    Verified,
}

/// How often in a row the destination has gone back to one offset.
#[derive(Debug, Default)]
pub(crate) struct Setbacks {
    offset: u64,
    count: u32,
}

impl Setbacks {
    /// Counts a setback to `offset`, and returns the count.
    pub(crate) fn add(&mut self, offset: u64) -> u32 {
        let earlier = if offset == self.offset { self.count } else { 0 };
        *self = Self { offset, count: earlier + 1 };
        self.count
    }
}
