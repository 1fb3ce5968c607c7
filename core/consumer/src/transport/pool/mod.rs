//! Owns the list of known brokers and the open connections to them, and limits their number.

mod broker_list;
mod broker_load;
mod connection_pool;
mod lone_broker;
mod probes;

pub(crate) use broker_load::{BrokerLoad, LongPollPermit};
pub(crate) use connection_pool::{ConnectionCheckout, ConnectionPool, Purpose};
pub(crate) use probes::{ProbeConnection, ProbeKind};
