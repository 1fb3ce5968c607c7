//! The failures of a partition's unfinished records. They are kept by offset, so that they outlast a rebalance that
//! returns the partition.

use std::collections::{BTreeMap, VecDeque};

use tokio::time::{Duration, Instant};

use super::item::Item;
use crate::types::TopicPartition;

/// How long the history of a lost partition is kept.
const RETENTION: Duration = Duration::from_secs(600);

struct ScheduledRetry {
    attempt: u32,
    due: Instant,
    records: usize,
}

#[derive(Default)]
pub(super) struct FailureHistory {
    /// Each failed item's latest retry, by the item's first offset.
    retries: BTreeMap<u64, ScheduledRetry>,
    /// The first offsets of the items that made the run back off, in the order in which probes repeat them.
    probes: VecDeque<u64>,
    /// The offset after the record that was last given up, and the count of consecutive failures there.
    pub(super) consecutive: Option<(u64, u32)>,
}

impl FailureHistory {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.retries.is_empty() && self.probes.is_empty() && self.consecutive.is_none()
    }

    pub(super) fn add_retry(&mut self, item: &Item, due: Instant) {
        self.retries.insert(item.offset(), ScheduledRetry { attempt: item.attempt, due, records: item.len() });
    }

    /// The attempt number and the time for an item whose records failed under an earlier assignment. A batch that has
    /// formed differently keeps only the time, because some of its records may have had no attempt.
    pub(super) fn retry_of(&self, item: &Item) -> Option<(u32, Instant)> {
        let retries = item.slices.iter().flat_map(|slice| self.retries.range(slice.offsets()));
        let due = retries.map(|(_, retry)| retry.due).max()?;
        let same = self.retries.get(&item.offset()).filter(|retry| retry.records >= item.len());
        Some((same.map_or(1, |retry| retry.attempt), due))
    }

    /// Makes the item the last one to probe with.
    pub(super) fn add_probe(&mut self, item: &Item) {
        self.probes.retain(|offset| !item.contains(*offset));
        self.probes.push_back(item.offset());
    }

    #[inline]
    pub(super) fn probes(&self) -> &VecDeque<u64> {
        &self.probes
    }

    pub(super) fn clear_probes(&mut self) {
        self.probes.clear();
    }

    pub(super) fn forget(&mut self, item: &Item) {
        self.retries.remove(&item.offset());
        self.probes.retain(|offset| !item.contains(*offset));
    }

    pub(super) fn forget_below(&mut self, offset: u64) {
        while let Some(entry) = self.retries.first_entry().filter(|entry| *entry.key() < offset) {
            entry.remove();
        }
        self.probes.retain(|probe| *probe >= offset);
        self.consecutive.take_if(|(next, _)| *next < offset);
    }
}

/// The histories of the partitions that a run has lost, each with the time of that loss.
#[derive(Default)]
pub(super) struct LostHistories(BTreeMap<TopicPartition, (Instant, FailureHistory)>);

impl LostHistories {
    pub(super) fn keep(&mut self, partition: TopicPartition, history: FailureHistory, now: Instant) {
        if !history.is_empty() {
            self.0.insert(partition, (now, history));
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (since, _)| now < *since + RETENTION);
    }

    pub(super) fn take(&mut self, partition: &TopicPartition) -> FailureHistory {
        self.0.remove(partition).map(|(_, history)| history).unwrap_or_default()
    }

    pub(super) fn clear_probes(&mut self) {
        self.0.values_mut().for_each(|(_, history)| history.clear_probes());
    }
}
