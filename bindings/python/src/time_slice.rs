//! Limits how long a task runs between two yields, so that a full buffer cannot starve the event loop.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

const SLICE_MICROS: u64 = 2000;

/// Reading the clock is a large part of an empty loop's cost. If two readings are less than this apart, the next
/// [`SKIPPED_READINGS`] are skipped.
const FAST_LOOP_MICROS: u64 = 20;
const SKIPPED_READINGS: u64 = 15;

/// The time since a task last yielded. Races between threads only move a yield, so the fields are not synchronized.
#[derive(Default)]
pub(crate) struct TimeSlice {
    /// 0 after a reset.
    started: AtomicU64,
    last_reading: AtomicU64,
    skip: AtomicU64,
}

impl TimeSlice {
    /// Returns true if the task has used its share of a slice that is divided among `tasks`. The first call after a
    /// reset starts the slice and returns false.
    #[inline]
    pub(crate) fn is_exhausted(&self, tasks: usize) -> bool {
        let Some(skip) = self.skip.load(Relaxed).checked_sub(1) else { return self.read_clock(tasks) };
        self.skip.store(skip, Relaxed);
        false
    }

    fn read_clock(&self, tasks: usize) -> bool {
        static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
        let now = EPOCH.elapsed().as_micros() as u64 + 1;
        let elapsed = |since| now.saturating_sub(since);
        match self.started.load(Relaxed) {
            0 => self.started.store(now, Relaxed),
            started if elapsed(started).saturating_mul(tasks as u64) >= SLICE_MICROS => return true,
            _ if elapsed(self.last_reading.load(Relaxed)) < FAST_LOOP_MICROS => {
                self.skip.store(SKIPPED_READINGS, Relaxed);
            }
            _ => {}
        }
        self.last_reading.store(now, Relaxed);
        false
    }

    pub(crate) fn reset(&self) {
        self.started.store(0, Relaxed);
        self.skip.store(0, Relaxed);
    }
}
