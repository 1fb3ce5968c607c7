//! Limits how long a task runs between two yields, so that a full buffer cannot starve the event loop.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

const SLICE_MICROS: u64 = 2000;

/// If two readings of the clock are less than this many microseconds apart, the next [`SKIPPED_READINGS`]
/// are skipped, because they would be a large part of such a fast loop's cost.
const FAST_LOOP_MICROS: u64 = 20;
const SKIPPED_READINGS: u64 = 15;

/// Measures how long a task has run since it last yielded to the event loop. The fields are separate atomics
/// without a lock, because a race between threads only makes a yield early or late.
#[derive(Default)]
pub(crate) struct TimeSlice {
    /// When the time slice started, in microseconds since the first clock reading. 0 if it has not started.
    started: AtomicU64,
    last_reading: AtomicU64,
    skip: AtomicU64,
}

impl TimeSlice {
    /// Returns true if the task must yield, because it has run for `SLICE_MICROS` divided by the number of
    /// `tasks`. The first call after a reset starts the slice and returns false.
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
