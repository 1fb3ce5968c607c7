//! Starts, times and cancels the calls of a run's workers. It keeps the slots, the gate and the watch on the event loop in
//! step with each other.

use std::sync::Arc;

use tokio::time::{Duration, Instant};

use super::admission::{Admission, Burst, Gate};
use super::event_loop::LoopWatch;
use super::probe::{Executor, ExecutorProbe};
use super::slots::{CancelReason, Slot, SlotKey, Slots, WorkerHandle};
use super::timers::{TimerKind, TimerTable};
use crate::delivery::{HandlerView, Lease};
use crate::handler::call::{Item, Policy};
use crate::logging::DeferredLog;

pub(crate) struct Workers {
    policy: Arc<Policy>,
    pub(crate) slots: Slots,
    pub(crate) gate: Gate,
    /// Only one call runs at a time, to find out which of several has overrun by itself.
    pub(crate) is_isolating: bool,
    /// Only for calls that have a timeout and share an event loop.
    event_loop: Option<LoopWatch>,
    pub(crate) probe: ExecutorProbe,
    /// When a call last returned, or stopped waiting for a thread.
    last_progress: Instant,
}

impl Workers {
    pub(crate) fn new(policy: Arc<Policy>, now: Instant) -> Self {
        Self {
            slots: Slots::default(),
            gate: Gate::new(&policy, now),
            is_isolating: false,
            event_loop: None,
            probe: ExecutorProbe::default(),
            last_progress: now,
            policy,
        }
    }

    #[inline]
    pub(crate) fn running(&self) -> usize {
        self.slots.len()
    }

    #[inline]
    pub(crate) fn has_slot(&self) -> bool {
        self.gate.has_slot(self.running()) && !self.has_isolated_call()
    }

    /// Whether a call is running that must run alone. A cancelled one does not count, because it may never return.
    #[inline]
    fn has_isolated_call(&self) -> bool {
        self.is_isolating && self.slots.iter().any(|slot| !slot.is_cancelled())
    }

    /// See [`Gate::admit`].
    #[inline]
    pub(crate) fn admit(&self, paced: Option<Instant>, last_burst: Option<Burst>, now: Instant) -> Admission {
        if self.has_isolated_call() {
            return Admission::No;
        }
        self.gate.admit(self.running(), paced, last_burst, now)
    }

    /// Gives a worker a slot for its item, and starts the handler timeout.
    #[inline]
    pub(crate) fn occupy(
        &mut self,
        worker: WorkerHandle,
        item: Item,
        lease: Option<Arc<Lease>>,
        timers: &mut TimerTable,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> SlotKey {
        let mut deadline = None;
        if item.is_attempt() {
            self.gate.on_call(now);
            deadline = self.policy.options.handler_timeout.map(|timeout| now + timeout);
        }
        timers.schedule(TimerKind::Calls, deadline, view);
        if let Some(watch) = &self.event_loop {
            timers.schedule(TimerKind::EventLoop, Some(watch.next_ping(now)), view);
        }

        self.slots.insert(Slot {
            worker,
            item,
            since: now,
            deadline,
            time_left: None,
            queued_since: None,
            lease,
            is_suspended: false,
            busy_turns: 0,
            holding_since: None,
        })
    }

    /// Frees the slot of a worker that has returned. Returns `None` if the worker was abandoned or the run aborted.
    #[inline]
    pub(crate) fn vacate(&mut self, key: SlotKey, has_called: bool, now: Instant) -> Option<Slot> {
        let slot = self.slots.remove(key)?;
        if slot.is_suspended {
            self.gate.on_resumed();
            if has_called {
                self.gate.on_call(now);
            }
        }
        if has_called {
            self.last_progress = now;
        }
        if let Some(watch) = &mut self.event_loop {
            watch.has_progress |= has_called;
        }
        Some(slot)
    }

    /// Frees and returns the slots of the cancelled workers that have not returned in time.
    pub(crate) fn abandon_overdue(&mut self, now: Instant, log: &mut DeferredLog) -> Vec<Slot> {
        let overdue = self.slots.abandon_overdue(now, log);
        for slot in &overdue {
            if slot.is_suspended {
                self.gate.on_resumed();
            }
        }
        overdue
    }

    /// Stops the handler timeout of a worker while it is between handler calls. A cancelled worker keeps its deadline.
    pub(crate) fn suspend(&mut self, key: SlotKey) {
        let Some(slot) = self.slots.get_uncancelled(key) else { return };
        slot.deadline = None;
        if slot.item.is_attempt() && !slot.is_suspended {
            slot.is_suspended = true;
            self.gate.on_suspended();
        }
    }

    /// Pauses the timeout of a worker's running call. A cancelled worker keeps its deadline.
    pub(crate) fn pause_timeout(&mut self, key: SlotKey, now: Instant) {
        let Some(slot) = self.slots.get_uncancelled(key) else { return };
        slot.queued_since.get_or_insert(now);
        if let Some(deadline) = slot.deadline.take() {
            slot.time_left = Some(deadline - now);
        }
    }

    /// Resumes a paused timeout, and returns its new deadline.
    pub(crate) fn resume_timeout(&mut self, key: SlotKey, now: Instant) -> Option<Instant> {
        let slot = self.slots.get_uncancelled(key)?;
        if slot.queued_since.take().is_some() {
            self.last_progress = now;
        }
        let time_left = slot.time_left.take()?;
        slot.deadline = Some(now + time_left);
        slot.deadline
    }

    /// Since when a call has been waiting for a thread while no call has returned or got one.
    pub(crate) fn thread_wait_start(&self) -> Option<Instant> {
        let uncancelled = self.slots.iter().filter(|slot| !slot.is_cancelled());
        let oldest = uncancelled.filter_map(|slot| slot.queued_since).min()?;
        Some(oldest.max(self.last_progress))
    }

    /// Cancels the selected workers, which then have `grace` to return. Without it, only the handler timeout limits them.
    pub(crate) fn cancel(
        &mut self,
        which: impl Fn(&Slot) -> bool,
        reason: CancelReason,
        grace: Option<Duration>,
        now: Instant,
    ) {
        let abandon_at = grace.map(|grace| now + grace);
        self.slots.cancel(which, reason, now, abandon_at);
    }

    pub(crate) fn watch_event_loop(&mut self) {
        self.probe.executor = Executor::EventLoop;
        self.event_loop = self.policy.options.handler_timeout.map(LoopWatch::new);
    }

    /// Pings the event loop if that is due. Returns true if the loop has yet to answer.
    pub(crate) fn ping_event_loop(
        &mut self,
        timers: &mut TimerTable,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> bool {
        let Some(watch) = &mut self.event_loop else { return false };
        let is_due = timers.take_expired(TimerKind::EventLoop, now);
        if is_due && self.slots.len() > 0 {
            watch.ping(now);
            view.request_wake_up();
        }
        watch.awaits_answer()
    }

    /// Postpones the timeouts if the event loop answers a ping late. Returns how long the loop has been blocked, if that
    /// deserves a warning.
    pub(crate) fn on_event_loop_turn(
        &mut self,
        timers: &mut TimerTable,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Option<Duration> {
        self.probe.answer(now);
        let watch = self.event_loop.as_mut()?;
        let blocked = watch.answer(now)?;
        self.slots.postpone_timeouts(blocked, watch.take_limit(), now);

        timers.schedule(TimerKind::EventLoop, Some(watch.next_ping(now)), view);
        timers.schedule(TimerKind::Calls, self.slots.next_deadline(), view);
        watch.long_block()
    }
}
