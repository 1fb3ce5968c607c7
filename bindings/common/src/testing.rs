//! Wrappers for the embedded test cluster and its transactional writer, shared by all bindings.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use cursus_consumer::{BrokerError, Error, ErrorKind, GroupMetadata, Result, Topic};
use cursus_embedded::control_port::{Failure, Session};
use cursus_embedded::{
    Cluster, ControlError, Meaning, NewRecord, Options, TransactionalWriter, WriterError, partition_of,
};
use cursus_nonpoison::Mutex;
use serde_json::{Map, Value};
use tokio::time::sleep;

use crate::client::{PartitionRef, by_partition};
use crate::fork::ForkGuard;
use crate::timeout::Timeout;

/// The interval at which [`until`] checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The default timeout of the test cluster's waits.
pub const DEFAULT_TIMEOUT: Timeout = Timeout::from_duration(Duration::from_secs(10));

/// An error of the cluster or a writer, which the binding converts to an exception or a code.
#[derive(Debug)]
pub enum ClusterError {
    /// An error that the binding reports like any consumer error, by its `ErrorKind`.
    Consumer(Error),
    /// Like the `Consumer` variant, together with the broker's error response that caused the error.
    Broker(Error, BrokerError),
    /// An operating system error.
    System(io::Error),
    /// A newer writer with the same transactional id fenced this one. Holds the error message.
    Fenced(String),
}

impl ClusterError {
    fn consumer(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self::Consumer(Error::new(kind, message))
    }
}

impl From<Error> for ClusterError {
    fn from(error: Error) -> Self {
        Self::Consumer(error)
    }
}

impl From<ControlError> for ClusterError {
    fn from(error: ControlError) -> Self {
        let kind = match &error {
            ControlError::Listen { source, .. } => {
                return Self::System(io::Error::new(source.kind(), error.to_string()));
            }
            ControlError::BrokerState { .. }
            | ControlError::Down { .. }
            | ControlError::Paused { .. }
            | ControlError::NoPeers { .. }
            | ControlError::Stopped => ErrorKind::InvalidState,
            _ => ErrorKind::InvalidArgument,
        };
        Self::consumer(kind, error.to_string())
    }
}

impl From<Failure> for ClusterError {
    fn from(failure: Failure) -> Self {
        let kind = match failure {
            Failure::Refused(error) => return error.into(),
            Failure::Failed { kind, .. } => kind,
        };
        let kind = match kind {
            "timed_out" => ErrorKind::TimedOut,
            "internal" => ErrorKind::Internal,
            _ => ErrorKind::InvalidArgument,
        };
        Self::consumer(kind, failure.to_string())
    }
}

impl From<WriterError> for ClusterError {
    fn from(error: WriterError) -> Self {
        let message = error.to_string();
        let kind = match error {
            WriterError::Fenced { .. } => return Self::Fenced(message),
            WriterError::Refused { error, .. } => {
                let kind = match error.meaning() {
                    Meaning::OffsetRegression => ErrorKind::OffsetRegression,
                    _ => ErrorKind::Broker,
                };
                // A refusal has the same code and fields, whichever brokers passed it on. The message has every layer.
                return Self::Broker(Error::new(kind, message), error.root_cause().unwrap_or(error));
            }
            WriterError::InvalidArgument(_) => ErrorKind::InvalidArgument,
            WriterError::InvalidState(_) => ErrorKind::InvalidState,
            WriterError::OutcomeUnknown { .. } => ErrorKind::CommitOutcomeUnknown,
            _ => ErrorKind::TimedOut,
        };
        Self::consumer(kind, message)
    }
}

/// The names that [`set_option`] accepts.
pub fn numeric_options() -> Vec<&'static str> {
    ["wire_version", "record_version", "cooperative_groups", "strict_cooperative_groups", "min_in_sync_replicas"]
        .into_iter()
        .chain(Options::default().times().into_iter().map(|(name, _)| name))
        .collect()
}

/// Sets a numeric cluster option by name: a version, a count, a flag (0 or 1) or a duration in milliseconds.
pub fn set_option(options: &mut Options, name: &str, value: u64) -> Result<()> {
    let invalid = |message: String| Error::new(ErrorKind::InvalidArgument, message);
    match name {
        "wire_version" => options.wire_version = value.try_into().map_err(invalid)?,
        "record_version" => {
            let too_large = |_| invalid(format!("record version {value} does not exist: use 2 or 3"));
            options.record_version = value.try_into().map_err(too_large)?;
        }
        "cooperative_groups" | "strict_cooperative_groups" if value > 1 => {
            return Err(invalid(format!("{name} is {value}: it must be 0 or 1")));
        }
        "cooperative_groups" => options.cooperative_groups = value == 1,
        "strict_cooperative_groups" => options.strict_cooperative_groups = value == 1,
        "min_in_sync_replicas" => options.min_in_sync_replicas = value.try_into().unwrap_or(usize::MAX),
        _ => {
            let is_known = options.set_time(name, value);
            if !is_known {
                let names = numeric_options().join(", ");
                return Err(invalid(format!("there is no option {name:?}: choose from {names}")));
            }
        }
    }
    Ok(())
}

/// An embedded cluster with a fork guard.
#[derive(Debug)]
pub struct TestCluster {
    session: ForkGuard<Session>,
    /// The round-robin counter per topic, for records that have neither a key nor a partition.
    round_robin: Mutex<BTreeMap<String, usize>>,
}

impl TestCluster {
    /// Starts a cluster.
    pub async fn start(options: Options) -> Result<Self, ClusterError> {
        match Cluster::start(options).await {
            Ok(cluster) => Ok(Self { session: ForkGuard::new(Session::new(cluster)), round_robin: Mutex::default() }),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Err(ClusterError::consumer(ErrorKind::InvalidArgument, error.to_string()))
            }
            Err(error) => Err(ClusterError::System(error)),
        }
    }

    /// Returns the cluster, or [`ErrorKind::Forked`] in a forked child.
    pub fn cluster(&self) -> Result<&Cluster> {
        self.session.get().map(Session::cluster)
    }

    /// Runs a command of the embedded cluster's control interface, such as `kill_broker`, and returns its JSON result.
    pub async fn call(&self, command: &str, arguments: Map<String, Value>) -> Result<Value, ClusterError> {
        Ok(self.session.get()?.call(command, arguments).await?)
    }

    /// Appends records and returns the new end offset of each partition written to. Without `partition`, records with a
    /// key are partitioned by its hash, and the others round-robin.
    pub fn produce(
        &self,
        topic: &str,
        records: Vec<NewRecord>,
        partition: Option<u32>,
    ) -> Result<BTreeMap<u32, u64>, ClusterError> {
        let cluster = self.cluster()?;
        // An unknown topic has no partitions. Count 1 to avoid a division by zero; `cluster.produce` below then returns
        // the error.
        let count = cluster.end_offsets(topic).len().max(1);
        let mut round_robin = self.round_robin.lock();
        let counter = round_robin.entry(topic.to_owned()).or_default();

        let mut batches: BTreeMap<u32, PartitionRecords> = BTreeMap::new();
        for (i, record) in records.into_iter().enumerate() {
            let target = match partition {
                Some(partition) => partition,
                None if !record.key.is_empty() => partition_of(&record.key, count as u32),
                None => {
                    let turn = *counter;
                    *counter += 1;
                    (turn % count) as u32
                }
            };
            let batch = batches.entry(target).or_default();
            batch.indices.push(i);
            batch.records.push(record);
        }

        let mut ends = BTreeMap::new();
        for (target, PartitionRecords { indices, records }) in batches {
            let end = cluster.produce(topic, target, records).map_err(|error| with_original_index(error, &indices))?;
            ends.insert(target, end);
        }
        Ok(ends)
    }
}

/// The records that one call of `produce` writes to one partition.
#[derive(Default)]
struct PartitionRecords {
    /// Each record's position in the caller's list.
    indices: Vec<usize>,
    records: Vec<NewRecord>,
}

/// One topic's offsets in a transaction, by partition number, with the group metadata that names that topic.
pub struct TopicOffsets {
    metadata: GroupMetadata,
    offsets: BTreeMap<u32, u64>,
}

/// Splits a transaction's offsets by topic. If the metadata names a topic, all must belong to it.
pub fn transaction_offsets(metadata: &GroupMetadata, offsets: Vec<(PartitionRef, u64)>) -> Result<Vec<TopicOffsets>> {
    let named = if metadata.topic.is_empty() { None } else { Some(Topic::new(&metadata.topic)?) };
    let mut topics: BTreeMap<_, _> = named.iter().map(|topic| (topic.clone(), BTreeMap::new())).collect();
    for (partition, offset) in by_partition(offsets, named.as_slice())? {
        if named.as_ref().is_some_and(|topic| *topic != partition.topic) {
            let message = format!("{partition} does not belong to the group's topic {}", metadata.topic);
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        topics.entry(partition.topic).or_default().insert(partition.partition, offset);
    }
    let of_topic = |topic: Topic| GroupMetadata { topic: topic.to_string(), ..metadata.clone() };
    Ok(topics.into_iter().map(|(topic, offsets)| TopicOffsets { metadata: of_topic(topic), offsets }).collect())
}

/// Adds each topic's offsets to the writer's transaction.
pub async fn send_offsets(writer: &mut TransactionalWriter, topics: Vec<TopicOffsets>) -> Result<(), WriterError> {
    for TopicOffsets { metadata, offsets } in topics {
        writer.send_offsets(&metadata, offsets).await?;
    }
    Ok(())
}

/// Waits until `condition` returns true. It is checked periodically, because nothing signals when its result changes.
pub async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Converts the record index in an error from a position within one partition's records to a position in the caller's
/// list.
fn with_original_index(error: ControlError, indices: &[usize]) -> ControlError {
    match error {
        ControlError::RecordTooLarge { index, problem } => {
            ControlError::RecordTooLarge { index: indices.get(index).copied().unwrap_or(index), problem }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use cursus_embedded::Options;
    use std::pin::pin;

    use serde_json::json;

    use super::*;
    use crate::future::blocking::block_for;

    fn block<T>(future: impl Future<Output = T>) -> T {
        block_for(pin!(future), Duration::from_secs(10)).expect("it completes")
    }

    fn kind(failed: ClusterError) -> (ErrorKind, String) {
        match failed {
            ClusterError::Consumer(error) => (error.kind(), error.to_string()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn command_errors_map_to_consumer_error_kinds() {
        let test = block(TestCluster::start(Options { brokers: 2, ..Options::default() })).unwrap();
        let call =
            |command, arguments| block(test.call(command, serde_json::from_value(arguments).unwrap())).map_err(kind);
        assert_eq!(call("create_topic", json!({"name": "t", "partitions": 2})), Ok(json!(true)));
        for (command, arguments, expected, message) in [
            ("kill_broker", json!({"broker": 2}), ErrorKind::InvalidArgument, "no broker 2; there are 2"),
            ("kill_broker", json!({"broker": -1}), ErrorKind::InvalidArgument, "\"broker\" must be a whole number"),
            ("restart_broker", json!({"broker": 0}), ErrorKind::InvalidState, "broker 0 is running already"),
            ("release", json!({"hold": 1}), ErrorKind::InvalidArgument, "no hold 1"),
            (
                "wait_for_members",
                json!({"group": "g", "count": 1, "timeout_ms": 1}),
                ErrorKind::TimedOut,
                "timed out after 1 ms",
            ),
        ] {
            let (kind, text) = call(command, arguments).unwrap_err();
            assert!(kind == expected && text.contains(message), "{command}: {kind:?} {text}");
        }
        let port = test.cluster().unwrap().brokers()[0].rsplit_once(':').unwrap().1.parse().unwrap();
        let taken = block(TestCluster::start(Options { brokers: 1, port: Some(port), ..Options::default() }));
        assert!(matches!(taken, Err(ClusterError::System(_))), "{taken:?}");
        block(test.cluster().unwrap().stop());
    }

    #[test]
    fn produce_partitions_by_key_or_round_robin_and_reports_original_indices() {
        let test = block(TestCluster::start(Options { brokers: 1, ..Options::default() })).unwrap();
        test.cluster().unwrap().create_topic("t", 3).unwrap();
        let records = |key: &'static str| -> Vec<NewRecord> { (0..6).map(|i| (key, i.to_string()).into()).collect() };
        assert_eq!(test.produce("t", records(""), None).unwrap(), BTreeMap::from([(0, 2), (1, 2), (2, 2)]));
        // The round-robin position carries over between calls.
        assert_eq!(test.produce("t", records("").split_off(5), None).unwrap(), BTreeMap::from([(0, 3)]));
        assert_eq!(test.produce("t", records("").split_off(5), None).unwrap(), BTreeMap::from([(1, 3)]));
        // A key maps to the same partition as on a broker.
        assert_eq!(test.produce("t", records("k"), None).unwrap(), BTreeMap::from([(partition_of(b"k", 3), 8)]));
        let mut large = records("");
        large[4].key = vec![b'k'; 70_000].into();
        let (_, text) = kind(test.produce("t", large, Some(1)).unwrap_err());
        assert!(text.starts_with("record 4 has a key of 70000"), "{text}");
        let (kind, text) = kind(test.produce("other", records(""), None).unwrap_err());
        assert!(kind == ErrorKind::InvalidArgument && text.contains("no topic \"other\""), "{text}");
        block(test.cluster().unwrap().stop());
    }
}
