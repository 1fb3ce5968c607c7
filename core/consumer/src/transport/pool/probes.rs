//! The connections for probes: requests that inspect a log, and may be too slow to precede a commit or a heartbeat.
//!
//! Concurrent probes share a connection, and each broker gets only a few. A broker keeps a read position per connection
//! and partition, which overrides the requested offset, so a connection serves the reads of a partition only once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Weak};

use cursus_nonpoison::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use crate::transport::connection::Connection;
use crate::{address::Address, types::TopicPartition};

/// The most connections of one kind to one broker.
const MAX_CONNECTIONS: usize = 2;

/// Responses arrive in order, so probes that can be slow for different reasons have separate connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProbeKind {
    /// HELP and BROWSE_MESSAGES, which involve neither a read position nor another broker.
    Browse,
    /// Fetches from logs that seem empty. They normally leave no read position, but may wait for a coordinator.
    EmptyLog,
    /// The fetchers' checks of their positions, which delivery waits for.
    Position,
    /// Other fetches of single records, which may be large.
    Record,
}

impl ProbeKind {
    /// Whether a connection can serve a partition repeatedly, so that it is worth keeping open.
    pub(super) fn is_reusable(self) -> bool {
        matches!(self, Self::Browse | Self::EmptyLog)
    }
}

/// A connection that closes when its last user drops it.
pub(crate) struct ProbeConnection {
    connection: Connection,
    /// The partitions for which the broker may keep a read position.
    served: Mutex<BTreeSet<TopicPartition>>,
}

impl ProbeConnection {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, served: Mutex::default() }
    }

    pub(crate) fn has_served(&self, partition: &TopicPartition) -> bool {
        self.served.lock().contains(partition)
    }

    pub(crate) fn mark_served(&self, partitions: &[TopicPartition]) {
        self.served.lock().extend(partitions.iter().cloned());
    }

    fn can_serve(&self, partitions: &[TopicPartition]) -> bool {
        !self.is_dead()
            && !self.is_suspect()
            && !self.is_misrouted()
            && !partitions.iter().any(|partition| self.has_served(partition))
    }
}

impl Deref for ProbeConnection {
    type Target = Connection;
    fn deref(&self) -> &Connection {
        &self.connection
    }
}

/// The connections of one kind to one broker.
struct Lane {
    /// Only this connection gets new users, so that the others close. Callers queue at the lock while it is replaced.
    newest: tokio::sync::Mutex<Weak<ProbeConnection>>,
    /// Each connection holds a permit until its socket is closed.
    permits: Arc<Semaphore>,
}

#[derive(Default)]
pub(super) struct Probes {
    lanes: Mutex<BTreeMap<(Address, ProbeKind), Arc<Lane>>>,
    closed: CancellationToken,
}

impl Probes {
    /// Returns a connection that can serve `partitions`. If there is none, it waits for a permit and calls `open`.
    pub(super) async fn get(
        &self,
        broker: &Address,
        kind: ProbeKind,
        partitions: &[TopicPartition],
        open: impl FnOnce(OwnedSemaphorePermit) -> Arc<ProbeConnection>,
    ) -> Arc<ProbeConnection> {
        let lane = self.lane(broker, kind);
        let mut newest = lane.newest.lock().await;
        let shared = newest.upgrade().filter(|connection| connection.can_serve(partitions));
        let connection = match shared {
            Some(connection) => connection,
            None => {
                let permit = Arc::clone(&lane.permits).acquire_owned().await;
                open(permit.expect("the semaphore is never closed"))
            }
        };
        connection.mark_served(partitions);
        *newest = Arc::downgrade(&connection);
        connection
    }

    /// Returns a task that keeps a connection open until it has been silent for `idle_time`.
    pub(super) fn keep_open(
        &self,
        kept: Arc<ProbeConnection>,
        idle_time: Duration,
    ) -> impl Future<Output = Option<()>> + use<> {
        let keep = async move { kept.until_misrouted(kept.silence(Instant::now(), idle_time)).await };
        self.closed.clone().run_until_cancelled_owned(keep)
    }

    /// Stops keeping idle connections open.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    fn lane(&self, broker: &Address, kind: ProbeKind) -> Arc<Lane> {
        let mut lanes = self.lanes.lock();
        lanes.retain(|_, lane| Arc::strong_count(lane) > 1 || Arc::strong_count(&lane.permits) > 1);
        let lane = lanes.entry((broker.clone(), kind)).or_insert_with(|| {
            Arc::new(Lane { newest: Default::default(), permits: Arc::new(Semaphore::new(MAX_CONNECTIONS)) })
        });
        Arc::clone(lane)
    }
}
