//! The failures of a partition's unfinished records. They are kept by offset, so that they outlast a rebalance that
//! returns the partition.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tokio::time::{Duration, Instant};

use super::{item::Item, waiting::Wait};

/// How long the history of a lost partition is kept.
pub(super) const RETENTION: Duration = Duration::from_secs(600);

struct ScheduledRetry {
    attempt: u32,
    due: Instant,
    records: usize,
}

#[derive(Default)]
pub(super) struct FailureHistory {
    /// Each failed item's latest retry, by the item's first offset.
    retries: BTreeMap<u64, ScheduledRetry>,
    /// The items among them that wait.
    pub(super) waits: BTreeMap<u64, Arc<Wait>>,
    /// Since when a record's key has been waiting, if the record before it was given up while it waited.
    pub(super) inherited: BTreeMap<u64, Instant>,
    /// The offset after the record that was last given up, and the count of consecutive failures there.
    pub(super) consecutive: Option<(u64, u32)>,
}

impl FailureHistory {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.retries.is_empty() && self.inherited.is_empty() && self.consecutive.is_none()
    }

    pub(super) fn len(&self) -> usize {
        self.retries.len()
    }

    pub(super) fn add_retry(&mut self, item: &Item, due: Instant) {
        self.forget(item);
        self.retries.insert(item.offset(), ScheduledRetry { attempt: item.attempt, due, records: item.len() });
        self.waits.extend(item.wait.clone().filter(|_| item.is_waiting).map(|wait| (item.offset(), wait)));
    }

    /// Makes an item a retry and returns its time, if its records failed under an earlier assignment. A batch that has
    /// formed differently starts at attempt 1, because some of its records may have had no attempt.
    pub(super) fn restore(&self, item: &mut Item) -> Option<Instant> {
        let retries = item.slices.iter().flat_map(|slice| self.retries.range(slice.offsets()));
        let (offset, last) = retries.max_by_key(|(_, retry)| retry.due)?;
        let same = self.retries.get(&item.offset()).filter(|retry| retry.records >= item.len());
        item.attempt = same.map_or(1, |retry| retry.attempt);
        item.is_retry = true;
        item.wait = self.waits.get(offset).cloned();
        item.is_waiting = item.wait.is_some();
        Some(last.due)
    }

    pub(super) fn forget(&mut self, item: &Item) {
        item.slices.iter().for_each(|slice| self.remove(slice.offsets()));
    }

    pub(super) fn forget_below(&mut self, offset: u64) {
        self.remove(0..offset);
        self.consecutive.take_if(|(next, _)| *next < offset);
    }

    fn remove(&mut self, offsets: Range<u64>) {
        self.retries.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        self.waits.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        self.inherited.extract_if(offsets, |_, _| true).for_each(drop);
    }
}
