//! Remembers the leaders of the topics that are written, and shares the connections for outputs among their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cursus_nonpoison::Mutex;
use cursus_wire::Topic;
use cursus_wire::reply::Metadata;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, Instant};

use super::destination::{Destination, lacks_replicas};
use crate::address::Address;
use crate::context::Context;
use crate::transport::{Purpose, RequestError, quorum};

/// A former leader forwards writes without an error, and a topic may grow or become compacted, so a route must expire.
pub(super) const MAX_AGE: Duration = Duration::from_secs(1);

/// The most connections for outputs to one broker, which runs one request at a time on each.
const OUTPUT_CONNECTIONS: u8 = 4;

/// The most probes in flight to one broker. They share a connection, so further ones could time out in its queue.
const MAX_PROBES: usize = 32;

/// How to write to one topic.
pub(super) struct Route {
    /// Each partition's leader, if it has one.
    pub(super) leaders: Vec<Option<Address>>,
    /// A standalone broker has refused `acks=all`. Trying that first would send each batch twice.
    pub(super) refuses_acks_all: AtomicBool,
    is_doubted: AtomicBool,
    time: Instant,
}

impl Route {
    pub(super) fn leader(&self, partition: u32) -> Option<&Address> {
        self.leaders.get(partition as usize)?.as_ref()
    }

    /// Makes the next write look the topic up again.
    pub(super) fn doubt(&self) {
        self.is_doubted.store(true, Relaxed);
    }
}

/// It stays locked during a lookup, so that the writers of a topic's partitions share one.
type LatestRoute = Arc<tokio::sync::Mutex<Option<Arc<Route>>>>;

/// One broker's connections for outputs.
struct OutputConnections {
    probes: Arc<Semaphore>,
    permits: Arc<Semaphore>,
    /// The numbers of those without a request. The last goes first, so that light traffic needs only one.
    free: Mutex<Vec<u8>>,
}

/// The sole use of a connection for outputs.
pub(super) struct ConnectionTurn {
    connections: Arc<OutputConnections>,
    number: u8,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionTurn {
    pub(super) fn purpose(&self) -> Purpose {
        Purpose::Outputs(self.number)
    }
}

impl Drop for ConnectionTurn {
    fn drop(&mut self) {
        self.connections.free.lock().push(self.number);
    }
}

/// The permission to send one probe.
pub(super) struct ProbeTurn {
    _connections: Arc<OutputConnections>,
    _permit: OwnedSemaphorePermit,
}

#[derive(Default)]
pub(crate) struct WriteRoutes {
    topics: Mutex<BTreeMap<Topic, LatestRoute>>,
    brokers: Mutex<BTreeMap<Address, Arc<OutputConnections>>>,
}

impl WriteRoutes {
    /// Returns a recent route, so that a write in a series costs one request.
    pub(super) async fn find(&self, destination: &Destination, cx: &Context) -> Result<Arc<Route>, RequestError> {
        let latest = self.topics.lock().entry(destination.topic.clone()).or_default().clone();
        let mut latest = latest.lock().await;
        let trusted = latest.clone().filter(|route| !route.is_doubted.load(Relaxed));
        if let Some(route) = &trusted
            && route.time.elapsed() < MAX_AGE
        {
            return Ok(route.clone());
        }

        let (metadata, source) = describe(destination, cx).await?;
        let leaders = cx.pool.locate_leaders(&metadata, &source).await?;
        let has_refused = trusted.is_some_and(|route| route.refuses_acks_all.load(Relaxed));
        let route = Arc::new(Route {
            leaders,
            refuses_acks_all: AtomicBool::new(has_refused && lacks_replicas(&metadata)),
            is_doubted: AtomicBool::new(false),
            time: Instant::now(),
        });
        *latest = Some(route.clone());
        Ok(route)
    }

    /// Waits until one of a broker's connections for outputs is free. The partitions get them in turn.
    pub(super) async fn take_turn(&self, broker: &Address) -> ConnectionTurn {
        let connections = self.connections_to(broker);
        let permit = connections.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        let number = connections.free.lock().pop().expect("each permit has a number");
        ConnectionTurn { connections, number, _permit: permit }
    }

    pub(super) async fn take_probe_turn(&self, broker: &Address) -> ProbeTurn {
        let connections = self.connections_to(broker);
        let permit = connections.probes.clone().acquire_owned().await.expect("the semaphore is never closed");
        ProbeTurn { _connections: connections, _permit: permit }
    }

    fn connections_to(&self, broker: &Address) -> Arc<OutputConnections> {
        let mut brokers = self.brokers.lock();
        brokers.retain(|address, connections| address == broker || Arc::strong_count(connections) > 1);
        let unused = || OutputConnections {
            probes: Arc::new(Semaphore::new(MAX_PROBES)),
            permits: Arc::new(Semaphore::new(OUTPUT_CONNECTIONS.into())),
            free: Mutex::new((0..OUTPUT_CONNECTIONS).rev().collect()),
        };
        brokers.entry(broker.clone()).or_insert_with(|| Arc::new(unused())).clone()
    }
}

/// Returns the metadata of a suitable topic, and the broker that sent it.
pub(super) async fn describe(destination: &Destination, cx: &Context) -> Result<(Metadata, Address), RequestError> {
    let (metadata, source) = quorum::describe_topic(&cx.pool, &destination.topic).await?;
    destination.check(&metadata, &cx.settings).map_err(RequestError::Broker)?;
    Ok((metadata, source))
}
