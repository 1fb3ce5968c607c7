//! Owns the rules for failed calls: which records wait, how fast they are retried, and how many may be given up.

mod holds;
mod limits;
mod outage;
mod pacer;

pub(super) use holds::Holds;
pub(super) use limits::{ConsecutiveFailures, FailureBudget, MINUTE, RateLimit};
pub(super) use outage::{FailedCall, FailureKind, OutageEvidence};
pub(super) use pacer::{PacedFailure, Pacer, RecentCalls, Standing};
