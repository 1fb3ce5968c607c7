//! Owns the rules for failed calls: which records wait, how fast they are retried, and how many may be given up.
//!
//! [`RetryController`] holds their state and answers the scheduler's questions. It changes no queue.

mod assumed_outages;
mod budget;
mod controller;
mod guesses;
mod holds;
mod outage;
mod pacer;
mod waiting;

pub(super) use budget::MINUTE;
pub(super) use controller::{Circumstances, ExtraCalls, RetryController, Verdict};
pub(super) use guesses::OtherWaits;
pub(super) use pacer::{Pacer, PartitionHealth, RecentCalls};
pub(super) use waiting::WaitCount;
