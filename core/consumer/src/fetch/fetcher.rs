//! The state and results that both fetch modes share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use cursus_wire::{
    BrokerError, Group, Member, RecordBatch, command::Isolation, cooperative::Token, reply::StreamClose,
};
use futures_util::FutureExt;
use tokio::time::{Duration, Instant, sleep_until};

use super::gaps::GapSearches;
use super::idle::IdleWatch;
use super::sizing::FetchSizer;
use super::stream_delay::StreamDelay;
use super::truncation::{Truncation, Verdict, Verifier};
use crate::dead_letters::decode_letters;
use crate::delivery::{Delivery, Demand, Reservation, Stale};
use crate::error::Error;
use crate::health::{Health, Operation};
use crate::log_identity::LogIdentity;
use crate::logging;
use crate::protocol::Limits;
use crate::transport::{Connection, ConnectionCheckout, Purpose, RequestError};
use crate::{batch::AssignmentEpoch, types::TopicPartition};

/// A topic that is recreated ends no connection, and may outgrow the position before a request notices. If it has no id,
/// a run with checkpoints therefore compares the log again after a lull this long. That needs a new connection.
const LULL: Duration = Duration::from_millis(500);

/// Why a fetcher stopped.
#[derive(Debug)]
pub(crate) enum End {
    /// The partition was revoked or repositioned, or its buffered records were discarded.
    Stale,
    /// The fetcher must be started again, for example with a new connection or another number of records per stream
    /// frame. This is not a failure.
    Restart,
    /// The fetcher reached the end of the log, so a stream can take over.
    CaughtUp(Fallback),
    /// No stream could be opened.
    NoStream {
        fallback: Option<Fallback>,
        reason: String,
    },
    /// The stream has a backlog. Fetch requests drain it faster, and only as far as the partition may read ahead.
    Backlog,
    /// The leader's log ends at this offset, before the position, and may still catch up.
    Behind(u64),
    /// The leader has lost records before the position.
    Truncated(Truncation),
    /// The position is one of an earlier log than this.
    Replaced(LogIdentity),
    /// The leader's log does not match the run's checkpoint.
    Contradicted(Error),
    /// The connection failed.
    Lost(String),
    Rejected(BrokerError),
    /// The response would have exceeded the frame limit.
    TooLarge {
        records: u32,
        reason: String,
    },
    /// The broker closed the stream.
    Closed {
        close: StreamClose,
        records: u32,
    },
}

/// The connection used for fetch requests, kept in case no stream can be opened. The broker's read offset on it matches
/// the fetch position only while `fetch_epoch` is current.
#[derive(Debug)]
pub(crate) struct Fallback {
    pub(crate) checkout: ConnectionCheckout,
    pub(crate) fetch_epoch: u64,
}

/// The parameters and position of one fetcher.
pub(super) struct Fetcher {
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) health: Arc<Health>,
    pub(crate) partition: TopicPartition,
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) fetch_epoch: u64,
    pub(crate) position: u64,
    /// The consumer's group, if the broker would start a read under it at `position`. Otherwise requests name
    /// `scratch_group`.
    pub(crate) group: Option<Group>,
    /// The partition's ownership token in a cooperative group. Empty in other groups, and if `group` is `None`.
    pub(crate) tokens: Vec<Token>,
    /// A group name that never commits, so that the broker starts at the requested offset. A fetch that is duplicated
    /// on a second connection always uses it.
    pub(crate) scratch_group: Group,
    pub(crate) verifier: Verifier,
    /// Whether the position has been verified since the current connection was established.
    pub(crate) is_verified: bool,
    /// When the fetcher started or last had records. `None` unless the run has checkpoints.
    pub(crate) quiet_since: Option<Instant>,
    pub(super) gap_searches: GapSearches,
    /// Whether this fetcher has found a transaction's records at the end of the log.
    pub(super) has_transactions: bool,
    pub(crate) limits: Limits,
    pub(crate) member: Member,
    pub(crate) generation: u64,
    pub(crate) isolation: Isolation,
    pub(crate) wait: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) hedge_delay: Duration,
    pub(crate) sizer: FetchSizer,
    pub(crate) idle: Arc<IdleWatch>,
    /// Stop with [`End::Restart`] after the first successful fetch.
    pub(crate) once: bool,
    /// From this time on, a fetcher that sends fetch requests stops with [`End::CaughtUp`], so that a stream can take
    /// over. With `None` it never does.
    pub(crate) switch_after: Option<Instant>,
    pub(crate) stream_delay: StreamDelay,
    /// The previous connection for fetch requests, kept until the stream's first frame in case the stream cannot be
    /// opened.
    pub(crate) fallback: Option<Fallback>,
    /// The partition's failures since its last successful response.
    pub(crate) failures: Arc<AtomicU32>,
    /// Whether this fetcher has had a successful response.
    pub(crate) has_succeeded: bool,
}

impl Fetcher {
    pub(super) fn group(&self) -> Group {
        self.group.as_ref().unwrap_or(&self.scratch_group).clone()
    }

    /// Verifies the position once the fetcher has its connection.
    pub(super) async fn on_connected(&mut self) -> Result<(), End> {
        self.verify().await?;
        self.delivery.end.set_verified(&self.partition, self.epoch, true);

        // No fetch may follow for a long time, so the check has to show that the partition works again.
        let state = self.delivery.assignment.get(&self.partition);
        if state.is_some_and(|state| state.is_parked || state.is_fetched_to_end || state.buffered > 0) {
            self.health.recovered(&Operation::Partition(self.partition.clone()));
        }
        Ok(())
    }

    /// Returns a connection to the leader that backpressure never pauses, so that it shows a crash at once.
    pub(super) fn control_connection(&self) -> Connection {
        self.verifier.cx.pool.control(&self.verifier.leader, Purpose::General)
    }

    /// Verifies the position, unless that was done for the current connection.
    pub(super) async fn verify(&mut self) -> Result<(), End> {
        if self.is_verified {
            return Ok(());
        }
        let verdict = self.verifier.verify(self.position, &self.scratch_group).await;
        continue_if_intact(verdict)?;
        self.is_verified = true;
        Ok(())
    }

    /// Call this before buffering a batch that has records. Where one record of another log would give a wrong result,
    /// it checks that they continue the same log.
    pub(super) async fn verify_records(&mut self, batch: &RecordBatch) -> Result<(), End> {
        let has_checkpoints = self.quiet_since.is_some();
        if !self.verifier.has_group() && (has_checkpoints || self.ends_job(batch)) {
            let replaced = Box::pin(self.verifier.check_identity()).await;
            continue_if_intact(replaced.map(|replaced| replaced.unwrap_or(Verdict::Intact)))?;
        }

        let Some(quiet_since) = self.quiet_since else { return Ok(()) };
        if quiet_since.elapsed() >= LULL && !self.verifier.has_topic_id() {
            // One record usually settles it, whereas a full check reads many.
            self.is_verified = Box::pin(self.verifier.has_last_record(&self.scratch_group)).await;
            Box::pin(self.verify()).await?;
        }
        self.quiet_since = Some(Instant::now());
        Ok(())
    }

    /// Whether a job needs no records after this batch, and so may end before the next periodic check.
    fn ends_job(&self, batch: &RecordBatch) -> bool {
        let end = self.delivery.end.offset(&self.partition);
        end.zip(batch.bounds()).is_some_and(|(end, (_, last))| last >= end.saturating_sub(1))
    }

    pub(super) fn no_stream(&mut self, reason: String) -> End {
        End::NoStream { fallback: self.fallback.take(), reason }
    }

    pub(super) fn may_switch(&self) -> bool {
        self.switch_time().is_some_and(|time| time <= Instant::now())
    }

    /// From when on a stream may take over, if ever.
    pub(super) fn switch_time(&self) -> Option<Instant> {
        self.switch_after.and(self.switch_after.max(self.stream_delay.end()))
    }

    /// The position, or the end of the gap that it is in.
    pub(super) fn first_unread(&self) -> u64 {
        self.delivery.gaps.end_from(&self.partition, self.position)
    }

    pub(super) fn on_response(&mut self) {
        self.fallback = None;
        if !self.has_succeeded {
            self.has_succeeded = true;
            self.failures.store(0, Relaxed);
            self.health.recovered(&Operation::Partition(self.partition.clone()));
        }
    }

    /// Reports a fetch that the broker's quota has refused, until the next response.
    pub(super) fn on_throttled(&mut self, error: &BrokerError) {
        self.has_succeeded = false;
        self.verifier.cx.pool.quota().on_refusal(error);
        self.health.failed(Operation::Partition(self.partition.clone()), &error.to_string());
    }

    /// Records that the leader has no record from this fetcher's position on. `since` is the earliest time at which the
    /// leader may have read its log to find that out.
    pub(super) fn on_caught_up(&self, since: Instant) {
        self.delivery.statistics.on_caught_up(&self.partition, self.position, since);
    }

    pub(super) fn push(&mut self, batch: RecordBatch, reservation: Reservation) -> Result<(), Stale> {
        let start = &self.verifier.state;
        if self.position == start.fetched && !batch.is_empty() && start.unreached_commit().is_none() {
            // The position may have been reported as past the end of the log.
            self.health.recovered(&Operation::Position(self.partition.clone()));
        }
        self.sizer.on_batch(&batch);
        self.verifier.history.lock().add_batch(&batch, self.position);
        // The fingerprints above are compared with later replies, so they need the stored form.
        let batch = decode_letters(batch);
        self.position = self.delivery.intake.push(&self.partition, self.epoch, self.fetch_epoch, batch, reservation)?;
        Ok(())
    }

    /// The largest fetch that this fetcher would send next.
    pub(super) fn demand(&self) -> Demand {
        Demand::Fetch {
            records: self.sizer.records_from(&self.verifier.leader),
            record_bytes: self.sizer.record_bytes(),
        }
    }

    /// Records that a fetch has waited for buffer space from `since` until now. A pause is not falling behind, so only
    /// the time after it counts.
    pub(super) fn on_reserved(&mut self, since: Instant) {
        let resumed = self.delivery.intake.pause_changed_at(&self.partition);
        let waited = since.max(resumed.unwrap_or(since)).elapsed();
        if let Some(delay) = self.stream_delay.on_wait(waited, Instant::now()) {
            logging::info!(
                target: "cursus_consumer::reading",
                partition = %self.partition,
                "the application has fallen behind again, so this partition uses fetch requests, which have a higher \
                 latency than a stream, until it has kept up for {delay:?}"
            );
        }
    }

    /// Waits until the partition may buffer more. If the connection is `lost` first, the fetcher must restart to
    /// check the log, because the application keeps committing the records that it has.
    pub(super) fn reserve(
        &self,
        demand: Demand,
        lost: impl Future<Output = ()>,
    ) -> impl Future<Output = Result<Reservation, End>> {
        let reserved = self.delivery.intake.reserve(&self.partition, self.epoch, self.fetch_epoch, demand);
        let earliest_restart = Instant::now() + Duration::from_millis(self.verifier.cx.settings.retry_backoff_ms());
        async move {
            tokio::select! {
                biased;
                result = reserved => result.map_err(|Stale| End::Stale),
                // The delay prevents a busy loop if the broker closes every connection.
                () = lost.then(|()| sleep_until(earliest_restart)) => Err(End::Restart),
            }
        }
    }
}

fn continue_if_intact(verdict: Result<Verdict, RequestError>) -> Result<(), End> {
    match verdict {
        Ok(Verdict::Intact) => Ok(()),
        Ok(Verdict::Behind(end)) => Err(End::Behind(end)),
        Ok(Verdict::Truncated(truncation)) => Err(End::Truncated(truncation)),
        Ok(Verdict::Replaced(identity)) => Err(End::Replaced(identity)),
        Ok(Verdict::Contradicts(error)) => Err(End::Contradicted(error)),
        Err(RequestError::Broker(error)) => Err(End::Rejected(error)),
        Err(RequestError::Withdrawn(_)) => Err(End::Restart),
        Err(error) => Err(End::Lost(error.to_string())),
    }
}
