//! The jobs that are running, each in one of the run's `concurrency` slots, and their cancellation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::item::{Action, Item};
use crate::delivery::{Activity, Lease};

/// How long a call has to return after a timeout or close has cancelled it. After that it is abandoned: the scheduler
/// continues without waiting for it.
pub(super) const CANCEL_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CancelReason {
    TimedOut,
    PartitionLost,
    Closing,
    Aborted,
}

/// Tells a job that it is cancelled, and why.
#[derive(Clone, Default)]
pub(super) struct Cancellation {
    pub(super) token: CancellationToken,
    reason: Arc<OnceLock<CancelReason>>,
}

impl Cancellation {
    fn cancel(&self, reason: CancelReason) {
        self.reason.get_or_init(|| reason);
        self.token.cancel();
    }

    pub(super) fn reason(&self) -> Option<CancelReason> {
        self.reason.get().copied()
    }
}

/// The scheduler's state for one `Job`, a thread or task that calls handlers.
pub(super) struct Slot {
    pub(super) item: Item,
    pub(super) since: Instant,
    /// When the handler timeout expires or, once the job is cancelled, when to stop waiting for it.
    pub(super) deadline: Option<Instant>,
    /// The records after `item` that the job may take without locking. Until the lease ends, `item` and `deadline` may
    /// belong to a call that has long returned.
    pub(super) lease: Option<Lease>,
    pub(super) lease_length: usize,
    pub(super) cancellation: Cancellation,
}

impl Slot {
    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellation.reason().is_some()
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Adds `calls` handler calls, which together ran from `self.since` until `end`, to the statistics.
    pub(super) fn record_calls(&self, calls: usize, end: Instant, activity: &mut Activity) {
        if self.item.action == Action::Handle && calls > 0 {
            activity.handler_seconds.observe_many(calls as u64, end - self.since);
            activity.handler_retries += u64::from(self.item.attempt > 1);
            activity.have_handlers_stalled &= self.is_cancelled();
        }
    }
}

#[derive(Default)]
pub(super) struct Slots {
    /// Boxed, because every call removes and inserts one, which moves its neighbours.
    slots: BTreeMap<u64, Box<Slot>>,
    /// The cancelled jobs that the application has yet to interrupt.
    cancellations: VecDeque<u64>,
    /// The cancelled jobs that have lost their slot because they did not return.
    abandoned: BTreeSet<u64>,
}

impl Slots {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.slots.values().map(Box::as_ref)
    }

    pub(super) fn with_leases(&self) -> Vec<u64> {
        self.slots.iter().filter(|(_, slot)| slot.lease.is_some()).map(|(job, _)| *job).collect()
    }

    pub(super) fn abandoned_count(&self) -> usize {
        self.abandoned.len()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.iter().filter_map(|slot| slot.deadline).min()
    }

    pub(super) fn insert(&mut self, job: u64, slot: Box<Slot>) {
        self.slots.insert(job, slot);
    }

    /// Frees the slot of a job whose call has returned. Returns `None` if the job was abandoned or the run aborted.
    pub(super) fn remove(&mut self, job: u64) -> Option<Box<Slot>> {
        self.abandoned.remove(&job);
        self.slots.remove(&job)
    }

    pub(super) fn get_mut(&mut self, job: u64) -> Option<&mut Slot> {
        self.slots.get_mut(&job).map(Box::as_mut)
    }

    /// Cancels the selected jobs, to be abandoned at `abandon_at` at the latest if that is given.
    pub(super) fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        now: Instant,
        abandon_at: Option<Instant>,
    ) {
        // Never cancel a job whose action is `Fail`: it runs no application code, and must get to store the error that
        // ends the run.
        for (job, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.item.action != Action::Fail && which(slot)) {
            if !slot.is_cancelled() {
                slot.deadline = slot.deadline.map(|timeout| timeout.max(now) + CANCEL_GRACE);
                slot.cancellation.cancel(reason);
                self.cancellations.push_back(*job);
            }
            slot.deadline = slot.deadline.into_iter().chain(abandon_at).min();
        }
    }

    pub(super) fn has_cancellation(&self) -> bool {
        !self.cancellations.is_empty()
    }

    pub(super) fn next_cancellation(&mut self) -> Option<u64> {
        self.cancellations.pop_front()
    }

    /// Frees and returns the slots of the cancelled jobs that have not returned in time.
    pub(super) fn abandon_overdue(&mut self, now: Instant) -> Vec<Slot> {
        let mut overdue = Vec::new();
        for (job, slot) in self.slots.extract_if(.., |_, slot| slot.is_cancelled() && slot.is_due(now)) {
            if self.abandoned.is_empty() {
                let (partition, offset) = (slot.item.partition(), slot.item.offset());
                tracing::warn!(
                    target: "cursus_consumer::stalled",
                    "a cancelled handler of {partition} (from offset {offset}) did not return and was abandoned. It may overlap \
                     with later calls: make the handler return when it is cancelled"
                );
            }
            self.abandoned.insert(job);
            overdue.push(*slot);
        }
        overdue
    }

    /// Cancels all jobs and frees their slots.
    pub(super) fn abort(&mut self) {
        for slot in std::mem::take(&mut self.slots).values() {
            slot.cancellation.cancel(CancelReason::Aborted);
        }
    }
}
