//! A failure of the log write that stores a cooperative group's membership change.
//!
//! After such a failure a real coordinator cannot tell whether the change is in its log. It rejects the group's requests
//! until it has replayed that log.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::cooperative::Ownership;

/// Whether a membership change reached the coordinator's log even though its write was reported as failed. See
/// [`Cluster::fail_membership_write`](crate::Cluster::fail_membership_write).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteOutcome {
    /// The membership change is not in the log, so a replay restores the previous membership.
    #[default]
    Lost,
    /// The membership change is in the log, so a replay applies it.
    Stored,
}

/// The injected failures of one group's membership writes. `next` is the failure for the next write. `failed` is a
/// write that has failed, kept until the coordinator replays its log.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteFault {
    next: Option<WriteOutcome>,
    failed: Option<FailedWrite>,
    failures: u64,
}

#[derive(Debug, Clone)]
struct FailedWrite {
    outcome: WriteOutcome,
    ownership: Ownership,
}

impl WriteFault {
    pub(crate) fn set_next(&mut self, outcome: Option<WriteOutcome>) {
        self.next = outcome;
    }

    /// Records that the coordinator refused to write `ownership`. It treats that like any other failed write.
    pub(crate) fn reject(&mut self, ownership: Ownership) {
        self.failed = Some(FailedWrite { outcome: WriteOutcome::Lost, ownership });
    }

    /// Whether a write has failed, and the coordinator has not replayed its log since.
    pub(crate) fn awaits_replay(&self) -> bool {
        self.failed.is_some()
    }

    /// The number of writes that have failed, including those that a replay has resolved.
    pub(crate) fn failures(&self) -> u64 {
        self.failures
    }

    /// Removes a member from the group state that the failed write tried to store, so that a log replay cannot bring
    /// the member back.
    pub(super) fn remove_member(&mut self, member: &str, reserved: &BTreeSet<u32>) {
        if let Some(failed) = &mut self.failed {
            failed.ownership.retain(|id| id != member, reserved);
        }
    }

    /// Simulates writing a group's new members and partition owners to the coordinator's log. Returns `ownership` for
    /// the caller to apply, or `None` if an injected failure made the write fail.
    pub(super) fn write(&mut self, ownership: Ownership) -> Option<Ownership> {
        let Some(outcome) = self.next.take() else { return Some(ownership) };
        self.failed = Some(FailedWrite { outcome, ownership });
        self.failures += 1;
        None
    }

    /// Simulates the coordinator's log replay, which clears a failed write. If that write had reached the log, returns
    /// the members and partition owners that it stored, for the caller to apply.
    pub(super) fn replay(&mut self) -> Option<Ownership> {
        let FailedWrite { outcome, ownership } = self.failed.take()?;
        (outcome == WriteOutcome::Stored).then_some(ownership)
    }
}
