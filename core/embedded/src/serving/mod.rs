//! What of the brokers has to do with sockets: each listens, accepts, reads requests and writes replies.

mod binary;
mod broker;
mod connection;
mod framing;
mod outbox;
mod stream;
mod switch;
mod text;

pub(crate) use broker::{end, launch, listen, take_down};
