//! The steps of a graceful stop that precede `close`. The consumer is still open, so commits succeed.

use std::sync::Arc;

use tokio::time::{Duration, Instant, timeout};

use super::state::{Inner, Monitor};
use crate::health::Repeats;
use crate::types::{Rebalance, State};

/// How long a stop waits for a loop to take the batch that was filling. A loop that waits takes it at once, but the
/// application may have left its loop without ending the iterator.
const LAST_BATCH_WAIT: Duration = Duration::from_secs(1);

/// When a stop that begins `now` closes the consumer even if work is unfinished. The last quarter of its time is for the
/// final commit and for leaving the group.
pub(crate) fn stop_work_at(deadline: Instant, now: Instant) -> Instant {
    deadline - deadline.duration_since(now) / 4
}

pub(crate) struct Stop(pub(super) Arc<Monitor>);

impl Stop {
    /// Begins a graceful stop, which ends delivery permanently. Returns false, and does nothing, if the consumer is
    /// closing, or is already stopping with the same or an earlier deadline.
    pub(crate) fn begin(&self, deadline: Instant) -> bool {
        self.0.update(|inner| begin(inner, deadline))
    }

    /// Like [`begin`](Self::begin) and [`report_revocation`](Self::report_revocation), but no batch can start between them.
    pub(crate) fn begin_with_revocation(&self, deadline: Instant) -> bool {
        self.0.update(|inner| {
            let is_first = begin(inner, deadline);
            report_revocation(inner);
            is_first
        })
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.lock_settling_leases().stop_deadline
    }

    /// Waits until the consumer is stopping or closing. Returns true in the first case.
    pub(crate) async fn begun(&self) -> bool {
        loop {
            let changed = self.0.changed();
            {
                let inner = self.0.lock_keeping_leases();
                if inner.stop_deadline.is_some() || inner.is_closing() {
                    return inner.stop_deadline.is_some();
                }
            }
            changed.await;
        }
    }

    /// Whether a stop is in progress during a run, and has not begun to close the consumer.
    pub(crate) fn is_run_stopping(&self) -> bool {
        let inner = self.0.lock_settling_leases();
        let is_open = matches!(inner.state, State::Running | State::Rebalancing);
        inner.run.is_some() && inner.stop_deadline.is_some() && is_open
    }

    /// Waits until the handlers have finished with every partition.
    pub(crate) async fn handlers_finished(&self) {
        self.until(|inner| !inner.buffer.values().any(|state| state.is_held)).await;
    }

    /// Whether the consumer is open, has rebalance callbacks and is in a cooperative group. Its revocation callback
    /// must then run before the close, so that the callback can still commit.
    pub(crate) fn has_cooperative_callback(&self) -> bool {
        let inner = self.0.lock_settling_leases();
        inner.check_open().is_ok() && inner.events.are_enabled() && inner.topics.is_cooperative()
    }

    /// Waits until the running handlers have finished, or the application's poll loop has processed its current
    /// records or the batch that was filling.
    pub(crate) async fn idle(&self) {
        let is_taken = timeout(LAST_BATCH_WAIT, self.until(|inner| !inner.polls.is_batch_filling)).await.is_ok();
        if !is_taken {
            self.0.lock_keeping_leases().polls.is_batch_filling = false;
        }
        self.until(|inner| !inner.buffer.iter().any(|(partition, state)| inner.is_busy(partition, state))).await;
    }

    /// Cancels the remaining handlers, and queues the revocation callback for all partitions that have not had one.
    pub(crate) fn report_revocation(&self) {
        self.0.update(report_revocation);
    }

    /// Waits until all rebalance callbacks have returned and, with `awaits_acks`, all delivered records are
    /// acknowledged.
    pub(crate) async fn settled(&self, awaits_acks: bool) {
        self.until(|inner| {
            let has_unacknowledged = awaits_acks && inner.buffer.values().any(|state| inner.awaits_acks(state));
            !inner.events.has_callback() && !has_unacknowledged
        })
        .await;
    }

    /// Whether the application still has to acknowledge records.
    pub(crate) fn awaits_acks(&self) -> bool {
        let inner = self.0.lock_settling_leases();
        inner.has_group && inner.buffer.values().any(|state| inner.awaits_acks(state))
    }

    /// Describes the work that the partitions' next owners would repeat if the stop ended now. Empty unless the
    /// consumer is stopping and has not begun to close.
    pub(crate) fn repeats(&self) -> Vec<Repeats> {
        let inner = self.0.lock_settling_leases();
        if inner.stop_deadline.is_none() || inner.is_closing() {
            return Vec::new();
        }
        inner.buffer.iter().filter_map(|(partition, state)| inner.describe_repeats(partition, state)).collect()
    }

    async fn until(&self, condition: impl Fn(&Inner) -> bool) {
        self.0.until(|inner| inner.is_closing() || condition(inner)).await;
    }
}

fn begin(inner: &mut Inner, deadline: Instant) -> bool {
    if inner.is_closing() || inner.stop_deadline.is_some_and(|earlier| earlier <= deadline) {
        return false;
    }
    inner.stop_deadline = Some(deadline);
    if inner.run.is_none() {
        inner.delay_stop_until_next_poll();
    }
    true
}

fn report_revocation(inner: &mut Inner) {
    inner.buffer.release_from_handlers();
    inner.polls.is_batch_filling = false;

    let mut revoked = Vec::new();
    for (partition, state) in inner.buffer.iter_mut(None) {
        if !state.is_reported {
            state.is_reported = true;
            revoked.push(partition.clone());
        }
    }
    if !revoked.is_empty() {
        inner.events.push(Rebalance::Revoked(revoked));
    }
    inner.events.drop_unseen_assignments();
}
