//! Owns the rules for failed calls: which records wait, how fast they are retried, and how many may be given up.
//!
//! `verdict` decides what follows a failure, from the `evidence` of the other calls. [`RetryController`] holds that state
//! and answers the scheduler's questions. It changes no queue.

mod assumed_outages;
mod budget;
mod controller;
mod evidence;
mod holds;
mod pacer;
#[cfg(test)]
mod tests;
mod verdict;

pub(super) use budget::MINUTE;
pub(super) use controller::{ExtraCalls, RetryController, WaitCount};
pub(super) use pacer::{Pacer, PartitionHealth, RecentCalls};
pub(super) use verdict::{Circumstances, Fate, TopicWaits, Verdict};
