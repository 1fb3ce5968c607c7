//! Grants worker leases, and ends those that must not last.
//!
//! With partition ordering and no timeout, a lease lasts until its worker returns. Any other is *watched*: its partition's
//! later records wait for it although their keys may be free, and the timeout of its current call has no known start. It
//! is therefore granted only while the partition's calls are quick, and ended after about a millisecond. Its current call
//! then becomes an ordinary one, with a lane and a timeout.

use std::sync::Arc;

use super::Scheduler;
use crate::batch::{AssignmentEpoch, Slice};
use crate::delivery::{HandlerView, Lease};
use crate::handler::call::Item;
use crate::handler::dispatch::{Burst, LEASE_TIME, QUICK_CALL, Slot, SlotKey, TimerKind};

impl Scheduler {
    pub(super) fn grant_lease(&mut self, item: &Item, records: Slice, view: &mut HandlerView<'_>) -> Arc<Lease> {
        if self.policy.watches_leases() {
            self.has_new_lease = true;
            self.timers.schedule(TimerKind::Leases, Some(self.now + LEASE_TIME), view);
        }
        Arc::new(view.lease(item.offset(), records))
    }

    /// Ends the watched leases that have lasted too long.
    pub(super) fn review_leases(&mut self, view: &mut HandlerView<'_>) {
        if !self.policy.watches_leases() {
            return;
        }
        // A thread that waits for a core or for the GIL stalls its lease too, but then other work is ready.
        let wastes_slot = self.workers.has_slot() && self.queues.ready_partitions() == 0;
        let leased = self.workers.slots.leased();
        let end = |slot: &Slot| slot.deadline.unwrap_or(slot.since + LEASE_TIME).min(slot.since + LEASE_TIME);
        let leased: Vec<_> = leased.map(|(key, slot)| (key, slot.item.epoch(), end(slot))).collect();
        for (key, epoch, end) in leased {
            if self.now < end {
                self.timers.set(TimerKind::Leases, end);
                continue;
            }
            if wastes_slot && let Some(pace) = self.queues.get_mut(epoch).and_then(|queue| queue.pace.as_mut()) {
                pace.on_stall(self.now);
            }
            self.end_watched_lease(key, view);
        }

        // Otherwise the next lease would have to wake this task in order to set the timer.
        if std::mem::take(&mut self.has_new_lease) {
            self.timers.set(TimerKind::Leases, self.now + LEASE_TIME);
        }
    }

    /// Ends the watched leases of the selected queues, because a seek, a rebalance or a drain must know the key of each
    /// running call. The caller must advance those queues.
    pub(super) fn end_watched_leases(&mut self, which: impl Fn(AssignmentEpoch) -> bool, view: &mut HandlerView<'_>) {
        let leased = self.workers.slots.leased().filter(|(_, slot)| which(slot.item.epoch()));
        let keys: Vec<_> = leased.map(|(key, _)| key).collect();
        for key in keys {
            self.convert_lease(key, view);
        }
    }

    /// Ends a worker's lease if it is watched, and lets the partition's other records start.
    pub(super) fn end_watched_lease(&mut self, key: SlotKey, view: &mut HandlerView<'_>) {
        if let Some(item) = self.convert_lease(key, view) {
            self.advance(item.epoch(), view);
        }
    }

    /// Makes the current call of a watched lease an ordinary one, and returns a copy of its item.
    fn convert_lease(&mut self, key: SlotKey, view: &mut HandlerView<'_>) -> Option<Item> {
        let slot =
            self.workers.slots.get_mut(key).filter(|slot| slot.lease.is_some() && self.policy.watches_leases())?;
        let calls = self.queues.end_lease(slot, view, self.now);
        let item = Item::new(slot.item.lane, slot.item.slices.clone());
        if calls == 0 {
            return Some(item);
        }

        // The calls are not timed. The earlier ones were probably quick, and the current one may have only just begun.
        let burst = Burst { calls, took: (self.now - slot.since).min(QUICK_CALL * calls as u32) };
        slot.record_calls(burst, view.activity());
        slot.since += burst.took;
        if slot.deadline.is_some() && !slot.is_cancelled() {
            slot.deadline = self.policy.options.handler_timeout.map(|timeout| self.now + timeout);
        }
        self.count_handled(&item, calls, burst.took, view);
        if let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.on_success(burst, 1, self.now);
        }
        Some(item)
    }
}
