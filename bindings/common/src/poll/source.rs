//! The three ways to dequeue records: a poll, an iteration over records, and an iteration over batches.

use std::ops::Deref;

use cursus_consumer::driver::{Driver, IteratorState, Poll, WaitGuard};
use cursus_consumer::{Batch, Iteration, Record, Result};

use crate::fork::ForkGuard;

/// One way to dequeue records: a poll, or an iteration over records or batches.
pub trait PollSource {
    /// The value returned to the application. Its default, which has no records, represents a timeout.
    type Item: Default;
    /// The name of the operation in error messages.
    const NAME: &'static str;

    /// Dequeues the next record or batch without blocking. Returns `None` if the caller must wait.
    fn try_next(&mut self, driver: &Driver) -> Result<Option<Self::Item>>;
    /// Called before a rebalance callback is run or awaited. Ends the wait for records, because the time in a callback
    /// counts against `max_poll_interval_ms`.
    fn before_callback(&mut self, driver: &Driver);
    /// Returns a guard that suspends the `max_poll_interval_ms` timer during a wait for records, or `None` if this
    /// source suspends the timer itself.
    fn begin_wait(&self, driver: &Driver) -> Option<WaitGuard> {
        Some(driver.begin_wait())
    }
    /// Puts a record or batch that never reached the application back into the buffer.
    fn requeue(driver: &Driver, item: &Self::Item);
}

/// One call to `poll`.
#[derive(Debug)]
pub struct PollCall {
    pub(super) max_records: Option<usize>,
    pub(super) open: Option<ForkGuard<Poll>>,
}

impl PollSource for PollCall {
    type Item = Batch;
    const NAME: &'static str = "poll";

    fn try_next(&mut self, driver: &Driver) -> Result<Option<Batch>> {
        let open = match &self.open {
            Some(open) => open,
            None if let Some(batch) = driver.try_poll_leased(self.max_records) => return Ok(Some(batch)),
            None => {
                let poll = driver.begin_poll(self.max_records)?;
                self.open.insert(ForkGuard::new(poll))
            }
        };
        open.get()?.try_next()
    }

    fn before_callback(&mut self, _: &Driver) {
        self.open = None;
    }

    fn begin_wait(&self, _: &Driver) -> Option<WaitGuard> {
        None
    }

    fn requeue(driver: &Driver, batch: &Batch) {
        driver.requeue(batch);
    }
}

/// A request for the next record of an iteration. `I` points to the iterator's state.
#[derive(Debug)]
pub struct NextRecord<I>(pub(super) I);

impl<I: Deref<Target = IteratorState>> PollSource for NextRecord<I> {
    type Item = Option<Record>;
    const NAME: &'static str = "iteration";

    fn try_next(&mut self, driver: &Driver) -> Result<Option<Option<Record>>> {
        driver.try_next_record(&self.0).map(into_item)
    }

    /// With auto-commit, marks the record that the iteration returned last as processed, because the application has
    /// asked for the next one. The record stays marked even if the rebalance callback then fails.
    fn before_callback(&mut self, driver: &Driver) {
        driver.advance(&self.0);
    }

    fn requeue(driver: &Driver, record: &Option<Record>) {
        if let Some(record) = record {
            driver.requeue_record(record);
        }
    }
}

/// A request for the next batch of an iteration. `I` points to the iterator's state.
#[derive(Debug)]
pub struct NextBatch<I>(pub(super) I);

impl<I: Deref<Target = IteratorState>> PollSource for NextBatch<I> {
    type Item = Option<Batch>;
    const NAME: &'static str = "iteration";

    fn try_next(&mut self, driver: &Driver) -> Result<Option<Option<Batch>>> {
        driver.try_next_batch(&self.0).map(into_item)
    }

    /// With auto-commit, marks the batch that the iteration returned last as processed, because the application has
    /// asked for the next one. The batch stays marked even if the rebalance callback then fails.
    fn before_callback(&mut self, driver: &Driver) {
        driver.advance(&self.0);
    }

    fn requeue(driver: &Driver, batch: &Option<Batch>) {
        if let Some(batch) = batch {
            driver.requeue(batch);
        }
    }
}

/// Returns `None` if the iteration must wait, and `Some(None)` if it has ended.
fn into_item<T>(step: Iteration<T>) -> Option<Option<T>> {
    match step {
        Iteration::Item(item) => Some(Some(item)),
        Iteration::End => Some(None),
        Iteration::Wait => None,
    }
}
