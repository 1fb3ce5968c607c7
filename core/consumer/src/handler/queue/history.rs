//! The failures of a partition's unfinished records. They are kept by offset, so that they outlast a rebalance that
//! returns the partition.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tokio::time::{Duration, Instant};

use crate::handler::call::{Item, Wait};

/// How long the history of a lost partition is kept.
pub(crate) const RETENTION: Duration = Duration::from_secs(600);

struct ScheduledRetry {
    attempt: u32,
    due: Instant,
    records: usize,
}

#[derive(Default)]
pub(crate) struct FailureHistory {
    /// Each failed item's latest retry, by the item's first offset.
    retries: BTreeMap<u64, ScheduledRetry>,
    /// The items among them that wait.
    pub(crate) waits: BTreeMap<u64, Arc<Wait>>,
    /// Since when a record's key has been waiting, if the record before it was given up while it waited.
    pub(crate) inherited: BTreeMap<u64, Instant>,
    /// The offset after the record that was last given up, and the count of consecutive failures there.
    pub(crate) consecutive: Option<(u64, u32)>,
}

impl FailureHistory {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.retries.is_empty() && self.inherited.is_empty() && self.consecutive.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.retries.len()
    }

    pub(crate) fn add_retry(&mut self, item: &Item, due: Instant) {
        self.forget(item);
        self.retries.insert(item.offset(), ScheduledRetry { attempt: item.attempt, due, records: item.len() });
        self.waits.extend(item.wait.clone().filter(|_| item.is_waiting).map(|wait| (item.offset(), wait)));
    }

    /// Makes an item a retry and returns its time, if its records failed under an earlier assignment. A batch that has
    /// formed differently starts at attempt 1, because some of its records may have had no attempt.
    pub(crate) fn restore(&self, item: &mut Item) -> Option<Instant> {
        let retries = item.slices.iter().flat_map(|slice| self.retries.range(slice.offsets()));
        let (offset, last) = retries.max_by_key(|(_, retry)| retry.due)?;
        let same = self.retries.get(&item.offset()).filter(|retry| retry.records >= item.len());
        item.attempt = same.map_or(1, |retry| retry.attempt);
        item.is_retry = true;
        item.wait = self.waits.get(offset).cloned();
        item.is_waiting = item.wait.is_some();
        Some(last.due)
    }

    /// When a failed item first had to wait, if it must wait `now`. That may be a time that it has inherited.
    pub(crate) fn start_of_wait(&mut self, item: &Item, now: Instant) -> Instant {
        match &item.wait {
            Some(wait) => wait.since,
            None => self.inherited.remove(&item.offset()).unwrap_or(now),
        }
    }

    pub(crate) fn forget(&mut self, item: &Item) {
        item.slices.iter().for_each(|slice| self.remove(slice.offsets()));
    }

    pub(crate) fn forget_below(&mut self, offset: u64) {
        self.remove(0..offset);
        self.consecutive.take_if(|(next, _)| *next < offset);
    }

    fn remove(&mut self, offsets: Range<u64>) {
        self.retries.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        self.waits.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        self.inherited.extract_if(offsets, |_, _| true).for_each(drop);
    }
}
