//! Stages: runs that write their results to another topic. Their members are processes, which the tests kill and stop.

use std::collections::BTreeMap;
use std::future::ready;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{
    Consumer, Environment, ErrorKind, Failure, Handler, HandlerError, Ordering, Output, Record, RunOptions, Settings,
    Value,
};
use cursus_wire::Topic;
use cursus_wire::command::Metadata;
use tokio::time::sleep;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::consumers::{TIMEOUT, closed, within_timeout};
use crate::fixture::{BROKERS, Fixture, unique, variable};
use crate::harness::ignore;
use crate::leading::replace_leader;
use crate::ledger::{self, Behaviour, Ledger};

const AS_MEMBER: &str = "--as-stage-member";
const AT_LEAST_ONCE: &str = "at-least-once";
const EXACTLY_ONCE: &str = "exactly-once";
/// With `exactly_once`, and a handler that breaks its contract.
const VARYING_KEYS: &str = "varying-keys";
const PARTITIONS: u32 = 4;

/// Longer than a session of the brokers that the README describes, and than an election.
const LONG_FAULT: Duration = Duration::from_secs(16);

fn options(output: &str, dead: &str) -> RunOptions {
    RunOptions::default().ordering(Ordering::Key).output_topic(output).dead_letter_topic(dead)
}

/// Runs a member, if this process was started for that. It stops when its standard input is closed.
pub(crate) fn run_if_asked() -> Option<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [first, brokers, topic, group, protocol, output, dead, mode] = &arguments[..] else { return None };
    if first != AS_MEMBER {
        return None;
    }
    let given = [("brokers", brokers), ("topic", topic), ("group_id", group), ("group_protocol", protocol)];
    let settings = Settings::from_values(given.map(|(name, value)| (name, Value::from(value.as_str())))).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let consumer = Consumer::new(settings, Environment::current());
        let stopped = consumer.clone();
        std::thread::spawn(move || {
            let _ = std::io::read_to_string(std::io::stdin());
            stopped.stop(None);
        });
        let options = options(output, dead).concurrency(4).exactly_once(mode != AT_LEAST_ONCE);
        let member = std::process::id().into();
        let behaviour = Behaviour { pace: Duration::from_millis(15), member, varies_keys: mode == VARYING_KEYS };
        ledger::run_stage(&consumer, options, behaviour).await.unwrap();
    });
    Some(ExitCode::SUCCESS)
}

/// Dropping a member kills it with SIGKILL.
struct Member(Child);

impl Member {
    fn signal(&self, signal: &str) {
        assert!(Command::new("kill").args([signal, &self.0.id().to_string()]).status().unwrap().success());
    }

    async fn stop(mut self) {
        drop(self.0.stdin.take());
        within_timeout("the member to stop", async {
            while self.0.try_wait().unwrap().is_none() {
                sleep(Duration::from_millis(50)).await;
            }
        })
        .await;
        assert!(self.0.wait().unwrap().success(), "the member has failed");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An input topic with the ledger's records, and the topics that a stage writes to.
struct Stage {
    fixture: Fixture,
    output: Topic,
    dead: Topic,
    records: u64,
    protocol: &'static str,
    mode: &'static str,
}

impl Stage {
    async fn new(fixture: Fixture, records: u64) -> Self {
        let output = unique("out").parse().unwrap();
        let dead = unique("dead").parse().unwrap();
        fixture.create(PARTITIONS).await;
        fixture.create_topic(&output, 6).await;
        fixture.create_topic(&dead, 1).await;
        for partition in 0..PARTITIONS {
            fixture.publish(partition, &ledger::inputs(partition, records)).await;
        }
        Self { fixture, output, dead, records, protocol: "classic", mode: AT_LEAST_ONCE }
    }

    async fn deduplicated(fixture: Fixture, records: u64, protocol: &'static str, mode: &'static str) -> Self {
        if !fixture.is_v2() {
            drop(fixture);
            ignore("exactly_once needs Wire v2");
        }
        let stage = Self { protocol, mode, ..Self::new(fixture, records).await };
        if stage.fixture.brokers.len() == 1 {
            stage.allow_acks_all().await;
        }
        stage
    }

    async fn allow_acks_all(&self) {
        let mut client = Client::connect(&self.fixture.brokers[0]).await.unwrap();
        client.tell(&format!("ALTER_TOPIC_CONFIG topic={} min_in_sync_replicas=1", self.output)).await;
    }

    /// Kills two members and stalls a third, and returns the members that are left.
    async fn harm_members(&self) -> [Member; 2] {
        for _ in 0..2 {
            let killed = self.member();
            self.progress().await;
            drop(killed);
        }
        let stalled = self.member();
        self.progress().await;
        stalled.signal("-STOP");
        let second = self.member();
        sleep(LONG_FAULT).await;
        self.progress().await;
        stalled.signal("-CONT");
        self.progress().await;
        [stalled, second]
    }

    /// Kills the output's leader, and later pauses the next one.
    async fn harm_leaders(&self) {
        let cluster = self.fixture.cluster();
        for harm in [Cluster::kill, Cluster::pause] {
            self.progress().await;
            let leader = self.output_leader().await;
            harm(cluster, &leader);
            sleep(LONG_FAULT).await;
            cluster.heal(&leader).await;
            cluster.settled(&self.fixture).await;
        }
    }

    fn member(&self) -> Member {
        let Fixture { brokers, topic, group, .. } = &self.fixture;
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([AS_MEMBER, &brokers.join(","), topic.as_str(), group.as_str(), self.protocol]);
        command.args([self.output.as_str(), self.dead.as_str(), self.mode]);
        Member(command.stdin(Stdio::piped()).spawn().unwrap())
    }

    fn options(&self) -> RunOptions {
        options(self.output.as_str(), self.dead.as_str())
    }

    fn job(&self, topic: &Topic) -> Arc<Consumer> {
        let group = unique("readers");
        self.fixture.alone(&[
            ("topic", topic.as_str().into()),
            ("group_id", group.into()),
            ("stop_at_end", true.into()),
        ])
    }

    async fn records_of(&self, topic: &Topic) -> Vec<Record> {
        let job = self.job(topic);
        let mut records = job.records();
        let mut all = Vec::new();
        while let Some(record) = within_timeout("a record", records.next()).await.unwrap() {
            job.ack(&record).unwrap();
            all.push(record);
        }
        all
    }

    /// Waits until the stage has written more outputs, so that the next fault meets a working stage.
    async fn progress(&self) {
        let reader = self.fixture.alone(&[("topic", self.output.as_str().into())]);
        let stored = async || {
            let partitions = reader.partitions_for(&self.output, Some(TIMEOUT)).await.unwrap();
            reader.end_offsets(&partitions, Some(TIMEOUT)).await.unwrap().values().sum::<u64>()
        };
        let target = stored().await + 200;
        within_timeout("further outputs", async {
            while stored().await < target {
                sleep(Duration::from_millis(200)).await;
            }
        })
        .await;
        closed(&reader).await;
    }

    /// Lets the members finish, and returns the number of repeated outputs.
    async fn finish(&self, members: impl IntoIterator<Item = Member>) -> usize {
        let ends = BTreeMap::from_iter((0..PARTITIONS).map(|partition| (partition, self.records)));
        self.fixture.wait_committed(&ends).await;
        for member in members {
            member.stop().await;
        }
        self.check().await
    }

    async fn check(&self) -> usize {
        let letters = self.records_of(&self.dead).await;
        assert!(letters.len() as u64 >= u64::from(PARTITIONS) * ledger::bad_records(self.records));
        assert!(letters.iter().all(|letter| letter.dead_letter().unwrap().original.offset() % 100 == 37));
        within_timeout("the ledger", Ledger::read(&self.job(&self.output))).await.check(PARTITIONS, self.records)
    }

    async fn output_leader(&self) -> String {
        self.fixture.ask(&Metadata { topic: self.output.clone() }).await.leaders[0].clone()
    }
}

async fn with_cooperative_groups() -> Fixture {
    if variable(BROKERS).is_some() {
        return Fixture::any().await;
    }
    Fixture::own(&["consumer_cooperative_enabled: true"]).await
}

async fn no_output_is_lost_after_a_kill_a_stall_and_a_growth_of_the_topic() {
    let stage = Stage::new(Fixture::any().await, 2_000).await;
    let members = stage.harm_members().await;
    stage.fixture.create_topic(&stage.output, 9).await;
    stage.finish(members).await;
    assert_eq!(Ledger::read(&stage.job(&stage.output)).await.partitions.len(), 9);
}

async fn a_stop_and_a_cooperative_handover_repeat_nothing() {
    let fixture = with_cooperative_groups().await;
    if !fixture.is_v2() {
        drop(fixture);
        ignore("cooperative groups need Wire v2");
    }
    let stage = Stage { protocol: "cooperative", ..Stage::new(fixture, 1_000).await };
    let first = stage.member();
    stage.progress().await;
    let second = stage.member();
    stage.fixture.wait_members(2).await;
    for _ in 0..4 {
        stage.progress().await;
    }
    first.stop().await;
    assert_eq!(stage.finish([second]).await, 0);
}

async fn no_output_is_lost_when_a_standalone_broker_is_killed() {
    let mut stage = Stage::new(Fixture::own(&[]).await, 500).await;
    let member = stage.member();
    stage.progress().await;
    stage.fixture.broker().kill();
    stage.fixture.broker().restart().await;
    stage.finish([member]).await;
}

async fn no_output_is_lost_when_its_leader_changes() {
    let stage = Stage::new(Fixture::several().await, 500).await;
    let member = stage.member();
    for partition in 0..3 {
        stage.progress().await;
        replace_leader(&stage.fixture, &stage.output, partition).await;
    }
    stage.finish([member]).await;
}

async fn no_output_is_lost_when_its_leader_dies_or_hangs() {
    let stage = Stage::new(Fixture::with_faults().await, 2_000).await;
    let member = stage.member();
    stage.harm_leaders().await;
    stage.finish([member]).await;
}

async fn each_output_is_written_once_under_a_quota() {
    for quota in ["requests_per_second: 20", "request_bytes_per_second: 10000", "max_inflight: 2"] {
        let mut stage = Stage::new(Fixture::own(&[]).await, 300).await;
        if !stage.fixture.is_v2() {
            drop(stage);
            ignore("quotas need Wire v2");
        }
        stage.fixture.broker().reconfigure(&[&format!("principal_quota: {{{quota}}}")]);
        stage.fixture.broker().restart().await;
        let job = stage.fixture.consumer(&[("stop_at_end", true.into())]);
        within_timeout(quota, ledger::run_stage(&job, stage.options(), Duration::ZERO)).await.unwrap();
        assert!(job.reached_end());
        assert_eq!(stage.check().await, 0, "{quota}");
    }
}

async fn a_fan_out_of_a_thousand_goes_to_the_partitions_that_the_broker_would_choose() {
    let stage = Stage::new(Fixture::any().await, 5).await;
    let leader = stage.output_leader().await;
    for key in 0..20 {
        let mut client = Client::connect(&leader).await.unwrap();
        client.tell(&format!("PUBLISH topic={} acks=1 producerId=p key=k{key} message=broker", stage.output)).await;
    }

    let job = stage.fixture.consumer(&[("stop_at_end", true.into())]);
    let fan_out = |_| {
        let outputs = (0..1_000).map(|number| Output::new("").with_key(format!("k{}", number % 20)));
        ready(Ok::<_, Failure>(Vec::from_iter(outputs)))
    };
    within_timeout("the job", job.run_with(stage.options(), Handler::transform_record(fan_out))).await.unwrap();

    let outputs = stage.records_of(&stage.output).await;
    assert_eq!(outputs.len(), 20 + 20_000);
    let mut partitions = BTreeMap::new();
    for output in &outputs {
        let partition = output.partition().partition;
        assert_eq!(*partitions.entry(output.key()).or_insert(partition), partition);
    }
}

async fn a_binary_output_is_refused_only_in_a_cluster() {
    let stage = Stage::new(Fixture::any().await, 1).await;
    let job = stage.fixture.consumer(&[("stop_at_end", true.into())]);
    let binary =
        |_| ready(Ok::<_, Failure>(Output::new(*b" \0\xff message=\n").with_event_type("Paid").with_metadata("{}")));
    within_timeout("the job", job.run_with(stage.options(), Handler::transform_record(binary))).await.unwrap();

    let outputs = stage.records_of(&stage.output).await;
    let letters = stage.records_of(&stage.dead).await;
    let expected = if stage.fixture.brokers.len() > 1 { (0, 4) } else { (4, 0) };
    assert_eq!((outputs.len(), letters.len()), expected);
    for output in &outputs {
        assert_eq!((output.value(), output.details().event_type), (&b" \0\xff message=\n"[..], Some(&b"Paid"[..])));
    }
}

async fn an_event_sourcing_topic_is_refused() {
    let stage = Stage::new(Fixture::own(&[]).await, 1).await;
    if !stage.fixture.is_v2() {
        drop(stage);
        ignore("only Wire v2 reports event sourcing");
    }
    let mut client = Client::connect(&stage.fixture.brokers[0]).await.unwrap();
    client.tell("CREATE topic=events partitions=1 event_sourcing=true").await;
    let member = stage.fixture.consumer(&[]);
    let run = ledger::run_stage(&member, stage.options().output_topic("events"), Duration::ZERO);
    let Err(HandlerError::Consumer(error)) = within_timeout("the run", run).await else { panic!("the run succeeded") };
    assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains("event_sourcing"), "{error:?}");
}

async fn exactly_once_repeats_nothing_after_kills_and_a_stall_in_a_classic_group() {
    let stage = Stage::deduplicated(Fixture::any().await, 2_000, "classic", EXACTLY_ONCE).await;
    let members = stage.harm_members().await;
    assert_eq!(stage.finish(members).await, 0);
}

async fn exactly_once_repeats_nothing_after_kills_and_a_stall_in_a_cooperative_group() {
    let stage = Stage::deduplicated(with_cooperative_groups().await, 2_000, "cooperative", EXACTLY_ONCE).await;
    let members = stage.harm_members().await;
    assert_eq!(stage.finish(members).await, 0);
}

async fn exactly_once_loses_nothing_if_keys_vary() {
    let stage = Stage::deduplicated(Fixture::any().await, 2_000, "classic", VARYING_KEYS).await;
    let members = stage.harm_members().await;
    assert!(stage.finish(members).await > 0);
}

async fn exactly_once_repeats_nothing_when_the_leader_changes_dies_or_hangs() {
    for protocol in ["classic", "cooperative"] {
        let stage = Stage::deduplicated(Fixture::with_faults().await, 2_500, protocol, EXACTLY_ONCE).await;
        let member = stage.member();
        stage.progress().await;
        replace_leader(&stage.fixture, &stage.output, 1).await;
        stage.harm_leaders().await;
        assert_eq!(stage.finish([member]).await, 0, "{protocol}");
    }
}

async fn exactly_once_repeats_nothing_when_a_standalone_broker_is_killed() {
    let mut stage = Stage::deduplicated(Fixture::own(&[]).await, 1_000, "classic", EXACTLY_ONCE).await;
    let member = stage.member();
    for _ in 0..3 {
        stage.progress().await;
        stage.fixture.broker().kill();
        stage.fixture.broker().restart().await;
    }
    assert_eq!(stage.finish([member]).await, 0);
}

async fn exactly_once_names_what_a_standalone_broker_lacks() {
    let stage = Stage::new(Fixture::own(&[]).await, 1).await;
    let member = stage.fixture.consumer(&[]);
    let run = ledger::run_stage(&member, stage.options().exactly_once(true), Duration::ZERO);
    let Err(HandlerError::Consumer(error)) = within_timeout("the run", run).await else { panic!("the run succeeded") };
    let command = format!("ALTER_TOPIC_CONFIG topic={} min_in_sync_replicas=1", stage.output);
    assert!(error.message().contains(if stage.fixture.is_v2() { &command } else { "needs Wire v2" }), "{error:?}");
}

crate::harness::tests! {
    two threads:
        no_output_is_lost_after_a_kill_a_stall_and_a_growth_of_the_topic,
        a_stop_and_a_cooperative_handover_repeat_nothing,
        no_output_is_lost_when_a_standalone_broker_is_killed,
        no_output_is_lost_when_its_leader_changes,
        no_output_is_lost_when_its_leader_dies_or_hangs,
        each_output_is_written_once_under_a_quota,
        a_fan_out_of_a_thousand_goes_to_the_partitions_that_the_broker_would_choose,
        a_binary_output_is_refused_only_in_a_cluster,
        an_event_sourcing_topic_is_refused,
        exactly_once_repeats_nothing_after_kills_and_a_stall_in_a_classic_group,
        exactly_once_repeats_nothing_after_kills_and_a_stall_in_a_cooperative_group,
        exactly_once_loses_nothing_if_keys_vary,
        exactly_once_repeats_nothing_when_the_leader_changes_dies_or_hangs,
        exactly_once_repeats_nothing_when_a_standalone_broker_is_killed,
        exactly_once_names_what_a_standalone_broker_lacks;
}
