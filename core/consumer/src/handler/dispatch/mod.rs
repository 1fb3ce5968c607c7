//! Owns the running calls, and decides when the next one may start and which partition gets it.

mod admission;
mod event_loop;
mod fair_share;
mod min_tree;
mod probe;
mod rate_limit;
mod slots;
mod timers;
mod workers;

pub(super) use admission::{Admission, Burst, LEASE_TIME, Pace, QUICK_CALL};
pub(super) use fair_share::{Claim, FairShare, ShareKey};
pub(super) use probe::ExecutorProbe;
pub(crate) use probe::{Executor, Pings};
pub(super) use slots::{CancelReason, Cancellation, Slot, SlotKey, Slots, WorkerHandle};
pub(super) use timers::{QueueTimers, TimerKind, TimerTable, earlier};
pub(super) use workers::Workers;
