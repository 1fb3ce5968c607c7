//! Runs handlers as tokio tasks.

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc::unbounded_channel;
use tracing::Instrument;

use super::callbacks::WaitOut;
use super::handler::CONTEXT;
use super::{Consumer, Handler, HandlerError};
use crate::batch::Record;
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{AnyError, KeptErrors, Run, RunEvent, RunOptions, Worker};
use crate::output::IntoOutputs;

impl Consumer {
    /// Calls `handler` for every record, with the run options of the settings. It is short for
    /// [`run_with`](Self::run_with) with `RunOptions::default()` and [`Handler::each_record`].
    ///
    /// By default it makes one call at a time, and a failed call ends the run.
    ///
    /// # Errors
    ///
    /// As for `run_with`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::{Consumer, Record};
    ///
    /// async fn print(record: Record) -> anyhow::Result<()> {
    ///     println!("{}", str::from_utf8(record.value())?);
    ///     Ok(())
    /// }
    ///
    /// async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    ///     consumer.run(print).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn run<H, F, E>(&self, handler: H) -> Result<(), HandlerError>
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<AnyError> + 'static,
    {
        self.run_with(RunOptions::default(), Handler::each_record(handler)).await
    }

    /// Calls a [`Handler`] for every record or batch, with a choice of ordering, concurrency, retries, a timeout and a
    /// dead-letter topic. Returns once the consumer has been [stopped](Self::stop) or closed through a clone.
    ///
    /// A record is finished when its handler returns `Ok`. Each partition is committed up to its first unfinished record:
    /// every `auto_commit_interval_ms`, sooner after a rebalance, and at close, in every commit mode. The run starts at the
    /// first unfinished records, and needs no group. Polls, loops and a second run are rejected meanwhile.
    ///
    /// The run cancels a call by dropping its future, at a rebalance, a timeout or a close. The libraries that the
    /// handler uses must be safe to cancel at any `await`. With PostgreSQL, sqlx is only from version 0.9.1. After a stop
    /// or a graceful revocation, a call may finish first. A cancelled call's `spawn_blocking` work keeps running, and
    /// can overlap with the retry.
    ///
    /// Calls run as tasks of the current runtime, in the caller's `tracing` span. If the engine shares that runtime, a
    /// call that blocks its thread for seconds delays heartbeats and other calls. Give the engine a runtime of its own
    /// for such handlers, with [`Environment::on`](crate::Environment::on).
    ///
    /// # Commits and positions
    ///
    /// - `ack` finishes nothing, and `commit` stops at each partition's first unfinished record.
    /// - If you poll or iterate before the run, it starts at each partition's first record that is not finished, or
    ///   whose commit is unconfirmed. In `auto` mode, starting the run counts as another poll.
    /// - With key ordering, `position` and `lag` stay at the first record that waits behind a slow key.
    /// - The partitions' windows divide half of `max_buffered_bytes` about equally.
    ///
    /// # Running calls by event
    ///
    /// | Event | Running calls | New calls |
    /// | --- | --- | --- |
    /// | [`stop`](Self::stop), or a graceful revocation | Finish, before `on_revoked` | Some still start, as `stop` explains |
    /// | A lost partition | Are cancelled | Those of the same record, key or partition wait until the cancelled call returns |
    /// | `close` | Are cancelled | None start |
    /// | `pause` | Finish | None start |
    /// | `seek` past every started record | Finish, but do not count | Start at the target |
    /// | Any other `seek` | Count only for records below the target | Start at the target or, with `key` or `none` ordering, at an earlier unfinished record |
    ///
    /// If a call still runs 1 s after its `handler_timeout` or a close, the run abandons it. The run fails if the
    /// number of abandoned calls exceeds 1,000 plus `concurrency`.
    ///
    /// # Calls that outlast the poll interval
    ///
    /// If no call returns for `max_poll_interval_ms`, the consumer leaves its group. The run rejoins by itself, and
    /// repeats the slow call. After two such calls in a row, it halves its batches, or makes one call at a time, not
    /// counting cancelled calls. A single record counts as failed after its fourth such call.
    ///
    /// A rebalance callback may take longer than the interval. The consumer then stays in the group, unless a handler
    /// call is stuck at the same time.
    ///
    /// # Errors
    ///
    /// - [`HandlerError::Failed`] after the last retry, unless a [failure callback](Handler::on_failure) or the
    ///   [dead-letter topic](RunOptions::dead_letter_topic) takes the records. The other calls finish first.
    /// - [`HandlerError::Consumer`] with the consumer's fatal error, the error of a
    ///   [rebalance callback](Self::on_assigned), invalid options or a topic that cannot be written to. Its
    ///   kind is [`ErrorKind::InvalidState`] during another run or poll, or outside a tokio runtime.
    ///
    /// # Panics
    ///
    /// A handler's panic propagates to the caller, unless the handler has [`catch_panics`](Handler::catch_panics). The log
    /// and [`health`](Self::health) name it.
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
    pub async fn run_with<T, H, F, R>(&self, options: RunOptions, handler: Handler<T, H>) -> Result<(), HandlerError>
    where
        T: Send + 'static,
        H: Fn(T) -> F + Send + Sync + 'static,
        F: Future<Output = Result<R, AnyError>> + Send + 'static,
        R: IntoOutputs + Send + 'static,
    {
        let runtime = current_runtime()?;
        let has_failure_callback = handler.on_failure.is_some();
        let run = if handler.load_checkpoint.is_some() {
            self.driver().run_with_checkpoints(&options, handler.batching, has_failure_callback)?
        } else {
            self.driver().run(&options, handler.batching, has_failure_callback)?
        };
        dispatch(self, run, handler, &runtime).await
    }
}

fn current_runtime() -> Result<Handle> {
    let message = "a run needs a tokio runtime: await it inside one, or spawn it there";
    Handle::try_current().map_err(|_| Error::new(ErrorKind::InvalidState, message))
}

/// Why a worker's task ends the run.
enum WorkerEnd {
    Failed(HandlerError),
    /// The worker comes along, so that the run cannot end before the panic has reached its caller.
    Panicked(Box<Worker>, Box<dyn Any + Send>),
}

/// Spawns a task for each worker until the run ends.
async fn dispatch<T, H, F, R>(
    consumer: &Consumer,
    run: Run,
    handler: Handler<T, H>,
    runtime: &Handle,
) -> Result<(), HandlerError>
where
    T: Send + 'static,
    H: Fn(T) -> F + Send + Sync + 'static,
    F: Future<Output = Result<R, AnyError>> + Send + 'static,
    R: IntoOutputs + Send + 'static,
{
    run.watch_tasks();
    let run = Arc::new(run);
    let handler = Arc::new(handler);
    let wait_out: WaitOut = {
        // A callback may outlive this future, whose drop must abort the run.
        let run = Arc::downgrade(&run);
        let handler = handler.clone();
        Arc::new(move |error| {
            run.upgrade().is_some_and(|run| run.wait_out_callback(&handler.classifier.classify(error)))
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
            Ok(Some(RunEvent::Start(mut worker))) => {
                let handler = handler.clone();
                let report = report.clone();
                let errors = errors.clone();
                let shared = Arc::clone(consumer.shared());
                let task = async move {
                    let cancellation = worker.cancellation();
                    let result = {
                        // Pinned here, because a debug build reserves stack for every move of the handler's future.
                        let calls = pin!(handler.perform(&mut worker, &errors, &shared));
                        tokio::select! {
                            biased;
                            () = cancellation.cancelled() => return,
                            result = AssertUnwindSafe(calls).catch_unwind() => result,
                        }
                    };
                    // Send the failure or panic before `worker` is dropped, because dropping it may end the run.
                    match result {
                        Ok(Ok(())) => {}
                        Ok(Err(error)) => drop(report.send(WorkerEnd::Failed(error))),
                        Err(payload) => drop(report.send(WorkerEnd::Panicked(Box::new(worker), payload))),
                    }
                };
                runtime.spawn(Box::pin(CONTEXT.scope(Default::default(), task).in_current_span()));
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
            WorkerEnd::Panicked(worker, payload) => {
                worker.fail_with_panic(&*payload);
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
