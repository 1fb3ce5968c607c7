//! Adapts async Rust functions for use as record or batch handlers.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{cell::Cell, fmt, pin::pin, time::Duration};

use futures_util::future::{BoxFuture, ErrInto};
use futures_util::{FutureExt, TryFutureExt};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::time_slice::{Stride, TimeSlice};
use crate::batch::{Batch, Batching, Record};
use crate::checkpoint::Checkpoint;
use crate::error::{Error, ErrorKind};
use crate::handler::{Action, AnyError, Classifier, Failure, KeptErrors, Worker, batch_position, panic_message};
use crate::output::IntoOutputs;
use crate::shared::Shared;
use crate::types::TopicPartition;

/// A handler that never suspends yields to its executor after this many calls, or sooner if they are slow.
const CALLS_PER_YIELD: u64 = 256;

/// Wakes another thread of this task's runtime, which can then end a watched lease and start workers although the next
/// call blocks this thread. Tokio otherwise keeps the task that this one has just woken on this thread, and may leave its
/// timers unattended.
fn rouse_runtime() {
    let runtime = Handle::current();
    if runtime.runtime_flavor() == RuntimeFlavor::MultiThread {
        runtime.spawn(std::future::ready(()));
    }
}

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
    ///
    /// After a record is given up, this time keeps counting for its key's next queued record. A handler that limits the
    /// wait therefore does not make each of those records wait that long again.
    pub waited: Duration,
    /// With [`Handler::load_checkpoint`], the checkpoint that the handler must store together with its batch.
    pub checkpoint: Option<Checkpoint>,
    /// The checkpoint that `checkpoint` replaces, or `None` for the partition's first. If the destination has another, the
    /// handler must store nothing, and fail.
    pub previous_checkpoint: Option<Checkpoint>,
}

impl HandlerContext {
    /// Returns the context of the running call, or `None` outside its task.
    pub fn current() -> Option<Self> {
        CONTEXT.try_with(Cell::get).ok()
    }

    /// Creates a context for a unit test of a handler. See [`scope`](Self::scope).
    pub fn new(attempt: u32, waited: Duration) -> Self {
        Self { attempt, waited, checkpoint: None, previous_checkpoint: None }
    }

    #[inline]
    fn of(worker: &Worker) -> Self {
        Self {
            checkpoint: worker.checkpoint(),
            previous_checkpoint: worker.previous_checkpoint(),
            ..Self::new(worker.attempt(), worker.waited())
        }
    }

    /// Awaits `call` with this as the [`current`](Self::current) context, to test a handler without a consumer.
    /// To test a cancellation, drop the future.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use cursus_consumer::HandlerContext;
    ///
    /// async fn is_retry() -> bool {
    ///     HandlerContext::current().is_some_and(|context| context.attempt > 1)
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")] async fn main() {
    /// assert!(HandlerContext::new(3, Duration::ZERO).scope(is_retry()).await);
    /// assert!(!is_retry().await);
    /// # }
    /// ```
    pub async fn scope<F: Future>(self, call: F) -> F::Output {
        CONTEXT.scope(Cell::new(self), call).await
    }
}

type FailureCallback<T> = Box<dyn Fn(T, Cause) -> BoxFuture<'static, Result<(), AnyError>> + Send + Sync>;
type LoadCallback = Box<dyn Fn(TopicPartition) -> BoxFuture<'static, Result<Option<String>, AnyError>> + Send + Sync>;

/// The functions that [`Consumer::run_with`](crate::Consumer::run_with) calls. `T` is [`Record`] or [`Batch`].
///
/// Create it with [`each_record`](Self::each_record) or [`each_batch`](Self::each_batch). A failed call is retried up to
/// [`max_retries`](crate::RunOptions::max_retries) times, unless [`Classify`](crate::classify::Classify), a [`Failure`],
/// [`unavailable_on`](Self::unavailable_on) or [`permanent_on`](Self::permanent_on) classifies its error. A panic ends
/// the run, unless you call [`catch_panics`](Self::catch_panics).
pub struct Handler<T, H> {
    function: H,
    item: fn(&Worker) -> T,
    pub(super) batching: Option<Batching>,
    pub(super) on_failure: Option<FailureCallback<T>>,
    pub(super) load_checkpoint: Option<LoadCallback>,
    pub(super) classifier: Classifier,
    catches_panics: bool,
}

impl Handler<Record, ()> {
    /// Calls the function for each record. Its error may be anything that converts into `Box<dyn Error + Send + Sync>`,
    /// such as anyhow's error or a thiserror enum.
    ///
    /// The log, health checks and dead letters show the error's message with its causes. A [`Failure`] counts wherever
    /// it is among them.
    ///
    /// # Examples
    ///
    /// Calls run on tasks of their own, so each takes a clone of the state that they share. In a closure, name the
    /// error type, as `anyhow::Ok` does.
    ///
    /// ```
    /// use std::sync::{Arc, Mutex};
    ///
    /// use cursus_consumer::Handler;
    ///
    /// let total = Arc::new(Mutex::new(0));
    /// let handler = Handler::each_record(move |record| {
    ///     let total = total.clone();
    ///     async move {
    ///         let amount: u64 = str::from_utf8(record.value())?.parse()?;
    ///         *total.lock().unwrap() += amount;
    ///         anyhow::Ok(())
    ///     }
    /// });
    /// ```
    pub fn each_record<H, F, E>(function: H) -> Handler<Record, impl Fn(Record) -> ErrInto<F, AnyError>>
    where
        H: Fn(Record) -> F,
        F: Future<Output = Result<(), E>>,
        E: Into<AnyError>,
    {
        Handler::new(move |record| function(record).err_into(), Worker::record, None)
    }

    /// Like [`each_record`](Self::each_record), for a function whose results the run writes to its
    /// [output topics](crate::RunOptions::output_topic). A record is finished once the brokers have stored its outputs.
    ///
    /// An output that a broker would refuse or damage fails its record permanently. One for another topic ends the run.
    /// A forgotten `return` looks like a filter, so the run warns if its first 100 calls return nothing.
    ///
    /// # Exactly once
    ///
    /// With `exactly_once`, calls still run concurrently, but an input partition's outputs leave in offset order, so a
    /// record that waits holds back the later outputs of its partition. A record's outputs appear one partition at a
    /// time. Those with one key travel in one request. If the brokers' quota is too small for it, the run ends and says
    /// so.
    ///
    /// The run skips an output only if it finds that output in the log. Otherwise it writes the output, and the later
    /// ones that may be stored, without deduplication. It then logs a warning, and counts them in `repeated_outputs`.
    /// It cannot notice a repeat whose new key has a partition that is not past the input yet.
    ///
    /// These cases can repeat outputs when an input is handled again, and write them after later ones of their key,
    /// but lose none:
    ///
    /// - The handler chooses other keys or topics, returns more or fewer outputs, or succeeds on a record that it had
    ///   given up. A new version of it can do so after a crash.
    /// - The handler has several keys, and returns a stored output's value in another place of its list.
    /// - A crash has stored only some of a record's outputs with one key, and the next call gives those other values.
    ///   Only a broker's crash separates them, unless they exceed about 8 MiB or 25,000 outputs. Beyond that size,
    ///   other values always count as other outputs.
    /// - The output topic has gained partitions, or the input has lost its tail.
    /// - The outputs are compacted, or lie more than a million records or 512 MiB from the end of their partition.
    ///
    /// # Redrives
    ///
    /// A crash can write a dead letter twice. A redrive then writes its outputs twice, even with `exactly_once`, unless
    /// it skips an original's topic, partition and offset that it has seen. It also repeats the outputs of a record that
    /// has failed in one call and succeeded in another. A redrive that has committed letters without writing their
    /// outputs can be repeated under a new group name.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::{Consumer, Handler, Ordering, Record, RunOptions};
    ///
    /// async fn shout(record: Record) -> anyhow::Result<Option<String>> {
    ///     let text = str::from_utf8(record.value())?;
    ///     Ok((!text.is_empty()).then(|| text.to_uppercase()))
    /// }
    ///
    /// async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    ///     let options = RunOptions::default().ordering(Ordering::Key).output_topic("orders.loud");
    ///     Ok(consumer.run_with(options, Handler::transform_record(shout)).await?)
    /// }
    /// ```
    pub fn transform_record<H, F, R, E>(function: H) -> Handler<Record, impl Fn(Record) -> ErrInto<F, AnyError>>
    where
        H: Fn(Record) -> F,
        F: Future<Output = Result<R, E>>,
        R: IntoOutputs,
        E: Into<AnyError>,
    {
        Handler::new(move |record| function(record).err_into(), Worker::record, None)
    }
}

impl Handler<Batch, ()> {
    /// Like [`each_record`](Handler::each_record), with batches, each from one partition. A batch succeeds, fails and is
    /// retried as a whole.
    ///
    /// Full batches need a `max_buffered_bytes` of about 3 × partitions × `max_records` × the size of a record. If it
    /// is too small, one warning gives the value to set.
    ///
    /// With key ordering, a partition's keys are hashed into `concurrency` groups. Except at a stop, each batch has one
    /// group, and a retry holds up all its keys. If `split_on_failure` is off, some records of a failed batch can be
    /// delivered again after a stop, although `on_failure` has received them.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use cursus_consumer::{Batch, Batching, Handler};
    ///
    /// async fn save(batch: Batch) -> anyhow::Result<()> {
    ///     for record in &batch {
    ///         println!("{}", str::from_utf8(record.value())?);
    ///     }
    ///     Ok(())
    /// }
    ///
    /// let handler = Handler::each_batch(Batching::new(500, Duration::from_secs(1))?, save);
    /// # anyhow::Ok(())
    /// ```
    pub fn each_batch<H, F, E>(
        batching: Batching,
        function: H,
    ) -> Handler<Batch, impl Fn(Batch) -> ErrInto<F, AnyError>>
    where
        H: Fn(Batch) -> F,
        F: Future<Output = Result<(), E>>,
        E: Into<AnyError>,
    {
        Handler::new(move |batch| function(batch).err_into(), Worker::batch, Some(batching))
    }

    /// Like [`transform_record`](Handler::transform_record), with batches. Their outputs have no default key.
    pub fn transform_batch<H, F, R, E>(
        batching: Batching,
        function: H,
    ) -> Handler<Batch, impl Fn(Batch) -> ErrInto<F, AnyError>>
    where
        H: Fn(Batch) -> F,
        F: Future<Output = Result<R, E>>,
        R: IntoOutputs,
        E: Into<AnyError>,
    {
        Handler::new(move |batch| function(batch).err_into(), Worker::batch, Some(batching))
    }
}

impl<H> Handler<Batch, H> {
    /// Makes the handler's writes exactly once, by keeping each partition's position in their destination.
    ///
    /// In one transaction, the handler stores its batch and replaces the [`HandlerContext::previous_checkpoint`] with the
    /// [`HandlerContext::checkpoint`]. It fails if another is stored. `load` returns the stored text, a plain offset, or
    /// `None` to start at the oldest record.
    ///
    /// The run calls `load` when it gets a partition, after a failed call, before a job ends, and once in each
    /// `max_poll_interval_ms` while the partition is idle. It continues exactly there.
    /// If the checkpoint has moved, the failed call spends no attempt. The errors of `load` are classified and
    /// retried like the handler's. A log that does not match the checkpoint ends the run with [`ErrorKind::OffsetGap`].
    ///
    /// The run needs partition ordering, and refuses a dead-letter topic, output topics, [`on_failure`](Self::on_failure)
    /// and seeks.
    ///
    /// A checkpoint has moved after a previous owner's late write, after a write that committed and then failed, and in
    /// a destination that went back. Once one checkpoint has gone back, the run loads all of them.
    ///
    /// `handler_timeout` and `max_poll_interval_ms` limit a load as they do a call. The fourth load in a row that
    /// outlasts the poll interval ends the run. If only the load for an idle partition fails, the run warns, and tries
    /// again in the next interval.
    ///
    /// # When the log has changed
    ///
    /// A checkpoint holds the next offset, the identity of the log, and a fingerprint of the record before that offset.
    /// Before it writes, the run compares the log with the checkpoint. It fails with [`ErrorKind::OffsetGap`] in these
    /// cases:
    ///
    /// - The topic was recreated or truncated.
    /// - The record before the checkpoint differs, or the log stays shorter.
    /// - Retention has deleted unread offsets. The checkpoint's own record and the markers that followed it do not
    ///   count. A transaction that was aborted after the last write does count, unless the running sink has already
    ///   passed it. The group's commit is no proof, because a restored destination is behind it too.
    ///
    /// A checkpoint has no identity if it is a plain offset, or if it comes from version 0.18.0 or from an older topic
    /// without an id. Only its record can then show a replaced log. The run misses the change if that record is
    /// identical or gone, or if the log of a topic without an id outgrows a running sink within half a second.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use cursus_consumer::{Batch, Batching, Checkpoint, Handler, HandlerContext, TopicPartition, is_network_error};
    ///
    /// # async fn select_checkpoint(_: TopicPartition) -> anyhow::Result<Option<String>> { Ok(None) }
    /// # async fn insert(_: &Batch, _: Option<Checkpoint>, _: Option<Checkpoint>) -> anyhow::Result<()> { Ok(()) }
    /// async fn write(batch: Batch) -> anyhow::Result<()> {
    ///     let call = HandlerContext::current().expect("a run has called this");
    ///     insert(&batch, call.previous_checkpoint, call.checkpoint).await
    /// }
    ///
    /// let handler = Handler::each_batch(Batching::new(500, Duration::from_secs(1))?, write)
    ///     .load_checkpoint(select_checkpoint)
    ///     .unavailable_on(is_network_error);
    /// # anyhow::Ok(())
    /// ```
    #[must_use]
    pub fn load_checkpoint<L, E>(self, load: impl Fn(TopicPartition) -> L + Send + Sync + 'static) -> Self
    where
        L: Future<Output = Result<Option<String>, E>> + Send + 'static,
        E: Into<AnyError> + 'static,
    {
        Self { load_checkpoint: Some(Box::new(move |partition| load(partition).err_into().boxed())), ..self }
    }
}

impl<T, H> Handler<T, H> {
    fn new(function: H, item: fn(&Worker) -> T, batching: Option<Batching>) -> Self {
        Self {
            function,
            item,
            batching,
            on_failure: None,
            load_checkpoint: None,
            classifier: Classifier::default(),
            catches_panics: false,
        }
    }

    /// Treats an error as [`Failure::unavailable`] if `predicate` accepts it or one of its causes. Accept only errors that
    /// no record can cause, because such a record would wait forever.
    ///
    /// Each call adds a predicate. They also apply to the errors of [`on_failure`](Self::on_failure), but not to an
    /// error that a [`Failure`] has classified.
    ///
    /// `#[error(transparent)]` hides the error that it wraps from `downcast_ref`, so test for your own enum in that
    /// case. eyre likewise hides its outermost error, unless you add context with `wrap_err`.
    ///
    /// # Examples
    ///
    /// ```
    /// use cursus_consumer::{Handler, is_network_error};
    ///
    /// # #[derive(Debug, thiserror::Error)]
    /// # enum DatabaseError { #[error("no connection is free")] PoolTimedOut }
    /// # async fn save(_: cursus_consumer::Record) -> anyhow::Result<()> { Ok(()) }
    /// let handler = Handler::each_record(save)
    ///     .unavailable_on(is_network_error)
    ///     .unavailable_on(|error| matches!(error.downcast_ref(), Some(DatabaseError::PoolTimedOut)))
    ///     .permanent_on(|error| error.is::<serde_json::Error>());
    /// ```
    #[must_use]
    pub fn unavailable_on(
        mut self,
        predicate: impl Fn(&(dyn std::error::Error + 'static)) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.classifier.unavailable_on.push(Box::new(predicate));
        self
    }

    /// Like [`unavailable_on`](Self::unavailable_on), for errors to treat as [`Failure::permanent`]. An error that
    /// matches both is unavailable.
    #[must_use]
    pub fn permanent_on(
        mut self,
        predicate: impl Fn(&(dyn std::error::Error + 'static)) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.classifier.permanent_on.push(Box::new(predicate));
        self
    }
}

impl<T, H: Fn(T) -> F, F: Future<Output = Result<O, AnyError>>, O: IntoOutputs> Handler<T, H> {
    /// Calls `callback` after the last failed attempt, instead of ending the run. The record or batch counts as processed once
    /// the callback returns `Ok` and, with a dead-letter topic, it has been written there. An error from the callback
    /// ends the run, unless it is [`Failure::unavailable`]. The calls for a partition are made one at a time, in offset order.
    ///
    /// # After the last attempt
    ///
    /// A record that has failed its last attempt waits until all earlier records of its partition are finished or given
    /// up. Meanwhile it holds up only its key. Then the run gives up on it:
    ///
    /// 1. It applies `assume_outage_for`, `max_consecutive_failures` and the failure budget.
    /// 2. It calls the callback.
    /// 3. It writes the record to `dead_letter_topic`.
    /// 4. It starts a commit within 100 ms.
    ///
    /// The run ends instead if it has neither a callback nor a dead-letter topic and the record cannot wait, if it
    /// reaches `max_consecutive_failures`, or if the callback fails. The running calls finish, and the run returns
    /// [`HandlerError::Failed`]. The next run or poll starts at each partition's first unfinished record, so later
    /// finished ones can repeat.
    ///
    /// In two cases, a failed callback does not end the run. The record waits instead, and each retry calls the handler
    /// again first:
    ///
    /// - The callback reports an unavailable dependency.
    /// - The run was giving up the record because it
    ///   [kept causing a default outage](Failure#a-record-that-causes-a-default-outage). That record may be good, so
    ///   it does not count towards `max_consecutive_failures` either.
    ///
    /// # Examples
    ///
    /// ```
    /// # async fn save(_: cursus_consumer::Record) -> anyhow::Result<()> { Ok(()) }
    /// # async fn quarantine(_: &[u8], _: &str) -> std::io::Result<()> { Ok(()) }
    /// let handler = cursus_consumer::Handler::each_record(save).on_failure(|record, cause| async move {
    ///     quarantine(record.value(), &cause.to_string()).await?;
    ///     Ok(())
    /// });
    /// ```
    #[must_use]
    pub fn on_failure<C>(self, callback: impl Fn(T, Cause) -> C + Send + Sync + 'static) -> Self
    where
        C: Future<Output = Result<(), AnyError>> + Send + 'static,
    {
        Self { on_failure: Some(Box::new(move |item, cause| callback(item, cause).boxed())), ..self }
    }

    /// Makes a panic fail its call, like an error with the message `panicked: …`. The record is retried, and then goes
    /// to the dead-letter topic or the failure callback. Without this, a panic propagates to the caller of
    /// [`run_with`](crate::Consumer::run_with), so one bad record can end a service at every start.
    ///
    /// It covers the function and its future. A panic in [`on_failure`](Self::on_failure) becomes that callback's error.
    ///
    /// - A panic keeps only text, so [`unavailable_on`](Self::unavailable_on) cannot recognise an outage that the
    ///   handler unwraps. Return such errors with `?`.
    /// - Later calls see any shared state as the panic left it. A `std::sync::Mutex` that it held stays poisoned.
    /// - Rust's panic hook still prints the message and its line to standard error, including any record value in it.
    /// - Nothing can be caught in a program that is built with `panic = "abort"`.
    ///
    /// # Examples
    ///
    /// ```
    /// use cursus_consumer::{Handler, Record};
    ///
    /// async fn process(record: Record) -> anyhow::Result<()> {
    ///     println!("version {}", record.value()[0]);
    ///     Ok(())
    /// }
    ///
    /// let handler = Handler::each_record(process).catch_panics();
    /// ```
    #[must_use]
    pub fn catch_panics(self) -> Self {
        Self { catches_panics: true, ..self }
    }

    /// Makes one call of the handler or a callback. Either can panic before it returns its future, too.
    async fn call<R, C: Future<Output = Result<R, AnyError>>>(
        &self,
        slice: &TimeSlice,
        start: impl FnOnce() -> C,
    ) -> Result<R, AnyError> {
        let future = pin!(self.guard(start)?);
        let mut future = pin!(slice.watch(future));
        poll_fn(|context| self.guard(|| future.as_mut().poll(context))?).await
    }

    /// Runs one synchronous step of a call. Returns its panic as an error, if the application has asked for that.
    fn guard<R>(&self, step: impl FnOnce() -> R) -> Result<R, AnyError> {
        if !self.catches_panics {
            return Ok(step());
        }
        catch_unwind(AssertUnwindSafe(step)).map_err(|payload| {
            let message = panic_message(&*payload);
            Failure::unlocated(format_args!("panicked: {message}")).into()
        })
    }

    /// Calls the handler and the failure callback as `worker` directs, until the worker ends. Returns an error if a record or
    /// batch has failed permanently, which ends the run.
    pub(super) async fn perform(
        &self,
        worker: &mut Worker,
        errors: &KeptErrors<AnyError>,
        shared: &Shared,
    ) -> Result<(), HandlerError> {
        let environment = &shared.environment;
        let mut calls = 0;
        let mut stride = Stride::default();
        let slice = TimeSlice::default();
        let cause = |worker: &Worker| {
            let kept = errors.take(worker);
            match worker.timeout_error() {
                Some(refusal) if refusal.kind() == ErrorKind::InvalidArgument => Cause::Error(refusal.into()),
                Some(timeout) => Cause::TimedOut(timeout),
                None => Cause::Error(kept.expect("the last call failed")),
            }
        };

        let lifecycle = &shared.delivery.lifecycle;
        let mut wake_ups = lifecycle.wake_ups();
        let mut had_watched_lease = false;
        let mut action = worker.begin();
        loop {
            // Leased records follow a first call, and have the same context.
            if worker.leased().is_none() {
                let has_watched_lease = worker.has_watched_lease();
                let has_woken_a_task = lifecycle.wake_ups() != wake_ups;
                if has_woken_a_task || (has_watched_lease && !had_watched_lease) {
                    rouse_runtime();
                }
                had_watched_lease = has_watched_lease;
                CONTEXT.with(|context| context.set(HandlerContext::of(worker)));
            }
            let error = match (action, &self.on_failure) {
                (Action::Exit, _) => {
                    drop(errors.take_unused());
                    return Ok(());
                }
                (Action::Handle, _) => {
                    let item = (self.item)(worker);
                    match self.call(&slice, || (self.function)(item)).await {
                        Ok(result) => {
                            for output in result.into_outputs() {
                                worker.add_output(output);
                            }
                            None
                        }
                        Err(error) => Some(error),
                    }
                }
                (Action::Load, _) => {
                    let load = self.load_checkpoint.as_ref().expect("only a run with checkpoints loads them");
                    let partition = worker.partition().clone();
                    match self.call(&slice, || load(partition)).await {
                        Ok(checkpoint) => {
                            action = worker.finish_load(checkpoint.as_deref());
                            continue;
                        }
                        Err(error) => Some(error),
                    }
                }
                (Action::Fail, _) if worker.is_load() => return Err(load_error(worker, cause(worker))),
                (Action::Report, Some(callback)) => {
                    let item = (self.item)(worker);
                    let cause = cause(worker);
                    self.call(&slice, || callback(item, cause)).await.err()
                }
                (Action::Report | Action::Fail, _) => {
                    return Err(HandlerError::Failed {
                        records: worker.batch(),
                        attempts: worker.attempt(),
                        cause: cause(worker),
                    });
                }
            };
            wake_ups = lifecycle.wake_ups();
            action = match error {
                None => worker.finish(true),
                Some(error) => {
                    let failure = self.classifier.classify(&error);
                    if let Some(before_failure) = shared.before_failure.get() {
                        before_failure();
                    }
                    errors.fail(worker, &failure, error);
                    worker.action()
                }
            };

            calls += 1;
            if let Some(now) = stride.step()
                && slice.is_over(now)
            {
                worker.suspend();
                slice.yield_now(environment).await;
                action = worker.begin();
            } else if calls % CALLS_PER_YIELD == 0 {
                worker.suspend();
                environment.yield_now().await;
                action = worker.begin();
            }
        }
    }
}

/// The error of a run whose last attempt to load a checkpoint has failed.
#[cold]
fn load_error(worker: &Worker, cause: Cause) -> HandlerError {
    let message =
        format!("loading the checkpoint failed for {}, on attempt {}: {cause}", worker.partition(), worker.attempt());
    HandlerError::Consumer(match cause {
        Cause::Error(error) => Error::from_application(ErrorKind::HandlerFailed, message, Box::new(error)),
        Cause::TimedOut(_) => Error::new(ErrorKind::HandlerFailed, message),
    })
}

impl<T, H> fmt::Debug for Handler<T, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("batching", &self.batching).finish_non_exhaustive()
    }
}

/// The reason why a call failed.
///
/// # Masking
///
/// Logs, health reports, spans and dead letters show a cause's text, masked in the same way in every language. If it
/// quotes the record's whole value, they have `<value>` instead. That does not cover keys, parts of a value, and values
/// under four bytes. Likely credentials and some quoted inputs become `***`:
///
/// - The rest of a line after a credential's name, as in `password=`, `"api_key":` or an authorization or cookie
///   header. Most names that end in `_key` count, such as `routing_key`, but not those that identify a record, such as
///   `order_key` and `partition_key`. The error's causes stay, so put the reason there, or before the name.
/// - The rest of a line after SQLAlchemy's `[parameters:`, Drizzle's `params:`, nlohmann/json's `last read:` or
///   pydantic's `input_value=` and `"input":`.
/// - The character and the excerpt that an error of Node's `JSON.parse` quotes.
/// - A URL's user information, query values and long path segments, and a token after `Bearer` or `Basic`.
///
/// A secret in another form stays, and so do the further lines of one that has several. The error object itself is
/// unchanged, so your runtime prints it unmasked as the cause of an uncaught `HandlerFailedError`. Spans that your
/// handler creates are not masked.
#[derive(Debug)]
pub enum Cause {
    /// The function returned this error. Use `downcast_ref` to get its own type. For an output that the run has refused,
    /// that type is this crate's [`Error`].
    Error(AnyError),
    /// The call exceeded the handler timeout.
    TimedOut(Error),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => error.fmt(f),
            Self::TimedOut(error) => error.fmt(f),
        }
    }
}

/// The error returned by [`Consumer::run_with`](crate::Consumer::run_with).
#[derive(Debug)]
pub enum HandlerError {
    /// The last attempt or the failure callback failed, or the limit of consecutive failures was exceeded. The next run
    /// or poll delivers the records again, unless the application skips
    /// them with [`Consumer::ack_batch`](crate::Consumer::ack_batch).
    Failed {
        /// The failed batch, or a batch with the failed record.
        records: Batch,
        /// The number of times that the handler was called with these records.
        attempts: u32,
        /// Why the last call of the handler or the failure callback failed.
        cause: Cause,
    },
    /// The consumer failed or could not run handlers.
    Consumer(Error),
}

impl From<Error> for HandlerError {
    fn from(error: Error) -> Self {
        Self::Consumer(error)
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { records, attempts, cause } => {
                write!(f, "the handler failed {}, on attempt {attempts}: {cause}", batch_position(records))
            }
            Self::Consumer(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for HandlerError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Failed { cause: Cause::Error(error), .. } => Some(&**error),
            Self::Failed { cause: Cause::TimedOut(error), .. } | Self::Consumer(error) => Some(error),
        }
    }
}
