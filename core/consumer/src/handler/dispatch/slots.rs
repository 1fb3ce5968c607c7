//! The workers that are running, each in one of the run's `concurrency` slots, and their cancellation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use slab::Slab;
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::{admission::Burst, timers::earlier};
use crate::batch::AssignmentEpoch;
use crate::delivery::{Activity, Lease, LostCall};
use crate::handler::call::{Action, CANCEL_GRACE, Item, Task};
use crate::logging::{self, DeferredLog};
use crate::place::Place;
use crate::types::TopicPartition;

/// The turns of a busy event loop that a call gets before it can time out, however long they take.
const MIN_TURNS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CancelReason {
    TimedOut,
    PartitionLost,
    Closing,
    Aborted,
}

/// Tells a worker that it is cancelled, and why.
#[derive(Clone, Default)]
pub(crate) struct Cancellation {
    pub(crate) token: CancellationToken,
    facts: Arc<CancellationFacts>,
}

#[derive(Default)]
struct CancellationFacts {
    reason: OnceLock<CancelReason>,
    /// Where the call was when it was cancelled, if its binding has said so.
    place: OnceLock<Arc<Place>>,
}

impl Cancellation {
    fn cancel(&self, reason: CancelReason) {
        self.facts.reason.get_or_init(|| reason);
        self.token.cancel();
    }

    pub(crate) fn reason(&self) -> Option<CancelReason> {
        self.facts.reason.get().copied()
    }

    pub(crate) fn set_place(&self, place: Place) {
        self.facts.place.get_or_init(|| Arc::new(place));
    }

    pub(crate) fn place(&self) -> Option<Arc<Place>> {
        self.facts.place.get().cloned()
    }
}

/// The scheduler's side of a [`Worker`](crate::handler::Worker).
pub(crate) struct WorkerHandle {
    pub(crate) id: u64,
    pub(crate) cancellation: Cancellation,
}

/// The scheduler's state for a worker's current call.
pub(crate) struct Slot {
    pub(crate) worker: WorkerHandle,
    pub(crate) item: Item,
    pub(crate) since: Instant,
    /// When the handler timeout expires or, once the worker is cancelled, when to stop waiting for it.
    pub(crate) deadline: Option<Instant>,
    /// The remaining time of the handler timeout, while that timeout is paused.
    pub(crate) time_left: Option<Duration>,
    /// Since when the call has been waiting for a thread.
    pub(crate) queued_since: Option<Instant>,
    /// The records after `item` that the worker may take without locking. Until the lease ends, `item` may belong to a
    /// call that has long returned.
    pub(crate) lease: Option<Arc<Lease>>,
    /// The worker has not begun its call, and must be admitted again before it does.
    pub(crate) is_suspended: bool,
    /// How often other calls have returned while the event loop was blocked.
    pub(crate) busy_turns: u32,
    /// When the call, which a rebalance has cancelled, first held up a later assignment of its partition.
    pub(crate) holding_since: Option<Instant>,
}

impl Slot {
    pub(crate) fn is_cancelled(&self) -> bool {
        self.worker.cancellation.reason().is_some()
    }

    /// The first offset of the running call.
    pub(crate) fn offset(&self) -> u64 {
        if let Some(lease) = &self.lease
            && let Some(last) = lease.claimed().checked_sub(1)
        {
            return lease.record(last).offset();
        }
        self.item.offset()
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Adds the worker's calls to the statistics.
    pub(crate) fn record_calls(&self, burst: Burst, activity: &mut Activity) {
        if self.item.action() == Action::Handle && burst.calls > 0 {
            activity.handler_seconds.observe_many(burst.calls as u64, burst.took);
            activity.handler_retries += u64::from(self.item.failures().is_retry());
            if self.is_cancelled() {
                activity.cancelled_seconds.observe_many(burst.calls as u64, burst.took);
            } else {
                activity.have_handlers_stalled = false;
            }
        }
    }
}

/// Finds a worker's slot. The index alone will not do, because another worker reuses that of an abandoned one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SlotKey {
    pub(crate) worker: u64,
    index: usize,
}

#[derive(Default)]
pub(crate) struct Slots {
    slots: Slab<Slot>,
    last_worker: u64,
    /// The cancelled workers that the application has yet to interrupt.
    cancellations: VecDeque<u64>,
    /// The cancelled workers that have lost their slot because they did not return.
    abandoned: BTreeSet<u64>,
}

impl Slots {
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().map(|(_, slot)| slot)
    }

    pub(crate) fn leased(&self) -> impl Iterator<Item = (SlotKey, &Slot)> {
        let leased = self.slots.iter().filter(|(_, slot)| slot.lease.is_some());
        leased.map(|(index, slot)| (SlotKey { worker: slot.worker.id, index }, slot))
    }

    /// The number of a partition's records that are in a call.
    pub(crate) fn running_records(&self, epoch: AssignmentEpoch) -> u64 {
        let running = self.iter().filter(|slot| slot.item.epoch() == epoch);
        running.map(|slot| slot.item.len() as u64).sum()
    }

    /// The lowest offset of each partition among the selected calls, except for cancelled calls and waiting records.
    pub(crate) fn first_offsets(&self, which: impl Fn(&Slot) -> bool) -> BTreeMap<TopicPartition, u64> {
        let mut offsets = BTreeMap::new();
        for slot in self.iter().filter(|slot| which(slot) && !slot.is_cancelled() && !slot.item.is_waiting()) {
            let Task::Call = slot.item.task() else { continue };
            let first = offsets.entry(slot.item.partition().clone()).or_insert(u64::MAX);
            *first = slot.offset().min(*first);
        }
        offsets
    }

    /// The selected call that has run longest.
    pub(crate) fn oldest_call(&self, which: impl Fn(&Slot) -> bool) -> Option<LostCall> {
        let slot = self.iter().filter(|slot| which(slot)).min_by_key(|slot| slot.since)?;
        Some(LostCall { partition: slot.item.partition().clone(), offset: slot.offset(), since: slot.since })
    }

    /// The cancelled call that has been holding up its partition longest. Further rebalances do not restart that time.
    pub(crate) fn oldest_holding_call(
        &mut self,
        mut is_holding: impl FnMut(&Item) -> bool,
        now: Instant,
    ) -> Option<LostCall> {
        let mut calls = Vec::new();
        for (_, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.is_cancelled() && is_holding(&slot.item)) {
            let since = *slot.holding_since.get_or_insert(now);
            calls.push(LostCall { partition: slot.item.partition().clone(), offset: slot.offset(), since });
        }
        calls.into_iter().min_by_key(|call| call.since)
    }

    /// Postpones the timeouts of the running calls, which could make no progress in the last `time`. `longest` limits a
    /// call's whole time, and is given if other calls have returned meanwhile.
    pub(super) fn postpone_timeouts(&mut self, time: Duration, longest: Option<Duration>, now: Instant) {
        for (_, slot) in self.slots.iter_mut().filter(|(_, slot)| !slot.is_cancelled()) {
            let Some(deadline) = &mut slot.deadline else { continue };
            let postponed = *deadline + time.min(now - slot.since);
            slot.busy_turns += u32::from(longest.is_some());
            *deadline = match longest {
                Some(longest) if slot.busy_turns > MIN_TURNS => postponed.min(slot.since + longest).max(*deadline),
                _ => postponed,
            };
        }
    }

    pub(crate) fn abandoned_count(&self) -> usize {
        self.abandoned.len()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.iter().filter_map(|slot| slot.deadline).min()
    }

    pub(crate) fn new_worker(&mut self) -> WorkerHandle {
        self.last_worker += 1;
        WorkerHandle { id: self.last_worker, cancellation: Cancellation::default() }
    }

    pub(crate) fn insert(&mut self, slot: Slot) -> SlotKey {
        let worker = slot.worker.id;
        let index = self.slots.insert(slot);
        SlotKey { worker, index }
    }

    /// Frees the slot of a worker whose call has returned. Returns `None` if the worker was abandoned or the run aborted.
    pub(crate) fn remove(&mut self, key: SlotKey) -> Option<Slot> {
        if self.get_mut(key).is_none() {
            self.abandoned.remove(&key.worker);
            return None;
        }
        Some(self.slots.remove(key.index))
    }

    pub(super) fn get_uncancelled(&mut self, key: SlotKey) -> Option<&mut Slot> {
        self.get_mut(key).filter(|slot| !slot.is_cancelled())
    }

    pub(crate) fn get_mut(&mut self, key: SlotKey) -> Option<&mut Slot> {
        self.slots.get_mut(key.index).filter(|slot| slot.worker.id == key.worker)
    }

    /// Cancels the selected workers, to be abandoned at `abandon_at` at the latest if that is given.
    pub(crate) fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        now: Instant,
        abandon_at: Option<Instant>,
    ) {
        // Never cancel a worker whose action is `Fail`: it runs no application code, and must get to store the error that
        // ends the run.
        for (_, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.item.action() != Action::Fail && which(slot)) {
            if !slot.is_cancelled() {
                slot.deadline = slot.deadline.map(|timeout| timeout.max(now) + CANCEL_GRACE);
                slot.worker.cancellation.cancel(reason);
                self.cancellations.push_back(slot.worker.id);
            }
            slot.deadline = earlier(slot.deadline, abandon_at);
        }
    }

    pub(crate) fn has_cancellation(&self) -> bool {
        !self.cancellations.is_empty()
    }

    pub(crate) fn next_cancellation(&mut self) -> Option<u64> {
        self.cancellations.pop_front()
    }

    /// Frees and returns the slots of the cancelled workers that have not returned in time.
    pub(crate) fn abandon_overdue(&mut self, now: Instant, log: &mut DeferredLog) -> Vec<Slot> {
        let due = self.slots.iter().filter(|(_, slot)| slot.is_cancelled() && slot.is_due(now));
        let indexes: Vec<_> = due.map(|(index, _)| index).collect();

        let mut overdue = Vec::new();
        for index in indexes {
            let slot = self.slots.remove(index);
            if self.abandoned.is_empty() {
                let partition = slot.item.partition();
                let offset = slot.offset();
                let message = format!(
                    "a cancelled handler of {partition} (from offset {offset}) did not return and was abandoned. It may overlap \
                     with later calls: make the handler return when it is cancelled"
                );
                log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
            }
            self.abandoned.insert(slot.worker.id);
            overdue.push(slot);
        }
        overdue
    }

    /// Cancels all workers and frees their slots.
    pub(crate) fn abort(&mut self) {
        for slot in self.slots.drain() {
            slot.worker.cancellation.cancel(CancelReason::Aborted);
        }
    }
}
