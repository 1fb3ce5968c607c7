//! Handles SIGINT and SIGTERM, or the console's events on Windows, for a language without a mechanism of its own.
//!
//! `registry` decides what a signal means, and `platform` installs the handler.
#![allow(unsafe_code)]

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod platform;
mod registry;
mod signal_cell;

pub use platform::handle_pending;
pub use registry::{StopRequest, add, remove};
