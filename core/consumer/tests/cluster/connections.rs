//! Reading continues without loss when connections break, hang or cannot be opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, Environment, ErrorKind};
use cursus_embedded::{Cluster, Options};
use cursus_net::{BoxFuture, Listener, Network, Socket, Tcp};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

/// A loopback network that resolves only `broker.example`, to one or more addresses.
struct MultiAddressNetwork {
    /// The answer for each port.
    addresses: BTreeMap<u16, Vec<SocketAddr>>,
    /// An address at which connection attempts hang.
    silent: Option<SocketAddr>,
}

impl Network for MultiAddressNetwork {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move {
            match host {
                "broker.example" => Ok(self.addresses[&port].clone()),
                _ => Err(io::Error::other(format!("{host}:{port} is not known here"))),
            }
        })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        if self.silent == Some(address) {
            return Box::pin(std::future::pending());
        }
        Tcp.connect(address)
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

#[tokio::test]
async fn a_host_with_a_dead_address_is_reached_at_its_other_address() {
    for (refuses, dead_first) in [(true, true), (true, false), (false, true), (false, false)] {
        let cluster = cluster_with(1, 2, 20).await;
        let alive: SocketAddr = cluster.brokers()[0].parse().unwrap();
        let dead: SocketAddr = dead_address().parse().unwrap();
        let addresses = if dead_first { vec![dead, alive] } else { vec![alive, dead] };
        let addresses = BTreeMap::from([(alive.port(), addresses)]);
        let network = MultiAddressNetwork { addresses, silent: (!refuses).then_some(dead) };
        let broker = format!("broker.example:{}", alive.port());
        let settings =
            settings(&cluster, &[("brokers", broker.as_str().into()), ("connect_timeout_ms", 200u64.into())]);
        let environment = Environment::current().with_network(Arc::new(network));
        let consumer = Consumer::new(settings, environment);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 20).await;
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
        // Each reconnect must find the working address again.
        cluster.cut_connections(None).unwrap();
        cluster.fill("t", 20, 10).unwrap();
        read(&consumer, &mut seen, 40).await;
        seen.assert_exactly_in_order();
        closed(&consumer).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumer_reconnects_and_resumes_its_membership() {
    let cluster = cluster_with(3, 6, 6_000).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 100u64.into())]);
    started(&consumer).await;
    let generation = consumer.statistics().generation;
    let mut seen = Seen::default();
    for part in 1..=10 {
        read(&consumer, &mut seen, part * 600).await;
        cluster.cut_connections(None).unwrap();
    }
    seen.assert_exactly_in_order();
    assert_eq!(consumer.statistics().generation, generation);
    assert_eq!(consumer.statistics().rebalances, 0);
    assert!(consumer.statistics().reconnects > 0);
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_and_damaged_replies_skip_no_record() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 2, 5_000).await;
        let consumer = consumer_with(&cluster, &[("fetch_batch_size", 100u64.into())]);
        let mut seen = Seen::default();
        for part in 1..=5 {
            read(&consumer, &mut seen, part * 1000).await;
            // The broker's per-connection cursor moves past the records in the lost replies.
            for command in ["CONSUME", "STREAM"] {
                // Faults for the command that this mode does not use are never triggered.
                cluster.lose_reply(command, 2).unwrap();
                cluster.corrupt_next(command, 2).unwrap();
            }
            if streams() {
                // Stream faults apply only to a new stream's first batch, so force a reconnect.
                cluster.cut_connections(None).unwrap();
            }
        }
        cluster.fill("t", 100, 10).unwrap();
        read(&consumer, &mut seen, 5_100).await;
        seen.assert_exactly_in_order();
        // If every record was prefetched before the first fault, only the fetches at the log end meet the faults.
        wait_until("a damaged reply", &consumer, |c| c.statistics().corrupt_frames > 0).await;
        assert_eq!(consumer.statistics().rebalances, 0);
        closed(&consumer).await;
    }
}

/// For each NEGOTIATE, in order, whether another request followed on its connection. None follows one that failed.
fn used_after_negotiate(cluster: &Cluster) -> Vec<bool> {
    let requests = cluster.requests();
    let (negotiations, others): (Vec<_>, Vec<_>) = requests.iter().partition(|request| request.command == "NEGOTIATE");
    let used: BTreeSet<_> = others.iter().map(|request| request.connection).collect();
    negotiations.iter().map(|request| used.contains(&request.connection)).collect()
}

#[tokio::test]
async fn broker_without_negotiate_is_supported() {
    // NEGOTIATE is optional only on Wire v1.
    let cluster = cluster_on(V1, 1, 1, 10).await;
    cluster.fail_next("NEGOTIATE", 1000, "malformed_input reason=missing_topic_or_payload").unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let used = used_after_negotiate(&cluster);
    assert!(!used.is_empty(), "the consumer must try NEGOTIATE");
    assert!(!used.contains(&true), "every NEGOTIATE must fail: {used:?}");
    closed(&consumer).await;
}

#[tokio::test]
async fn structured_errors_are_negotiated_on_every_connection() {
    // Structured errors are optional only on Wire v1.
    let cluster = cluster_on(V1, 3, 3, 30).await;
    // Neither failure may be mistaken for an old broker without NEGOTIATE.
    cluster.corrupt_next("NEGOTIATE", 2).unwrap();
    cluster.fail_next("NEGOTIATE", 2, "cluster_not_available").unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 30).await;
    let requests = cluster.requests();
    let mut first = BTreeMap::new();
    for request in &requests {
        first.entry(request.connection).or_insert(request.command.as_str());
    }
    assert!(first.values().all(|command| *command == "NEGOTIATE"), "{first:?}");
    let used = used_after_negotiate(&cluster);
    assert!(used.starts_with(&[false; 4]), "all four injected failures must happen: {used:?}");
    closed(&consumer).await;
}

#[tokio::test]
async fn peer_that_is_not_a_broker_is_diagnosed() {
    let web = Tcp.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = web.local_address().unwrap().to_string();
    let serving = tokio::spawn(async move {
        while let Ok((mut socket, _)) = web.accept().await {
            let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        }
    });
    let cluster = cluster(1).await;
    let consumer = consumer_with(&cluster, &[("brokers", address.into())]);
    consumer.start_nowait().unwrap();
    let says = |c: &Consumer| c.statistics().last_error.is_some_and(|error| error.contains("is not a Cursus broker"));
    wait_until("the reason", &consumer, says).await;
    closed(&consumer).await;
    serving.abort();
}

#[tokio::test]
async fn advertised_localhost_is_replaced_by_the_bootstrap_host() {
    // The bootstrap broker is neither a leader nor the coordinator, so the consumer needs the advertised addresses.
    let cluster = cluster_with(3, 2, 20).await;
    cluster.move_coordinator("g", 1).unwrap();
    cluster.move_leader("t", 0, 1).unwrap();
    cluster.move_leader("t", 1, 2).unwrap();
    let mut addresses = BTreeMap::new();
    for (broker, address) in cluster.brokers().iter().enumerate() {
        let address: SocketAddr = address.parse().unwrap();
        cluster.advertise(broker, Some(&format!("localhost:{}", address.port()))).unwrap();
        addresses.insert(address.port(), vec![address]);
    }
    let broker = cluster.brokers()[0].replace("127.0.0.1", "broker.example");
    let settings = settings(&cluster, &[("brokers", broker.as_str().into())]);
    let network = MultiAddressNetwork { addresses, silent: None };
    let environment = Environment::current().with_network(Arc::new(network));
    let consumer = Consumer::new(settings, environment);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn restarted_fetchers_do_not_leak_connections() {
    let cluster = cluster_with(1, 8, 80).await;
    let consumer = consumer_with(&cluster, &[("max_connections_per_broker", 2u64.into())]);
    let mut seen = Seen::default();
    for round in 1..=20 {
        cluster.fail_next(fetch_command(), 3, "broker_error reason=\"try again\"").unwrap();
        cluster.clear_requests();
        cluster.fill("t", 80, 10).unwrap();
        read(&consumer, &mut seen, 80 * (round + 1)).await;
        // An open stream sends no more requests, so streams are sure to meet only the first round's failures.
        if !streams() || round == 1 {
            let have_failed = cluster.wait_for("three fetches", |c| received(c, fetch_command()) >= 3);
            within_timeout("the injected failures", have_failed).await;
        }
    }
    // Two fetch connections, four others, and one for each stream or for each of the two long polls that busy partitions
    // get. A partition whose stream keeps failing goes back to fetching, so both kinds can be open. Replaced connections
    // close once their fetchers have moved.
    let most = if streams() { 2 + 4 + 8 } else { 2 + 4 + 2 };
    within_timeout("connections to close", cluster.wait_for("few connections", |c| c.connections(0) <= most)).await;
    closed(&consumer).await;
}

/// The connections on which the logged CONSUME requests arrived.
fn fetch_connections(cluster: &Cluster) -> BTreeSet<u64> {
    let requests = cluster.requests();
    let fetches = requests.iter().filter(|request| request.command == "CONSUME");
    fetches.map(|request| request.connection).collect()
}

#[tokio::test]
async fn idle_disconnect_during_backpressure_is_not_a_failure() {
    let options = Options { brokers: 1, idle_timeout: Duration::from_secs(60), ..Default::default() };
    let cluster = start_cluster(options).await;
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 2_000, 1_000).unwrap();
    let consumer =
        consumer_with(&cluster, &[("max_buffered_bytes", 100_000u64.into()), ("max_poll_records", 50u64.into())]);
    started(&consumer).await;
    // A full buffer stops the fetches, so the broker closes the idle connection.
    wait_until("a full buffer", &consumer, |c| c.statistics().buffered_bytes > 50_000).await;
    let idle = fetch_connections(&cluster);
    within_timeout("the idle timeout to pass", async {
        for _ in 0..15 {
            // Steps shorter than the session timeout keep the member in its group.
            cluster.advance(Duration::from_secs(5));
            let heard = received(&cluster, "HEARTBEAT");
            cluster.wait_for("two heartbeats", |c| received(c, "HEARTBEAT") > heard + 1).await;
        }
    })
    .await;
    cluster.clear_requests();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 2_000).await;
    let resumed = fetch_connections(&cluster);
    // A stream has no idle timeout, and stays open.
    if mode() != "streaming" {
        assert!(!idle.is_empty() && !resumed.is_empty(), "fetched on {idle:?}, then on {resumed:?}");
        assert!(idle.is_disjoint(&resumed), "the broker must close {idle:?}, but the consumer fetched on {resumed:?}");
    }
    seen.assert_exactly_in_order();
    let statistics = consumer.statistics();
    assert_eq!((statistics.failing_seconds, statistics.last_error), (None, None));
    closed(&consumer).await;
}

/// A loopback network that can make all existing connections half-open, as a restarting router does. New connections
/// work.
#[derive(Default, Clone)]
struct HalfOpenNetwork {
    age: Arc<AtomicU64>,
}

/// A connection, with the network generation in which it was opened.
struct HalfOpenSocket {
    inner: Box<dyn Socket>,
    network: HalfOpenNetwork,
    age: u64,
}

impl HalfOpenSocket {
    fn is_half_open(&self) -> bool {
        self.age < self.network.age.load(Ordering::SeqCst)
    }
}

impl Network for HalfOpenNetwork {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Tcp.resolve(host, port)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (inner, age) = (Tcp.connect(address).await?, self.age.load(Ordering::SeqCst));
            Ok(Box::new(HalfOpenSocket { inner, network: self.clone(), age }) as Box<dyn Socket>)
        })
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

impl AsyncRead for HalfOpenSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.is_half_open() { Poll::Pending } else { Pin::new(&mut self.inner).poll_read(cx, buffer) }
    }
}

impl AsyncWrite for HalfOpenSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // On a half-open connection, writes succeed but are never delivered.
        if self.is_half_open() { Poll::Ready(Ok(bytes.len())) } else { Pin::new(&mut self.inner).poll_write(cx, bytes) }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[tokio::test]
async fn half_open_connections_are_replaced() {
    let cluster = cluster_with(3, 3, 30).await;
    let network = HalfOpenNetwork::default();
    let environment = Environment::current().with_network(Arc::new(network.clone()));
    let consumer = Consumer::new(settings(&cluster, &[("request_timeout_ms", 500u64.into())]), environment);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 30).await;
    let before = consumer.statistics();
    network.age.fetch_add(1, Ordering::SeqCst);
    cluster.fill("t", 30, 10).unwrap();
    if streams() {
        // Skip ahead past the stream's silence timeout.
        skip_time(Duration::from_secs(16)).await;
    }
    read(&consumer, &mut seen, 60).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    let after = consumer.statistics();
    assert_eq!((after.member, after.generation, after.rebalances), (before.member, before.generation, 0));
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn swapped_broker_addresses_are_followed() {
    let cluster = cluster_with(3, 3, 30).await;
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 30).await;
    let before = consumer.statistics();
    // Simulate a restart after which the brokers have each other's addresses.
    let coordinator = cluster.coordinator("g");
    for (a, b) in [(coordinator, (coordinator + 1) % 3), ((coordinator + 1) % 3, (coordinator + 2) % 3)] {
        cluster.swap_addresses(a, b).unwrap();
        cluster.fill("t", 30, 10).unwrap();
        let so_far = seen.total();
        read(&consumer, &mut seen, so_far + 30).await;
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    }
    seen.assert_exactly_in_order();
    assert_eq!(cluster.committed("g", "t").values().collect::<Vec<_>>(), [&30, &30, &30]);
    let after = consumer.statistics();
    assert_eq!((after.member, after.rebalances), (before.member, 0));
    closed(&consumer).await;
}

/// A loopback network that rewrites `times` commit replies to confirm only one of two offsets.
#[derive(Clone)]
struct PartialCommitNetwork {
    times: u64,
    done: Arc<AtomicU64>,
}

struct Understated {
    inner: Box<dyn Socket>,
    network: PartialCommitNetwork,
}

impl Network for PartialCommitNetwork {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Tcp.resolve(host, port)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let inner = Tcp.connect(address).await?;
            Ok(Box::new(Understated { inner, network: self.clone() }) as Box<dyn Socket>)
        })
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

impl AsyncRead for Understated {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        const REPLY: &[u8] = b"OK batched=2";
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.inner).poll_read(cx, buffer);
        let come = &mut buffer.filled_mut()[before..];
        if let Some(at) = come.windows(REPLY.len()).position(|some| some == REPLY)
            && self.network.done.fetch_add(1, Ordering::SeqCst) < self.network.times
        {
            come[at + REPLY.len() - 1] = b'1';
        }
        read
    }
}

impl AsyncWrite for Understated {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

fn understated(cluster: &Cluster, times: u64) -> (Consumer, PartialCommitNetwork) {
    let network = PartialCommitNetwork { times, done: Arc::default() };
    let environment = Environment::current().with_network(Arc::new(network.clone()));
    (Consumer::new(settings(cluster, &[]), environment), network)
}

#[tokio::test]
async fn persistently_partial_commit_is_reported() {
    // The checksum of Wire v2 would reveal the rewritten reply.
    let cluster = cluster_on(V1, 1, 2, 20).await;
    let (consumer, network) = understated(&cluster, u64::MAX);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let error = within_timeout("the commit's end", consumer.commit(&polled(&consumer), None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown);
    assert!(error.message().contains("stored only 1 of 2 offsets"), "{error}");
    assert!(network.done.load(Ordering::SeqCst) <= 10, "retries must be limited");
    assert_eq!(
        (consumer.statistics().rebalances, received(&cluster, "JOIN_GROUP")),
        (0, 1),
        "a partial commit must not cause a rejoin"
    );
    closed(&consumer).await;
}

#[tokio::test]
async fn partial_commit_is_retried() {
    // The checksum of Wire v2 would reveal the rewritten reply.
    let cluster = cluster_on(V1, 1, 2, 20).await;
    let (consumer, network) = understated(&cluster, 1);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    cluster.clear_requests();
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    assert_eq!((received(&cluster, "BATCH_COMMIT"), network.done.load(Ordering::SeqCst)), (2, 2));
    closed(&consumer).await;
}
