//! Records on their way to JavaScript and back.
//!
//! They cross in two buffers at once, as many of one topic as fit: an index that the package keeps to itself, and their keys and values, which
//! applications look into. The engine's frame isn't lent to them: what an application writes to would come again like that, and a commit
//! looks there for its offset. So it is copied, once, and free for the next records before the application has seen these.
//!
//! The index, in the machine's own order of bytes, as `node/src/records.ts` reads it:
//!
//! ```text
//! records u32 · parts u32 · topic's length u32 · group's length u32 · member's length u32 · flags u32 · generation u64
//!   flags: bit 0 is set if the bytes are an external buffer; bits 8 to 15 are the wire version
//! for each part: consumer u64 · fence u64 · placed u64 · partition u32 · the index behind its last record u32
//! for each record: offset u64 · where its key begins u32 · where its value begins u32 · where that ends u32 · part u31, control u1
//!   · position of its value in the envelopes u32 · end of its envelope u32
//! topic · group · member · envelopes
//! ```
//!
//! An envelope is an encoded record without its value. Optional fields are decoded from it on demand.

use std::cell::Cell;

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::driver::{FramePart, Origin, RecordLayout, pack, unpack};
use cursus_consumer::settings::Spelling;
use cursus_consumer::{Batch, Error, ErrorKind, GroupMetadata, Record, Result, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::{BigInt, Buffer, BufferSlice, Object};
use napi_derive::napi;

use crate::arguments::{self, Place};
use crate::hooks::enter;

/// How many bytes of records cross together; one record may exceed it. Someone who keeps one of them keeps these.
const TOGETHER: usize = 1 << 20;

const HEAD: usize = 32;
const PART: usize = 32;
const RECORD: usize = 32;
const CONTROL: u32 = 1 << 31;

/// Records that cross together.
#[derive(Default)]
struct Crossing {
    index: Vec<u8>,
    parts: Vec<u8>,
    records: Vec<u8>,
    bytes: Vec<u8>,
    envelopes: Vec<u8>,
    wire_version: u8,
    topic: Option<TopicPartition>,
}

impl Crossing {
    /// Adds the records of a part from this one on, as many as still fit and `most`, and gives how many: none of another topic
    /// or wire version.
    fn add(&mut self, part: &FramePart, from: usize, most: usize) -> usize {
        if self.topic.as_ref().is_some_and(|partition| {
            partition.topic != part.partition().topic || self.wire_version != part.wire_version()
        }) {
            return 0;
        }
        let end = part.len().min(from.saturating_add(most));
        let memory = part.memory();
        let number = (self.parts.len() / PART) as u32;
        let mut i = from;
        self.records.reserve(RECORD * (end - from));
        let end_of = |i: usize| part.encoded(i).as_ptr_range().end.addr() - memory.as_ptr().addr();
        // Everything before this position in the frame has been copied.
        let mut copied = end_of(from) - part.encoded(from).len();
        self.bytes.reserve((end_of(end - 1) - copied).min(TOGETHER));
        // The end of one envelope and the start of the next are adjacent, and are copied together.
        let mut tail = 0;
        while i < end && self.bytes.len() + self.envelopes.len() + tail < TOGETHER {
            let RecordLayout { offset, key, value, is_control, .. } = part.layout(i);
            self.envelopes.extend_from_slice(&memory[copied..value.start]);
            (copied, tail) = (value.end, end_of(i) - value.end);
            let (start, gap) = (self.bytes.len(), self.envelopes.len());
            let flags = (number | if is_control { CONTROL } else { 0 }) as usize;
            let words = [start, start + key.len(), start + key.len() + value.len(), flags, gap, gap + tail];
            let mut entry = [0; RECORD];
            entry[..8].copy_from_slice(&offset.to_ne_bytes());
            for (slot, word) in entry[8..].chunks_exact_mut(4).zip(words) {
                // A frame has at most 64 MiB, so positions fit.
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

    /// The index and the bytes, as JavaScript's own. It is empty behind that.
    fn buffers<'env>(
        &mut self,
        env: &'env Env,
        member: Option<&GroupMetadata>,
    ) -> napi::Result<[BufferSlice<'env>; 2]> {
        let topic = self.topic.as_ref().map_or("", |partition| partition.topic.as_str());
        let (group, name) = member.map_or(("", ""), |member| (&*member.group, &*member.member));
        let length = HEAD + self.parts.len() + self.records.len() + topic.len() + group.len() + name.len();
        let index = &mut self.index;
        index.reserve(length + self.envelopes.len());
        let (records, parts) = (self.records.len() / RECORD, self.parts.len() / PART);
        let flags = usize::from(self.bytes.len() >= WORTH_HANDING) | usize::from(self.wire_version) << 8;
        for count in [records, parts, topic.len(), group.len(), name.len(), flags] {
            index.extend_from_slice(&(count as u32).to_ne_bytes());
        }
        index.extend_from_slice(&member.map_or(0, |member| member.generation).to_ne_bytes());
        for section in [&self.parts[..], &self.records, topic.as_bytes(), group.as_bytes(), name.as_bytes()] {
            index.extend_from_slice(section);
        }
        index.append(&mut self.envelopes);
        self.envelopes.shrink_to(2 * TOGETHER);
        self.parts.clear();
        self.records.clear();
        self.topic = None;
        Ok([handed(env, &mut self.index)?, handed(env, &mut self.bytes)?])
    }
}

/// From how many bytes on memory is handed over. Below that to copy it costs less, and it serves the next ones.
const WORTH_HANDING: usize = 128 << 10;

/// These bytes as JavaScript's own. Nothing is left of them here.
fn handed<'env>(env: &'env Env, bytes: &mut Vec<u8>) -> napi::Result<BufferSlice<'env>> {
    if bytes.len() >= WORTH_HANDING {
        return BufferSlice::from_data(env, std::mem::take(bytes));
    }
    let copied = BufferSlice::copy_from(env, &*bytes);
    bytes.clear();
    copied
}

thread_local! {
    /// What is packed next, in memory that has served before.
    static NEXT: Cell<Crossing> = Cell::default();
}

/// A batch's records as pairs of an index and bytes.
pub(crate) fn buffers<'env>(env: &'env Env, batch: &Batch) -> napi::Result<Vec<BufferSlice<'env>>> {
    let mut all = Vec::new();
    let mut crossing = NEXT.take();
    for part in cursus_consumer::driver::parts(batch) {
        let mut at = 0;
        while at < part.len() {
            match crossing.add(&part, at, usize::MAX) {
                0 => all.extend(crossing.buffers(env, batch.group_metadata())?),
                added => at += added,
            }
        }
    }
    if !batch.is_empty() {
        all.extend(crossing.buffers(env, batch.group_metadata())?);
    }
    NEXT.set(crossing);
    Ok(all)
}

/// As many records of a part as cross together, `most` at most, and how many these are.
pub(crate) fn first<'env>(
    env: &'env Env,
    part: &FramePart,
    most: usize,
) -> napi::Result<(Vec<BufferSlice<'env>>, usize)> {
    let mut crossing = NEXT.take();
    let count = crossing.add(part, 0, most);
    let buffers = crossing.buffers(env, None)?;
    NEXT.set(crossing);
    Ok((buffers.into(), count))
}

/// A record that the package names: its index, and which of it.
#[napi(object, object_to_js = false)]
pub struct Named {
    pub index: Buffer,
    pub record: u32,
}

impl Named {
    /// The record again, without its bytes: as good as itself for a commit.
    pub(crate) fn record(&self) -> Result<Record> {
        position(&self.index, self.record)
    }
}

/// Consecutive records of an index.
#[napi(object, object_to_js = false)]
pub struct Span {
    pub index: Buffer,
    pub from: u32,
    pub to: u32,
}

/// These records without their content, as a batch to acknowledge or redeliver.
pub(crate) fn positions(spans: &[Span]) -> Result<Batch> {
    let records = spans.iter().flat_map(|span| (span.from..span.to).map(|i| position(&span.index, i)));
    Batch::from_records(&records.collect::<Result<Vec<_>>>()?)
}

/// One record of an index.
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
        read().ok_or_else(|| Error::new(ErrorKind::Internal, "a record's index was damaged"))
    }
}

/// Record `i` without its content, which suffices to commit or acknowledge it.
pub(crate) fn position(index: &[u8], i: u32) -> Result<Record> {
    let Entry { origin, partition, offset, .. } = Entry::read(index, i)?;
    Record::of(origin, partition, offset, &[], &[])
}

/// Record `i` with all its fields, and with the key and value that the application has now.
fn record(index: &[u8], i: u32, key: &[u8], value: &[u8]) -> Result<Record> {
    let entry = Entry::read(index, i)?;
    let decode =
        |encoded: &[u8]| Record::from_encoded(entry.origin, entry.partition.clone(), entry.wire_version, encoded);
    let mut encoded = [entry.before_value, value, entry.after_value].concat();
    let record = decode(&encoded)?;
    if record.key() == key {
        return Ok(record);
    }
    // The application has written to the key.
    let start = record.key().as_ptr().addr() - FramePart::from(&record).encoded(0).as_ptr().addr();
    encoded.splice(start..start + record.key().len(), key.iter().copied());
    decode(&encoded)
}

/// A record by itself, in a pair of buffers.
fn alone<'env>(env: &'env Env, record: Result<Record>) -> napi::Result<Vec<BufferSlice<'env>>> {
    first(env, &FramePart::from(&enter(env, || record)?), 1).map(|(buffers, _)| buffers)
}

/// A record by hand.
#[napi]
pub fn new_record<'env>(
    env: &'env Env,
    place: Place,
    offset: BigInt,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Vec<BufferSlice<'env>>> {
    let partition = || arguments::partition(place.topic.as_deref().unwrap_or_default(), place.partition);
    alone(env, partition().and_then(|partition| Record::new(partition, arguments::offset(&offset)?, key, value)))
}

/// A record in memory of its own.
#[napi]
pub fn copy_record<'env>(
    env: &'env Env,
    index: &[u8],
    i: u32,
    key: &[u8],
    value: &[u8],
) -> napi::Result<Vec<BufferSlice<'env>>> {
    alone(env, record(index, i, key, value))
}

/// The optional fields that a record has.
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

/// A record as bytes, to be sent to another process or thread.
#[napi]
pub fn pack_record(env: &Env, index: &[u8], i: u32, key: &[u8], value: &[u8]) -> napi::Result<Buffer> {
    enter(env, || Ok(pack(&record(index, i, key, value)?).into()))
}

/// The record that `pack_record` has made these bytes of.
#[napi]
pub fn unpack_record<'env>(env: &'env Env, packed: &[u8]) -> napi::Result<Vec<BufferSlice<'env>>> {
    alone(env, unpack(packed))
}
