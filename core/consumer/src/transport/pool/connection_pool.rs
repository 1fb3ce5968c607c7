//! The consumer's connections to each broker: one per [`Purpose`], and a bounded number for fetches, streams and
//! probes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cursus_nonpoison::Mutex;
use cursus_wire::{Meaning, Request, Topic};
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::runtime::Handle;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::broker_list::BrokerList;
use super::broker_load::BrokerLoad;
use super::lone_broker::LoneBroker;
use super::probes::{ProbeConnection, ProbeKind, Probes};
use crate::address::Address;
use crate::sightings::Sightings;
use crate::transport::connection::{
    Conditions, Connection, ErasedReply, ErasedRequest, Precondition, Reachability, StreamPermit, first_response,
};
use crate::transport::dial::{Routes, TransportContext};
use crate::transport::error::RequestError;
use crate::transport::quota::Quota;
use crate::transport::socket::UNSUPPORTED_COMMAND;
use crate::types::TopicPartition;

/// How long `call_any` waits for one broker before it also tries the next.
const NEXT_BROKER_DELAY: Duration = Duration::from_millis(500);

/// The most control connections per broker and purpose, counting the replaced ones that are still in use. Each group
/// replaces one when it joins or hedges, and a consumer may be in hundreds of groups.
const MAX_CONTROL: usize = 4;

pub(crate) struct ConnectionPool {
    context: Arc<TransportContext>,
    runtime: Handle,
    tasks: TaskTracker,
    cancelled: CancellationToken,
    max_fetching: usize,
    max_streams: usize,
    pub(in crate::transport) lone_broker: LoneBroker,
    probes: Probes,
    state: Mutex<PoolState>,
}

/// The kind of request that a control (non-fetch) connection carries. Responses arrive in order, so slow requests
/// must not share a connection with heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// Join, sync, heartbeat and leave.
    Membership,
    /// All other requests, such as commits, offset lookups and metadata requests.
    General,
    /// Writes to a dead-letter topic, which wait for the broker's disk and replicas.
    DeadLetters,
    /// Writes to an output topic, on the connection with this number.
    Outputs(u8),
    /// The probes of producers' positions, of which a takeover sends thousands.
    Positions,
    /// The frequent checks that wake idle partitions.
    LogEnds,
}

struct PoolState {
    brokers: BrokerList,
    control: BTreeMap<(Address, Purpose), Connection>,
    /// Per broker and purpose, a token whose reference count tracks the number of open control connections.
    open_control: BTreeMap<(Address, Purpose), Arc<()>>,
    fetching: BTreeMap<Address, Vec<PooledConnection>>,
    /// Per broker, a token whose reference count is the number of streams.
    streaming: BTreeMap<Address, Arc<Reachability>>,
    loads: BTreeMap<Address, Arc<BrokerLoad>>,
}

impl PoolState {
    fn may_replace_control(&self, key: &(Address, Purpose)) -> bool {
        self.open_control.get(key).is_none_or(|token| Arc::strong_count(token) <= MAX_CONTROL)
    }
}

/// A pooled fetch connection, the number of partitions that use it now, and every partition that it has ever served.
struct PooledConnection {
    connection: Connection,
    checkouts: Arc<AtomicUsize>,
    evicted: CancellationToken,
    served: BTreeSet<TopicPartition>,
}

impl PooledConnection {
    fn check_out(&mut self, pool: &Arc<ConnectionPool>, partition: &TopicPartition) -> ConnectionCheckout {
        self.served.insert(partition.clone());
        self.checkouts.fetch_add(1, Ordering::Relaxed);
        ConnectionCheckout {
            connection: self.connection.clone(),
            pool: Arc::clone(pool),
            checkouts: Arc::clone(&self.checkouts),
            evicted: self.evicted.clone(),
            is_private: false,
        }
    }
}

/// The handle through which one partition's fetcher uses a pooled connection, possibly shared with other partitions.
/// Dropping it ends that use.
pub(crate) struct ConnectionCheckout {
    pub(crate) connection: Connection,
    pool: Arc<ConnectionPool>,
    pub(in crate::transport) checkouts: Arc<AtomicUsize>,
    evicted: CancellationToken,
    is_private: bool,
}

impl ConnectionCheckout {
    pub(crate) fn is_usable(&self) -> bool {
        !self.is_evicted() && !self.connection.is_dead() && !self.connection.is_suspect()
    }

    /// Whether no other partition uses this connection, so that a long poll on it delays no other partition.
    pub(crate) fn is_exclusive(&self) -> bool {
        self.checkouts.load(Ordering::Relaxed) == 1
    }

    /// Opens another connection to the same broker, which the pool gives to no other partition.
    pub(crate) fn open_private(&self) -> Self {
        Self {
            connection: self.pool.open(self.connection.address().clone(), ()),
            pool: Arc::clone(&self.pool),
            checkouts: Arc::new(AtomicUsize::new(1)),
            evicted: CancellationToken::new(),
            is_private: true,
        }
    }

    pub(crate) fn is_private(&self) -> bool {
        self.is_private
    }

    /// Whether the pool has removed the connection to make room for a new one. The fetcher must then request another
    /// connection.
    pub(crate) fn is_evicted(&self) -> bool {
        self.evicted.is_cancelled()
    }

    /// Cuts a wait short if the connection is evicted, because it stays open until every checkout is dropped.
    pub(crate) fn until_evicted<F: Future>(&self, wait: F) -> impl Future<Output = Option<F::Output>> {
        self.evicted.run_until_cancelled(wait)
    }

    /// Waits until this connection has been silent for `duration` while another connection to the broker works. Returns
    /// a handle to that other connection, on which the caller can repeat its fetch.
    pub(crate) async fn hedge(&self, partition: &TopicPartition, since: Instant, duration: Duration) -> Self {
        loop {
            self.connection.silence(since, duration).await;
            // Skip connections that have been silent for half of `duration`, because they may be stalled too.
            let silent = Instant::now() - duration / 2;
            let is_trusted = |connection: &Connection| connection.is_active_since(silent);
            let other = self.pool.check_out_on(self.connection.address(), partition, is_trusted);
            if !other.connection.is_ready().await {
                // The other connection could not be opened, so the broker itself is unreachable. Wait before trying
                // again.
                tokio::time::sleep(duration).await;
            } else if self.connection.is_suspect() {
                self.pool.suspect_all(silent);
                return other;
            }
        }
    }
}

impl fmt::Debug for ConnectionCheckout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConnectionCheckout({})", self.connection.address())
    }
}

impl Drop for ConnectionCheckout {
    fn drop(&mut self) {
        self.checkouts.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ConnectionPool {
    pub(crate) fn new(
        context: Arc<TransportContext>,
        runtime: Handle,
        tasks: TaskTracker,
        cancelled: CancellationToken,
        bootstrap: Vec<Address>,
        max_fetching: usize,
        max_streams: usize,
    ) -> Self {
        let state = PoolState {
            brokers: BrokerList::new(bootstrap),
            control: BTreeMap::new(),
            open_control: BTreeMap::new(),
            fetching: BTreeMap::new(),
            streaming: BTreeMap::new(),
            loads: BTreeMap::new(),
        };
        Self {
            context,
            runtime,
            tasks,
            cancelled,
            max_fetching,
            max_streams,
            lone_broker: LoneBroker::default(),
            probes: Probes::default(),
            state: Mutex::new(state),
        }
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.context.request_timeout
    }

    pub(crate) fn hedge_delay(&self) -> Duration {
        self.context.hedge_delay
    }

    pub(crate) fn quota(&self) -> &Quota {
        &self.context.quota
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.context.routes
    }

    pub(in crate::transport) fn sightings(&self) -> &Sightings {
        &self.context.health.sightings
    }

    /// Opens a connection, which holds `permit` until its socket is closed.
    fn open(&self, address: Address, permit: impl Send + 'static) -> Connection {
        let (connection, drive) = Connection::open(address, Arc::clone(&self.context));
        self.spawn(drive.map(move |()| drop(permit)));
        connection
    }

    /// Spawns a task that ends with the consumer.
    pub(crate) fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        let task = self.cancelled.clone().run_until_cancelled_owned(task);
        self.tasks.spawn_on(task.in_current_span(), &self.runtime);
    }

    pub(crate) fn load(&self, address: &Address) -> Arc<BrokerLoad> {
        Arc::clone(self.state.lock().loads.entry(address.clone()).or_default())
    }

    /// Returns a permit to open a stream, or `None` at `max_streams_per_broker`. Each stream needs a connection, and a
    /// broker silently ignores connections above its limit.
    pub(crate) fn stream_permit(&self, address: &Address) -> Option<StreamPermit> {
        let mut state = self.state.lock();
        let token = state.streaming.entry(address.clone()).or_default();
        let is_free = Arc::strong_count(token) <= self.max_streams;
        is_free.then(|| StreamPermit::new(address.clone(), Arc::clone(&self.context), token))
    }

    /// Returns a connection for probes, on which only the caller reads from `partitions`. At the limit for this kind, it
    /// waits for another connection to close, so the caller must not hold one.
    pub(crate) async fn probe(
        &self,
        broker: &Address,
        kind: ProbeKind,
        partitions: &[TopicPartition],
    ) -> Result<Arc<ProbeConnection>, RequestError> {
        let open = |permit| {
            let connection = Arc::new(ProbeConnection::new(self.open(broker.clone(), permit)));
            if kind.is_reusable() {
                // Probes are not hedged, so a connection is kept only until its silence would make it suspect.
                self.spawn(self.probes.keep_open(Arc::clone(&connection), self.hedge_delay()));
            }
            connection
        };
        timeout(self.request_timeout(), self.probes.get(broker, kind, partitions, open))
            .await
            .map_err(|_| RequestError::Unsent(format!("{broker}: timed out waiting for a connection")))
    }

    /// Returns the control connection for a purpose, replacing it if it is dead, suspect or misrouted.
    pub(crate) fn control(&self, address: &Address, purpose: Purpose) -> Connection {
        let mut state = self.state.lock();
        let key = (address.clone(), purpose);
        let is_trusted = |connection: &Connection| !connection.is_suspect() && !connection.is_misrouted();
        if let Some(connection) = state.control.get(&key)
            && !connection.is_dead()
            && (is_trusted(connection) || !state.may_replace_control(&key))
        {
            return connection.clone();
        }

        // While adding a connection, also drop the dead ones and those to brokers that are no longer known.
        let PoolState { brokers, control, open_control, .. } = &mut *state;
        open_control.retain(|_, token| Arc::strong_count(token) > 1);
        control.retain(|(other, _), connection| !connection.is_dead() && (other == address || brokers.contains(other)));

        let token = Arc::clone(open_control.entry(key.clone()).or_default());
        let connection = self.open(address.clone(), token);
        control.insert(key, connection.clone());
        connection
    }

    /// Removes this broker's control connection for `purpose` from the pool, so that the next request opens a new one.
    /// Requests in flight stay on the old one. At [`MAX_CONTROL`] it does nothing.
    pub(crate) fn reconnect(&self, address: &Address, purpose: Purpose) {
        let mut state = self.state.lock();
        let key = (address.clone(), purpose);
        if state.may_replace_control(&key) {
            state.control.remove(&key);
        }
    }

    /// Returns a handle to a pooled connection for fetching a partition.
    ///
    /// The broker keeps a read position (cursor) per connection and partition, which overrides the requested offset, so
    /// the pool never hands out a connection twice for the same partition. This holds for both wire versions: later v2
    /// brokers also key cursors by generation, but a client cannot tell them from earlier ones.
    pub(crate) fn check_out(self: &Arc<Self>, address: &Address, partition: &TopicPartition) -> ConnectionCheckout {
        self.check_out_on(address, partition, |connection| !connection.is_suspect())
    }

    /// Returns a handle to a fetch connection that passes `is_trusted`, or to a new one. Connections that fail the
    /// check do not count towards `max_connections_per_broker`, but the total stays within twice that limit.
    fn check_out_on(
        self: &Arc<Self>,
        address: &Address,
        partition: &TopicPartition,
        is_trusted: impl Fn(&Connection) -> bool,
    ) -> ConnectionCheckout {
        let mut state = self.state.lock();
        let connections = state.fetching.entry(address.clone()).or_default();
        connections.retain(|pooled| !pooled.connection.is_dead() && pooled.checkouts.load(Ordering::Relaxed) > 0);

        let silent = connections.iter().filter(|pooled| !is_trusted(&pooled.connection)).count();
        let is_full = connections.len() >= self.max_fetching + silent.min(self.max_fetching);
        if is_full {
            let checkouts = |pooled: &PooledConnection| pooled.checkouts.load(Ordering::Relaxed);
            let can_serve =
                |pooled: &&mut PooledConnection| !pooled.served.contains(partition) && is_trusted(&pooled.connection);
            if let Some(pooled) = connections.iter_mut().filter(can_serve).min_by_key(|pooled| checkouts(pooled)) {
                return pooled.check_out(self, partition);
            }

            // The pool is full, and each connection is silent or has already served this partition. Evict a silent one,
            // or else the one that the fewest partitions use.
            let worst = |i: &usize| (is_trusted(&connections[*i].connection), checkouts(&connections[*i]));
            let worst = (0..connections.len()).min_by_key(worst).unwrap_or(0);
            connections.swap_remove(worst).evicted.cancel();
        }

        let mut pooled = PooledConnection {
            connection: self.open(address.clone(), ()),
            checkouts: Arc::default(),
            evicted: CancellationToken::new(),
            served: BTreeSet::new(),
        };
        let checkout = pooled.check_out(self, partition);
        connections.push(pooled);
        checkout
    }

    /// Marks every connection without traffic since `silent` as suspect, so that new requests avoid it. A NAT or
    /// firewall that dropped one may have dropped more.
    fn suspect_all(&self, silent: Instant) {
        let state = self.state.lock();
        let fetching = state.fetching.values().flatten().map(|pooled| &pooled.connection);
        for connection in fetching.chain(state.control.values()) {
            if !connection.is_active_since(silent) {
                connection.mark_suspect();
            }
        }
    }

    /// Drops the connections that served only this topic, so that its next assignment is not affected by the read
    /// positions that the broker keeps for those connections.
    pub(crate) fn release_topic(&self, topic: &Topic) {
        for connections in self.state.lock().fetching.values_mut() {
            connections.retain(|pooled| pooled.served.iter().any(|partition| partition.topic != *topic));
        }
    }

    pub(crate) fn clear(&self) {
        let mut state = self.state.lock();
        state.fetching.clear();
        state.streaming.clear();
        state.control.clear();
        self.probes.close();
    }

    /// Adds the brokers of a metadata response.
    pub(crate) fn add_brokers<'a>(&self, addresses: impl IntoIterator<Item = &'a Address>) {
        let mut state = self.state.lock();
        let PoolState { brokers, control, .. } = &mut *state;
        let alive = control.iter().filter(|(_, connection)| !connection.is_dead());
        let connected: BTreeSet<_> = alive.map(|((address, _), _)| address).collect();
        brokers.update(&addresses.into_iter().collect(), |address| connected.contains(address));
    }

    pub(in crate::transport) fn broker_list<T>(&self, access: impl FnOnce(&mut BrokerList) -> T) -> T {
        access(&mut self.state.lock().brokers)
    }

    /// Makes the next [`call_any`](Self::call_any) start with another broker.
    pub(crate) fn rotate_brokers(&self) {
        self.state.lock().brokers.rotate();
    }

    /// Sends an idempotent request. If the connection stays silent, sends a duplicate on a new connection and returns
    /// the first response.
    pub(crate) async fn call<R: Request>(
        &self,
        address: &Address,
        request: &R,
        precondition: Option<&Arc<Precondition>>,
    ) -> Result<R::Reply, RequestError> {
        self.call_erased(address, &ErasedRequest::new(request), precondition).await.map(ErasedReply::typed::<R>)
    }

    pub(in crate::transport) async fn call_erased(
        &self,
        address: &Address,
        request: &ErasedRequest,
        precondition: Option<&Arc<Precondition>>,
    ) -> Result<ErasedReply, RequestError> {
        // Only commits have a precondition. Their sender must see each refusal, to know that nothing was applied.
        if precondition.is_some() {
            return self.call_hedged(address, request, precondition).await;
        }
        self.quota().look_up(|| self.call_hedged(address, request, None)).await
    }

    async fn call_hedged(
        &self,
        address: &Address,
        request: &ErasedRequest,
        precondition: Option<&Arc<Precondition>>,
    ) -> Result<ErasedReply, RequestError> {
        let connection = self.control(address, Purpose::General);
        let time = self.request_timeout();
        let conditions = || Conditions { precondition: precondition.cloned(), ..Conditions::default() };

        let sent = Instant::now();
        let mut first = pin!(connection.call_erased(request, time, conditions()));
        tokio::select! {
            biased;
            result = &mut first => return result,
            () = connection.silence(sent, self.hedge_delay()) => {}
        }

        let other = self.control(address, Purpose::General);
        first_response(first, pin!(other.call_erased(request, time, conditions()))).await
    }

    /// Sends a request that any broker can serve. Tries the next broker whenever one fails or is slow, and returns the
    /// first success. If all fail, returns the most informative error, so "topic not found" means that every reachable
    /// broker said so.
    pub(crate) async fn call_any<R: Request>(&self, request: &R) -> Result<(R::Reply, Address), RequestError> {
        let (reply, address) = self.call_any_erased(&ErasedRequest::new(request)).await?;
        Ok((reply.typed::<R>(), address))
    }

    async fn call_any_erased(&self, request: &ErasedRequest) -> Result<(ErasedReply, Address), RequestError> {
        let mut waiting = self.state.lock().brokers.ordered().into_iter();
        let mut last = None;
        let mut open = FuturesUnordered::new();
        let mut best: Option<RequestError> = None;
        loop {
            if let Some(address) = waiting.next() {
                last = Some(address.clone());
                open.push(async move { (self.call_erased(&address, request, None).await, address) });
            }
            if open.is_empty() {
                if let Some(RequestError::Unsent(cause) | RequestError::Lost(cause)) = &best {
                    self.context.health.broker_outage.record_unreachable(cause);
                    self.sightings().on_recovering();
                }
                return Err(best.unwrap_or_else(|| RequestError::Unsent("no broker is known".to_owned())));
            }

            let more = waiting.len() > 0;
            tokio::select! {
                biased;
                Some((result, address)) = open.next() => match result {
                    Ok(reply) => {
                        self.state.lock().brokers.on_response(&address);
                        return Ok((reply, address));
                    }
                    // The request cannot be encoded in this wire version, for example because the version lacks the
                    // command. Trying other brokers is pointless, because all brokers of a cluster speak the same
                    // version.
                    Err(RequestError::Broker(error)) if error.code == UNSUPPORTED_COMMAND => {
                        return Err(RequestError::Broker(error));
                    }
                    Err(error) => {
                        if !matches!(error, RequestError::Broker(_)) {
                            self.state.lock().brokers.on_silence(&address);
                        }
                        if best.as_ref().is_none_or(|other| weight(other) < weight(&error)) {
                            best = Some(error);
                        }
                    }
                },
                () = tokio::time::sleep(NEXT_BROKER_DELAY), if more => {
                    if let Some(address) = &last {
                        self.state.lock().brokers.on_silence(address);
                    }
                }
            }
        }
    }
}

/// Ranks an error by how much it reveals about the cluster. `call_any` returns the error with the highest rank.
fn weight(error: &RequestError) -> u32 {
    match error {
        RequestError::Unsent(_) | RequestError::Withdrawn(_) | RequestError::Lost(_) => 0,
        RequestError::Corrupt(_) => 1,
        RequestError::Broker(error) if error.meaning() == Meaning::TopicNotFound => 2,
        RequestError::Broker(_) => 3,
    }
}
