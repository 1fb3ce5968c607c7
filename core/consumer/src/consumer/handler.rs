//! Record handlers: one worker per partition, built on poll and acknowledgements.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;

use tokio::runtime::Handle;

use super::Consumer;
use super::workers::{Worker, WorkerEvent, Workers};
use crate::batch::Record;
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

/// The error returned by [`Consumer::run`].
#[derive(Debug)]
pub enum RunError<E> {
    /// A handler failed. The record is delivered again, unless the application seeks in its partition.
    Handler {
        /// The record's partition.
        partition: TopicPartition,
        /// The record's offset.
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
    /// Calls `handler` for every record. Returns once the consumer has been closed through a clone.
    ///
    /// Records of one partition are handled one at a time and in order; partitions run concurrently. A record is
    /// processed when its handler returns `Ok`. Processed records are committed every `auto_commit_interval_ms`, sooner
    /// after a rebalance, and at close, regardless of `enable_auto_commit`. Those commits also cover records returned
    /// by earlier polls, so finish processing them first.
    ///
    /// A rebalance cancels the handlers of revoked partitions at their next `await`, and waits for them before it
    /// starts on the new assignment. Close cancels all handlers and waits for them until its timeout. Unfinished
    /// records are redelivered. After an unsubscribe, or in a subscription group, a handler may finish its current
    /// record first. If handlers are running and none returns for `max_poll_interval_ms`, the consumer leaves the
    /// group.
    ///
    /// While handlers run, polls, iterators and a second `run` are rejected. A seek discards the partition's queued
    /// records, and its current record if the handler fails. [`Commit::All`](crate::Commit::All) commits the processed
    /// records.
    ///
    /// Workers are spawned on the current runtime. If the engine shares that runtime, a handler that blocks its thread
    /// can delay heartbeats. Use another runtime or [`run_on`](Self::run_on) for such handlers.
    ///
    /// # Errors
    ///
    /// - [`RunError::Handler`] if a handler fails. The other handlers finish their current records first. The next
    ///   `run` or `poll` resumes at the failed record.
    /// - [`RunError::Consumer`] with the consumer's fatal error, or with [`ErrorKind::InvalidState`] without a group,
    ///   during another run or poll, or outside a tokio runtime.
    ///
    /// # Panics
    ///
    /// A handler's panic propagates to the caller.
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
        let runtime = Handle::try_current().map_err(|_| {
            let message = "run needs a tokio runtime: await it inside one, or use run_on with another executor";
            RunError::Consumer(Error::new(ErrorKind::InvalidState, message))
        })?;
        self.run_on(move |worker| drop(runtime.spawn(worker)), handler).await
    }

    /// Like [`run`](Self::run), on an executor of your choice. `spawn` receives one worker per partition and
    /// assignment. It must schedule the worker to run to completion, and return without waiting for it.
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
        self.check_group("a handler").map_err(RunError::Consumer)?;
        self.start_nowait().map_err(RunError::Consumer)?;
        // Declared first so that it is dropped after the workers, and rewinds to the records they left unfinished.
        let handling = HandlerModeGuard::begin(self).map_err(RunError::Consumer)?;
        let mut workers = Workers::new(Arc::clone(self.shared()), spawn, handler);
        loop {
            match self.dispatch_or_wait(&mut workers).await {
                Ok(None) => {}
                Ok(Some(failed)) => {
                    workers.finish(self).await;
                    return Err(failed);
                }
                Err(error) if matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::MaxPollInterval) => {
                    workers.cancel_partitions(error.stale()).await;
                }
                Err(error) => {
                    workers.cancel().await;
                    match error.kind() {
                        ErrorKind::Closed => break,
                        _ => return Err(RunError::Consumer(error)),
                    }
                }
            }
        }
        // Close waits for the handlers, so end them before waiting for close.
        drop((workers, handling));
        self.until_closed().await;
        Ok(())
    }

    /// Rewinds each partition to its first unhandled record.
    fn rewind(&self) {
        self.refetch(self.shared().delivery.handlers.rewind());
    }

    /// Dispatches buffered records to the workers, or waits for the next event.
    async fn dispatch_or_wait<S, H, F, E>(&self, workers: &mut Workers<S, H, E>) -> Result<Option<RunError<E>>>
    where
        S: Fn(Worker),
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let delivery = &self.shared().delivery;
        let _wait_guard = delivery.polls.begin_wait();
        let changed = delivery.lifecycle.changed();
        if let Some(batch) = self.rejoin_if_expired(delivery.polls.try_next(self.max_poll_records()))? {
            for slice in batch.slices() {
                if workers.dispatch(batch.consumer, slice) {
                    delivery.handlers.throttle(&slice.partition, slice.epoch);
                }
            }
            return Ok(None);
        }
        tokio::select! {
            biased;
            () = changed => {}
            Some(event) = workers.events.recv() => match event {
                WorkerEvent::Handled(partition, epoch) => {
                    if workers.handled(&partition, epoch) && delivery.handlers.unthrottle(&partition, epoch) {
                        self.send(Message::Moved(partition, epoch))?;
                    }
                }
                WorkerEvent::Failed { partition, offset, error } => {
                    return Ok(Some(RunError::Handler { partition, offset, error }));
                }
                WorkerEvent::Panicked(panic) => resume_unwind(panic),
                WorkerEvent::Dropped => {
                    let message = "a partition's worker was dropped before its end: its executor may have shut down";
                    return Err(Error::new(ErrorKind::InvalidState, message));
                }
            },
        }
        Ok(None)
    }
}

/// Reserves the consumer for handlers. Dropping it rewinds each partition to its first unhandled record.
struct HandlerModeGuard<'a>(&'a Consumer);

impl<'a> HandlerModeGuard<'a> {
    fn begin(consumer: &'a Consumer) -> Result<Self> {
        let handling = consumer.shared().delivery.handlers.attach().map(|()| Self(consumer))?;
        consumer.rewind();
        Ok(handling)
    }
}

impl Drop for HandlerModeGuard<'_> {
    fn drop(&mut self) {
        self.0.rewind();
        self.0.shared().delivery.handlers.detach();
    }
}
