//! The test fixture: a dedicated broker or a running cluster, with a unique topic and group.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cursus_consumer::{Consumer, Environment, Settings, Topic, TopicPartition, Value};
use cursus_embedded::TransactionalWriter;
use cursus_nonpoison::Mutex;
use cursus_wire::command::{
    CommitOffset, Create, Delete, FetchOffset, FindCoordinator, GroupStatus, JoinGroup, LeaveGroup, ListOffsets,
    Metadata,
};
use cursus_wire::{Group, Meaning, Member, ReplyError, Request, WireVersion, reply};
use futures_util::future::join_all;

use crate::broker::Broker;
use crate::client::{Client, Failure, ask, delete};
use crate::cluster::Cluster;
use crate::consumers::within_timeout;
use crate::harness::ignore;

/// A broker's binary, which each test starts for itself.
pub(crate) const BINARY: &str = "CURSUS_BROKER_BIN";
/// Addresses of a running cluster.
pub(crate) const BROKERS: &str = "CURSUS_BROKERS";
/// The command that kills, starts, pauses and resumes a broker.
pub(crate) const CONTROL: &str = "CURSUS_BROKER_CTL";

/// The delay before deleting a streamed topic. A broker notices a closed stream only after two keep-alives, five seconds apart,
/// and crashes if the topic is deleted before that.
const DELETE_DELAY: Duration = Duration::from_secs(13);

/// Topics of a running cluster that are no longer used, and since when.
static LEFT: Mutex<Vec<(Instant, Topic)>> = Mutex::new(Vec::new());

/// The fetch mode under test, from `CURSUS_TEST_MODE`. `make test-all` runs both. The default, `auto`, is the same as `polling`.
pub(crate) fn mode() -> &'static str {
    match std::env::var("CURSUS_TEST_MODE").as_deref() {
        Ok("polling") | Err(_) => "polling",
        Ok("streaming") => "streaming",
        Ok(other) => panic!("CURSUS_TEST_MODE is {other:?}: use polling or streaming"),
    }
}

/// Brokers, and a topic and a group for one test.
pub(crate) struct Fixture {
    /// The bootstrap brokers.
    pub(crate) brokers: Vec<String>,
    /// The dedicated broker, if any.
    pub(crate) broker: Option<Broker>,
    /// Set if this test may inject faults.
    pub(crate) cluster: Option<Cluster>,
    wire_version: WireVersion,
    pub(crate) topic: Topic,
    pub(crate) group: Group,
    /// Topics to delete from a running cluster after the test.
    made: Mutex<Vec<Topic>>,
    /// The cluster lock, which is exclusive for tests that inject faults.
    _turn: Option<File>,
}

impl Fixture {
    /// A dedicated broker or the running cluster. Every constructor marks the test as ignored if its brokers are unavailable.
    pub(crate) async fn any() -> Self {
        if let Some(brokers) = variable(BROKERS) {
            return Self::running(&brokers, false).await;
        }
        match variable(BINARY) {
            Some(binary) => Self::started(&binary, &[], &[]).await,
            None => ignore(format!("neither {BINARY} nor {BROKERS} is set")),
        }
    }

    /// A broker of this test's own, with more lines for its configuration.
    pub(crate) async fn own(lines: &[&str]) -> Self {
        Self::own_with(lines, &[]).await
    }

    /// Like `own`, with environment variables for options that the configuration file lacks.
    pub(crate) async fn own_with(lines: &[&str], variables: &[(&'static str, &str)]) -> Self {
        match variable(BINARY) {
            Some(binary) => Self::started(&binary, lines, variables).await,
            None => ignore(format!("{BINARY} is not set")),
        }
    }

    /// The running cluster, if it has several brokers.
    pub(crate) async fn several() -> Self {
        match variable(BROKERS).filter(|brokers| brokers.contains(',')) {
            Some(brokers) => Self::running(&brokers, false).await,
            None => ignore(format!("{BROKERS} doesn't name several brokers")),
        }
    }

    /// The running cluster, with fault injection.
    pub(crate) async fn with_faults() -> Self {
        let (Some(brokers), Some(control)) = (variable(BROKERS), variable(CONTROL)) else {
            ignore(format!("{BROKERS} and {CONTROL} are not both set"));
        };
        let mut fixture = Self::running(&brokers, true).await;
        let cluster = Cluster::new(fixture.brokers.clone(), control);
        cluster.settled(&fixture).await;
        fixture.cluster = Some(cluster);
        fixture
    }

    async fn started(binary: &str, lines: &[&str], variables: &[(&'static str, &str)]) -> Self {
        let broker = Broker::start(binary, lines, variables).await;
        Self::new(vec![broker.address()], Some(broker), None).await
    }

    async fn running(brokers: &str, alone: bool) -> Self {
        let turn = tokio::task::spawn_blocking(move || lock_cluster(alone)).await.expect("the cluster lock");
        Self::new(brokers.split(',').map(|address| address.trim().to_owned()).collect(), None, Some(turn)).await
    }

    async fn new(brokers: Vec<String>, broker: Option<Broker>, turn: Option<File>) -> Self {
        let (topic, group) = (unique("topic").parse().unwrap(), unique("group").parse().unwrap());
        let wire_version = within_timeout("the first broker to answer", async {
            loop {
                match Client::connect(&brokers[0]).await {
                    Ok(client) => return client.version,
                    Err(error) => again(error.into()).await,
                }
            }
        })
        .await;
        Self { brokers, broker, cluster: None, wire_version, topic, group, made: Mutex::default(), _turn: turn }
    }

    pub(crate) fn is_v2(&self) -> bool {
        self.wire_version == WireVersion::V2
    }

    /// Whether a transaction's records are appended at once, so that an abort leaves them and a marker in the log.
    /// Wire v1 and early v2 brokers stage them until the commit.
    pub(crate) async fn appends_before_commit(&self) -> bool {
        if !self.is_v2() {
            return false;
        }
        let topic: Topic = unique("probe").parse().unwrap();
        self.create_topic(&topic, 1).await;
        let mut writer = TransactionalWriter::new(&self.brokers, &unique("probe")).unwrap();
        writer.begin().await.unwrap();
        writer.publish(topic.as_str(), "", "v", Some(0)).await.unwrap();
        writer.abort().await.unwrap();
        let leader = self.reachable(&self.ask(&Metadata { topic: topic.clone() }).await.leaders[0]);
        let offsets = ask(&leader, &ListOffsets { topic, partition: Some(0) }).await.expect("the offsets");
        offsets.partitions[0].log_end > 0
    }

    pub(crate) fn broker(&mut self) -> &mut Broker {
        self.broker.as_mut().expect("this test has a broker of its own")
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().expect("this test may inject faults")
    }

    /// Creates the topic, and waits until every broker knows it.
    pub(crate) async fn create(&self, partitions: u32) {
        self.create_topic(&self.topic, partitions).await;
    }

    pub(crate) async fn create_topic(&self, topic: &Topic, partitions: u32) {
        self.made.lock().push(topic.clone());
        let create = Create { topic: topic.clone(), partitions: Some(partitions) };
        within_timeout("the topic to be created", async {
            while let Err(error) = ask(&self.brokers[0], &create).await {
                again(error).await;
            }
        })
        .await;
        for broker in &self.brokers {
            within_timeout("a broker to know of the topic", async {
                while !matches!(ask(broker, &Metadata { topic: topic.clone() }).await, Ok(known) if
                    known.leaders.len() == partitions as usize && known.leaders.iter().all(|leader| !leader.is_empty()))
                {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            })
            .await;
        }
    }

    /// Waits until the brokers have ended the streams of closed consumers, so that they survive a deletion.
    pub(crate) async fn await_end_of_streams(&self) {
        if mode() == "streaming" {
            tokio::time::sleep(DELETE_DELAY).await;
        }
    }

    /// Deletes and recreates the topic. Committed offsets survive only on Wire v1.
    pub(crate) async fn recreate(&self, partitions: u32) {
        self.await_end_of_streams().await;
        self.ask(&Delete { topic: self.topic.clone() }).await;
        self.create(partitions).await;
    }

    /// Asks every broker in turn until one has an answer.
    pub(crate) async fn ask<R: Request>(&self, request: &R) -> R::Reply {
        within_timeout(R::NAME, async {
            loop {
                for broker in &self.brokers {
                    match ask(broker, request).await {
                        Ok(reply) => return reply,
                        Err(error) => again(error).await,
                    }
                }
            }
        })
        .await
    }

    /// The broker that coordinates a group.
    pub(crate) async fn coordinator(&self, group: &Group) -> String {
        let found = self.ask(&FindCoordinator { group: group.clone() }).await;
        self.reachable(&format!("{}:{}", found.host, found.port))
    }

    /// The broker that leads a partition.
    pub(crate) async fn leader(&self, partition: u32) -> String {
        self.reachable(&self.leaders().await[partition as usize])
    }

    /// The brokers that lead the topic's partitions, in their order.
    pub(crate) async fn leaders(&self) -> Vec<String> {
        self.ask(&Metadata { topic: self.topic.clone() }).await.leaders
    }

    /// Replaces a standalone broker's advertised address, which may be unreachable.
    fn reachable(&self, advertised: &str) -> String {
        if self.brokers.len() == 1 { self.brokers[0].clone() } else { advertised.to_owned() }
    }

    /// Asks the group's coordinator.
    pub(crate) async fn ask_coordinator<R: Request>(&self, request: &R) -> R::Reply {
        within_timeout(R::NAME, async {
            loop {
                let coordinator = self.coordinator(&self.group).await;
                match ask(&coordinator, request).await {
                    Ok(reply) => return reply,
                    Err(error) => again(error).await,
                }
            }
        })
        .await
    }

    /// The result of FETCH_OFFSET, which is 0 if nothing is committed.
    pub(crate) async fn committed(&self, partition: u32) -> u64 {
        let request = FetchOffset {
            topic: self.topic.clone(),
            partition,
            group: self.group.clone(),
            member: None,
            generation: None,
        };
        self.ask_coordinator(&request).await.offset
    }

    /// The committed offsets by partition.
    pub(crate) async fn all_committed(&self, partitions: u32) -> BTreeMap<u32, u64> {
        let mut all = BTreeMap::new();
        for partition in 0..partitions {
            all.insert(partition, self.committed(partition).await);
        }
        all
    }

    /// Waits for these committed offsets, which become visible with a delay in a cluster.
    pub(crate) async fn wait_committed(&self, expected: &BTreeMap<u32, u64>) {
        let partitions = expected.keys().max().map_or(0, |last| last + 1);
        let mut seen = BTreeMap::new();
        let waiting = async {
            loop {
                seen = self.all_committed(partitions).await;
                if expected.iter().all(|(partition, offset)| seen[partition] == *offset) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let done = tokio::time::timeout(crate::consumers::TIMEOUT, waiting).await;
        assert!(done.is_ok(), "expected {expected:?} to be committed, FETCH_OFFSET says {seen:?}");
    }

    /// Waits until the group has no member, or does not exist.
    async fn wait_empty(&self) {
        let request = GroupStatus { group: self.group.clone() };
        within_timeout("an empty group", async {
            loop {
                match ask(&self.coordinator(&self.group).await, &request).await {
                    Ok(status) if status.members.is_empty() => return,
                    Err(Failure::Reply(ReplyError::Broker(error))) if error.meaning() == Meaning::GroupNotFound => {
                        return;
                    }
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        })
        .await;
    }

    /// Commits an offset through a temporary member. That must be the only one to be sure of getting the partition, and
    /// a restarted Wire v2 broker restores earlier members.
    pub(crate) async fn commit_externally(&self, partition: u32, offset: u64) {
        self.wait_empty().await;
        let (topic, group) = (self.topic.clone(), self.group.clone());
        let member = Member::new("by-hand").unwrap();
        let join = JoinGroup { topic: topic.clone(), group: group.clone(), member, generation: None };
        let joined = self.ask_coordinator(&join).await;
        let (member, generation) = (joined.member, Some(joined.generation));
        let commit = CommitOffset {
            topic: topic.clone(),
            partition,
            group: group.clone(),
            offset,
            member: member.clone(),
            generation,
        };
        self.ask_coordinator(&commit).await;
        self.ask_coordinator(&LeaveGroup { topic, group, member, generation }).await;
    }

    /// The result of GROUP_STATUS.
    pub(crate) async fn group_status(&self) -> reply::GroupStatus {
        self.ask_coordinator(&GroupStatus { group: self.group.clone() }).await
    }

    /// Waits for `count` members, and returns their partitions.
    pub(crate) async fn wait_members(&self, count: usize) -> BTreeMap<String, Vec<u32>> {
        within_timeout(&format!("{count} members"), async {
            loop {
                let status = self.group_status().await;
                if status.members.len() == count {
                    return status.members.into_iter().map(|m| (m.member_id, m.assignments)).collect();
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        })
        .await
    }

    /// The end offsets, from each partition's leader. On Wire v2, waits until the high watermarks have reached them.
    pub(crate) async fn ends(&self) -> BTreeMap<u32, u64> {
        within_timeout("LIST_OFFSETS", async {
            loop {
                match self.try_ends().await {
                    Ok(ends) => return ends,
                    Err(error) => again(error).await,
                }
            }
        })
        .await
    }

    /// A partition's earliest offset, from its leader.
    pub(crate) async fn earliest(&self, partition: u32) -> u64 {
        let request = ListOffsets { topic: self.topic.clone(), partition: Some(partition) };
        self.ask(&request).await.partitions[0].earliest
    }

    async fn try_ends(&self) -> Result<BTreeMap<u32, u64>, Failure> {
        let mut ends = BTreeMap::new();
        for (partition, leader) in (0..).zip(&self.leaders().await) {
            let request = ListOffsets { topic: self.topic.clone(), partition: Some(partition) };
            let bounds = ask(&self.reachable(leader), &request).await?.partitions[0];
            if self.is_v2() && bounds.latest < bounds.log_end {
                return Err(std::io::Error::other("the high watermark is behind").into());
            }
            ends.insert(partition, bounds.latest);
        }
        Ok(ends)
    }

    /// Publishes to a partition's leader, without retries.
    pub(crate) async fn publish(&self, partition: u32, records: &[(Vec<u8>, Vec<u8>)]) {
        let leader = self.leader(partition).await;
        let mut client = within_timeout("a connection", Client::connect(&leader)).await.expect("the leader is there");
        client.publish(&self.topic, partition, records).await;
    }

    /// Writes to every partition. Values start with `<partition>:<offset>:`, assuming no other producer.
    pub(crate) async fn fill(&self, partitions: u32, offsets: std::ops::Range<u64>, size: usize) {
        join_all((0..partitions).map(|partition| {
            let record = move |offset: u64| {
                let mut value = format!("{partition}:{offset}:").into_bytes();
                value.resize(size.max(value.len()), b'.');
                (offset.to_string().into_bytes(), value)
            };
            let records: Vec<_> = offsets.clone().map(record).collect();
            async move { self.publish(partition, &records).await }
        }))
        .await;
    }

    /// A consumer of the topic in the group, with settings changed as given.
    pub(crate) fn consumer(&self, more: &[(&str, Value)]) -> Arc<Consumer> {
        let usual = [
            ("group_id", self.group.as_str().into()),
            ("enable_auto_commit", false.into()),
            ("heartbeat_interval_ms", 1000u64.into()),
        ];
        self.alone(&[&usual, more].concat())
    }

    /// A consumer of the topic without a group.
    pub(crate) fn alone(&self, more: &[(&str, Value)]) -> Arc<Consumer> {
        let mut all: BTreeMap<String, Value> = BTreeMap::from([
            ("brokers".into(), Value::List(self.brokers.clone())),
            ("topic".into(), self.topic.as_str().into()),
            ("mode".into(), mode().into()),
        ]);
        all.extend(more.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        Arc::new(Consumer::new(Settings::from_values(all).expect("valid settings"), Environment::current()))
    }

    /// A partition of the topic.
    pub(crate) fn tp(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), partition)
    }
}

impl Drop for Fixture {
    /// Deletes unused topics from a running cluster, where leaderless partitions cause permanent load. Recently streamed topics
    /// are left for a later test.
    fn drop(&mut self) {
        let cluster = self.cluster.take();
        if self.broker.is_none() {
            drop(cluster);
            let unread = if mode() == "streaming" { DELETE_DELAY } else { Duration::ZERO };
            let mut left = LEFT.lock();
            let made = self.made.get_mut();
            left.extend(made.drain(..).map(|topic| (Instant::now(), topic)));
            let all = std::mem::take(&mut *left).into_iter();
            let (due, rest): (Vec<_>, Vec<_>) = all.partition(|(since, _)| since.elapsed() >= unread);
            *left = rest;
            drop(left);
            due.iter().for_each(|(_, topic)| delete(&self.brokers, topic));
        }
    }
}

/// Backs off before a retry.
pub(crate) async fn again(_error: Failure) {
    tokio::time::sleep(Duration::from_millis(100)).await;
}

/// An environment variable, if it is set and not empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// A name that is unique across tests and runs.
pub(crate) fn unique(what: &str) -> String {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970").as_nanos();
    format!("{what}-{now:x}-{}-{}", std::process::id(), LAST.fetch_add(1, Ordering::Relaxed))
}

/// Takes the cluster lock, exclusive or shared.
fn lock_cluster(alone: bool) -> File {
    let path = std::env::temp_dir().join("cursus-real-broker-tests.lock");
    let file = File::options().create(true).truncate(false).write(true).open(&path).expect("a file to lock");
    if alone { file.lock() } else { file.lock_shared() }.expect("a lock");
    file
}
