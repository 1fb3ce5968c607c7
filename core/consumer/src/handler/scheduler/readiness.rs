//! Shows lasting waits in the log, the backoff gauge and the readiness check.

use super::Scheduler;
use crate::delivery::{HandlerView, OldestWait};
use crate::handler::{call::messages, queue::PartitionQueue};

impl Scheduler {
    /// Publishes the oldest lasting wait. The run is not ready if there is one and no call has succeeded recently.
    pub(super) fn publish_waits(&mut self, view: &mut HandlerView<'_>) {
        let waits = self.queues.values().filter_map(PartitionQueue::waiting).map(|(wait, _)| wait);
        let oldest = waits.filter(|wait| self.outage.is_lasting(wait, self.now)).min_by_key(|wait| wait.since);
        let (count, is_backing_off) = (self.waiting.count(), self.pacer.is_backing_off());
        let message = oldest
            .map(|wait| messages::waiting_message(wait, count, is_backing_off, &self.policy, &self.shared.settings));
        // Without a message, the log says that the wait is over. During a backoff or a rebalance, it may not be.
        if message.is_some() || !is_backing_off && view.is_settled() {
            self.log.waiting(message.as_ref(), self.now);
        }
        view.activity().is_failing = oldest.is_some() && !self.outage.has_recent_success(self.now);
        view.activity().backoff = oldest.zip(message).map(|(wait, reason)| OldestWait { since: wait.since, reason });
    }

    /// Makes the run ready as soon as a call has succeeded, instead of at the next review.
    pub(super) fn restore_readiness(&self, view: &mut HandlerView<'_>) {
        if self.outage.has_recent_success(self.now) {
            view.activity().is_failing = false;
        }
    }
}
