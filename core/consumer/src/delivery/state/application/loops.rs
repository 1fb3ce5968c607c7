//! The application's loops over the consumer. Each keeps the records of its current step, so that they can go back into
//! the buffer if the loop ends before they are finished.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_nonpoison::{Mutex, MutexGuard};

use super::batch_timer::BatchTimer;
use crate::batch::{Batching, Slice};
use crate::delivery::state::partition::PartitionState;

/// The identity of one iterator. It tells a loop that asks for its next record from a new loop, whose predecessor may have
/// failed on its last one.
#[derive(Debug, Default)]
pub struct IteratorState(AtomicU64, Option<Mutex<BatchTimer>>);

impl IteratorState {
    /// Creates the state of a batch iterator that waits for its batches to fill.
    pub fn batching(limits: Batching) -> Self {
        Self(AtomicU64::new(0), Some(Mutex::new(BatchTimer::new(limits))))
    }

    pub(crate) fn batch_timer(&self) -> Option<MutexGuard<'_, BatchTimer>> {
        self.1.as_ref().map(|timer| timer.lock())
    }

    /// The iterator's id, or 0 if its loop has not begun.
    pub(crate) fn id(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The loops in the commit modes that redeliver after a loop: the default and `auto`, which allow one at a time, and
/// `ack`.
#[derive(Default)]
pub(crate) struct Loops {
    /// The current record or batch of each running loop, by iterator id. Empty while the loop waits for the next one.
    running: BTreeMap<u64, Vec<Slice>>,
    /// The last record or batch of each loop that has ended, kept until the next poll or loop.
    ended: Vec<Slice>,
    /// A loop has ended or may be abandoned, so the next poll or loop must look for records that it left unfinished.
    has_leftovers: bool,
    last_id: u64,
}

impl Loops {
    /// Gives an iterator its id.
    pub(crate) fn begin(&mut self, iterator: &IteratorState) {
        // Another loop that is waiting for a record may already be abandoned: a binding's stream adapter that fails
        // during that wait cannot end its iterator. So check for unfinished records as if that loop had ended.
        self.has_leftovers |= self.is_any_waiting();
        self.last_id += 1;
        iterator.0.store(self.last_id, Ordering::Relaxed);
        self.running.insert(self.last_id, Vec::new());
    }

    /// The current record or batch of a loop. `None` unless the loop is running.
    pub(crate) fn current(&mut self, id: u64) -> Option<&mut Vec<Slice>> {
        self.running.get_mut(&id)
    }

    pub(crate) fn set_current(&mut self, id: u64, slices: &[Slice]) {
        if let Some(current) = self.current(id) {
            slices.clone_into(current);
        }
    }

    /// Ends a loop, and returns its last record or batch. Returns `None` if it is not running.
    pub(crate) fn end(&mut self, id: u64) -> Option<&[Slice]> {
        let last_step = self.running.remove(&id)?;
        let first = self.ended.len();
        self.ended.extend(last_step);
        self.has_leftovers = true;
        Some(&self.ended[first..])
    }

    pub(crate) fn end_all(&mut self) {
        while let Some(&id) = self.running.keys().next() {
            self.end(id);
        }
    }

    pub(crate) fn is_any_waiting(&self) -> bool {
        self.running.values().any(Vec::is_empty)
    }

    pub(crate) fn has_leftovers(&self) -> bool {
        self.has_leftovers
    }

    pub(in crate::delivery::state) fn take_ended(&mut self) -> Vec<Slice> {
        std::mem::take(&mut self.ended)
    }

    /// Records that the unfinished records of all ended loops will be delivered again.
    pub(crate) fn clear_leftovers(&mut self) {
        self.ended.clear();
        self.has_leftovers = false;
    }

    /// Returns the partition's first open offset if some open record belongs to no running loop's current step. Returns
    /// `None` otherwise, or if a seek has skipped that offset.
    pub(crate) fn first_abandoned(&self, state: &PartitionState) -> Option<u64> {
        let progress = &state.progress;
        let first = progress.first_open().filter(|first| *first >= progress.start())?;
        let current = self.running.values().flatten().filter(|slice| state.is_source_of(slice));
        let in_progress: BTreeSet<_> =
            current.flat_map(Slice::record_offsets).filter(|offset| progress.is_open(*offset)).collect();
        (progress.open_count() > in_progress.len() as u64).then_some(first)
    }
}
