//! The task behind `stop_at_end`: it commits and stops the consumer once the records below the end offsets are finished.
//!
//! It checks on a timer, because records are finished through leases, which notify nobody.

use std::sync::Arc;

use tokio::time::{Duration, Instant, sleep};

use super::{CLOSE_TIMEOUT, Commit, Consumer, close_deadline, stop::close_when_settled};
use crate::delivery::EndStatus;
use crate::engine::{Message, Query};
use crate::error::{ErrorKind, Result};
use crate::{backoff::Backoff, health::Operation, offsets::Position, types::OffsetMap};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long fetching must stand still before the leaders are asked whether any record is left.
const PROBE_DELAY: Duration = Duration::from_millis(100);

impl Consumer {
    /// Whether `stop_at_end` has stopped the consumer because its partitions are finished. It stays false if a
    /// [`stop`](Self::stop), a close or an error came first. It can be called after the close, to choose a job's exit status.
    pub fn reached_end(&self) -> bool {
        self.shared().delivery.end.is_reached()
    }
}

/// Returns the task. Between checks it does not keep a dropped consumer alive.
pub(super) fn stop_at_end(consumer: &Consumer) -> impl Future<Output = ()> + use<> {
    let (shared, weak) = (Arc::clone(consumer.shared()), consumer.downgrade());
    let mut watch = EndWatch::new(consumer, EndStatus::Busy);
    let checks = async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(consumer) = weak.upgrade() else { return };
            // The next check repeats a request that failed because of an outage or a rebalance.
            if let Err(error) = watch.check(&consumer).await
                && matches!(error.kind(), ErrorKind::Broker | ErrorKind::Authentication | ErrorKind::Authorization)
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
    since: Instant,
    next_request: Instant,
    backoff: Backoff,
    has_logged_wait: bool,
}

impl EndWatch {
    fn new(consumer: &Consumer, status: EndStatus) -> Self {
        let since = Instant::now();
        let next_request = if matches!(status, EndStatus::Fetching(_)) { since + PROBE_DELAY } else { since };
        Self { status, since, next_request, backoff: consumer.shared().backoff(), has_logged_wait: false }
    }

    async fn check(&mut self, consumer: &Consumer) -> Result<()> {
        let status = consumer.shared().delivery.end.status(consumer.settings().group_id().is_some());
        if status != self.status {
            *self = Self::new(consumer, status);
        }
        if Instant::now() < self.next_request {
            return Ok(());
        }
        let result = match &self.status {
            EndStatus::Fetching(positions) if !positions.is_empty() => probe(consumer, positions).await,
            EndStatus::Fetching(_) | EndStatus::Busy => return Ok(()),
            EndStatus::Finished { .. } => self.commit_and_stop(consumer).await,
        };
        self.next_request = Instant::now() + self.backoff.next();
        result
    }

    async fn commit_and_stop(&mut self, consumer: &Consumer) -> Result<()> {
        let (end, settings) = (&consumer.shared().delivery.end, consumer.settings());
        let has_group = settings.group_id().is_some();
        if has_group {
            // The close would commit too, but it gives up during an outage, and reports no error.
            let offsets = end.uncommitted();
            if !offsets.is_empty() {
                consumer.commit(Commit::Offsets(&offsets), Some(settings.request_timeout())).await?;
            }
            if !self.has_full_share(consumer).await? {
                return Ok(());
            }
        }
        let deadline = close_deadline(end.acks_follow_stop().then(|| settings.max_poll_interval().max(CLOSE_TIMEOUT)));
        if end.begin_stop(&self.status, has_group, deadline) {
            tracing::info!(target: "cursus_consumer::reading", "stopping, because every partition has reached its end");
            close_when_settled(consumer, deadline, true);
        }
        Ok(())
    }

    /// Returns false while other members of a cooperative group may still release partitions to this one.
    async fn has_full_share(&mut self, consumer: &Consumer) -> Result<bool> {
        let settings = consumer.settings();
        let timeout = Some(settings.request_timeout());
        let is_full = match consumer.query(Query::FullShare, timeout, "the coordinator did not list the members").await
        {
            // The consumer may not describe the group. Allow for a heartbeat of the owner, its revocation, and a
            // heartbeat of this member.
            Err(error) if error.kind() == ErrorKind::Broker => {
                let heartbeat = Duration::from_millis(settings.heartbeat_interval_ms());
                self.since.elapsed() >= settings.revocation_timeout() + 2 * heartbeat
            }
            result => result?,
        };
        if !is_full && !std::mem::replace(&mut self.has_logged_wait, true) {
            let group = settings.group_id().unwrap_or_default();
            tracing::info!(target: "cursus_consumer::end", "waiting for other members of group {group} to release partitions");
        }
        Ok(is_full)
    }
}

/// Finds the partitions whose logs have no record after these fetch positions, as when they end in a control record. If
/// a log has a record beyond its end offset, the fetcher finds that instead.
async fn probe(consumer: &Consumer, positions: &OffsetMap) -> Result<()> {
    let (shared, timeout) = (consumer.shared(), Some(consumer.settings().request_timeout()));
    let current = consumer.end_offsets(&Vec::from_iter(positions.keys().cloned()), timeout).await?;
    if current.iter().any(|(partition, offset)| Some(*offset) < shared.delivery.end.offset(partition)) {
        // A log has become shorter. Its leader may be recovering, so do not yet conclude that the records are lost.
        sleep(Duration::from_millis(shared.settings.topic_missing_timeout_ms())).await;
    }
    let from =
        positions.iter().map(|(name, offset)| (name.clone(), Position { offset: *offset, more: false })).collect();
    let query = |responder| Query::Lag(from, responder);
    for (partition, lag) in consumer.query(query, timeout, "the leaders did not return their end offsets").await? {
        if lag == 0 {
            shared.delivery.end.set_exhausted(&partition, positions[&partition]);
            shared.health.cancelled(&Operation::Partition(partition));
        }
    }
    Ok(())
}
