//! Owns the running calls, and decides when the next one may start and which partition gets it.

mod admission;
mod event_loop;
mod fair_share;
mod min_tree;
mod rate_limit;
mod slots;
mod timers;

pub(super) use admission::{Admission, Gate, Turn};
pub(super) use event_loop::LoopWatch;
pub(super) use fair_share::{Claim, FairShare, ShareKey};
pub(super) use slots::{CANCEL_GRACE, CancelReason, Cancellation, Slot, SlotKey, Slots};
pub(super) use timers::{QueueTimers, TimerKind, TimerTable};
