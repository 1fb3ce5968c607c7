//! The non-blocking interface for language bindings, which cannot await or have their own event loop. No type here
//! borrows from the consumer, so a promise or a callback can hold it between calls.
//!
//! To wait without missing a notification, call [`Driver::changed`], check for records, then await the future. A
//! [`WakeUp`] repeats the check when it is armed. It may change in any release: Rust applications use the methods of
//! [`Consumer`].

use std::fmt;
use std::time::Duration;

use cursus_wire::{GroupMetadata, Topic};

use super::{Consumer, callbacks::mixed_use_error, close_deadline, stop::WaitFor};
use crate::batch::{Batch, Batching, Record};
use crate::delivery::{PollGuard, Resumption};
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{Policy, RunObserver, RunOptions};
use crate::types::{Iteration, State};

pub use crate::batch::{FramePart, Origin, RecordId, RecordLayout, joint_metadata};
pub use crate::cpu::CpuReading;
pub use crate::delivery::{
    CallbackOutcome, Changed, IteratorState, Lease, PollTimer, PollTimerPause, RebalanceEvent, WakeUp,
};
pub use crate::diagnosis::{PlaceRequest, Runtime, Subject};
pub use crate::handler::{Action, KeptErrors, Run, RunEvent, Worker, is_likely_outage, redact_for_span};
pub use crate::place::{Place, Wait};
pub use cursus_wire::WireVersion;
pub use cursus_wire::batch::{SMALLEST_RECORD, details_around_value};
pub use tokio_util::sync::CancellationToken;

/// How C and C++ finish records. The other languages pass them to methods that are named `ack`, `commit` and `nack`.
const C_CALLS: &str = ". For a loop's record, C++ has records.ack() and records.nack(), and C has cursus_iteration_ack and \
                       cursus_iteration_nack. For a batch, C++ has ack_batch and nack_batch, and C has \
                       cursus_consumer_ack_batch and cursus_consumer_nack_batch";

/// Splits a batch into groups of consecutive records from the same fetch response (frame), for bindings that read the
/// response's memory directly.
pub fn parts(batch: &Batch) -> impl ExactSizeIterator<Item = FramePart> {
    batch.parts()
}

/// Returns the group metadata of one of a batch's topics, for bindings that copy each topic's records separately.
pub fn topic_metadata<'a>(batch: &'a Batch, topic: &Topic) -> Option<&'a GroupMetadata> {
    batch.topic_metadata(topic)
}

/// A handle to a consumer with non-blocking methods. Clones refer to the same consumer.
#[derive(Clone, Debug)]
pub struct Driver(Consumer);

impl Consumer {
    /// Returns the non-blocking interface of this consumer.
    #[doc(hidden)]
    pub fn driver(&self) -> Driver {
        Driver(self.clone())
    }
}

impl Driver {
    /// Returns the underlying consumer.
    pub fn consumer(&self) -> &Consumer {
        &self.0
    }

    /// Starts a poll for at most `max_records` records, capped at `max_poll_records`. The `max_poll_interval_ms` timer
    /// is suspended until the [`Poll`] is dropped, provided that each [change](Self::changed) is followed by a
    /// [`try_next`](Poll::try_next).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`] if `max_records` is 0, and the errors of [`Consumer::poll`].
    pub fn begin_poll(&self, max_records: Option<usize>) -> Result<Poll> {
        if max_records == Some(0) {
            let spelling = self.0.settings().spelling();
            let name = spelling.spell("max_records");
            let most = spelling.spell("max_poll_records");
            let message = format!("{name}=0 is not accepted: it must be 1 or more, or omitted to use {most}");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let max = self.0.max_poll_records();
        let max = max_records.map_or(max, |wanted| wanted.min(max));

        let polling = self.begin_polling().map_err(|error| self.0.poll_error(error))?;
        Ok(Poll { consumer: self.0.clone(), max, _polling: polling })
    }

    /// Tries the fast path of a poll for a single record. After `None`, call [`begin_poll`](Self::begin_poll).
    #[inline]
    pub fn try_poll_leased(&self, max_records: Option<usize>) -> Option<Batch> {
        let is_single = max_records.unwrap_or_else(|| self.0.max_poll_records()) == 1;
        if is_single { self.0.shared().delivery.polls.try_next_leased() } else { None }
    }

    fn begin_polling(&self) -> Result<PollGuard> {
        self.start_unless_closed()?;
        self.resume(None)?;
        self.0.shared().delivery.polls.begin()
    }

    /// Returns a future that completes when the result of a poll may have changed. Create it before checking for
    /// records, so that no change is missed.
    pub fn changed(&self) -> Changed {
        self.0.0.shared.delivery.lifecycle.changed()
    }

    /// Like [`changed`](Self::changed), for [`Consumer::state`] alone, so that records do not wake its task.
    pub fn state_changed(&self) -> Changed {
        self.0.0.shared.delivery.lifecycle.state_changed()
    }

    /// Creates a [`WakeUp`] that invokes `call`, for event loops that cannot await a future.
    pub fn wake_up(&self, call: impl Fn() + Send + Sync + 'static) -> WakeUp {
        self.0.0.shared.delivery.notifications.wake_up(call)
    }

    /// Call this when a poll or an iterator has timed out.
    ///
    /// # Errors
    ///
    /// The fatal error, which the caller would have reported once the consumer had closed.
    pub fn check_timed_out(&self) -> Result<()> {
        match self.0.fatal_error() {
            Some(fatal) => Err(self.0.poll_error(fatal)),
            None => Ok(()),
        }
    }

    /// Suspends the `max_poll_interval_ms` timer until the guard is dropped. Hold it while you wait for records.
    pub fn begin_wait(&self) -> WaitGuard {
        WaitGuard(self.0.0.shared.delivery.polls.begin_wait())
    }

    /// Returns the `max_poll_interval_ms` timer. Pause it while the application waits for the result of a commit that a
    /// background task awaits.
    pub fn poll_timer(&self) -> PollTimer {
        self.0.shared().delivery.polls.timer()
    }

    /// Waits until [`Consumer::assignment`] has the partitions of the last [`Consumer::assign`]. Returns what is left
    /// of the timeout.
    pub async fn await_manual_assignment(&self, timeout: Option<Duration>) -> Result<Option<Duration>> {
        self.0.await_manual_assignment(timeout).await
    }

    /// Notes an error that a binding passes to the application later than the consumer returned it, as it does for a
    /// commit in the background. The next poll or loop step then starts with the unfinished records.
    pub fn on_error(&self, error: &Error) {
        self.0.shared().delivery.polls.on_error(error);
    }

    /// Like [`on_error`](Self::on_error), for what only a binding sees, such as a signal that ends the wait for a commit.
    pub fn on_interrupt(&self) {
        self.0.shared().delivery.polls.on_interrupt();
    }

    /// Checks that it is not too late for a commit.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Closed`], or the fatal error that closed the consumer.
    pub fn check_open_for_commit(&self) -> Result<()> {
        self.0.check_open_for_commit()
    }

    /// Starts queueing assignment changes for [`next_rebalance`](Self::next_rebalance), to implement rebalance
    /// callbacks. No record is delivered while an event is pending.
    ///
    /// If no record has been delivered yet, the first call also queues the current assignment.
    ///
    /// It cannot be combined with [`Consumer::on_assigned`] and the other callbacks. If one is registered, the callbacks
    /// keep the events, and the next poll, iterator or run fails with [`ErrorKind::InvalidState`].
    pub fn listen(&self) {
        match self.0.dispatcher() {
            Some(dispatcher) => dispatcher.reject(mixed_use_error()),
            None => self.0.0.shared.delivery.notifications.listen_with_assignment(),
        }
    }

    /// Like [`listen`](Self::listen), but never queues the current assignment. Use it for a revocation callback.
    pub fn listen_for_changes(&self) {
        match self.0.dispatcher() {
            Some(dispatcher) => dispatcher.reject(mixed_use_error()),
            None => self.0.0.shared.delivery.notifications.listen(),
        }
    }

    /// Returns the next assignment change since [`listen`](Self::listen), in order and one at a time.
    ///
    /// After an unsubscribe, or in a cooperative or subscription group, revoked partitions can be committed until the
    /// application marks their event as done. Otherwise they are already lost. A new assignment is reported only after
    /// a poll has returned the rebalancing error for the previous one, or an iterator has skipped that error.
    pub fn next_rebalance(&self) -> Option<RebalanceEvent> {
        if self.0.dispatcher().is_some() {
            return None;
        }
        self.0.0.shared.delivery.notifications.next_rebalance()
    }

    /// Returns an iterator's next record if one is buffered.
    ///
    /// # Errors
    ///
    /// As for [`Records::next`](crate::Records::next).
    pub fn try_next_record(&self, iteration: &IteratorState) -> Result<Iteration<Record>> {
        self.resume(Some(iteration))?;
        let found = self.0.rejoin_if_expired(self.0.0.shared.delivery.polls.next_record(iteration));
        // Start the consumer only if no record was found: a buffered record implies that it has already started.
        if !matches!(found, Ok(Iteration::Item(_))) {
            self.start_unless_closed()?;
        }
        found
    }

    /// Like [`try_next_record`](Self::try_next_record), but returns a batch.
    ///
    /// # Errors
    ///
    /// As for [`Records::next`](crate::Records::next).
    pub fn try_next_batch(&self, iteration: &IteratorState) -> Result<Iteration<Batch>> {
        self.start_unless_closed()?;
        self.resume(Some(iteration))?;
        let shared = self.0.shared();
        let found = shared.delivery.polls.next_batch(iteration, self.0.max_poll_records());
        if let Some(wake_up) = shared.delivery.polls.batch_wake_up(iteration) {
            shared.environment.runtime.spawn(wake_up);
        }
        self.0.rejoin_if_expired(found)
    }

    /// Lets an iterator take its next buffered records without locking, through the returned lease. Call it after
    /// `try_next_record` has returned a record. Returns `None` if too few records are buffered, if the loop has just
    /// committed, or if an event, error or stop must be handled first.
    ///
    /// Any call that could change the next records revokes the lease, so seeks, pauses, commits and rebalances see
    /// exactly the records taken so far.
    pub fn lease(&self, iteration: &IteratorState) -> Option<Lease> {
        self.0.0.shared.delivery.polls.lease(iteration)
    }

    /// Like [`FramePart::try_ack`], for a part that may come from another consumer.
    #[inline]
    pub fn try_ack(&self, part: &FramePart, i: usize) -> bool {
        part.consumer() == self.0.0.shared.delivery.consumer_id && part.try_ack(i)
    }

    /// Starts consuming with record handlers, or with batch handlers if `batching` is given. Polls fail until the
    /// returned `Run` has ended.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`] for invalid options, and the errors of [`begin_poll`](Self::begin_poll).
    pub fn run(&self, options: &RunOptions, batching: Option<Batching>, has_failure_callback: bool) -> Result<Run> {
        let policy = Policy::new(self.0.settings(), options, batching, has_failure_callback)?;
        self.start_run(policy)
    }

    /// Like [`run`](Self::run), for a run whose workers also get [`Action::Load`].
    ///
    /// # Errors
    ///
    /// As for `run`. It needs `batching` and partition ordering, and refuses a failure callback, a dead-letter topic
    /// and output topics.
    pub fn run_with_checkpoints(
        &self,
        options: &RunOptions,
        batching: Option<Batching>,
        has_failure_callback: bool,
    ) -> Result<Run> {
        let settings = self.0.settings();
        let policy = Policy::new(settings, options, batching, has_failure_callback)?;
        let run = self.start_run(policy.with_checkpoints(settings)?)?;
        // Sending fails only if the engine has ended, which also ends the run.
        let _ = self.0.send(Message::Start);
        Ok(run)
    }

    fn start_run(&self, policy: Policy) -> Result<Run> {
        if let Some(dispatcher) = self.0.dispatcher() {
            dispatcher.check_outside_callback("run")?;
        }
        // A run joins once it has checked its destinations, so that a service that cannot run causes no rebalance.
        // One with checkpoints joins once it is attached, so that `auto_offset_reset` cannot apply first.
        let joins_later = !policy.destinations.is_empty() || policy.has_checkpoints;
        let started = if joins_later { self.0.prepare_start().map(drop) } else { self.0.start_nowait() };
        if let Err(error) = started
            && !self.was_stopped()
        {
            return Err(error);
        }

        let consumer = self.0.clone();
        // Sending fails only if the engine has ended, which also ends the run.
        let run = Run::start(self.0.shared(), policy, move |message| drop(consumer.send(message)))?;
        self.0.diagnosis().watch_run(RunObserver::new(&run));
        Ok(run)
    }

    /// Declares the runtime of the application's code, for the diagnosis of a slow service and for the calls that errors name.
    pub fn declare_runtime(&self, runtime: Runtime) {
        self.0.diagnosis().declare_runtime(runtime);
        if runtime == Runtime::C {
            self.0.shared().delivery.redelivery.name_calls(C_CALLS);
        }
    }

    /// Lets the diagnosis ask where the application's calls are, which it does only while the consumer is behind. `ask` runs
    /// on the engine's runtime, so it must pass the request to another thread without waiting.
    pub fn on_place_request(&self, ask: impl Fn(PlaceRequest) + Send + Sync + 'static) {
        self.0.diagnosis().profiler.connect(Box::new(ask));
    }

    /// Returns true while every thread of a run is in an abandoned call, so that none is left to run callbacks.
    pub fn is_out_of_threads(&self) -> bool {
        self.0.shared().delivery.statistics.is_out_of_threads()
    }

    /// Returns true after [`Consumer::stop`]. Handlers or an iteration started after a stop end normally instead of
    /// failing, because a shutdown signal can arrive before the application's loop begins.
    pub fn was_stopped(&self) -> bool {
        self.0.0.shared.delivery.stop.deadline().is_some()
    }

    /// Returns a future that yields true when a graceful stop begins, or false if the consumer closes without one. It
    /// does not keep the consumer alive.
    pub fn stopping(&self) -> impl Future<Output = bool> + Send + 'static + use<> {
        let delivery = self.0.shared().delivery.clone();
        async move { delivery.stop.begun().await }
    }

    /// Makes `stop_at_end` begin its stop before the last records are acknowledged, for a pipeline that flushes only when
    /// its input ends. The timeout of that stop is `max_poll_interval_ms`.
    pub fn set_acks_follow_stop(&self, follow: bool) {
        self.0.shared().delivery.end.set_acks_follow_stop(follow);
    }

    /// Whether a graceful stop is in progress during a run. A close from outside the run waits until this is false.
    /// Check again after each [change](Self::changed).
    pub fn is_run_stopping(&self) -> bool {
        self.0.shared().delivery.stop.is_run_stopping()
    }

    /// Limits a stop in progress to the `timeout` of a close that will wait for it, or to 10 seconds if both are unlimited.
    pub fn limit_stop(&self, timeout: Option<Duration>) {
        super::stop::limit(&self.0, timeout);
    }

    /// Like [`Consumer::close`], but does not wait for a graceful stop.
    pub async fn close_now(&self, timeout: Option<Duration>) {
        self.0.close_now(timeout).await;
    }

    /// Prepares a close in a cooperative group with rebalance callbacks: ends delivery and queues the revocation event
    /// while commits still succeed. The consumer then closes within `timeout` even if the event is never handled.
    /// Returns false, and does nothing, in other groups, without callbacks, or if the consumer is closing or has
    /// failed.
    pub fn revoke_before_close(&self, timeout: Option<Duration>) -> bool {
        let applies = self.0.0.shared.delivery.stop.has_cooperative_callback();
        if applies {
            super::stop::close_gracefully(&self.0, timeout, WaitFor::Callback);
        }
        applies
    }

    /// With auto-commit, marks the record or batch that an iterator last returned as processed, without dequeuing
    /// another. Call it before running a rebalance callback.
    pub fn advance(&self, iteration: &IteratorState) {
        self.0.0.shared.delivery.polls.advance(iteration);
    }

    /// Reports that the application has left its loop. The next poll or loop starts with its unfinished records.
    pub fn end_iteration(&self, iteration: &IteratorState) {
        self.0.0.shared.delivery.polls.end_iteration(iteration);
    }

    /// Deals with the application's unfinished records, because it asks for more.
    fn resume(&self, iteration: Option<&IteratorState>) -> Result<()> {
        match self.0.shared().delivery.redelivery.resume(iteration)? {
            Resumption::Refetch(partitions) => self.0.refetch(partitions),
            Resumption::Close => self.0.begin_close(close_deadline(None)),
        }
        Ok(())
    }

    /// Starts the consumer for a poll or an iterator. Returns `Ok` for a closed or failed consumer, because the caller may
    /// have to wait for the last commits before it reports that.
    fn start_unless_closed(&self) -> Result<()> {
        match self.0.start_nowait() {
            Err(error) if error.kind() != ErrorKind::Closed && self.0.state() != State::Closing => Err(error),
            _ => Ok(()),
        }
    }

    /// Puts a batch back into the buffer, for when an interrupt kept it from reaching the application. Ignores records
    /// that are already requeued, belong to another consumer or were read before a seek.
    pub fn requeue(&self, batch: &Batch) {
        self.0.0.shared.delivery.polls.requeue(batch);
    }

    /// Like [`requeue`](Self::requeue), for one record.
    pub fn requeue_record(&self, record: &Record) {
        self.requeue(&Batch::new(record.consumer, None, vec![record.to_slice()]));
    }

    /// Like [`Consumer::commit_async`], for a binding that awaits the future even if the application does not. That
    /// wait does not pause the [`poll_timer`](Self::poll_timer).
    pub fn commit_in_background(
        &self,
        what: super::Commit<'_>,
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        self.0.commit_in_background(what, timeout)
    }

    /// Like [`commit_in_background`](Self::commit_in_background), but needs no task to await the result. Unless this
    /// returns an error, it calls `done` exactly once: on the engine's task, or during this call. `done` must neither
    /// block nor run application code.
    pub fn commit_with_callback(
        &self,
        what: super::Commit<'_>,
        timeout: Option<Duration>,
        done: impl FnOnce(Result<()>) + Send + 'static,
    ) -> Result<()> {
        self.0.commit_with_callback(what, timeout, done)
    }
}

/// A poll in progress.
pub struct Poll {
    consumer: Consumer,
    max: usize,
    _polling: PollGuard,
}

impl Poll {
    /// Dequeues the buffered records without waiting. Returns `None` if there are none.
    ///
    /// # Errors
    ///
    /// As for [`Consumer::poll`].
    pub fn try_next(&self) -> Result<Option<Batch>> {
        let found = self.consumer.shared().delivery.polls.try_next(self.max);
        self.consumer.rejoin_if_expired(found).map_err(|error| self.consumer.poll_error(error))
    }
}

impl fmt::Debug for Poll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Poll(of {:?})", self.consumer)
    }
}

/// Suspends the `max_poll_interval_ms` timer until it is dropped. See [`Driver::begin_wait`].
pub struct WaitGuard(#[allow(dead_code)] PollGuard);

impl fmt::Debug for WaitGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WaitGuard")
    }
}
