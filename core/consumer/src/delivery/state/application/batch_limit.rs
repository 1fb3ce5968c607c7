//! Halves the batches of polls and loops that keep exceeding `max_poll_interval_ms`, and lets them grow again.
//!
//! Such an *overrun* ends the assignment, so the batch cannot be committed and would otherwise be repeated for ever.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use crate::batch::SizeLimit;
use crate::types::TopicPartition;

/// The batch that the application is processing.
struct CurrentBatch {
    records: usize,
    /// The most records that the application has asked for.
    wanted: usize,
    since: Instant,
    /// Nothing has been committed since an earlier batch's overrun.
    follows_overrun: bool,
}

pub(crate) struct BatchLimit {
    limit: SizeLimit,
    current: Option<CurrentBatch>,
    /// Nothing has been committed since the last overrun.
    has_overrun: bool,
    /// Each partition's first unfinished record at its last overrun. The commits of other partitions do not help it.
    cut_off: BTreeMap<TopicPartition, u64>,
}

impl BatchLimit {
    pub(in crate::delivery::state) fn new(max_poll_interval: Duration) -> Self {
        Self { limit: SizeLimit::new(max_poll_interval), current: None, has_overrun: false, cut_off: BTreeMap::new() }
    }

    /// The most records of the next batch.
    pub(crate) fn apply(&self, wanted: usize) -> usize {
        self.limit.apply(wanted)
    }

    pub(crate) fn on_batch(&mut self, records: usize, wanted: usize, now: Instant) {
        self.current = Some(CurrentBatch { records, wanted, since: now, follows_overrun: self.has_overrun });
    }

    /// Notes that the application asks for more, so it has processed its last batch.
    #[inline]
    pub(crate) fn on_poll(&mut self) {
        let Some(batch) = self.current.take() else { return };
        let may_grow = self.limit.on_success(batch.records);
        if may_grow {
            self.limit.grow(batch.wanted, batch.since.elapsed());
        }
    }

    pub(crate) fn on_commit(&mut self) {
        self.has_overrun = false;
        if let Some(batch) = &mut self.current {
            batch.follows_overrun = false;
        }
    }

    /// Notes an overrun with the first unfinished record of each partition, and returns the new limit if it sets one. Each
    /// topic may report the same overrun.
    pub(crate) fn on_overrun(&mut self, unfinished: BTreeMap<TopicPartition, u64>) -> Option<usize> {
        let is_repeat = unfinished.iter().any(|(partition, offset)| self.cut_off.get(partition) == Some(offset));
        self.cut_off.extend(unfinished);
        self.has_overrun = true;

        let batch = self.current.take_if(|batch| batch.records > 1 && (batch.follows_overrun || is_repeat))?;
        Some(self.limit.lower(batch.records / 2))
    }
}
