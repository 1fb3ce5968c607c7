//! The delivery state, which one lock protects: the record buffer, progress, topics and pending events.
//!
//! `monitor` is the lock, `effects` is what its guard carries out, and `inner` combines the parts.
//! Of those, `application` imports `buffer` and `partition`, and `buffer` imports `partition`.

mod activity;
mod application;
mod assignment;
mod buffer;
mod effects;
mod end_offsets;
mod finish_rule;
mod inner;
mod monitor;
mod partition;

pub(crate) use activity::{Activity, LostCall, OldestWait, OutputWait};
pub(crate) use application::Calls;
pub(super) use application::{ActiveLease, Holder, Span, taken_over};
pub use application::{Changed, IteratorState, Lease};
pub(crate) use assignment::SubscribedPattern;
pub(super) use assignment::{CallbackEvent, CallbackOutage};
#[cfg(test)]
pub(super) use buffer::{Buffer, MAX_TURN, share};
pub(crate) use buffer::{Counts, Stale};
pub(super) use end_offsets::PartitionEnd;
pub(super) use finish_rule::FinishRule;
pub(super) use inner::Inner;
pub(crate) use inner::{Config, RunOrder};
pub(super) use monitor::Monitor;
pub(super) use partition::WARN_AT_DELIVERY;
pub(crate) use partition::{CheckpointStage, CheckpointState};
pub(crate) use partition::{Demand, Nacks, OpenTransaction, PartitionSnapshot, PartitionState, Progress, Size, Start};
