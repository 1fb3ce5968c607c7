//! Owns the fetchers: one task per assigned partition, which moves records from the leader into the delivery buffer.
//!
//! A fetcher uses either fetch requests (`polling`) or a stream (`streaming`), and stops on any error. The `partition`
//! module then decides how to retry, and `manager` carries that out. On each new connection, `truncation` first checks
//! that the log has not been truncated below the position.

mod download;
mod fetcher;
mod idle;
mod locality;
mod manager;
mod mismatch;
mod mode;
mod partition;
mod poll_delay;
mod polling;
mod read_group;
mod request;
mod sizing;
mod stream_delay;
mod streaming;
mod truncation;
mod unanswered;

pub(crate) use manager::{Event, FetchManager, Response};
pub(crate) use partition::FetchIdentity;
