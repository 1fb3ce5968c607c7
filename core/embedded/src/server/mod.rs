//! The brokers' network layer: accepts connections, reads requests and writes replies.

mod binary;
mod broker;
mod connection;
mod framing;
mod outbox;
mod stream;
mod switch;
mod text;
mod wrong_version;

pub(crate) use broker::{Shutdown, end, launch, listen, take_down};
