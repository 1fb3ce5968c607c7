//! Runs that write their handlers' results to other topics.

mod exactly_once;
#[path = "../../../real-broker/ledger.rs"]
mod ledger;

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::{
    Batch, Batching, Consumer, Error, ErrorKind, Failure, Handler, HandlerContext, HandlerError, IntoOutputs, Ordering,
    Output, Record, RunOptions, Value,
};
use cursus_embedded::{Options, WireVersion};
use cursus_net::{Randomness, SplitMix};
use cursus_simulation::{Scene, connection_limit, play};
use ledger::{Behaviour, Ledger};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const PARTITIONS: u32 = 4;

type RunHandle = JoinHandle<Result<(), HandlerError>>;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Group {
    V1,
    Classic,
    Cooperative,
}

impl Group {
    const ALL: [Self; 3] = [Self::V1, Self::Classic, Self::Cooperative];

    fn cluster(self) -> Options {
        let wire_version = if self == Self::V1 { WireVersion::V1 } else { WireVersion::V2 };
        Options { wire_version, cooperative_groups: self == Self::Cooperative, ..Options::default() }
    }

    fn member(self, scene: &Scene) -> Consumer {
        let protocol = if self == Self::Cooperative { "cooperative" } else { "classic" };
        scene.consumer(&[("group_protocol", protocol.into())])
    }
}

fn fill(scene: &Scene, partitions: u32, records: u64) {
    for (topic, count) in [("t", partitions), ("out", 6), ("dead", 1)] {
        scene.cluster.create_topic(topic, count).unwrap();
    }
    for partition in 0..partitions {
        scene.cluster.produce("t", partition, ledger::inputs(partition, records)).unwrap();
    }
}

fn options() -> RunOptions {
    RunOptions::default().ordering(Ordering::Key).output_topic("out").dead_letter_topic("dead")
}

fn stage(consumer: &Consumer, options: RunOptions, behaviour: impl Into<Behaviour>) -> RunHandle {
    let consumer = consumer.clone();
    let behaviour = behaviour.into();
    tokio::spawn(async move { ledger::run_stage(&consumer, options, behaviour).await })
}

fn spawn<R: IntoOutputs + Send + 'static>(
    consumer: &Consumer,
    options: RunOptions,
    transform: impl Fn(Record) -> R + Send + Sync + 'static,
) -> RunHandle {
    let consumer = consumer.clone();
    let handler = Handler::transform_record(move |record| ready(Ok::<_, Failure>(transform(record))));
    tokio::spawn(async move { consumer.run_with(options, handler).await })
}

fn committed(scene: &Scene) -> u64 {
    scene.cluster.committed("g", "t").values().sum()
}

fn stored(scene: &Scene, topic: &str) -> u64 {
    scene.cluster.end_offsets(topic).values().sum()
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + 600 * SECOND;
    while !condition() {
        assert!(Instant::now() < deadline, "still waiting for {what}");
        sleep(SECOND / 10).await;
    }
}

fn job(scene: &Scene, topic: &str) -> Consumer {
    scene.consumer(&[
        ("topic", topic.into()),
        ("group_id", format!("{topic}-readers").into()),
        ("stop_at_end", true.into()),
    ])
}

async fn records_of(scene: &Scene, topic: &str) -> Vec<Record> {
    let job = job(scene, topic);
    let mut records = job.records();
    let mut all = Vec::new();
    while let Some(record) = records.next().await.unwrap() {
        job.ack(&record).unwrap();
        all.push(record);
    }
    all.sort_by_key(|record| (record.partition().partition, record.offset()));
    all
}

/// Waits until all inputs are committed, and returns the number of repeated outputs.
async fn repeats(scene: &Scene, records: u64) -> usize {
    until("the last commit", || committed(scene) == u64::from(PARTITIONS) * records).await;
    Ledger::read(&job(scene, "out")).await.check(PARTITIONS, records)
}

async fn consumer_error(run: RunHandle) -> Error {
    match run.await.unwrap() {
        Err(HandlerError::Consumer(error)) => error,
        other => panic!("the run ended with {other:?}"),
    }
}

/// Moves every partition of `out` to a broker that the stage needs for nothing else, and returns that broker.
fn separate_output_leader(scene: &Scene) -> usize {
    let coordinator = scene.cluster.coordinator("g");
    let separate = (coordinator + 1) % 3;
    for (topic, broker) in [("t", coordinator), ("dead", coordinator), ("out", separate)] {
        for partition in scene.cluster.end_offsets(topic).into_keys() {
            scene.cluster.move_leader(topic, partition, broker).unwrap();
        }
    }
    separate
}

#[test]
fn each_output_is_written_once_and_in_order_through_retries_and_bad_records() {
    for group in Group::ALL {
        for ordering in [Ordering::Partition, Ordering::Key] {
            play(group.cluster(), async |scene| {
                fill(scene, PARTITIONS, 300);
                let member = group.member(scene);
                stage(&member, options().ordering(ordering), SECOND / 1000);
                assert_eq!(repeats(scene, 300).await, 0);
                assert_eq!(stored(scene, "dead"), u64::from(PARTITIONS) * ledger::bad_records(300));

                let statistics = member.statistics();
                assert_eq!((statistics.outputs, statistics.pending_output_bytes), (stored(scene, "out"), 0));
                assert!(scene.peak_connections(0) <= connection_limit(member.settings()));
            });
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Kill,
    Stop,
    SecondMember,
    Stall,
    BrokerDeath,
    BrokerPause,
    LeaderChange,
    Growth,
    LostReplies,
    Refusals,
}

impl Fault {
    const ALL: [Self; 10] = [
        Self::Kill,
        Self::Stop,
        Self::SecondMember,
        Self::Stall,
        Self::BrokerDeath,
        Self::BrokerPause,
        Self::LeaderChange,
        Self::Growth,
        Self::LostReplies,
        Self::Refusals,
    ];
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    AtLeastOnce,
    ExactlyOnce,
    /// With `exactly_once`, and a handler that breaks its contract.
    VaryingKeys,
}

/// The members of a stage, oldest first, each with its number on the network.
struct Members<'a> {
    scene: &'a Scene,
    group: Group,
    mode: Mode,
    running: Vec<(usize, Consumer, RunHandle)>,
    started: usize,
}

impl Members<'_> {
    fn add(&mut self) {
        let member = self.group.member(self.scene);
        let options = options().concurrency(4).exactly_once(self.mode != Mode::AtLeastOnce);
        let varies_keys = self.mode == Mode::VaryingKeys;
        let run = stage(&member, options, Behaviour { pace: SECOND / 10, member: self.started as u64, varies_keys });
        self.running.push((self.started, member, run));
        self.started += 1;
    }

    fn cut_off_oldest(&self) {
        for broker in 0..3 {
            self.scene.cut_off(self.running[0].0, broker);
        }
    }

    async fn inject(&mut self, fault: Fault, random: &dyn Randomness) {
        let cluster = &self.scene.cluster;
        let broker = random.next_u64() as usize % 3;
        let beyond_session = cluster.options().session_timeout + 15 * SECOND;
        match fault {
            Fault::Kill => {
                self.cut_off_oldest();
                let (_, member, run) = self.running.remove(0);
                run.abort();
                self.add();
                member.close(Some(Duration::ZERO)).await;
                sleep(beyond_session).await;
                self.scene.heal();
            }
            Fault::Stop => {
                let (_, member, run) = self.running.remove(0);
                member.stop(None);
                run.await.unwrap().unwrap();
                self.add();
            }
            Fault::SecondMember => self.add(),
            Fault::Stall => {
                self.cut_off_oldest();
                self.add();
                sleep(beyond_session).await;
                self.scene.heal();
            }
            Fault::BrokerDeath => {
                cluster.kill_broker(broker).await.unwrap();
                sleep(10 * SECOND).await;
                cluster.restart_broker(broker).await.unwrap();
            }
            Fault::BrokerPause => {
                cluster.pause_broker(broker).unwrap();
                sleep(12 * SECOND).await;
                cluster.resume_broker(broker).unwrap();
            }
            Fault::LeaderChange => {
                for partition in 0..3 {
                    cluster.move_leader("out", partition, broker).unwrap();
                }
            }
            Fault::Growth => cluster.create_topic("out", cluster.end_offsets("out").len() as u32 + 1).unwrap(),
            Fault::LostReplies => cluster.lose_reply("BATCH", 5).unwrap(),
            Fault::Refusals => cluster.fail_next("BATCH", 20, "broker_error").unwrap(),
        }
    }
}

/// Five faults for each seed.
fn random_faults() -> impl Iterator<Item = (u64, [Fault; 5])> {
    let seeds = std::env::var("CURSUS_TEST_SEEDS").map_or(12, |count| count.parse().unwrap());
    (0..seeds).map(|seed| {
        let random = SplitMix::seeded(seed);
        (seed, [(); 5].map(|()| Fault::ALL[random.next_u64() as usize % Fault::ALL.len()]))
    })
}

/// Injects the faults a few seconds apart, and returns the number of repeated outputs.
fn repeats_after(group: Group, mode: Mode, faults: &[Fault], seed: u64) -> usize {
    const RECORDS: u64 = 400;
    play(group.cluster(), async |scene| {
        let random = SplitMix::seeded(seed);
        fill(scene, PARTITIONS, RECORDS);
        // Outputs are then in flight at most times.
        scene.add_round_trip(SECOND / 10);
        let mut members = Members { scene, group, mode, running: Vec::new(), started: 0 };
        members.add();
        until("the first outputs", || stored(scene, "out") > 0).await;
        for fault in faults {
            sleep(Duration::from_millis(1_000 + random.next_u64() % 4_000)).await;
            members.inject(*fault, &random).await;
        }

        let repeats = repeats(scene, RECORDS).await;
        assert!(members.running.iter().all(|(_, _, run)| !run.is_finished()), "{group:?} {faults:?}");
        let letters = records_of(scene, "dead").await;
        assert!(letters.iter().all(|letter| letter.dead_letter().unwrap().original.offset() % 100 == 37));
        repeats
    })
}

#[test]
fn no_output_is_lost_or_out_of_order_after_any_fault() {
    for group in Group::ALL {
        for fault in Fault::ALL {
            let repeats = repeats_after(group, Mode::AtLeastOnce, &[fault], 1);
            // A member that loses its partitions repeats at most a commit interval, in which it writes about 120 outputs.
            let interruptions = match fault {
                Fault::Stop | Fault::LeaderChange | Fault::Growth | Fault::Refusals => 0,
                Fault::SecondMember if group == Group::Cooperative => 0,
                Fault::SecondMember | Fault::LostReplies => 1,
                // The other member is interrupted too, when the first one's session expires.
                Fault::Kill | Fault::BrokerDeath | Fault::BrokerPause => 2,
                // Both are interrupted again when the stalled member returns.
                Fault::Stall => 4,
            };
            assert!(repeats <= 120 * interruptions, "{group:?} {fault:?}: {repeats}");
        }
    }
}

#[test]
fn no_output_is_lost_or_out_of_order_after_several_random_faults() {
    for (seed, faults) in random_faults() {
        repeats_after(Group::ALL[seed as usize % 3], Mode::AtLeastOnce, &faults, seed);
    }
}

#[test]
fn one_slot_batches_its_outputs_and_a_lone_output_waits_for_no_timer() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 5_000);
        scene.add_round_trip(SECOND / 50);
        let member = scene.consumer(&[]);
        spawn(&member, RunOptions::default().output_topic("out"), |record| Output::new(record.value()).with_key(""));
        until("all outputs", || stored(scene, "out") == 5_000).await;
        let requests = scene.cluster.requests().iter().filter(|request| request.command == "BATCH").count();
        assert!(requests < 50, "{requests} requests");

        sleep(60 * SECOND).await;
        scene.add_round_trip(Duration::ZERO);
        scene.cluster.produce("t", 0, [("", "lone")]).unwrap();
        until("the call", || member.statistics().handler_seconds.count() == 5_001).await;
        assert_eq!(stored(scene, "out"), 5_001);
    });
}

#[test]
fn an_output_chooses_its_topic_key_and_fields_and_otherwise_follows_its_input() {
    for group in [Group::V1, Group::Classic] {
        play(group.cluster(), async |scene| {
            for (topic, count) in [("t", 15), ("out", 12), ("other", 1)] {
                scene.cluster.create_topic(topic, count).unwrap();
            }
            scene.cluster.produce("t", 13, [("order-1", "in")]).unwrap();
            spawn(&group.member(scene), RunOptions::default().output_topic("out, other"), |_| {
                vec![
                    Output::new("inherited"),
                    Output::new("keyed").with_key("a"),
                    Output::new("").with_key(""),
                    Output::new("routed").with_topic("other").with_event_type("Paid").with_metadata("{}"),
                ]
            });
            until("the commit", || committed(scene) == 1).await;

            let outputs = records_of(scene, "out").await;
            let found = outputs.iter().map(|output| (output.partition().partition, output.key(), output.value()));
            let expected: [(u32, &[u8], &[u8]); 3] =
                [(1, b"", b""), (4, b"a", b"keyed"), (9, b"order-1", b"inherited")];
            assert_eq!(Vec::from_iter(found), expected);
            let routed = records_of(scene, "other").await;
            let details = routed[0].details();
            assert_eq!((details.event_type, details.metadata), (Some(&b"Paid"[..]), Some(&b"{}"[..])));
        });
    }
}

#[test]
fn the_outputs_of_a_batch_have_no_default_key_and_a_refused_one_costs_only_its_record() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 100);
        let transform = |batch: Batch| {
            let value = |offset| if offset == 40 { vec![0xff] } else { format!("{offset}").into() };
            ready(Ok::<_, Failure>(Vec::from_iter(batch.iter().map(|record| value(record.offset())))))
        };
        let handler = Handler::transform_batch(Batching::new(50, SECOND).unwrap(), transform);
        let member = scene.consumer(&[("stop_at_end", true.into())]);
        member.run_with(options().ordering(Ordering::Partition), handler).await.unwrap();

        let outputs = records_of(scene, "out").await;
        let values = outputs.iter().map(|output| str::from_utf8(output.value()).unwrap().parse::<u64>().unwrap());
        assert!(values.eq((0..100).filter(|offset| *offset != 40)));
        assert!(outputs.iter().all(|output| output.key().is_empty() && output.partition().partition == 0));
        assert_eq!((stored(scene, "dead"), committed(scene), member.reached_end()), (1, 100, true));
    });
}

#[test]
fn a_call_that_times_out_writes_nothing() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1);
        let transform = async |_: Record| {
            let attempt = HandlerContext::current().unwrap().attempt;
            sleep(if attempt == 1 { 2 * SECOND } else { Duration::ZERO }).await;
            Ok::<_, Failure>(format!("attempt {attempt}"))
        };
        let member = scene.consumer(&[("stop_at_end", true.into())]);
        member.run_with(options().handler_timeout(SECOND), Handler::transform_record(transform)).await.unwrap();
        let outputs = records_of(scene, "out").await;
        assert_eq!(Vec::from_iter(outputs.iter().map(Record::value)), [b"attempt 2"]);
    });
}

#[test]
fn an_output_that_replication_would_damage_fails_its_record_only_in_a_cluster_that_needs_the_check() {
    for (brokers, checks, refused) in [(3, true, 2), (3, false, 0), (1, true, 0)] {
        play(Options { brokers, ..Options::default() }, async |scene| {
            fill(scene, 1, 3);
            let member = scene.consumer(&[]);
            spawn(&member, options().output_replication_check(checks), |record| match record.offset() {
                0 => vec![Output::new("good"), Output::new([0xff])],
                1 => vec![Output::new("good"), Output::new("a internal_token=b")],
                _ => vec![Output::new("good"), Output::new("good")],
            });
            until("the commit", || committed(scene) == 3).await;
            assert_eq!((stored(scene, "dead"), stored(scene, "out")), (refused, 6 - 2 * refused));
            assert_eq!(member.statistics().handler_retries, 0);
            for letter in records_of(scene, "dead").await {
                let cause = letter.dead_letter().unwrap().cause;
                assert!(cause.contains("base64") && cause.contains("output_replication_check"), "{cause}");
            }
        });
    }
}

#[test]
fn a_refused_output_ends_a_run_without_a_destination_once_the_earlier_outputs_are_written() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10);
        let member = scene.consumer(&[]);
        let run = spawn(&member, RunOptions::default().output_topic("out"), |record| {
            Output::new("v").with_key("k".repeat(if record.offset() == 5 { 70_000 } else { 1 }))
        });
        let error = run.await.unwrap().unwrap_err();
        assert!(matches!(error, HandlerError::Failed { .. }) && error.to_string().contains("70000 bytes"), "{error}");
        member.close(None).await;
        assert_eq!((stored(scene, "out"), committed(scene)), (5, 5));
    });
}

#[test]
fn an_output_for_an_undeclared_topic_ends_the_run_without_a_letter() {
    let without_topic = RunOptions::default().dead_letter_topic("dead");
    for (options, expected) in [(options(), "has only out"), (without_topic, "has no output_topic")] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 1_000);
            let member = scene.consumer(&[]);
            let run = spawn(&member, options.ordering(Ordering::Partition), |record| {
                (record.offset() == 700).then(|| Output::new("v").with_topic("elsewhere"))
            });
            let error = consumer_error(run).await;
            assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains(expected), "{error:?}");
            member.close(None).await;
            assert_eq!((stored(scene, "dead"), committed(scene)), (0, 700));
        });
    }
}

#[test]
fn an_unusable_output_topic_is_reported_before_any_call() {
    for (topics, kind, expected) in [
        ("out,missing", ErrorKind::UnknownTopic, "output_topic=\"missing\": it does not exist"),
        ("out,t", ErrorKind::InvalidArgument, "outputs would circle forever"),
        ("out*", ErrorKind::InvalidArgument, "output_topic is not accepted"),
        ("", ErrorKind::InvalidArgument, "output_topic is not accepted"),
        ("dead", ErrorKind::Authorization, "permission"),
    ] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 10);
            scene.cluster.restrict_topic("dead", "*", "bob").unwrap();
            let member = scene.consumer(&[]);
            let error = consumer_error(spawn(&member, RunOptions::default().output_topic(topics), |_| "v")).await;
            assert!(error.kind() == kind && error.message().contains(expected), "{error:?}");
            assert_eq!((member.statistics().handler_seconds.count(), scene.members("g")), (0, 0));
        });
    }
}

#[test]
fn a_long_outage_of_the_output_topic_pauses_the_run_with_bounded_memory_and_is_named() {
    const LIMIT: u64 = 8 << 20;
    play(Options::default(), async |scene| {
        fill(scene, PARTITIONS, 1_000);
        let leader = separate_output_leader(scene);
        let member = scene.consumer(&[("max_buffered_bytes", LIMIT.into())]);
        member.start(None).await.unwrap();
        scene.cut_off(0, leader as u16);
        let calls = Arc::new(AtomicU64::new(0));
        let counted = calls.clone();
        spawn(&member, options(), move |_| {
            counted.fetch_add(1, Relaxed);
            "v".repeat(10_000)
        });

        sleep(900 * SECOND).await;
        let statistics = member.statistics();
        assert!((LIMIT / 2..LIMIT / 2 + 16 * 10_300).contains(&statistics.pending_output_bytes), "{statistics:#?}");
        assert_eq!((committed(scene), statistics.rebalances), (0, 0));
        assert!(statistics.output_wait_seconds > Some(890.0) && statistics.bottleneck.as_deref() == Some("outputs"));
        assert!(statistics.bottleneck_detail.unwrap().contains("because out-"));
        let health = member.health();
        assert!(health.live && health.reason.as_ref().unwrap().contains(" s for out-"), "{health:?}");

        scene.heal();
        until("the last commit", || committed(scene) == 4_000).await;
        assert_eq!((calls.load(Relaxed), stored(scene, "dead"), member.health().reason), (4_000, 0, None));
        assert_eq!(member.statistics().output_wait_seconds, None);
    });
}

#[test]
fn a_stop_during_an_outage_of_the_output_topic_ends_in_time_and_commits_no_unwritten_record() {
    play(Options::default(), async |scene| {
        fill(scene, PARTITIONS, 300);
        let leader = separate_output_leader(scene);
        let member = scene.consumer(&[]);
        let run = stage(&member, options(), SECOND / 10);
        until("some outputs", || stored(scene, "out") > 100).await;
        scene.cut_off(0, leader as u16);
        sleep(2 * SECOND).await;

        let began = Instant::now();
        member.stop(Some(20 * SECOND));
        run.await.unwrap().unwrap();
        assert!(began.elapsed() <= 20 * SECOND);
        let notes = member.statistics().given_up;
        assert!(notes.iter().any(|note| note.contains("not acknowledged their outputs")), "{notes:?}");

        stage(&scene.consumer(&[]), options(), Duration::ZERO);
        repeats(scene, 300).await;
    });
}

#[test]
fn a_stop_retries_a_record_if_later_ones_only_wait_for_their_outputs() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 2);
        let member = scene.consumer(&[]);
        let stopped = member.clone();
        let transform = move |record: Record| {
            let stopped = stopped.clone();
            async move {
                sleep(SECOND / 100).await;
                if record.offset() == 0 && HandlerContext::current().unwrap().attempt == 1 {
                    stopped.stop(None);
                    sleep(SECOND / 100).await;
                    return Err(Failure::new("a brief failure"));
                }
                Ok("v")
            }
        };
        // The stop begins once both calls have started, and the first fails while the other's output is in flight.
        scene.add_round_trip(SECOND / 10);
        member.run_with(options(), Handler::transform_record(transform)).await.unwrap();
        assert_eq!((stored(scene, "out"), committed(scene)), (2, 2));
    });
}

#[test]
fn a_job_waits_for_its_last_outputs() {
    play(Options::default(), async |scene| {
        fill(scene, PARTITIONS, 30);
        let leader = separate_output_leader(scene);
        let member = scene.consumer(&[("stop_at_end", Value::from(true))]);
        scene.cut_off(0, leader as u16);
        let run = stage(&member, options(), Duration::ZERO);
        sleep(400 * SECOND).await;
        assert!(!run.is_finished());

        scene.heal();
        run.await.unwrap().unwrap();
        assert!(member.reached_end());
        repeats(scene, 30).await;
    });
}

#[test]
fn the_unsent_outputs_of_a_lost_partition_are_dropped() {
    play(Options::default(), async |scene| {
        fill(scene, PARTITIONS, 30);
        let leader = separate_output_leader(scene);
        let first = scene.consumer(&[]);
        scene.cut_off(0, leader as u16);
        stage(&first, options(), Duration::ZERO);
        until("the calls", || first.statistics().handler_seconds.count() >= 120).await;

        for broker in 0..3 {
            scene.cut_off(0, broker);
        }
        stage(&scene.consumer(&[]), options(), Duration::ZERO);
        until("the last commit", || committed(scene) == 120).await;
        assert!(first.statistics().pending_output_bytes > 0);

        // The old owner can write again before it can learn that it has lost the partitions.
        let coordinator = scene.cluster.coordinator("g");
        scene.heal();
        scene.cut_off(0, coordinator as u16);
        sleep(60 * SECOND).await;
        scene.heal();
        sleep(60 * SECOND).await;
        assert_eq!(first.statistics().pending_output_bytes, 0);
        assert_eq!(repeats(scene, 30).await, 0);
    });
}

#[test]
fn a_fan_out_of_a_thousand_keeps_its_order() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 20);
        spawn(&scene.consumer(&[]), options().ordering(Ordering::Partition), |record| {
            let numbers = record.offset() * 1_000..(record.offset() + 1) * 1_000;
            Vec::from_iter(numbers.map(|number| Output::new(number.to_string()).with_key((number % 7).to_string())))
        });
        until("the commit", || committed(scene) == 20).await;

        let outputs = records_of(scene, "out").await;
        assert_eq!(outputs.len(), 20_000);
        let number = |output: &Record| str::from_utf8(output.value()).unwrap().parse::<u64>().unwrap();
        assert!(outputs.is_sorted_by_key(|output| (output.partition().partition, number(output))));
    });
}

#[test]
fn a_grown_topic_gets_outputs_in_its_new_partitions_only_after_the_earlier_ones_are_written() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 0);
        let member = scene.consumer(&[]);
        spawn(&member, options(), |record| record.value().to_vec());
        member.start(None).await.unwrap();
        sleep(5 * SECOND).await;

        // The key's partition is 3 of 6, and 9 of 12.
        scene.cluster.fail_next("BATCH", 1_000_000, "broker_error").unwrap();
        scene.cluster.produce("t", 0, [("order-1", "first")]).unwrap();
        sleep(5 * SECOND).await;
        scene.cluster.create_topic("out", 12).unwrap();
        sleep(20 * SECOND).await;
        scene.cluster.produce("t", 0, [("order-1", "second")]).unwrap();
        sleep(5 * SECOND).await;
        assert_eq!(member.statistics().handler_seconds.count(), 1);

        scene.cluster.clear_faults();
        until("the commit", || committed(scene) == 2).await;
        let outputs = records_of(scene, "out").await;
        let found = outputs.iter().map(|output| (output.partition().partition, output.value()));
        assert_eq!(Vec::from_iter(found), [(3, &b"first"[..]), (9, b"second")]);
    });
}

#[test]
fn an_output_topic_that_is_deleted_or_shrinks_ends_the_run_and_loses_no_input() {
    for (partitions, expected) in [(None, "does not exist"), (Some(2), "fewer partitions")] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 0);
            let member = scene.consumer(&[]);
            let run = spawn(&member, options(), |_| "v");
            sleep(5 * SECOND).await;
            scene.cluster.delete_topic("out").unwrap();
            if let Some(partitions) = partitions {
                scene.cluster.create_topic("out", partitions).unwrap();
            }
            scene.cluster.produce("t", 0, ledger::inputs(0, 10)).unwrap();

            let error = consumer_error(run).await;
            assert!(error.message().contains(expected), "{error:?}");
            member.close(None).await;
            assert_eq!((committed(scene), stored(scene, "dead")), (0, 0));
        });
    }
}

#[test]
fn a_standalone_broker_that_refuses_acks_all_does_not_get_each_batch_twice() {
    play(Options { brokers: 1, min_in_sync_replicas: 2, ..Options::default() }, async |scene| {
        fill(scene, 1, 0);
        spawn(&scene.consumer(&[]), options(), |_| "v");
        for _ in 0..10 {
            sleep(5 * SECOND).await;
            scene.cluster.produce("t", 0, [("k", "v")]).unwrap();
        }
        until("the commit", || committed(scene) == 10).await;
        let requests = scene.cluster.requests().iter().filter(|request| request.command == "BATCH").count();
        assert_eq!((requests, stored(scene, "out")), (11, 10));
    });
}
