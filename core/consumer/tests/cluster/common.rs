//! Shared fixtures: clusters, consumers and waits with a timeout. Clusters speak Wire v2 unless a test names a version.
#![allow(dead_code, unreachable_pub)] // Each test file uses its part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::driver::RebalanceEvent;
use cursus_consumer::{Batch, Consumer, Environment, ErrorKind, Settings, State, Topic, TopicPartition, Value};
pub use cursus_embedded::WireVersion::{V1, V2};
use cursus_embedded::{Cluster, Options, SubscriptionGroups, TransactionalWriter, WireVersion};
use tokio::time::timeout;

/// The timeout for expected events. It is generous so that slow machines do not cause failures.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// A timeout that a test lets expire, but only after something else has happened. It outlasts a stall of the process.
pub const SHORT_TIMEOUT: Duration = Duration::from_millis(SHORT_TIMEOUT_MS);
pub const SHORT_TIMEOUT_MS: u64 = 2_000;

/// Options whose timeouts are long enough that neither a session nor a held request expires by itself.
pub fn cluster_options(brokers: usize) -> Options {
    Options {
        brokers,
        session_timeout: Duration::from_secs(60),
        request_timeout: Duration::from_secs(600),
        expiry_check: Duration::from_millis(100),
        leader_election: Duration::from_millis(100),
        ..Options::default()
    }
}

pub async fn start_cluster(options: Options) -> Cluster {
    Cluster::start(options).await.expect("a cluster on loopback")
}

pub async fn cluster(brokers: usize) -> Cluster {
    start_cluster(cluster_options(brokers)).await
}

/// A cluster with subscription groups, which only Wire v1 has.
pub async fn subscription_cluster(groups: SubscriptionGroups) -> Cluster {
    let options = Options {
        subscription_groups: Some(groups),
        session_timeout: Duration::from_secs(60),
        leader_election: Duration::from_millis(100),
        ..Options::default()
    };
    Cluster::start(Options { wire_version: V1, ..options }).await.expect("a cluster on loopback")
}

/// A cluster with a topic `t` that has records `0..count` spread over its partitions.
pub async fn cluster_with(brokers: usize, partitions: u32, count: u64) -> Cluster {
    cluster_on(V2, brokers, partitions, count).await
}

/// Like [`cluster_with`], on a given wire version.
pub async fn cluster_on(version: WireVersion, brokers: usize, partitions: u32, count: u64) -> Cluster {
    let config = Options { wire_version: version, ..cluster_options(brokers) };
    let cluster = Cluster::start(config).await.expect("a cluster on loopback");
    cluster.create_topic("t", partitions).unwrap();
    if count > 0 {
        cluster.fill("t", count, 100).unwrap();
    }
    cluster
}

/// Returns settings for topic `t` and group `g` with short intervals, overridden by `more`.
pub fn settings(cluster: &Cluster, more: &[(&str, Value)]) -> Settings {
    Settings::from_values(setting_values(cluster, more)).expect("valid settings")
}

pub fn setting_values(cluster: &Cluster, more: &[(&str, Value)]) -> BTreeMap<String, Value> {
    let mut all: BTreeMap<String, Value> = BTreeMap::from([
        ("brokers".into(), Value::List(cluster.brokers())),
        ("topic".into(), "t".into()),
        ("group_id".into(), "g".into()),
        ("heartbeat_interval_ms".into(), 50u64.into()),
        ("retry_backoff_ms".into(), 10u64.into()),
        ("retry_backoff_max_ms".into(), 100u64.into()),
        ("enable_auto_commit".into(), false.into()),
        ("fetch_wait_ms".into(), 100u64.into()),
        ("mode".into(), mode().into()),
    ]);
    all.extend(more.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
    all
}

/// Like [`consumer_with`], for a manual assignment.
pub fn without_group(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let mut values = setting_values(cluster, more);
    values.remove("group_id");
    consumer_from(values)
}

pub fn consumer_from(values: BTreeMap<String, Value>) -> Arc<Consumer> {
    Arc::new(Consumer::new(Settings::from_values(values).expect("valid settings"), Environment::current()))
}

/// Commits a transaction of `count` records in partition 0 of topic `t`, whose marker takes a further offset.
pub async fn commit_transaction(cluster: &Cluster, count: u64) {
    open_transaction(cluster, count).await.commit().await.unwrap();
}

pub async fn open_transaction(cluster: &Cluster, count: u64) -> TransactionalWriter {
    let id = format!("writer-{}", cluster.end_offsets("t")[&0]);
    let mut writer = TransactionalWriter::new(cluster.brokers(), &id).unwrap();
    writer.begin().await.unwrap();
    for number in 0..count {
        writer.publish("t", "", &number.to_string(), Some(0)).await.unwrap();
    }
    writer
}

pub fn consumer_with(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    Arc::new(Consumer::new(settings(cluster, more), Environment::current()))
}

pub fn consumer(cluster: &Cluster) -> Arc<Consumer> {
    consumer_with(cluster, &[])
}

pub fn tp(partition: u32) -> TopicPartition {
    named("t", partition)
}

/// A partition of any topic.
pub fn named(topic: &str, partition: u32) -> TopicPartition {
    TopicPartition::new(Topic::new(topic).unwrap(), partition)
}

/// Returns a predicate for a running consumer with `count` assigned partitions.
pub fn has(count: usize) -> impl Fn(&Consumer) -> bool {
    move |consumer| consumer.state() == State::Running && consumer.assignment().len() == count
}

/// Awaits a future, and panics with `what` if it times out.
pub async fn within_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    match timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("still waiting after {TIMEOUT:?}: {what}"),
    }
}

/// Moves the clock of the consumers and the cluster forward. It needs a single-threaded runtime.
pub async fn skip_time(duration: Duration) {
    /// Restarts the clock even if the future is dropped while `advance` yields.
    struct Resume;

    impl Drop for Resume {
        fn drop(&mut self) {
            tokio::time::resume();
        }
    }

    tokio::time::pause();
    let _resume = Resume;
    tokio::time::advance(duration).await;
}

/// Awaits a call that has the [`SHORT_TIMEOUT`], and skips that time once `command` has been received `count` times.
pub async fn expire_after<T>(cluster: &Cluster, command: &str, count: usize, call: impl Future<Output = T>) -> T {
    let expire = async {
        cluster.wait_for(command, |cluster| received(cluster, command) >= count).await;
        skip_time(SHORT_TIMEOUT).await;
    };
    within_timeout("the call to time out", async { tokio::join!(call, expire).0 }).await
}

/// Waits until a condition on the consumer holds. Panics with `what` if it times out.
pub async fn wait_until(what: &str, consumer: &Consumer, mut condition: impl FnMut(&Consumer) -> bool) {
    within_timeout(what, async {
        while !condition(consumer) {
            // Also recheck periodically, because not every statistics change sends a notification.
            let _ = timeout(Duration::from_millis(10), consumer.driver().changed()).await;
        }
    })
    .await;
}

/// Waits for the next event of a listening consumer.
pub async fn next_event(consumer: &Consumer) -> RebalanceEvent {
    within_timeout("a rebalance event", async {
        loop {
            let changed = consumer.driver().changed();
            if let Some(event) = consumer.driver().next_rebalance() {
                return event;
            }
            changed.await;
        }
    })
    .await
}

/// The offsets received per partition, in delivery order.
#[derive(Default, Debug)]
pub struct Seen(pub BTreeMap<TopicPartition, Vec<u64>>);

impl Seen {
    pub fn add(&mut self, batch: &Batch) {
        for record in batch.iter() {
            self.0.entry(record.partition().clone()).or_default().push(record.offset());
        }
    }

    pub fn distinct(&self) -> u64 {
        self.0.values().map(|offsets| offsets.iter().collect::<BTreeSet<_>>().len() as u64).sum()
    }

    pub fn total(&self) -> u64 {
        self.0.values().map(|offsets| offsets.len() as u64).sum()
    }

    /// Asserts that each partition's offsets are consecutive, without duplicates.
    pub fn assert_exactly_in_order(&self) {
        for (partition, offsets) in &self.0 {
            let first = offsets.first().copied().unwrap_or(0);
            let expected: Vec<u64> = (first..first + offsets.len() as u64).collect();
            assert_eq!(offsets, &expected, "{partition} was not read in order, each record once");
        }
    }
}

/// Polls until `count` distinct records were seen, ignoring rebalancing errors.
pub async fn read(consumer: &Consumer, seen: &mut Seen, count: u64) {
    within_timeout(&format!("{count} records"), async {
        while seen.distinct() < count {
            match consumer.poll(Some(Duration::from_secs(5))).await {
                Ok(batch) => seen.add(&batch),
                Err(error) if error.kind() == ErrorKind::Rebalancing => {}
                Err(error) => panic!("poll failed: {error:?}; seen {}; {:#?}", seen.distinct(), consumer.statistics()),
            }
        }
    })
    .await;
}

/// The offsets that commit every polled record.
pub fn polled(consumer: &Consumer) -> BTreeMap<TopicPartition, u64> {
    let partitions = consumer.statistics().partitions.into_iter();
    let uncommitted = partitions.filter(|(_, partition)| partition.position > partition.committed.unwrap_or(0));
    uncommitted.map(|(name, partition)| (name, partition.position)).collect()
}

/// Starts a consumer and waits until it has buffered all records of `t`.
pub async fn fetched(cluster: &Cluster, consumer: &Consumer) {
    started(consumer).await;
    let ends = cluster.end_offsets("t");
    wait_until("everything to be fetched", consumer, |consumer| {
        consumer.statistics().partitions.iter().all(|(p, partition)| partition.fetched == ends[&p.partition])
    })
    .await;
}

/// Makes retention overtake the fetcher: once partition 0 is buffered, appends 50 records and deletes offsets below 40.
pub async fn overtake_by_retention(cluster: &Cluster, consumer: &Consumer) {
    fetched(cluster, consumer).await;
    cluster.pause_broker(0).unwrap();
    cluster.fill("t", 50, 10).unwrap();
    cluster.delete_records("t", 0, 40).unwrap();
    cluster.resume_broker(0).unwrap();
    let moved = |c: &Consumer| c.statistics().partitions[&tp(0)].fetched >= 40;
    wait_until("the offset reset", consumer, moved).await;
}

/// The fetch mode under test, from `CURSUS_TEST_MODE`. `make test-all` runs both. The default, `auto`, is the same as `polling`.
pub fn mode() -> &'static str {
    match std::env::var("CURSUS_TEST_MODE").as_deref() {
        Ok("polling") | Err(_) => "polling",
        Ok("streaming") => "streaming",
        Ok(other) => panic!("CURSUS_TEST_MODE is {other:?}: use polling or streaming"),
    }
}

/// Whether the fetch mode under test uses streams once it has caught up.
pub fn streams() -> bool {
    mode() != "polling"
}

/// The command that reads in this mode.
pub fn fetch_command() -> &'static str {
    if streams() { "STREAM" } else { "CONSUME" }
}

pub async fn started(consumer: &Consumer) {
    let result = within_timeout("the first assignment", consumer.start(Some(TIMEOUT))).await;
    result.unwrap_or_else(|error| panic!("start failed: {error:?}"));
    assert_eq!(consumer.state(), State::Running);
}

pub async fn closed(consumer: &Consumer) {
    within_timeout("close", consumer.close(None)).await;
    assert_eq!(consumer.state(), State::Closed);
}

/// How often a command was received, by any broker.
pub fn received(cluster: &Cluster, command: &str) -> usize {
    cluster.requests().iter().filter(|request| request.command == command).count()
}

/// How often the coordinator of a group was looked up, apart from the scratch groups under which Wire v2 reads.
pub fn coordinator_lookups(cluster: &Cluster) -> usize {
    let requests = cluster.requests();
    requests.iter().filter(|request| request.command == "FIND_COORDINATOR" && !request.text.contains('~')).count()
}

/// Returns an address that refuses connections. Port 1 is never allocated dynamically, so no other test's broker can
/// have it.
pub fn dead_address() -> String {
    "127.0.0.1:1".to_owned()
}
