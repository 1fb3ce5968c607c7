//! The way to the brokers: addresses, one connection, all of a consumer's connections, and the group's coordinator.

mod address;
mod asking;
mod buffers;
mod call;
mod codec;
mod connection;
mod coordinator;
mod dialer;
mod driving;
mod handshake;
mod known;
mod link;
mod links;
mod liveness;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use address::Address;
pub(crate) use buffers::Buffers;
pub(crate) use call::{CallError, Conditions, LinkContext, Still, first_answer, is_passing};
pub(crate) use codec::{Codec, Correlation, Head, Response, UNSUPPORTED_COMMAND};
pub(crate) use connection::Connection;
pub(crate) use coordinator::Coordinator;
pub(crate) use dialer::{Connector, Dialer};
pub(crate) use handshake::{Credentials, Handshake, Refusal, Tls, incomplete};
pub(crate) use link::Link;
pub(crate) use links::{Links, Seat};
pub(crate) use stream::StreamAt;
