//! Owns the connections to brokers: dialing, TLS, authentication, pooling, hedged requests and coordinator discovery.
//! The wire format comes from a [`Codec`].
//!
//! Each module imports only those after it: `cluster`, `pool`, `connection`, `dial`, `socket`, `handshake`, `error`.

mod cluster;
mod connection;
mod dial;
mod error;
mod handshake;
mod pool;
mod socket;
#[cfg(test)]
mod tests;

pub(crate) use cluster::{Coordinator, Leaders, RecentLeaders, quorum};
pub(crate) use connection::{Conditions, Connection, MAX_STREAM_SILENCE, Precondition, StreamPermit, first_response};
pub(crate) use dial::{Connector, Diagnosis, Dialer, Finding, Layer, Resolver, Routes, TransportContext};
pub(crate) use error::{RequestError, is_retryable};
pub(crate) use handshake::{Credentials, Handshake, HandshakeError};
pub(crate) use pool::{ConnectionCheckout, ConnectionPool, ProbeConnection, ProbeKind, Purpose};
pub(crate) use socket::{BufferPool, Codec, Correlation, FramedSocket, Head, Response, UNSUPPORTED_COMMAND};
