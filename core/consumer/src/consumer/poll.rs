//! Polling, and iterators over records and batches.

use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use super::driver::{Driver, IteratorState, Lease};
use super::time_slice::Stride;
use super::{Consumer, deadline};
use crate::batch::{Batch, Batching, Record};
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::types::Iteration;

impl Consumer {
    /// Waits for records from the assigned partitions, and returns up to `max_poll_records` and `max_poll_bytes` of
    /// them. Returns an empty batch if the timeout expires. A timeout of `None` waits indefinitely, and zero returns
    /// immediately.
    ///
    /// Pass the records to [`commit`](Self::commit) or [`ack_batch`](Self::ack_batch) before the next poll, unless a
    /// `commit_mode` says otherwise.
    ///
    /// Like the iterators, it yields to the executor after 10 ms without a wait, even if records are ready. Heartbeats
    /// therefore continue on a runtime with one thread, unless one batch takes seconds to process.
    ///
    /// A poll waits up to `revocation_timeout_ms` for a [rebalance callback](Self::on_assigned) that it has started,
    /// even if its own timeout is shorter. After that, or if the poll is dropped, the callback continues in the
    /// background. Records and later events wait for it, and the next poll, loop or run fails with its error. After a
    /// close, the error is logged instead.
    ///
    /// # Unfinished records
    ///
    /// In a group without a `commit_mode`, a poll or a loop step that finds an unfinished record commits the finished
    /// ones, closes the consumer and fails. Later polls fail too. After any of these events, it delivers the unfinished
    /// records again instead:
    ///
    /// - You have left a loop.
    /// - A `commit` was interrupted or cancelled.
    /// - The consumer has reported an error that is no mistake of your program, such as a rebalance or a timeout.
    ///
    /// You need not finish records during a [stop](Self::stop), or after a seek has passed them.
    ///
    /// In `manual` mode, and after a poll in `ack` mode, the consumer does not repeat the records that you leave
    /// unfinished. Call [`nack`](Self::nack) to receive them again.
    ///
    /// # Slow applications
    ///
    /// If `max_poll_interval_ms` is exceeded twice without a commit, the consumer halves its polls and batches, with a
    /// warning, until they are quick again.
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::Rebalancing`] once after each rebalance that revoked partitions. Poll again.
    /// - [`ErrorKind::MaxPollInterval`] once after `max_poll_interval_ms` passed without a poll. Poll again.
    /// - [`ErrorKind::InvalidState`] if an earlier record is unfinished, which closes the consumer. Also for concurrent
    ///   polls, except in the commit modes `ack` and `manual`, and if there is nothing to read.
    /// - [`ErrorKind::HandlerFailed`] if a [rebalance callback](Self::on_assigned) failed.
    /// - [`ErrorKind::Closed`], or the fatal error that closed the consumer.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses no records, so it is safe to use in `tokio::select!`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// loop {
    ///     match consumer.poll(None).await {
    ///         Ok(batch) => {
    ///             for record in batch.iter() {
    ///                 println!("{record:?}");
    ///             }
    ///             consumer.ack_batch(&batch)?;
    ///         }
    ///         Err(error) if error.is_retryable() => continue,
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # }
    /// ```
    pub async fn poll(&self, timeout: Option<Duration>) -> Result<Batch> {
        self.wait_for_records(None, timeout).await
    }

    /// Like [`poll`](Self::poll), but returns at most `max_records` records. `max_poll_records` still applies.
    ///
    /// # Errors
    ///
    /// As for [`poll`](Self::poll), and [`ErrorKind::InvalidArgument`] if `max_records` is 0.
    pub async fn poll_at_most(&self, max_records: usize, timeout: Option<Duration>) -> Result<Batch> {
        self.wait_for_records(Some(max_records), timeout).await
    }

    async fn wait_for_records(&self, max_records: Option<usize>, timeout: Option<Duration>) -> Result<Batch> {
        let deadline = deadline(timeout);
        if let Some(dispatcher) = self.dispatcher() {
            return Box::pin(dispatcher.poll(max_records, deadline)).await;
        }
        let driver = self.driver();
        let slice = &self.0.time_slice;
        let must_yield = slice.is_over(Instant::now());
        if !must_yield && let Some(batch) = driver.try_poll_leased(max_records) {
            return Ok(batch);
        }
        let poll = driver.begin_poll(max_records)?;
        if must_yield {
            slice.yield_now(&self.shared().environment).await;
        }

        // Fast path: a busy consumer usually has records buffered.
        if let Some(batch) = poll.try_next()? {
            return Ok(batch);
        }
        loop {
            let changed = driver.changed();
            // Another task may register the first callback while this one waits.
            if let Some(dispatcher) = self.dispatcher() {
                drop(poll);
                return Box::pin(dispatcher.poll(max_records, deadline)).await;
            }
            if let Some(batch) = poll.try_next()? {
                return Ok(batch);
            }
            let has_changed = slice.watch(pin!(self.wait(changed, deadline))).await;
            if !has_changed {
                driver.check_timed_out()?;
                return Ok(Batch::default());
            }
        }
    }

    /// Returns an iterator over records. It continues across rebalances without an error.
    ///
    /// [Acknowledge](Self::ack) or commit each record before you ask for the next, unless a `commit_mode` says otherwise.
    ///
    /// If the iterator is dropped, the next poll or iteration begins with the records that it left unfinished, except with
    /// `commit_mode=manual`. In the default mode and with `auto`, only one iterator can be active: once a newer iterator or
    /// a poll has started, the older iterator fails with [`ErrorKind::InvalidState`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let mut records = consumer.records();
    /// while let Some(record) = records.next().await? {
    ///     println!("{} at offset {}", record.partition(), record.offset());
    ///     consumer.ack(&record)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn records(&self) -> Records {
        Records {
            consumer: self.clone(),
            iteration: IteratorState::default(),
            lease: None,
            stride: Stride::default(),
            ends_at: EndsAt::Close,
        }
    }

    /// Like [`records`](Self::records), but yields batches of at most `max_poll_records` records.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let mut batches = consumer.batches();
    /// while let Some(batch) = batches.next().await? {
    ///     for record in &batch {
    ///         println!("{record:?}");
    ///     }
    ///     consumer.ack_batch(&batch)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn batches(&self) -> Batches {
        Batches { consumer: self.clone(), iteration: IteratorState::default() }
    }

    /// Like [`batches`](Self::batches), but waits for a batch to fill. The record limit of `batching` replaces
    /// `max_poll_records`, while `max_poll_bytes` still applies.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::Batching;
    ///
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let mut batches = consumer.batches_of(Batching::new(500, std::time::Duration::from_secs(1))?);
    /// while let Some(batch) = batches.next().await? {
    ///     println!("{} records", batch.len());
    ///     consumer.ack_batch(&batch)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn batches_of(&self, batching: Batching) -> Batches {
        Batches { consumer: self.clone(), iteration: IteratorState::batching(batching) }
    }

    /// Passes a result through, and rejoins the group if the result reports an exceeded poll interval.
    pub(super) fn rejoin_if_expired<T>(&self, found: Result<T>) -> Result<T> {
        if let Err(error) = &found
            && error.kind() == ErrorKind::MaxPollInterval
        {
            self.send(Message::Rejoin)?;
        }
        found
    }

    pub(super) fn poll_error(&self, error: Error) -> Error {
        if error.is_fatal() { self.shared().delivery.redelivery.poll_error(error) } else { error }
    }

    pub(super) fn max_poll_records(&self) -> usize {
        self.0.shared.settings.max_poll_records() as usize
    }
}

/// When an iterator ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndsAt {
    Stop,
    Close,
}

impl EndsAt {
    /// Whether a stop has begun that ends the iterator.
    pub(super) fn is_stopped(self, driver: &Driver) -> bool {
        self == Self::Stop && driver.was_stopped()
    }
}

/// An asynchronous iterator over records. See [`Consumer::records`].
#[derive(Debug)]
pub struct Records {
    consumer: Consumer,
    lease: Option<Lease>,
    iteration: IteratorState,
    stride: Stride,
    ends_at: EndsAt,
}

impl Drop for Records {
    fn drop(&mut self) {
        self.consumer.0.shared.delivery.polls.end_iteration(&self.iteration);
    }
}

impl Records {
    /// Makes the iterator end when a stop begins, instead of when the consumer has closed.
    pub(super) fn ending_at_stop(mut self) -> Self {
        self.ends_at = EndsAt::Stop;
        self
    }

    /// Waits for the next record. Returns `None` once the consumer has finished closing.
    ///
    /// # Errors
    ///
    /// As for [`Consumer::poll`], except that a rebalance and a normal close are not errors.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future loses no records.
    pub async fn next(&mut self) -> Result<Option<Record>> {
        if let Some(now) = self.stride.step()
            && self.consumer.0.time_slice.is_over(now)
        {
            yield_between_steps(&self.consumer, &self.iteration).await;
        }
        if let Some(lease) = &self.lease
            && let Some(claimed) = lease.claim()
        {
            return Ok(Some(lease.record(claimed)));
        }

        self.lease = None;
        let step = |driver: &Driver| {
            // Check this first, because the stop waits for one more step.
            let has_ended = self.ends_at.is_stopped(driver);
            match driver.try_next_record(&self.iteration)? {
                Iteration::Wait if has_ended => Ok(Iteration::End),
                found => Ok(found),
            }
        };
        let record = next(&self.consumer, &self.iteration, self.ends_at, step).await?;
        self.lease = self.consumer.0.shared.delivery.polls.lease(&self.iteration);
        Ok(record)
    }
}

/// An asynchronous iterator over batches. See [`Consumer::batches`].
#[derive(Debug)]
pub struct Batches {
    consumer: Consumer,
    iteration: IteratorState,
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.consumer.0.shared.delivery.polls.end_iteration(&self.iteration);
    }
}

impl Batches {
    /// Waits for the next batch. Like [`Records::next`], it is cancel safe and returns `None` after close.
    ///
    /// # Errors
    ///
    /// As for [`Records::next`].
    pub async fn next(&mut self) -> Result<Option<Batch>> {
        if self.consumer.0.time_slice.is_over(Instant::now()) {
            yield_between_steps(&self.consumer, &self.iteration).await;
        }
        next(&self.consumer, &self.iteration, EndsAt::Close, |driver| driver.try_next_batch(&self.iteration)).await
    }
}

/// Yields before the next record or batch is taken, so that cancelling loses none. With auto-commit, the previous one
/// is finished first, because the engine may commit or rebalance meanwhile.
async fn yield_between_steps(consumer: &Consumer, iteration: &IteratorState) {
    consumer.driver().advance(iteration);
    consumer.0.time_slice.yield_now(&consumer.shared().environment).await;
}

async fn next<T>(
    consumer: &Consumer,
    iteration: &IteratorState,
    ends_at: EndsAt,
    step: impl Fn(&Driver) -> Result<Iteration<T>>,
) -> Result<Option<T>> {
    if let Some(dispatcher) = consumer.dispatcher() {
        return Box::pin(dispatcher.next(iteration, ends_at, step)).await;
    }
    let driver = consumer.driver();
    // Try once before the wait begins. A revocation or stop takes a wait to mean that the previous record or batch
    // has been marked as processed, and `step` is what marks it.
    if let Iteration::Item(item) = step(&driver)? {
        return Ok(Some(item));
    }

    let wait_guard = consumer.shared().delivery.polls.begin_iterator_wait();
    loop {
        let changed = driver.changed();
        // Another task may register the first callback while this one waits.
        if let Some(dispatcher) = consumer.dispatcher() {
            drop(wait_guard);
            return Box::pin(dispatcher.next(iteration, ends_at, step)).await;
        }
        match step(&driver)? {
            Iteration::Item(item) => return Ok(Some(item)),
            Iteration::Wait => consumer.0.time_slice.watch(pin!(changed)).await,
            Iteration::End => return Ok(None),
        }
    }
}
