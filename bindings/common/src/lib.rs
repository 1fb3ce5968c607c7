//! What every binding needs once, whatever its language: the process's runtime, values that must not cross a fork, panics
//! that must not cross a language, waits on a foreign thread, timeouts, outcomes that are asked for later or watched by an event loop, whose turn it is to
//! tell of rebalances, and above these the consumer as a binding holds it ([`client`]), with what every language does to take
//! something from it ([`taking`]); and the cluster for tests. Nothing here knows any of the languages.
#![deny(unsafe_code)]

pub mod client;
pub mod details;
pub mod forks;
pub mod logs;
pub mod panics;
pub mod pending;
pub mod process;
pub mod runtime;
#[cfg(feature = "testing")]
pub mod testing;
pub mod timeout;
pub mod turns;
pub mod wait;
pub mod watched;

pub use client::steps::{Found, Steps};
pub use client::taking::{self, Step, Taking};
pub use client::{Client, Named};
pub use panics::{guard, guard_awaited};
pub use pending::Pending;
pub use process::OfProcess;
pub use timeout::Timeout;
pub use turns::Caller;
pub use watched::Watched;
