//! Brokers that have host names, with slow, stuck and failing lookups, and with silent and reused addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::admin::Admin;
use cursus_consumer::{Commit, Consumer, Environment, Failure, Handler, Record, RunOptions, Settings, Value};
use cursus_embedded::{Options, WireVersion};
use cursus_net::{BoxFuture, Listener, Network, Socket, SplitMix};
use cursus_simulation::{Scene, connection_limit, play};
use tokio::time::{Instant, sleep};

const FIRST: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
const SECOND: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));
const REFUSING: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 4));

/// How long glibc takes if its first name server is down.
const LATE: Duration = Duration::from_millis(5_020);

/// A simulated network in which all names have the same addresses. The port selects the broker.
struct Dns {
    network: Arc<dyn Network>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    addresses: Vec<IpAddr>,
    delay: Duration,
    error: Option<io::ErrorKind>,
    stuck: Option<&'static str>,
    silent: Vec<IpAddr>,
    /// The port that every new connection reaches, whichever broker it was meant for.
    misrouted_to: Option<u16>,
    silent_attempts: usize,
    stuck_lookups: usize,
    /// Each lookup holds a clone of its name's token.
    in_flight: BTreeMap<String, Arc<()>>,
    most_in_flight: usize,
    /// By port, when the first lookup began, and when the first working address was dialled.
    first_lookup: BTreeMap<u16, Instant>,
    first_connection: BTreeMap<u16, Instant>,
}

impl Dns {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn environment(self: &Arc<Self>) -> Environment {
        Environment::current().with_network(self.clone()).with_randomness(Arc::new(SplitMix::seeded(1)))
    }

    fn consumer(self: &Arc<Self>, more: &[(&str, Value)]) -> Consumer {
        Consumer::new(settings(more), self.environment())
    }
}

impl Network for Dns {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let mut state = self.state();
        let token = state.in_flight.entry(host.to_owned()).or_default().clone();
        state.most_in_flight = state.most_in_flight.max(Arc::strong_count(&token) - 1);
        state.first_lookup.entry(port).or_insert_with(Instant::now);
        let is_stuck = state.stuck == Some(host);
        state.stuck_lookups += usize::from(is_stuck);
        let delay = if is_stuck { Duration::MAX } else { state.delay };
        let addresses = state.addresses.iter().map(|ip| SocketAddr::new(*ip, port)).collect();
        let answer = state.error.map_or(Ok(addresses), |kind| Err(kind.into()));
        Box::pin(async move {
            sleep(delay).await;
            drop(token);
            answer
        })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        let mut state = self.state();
        if state.silent.contains(&address.ip()) {
            state.silent_attempts += 1;
            Box::pin(std::future::pending())
        } else if address.ip() == REFUSING {
            Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
        } else {
            state.first_connection.entry(address.port()).or_insert_with(Instant::now);
            self.network.connect((Ipv4Addr::LOCALHOST, state.misrouted_to.unwrap_or(address.port())).into())
        }
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.network.listen(address)
    }
}

fn settings(more: &[(&str, Value)]) -> Settings {
    let mut all: BTreeMap<&str, Value> =
        BTreeMap::from([("brokers", "broker-0:9000".into()), ("topic", "t".into()), ("group_id", "g".into())]);
    all.extend(more.iter().cloned());
    Settings::from_values(all).unwrap()
}

/// Plays a scene on each wire version, with three brokers that advertise names.
fn with_names(partitions: u32, test: impl AsyncFn(&Scene, Arc<Dns>) + Copy) {
    for version in [WireVersion::V1, WireVersion::V2] {
        play(Options { brokers: 3, wire_version: version, ..Options::default() }, async |scene| {
            for broker in 0..3 {
                scene.cluster.advertise(broker, Some(&format!("broker-{broker}:900{broker}"))).unwrap();
            }
            scene.cluster.create_topic("t", partitions).unwrap();
            let state = Mutex::new(State { addresses: vec![FIRST], ..State::default() });
            test(scene, Arc::new(Dns { network: scene.network(), state })).await;
        });
    }
}

/// Writes records to every partition, and checks that they are read and committed in time.
async fn assert_reads_within(seconds: u64, scene: &Scene, consumer: &Consumer) {
    scene.cluster.fill("t", 96, 10).unwrap();
    let deadline = Instant::now() + Duration::from_secs(seconds);
    while scene.cluster.committed("g", "t") != scene.cluster.end_offsets("t") {
        assert!(Instant::now() < deadline, "not read in {seconds} s: {:?}", consumer.statistics().last_error);
        let step = Some(Duration::from_millis(100));
        if let Ok(batch) = consumer.poll(step).await {
            consumer.ack_batch(&batch).unwrap();
            let _ = consumer.commit(Commit::All, step).await;
        }
    }
}

#[test]
fn a_consumer_starts_and_reconnects_although_every_answer_is_late() {
    with_names(3, async |scene, dns| {
        dns.state().delay = LATE;
        let consumer = dns.consumer(&[]);
        assert_reads_within(25, scene, &consumer).await;
        sleep(Duration::from_secs(60)).await;
        scene.cluster.cut_connections(None).unwrap();
        assert_reads_within(4, scene, &consumer).await;
        assert_eq!(dns.state().most_in_flight, 1);
    });
}

#[test]
fn many_partitions_share_one_lookup_per_name() {
    with_names(96, async |scene, dns| {
        dns.state().delay = Duration::from_millis(50);
        let consumer = dns.consumer(&[("mode", "streaming".into())]);
        assert_reads_within(5, scene, &consumer).await;
        scene.cluster.cut_connections(None).unwrap();
        assert_reads_within(5, scene, &consumer).await;
        assert_eq!(dns.state().most_in_flight, 1);
    });
}

#[test]
fn a_stuck_name_delays_neither_other_names_nor_a_close() {
    with_names(3, async |scene, dns| {
        dns.state().stuck = Some("stuck");
        let consumer = dns.consumer(&[("brokers", "stuck:9000,broker-0:9000".into())]);
        assert_reads_within(4, scene, &consumer).await;
        assert_eq!(dns.state().stuck_lookups, 1);
        let started = Instant::now();
        consumer.close(None).await;
        assert!(started.elapsed() < Duration::from_secs(1));
        assert_eq!(Arc::strong_count(&dns.state().in_flight["stuck"]), 1, "the lookup has ended");
    });
}

#[test]
fn a_stuck_lookup_is_replaced_at_growing_intervals() {
    with_names(3, async |scene, dns| {
        dns.state().stuck = Some("broker-0");
        let consumer = dns.consumer(&[]);
        assert!(consumer.start(Some(Duration::from_secs(170))).await.is_err());
        assert_eq!(dns.state().stuck_lookups, 2);
        dns.state().stuck = None;
        assert_reads_within(20, scene, &consumer).await;
    });
}

#[test]
fn a_failed_lookup_discards_the_addresses_unless_it_lacked_a_thread() {
    with_names(3, async |scene, dns| {
        let consumer = dns.consumer(&[]);
        assert_reads_within(4, scene, &consumer).await;
        dns.state().error = Some(io::ErrorKind::WouldBlock);
        scene.cluster.cut_connections(None).unwrap();
        assert_reads_within(2, scene, &consumer).await;
        dns.state().error = Some(io::ErrorKind::NotFound);
        scene.cluster.cut_connections(None).unwrap();
        sleep(Duration::from_secs(3)).await;
        assert_eq!(scene.connections(), 0);
        dns.state().error = None;
        assert_reads_within(5, scene, &consumer).await;
    });
}

#[test]
fn a_broker_with_a_new_address_is_found_as_soon_as_the_lookup_ends() {
    for delay in [Duration::from_millis(50), Duration::from_secs(2), LATE] {
        with_names(3, async |scene, dns| {
            let consumer = dns.consumer(&[]);
            assert_reads_within(4, scene, &consumer).await;
            sleep(Duration::from_secs(5)).await;
            *dns.state() = State { addresses: vec![SECOND], silent: vec![FIRST], delay, ..State::default() };
            scene.cluster.cut_connections(None).unwrap();
            // The brokers may be looked up one after another.
            assert_reads_within(2 + 3 * delay.as_secs(), scene, &consumer).await;
            let state = dns.state();
            for port in 9000..9003 {
                let taken = state.first_connection[&port] - state.first_lookup[&port];
                assert!(taken < delay + Duration::from_millis(500), "{taken:?} with lookups of {delay:?}");
            }
        });
    }
}

#[test]
fn a_broker_that_moves_without_closing_its_connections_is_found_by_the_first_hedge() {
    with_names(3, async |scene, dns| {
        let consumer = dns.consumer(&[("mode", "polling".into())]);
        assert_reads_within(4, scene, &consumer).await;
        *dns.state() = State { addresses: vec![SECOND], silent: vec![FIRST], ..State::default() };
        scene.forget_connections();
        assert_reads_within(5, scene, &consumer).await;
        assert_eq!(dns.state().silent_attempts, 0);
    });
}

#[test]
fn the_address_that_last_worked_goes_first() {
    with_names(3, async |scene, dns| {
        dns.state().addresses = vec![FIRST, SECOND];
        let consumer = dns.consumer(&[("mode", "streaming".into())]);
        for silent in [FIRST, SECOND] {
            dns.state().silent = vec![silent];
            scene.cluster.cut_connections(None).unwrap();
            assert_reads_within(12, scene, &consumer).await;
            sleep(Duration::from_secs(5)).await;
            assert!(scene.cluster.requests().iter().any(|request| request.command == "STREAM"));
            dns.state().silent_attempts = 0;
            scene.cluster.cut_connections(None).unwrap();
            assert_reads_within(2, scene, &consumer).await;
            assert_eq!(dns.state().silent_attempts, 0);
        }
    });
}

#[test]
fn a_silent_address_loses_its_place_before_the_connect_timeout() {
    with_names(3, async |scene, dns| {
        let consumer = dns.consumer(&[("connect_timeout_ms", 600_000u64.into()), ("mode", "polling".into())]);
        assert_reads_within(4, scene, &consumer).await;
        sleep(Duration::from_secs(5)).await;
        *dns.state() = State { addresses: vec![SECOND, FIRST], silent: vec![FIRST], ..State::default() };
        scene.cluster.cut_connections(None).unwrap();
        assert_reads_within(60, scene, &consumer).await;
    });
}

/// Returns the outcomes of the connection check's TCP and leader steps.
async fn check(dns: &Arc<Dns>) -> Vec<Result<String, String>> {
    let admin = Admin::new(settings(&[("group_id", Value::Unset)]), dns.environment(), Duration::from_secs(10));
    let results = admin.check(Some("t")).await.unwrap().into_iter();
    results.filter(|result| ["TCP", "leader"].contains(&result.step)).map(|result| result.outcome).collect()
}

#[test]
fn the_check_names_a_silent_address_but_not_one_that_refuses() {
    with_names(3, async |_, dns| {
        dns.state().silent = vec![FIRST];
        for addresses in [[FIRST, SECOND], [SECOND, FIRST], [REFUSING, SECOND]] {
            dns.state().addresses = addresses.to_vec();
            let started = Instant::now();
            let outcomes = check(&dns).await;
            assert!(started.elapsed() < Duration::from_secs(11), "{:?}", started.elapsed());
            assert_eq!(outcomes.len(), 4);
            for text in outcomes.into_iter().map(Result::unwrap) {
                assert_eq!(text.contains("did not respond"), addresses.contains(&FIRST), "{text}");
                assert_eq!(text.contains(&FIRST.to_string()), addresses.contains(&FIRST), "{text}");
            }
        }
        *dns.state() = State { addresses: vec![FIRST, SECOND], silent: vec![FIRST, SECOND], ..State::default() };
        assert!(matches!(&check(&dns).await[..], [Err(text)] if text.contains("no connection within")));
    });
}

/// Makes every name lead to broker 0 for the next three seconds.
fn misroute(scene: &Scene, dns: &Arc<Dns>) {
    dns.state().misrouted_to = Some(9000);
    scene.cluster.cut_connections(None).unwrap();
    let dns = Arc::clone(dns);
    tokio::spawn(async move {
        sleep(Duration::from_secs(3)).await;
        dns.state().misrouted_to = None;
    });
}

#[test]
fn commits_resume_after_the_coordinators_name_has_led_to_another_broker() {
    with_names(48, async |scene, dns| {
        scene.cluster.move_coordinator("g", 1).unwrap();
        let consumer = dns.consumer(&[]);
        assert_reads_within(5, scene, &consumer).await;
        misroute(scene, &dns);
        assert_reads_within(15, scene, &consumer).await;
        // Broker 0 has had the connections for all three.
        assert!(scene.peak_connections(0) <= 3 * connection_limit(consumer.settings()));
    });
}

#[test]
fn a_coordinator_that_keeps_naming_itself_gets_few_connections() {
    let all = ["JOIN_GROUP", "SYNC_GROUP", "HEARTBEAT", "GROUP_STATUS"];
    // The membership connection is replaced every three seconds. If GROUP_STATUS fails too, so is the general one.
    for (has_joined, commands, most) in [(false, &all[..1], 10), (false, &all[..], 20), (true, &all[..], 20)] {
        with_names(1, async |scene, dns| {
            let topics = Vec::from_iter((0..20).map(|number| format!("t{number}")));
            for topic in &topics {
                scene.cluster.create_topic(topic, 1).unwrap();
                scene.cluster.move_coordinator(&format!("g.{topic}"), 0).unwrap();
            }
            let consumer = dns.consumer(&[("topic", Value::Unset), ("group_template", "{group}.{topic}".into())]);
            consumer.subscribe(&topics).unwrap();
            if has_joined {
                consumer.start(Some(Duration::from_secs(10))).await.unwrap();
            }
            for command in commands {
                scene.cluster.fail_next(command, usize::MAX, "NOT_COORDINATOR host=broker-0 port=9000").unwrap();
            }
            consumer.start_nowait().unwrap();
            sleep(Duration::from_secs(2)).await;
            let before = scene.opened_connections();
            sleep(Duration::from_secs(30)).await;
            let opened = scene.opened_connections() - before;
            assert!((1..=most).contains(&opened), "{opened} connections in 30 s with {commands:?}");

            scene.cluster.clear_faults();
            sleep(Duration::from_secs(10)).await;
            assert_eq!(consumer.assignment().len(), topics.len());
        });
    }
}

#[test]
fn probes_resume_after_a_leaders_name_has_led_to_another_broker() {
    for records in [0, 10] {
        with_names(1, async |scene, dns| {
            scene.cluster.move_coordinator("g", 0).unwrap();
            scene.cluster.move_leader("t", 0, 1).unwrap();
            scene.cluster.fill("t", records, 10).unwrap();
            misroute(scene, &dns);
            let consumer = dns.consumer(&[("auto_offset_reset", "latest".into())]);
            consumer.start(Some(Duration::from_secs(10))).await.unwrap();
            sleep(Duration::from_secs(10)).await;
            assert_reads_within(5, scene, &consumer).await;
        });
    }
}

#[test]
fn a_dead_letter_reaches_its_leader_after_the_name_has_led_to_another_broker() {
    with_names(1, async |scene, dns| {
        scene.cluster.create_topic("dead", 1).unwrap();
        scene.cluster.move_leader("dead", 0, 1).unwrap();
        scene.cluster.move_leader("t", 0, 0).unwrap();
        scene.cluster.move_coordinator("g", 0).unwrap();
        scene.cluster.fill("t", 1, 10).unwrap();
        // A real broker forwards the batch without the client's principal.
        scene.cluster.fail_next("BATCH", usize::MAX, "NOT_AUTHORIZED_FOR_TOPIC").unwrap();
        misroute(scene, &dns);
        let consumer = dns.consumer(&[]);
        let handler = Handler::each_record(|_: Record| async { Err::<(), _>(Failure::new("bad")) });
        tokio::spawn(async move { consumer.run_with(RunOptions::default().dead_letter_topic("dead"), handler).await });
        sleep(Duration::from_secs(10)).await;
        let writes = scene.cluster.requests().into_iter().filter(|request| request.command == "BATCH");
        let mut brokers = Vec::from_iter(writes.map(|request| request.broker));
        brokers.dedup();
        assert_eq!(brokers, [0, 1]);
    });
}
