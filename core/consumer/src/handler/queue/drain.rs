//! Limits the calls of a partition that the handlers must give up, because of a revocation or stop.

use tokio::time::{Duration, Instant};

use crate::delivery::{HandlerView, HeldPartition, stop_work_at};
use crate::handler::call::{BRIEF, Item};
use crate::handler::dispatch::earlier;
use crate::handler::retry::{PartitionHealth, RetryController};

/// The share of its time in which a stop or revocation starts handler calls. The rest lets them return, and the
/// revocation callback run.
const DRAIN_SHARE: f64 = 0.9;

/// The limits of a queue during a revocation or stop. It starts only records below one that has already started, because
/// that one can be committed only if they finish too, and at a stop the batches that were filling.
#[derive(Clone, Copy)]
pub(super) struct Drain {
    /// No handler call may start after this time.
    pub(super) until: Instant,
    /// No handler call may start for a record at this offset or a higher one.
    pub(super) limit: u64,
    /// The offset after the batches that waited only for `max_wait` when a stop began, or 0.
    pub(super) filling_end: u64,
}

impl Drain {
    pub(super) fn allows_retry(&self, item: &Item, due: Instant) -> bool {
        let keeps_waiting = item.current_wait().is_some_and(|wait| wait.since + BRIEF <= due);
        due < self.until && !item.failures().follows_timeout() && !keeps_waiting
    }

    /// Starts no record from this offset on.
    pub(super) fn stop_at(&mut self, offset: u64) {
        self.limit = self.limit.min(offset);
    }
}

/// The time until which calls may start for a partition that the handlers must give up. `None` if they keep it.
pub(crate) fn drain_deadline(
    partition: &HeldPartition,
    health: PartitionHealth,
    retries: &RetryController,
    revocation_timeout: Duration,
    view: &HandlerView<'_>,
    now: Instant,
) -> Option<Instant> {
    if !partition.is_subscribed {
        return Some(now);
    }
    let default_release = now + revocation_timeout;
    let release = partition.is_revoking.then(|| partition.release_at.unwrap_or(default_release));
    let close = view.stop_deadline().map(|deadline| stop_work_at(deadline, now));
    let end = earlier(release, close)?;

    let is_paced = retries.pacer().paces(health);
    let is_topic_on_hold = retries.holds().lasts_beyond(&partition.name.topic, now + BRIEF);
    if is_paced || is_topic_on_hold {
        return Some(now);
    }
    Some(now + end.duration_since(now).mul_f64(DRAIN_SHARE))
}
