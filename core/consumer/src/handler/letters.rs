//! The failed records of one partition that wait to be written to the dead-letter topic. They stay unfinished, and hold up
//! their lane, until they are durable there.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::{Duration, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::item::Item;
use crate::batch::AssignmentEpoch;
use crate::dead_letters::{FailedRecords, Letters};

/// The time that writes get even if a partition is given up at once, as it is when the run fails.
const MIN_DRAIN: Duration = Duration::from_secs(2);

/// A request that the run's background task must send to the engine.
pub(super) struct Write {
    pub(super) epoch: AssignmentEpoch,
    pub(super) letters: Letters,
    /// Cancelled when the partition no longer waits for the result.
    pub(super) cancellation: CancellationToken,
}

/// One request is in flight at a time. Records that fail meanwhile share the next.
#[derive(Default)]
pub(super) struct LetterQueue {
    items: VecDeque<Item>,
    /// The number of items in the request in flight, and the guard that cancels it.
    in_flight: Option<(usize, DropGuard)>,
    give_up_at: Option<Instant>,
}

impl LetterQueue {
    pub(super) fn push(&mut self, item: Item) {
        self.items.push_back(item);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the next request, unless one is in flight or no record waits.
    pub(super) fn next_write(&mut self) -> Option<Write> {
        let first = self.items.front().filter(|_| self.in_flight.is_none())?;
        let mut failed = Vec::new();
        for item in &self.items {
            let cause: Arc<str> = item.cause().into();
            for slice in item.slices.iter().cloned() {
                failed.push(FailedRecords { slice, attempts: item.attempt, cause: cause.clone(), location: None });
            }
        }
        let cancellation = CancellationToken::new();
        self.in_flight = Some((self.items.len(), cancellation.clone().drop_guard()));
        Some(Write { epoch: first.epoch(), letters: Letters::new(failed), cancellation })
    }

    /// Notes that the request in flight has succeeded. Returns the items whose records are now all durable.
    pub(super) fn on_written(&mut self) -> Vec<Item> {
        let count = self.in_flight.take().map_or(0, |(count, _)| count);
        self.items.drain(..count).collect()
    }

    /// Limits the time for writes, because the handlers must give up the partition.
    pub(super) fn drain(&mut self, until: Instant, now: Instant) {
        let until = until.max(now + MIN_DRAIN);
        self.give_up_at = Some(self.give_up_at.map_or(until, |earlier| earlier.min(until)));
    }

    /// When to [give up](Self::give_up), if records wait and their time is limited.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.give_up_at.filter(|_| !self.is_empty())
    }

    /// Cancels the request in flight, and returns all items.
    pub(super) fn give_up(&mut self) -> VecDeque<Item> {
        self.in_flight = None;
        std::mem::take(&mut self.items)
    }
}
