//! Kills the exactly-once example, and checks that no result is missing, duplicated or out of order.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, ErrorKind, Settings, Topic, TopicPartition};
use cursus_embedded::{Cluster, Hold, Options};
use tokio::time::timeout;

const PARTITIONS: u32 = 4;

/// The time limit for any expected event.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The commands of a transaction, in their order.
const COMMANDS: [&str; 5] = ["INIT_PRODUCER_ID", "BEGIN_TXN", "SEND_OFFSETS_TO_TXN", "TXN_PUBLISH", "END_TXN"];

/// A process of the example, which is killed on drop.
struct ExampleProcess(Child);

impl ExampleProcess {
    fn start(cluster: &Cluster, transactional_id: &str) -> Self {
        let brokers = cluster.brokers().join(",");
        let child = Command::new(env!("CARGO_BIN_EXE_exactly_once"))
            .args([&brokers, "in", "out", "g", transactional_id])
            .stdout(Stdio::null())
            .spawn()
            .expect("the example starts");
        Self(child)
    }

    /// Sends SIGKILL and waits for the process to exit.
    fn kill(mut self) {
        self.end();
    }

    /// Returns true if the process has exited, which it does only after an error.
    fn has_ended(&mut self) -> bool {
        self.0.try_wait().expect("the child's status is readable").is_some()
    }

    fn end(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for ExampleProcess {
    fn drop(&mut self) {
        self.end();
    }
}

/// A deterministic random number generator.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, end: u64) -> usize {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end) as usize
    }
}

async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("still waiting after {TIMEOUT:?}: {what}"))
}

async fn wait_for(cluster: &Cluster, what: &str, condition: impl FnMut(&Cluster) -> bool) {
    with_timeout(what, cluster.wait_for(what, condition)).await;
}

/// Starts a cluster with `records` input records.
async fn cluster(brokers: usize, records: u64) -> Cluster {
    // Members expire only when the test expires them.
    let options = Options {
        brokers,
        session_timeout: Duration::from_secs(600),
        leader_election: Duration::from_millis(50),
        ..Options::default()
    };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("in", PARTITIONS).unwrap();
    cluster.create_topic("out", PARTITIONS).unwrap();
    cluster.fill("in", records, 20).unwrap();
    cluster
}

/// Counts the transaction commands that the brokers have received.
fn commands(cluster: &Cluster) -> usize {
    cluster.requests().iter().filter(|request| COMMANDS.contains(&request.command.as_str())).count()
}

/// Expires all members now, instead of waiting for the session timeout of killed ones.
fn expire_all(cluster: &Cluster) {
    for member in members(cluster) {
        // The member may already have left.
        let _ = cluster.expire_member("g", &member);
    }
}

fn all_is_processed(cluster: &Cluster) -> bool {
    cluster.committed("g", "in") == cluster.end_offsets("in")
}

/// Holds the next request with a command. For END_TXN it skips aborts, which a writer also uses to probe for fencing.
async fn held(cluster: &Cluster, command: &str) -> Hold {
    let mut held = cluster.hold(command);
    loop {
        with_timeout(command, held.reached()).await;
        let is_abort = latest(cluster, command).is_some_and(|text| text.contains("result=abort"));
        if !is_abort {
            return held;
        }
        // Place the next hold before releasing this one.
        held = cluster.hold(command);
    }
}

/// Returns the text of the most recent request with this command.
fn latest(cluster: &Cluster, command: &str) -> Option<String> {
    cluster.requests().into_iter().rev().find(|request| request.command == command).map(|request| request.text)
}

fn received(cluster: &Cluster, command: &str) -> usize {
    cluster.requests().iter().filter(|request| request.command == command).count()
}

/// Starts the example again whenever it has ended, until it has processed everything.
async fn finished(cluster: &Cluster, running: &mut ExampleProcess) {
    with_timeout("everything to be processed", async {
        // A process exit does not wake `wait_for`, so check for it periodically.
        while timeout(Duration::from_millis(100), cluster.wait_for("the end", all_is_processed)).await.is_err() {
            if running.has_ended() {
                expire_all(cluster);
                *running = ExampleProcess::start(cluster, "worker");
            }
        }
    })
    .await;
    running.end();
}

/// Reads all committed records of `out`, by partition.
async fn results(cluster: &Cluster) -> BTreeMap<u32, Vec<String>> {
    let settings = [
        ("brokers", cluster.brokers().join(",").into()),
        ("topic", "out".into()),
        ("read_isolation", "read_committed".into()),
    ];
    let reader = Consumer::new(Settings::from_values(settings).unwrap(), Environment::current());
    let topic = Topic::new("out").unwrap();
    reader.assign((0..PARTITIONS).map(|partition| (TopicPartition::new(topic.clone(), partition), None))).unwrap();
    with_timeout("the reader's start", reader.start(None)).await.unwrap();
    let mut found: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    with_timeout("the results", async {
        while reader.lag(None).await.unwrap().values().any(|lag| *lag > 0) {
            match reader.poll(Some(Duration::from_millis(200))).await {
                Ok(batch) => batch.iter().for_each(|record| {
                    let text = String::from_utf8(record.value().to_vec()).unwrap();
                    found.entry(record.partition().partition).or_default().push(text);
                }),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
            }
        }
    })
    .await;
    with_timeout("the reader's end", reader.close(None)).await;
    found
}

/// Each input record has exactly one result, and each output partition keeps the order of each input partition.
async fn assert_exactly_once(cluster: &Cluster) {
    let mut positions = Vec::new();
    for (partition, values) in results(cluster).await {
        let mut last: BTreeMap<u32, u64> = BTreeMap::new();
        for value in values {
            let position = value
                .split(' ')
                .next()
                .and_then(|position| position.split_once('/'))
                .expect("a position, then a value");
            let position: (u32, u64) = (position.0.parse().unwrap(), position.1.parse().unwrap());
            let before = last.insert(position.0, position.1);
            assert!(before < Some(position.1), "in {partition}: {position:?} came after {before:?}");
            positions.push(position);
        }
    }
    positions.sort_unstable();
    let ends = cluster.end_offsets("in");
    let expected: Vec<_> =
        ends.into_iter().flat_map(|(partition, end)| (0..end).map(move |offset| (partition, offset))).collect();
    assert_eq!(positions, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_at_random_moments_it_writes_each_result_once() {
    let cluster = cluster(3, 0).await;
    let mut seeded = SeededRng(1);
    for _ in 0..12 {
        cluster.fill("in", 150, 20).unwrap();
        cluster.clear_requests();
        let running = ExampleProcess::start(&cluster, "worker");
        let until = 1 + seeded.below(200);
        wait_for(&cluster, "commands", |cluster| commands(cluster) >= until || all_is_processed(cluster)).await;
        running.kill();
        expire_all(&cluster);
    }
    finished(&cluster, &mut ExampleProcess::start(&cluster, "worker")).await;
    assert_exactly_once(&cluster).await;
}

/// When the broker processes the killed program's last request.
#[derive(Debug, Clone, Copy)]
enum RequestTiming {
    /// Immediately, but the response is lost.
    ResponseLost,
    /// Only once the restarted program is in the middle of a transaction.
    Late,
}

/// Kills the example while `command` is in flight in its first non-empty transaction.
async fn kill_in(cluster: &Cluster, command: &str, timing: RequestTiming) {
    // Skip the empty fencing transaction that precedes the join.
    let joining = cluster.hold("JOIN_GROUP");
    let running = ExampleProcess::start(cluster, "worker");
    with_timeout("the join", joining.reached()).await;
    // `join!` polls `held` first, so the hold is in place before the join is released.
    let (held, ()) = tokio::join!(held(cluster, command), async { joining.release() });
    running.kill();
    expire_all(cluster);
    cluster.clear_requests();
    let mut next = match timing {
        RequestTiming::ResponseLost => {
            held.release();
            wait_for(cluster, "the dead program's connections to end", |cluster| {
                (0..cluster.options().brokers).all(|broker| cluster.connections(broker) == 0)
            })
            .await;
            ExampleProcess::start(cluster, "worker")
        }
        RequestTiming::Late => {
            let next = ExampleProcess::start(cluster, "worker");
            wait_for(cluster, "the next run's records", |cluster| received(cluster, "TXN_PUBLISH") > 3).await;
            held.release();
            next
        }
    };
    finished(cluster, &mut next).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_with_a_command_in_flight_it_writes_each_result_once() {
    for command in COMMANDS {
        for timing in [RequestTiming::ResponseLost, RequestTiming::Late] {
            let cluster = cluster(3, 200).await;
            kill_in(&cluster, command, timing).await;
            assert_exactly_once(&cluster).await;
            cluster.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_requests_are_written_once_without_a_restart() {
    let cluster = cluster(3, 400).await;
    for command in COMMANDS {
        cluster.lose_reply(command, 3).unwrap();
    }
    let mut running = ExampleProcess::start(&cluster, "worker");
    wait_for(&cluster, "everything to be processed", all_is_processed).await;
    assert!(!running.has_ended());
    running.kill();
    assert_exactly_once(&cluster).await;
}

fn members(cluster: &Cluster) -> BTreeSet<String> {
    cluster.group("g").map(|group| group.members.into_keys().collect()).unwrap_or_default()
}

/// Starts another group member, and returns it with its member id.
async fn joined(cluster: &Cluster, transactional_id: &str) -> (ExampleProcess, String) {
    let others = members(cluster);
    let running = ExampleProcess::start(cluster, transactional_id);
    wait_for(cluster, "one more member", |cluster| members(cluster).len() > others.len()).await;
    let name = members(cluster).difference(&others).next().cloned().unwrap();
    (running, name)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_killed_in_turn_write_each_result_once() {
    let cluster = cluster(3, 0).await;
    let mut seeded = SeededRng(2);
    let mut elder = joined(&cluster, "a").await;
    for id in ["b", "a", "b", "a"] {
        cluster.fill("in", 300, 20).unwrap();
        cluster.clear_requests();
        let until = 1 + seeded.below(120);
        wait_for(&cluster, "commands", |cluster| commands(cluster) >= until || all_is_processed(cluster)).await;
        // The new member takes over some partitions while the other is processing.
        let mut younger = joined(&cluster, id).await;
        cluster.fill("in", 300, 20).unwrap();
        let until = commands(&cluster) + 1 + seeded.below(120);
        wait_for(&cluster, "commands from both members", |cluster| {
            commands(cluster) >= until || all_is_processed(cluster)
        })
        .await;
        assert!(!elder.0.has_ended() && !younger.0.has_ended());
        let (dead, name) = std::mem::replace(&mut elder, younger);
        dead.kill();
        cluster.expire_member("g", &name).unwrap();
    }
    wait_for(&cluster, "everything to be processed", all_is_processed).await;
    assert!(!elder.0.has_ended());
    // A killed program may have left a transaction open, which hides all later results until it times out.
    cluster.advance(Duration::from_secs(120));
    assert_exactly_once(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_generation_is_rejected_and_its_records_are_redelivered() {
    let cluster = cluster(3, 600).await;
    let mut running = ExampleProcess::start(&cluster, "worker");
    for command in ["SEND_OFFSETS_TO_TXN", "TXN_PUBLISH", "END_TXN"] {
        let held = held(&cluster, command).await;
        let committed = cluster.committed("g", "in");
        // Another member joins and leaves.
        let settings =
            [("brokers", cluster.brokers().join(",").into()), ("topic", "in".into()), ("group_id", "g".into())];
        let guest = Consumer::new(Settings::from_values(settings).unwrap(), Environment::current());
        with_timeout("the guest", guest.start(None)).await.unwrap();
        with_timeout("the guest's end", guest.close(None)).await;
        let mut aborting = cluster.hold("END_TXN");
        held.release();
        with_timeout("the rejected transaction's abort", aborting.reached()).await;
        if latest(&cluster, "END_TXN").is_some_and(|text| text.contains("result=commit")) {
            let refused = std::mem::replace(&mut aborting, cluster.hold("END_TXN"));
            refused.release();
            with_timeout("the abort", aborting.reached()).await;
        }
        assert!(latest(&cluster, "END_TXN").is_some_and(|text| text.contains("result=abort")));
        assert_eq!(cluster.committed("g", "in"), committed);
        aborting.release();
    }
    wait_for(&cluster, "everything to be processed", all_is_processed).await;
    assert!(!running.has_ended());
    running.kill();
    assert_exactly_once(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_and_process_crashes_write_each_result_once() {
    let cluster = cluster(3, 0).await;
    let mut seeded = SeededRng(3);
    for _ in 0..6 {
        let mut running = ExampleProcess::start(&cluster, "worker");
        cluster.fill("in", 300, 20).unwrap();
        cluster.clear_requests();
        let until = 1 + seeded.below(150);
        wait_for(&cluster, "commands", |cluster| commands(cluster) >= until || all_is_processed(cluster)).await;
        let broker = seeded.below(3);
        cluster.kill_broker(broker).await.unwrap();
        cluster.restart_broker(broker).await.unwrap();
        let committed = cluster.committed("g", "in");
        // Let the writer retry a commit that the broker's crash interrupted, while its member still exists.
        wait_for(&cluster, "a commit", |cluster| {
            cluster.committed("g", "in") != committed || all_is_processed(cluster)
        })
        .await;
        assert!(!running.has_ended());
        let until = commands(&cluster) + seeded.below(60);
        wait_for(&cluster, "commands", |cluster| commands(cluster) >= until || all_is_processed(cluster)).await;
        running.kill();
        expire_all(&cluster);
    }
    finished(&cluster, &mut ExampleProcess::start(&cluster, "worker")).await;
    assert_exactly_once(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_process_with_the_same_id_fences_the_old_one() {
    let cluster = cluster(1, 400).await;
    let held = cluster.hold("TXN_PUBLISH");
    let (mut first, name) = joined(&cluster, "worker").await;
    with_timeout("the first one's record", held.reached()).await;
    let second = ExampleProcess::start(&cluster, "worker");
    wait_for(&cluster, "the second one to join", |cluster| received(cluster, "JOIN_GROUP") >= 2).await;
    held.release();
    with_timeout("the first one's end", async {
        while !first.has_ended() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    // The member may already have left.
    let _ = cluster.expire_member("g", &name);
    wait_for(&cluster, "everything to be processed", all_is_processed).await;
    second.kill();
    assert_exactly_once(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_record_ends_the_program_and_is_not_committed() {
    let cluster = cluster(1, 0).await;
    cluster.produce("in", 0, [("the writer rejects spaces", "v"), ("k", "v")]).unwrap();
    let mut running = ExampleProcess::start(&cluster, "worker");
    with_timeout("the program to end", async {
        while !running.has_ended() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert!(received(&cluster, "SEND_OFFSETS_TO_TXN") > 0);
    assert!(cluster.committed("g", "in").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn it_continues_if_another_broker_refuses_its_generation_at_the_commit() {
    let reply = r#"ERROR: transaction_offset_prepare_failed retryable=true reason="ERROR: GEN_MISMATCH current=2""#;
    for is_wrapped_twice in [false, true] {
        let cluster = cluster(3, 0).await;
        cluster.move_coordinator("g", 0).unwrap();
        cluster.move_coordinator("txn:worker", 1).unwrap();
        cluster.produce("in", 0, [("k", "v")]).unwrap();
        let held = cluster.hold("TXN_PUBLISH");
        let (mut running, _) = joined(&cluster, "worker").await;
        with_timeout("the record", held.reached()).await;
        let settings =
            [("brokers", cluster.brokers().join(",").into()), ("topic", "in".into()), ("group_id", "g".into())];
        let other = Consumer::new(Settings::from_values(settings).unwrap(), Environment::current());
        other.start(Some(TIMEOUT)).await.unwrap();
        if is_wrapped_twice {
            let error = format!("transaction_offset_prepare_failed state=open reason={reply:?}");
            cluster.fail_next("END_TXN", 1, &error).unwrap();
        }
        cluster.clear_requests();
        held.release();
        wait_for(&cluster, "the commit and its sequel", |cluster| received(cluster, "END_TXN") >= 2).await;
        let sequel = cluster.requests().into_iter().filter(|request| request.command == "END_TXN").nth(1).unwrap();
        assert!(sequel.text.contains("result=abort"), "{}", sequel.text);
        other.close(None).await;
        wait_for(&cluster, "the record's commit", |cluster| cluster.committed("g", "in").get(&0) == Some(&1)).await;
        assert!(!running.has_ended());
        assert_exactly_once(&cluster).await;
    }
}
