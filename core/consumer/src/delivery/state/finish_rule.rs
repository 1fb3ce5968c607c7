//! The commit modes, as rules for when a delivered record counts as finished.

use crate::settings::CommitMode;

/// The event that finishes a record. Under every rule, so does a commit that covers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinishRule {
    /// The next poll, or the next step of its loop.
    NextPoll,
    /// Only a commit.
    Commit,
    /// Auto-commit is off without a commit mode, and the application has not used `ack` so far.
    CommitUntilAck,
    /// Auto-commit is off without a commit mode, and the application uses `ack`.
    CommitOrAck,
    /// An acknowledgement.
    Ack,
    /// The success of its handler. For a record that is given up, its written dead letter, or else the success of its
    /// failure callback. This rule replaces the commit mode's during a run.
    Handler,
}

impl FinishRule {
    pub(super) fn of(mode: CommitMode) -> Self {
        match mode {
            CommitMode::Auto => Self::NextPoll,
            CommitMode::Manual => Self::Commit,
            CommitMode::Mixed => Self::CommitUntilAck,
            CommitMode::Ack => Self::Ack,
        }
    }

    /// Whether a record can be finished before an earlier one.
    pub(crate) fn allows_any_order(self) -> bool {
        !matches!(self, Self::NextPoll | Self::Commit)
    }

    /// Whether the application reports the outcome of every record. An open record is then work in progress: a stop or
    /// revocation waits for it, the statistics show it, and a commit without arguments ends before it.
    pub(crate) fn reports_each_record(self) -> bool {
        matches!(self, Self::CommitOrAck | Self::Ack | Self::Handler)
    }

    /// Whether even a commit of given records or offsets ends before the first unfinished record.
    pub(crate) fn caps_commits(self) -> bool {
        matches!(self, Self::Ack | Self::Handler)
    }
}
