//! Test controls for topics, their records and their partition leaders.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use cursus_wire::batch::{self, Record, RecordDetails};
use cursus_wire::binary::record::Entry;
use cursus_wire::command::Outcome;

use super::handle::Cluster;
use super::lookup::{self, check_broker, topic};
use crate::error::ControlError;
use crate::options::Options;
use crate::state::topics::{Layout, MAX_PARTITIONS, PartitionLog, Topic, TransactionKey, check_name, to_record};
use crate::state::transactions::{COORDINATOR_EPOCH, append_marker};

/// The producer id of records written by [`Cluster::produce`] and [`Cluster::fill`].
const PRODUCER: &[u8] = b"embedded";

/// A record for a test to append to a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewRecord {
    /// The key; empty for none. At most 65,535 bytes.
    pub key: Bytes,
    /// The payload. At most 16 MiB, or 64 MiB on Wire v2. The same limit applies to a whole fetch reply, so a value
    /// close to it can be written but not fetched.
    pub value: Bytes,
}

impl NewRecord {
    fn as_written(&self) -> Record<'_> {
        Record { producer_id: PRODUCER, key: &self.key, value: &self.value, ..Record::default() }
    }
}

/// Splits `count` records into chunks of about 8 MiB, each of which takes a few milliseconds to write.
fn slices(count: u64, value_size: usize) -> impl Iterator<Item = Range<u64>> {
    let length = ((1 << 23) / (value_size as u64 + 64)).max(1);
    let slice = move |from: u64| from..count.min(from.saturating_add(length));
    std::iter::successors(Some(slice(0)), move |last| (last.end < count).then(|| slice(last.end)))
}

fn check_sizes(options: &Options, records: &[NewRecord]) -> Result<(), ControlError> {
    for (index, record) in records.iter().enumerate() {
        if record.key.len() > usize::from(u16::MAX) {
            let problem = format!("a key of {} bytes, over 65,535", record.key.len());
            return Err(ControlError::RecordTooLarge { index, problem });
        }
        check_value_size(options, index, record.value.len())?;
    }
    Ok(())
}

fn check_value_size(options: &Options, index: usize, size: usize) -> Result<(), ControlError> {
    let limit = Layout::of(options).frame_limit();
    if size > limit {
        let problem = format!("a value of {size} bytes, over {} MiB", limit >> 20);
        return Err(ControlError::RecordTooLarge { index, problem });
    }
    Ok(())
}

impl<K: Into<Bytes>, V: Into<Bytes>> From<(K, V)> for NewRecord {
    fn from((key, value): (K, V)) -> Self {
        Self { key: key.into(), value: value.into() }
    }
}

impl Cluster {
    /// Creates a topic, or adds partitions to an existing one. Leaders are assigned round-robin, starting at broker 0.
    ///
    /// # Errors
    ///
    /// The name is invalid, the partition count is out of range or below the current count, or the cluster was stopped.
    pub fn create_topic(&self, name: &str, partitions: u32) -> Result<(), ControlError> {
        check_name(name).map_err(|problem| ControlError::InvalidTopic { topic: name.to_owned(), problem })?;
        let invalid =
            |problem: String| Err(ControlError::InvalidPartitions { topic: name.to_owned(), partitions, problem });
        if partitions == 0 || partitions > MAX_PARTITIONS {
            return invalid(format!("the count must be 1 to {MAX_PARTITIONS}"));
        }
        self.control(|state| match state.topics.get(name).map(Topic::count) {
            Some(count) if count > partitions => invalid(format!("it has {count}, and partitions cannot be removed")),
            _ => {
                state.create_topic(name, partitions, self.shared().clock.now());
                Ok(())
            }
        })
    }

    /// Deletes a topic with its records. On Wire v1 its groups keep their members and offsets. On Wire v2 its groups are
    /// deleted, as if their members had expired first.
    ///
    /// # Errors
    ///
    /// No such topic, or the cluster was stopped.
    pub fn delete_topic(&self, name: &str) -> Result<(), ControlError> {
        self.control(|state| {
            topic(state, name)?;
            state.delete_topic(name);
            Ok(())
        })
    }

    /// Empties a topic as Wire v2's TRUNCATE does: offsets restart at 0, and the topic's `lifecycle_epoch` is
    /// incremented. All its groups but subscription groups are deleted, as if their members had expired first.
    ///
    /// # Errors
    ///
    /// No such topic, or the cluster was stopped.
    pub fn truncate_topic(&self, name: &str) -> Result<(), ControlError> {
        self.control(|state| {
            topic(state, name)?;
            state.truncate_topic(name);
            Ok(())
        })
    }

    /// Appends one record whose optional fields are exactly those in `details`, and returns the offset after it. Fields
    /// that the cluster's wire or record version does not support are dropped. Every reader sees the record, whatever
    /// its transaction fields say.
    ///
    /// # Errors
    ///
    /// No such topic or partition, a field is too long, or the cluster was stopped.
    pub fn produce_record(
        &self,
        topic: &str,
        partition: u32,
        record: impl Into<NewRecord>,
        details: RecordDetails<'_>,
    ) -> Result<u64, ControlError> {
        let record = record.into();
        check_sizes(self.options(), std::slice::from_ref(&record))?;
        let entry = Entry { offset: 0, key: &record.key, value: &record.value, details };
        if !batch::fits(&Record { value: &[], ..to_record(&entry) }) {
            let problem = "a producer id, event type or metadata of over 65,535 bytes".to_owned();
            return Err(ControlError::RecordTooLarge { index: 0, problem });
        }
        let offset = self.log_handle(topic, partition)?.write(|log, _| log.append_entry(entry));
        self.shared().changed();
        Ok(offset + 1)
    }

    /// Appends records to a partition and returns the new end offset.
    ///
    /// # Errors
    ///
    /// No such topic or partition, a record is too large, or the cluster was stopped. Nothing is written after an
    /// error.
    pub fn produce<R: Into<NewRecord>>(
        &self,
        topic: &str,
        partition: u32,
        records: impl IntoIterator<Item = R>,
    ) -> Result<u64, ControlError> {
        let log_handle = self.log_handle(topic, partition)?;
        let records: Vec<NewRecord> = records.into_iter().map(Into::into).collect();
        check_sizes(self.options(), &records)?;
        let end = log_handle.write(|log, _| {
            for record in &records {
                log.append(&record.as_written());
            }
            log.end()
        });
        self.shared().changed();
        Ok(end)
    }

    /// Appends the control record of an empty transaction and returns the new end offset. Consumers with
    /// `read_committed` see a gap in the offsets.
    ///
    /// # Errors
    ///
    /// No such topic or partition, or the cluster was stopped.
    pub fn append_marker(&self, topic: &str, partition: u32) -> Result<u64, ControlError> {
        self.append_transaction(topic, partition, &[], Outcome::Commit)
    }

    /// Appends an aborted transaction with its control record and returns the new end offset. Consumers with
    /// `read_committed` see none of it. Real Wire v1 brokers write nothing on abort, although their format allows it.
    ///
    /// # Errors
    ///
    /// No such topic or partition, a record is too large, or the cluster was stopped. Nothing is written after an
    /// error.
    pub fn append_aborted<R: Into<NewRecord>>(
        &self,
        topic: &str,
        partition: u32,
        records: impl IntoIterator<Item = R>,
    ) -> Result<u64, ControlError> {
        let records: Vec<NewRecord> = records.into_iter().map(Into::into).collect();
        check_sizes(self.options(), &records)?;
        self.append_transaction(topic, partition, &records, Outcome::Abort)
    }

    /// Returns a partition's log.
    fn log_handle(&self, topic: &str, partition: u32) -> Result<Arc<PartitionLog>, ControlError> {
        self.check_running()?;
        self.shared().read(|state| Ok(lookup::partition(state, topic, partition)?.log_handle.clone()))
    }

    /// Appends a whole transaction with its control record.
    fn append_transaction(
        &self,
        topic: &str,
        partition: u32,
        records: &[NewRecord],
        outcome: Outcome,
    ) -> Result<u64, ControlError> {
        let end = self.log_handle(topic, partition)?.write(|log, _| {
            let transaction = TransactionKey { id: "embedded".to_owned(), epoch: 0 };
            for record in records {
                log.append_undecided(&transaction, &record.as_written());
            }
            append_marker(log, &transaction, COORDINATOR_EPOCH, outcome);
            log.end()
        });
        self.shared().changed();
        Ok(end)
    }

    /// Appends `count` records of `value_size` bytes, round-robin over all partitions. Record i (from 0) has the key
    /// `i`. Its value is i in 20 digits, padded with dots; a shorter value keeps the last digits.
    ///
    /// # Errors
    ///
    /// No such topic, `value_size` is over 16 MiB (64 MiB on Wire v2), or the cluster was stopped.
    pub fn fill(&self, topic_name: &str, count: u64, value_size: usize) -> Result<(), ControlError> {
        slices(count, value_size).try_for_each(|slice| self.fill_slice(topic_name, slice, value_size))
    }

    /// Like `fill`, but yields to other tasks between chunks.
    pub(crate) async fn fill_async(&self, topic: &str, count: u64, value_size: usize) -> Result<(), ControlError> {
        for slice in slices(count, value_size) {
            self.fill_slice(topic, slice, value_size)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn fill_slice(&self, topic_name: &str, slice: Range<u64>, value_size: usize) -> Result<(), ControlError> {
        self.check_running()?;
        let log_handles: Vec<_> = self.shared().read(|state| {
            Ok(topic(state, topic_name)?.partitions.iter().map(|partition| partition.log_handle.clone()).collect())
        })?;
        check_value_size(self.options(), 0, value_size)?;

        let mut value = Vec::with_capacity(value_size.max(20));
        for first in slice.clone().take(log_handles.len()) {
            let log_handle = &log_handles[(first % log_handles.len() as u64) as usize];
            log_handle.write(|log, _| {
                for i in (first..slice.end).step_by(log_handles.len()) {
                    let key = i.to_string();
                    let digits = format!("{i:020}");
                    value.clear();
                    value.extend_from_slice(&digits.as_bytes()[digits.len().saturating_sub(value_size)..]);
                    value.resize(value_size, b'.');
                    log.append(&Record {
                        producer_id: PRODUCER,
                        key: key.as_bytes(),
                        value: &value,
                        ..Record::default()
                    });
                }
            });
        }
        self.shared().changed();
        Ok(())
    }

    /// Deletes a partition's records below `earliest`, as retention does. An offset past the end deletes all records.
    ///
    /// # Errors
    ///
    /// No such topic or partition, or the cluster was stopped.
    pub fn delete_records(&self, topic: &str, partition: u32, earliest: u64) -> Result<(), ControlError> {
        let log_handle = self.log_handle(topic, partition)?;
        log_handle.write(|log, _| log.truncate(earliest));
        self.shared().changed();
        Ok(())
    }

    /// Removes each of a partition's records whose key a later record has, as compaction does. The others keep their
    /// offsets. The topic's cleanup policy does not matter.
    ///
    /// # Errors
    ///
    /// No such topic or partition, or the cluster was stopped.
    pub fn compact(&self, topic: &str, partition: u32) -> Result<(), ControlError> {
        self.log_handle(topic, partition)?.write(|log, _| log.compact());
        self.shared().changed();
        Ok(())
    }

    /// Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as the followers of a real cluster do.
    /// Then call [`move_leader`](Self::move_leader), or kill the leader, to see what a consumer gets from a new leader.
    /// Records that are written later stay intact.
    ///
    /// # Errors
    ///
    /// No such topic or partition, a damaged record would be too large, or the cluster was stopped. Nothing changes
    /// after an error.
    pub fn damage_binary_records(&self, topic: &str, partition: u32) -> Result<(), ControlError> {
        let result = self.log_handle(topic, partition)?.write(|log, _| log.damage_binary_records());
        self.shared().changed();
        result.map_err(|offset| ControlError::RecordTooLarge {
            index: offset as usize,
            problem: "a field that would exceed its size limit once it is damaged".to_owned(),
        })
    }

    /// Removes a partition's records from offset `end` on, and cuts all connections, as a crash or a restored backup
    /// does. New records reuse the lost offsets. Committed offsets are kept.
    ///
    /// # Errors
    ///
    /// No such topic or partition, or the cluster was stopped.
    pub fn lose_tail(&self, topic: &str, partition: u32, end: u64) -> Result<(), ControlError> {
        let log_handle = self.log_handle(topic, partition)?;
        self.cut_connections(None)?;
        log_handle.write(|log, producers| {
            log.lose_tail(end);
            producers.recover_from(log);
        });
        self.control(|state| {
            for copy in lookup::partition(state, topic, partition)?.copies.values() {
                copy.write(|log, _| log.lose_tail(end));
            }
            Ok(())
        })?;
        // A client may have reconnected since the first cut, and seen the whole log.
        self.cut_connections(None)
    }

    /// Keeps a partition's high watermark from passing `offset`, as on a broker that has restarted from an old
    /// checkpoint. `read_committed` reads end there. `None` releases it.
    ///
    /// # Errors
    ///
    /// No such topic or partition, or the cluster was stopped.
    pub fn hold_watermark(&self, topic: &str, partition: u32, offset: Option<u64>) -> Result<(), ControlError> {
        self.log_handle(topic, partition)?.write(|log, _| log.held_watermark = offset);
        Ok(())
    }

    /// Returns the end offset of each partition. The map is empty if the topic does not exist.
    pub fn end_offsets(&self, topic: &str) -> BTreeMap<u32, u64> {
        self.shared().read(|state| {
            let Some(topic) = state.topics.get(topic) else { return BTreeMap::new() };
            (0..).zip(&topic.partitions).map(|(number, found)| (number, found.log_handle.end())).collect()
        })
    }

    /// Makes another broker a partition's leader and increments the leader epoch. Open streams keep receiving records
    /// from the old leader.
    ///
    /// # Errors
    ///
    /// No such topic, partition or broker, or the cluster was stopped.
    pub fn move_leader(&self, topic: &str, partition: u32, broker: usize) -> Result<(), ControlError> {
        self.control(|state| {
            check_broker(state, broker)?;
            lookup::partition(state, topic, partition)?;
            let target = state.topics.get_mut(topic).and_then(|topic| topic.partitions.get_mut(partition as usize));
            if let Some(target) = target {
                target.leader = broker;
                target.epoch += 1;
            }
            Ok(())
        })
    }

    /// Returns the index of a partition's leader, even if that broker is down.
    ///
    /// # Errors
    ///
    /// No such topic or partition.
    pub fn leader(&self, topic: &str, partition: u32) -> Result<usize, ControlError> {
        self.shared().read(|state| Ok(lookup::partition(state, topic, partition)?.leader))
    }
}
