//! Topics with their partitions, leaders and policies, and each partition's log and producer sequence numbers.

mod layout;
mod log;
mod producers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use cursus_assignment::TopicId;
use cursus_nonpoison::Mutex;
use cursus_wire::{partition_of, quote};
use tokio::time::Instant;

pub(crate) use layout::{Layout, MAX_PAGE_BYTES, Slices, to_entry, to_record};
pub(crate) use log::{Bounds, Log, TransactionKey};
pub(crate) use producers::Producers;

use crate::watch;

/// The partition limit per topic, which keeps a mistyped count from exhausting memory.
pub(crate) const MAX_PARTITIONS: u32 = 10_000;

/// A partition's log with its own lock, so that partitions do not block each other.
#[derive(Debug)]
pub(crate) struct PartitionLog {
    inner: Mutex<Contents>,
    /// Publishes the log's end offset, to wake the streams and long polls that wait for records.
    end: watch::Sender<u64>,
}

#[derive(Debug)]
struct Contents {
    log: Log,
    producers: Producers,
}

impl PartitionLog {
    fn new(log: Log) -> Self {
        Self { inner: Mutex::new(Contents { log, producers: Producers::default() }), end: watch::Sender::new(0) }
    }

    pub(crate) fn copy(&self) -> Self {
        Self::new(self.read(Log::clone))
    }

    pub(crate) fn read<T>(&self, look: impl FnOnce(&Log) -> T) -> T {
        look(&self.inner.lock().log)
    }

    /// Modifies the log and wakes the readers that wait for records.
    pub(crate) fn write<T>(&self, change: impl FnOnce(&mut Log, &mut Producers) -> T) -> T {
        let mut inner = self.inner.lock();
        let Contents { log, producers } = &mut *inner;
        let done = change(log, producers);
        let end = log.end();
        drop(inner);
        self.end.send_replace(end);
        done
    }

    pub(crate) fn end(&self) -> u64 {
        self.read(Log::end)
    }

    pub(crate) fn watch_end(&self) -> watch::Receiver<u64> {
        self.end.subscribe()
    }
}

#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) log_handle: Arc<PartitionLog>,
    /// The index of the broker that leads this partition.
    pub(crate) leader: usize,
    /// The leader epoch; always 0 on a standalone broker.
    pub(crate) epoch: u64,
    /// The end offset that lagging followers report.
    pub(crate) follower_end: u64,
    /// With `stale_leadership`, the log as it was when a broker last went down as its leader, by broker index.
    pub(crate) copies: BTreeMap<usize, Arc<PartitionLog>>,
}

/// A partition's leader, as a broker index, and its leader epoch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leader {
    pub(crate) broker: usize,
    pub(crate) epoch: u64,
}

/// A topic's policy. The cleanup and retention settings are reported but not enforced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) cleanup: String,
    pub(crate) partitioner: String,
    pub(crate) auth: String,
    pub(crate) read_acl: String,
    pub(crate) write_acl: String,
    pub(crate) retention_hours: i64,
    pub(crate) retention_bytes: i64,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            cleanup: "delete".to_owned(),
            partitioner: "hash_key".to_owned(),
            auth: "open".to_owned(),
            read_acl: String::new(),
            write_acl: String::new(),
            retention_hours: 0,
            retention_bytes: 0,
        }
    }
}

/// Formats the policy fields as they appear in the replies of CREATE and METADATA.
impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cleanup, partitioner, auth, read_acl, write_acl, retention_hours, retention_bytes } = self;
        write!(f, "cleanup_policy={cleanup} partitioner={partitioner} auth_policy={auth} read_acl={read_acl} ")?;
        write!(f, "write_acl={write_acl} retention_hours={retention_hours} retention_bytes={retention_bytes}")
    }
}

#[derive(Debug)]
pub(crate) struct Topic {
    /// The topic's unique id. A topic that is deleted and created again gets a new one.
    pub(crate) id: TopicId,
    /// The topic's revision. It starts at 1, and is incremented by each truncation and each change of the partition
    /// count or policy.
    pub(crate) revision: u64,
    /// Starts at 1, and is incremented each time the topic is truncated.
    pub(crate) lifecycle_epoch: u64,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) policy: Policy,
    /// Whether the sequence numbers of producers are checked.
    pub(crate) idempotent: bool,
    /// The `event_sourcing` flag of CREATE. It has no effect, because event sourcing is not implemented.
    pub(crate) event_sourcing: bool,
    /// The `replication_factor` of CREATE. It has no effect, because all brokers share one log.
    pub(crate) replication_factor: u32,
    /// Wire v2: how many brokers must be running to accept `acks=all`, if the topic overrides the cluster's option.
    pub(crate) min_in_sync_replicas: Option<usize>,
    /// The time from which all brokers know the topic. Before then, only the Raft leader does.
    pub(crate) known_from: Instant,
    /// The round-robin counter for records without a key or partition.
    round_robin: u64,
}

impl Topic {
    /// Returns the number of partitions.
    pub(crate) fn count(&self) -> u32 {
        self.partitions.len() as u32
    }

    pub(crate) fn partition(&self, partition: u32) -> Option<&Partition> {
        self.partitions.get(partition as usize)
    }

    /// Returns each partition's leader and leader epoch.
    pub(crate) fn leaders(&self) -> Vec<Leader> {
        self.partitions.iter().map(|partition| Leader { broker: partition.leader, epoch: partition.epoch }).collect()
    }

    /// Chooses a record's partition: by key hash if it has a key and the topic's partitioner is `hash_key`, otherwise
    /// round-robin.
    pub(crate) fn choose(&mut self, key: &[u8]) -> u32 {
        let count = u64::from(self.count()).max(1);
        if self.policy.partitioner == "hash_key" && !key.is_empty() {
            return partition_of(key, self.count());
        }
        let round_robin = self.round_robin;
        self.round_robin += 1;
        (round_robin % count) as u32
    }
}

#[derive(Debug, Default)]
pub(crate) struct Topics {
    topics: BTreeMap<String, Topic>,
    /// A snapshot of the topics for the subscription groups' assignor.
    image: Arc<cursus_assignment::Topics>,
    last_id: u64,
    layout: Layout,
}

impl Topics {
    pub(crate) fn new(layout: Layout) -> Self {
        Self { layout, ..Self::default() }
    }

    /// Replaces a topic's logs with empty ones. Open streams keep the old logs and receive nothing more.
    pub(super) fn truncate(&mut self, name: &str) {
        let Some(topic) = self.topics.get_mut(name) else { return };
        topic.revision += 1;
        topic.lifecycle_epoch += 1;
        for (number, partition) in (0..).zip(&mut topic.partitions) {
            partition.log_handle = Arc::new(PartitionLog::new(Log::new(self.layout, name, number)));
            partition.follower_end = 0;
            partition.copies.clear();
        }
    }

    pub(crate) fn get(&self, topic: &str) -> Option<&Topic> {
        self.topics.get(topic)
    }

    pub(crate) fn get_mut(&mut self, topic: &str) -> Option<&mut Topic> {
        self.topics.get_mut(topic)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Topic)> {
        self.topics.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&String, &mut Topic)> {
        self.topics.iter_mut()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    pub(crate) fn image(&self) -> &Arc<cursus_assignment::Topics> {
        &self.image
    }

    pub(crate) fn remove(&mut self, topic: &str) -> bool {
        Arc::make_mut(&mut self.image).remove(topic);
        self.topics.remove(topic).is_some()
    }

    /// Creates a topic, or adds partitions. Leaders are assigned round-robin so that tests can predict them; real
    /// brokers use a hash of their addresses.
    pub(crate) fn create(&mut self, name: &str, partitions: u32, brokers: usize, known_from: Instant) -> &mut Topic {
        self.last_id += 1;
        let id = TopicId(self.last_id);
        let topic = self.topics.entry(name.to_owned()).or_insert_with(|| Topic {
            id,
            revision: 0,
            lifecycle_epoch: 1,
            partitions: Vec::new(),
            policy: Policy::default(),
            idempotent: false,
            event_sourcing: false,
            replication_factor: 3,
            min_in_sync_replicas: None,
            known_from,
            round_robin: 0,
        });

        if topic.count() < partitions {
            topic.revision += 1;
        }
        while topic.count() < partitions {
            let leader = topic.partitions.len() % brokers.max(1);
            topic.partitions.push(Partition {
                log_handle: Arc::new(PartitionLog::new(Log::new(self.layout, name, topic.count()))),
                leader,
                epoch: u64::from(brokers > 1),
                follower_end: 0,
                copies: BTreeMap::new(),
            });
        }
        Arc::make_mut(&mut self.image).insert(topic.id, name, topic.count());
        topic
    }
}

/// Validates a topic name, with the real broker's error texts.
pub(crate) fn check_name(topic: &str) -> Result<(), String> {
    if topic.len() > 249 {
        return Err("topic name exceeds 249 bytes".to_owned());
    }
    if topic == "." || topic == ".." {
        return Err(format!("invalid topic name {topic:?}"));
    }
    if topic.is_empty() {
        return Err("topic name is empty".to_owned());
    }
    if !topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-=".contains(&byte)) {
        return Err(format!("topic name {} contains unsupported characters", quote(topic)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;

    fn now() -> Instant {
        Clock::new().now()
    }

    #[test]
    fn partition_is_chosen_by_key_hash_or_round_robin() {
        let mut topics = Topics::default();
        let topic = topics.create("t", 3, 1, now());
        assert_eq!([(); 4].map(|()| topic.choose(b"")), [0, 1, 2, 0]);
        // FNV-1a of "a" is af63dc4c8601ec8c.
        assert_eq!(u64::from(topic.choose(b"a")), 0xaf63_dc4c_8601_ec8c % 3);
        topic.policy.partitioner = "round_robin".to_owned();
        assert_eq!(topic.choose(b"a"), 1);
    }

    #[test]
    fn every_broker_leads_some_partitions() {
        let mut topics = Topics::default();
        let topic = topics.create("t", 5, 3, now());
        assert_eq!(
            topic.partitions.iter().map(|p| (p.leader, p.epoch)).collect::<Vec<_>>(),
            [(0, 1), (1, 1), (2, 1), (0, 1), (1, 1)]
        );
        assert_eq!(topics.create("t", 6, 3, now()).count(), 6);
    }

    #[test]
    fn invalid_names_get_the_real_brokers_errors() {
        assert_eq!(check_name("a.b_c-1"), Ok(()));
        assert_eq!(check_name("b/2").unwrap_err(), "topic name \"b/2\" contains unsupported characters");
        assert_eq!(check_name("..").unwrap_err(), "invalid topic name \"..\"");
        assert_eq!(check_name(&"x".repeat(250)).unwrap_err(), "topic name exceeds 249 bytes");
    }
}
