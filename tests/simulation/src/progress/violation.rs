//! The ways in which a sequence can contradict the model.

use std::fmt;

/// The kind of a violation. The first four name what preceded an [`Unfinished`](Self::Unfinished) commit or a repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A seek back from the position, during a run, passed over a record that was then committed.
    SkippedByRewind,
    /// A record was committed although its commit had failed, and the application had finished no later record.
    FailedCommitSent,
    /// A record was committed because its handler acknowledged it, although the call did not succeed.
    AckedByHandler,
    /// A graceful handover did not wait for an acknowledgement.
    AckNotAwaited,
    /// Any other commit of a record that was neither finished nor skipped on purpose.
    Unfinished,
    /// A graceful handover did not wait for a handler or for the next poll.
    WorkNotAwaited,
    /// A graceful handover or a successful commit left a finished record uncommitted, or such a record came again.
    Repeated,
    /// A job has reached its end, although records that it had finished are uncommitted.
    LooksComplete,
    /// The consumer accepted a commit of records that come after an unfinished one.
    CommitNotRefused,
    /// In the default mode, the application could ask for more while a record was unfinished.
    UnfinishedUnnoticed,
    /// A failed record was delivered again after the application had skipped it with `ack`.
    SkipIgnored,
    /// A record was never finished, or a member never closed.
    Stalled,
    /// A call returned an error that the manual does not allow there, or something panicked.
    Error,
}

/// The first violation of one kind in a sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Its kind.
    pub fault: Fault,
    /// The record or error that it concerns.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.fault, self.detail)
    }
}
