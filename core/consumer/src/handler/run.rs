//! The non-blocking interface for running handlers. Each language binding uses it to call handlers on its own threads
//! or tasks.

use std::any::Any;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::call::{Action, Failed, KeptError, Policy, Task, messages};
use super::dispatch::{CancelReason, Cancellation, Executor};
use super::errors::{Failure, redaction};
use super::scheduler::{Event, Outcome, Scheduler, Work};
use super::{Ordering, queue::Write};
use crate::batch::{Batch, Record, RecordId};
use crate::checkpoint::Checkpoint;
use crate::dead_letters::{Letters, loop_error};
use crate::delivery::{EngineRequests, HandlerView, Lease, PollGuard, RunOrder};
use crate::engine::{Message, Query};
use crate::error::{Error, ErrorKind, Result};
use crate::health::{Reason, Wording};
use crate::logging::{self, QuietMutex};
use crate::place::Place;
use crate::shared::Shared;
use crate::types::TopicPartition;

/// The state shared by a `Run`, its `Worker`s and its timer task.
pub(super) struct RunState {
    shared: Arc<Shared>,
    /// Lock this only while holding the delivery lock.
    scheduler: QuietMutex<Scheduler>,
    send: Box<dyn Fn(Message) + Send + Sync>,
    policy: Arc<Policy>,
}

impl RunState {
    fn with<T>(&self, operation: impl FnOnce(&mut Scheduler, &mut HandlerView<'_>) -> T) -> T {
        let mut report = None;
        let (result, requests) = self.shared.delivery.handlers.access(|view| {
            let mut scheduler = self.scheduler.lock();
            let result = scheduler.enter(view, operation);
            report = scheduler.take_report();
            result
        });
        if let Some(report) = report {
            report.publish(&self.shared.health);
        }
        if requests.rejoin || requests.commit || !requests.refetch.is_empty() {
            self.request(requests);
        }
        result
    }

    /// Like `with`, but does not update the scheduler, so that looking at it has no effect on any call.
    pub(super) fn inspect<T>(&self, look: impl FnOnce(&mut Scheduler, &mut HandlerView<'_>) -> T) -> T {
        let (result, _) = self.shared.delivery.handlers.access(|view| look(&mut self.scheduler.lock(), view));
        result
    }

    #[cold]
    fn request(&self, requests: EngineRequests) {
        for (partition, epoch) in requests.refetch {
            (self.send)(Message::Moved(partition, epoch));
        }
        if requests.commit {
            (self.send)(Message::CommitSoon);
        }
        if requests.rejoin {
            (self.send)(Message::Rejoin);
        }
    }

    /// The background task of a run. It lets the scheduler react to expired timers and to rebalances, even if all of
    /// the application's threads are busy in handlers, and waits for the dead-letter topic.
    async fn supervise(self: Arc<Self>, _wait_guard: PollGuard) {
        let mut requests = FuturesUnordered::new();
        requests.push(self.check_topic().boxed());
        loop {
            let changed = self.shared.delivery.lifecycle.changed();
            let (timer, writes) = self.with(|scheduler, view| {
                let timer = scheduler.tick(view);
                (timer, scheduler.take_writes())
            });
            for write in writes {
                requests.push(self.write(write).boxed());
            }

            let changed = match timer {
                ControlFlow::Break(()) => return,
                ControlFlow::Continue(None) => changed.left_future(),
                ControlFlow::Continue(Some(deadline)) => timeout_at(deadline, changed).map(drop).right_future(),
            };
            tokio::select! {
                biased;
                Some(()) = requests.next() => {}
                () = changed => {}
            }
        }
    }

    async fn check_topic(&self) {
        let Some(result) = self.ask_engine(None).await else { return };
        if result.is_ok() {
            // The engine ignores this if the consumer has already started.
            (self.send)(Message::Start);
        }
        self.with(|scheduler, view| scheduler.on_topic_checked(result, view));
    }

    async fn write(&self, Write { epoch, letters, cancellation }: Write) {
        let Some(Some(result)) = cancellation.run_until_cancelled(self.ask_engine(Some(letters))).await else { return };
        self.with(|scheduler, view| {
            // Writes are cancelled under this lock, so only this check is reliable.
            if !cancellation.is_cancelled() {
                scheduler.on_written(epoch, result, view);
            }
        });
    }

    /// Sends a request for the dead-letter topic. Returns `None` without such a topic, or if the consumer closes, as it
    /// does after a fatal error. That ends the run too.
    async fn ask_engine(&self, letters: Option<Letters>) -> Option<Result<()>> {
        let topic = self.policy.dead_letter_topic.clone()?;
        let (responder, response) = oneshot::channel();
        (self.send)(Message::Query(Query::DeadLetters(topic, letters, responder)));
        match response.await.ok()? {
            Err(error) if error.is_fatal() => {
                (self.send)(Message::Fail(error));
                None
            }
            result => Some(result),
        }
    }
}

/// An instruction from the scheduler to the caller of `Run::try_next`.
#[derive(Debug)]
pub enum RunEvent {
    /// The caller must execute this worker on a thread or task.
    Start(Worker),
    /// The caller must interrupt the worker with this id, if it still runs: its call timed out, its partition was taken
    /// away, or the consumer is closing or has failed.
    Cancel(u64),
    /// The run has ended normally, and the consumer is closed.
    End,
}

/// One use of handlers to consume records, from its start to its end. It yields the workers to execute. See
/// [`Driver::run`](crate::driver::Driver::run). Dropping it [aborts](Self::abort) it.
pub struct Run(Arc<RunState>);

impl Run {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        policy: Policy,
        send: impl Fn(Message) + Send + Sync + 'static,
    ) -> Result<Self> {
        let delivery = &shared.delivery;
        let policy = Arc::new(policy);
        if let Some(topic) = &policy.dead_letter_topic {
            let matches =
                delivery.subscription.pattern().is_some_and(|subscribed| subscribed.pattern.matches(topic.as_str()));
            if matches || delivery.subscription.topics().contains(topic) {
                return Err(loop_error(&shared.settings, topic));
            }
        }

        let order = match policy.options.ordering {
            Ordering::Partition if policy.has_checkpoints => RunOrder::FromCheckpoints,
            Ordering::Partition => RunOrder::ByOffset,
            _ => RunOrder::Any,
        };
        let has_group = shared.settings.group_id().is_some();
        let refetch = delivery.handlers.attach(order, has_group, policy.dead_letter_topic.clone())?;

        let state = Arc::new(RunState {
            shared: shared.clone(),
            policy: policy.clone(),
            scheduler: QuietMutex::new(Scheduler::new(shared.clone(), policy)),
            send: Box::new(send),
        });
        let has_handler_timeout = state.policy.options.handler_timeout.is_some();
        delivery.handlers.access(|view| view.activity().has_handler_timeout = has_handler_timeout);
        state.request(EngineRequests { refetch, ..EngineRequests::default() });

        let wait_guard = delivery.polls.begin_wait();
        shared.environment.runtime.spawn(state.clone().supervise(wait_guard));
        Ok(Self(state))
    }

    /// Returns the next event. After `None`, wait for [`Driver::changed`](crate::driver::Driver::changed).
    ///
    /// # Errors
    ///
    /// Once the last worker has ended: [`ErrorKind::HandlerFailed`] after [`Action::Fail`]; [`ErrorKind::InvalidState`] if
    /// a worker was dropped, the run was aborted or too many cancelled calls never returned; the error of a dead
    /// letter that cannot be written; the consumer's fatal error.
    pub fn try_next(&self) -> Result<Option<RunEvent>> {
        let Some(event) = self.0.with(Scheduler::next_event) else { return Ok(None) };
        let event = match event {
            Event::Start(cancellation, work) => {
                RunEvent::Start(Worker { run: self.0.clone(), cancellation, work, last_failure: Weak::new() })
            }
            Event::Cancel(id) => RunEvent::Cancel(id),
            Event::End(result) => {
                result?;
                RunEvent::End
            }
        };
        Ok(Some(event))
    }

    /// Like [`try_next`](Self::try_next), but returns only the worker id of the next [`RunEvent::Cancel`], and leaves all
    /// other events pending.
    pub fn next_cancellation(&self) -> Option<u64> {
        self.0.with(Scheduler::next_cancellation)
    }

    /// Call this if a rebalance callback fails, before its event ends. Returns true if it is an assignment callback that has
    /// met an outage. The run then repeats it after a backoff, so end the event as if the callback had returned.
    pub fn wait_out_callback(&self, failure: &Failure) -> bool {
        let RunState { shared, policy, .. } = &*self.0;
        let retry = policy.retry_of(failure);
        if !retry.is_outage() {
            return false;
        }
        let Some(outage) = shared.delivery.notifications.report_outage() else { return false };

        if outage.failures.is_power_of_two() {
            logging::warn!(
                target: "cursus_consumer::handlers",
                "the assignment callback has failed on attempt {}, because a dependency is unavailable. Its partitions wait \
                 until it succeeds: {}",
                outage.failures,
                redaction::cause(&failure.cause, std::iter::empty())
            );
        }
        let delay = policy.wait_delay(retry, outage.failures - 1, &*shared.environment.randomness);
        let state = Arc::downgrade(&self.0);
        shared.environment.runtime.spawn(async move {
            sleep(delay).await;
            if let Some(state) = state.upgrade() {
                state.shared.delivery.notifications.allow_repeat();
            }
        });
        true
    }

    /// Declares that the workers run on the same event loop as the calls of [`try_next`](Self::try_next). Time in which that
    /// loop is blocked then does not count towards the handler timeout. Keep calling `try_next` while a rebalance callback
    /// runs.
    pub fn watch_event_loop(&self) {
        self.0.with(|scheduler, _| scheduler.watch_event_loop());
    }

    /// Declares that worker processes make the calls, for the diagnosis of a slow service.
    pub fn declare_processes(&self) {
        self.0.inspect(|scheduler, _| scheduler.probe().executor = Executor::Processes);
    }

    /// Says why no worker process can take a call, or with `None` that one can. Meanwhile the consumer is not ready.
    /// The monitoring server shows the reason, so it must not quote an error's message.
    pub fn set_worker_wait(&self, reason: Option<String>) {
        self.0.inspect(|scheduler, view| scheduler.set_worker_wait(reason, view));
    }

    /// Declares that the workers are Rust tasks.
    pub(crate) fn watch_tasks(&self) {
        self.0.inspect(|scheduler, _| scheduler.probe().executor = Executor::Tasks);
    }

    pub(super) fn downgrade(&self) -> Weak<RunState> {
        Arc::downgrade(&self.0)
    }

    /// Ends the run immediately, and marks its workers as cancelled. The next run or poll starts at the first unfinished record
    /// of each partition.
    pub fn abort(&self) {
        self.0.with(|scheduler, _| scheduler.abort());
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.abort();
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Run")
    }
}

/// A sequence of handler calls for one thread or task to execute. Call [`begin`](Self::begin), then perform each action
/// and [`finish`](Self::finish) it, until the action is [`Action::Exit`]. Dropping a worker earlier ends the run with an
/// error, unless the worker was cancelled.
pub struct Worker {
    run: Arc<RunState>,
    cancellation: Cancellation,
    work: Work,
    last_failure: Weak<Failed>,
}

impl Worker {
    /// Returns the id that [`RunEvent::Cancel`] refers to.
    pub fn id(&self) -> u64 {
        self.work.slot.worker
    }

    /// Returns the current action.
    #[inline]
    pub fn action(&self) -> Action {
        self.work.item.action
    }

    /// Call this before the first action, and after the worker has yielded to its event loop. Returns the action to
    /// perform, and starts the handler timeout. A seek, pause or rebalance during the wait may have replaced the worker's
    /// record or batch.
    pub fn begin(&mut self) -> Action {
        if matches!(self.action(), Action::Handle | Action::Load) || self.is_cancelled() {
            self.pass_outcome(Outcome::NotStarted)
        } else {
            self.action()
        }
    }

    /// Stops the handler timeout until the next `begin` or `finish`. Call it before the worker yields or runs other
    /// callbacks, so that a record cannot time out before its handler is called. With a rate limit, call it only
    /// between `finish` and `begin`.
    pub fn suspend(&self) {
        if self.work.claimed > 0 {
            self.work.suspended_at.get_or_init(Instant::now);
        }
        let policy = &self.run.policy;
        if self.has_watched_lease()
            || policy.options.handler_timeout.is_some()
            || policy.options.max_calls_per_second.is_some()
        {
            self.run.with(|scheduler, view| scheduler.suspend(self.work.slot, view));
        }
    }

    /// Whether the worker has a lease that the run's background task ends if a call is slow.
    #[inline]
    pub(crate) fn has_watched_lease(&self) -> bool {
        self.work.lease.is_some() && self.run.policy.watches_leases()
    }

    /// Pauses or resumes the timeout of the running call, which is waiting for a thread. Such a call is no overrun either.
    /// The next call starts unpaused.
    pub fn set_timeout_paused(&self, is_paused: bool) {
        if is_paused {
            self.run.with(|scheduler, view| scheduler.pause_timeout(self.work.slot, view));
        } else {
            self.run.with(|scheduler, view| scheduler.resume_timeout(self.work.slot, view));
        }
    }

    /// Reports the result of the current action, and returns the next. A cancelled call never counts as a success.
    #[inline]
    pub fn finish(&mut self, succeeded: bool) -> Action {
        if succeeded && let Some(lease) = &self.work.lease {
            let next = lease.claim();
            if next.is_some() {
                self.work.claimed += 1;
                return Action::Handle;
            }
        }
        self.last_failure = Weak::new();
        if succeeded {
            self.pass_outcome(Outcome::Succeeded)
        } else {
            self.fail(Failure::unlocated("no cause was given"))
        }
    }

    /// Reports the checkpoint that [`Action::Load`] has found, and returns the next action. Text that is no checkpoint
    /// ends the run. Report an error as for a handler call.
    #[cold]
    pub fn finish_load(&mut self, checkpoint: Option<&str>) -> Action {
        self.last_failure = Weak::new();
        let loaded = checkpoint.map(str::parse).transpose();
        self.pass_outcome(Outcome::Loaded(Box::new(loaded)))
    }

    /// Like `finish(false)`, with the cause of the failure and whether to retry the call.
    /// [`KeptErrors::fail`](super::KeptErrors::fail) also keeps the application's error object.
    #[cold]
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn fail(&mut self, failure: Failure) -> Action {
        self.report_failure(&failure, None)
    }

    pub(super) fn report_failure(&mut self, failure: &Failure, kept: Option<KeptError>) -> Action {
        let batch = self.batch();
        let values = batch.iter().map(|record| record.value());
        // A call that has timed out often fails with a timeout of its own, which is no sign of an outage.
        let retry = if self.has_timed_out() { failure.retry } else { self.run.policy.retry_of(failure) };
        let failed = Arc::new(Failed { kept, retry, ..Failed::new(failure, values) });
        self.last_failure = Arc::downgrade(&failed);
        self.pass_outcome(Outcome::Failed(failed))
    }

    /// Ends the run because the current call has panicked, and names the panic in the log and in health checks.
    pub(crate) fn fail_with_panic(mut self, payload: &(dyn Any + Send)) {
        let batch = self.batch();
        let text = redaction::cause(messages::panic_message(payload), batch.iter().map(|record| record.value()));
        let (caller, position) = match self.action() {
            Action::Load => ("loading the checkpoint", format!("for {}", self.partition())),
            Action::Report => ("the failure callback", messages::batch_position(&batch)),
            _ => ("the handler", messages::batch_position(&batch)),
        };
        let reason = Reason::new(|wording| match wording {
            Wording::Full => format!("{caller} panicked {position}: {text}"),
            Wording::Public => format!("{caller} panicked {position}. The message is in the log"),
        });
        logging::error!(target: "cursus_consumer::handlers", "{}", reason.text(Wording::Full));
        self.pass_outcome(Outcome::Dropped(Some(Box::new(reason))));
    }

    /// Returns true if the call that has just failed waits for earlier records before it is reported.
    pub fn is_failure_waiting(&self) -> bool {
        self.last_failure.strong_count() > 0 && self.failed().map(Arc::as_ptr) != Some(self.last_failure.as_ptr())
    }

    /// The failure that the action `Report` or `Fail` is about.
    pub(super) fn failed(&self) -> Option<&Arc<Failed>> {
        self.work.item.failed.as_ref()
    }

    fn pass_outcome(&mut self, outcome: Outcome) -> Action {
        if self.action() != Action::Exit {
            match self.run.with(|scheduler, view| scheduler.on_outcome(&self.work, outcome, view)) {
                Some(work) => self.work = work,
                None => self.work.item.action = Action::Exit,
            }
        }
        self.action()
    }

    /// Returns the current record, or the first record of the current batch.
    ///
    /// # Panics
    ///
    /// May panic for a [load](Self::is_load), which needs no record.
    #[inline]
    pub fn record(&self) -> Record {
        match self.leased() {
            Some((lease, index)) => lease.record(index),
            None => Record::first_of(self.run.shared.delivery.consumer_id, self.work.item.slices[0].clone()),
        }
    }

    /// Identifies [`record`](Self::record), without the cost of sharing its frame.
    #[inline]
    pub fn record_id(&self) -> RecordId {
        let first = &self.work.item.slices[0];
        match self.leased() {
            Some((lease, index)) => lease.part().id(index),
            None => RecordId::new(first, first.records.start),
        }
    }

    /// Returns the current record as an index into a lease, if the worker claimed it from one. A binding can then share
    /// the lease among its record objects. The binding must not claim records from the lease itself.
    #[inline]
    pub fn leased(&self) -> Option<(&Lease, usize)> {
        self.work.lease.as_deref().zip(self.work.claimed.checked_sub(1))
    }

    /// Returns the current batch, whose records belong to one partition, or the current record as a batch. A load has an
    /// empty one.
    pub fn batch(&self) -> Batch {
        let slices = if self.is_load() {
            Vec::new()
        } else if self.work.claimed > 0 {
            vec![self.record().to_slice()]
        } else {
            self.work.item.slices.to_vec()
        };
        Batch::new(self.run.shared.delivery.consumer_id, self.work.member.clone(), slices)
    }

    /// Returns the partition of the current record, batch or load.
    pub fn partition(&self) -> &TopicPartition {
        self.work.item.partition()
    }

    /// Returns true for [`Action::Load`], and for the [`Action::Fail`] of a load.
    pub fn is_load(&self) -> bool {
        matches!(self.work.item.task, Task::Load(_))
    }

    /// In a handler call of a run with checkpoints, returns the checkpoint to store with the batch.
    #[inline]
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        Some(self.work.checkpoints.as_ref()?.next)
    }

    /// In such a call, returns the checkpoint that the destination must still have, unless it must have none.
    #[inline]
    pub fn previous_checkpoint(&self) -> Option<Checkpoint> {
        self.work.checkpoints.as_ref()?.previous
    }

    /// Returns the number of the current or last attempt, starting at 1.
    #[inline]
    pub fn attempt(&self) -> u32 {
        self.work.item.attempt
    }

    /// Returns the time since the current record or batch first had to wait for an unavailable dependency or the failure
    /// budget, or zero.
    #[inline]
    pub fn waited(&self) -> Duration {
        self.work.item.waited()
    }

    /// Returns true if the handler has failed on the current record or batch before, even if that spent no attempt.
    #[inline]
    pub fn is_retry(&self) -> bool {
        self.work.item.is_retry
    }

    /// Returns the cause for [`Action::Report`] or [`Action::Fail`] if the last attempt timed out. Otherwise returns
    /// `None`, and [`KeptErrors`](super::KeptErrors) has the cause.
    ///
    /// Without `KeptErrors`, `None` means that the cause is the error of this worker's previous call. If it is that of
    /// another call, this returns its text as an [`ErrorKind::HandlerFailed`].
    pub fn timeout_error(&self) -> Option<Error> {
        let failed = self.failed()?;
        if failed.kept.is_some() || std::ptr::eq(self.last_failure.as_ptr(), Arc::as_ptr(failed)) {
            return None;
        }
        let kind = if failed.is_timeout { ErrorKind::TimedOut } else { ErrorKind::HandlerFailed };
        Some(Error::new(kind, failed.cause.to_string()))
    }

    /// Returns true if the current call should return as soon as possible.
    pub fn is_cancelled(&self) -> bool {
        self.cancellation.reason().is_some()
    }

    /// Returns true if the worker was cancelled because its call has exceeded the handler timeout.
    pub fn has_timed_out(&self) -> bool {
        self.cancellation.reason() == Some(CancelReason::TimedOut)
    }

    /// Says where the call was when it timed out, for the log and the dead letter. That has no effect once the call has
    /// returned or was abandoned.
    pub fn set_timeout_place(&self, place: Place) {
        self.cancellation.set_place(place);
    }

    /// Returns why the worker was cancelled, if it was: [`ErrorKind::TimedOut`] for the handler timeout,
    /// [`ErrorKind::Rebalancing`] for a lost partition, [`ErrorKind::Closed`] for a close, the end of a stop's time or a
    /// fatal error, and [`ErrorKind::InvalidState`] for an aborted run.
    pub fn cancellation_error(&self) -> Option<Error> {
        Some(match self.cancellation.reason()? {
            CancelReason::TimedOut => {
                Error::new(ErrorKind::TimedOut, messages::timeout_message(&self.run.policy, &self.run.shared.settings))
            }
            CancelReason::PartitionLost => {
                let partition = self.work.item.partition();
                let message = format!("the call was cancelled, because {partition} is no longer assigned");
                Error::rebalancing(message, vec![partition.clone()], Vec::new())
            }
            CancelReason::Closing => {
                Error::new(ErrorKind::Closed, "the call was cancelled, because the consumer is closing")
            }
            CancelReason::Aborted => {
                Error::new(ErrorKind::InvalidState, "the call was cancelled, because its run was aborted")
            }
        })
    }

    /// Returns a token that is cancelled with the worker.
    pub fn cancellation(&self) -> CancellationToken {
        self.cancellation.token.clone()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.pass_outcome(Outcome::Dropped(None));
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.work.item.task {
            Task::Call => write!(f, "Worker({}: {:?} {:?})", self.id(), self.action(), self.record()),
            Task::Load(load) => write!(f, "Worker({}: {:?} {})", self.id(), self.action(), load.partition),
        }
    }
}
