//! The failures of a partition's unfinished records. They are kept by offset, so that they outlast a rebalance that
//! returns the partition.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tokio::time::{Duration, Instant};

use crate::handler::call::{Attempts, Item, Wait};

/// How long the history of a lost partition is kept.
pub(crate) const RETENTION: Duration = Duration::from_secs(600);

/// A record or a load counts as failed once this many of its calls have outlasted the poll interval.
const MAX_OVERRUNS: u32 = 4;

/// The calls that have begun at one record and outlasted the poll interval.
struct Overruns {
    count: u32,
    /// The size of the last call.
    records: usize,
}

struct ScheduledRetry {
    attempts: Attempts,
    due: Instant,
    records: usize,
}

/// The count of consecutive failures, as of the record that was last given up.
#[derive(Clone, Copy)]
pub(crate) struct Streak {
    /// The offset after that record.
    pub(crate) next_offset: u64,
    pub(crate) count: u32,
}

#[derive(Default)]
pub(crate) struct FailureHistory {
    /// Each failed item's latest retry, by the item's first offset.
    retries: BTreeMap<u64, ScheduledRetry>,
    /// The items among them that wait.
    pub(crate) waits: BTreeMap<u64, Arc<Wait>>,
    /// Since when a record's key has been waiting, if the record before it was given up while it waited.
    pub(crate) inherited: BTreeMap<u64, Instant>,
    pub(crate) streak: Option<Streak>,
    overruns: BTreeMap<u64, Overruns>,
    /// The loads in a row that have outlasted the poll interval. They are not held against any record.
    load_overruns: u32,
}

impl FailureHistory {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        let has_overruns = self.has_overruns() || self.load_overruns > 0;
        self.retries.is_empty() && self.inherited.is_empty() && self.streak.is_none() && !has_overruns
    }

    pub(crate) fn len(&self) -> usize {
        self.retries.len()
    }

    pub(super) fn add_retry(&mut self, item: &Item, attempts: Attempts, due: Instant) {
        self.forget(item);
        self.retries.insert(item.offset(), ScheduledRetry { attempts, due, records: item.len() });
        if let Some(wait) = item.current_wait() {
            self.waits.insert(item.offset(), wait.clone());
        }
    }

    /// Counts a call that has outlasted the poll interval. If that is a repeat, returns the size of the previous one.
    pub(crate) fn add_overrun(&mut self, item: &Item, now: Instant) -> Option<usize> {
        let records = item.len();
        let overruns = self.overruns.entry(item.offset()).or_insert(Overruns { count: 0, records });
        // The overruns of a batch are not held against its first record.
        let earlier = if records == 1 && overruns.records > 1 { 0 } else { overruns.count };
        let previous_records = overruns.records;
        *overruns = Overruns { count: earlier + 1, records };

        let spends_attempt = records == 1 && overruns.count < MAX_OVERRUNS;
        self.repeat_overrun(item, spends_attempt, now);
        (earlier > 0).then_some(previous_records)
    }

    pub(crate) fn add_load_overrun(&mut self, item: &Item, now: Instant) {
        self.load_overruns += 1;
        self.repeat_overrun(item, self.load_overruns < MAX_OVERRUNS, now);
    }

    fn repeat_overrun(&mut self, item: &Item, spends_attempt: bool, now: Instant) {
        let mut attempts = item.failures().attempts().clone();
        if spends_attempt {
            attempts.spend();
        }
        self.add_retry(item, attempts, now);
    }

    pub(super) fn has_overruns(&self) -> bool {
        !self.overruns.is_empty()
    }

    /// Returns true if a record or a load must fail because of its overruns. If it then waits, it gets one more call.
    pub(super) fn take_overrun_failure(&mut self, item: &Item) -> bool {
        let count = match self.overruns.get_mut(&item.offset()) {
            // An overrun ends the assignment, and the next one begins with a load without records.
            _ if item.slices.is_empty() => &mut self.load_overruns,
            Some(overruns) if item.len() == 1 && overruns.records == 1 => &mut overruns.count,
            _ => return false,
        };
        let has_failed = *count >= MAX_OVERRUNS;
        if has_failed {
            *count = MAX_OVERRUNS - 1;
        }
        has_failed
    }

    /// Starts afresh after a seek or a load. The overruns of calls still count, because an application may seek at every assignment.
    pub(super) fn forget_failures(&mut self) {
        *self = Self { overruns: std::mem::take(&mut self.overruns), ..Self::default() };
    }

    /// Makes an item a retry and returns its time, if its records failed under an earlier assignment. A batch that has
    /// formed differently starts at attempt 1, because some of its records may have had no attempt.
    pub(super) fn restore(&self, item: &mut Item) -> Option<Instant> {
        let retries = item.ranges().flat_map(|offsets| self.retries.range(offsets));
        let (offset, last) = retries.max_by_key(|(_, retry)| retry.due)?;
        let same = self.retries.get(&item.offset()).filter(|retry| retry.records >= item.len());
        let attempts = same.map_or(Attempts::FIRST, |retry| retry.attempts.clone());
        item.failures_mut().restore(attempts, self.waits.get(offset).cloned());
        Some(last.due)
    }

    /// When a failed item first had to wait, if it must wait `now`. That may be a time that it has inherited.
    pub(crate) fn start_of_wait(&mut self, item: &Item, now: Instant) -> Instant {
        match item.last_wait() {
            Some(wait) => wait.since,
            None => self.inherited.remove(&item.offset()).unwrap_or(now),
        }
    }

    pub(super) fn forget(&mut self, item: &Item) {
        for offsets in item.ranges() {
            self.remove(offsets);
        }
    }

    pub(super) fn forget_below(&mut self, offset: u64) {
        self.remove(0..offset);
        remove_range(&mut self.overruns, &(0..offset));
        self.streak.take_if(|streak| streak.next_offset < offset);
    }

    fn remove(&mut self, offsets: Range<u64>) {
        remove_range(&mut self.retries, &offsets);
        remove_range(&mut self.waits, &offsets);
        remove_range(&mut self.inherited, &offsets);
    }
}

fn remove_range<T>(map: &mut BTreeMap<u64, T>, offsets: &Range<u64>) {
    for entry in map.extract_if(offsets.clone(), |_, _| true) {
        drop(entry);
    }
}
