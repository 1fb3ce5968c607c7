//! The brokers: where they are, whether they run, and what ends, pauses and delays them.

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

use crate::error::ControlError;
use crate::watch;

/// What a broker accepts its connections from. Brokers that swap their addresses swap these.
#[derive(Clone)]
pub(crate) struct Door(pub(crate) Arc<dyn Listener>);

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Door({:?})", self.0.local_address())
    }
}

/// A broker that runs.
#[derive(Debug, Clone)]
pub(crate) struct Running {
    /// Ends it at once.
    pub(crate) cut: CancellationToken,
    /// Lets it finish what it is at.
    pub(crate) drain: CancellationToken,
    /// Stops it without ending it.
    pub(crate) paused: watch::Sender<bool>,
    /// One for each connection that it serves.
    pub(crate) slots: Arc<Semaphore>,
    /// Wire v2: one permit for each request in progress.
    pub(crate) requests: Arc<Semaphore>,
    pub(crate) tasks: TaskTracker,
}

#[derive(Debug)]
pub(crate) struct ConnectionHandle {
    /// Ends it at once.
    pub(crate) cut: CancellationToken,
    /// Silences it for ever.
    pub(crate) freeze: watch::Sender<bool>,
}

/// A broker that is stopped without having ended.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// It should have looked for members to expire meanwhile.
    pub(crate) missed_check: bool,
}

/// A host and a port that a broker names to clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Endpoint {
    /// Reads `host:port`; an IPv6 address stands in brackets.
    pub(crate) fn parse(text: &str) -> Result<Self, ControlError> {
        let invalid =
            |problem: &str| ControlError::InvalidAddress { address: text.to_owned(), problem: problem.to_owned() };
        let (host, port) = text.rsplit_once(':').ok_or_else(|| invalid("expected HOST:PORT"))?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(|| invalid("the port must be 1 to 65535"))?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bare.unwrap_or(host);
        if bare.is_none() && host.contains(':') {
            return Err(invalid("an IPv6 address must stand in brackets"));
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

/// Whether this can stand for a host in the brokers' replies. Only an IPv6 address has colons.
pub(crate) fn is_host(host: &str) -> bool {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || c == ',' || c == '=';
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_whole = !host.contains(':') || bare.parse::<Ipv6Addr>().is_ok();
    (1..=255).contains(&host.len()) && !host.contains(is_odd) && is_whole
}

/// A broker, running or not.
#[derive(Debug)]
pub(crate) struct Broker {
    /// Its name in the cluster, which it keeps whatever address it has.
    pub(crate) id: String,
    pub(crate) address: SocketAddr,
    /// What it names to clients instead of where it listens.
    pub(crate) advertised: Option<Endpoint>,
    pub(crate) running: Option<Running>,
    /// Where its connections come from while it runs.
    pub(crate) door: Option<watch::Sender<Door>>,
    pub(crate) paused: Option<Pause>,
    /// Since when it has been down or paused.
    pub(crate) away_since: Instant,
    /// When it was restarted, and from when on it knows again what there is.
    pub(crate) recovery: Option<(Instant, Instant)>,
    /// Who led each topic's partitions, and under which epochs, when it went down.
    pub(crate) remembered: BTreeMap<String, Vec<(usize, u64)>>,
    /// How much later than it could it writes its replies.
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
            door: None,
            paused: None,
            away_since: since,
            recovery: None,
            remembered: BTreeMap::new(),
            delay: watch::Sender::new(Duration::ZERO),
            connections: BTreeMap::new(),
        }
    }

    /// Whether the others miss it: it is down, or paused.
    pub(crate) fn is_away(&self) -> bool {
        self.running.is_none() || self.paused.is_some()
    }
}
