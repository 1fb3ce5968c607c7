//! Encodes record batches in the Wire v1 layout.

use bytes::{BufMut, Bytes, BytesMut};

use super::{Head, MAGIC, Record, SMALLEST_RECORD};

/// Appends a batch header. Panics if a value does not fit its field.
pub fn put_head(out: &mut BytesMut, head: &Head<'_>) {
    out.put_slice(&MAGIC);
    put_short(out, head.topic.as_bytes());
    out.put_i32(i32::try_from(head.partition).expect("a partition is below 2^31"));
    out.put_u8(u8::try_from(head.acks.len()).expect("acks are at most 255 bytes"));
    out.put_slice(head.acks.as_bytes());
    out.put_u8(u8::from(head.idempotent));
    out.put_u64(head.sequences.0);
    out.put_u64(head.sequences.1);
    out.put_i32(i32::try_from(head.count).expect("a batch has fewer than 2^31 records"));
}

/// Appends a record. Panics if the producer id, key, event type or metadata exceeds 65,535 bytes; check with [`fits`]
/// first.
pub fn put_record(out: &mut BytesMut, record: &Record<'_>) {
    out.put_u64(record.offset);
    out.put_u64(record.sequence);
    put_short(out, record.producer_id);
    put_short(out, record.key);
    out.put_i64(record.epoch);
    out.put_u32(u32::try_from(record.value.len()).expect("a value is at most 4 GiB"));
    out.put_slice(record.value);
    put_short(out, record.event_type);
    out.put_u32(record.schema_version);
    out.put_u64(record.aggregate_version);
    put_short(out, record.metadata);
}

/// Whether all fields of a record are within the protocol's length limits.
pub fn fits(record: &Record<'_>) -> bool {
    let short = [record.producer_id, record.key, record.event_type, record.metadata];
    short.iter().all(|field| u16::try_from(field.len()).is_ok()) && record.value.len() <= crate::MAX_BODY
}

/// Returns the encoded size of a record in bytes.
pub fn encoded_length(record: &Record<'_>) -> usize {
    let fields = [record.producer_id, record.key, record.value, record.event_type, record.metadata];
    SMALLEST_RECORD + fields.iter().map(|field| field.len()).sum::<usize>()
}

fn put_short(out: &mut BytesMut, field: &[u8]) {
    out.put_u16(u16::try_from(field.len()).expect("the field has at most 65,535 bytes"));
    out.put_slice(field);
}

/// Encodes a batch as a frame body.
pub fn encode(topic: &str, partition: u32, acks: &str, idempotent: bool, records: &[Record<'_>]) -> Bytes {
    let size: usize = records.iter().map(encoded_length).sum();
    let mut out = BytesMut::with_capacity(64 + topic.len() + size);
    let sequence = |r: Option<&Record<'_>>| r.map_or(0, |r| r.sequence);
    let sequences = (sequence(records.first()), sequence(records.last()));
    let count = u32::try_from(records.len()).expect("a batch has fewer than 2^32 records");
    put_head(&mut out, &Head { topic, partition, acks, idempotent, sequences, count });
    for record in records {
        put_record(&mut out, record);
    }
    out.freeze()
}
