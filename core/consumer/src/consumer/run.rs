//! Runs handlers as tasks of an async executor.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;

use futures_util::{FutureExt, future::join};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::callbacks::WaitOut;
use super::handler::CONTEXT;
use super::{Cause, Consumer, Handler, HandlerError};
use crate::batch::{Record, Slice};
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{Job, KeptErrors, Policy, Run, RunEvent, RunOptions};
use crate::logging;
use crate::types::TopicPartition;

/// The task that handles one partition. [`Consumer::run_on`] passes it to the application's executor.
pub type Worker = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The error returned by [`Consumer::run`].
#[derive(Debug)]
pub enum RunError<E> {
    /// A handler failed. The record is delivered again, unless the application seeks in its partition.
    Handler {
        /// The partition of the record on which the handler failed.
        partition: TopicPartition,
        /// The offset of the record on which the handler failed.
        offset: u64,
        /// The error that the handler returned.
        error: E,
    },
    /// The consumer failed or could not run handlers.
    Consumer(Error),
}

impl<E: fmt::Display> fmt::Display for RunError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handler { partition, offset, error } => {
                write!(f, "the handler failed at offset {offset} of {partition}: {error}")
            }
            Self::Consumer(error) => write!(f, "{error}"),
        }
    }
}

impl<E: std::error::Error + 'static> std::error::Error for RunError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Handler { error, .. } => Some(error),
            Self::Consumer(error) => Some(error),
        }
    }
}

impl Consumer {
    /// Calls `handler` for every record. Returns once the consumer has been stopped or closed through a clone.
    ///
    /// **Most programs should use [`run_with`](Self::run_with),** which adds concurrency, retries, dead letters, batches
    /// and timeouts. It also suits a handler that returns `anyhow::Result`, `eyre::Result` or a boxed error. Those are
    /// not standard errors, so neither is this method's [`RunError`], and `run(handler).await?` does not compile. Write
    /// `run_with(RunOptions::default(), Handler::each_record(handler)).await?` instead.
    ///
    /// Records are handled one at a time, and those of a partition in order. A record is
    /// processed when its handler returns `Ok`. Processed records are committed every `auto_commit_interval_ms`, sooner
    /// after a rebalance, and at close, in every commit mode. The run starts at each partition's first
    /// record that is unfinished under the commit mode. With auto-commit, it finishes the last poll's records as the
    /// next poll would.
    ///
    /// A rebalance cancels the handlers of revoked partitions at their next `await`, and waits for them before it
    /// starts on the new assignment. Close cancels all handlers and waits for them until its timeout. Unfinished
    /// records are redelivered. After a stop or a graceful revocation, a handler may finish its current
    /// record first. If handlers are running and none returns for `max_poll_interval_ms`, the consumer leaves the
    /// group.
    ///
    /// While handlers run, polls, iterators and a second `run` are rejected. A seek discards the partition's queued
    /// records and, unless its target is the position, the current record. [`Commit::All`](crate::Commit::All) commits the processed
    /// records.
    ///
    /// Workers are spawned on the current runtime, in the caller's `tracing` span. They yield between calls, but if the
    /// engine shares that runtime, a call that blocks its thread for seconds delays heartbeats. Use another runtime or
    /// [`run_on`](Self::run_on) for such handlers.
    ///
    /// # Errors
    ///
    /// - [`RunError::Handler`] if a handler fails. The other handlers finish their current records first. The next
    ///   `run` or `poll` resumes at the failed record.
    /// - [`RunError::Consumer`] with the consumer's fatal error, or with [`ErrorKind::InvalidState`] without a group,
    ///   during another run or poll, or outside a tokio runtime.
    /// - [`RunError::Consumer`] with the error of a [rebalance callback](Self::on_assigned). The handlers are cancelled.
    ///
    /// # Panics
    ///
    /// A handler's panic propagates to the caller. The log and [`health`](Self::health) name it.
    /// [`Handler::catch_panics`] makes it a failed call of `run_with` instead.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the handlers. Their unfinished records are delivered again.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.run(|record| async move { std::str::from_utf8(record.value()).map(|text| println!("{text}")) }).await?;
    /// # Ok(()) }
    /// ```
    pub async fn run<H, F, E>(&self, handler: H) -> Result<(), RunError<E>>
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let runtime = current_runtime().map_err(RunError::Consumer)?;
        let run = self.start_plain_run(Policy::sequential(self.settings())).map_err(RunError::Consumer)?;
        let spawn = |_, task| drop(runtime.spawn(task));
        dispatch(self, run, Handler::records(handler), spawn).await.map_err(run_error)
    }

    /// Like [`run`](Self::run), on an executor of your choice. `spawn` receives one worker per partition and
    /// assignment. It must schedule the worker to run to completion, and return without waiting for it.
    ///
    /// Unlike `run`, it handles all partitions at once, never abandons a call, and still handles queued records after a
    /// pause.
    ///
    /// # Errors
    ///
    /// As for `run`, and [`RunError::Consumer`] with [`ErrorKind::InvalidState`] if a worker is dropped before it
    /// completes.
    pub async fn run_on<S, H, F, E>(&self, spawn: S, handler: H) -> Result<(), RunError<E>>
    where
        S: Fn(Worker) + Send,
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let run = self.start_plain_run(Policy::partition_workers(self.settings())).map_err(RunError::Consumer)?;
        let (sender, tasks) = unbounded_channel();
        let send = move |source, task| drop(sender.send(PartitionTask { source, task }));
        let dispatched = dispatch(self, run, Handler::records(handler), send);
        let (result, ()) = join(dispatched, run_on_workers(self, spawn, tasks)).await;
        result.map_err(run_error)
    }

    fn start_plain_run(&self, policy: Policy) -> Result<Run> {
        self.check_group("a handler")?;
        let unused = self.settings().run_option_names().join(", ");
        if !unused.is_empty() {
            logging::warn!(
                target: "cursus_consumer::handlers",
                "the run options among the settings ({unused}) have no effect on `run` and `run_on`: use `run_with`"
            );
        }
        self.driver().start_run(policy)
    }

    /// Calls a [`Handler`] for every record or batch, with a choice of ordering, concurrency, retries, a timeout and a
    /// dead-letter topic. Returns once the consumer has been [stopped](Self::stop) or closed through a clone.
    ///
    /// Each partition is committed up to its first unfinished record. A pause takes effect immediately, and no group is
    /// required. Rebalances and spans are as for [`run`](Self::run).
    ///
    /// The run cancels a call by dropping its future, at a rebalance, a timeout or a close. The libraries that the
    /// handler uses must be safe to cancel at any `await`. With PostgreSQL, sqlx is only from version 0.9.1.
    ///
    /// # Errors
    ///
    /// [`HandlerError::Failed`] after the last retry, unless a [failure callback](Handler::on_failure) or the
    /// [dead-letter topic](RunOptions::dead_letter_topic) takes the records. [`HandlerError::Consumer`] for invalid
    /// options, a dead-letter topic that cannot be written to, and as for `run`.
    ///
    /// # Panics
    ///
    /// A handler's panic propagates to the caller, unless the handler has [`catch_panics`](Handler::catch_panics).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the handlers. Delivery resumes at the first unfinished record of each partition.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::{Consumer, Handler, Ordering, Record, RunOptions};
    ///
    /// async fn save(record: Record) -> anyhow::Result<()> {
    ///     println!("{}", str::from_utf8(record.value())?);
    ///     Ok(())
    /// }
    ///
    /// async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    ///     let options = RunOptions::default().ordering(Ordering::Key).dead_letter_topic("orders.failed");
    ///     let result = consumer.run_with(options, Handler::each_record(save)).await;
    ///     // After a failure, this commits the finished records.
    ///     consumer.close(None).await;
    ///     Ok(result?)
    /// }
    /// ```
    pub async fn run_with<T, H, F, E>(
        &self,
        options: RunOptions,
        handler: Handler<T, H, E>,
    ) -> Result<(), HandlerError<E>>
    where
        T: Send + 'static,
        H: Fn(T) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let runtime = current_runtime()?;
        let run = self.driver().run(&options, handler.batching, handler.on_failure.is_some())?;
        dispatch(self, run, handler, |_, task| drop(runtime.spawn(task))).await
    }
}

fn run_error<E>(error: HandlerError<E>) -> RunError<E> {
    match error {
        HandlerError::Failed { records, cause: Cause::Error(error), .. } => {
            let failed = &records.slices()[0];
            RunError::Handler { partition: failed.partition.clone(), offset: failed.first_offset(), error }
        }
        HandlerError::Failed { cause: Cause::TimedOut(error), .. } | HandlerError::Consumer(error) => {
            RunError::Consumer(error)
        }
    }
}

/// A job's task, on the way to its partition's worker.
struct PartitionTask {
    /// The slice of the job's first record, which identifies its partition and assignment epoch.
    source: Slice,
    task: Worker,
}

/// Runs each handler task on the `Worker` of its partition and assignment epoch, spawning that worker on first use.
/// Returns when `tasks` is closed and all workers have exited.
async fn run_on_workers(consumer: &Consumer, spawn: impl Fn(Worker), mut tasks: UnboundedReceiver<PartitionTask>) {
    let delivery = &consumer.shared().delivery;
    let tracker = TaskTracker::new();
    let mut workers = BTreeMap::new();
    let mut version = None;
    loop {
        let changed = delivery.lifecycle.changed();
        let (current, _) = delivery.handlers.access(|view| view.version());
        if version != Some(current) {
            version = Some(current);
            workers.retain(|(partition, epoch), _| delivery.offsets.is_current(partition, *epoch));
        }

        let next = tokio::select! {
            biased;
            next = tasks.recv() => next,
            () = changed => continue,
        };
        let Some(PartitionTask { source, task }) = next else { break };

        let worker = workers.entry((source.partition, source.epoch)).or_insert_with(|| {
            let (sender, mut tasks) = unbounded_channel::<Worker>();
            spawn(Box::pin(tracker.track_future(async move {
                while let Some(task) = tasks.recv().await {
                    task.await;
                }
            })));
            sender
        });
        // If the executor has dropped the worker, the send fails and drops the task, which ends the run with an error.
        drop(worker.send(task));
    }

    drop(workers);
    tracker.close();
    tracker.wait().await;
}

fn current_runtime() -> Result<Handle> {
    let message = "run and run_with need a tokio runtime: await them inside one, or use run_on with another executor";
    Handle::try_current().map_err(|_| Error::new(ErrorKind::InvalidState, message))
}

/// Why a job's task ends the run.
enum WorkerEnd<E> {
    Failed(HandlerError<E>),
    /// The job comes along, so that the run cannot end before the panic has reached its caller.
    Panicked(Box<Job>, Box<dyn Any + Send>),
}

/// Spawns a task for each `Job` (a sequence of handler calls) until the run ends. `spawn` also receives the slice of
/// the job's first record, which identifies its partition and assignment epoch.
async fn dispatch<T, H, F, E>(
    consumer: &Consumer,
    run: Run,
    handler: Handler<T, H, E>,
    mut spawn: impl FnMut(Slice, Worker),
) -> Result<(), HandlerError<E>>
where
    T: Send + 'static,
    H: Fn(T) -> F + Send + Sync + 'static,
    F: Future<Output = std::result::Result<(), E>> + Send + 'static,
    E: Send + 'static,
{
    run.watch_tasks();
    let run = Arc::new(run);
    let handler = Arc::new(handler);
    let wait_out: WaitOut = {
        // A callback may outlive this future, whose drop must abort the run.
        let run = Arc::downgrade(&run);
        let handler = handler.clone();
        Arc::new(move |error| {
            run.upgrade().is_some_and(|run| run.wait_out_callback(&handler.classifier.classify_callback(error)))
        })
    };
    let mut failure = None;
    let errors = Arc::new(KeptErrors::default());
    let (report, mut reports) = unbounded_channel();
    let result = loop {
        let changed = consumer.shared().delivery.lifecycle.changed();
        if let Some(dispatcher) = consumer.dispatcher()
            && let Err(error) = dispatcher.step_run(&run, &wait_out)
        {
            return Err(failure.unwrap_or(error.into()));
        }
        let event = run.try_next();
        let report_received = match event {
            Ok(Some(RunEvent::Start(mut job))) => {
                let source = job.record().slice;
                let handler = handler.clone();
                let report = report.clone();
                let errors = errors.clone();
                let shared = Arc::clone(consumer.shared());
                let task = async move {
                    let cancellation = job.cancellation();
                    let result = {
                        // Pinned here, because a debug build reserves stack for every move of the handler's future.
                        let calls = pin!(handler.perform(&mut job, &errors, &shared));
                        tokio::select! {
                            biased;
                            () = cancellation.cancelled() => return,
                            result = AssertUnwindSafe(calls).catch_unwind() => result,
                        }
                    };
                    // Send the failure or panic before `job` is dropped, because dropping it may end the run.
                    match result {
                        Ok(Ok(())) => {}
                        Ok(Err(error)) => drop(report.send(WorkerEnd::Failed(error))),
                        Err(payload) => drop(report.send(WorkerEnd::Panicked(Box::new(job), payload))),
                    }
                };
                spawn(source, Box::pin(CONTEXT.scope(Default::default(), task).in_current_span()));
                continue;
            }
            Ok(Some(RunEvent::Cancel(_))) => continue,
            Ok(None) => tokio::select! {
                biased;
                Some(received) = reports.recv() => received,
                () = changed => continue,
            },
            ended => match reports.try_recv() {
                Ok(received) => received,
                Err(_) => break ended.map(drop),
            },
        };

        match report_received {
            WorkerEnd::Failed(error) => failure = Some(error),
            WorkerEnd::Panicked(job, payload) => {
                job.fail_with_panic(&*payload);
                resume_unwind(payload);
            }
        }
    };

    let last_callbacks = match consumer.dispatcher() {
        Some(dispatcher) => Box::pin(dispatcher.run_due(None)).await.map(drop),
        None => Ok(()),
    };
    result.and(last_callbacks).map_err(|error| failure.unwrap_or(error.into()))
}
