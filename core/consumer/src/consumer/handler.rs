//! Adapts async Rust functions for use as record or batch handlers.

use std::{cell::Cell, fmt, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};

use crate::batch::{Batch, Batching, Record};
use crate::error::Error;
use crate::handler::{Action, Failure, Job, KeptErrors};

/// A handler that never suspends yields to its executor after this many calls.
const CALLS_PER_YIELD: u64 = 256;

tokio::task_local! {
    /// Set while a handler or failure callback runs.
    pub(super) static CONTEXT: Cell<HandlerContext>;
}

/// The state of a call of the handler or the failure callback, as of its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandlerContext {
    /// The number of the attempt, starting at 1.
    pub attempt: u32,
    /// The time since the record or batch first had to wait for an unavailable dependency or the failure budget, or zero.
    pub waited: Duration,
}

impl HandlerContext {
    /// Returns the context of the running call, or `None` outside its task.
    pub fn current() -> Option<Self> {
        CONTEXT.try_with(Cell::get).ok()
    }
}

type FailureCallback<T, E> = Box<dyn Fn(T, Cause<E>) -> BoxFuture<'static, Result<(), E>> + Send + Sync>;
type Classifier<E> = Box<dyn Fn(&E) -> Failure + Send + Sync>;

/// The functions that [`Consumer::run_with`](crate::Consumer::run_with) calls. `T` is [`Record`] or [`Batch`].
pub struct Handler<T, H, E> {
    function: H,
    item: fn(&Job) -> T,
    pub(super) batching: Option<Batching>,
    pub(super) on_failure: Option<FailureCallback<T, E>>,
    classifier: Option<Classifier<E>>,
}

impl<H: Fn(Record) -> F, F: Future<Output = Result<(), E>>, E> Handler<Record, H, E> {
    /// Calls the function for each record.
    pub fn records(function: H) -> Self {
        Self { function, item: Job::record, batching: None, on_failure: None, classifier: None }
    }
}

impl<H: Fn(Batch) -> F, F: Future<Output = Result<(), E>>, E> Handler<Batch, H, E> {
    /// Calls the function with batches, each from one partition. A batch succeeds, fails and is retried as a whole.
    pub fn batches(batching: Batching, function: H) -> Self {
        Self { function, item: Job::batch, batching: Some(batching), on_failure: None, classifier: None }
    }
}

impl<T, H: Fn(T) -> F, F: Future<Output = Result<(), E>>, E> Handler<T, H, E> {
    /// Calls `callback` after the last failed attempt, instead of ending the run. The record or batch counts as processed once
    /// the callback returns `Ok` and, with a dead-letter topic, it has been written there. An error from the callback
    /// ends the run, unless it is [`Failure::unavailable`]. The calls for a partition are made one at a time, in offset order.
    #[must_use]
    pub fn on_failure<C>(self, callback: impl Fn(T, Cause<E>) -> C + Send + Sync + 'static) -> Self
    where
        C: Future<Output = Result<(), E>> + Send + 'static,
    {
        Self { on_failure: Some(Box::new(move |item, cause| callback(item, cause).boxed())), ..self }
    }

    /// Describes the handler's errors for the log and for dead letters, and decides which are retried.
    ///
    /// Without it, a [`Failure`] speaks for itself, also in a `Box<dyn Error + Send + Sync>`. Other errors are retried. They
    /// are described by their message if they are such a box, an `io::Error`, an [`Error`] or a string, and otherwise by
    /// the name of their type.
    #[must_use]
    pub fn classify(self, classifier: impl Fn(&E) -> Failure + Send + Sync + 'static) -> Self {
        Self { classifier: Some(Box::new(classifier)), ..self }
    }

    /// Calls the handler and the failure callback as `job` directs, until the job ends. Returns an error if a record or
    /// batch has failed permanently, which ends the run.
    pub(super) async fn perform(&self, job: &mut Job, errors: &KeptErrors<E>) -> Result<(), HandlerError<E>>
    where
        E: 'static,
    {
        let mut calls = 0;
        let cause = |job: &Job| {
            job.timeout_error()
                .map(Cause::TimedOut)
                .or(errors.take(job).map(Cause::Error))
                .expect("the last call failed")
        };
        let mut action = job.begin();
        loop {
            // Leased records follow a first call, and have the same context.
            if job.leased().is_none() {
                CONTEXT.with(|context| context.set(HandlerContext { attempt: job.attempt(), waited: job.waited() }));
            }
            let error = match (action, &self.on_failure) {
                (Action::Exit, _) => {
                    drop(errors.take_unused());
                    return Ok(());
                }
                (Action::Handle, _) => (self.function)((self.item)(job)).await.err(),
                (Action::Report, Some(callback)) => callback((self.item)(job), cause(job)).await.err(),
                (Action::Report | Action::Fail, _) => {
                    let (records, attempts, cause) = (job.batch(), job.attempt(), cause(job));
                    return Err(HandlerError::Failed { records, attempts, cause });
                }
            };
            action = match error {
                None => job.finish(true),
                Some(error) => {
                    let failure =
                        self.classifier.as_ref().map_or_else(|| Failure::of(&error), |classify| classify(&error));
                    errors.fail(job, &failure, error);
                    job.action()
                }
            };
            calls += 1;
            if calls % CALLS_PER_YIELD == 0 {
                job.suspend();
                tokio::task::yield_now().await;
                action = job.begin();
            }
        }
    }
}

impl<T, H, E> fmt::Debug for Handler<T, H, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("batching", &self.batching).finish_non_exhaustive()
    }
}

/// The reason why a call failed.
#[derive(Debug)]
pub enum Cause<E> {
    /// The function returned this error.
    Error(E),
    /// The call exceeded the handler timeout.
    TimedOut(Error),
}

impl<E: fmt::Display> fmt::Display for Cause<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => error.fmt(f),
            Self::TimedOut(error) => error.fmt(f),
        }
    }
}

/// The error returned by [`Consumer::run_with`](crate::Consumer::run_with).
#[derive(Debug)]
pub enum HandlerError<E> {
    /// The last attempt or the failure callback failed, or the limit of consecutive failures was exceeded. The next run
    /// or poll delivers the records again, unless the application skips
    /// them with [`Consumer::ack_batch`](crate::Consumer::ack_batch).
    Failed {
        /// The failed batch, or a batch with the failed record.
        records: Batch,
        /// The number of times that the handler was called with these records.
        attempts: u32,
        /// Why the last call of the handler or the failure callback failed.
        cause: Cause<E>,
    },
    /// The consumer failed or could not run handlers.
    Consumer(Error),
}

impl<E> From<Error> for HandlerError<E> {
    fn from(error: Error) -> Self {
        Self::Consumer(error)
    }
}

impl<E: fmt::Display> fmt::Display for HandlerError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { records, attempts, cause } => {
                let place =
                    records.view(0).map(|first| format!(" at offset {} of {}", first.offset(), first.partition()));
                write!(f, "the handler failed{}, on attempt {attempts}: {cause}", place.unwrap_or_default())
            }
            Self::Consumer(error) => error.fmt(f),
        }
    }
}

impl<E: std::error::Error + 'static> std::error::Error for HandlerError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Failed { cause: Cause::Error(error), .. } => Some(error),
            Self::Failed { cause: Cause::TimedOut(error), .. } | Self::Consumer(error) => Some(error),
        }
    }
}
