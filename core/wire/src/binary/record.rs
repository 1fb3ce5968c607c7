//! Records, versions 2 and 3.
//!
//! ```text
//! length u32 · version u16 · presence bits u64 · topic str · partition i32 · offset u64 · value str
//!   · each optional field whose bit is set, lowest bit first
//! ```

use bytes::{BufMut, BytesMut};

use super::primitives::{Reader, Truncated, put_str};
use crate::record::{Payload, Record, RecordDetails, may_be_letter};

/// The layout of a record. Brokers do not negotiate it, so a client reads both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RecordVersion {
    /// Written by early Wire v2 brokers.
    V2 = 2,
    /// The layout of version 2, plus the optional event id and payload digest.
    #[default]
    V3 = 3,
}

impl RecordVersion {
    /// Returns the version with this number.
    #[inline]
    pub fn from_number(number: u16) -> Option<Self> {
        [Self::V2, Self::V3].into_iter().find(|version| *version as u16 == number)
    }

    /// Returns the mask of the presence bits that this version defines. Each bit says that a record has one optional
    /// field.
    #[inline]
    pub(super) fn known_bits(self) -> u64 {
        match self {
            Self::V2 => (1 << 15) - 1,
            Self::V3 => (1 << 17) - 1,
        }
    }
}

const TIMESTAMP: u64 = 1 << 0;
const PRODUCER: u64 = 1 << 1;
const KEY: u64 = 1 << 2;
/// The presence bits of the transaction marker and the control type. A record with either field is a control record.
const CONTROL: u64 = 1 << 9 | 1 << 10;

/// A record to encode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The record's offset in its partition.
    pub offset: u64,
    /// The key. An empty key is not written.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// The optional fields.
    pub details: RecordDetails<'a>,
}

/// Keeps the fields that Wire v1 has.
impl<'a> From<&Entry<'a>> for Record<'a> {
    fn from(&Entry { offset, key, value, ref details }: &Entry<'a>) -> Self {
        Self {
            offset,
            sequence: details.sequence.unwrap_or_default(),
            producer_id: details.producer_id.unwrap_or_default(),
            key,
            epoch: details.producer_epoch.unwrap_or_default(),
            value,
            event_type: details.event_type.unwrap_or_default(),
            schema_version: details.schema_version.unwrap_or_default(),
            aggregate_version: details.aggregate_version.unwrap_or_default(),
            metadata: details.metadata.unwrap_or_default(),
        }
    }
}

/// Generates the decoder and the encoder for the optional fields that follow the key. Each row has a field's presence
/// bit, its name, the `Reader` method and the function that writes it.
macro_rules! fields_after_key {
    ($($bit:literal $name:ident $read:ident $put:path,)*) => {
        fn read_after_key<'a>(bits: u64, reader: &mut Reader<'a>) -> Result<RecordDetails<'a>, Truncated> {
            Ok(RecordDetails {
                $($name: if bits & (1 << $bit) == 0 { None } else { Some(reader.$read()?) },)*
                ..RecordDetails::default()
            })
        }

        /// Writes the optional fields that follow the key. Returns a mask with the presence bit of each field written.
        fn put_after_key(out: &mut BytesMut, version: RecordVersion, details: &RecordDetails<'_>) -> u64 {
            let mut bits = 0;
            $(if let Some(value) = details.$name && version.known_bits() & (1 << $bit) != 0 {
                bits |= 1 << $bit;
                $put(out, value);
            })*
            bits
        }
    };
}

fields_after_key! {
    3 event_type str put_str,
    4 schema_version u32 BufMut::put_u32,
    5 aggregate_version u64 BufMut::put_u64,
    6 metadata str put_str,
    7 transactional_id str put_str,
    8 transaction_state str put_str,
    9 transaction_marker str put_str,
    10 control_type str put_str,
    11 control_version i16 BufMut::put_i16,
    12 control_coordinator_epoch i64 BufMut::put_i64,
    13 control_key str put_str,
    14 control_value str put_str,
    15 event_id str put_str,
    16 payload_digest str put_str,
}

/// Appends a record with its length prefix. Fields that `version` does not define are omitted.
pub fn put(out: &mut BytesMut, version: RecordVersion, topic: &str, partition: u32, entry: &Entry<'_>) {
    let start = out.len();
    let details = &entry.details;
    // The length, version and presence bits are filled in last.
    out.put_bytes(0, 4 + 2 + 8);
    put_str(out, topic.as_bytes());
    out.put_u32(partition);
    out.put_u64(entry.offset);
    put_str(out, entry.value);

    let mut bits = 0;
    if let Some(timestamp) = details.timestamp {
        bits |= TIMESTAMP;
        out.put_i64(timestamp);
    }
    if details.producer_id.is_some() || details.sequence.is_some() || details.producer_epoch.is_some() {
        bits |= PRODUCER;
        put_str(out, details.producer_id.unwrap_or_default());
        out.put_u64(details.sequence.unwrap_or_default());
        out.put_i64(details.producer_epoch.unwrap_or_default());
    }
    if !entry.key.is_empty() {
        bits |= KEY;
        put_str(out, entry.key);
    }
    bits |= put_after_key(out, version, details);

    let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
    let mut prefix = &mut out[start..];
    prefix.put_u32(length);
    prefix.put_u16(version as u16);
    prefix.put_u64(bits);
}

/// Reads a record's fields from its offset field up to and including its key. Always inlined, so that the compiler can
/// skip decoding the fields that a caller does not use.
#[inline(always)]
fn read_through_key<'a>(bits: u64, reader: &mut Reader<'a>) -> Result<Entry<'a>, Truncated> {
    let offset = reader.u64()?;
    let value = reader.str()?;
    let (key, details) = read_after_value(bits, reader)?;
    // An absent key is an empty slice inside the frame, because the language bindings compute a key's position in the
    // frame from its address.
    Ok(Entry { offset, key: key.unwrap_or(&value[..0]), value, details })
}

/// Reads the fields between a record's value and its key, and then the key.
#[inline(always)]
fn read_after_value<'a>(
    bits: u64,
    reader: &mut Reader<'a>,
) -> Result<(Option<&'a [u8]>, RecordDetails<'a>), Truncated> {
    let mut details = RecordDetails::default();
    if bits & TIMESTAMP != 0 {
        details.timestamp = Some(reader.i64()?);
    }
    if bits & PRODUCER != 0 {
        details.producer_id = Some(reader.str()?);
        details.sequence = Some(reader.u64()?);
        details.producer_epoch = Some(reader.i64()?);
    }
    let key = if bits & KEY == 0 { None } else { Some(reader.str()?) };
    Ok((key, details))
}

/// Reads the presence bits of a validated record, given its bytes from the length prefix on.
#[inline]
pub(crate) fn presence_bits(record: &[u8]) -> u64 {
    Reader(&record[4 + 2..]).u64().expect(VALIDATED)
}

/// Decodes the optional fields of a validated record, given its bytes after the value.
pub(crate) fn details(bits: u64, after_value: &[u8]) -> RecordDetails<'_> {
    let mut reader = Reader(after_value);
    let (_, before_key) = read_after_value(bits, &mut reader).expect(VALIDATED);
    let RecordDetails { timestamp, producer_id, sequence, producer_epoch, .. } = before_key;
    let rest = read_after_key(bits, &mut reader).expect(VALIDATED);
    RecordDetails { timestamp, producer_id, sequence, producer_epoch, ..rest }
}

/// What indexing needs to know of a record.
pub(super) struct Skipped {
    pub(super) offset: u64,
    pub(super) may_be_letter: bool,
}

/// Advances `reader` from a record's offset field to the end of the record.
#[inline(always)]
pub(super) fn skip(bits: u64, reader: &mut Reader<'_>) -> Result<Skipped, Truncated> {
    let mut skipped = Skipped { offset: read_through_key(bits, reader)?.offset, may_be_letter: false };
    if bits > TIMESTAMP | PRODUCER | KEY {
        // The fields after the key are rare. Read them with a copy of the reader, so that the compiler can keep
        // `reader` in registers on the common path.
        let mut rest = Reader(reader.0);
        let details = read_after_key(bits, &mut rest)?;
        skipped.may_be_letter = details.metadata.is_some_and(may_be_letter);
        reader.0 = rest.0;
    }
    Ok(skipped)
}

/// A view of one encoded record in a batch that has already been validated.
pub(crate) struct Indexed<'a> {
    bits: u64,
    from_offset: &'a [u8],
}

const VALIDATED: &str = "the record was validated when its batch was indexed";

impl<'a> Indexed<'a> {
    /// The number of bytes before the offset field, including the length prefix.
    #[inline]
    pub(crate) fn prefix_length(topic_length: usize) -> usize {
        4 + 2 + 8 + 4 + topic_length + 4
    }

    /// The record whose offset field is at `position` in the batch.
    #[inline]
    pub(crate) fn at(batch: &'a [u8], position: usize, topic_length: usize) -> Self {
        let start = position - Self::prefix_length(topic_length);
        Self { bits: presence_bits(&batch[start..]), from_offset: &batch[position..] }
    }

    #[inline(always)]
    pub(crate) fn payload(&self) -> Payload<'a> {
        let mut reader = Reader(self.from_offset);
        let Entry { offset, key, value, details } = read_through_key(self.bits, &mut reader).expect(VALIDATED);
        let producer_id = details.producer_id.unwrap_or_default();
        Payload { offset, producer_id, key, value, has_control_fields: self.bits & CONTROL != 0 }
    }

    pub(crate) fn details(&self) -> RecordDetails<'a> {
        let mut reader = Reader(self.from_offset);
        let _offset = reader.u64().expect(VALIDATED);
        let _value = reader.str().expect(VALIDATED);
        details(self.bits, reader.0)
    }
}
