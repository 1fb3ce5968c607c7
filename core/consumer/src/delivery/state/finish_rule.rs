//! The commit modes, as rules for when a delivered record counts as finished.
//!
//! In the default mode, `delivery/redelivery.rs` checks before each poll or loop step that the last records are finished. A
//! loop's lease checks that with one atomic load. During a run, a failed record stays open until its handler succeeds or
//! giving it up is complete.

use crate::settings::CommitMode;

/// The event that finishes a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinishRule {
    /// An acknowledgement or a commit, which must come before the application asks for more records.
    /// `apply_finish_rule` in `redelivery.rs` has the exceptions.
    AckOrCommit,
    /// The next poll, the next step of its loop, or a commit that covers it.
    NextPoll,
    /// A commit.
    Commit,
    /// An acknowledgement.
    Ack,
    /// The success of its handler. For a record that is given up, its written dead letter, or else the success of its
    /// failure callback. This rule replaces the commit mode's during a run.
    Handler,
}

impl FinishRule {
    pub(super) fn of(mode: CommitMode) -> Self {
        match mode {
            CommitMode::Default => Self::AckOrCommit,
            CommitMode::Auto => Self::NextPoll,
            CommitMode::Manual => Self::Commit,
            CommitMode::Ack => Self::Ack,
        }
    }

    pub(crate) fn allows_acks(self) -> bool {
        matches!(self, Self::AckOrCommit | Self::Ack)
    }

    /// Whether passing a record to a commit finishes that record, and no other.
    pub(crate) fn commit_finishes_named(self) -> bool {
        matches!(self, Self::AckOrCommit | Self::Commit)
    }

    /// Whether asking for more records ends the work on the previous ones, so that polls and loops cannot overlap.
    pub(crate) fn is_sequential(self) -> bool {
        matches!(self, Self::AckOrCommit | Self::NextPoll)
    }

    /// Whether the application reports the outcome of every record, and may receive others meanwhile. An open record is
    /// then work in progress: a stop or revocation waits for it, the statistics show it, and every commit ends before it.
    pub(crate) fn works_in_background(self) -> bool {
        matches!(self, Self::Ack | Self::Handler)
    }
}
