//! Per-broker state: addresses, liveness, and the controls for its tasks and connections. `raft` elects the
//! Raft leader. `stale` has what a restarted broker still believes about its partitions, and `cut_off` what an isolated
//! one believes about its groups.

mod cut_off;
mod raft;
mod stale;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cursus_net::Listener;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) use raft::Leaderless;
pub(super) use raft::Raft;

use super::topics::Leader;
use crate::error::ControlError;
use crate::watch;

/// A broker's listener. It is reference-counted so that `Cluster::swap_addresses` can move it to another broker.
#[derive(Clone)]
pub(crate) struct SharedListener(pub(crate) Arc<dyn Listener>);

impl fmt::Debug for SharedListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedListener({:?})", self.0.local_address())
    }
}

/// The controls of a running broker.
#[derive(Debug, Clone)]
pub(crate) struct Running {
    /// Stops the broker immediately.
    pub(crate) cut: CancellationToken,
    /// Starts a graceful shutdown.
    pub(crate) drain: CancellationToken,
    /// Suspends the broker while true.
    pub(crate) paused: watch::Sender<bool>,
    /// Enforces the broker's connection limit: each connection being served holds one permit.
    pub(crate) slots: Arc<Semaphore>,
    /// Wire v2: one permit for each request in progress.
    pub(crate) requests: Arc<Semaphore>,
    pub(crate) tasks: TaskTracker,
}

#[derive(Debug)]
pub(crate) struct ConnectionHandle {
    /// Closes the connection immediately.
    pub(crate) cut: CancellationToken,
    /// Makes the connection permanently unresponsive.
    pub(crate) freeze: watch::Sender<bool>,
}

/// The state of a paused broker.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// Whether the periodic check for expired group members came due during the pause.
    pub(crate) missed_check: bool,
}

/// The period after a restart in which a broker is still restoring its topics and groups.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Recovery {
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

/// A broker's advertised host and port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Endpoint {
    /// Parses `host:port`, with an IPv6 host in brackets.
    pub(crate) fn parse(text: &str) -> Result<Self, ControlError> {
        let invalid =
            |problem: &str| ControlError::InvalidAddress { address: text.to_owned(), problem: problem.to_owned() };
        let (host, port) = text.rsplit_once(':').ok_or_else(|| invalid("expected HOST:PORT"))?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(|| invalid("the port must be 1 to 65535"))?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bare.unwrap_or(host);

        if bare.is_none() && host.contains(':') {
            return Err(invalid("an IPv6 address must be in brackets"));
        }
        if !is_host(host) {
            return Err(invalid("the host must be one word without commas and equals signs"));
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        // An IPv6 address needs its brackets, which an advertised host may have already.
        if host.contains(':') && !host.starts_with('[') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// Whether the text is valid as a host in replies. Only an IPv6 address may contain colons.
pub(crate) fn is_host(host: &str) -> bool {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || c == ',' || c == '=';
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_whole = !host.contains(':') || bare.parse::<Ipv6Addr>().is_ok();
    (1..=255).contains(&host.len()) && !host.contains(is_odd) && is_whole
}

/// A broker, running or not.
#[derive(Debug)]
pub(crate) struct Broker {
    /// The broker id, which does not change with its address.
    pub(crate) id: String,
    pub(crate) address: SocketAddr,
    /// The advertised address, if it overrides the listen address.
    pub(crate) advertised: Option<Endpoint>,
    pub(crate) running: Option<Running>,
    /// The current listener, while the broker is running.
    pub(crate) acceptor: Option<watch::Sender<SharedListener>>,
    pub(crate) paused: Option<Pause>,
    pub(crate) cut_off: Option<cut_off::CutOff>,
    /// When the broker went down, or was paused or cut off.
    pub(crate) unavailable_since: Instant,
    /// The recovery after the last restart.
    pub(crate) recovery: Option<Recovery>,
    /// The broker has restarted, and its recovery begins once a majority is running.
    pub(crate) awaits_quorum: bool,
    /// Each topic's leaders and leader epochs at the time the broker went down.
    pub(crate) leaders_at_shutdown: BTreeMap<String, Vec<Leader>>,
    /// The injected reply delay.
    pub(crate) delay: watch::Sender<Duration>,
    pub(crate) connections: BTreeMap<u64, ConnectionHandle>,
}

impl Broker {
    pub(super) fn down(id: String, address: SocketAddr, advertised: Option<Endpoint>, since: Instant) -> Self {
        Self {
            id,
            address,
            advertised,
            running: None,
            acceptor: None,
            paused: None,
            cut_off: None,
            unavailable_since: since,
            recovery: None,
            awaits_quorum: false,
            leaders_at_shutdown: BTreeMap::new(),
            delay: watch::Sender::new(Duration::ZERO),
            connections: BTreeMap::new(),
        }
    }

    /// Whether the broker is down, paused or cut off, which its peers cannot tell apart.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.running.is_none() || self.paused.is_some() || self.cut_off.is_some()
    }
}
