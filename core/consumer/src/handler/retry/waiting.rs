//! Counts the items that wait.

/// The number of a run's waiting items. The items stay in their partitions' queues, where
/// the scheduler counts them in a *review*.
#[derive(Default)]
pub(crate) struct WaitingRecords {
    count: usize,
    paused: usize,
    needs_review: bool,
}

impl WaitingRecords {
    /// The number of items that waited at the last review, except in paused partitions.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn count_with_paused(&self) -> usize {
        self.count + self.paused
    }

    pub(crate) fn needs_review(&self) -> bool {
        self.needs_review
    }

    /// Notes that an item may have begun or ended a wait.
    pub(crate) fn on_change(&mut self) {
        self.needs_review = true;
    }

    pub(crate) fn on_review(&mut self) {
        self.needs_review = false;
    }

    pub(crate) fn on_counted(&mut self, count: usize, paused: usize) {
        self.count = count;
        self.paused = paused;
    }
}
