//! PUBLISH with a record batch as its payload. Unlike the text command, it can carry arbitrary bytes.

use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{self, Record};
use crate::binary::record::{Entry, RecordVersion};
use crate::{Topic, binary};

/// A record to publish.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// The key, or nothing.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// Free-form metadata, or nothing.
    pub metadata: Vec<u8>,
}

/// Appends records to one partition, without idempotence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishBatch {
    /// The topic.
    pub topic: Topic,
    /// The partition, below 2^31.
    pub partition: u32,
    /// The acknowledgement level: `1` or `all`.
    pub acks: &'static str,
    /// The records.
    pub records: Arc<[NewRecord]>,
}

impl PublishBatch {
    /// The records have no producer id, so a broker never discards one as a duplicate.
    fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.records.iter().map(|NewRecord { key, value, metadata }| Record {
            key,
            value,
            metadata,
            ..Record::default()
        })
    }

    /// Encodes the body of a Wire v1 frame. Returns `None` if a field exceeds that version's length limits.
    pub fn encode_v1(&self) -> Option<Bytes> {
        let records: Vec<_> = self.records().collect();
        let fits = records.iter().all(batch::fits);
        fits.then(|| batch::encode(self.topic.as_str(), self.partition, self.acks, false, &records))
    }

    /// Encodes the payload of a Wire v2 frame, in the record version that all v2 brokers read.
    pub(crate) fn encode_v2(&self) -> Bytes {
        let entries: Vec<_> = self
            .records()
            .map(|record| Entry { offset: 0, key: record.key, value: record.value, details: record.into() })
            .collect();
        binary::batch::encode(RecordVersion::V2, self.topic.as_str(), self.partition, self.acks, false, &entries)
    }
}
