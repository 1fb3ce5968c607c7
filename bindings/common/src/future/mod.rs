//! Ways for the threads and event loops of Python, Node and C applications to wait for a Rust future.

pub mod blocking;
pub mod completion;
pub mod fd;
pub mod shared;
