//! The encoding of records and batches in each wire version.

use bytes::{Bytes, BytesMut};
use cursus_wire::batch::{self, Head, Record};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::{MAX_BODY, binary};

use crate::options::Options;

/// The maximum size of the records in a Wire v2 reply: the frame limit minus space for the batch header.
pub(crate) const MAX_PAGE_BYTES: usize = binary::frame::MAX_PAYLOAD - 512;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    #[default]
    V1,
    V2(RecordVersion),
}

impl Layout {
    pub(crate) fn of(options: &Options) -> Self {
        match RecordVersion::from_number(options.record_version) {
            Some(version) if options.is_v2() => Self::V2(version),
            _ => Self::V1,
        }
    }

    /// The largest frame payload, which also limits a stored value.
    pub(crate) fn frame_limit(self) -> usize {
        match self {
            Self::V1 => MAX_BODY,
            Self::V2(_) => binary::frame::MAX_PAYLOAD,
        }
    }

    /// Encodes a record into `out`, omitting the fields that this wire and record version does not have.
    pub(super) fn put_record(self, out: &mut BytesMut, topic: &str, partition: u32, entry: &Entry<'_>) {
        match self {
            Self::V1 => batch::put_record(out, &to_record(entry)),
            Self::V2(version) => binary::record::put(out, version, topic, partition, entry),
        }
    }

    /// Encodes the header of a batch of these records. Fails if the batch exceeds the frame limit.
    pub(crate) fn batch_head(self, topic: &str, partition: u32, slices: &Slices) -> Result<BytesMut, String> {
        // The header repeats the request's topic, which may be a pattern too long for the 16-bit length field, so
        // truncate it.
        let topic = topic.get(..topic.len().min(usize::from(u16::MAX))).unwrap_or_default();
        let head =
            Head { topic, partition, acks: "1", idempotent: false, sequences: slices.sequences, count: slices.count };
        let mut out = BytesMut::with_capacity(64 + topic.len());
        match self {
            Self::V1 => batch::put_head(&mut out, &head),
            Self::V2(_) => binary::batch::put_head(&mut out, &head),
        }

        let size = out.len() + slices.len();
        let limit = self.frame_limit();
        if size > limit { Err(format!("data size {size} exceeds maximum {limit}")) } else { Ok(out) }
    }
}

pub(crate) fn to_entry<'a>(record: &Record<'a>) -> Entry<'a> {
    Entry { offset: record.offset, key: record.key, value: record.value, details: (*record).into() }
}

/// Converts a Wire v2 record into a Wire v1 record, dropping the fields that Wire v1 does not have.
pub(crate) fn to_record<'a>(entry: &Entry<'a>) -> Record<'a> {
    let Entry { offset, key, value, details } = entry;
    Record {
        offset: *offset,
        key,
        value,
        sequence: details.sequence.unwrap_or_default(),
        producer_id: details.producer_id.unwrap_or_default(),
        epoch: details.producer_epoch.unwrap_or_default(),
        event_type: details.event_type.unwrap_or_default(),
        schema_version: details.schema_version.unwrap_or_default(),
        aggregate_version: details.aggregate_version.unwrap_or_default(),
        metadata: details.metadata.unwrap_or_default(),
    }
}

/// The result of a read: encoded records, ready to follow a batch header.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Slices {
    /// The records' bytes, in order.
    pub(crate) bytes: Vec<Bytes>,
    /// The number of records.
    pub(crate) count: u32,
    /// The producer's sequence numbers of the first and the last record, which the batch header repeats.
    pub(crate) sequences: (u64, u64),
    /// The offset at which the next read continues.
    pub(crate) next: u64,
}

impl Slices {
    /// Appends the records of a later read.
    pub(crate) fn extend(&mut self, later: Self) {
        if later.count == 0 {
            return;
        }
        let first = if self.count == 0 { later.sequences.0 } else { self.sequences.0 };
        self.sequences = (first, later.sequences.1);
        self.count += later.count;
        self.next = later.next;
        self.bytes.extend(later.bytes);
    }

    /// The records' size in bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.iter().map(Bytes::len).sum()
    }
}
