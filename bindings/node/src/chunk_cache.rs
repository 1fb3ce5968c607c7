//! Tracks the chunks (groups of records copied to JavaScript buffers) that the TypeScript layer holds for record
//! handlers, so that each record is copied only once, in whatever order the records are handled.
//!
//! The records of a frame (one fetch response) are divided into windows with equal record counts. A window is copied to
//! a chunk when one of its records is first needed. The TypeScript layer keeps the chunks in an array, whose indexes
//! are called slots. A new chunk overwrites the slot of an evicted one, so evictions need not be reported.

use std::collections::{BTreeMap, HashMap};

use cursus_consumer::driver::{FramePart, Origin, RecordId};
use cursus_consumer::{Record, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::BufferSlice;
use slab::Slab;

use crate::records::{self, MAX_CHUNK_BYTES, READ_AHEAD};

/// The number of bytes of records that are delivered between two sweeps of the cache. A sweep evicts each fetch
/// response that was unused since the previous sweep, because its partition may have been paused or revoked.
const SWEEP_BYTES: usize = 16 << 20;

/// Identifies a cached record: its chunk's array index times [`READ_AHEAD`], plus the record's index in that chunk.
pub(crate) type Location = u32;

#[derive(Default)]
pub(crate) struct ChunkCache {
    /// The cached fetch responses.
    frames: Slab<CachedFrame>,
    /// The key in `frames` of each fetch response, by its first record.
    starts: BTreeMap<RecordId, usize>,
    /// The assignment and seek that each partition's cached fetch responses belong to.
    origins: HashMap<TopicPartition, Origin>,
    chunks: Slab<CachedChunk>,
    bytes_since_sweep: usize,
}

/// Remembers the fetch response in which a job's last record was found. Its next record is usually in the same one.
#[derive(Default)]
pub(crate) struct Hint(usize);

struct CachedFrame {
    part: FramePart,
    first: RecordId,
    /// How many records from the start of `part` this entry covers. If `part` has more records, another entry already
    /// covered those when this one was created.
    len: usize,
    undelivered: usize,
    mean_record_bytes: usize,
    window_len: usize,
    /// For each window of `window_len` records, the array index of its chunk, or `None` if it has no chunk.
    slots: Vec<Option<usize>>,
    used_since_sweep: bool,
}

struct CachedChunk {
    /// The number of records in the chunk. It is less than `window_len` if the chunk reached its size limit in bytes.
    len: usize,
    undelivered: usize,
}

impl ChunkCache {
    /// Finds the cached fetch response that contains a record. Returns its key in `frames`, and the record's index.
    #[inline]
    fn find(&self, record: RecordId, hint: &Hint) -> Option<(usize, usize)> {
        let find_in = |key: usize| {
            let frame = self.frames.get(key)?;
            let index = record.distance_from(frame.first)?;
            (index < frame.len).then_some((key, index))
        };
        find_in(hint.0).or_else(|| find_in(*self.starts.range(..=record).next_back()?.1))
    }

    /// Returns the location of a record and counts it as delivered to a handler, or returns `None` if no chunk contains
    /// it. A chunk's slot is freed once all records of its window are delivered.
    #[inline]
    pub(crate) fn deliver(&mut self, record: RecordId, hint: &mut Hint) -> Option<Location> {
        let (key, index) = self.find(record, hint)?;
        *hint = Hint(key);
        let frame = &mut self.frames[key];
        let window = index / frame.window_len;
        let index = index % frame.window_len;
        let slot = frame.slots[window]?;
        let chunk = &mut self.chunks[slot];
        if index >= chunk.len {
            return None;
        }

        chunk.undelivered -= 1;
        if chunk.undelivered == 0 {
            self.chunks.remove(slot);
            frame.slots[window] = None;
        }

        self.bytes_since_sweep += frame.mean_record_bytes;
        frame.used_since_sweep = true;
        frame.undelivered -= 1;
        if frame.undelivered == 0 {
            release(&mut self.chunks, frame);
            self.starts.remove(&frame.first);
            self.frames.remove(key);
        }
        Some((slot * READ_AHEAD + index) as Location)
    }

    /// Copies the window (the group of consecutive records) that contains `record` to a new chunk, and returns the
    /// chunk's array index and buffers. Returns `None` if the window already has a chunk.
    pub(crate) fn load<'env>(
        &mut self,
        env: &'env Env,
        record: &Record,
    ) -> napi::Result<Option<(u32, Vec<BufferSlice<'env>>)>> {
        let (key, index) = match self.find(record.into(), &Hint::default()) {
            Some(found) => found,
            None => (self.insert(record), 0),
        };
        let frame = &mut self.frames[key];
        let window = index / frame.window_len;
        if frame.slots[window].is_some() {
            return Ok(None);
        }

        let start = window * frame.window_len;
        let end = frame.len.min(start + frame.window_len);
        let (buffers, len) = records::chunk(env, &frame.part, start..end)?;
        let slot = self.chunks.insert(CachedChunk { len, undelivered: end - start });
        frame.slots[window] = Some(slot);
        Ok(Some((slot as u32, buffers)))
    }

    /// Adds an entry that starts at `record`, and returns its key.
    fn insert(&mut self, record: &Record) -> usize {
        let part = FramePart::from_on(record);
        self.evict(&part);

        let first = RecordId::from(record);
        let next = self.starts.range(first..).next();
        let len = next.and_then(|(next, _)| next.distance_from(first)).unwrap_or(part.len());
        let bytes = part.encoded(len - 1).as_ptr_range().end.addr() - part.encoded(0).as_ptr().addr();
        let mean_record_bytes = bytes / len;
        // Aim for only half of `MAX_CHUNK_BYTES`, so that a window of larger than average records still fits in a
        // chunk.
        let window_len = (MAX_CHUNK_BYTES / 2 / mean_record_bytes).clamp(1, READ_AHEAD);
        let slots = vec![None; len.div_ceil(window_len)];

        let frame = CachedFrame {
            part,
            first,
            len,
            undelivered: len,
            mean_record_bytes,
            window_len,
            slots,
            used_since_sweep: true,
        };
        let key = self.frames.insert(frame);
        self.starts.insert(first, key);
        key
    }

    /// Evicts the cached fetch responses that belong to the same partition as `current`, but to a different assignment
    /// or seek. Once per `SWEEP_BYTES` of delivered records, also evicts the fetch responses of any partition that were
    /// unused during that interval.
    fn evict(&mut self, current: &FramePart) {
        let sweep = self.bytes_since_sweep >= SWEEP_BYTES;
        self.bytes_since_sweep %= SWEEP_BYTES;
        let previous = self.origins.insert(current.partition().clone(), current.origin());
        let has_moved = previous.is_some_and(|origin| origin != current.origin());
        if !sweep && !has_moved {
            return;
        }

        self.frames.retain(|_, frame| {
            let is_stale = frame.part.origin() != current.origin() && frame.part.partition() == current.partition();
            let is_unused = sweep && !frame.used_since_sweep;
            if sweep {
                frame.used_since_sweep = false;
            }

            let evict = is_stale || is_unused;
            if evict {
                release(&mut self.chunks, frame);
                self.starts.remove(&frame.first);
            }
            !evict
        });
    }
}

fn release(chunks: &mut Slab<CachedChunk>, frame: &CachedFrame) {
    for slot in frame.slots.iter().flatten() {
        chunks.remove(*slot);
    }
}
