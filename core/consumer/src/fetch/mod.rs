//! Owns the fetchers: one task per assigned partition, which moves records from the leader into the delivery buffer.
//!
//! A fetcher uses either fetch requests (`polling`) or a stream (`streaming`), and stops on any error. Its `partition` state
//! then chooses the retry, and the `manager` carries that out.

mod fetcher;
mod manager;
mod partition;
mod polling;
mod sizing;
mod streaming;

pub(crate) use manager::{Event, FetchManager, Response};
pub(crate) use partition::Sender;
