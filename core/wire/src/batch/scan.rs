//! Validates and indexes a Wire v1 batch. The record accessors rely on these checks.

use std::ops::Range;

use bytes::Bytes;

use super::{CorruptBatch, MAGIC, RecordBatch, SMALLEST_RECORD, be_u64, may_be_letter};
use crate::batch_types::Source;
use crate::{MAX_BODY, WireVersion};

/// The size of the fields after the value if a record has no event data: the event type's length (2 bytes), the schema
/// and aggregate versions (12) and the metadata's length (2).
const NO_EVENT: usize = 2 + 12 + 2;

/// A bounds-checked reader. Its methods are always inlined: each is only a few instructions, but with link-time
/// optimization the compiler otherwise keeps the calls.
struct Cursor<'a> {
    frame: &'a [u8],
    at: usize,
    may_have_letters: bool,
}

/// The error for a truncated frame. Every read can return it, so it is small and formatted only on failure.
struct Missing {
    what: &'static str,
    needed: usize,
    at: usize,
    length: usize,
}

impl From<Missing> for CorruptBatch {
    #[cold]
    fn from(Missing { what, needed, at, length }: Missing) -> Self {
        Self {
            at,
            length,
            problem: format!("{what} needs {needed} bytes, {} are left", length - at),
            has_unknown_format: false,
        }
    }
}

impl<'a> Cursor<'a> {
    #[inline(always)]
    fn bytes(&mut self, count: usize, what: &'static str) -> Result<&'a [u8], Missing> {
        let Some(bytes) = self.frame[self.at..].get(..count) else {
            return Err(Missing { what, needed: count, at: self.at, length: self.frame.len() });
        };
        self.at += count;
        Ok(bytes)
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], Missing> {
        let mut array = [0; N];
        array.copy_from_slice(self.bytes(N, what)?);
        Ok(array)
    }

    /// Skips a field with a 16-bit length prefix, and returns its byte range.
    #[inline(always)]
    fn short(&mut self, what: &'static str) -> Result<Range<usize>, Missing> {
        let length = usize::from(u16::from_be_bytes(self.array(what)?));
        self.bytes(length, what)?;
        Ok(self.at - length..self.at)
    }

    #[inline(always)]
    fn skip_record(&mut self) -> Result<(), Missing> {
        self.bytes(16, "its offset and sequence")?;
        self.short("its producer id")?;
        self.short("its key")?;
        self.bytes(8, "its epoch")?;
        let length = u32::from_be_bytes(self.array("its value")?) as usize;
        self.bytes(length, "its value")?;
        // Fast path for a record without event type and metadata, which is the usual case. The branch is predictable,
        // so the CPU can start on the next record before it has loaded the lengths of those two fields.
        if let Some([0, 0, .., 0, 0]) = self.frame[self.at..].first_chunk::<NO_EVENT>() {
            self.at += NO_EVENT;
            return Ok(());
        }
        self.skip_event()
    }

    #[cold]
    #[inline(never)]
    fn skip_event(&mut self) -> Result<(), Missing> {
        self.short("its event type")?;
        self.bytes(12, "its versions")?;
        let metadata = self.short("its metadata")?;
        self.may_have_letters |= may_be_letter(&self.frame[metadata]);
        Ok(())
    }

    #[cold]
    fn corrupt(&self, at: usize, problem: String) -> CorruptBatch {
        CorruptBatch { at, length: self.frame.len(), problem, has_unknown_format: false }
    }
}

/// Validates and indexes a frame. A fetched batch must have strictly increasing offsets.
pub(super) fn scan(frame: Bytes, source: Source) -> Result<RecordBatch, CorruptBatch> {
    let mut cursor = Cursor { frame: &frame, at: 0, may_have_letters: false };
    if frame.len() > MAX_BODY {
        return Err(cursor.corrupt(MAX_BODY, format!("the batch is over the limit of {MAX_BODY} bytes")));
    }
    if cursor.array("the magic number")? != MAGIC {
        return Err(cursor.corrupt(0, "it doesn't begin with BA7C".to_owned()));
    }

    let topic = cursor.short("the topic")?;
    if let Err(error) = std::str::from_utf8(&frame[topic.clone()]) {
        return Err(cursor.corrupt(topic.start + error.valid_up_to(), "the topic is not UTF-8".to_owned()));
    }

    let number_at = cursor.at;
    let partition = i32::from_be_bytes(cursor.array("the partition")?);
    let Ok(partition) = u32::try_from(partition) else {
        return Err(cursor.corrupt(number_at, format!("the partition is {partition}")));
    };

    let [length] = cursor.array("the acks field")?;
    let acks = cursor.at..cursor.at + usize::from(length);
    cursor.bytes(acks.len(), "the acks field")?;
    let [idempotent] = cursor.array("the idempotent flag")?;
    cursor.bytes(16, "the sequence range")?;

    let count_at = cursor.at;
    let count = i32::from_be_bytes(cursor.array("the count")?);
    // Bound the index allocation by the remaining bytes, not by the declared count.
    let capacity = (frame.len() - cursor.at) / SMALLEST_RECORD;
    let Some(count) = usize::try_from(count).ok().filter(|count| *count <= capacity) else {
        return Err(cursor.corrupt(count_at, format!("the count is {count}, and there is room for {capacity} records")));
    };

    let mut index = Vec::with_capacity(count);
    let mut least = 0;
    let mut largest = 0;
    for i in 0..count {
        let start = cursor.at;
        cursor.skip_record().map_err(|missing| {
            let error = CorruptBatch::from(missing);
            CorruptBatch { problem: format!("record {i}: {}", error.problem), ..error }
        })?;
        if source == Source::Fetched {
            let offset = be_u64(&frame, start);
            if offset < least {
                return Err(cursor.corrupt(start, format!("record {i}: offset {offset} follows offset {}", least - 1)));
            }
            let Some(next) = offset.checked_add(1) else {
                return Err(cursor.corrupt(start, format!("record {i}: offset {offset} is too large")));
            };
            least = next;
        }
        largest = largest.max(cursor.at - start);
        index.push(start as u32);
    }

    if cursor.at != frame.len() {
        let left = frame.len() - cursor.at;
        return Err(cursor.corrupt(cursor.at, format!("{left} bytes follow the last record")));
    }
    Ok(RecordBatch {
        layout: WireVersion::V1,
        topic,
        acks,
        partition,
        idempotent: idempotent != 0,
        index,
        largest,
        may_have_letters: cursor.may_have_letters,
        frame,
    })
}
