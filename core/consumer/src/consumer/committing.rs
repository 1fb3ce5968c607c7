//! Saying what is processed: commits, of batches, records and offsets, and acknowledgements of single records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Consumer, deadline};
use crate::batch::{BY_HAND, Batch, Fence, FramePart, Record};
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::types::{State, TopicPartition};

/// What to commit.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub enum Commit<'a> {
    /// All that poll has returned; once records are acknowledged one by one, what is acknowledged without a gap.
    #[default]
    All,
    /// A batch, whole.
    Batch(&'a Batch),
    /// Everything up to a record, itself included.
    Record(&'a Record),
    /// The next offset to read, partition by partition. Not beyond what poll returned.
    Offsets(&'a BTreeMap<TopicPartition, u64>),
    /// In each partition, everything up to and including the last of these records.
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

impl Consumer {
    /// Commits, and waits until the group's coordinator has taken it. `None` waits for ever.
    ///
    /// The committed offset is the next offset to read. All partitions of one call are committed or none, up to 1,024 of one
    /// topic. A commit stops before a record that was passed to [`nack`](Self::nack), and with `commit_mode=ack` before the first
    /// unacknowledged one.
    ///
    /// Errors: [`ErrorKind::Rebalancing`] where a partition's assignment has ended since it was read: nothing was sent;
    /// [`ErrorKind::OffsetRegression`]; [`ErrorKind::InvalidArgument`] for a batch of another consumer or an offset beyond the
    /// position; [`ErrorKind::TimedOut`] where it couldn't be sent in time and was withdrawn;
    /// [`ErrorKind::CommitOutcomeUnknown`] where it was sent and not confirmed in time; [`ErrorKind::Closed`].
    pub async fn commit<'a>(&self, what: impl Into<Commit<'a>>, timeout: Option<Duration>) -> Result<()> {
        self.begin_commit(what.into(), timeout)?.await
    }

    /// Checks and hands over a commit, and gives the future of its outcome. It is carried out even if that is dropped.
    pub fn begin_commit(
        &self,
        what: Commit<'_>,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let all = matches!(what, Commit::All);
        self.hand_over(self.claims(what)?, all, timeout)
    }

    /// A commit of all but what hasn't reached the application.
    pub(super) fn begin_commit_without(
        &self,
        in_hand: &[FramePart],
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        self.check_committing()?;
        self.hand_over(self.0.shared.delivery.claim_all(in_hand)?, true, timeout)
    }

    fn hand_over(
        &self,
        claims: BTreeMap<TopicPartition, (Fence, u64)>,
        all: bool,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let (answer, answered) = oneshot::channel();
        let answered = if claims.is_empty() {
            let _ = answer.send(Ok(()));
            answered
        } else {
            self.0.shared.delivery.check_claims(&claims)?;
            let message = Message::Commit { claims, all, deadline: deadline(timeout), answer };
            self.send(message)?;
            answered
        };
        let shared = Arc::clone(self.shared());
        Ok(async move { answered.await.unwrap_or_else(|_| Err(shared.delivery.ended())) })
    }

    fn check_committing(&self) -> Result<()> {
        self.check_group("a commit")?;
        if matches!(self.state(), State::Closing | State::Closed) { Err(self.ended()) } else { Ok(()) }
    }

    fn claims(&self, what: Commit<'_>) -> Result<BTreeMap<TopicPartition, (Fence, u64)>> {
        let delivery = &self.0.shared.delivery;
        self.check_committing()?;
        match what {
            Commit::All => delivery.claim_all(&[]),
            Commit::Offsets(offsets) => delivery.claim_offsets(offsets),
            Commit::Batch(batch) => self.check_own_batch(batch).and_then(|()| delivery.claim_records(batch.slices())),
            Commit::Record(record) => {
                self.check_own(record.consumer).and_then(|()| delivery.claim_records(&[record.to_slice()]))
            }
            Commit::Records(records) => self.claims(Commit::Batch(&Batch::from_records(records)?)),
        }
    }

    fn check_own_batch(&self, batch: &Batch) -> Result<()> {
        if batch.is_empty() { Ok(()) } else { self.check_own(batch.consumer) }
    }

    fn check_own(&self, consumer: u64) -> Result<()> {
        if consumer == self.0.shared.delivery.identity {
            return Ok(());
        }
        let message = match consumer {
            BY_HAND => {
                "these records were made by hand: only what a consumer has read can be committed, by that consumer"
            }
            _ => "these records were read by another consumer: only the one that read them can commit them",
        };
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    /// Says that a record is processed, whatever the order. What is acknowledged without a gap is committed every
    /// `auto_commit_interval_ms` and at close, so that several workers can share a batch.
    ///
    /// Errors: [`ErrorKind::Rebalancing`] where the partition's assignment has ended since the record was read;
    /// [`ErrorKind::InvalidState`] under auto-commit and without a group; [`ErrorKind::InvalidArgument`] for a record of
    /// another consumer; [`ErrorKind::Closed`].
    pub fn ack(&self, record: &Record) -> Result<()> {
        self.check_group("an acknowledgement")?;
        self.check_own(record.consumer)?;
        self.0.shared.delivery.acknowledge(&[record.to_slice()])
    }

    /// Acknowledges every record of a batch. For a list of records, use [`Batch::from_records`].
    ///
    /// # Errors
    /// As for [`ack`](Self::ack). After an error, none of the records is acknowledged.
    pub fn ack_batch(&self, batch: &Batch) -> Result<()> {
        self.check_group("an acknowledgement")?;
        self.check_own_batch(batch)?;
        self.0.shared.delivery.acknowledge(batch.slices())
    }

    /// Reports that a record failed. That record and all later ones of its batch, in every partition, are delivered again.
    /// Stop processing the batch: the old copies of those records can no longer be acknowledged or committed.
    ///
    /// Works in every commit mode and without a group. It has no effect on a revoked partition, whose next owner starts at the
    /// committed offset, and it cannot undo a commit.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] for a record of another consumer; [`ErrorKind::InvalidState`] while handlers run;
    /// [`ErrorKind::Closed`].
    pub fn nack(&self, record: &Record) -> Result<()> {
        self.check_own(record.consumer)?;
        self.0.shared.delivery.nack(&[record.to_slice()]).map(|rewound| self.refetch(rewound))
    }

    /// Like [`nack`](Self::nack) for each record, so a whole batch is delivered again.
    ///
    /// # Errors
    /// As for [`nack`](Self::nack).
    pub fn nack_batch(&self, batch: &Batch) -> Result<()> {
        self.check_own_batch(batch)?;
        self.0.shared.delivery.nack(batch.slices()).map(|rewound| self.refetch(rewound))
    }

    /// The records of a batch that may still be committed: those of partitions whose assignment goes on.
    pub fn owned(&self, batch: &Batch) -> Batch {
        batch.filtered(|partition, fence| {
            batch.consumer == self.0.shared.delivery.identity && self.0.shared.delivery.is_current(partition, fence)
        })
    }
}
