//! Offset commits, acknowledgements and negative acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Consumer, deadline, stop::late_commit_error};
use crate::batch::{BY_HAND, Batch, FencedOffsets, Record, Slice};
use crate::delivery::Delivery;
use crate::end_outcome;
use crate::engine::{CommitRequest, Message};
use crate::error::{Error, ErrorKind, Result};
use crate::offsets::{MayLag, commit_channel};
use crate::types::{State, TopicPartition};

/// Selects the offsets to commit.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub enum Commit<'a> {
    /// The records that are already finished. It finishes none, so with `commit_mode=manual` it is an error.
    #[default]
    All,
    /// All records of a batch.
    Batch(&'a Batch),
    /// One record.
    Record(&'a Record),
    /// The next offset to read in each partition, which finishes all earlier records. It must not exceed the partition's
    /// position.
    Offsets(&'a BTreeMap<TopicPartition, u64>),
    /// These records.
    Records(&'a [Record]),
}

impl<'a> From<&'a [Record]> for Commit<'a> {
    fn from(records: &'a [Record]) -> Self {
        Self::Records(records)
    }
}

impl<'a> From<&'a Batch> for Commit<'a> {
    fn from(batch: &'a Batch) -> Self {
        Self::Batch(batch)
    }
}

impl<'a> From<&'a Record> for Commit<'a> {
    fn from(record: &'a Record) -> Self {
        Self::Record(record)
    }
}

impl<'a> From<&'a BTreeMap<TopicPartition, u64>> for Commit<'a> {
    fn from(offsets: &'a BTreeMap<TopicPartition, u64>) -> Self {
        Self::Offsets(offsets)
    }
}

/// Calls a binding's function exactly once with the result of a commit, even if the engine ends without one.
struct CommitCallback<F: FnOnce(Result<()>)> {
    delivery: Arc<Delivery>,
    done: Option<F>,
}

impl<F: FnOnce(Result<()>)> CommitCallback<F> {
    fn call(&mut self, result: Result<()>) {
        if let Some(done) = self.done.take() {
            done(result.inspect_err(|error| self.delivery.polls.on_error(error)));
        }
    }
}

impl<F: FnOnce(Result<()>)> Drop for CommitCallback<F> {
    fn drop(&mut self) {
        if self.done.is_some() {
            self.call(Err(self.delivery.lifecycle.closed_error()));
        }
    }
}

/// The application's wait for a commit. If it is cancelled, the application may never get to the rest of its batch.
struct CommitWait {
    delivery: Arc<Delivery>,
    has_result: bool,
}

impl CommitWait {
    fn end(mut self) {
        self.has_result = true;
    }
}

impl Drop for CommitWait {
    fn drop(&mut self) {
        if !self.has_result {
            self.delivery.polls.on_interrupt();
        }
    }
}

impl Consumer {
    /// Finishes records, commits their offsets, and waits for the coordinator to confirm them. A timeout of `None` waits
    /// indefinitely. The wait does not count towards `max_poll_interval_ms`.
    ///
    /// If the commit fails, the consumer neither delivers its records again nor commits them by itself. Your next commit
    /// or `ack` in their partition covers them, so [`nack`](Self::nack) them if you roll back.
    ///
    /// The committed offset is the next offset to read. A commit is atomic for up to 1,024 partitions of one topic, or
    /// 64 in a cooperative group. It stops before a record that was passed to [`nack`](Self::nack), and with
    /// `commit_mode=ack` or during a run it finishes no record and stops before the first unfinished one.
    ///
    /// A member that has expired does not commit its old offsets, because they could skip records of a recreated topic.
    /// Those records are delivered again. If the member is closing, it warns and lists the offsets in the statistic
    /// `given_up`.
    ///
    /// After [`ErrorKind::OffsetRegression`], retry without the offset that is below the group's committed one.
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::Rebalancing`] if a partition was revoked after its records were read. Nothing is committed.
    /// - [`ErrorKind::OffsetRegression`] if an offset is below the committed offset. Records that a seek back has
    ///   replayed are no error, and leave that offset alone. Neither is an offset from which no record leads to it.
    /// - [`ErrorKind::InvalidArgument`] for another consumer's records, an offset past the position, or
    ///   [`Commit::All`] with `commit_mode=manual`.
    /// - [`ErrorKind::TimedOut`] if the commit could not be sent in time. It is not sent later.
    /// - [`ErrorKind::CommitOutcomeUnknown`] if it was sent, but not confirmed before the timeout or a rebalance.
    /// - [`ErrorKind::InvalidState`] if an earlier record of a partition is unfinished, and without a group.
    /// - [`ErrorKind::Closed`] after close.
    ///
    /// # Cancel safety
    ///
    /// The commit is queued when the future is first polled. Dropping the future after that does not cancel it.
    /// As after an error, the next poll or loop step then starts with the records that you have not finished.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let batch = consumer.poll(None).await?;
    /// for record in batch.iter() {
    ///     println!("{record:?}");
    /// }
    /// consumer.commit(&batch, None).await?;
    /// # Ok(()) }
    /// ```
    pub async fn commit<'a>(&self, what: impl Into<Commit<'a>>, timeout: Option<Duration>) -> Result<()> {
        self.commit_async(what.into(), timeout)?.await
    }

    /// Validates and queues a commit, and returns a future for its result. Dropping the future does not cancel the
    /// commit. The time for which the future is awaited does not count towards `max_poll_interval_ms`.
    ///
    /// # Errors
    ///
    /// As for [`commit`](Self::commit). Validation errors are returned immediately, and the others by the future.
    pub fn commit_async(
        &self,
        what: Commit<'_>,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let outcome = Box::pin(self.commit_in_background(what, timeout)?);
        let delivery = Arc::clone(&self.shared().delivery);
        let outcome = delivery.polls.timer().paused_during(outcome);
        Ok(async move {
            let wait = CommitWait { delivery, has_result: false };
            let result = outcome.await;
            wait.end();
            result
        })
    }

    /// Like [`commit_async`](Self::commit_async), but awaiting the future does not pause the poll-interval timer.
    pub(super) fn commit_in_background(
        &self,
        what: Commit<'_>,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let queued =
            self.fenced_offsets(what).and_then(|(offsets, may_lag)| self.queue_commit(offsets, may_lag, timeout));
        let outcome = self.reported(queued)?;
        let shared = Arc::clone(self.shared());
        Ok(async move { outcome.await.inspect_err(|error| shared.delivery.polls.on_error(error)) })
    }

    /// Like [`commit_in_background`](Self::commit_in_background), but passes the result to `done`.
    pub(super) fn commit_with_callback(
        &self,
        what: Commit<'_>,
        timeout: Option<Duration>,
        done: impl FnOnce(Result<()>) + Send + 'static,
    ) -> Result<()> {
        let (offsets, may_lag) = self.reported(self.fenced_offsets(what))?;
        let was_in_order = self.reported(self.mark_submitted(&offsets))?;
        let mut callback = CommitCallback { delivery: Arc::clone(&self.shared().delivery), done: Some(done) };
        // If the engine has ended, dropping the callback reports that.
        let responder = Box::new(move |result| callback.call(result));
        let _ =
            self.send_commit(CommitRequest { offsets, may_lag, was_in_order, deadline: deadline(timeout), responder });
        Ok(())
    }

    pub(super) fn queue_commit(
        &self,
        offsets: FencedOffsets,
        may_lag: MayLag,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let was_in_order = self.mark_submitted(&offsets)?;
        let (responder, receiver) = commit_channel();
        self.send_commit(CommitRequest { offsets, may_lag, was_in_order, deadline: deadline(timeout), responder })?;

        let shared = Arc::clone(self.shared());
        Ok(async move { receiver.await.unwrap_or_else(|_| Err(shared.delivery.lifecycle.closed_error())) })
    }

    /// Returns whether the offsets are in order.
    fn mark_submitted(&self, offsets: &FencedOffsets) -> Result<bool> {
        if offsets.is_empty() {
            return Ok(true);
        }
        let marked = self.0.shared.delivery.offsets.check_and_mark_submitted(offsets);
        if marked.is_err() {
            // A concurrent close removes the partitions too, and must not look like a rebalance.
            self.check_can_commit()?;
        }
        marked
    }

    fn send_commit(&self, request: CommitRequest) -> Result<()> {
        if request.offsets.is_empty() {
            (request.responder)(Ok(()));
            return Ok(());
        }
        self.send(Message::Commit(request))
    }

    fn check_can_commit(&self) -> Result<()> {
        self.check_group("a commit")?;
        self.check_open_for_commit()
    }

    pub(super) fn check_open_for_commit(&self) -> Result<()> {
        if !matches!(self.state(), State::Closing | State::Closed) {
            return Ok(());
        }
        let delivery = &self.shared().delivery;
        if delivery.stop.deadline().is_none() || self.fatal_error().is_some() {
            return Err(self.ended());
        }
        delivery.end.report(end_outcome::Event::LateCommit);
        Err(late_commit_error(self))
    }

    fn fenced_offsets(&self, what: Commit<'_>) -> Result<(FencedOffsets, MayLag)> {
        let offsets = &self.0.shared.delivery.offsets;
        let of_records = |slices: &[Slice]| {
            let fenced = offsets.of_records(slices)?;
            Ok((fenced, MayLag::Only(offsets.replayed(slices))))
        };

        self.check_can_commit()?;
        match what {
            Commit::All => Ok((offsets.of_finished()?, MayLag::All)),
            Commit::Offsets(explicit) => Ok((offsets.of_explicit(explicit)?, MayLag::Only(BTreeSet::new()))),
            Commit::Batch(batch) => {
                self.check_own_batch(batch)?;
                of_records(batch.slices())
            }
            Commit::Record(record) => {
                self.check_own(record.consumer)?;
                of_records(&[record.to_slice()])
            }
            Commit::Records(records) => self.fenced_offsets(Commit::Batch(&Batch::from_records(records)?)),
        }
    }

    fn check_own_batch(&self, batch: &Batch) -> Result<()> {
        if batch.is_empty() { Ok(()) } else { self.check_own(batch.consumer) }
    }

    fn check_own(&self, consumer: u64) -> Result<()> {
        if consumer == self.0.shared.delivery.consumer_id {
            return Ok(());
        }
        let message = match consumer {
            BY_HAND => {
                "these records were constructed by the application: a consumer can commit only records that it read"
            }
            _ => "these records were read by another consumer: only the one that read them can commit them",
        };
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    /// Finishes a record. The consumer commits up to the first unfinished record every `auto_commit_interval_ms` and at
    /// close. Records may be acknowledged in any order, so several workers can share a batch.
    ///
    /// It does nothing if the partition was revoked or the consumer is closed, because the record is then delivered again.
    /// During a run it has no effect, because only the handler's outcome counts. After a run has failed, acknowledging
    /// the [failed records](crate::HandlerError::Failed) skips exactly those, in any commit mode.
    /// Without a group it commits nothing, but the loop after a left one does not repeat the record.
    ///
    /// With `commit_mode=ack`, a warning names a record that you have not acknowledged after `max_poll_interval_ms`, or
    /// after about 20 s if you acknowledge later ones. A partition tracks up to 65,536 gaps between acknowledged
    /// records. Beyond that, the call fails with [`ErrorKind::InvalidState`]. After you leave a loop, the next one
    /// starts with the unacknowledged records. In Python, each `itertools.islice` of the consumer is a new loop.
    ///
    /// # Skipping a failed record
    ///
    /// After a run has failed, acknowledge the records of the failed batch that you want to skip. Rust has them in
    /// [`HandlerError::Failed`](crate::HandlerError::Failed), Python and Node in `error.batch`, and C in
    /// `cursus_error_records(error)`.
    ///
    /// The skip becomes permanent once the earlier records of the partition are committed. Until then, a rebalance, a
    /// restart or a seek back delivers the record again.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] in a group with the commit mode `auto` or `manual`;
    /// [`ErrorKind::InvalidArgument`] for another consumer's record.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let mut records = consumer.records();
    /// while let Some(record) = records.next().await? {
    ///     println!("{record:?}");
    ///     consumer.ack(&record)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn ack(&self, record: &Record) -> Result<()> {
        self.check_own(record.consumer)?;
        if record.slice.frame.acks.advance(record.index) {
            return Ok(());
        }
        self.acknowledge(&[record.to_slice()])
    }

    /// Acknowledges every record of a batch.
    ///
    /// For a chunk of a stream, pass the result of [`Batch::from_records`].
    ///
    /// # Errors
    /// As for [`ack`](Self::ack). After an error, none of the records is acknowledged.
    pub fn ack_batch(&self, batch: &Batch) -> Result<()> {
        self.check_own_batch(batch)?;
        if let [only] = batch.slices()
            && only.records.len() == 1
            && only.frame.acks.advance(only.records.start)
        {
            return Ok(());
        }
        self.acknowledge(batch.slices())
    }

    fn acknowledge(&self, slices: &[Slice]) -> Result<()> {
        let skipped = self.0.shared.delivery.offsets.acknowledge(slices)?;
        self.refetch(skipped);
        Ok(())
    }

    /// Reports that a record failed. That record and all later ones of its batch, in every partition, are delivered again.
    /// Stop processing the batch: the old copies of those records can no longer be acknowledged or committed.
    ///
    /// Works in every commit mode and without a group. It has no effect on a revoked partition, whose next owner starts at the
    /// committed offset, and it cannot undo a commit.
    ///
    /// Each call opens connections and fetches one or two batches again. A record's tenth delivery logs a warning.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] for a record of another consumer; [`ErrorKind::InvalidState`] while handlers run;
    /// [`ErrorKind::Closed`].
    pub fn nack(&self, record: &Record) -> Result<()> {
        self.check_own(record.consumer)?;
        self.redeliver(&[record.to_slice()])
    }

    /// Like [`nack`](Self::nack) for each record, so a whole batch is delivered again.
    ///
    /// # Errors
    /// As for [`nack`](Self::nack).
    pub fn nack_batch(&self, batch: &Batch) -> Result<()> {
        self.check_own_batch(batch)?;
        self.redeliver(batch.slices())
    }

    fn redeliver(&self, slices: &[Slice]) -> Result<()> {
        let rewound = self.0.shared.delivery.redelivery.nack(slices)?;
        self.refetch(rewound);
        Ok(())
    }

    /// Returns the records of a batch that can still be committed, because their partitions have not been revoked.
    pub fn owned(&self, batch: &Batch) -> Batch {
        let delivery = &self.0.shared.delivery;
        let is_own = batch.consumer == delivery.consumer_id;
        batch.filtered(|partition, epoch| is_own && delivery.offsets.is_current(partition, epoch))
    }
}
