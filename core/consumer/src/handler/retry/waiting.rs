//! Counts the items that wait.

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct WaitCount {
    pub(crate) unpaused: usize,
    /// Those in paused partitions.
    pub(crate) paused: usize,
}

/// The number of a run's waiting items. The items stay in their partitions' queues, where
/// the scheduler counts them in a *review*.
#[derive(Default)]
pub(crate) struct WaitingRecords {
    count: WaitCount,
    needs_review: bool,
}

impl WaitingRecords {
    /// The number of items that waited at the last review, except in paused partitions.
    pub(crate) fn count(&self) -> usize {
        self.count.unpaused
    }

    pub(crate) fn count_with_paused(&self) -> usize {
        self.count.unpaused + self.count.paused
    }

    pub(crate) fn needs_review(&self) -> bool {
        self.needs_review
    }

    /// Notes that an item may have begun or ended a wait.
    pub(super) fn on_change(&mut self) {
        self.needs_review = true;
    }

    pub(super) fn on_review(&mut self) {
        self.needs_review = false;
    }

    pub(super) fn on_counted(&mut self, count: WaitCount) {
        self.count = count;
    }
}
