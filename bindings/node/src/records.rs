//! Transfers records between the engine and JavaScript.
//!
//! Records are transferred in chunks of one topic. A chunk is two buffers: a private index, and the keys and values
//! that the application sees. The data is copied once instead of lending the engine's frame (the fetch response in
//! memory), because JavaScript buffers are writable and the engine still needs the frame for redelivery and commits.
//! Copying also lets the frame be freed while the application keeps the records.
//!
//! The index is in native byte order, and `node/src/records/records.ts` reads it:
//!
//! ```text
//! records u32 · parts u32 · topic length u32 · group length u32 · member length u32 · wire version u32 · generation u64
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

use cursus_bindings_common::details::{time_ms, with_details};
use cursus_consumer::driver::{self, FramePart, Origin, RecordLayout, WireVersion, details_around_value};
use cursus_consumer::settings::Spelling;
use cursus_consumer::{Batch, Error, ErrorKind, GroupMetadata, Record, RecordDetails, Result, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::{BigInt, Buffer, BufferSlice};
use napi_derive::napi;

use crate::arguments::{self, PartitionArg};
use crate::hooks::{allocate, enter};
use crate::value::OwnedValue;

/// The size limit of a chunk. Its last record may exceed the limit. A JavaScript record keeps its whole chunk in
/// memory.
pub(crate) const MAX_CHUNK_BYTES: usize = 1 << 20;

/// The maximum number of records that are copied to JavaScript at a time when they are delivered one by one. It is
/// about as many as the engine delivers before it switches partitions. It must equal 2 to the power of `INDEX_BITS` in
/// `node/src/handlers/runner.ts`.
pub(crate) const READ_AHEAD: usize = 256;

const HEAD: usize = 32;
const PART: usize = 32;
const RECORD: usize = 32;
const CONTROL: u32 = 1 << 31;

/// Records of one topic, to be passed to JavaScript as an index and a data buffer. `add` only measures them, so that
/// `buffers` can copy each byte straight to its place.
struct Chunk<'a> {
    parts: Vec<Part<'a>>,
    records: Vec<Measured>,
    data_bytes: usize,
    envelope_bytes: usize,
}

/// A record's layout and end in its frame.
struct Measured {
    layout: RecordLayout,
    end: usize,
}

/// Consecutive records of a chunk that come from one frame.
struct Part<'a> {
    source: &'a FramePart,
    /// The position of the first record in the frame.
    start: usize,
    /// The indexes of the records in the chunk.
    records: Range<usize>,
}

thread_local! {
    /// The allocation of `Chunk::records`, which each conversion on this thread reuses because it is still in the cache.
    static SCRATCH: Cell<Vec<Measured>> = Cell::default();
}

impl<'a> Chunk<'a> {
    fn new() -> Self {
        Self { parts: Vec::new(), records: SCRATCH.take(), data_bytes: 0, envelope_bytes: 0 }
    }

    /// Returns false if the chunk has records of another topic or wire version.
    fn accepts(&self, source: &FramePart) -> bool {
        let Some(Part { source: first, .. }) = self.parts.first() else { return true };
        first.partition().topic == source.partition().topic && first.wire_version() == source.wire_version()
    }

    /// Appends up to `limit` records of `source`, starting at index `from`, and returns how many it appended. Returns 0
    /// if the chunk is full or has another topic or wire version.
    fn add(&mut self, source: &'a FramePart, from: usize, limit: usize) -> usize {
        if !self.accepts(source) {
            return 0;
        }

        let start = source.encoded(from).as_ptr().addr() - source.memory().as_ptr().addr();
        let first = self.records.len();
        let mut end = start;
        for i in (from..source.len()).take(limit) {
            if self.data_bytes + self.envelope_bytes >= MAX_CHUNK_BYTES {
                break;
            }
            let layout = source.layout(i);
            let encoded_bytes = source.encoded(i).len();
            self.data_bytes += layout.key.len() + layout.value.len();
            self.envelope_bytes += encoded_bytes - layout.value.len();
            end += encoded_bytes;
            self.records.push(Measured { layout, end });
        }

        let records = first..self.records.len();
        if !records.is_empty() {
            self.parts.push(Part { source, start, records: records.clone() });
        }
        records.len()
    }

    /// Copies the records, of which there must be at least one, to a new index buffer and a new data buffer.
    fn buffers<'env>(mut self, env: &'env Env, batch: Option<&Batch>) -> napi::Result<[BufferSlice<'env>; 2]> {
        let topic = &self.parts[0].source.partition().topic;
        arguments::remember_topic(topic);
        let member = batch.and_then(|batch| driver::topic_metadata(batch, topic));
        let group = member.map_or("", |member| &member.group);
        let name = member.map_or("", |member| &member.member);
        let with_tokens = member.and_then(|member| member.ownership.as_ref()).map(|tokens| format!("{name}\n{tokens}"));
        let names = [topic.as_str(), group, with_tokens.as_deref().unwrap_or(name)];

        let head_bytes = HEAD + PART * self.parts.len();
        let entry_bytes = RECORD * self.records.len();
        let name_bytes = names.iter().map(|name| name.len()).sum();
        let mut index = allocate(env, head_bytes + entry_bytes + name_bytes + self.envelope_bytes)?;
        let mut data = allocate(env, self.data_bytes)?;

        let (head, rest) = index.split_at_mut(head_bytes);
        let (entries, rest) = rest.split_at_mut(entry_bytes);
        let (text, envelopes) = rest.split_at_mut(name_bytes);
        self.write_head(Writer::new(head), names, member.map_or(0, |member| member.generation));
        let mut text = Writer::new(text);
        for name in names {
            text.put(name.as_bytes());
        }
        self.write_records(Writer::new(entries), Writer::new(envelopes), Writer::new(&mut data));

        self.records.clear();
        SCRATCH.set(self.records);
        Ok([index, data])
    }

    fn write_head(&self, mut head: Writer<'_>, names: [&str; 3], generation: u64) {
        head.put_words([self.records.len(), self.parts.len()]);
        head.put_words(names.map(str::len));
        head.put_words([self.parts[0].source.wire_version().into()]);
        head.put(&generation.to_ne_bytes());
        for Part { source, records, .. } in &self.parts {
            for number in <[u64; 3]>::from(source.origin()) {
                head.put(&number.to_ne_bytes());
            }
            head.put_words([source.partition().partition as usize, records.end]);
        }
    }

    fn write_records(&self, mut entries: Writer<'_>, mut envelopes: Writer<'_>, mut data: Writer<'_>) {
        for (number, part) in self.parts.iter().enumerate() {
            let memory = part.source.memory();
            // The bytes after the previous value. They are copied together with the adjacent ones before the next.
            let mut tail = part.start..part.start;
            for Measured { layout, end } in &self.records[part.records.clone()] {
                let RecordLayout { offset, key, value, is_control, .. } = layout;
                envelopes.put(&memory[tail.start..value.start]);
                tail = value.end..*end;

                let key_start = data.written;
                if !key.is_empty() {
                    data.put(&memory[key.clone()]);
                }
                data.put(&memory[value.clone()]);

                let flags = number | if *is_control { CONTROL as usize } else { 0 };
                let gap = envelopes.written;
                entries.put(&offset.to_ne_bytes());
                entries.put_words([key_start, key_start + key.len(), data.written, flags, gap, gap + tail.len()]);
            }
            envelopes.put(&memory[tail]);
        }
        debug_assert!([entries, envelopes, data].iter().all(|writer| writer.written == writer.bytes.len()));
    }
}

/// Fills a slice from its start.
struct Writer<'a> {
    bytes: &'a mut [u8],
    written: usize,
}

impl<'a> Writer<'a> {
    fn new(bytes: &'a mut [u8]) -> Self {
        Self { bytes, written: 0 }
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.bytes[self.written..][..bytes.len()].copy_from_slice(bytes);
        self.written += bytes.len();
    }

    /// Writes each number as a `u32`, which suffices because a frame has at most 64 MiB.
    #[inline]
    fn put_words<const N: usize>(&mut self, words: [usize; N]) {
        self.put(words.map(|word| (word as u32).to_ne_bytes()).as_flattened());
    }
}

/// Converts a batch to chunks, returned as alternating index and data buffers.
pub(crate) fn buffers<'env>(env: &'env Env, batch: &Batch) -> napi::Result<Vec<BufferSlice<'env>>> {
    let parts: Vec<_> = driver::parts(batch).collect();
    let mut all = Vec::new();
    let mut chunk = Chunk::new();
    for part in &parts {
        let mut at = 0;
        while at < part.len() {
            let added = chunk.add(part, at, usize::MAX);
            if added == 0 {
                all.extend(chunk.buffers(env, Some(batch))?);
                chunk = Chunk::new();
            }
            at += added;
        }
    }
    if !batch.is_empty() {
        all.extend(chunk.buffers(env, Some(batch))?);
    }
    Ok(all)
}

/// Converts as much of a range of records as fits in one chunk. Returns its buffers and its record count.
pub(crate) fn chunk<'env>(
    env: &'env Env,
    part: &FramePart,
    range: Range<usize>,
) -> napi::Result<(Vec<BufferSlice<'env>>, usize)> {
    let mut chunk = Chunk::new();
    let count = chunk.add(part, range.start, range.len());
    Ok((chunk.buffers(env, None)?.into(), count))
}

/// Converts up to `limit` records of `part`, which starts with the records of `batch`, to one chunk. Returns its buffers
/// and its record count, or `None` if the batch does not fit in a chunk.
pub(crate) fn chunk_with_more<'env>(
    env: &'env Env,
    batch: &Batch,
    part: &FramePart,
    limit: usize,
) -> napi::Result<Option<(Vec<BufferSlice<'env>>, usize)>> {
    let mut chunk = Chunk::new();
    let count = chunk.add(part, 0, limit);
    if count < batch.len() {
        return Ok(None);
    }
    Ok(Some((chunk.buffers(env, Some(batch))?.into(), count)))
}

/// The records `from..to` of the chunk whose index buffer is `index`. They all belong to one part.
#[napi(object, object_to_js = false)]
pub struct Span<'env> {
    pub index: BufferSlice<'env>,
    pub from: u32,
    pub to: u32,
}

impl Span<'_> {
    /// Rebuilds the first record with an empty key and value.
    pub(crate) fn first(&self) -> Result<Record> {
        position(&self.index, self.from)
    }

    fn positions(&self) -> Result<FramePart> {
        let entry = Entry::read(&self.index, self.from)?;
        let offsets = self.offsets().ok_or_else(corrupt_index)?;
        FramePart::of_offsets(entry.origin, entry.partition()?, &offsets)
    }

    fn offsets(&self) -> Option<Vec<u64>> {
        let parts = u32::from_ne_bytes(*self.index.get(4..)?.first_chunk()?);
        let entries = self.index.get(HEAD + PART * parts as usize..)?;
        let entries = entries.get(RECORD * self.from as usize..RECORD * self.to as usize)?;
        let offset = |entry: &[u8; RECORD]| Some(u64::from_ne_bytes(*entry.first_chunk()?));
        let (entries, _) = entries.as_chunks::<RECORD>();
        entries.iter().map(offset).collect()
    }
}

/// Rebuilds the records with empty keys and values, as a batch to commit, acknowledge or redeliver.
pub(crate) fn positions(spans: &[Span<'_>]) -> Result<Batch> {
    let parts = spans.iter().map(Span::positions).collect::<Result<_>>()?;
    FramePart::join(parts)
}

fn corrupt_index() -> Error {
    Error::new(ErrorKind::Internal, "a record's index buffer is corrupt")
}

/// One record's metadata, decoded from a chunk's index buffer.
pub(crate) struct Entry<'a> {
    origin: Origin,
    topic: &'a [u8],
    partition: u32,
    offset: u64,
    wire_version: u8,
    before_value: &'a [u8],
    after_value: &'a [u8],
}

impl<'a> Entry<'a> {
    pub(crate) fn read(index: &'a [u8], i: u32) -> Result<Self> {
        let read = || {
            let word = |at: usize| Some(u32::from_ne_bytes(index.get(at..at + 4)?.try_into().ok()?) as usize);
            let long = |at: usize| Some(u64::from_ne_bytes(index.get(at..at + 8)?.try_into().ok()?));

            let begin = HEAD + PART * word(4)?;
            let at = begin + RECORD * i as usize;
            let part = HEAD + PART * (word(at + 20)? & !CONTROL as usize);

            let (topic, rest) = index.get(begin + RECORD * word(0)?..)?.split_at_checked(word(8)?)?;
            let envelopes = rest.get(word(12)? + word(16)?..)?;
            let start = if i == 0 { 0 } else { word(at - 4)? };
            let gap = word(at + 24)?;
            Some(Self {
                origin: Origin::from([long(part)?, long(part + 8)?, long(part + 16)?]),
                topic,
                partition: word(part + 24)? as u32,
                offset: long(at)?,
                wire_version: word(20)? as u8,
                before_value: envelopes.get(start..gap)?,
                after_value: envelopes.get(gap..word(at + 28)?)?,
            })
        };
        read().ok_or_else(corrupt_index)
    }

    fn partition(&self) -> Result<TopicPartition> {
        let topic = str::from_utf8(self.topic).map_err(|_| corrupt_index())?;
        arguments::partition(topic, self.partition)
    }

    pub(crate) fn details(&self) -> Result<RecordDetails<'a>> {
        let layout = WireVersion::try_from(u64::from(self.wire_version)).map_err(|_| corrupt_index())?;
        Ok(details_around_value(layout, self.before_value, self.after_value))
    }
}

/// Rebuilds record `i` of a chunk with an empty key and value, which suffices to commit or acknowledge it.
pub(crate) fn position(index: &[u8], i: u32) -> Result<Record> {
    let entry = Entry::read(index, i)?;
    Record::of(entry.origin, entry.partition()?, entry.offset, &[], &[])
}

/// Rebuilds record `i` of a chunk as an engine record with all its fields. `key` and `value` are its JavaScript
/// buffers, which the application may have modified.
fn record(index: &[u8], i: u32, key: &[u8], value: &[u8]) -> Result<Record> {
    let entry = Entry::read(index, i)?;
    let decode = |encoded: &[u8]| Record::from_encoded(entry.origin, entry.partition()?, entry.wire_version, encoded);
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
    let record = enter(env, || record)?;
    let (buffers, _) = chunk(env, &FramePart::from(&record), 0..1)?;
    Ok(buffers)
}

/// The group membership under which offsets are committed.
#[napi(object, object_to_js = false)]
pub struct Member {
    pub group: String,
    pub topic: String,
    pub member: String,
    pub generation: f64,
    pub ownership: Option<String>,
}

impl From<Member> for GroupMetadata {
    fn from(source: Member) -> Self {
        let Member { group, topic, member, generation, ownership } = source;
        Self { group, topic, member, generation: generation as u64, ownership }
    }
}

/// Combines the group metadata of a batch's topics, or throws if one transaction cannot cover them.
#[napi(ts_return_type = "any")]
pub fn joint_metadata(env: &Env, members: Vec<Member>, wire_version: u32) -> napi::Result<OwnedValue> {
    let members: Vec<_> = members.into_iter().map(GroupMetadata::from).collect();
    let version = if wire_version == 1 { WireVersion::V1 } else { WireVersion::V2 };
    enter(env, || Ok((&driver::joint_metadata(&Vec::from_iter(&members), version)?).into()))
}

/// Constructs a record from its fields.
#[napi]
pub fn new_record<'env>(
    env: &'env Env,
    argument: PartitionArg,
    offset: BigInt,
    key: &[u8],
    value: &[u8],
    details: Vec<(String, Buffer)>,
) -> napi::Result<Vec<BufferSlice<'env>>> {
    let build = || {
        let topic = argument.topic.as_deref().unwrap_or_default();
        let partition = arguments::partition(topic, argument.partition)?;
        let record = Record::new(partition, arguments::offset(&offset)?, key, value)?;
        with_details(record, &details, Spelling::Camel)
    };
    single_record_chunk(env, build())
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

/// A dead letter's fields. An incomplete letter has a `problem`, and no buffers in `original`.
#[napi(object, object_from_js = false)]
pub struct Letter<'env> {
    pub topic: String,
    pub partition: u32,
    pub offset: BigInt,
    pub group: Option<String>,
    pub attempts: u32,
    pub cause: String,
    pub location: Option<String>,
    pub time_ms: Option<i64>,
    pub metadata: Option<Buffer>,
    pub details_omitted: bool,
    pub problem: Option<String>,
    pub original: Vec<BufferSlice<'env>>,
}

/// Reads a record as a dead letter.
#[napi]
pub fn record_dead_letter<'env>(
    env: &'env Env,
    index: &[u8],
    i: u32,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Option<Letter<'env>>> {
    let Some(letter) = enter(env, || Ok(record(index, i, key, value)?.dead_letter()))? else { return Ok(None) };
    let (original, problem) = match letter.try_original() {
        Ok(original) => (single_record_chunk(env, Ok(original.clone()))?, None),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    Ok(Some(Letter {
        topic: letter.topic.to_string(),
        partition: letter.partition,
        offset: letter.offset.into(),
        time_ms: time_ms(&letter),
        group: letter.group,
        attempts: letter.attempts,
        cause: letter.cause,
        location: letter.location,
        metadata: letter.metadata.map(Buffer::from),
        details_omitted: letter.details_omitted,
        problem,
        original,
    }))
}

/// Serializes a record for another process or thread.
#[napi]
pub fn pack_record(env: &Env, index: &[u8], i: u32, key: &[u8], value: &[u8]) -> napi::Result<Buffer> {
    enter(env, || Ok(record(index, i, key, value)?.pack().into()))
}

/// Deserializes the output of `pack_record`.
#[napi]
pub fn unpack_record<'env>(env: &'env Env, packed: &[u8]) -> napi::Result<Vec<BufferSlice<'env>>> {
    single_record_chunk(env, Record::unpack(packed))
}
