//! The task behind `stop_at_end`: it commits and stops the consumer once the records below the end offsets are finished.
//!
//! It checks on a timer, because records are finished through leases, which notify nobody.

use std::sync::Arc;

use tokio::time::{Duration, Instant, sleep};

use super::end_probe::{EndProbe, denial_timeout};
use super::peer_wait::{PeerWait, log_unfinished, unassigned};
use crate::backoff::Backoff;
use crate::consumer::last_commits::{commit_finished, has_pending_commits};
use crate::consumer::stop::{WaitFor, close_when_settled};
use crate::consumer::{CLOSE_TIMEOUT, Consumer, close_deadline};
use crate::delivery::EndStatus;
use crate::end_outcome::{Reason, sink_remedy};
use crate::engine::{Message, Query};
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::offsets::{Peers, is_denial};

/// The shortest time between checks, which is multiplied by the thousands of partitions. A check visits them all, and a
/// job with more partitions also runs longer, so at a fixed interval the cost would grow with their square.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long fetching must stand still before the leaders are asked whether any record is left.
const PROBE_DELAY: Duration = Duration::from_millis(100);

/// How long a job may wait at its end without any acknowledgement before it warns.
const ACK_WARNING_DELAY: Duration = Duration::from_secs(5);

impl Consumer {
    /// Whether `stop_at_end` has stopped the consumer because its partitions are finished. Use it to choose a job's
    /// exit status. It is final once a poll, a loop or a run has reported the close, unless you commit, `ack` or `nack`
    /// afterwards.
    ///
    /// # When a job ends
    ///
    /// A job looks up a topic's end offsets just before it first receives partitions of that topic. Records at or after
    /// an end offset are left for the next job. The consumer commits and [stops](Self::stop) once every assigned
    /// partition is finished:
    ///
    /// | Way to consume | A partition is finished when |
    /// | --- | --- |
    /// | A run | Every record was handled or given up, however long its retries and the failure budget take |
    /// | A loop or `poll` | Every record was delivered, and the application has asked for more |
    /// | The same in `ack` mode | Every record was also acknowledged. A forgotten `ack` keeps the consumer running, with a warning after 5 s |
    /// | A Node stream | Every record was delivered. The stream then ends, so that its stages can flush |
    ///
    /// - In `manual` mode, commit before any thread asks for more records.
    /// - `on_revoked` and the stages of a Node stream get `max_poll_interval_ms` to flush.
    /// - The job does not end during an outage, while a commit is queued, or while a paused partition has records left.
    /// - If the brokers refuse the last commit, the consumer closes with their error.
    /// - Rebalances and seeks do not change the end offsets. With `read_committed`, a partition ends before its first
    ///   open transaction.
    /// - Each member has its own end offsets. It does not wait for other live members to finish. If another member has
    ///   crashed, it waits for that member's session to expire, and then finishes that member's partitions.
    ///
    /// # Incomplete jobs
    ///
    /// The result is false in these cases, and the job logs the reason with its remedy:
    ///
    /// - A stop, a close or an error came before the end.
    /// - The job could not read a topic or some records, or lost records to retention.
    /// - A rebalance interrupted a replay.
    /// - The final flush or commit failed.
    /// - Records stayed uncommitted, and the program called `ack` or `commit` in a way that its commit mode refuses.
    /// - Records stayed uncommitted, and the program called `commit`, `ack` or `owned` after the loop had ended.
    ///
    /// The job gives up reading a partition in these cases:
    ///
    /// - Its last records stayed unreadable for 30 s, outages included, because its high watermark did not advance.
    /// - Its log stayed shorter than the job's end offset for `topic_missing_timeout_ms`.
    /// - The brokers reported it as unknown for at least 30 s longer than that timeout.
    ///
    /// The result can be true for a job in `manual` mode that never tries to commit, and for one whose pattern matches
    /// no topic on a healthy cluster.
    pub fn reached_end(&self) -> bool {
        self.shared().delivery.end.is_reached()
    }
}

/// Returns the task. Between checks it does not keep a dropped consumer alive.
pub(in crate::consumer) fn stop_at_end(consumer: &Consumer) -> impl Future<Output = ()> + use<> {
    let shared = Arc::clone(consumer.shared());
    let weak = consumer.downgrade();
    shared.delivery.end.begin();

    let mut watch = EndWatch::new(consumer);
    let checks = async move {
        let mut interval = CHECK_INTERVAL;
        loop {
            sleep(interval).await;
            let Some(consumer) = weak.upgrade() else { return };
            let thousands = consumer.shared().delivery.end.partition_count() / 1_000;
            interval = CHECK_INTERVAL * thousands.max(1) as u32;

            if let Err(error) = watch.check(&consumer).await
                && watch.is_fatal(&consumer, &error)
            {
                let _ = consumer.send(Message::Fail(error));
                return;
            }
        }
    };
    async move {
        tokio::select! {
            biased;
            _ = shared.delivery.stop.begun() => {}
            () = checks => {}
        }
    }
}

/// The current status, and the pacing of the requests that it needs.
struct EndWatch {
    status: EndStatus,
    next_request: Instant,
    backoff: Backoff,
    probe: EndProbe,
    /// Since when a commit or query has failed because its topic is unknown.
    denied_since: Option<Instant>,
    peer_wait: Option<PeerWait>,
    has_warned_of_acks: bool,
}

impl EndWatch {
    fn new(consumer: &Consumer) -> Self {
        Self {
            status: EndStatus::Busy,
            next_request: Instant::now(),
            backoff: consumer.shared().backoff(),
            probe: EndProbe::default(),
            denied_since: None,
            peer_wait: None,
            has_warned_of_acks: false,
        }
    }

    fn on_status_changed(&mut self, status: EndStatus) {
        let delay = match status {
            EndStatus::Fetching(_) => PROBE_DELAY,
            EndStatus::Unacknowledged(_) => ACK_WARNING_DELAY,
            EndStatus::Busy | EndStatus::Finished { .. } => Duration::ZERO,
        };
        self.status = status;
        self.next_request = Instant::now() + delay;
        self.backoff.reset();
        self.probe.on_status_changed();
        self.denied_since = None;
    }

    /// Whether the error of a check must close the consumer. The next check repeats a request that failed because of an
    /// outage or a rebalance, or whose topic may have been deleted.
    fn is_fatal(&mut self, consumer: &Consumer, error: &Error) -> bool {
        if error.broker().is_some_and(is_denial) {
            let since = self.denied_since.get_or_insert_with(Instant::now);
            return since.elapsed() >= denial_timeout(consumer.shared());
        }
        matches!(error.kind(), ErrorKind::Broker | ErrorKind::Authentication | ErrorKind::Authorization)
    }

    async fn check(&mut self, consumer: &Consumer) -> Result<()> {
        let status = consumer.shared().delivery.end.status();
        if status != self.status {
            self.on_status_changed(status.clone());
        }
        if Instant::now() < self.next_request {
            return Ok(());
        }

        let result = match status {
            EndStatus::Fetching(positions) if !positions.is_empty() => {
                self.probe.run(consumer, &positions, query_timeout(consumer)).await
            }
            EndStatus::Fetching(_) | EndStatus::Busy => return Ok(()),
            EndStatus::Unacknowledged(count) => {
                self.warn_of_acks(consumer, count);
                return Ok(());
            }
            EndStatus::Finished { version } => self.commit_and_stop(consumer, version).await,
        };

        self.next_request = Instant::now() + self.backoff.next();
        if result.is_ok() {
            self.denied_since = None;
        }
        result
    }

    fn warn_of_acks(&mut self, consumer: &Consumer, count: u64) {
        if !self.has_warned_of_acks {
            self.has_warned_of_acks = true;
            logging::warn!(
                target: "cursus_consumer::stalled",
                "the job has delivered its last record, and its loop ends only when all are acknowledged \
                 (unacknowledged for {ACK_WARNING_DELAY:?}: {count}). {}",
                sink_remedy(consumer.settings().spelling())
            );
        }
    }

    async fn commit_and_stop(&mut self, consumer: &Consumer, version: u64) -> Result<()> {
        let end = &consumer.shared().delivery.end;
        let settings = consumer.settings();

        // The wait for these commits has no limit, unlike that of a stop. If a rebalance fails them, reading continues.
        commit_finished(consumer, Some(settings.request_timeout())).await?;
        if has_pending_commits(consumer).await? || !consumer.shared().delivery.subscription.is_complete() {
            return Ok(());
        }
        let Some(peers) = self.settled_peers(consumer, version).await? else { return Ok(()) };

        // The application gets three quarters of a stop's timeout.
        let flush_timeout = (settings.max_poll_interval() / 3 * 4).max(CLOSE_TIMEOUT);
        let timeout = end.may_flush_in_stop().then_some(flush_timeout);
        let deadline = close_deadline(timeout);
        let lost_records = consumer.shared().health.status().lost_records;
        let lost = (lost_records > 0).then_some(Reason::LostRecords(lost_records));
        let skipped = unassigned(consumer.shared(), &peers).into_iter().chain(lost);
        let has_begun = end.begin_stop(&self.status, skipped.collect(), deadline);
        if has_begun {
            log_unfinished(&peers);
            logging::info!(target: "cursus_consumer::reading", "stopping, because every partition has reached its end");
            close_when_settled(consumer, deadline, timeout, WaitFor::RecordsAndCallback);
        }
        Ok(())
    }

    /// Returns the unfinished partitions of other members, or `None` while this member may still receive some.
    async fn settled_peers(&mut self, consumer: &Consumer, version: u64) -> Result<Option<Peers>> {
        // After a failed query the wait starts again, because no member expires while the coordinator is down.
        let wait = self.peer_wait.take().filter(|wait| wait.version == version);
        let timeout = Some(query_timeout(consumer));
        let peers = consumer.query(Query::Peers, timeout, "the coordinator did not list the members").await?;

        let wait = self.peer_wait.insert(wait.unwrap_or_else(|| PeerWait::new(version)));
        let is_over = wait.is_over(consumer.shared(), &peers);
        Ok(is_over.then_some(peers))
    }
}

/// Allows for the confirmation of the leaders, which may wait for brokers that are down, and for the requests after it.
fn query_timeout(consumer: &Consumer) -> Duration {
    consumer.settings().request_timeout() + 2 * consumer.settings().hedge_delay()
}
