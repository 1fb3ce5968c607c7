//! Connects the engine's threads with the application's: blocking waits, queued callbacks, the event descriptor and
//! stop requests from signal handlers. `Shared` holds this state for one consumer.

mod blocking;
mod commit_callbacks;
pub(crate) mod commit_order;
#[cfg_attr(windows, path = "event_handle.rs")]
mod event_fd;
pub(crate) mod logging;
mod rebalance_callbacks;
mod shared;
mod signals;
mod stderr_log;
mod stop;
mod stop_channel;

pub(crate) use blocking::wait;
pub(crate) use commit_callbacks::cursus_commit_callback_t;
pub(crate) use rebalance_callbacks::{CallbackSlot, RebalanceCallbacks, cursus_rebalance_callback_t};
pub(crate) use shared::{Shared, returns_early};
