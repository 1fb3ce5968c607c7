//! Owns the state of the application's reads: its polls, loops, leases and wake-ups, and the batches that it received.

mod batch_history;
mod batch_limit;
mod batch_timer;
mod leases;
mod loops;
mod poll_state;
mod wakers;

pub(super) use batch_history::BatchHistory;
pub(crate) use batch_history::Span;
pub(super) use batch_limit::BatchLimit;
pub use leases::Lease;
pub(super) use leases::OpenAckCursor;
pub(crate) use leases::{ActiveLease, Holder};
pub use loops::IteratorState;
pub(super) use loops::Loops;
pub(super) use poll_state::PollState;
pub(crate) use poll_state::{Calls, taken_over};
pub use wakers::Changed;
pub(super) use wakers::Wakers;
pub(super) use wakers::{Callback, run_wake_up};
