//! Scripted tests on the simulated network and clock. They are fast, and independent of machine load.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use cursus_consumer::{Consumer, Environment, Settings, Value};
use cursus_embedded::{Cluster, Options};
use cursus_net::Network;
use tokio::runtime::{Builder, Handle};
use tokio::time::timeout;

use crate::draw::Draw;
use crate::network::{Direction, SimulatedNetwork, Tap};

/// The limit on a scene's simulated time.
const STUCK: Duration = Duration::from_secs(3_600);

const FIRST_PORT: u16 = 9000;

/// A simulated cluster and its network.
pub struct Scene {
    /// Three brokers with default settings, unless the test wanted others.
    pub cluster: Cluster,
    network: SimulatedNetwork,
    draw: Draw,
    hosts: AtomicUsize,
}

/// The most connections that a consumer may have to one broker, as the manual states.
pub fn connection_limit(settings: &Settings) -> usize {
    let streams = if settings.mode() == "streaming" { settings.max_streams_per_broker() } else { 0 };
    (2 * settings.max_connections_per_broker() + 27 + streams) as usize
}

/// Plays a scene to its end.
pub fn play<T>(options: Options, scene: impl AsyncFnOnce(&Scene) -> T) -> T {
    let mut output = None;
    let slot = &mut output;
    play_boxed(options, Box::new(move |set| Box::pin(async move { *slot = Some(scene(&set).await) })));
    output.expect("the scene has finished")
}

type BoxedScene<'a> = Box<dyn FnOnce(Scene) -> Pin<Box<dyn Future<Output = ()> + 'a>> + 'a>;

/// Not generic, so that the runtime and the cluster's start are compiled once instead of once per scene.
fn play_boxed(mut options: Options, scene: BoxedScene<'_>) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    runtime.block_on(async {
        let draw = Draw::seeded(1);
        let network = SimulatedNetwork::new(draw.fork());
        (options.port, options.date) = (Some(FIRST_PORT), Some(UNIX_EPOCH));
        (options.network, options.randomness) = (network.brokers(), draw.fork().randomness());
        options.log_wrong_wire_version = false;
        let cluster = Cluster::start(options).await.expect("a cluster on a simulated network");
        let set = Scene { cluster, network, draw, hosts: AtomicUsize::new(0) };
        timeout(STUCK, scene(set)).await.expect("the scene did not finish in a simulated hour");
    });
}

/// Registers an assignment callback that accepts the committed offsets, so that a rebalance may interrupt a replay.
pub(crate) fn allow_interrupted_replays(consumer: &Consumer) {
    // This fails only if the consumer is closed.
    let _ = consumer.on_assigned(async |_, _| Ok::<_, &str>(()));
}

impl Scene {
    /// A consumer of topic `t` in group `g`, on a host of its own, with default settings but for these.
    pub fn consumer(&self, more: &[(&str, Value)]) -> Consumer {
        let all = [("brokers", Value::List(self.cluster.brokers())), ("topic", "t".into()), ("group_id", "g".into())];
        let given = all.into_iter().filter(|(name, _)| more.iter().all(|(other, _)| other != name));
        self.consumer_with(Settings::from_values(given.chain(more.iter().cloned())).expect("valid settings"))
    }

    /// A consumer with exactly these settings, on a host of its own.
    pub fn consumer_with(&self, settings: Settings) -> Consumer {
        let environment = Environment::on(Handle::current())
            .with_network(self.network())
            .with_wall_clock(|| UNIX_EPOCH)
            .with_cpu_meter(|| None)
            .with_randomness(self.draw.fork().randomness());
        Consumer::new(settings, environment)
    }

    /// The network as a new host sees it, for another client of the cluster.
    pub fn network(&self) -> Arc<dyn Network> {
        self.network.host(self.hosts.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn tap(&self, tap: Arc<dyn Tap>) {
        self.network.tap(Some(tap));
    }

    /// Limits the bandwidth to each consumer, over all its connections.
    pub fn bandwidth_limit(&self, bytes_per_second: u64) {
        self.network.bandwidth_limit(bytes_per_second);
    }

    /// Makes the brokers share a processor that builds this many bytes of replies a second. A reply is sent only once it
    /// is complete.
    pub fn limit_reply_rate(&self, bytes_per_second: u64) {
        self.network.limit_reply_rate(bytes_per_second);
    }

    /// Makes all connections half-open, as a router restart would. New ones work.
    pub fn forget_connections(&self) {
        self.network.forget();
    }

    /// Blocks the traffic between a broker and a consumer. Consumers are numbered from 0 in the order of their creation.
    pub fn cut_off(&self, consumer: usize, broker: u16) {
        for direction in [Direction::ToBroker, Direction::ToMember] {
            self.network.block(consumer, FIRST_PORT + broker, direction);
        }
    }

    /// Cuts every consumer off from one broker.
    pub fn isolate(&self, broker: u16) {
        (0..self.hosts.load(Ordering::Relaxed)).for_each(|consumer| self.cut_off(consumer, broker));
    }

    /// Undoes every [`cut_off`](Self::cut_off).
    pub fn heal(&self) {
        self.network.unblock_all();
    }

    /// How many connections there are, as far as the brokers know.
    pub fn connections(&self) -> usize {
        self.network.total_connections()
    }

    /// The most connections that a consumer has had to one broker at a time.
    pub fn peak_connections(&self, consumer: usize) -> usize {
        self.network.peak_connections(consumer)
    }

    /// How many connections were ever opened.
    pub fn opened_connections(&self) -> u64 {
        self.network.opened_connections()
    }

    /// Adds this time to every round trip.
    pub fn add_round_trip(&self, time: Duration) {
        self.network.slow_down(time / 2);
    }

    /// Total bytes that consumers have read.
    pub fn taken(&self) -> u64 {
        self.network.taken()
    }

    /// Total bytes that brokers have written, whether or not a consumer has read them.
    pub fn sent(&self) -> u64 {
        self.network.sent()
    }

    /// Sets how many bytes a connection holds in each direction before its writer blocks. The default is 64 KiB.
    pub fn set_socket_buffer(&self, bytes: usize) {
        self.network.set_socket_buffer(bytes);
    }

    /// How many members a group has.
    pub fn members(&self, group: &str) -> usize {
        self.cluster.group(group).map_or(0, |group| group.members.len())
    }
}

impl Drop for Scene {
    /// A tap may hold the cluster, which holds the network.
    fn drop(&mut self) {
        self.network.tap(None);
    }
}

impl std::fmt::Debug for Scene {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Scene({:?})", self.cluster)
    }
}
