//! Sends a job's last commits and waits for them, before its stop and again after its flush.

use tokio::time::{Duration, sleep};

use super::Consumer;
use crate::offsets::MayLag;
use crate::{engine::Query, error::Result};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Commits the records that were finished during the flush, and waits for the commits that the application has queued.
pub(super) async fn await_last_commits(consumer: &Consumer) {
    // The job learns of a failure from the offsets that stay unconfirmed.
    let _ = commit_finished(consumer, None).await;
    while has_pending_commits(consumer).await.unwrap_or(false) {
        sleep(CHECK_INTERVAL).await;
    }
}

pub(super) async fn commit_finished(consumer: &Consumer, timeout: Option<Duration>) -> Result<()> {
    let offsets = consumer.shared().delivery.end.uncommitted();
    if offsets.is_empty() || consumer.settings().group_id().is_none() {
        return Ok(());
    }
    // Unlike the application's commits, this one must not count as a late commit if a close overtakes it.
    let offsets = consumer.shared().delivery.offsets.of_explicit(&offsets)?;
    consumer.queue_commit(offsets, MayLag::All, timeout)?.await
}

pub(super) async fn has_pending_commits(consumer: &Consumer) -> Result<bool> {
    consumer.query(Query::HasPendingCommits, None, "the engine did not respond").await
}
