//! An injected failure of the log write that stores a cooperative group's membership change.
//!
//! After such a failure a real coordinator cannot tell whether the change is in its log. It rejects the group's requests
//! until it has replayed that log.

use serde::Deserialize;

use super::cooperative::Ownership;

/// Whether a write that the coordinator saw fail has reached its log. See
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

/// One group's injected write failure: the one to come, and the one that has happened.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteFault {
    next: Option<WriteOutcome>,
    failed: Option<(WriteOutcome, Ownership)>,
}

impl WriteFault {
    pub(crate) fn set_next(&mut self, outcome: Option<WriteOutcome>) {
        self.next = outcome;
    }

    /// Whether a write has failed, and the coordinator has not replayed its log since.
    pub(crate) fn awaits_replay(&self) -> bool {
        self.failed.is_some()
    }

    /// Returns the new membership if its write succeeds.
    pub(super) fn write(&mut self, ownership: Ownership) -> Option<Ownership> {
        let Some(outcome) = self.next.take() else { return Some(ownership) };
        self.failed = Some((outcome, ownership));
        None
    }

    /// Ends the failure. Returns the membership of the failed write if that write had reached the log.
    pub(super) fn replay(&mut self) -> Option<Ownership> {
        self.failed.take().filter(|(outcome, _)| *outcome == WriteOutcome::Stored).map(|(_, ownership)| ownership)
    }
}
