//! Encoding and indexing of batches. [`RecordBatch::parse`](crate::RecordBatch::parse) is the way to read one.
//!
//! ```text
//! "CBV2" · version u16 · flags u16 · topic str · partition i32 · acks str · first sequence u64 · last sequence u64
//!   · count u32 · records
//! ```

use std::fmt;
use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::frame::MAX_PAYLOAD;
use super::primitives::{Reader, ensure, put_str};
use super::record::{self, Entry, Indexed, RecordVersion, Skipped};
use super::{CodecError, VERSION};
use crate::batch_types::{CorruptBatch, Head, Source};
use crate::record::RecordDetails;

/// The first four bytes of a batch.
pub const MAGIC: [u8; 4] = *b"CBV2";

/// The maximum number of records in one batch.
pub const MAX_RECORDS: usize = 100_000;

const ACKS: [&[u8]; 6] = [b"", b"0", b"none", b"1", b"-1", b"all"];

/// Appends the fields that precede the records.
pub fn put_head(out: &mut BytesMut, head: &Head<'_>) {
    out.put_slice(&MAGIC);
    out.put_u16(VERSION);
    out.put_u16(head.idempotent.into());
    put_str(out, head.topic.as_bytes());
    out.put_u32(head.partition);
    put_str(out, head.acks.as_bytes());
    out.put_u64(head.sequences.0);
    out.put_u64(head.sequences.1);
    out.put_u32(head.count);
}

/// Encodes a whole batch.
pub fn encode(
    version: RecordVersion,
    topic: &str,
    partition: u32,
    acks: &str,
    idempotent: bool,
    entries: &[Entry<'_>],
) -> Bytes {
    let sequence = |entry: Option<&Entry<'_>>| entry.and_then(|entry| entry.details.sequence).unwrap_or_default();
    let sequences = (sequence(entries.first()), sequence(entries.last()));
    let count = u32::try_from(entries.len()).unwrap_or(u32::MAX);
    // This covers the fields of an ordinary record, so that a large batch is not copied as it grows.
    let estimate: usize = entries.iter().map(|entry| entry.key.len() + entry.value.len() + topic.len() + 96).sum();
    let mut out = BytesMut::with_capacity(estimate + topic.len() + 48);
    put_head(&mut out, &Head { topic, partition, acks, idempotent, sequences, count });
    for entry in entries {
        record::put(&mut out, version, topic, partition, entry);
    }
    out.freeze()
}

/// The header fields and the index of a valid batch. Ranges and positions refer to its frame.
pub(crate) struct Scanned {
    pub(crate) topic: Range<usize>,
    pub(crate) acks: Range<usize>,
    pub(crate) partition: u32,
    pub(crate) idempotent: bool,
    /// The position of each record's offset field.
    pub(crate) index: Vec<u32>,
    /// The encoded size of the largest record.
    pub(crate) largest: usize,
    pub(crate) may_have_letters: bool,
}

/// Validates and indexes a batch that starts with [`MAGIC`]. A fetched batch must have strictly increasing offsets. A
/// producer's batch has no offsets yet, and its records may have only the transaction states, markers and control types
/// that brokers accept.
pub(crate) fn scan(frame: &Bytes, source: Source) -> Result<Scanned, CorruptBatch> {
    let mut location = CorruptBatch { at: 0, length: frame.len(), problem: String::new(), has_unknown_format: false };
    index(frame, source, &mut location).map_err(|CodecError(problem)| CorruptBatch { problem, ..location })
}

fn index(frame: &Bytes, source: Source, location: &mut CorruptBatch) -> Result<Scanned, CodecError> {
    ensure!(frame.len() <= MAX_PAYLOAD, "it exceeds the limit of {MAX_PAYLOAD} bytes");
    let position = |reader: &Reader<'_>| frame.len() - reader.0.len();
    let mut reader = Reader(&frame[MAGIC.len()..]);
    let version = reader.u16()?;
    let flags = reader.u16()?;
    if version != VERSION {
        return Err(unknown_format(location, format_args!("batch version {version}")));
    }
    if flags > 1 {
        return Err(unknown_format(location, format_args!("batch flags {flags:#x}")));
    }

    let topic_start = position(&reader);
    ensure!(std::str::from_utf8(reader.str()?).is_ok(), "the topic is not UTF-8");
    let topic = topic_start + 4..position(&reader);
    let partition = reader.i32()?;
    ensure!(partition >= 0, "the partition is {partition}");
    // Every record repeats the encoded topic and partition of its batch.
    let topic_and_partition = &frame[topic_start..position(&reader)];

    let acks_start = position(&reader) + 4;
    ensure!(ACKS.contains(&reader.str()?), "the acks field has an unknown value");
    let acks = acks_start..position(&reader);
    reader.bytes(16)?;

    let count = reader.u32()? as usize;
    let prefix = Indexed::prefix_length(topic.len());
    // The declared record count is untrusted, so check it against the remaining bytes before allocating the index.
    let limit = MAX_RECORDS.min(reader.0.len() / (prefix + 8 + 4));
    ensure!(count <= limit, "the record count is {count}, but at most {limit} records fit in the batch");

    let is_fetched = source == Source::Fetched;
    let mut index = Vec::with_capacity(count);
    let mut next_offset = 0;
    let mut largest = 0;
    let mut may_have_letters = false;
    while index.len() < count {
        let start = position(&reader);
        location.at = start;
        let mut fields = Reader(reader.str()?);
        let number = fields.u16()?;
        let Some(version) = RecordVersion::from_number(number) else {
            return Err(unknown_format(location, format_args!("record version {number}")));
        };
        let bits = fields.u64()?;
        if bits > version.known_bits() {
            return Err(unknown_format(location, format_args!("record fields {:#x}", bits & !version.known_bits())));
        }

        let repeated = fields.bytes(topic_and_partition.len())?;
        ensure!(repeated == topic_and_partition, "the record has another topic or partition than its batch");
        let Skipped { offset, may_be_letter } = record::skip(bits, &mut fields)?;
        may_have_letters |= may_be_letter;
        fields.finish()?;
        if is_fetched {
            ensure!((next_offset..u64::MAX).contains(&offset), "offset {offset} is out of order");
            next_offset = offset + 1;
        } else {
            check_transaction_fields(&Indexed::at(frame, start + prefix, topic.len()).details())?;
        }

        largest = largest.max(position(&reader) - start);
        index.push((start + prefix) as u32);
        if is_fetched {
            let run = Run { prefix: &frame[start + 4..start + prefix], bits, frame_length: frame.len() };
            (reader.0, next_offset, largest) = run.index(reader.0, next_offset, largest, &mut index, count);
        }
    }

    location.at = position(&reader);
    reader.finish()?;
    Ok(Scanned {
        topic,
        acks,
        partition: partition.unsigned_abs(),
        idempotent: flags == 1,
        index,
        largest,
        may_have_letters,
    })
}

/// Marks the batch as newer than this client, and returns the problem.
fn unknown_format(batch: &mut CorruptBatch, what: fmt::Arguments<'_>) -> CodecError {
    batch.has_unknown_format = true;
    CodecError(format!("unknown {what}"))
}

/// A fast path for consecutive records that have the same version, presence bits (the flags for optional fields), topic
/// and partition as a record that has been validated. Usually that is the rest of the batch.
struct Run<'a> {
    prefix: &'a [u8],
    bits: u64,
    frame_length: usize,
}

impl Run<'_> {
    /// Indexes records until one is invalid, may be a dead letter, or differs in version, presence bits, topic or
    /// partition; the caller's slow path handles that record. Returns the unread bytes, the lowest valid next offset and
    /// the size of the largest record.
    #[inline(never)]
    fn index<'a>(
        &self,
        mut rest: &'a [u8],
        mut next_offset: u64,
        mut largest: usize,
        index: &mut Vec<u32>,
        count: usize,
    ) -> (&'a [u8], u64, usize) {
        while index.len() < count
            && let Some((offset, after)) = self.skip(rest)
            && (next_offset..u64::MAX).contains(&offset)
        {
            index.push((self.frame_length - rest.len() + 4 + self.prefix.len()) as u32);
            largest = largest.max(rest.len() - after.len());
            next_offset = offset + 1;
            rest = after;
        }
        (rest, next_offset, largest)
    }

    #[inline(always)]
    fn skip<'a>(&self, bytes: &'a [u8]) -> Option<(u64, &'a [u8])> {
        let mut reader = Reader(bytes);
        let mut fields = Reader(reader.str().ok()?);
        let prefix = fields.bytes(self.prefix.len()).ok()?;
        // The prefix is the record's version, presence bits, topic and partition. With a short topic name it has at
        // most 32 bytes, so comparing its first and last 16 bytes is enough and avoids a call to memcmp.
        let ends_match = prefix.first_chunk::<16>()? == self.prefix.first_chunk::<16>()?
            && prefix.last_chunk::<16>()? == self.prefix.last_chunk::<16>()?;
        if !ends_match || (prefix.len() > 32 && prefix != self.prefix) {
            return None;
        }
        let Skipped { offset, may_be_letter } = record::skip(self.bits, &mut fields).ok()?;
        (fields.0.is_empty() && !may_be_letter).then_some((offset, reader.0))
    }
}

fn check_transaction_fields(details: &RecordDetails<'_>) -> Result<(), CodecError> {
    let is_known = matches!(details.transaction_state, None | Some(b"" | b"open" | b"committed" | b"aborted"))
        && matches!(details.transaction_marker, None | Some(b"" | b"commit" | b"abort"))
        && matches!(details.control_type, None | Some(b"" | b"transaction"));
    ensure!(is_known, "the record has an unknown transaction state, transaction marker or control type");
    Ok(())
}
