//! One connection, to a broker that a test plays: what is written and when, and what those hear who wait.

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

use super::address::Address;
use super::call::{CallError, Conditions, LinkContext, Still};
use super::dialer::connect;
use super::handshake::{Credentials, Handshake};
use super::link::Link;
use super::links::{Links, Seat};
use crate::health::Health;
use crate::protocol::Negotiator;
use crate::settings::Settings;
use crate::types::TopicPartition;

/// What happens at an address.
#[derive(Clone, Copy)]
enum At {
    Nobody,
    HangsUp,
    /// The test gets the broker's end of the connection.
    Accepts,
}

/// A network in which a host name stands for these addresses, or for one of them where it is a number.
struct Played(Vec<At>, mpsc::UnboundedSender<DuplexStream>);

impl Network for Played {
    fn resolve<'a>(&'a self, host: &'a str, _: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let only: Option<u16> = host.parse().ok();
        let all = (0..self.0.len() as u16).filter(move |port| only.is_none_or(|only| only == *port));
        Box::pin(async { Ok(all.map(|port| ([127, 0, 0, 1], port).into()).collect()) })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (ours, theirs) = duplex(1 << 20);
            match self.0[usize::from(address.port())] {
                At::Nobody => std::future::pending().await,
                At::HangsUp => return Ok(Box::new(join(empty(), sink())) as Box<dyn Socket>),
                At::Accepts => self.1.send(theirs).expect("the test listens"),
            }
            Ok(Box::new(ours) as Box<dyn Socket>)
        })
    }

    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        unreachable!("nobody listens here")
    }
}

/// A broker's end of a connection.
struct Broker(DuplexStream, BytesMut);

impl Broker {
    /// The next command's first word and the group that it names; nothing where the client has closed the connection.
    async fn asked(&mut self) -> Option<String> {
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
        assert!(self.asked().await.unwrap().starts_with("NEGOTIATE"));
        self.answer("OK protocol_version=1 enabled=structured_errors_v1 unsupported=").await;
    }
}

/// A link, what drives it, and who it is connected to.
struct World {
    link: Link,
    driven: JoinHandle<()>,
    connections: mpsc::UnboundedReceiver<DuplexStream>,
    health: Arc<Health>,
    unheard: mpsc::UnboundedReceiver<BrokerError>,
}

const CONNECTING: Duration = Duration::from_secs(12);
const ANSWERING: Duration = Duration::from_secs(10);

fn context(at: &[At]) -> (LinkContext, mpsc::UnboundedReceiver<DuplexStream>, mpsc::UnboundedReceiver<BrokerError>) {
    let ((accepted, connections), (told, unheard)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
    let settings = Settings::builder().brokers("broker:9000").topic("t").group_id("g").build().unwrap();
    let context = LinkContext {
        network: Arc::new(Played(at.to_vec(), accepted)),
        connect_timeout: CONNECTING,
        request_timeout: ANSWERING,
        soon: Duration::from_secs(1),
        health: Arc::default(),
        buffers: Arc::default(),
        handshake: Arc::new(Handshake::new(&settings, None, mpsc::unbounded_channel().0)),
        connector: Arc::new(Negotiator::new(&settings, Arc::default())),
        unheard: told,
    };
    (context, connections, unheard)
}

fn opened(at: At) -> World {
    let (context, connections, unheard) = context(&[at]);
    let health = Arc::clone(&context.health);
    let (link, drive) = Link::open(Address::new("broker", 9000), Arc::new(context));
    World { link, driven: tokio::spawn(drive), connections, health, unheard }
}

impl World {
    async fn accepted(&mut self) -> Broker {
        let mut broker = Broker(self.connections.recv().await.unwrap(), BytesMut::new());
        broker.negotiate().await;
        broker
    }

    fn reconnects(&self) -> u64 {
        self.health.facts().reconnects
    }
}

/// A request that the broker knows by this group.
fn about(group: &str) -> Heartbeat {
    let (topic, group) = (Topic::new("t").unwrap(), Group::new(group).unwrap());
    Heartbeat { topic, group, member: Member::new("m").unwrap(), generation: Some(1) }
}

/// Asks in a task of its own; what comes of it, and after how many seconds.
fn ask(link: &Link, group: &str, conditions: Conditions) -> JoinHandle<(Result<u64, CallError>, u64)> {
    let (link, request, begun) = (link.clone(), about(group), Instant::now());
    tokio::spawn(async move {
        let answer = link.call_within(&request, ANSWERING, conditions).await;
        (answer.map(|beat| beat.generation), begun.elapsed().as_secs())
    })
}

#[tokio::test(start_paused = true)]
async fn a_dead_address_among_several_takes_its_share_of_the_time() {
    for (at, expected) in [
        (&[][..], ("the host name has no address", 0)),
        (&[At::Nobody], ("no connection in time", 12)),
        (&[At::Nobody, At::Nobody, At::Nobody], ("no connection in time", 12)),
        (&[At::Nobody, At::HangsUp, At::HangsUp], ("the broker closed the connection", 4)),
        (&[At::Accepts, At::Accepts, At::HangsUp], ("the broker closed the connection", 8)),
        (&[At::Accepts], ("no answer in time", 10)),
    ] {
        let ((context, _connections, _unheard), begun) = (context(at), Instant::now());
        let Err(why) = connect(&Address::new("broker", 9000), &context).await else { panic!("nobody let us in") };
        assert!(why.starts_with(expected.0), "{why}");
        assert_eq!(begun.elapsed().as_secs(), expected.1);
    }
}

#[tokio::test(start_paused = true)]
async fn who_waits_while_a_connection_is_made_waits_no_longer_than_it_may() {
    let world = opened(At::Nobody);
    let first = ask(&world.link, "a", Conditions::default());
    sleep(Duration::from_secs(5)).await;
    let second = ask(&world.link, "b", Conditions::default());
    let (result, after) = first.await.unwrap();
    assert!(matches!(&result, Err(CallError::Unsent(why)) if why.contains("nobody answers there")), "{result:?}");
    assert_eq!(after, 10);
    let (result, after) = second.await.unwrap();
    assert!(matches!(&result, Err(CallError::Unsent(why)) if why.contains("no connection in time")), "{result:?}");
    assert_eq!((after, world.reconnects()), (7, 1), "that was the end of the connection");
}

#[tokio::test(start_paused = true)]
async fn what_nobody_waits_for_any_more_is_not_written() {
    let mut world = opened(At::Accepts);
    let (given_up, awaited) =
        (ask(&world.link, "a", Conditions::default()), ask(&world.link, "b", Conditions::default()));
    tokio::task::yield_now().await;
    given_up.abort();
    let mut broker = world.accepted().await;
    assert_eq!(broker.asked().await.as_deref(), Some("group=b"));
    broker.answer("OK member=m generation=7").await;
    assert_eq!(awaited.await.unwrap().0, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_link_that_nobody_holds_ends_at_once_unless_somebody_waits_there() {
    let World { link, driven, .. } = opened(At::Nobody);
    let (waiting, begun) = (ask(&link, "a", Conditions::default()), Instant::now());
    sleep(Duration::from_secs(1)).await;
    drop(link);
    sleep(Duration::from_secs(1)).await;
    assert!(!driven.is_finished(), "somebody waits");
    waiting.abort();
    driven.await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 2);

    let World { link, driven, mut connections, .. } = opened(At::Accepts);
    let mut broker = Broker(connections.recv().await.unwrap(), BytesMut::new());
    broker.negotiate().await;
    let waiting = ask(&link, "a", Conditions::default());
    assert!(broker.asked().await.is_some());
    drop(link);
    broker.answer("OK member=m generation=7").await;
    assert_eq!(waiting.await.unwrap().0, Ok(7));
    assert_eq!(broker.asked().await, None, "then the connection is closed");
    driven.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_is_silent_about_a_request_is_left_and_one_that_closes_an_idle_connection_did_no_harm() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    let lost = ask(&world.link, "a", Conditions::default());
    assert!(broker.asked().await.is_some());
    let (result, after) = lost.await.unwrap();
    assert!(matches!(&result, Err(CallError::Lost(why)) if why.contains("no answer in time")), "{result:?}");
    assert_eq!((after, world.link.is_dead(), world.reconnects()), (10, true, 1));

    let mut world = opened(At::Accepts);
    let (_broker, begun) = (world.accepted().await, Instant::now());
    assert!(world.link.call(&about("a"), Duration::from_secs(5)).await.is_err());
    assert_eq!(begun.elapsed().as_secs(), 15, "it was asked to wait so much longer");

    let mut world = opened(At::Accepts);
    drop(world.accepted().await);
    world.driven.await.unwrap();
    assert!(world.link.is_dead());
    assert_eq!(world.health.facts().reconnects, 0);
    let result = ask(&world.link, "a", Conditions::default()).await.unwrap().0;
    assert!(matches!(result, Err(CallError::Unsent(_))), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_waits_for_room_is_not_late_and_nobody_doubts_its_connection() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    let (free, room) = oneshot::channel::<()>();
    let room = std::sync::Mutex::new(Some(room));
    let admit = move |length| {
        assert_eq!(length, 24);
        let room = room.lock().unwrap().take().unwrap();
        Box::pin(async { room.await.unwrap() }) as BoxFuture<'static, ()>
    };
    let held = ask(&world.link, "a", Conditions { admit: Some(Box::new(admit)), ..Conditions::default() });
    assert!(broker.asked().await.is_some());
    broker.answer("OK member=m generation=7").await;
    let silence = world.link.silence(Instant::now(), Duration::from_secs(5));
    assert!(tokio::time::timeout(Duration::from_secs(60), silence).await.is_err(), "the silence is ours");
    free.send(()).unwrap();
    assert_eq!(held.await.unwrap(), (Ok(7), 60));
    let begun = Instant::now();
    world.link.silence(begun, Duration::from_secs(5)).await;
    assert_eq!(begun.elapsed().as_secs(), 5, "from then on it is the broker's");
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_had_to_wait_for_room_and_never_ends_is_late() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    let room = |_| Box::pin(sleep(Duration::from_secs(60))) as BoxFuture<'static, ()>;
    let held = ask(&world.link, "a", Conditions { admit: Some(Box::new(room)), ..Conditions::default() });
    assert!(broker.asked().await.is_some());
    broker.0.write_all(b"\0\0\0\x18OK").await.unwrap();
    let (result, after) = held.await.unwrap();
    assert!(matches!(&result, Err(CallError::Lost(why)) if why.contains("no answer in time")), "{result:?}");
    assert_eq!(after, 70);
}

#[tokio::test(start_paused = true)]
async fn a_reply_to_no_request_ends_the_connection_and_is_told() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    broker.answer("OK member=m generation=7").await;
    world.driven.await.unwrap();
    assert!(world.link.is_dead());
    let facts = world.health.facts();
    assert_eq!(facts.corrupt_frames, 1);
    assert_eq!(facts.last_error.as_deref(), Some("broker:9000: the broker sent a reply to no request"));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_that_nobody_waits_for_any_more_is_passed_on() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    for answer in ["OK member=m generation=7", "ERROR: GEN_MISMATCH current=8"] {
        let given_up = ask(&world.link, "a", Conditions::default());
        assert!(broker.asked().await.is_some());
        given_up.abort();
        assert!(given_up.await.is_err());
        broker.answer(answer).await;
    }
    assert_eq!(world.unheard.recv().await.unwrap().code, "GEN_MISMATCH");
    assert!(world.unheard.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_request_that_went_out_twice_is_open_until_both_are_answered() {
    let still = Arc::new(Still::new(|| true));
    let conditions = || Conditions { still: Some(Arc::clone(&still)), ..Conditions::default() };
    let mut worlds = [opened(At::Accepts), opened(At::Accepts)];
    let mut asked = Vec::new();
    for world in &mut worlds {
        let mut broker = world.accepted().await;
        let answer = ask(&world.link, "a", conditions());
        assert!(broker.asked().await.is_some());
        asked.push((broker, answer));
    }
    for (more, (mut broker, answer)) in [true, false].into_iter().zip(asked) {
        broker.answer("ERROR: cluster_metadata_unavailable").await;
        assert!(matches!(answer.await.unwrap().0, Err(CallError::Refused(_))));
        assert_eq!(still.is_open(), more);
    }
    let mut world = opened(At::Accepts);
    let over = Conditions { still: Some(Arc::new(Still::new(|| false))), ..Conditions::default() };
    let withdrawn = ask(&world.link, "a", over);
    let _broker = world.accepted().await;
    assert!(matches!(withdrawn.await.unwrap().0, Err(CallError::Withdrawn(_))));
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_makes_no_sense_ends_its_connection_and_counts_once() {
    let mut world = opened(At::Accepts);
    let mut broker = world.accepted().await;
    let link = world.link.clone();
    let asked = tokio::spawn(async move { link.call(&List {}, Duration::ZERO).await.map(drop) });
    assert_eq!(broker.asked().await.as_deref(), Some("LIST"));
    let behind = ask(&world.link, "b", Conditions::default());
    assert!(broker.asked().await.is_some());
    broker.answer("what?").await;
    assert!(matches!(asked.await.unwrap(), Err(CallError::Corrupt(_))));
    broker.answer("ERROR: member_not_found").await;
    let result = behind.await.unwrap().0;
    assert!(matches!(result, Err(CallError::Lost(_))), "believed what came after nonsense: {result:?}");
    assert!(world.link.is_dead());
    let result = ask(&world.link, "a", Conditions::default()).await.unwrap().0;
    assert!(result.is_err(), "{result:?}");
    assert_eq!((world.reconnects(), world.health.facts().corrupt_frames), (1, 1));
}

/// The links to these brokers, and their ends of the connections.
fn links(at: &[At]) -> (Arc<Links>, mpsc::UnboundedReceiver<DuplexStream>) {
    let (context, connections, _) = context(at);
    let bootstrap = (0..at.len()).map(|broker| Address::new(broker.to_string(), 9000)).collect();
    let (runtime, tasks) = (tokio::runtime::Handle::current(), TaskTracker::new());
    (Arc::new(Links::new(Arc::new(context), runtime, tasks, CancellationToken::new(), bootstrap, 2, 2)), connections)
}

/// Answers all that comes on the next connection.
async fn answering(connections: &mut mpsc::UnboundedReceiver<DuplexStream>, answer: &'static str) {
    let mut broker = Broker(connections.recv().await.unwrap(), BytesMut::new());
    tokio::spawn(async move {
        broker.negotiate().await;
        while broker.asked().await.is_some() {
            broker.answer(answer).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn where_no_broker_knows_the_one_that_says_most_is_heard() {
    const NO_TOPIC: &str = "ERROR: topic_not_found topic=t";
    const LATER: &str = "ERROR: cluster_metadata_unavailable";
    for answers in [[NO_TOPIC, LATER], [LATER, NO_TOPIC]] {
        let (links, mut connections) = links(&[At::HangsUp, At::Accepts, At::Accepts]);
        let asked = tokio::spawn(async move { links.ask_any(&about("a")).await.map(drop) });
        for answer in answers {
            answering(&mut connections, answer).await;
        }
        let error = asked.await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), LATER, "what one of them may know tomorrow isn't missing");
    }
    let (links, mut connections) = links(&[At::HangsUp, At::Accepts, At::HangsUp]);
    let asked = tokio::spawn(async move { links.ask_any(&about("a")).await.map(drop) });
    answering(&mut connections, NO_TOPIC).await;
    assert_eq!(asked.await.unwrap().unwrap_err().to_string(), NO_TOPIC, "silence says less");
}

#[tokio::test(start_paused = true)]
async fn who_takes_its_time_is_not_waited_for_alone() {
    let (links, mut connections) = links(&[At::Nobody, At::Accepts]);
    let begun = Instant::now();
    let asked = tokio::spawn(async move {
        let (_, speaker) = links.ask_any(&about("a")).await.unwrap();
        let first = links.ask_any(&about("a")).await.unwrap().1;
        (speaker, first, begun.elapsed().as_millis())
    });
    answering(&mut connections, "OK member=m generation=7").await;
    let (speaker, first, after) = asked.await.unwrap();
    assert_eq!((speaker.to_string(), first.to_string(), after), ("1:9000".into(), "1:9000".into(), 500));
}

#[tokio::test(start_paused = true)]
async fn readers_share_a_few_connections_and_none_serves_a_partition_twice() {
    let (links, _connections) = links(&[At::Nobody]);
    let (address, topic) = (Address::new("0", 9000), Topic::new("t").unwrap());
    let seat = |number: u32| links.seat(&address, &TopicPartition::new(topic.clone(), number));
    let same = |one: &Seat, other: &Seat| Arc::ptr_eq(&one.readers, &other.readers);
    let (first, second) = (seat(0), seat(1));
    assert!(!same(&first, &second) && first.is_alone() && second.is_alone());
    let third = seat(2);
    assert!(same(&first, &third) && !first.is_alone() && !third.is_alone(), "there are two connections at most");
    assert!(same(&second, &seat(3)), "the one with fewer readers");
    drop(third);
    assert!(first.is_alone());

    let again = seat(0);
    assert!(same(&second, &again), "the other one hasn't served it");
    drop(again);
    let once_more = seat(0);
    assert!(!same(&first, &once_more) && !same(&second, &once_more), "both have");
    assert!([&first, &second].iter().filter(|seat| seat.is_retired()).count() == 1, "one makes way");

    let is_shared = |seat: Seat| same(&second, &seat) || same(&once_more, &seat);
    links.retire_reading(&Topic::new("u").unwrap());
    assert!(is_shared(seat(4)), "the end of another topic is no concern of these");
    links.retire_reading(&topic);
    assert!(!is_shared(seat(5)));
}

/// What comes of being refused, or let in, at these brokers in turn; a second passes before each.
async fn judged(credentials: &[(&str, &str)], events: &[(&str, bool)]) -> Vec<usize> {
    let mut settings = Settings::builder().brokers("127.0.0.1:1,127.0.0.1:2").topic("t").group_id("g");
    for (name, value) in credentials {
        settings.set(name, *value).unwrap();
    }
    let settings = settings.build().unwrap();
    let (told, mut barred) = mpsc::unbounded_channel();
    let handshake = Handshake::new(&settings, Credentials::new(&settings).map(Arc::new), told);
    let mut ends = Vec::new();
    for (i, (broker, is_in)) in events.iter().enumerate() {
        sleep(Duration::from_secs(1)).await;
        let address = broker.parse().unwrap();
        if *is_in {
            handshake.connected(&address);
            handshake.served();
        } else {
            handshake.refused(&address, &BrokerError::new("authentication_required"));
        }
        ends.extend(barred.try_recv().map(|error| {
            assert!(error.message().starts_with(broker), "{error}");
            i
        }));
    }
    ends
}

#[tokio::test(start_paused = true)]
async fn a_consumer_ends_once_nobody_lets_it_in_and_later_once_that_has_lasted() {
    let (one, other) = ("127.0.0.1:1", "127.0.0.1:2");
    for credentials in [&[][..], &[("principal", "alice"), ("auth_token", "hunter2")]] {
        // None of those that the settings name, whoever else there is.
        let from_the_start = [(one, false), ("127.0.0.1:3", false), (one, false), (other, false)];
        assert_eq!(judged(credentials, &from_the_start).await, [3]);
        // One may be behind for as long as it likes.
        let events: Vec<_> = std::iter::once((one, true)).chain([(other, false); 100]).collect();
        assert_eq!(judged(credentials, &events).await, [0; 0]);
        // Half a minute is time to exchange a token.
        let events: Vec<_> = [(one, true), (one, false)].into_iter().chain([(other, false); 32]).collect();
        assert_eq!(judged(credentials, &events).await, [32, 33]);
        // It was exchanged.
        let events: Vec<_> = (0..100).map(|i| (if i % 2 == 0 { one } else { other }, i % 20 == 0)).collect();
        assert_eq!(judged(credentials, &events).await, [0; 0]);
    }
}
