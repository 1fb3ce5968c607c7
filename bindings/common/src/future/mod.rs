//! Ways for foreign threads and event loops to wait for a Rust future.

pub mod blocking;
pub mod fd;
pub mod shared;
