//! Records on their way to JavaScript and back.
//!
//! They cross in two buffers at once, as many of one topic as fit: an index that the package keeps to itself, and their keys and values, which
//! applications look into. The engine's frame isn't lent to them: what an application writes to would come again like that, and a commit
//! looks there for its offset. So it is copied, once, and free for the next records before the application has seen these.
//!
//! The index, in the machine's own order of bytes, as `node/src/records.ts` reads it:
//!
//! ```text
//! records u32 · parts u32 · topic's length u32 · group's length u32 · member's length u32 · external u32 · generation u64
//! for each part: consumer u64 · fence u64 · placed u64 · partition u32 · the index behind its last record u32
//! for each record: offset u64 · where its key begins u32 · where its value begins u32 · where that ends u32 · part u31, control u1
//! topic · group · member
//! ```

use std::cell::Cell;

use cursus_consumer::driver::{FramePart, Origin, pack, unpack};
use cursus_consumer::{Batch, Error, ErrorKind, GroupMetadata, Record, Result, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::{BigInt, Buffer, BufferSlice};
use napi_derive::napi;

use crate::arguments::{self, Place};
use crate::hooks::enter;

/// How many bytes of records cross together; one record may exceed it. Someone who keeps one of them keeps these.
const TOGETHER: usize = 1 << 20;

const HEAD: usize = 32;
const PART: usize = 32;
const RECORD: usize = 24;
const CONTROL: u32 = 1 << 31;

/// Records that cross together.
#[derive(Default)]
struct Crossing {
    index: Vec<u8>,
    parts: Vec<u8>,
    records: Vec<u8>,
    bytes: Vec<u8>,
    topic: Option<TopicPartition>,
}

impl Crossing {
    /// Adds the records of a part from this one on, as many as still fit and `most`, and gives how many: none of another topic.
    fn add(&mut self, part: &FramePart, from: usize, most: usize) -> usize {
        if self.topic.as_ref().is_some_and(|partition| partition.topic != part.partition().topic) {
            return 0;
        }
        let end = part.len().min(from.saturating_add(most));
        let memory = part.memory();
        let number = (self.parts.len() / PART) as u32;
        let mut i = from;
        self.records.reserve(RECORD * (end - from));
        while i < end && (self.bytes.len() < TOGETHER || self.records.is_empty()) {
            let layout = part.layout(i);
            let flag = if layout.is_control { CONTROL } else { 0 };
            self.records.extend_from_slice(&layout.offset.to_ne_bytes());
            self.position();
            self.bytes.extend_from_slice(&memory[layout.key]);
            self.position();
            self.bytes.extend_from_slice(&memory[layout.value]);
            self.position();
            self.records.extend_from_slice(&(number | flag).to_ne_bytes());
            i += 1;
        }
        if i > from {
            for number in <[u64; 3]>::from(part.origin()) {
                self.parts.extend_from_slice(&number.to_ne_bytes());
            }
            self.parts.extend_from_slice(&part.partition().partition.to_ne_bytes());
            self.parts.extend_from_slice(&((self.records.len() / RECORD) as u32).to_ne_bytes());
            self.topic.get_or_insert_with(|| part.partition().clone());
        }
        i - from
    }

    /// Notes how far the bytes go. A record has less than 16 MiB, and together they have hardly more.
    fn position(&mut self) {
        self.records.extend_from_slice(&(self.bytes.len() as u32).to_ne_bytes());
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
        index.reserve(length);
        let (records, parts) = (self.records.len() / RECORD, self.parts.len() / PART);
        let external = usize::from(self.bytes.len() >= WORTH_HANDING);
        for count in [records, parts, topic.len(), group.len(), name.len(), external] {
            index.extend_from_slice(&(count as u32).to_ne_bytes());
        }
        index.extend_from_slice(&member.map_or(0, |member| member.generation).to_ne_bytes());
        for section in [&self.parts[..], &self.records, topic.as_bytes(), group.as_bytes(), name.as_bytes()] {
            index.extend_from_slice(section);
        }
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
        record(&self.index, self.record, &[], &[])
    }
}

/// A record of an index, with these bytes.
pub(crate) fn record(index: &[u8], i: u32, key: &[u8], value: &[u8]) -> Result<Record> {
    let read = || {
        let word = |at: usize| Some(u32::from_ne_bytes(index.get(at..at + 4)?.try_into().ok()?));
        let long = |at: usize| Some(u64::from_ne_bytes(index.get(at..at + 8)?.try_into().ok()?));
        let (records, parts, topic) = (word(0)? as usize, word(4)? as usize, word(8)? as usize);
        let begin = HEAD + PART * parts;
        let at = begin + RECORD * i as usize;
        let part = HEAD + PART * (word(at + 20)? & !CONTROL) as usize;
        let origin = Origin::from([long(part)?, long(part + 8)?, long(part + 16)?]);
        let names = begin + RECORD * records;
        let topic = std::str::from_utf8(index.get(names..names + topic)?).ok()?;
        Some((origin, topic, word(part + 24)?, long(at)?))
    };
    let damaged = || Error::new(ErrorKind::Internal, "a record's index was damaged");
    let (origin, topic, partition, offset) = read().ok_or_else(damaged)?;
    Record::of(origin, arguments::partition(topic, partition)?, offset, key, value)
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
