//! Transfers records between the engine and JavaScript.
//!
//! Records are transferred in chunks of one topic. A chunk is two buffers: a private index, and the keys and values
//! that the application sees. The data is copied once instead of lending the engine's frame (the fetch response in
//! memory), because JavaScript buffers are writable and the engine still needs the frame for redelivery and commits.
//! Copying also lets the frame be freed while the application keeps the records.
//!
//! The index is in native byte order, and `node/src/records.ts` reads it:
//!
//! ```text
//! records u32 · parts u32 · topic length u32 · group length u32 · member length u32 · flags u32 · generation u64
//!   flags: bit 0 is set if the data is an external buffer; bits 8 to 15 are the wire version
//! per part: consumer id u64 · assignment epoch u64 · seek epoch u64 · partition u32 · end record index u32
//! per record: offset u64 · key start u32 · value start u32 · value end u32 · part u31, control u1
//!   · position of the value in the envelopes u32 · envelope end u32
//! topic · group · member · envelopes
//!   member: the id and, in a cooperative group, a newline and the ownership tokens
//! ```
//!
//! A part is a sequence of consecutive records from one frame. An envelope is an encoded record without its value, from
//! which optional fields are decoded on demand.

use std::cell::Cell;
use std::ops::Range;

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::driver::{FramePart, Origin, RecordLayout, pack, unpack};
use cursus_consumer::settings::Spelling;
use cursus_consumer::{Batch, Error, ErrorKind, Record, Result, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::{BigInt, Buffer, BufferSlice, Object};
use napi_derive::napi;

use crate::arguments::{self, PartitionArg};
use crate::hooks::enter;

/// The size limit of a chunk. Its last record may exceed the limit. A JavaScript record keeps its whole chunk in
/// memory.
pub(crate) const MAX_CHUNK_BYTES: usize = 1 << 20;

/// The maximum number of records that are copied to JavaScript at a time when they are delivered one by one. It is
/// about as many as the engine delivers before it switches partitions. It must equal 2 to the power of `INDEX_BITS` in
/// `node/src/runner.ts`.
pub(crate) const READ_AHEAD: usize = 256;

const HEAD: usize = 32;
const PART: usize = 32;
const RECORD: usize = 32;
const CONTROL: u32 = 1 << 31;

/// A chunk under construction: records of one topic, to be passed to JavaScript as an index and a data buffer.
#[derive(Default)]
struct Chunk {
    index: Vec<u8>,
    parts: Vec<u8>,
    records: Vec<u8>,
    bytes: Vec<u8>,
    envelopes: Vec<u8>,
    wire_version: u8,
    topic: Option<TopicPartition>,
}

impl Chunk {
    /// Appends up to `limit` records of `part`, starting at index `from`, and returns how many it appended. Returns 0
    /// if the chunk is full or has another topic or wire version.
    fn add(&mut self, part: &FramePart, from: usize, limit: usize) -> usize {
        if self.topic.as_ref().is_some_and(|partition| {
            partition.topic != part.partition().topic || self.wire_version != part.wire_version()
        }) {
            return 0;
        }
        let end = part.len().min(from.saturating_add(limit));
        let memory = part.memory();
        let number = (self.parts.len() / PART) as u32;
        let mut i = from;
        self.records.reserve(RECORD * (end - from));
        let end_of = |i: usize| part.encoded(i).as_ptr_range().end.addr() - memory.as_ptr().addr();
        // The position in the fetch response up to which the records have been copied.
        let mut copied = end_of(from) - part.encoded(from).len();
        self.bytes.reserve((end_of(end - 1) - copied).min(MAX_CHUNK_BYTES));
        // `tail` is the number of encoded bytes after the previous record's value. They are not in `envelopes` yet,
        // because they are copied together with the adjacent bytes before the next record's value.
        let mut tail = 0;
        while i < end && self.bytes.len() + self.envelopes.len() + tail < MAX_CHUNK_BYTES {
            let RecordLayout { offset, key, value, is_control, .. } = part.layout(i);
            self.envelopes.extend_from_slice(&memory[copied..value.start]);
            (copied, tail) = (value.end, end_of(i) - value.end);
            let (start, gap) = (self.bytes.len(), self.envelopes.len());
            let flags = (number | if is_control { CONTROL } else { 0 }) as usize;
            let words = [start, start + key.len(), start + key.len() + value.len(), flags, gap, gap + tail];
            let mut entry = [0; RECORD];
            entry[..8].copy_from_slice(&offset.to_ne_bytes());
            for (slot, word) in entry[8..].chunks_exact_mut(4).zip(words) {
                // A frame has at most 64 MiB, so positions fit in a `u32`.
                slot.copy_from_slice(&(word as u32).to_ne_bytes());
            }
            self.records.extend_from_slice(&entry);
            if !key.is_empty() {
                self.bytes.extend_from_slice(&memory[key]);
            }
            self.bytes.extend_from_slice(&memory[value]);
            i += 1;
        }
        self.envelopes.extend_from_slice(&memory[copied..copied + tail]);
        if i > from {
            for number in <[u64; 3]>::from(part.origin()) {
                self.parts.extend_from_slice(&number.to_ne_bytes());
            }
            self.parts.extend_from_slice(&part.partition().partition.to_ne_bytes());
            self.parts.extend_from_slice(&((self.records.len() / RECORD) as u32).to_ne_bytes());
            self.wire_version = part.wire_version();
            self.topic.get_or_insert_with(|| part.partition().clone());
        }
        i - from
    }

    /// Moves the index and the data into JavaScript buffers, and resets the chunk.
    fn buffers<'env>(&mut self, env: &'env Env, batch: Option<&Batch>) -> napi::Result<[BufferSlice<'env>; 2]> {
        let topic = self.topic.as_ref().map_or("", |partition| partition.topic.as_str());
        let member = batch.and_then(Batch::group_metadata);
        let (group, name) = member.map_or(("", ""), |member| (&*member.group, &*member.member));
        let with_tokens = batch.and_then(Batch::ownership).map(|tokens| format!("{name}\n{tokens}"));
        let name = with_tokens.as_deref().unwrap_or(name);
        let length = HEAD + self.parts.len() + self.records.len() + topic.len() + group.len() + name.len();
        let index = &mut self.index;
        index.reserve(length + self.envelopes.len());
        let (records, parts) = (self.records.len() / RECORD, self.parts.len() / PART);
        let flags = usize::from(self.bytes.len() >= MIN_EXTERNAL_BYTES) | usize::from(self.wire_version) << 8;
        for count in [records, parts, topic.len(), group.len(), name.len(), flags] {
            index.extend_from_slice(&(count as u32).to_ne_bytes());
        }
        index.extend_from_slice(&member.map_or(0, |member| member.generation).to_ne_bytes());
        for section in [&self.parts[..], &self.records, topic.as_bytes(), group.as_bytes(), name.as_bytes()] {
            index.extend_from_slice(section);
        }
        index.append(&mut self.envelopes);
        self.envelopes.shrink_to(2 * MAX_CHUNK_BYTES);
        self.parts.clear();
        self.records.clear();
        self.topic = None;
        Ok([into_buffer(env, &mut self.index)?, into_buffer(env, &mut self.bytes)?])
    }
}

/// The size from which a vector's allocation is handed to JavaScript as an external buffer. For smaller ones, it is
/// cheaper to copy the bytes and reuse the vector.
const MIN_EXTERNAL_BYTES: usize = 128 << 10;

/// Moves or copies the bytes into a JavaScript buffer, leaving the vector empty.
fn into_buffer<'env>(env: &'env Env, bytes: &mut Vec<u8>) -> napi::Result<BufferSlice<'env>> {
    if bytes.len() >= MIN_EXTERNAL_BYTES {
        return BufferSlice::from_data(env, std::mem::take(bytes));
    }
    let copied = BufferSlice::copy_from(env, &*bytes);
    bytes.clear();
    copied
}

thread_local! {
    /// An empty chunk that each conversion of records on this thread reuses, to avoid allocations.
    static SCRATCH: Cell<Chunk> = Cell::default();
}

/// Converts a batch to chunks, returned as alternating index and data buffers.
pub(crate) fn buffers<'env>(env: &'env Env, batch: &Batch) -> napi::Result<Vec<BufferSlice<'env>>> {
    let mut all = Vec::new();
    let mut chunk = SCRATCH.take();
    for part in cursus_consumer::driver::parts(batch) {
        let mut at = 0;
        while at < part.len() {
            match chunk.add(&part, at, usize::MAX) {
                0 => all.extend(chunk.buffers(env, Some(batch))?),
                added => at += added,
            }
        }
    }
    if !batch.is_empty() {
        all.extend(chunk.buffers(env, Some(batch))?);
    }
    SCRATCH.set(chunk);
    Ok(all)
}

/// Converts as much of a range of records as fits in one chunk. Returns its buffers and its record count.
pub(crate) fn chunk<'env>(
    env: &'env Env,
    part: &FramePart,
    range: Range<usize>,
) -> napi::Result<(Vec<BufferSlice<'env>>, usize)> {
    let mut chunk = SCRATCH.take();
    let count = chunk.add(part, range.start, range.len());
    let buffers = chunk.buffers(env, None)?;
    SCRATCH.set(chunk);
    Ok((buffers.into(), count))
}

/// A reference to a record: the index buffer of its chunk, and the record's position in that chunk.
#[napi(object, object_to_js = false)]
pub struct RecordRef {
    pub index: Buffer,
    pub record: u32,
}

impl RecordRef {
    /// Rebuilds the record with an empty key and value, which suffices to commit it.
    pub(crate) fn record(&self) -> Result<Record> {
        position(&self.index, self.record)
    }
}

/// The records `from..to` of the chunk whose index buffer is `index`.
#[napi(object, object_to_js = false)]
pub struct Span {
    pub index: Buffer,
    pub from: u32,
    pub to: u32,
}

/// Rebuilds the records with empty keys and values, as a batch to acknowledge or redeliver.
pub(crate) fn positions(spans: &[Span]) -> Result<Batch> {
    let records = spans.iter().flat_map(|span| (span.from..span.to).map(|i| position(&span.index, i)));
    Batch::from_records(&records.collect::<Result<Vec<_>>>()?)
}

/// One record's metadata, decoded from a chunk's index buffer.
struct Entry<'a> {
    origin: Origin,
    partition: TopicPartition,
    offset: u64,
    wire_version: u8,
    before_value: &'a [u8],
    after_value: &'a [u8],
}

impl<'a> Entry<'a> {
    fn read(index: &'a [u8], i: u32) -> Result<Self> {
        let read = || {
            let word = |at: usize| Some(u32::from_ne_bytes(index.get(at..at + 4)?.try_into().ok()?) as usize);
            let long = |at: usize| Some(u64::from_ne_bytes(index.get(at..at + 8)?.try_into().ok()?));
            let begin = HEAD + PART * word(4)?;
            let at = begin + RECORD * i as usize;
            let part = HEAD + PART * (word(at + 20)? & !CONTROL as usize);
            let (topic, rest) = index.get(begin + RECORD * word(0)?..)?.split_at_checked(word(8)?)?;
            let envelopes = rest.get(word(12)? + word(16)?..)?;
            let (start, gap) = (if i == 0 { 0 } else { word(at - 4)? }, word(at + 24)?);
            Some(Self {
                origin: Origin::from([long(part)?, long(part + 8)?, long(part + 16)?]),
                partition: arguments::partition(str::from_utf8(topic).ok()?, word(part + 24)? as u32).ok()?,
                offset: long(at)?,
                wire_version: (word(20)? >> 8) as u8,
                before_value: envelopes.get(start..gap)?,
                after_value: envelopes.get(gap..word(at + 28)?)?,
            })
        };
        read().ok_or_else(|| Error::new(ErrorKind::Internal, "a record's index buffer is corrupt"))
    }
}

/// Rebuilds record `i` of a chunk with an empty key and value, which suffices to commit or acknowledge it.
pub(crate) fn position(index: &[u8], i: u32) -> Result<Record> {
    let Entry { origin, partition, offset, .. } = Entry::read(index, i)?;
    Record::of(origin, partition, offset, &[], &[])
}

/// Rebuilds record `i` of a chunk as an engine record with all its fields. `key` and `value` are its JavaScript
/// buffers, which the application may have modified.
fn record(index: &[u8], i: u32, key: &[u8], value: &[u8]) -> Result<Record> {
    let entry = Entry::read(index, i)?;
    let decode =
        |encoded: &[u8]| Record::from_encoded(entry.origin, entry.partition.clone(), entry.wire_version, encoded);
    let mut encoded = [entry.before_value, value, entry.after_value].concat();
    let record = decode(&encoded)?;
    if record.key() == key {
        return Ok(record);
    }
    // The application has modified the key buffer, so replace the key in the encoded record.
    let start = record.key().as_ptr().addr() - FramePart::from(&record).encoded(0).as_ptr().addr();
    encoded.splice(start..start + record.key().len(), key.iter().copied());
    decode(&encoded)
}

/// Converts a single record to a chunk.
fn single_record_chunk<'env>(env: &'env Env, record: Result<Record>) -> napi::Result<Vec<BufferSlice<'env>>> {
    chunk(env, &FramePart::from(&enter(env, || record)?), 0..1).map(|(buffers, _)| buffers)
}

/// Constructs a record from its fields.
#[napi]
pub fn new_record<'env>(
    env: &'env Env,
    argument: PartitionArg,
    offset: BigInt,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Vec<BufferSlice<'env>>> {
    let partition = || arguments::partition(argument.topic.as_deref().unwrap_or_default(), argument.partition);
    single_record_chunk(
        env,
        partition().and_then(|partition| Record::new(partition, arguments::offset(&offset)?, key, value)),
    )
}

/// Copies a record into its own chunk.
#[napi]
pub fn copy_record<'env>(
    env: &'env Env,
    index: &[u8],
    i: u32,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Vec<BufferSlice<'env>>> {
    single_record_chunk(env, record(index, i, key, value))
}

/// Decodes a record's optional fields.
#[napi]
pub fn record_details<'env>(
    env: &'env Env,
    index: &[u8],
    i: u32,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Object<'env>> {
    let record = enter(env, || record(index, i, key, value))?;
    let (details, mut object) = (record.details(), Object::new(env)?);
    for field in FIELDS {
        let name = || Spelling::Camel.spell(field.name);
        let written = match field.getter {
            Getter::Text(get) => get(&details).map(|text| object.set(name(), &*String::from_utf8_lossy(text))),
            Getter::Bytes(get) => get(&details).map(|bytes| object.set(name(), Buffer::from(bytes.to_vec()))),
            Getter::I16(get) => get(&details).map(|number| object.set(name(), number)),
            Getter::U32(get) => get(&details).map(|number| object.set(name(), number)),
            Getter::I64(get) => get(&details).map(|number| object.set(name(), BigInt::from(i128::from(number)))),
            Getter::U64(get) => get(&details).map(|number| object.set(name(), BigInt::from(number))),
        };
        written.transpose()?;
    }
    Ok(object)
}

/// Serializes a record for another process or thread.
#[napi]
pub fn pack_record(env: &Env, index: &[u8], i: u32, key: &[u8], value: &[u8]) -> napi::Result<Buffer> {
    enter(env, || Ok(pack(&record(index, i, key, value)?).into()))
}

/// Deserializes the output of `pack_record`.
#[napi]
pub fn unpack_record<'env>(env: &'env Env, packed: &[u8]) -> napi::Result<Vec<BufferSlice<'env>>> {
    single_record_chunk(env, unpack(packed))
}
