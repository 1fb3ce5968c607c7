//! PUBLISH with a record batch as its payload. Unlike the text command, it can carry arbitrary bytes.

use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{self, Record};
use crate::binary::record::{Entry, RecordVersion};
use crate::{Command, MAX_BODY, RecordDetails, Request, Topic, WireVersion, binary, reply};

/// The longest field, other than the value, that brokers store. They keep its length in 16 bits.
pub const MAX_FIELD_BYTES: usize = u16::MAX as usize;

/// The hash by which a broker chooses a key's partition, modulo their count: FNV-1a with 64 bits.
pub fn key_hash(key: &[u8]) -> u64 {
    key.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

/// The fields by which a broker deduplicates a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerFields {
    /// The producer's id.
    pub id: Arc<str>,
    /// The producer's epoch. A lower one than the last makes the broker refuse the whole batch.
    pub epoch: i64,
    /// It starts at 1 in each epoch, and allows no gap.
    pub sequence: u64,
}

/// A record to publish, with the event-sourcing fields. A field that is empty or zero is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewEvent {
    /// Without these, a broker never discards the record as a duplicate. Only Wire v2 sends them.
    pub producer: Option<ProducerFields>,
    key: Vec<u8>,
    value: Vec<u8>,
    metadata: Vec<u8>,
    event_type: Vec<u8>,
    schema_version: u32,
    aggregate_version: u64,
    event_id: Vec<u8>,
    payload_digest: Vec<u8>,
}

impl NewEvent {
    /// Copies a key, a value and the event type, id, versions and digest in `details`.
    pub fn new(key: &[u8], value: &[u8], details: &RecordDetails<'_>) -> Self {
        Self {
            producer: None,
            key: key.to_vec(),
            value: value.to_vec(),
            metadata: Vec::new(),
            event_type: details.event_type.unwrap_or_default().to_vec(),
            schema_version: details.schema_version.unwrap_or_default(),
            aggregate_version: details.aggregate_version.unwrap_or_default(),
            event_id: details.event_id.unwrap_or_default().to_vec(),
            payload_digest: details.payload_digest.unwrap_or_default().to_vec(),
        }
    }

    /// Takes a key, a value and an event type without copying them.
    pub fn from_parts(key: Vec<u8>, value: Vec<u8>, event_type: Vec<u8>) -> Self {
        Self { key, value, event_type, ..Self::default() }
    }

    /// Returns the key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the value, the event type and the metadata.
    pub fn contents(&self) -> [&[u8]; 3] {
        [&self.value, &self.event_type, &self.metadata]
    }

    /// Sets the metadata.
    #[must_use]
    pub fn with_metadata(self, metadata: Vec<u8>) -> Self {
        Self { metadata, ..self }
    }

    /// Returns the total length of the fields that have no fixed size.
    pub fn size(&self) -> usize {
        let fields = [&self.key, &self.value, &self.metadata, &self.event_type, &self.event_id, &self.payload_digest];
        fields.iter().map(|field| field.len()).sum()
    }

    /// Returns the largest [`size`](Self::size) with which an event fits an uncompressed frame of its own.
    pub fn max_size(version: WireVersion, topic: &Topic) -> usize {
        // The overheads are upper bounds of the fixed-size fields, in a frame and in a broker's log.
        let (limit, overhead) = match version {
            WireVersion::V1 => (MAX_BODY, 96 + topic.as_str().len()),
            WireVersion::V2 => (binary::frame::MAX_PAYLOAD, 1024 + 2 * topic.as_str().len()),
        };
        limit - overhead
    }

    /// Returns how long the metadata may be for this event to fit an uncompressed frame of its own.
    pub fn metadata_room(&self, version: WireVersion, topic: &Topic) -> usize {
        let room = Self::max_size(version, topic).saturating_sub(self.size() - self.metadata.len());
        room.min(MAX_FIELD_BYTES)
    }

    fn record(&self) -> Record<'_> {
        Record {
            key: &self.key,
            value: &self.value,
            metadata: &self.metadata,
            event_type: &self.event_type,
            schema_version: self.schema_version,
            aggregate_version: self.aggregate_version,
            ..Record::default()
        }
    }

    fn entry(&self) -> Entry<'_> {
        let producer = self.producer.as_ref();
        let details = RecordDetails {
            producer_id: producer.map(|producer| producer.id.as_bytes()),
            producer_epoch: producer.map(|producer| producer.epoch),
            sequence: producer.map(|producer| producer.sequence),
            event_id: (!self.event_id.is_empty()).then_some(&self.event_id[..]),
            payload_digest: (!self.payload_digest.is_empty()).then_some(&self.payload_digest[..]),
            ..self.record().into()
        };
        Entry { offset: 0, key: &self.key, value: &self.value, details }
    }
}

/// Appends records to one partition. The batch is idempotent if any of them has a producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishEvents {
    /// The topic.
    pub topic: Topic,
    /// The partition, below 2^31.
    pub partition: u32,
    /// The acknowledgement level: `1` or `all`.
    pub acks: &'static str,
    /// The records.
    pub events: Arc<[NewEvent]>,
}

impl Request for PublishEvents {
    type Reply = reply::Published;
    const NAME: &'static str = "PUBLISH";

    /// A batch has no command line, so this gives only its destination. Send what [`Self::encode_v1`] returns instead.
    fn text(&self) -> String {
        format!("PUBLISH topic={} partition={}", self.topic, self.partition)
    }
}

impl From<PublishEvents> for Command {
    fn from(batch: PublishEvents) -> Self {
        Self::PublishEvents(batch)
    }
}

impl PublishEvents {
    /// Encodes the body of a Wire v1 frame, which has no event ids or digests. Returns `None` if a field exceeds that
    /// version's length limits.
    pub fn encode_v1(&self) -> Option<Bytes> {
        let records: Vec<_> = self.events.iter().map(NewEvent::record).collect();
        let fits = records.iter().all(batch::fits);
        fits.then(|| batch::encode(self.topic.as_str(), self.partition, self.acks, false, &records))
    }

    /// Encodes the payload of a Wire v2 frame. Early brokers cannot read record version 3, so it is used only if a field
    /// needs it.
    pub(crate) fn encode_v2(&self) -> Bytes {
        let entries: Vec<_> = self.events.iter().map(NewEvent::entry).collect();
        let has_v3_field = |details: &RecordDetails<'_>| details.event_id.is_some() || details.payload_digest.is_some();
        let needs_v3 = entries.iter().any(|entry| has_v3_field(&entry.details));
        let version = if needs_v3 { RecordVersion::V3 } else { RecordVersion::V2 };
        let is_idempotent = self.events.iter().any(|event| event.producer.is_some());
        binary::batch::encode(version, self.topic.as_str(), self.partition, self.acks, is_idempotent, &entries)
    }
}
