//! `Consumer`: the methods that block the calling thread.

use std::sync::Arc;

use cursus_bindings_common::{Caller, Client, PollState, Timeout};
use cursus_consumer::Result;
use cursus_consumer::driver::IteratorState;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};

use super::base::BaseConsumer;
use super::commits::CommitArg;
use super::iterators::{Batches, Records};
use crate::convert::arguments::{CLOSE, MaxRecords, Seconds};
use crate::convert::group;
use crate::convert::partition::{PartitionArg, PartitionsArg, TopicPartition, offset_dict};
use crate::interop::errors::OrRaise;
use crate::interop::gil_lock::GilLock;
use crate::interop::runtime::{enter, wait_forever};
use crate::records::{Batch, RecordPool, frames};
use crate::state::Shared;

/// A blocking consumer, either a member of a consumer group or with manually assigned partitions.
///
/// Settings are keyword arguments, listed in `ConsumerSettings`. Only `brokers` is required. With a `group_id`, the
/// group assigns the partitions of `topic`, or of the topics passed to `subscribe`. Without one, call `assign`.
///
/// Iterating yields records until the consumer is closed, and continues across rebalances. A record is committed only
/// after you have finished it, with `ack` or `commit`. Do so before you ask for more records, or the consumer closes
/// and raises `InvalidStateError`. To hold records meanwhile, as a buffer or a thread pool does, set
/// `commit_mode="ack"`.
///
/// All methods are thread-safe, but only the commit modes `ack` and `manual` allow several threads to poll or iterate
/// at once. The consumer connects on the first `start`, `poll`, `assign`, iteration, `with` or broker query.
///
/// Leaving `with` closes the consumer. If it is garbage collected while open, it emits a `ResourceWarning` and makes no
/// final commit.
///
/// Timeouts are in seconds. None blocks indefinitely and 0 returns immediately. Ctrl-C interrupts any wait without
/// losing records. After `close`, methods raise `ClosedError`; after a fatal error they raise that error. In a forked
/// child they raise `ForkedError`.
///
/// On macOS, keep `multiprocessing`'s default start method, `spawn`. System libraries, such as the trust store, can
/// abort a forked child.
///
/// Under gevent, a poll on the hub's thread pool keeps running after a `gevent.Timeout`. The next poll then fails,
/// because you never received its records.
#[pyclass(frozen, extends = BaseConsumer, generic, module = "cursus_consumer")]
pub(crate) struct Consumer;

fn shared<'a>(consumer: &'a Bound<'_, Consumer>) -> &'a Arc<Shared> {
    &consumer.as_super().get().shared
}

fn client<'a>(consumer: &'a Bound<'_, Consumer>) -> &'a Client {
    &shared(consumer).client
}

/// Blocks until an engine call completes, or raises the error that kept it from starting. The engine enforces the
/// timeout, so that its error can name the cause.
fn block_on<T: Send>(py: Python<'_>, call: Result<impl Future<Output = Result<T>> + Send>) -> PyResult<T> {
    let call = call.or_raise(py)?;
    wait_forever(py, call)?.or_raise(py)
}

/// The application's code for a run: its handler, its callbacks and the exception types that it classifies.
#[derive(Clone, Copy)]
struct RunCallbacks<'a, 'py> {
    handler: &'a Bound<'py, PyAny>,
    load_checkpoint: Option<&'a Bound<'py, PyAny>>,
    on_failure: Option<&'a Bound<'py, PyAny>>,
    unavailable_on: Option<&'a Bound<'py, PyAny>>,
    permanent_on: Option<&'a Bound<'py, PyAny>>,
}

/// The arguments of a run that calls its handler in worker processes. `ProcessRun` checks them.
#[derive(Clone, Copy)]
struct ProcessArguments<'a, 'py> {
    processes: Option<&'a Bound<'py, PyAny>>,
    initializer: Option<&'a Bound<'py, PyAny>>,
    max_calls_per_process: Option<&'a Bound<'py, PyAny>>,
}

/// Implements `run` and `run_batches` with the Python package's `ThreadRun`, which calls the handler on its threads, or
/// `ProcessRun`, whose threads pass the calls to worker processes. Blocks until the run ends. `batching` is the tuple
/// `(max_records, max_wait)` that both take.
fn run_on_threads<'py>(
    consumer: &Bound<'py, Consumer>,
    callbacks: RunCallbacks<'_, 'py>,
    workers: ProcessArguments<'_, 'py>,
    batching: Option<(Option<usize>, Option<f64>)>,
    options: Option<Bound<'py, PyDict>>,
) -> PyResult<()> {
    let py = consumer.py();
    let RunCallbacks { handler, load_checkpoint, on_failure, unavailable_on, permanent_on } = callbacks;
    let options = options.unwrap_or_else(|| PyDict::new(py));
    let fields = (consumer, handler, on_failure, unavailable_on, permanent_on, batching, options, load_checkpoint)
        .into_pyobject(py)?;

    let keywords = PyDict::new(py);
    let has_workers =
        workers.processes.is_some() || workers.initializer.is_some() || workers.max_calls_per_process.is_some();
    if has_workers {
        keywords.set_item("processes", workers.processes)?;
        keywords.set_item("initializer", workers.initializer)?;
        keywords.set_item("max_calls_per_process", workers.max_calls_per_process)?;
    }

    let class = if has_workers {
        py.import("cursus_consumer._handlers.processes.run")?.getattr("ProcessRun")?
    } else {
        py.import("cursus_consumer._handlers.threads")?.getattr("ThreadRun")?
    };
    let arguments = py.import("cursus_consumer._handlers.base")?.call_method1("RunArguments", &fields)?;
    class.call((arguments,), Some(&keywords))?.call_method0("run")?;
    Ok(())
}

#[pymethods]
impl Consumer {
    #[new]
    #[pyo3(signature = (*positional, key_deserializer=None, value_deserializer=None, **settings))]
    #[pyo3(text_signature = "(*, key_deserializer=None, value_deserializer=None, **settings)")]
    fn new(
        py: Python<'_>,
        positional: &Bound<'_, PyTuple>,
        key_deserializer: Option<Bound<'_, PyAny>>,
        value_deserializer: Option<Bound<'_, PyAny>>,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<PyClassInitializer<Self>> {
        let base = BaseConsumer::new(py, positional, key_deserializer, value_deserializer, settings)?;
        Ok(PyClassInitializer::from(base).add_subclass(Self))
    }

    /// Join the group and wait for the first assignment, which may be empty.
    ///
    /// Raises `UnreachableError` if no broker or coordinator is reached before the timeout. The consumer keeps retrying
    /// in the background, and you can call `start` again.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn start(slf: &Bound<'_, Self>, timeout: Seconds) -> PyResult<()> {
        block_on(slf.py(), client(slf).start(timeout.0))
    }

    /// Wait for records from the assigned partitions and return them as a batch.
    ///
    /// The batch has at most `max_records` records, and never more than `max_poll_records`. It is empty on timeout.
    ///
    /// Pass the batch to `commit` or `ack` before you poll again, or to `nack` if your code failed on it. In a group
    /// without a `commit_mode`, a poll that finds an unfinished record closes the consumer and raises
    /// `InvalidStateError`. If the consumer itself has raised an error since the last poll, or a loop was left, the
    /// poll starts with the unfinished records instead.
    ///
    /// Raises `RebalancingError` once after each rebalance, and `MaxPollIntervalError` once if polls were more than
    /// `max_poll_interval_ms` apart. Poll again to continue. Unreachable brokers raise nothing: the batch is empty, and
    /// `stats` reports the cause and duration. Raises `InvalidStateError` for concurrent polls, except in the commit
    /// modes `ack` and `manual`, and if there is neither a group nor a manual assignment.
    #[pyo3(
        signature = (timeout=Seconds::NEVER, *, max_records=None),
        text_signature = "($self, timeout=None, *, max_records=None)"
    )]
    fn poll(slf: &Bound<'_, Self>, timeout: Seconds, max_records: Option<MaxRecords>) -> PyResult<Batch> {
        let shared = shared(slf);
        let poll = PollState::poll(Caller::this_thread(), max_records.map(|limit| limit.0), timeout.0);
        let batch = shared.poll(slf, poll)?;
        Ok(shared.batch(slf.py(), batch).unseen())
    }

    /// Finish and commit a batch, a record, a list of records, or all records before the given offsets.
    ///
    /// Blocks until the coordinator acknowledges the commit. Offsets are the next ones to read. With a single topic, a
    /// partition can be given by its number. Without an argument, this finishes nothing, and commits the records that
    /// are already finished. With `commit_mode="ack"` and during a run, no commit finishes records, and each stops
    /// before the first unfinished one.
    ///
    /// If a commit fails, the consumer neither delivers its records again nor commits them by itself. Your next commit
    /// or `ack` in their partition covers them, so `nack` them if you roll back. A commit is atomic for up to 1,024
    /// partitions of one topic, or 64 in a cooperative group.
    ///
    /// If Ctrl-C interrupts the wait, the commit continues. As after an error, the next poll or loop step then starts
    /// with the records that you have not finished.
    ///
    /// Raises `RebalancingError`, without sending anything, if a partition was revoked after it was read;
    /// `InvalidStateError` if an earlier record of a partition is unfinished; `OffsetRegressionError` for an offset
    /// below the committed one; `InvalidArgumentError` for records of another consumer, an offset that was not read, or
    /// no argument with `commit_mode="manual"`; `TimedOutError` if the commit timed out before it was sent;
    /// `CommitOutcomeUnknownError` if it timed out after it was sent.
    #[pyo3(
        signature = (what=CommitArg::All, timeout=Seconds::NEVER),
        text_signature = "($self, what=..., timeout=None)"
    )]
    fn commit(slf: &Bound<'_, Self>, what: CommitArg<'_>, timeout: Seconds) -> PyResult<()> {
        let commit = enter(slf.py(), || what.begin(&shared(slf).client, timeout))?;
        commit.result(slf.py(), Seconds::NEVER)
    }

    /// Fetch the earliest retained offset of the given partitions, or of all assigned ones.
    ///
    /// Partitions that do not exist are omitted.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn begin_offsets<'py>(
        slf: &Bound<'py, Self>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<Bound<'py, PyDict>> {
        let partitions = partitions.map(|partitions| partitions.0);
        let offsets = block_on(slf.py(), client(slf).begin_offsets(partitions, timeout.0))?;
        offset_dict(slf.py(), offsets)
    }

    /// Fetch the end offset (the last offset plus one) of the given partitions, or of all assigned ones.
    ///
    /// With `read_committed`, this is the last stable offset. If the log ends in a transaction control record,
    /// the consumer's position never reaches the end offset. Partitions that do not exist are omitted.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn end_offsets<'py>(
        slf: &Bound<'py, Self>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<Bound<'py, PyDict>> {
        let partitions = partitions.map(|partitions| partitions.0);
        let offsets = block_on(slf.py(), client(slf).end_offsets(partitions, timeout.0))?;
        offset_dict(slf.py(), offsets)
    }

    /// Seek the given partitions, or all assigned ones, to their earliest retained record.
    ///
    /// Waits for the first assignment if necessary, then fetches the offsets from the leaders.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn seek_to_beginning(slf: &Bound<'_, Self>, partitions: Option<PartitionsArg>, timeout: Seconds) -> PyResult<()> {
        let partitions = partitions.map(|partitions| partitions.0);
        block_on(slf.py(), client(slf).seek_to_beginning(partitions, timeout.0))
    }

    /// Seek the given partitions, or all assigned ones, to their end, so that only new records are delivered.
    ///
    /// Waits for the first assignment if necessary, then fetches the offsets from the leaders.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn seek_to_end(slf: &Bound<'_, Self>, partitions: Option<PartitionsArg>, timeout: Seconds) -> PyResult<()> {
        let partitions = partitions.map(|partitions| partitions.0);
        block_on(slf.py(), client(slf).seek_to_end(partitions, timeout.0))
    }

    /// List the partitions of any topic. Raises `BrokerResponseError` if the topic does not exist.
    #[pyo3(signature = (topic, timeout=Seconds::NEVER), text_signature = "($self, topic, timeout=None)")]
    fn partitions_for<'py>(slf: &Bound<'py, Self>, topic: &str, timeout: Seconds) -> PyResult<Bound<'py, PyList>> {
        let py = slf.py();
        let partitions = block_on(py, client(slf).partitions_for(topic, timeout.0))?;
        TopicPartition::list(py, &partitions)
    }

    /// Fetch the lag of each assigned partition: the number of offsets between its position and the log end.
    ///
    /// If the position is past the log end, for example after a topic was recreated, the value is never 0. It is then
    /// the number of offsets by which the log must grow before a record is delivered.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn lag<'py>(slf: &Bound<'py, Self>, timeout: Seconds) -> PyResult<Bound<'py, PyDict>> {
        let lag = block_on(slf.py(), client(slf).lag(timeout.0))?;
        offset_dict(slf.py(), lag)
    }

    /// Fetch the group's members, their assignments, and the committed offset and lag of each partition.
    ///
    /// Raises `InvalidStateError` without a group.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn describe_group<'py>(slf: &Bound<'py, Self>, timeout: Seconds) -> PyResult<Bound<'py, PyAny>> {
        let description = block_on(slf.py(), client(slf).describe_group(timeout.0))?;
        group::description(slf.py(), &description)
    }

    /// Fetch the group's committed offset for a partition, or None if there is none.
    #[pyo3(signature = (partition, timeout=Seconds::NEVER), text_signature = "($self, partition, timeout=None)")]
    fn committed(slf: &Bound<'_, Self>, partition: PartitionArg, timeout: Seconds) -> PyResult<Option<u64>> {
        block_on(slf.py(), client(slf).committed(partition.0, timeout.0))
    }

    /// Flush pending commits, commit finished records, leave the group and stop all background work.
    ///
    /// This is idempotent and thread-safe: every call returns once the consumer is closed. Work abandoned at the
    /// timeout is listed in `stats().given_up`. A poll in progress raises `ClosedError`, and an iteration ends.
    /// Running handlers are cancelled, unless you call `stop` first: `close` then lets that stop finish, within the
    /// shorter of the two timeouts. Inside a handler, or on the thread that called `run`, it closes at once.
    ///
    /// `close` calls the `on_revoked` callback and waits for callbacks on other threads. In a cooperative group it does
    /// so first, and the callback can still commit. If `close` is interrupted, closing continues in the background.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn close(slf: &Bound<'_, Self>, timeout: Seconds) -> PyResult<()> {
        let py = slf.py();
        let shared = shared(slf);
        let deadline = timeout.0.deadline();

        let is_revoking = shared.revoke_before_close(py, timeout.0)?;
        let revoked = if is_revoking { shared.drain_callbacks(slf, deadline) } else { Ok(()) };

        // The engine enforces the timeout, and keeps closing after an interrupt.
        let remaining = deadline.remaining().map_or(Timeout::NEVER, Timeout::from_duration);
        let closed = shared.close(remaining).or_raise(py)?;
        let is_interrupted = revoked.as_ref().is_err_and(|error| !error.is_instance_of::<PyException>(py));
        if is_interrupted {
            return revoked;
        }
        wait_forever(py, closed)?.or_raise(py)?;
        frames::on_close(py);

        // The remaining callbacks run even if the revocation callback has raised, but its exception comes first.
        let drained = shared.drain_callbacks(slf, deadline);
        let restored = slf.as_super().get().restore_signals(py);
        revoked.and(drained).and(restored)
    }

    /// Call `handler(record)` for each record on a pool of threads, until the consumer is stopped or closed.
    ///
    /// A record is processed once its handler returns, and each partition is committed up to its first unprocessed
    /// record. `RunOptions` lists the options for concurrency, ordering, retries and timeouts. A handler gets its
    /// attempt number and cancellation from `handler_context()`. Rebalance callbacks run on the calling thread.
    ///
    /// After a record's last attempt has failed, `on_failure(record, cause)` is called, the record is written to
    /// `dead_letter_topic`, and then it is processed. With neither, or if `on_failure` raises, `run` raises
    /// `HandlerFailedError`. A handler can raise `PermanentError` to skip retries, or `RetryAfterError` to time one.
    /// Returning an exception, or a list that has one, counts as raising it.
    ///
    /// With `output_topic`, the run writes what the handler returns, and the record is processed once the brokers have
    /// stored that. Return `bytes`, a `bytearray`, a `memoryview`, a `str`, an `Output`, None for no output, or a list
    /// of those. Any other result ends the run with `InvalidArgumentError`, and so does an `Output` in a run
    /// without `output_topic`. An output that the broker would refuse or damage fails its record without a retry, with
    /// an `InvalidArgumentError` as the cause. The result of `on_failure` is never written.
    ///
    /// If a dependency is down, raise `UnavailableError`: the record then waits, and the run gives up on none.
    /// With `dead_letter_topic` or `on_failure`, so do network errors, a full disk, a locked SQLite database and
    /// HTTP 429, 502 to 504 and 529.
    /// `unavailable_on` and `permanent_on` each take an exception type, a predicate or several of those. A matching
    /// error is treated like `UnavailableError` or `PermanentError`. If both options match by type, the one with the
    /// more specific type wins. Any other error that matches both counts as unavailable.
    ///
    /// Calls run on daemon threads. Each starts with its own copy of the context variables of the caller of `run`, as
    /// do retries and `on_failure`. `handler_timeout` includes the time in which a thread waits for the GIL.
    ///
    /// `from None` hides an error's causes from `caused_by` and `is_network_error`, except an error among its `args`.
    /// An exception group is unavailable if any member is, and permanent only if all are.
    ///
    /// Ctrl-C cancels the running calls and waits up to a second for them. So does a handler that raises `SystemExit`,
    /// or that returns a coroutine, an unfinished future or a generator, which is a `TypeError`. The consumer then
    /// stays open, and delivers the unfinished records again.
    ///
    /// ## Worker processes
    ///
    /// With `processes`, that many worker processes make the calls instead, one at a time each. A cancelled call is
    /// then killed, and a crash fails only its own call. Each worker imports the main module and calls `initializer()`.
    /// It shares no variables with the caller, in whose process `on_failure` runs. The handler, the initializer, the
    /// deserializers and the predicates must be picklable, so define them at the top level of a module. A new worker
    /// replaces one that has made `max_calls_per_process` calls, which bounds a memory leak.
    ///
    /// `processes` overrides the `concurrency` setting, and a different `concurrency` argument is an error. It and the
    /// other two arguments are no settings, because they change what a handler shares. `AsyncConsumer` refuses them.
    ///
    /// ### Start
    ///
    /// If the modules of those functions cannot be imported yet, as Django's models cannot, the worker starts again and
    /// runs the initializer first. All workers keep the order of the first one that loads. A function that cannot reach
    /// a worker raises `TypeError`. A missing `__main__` guard or a failing initializer raises `InvalidStateError`.
    /// After 20 s, the log says where a slow start is.
    ///
    /// The time in which a worker starts does not count towards `handler_timeout`. It does count towards
    /// `max_poll_interval_ms`, unless other calls finish meanwhile. A call starts with the context variables that the
    /// initializer has set.
    ///
    /// A lambda, a nested function, and a function of a notebook or of a package's `__main__.py` cannot reach a worker.
    /// `caused_by(…)` and the methods of a picklable object can. So can a `functools.partial`, with which you can give
    /// the initializer arguments. A frozen program needs `multiprocessing.freeze_support()` under its `__main__` guard.
    ///
    /// ### Errors and output
    ///
    /// A worker classifies its own errors, so their causes count as they do on threads. If an exception cannot be
    /// unpickled, as httpx's `HTTPStatusError` cannot, `on_failure` and `HandlerFailedError` get a `RuntimeError` with
    /// its type's name and its text instead. `SystemExit` ends the run.
    ///
    /// A worker flushes its standard output before a call counts as finished. It logs with the levels that the caller's
    /// loggers had when it started, and to any handler that the initializer adds. A worker's log records also go to the
    /// caller's handlers. The caller skips one if a handler of the worker writes to the same file, console, address or
    /// Django admins, and has no additional filter. Any other handler, such as a `QueueHandler`, gets the line in both
    /// processes.
    ///
    /// ### Crashes
    ///
    /// - At a record's first crash, the call is repeated on an unused worker without spending an attempt, because the
    ///   record may be innocent, as after an out-of-memory kill. The log has a warning.
    /// - If an idle worker dies, no call fails, and a new worker starts.
    /// - A cancelled call can notice that through `handler_context()`. If it has not returned after half a second, its
    ///   worker is killed, before the key's next call.
    /// - If a new worker is killed while it starts, or its initializer reports an outage, another starts after a
    ///   backoff of up to 10 s. When the run starts, an outage may last a minute, and a kill ends the run.
    /// - If a new worker cannot start for another reason, such as a deleted working directory, the run ends with
    ///   `InvalidStateError`, and no record is given up for it.
    ///
    /// A worker reports its current line on the signal `SIGRTMAX-9` on Linux, SIGURG on other Unix systems, and not at
    /// all on Windows. The application can still use `faulthandler`. A stuck call that keeps the GIL has a line only on
    /// Linux, and only while it computes. A free-threaded build names only the line of a crash.
    ///
    /// ### Exit
    ///
    /// SIGINT and SIGTERM do not end a worker, even while it starts. When the run ends or replaces a worker, it has 5 s
    /// for its `atexit` functions. If the caller's process is killed, its workers are killed within a moment, even if a
    /// handler holds the GIL.
    ///
    /// Killing a worker ends the programs that it has started, except those with `start_new_session=True`. On Linux a
    /// crash ends them too. They continue after a normal exit, and always on Windows.
    #[pyo3(signature = (handler, *, on_failure=None, unavailable_on=None, permanent_on=None, processes=None, initializer=None, max_calls_per_process=None, **options))]
    #[expect(clippy::too_many_arguments, reason = "they are Python's keyword arguments")]
    fn run<'py>(
        slf: &Bound<'py, Self>,
        handler: &Bound<'py, PyAny>,
        on_failure: Option<&Bound<'py, PyAny>>,
        unavailable_on: Option<&Bound<'py, PyAny>>,
        permanent_on: Option<&Bound<'py, PyAny>>,
        processes: Option<&Bound<'py, PyAny>>,
        initializer: Option<&Bound<'py, PyAny>>,
        max_calls_per_process: Option<&Bound<'py, PyAny>>,
        options: Option<Bound<'py, PyDict>>,
    ) -> PyResult<()> {
        let callbacks = RunCallbacks { handler, load_checkpoint: None, on_failure, unavailable_on, permanent_on };
        let workers = ProcessArguments { processes, initializer, max_calls_per_process };
        run_on_threads(slf, callbacks, workers, None, options)
    }

    /// Like `run`, but call `handler(batch)` and `on_failure(batch, cause)`. A batch succeeds or fails as a whole.
    ///
    /// `max_records` and `max_wait` are as for `batches`. Each batch has records of one partition.
    /// With `output_topic`, return a list of the batch's outputs. They have no key unless an `Output` gives one.
    ///
    /// `load_checkpoint(partition)` makes the writes exactly once. In one transaction, the handler stores its batch and
    /// replaces `handler_context().previous_checkpoint` with `handler_context().checkpoint`. It raises if another is
    /// stored. `load_checkpoint` returns the stored text, a plain offset, or None to start at the oldest record.
    ///
    /// The run calls it on a handler thread when it gets a partition, after a failed call, before a job ends, and
    /// once in each `max_poll_interval_ms` while the partition is idle. It continues exactly there.
    /// If the checkpoint has moved, the failed call spends no attempt. The errors of
    /// `load_checkpoint` are classified and retried like the handler's. A log that does not match the checkpoint raises
    /// `OffsetGapError`. Such a run needs partition ordering, and refuses `dead_letter_topic`, `output_topic`,
    /// `on_failure`, `processes` and seeks.
    #[pyo3(
        signature = (handler, *, max_records=None, max_wait=Seconds::ZERO, load_checkpoint=None, on_failure=None, unavailable_on=None, permanent_on=None, processes=None, initializer=None, max_calls_per_process=None, **options),
        text_signature = "($self, handler, *, max_records=None, max_wait=0.0, load_checkpoint=None, on_failure=None, unavailable_on=None, permanent_on=None, processes=None, initializer=None, max_calls_per_process=None, **options)"
    )]
    #[expect(clippy::too_many_arguments, reason = "they are Python's keyword arguments")]
    fn run_batches<'py>(
        slf: &Bound<'py, Self>,
        handler: &Bound<'py, PyAny>,
        max_records: Option<MaxRecords>,
        max_wait: Seconds,
        load_checkpoint: Option<&Bound<'py, PyAny>>,
        on_failure: Option<&Bound<'py, PyAny>>,
        unavailable_on: Option<&Bound<'py, PyAny>>,
        permanent_on: Option<&Bound<'py, PyAny>>,
        processes: Option<&Bound<'py, PyAny>>,
        initializer: Option<&Bound<'py, PyAny>>,
        max_calls_per_process: Option<&Bound<'py, PyAny>>,
        options: Option<Bound<'py, PyDict>>,
    ) -> PyResult<()> {
        let max_records = max_records.map(|limit| limit.0);
        let max_wait = max_wait.0.limit().map(|wait| wait.as_secs_f64());
        let callbacks = RunCallbacks { handler, load_checkpoint, on_failure, unavailable_on, permanent_on };
        let workers = ProcessArguments { processes, initializer, max_calls_per_process };
        run_on_threads(slf, callbacks, workers, Some((max_records, max_wait)), options)
    }

    /// Iterate over batches until the consumer is closed, continuing across rebalances.
    ///
    /// A batch is returned once it has `max_records` records (by default `max_poll_records`), or with fewer after
    /// `max_wait` seconds. It is never empty.
    ///
    /// Pass each batch to `ack` or `commit` once you have processed it. The rules for unfinished records, and for
    /// leaving the loop, are those of iterating over the consumer.
    ///
    /// If the loop body exceeds `max_poll_interval_ms`, the iterator raises `MaxPollIntervalError` once. Iterating
    /// again rejoins the group.
    #[pyo3(
        signature = (max_records=None, max_wait=Seconds::ZERO),
        text_signature = "($self, max_records=None, max_wait=0.0)"
    )]
    fn batches(slf: Bound<'_, Self>, max_records: Option<MaxRecords>, max_wait: Seconds) -> PyResult<Batches> {
        let shared = Arc::clone(shared(&slf));
        shared.client.check_iterable().or_raise(slf.py())?;
        let iteration = IteratorState::batching(shared.batching(slf.py(), max_records, max_wait)?);
        Ok(Batches { consumer: slf.into_any().unbind(), shared, iteration })
    }

    /// Iterate over records until the consumer is closed, continuing across rebalances.
    ///
    /// Pass each record to `ack` or `commit` once you have processed it. In a group without a `commit_mode`, asking for
    /// the next record while one is unfinished closes the consumer and raises `InvalidStateError`. If the consumer
    /// itself has raised an error in the loop body, the loop continues with the unfinished record instead.
    ///
    /// After an exception or `break`, the next loop or poll starts with the unfinished records. With
    /// `commit_mode="manual"`, it continues after the last record returned, unless you call `nack`. Only the modes
    /// `ack` and `manual` allow several loops at once. Otherwise a superseded loop raises `InvalidStateError`.
    ///
    /// If the loop body exceeds `max_poll_interval_ms`, the iterator raises `MaxPollIntervalError` once. Iterating
    /// again rejoins the group.
    fn __iter__(slf: Bound<'_, Self>) -> PyResult<Records> {
        let shared = Arc::clone(shared(&slf));
        shared.client.check_iterable().or_raise(slf.py())?;
        Ok(Records {
            consumer: slf.into_any().unbind(),
            shared,
            iteration: IteratorState::default(),
            lease: GilLock::default(),
            pool: RecordPool::default(),
        })
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.as_super().get().enter(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(slf: &Bound<'_, Self>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        if client(slf).consumer().is_err() {
            // A forked child must not close the parent's consumer.
            return Ok(());
        }
        Self::close(slf, CLOSE)
    }
}
