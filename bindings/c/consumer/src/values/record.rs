//! `cursus_record_t` and `cursus_batch_t`, whose records are zero-copy views into fetch responses.

use std::sync::{Arc, OnceLock};

use cursus_c_pointers::{Text, cursus_bytes_t};
use cursus_consumer::{Batch, Error, ErrorKind, Record, RecordView, Result, driver};

use super::partitions::intern_topic;

/// A record. Its pointers are valid until its batch is freed, even after the consumer is freed.
#[repr(C)]
pub struct cursus_record_t {
    /// The topic name. Valid for the lifetime of the process.
    pub topic: Text<'static>,
    /// The partition's number.
    pub partition: u32,
    /// True for a transaction control record. These are delivered only with "read_uncommitted".
    pub is_control: bool,
    /// The record's offset in its partition.
    pub offset: u64,
    /// The key. The protocol does not distinguish an empty key from a missing one.
    pub key: cursus_bytes_t,
    /// The record's value (its payload).
    pub value: cursus_bytes_t,
}

/// An immutable list of records, ordered within each partition. It may be empty.
///
/// The caller must free it. It can be read and freed on any thread.
#[derive(Clone)]
pub struct cursus_batch_t {
    batch: Batch,
    /// The records as a C array, which is built on first use. Later clones of the batch share it.
    records: OnceLock<Arc<Vec<cursus_record_t>>>,
}

impl From<Batch> for cursus_batch_t {
    fn from(batch: Batch) -> Self {
        Self { batch, records: OnceLock::new() }
    }
}

impl cursus_batch_t {
    pub(crate) fn batch(&self) -> &Batch {
        &self.batch
    }

    pub(crate) fn record(&self, i: usize) -> Result<Record> {
        self.batch().get(i).ok_or_else(|| {
            Error::new(
                ErrorKind::InvalidArgument,
                format!("record index {i} is out of range for a batch of {} records", self.batch().len()),
            )
        })
    }

    /// Returns the records as a C array, which is built on first use.
    pub(crate) fn records(&self) -> &[cursus_record_t] {
        self.records.get_or_init(|| {
            let mut records = Vec::with_capacity(self.batch().len());
            for part in driver::parts(self.batch()) {
                let topic = intern_topic(&part.partition().topic);
                records.extend(part.records().map(|record| cursus_record_t::new(topic, &record)));
            }
            Arc::new(records)
        })
    }
}

impl cursus_record_t {
    /// Creates a view of a record. The view points into the record's fetch response, which must outlive the view.
    #[inline]
    pub(crate) fn new(topic: Text<'static>, record: &RecordView<'_>) -> Self {
        Self {
            topic,
            partition: record.partition().partition,
            is_control: record.is_control(),
            offset: record.offset(),
            key: record.key().into(),
            value: record.value().into(),
        }
    }
}
