//! Owns the fetchers: one task per assigned partition, which moves records from the leader into the delivery buffer.
//!
//! A fetcher uses either fetch requests (`polling`) or a stream (`streaming`), and stops on any error. The `partition`
//! module then decides how to retry, and `manager` carries that out. On each new connection, `truncation` first checks
//! that the log has not been truncated below the position.
//!
//! `gaps` finds the offsets after the last record that commits may pass.
//!
//! `mode` decides whether a partition is streamed. Brokers stream a backlog slowly, and never wait for
//! the application. A stream therefore hands over to fetches if its frames are full, or if the next one would exceed
//! what the partition may buffer.
//!
//! `sizing`, `overhead` and `unanswered` decide how many records a request asks for. Each partition has only one in flight.
//!
//! `waiting` gives the long polls to the partitions that were busy last, and `idle` watches the logs of all others. If a
//! former leader stops replicating a watched partition, its records wait for the next fetch, by default up to 10 s.
//!
//! # Short logs
//!
//! Before it believes a short log, the consumer confirms the leader with other brokers (`transport/cluster/quorum.rs`),
//! and takes the highest epoch. Two advertised addresses must answer, because a bootstrap address may be an alias. One
//! is enough if it has a Raft leader, and the others refuse connections or stay silent for about a third of the session
//! timeout. With neither the `admin` nor the `group` permission, the consumer knows only the partition leaders, and
//! assumes that each address in `brokers` belongs to a different broker.
//!
//! A leader with a short log gets 10 s to catch up, a minute while the log grows, and unlimited time while it is empty,
//! except with `stop_at_end`.

mod download;
mod fetcher;
mod gaps;
mod idle;
mod manager;
mod mismatch;
mod mode;
mod overhead;
mod partition;
mod polling;
mod read_group;
mod request;
mod sizing;
mod stream_delay;
mod streaming;
mod truncation;
mod unanswered;
mod waiting;

pub(crate) use manager::{Event, FetchManager, Response};
pub(crate) use partition::FetchIdentity;
