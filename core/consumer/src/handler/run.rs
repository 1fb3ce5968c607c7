//! The non-blocking interface for running handlers. Each language binding uses it to call handlers on its own threads
//! or tasks.

use std::any::Any;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock, Weak};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::time::{Duration, Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::Ordering;
use super::call::{
    Action, CallResult, CheckedOutput, Failed, Input, KeptError, OutputTopic, Policy, Returned, Task, messages,
};
use super::dispatch::{CancelReason, Cancellation, Executor};
use super::errors::{Failure, redaction};
use super::scheduler::{Event, Outcome, Scheduler, Work};
use crate::batch::{Batch, Record, RecordId};
use crate::checkpoint::Checkpoint;
use crate::delivery::{EngineRequests, HandlerView, Lease, PollGuard, RunOrder};
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::health::{Reason, Wording};
use crate::logging::{self, QuietMutex};
use crate::output::Output;
use crate::place::Place;
use crate::shared::Shared;
use crate::types::TopicPartition;
use crate::writer::{Digest, TopicFacts};

/// The state shared by a `Run`, its `Worker`s and its timer task.
pub(super) struct RunState {
    shared: Arc<Shared>,
    /// Lock this only while holding the delivery lock.
    scheduler: QuietMutex<Scheduler>,
    pub(super) send: Box<dyn Fn(Message) + Send + Sync>,
    pub(super) policy: Arc<Policy>,
    /// One entry for each of the policy's destinations. It is set before the first call.
    pub(super) topic_facts: OnceLock<Vec<TopicFacts>>,
}

impl RunState {
    pub(super) fn with<T>(&self, operation: impl FnOnce(&mut Scheduler, &mut HandlerView<'_>) -> T) -> T {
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
    /// the application's threads are busy in handlers, and waits for the writes.
    async fn supervise(self: Arc<Self>, _wait_guard: PollGuard) {
        let mut requests = FuturesUnordered::new();
        requests.push(self.check_destinations().boxed());
        loop {
            let changed = self.shared.delivery.lifecycle.changed();
            let (timer, letters, outputs, searches) = self.with(|scheduler, view| {
                let timer = scheduler.tick(view);
                (timer, scheduler.take_writes(), scheduler.take_output_writes(), scheduler.take_position_searches())
            });
            for write in letters {
                requests.push(self.write_letters(write).boxed());
            }
            for search in searches {
                requests.push(self.find_position(search).boxed());
            }
            for write in outputs {
                requests.push(self.write_outputs(write).boxed());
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
        for destination in &policy.destinations {
            let topic = &destination.topic;
            let matches =
                delivery.subscription.pattern().is_some_and(|subscribed| subscribed.pattern.matches(topic.as_str()));
            if matches || delivery.subscription.topics().contains(topic) {
                return Err(destination.loop_error(&shared.settings));
            }
        }

        let order = match policy.options.ordering {
            Ordering::Partition if policy.has_checkpoints => RunOrder::FromCheckpoints,
            Ordering::Partition => RunOrder::ByOffset,
            _ => RunOrder::Any,
        };
        let has_group = shared.settings.group_id().is_some();
        let refetch = delivery.handlers.attach(order, has_group, policy.destinations.clone())?;

        let state = Arc::new(RunState {
            shared: shared.clone(),
            policy: policy.clone(),
            scheduler: QuietMutex::new(Scheduler::new(shared.clone(), policy)),
            send: Box::new(send),
            topic_facts: OnceLock::new(),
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
    /// letter or an output that cannot be written; [`ErrorKind::InvalidArgument`] for a result that is no output; the consumer's fatal error.
    pub fn try_next(&self) -> Result<Option<RunEvent>> {
        let Some(event) = self.0.with(Scheduler::next_event) else { return Ok(None) };
        let event = match event {
            Event::Start(cancellation, work) => RunEvent::Start(Worker {
                run: self.0.clone(),
                cancellation,
                work,
                last_failure: Weak::new(),
                result: CallResult::Nothing,
            }),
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
    result: CallResult,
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
            self.result = CallResult::Nothing;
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
        if !succeeded {
            self.fail(Failure::unlocated("no cause was given"))
        } else if let CallResult::Nothing = self.result {
            self.pass_outcome(Outcome::Succeeded)
        } else {
            self.pass_result()
        }
    }

    fn pass_result(&mut self) -> Action {
        let outcome = match std::mem::take(&mut self.result) {
            CallResult::Nothing => Outcome::Succeeded,
            CallResult::Outputs(outputs) => {
                let digest = self.run.policy.options.exactly_once.then(|| self.digest(&outputs));
                Outcome::Returned(Box::new(Returned::new(outputs, digest)))
            }
            CallResult::Refused(cause) => {
                let failed = Arc::new(Failed::refusal(&cause));
                self.last_failure = Arc::downgrade(&failed);
                Outcome::Failed(failed)
            }
            CallResult::Mistake(message) => {
                Outcome::Mistaken(Box::new(Error::new(ErrorKind::InvalidArgument, message)))
            }
        };
        self.pass_outcome(outcome)
    }

    fn digest(&self, outputs: &[CheckedOutput]) -> Digest {
        let input = &self.work.item.slices[0];
        let payload = input.frame.batch.payload(input.records.start);
        let topics = &self.run.policy.output_topics;
        let routes = outputs.iter().flat_map(|output| [topics[output.topic].as_str().as_bytes(), output.event.key()]);
        Digest::of([payload.key, payload.value].into_iter().chain(routes))
    }

    /// Returns true if the run writes the handler's results to a topic.
    #[inline]
    pub fn has_output_topic(&self) -> bool {
        !self.run.policy.output_topics.is_empty()
    }

    /// Adds an output to the current handler call. It is written only if that call then succeeds.
    ///
    /// If a broker would refuse or damage the output, `finish(true)` fails the call permanently, and
    /// [`timeout_error`](Self::timeout_error) has the cause. If its topic is no output topic, `finish(true)` ends the run.
    pub fn add_output(&mut self, output: Output) {
        if self.action() != Action::Handle {
            return;
        }
        let RunState { policy, shared, topic_facts, .. } = &*self.run;
        let is_chosen = |topic: &cursus_wire::Topic| output.topic().is_none_or(|name| name == topic.as_str());
        let Some(index) = policy.output_topics.iter().position(is_chosen) else {
            let message = messages::undeclared_topic(output.topic(), &self.batch(), policy, &shared.settings);
            return self.note_mistake(message);
        };

        let topic = OutputTopic {
            index,
            name: &policy.output_topics[index],
            facts: topic_facts.get().expect("no call starts before the check")[index],
            checks_replication: policy.options.output_replication_check,
        };
        let first = &self.work.item.slices[0];
        let key = if policy.batching.is_some() { &[] } else { first.frame.batch.payload(first.records.start).key };
        let input = Input { key, partition: first.partition.partition };
        self.result.add(topic.check(output, input, &shared.settings));
    }

    /// Makes `finish(true)` end the run, because the handler has returned something that is no output. `found` names its
    /// type, as in "a dict".
    #[cold]
    pub fn reject_result(&mut self, found: &str, remedy: &str) {
        if self.action() == Action::Handle {
            let position = messages::batch_position(&self.batch());
            let option = self.run.shared.settings.spelled("output_topic");
            let message =
                format!("the handler returned {found} {position}, which cannot be written to {option}: {remedy}");
            self.note_mistake(message);
        }
    }

    #[cold]
    fn note_mistake(&mut self, message: String) {
        // `finish` would otherwise take the lease's next record, which finishes this one.
        if self.work.lease.is_some() {
            self.run.with(|_, view| view.revoke_leases(None));
        }
        self.result = CallResult::Mistake(message);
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
        self.result = CallResult::Nothing;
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

    /// Returns the cause for [`Action::Report`] or [`Action::Fail`] if the last attempt timed out, or as an
    /// [`ErrorKind::InvalidArgument`] if the run has refused one of its outputs. Otherwise returns `None`, and [`KeptErrors`](super::KeptErrors) has the cause.
    ///
    /// Without `KeptErrors`, `None` means that the cause is the error of this worker's previous call. If it is that of
    /// another call, this returns its text as an [`ErrorKind::HandlerFailed`].
    pub fn timeout_error(&self) -> Option<Error> {
        let failed = self.failed()?;
        if failed.is_refusal {
            return Some(Error::new(ErrorKind::InvalidArgument, failed.cause.to_string()));
        }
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
