//! Taking records: polls, and iterators over records and batches.

use std::time::Duration;

use super::driver::{Driver, Iterating};
use super::{Consumer, deadline, wait};
use crate::batch::{Batch, Record};
use crate::engine::Message;
use crate::error::{ErrorKind, Result};
use crate::types::Iteration;

impl Consumer {
    /// Waits for records and takes them: at most `max_poll_records` and `max_poll_bytes`, from any of the assigned partitions. The batch is empty
    /// where the time is over first. `None` waits for ever, zero doesn't wait.
    ///
    /// Cancelling the future loses no record. With auto-commit this poll says that what the one before returned is processed.
    ///
    /// Errors: [`ErrorKind::Rebalancing`] once after each rebalance that ended fences; [`ErrorKind::MaxPollInterval`] once where
    /// nobody has polled for `max_poll_interval_ms`; [`ErrorKind::Closed`]; the fatal error; [`ErrorKind::InvalidState`] for a
    /// poll beside another one under auto-commit, and without a group before partitions are assigned.
    pub async fn poll(&self, timeout: Option<Duration>) -> Result<Batch> {
        self.wait_for_records(None, timeout).await
    }

    /// [`poll`](Self::poll) for `max_records` at most, and never more than `max_poll_records`. What it leaves is the next poll's.
    ///
    /// Errors: those of [`poll`](Self::poll); [`ErrorKind::InvalidArgument`] for 0.
    pub async fn poll_at_most(&self, max_records: usize, timeout: Option<Duration>) -> Result<Batch> {
        self.wait_for_records(Some(max_records), timeout).await
    }

    async fn wait_for_records(&self, max_records: Option<usize>, timeout: Option<Duration>) -> Result<Batch> {
        let deadline = deadline(timeout);
        let driver = self.driver();
        let poll = driver.begin_poll(max_records)?;
        // Most polls of a busy consumer find something at once.
        if let Some(batch) = poll.take()? {
            return Ok(batch);
        }
        loop {
            let changed = driver.changed();
            if let Some(batch) = poll.take()? {
                return Ok(batch);
            }
            if !wait(changed, deadline).await {
                return Ok(Batch::default());
            }
        }
    }

    /// An iteration over the records. A rebalance is a boundary and not an error.
    ///
    /// With auto-commit, asking it for the next record says that the one before is processed. Where it is dropped, its last record is
    /// not: the next poll or iteration begins with it, unless it is committed. One at a time takes records then, and one that another
    /// has taken over from ends with [`ErrorKind::InvalidState`]. With `commit_mode=ack`, the next poll or iteration begins with the
    /// records that a dropped iterator left unacknowledged. With manual commits nothing is redelivered unless you call [`nack`](Self::nack).
    pub fn records(&self) -> Records {
        Records { consumer: self.clone(), iteration: Iterating::default() }
    }

    /// The same over batches, of `max_poll_records` at most.
    pub fn batches(&self) -> Batches {
        Batches { consumer: self.clone(), iteration: Iterating::default() }
    }

    /// Passes on what polls and iterators find. One that hears that the member has left makes it join again.
    pub(super) fn rejoining<T>(&self, found: Result<T>) -> Result<T> {
        if let Err(error) = &found
            && error.kind() == ErrorKind::MaxPollInterval
        {
            self.send(Message::Rejoin)?;
        }
        found
    }

    pub(super) fn max_poll_records(&self) -> usize {
        self.0.shared.settings.max_poll_records() as usize
    }
}

/// An iteration over a consumer's records: see [`Consumer::records`].
#[derive(Debug)]
pub struct Records {
    consumer: Consumer,
    iteration: Iterating,
}

impl Drop for Records {
    fn drop(&mut self) {
        self.consumer.0.shared.delivery.leave(&self.iteration);
    }
}

impl Records {
    /// The next record; `None` once the consumer is closed, with its last commits made and its group left. Cancelling the future
    /// loses none.
    pub async fn next(&mut self) -> Result<Option<Record>> {
        next(&self.consumer, |driver| driver.try_next_record(&self.iteration)).await
    }
}

/// An iteration over a consumer's records, batch by batch: see [`Consumer::batches`].
#[derive(Debug)]
pub struct Batches {
    consumer: Consumer,
    iteration: Iterating,
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.consumer.0.shared.delivery.leave(&self.iteration);
    }
}

impl Batches {
    /// The next batch. Otherwise as [`Records::next`].
    pub async fn next(&mut self) -> Result<Option<Batch>> {
        next(&self.consumer, |driver| driver.try_next_batch(&self.iteration)).await
    }
}

async fn next<T>(consumer: &Consumer, step: impl Fn(&Driver) -> Result<Iteration<T>>) -> Result<Option<T>> {
    let driver = consumer.driver();
    let _attending = driver.attend();
    loop {
        let changed = driver.changed();
        match step(&driver)? {
            Iteration::Item(item) => return Ok(Some(item)),
            Iteration::Wait => changed.await,
            Iteration::End => return Ok(None),
        }
    }
}
