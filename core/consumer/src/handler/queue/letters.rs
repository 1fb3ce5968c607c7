//! The records of one partition that were given up, and wait to be written to the dead-letter topic. They stay unfinished
//! until they are durable there.
//!
//! A letter is written only when every earlier record is finished or is written before it, so its record can always be
//! committed.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::batch::{AssignmentEpoch, Slice};
use crate::dead_letters::{FailedRecords, Letters};
use crate::delivery::{HandlerView, Progress};
use crate::handler::call::Item;

/// The time that writes get even if a partition is given up at once, as it is when the run fails.
pub(super) const MIN_DRAIN: Duration = Duration::from_secs(2);

/// A request that the run's background task must send to the engine.
pub(crate) struct Write {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) letters: Letters,
    /// Cancelled when the partition no longer waits for the result.
    pub(crate) cancellation: CancellationToken,
}

struct InFlight {
    slices: Vec<Slice>,
    /// Cancels the write.
    _guard: DropGuard,
}

/// One write is in flight at a time. Records that are given up meanwhile share the next.
#[derive(Default)]
pub(crate) struct LetterQueue {
    /// The records that wait for earlier ones, by offset. With key ordering, other records lie between those of a batch.
    behind_earlier: BTreeMap<u64, FailedRecords>,
    ready: Vec<FailedRecords>,
    in_flight: Option<InFlight>,
    abandon_at: Option<Instant>,
}

impl LetterQueue {
    pub(crate) fn push(&mut self, item: &Item) {
        let failed = item.failed().expect("only a failed item is given up");
        for slice in item.slices.iter() {
            let records = FailedRecords {
                slice: slice.clone(),
                attempts: item.failures().attempt(),
                cause: failed.cause.clone(),
                location: failed.location.clone(),
            };
            self.behind_earlier.insert(slice.first_offset(), records);
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.behind_earlier.is_empty() && !self.is_writing()
    }

    #[inline]
    pub(super) fn is_writing(&self) -> bool {
        self.in_flight.is_some() || !self.ready.is_empty()
    }

    /// Readies the letters that need not wait any longer. Returns the first offset that is neither finished nor given up.
    pub(crate) fn advance(&mut self, progress: &Progress) -> u64 {
        loop {
            let in_flight = self.in_flight.as_ref().and_then(|write| write.slices.last());
            let last = self.ready.last().map(|records| &records.slice).or(in_flight);
            let first = progress.next_unfinished(last.map_or(0, Slice::next_offset));
            match self.behind_earlier.first_entry() {
                Some(entry) if *entry.key() <= first => self.ready.push(entry.remove()),
                _ => return first,
            }
        }
    }

    /// Returns the next write, unless one is in flight or no letter is ready.
    pub(crate) fn next_write(&mut self) -> Option<Write> {
        if self.in_flight.is_some() {
            return None;
        }
        let epoch = self.ready.first()?.slice.epoch;

        let slices = self.ready.iter().map(|records| records.slice.clone()).collect();
        let cancellation = CancellationToken::new();
        self.in_flight = Some(InFlight { slices, _guard: cancellation.clone().drop_guard() });

        let letters = Letters::new(std::mem::take(&mut self.ready));
        Some(Write { epoch, letters, cancellation })
    }

    /// Notes that the write in flight has succeeded, and returns its records.
    pub(crate) fn on_written(&mut self) -> Vec<Slice> {
        self.in_flight.take().map(|write| write.slices).unwrap_or_default()
    }

    /// Removes the records that a seek has discarded. If that leaves none in the write in flight, it is cancelled.
    pub(crate) fn retain_valid(&mut self, view: &HandlerView<'_>) {
        let retain = |slice: &mut Slice| {
            let Some(valid) = view.valid_part(slice) else { return false };
            *slice = valid;
            true
        };
        self.behind_earlier.retain(|_, records| retain(&mut records.slice));
        self.ready.retain_mut(|records| retain(&mut records.slice));

        let Some(write) = &mut self.in_flight else { return };
        write.slices.retain_mut(retain);
        if write.slices.is_empty() {
            self.in_flight = None;
        }
    }

    /// Limits the time for writes, because the handlers must give up the partition.
    pub(crate) fn drain(&mut self, until: Instant, now: Instant) {
        let until = until.max(now + MIN_DRAIN);
        self.abandon_at = Some(self.abandon_at.map_or(until, |earlier| earlier.min(until)));
    }

    /// When to [abandon](Self::abandon) the letters, if some are being written and their time is limited.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.is_writing() { self.abandon_at } else { None }
    }

    /// Cancels the write in flight, and leaves all records unfinished. No further call may start in the partition.
    pub(crate) fn abandon(&mut self) {
        *self = Self { abandon_at: self.abandon_at, ..Self::default() };
    }
}
