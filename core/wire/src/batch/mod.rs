//! Record batches, as used by CONSUME, STREAM and batch publishes.
//!
//! Parsing validates the whole frame once and indexes the start of each record. Nothing is copied: a [`Record`] borrows
//! from the frame. The magic number identifies the layout. See [`binary::batch`] for Wire v2. The Wire v1 layout, with
//! big-endian integers, is:
//!
//! ```text
//! batch   magic BA7C · topic u16+bytes · partition i32 · acks u8+bytes · idempotent u8 · first seq u64 · last seq u64 · count i32
//! record  offset u64 · seq u64 · producer id u16+bytes · key u16+bytes · epoch i64 · value u32+bytes
//!         · event type u16+bytes · schema version u32 · aggregate version u64 · metadata u16+bytes
//! ```

mod encode;
mod scan;

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch_types::Source;
use crate::binary::batch::Scanned;
use crate::binary::record::{Entry, Indexed, RecordVersion};
use crate::{WireVersion, binary};

pub use crate::batch_types::{CorruptBatch, Head};
pub use crate::record::{Payload, Record, RecordDetails, may_be_letter};
pub use encode::{encode, encoded_length, fits, put_head, put_record};

/// The first two bytes of a batch. They are invalid UTF-8, so no text reply starts with them.
pub const MAGIC: [u8; 2] = [0xBA, 0x7C];

/// The size of a Wire v1 record whose variable fields are all empty. Wire v2 records can be smaller.
pub const SMALLEST_RECORD: usize = 48;

/// A decoded batch: the frame's body and an index over it.
#[derive(Debug, Clone)]
pub struct RecordBatch {
    frame: Bytes,
    layout: WireVersion,
    topic: Range<usize>,
    acks: Range<usize>,
    partition: u32,
    idempotent: bool,
    /// The byte position in `frame` of each record's offset field. A frame has at most 64 MiB, so 32 bits suffice.
    index: Vec<u32>,
    largest: usize,
    may_have_letters: bool,
}

impl RecordBatch {
    /// Whether a reply's body is a batch rather than a text.
    pub fn is_batch(body: &[u8]) -> bool {
        body.starts_with(&MAGIC) || body.starts_with(&binary::batch::MAGIC)
    }

    /// Validates and indexes a frame body in either layout.
    ///
    /// # Errors
    ///
    /// The batch is malformed, or its offsets are not strictly increasing.
    pub fn parse(frame: Bytes) -> Result<Self, CorruptBatch> {
        Self::scan(frame, Source::Fetched)
    }

    /// Like [`parse`](Self::parse), for a producer's batch, whose records have no offsets yet.
    ///
    /// # Errors
    ///
    /// The batch is malformed.
    pub fn parse_published(frame: Bytes) -> Result<Self, CorruptBatch> {
        Self::scan(frame, Source::Published)
    }

    /// Builds a batch from a header and the concatenated bytes of its records, as [`encoded`](Self::encoded) returns
    /// them. `layout` is the wire version in which the records are encoded.
    ///
    /// # Errors
    ///
    /// As for [`parse`](Self::parse).
    pub fn from_encoded(layout: WireVersion, head: &Head<'_>, records: &[u8]) -> Result<Self, CorruptBatch> {
        let mut out = BytesMut::with_capacity(64 + head.topic.len() + records.len());
        match layout {
            WireVersion::V1 => put_head(&mut out, head),
            WireVersion::V2 => binary::batch::put_head(&mut out, head),
        }
        out.put_slice(records);
        Self::parse(out.freeze())
    }

    fn scan(frame: Bytes, source: Source) -> Result<Self, CorruptBatch> {
        if !frame.starts_with(&binary::batch::MAGIC) {
            return scan::scan(frame, source);
        }
        let Scanned { topic, acks, partition, idempotent, index, largest, may_have_letters } =
            binary::batch::scan(&frame, source)?;
        Ok(Self {
            frame,
            layout: WireVersion::V2,
            topic,
            acks,
            partition,
            idempotent,
            index,
            largest,
            may_have_letters,
        })
    }

    /// The wire version in which the batch is encoded.
    pub fn layout(&self) -> WireVersion {
        self.layout
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        // `scan` has checked that the topic name is UTF-8, so the empty default is never used.
        std::str::from_utf8(&self.frame[self.topic.clone()]).unwrap_or_default()
    }

    /// The partition's number.
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// The acknowledgement a producer asked for: `0`, `1`, `-1` or `all`.
    pub fn acks(&self) -> &[u8] {
        &self.frame[self.acks.clone()]
    }

    /// Whether the producer asked for idempotence.
    pub fn idempotent(&self) -> bool {
        self.idempotent
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// The encoded size of the largest record in bytes, or 0 for an empty batch.
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// Whether some record [may be a dead letter](may_be_letter). Parsing finds that out, so no record is read again.
    pub fn may_have_letters(&self) -> bool {
        self.may_have_letters
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// The frame's body, which every record borrows from.
    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Decodes only the offset of record `i`. Panics if `i` is out of range.
    #[inline]
    pub fn offset(&self, i: usize) -> u64 {
        be_u64(&self.frame, self.index[i] as usize)
    }

    /// The offsets of the first and the last record, or `None` for an empty batch.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let last = self.len().checked_sub(1)?;
        Some((self.offset(0), self.offset(last)))
    }

    /// Whether any record has one of these offsets.
    pub fn has_record_within(&self, offsets: &Range<u64>) -> bool {
        !offsets.is_empty() && self.position_of(offsets.start) < self.position_of(offsets.end)
    }

    /// Decodes record `i`. Panics if `i` is out of range.
    pub fn record(&self, i: usize) -> Record<'_> {
        if self.layout == WireVersion::V2 {
            return Record::from(&self.entry(i));
        }
        decode_v1(&self.frame[self.index[i] as usize..], long)
    }

    /// Decodes the common fields of record `i`, which is faster than [`record`](Self::record). Panics if `i` is out of
    /// range.
    #[inline(always)]
    pub fn payload(&self, i: usize) -> Payload<'_> {
        if self.layout == WireVersion::V2 {
            return self.indexed(i).payload();
        }
        let record = &self.frame[self.index[i] as usize..];
        let (producer_id, rest) = short(&record[16..]);
        let (key, rest) = short(rest);
        let (value, _) = long(&rest[8..]);
        Payload { offset: be_u64(record, 0), producer_id, key, value, has_control_fields: false }
    }

    /// The optional fields of record `i`. Panics if `i` is out of range.
    pub fn details(&self, i: usize) -> RecordDetails<'_> {
        match self.layout {
            WireVersion::V1 => self.record(i).into(),
            WireVersion::V2 => self.indexed(i).details(),
        }
    }

    /// Decodes all fields of record `i`. Panics if `i` is out of range.
    pub fn entry(&self, i: usize) -> Entry<'_> {
        let Payload { offset, key, value, .. } = self.payload(i);
        Entry { offset, key, value, details: self.details(i) }
    }

    #[inline]
    fn indexed(&self, i: usize) -> Indexed<'_> {
        Indexed::at(&self.frame, self.index[i] as usize, self.topic.end - self.topic.start)
    }

    /// All records, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Record<'_>> {
        (0..self.len()).map(|i| self.record(i))
    }

    /// Returns the index of the first record whose offset is at least `offset`, or the number of records if there is
    /// none. The offsets must increase, which [`parse`](Self::parse) ensures.
    pub fn position_of(&self, offset: u64) -> usize {
        let Some((first, last)) = self.bounds() else { return 0 };
        if offset > last {
            return self.len();
        }

        // The record is at most `offset - first` places from the start, and at most `last - offset` from the end.
        let last_index = self.len() as u64 - 1;
        let max_index = offset.saturating_sub(first).min(last_index);
        let min_index = last_index.saturating_sub(last - offset).min(max_index);
        let candidates = &self.index[min_index as usize..max_index as usize];
        min_index as usize + candidates.partition_point(|start| be_u64(&self.frame, *start as usize) < offset)
    }

    /// Returns the encoded bytes of record `i`.
    #[inline]
    pub fn encoded(&self, i: usize) -> &[u8] {
        &self.frame[self.start_of(i)..self.start_of(i + 1)]
    }

    /// Returns the encoded size in bytes of the records in this index range.
    pub fn encoded_length(&self, records: Range<usize>) -> usize {
        self.start_of(records.end) - self.start_of(records.start)
    }

    /// Returns how many records from the start of this index range fit into `bytes` when encoded.
    pub fn count_within(&self, records: Range<usize>, bytes: usize) -> usize {
        if self.encoded_length(records.clone()) <= bytes {
            return records.len();
        }
        let first = self.index[records.start];
        self.index[records].partition_point(|position| (position - first) as usize <= bytes) - 1
    }

    /// The position of the first byte of record `i`, or the end of the frame if `i` is the number of records.
    #[inline]
    fn start_of(&self, i: usize) -> usize {
        let before_offset = match self.layout {
            WireVersion::V1 => 0,
            WireVersion::V2 => Indexed::prefix_length(self.topic.len()),
        };
        if i == self.len() { self.frame.len() } else { self.index[i] as usize - before_offset }
    }

    /// Copies the records in this index range into a new encoded batch of the same layout, which shares no memory with
    /// this one. Panics if the range is empty or out of bounds.
    pub fn copy_range(&self, records: Range<usize>) -> Bytes {
        // In both layouts the header ends with two sequence numbers and the record count (20 bytes), which are
        // rewritten below.
        let head = &self.frame[..self.start_of(0) - 20];
        let encoded = &self.frame[self.start_of(records.start)..self.start_of(records.end)];

        let mut out = BytesMut::with_capacity(head.len() + 20 + encoded.len());
        out.put_slice(head);
        out.put_u64(self.record(records.start).sequence);
        out.put_u64(self.record(records.end - 1).sequence);
        out.put_u32(records.len() as u32);
        out.put_slice(encoded);
        out.freeze()
    }

    /// Copies the batch, and replaces the records at these indices, which must ascend. Panics if an index is out of
    /// range, or a field is too long for the layout.
    ///
    /// # Errors
    ///
    /// As for [`parse`](Self::parse).
    pub fn with_replaced(&self, replacements: &[(usize, Entry<'_>)]) -> Result<Self, CorruptBatch> {
        let mut out = BytesMut::with_capacity(self.frame.len());
        let mut copied = 0;
        for (i, entry) in replacements {
            out.put_slice(&self.frame[copied..self.start_of(*i)]);
            match self.layout {
                WireVersion::V1 => put_record(&mut out, &entry.into()),
                WireVersion::V2 => {
                    binary::record::put(&mut out, RecordVersion::V3, self.topic(), self.partition, entry);
                }
            }
            copied = self.start_of(i + 1);
        }
        out.put_slice(&self.frame[copied..]);
        Self::parse(out.freeze())
    }

    /// Equals parsing the result of [`copy_range`](Self::copy_range), but does not validate the records again.
    #[doc(hidden)]
    #[must_use]
    pub fn copy_indexed(&self, records: Range<usize>) -> Self {
        let skipped_bytes = self.encoded_length(0..records.start) as u32;
        let index = self.index[records.clone()].iter().map(|position| position - skipped_bytes).collect();
        let largest = records.clone().map(|i| self.encoded_length(i..i + 1)).max().unwrap_or(0);
        let frame = self.copy_range(records);
        Self { frame, index, largest, topic: self.topic.clone(), acks: self.acks.clone(), ..*self }
    }
}

/// Decodes the optional fields of a record whose value is stored elsewhere. The arguments are the parts of
/// [`RecordBatch::encoded`] before and after the value. Panics if they are not.
pub fn details_around_value<'a>(layout: WireVersion, before: &'a [u8], after: &'a [u8]) -> RecordDetails<'a> {
    match layout {
        WireVersion::V1 => decode_v1(before, |_| (&[], after)).into(),
        WireVersion::V2 => binary::record::details(binary::record::presence_bits(before), after),
    }
}

/// Decodes a validated Wire v1 record. `split_value` gets the bytes from the value's length on, and returns the value and
/// the bytes after it.
fn decode_v1<'a>(record: &'a [u8], split_value: impl FnOnce(&'a [u8]) -> (&'a [u8], &'a [u8])) -> Record<'a> {
    let (producer_id, rest) = short(&record[16..]);
    let (key, after_key) = short(rest);
    let (value, rest) = split_value(&after_key[8..]);
    let (event_type, after_type) = short(rest);
    let (metadata, _) = short(&after_type[12..]);
    Record {
        offset: be_u64(record, 0),
        sequence: be_u64(record, 8),
        producer_id,
        key,
        epoch: be_u64(after_key, 0) as i64,
        value,
        event_type,
        schema_version: be_u32(after_type, 0),
        aggregate_version: be_u64(after_type, 4),
        metadata,
    }
}

/// Splits off a field with a 16-bit length prefix. Returns the field and the remaining bytes.
#[inline]
fn short(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes[2..].split_at(usize::from(u16::from_be_bytes([bytes[0], bytes[1]])))
}

/// Splits off a field with a 32-bit length prefix. Returns the field and the remaining bytes.
#[inline]
fn long(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes[4..].split_at(be_u32(bytes, 0) as usize)
}

#[inline]
fn be_u64(frame: &[u8], at: usize) -> u64 {
    let mut array = [0; 8];
    array.copy_from_slice(&frame[at..at + 8]);
    u64::from_be_bytes(array)
}

#[inline]
fn be_u32(frame: &[u8], at: usize) -> u32 {
    let mut array = [0; 4];
    array.copy_from_slice(&frame[at..at + 4]);
    u32::from_be_bytes(array)
}
