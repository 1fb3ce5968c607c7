//! Shares a frame (a fetch response) among its `Record` objects, and frees it once only a few of them are left.
//!
//! Copying every record would slow every loop, but a cache that keeps one record of each frame would keep all frames in
//! memory. Each frame therefore knows which of its records have a Python object. As records are delivered, a sweep looks
//! for frames that only a few such objects keep alive, and gives those copies. The application cannot tell the difference.
#![allow(unsafe_code)]

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use cursus_consumer::driver::{self, FramePart, RecordId};
use cursus_consumer::{Batch, TopicPartition};
use pyo3::prelude::*;
use slab::Slab;

use crate::interop::gil_lock::GilLock;

/// A frame is freed once at most one of this many records is left. A larger share would bound memory more tightly, but
/// a cache whose records are replaced soon would then pay for more copies.
const SPARSE: usize = 8;

/// The delivered bytes between two sweeps. Each known frame adds `SWEEP_BYTES_PER_FRAME`, so that an application that
/// keeps all its records pays a constant time for each.
const SWEEP_BYTES: usize = 512 << 10;
const SWEEP_BYTES_PER_FRAME: usize = 1 << 10;

/// A wait for records counts as this many bytes, so that sweeps continue on a quiet topic.
const BYTES_PER_WAIT: usize = 64 << 10;

/// The processor reads far enough ahead by itself in records below this size.
const MIN_PREFETCHED: usize = 256;

/// The frames of all consumers, because a batch may outlive its consumer.
static FRAMES: GilLock<Frames> = GilLock::new(Frames { by_id: BTreeMap::new(), bytes_until_sweep: SWEEP_BYTES });

/// Brings the next sweep closer, because the application may read the batch without creating a `Record`.
pub(crate) fn on_batch(py: Python<'_>, batch: &Batch) {
    let bytes = driver::parts(batch).map(|part| part.encoded_length()).sum();
    FRAMES.with(py, |frames| frames.count(py, bytes));
}

/// Brings the next sweep closer, because the application has to wait for records.
pub(crate) fn on_wait(py: Python<'_>) {
    FRAMES.with(py, |frames| frames.count(py, BYTES_PER_WAIT));
}

/// Sweeps at once, because no further records may come.
pub(crate) fn on_close(py: Python<'_>) {
    FRAMES.with(py, |frames| frames.sweep(py));
}

struct Frames {
    /// By the id of the frame's first record. After a seek or a rebalance, the same frame has a second id beside the first.
    by_id: BTreeMap<RecordId, Weak<SharedFrame>>,
    bytes_until_sweep: usize,
}

struct SharedFrame {
    partition: TopicPartition,
    contents: GilLock<Contents>,
}

enum Contents {
    /// `users` has the index within the frame of each `FrameRecord`.
    Whole { frame: FramePart, users: Slab<usize>, has_long_records: bool },
    /// The records that were left, by their former key in `users`.
    Copies(BTreeMap<usize, FramePart>),
}

impl SharedFrame {
    fn new(frame: FramePart) -> Arc<Self> {
        let partition = frame.partition().clone();
        let has_long_records = frame.memory().len() >= MIN_PREFETCHED * frame.len();
        let contents = GilLock::new(Contents::Whole { frame, users: Slab::with_capacity(1), has_long_records });
        Arc::new(Self { partition, contents })
    }
}

impl Frames {
    #[inline]
    fn count(&mut self, py: Python<'_>, bytes: usize) {
        self.bytes_until_sweep = self.bytes_until_sweep.saturating_sub(bytes);
        if self.bytes_until_sweep == 0 {
            self.sweep(py);
            self.bytes_until_sweep = SWEEP_BYTES + SWEEP_BYTES_PER_FRAME * self.by_id.len();
        }
    }

    fn share(&mut self, part: FramePart) -> SharedPart {
        SharedPart { start: part.start(), shared: self.share_frame(part.into_whole_frame()) }
    }

    fn share_frame(&mut self, frame: FramePart) -> Arc<SharedFrame> {
        if frame.len() < SPARSE {
            // Even one record is too large a share of this frame, so a sweep need not know it.
            return SharedFrame::new(frame);
        }
        let known = self.by_id.entry(frame.id(0)).or_default();
        known.upgrade().unwrap_or_else(|| {
            let shared = SharedFrame::new(frame);
            *known = Arc::downgrade(&shared);
            shared
        })
    }

    #[cold]
    fn sweep(&mut self, py: Python<'_>) {
        let mut sparse = Vec::new();
        self.by_id.retain(|id, shared| {
            let Some(shared) = shared.upgrade() else { return false };
            sparse.extend(SparseFrame::of(py, *id, shared));
            true
        });

        for sharers in sparse.chunk_by(|one, other| one.id.is_in_same_memory(other.id)) {
            // Copies would free nothing while the engine or a batch still has the frame.
            if sharers[0].owners == sharers.len() {
                for sharer in sharers {
                    self.by_id.remove(&sharer.id);
                    sharer.shared.contents.with(py, Contents::copy_records);
                }
            }
        }
    }
}

/// A frame that has few `FrameRecord`s, and no `SharedPart` that could add another.
struct SparseFrame {
    id: RecordId,
    shared: Arc<SharedFrame>,
    owners: usize,
}

impl SparseFrame {
    fn of(py: Python<'_>, id: RecordId, shared: Arc<SharedFrame>) -> Option<Self> {
        let owners = shared.contents.with(py, |contents| {
            let Contents::Whole { frame, users, .. } = contents else { return None };
            let has_only_records = Arc::strong_count(&shared) == users.len() + 1;
            let is_sparse = users.len() * SPARSE <= frame.len();
            (has_only_records && is_sparse).then(|| frame.frame_owners())
        })?;
        Some(Self { id, shared, owners })
    }
}

impl Contents {
    fn copy_records(&mut self) {
        let Self::Whole { frame, users, .. } = self else { return };
        let copies = users.iter().map(|(user, index)| (user, frame.record(*index).detach().into()));
        *self = Self::Copies(copies.collect());
    }

    /// Returns the users, because record `index` is about to get one.
    #[inline(always)]
    fn prepare(&mut self, index: usize) -> &mut Slab<usize> {
        let Self::Whole { frame, users, has_long_records } = self else {
            unreachable!("a sweep skips a frame that has a `SharedPart`")
        };
        if *has_long_records && index + 1 < frame.len() {
            prefetch(frame.encoded(index + 1));
        }
        users
    }
}

/// Starts to load the next record into the CPU's cache, while Python works on this one. It has usually left the cache since
/// it was fetched, and the processor does not read far enough ahead by itself.
#[inline(always)]
#[cfg_attr(not(target_arch = "x86_64"), expect(unused_variables))]
fn prefetch(record: &[u8]) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

        const CACHE_LINE: usize = 64;
        /// While a longer value is copied, the processor does read ahead.
        const MAX_LINES: usize = 20;

        for line in record.chunks(CACHE_LINE).take(MAX_LINES) {
            // SAFETY: Every x86-64 processor has this instruction, which only hints at a later read.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(line.as_ptr().cast()) };
        }
    }
}

/// Consecutive records of a frame, from which `FrameRecord`s are made.
#[derive(Clone)]
pub(crate) struct SharedPart {
    shared: Arc<SharedFrame>,
    /// The index of the first record within the frame.
    start: usize,
}

impl SharedPart {
    pub(crate) fn new(py: Python<'_>, part: FramePart) -> Self {
        FRAMES.with(py, |frames| {
            frames.count(py, part.encoded_length());
            frames.share(part)
        })
    }

    /// Like `new`, for records that [`on_batch`] has counted already.
    pub(super) fn of_batch(py: Python<'_>, part: FramePart) -> Self {
        FRAMES.with(py, |frames| frames.share(part))
    }

    /// Returns record `i` of this part.
    #[inline(always)]
    pub(super) fn into_record(self, py: Python<'_>, i: usize) -> FrameRecord {
        let index = self.start + i;
        let user = self.shared.contents.with(py, |contents| contents.prepare(index).insert(index));
        FrameRecord { shared: self.shared, user, index }
    }
}

/// The data of one `Record` object. It must be dropped on a thread that is attached to the interpreter.
pub(super) struct FrameRecord {
    shared: Arc<SharedFrame>,
    user: usize,
    index: usize,
}

impl FrameRecord {
    pub(super) fn partition(&self) -> &TopicPartition {
        &self.shared.partition
    }

    /// Gives `read` a part and this record's index in it. It runs under a lock, so it must not run Python code.
    #[inline(always)]
    pub(super) fn with<R>(&self, py: Python<'_>, read: impl FnOnce(&FramePart, usize) -> R) -> R {
        self.shared.contents.with(py, |contents| match contents {
            Contents::Whole { frame, .. } => read(frame, self.index),
            Contents::Copies(copies) => read(&copies[&self.user], 0),
        })
    }

    /// Becomes record `i` of `part`.
    #[inline(always)]
    pub(super) fn move_to(&mut self, py: Python<'_>, part: &SharedPart, i: usize) {
        if Arc::ptr_eq(&self.shared, &part.shared) {
            self.index = part.start + i;
            self.shared.contents.with(py, |contents| contents.prepare(self.index)[self.user] = self.index);
        } else {
            *self = part.clone().into_record(py, i);
        }
    }
}

impl Drop for FrameRecord {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: Only a `Record` has this value, from its creation under a `Python` token until the interpreter frees it.
        let py = unsafe { Python::assume_attached() };
        self.shared.contents.with(py, |contents| match contents {
            Contents::Whole { users, .. } => drop(users.remove(self.user)),
            Contents::Copies(copies) => drop(copies.remove(&self.user)),
        });
    }
}
