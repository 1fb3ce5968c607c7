//! Handlers: a layer over poll and acknowledgements that gives each partition a worker of its own.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;

use tokio::runtime::Handle;

use super::Consumer;
use super::workers::{News, Worker, Workers};
use crate::batch::Record;
use crate::delivery::Proof;
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

/// Why [`Consumer::run`] ended while the consumer wasn't closed.
#[derive(Debug)]
pub enum RunError<E> {
    /// A handler failed. Its partition stands at this record, which comes again, unless a seek has gone elsewhere meanwhile.
    Handler {
        /// Where the record is from.
        partition: TopicPartition,
        /// The record's offset.
        offset: u64,
        /// What the handler returned.
        error: E,
    },
    /// The consumer can't go on.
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
    /// Calls `handler` with every record until the consumer is closed, with its last commits made and its group left. Records of
    /// one partition come one after the other, in order, each after the handler has returned for the one before; partitions don't
    /// wait for each other. A record counts as processed once its handler has returned `Ok`, and is committed every
    /// `auto_commit_interval_ms`, sooner after a rebalance, and at close, whatever `enable_auto_commit` says.
    ///
    /// A rebalance ends the handlers of what was taken away at their next `await`, and waits for that, before the first
    /// record of what is new is handled; close ends all. What a handler had not finished comes again, here or elsewhere. A topic that
    /// the application drops, and what a subscription group takes back, is given up once the handler has finished its record. Where
    /// handlers are at work and none returns for `max_poll_interval_ms`, the membership ends as if nobody polled.
    ///
    /// What polls returned before counts as processed once a handler has finished a record behind it, whatever
    /// `enable_auto_commit` says: run handlers when you are through with it.
    ///
    /// Only handlers take records meanwhile: polls, iterators and a second run are refused. Dropping the future ends the
    /// handlers, and what they had not finished is the next to be read. A seek leaves behind what waits for a handler, and what a
    /// handler is at, should it fail; a commit of all commits what handlers have finished. Close it from elsewhere, by a clone; close
    /// waits for the handlers to end, within its time.
    ///
    /// Errors: [`RunError::Handler`] with what a handler returned: the other handlers have finished the record that they were
    /// at, nothing further was handled, and another `run` or `poll` goes on with the failed record, or where a seek went meanwhile. [`RunError::Consumer`]
    /// with the fatal error, or with [`ErrorKind::InvalidState`] without a group, beside another run or a poll, and outside of a tokio
    /// runtime. A panic of a handler goes on in the caller.
    ///
    /// The workers are tasks of the runtime that this is awaited on. Where that is the engine's, a handler that blocks its thread blocks
    /// heartbeats with it: await this on another runtime, or say where workers run with [`run_on`](Self::run_on).
    pub async fn run<H, F, E>(&self, handler: H) -> Result<(), RunError<E>>
    where
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let runtime = Handle::try_current().map_err(|_| {
            let message = "handlers run on the tokio runtime that this is awaited on, and there is none: run_on takes any other place";
            RunError::Consumer(Error::new(ErrorKind::InvalidState, message))
        })?;
        self.run_on(move |worker| drop(runtime.spawn(worker)), handler).await
    }

    /// The same as [`run`](Self::run), with workers wherever the application wants them. `spawn` is called with a worker for each
    /// partition of each assignment, and has it run to its end: on a runtime, on a thread of its own, on an event loop. It mustn't wait for that.
    ///
    /// Errors: those of `run`; [`RunError::Consumer`] with [`ErrorKind::InvalidState`] where a worker is dropped before its end.
    pub async fn run_on<S, H, F, E>(&self, spawn: S, handler: H) -> Result<(), RunError<E>>
    where
        S: Fn(Worker) + Send,
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        self.check_group("a handler").map_err(RunError::Consumer)?;
        self.begin().map_err(RunError::Consumer)?;
        // Dropped after the workers, wherever this future ends: what they left is gone back to.
        let handling = Handling::begin(self).map_err(RunError::Consumer)?;
        let mut workers = Workers::new(Arc::clone(self.shared()), spawn, handler);
        loop {
            match self.turn(&mut workers).await {
                Ok(None) => {}
                Ok(Some(failed)) => {
                    workers.finish(self).await;
                    return Err(failed);
                }
                Err(error) if matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::MaxPollInterval) => {
                    workers.dismiss(error.stale()).await;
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
        // Close waits for handlers too: they have to be over first.
        drop((workers, handling));
        self.until_closed().await;
        Ok(())
    }

    /// Goes back to the first records that were not handled.
    fn go_back(&self) {
        self.refetch(self.shared().delivery.rewind());
    }

    /// One turn: hands out what is ready, or waits for something to happen.
    async fn turn<S, H, F, E>(&self, workers: &mut Workers<S, H, E>) -> Result<Option<RunError<E>>>
    where
        S: Fn(Worker),
        H: Fn(Record) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let delivery = &self.shared().delivery;
        let _attending = delivery.attend();
        let changed = delivery.changed();
        if let Some(batch) = self.rejoining(delivery.take(self.max_poll_records()))? {
            for slice in batch.slices() {
                if workers.hand(batch.consumer, slice) {
                    delivery.throttle(&slice.partition, slice.fence);
                }
            }
            return Ok(None);
        }
        tokio::select! {
            biased;
            () = changed => {}
            Some(news) = workers.news.recv() => match news {
                News::Handled(partition, fence) => {
                    if workers.handled(&partition, fence) && delivery.unthrottle(&partition, fence) {
                        self.send(Message::Moved { partition, fence })?;
                    }
                }
                News::Failed { partition, offset, error } => {
                    return Ok(Some(RunError::Handler { partition, offset, error }));
                }
                News::Panicked(panic) => resume_unwind(panic),
                News::Dropped => {
                    let message = "a partition's worker was dropped before its end: what runs it has gone";
                    return Err(Error::new(ErrorKind::InvalidState, message));
                }
            },
        }
        Ok(None)
    }
}

/// Handlers take this consumer's records while this lives. Afterwards its positions are at the first records that were not
/// handled.
struct Handling<'a>(&'a Consumer, Proof);

impl<'a> Handling<'a> {
    fn begin(consumer: &'a Consumer) -> Result<Self> {
        let handling = Self(consumer, consumer.shared().delivery.begin_handling()?);
        consumer.go_back();
        Ok(handling)
    }
}

impl Drop for Handling<'_> {
    fn drop(&mut self) {
        self.0.go_back();
        self.0.shared().delivery.end_handling(self.1);
    }
}
