//! `BaseConsumer`: the non-blocking methods that `Consumer` and `AsyncConsumer` share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_bindings_common::{Client, RunCallbacks, signal_arrivals};
use cursus_consumer::driver::Runtime;
use cursus_consumer::{Consumer, Error, ErrorKind, State, StopSignal};
use pyo3::PyTraverseError;
use pyo3::exceptions::{PyResourceWarning, PyTypeError};
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple};

use super::asyncio::AsyncCalls;
use super::commits::{CommitArg, PendingCommit, RecordsArg};
use crate::convert::arguments::{CLOSE, MaxRecords, Seconds, Unsigned};
use crate::convert::partition::{AssignmentArg, PartitionArg, PartitionsArg, TopicPartition, TopicsArg};
use crate::convert::settings::{secret, settings};
use crate::convert::{group, monitoring, statistics};
use crate::handlers::Runner;
use crate::interop::errors::{OrRaise, exception};
use crate::interop::interpreter::type_name;
use crate::interop::logging;
use crate::interop::runtime::{enter, handles_signals, is_finalizing};
use crate::records::{Batch, DeserializersRef};
use crate::state::{Callback, Shared, TimeSlice, Watch};

/// The non-blocking methods of `Consumer` and `AsyncConsumer`. Instantiate one of those instead.
#[pyclass(frozen, weakref, subclass, generic, module = "cursus_consumer")]
pub(crate) struct BaseConsumer {
    pub(crate) shared: Arc<Shared>,
    entered: AtomicBool,
}

impl BaseConsumer {
    pub(crate) fn client(&self) -> &Client {
        &self.shared.client
    }

    fn describe(&self, class: &str) -> String {
        let client = self.client();
        let state = client.consumer().map_or("of another process", |consumer| consumer.state().name());
        match client.group() {
            Some(group) => format!("<{class} of {} in group {group}, {state}>", client.topics()),
            None => format!("<{class} of {} without a group, {state}>", client.topics()),
        }
    }

    fn set_callback<'py>(&self, slot: &Callback, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let py = callback.py();
        self.client().open().or_raise(py)?;
        slot.set(&callback)?;
        self.client().listen().or_raise(py)?;
        Ok(callback)
    }
}

impl Drop for BaseConsumer {
    fn drop(&mut self) {
        let started = |consumer: &Consumer| !matches!(consumer.state(), State::New | State::Closing | State::Closed);
        if self.client().consumer().is_ok_and(started) {
            Python::attach(|py| {
                // An exception may be propagating, and any call into Python would destroy it.
                let raised = PyErr::take(py);
                warn_unclosed(py, &self.describe("consumer"));
                if let Some(raised) = raised {
                    raised.restore(py);
                }
            });
        }
    }
}

/// Emits a `ResourceWarning` for an unclosed consumer, as files and sockets do, except during interpreter shutdown.
fn warn_unclosed(py: Python<'_>, consumer: &str) {
    if is_finalizing(py) {
        return;
    }
    let consumer = consumer.trim_matches(['<', '>']);
    let message = format!("unclosed {consumer}: call close() or use `with`, or the final commit is skipped");
    let category = py.get_type::<PyResourceWarning>();
    let message = std::ffi::CString::new(message).map_err(PyErr::from);
    let warned = message.and_then(|message| PyErr::warn(py, &category, &message, 1));
    if let Err(error) = warned {
        error.write_unraisable(py, None);
    }
}

#[pymethods]
impl BaseConsumer {
    #[new]
    #[pyo3(signature = (*positional, key_deserializer=None, value_deserializer=None, **settings))]
    #[pyo3(text_signature = "(*, key_deserializer=None, value_deserializer=None, **settings)")]
    pub(crate) fn new(
        py: Python<'_>,
        positional: &Bound<'_, PyTuple>,
        key_deserializer: Option<Bound<'_, PyAny>>,
        value_deserializer: Option<Bound<'_, PyAny>>,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        if !positional.is_empty() {
            return Err(PyTypeError::new_err(
                "a consumer takes its settings as keyword arguments, such as brokers=[...] and topic=\"orders\". \
                 Pass a dict as **settings",
            ));
        }
        let deserializers = DeserializersRef::new(key_deserializer, value_deserializer)?;
        logging::start(py)?;
        // Import this now, because the process may have no descriptor left when a callback returns.
        py.import("cursus_consumer._callbacks")?;

        let runtime = if cfg!(Py_GIL_DISABLED) { Runtime::FreeThreadedPython } else { Runtime::Python };
        let client = Arc::new(Client::new(self::settings(py, settings)?, runtime).or_raise(py)?);
        let watch = Watch::new(py, &client)?;
        let shared = Arc::new(Shared {
            client,
            on_assigned: Callback::default(),
            on_revoked: Callback::default(),
            on_lost: Callback::default(),
            deserializers,
            time_slice: TimeSlice::default(),
            watch,
            stops_on_signals: AtomicBool::new(false),
        });
        Ok(Self { shared, entered: AtomicBool::new(false) })
    }

    /// The lifecycle state. Also available after close.
    #[getter]
    fn state<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        statistics::state(py, self.client().consumer().or_raise(py)?.state())
    }

    /// True if `stop_at_end` stopped the consumer, rather than `stop`, `close` or an error. Valid after close.
    #[getter]
    fn reached_end(&self, py: Python<'_>) -> PyResult<bool> {
        enter(py, || Ok(self.client().consumer()?.reached_end()))
    }

    /// The first signal that `stop_on_signals` has passed to this consumer, or None. Also available after close.
    ///
    /// Check it before you start another consumer. On Windows, Ctrl-Break counts as SIGINT.
    #[getter]
    fn stop_signal<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Some(signal) = self.client().consumer().or_raise(py)?.stop_signal() else { return Ok(None) };
        py.import("signal")?.call_method1("Signals", (signal.number(),)).map(Some)
    }

    /// The fatal error that closed the consumer, or None.
    #[getter]
    fn fatal_error<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let error = self.client().consumer().or_raise(py)?.fatal_error();
        Ok(error.map(|error| exception(py, &error).into_value(py).into_bound(py).into_any()))
    }

    /// Start a commit without waiting for it. Takes the same arguments as `commit`.
    ///
    /// Errors that are detected locally are raised immediately: a revoked partition, an earlier unfinished record,
    /// records of another consumer, or an offset that was not read. You can poll again while the commit is pending.
    /// Commits started while another is in flight are merged into the next request. A commit that cannot be sent before
    /// the timeout is cancelled. The commit proceeds even if you discard the result, and `close` waits for it. A
    /// failure that is never retrieved is logged as a warning.
    #[pyo3(
        signature = (what=CommitArg::All, timeout=Seconds::NEVER),
        text_signature = "($self, what=..., timeout=None)"
    )]
    fn commit_async(&self, py: Python<'_>, what: CommitArg<'_>, timeout: Seconds) -> PyResult<PendingCommit> {
        enter(py, || what.begin(&self.shared.client, timeout))
    }

    /// Start a graceful shutdown and return immediately. Safe in signal handlers, record handlers and other threads.
    ///
    /// The consumer delivers no more records, and waits for running handlers, the current loop body or outstanding
    /// acknowledgements. It then calls `on_revoked`, commits, leaves the group and closes, all within `timeout`.
    /// Loops and `run` end normally, and `poll` raises `ClosedError`. Unfinished records are not committed.
    ///
    /// Handler calls can still start after `stop`, so close what they use only once `run` has returned.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn stop(&self, py: Python<'_>, timeout: Seconds) -> PyResult<()> {
        enter(py, || self.client().stop(timeout.0))
    }

    /// Make SIGINT and SIGTERM call `stop(timeout)`. On Windows, Ctrl-C and Ctrl-Break do so.
    ///
    /// A signal stops every open consumer that made this call, and signals within a second of it count as the same one.
    /// A later SIGINT does what it did before the call, so a second Ctrl-C interrupts a hung program. A later SIGTERM
    /// leaves the stop alone. Once those consumers are closed, and in a forked child, both do what they did before.
    /// If a signal has stopped another consumer that is still open, this one stops at once.
    /// `stop_signal` names the signal.
    ///
    /// A repeated call replaces the timeout, and a call after close has no effect. A handler that you install later
    /// takes over its signal. A callback of `loop.add_signal_handler` keeps running for every signal. Under a server
    /// that handles signals itself, such as uvicorn, call `stop` from its shutdown hook instead.
    ///
    /// Raises `InvalidStateError` outside the main thread.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn stop_on_signals(slf: &Bound<'_, Self>, timeout: Seconds) -> PyResult<()> {
        let py = slf.py();
        if !handles_signals(py) {
            let message = "stop_on_signals was called outside the main thread, where Python cannot handle signals: \
                           call it on the main thread, or call stop() from the program's own shutdown code";
            return Err(exception(py, &Error::new(ErrorKind::InvalidState, message)));
        }
        slf.get().shared.stops_on_signals.store(true, Ordering::Relaxed);
        let seconds = timeout.0.limit().map(|limit| limit.as_secs_f64());
        py.import("cursus_consumer._signals")?.call_method1("stop_on_signals", (slf, seconds))?;
        Ok(())
    }

    /// Set `stop_signal` and log it, unless it is set already.
    #[pyo3(name = "_note_stop_signal")]
    fn note_stop_signal(&self, py: Python<'_>, number: i32) -> PyResult<()> {
        // The only other signal is Windows's SIGBREAK.
        let signal = StopSignal::from_number(number).unwrap_or(StopSignal::Interrupt);
        self.client().driver().or_raise(py)?.note_stop_signal(signal);
        Ok(())
    }

    /// Act on a signal of `stop_on_signals` whose handler the main thread has yet to run.
    #[pyo3(name = "_stop_if_signal_arrived")]
    fn stop_if_signal_arrived(&self, py: Python<'_>) -> PyResult<()> {
        if self.shared.stops_on_signals.load(Ordering::Relaxed)
            && let Some(number) = signal_arrivals::arrived()
            && !is_finalizing(py)
        {
            py.import("cursus_consumer._signals")?.call_method1("stop_ahead_of_handler", (number,))?;
        }
        Ok(())
    }

    /// Remove the handlers of `stop_on_signals`, if this consumer was the last to need them.
    #[pyo3(name = "_restore_signals")]
    pub(crate) fn restore_signals(&self, py: Python<'_>) -> PyResult<()> {
        // Imports fail while the interpreter exits.
        if self.shared.stops_on_signals.load(Ordering::Relaxed) && !is_finalizing(py) {
            py.import("cursus_consumer._signals")?.call_method0("restore_if_unused")?;
        }
        Ok(())
    }

    /// Finish a record, a batch or a list of records, in any order. Does not block.
    ///
    /// Call it after you have processed the records. Each partition is committed up to its first unfinished record,
    /// every `auto_commit_interval_ms` and on close, so several workers can share a batch. To ask for more records
    /// before you acknowledge earlier ones, set `commit_mode="ack"`.
    ///
    /// It has no effect if the partition was revoked or the consumer is closed, because the record is then delivered
    /// again. Nor has it any during a run. After `HandlerFailedError`, it skips the failed record or batch, in any
    /// mode. Without a group it commits nothing, but the loop after a left one does not repeat the record.
    ///
    /// Raises `InvalidStateError` in a group with the commit mode `auto` or `manual`; `InvalidArgumentError` for a
    /// record of another consumer.
    fn ack(&self, py: Python<'_>, record: RecordsArg<'_>) -> PyResult<()> {
        match record {
            RecordsArg::One(record) if record.get().try_ack(py, &self.shared.client) => Ok(()),
            RecordsArg::One(record) => self.client().ack(&record.get().record(py)).or_raise(py),
            RecordsArg::Many(batch) => self.client().ack_batch(&batch).or_raise(py),
        }
    }

    /// Redeliver a failed record and all later records of its batch, in every partition. Does not block.
    ///
    /// Stop processing the batch after this call, because its remaining records are delivered again. Given a batch or a
    /// list, this does the same for each of the records in it. This works in every commit mode. It has no effect on a
    /// revoked partition, and cannot undo a commit.
    fn nack(&self, py: Python<'_>, record: RecordsArg<'_>) -> PyResult<()> {
        match record {
            RecordsArg::One(record) => self.client().nack(&record.get().record(py)).or_raise(py),
            RecordsArg::Many(batch) => self.client().nack_batch(&batch).or_raise(py),
        }
    }

    /// Set a partition's position. The next record delivered is the first with this offset or a higher one.
    ///
    /// Prefetched records are discarded. A committed offset never moves backwards: after a seek below it, automatic
    /// commits of the partition stop until the position passes it again. A rebalance resets the position. If that
    /// interrupts such a replay and there is no `on_assigned` to seek again, the consumer closes with an error.
    ///
    /// Raises `InvalidStateError` if the partition is not assigned, and `RebalancingError` if it was just revoked.
    fn seek(&self, py: Python<'_>, partition: PartitionArg, offset: Unsigned<u64>) -> PyResult<()> {
        self.client().seek(partition.0, offset.0).or_raise(py)
    }

    /// Stop fetching and delivering records from the partitions until they are resumed.
    ///
    /// Keep polling to stay in the group. A pause ends when its partition is revoked. Raises the same errors as
    /// `seek`, in which case no partition is paused.
    fn pause(&self, py: Python<'_>, partitions: PartitionsArg) -> PyResult<()> {
        self.client().pause(partitions.0).or_raise(py)
    }

    /// Resume paused partitions, ignoring those that are not paused.
    ///
    /// Raises the same errors as `seek`, in which case no partition is resumed.
    fn resume(&self, py: Python<'_>, partitions: PartitionsArg) -> PyResult<()> {
        self.client().resume(partitions.0).or_raise(py)
    }

    /// Return the paused partitions. Also available after close.
    fn paused(&self, py: Python<'_>) -> PyResult<Vec<TopicPartition>> {
        Ok(self.client().consumer().or_raise(py)?.paused().into_iter().map(TopicPartition).collect())
    }

    /// Assign partitions manually, without a group. Offsets are not committed. Does not block.
    ///
    /// Pass a mapping to set start offsets. A partition without an offset, or with None, starts according to
    /// `auto_offset_reset`. Each call replaces the previous assignment, without a `RebalancingError`, and an empty
    /// assignment stops reading. `start` waits until the assignment takes effect. If a partition does not exist, the
    /// consumer waits for it and reports this in `stats`.
    ///
    /// Raises `InvalidStateError` if `group_id` is set.
    fn assign(&self, py: Python<'_>, partitions: AssignmentArg) -> PyResult<()> {
        self.client().assign(partitions.0).or_raise(py)
    }

    /// Replace the authentication token for new connections.
    ///
    /// Existing connections are not affected. If brokers reject a previously valid token, the consumer retries for 30
    /// seconds before it fails with `AuthenticationError`, which leaves time to rotate the token on both sides. Raises
    /// `InvalidStateError` without `principal`, or with `auth_token_file`, which is reloaded automatically.
    fn set_auth_token(&self, py: Python<'_>, token: &Bound<'_, PyString>) -> PyResult<()> {
        let token = secret(token)?;
        enter(py, || self.client().consumer()?.set_auth_token(&token))
    }

    /// Replace the subscription with the given topics. Requires a group. Does not block.
    ///
    /// After this returns, no records of removed topics are delivered. Topics that stay subscribed are not interrupted.
    /// Records of a removed topic can be committed until the `on_revoked` callback returns, for at most
    /// `revocation_timeout_ms`. If a topic does not exist, the consumer waits for it and reports this in `stats`. In a
    /// single-topic group, a missing topic is a fatal `UnknownTopicError` instead.
    ///
    /// A multi-topic group accepts only its registered topics. A classic or cooperative group is limited to one topic.
    /// To read several topics with such groups, set `group_template`, which names one group per topic. Without that
    /// setting, several topics make the first poll raise `GroupTopicMismatchError`, or make this method raise
    /// `InvalidStateError` if the consumer already knows that its group is limited to one topic.
    fn subscribe(&self, py: Python<'_>, topics: TopicsArg) -> PyResult<()> {
        self.client().subscribe(topics.0).or_raise(py)
    }

    /// Subscribe to all topics whose full name matches a pattern, including topics created later.
    ///
    /// The pattern is a regular expression without lookaround or backreferences. It never matches names that start with
    /// `__`. Otherwise this behaves like `subscribe`, and each replaces the other's subscription. Raises
    /// `InvalidArgumentError` for an invalid pattern.
    fn subscribe_pattern(&self, py: Python<'_>, pattern: &str) -> PyResult<()> {
        self.client().subscribe_pattern(pattern).or_raise(py)
    }

    /// Return the subscribed topics. Also available after close.
    fn subscription(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        Ok(self.client().consumer().or_raise(py)?.subscription())
    }

    /// Return the current group membership, for a transactional offset commit.
    ///
    /// Prefer `Batch.group_metadata`, which identifies the generation in which the records were read.
    ///
    /// Raises `RebalancingError` during a rebalance, and `InvalidStateError` before the first assignment or without a
    /// group.
    fn group_metadata<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let metadata = self.client().group_metadata().or_raise(py)?;
        group::metadata(py, &metadata)
    }

    /// Register `callback(consumer, partitions)` for new assignments, which may be empty. Returns the callback.
    ///
    /// It runs inside `poll` or iteration, on the calling thread, after the `on_revoked` callback and before any record
    /// of the new assignment is delivered. Use it to seek or pause. It is not called if the consumer closes before a
    /// poll has reported the assignment.
    ///
    /// The callback may call any method, including `close`, except that polling and iterating raise
    /// `InvalidStateError`. Its run time counts against `max_poll_interval_ms`. If another rebalance has started,
    /// operations on the partitions raise `RebalancingError`. An exception from the callback propagates from the poll,
    /// and the next poll delivers any remaining events.
    ///
    /// `Consumer` runs an `async def` callback on a temporary event loop. If the thread already runs a loop, `Consumer`
    /// skips the callback and emits a `RuntimeWarning`: use `AsyncConsumer` there.
    ///
    /// The first callback also receives the current assignment, if no record has been delivered yet. A new callback
    /// replaces the previous one and receives only later events.
    fn on_assigned<'py>(&self, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let callback = self.set_callback(&self.shared.on_assigned, callback)?;
        self.client().listen_for_assignments().or_raise(callback.py())?;
        Ok(callback)
    }

    /// Register `callback(consumer, partitions)` for revoked partitions, also on close. Returns the callback.
    ///
    /// The callback runs like the `on_assigned` callback, before the poll raises `RebalancingError` or
    /// `MaxPollIntervalError`, and inside `close`. It can still commit the partitions' offsets in a cooperative
    /// group, in a subscription group (embedded cluster only), or if `subscribe` removed their topic. Otherwise
    /// another member may already own the partitions, and a commit fails.
    fn on_revoked<'py>(&self, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.set_callback(&self.shared.on_revoked, callback)
    }

    /// Register `callback(consumer, partitions)` for lost partitions. Returns the callback.
    ///
    /// Partitions are lost if they are taken away without a chance to commit: in every rebalance of a classic or
    /// multi-topic group, and in other groups after an expired session or a timeout. This callback then runs instead of
    /// the `on_revoked` callback. If no `on_lost` callback is registered, `on_revoked` receives lost partitions too.
    fn on_lost<'py>(&self, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.set_callback(&self.shared.on_lost, callback)
    }

    /// Return the next offset to be polled from a partition, or None if the partition is not assigned.
    ///
    /// After `assign`, it is known once `start` has returned.
    fn position(&self, py: Python<'_>, partition: PartitionArg) -> PyResult<Option<u64>> {
        self.client().position(partition.0).or_raise(py)
    }

    /// Return the currently assigned partitions. Also available after close.
    ///
    /// After `assign`, they are complete once `start` has returned.
    fn assignment(&self, py: Python<'_>) -> PyResult<Vec<TopicPartition>> {
        Ok(self.client().consumer().or_raise(py)?.assignment().into_iter().map(TopicPartition).collect())
    }

    /// Return the records of a batch that may still be committed: see `Batch.owned`.
    fn owned(&self, py: Python<'_>, batch: &Bound<'_, Batch>) -> PyResult<Batch> {
        batch.get().owned_by(py, &self.shared.client)
    }

    /// Return a snapshot of the consumer's statistics. Also available after close.
    ///
    /// The `bottleneck_detail` of a slow service says where its calls wait. A *place* is your line, a function of each
    /// library between that line and the wait, and your functions that led there. It never has source text or a value.
    ///
    /// - While the service is behind, it samples its calls or its poll loop five times a second. The status page and
    ///   `/stats` have the first three places, and the detail has the main one unless its share is small. Waits for a
    ///   pool or a lock count together, on however many lines they are.
    /// - A stuck call, a timeout, a crashed worker process and a loop that exceeds its poll interval have their place
    ///   in the detail or the dead letter. The log has each place's stack once.
    ///
    /// Threads that compute or keep the GIL have no place, nor do suspended greenlets, handlers compiled with Cython,
    /// or any threads in a free-threaded build. Worker processes have one only for stuck calls, timeouts and crashes.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let consumer = self.client().consumer().or_raise(py)?;
        let snapshot = enter(py, || Ok(consumer.statistics()))?;
        statistics::statistics(py, &snapshot)
    }

    /// Return the consumer's liveness and readiness. Sends no request, and is also available after close.
    fn health<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let consumer = self.client().consumer().or_raise(py)?;
        let report = enter(py, || Ok(consumer.health()))?;
        monitoring::health(py, report)
    }

    /// Return the statistics and health as labelled metrics, for exporters. Also available after close.
    fn metrics<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        let consumer = self.client().consumer().or_raise(py)?;
        let families = enter(py, || Ok(consumer.metrics()))?;
        monitoring::metrics(py, families)
    }

    /// Enter a `with` block, and start joining the group if there is a subscription.
    #[pyo3(name = "_enter")]
    pub(crate) fn enter(&self, py: Python<'_>) -> PyResult<()> {
        let consumer = self.client().open().or_raise(py)?;
        enter(py, || {
            let was_entered = self.entered.swap(true, Ordering::Relaxed);
            if was_entered {
                return Err(Error::new(
                    ErrorKind::InvalidState,
                    "the consumer is already in a `with` block: use only one, because leaving it closes the consumer",
                ));
            }

            // Start only if there is both a group and a subscription. Otherwise the application may still call
            // `subscribe` or `assign` inside the block.
            let is_subscribed = self.client().group().is_some() && !consumer.subscription().is_empty();
            if is_subscribed { consumer.start_nowait() } else { Ok(()) }
        })
    }

    /// Start scheduling the handler calls of `run` or `run_batches`.
    ///
    /// `batching` is `(max_records, max_wait)` for `run_batches`, and None for `run`.
    #[pyo3(name = "_start_run")]
    fn start_run(
        &self,
        options: &Bound<'_, PyDict>,
        batching: Option<(Option<MaxRecords>, Seconds)>,
        has_on_failure: bool,
        has_load_checkpoint: bool,
    ) -> PyResult<Runner> {
        Runner::new(Arc::clone(&self.shared), options, batching, RunCallbacks { has_on_failure, has_load_checkpoint })
    }

    /// The non-blocking forms of the methods that wait, on which `AsyncConsumer` is built.
    #[getter(_async_calls)]
    fn async_calls(&self) -> AsyncCalls {
        AsyncCalls(Arc::clone(&self.shared))
    }

    /// The object that tells the diagnosis of a slow service where the calls are.
    #[getter(_place_watch)]
    fn place_watch(&self, py: Python<'_>) -> Py<PyAny> {
        self.shared.watch.object.clone_ref(py)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.shared.on_assigned.traverse(&visit)?;
        self.shared.on_revoked.traverse(&visit)?;
        self.shared.on_lost.traverse(&visit)?;
        self.shared.deserializers.traverse(&visit)
    }

    fn __clear__(&self) {
        self.shared.on_assigned.clear();
        self.shared.on_revoked.clear();
        self.shared.on_lost.clear();
    }

    fn __repr__(slf: &Bound<'_, Self>) -> String {
        slf.get().describe(&type_name(slf.as_any()))
    }
}
