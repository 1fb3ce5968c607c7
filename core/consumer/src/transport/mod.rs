//! Owns the connections to brokers: dialing, TLS, authentication, pooling, hedged requests and coordinator discovery.
//! The wire format comes from a [`Codec`].

mod broker_list;
mod buffer_pool;
mod codec;
mod connection;
mod coordinator;
mod diagnosis;
mod dialer;
mod erased;
mod error;
mod framed;
mod handshake;
mod hedge;
mod in_flight;
mod leaders;
mod liveness;
mod lone_broker;
mod outbox;
mod pool;
mod probes;
pub(crate) mod quorum;
mod recent_leaders;
mod request;
mod resolver;
mod routes;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use buffer_pool::BufferPool;
pub(crate) use codec::{Codec, Correlation, Head, Response, UNSUPPORTED_COMMAND};
pub(crate) use connection::Connection;
pub(crate) use coordinator::Coordinator;
pub(crate) use diagnosis::{Diagnosis, Layer};
pub(crate) use dialer::{Connector, Dialer, TransportContext};
pub(crate) use error::{RequestError, is_retryable};
pub(crate) use framed::FramedSocket;
pub(crate) use handshake::{Credentials, Handshake, HandshakeError};
pub(crate) use hedge::first_response;
pub(crate) use pool::{ConnectionCheckout, ConnectionPool, Purpose};
pub(crate) use probes::{ProbeConnection, ProbeKind};
pub(crate) use recent_leaders::{Leaders, RecentLeaders};
pub(crate) use request::{Conditions, Precondition};
pub(crate) use resolver::Resolver;
pub(crate) use routes::Routes;
pub(crate) use stream::{MAX_STREAM_SILENCE, StreamPermit};
