//! Decides when an iterator that batches by size or time delivers. Until then, the records stay in the buffer.

use tokio::time::Instant;

use crate::batch::Batching;

#[derive(Debug)]
pub(crate) struct BatchTimer {
    pub(crate) limits: Batching,
    /// When the batch that is filling must be delivered.
    due: Option<Instant>,
    /// The time for which the iterator's latest wake-up timer was set.
    scheduled: Option<Instant>,
}

impl BatchTimer {
    pub(super) fn new(limits: Batching) -> Self {
        Self { limits, due: None, scheduled: None }
    }

    /// Returns true if the `available` buffered records must be delivered now: they fill a batch, `cannot_grow` is
    /// set, or the batch has waited for `max_wait`.
    pub(crate) fn is_due(&mut self, available: usize, cannot_grow: bool, now: Instant) -> bool {
        let due = self.due.unwrap_or(now + self.limits.max_wait);
        let is_due = available >= self.limits.max_records || cannot_grow || now >= due;
        self.due = (available > 0 && !is_due).then_some(due);
        is_due
    }

    pub(crate) fn is_filling(&self) -> bool {
        self.due.is_some()
    }

    /// Returns the time at which to wake the iterator for its incomplete batch, if a new timer is needed. At most one
    /// timer is pending, however many batches fill up before their deadline.
    pub(crate) fn next_wake_up(&mut self) -> Option<Instant> {
        let due = self.due?;
        let is_timer_pending = self.scheduled.is_some_and(|at| at == due || at > Instant::now());
        if is_timer_pending {
            return None;
        }
        self.scheduled = Some(due);
        Some(due)
    }
}
