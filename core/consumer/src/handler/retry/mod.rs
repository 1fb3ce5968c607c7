//! Owns the rules for failed calls: which records wait, how fast they are retried, and how many may be given up.

mod budget;
mod holds;
mod outage;
mod pacer;
mod waiting;

pub(super) use budget::{FailureBudget, MINUTE};
pub(super) use holds::Holds;
pub(super) use outage::{FailedCall, FailureKind, OutageEvidence};
pub(super) use pacer::{PacedFailure, Pacer, PartitionHealth, RecentCalls};
pub(super) use waiting::WaitingRecords;
