//! Owns the connections to brokers: dialing, TLS, authentication, pooling, hedged requests and coordinator discovery.
//! The wire format comes from a [`Codec`].
//!
//! Each module imports only those after it: `cluster`, `pool`, `connection`, `dial`, `quota`, `socket`, `handshake`, `error`.
//!
//! # Connections to each broker
//!
//! | Use | Limit |
//! | --- | --- |
//! | Membership, dead letters, checks of the log ends, and other control requests | One each, or four while replaced ones are still in use |
//! | Fetches | `max_connections_per_broker`. One that a seek replaces closes once its pending requests are answered |
//! | Long polls of busy partitions that would share a connection | Two, unless the consumer streams |
//! | Streams | `max_streams_per_broker`, and one that checks the broker while they are silent |
//! | `HELP` and `BROWSE_MESSAGES`; checks of empty logs | One each, or two while one is silent. They close after a third of `expected_session_timeout_ms` without use |
//! | Checks of positions; other single-record fetches | Two each. A connection serves a partition only once, so further probes queue |
//!
//! The probes of a lag query get half of its remaining time, and at most half of `request_timeout_ms`. They start with
//! the smallest lags.
//!
//! A connection is suspect after `fetch_wait_ms` plus a third of `expected_session_timeout_ms` of silence, and a stream
//! after 7.5 s. The engine hedges the request on a new connection and uses the first response, which tolerates slow
//! brokers. If the new connection works, it discards all equally silent ones. Hedging can temporarily double
//! `max_connections_per_broker`.
//!
//! A control or probe connection that is redirected to its own address may lead to the wrong broker. It is replaced
//! only once it is 3 s old, because a broker that cannot find a coordinator also names itself.
//!
//! A discovered broker is forgotten once it is neither advertised nor reachable. Bootstrap addresses are kept, because
//! DNS may change. A name's addresses share the connect timeout. In the bindings, each name lookup has a thread that
//! ends with it, whereas Rust programs use their runtime's blocking threads.

mod cluster;
mod connection;
mod dial;
mod error;
mod handshake;
mod pool;
mod quota;
mod socket;
#[cfg(test)]
mod tests;

pub(crate) use cluster::{Coordinator, quorum};
pub(crate) use connection::{
    Conditions, Connection, ConnectionWatch, MAX_STREAM_SILENCE, Precondition, StreamPermit, first_response,
};
pub(crate) use dial::{Connector, Diagnosis, Dialer, Finding, Layer, Resolver, Routes, TransportContext};
pub(crate) use error::{RequestError, is_retryable};
pub(crate) use handshake::{Credentials, Handshake, HandshakeError};
pub(crate) use pool::{
    BrokerLoad, ConnectionCheckout, ConnectionPool, LongPollPermit, ProbeConnection, ProbeKind, Purpose,
};
pub(crate) use quota::Quota;
pub(crate) use socket::{BufferPool, Codec, Correlation, FramedSocket, Head, Response, UNSUPPORTED_COMMAND};
