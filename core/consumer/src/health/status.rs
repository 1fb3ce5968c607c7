//! The counters and the current state that `stats()` copies under one lock.

use std::collections::BTreeMap;

use cursus_wire::{Group, WireVersion};
use tokio::time::{Duration, Instant};

use super::failures::OngoingFailures;
use super::warnings::Warnings;
use crate::histogram::Histogram;
use crate::types::TopicPartition;

/// A request that waits for the quota is refused several times within this period.
const THROTTLING_LASTS: Duration = Duration::from_secs(1);

/// The consumer's identity in a group that it has joined.
#[derive(Clone)]
pub(crate) struct JoinedMember {
    pub(crate) id: String,
    pub(crate) generation: u64,
}

#[derive(Default, Clone)]
pub(crate) struct Status {
    pub(crate) members: BTreeMap<Group, JoinedMember>,
    pub(crate) coordinators: BTreeMap<Group, String>,
    pub(crate) leaders: BTreeMap<TopicPartition, String>,
    /// The wire version of the last successful handshake.
    pub(crate) wire_version: Option<WireVersion>,
    pub(crate) rebalances: u64,
    pub(crate) reconnects: u64,
    pub(crate) corrupt_frames: u64,
    pub(crate) commits: u64,
    pub(crate) overtaken_commits: u64,
    pub(crate) commit_failures: u64,
    pub(crate) offset_gaps: u64,
    pub(crate) lost_records: u64,
    pub(crate) log_truncations: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) fetch_seconds: Histogram,
    pub(crate) commit_seconds: Histogram,
    pub(crate) last_error: Option<String>,
    pub(crate) failures: OngoingFailures,
    /// When the principal's quota last refused a request, and the broker's error.
    pub(super) throttled: Option<(Instant, String)>,
    pub(crate) warnings: Warnings,
}

impl Status {
    /// Returns the broker's error if requests are waiting for the quota. They are not among the `failures` yet.
    pub(crate) fn throttling(&self) -> Option<&String> {
        let (refused, reason) = self.throttled.as_ref()?;
        (refused.elapsed() < THROTTLING_LASTS).then_some(reason)
    }
}
