//! The delivery state, which one lock protects: the record buffer, progress, topics and pending events.

mod activity;
mod batch_history;
mod batch_timer;
mod budget;
pub(super) mod buffer;
mod commits;
mod end;
mod events;
mod finish_rule;
mod inner;
mod leases;
mod log_end;
mod loops;
mod monitor;
mod overlap;
mod partition;
mod poll_state;
mod progress;
pub(super) mod round_robin;
mod topics;
pub(super) mod wakers;

pub(crate) use activity::Activity;
pub(super) use batch_history::Span;
pub(crate) use buffer::{Counts, Stale};
pub(super) use end::PartitionEnd;
pub(super) use finish_rule::FinishRule;
pub(super) use inner::Inner;
pub(crate) use inner::RunOrder;
pub use leases::Lease;
pub(super) use leases::{Grant, Holder};
pub use loops::IteratorState;
pub(super) use monitor::{Config, Monitor};
pub(crate) use partition::{PartitionSnapshot, PartitionState, Start};
pub(super) use poll_state::concurrent_use;
pub(crate) use progress::Progress;
pub use wakers::Changed;
