//! The simulated network: connections with seeded delays, which can be blocked, reset or left half-open.
//!
//! As with TCP, bytes arrive in order or not at all. A blocked direction delivers its bytes once it is unblocked.

mod processor;
mod socket;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use cursus_net::{BoxFuture, Listener, Network, Socket};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep};

use crate::draw::Draw;
use crate::fingerprint;
use crate::network::{processor::Processor, socket::SimulatedSocket};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Direction {
    ToBroker,
    ToMember,
}

/// Observes bytes at the moment a member writes or reads them.
pub(crate) trait Tap: Send + Sync {
    fn opened(&self, _connection: u64, _broker: SocketAddr) {}
    fn written(&self, host: usize, connection: u64, bytes: &[u8]);
    fn read(&self, host: usize, connection: u64, bytes: &[u8]);
    fn closed(&self, connection: u64);
}

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    queue: VecDeque<(Instant, Bytes)>,
    queued: usize,
    /// When the reader sees the end of the stream.
    ended: Option<Instant>,
    /// The reader is gone.
    reader_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

struct Connection {
    host: usize,
    port: u16,
    to_broker: Pipe,
    to_member: Pipe,
    reset: bool,
    /// Half-open: neither end is closed, but no data arrives.
    forgotten: bool,
    /// How many of its two ends are left.
    ends: u32,
}

impl Connection {
    fn pipe(&mut self, way: Direction) -> &mut Pipe {
        match way {
            Direction::ToBroker => &mut self.to_broker,
            Direction::ToMember => &mut self.to_member,
        }
    }
}

pub(crate) struct Wires {
    draw: Draw,
    listeners: BTreeMap<SocketAddr, UnboundedSender<SimulatedSocket>>,
    connections: BTreeMap<u64, Connection>,
    next: u64,
    blocked: BTreeSet<(usize, u16, Direction)>,
    dead: BTreeSet<usize>,
    /// Added to every delay.
    slower: Duration,
    /// The bandwidth to each member over all its connections, in bytes per second.
    bandwidth_limit: Option<u64>,
    full_until: BTreeMap<usize, Instant>,
    /// Shared by all brokers. Without it, replies cost no time.
    processor: Option<Processor>,
    tap: Option<Arc<dyn Tap>>,
    /// Total bytes that members have read.
    taken: u64,
    /// Total bytes that brokers have written.
    sent: u64,
    /// Bytes in flight before a writer blocks.
    socket_buffer: usize,
    /// The most connections that each host has had to one broker at a time.
    peaks: BTreeMap<usize, usize>,
}

impl Wires {
    fn update_peak(&mut self, host: usize, port: u16) {
        let is_open = |found: &&Connection| (found.host, found.port) == (host, port) && !found.to_member.reader_closed;
        let peak = self.peaks.entry(host).or_default();
        *peak = self.connections.values().filter(is_open).count().max(*peak);
    }

    fn delay(&mut self) -> Duration {
        let most = if self.draw.one_in(20) { 40_000 } else { 3_000 };
        self.slower + Duration::from_micros(self.draw.below(most))
    }

    /// Returns the arrival time of `bytes` sent to a member at `from`, given the bandwidth limit.
    fn through(&mut self, host: usize, from: Instant, bytes: usize) -> Instant {
        let Some(rate) = self.bandwidth_limit else { return from };
        let until = self.full_until.entry(host).or_insert(from);
        *until = from.max(*until) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        *until
    }

    fn wake(&mut self) {
        for connection in self.connections.values_mut() {
            connection.to_broker.wake();
            connection.to_member.wake();
        }
    }
}

/// The network of one run. A cheap handle.
#[derive(Clone)]
pub(crate) struct SimulatedNetwork {
    wires: Arc<Mutex<Wires>>,
    /// Notified when a direction is unblocked or a host dies.
    changed: Arc<Notify>,
}

impl SimulatedNetwork {
    pub(crate) fn new(draw: Draw) -> Self {
        let wires = Wires {
            draw,
            listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            next: 0,
            blocked: BTreeSet::new(),
            dead: BTreeSet::new(),
            slower: Duration::ZERO,
            bandwidth_limit: None,
            full_until: BTreeMap::new(),
            processor: None,
            tap: None,
            taken: 0,
            sent: 0,
            socket_buffer: 64 << 10,
            peaks: BTreeMap::new(),
        };
        Self { wires: Arc::new(Mutex::new(wires)), changed: Arc::new(Notify::new()) }
    }

    pub(crate) fn tap(&self, tap: Option<Arc<dyn Tap>>) {
        self.lock().tap = tap;
    }

    /// The network as the brokers see it.
    pub(crate) fn brokers(&self) -> Arc<dyn Network> {
        Arc::new(Host { network: self.clone(), host: usize::MAX })
    }

    /// The network as the process of a member sees it.
    pub(crate) fn host(&self, host: usize) -> Arc<dyn Network> {
        Arc::new(Host { network: self.clone(), host })
    }

    fn lock(&self) -> MutexGuard<'_, Wires> {
        self.wires.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn block(&self, host: usize, port: u16, way: Direction) {
        self.lock().blocked.insert((host, port, way));
    }

    pub(crate) fn unblock(&self, host: usize, port: u16, way: Direction) {
        let mut wires = self.lock();
        wires.blocked.remove(&(host, port, way));
        wires.wake();
        drop(wires);
        self.changed.notify_waiters();
    }

    pub(crate) fn unblock_all(&self) {
        let mut wires = self.lock();
        wires.blocked.clear();
        wires.slower = Duration::ZERO;
        wires.wake();
        drop(wires);
        self.changed.notify_waiters();
    }

    pub(crate) fn slow_down(&self, by: Duration) {
        self.lock().slower = by;
    }

    /// Limits the bandwidth to each member.
    pub(crate) fn bandwidth_limit(&self, bytes_per_second: u64) {
        self.lock().bandwidth_limit = Some(bytes_per_second);
    }

    pub(crate) fn limit_reply_rate(&self, bytes_per_second: u64) {
        self.lock().processor = Some(Processor::new(bytes_per_second));
    }

    /// Resets the chosen connections. In-flight data is lost, and both ends get an error.
    pub(crate) fn reset(&self, mut chosen: impl FnMut(usize, u16) -> bool) {
        let mut wires = self.lock();
        for connection in wires.connections.values_mut().filter(|found| chosen(found.host, found.port)) {
            connection.reset = true;
            connection.to_broker.wake();
            connection.to_member.wake();
        }
    }

    /// Makes all current connections half-open. New ones work.
    pub(crate) fn forget(&self) {
        self.lock().connections.values_mut().for_each(|connection| connection.forgotten = true);
    }

    /// Simulates a member's crash: resets its connections and isolates its remaining tasks.
    pub(crate) fn kill(&self, host: usize) {
        self.lock().dead.insert(host);
        self.reset(|other, _| other == host);
        self.changed.notify_waiters();
    }

    /// How many connections a member's process has.
    pub(crate) fn open(&self, host: usize) -> usize {
        // Count the member's end, because the broker may notice a close later.
        self.lock().connections.values().filter(|found| found.host == host && !found.to_member.reader_closed).count()
    }

    /// Total bytes that members have read.
    pub(crate) fn taken(&self) -> u64 {
        self.lock().taken
    }

    /// Total bytes that brokers have written.
    pub(crate) fn sent(&self) -> u64 {
        self.lock().sent
    }

    pub(crate) fn set_socket_buffer(&self, bytes: usize) {
        self.lock().socket_buffer = bytes;
    }

    /// The most connections that a host has had to one broker at a time.
    pub(crate) fn peak_connections(&self, host: usize) -> usize {
        self.lock().peaks.get(&host).copied().unwrap_or(0)
    }

    /// The number of connections that were ever opened.
    pub(crate) fn opened_connections(&self) -> u64 {
        self.lock().next
    }

    /// The number of connections of all hosts.
    pub(crate) fn total_connections(&self) -> usize {
        self.lock().connections.len()
    }
}

struct Host {
    network: SimulatedNetwork,
    host: usize,
}

impl Network for Host {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        // A standalone broker advertises localhost.
        let host = if host == "localhost" { "127.0.0.1" } else { host };
        Box::pin(async move { Ok(vec![SocketAddr::new(host.parse().map_err(io::Error::other)?, port)]) })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let delay = loop {
                let changed = self.network.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                {
                    let mut wires = self.network.lock();
                    if wires.dead.contains(&self.host) {
                        return Err(io::ErrorKind::NetworkUnreachable.into());
                    }
                    let closed = |way| wires.blocked.contains(&(self.host, address.port(), way));
                    if !closed(Direction::ToBroker) && !closed(Direction::ToMember) {
                        break wires.delay();
                    }
                }
                changed.await;
            };
            sleep(delay).await;
            let mut wires = self.network.lock();
            let listener = wires.listeners.get(&address).ok_or(io::ErrorKind::ConnectionRefused)?.clone();
            let id = wires.next;
            wires.next += 1;
            let connection = Connection {
                host: self.host,
                port: address.port(),
                to_broker: Pipe::default(),
                to_member: Pipe::default(),
                reset: wires.dead.contains(&self.host),
                forgotten: false,
                ends: 2,
            };
            wires.connections.insert(id, connection);
            wires.update_peak(self.host, address.port());
            fingerprint::add(("connect", self.host, address.port()));
            if let Some(tap) = &wires.tap {
                tap.opened(id, address);
            }
            drop(wires);
            let here = SimulatedSocket::new(&self.network, id, Direction::ToBroker);
            let there = SimulatedSocket::new(&self.network, id, Direction::ToMember);
            listener.send(there).map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(here) as Box<dyn Socket>)
        })
    }

    fn listen(&self, mut address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let mut wires = self.network.lock();
            if address.port() == 0 {
                address.set_port(9000 + u16::try_from(wires.listeners.len()).map_err(io::Error::other)?);
            }
            if wires.listeners.contains_key(&address) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            let (sender, accepted) = unbounded_channel();
            wires.listeners.insert(address, sender);
            let network = self.network.clone();
            Ok(Box::new(SimulatedListener { network, address, accepted: accepted.into() }) as Box<dyn Listener>)
        })
    }
}

struct SimulatedListener {
    network: SimulatedNetwork,
    address: SocketAddr,
    accepted: tokio::sync::Mutex<UnboundedReceiver<SimulatedSocket>>,
}

impl Listener for SimulatedListener {
    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Socket>, SocketAddr)>> {
        Box::pin(async move {
            let socket = self.accepted.lock().await.recv().await.ok_or(io::ErrorKind::BrokenPipe)?;
            Ok((Box::new(socket) as Box<dyn Socket>, self.address))
        })
    }
}

impl Drop for SimulatedListener {
    fn drop(&mut self) {
        self.network.lock().listeners.remove(&self.address);
    }
}
