//! Connections, the pool and the handshake, against a scripted broker.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use cursus_net::{BoxFuture, Listener, Network, Socket};
use cursus_wire::command::{Heartbeat, List};
use cursus_wire::{BrokerError, Group, Member, Topic, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, empty, join, sink};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::dial::connect;
use super::*;
use crate::address::Address;
use crate::environment::Environment;
use crate::health::Health;
use crate::protocol::Negotiator;
use crate::settings::Settings;
use crate::types::TopicPartition;

/// The behaviour of an address.
#[derive(Clone, Copy)]
enum Peer {
    Silent,
    Refuses,
    HangsUp,
    /// The test gets the broker's end of the connection.
    Accepts,
}

/// A numeric host resolves to the address with that index, and any other host to all addresses.
struct MockNetwork(Vec<Peer>, mpsc::UnboundedSender<DuplexStream>);

impl Network for MockNetwork {
    fn resolve<'a>(&'a self, host: &'a str, _: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let only: Option<u16> = host.parse().ok();
        let all = (0..self.0.len() as u16).filter(move |port| only.is_none_or(|only| only == *port));
        Box::pin(async { Ok(all.map(|port| ([127, 0, 0, 1], port).into()).collect()) })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (ours, theirs) = duplex(1 << 20);
            match self.0[usize::from(address.port())] {
                Peer::Silent => std::future::pending().await,
                Peer::Refuses => return Err(io::ErrorKind::ConnectionRefused.into()),
                Peer::HangsUp => return Ok(Box::new(join(empty(), sink())) as Box<dyn Socket>),
                Peer::Accepts => self.1.send(theirs).expect("the test listens"),
            }
            Ok(Box::new(ours) as Box<dyn Socket>)
        })
    }

    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        unreachable!("the client never listens")
    }
}

/// A broker's end of a connection.
struct Broker(DuplexStream, BytesMut);

impl Broker {
    /// Reads the next command's name and group. Returns `None` if the client has closed the connection.
    async fn request(&mut self) -> Option<String> {
        loop {
            if let Some(body) = frame::take(&mut self.1).unwrap() {
                let (_, text) = frame::open_envelope(&body).unwrap();
                return Some(text.split(' ').find(|word| word.starts_with("group=")).unwrap_or(text).to_owned());
            }
            if self.0.read_buf(&mut self.1).await.unwrap() == 0 {
                return None;
            }
        }
    }

    async fn answer(&mut self, text: &str) {
        self.0.write_all(&frame::encode(text.as_bytes()).unwrap()).await.unwrap();
    }

    async fn negotiate(&mut self) {
        assert!(self.request().await.unwrap().starts_with("NEGOTIATE"));
        self.answer("OK protocol_version=1 enabled=structured_errors_v1 unsupported=").await;
    }
}

/// A connection, its task and its peer.
struct Fixture {
    connection: Connection,
    driven: JoinHandle<()>,
    connections: mpsc::UnboundedReceiver<DuplexStream>,
    health: Arc<Health>,
    late_errors: mpsc::UnboundedReceiver<BrokerError>,
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

fn context(
    at: &[Peer],
) -> (TransportContext, mpsc::UnboundedReceiver<DuplexStream>, mpsc::UnboundedReceiver<BrokerError>) {
    let ((accepted, connections), (told, late_errors)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let settings = Settings::builder().brokers("broker:9000").topic("t").group_id("g").build().unwrap();
    let environment = Environment::current().with_network(Arc::new(MockNetwork(at.to_vec(), accepted)));
    let context = TransportContext {
        network: Arc::clone(&environment.network),
        resolver: Arc::new(Resolver::new(&environment, TaskTracker::new(), CancellationToken::new())),
        routes: Routes::new(&settings),
        connect_timeout: CONNECT_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        hedge_delay: Duration::from_secs(1),
        health: Arc::default(),
        buffers: Arc::default(),
        handshake: Arc::new(Handshake::new(&settings, None, mpsc::unbounded_channel().0)),
        connector: Arc::new(Negotiator::new(&settings, Arc::default())),
        quota: Quota::new(Arc::default()),
        late_errors: told,
    };
    (context, connections, late_errors)
}

fn opened(at: Peer) -> Fixture {
    let (context, connections, late_errors) = context(&[at]);
    let health = Arc::clone(&context.health);
    let (connection, drive) = Connection::open(Address::new("broker", 9000), Arc::new(context));
    Fixture { connection, driven: tokio::spawn(drive), connections, health, late_errors }
}

impl Fixture {
    async fn accepted(&mut self) -> Broker {
        let mut broker = Broker(self.connections.recv().await.unwrap(), BytesMut::new());
        broker.negotiate().await;
        broker
    }

    fn reconnects(&self) -> u64 {
        self.health.status().reconnects
    }
}

/// A request that the test can recognise by its group.
fn heartbeat(group: &str) -> Heartbeat {
    let (topic, group) = (Topic::new("t").unwrap(), Group::new(group).unwrap());
    Heartbeat { topic, group, member: Member::new("m").unwrap(), generation: Some(1) }
}

/// Sends a request from a new task, which returns the result and the elapsed seconds.
fn call(connection: &Connection, group: &str, conditions: Conditions) -> JoinHandle<(Result<u64, RequestError>, u64)> {
    let (connection, request, started) = (connection.clone(), heartbeat(group), Instant::now());
    tokio::spawn(async move {
        let answer = connection.call_within(&request, REQUEST_TIMEOUT, conditions).await;
        (answer.map(|beat| beat.generation), started.elapsed().as_secs())
    })
}

#[tokio::test(start_paused = true)]
async fn a_dead_address_uses_only_its_share_of_the_connect_timeout() {
    for (at, expected) in [
        (&[][..], ("the host name has no address", 0)),
        (&[Peer::Silent], ("timed out connecting", 12)),
        (&[Peer::Silent, Peer::Silent, Peer::Silent], ("timed out connecting", 12)),
        (&[Peer::Silent, Peer::HangsUp, Peer::HangsUp], ("the broker closed the connection", 4)),
        (&[Peer::Accepts, Peer::Accepts, Peer::HangsUp], ("the broker closed the connection", 8)),
        (&[Peer::Accepts], ("timed out waiting for a response", 10)),
    ] {
        let ((context, _connections, _unheard), started) = (context(at), Instant::now());
        let Err(reason) = connect(&Address::new("broker", 9000), &context).await else {
            panic!("the connection succeeded")
        };
        assert!(reason.starts_with(expected.0), "{reason}");
        assert_eq!(started.elapsed().as_secs(), expected.1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_request_times_out_while_connecting() {
    let fixture = opened(Peer::Silent);
    let first = call(&fixture.connection, "a", Conditions::default());
    sleep(Duration::from_secs(5)).await;
    let second = call(&fixture.connection, "b", Conditions::default());
    let (result, after) = first.await.unwrap();
    assert!(
        matches!(&result, Err(RequestError::Unsent(reason)) if reason.contains("timed out waiting for a connection")),
        "{result:?}"
    );
    assert_eq!(after, 10);
    let (result, after) = second.await.unwrap();
    assert!(
        matches!(&result, Err(RequestError::Unsent(reason)) if reason.contains("timed out connecting")),
        "{result:?}"
    );
    assert_eq!((after, fixture.reconnects()), (7, 1), "the timeout closed the connection");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_request_is_not_written() {
    let mut fixture = opened(Peer::Accepts);
    let (given_up, awaited) =
        (call(&fixture.connection, "a", Conditions::default()), call(&fixture.connection, "b", Conditions::default()));
    tokio::task::yield_now().await;
    given_up.abort();
    let mut broker = fixture.accepted().await;
    assert_eq!(broker.request().await.as_deref(), Some("group=b"));
    broker.answer("OK member=m generation=7").await;
    assert_eq!(awaited.await.unwrap().0, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_handles_closes_after_its_last_request() {
    let Fixture { connection, driven, .. } = opened(Peer::Silent);
    let (waiting, started) = (call(&connection, "a", Conditions::default()), Instant::now());
    sleep(Duration::from_secs(1)).await;
    drop(connection);
    sleep(Duration::from_secs(1)).await;
    assert!(!driven.is_finished(), "a request is still in flight");
    waiting.abort();
    driven.await.unwrap();
    assert_eq!(started.elapsed().as_secs(), 2);

    let Fixture { connection, driven, mut connections, .. } = opened(Peer::Accepts);
    let mut broker = Broker(connections.recv().await.unwrap(), BytesMut::new());
    broker.negotiate().await;
    let waiting = call(&connection, "a", Conditions::default());
    assert!(broker.request().await.is_some());
    drop(connection);
    broker.answer("OK member=m generation=7").await;
    assert_eq!(waiting.await.unwrap().0, Ok(7));
    assert_eq!(broker.request().await, None, "then the connection is closed");
    driven.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_timeout_counts_as_a_reconnect_but_an_idle_disconnect_does_not() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    let lost = call(&fixture.connection, "a", Conditions::default());
    assert!(broker.request().await.is_some());
    let (result, after) = lost.await.unwrap();
    assert!(
        matches!(&result, Err(RequestError::Lost(reason)) if reason.contains("timed out waiting for a response")),
        "{result:?}"
    );
    assert_eq!((after, fixture.connection.is_dead(), fixture.reconnects()), (10, true, 1));

    let mut fixture = opened(Peer::Accepts);
    let (_broker, started) = (fixture.accepted().await, Instant::now());
    assert!(fixture.connection.call(&heartbeat("a"), Duration::from_secs(5)).await.is_err());
    assert_eq!(started.elapsed().as_secs(), 15, "the long poll extends the timeout");

    let mut fixture = opened(Peer::Accepts);
    drop(fixture.accepted().await);
    fixture.driven.await.unwrap();
    assert!(fixture.connection.is_dead());
    assert_eq!(fixture.health.status().reconnects, 0);
    let result = call(&fixture.connection, "a", Conditions::default()).await.unwrap().0;
    assert_eq!(result, Err(RequestError::Unsent("broker:9000: the broker closed the connection".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn a_request_after_a_failed_connect_gets_its_cause() {
    for (peer, cause) in [
        (Peer::Refuses, "broker:9000: connection refused"),
        (Peer::Silent, "broker:9000: timed out connecting"),
        (Peer::HangsUp, "broker:9000: the broker closed the connection"),
    ] {
        let fixture = opened(peer);
        fixture.driven.await.unwrap();
        let result = call(&fixture.connection, "a", Conditions::default()).await.unwrap().0;
        assert!(matches!(&result, Err(RequestError::Unsent(reason)) if reason.starts_with(cause)), "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn backpressure_neither_times_out_a_request_nor_makes_the_connection_suspect() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    let (free, reservation) = oneshot::channel::<()>();
    let reservation = std::sync::Mutex::new(Some(reservation));
    let admit = move |head: Head| {
        let length = head.memory();
        assert_eq!(length, 24);
        let reservation = reservation.lock().unwrap().take().unwrap();
        Box::pin(async { reservation.await.unwrap() }) as BoxFuture<'static, ()>
    };
    let held = call(&fixture.connection, "a", Conditions { admit: Some(Box::new(admit)), ..Conditions::default() });
    assert!(broker.request().await.is_some());
    broker.answer("OK member=m generation=7").await;
    let silence = fixture.connection.silence(Instant::now(), Duration::from_secs(5));
    assert!(
        tokio::time::timeout(Duration::from_secs(60), silence).await.is_err(),
        "silence during backpressure does not count"
    );
    free.send(()).unwrap();
    assert_eq!(held.await.unwrap(), (Ok(7), 60));
    let started = Instant::now();
    fixture.connection.silence(started, Duration::from_secs(5)).await;
    assert_eq!(started.elapsed().as_secs(), 5, "silence counts again afterwards");
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_response_times_out_after_backpressure_ends() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    let reservation = |_| Box::pin(sleep(Duration::from_secs(60))) as BoxFuture<'static, ()>;
    let held =
        call(&fixture.connection, "a", Conditions { admit: Some(Box::new(reservation)), ..Conditions::default() });
    assert!(broker.request().await.is_some());
    broker.0.write_all(b"\0\0\0\x18OK").await.unwrap();
    let (result, after) = held.await.unwrap();
    assert!(
        matches!(&result, Err(RequestError::Lost(reason)) if reason.contains("timed out waiting for a response")),
        "{result:?}"
    );
    assert_eq!(after, 70);
}

#[tokio::test(start_paused = true)]
async fn an_unsolicited_response_closes_the_connection_and_is_reported() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    broker.answer("OK member=m generation=7").await;
    fixture.driven.await.unwrap();
    assert!(fixture.connection.is_dead());
    let status = fixture.health.status();
    assert_eq!(status.corrupt_frames, 1);
    assert_eq!(status.last_error.as_deref(), Some("broker:9000: the broker sent a reply to no request"));
}

#[tokio::test(start_paused = true)]
async fn the_error_response_to_a_cancelled_request_is_forwarded() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    for answer in ["OK member=m generation=7", "ERROR: GEN_MISMATCH current=8"] {
        let given_up = call(&fixture.connection, "a", Conditions::default());
        assert!(broker.request().await.is_some());
        given_up.abort();
        assert!(given_up.await.is_err());
        broker.answer(answer).await;
    }
    assert_eq!(fixture.late_errors.recv().await.unwrap().code, "GEN_MISMATCH");
    assert!(fixture.late_errors.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_hedged_request_is_in_flight_until_both_copies_are_answered() {
    let precondition = Arc::new(Precondition::new(|| true));
    let conditions = || Conditions { precondition: Some(Arc::clone(&precondition)), ..Conditions::default() };
    let mut worlds = [opened(Peer::Accepts), opened(Peer::Accepts)];
    let mut request = Vec::new();
    for fixture in &mut worlds {
        let mut broker = fixture.accepted().await;
        let answer = call(&fixture.connection, "a", conditions());
        assert!(broker.request().await.is_some());
        request.push((broker, answer));
    }
    for (more, (mut broker, answer)) in [true, false].into_iter().zip(request) {
        broker.answer("ERROR: cluster_metadata_unavailable").await;
        assert!(matches!(answer.await.unwrap().0, Err(RequestError::Broker(_))));
        assert_eq!(precondition.is_in_flight(), more);
    }
    let mut fixture = opened(Peer::Accepts);
    let over = Conditions { precondition: Some(Arc::new(Precondition::new(|| false))), ..Conditions::default() };
    let withdrawn = call(&fixture.connection, "a", over);
    let _broker = fixture.accepted().await;
    assert!(matches!(withdrawn.await.unwrap().0, Err(RequestError::Withdrawn(_))));
}

#[tokio::test(start_paused = true)]
async fn a_malformed_response_closes_the_connection_and_counts_once() {
    let mut fixture = opened(Peer::Accepts);
    let mut broker = fixture.accepted().await;
    let connection = fixture.connection.clone();
    let request = tokio::spawn(async move { connection.call(&List {}, Duration::ZERO).await.map(drop) });
    assert_eq!(broker.request().await.as_deref(), Some("LIST"));
    let behind = call(&fixture.connection, "b", Conditions::default());
    assert!(broker.request().await.is_some());
    broker.answer("what?").await;
    assert!(matches!(request.await.unwrap(), Err(RequestError::Corrupt(_))));
    assert_eq!(fixture.connection.failure().to_string(), "broker:9000: closed after a malformed response");
    broker.answer("ERROR: member_not_found").await;
    let result = behind.await.unwrap().0;
    assert!(matches!(result, Err(RequestError::Lost(_))), "a response after a malformed one was accepted: {result:?}");
    assert!(fixture.connection.is_dead());
    let result = call(&fixture.connection, "a", Conditions::default()).await.unwrap().0;
    assert!(result.is_err(), "{result:?}");
    assert_eq!((fixture.reconnects(), fixture.health.status().corrupt_frames), (1, 1));
}

/// A pool for these brokers, and the brokers' ends of its connections.
fn pool(at: &[Peer]) -> (Arc<ConnectionPool>, mpsc::UnboundedReceiver<DuplexStream>) {
    let (context, connections, _) = context(at);
    let bootstrap = (0..at.len()).map(|broker| Address::new(broker.to_string(), 9000)).collect();
    let (runtime, tasks) = (tokio::runtime::Handle::current(), TaskTracker::new());
    (
        Arc::new(ConnectionPool::new(Arc::new(context), runtime, tasks, CancellationToken::new(), bootstrap, 2, 2)),
        connections,
    )
}

/// Answers every request on the next connection.
async fn answering(connections: &mut mpsc::UnboundedReceiver<DuplexStream>, answer: &'static str) {
    let mut broker = Broker(connections.recv().await.unwrap(), BytesMut::new());
    tokio::spawn(async move {
        broker.negotiate().await;
        while broker.request().await.is_some() {
            broker.answer(answer).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn call_any_returns_the_most_informative_error() {
    const NO_TOPIC: &str = "ERROR: topic_not_found topic=t";
    const LATER: &str = "ERROR: cluster_metadata_unavailable";
    for answers in [[NO_TOPIC, LATER], [LATER, NO_TOPIC]] {
        let (pool, mut connections) = pool(&[Peer::HangsUp, Peer::Accepts, Peer::Accepts]);
        let request = tokio::spawn(async move { pool.call_any(&heartbeat("a")).await.map(drop) });
        for answer in answers {
            answering(&mut connections, answer).await;
        }
        let error = request.await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), LATER, "a retryable error outranks a missing topic");
    }
    let (pool, mut connections) = pool(&[Peer::HangsUp, Peer::Accepts, Peer::HangsUp]);
    let request = tokio::spawn(async move { pool.call_any(&heartbeat("a")).await.map(drop) });
    answering(&mut connections, NO_TOPIC).await;
    assert_eq!(request.await.unwrap().unwrap_err().to_string(), NO_TOPIC, "a missing topic outranks a timeout");
}

#[tokio::test(start_paused = true)]
async fn call_any_tries_the_next_broker_if_one_is_slow() {
    let (pool, mut connections) = pool(&[Peer::Silent, Peer::Accepts]);
    let started = Instant::now();
    let request = tokio::spawn(async move {
        let (_, source) = pool.call_any(&heartbeat("a")).await.unwrap();
        let first = pool.call_any(&heartbeat("a")).await.unwrap().1;
        (source, first, started.elapsed().as_millis())
    });
    answering(&mut connections, "OK member=m generation=7").await;
    let (source, first, after) = request.await.unwrap();
    assert_eq!((source.to_string(), first.to_string(), after), ("1:9000".into(), "1:9000".into(), 500));
}

#[tokio::test(start_paused = true)]
async fn fetchers_share_connections_and_none_serves_a_partition_twice() {
    let (pool, _connections) = pool(&[Peer::Silent]);
    let (address, topic) = (Address::new("0", 9000), Topic::new("t").unwrap());
    let checkout = |number: u32| pool.check_out(&address, &TopicPartition::new(topic.clone(), number));
    let same = |one: &ConnectionCheckout, other: &ConnectionCheckout| Arc::ptr_eq(&one.checkouts, &other.checkouts);
    let (first, second) = (checkout(0), checkout(1));
    assert!(!same(&first, &second) && first.is_exclusive() && second.is_exclusive());
    let third = checkout(2);
    assert!(
        same(&first, &third) && !first.is_exclusive() && !third.is_exclusive(),
        "there are two connections at most"
    );
    assert!(same(&second, &checkout(3)), "the connection with fewer checkouts");
    drop(third);
    assert!(first.is_exclusive());

    let again = checkout(0);
    assert!(same(&second, &again), "the second connection has not served this partition");
    drop(again);
    let once_more = checkout(0);
    assert!(!same(&first, &once_more) && !same(&second, &once_more), "both connections have served this partition");
    assert!(
        [&first, &second].iter().filter(|checkout| checkout.is_evicted()).count() == 1,
        "one connection is evicted"
    );

    let is_shared = |checkout: ConnectionCheckout| same(&second, &checkout) || same(&once_more, &checkout);
    pool.release_topic(&Topic::new("u").unwrap());
    assert!(is_shared(checkout(4)), "releasing another topic keeps these connections");
    pool.release_topic(&topic);
    assert!(!is_shared(checkout(5)));
}

/// Reports one handshake result per second, and returns which of them caused a fatal error.
async fn fatal_after(credentials: &[(&str, &str)], events: &[(&str, bool)]) -> Vec<usize> {
    let mut settings = Settings::builder().brokers("127.0.0.1:1,127.0.0.1:2").topic("t").group_id("g");
    for (name, value) in credentials {
        settings.set(name, *value).unwrap();
    }
    let settings = settings.build().unwrap();
    let (told, mut fatal) = mpsc::unbounded_channel();
    let handshake = Handshake::new(&settings, Credentials::new(&settings).map(Arc::new), told);
    let mut ends = Vec::new();
    for (i, (broker, is_in)) in events.iter().enumerate() {
        sleep(Duration::from_secs(1)).await;
        let address = broker.parse().unwrap();
        if *is_in {
            handshake.connected(&address);
            handshake.served();
        } else {
            handshake.on_error(&address, &BrokerError::new("authentication_required"));
        }
        ends.extend(fatal.try_recv().map(|error| {
            assert!(error.message().starts_with(broker), "{error}");
            i
        }));
    }
    ends
}

#[tokio::test(start_paused = true)]
async fn rejection_by_all_bootstrap_brokers_is_fatal_after_the_rotation_grace() {
    let (one, other) = ("127.0.0.1:1", "127.0.0.1:2");
    for credentials in [&[][..], &[("principal", "alice"), ("auth_token", "hunter2")]] {
        // Only the bootstrap brokers count.
        let from_the_start = [(one, false), ("127.0.0.1:3", false), (one, false), (other, false)];
        assert_eq!(fatal_after(credentials, &from_the_start).await, [3]);
        // One broker may reject the token indefinitely.
        let events: Vec<_> = std::iter::once((one, true)).chain([(other, false); 100]).collect();
        assert_eq!(fatal_after(credentials, &events).await, [0; 0]);
        // A rotation may take 30 seconds.
        let events: Vec<_> = [(one, true), (one, false)].into_iter().chain([(other, false); 32]).collect();
        assert_eq!(fatal_after(credentials, &events).await, [32, 33]);
        // A success restarts the grace period.
        let events: Vec<_> = (0..100).map(|i| (if i % 2 == 0 { one } else { other }, i % 20 == 0)).collect();
        assert_eq!(fatal_after(credentials, &events).await, [0; 0]);
    }
}
