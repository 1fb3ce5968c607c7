//! Language-independent support for the Python, Node and C bindings.
//!
//! [`Client`] is the consumer handle, [`poll`] the state machine behind poll and iteration, and [`callbacks`] orders
//! rebalance callbacks. [`future`] lets foreign threads and event loops wait for Rust futures. The other modules
//! provide handler runs, the optional fields of records, the shared runtime, fork and panic guards, timeouts, logging
//! and the test cluster.
#![deny(unsafe_code)]

pub mod callbacks;
pub mod client;
#[cfg(unix)]
pub mod crash_signals;
#[cfg(unix)]
pub mod descendants;
pub mod details;
pub mod fork;
pub mod future;
pub mod idle_workers;
pub mod logging;
mod monitoring;
mod network;
pub mod panic;
pub mod parent_process;
pub mod poll;
mod resources;
pub mod run;
pub mod runtime;
#[cfg(unix)]
mod signal_actions;
pub mod signal_arrivals;
pub mod signal_handlers;
pub mod signals;
#[cfg(feature = "testing")]
pub mod testing;
pub mod timeout;
#[cfg(windows)]
pub mod windows;

pub use callbacks::Caller;
pub use client::{Client, PartitionRef};
pub use fork::ForkGuard;
pub use future::fd::FdFuture;
pub use future::shared::SharedFuture;
pub use idle_workers::IdleWorkers;
pub use monitoring::MonitoringServer;
pub use panic::{guard, guard_async};
pub use poll::event_loop::{PollEvent, Poller};
pub use poll::wait::LoopWait;
pub use poll::{PollState, Step};
pub use run::{RunCallbacks, Runner};
pub use timeout::Timeout;
