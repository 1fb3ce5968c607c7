//! Rebalance events and readiness callbacks for the application.

use std::fmt;
use std::sync::Arc;

use tokio::time::{Duration, Instant};

use super::state::{CallbackEvent, CallbackOutage, Inner, Monitor};
use crate::end_outcome;
use crate::logging;
use crate::settings::Spelling;
use crate::types::{Rebalance, State, listed};

pub(crate) struct Notifications(pub(super) Arc<Monitor>);

impl Notifications {
    /// Starts queueing rebalance events. Each blocks delivery until it has been handled.
    pub(crate) fn listen(&self) {
        self.0.lock_settling_leases().events.enable_callbacks();
    }

    /// Like `listen`. The first call also queues the current assignment, unless records have been delivered: a seek in
    /// the callback would then repeat or skip some.
    pub(crate) fn listen_with_assignment(&self) {
        self.0.update(|inner| {
            let has_missed_assignment = inner.events.enable_assignment_callback();
            let is_ending = inner.stop_deadline.is_some() || inner.is_closing();
            if !has_missed_assignment || is_ending || inner.buffer.counts().records > 0 {
                return;
            }

            let queued = inner.events.queued_assignments();
            let missed = inner.buffer.iter().filter(|(name, state)| !state.revoking && !queued.contains(name));
            let missed: Vec<_> = missed.map(|(name, _)| name.clone()).collect();
            let is_standby = inner.state == State::Running && inner.buffer.is_empty();
            if is_standby || !missed.is_empty() {
                inner.events.push(Rebalance::Assigned(missed));
                // An idle run takes the partitions again once the callback has returned.
                inner.buffer.release_from_handlers();
            }
        });
    }

    /// Returns the next rebalance event whose callback may start. Returns `None` while another event is being handled.
    pub(crate) fn next_rebalance(&self) -> Option<RebalanceEvent> {
        let mut inner = self.0.lock_settling_leases();
        if inner.events.is_in_callback() {
            return None;
        }
        if inner.state == State::Closed {
            inner.events.drop_unseen_assignments();
        }
        if !inner.has_runnable_callback() {
            return None;
        }

        let event = inner.events.begin_callback()?;
        if inner.run.is_some() {
            inner.polls.begin_run_callback();
        }
        Some(RebalanceEvent { monitor: self.0.clone(), rebalance: Some(event.rebalance), is_lost: event.is_lost })
    }

    /// Whether a rebalance callback is running or may start.
    pub(crate) fn has_active_callback(&self) -> bool {
        let mut inner = self.0.lock_keeping_leases();
        if inner.events.is_in_callback() {
            return true;
        }
        if inner.state == State::Closed {
            inner.events.drop_unseen_assignments();
        }
        inner.has_runnable_callback()
    }

    /// Describes the running rebalance callback, if it has taken at least `limit`.
    pub(crate) fn overdue_callback(&self, limit: Duration) -> Option<String> {
        let mut inner = self.0.lock_keeping_leases();
        let callback = inner.events.overdue_callback(limit)?;
        Some(describe_overdue(&callback.event, limit, self.0.config.spelling))
    }

    /// Logs one warning for each rebalance callback that has taken at least `limit`.
    pub(crate) fn warn_of_overdue_callback(&self, limit: Duration) {
        let mut inner = self.0.lock_keeping_leases();
        let Some(callback) = inner.events.overdue_callback(limit) else { return };
        if callback.is_reported {
            return;
        }
        callback.is_reported = true;
        let message = describe_overdue(&callback.event, limit, self.0.config.spelling);
        inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    /// Warns that a poll returns although its callback has run for `limit`, the revocation timeout.
    pub(crate) fn warn_of_overtaken_callback(&self, limit: Duration) {
        let mut inner = self.0.lock_keeping_leases();
        let Some(callback) = inner.events.overdue_callback(limit) else { return };
        let message = describe_overtaken(&callback.event, limit, self.0.config.spelling);
        inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    /// Notes that the running callback has met an outage. Returns `None` unless it is an assignment callback, which is then
    /// repeated after [`allow_repeat`](Self::allow_repeat).
    pub(crate) fn report_outage(&self) -> Option<CallbackOutage> {
        let events = &mut self.0.lock_keeping_leases().events;
        if !events.set_failed() {
            return None;
        }
        let outage = events.outage.get_or_insert(CallbackOutage { since: Instant::now(), failures: 0 });
        outage.failures = outage.failures.saturating_add(1);
        Some(*outage)
    }

    pub(crate) fn allow_repeat(&self) {
        self.0.update(|inner| inner.events.allow_repeat());
    }

    /// The outage that keeps a run from reading newly assigned partitions, if there is one.
    pub(crate) fn outage(&self) -> Option<CallbackOutage> {
        let events = &self.0.lock_keeping_leases().events;
        events.outage.filter(|_| events.has_callback())
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.0.lock_settling_leases().events.are_enabled()
    }

    /// Waits until the application has had its chance to choose start offsets: no rebalance callback is queued or
    /// running, and it has polled since `assign`. Never completes once the consumer is stopping, because assignment
    /// callbacks are then skipped.
    pub(crate) async fn positions_chosen(&self) {
        let are_chosen = |inner: &Inner| {
            !inner.events.has_callback() && !inner.polls.is_positioning() && inner.stop_deadline.is_none()
        };
        self.0.until(are_chosen).await;
    }

    pub(crate) fn wake_up(&self, callback: impl Fn() + Send + Sync + 'static) -> WakeUp {
        let inner = &mut *self.0.lock_settling_leases();
        let key = inner.wakers.add(Arc::new(callback), inner.state);
        WakeUp { monitor: self.0.clone(), key }
    }
}

fn describe_callback(event: &CallbackEvent, spelling: Spelling) -> String {
    let (name, listener, partitions) = match &event.rebalance {
        Rebalance::Assigned(partitions) => ("on_assigned", "'assigned'", partitions),
        Rebalance::Revoked(partitions) if event.is_lost => ("on_lost or on_revoked", "'lost' or 'revoked'", partitions),
        Rebalance::Revoked(partitions) => ("on_revoked", "'revoked'", partitions),
    };
    let name = if spelling == Spelling::Camel { listener } else { name };
    let partitions = if partitions.is_empty() { "no partitions".to_owned() } else { listed(partitions) };
    format!("the rebalance callback {name}, called for {partitions}")
}

fn describe_overdue(event: &CallbackEvent, limit: Duration, spelling: Spelling) -> String {
    let callback = describe_callback(event, spelling);
    let setting = spelling.spell("max_poll_interval_ms");
    let limit = limit.as_millis();
    format!(
        "{callback}, has not returned within {setting}={limit}, so no newly assigned partition is read: make the \
         callback return, for example by giving its requests a timeout"
    )
}

fn describe_overtaken(event: &CallbackEvent, limit: Duration, spelling: Spelling) -> String {
    let callback = describe_callback(event, spelling);
    let setting = spelling.spell("revocation_timeout_ms");
    let limit = limit.as_millis();
    format!(
        "{callback}, has not returned within {setting}={limit}, so the poll returns an empty batch. The callback may \
         need a lock that the poll's caller holds, as in `buffer.lock().await.push(consumer.poll(timeout).await?)`: \
         take the lock after the poll has returned. If the callback is only slow, raise that setting"
    )
}

/// How a rebalance callback has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallbackOutcome {
    /// It has returned, which does not prove that it has written anything.
    Returned,
    /// It has raised an error. Report that to the application before the next poll. The binding must end the current run,
    /// if there is one, because it takes no further partitions. The next poll or run repeats an assignment callback.
    Failed,
    /// It was cancelled. That counts as a failed flush, and a later poll runs the callback again.
    Interrupted,
}

/// A rebalance event that is being passed to a callback. While the event exists, no records are delivered, and buffered
/// records do not trigger a [`WakeUp`](crate::driver::WakeUp).
///
/// Call [`end`](Self::end) after the callback. Dropping the event instead puts it back at the front of the queue.
pub struct RebalanceEvent {
    monitor: Arc<Monitor>,
    /// The assignment change. It is `None` only after [`done`](Self::done) has taken it.
    rebalance: Option<Rebalance>,
    is_lost: bool,
}

impl RebalanceEvent {
    /// Returns the partitions that were assigned or revoked.
    pub fn rebalance(&self) -> &Rebalance {
        self.rebalance.as_ref().expect("only done() takes the event")
    }

    /// Whether this is a revocation of partitions that were taken away without a chance to commit. That happens on every
    /// rebalance of a classic or multi-topic group, and in other groups after an expired session or a timeout.
    pub fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Ends the callback.
    pub fn end(self, outcome: CallbackOutcome) {
        match outcome {
            CallbackOutcome::Returned => drop(self.done()),
            CallbackOutcome::Failed => {
                self.set_failed();
                // The error will end the current run, whose busy handlers must not start on further partitions before that.
                self.monitor.lock_keeping_leases().events.is_ending_run = true;
                self.monitor.lock_keeping_leases().events.set_failed();
                self.done();
            }
            // Dropping the event puts it back.
            CallbackOutcome::Interrupted => self.set_failed(),
        }
    }

    /// Notes that the callback failed, although it may have had records to write. At the end of a job, that leaves the
    /// job incomplete even if every offset is committed.
    fn set_failed(&self) {
        self.monitor.lock_keeping_leases().report_to_job(end_outcome::Event::CallbackFailed);
    }

    /// Marks the event as handled, so that delivery continues. An event without a callback needs no outcome.
    pub fn done(mut self) -> Rebalance {
        self.rebalance.take().expect("only done() takes the event")
    }
}

impl Drop for RebalanceEvent {
    fn drop(&mut self) {
        self.monitor.update(|inner| {
            let assigned = inner.events.end_callback(self.rebalance.take());
            inner.report_abandoned_replays(assigned);
            inner.polls.end_run_callback(inner.activity.handlers_in_flight);
        });
    }
}

impl fmt::Debug for RebalanceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RebalanceEvent({:?})", self.rebalance)
    }
}

/// A one-shot readiness callback, for event loops that cannot await.
///
/// While it is armed, its function is called once when a poll would return something or the consumer's state changes.
/// If that is already the case, [`arm`](Self::arm) calls it immediately. The `max_poll_interval_ms` timer is suspended
/// while it is armed.
///
/// The function runs without any lock on the thread that made the change, which may be the engine's. It must not block
/// or re-arm the wake-up: signal the event loop, poll there, and arm again when the poll is empty. A panic is caught
/// and logged.
///
/// A call can still be running after [`disarm`](Self::disarm) or drop, so the function must own its resources, such as
/// a file descriptor.
pub struct WakeUp {
    monitor: Arc<Monitor>,
    key: u64,
}

impl WakeUp {
    /// Requests one call of the wake-up function. Does nothing if already armed, and does not start the consumer.
    pub fn arm(&self) {
        self.monitor.lock_settling_leases().arm(self.key);
    }

    /// Cancels the call that `arm` requested. A call that has already been triggered may still run.
    pub fn disarm(&self) {
        let mut inner = self.monitor.lock_settling_leases();
        if let Some(waker) = inner.wakers.get(self.key)
            && waker.is_armed
        {
            waker.is_armed = false;
            inner.polls.end_wait();
        }
    }

    /// Whether `arm` has requested a call of the wake-up function that has not been triggered yet.
    pub fn is_armed(&self) -> bool {
        self.monitor.lock_settling_leases().wakers.get(self.key).is_some_and(|waker| waker.is_armed)
    }
}

impl Drop for WakeUp {
    fn drop(&mut self) {
        self.disarm();
        let waker = self.monitor.lock_settling_leases().wakers.remove(self.key);
        // The callback's destructor is application code, so it must run outside the lock.
        drop(waker);
    }
}

impl fmt::Debug for WakeUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WakeUp({})", if self.is_armed() { "armed" } else { "not armed" })
    }
}
