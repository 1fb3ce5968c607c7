//! `BaseConsumer`: what a consumer can be told and asked without a wait. `Consumer` adds what waits on a thread, and the package's
//! `AsyncConsumer` what an event loop waits for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_bindings_common::Client;
use cursus_consumer::{Consumer, Error, ErrorKind, State};
use pyo3::PyTraverseError;
use pyo3::exceptions::PyResourceWarning;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::arguments::{Seconds, Whole, type_name};
use crate::asking::{Asking, Breath};
use crate::batch::Batch;
use crate::callbacks::Callback;
use crate::calling::call_python;
use crate::commits::{CommitArgument, PendingCommit, RecordsArgument};
use crate::deserializers::Deserializing;
use crate::errors::{OrRaise, exception};
use crate::group;
use crate::logs;
use crate::partition::{Assigned, Named, Several, TopicPartition, Topics};
use crate::reading::Reader;
use crate::runtime::{enter, is_finalizing};
use crate::settings::{secret, settings};
use crate::statistics;

/// What `Consumer` and `AsyncConsumer` have in common: all that doesn't wait. Make one of these two.
#[pyclass(frozen, weakref, subclass, generic, module = "cursus_consumer")]
pub(crate) struct BaseConsumer {
    pub(crate) reader: Arc<Reader>,
    entered: AtomicBool,
}

impl BaseConsumer {
    pub(crate) fn client(&self) -> &Client {
        &self.reader.client
    }

    fn described(&self, class: &str) -> String {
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
        let begun = |consumer: &Consumer| !matches!(consumer.state(), State::New | State::Closing | State::Closed);
        if self.client().consumer().is_ok_and(begun) {
            Python::attach(|py| warn_unclosed(py, &self.described("consumer")));
        }
    }
}

/// Says that a consumer is dropped which somebody should have closed, as files and sockets do. What an interpreter drops as it ends is
/// nobody's to close.
fn warn_unclosed(py: Python<'_>, consumer: &str) {
    if is_finalizing(py) {
        return;
    }
    // This may come in the middle of an exception.
    let raised = PyErr::take(py);
    let warned = call_python(|| {
        let consumer = consumer.trim_matches(['<', '>']);
        let message = format!("unclosed {consumer}: close it, or use `with`, for its last commits to be made");
        let category = py.get_type::<PyResourceWarning>();
        py.import("warnings")?.call_method1("warn", (message, category)).map(drop)
    });
    if let Err(error) = warned {
        error.write_unraisable(py, None);
    }
    if let Some(raised) = raised {
        raised.restore(py);
    }
}

#[pymethods]
impl BaseConsumer {
    #[new]
    #[pyo3(signature = (*, key_deserializer=None, value_deserializer=None, **settings))]
    pub(crate) fn new(
        py: Python<'_>,
        key_deserializer: Option<Bound<'_, PyAny>>,
        value_deserializer: Option<Bound<'_, PyAny>>,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        let deserializing = Deserializing::new(key_deserializer, value_deserializer)?;
        logs::begin(py)?;
        let client = Arc::new(Client::new(self::settings(py, settings)?).or_raise(py)?);
        let (on_assigned, on_revoked) = (Callback::default(), Callback::default());
        let reader = Arc::new(Reader { client, on_assigned, on_revoked, deserializing, breath: Breath::default() });
        Ok(Self { reader, entered: AtomicBool::new(false) })
    }

    /// Where the consumer is in its life. Readable at any time.
    #[getter]
    fn state<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        statistics::state(py, self.client().consumer().or_raise(py)?.state())
    }

    /// The error that closed the consumer, if one did. Readable at any time.
    #[getter]
    fn fatal_error<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let error = self.client().consumer().or_raise(py)?.fatal_error();
        Ok(error.map(|error| exception(py, &error).into_value(py).into_bound(py).into_any()))
    }

    /// Hand a commit over and go on: what `commit` does, without waiting for it.
    ///
    /// What can be known at once is raised at once: a rebalance, records of another consumer, an offset that wasn't
    /// read. Those that are given while one is on its way go together in the next request. With a timeout, one that
    /// can't be sent in time is withdrawn. It is carried out whether anybody asks for the outcome or not, and `close`
    /// waits for it.
    #[pyo3(
        signature = (what=CommitArgument::All, timeout=Seconds::NEVER),
        text_signature = "($self, what=..., timeout=None)"
    )]
    fn commit_async(&self, py: Python<'_>, what: CommitArgument<'_>, timeout: Seconds) -> PyResult<PendingCommit> {
        PendingCommit::of(py, what.begin(self.client(), timeout).or_raise(py)?)
    }

    /// Mark a record, a batch or a list of records as processed, in any order. Never waits.
    ///
    /// What is acknowledged without a gap is committed every `auto_commit_interval_ms` and at close, so that several
    /// workers can share a batch. Use it with `commit_mode="ack"`.
    ///
    /// Raises `RebalancingError` where the partition's assignment has ended since the record was read;
    /// `InvalidStateError` in the commit modes `auto` and `manual`, and without a group; `InvalidArgumentError` for a
    /// record of another consumer.
    fn ack(&self, py: Python<'_>, record: RecordsArgument<'_>) -> PyResult<()> {
        match record {
            RecordsArgument::One(record) => self.client().ack(&record.get().record).or_raise(py),
            RecordsArgument::Several(batch) => self.client().ack_batch(&batch).or_raise(py),
        }
    }

    /// Redeliver a failed record and all later records of its batch, in every partition. Never waits.
    ///
    /// Stop processing the batch afterwards. Given a batch or a list, this does the same for each of the records in
    /// it. This works in every commit mode. It has no effect on a revoked partition, and cannot undo a commit.
    fn nack(&self, py: Python<'_>, record: RecordsArgument<'_>) -> PyResult<()> {
        match record {
            RecordsArgument::One(record) => self.client().nack(&record.get().record).or_raise(py),
            RecordsArgument::Several(batch) => self.client().nack_batch(&batch).or_raise(py),
        }
    }

    /// Move a partition: the next record that poll returns of it is the first one at or behind this offset.
    ///
    /// What was fetched and not yet returned is dropped. Below the committed offset nothing is committed by itself
    /// until that is passed. A rebalance forgets it.
    ///
    /// Raises `InvalidStateError` where the partition isn't assigned, and `RebalancingError` where a rebalance has just
    /// taken it.
    fn seek(&self, py: Python<'_>, partition: Named, offset: Whole<u64>) -> PyResult<()> {
        self.client().seek(partition.0, offset.0).or_raise(py)
    }

    /// Return nothing of these partitions until they are resumed, and ask for nothing new.
    ///
    /// The membership goes on, and so must polling, which returns what other partitions have. All of them are paused,
    /// or none. A rebalance forgets it. Raises what `seek` raises.
    fn pause(&self, py: Python<'_>, partitions: Several) -> PyResult<()> {
        self.client().pause(partitions.0).or_raise(py)
    }

    /// End a pause. What isn't paused stays as it is. All of them or none; raises what `seek` raises.
    fn resume(&self, py: Python<'_>, partitions: Several) -> PyResult<()> {
        self.client().resume(partitions.0).or_raise(py)
    }

    /// Return the partitions that are paused. Readable at any time.
    fn paused(&self, py: Python<'_>) -> PyResult<Vec<TopicPartition>> {
        Ok(self.client().consumer().or_raise(py)?.paused().into_iter().map(TopicPartition).collect())
    }

    /// Read these partitions, without a group: nobody shares them, and nothing is committed. Doesn't wait.
    ///
    /// A mapping says where each begins; without an offset, and with None, `auto_offset_reset` does. A later call
    /// replaces what was read before, and no poll raises for that. `start` waits until it is in place.
    /// An empty one reads nothing. A partition that the topic doesn't have is waited for, and `stats` says so.
    ///
    /// Raises `InvalidStateError` for a consumer that has a group: leave out `group_id` to choose partitions yourself.
    fn assign(&self, py: Python<'_>, partitions: Assigned) -> PyResult<()> {
        self.client().assign(partitions.0).or_raise(py)
    }

    /// Prove with this token who the consumer is, from the next connection on.
    ///
    /// Connections that there are go on with the one before. Where brokers refuse a token that was good, the consumer
    /// tries for 30 seconds before it ends with `AuthenticationError`, so that there is time to exchange it on both
    /// sides. Raises `InvalidStateError` for a consumer without `principal`, and for one with `auth_token_file`, which
    /// is read again anyway.
    fn set_auth_token(&self, py: Python<'_>, token: &Bound<'_, PyString>) -> PyResult<()> {
        let token = secret(token)?;
        enter(py, || self.client().consumer()?.set_auth_token(&token))
    }

    /// Read these topics from now on, in a group, and no others. Doesn't wait, and may be called at any time.
    ///
    /// Once it returns, no record is polled of a topic that isn't among them; topics that stay are read on as they
    /// were. What was read of one that goes can be committed until `on_revoked`'s callback has returned, for 10 seconds
    /// at most. A topic that doesn't exist is waited for, and `stats` says so; only where it is the one topic that a
    /// group can read, `UnknownTopicError` ends the consumer.
    ///
    /// A group reads one topic where the brokers don't offer subscription groups, and no released one does. So several
    /// need the setting `group_template`, which says what the group of each is called. Without it the first poll raises
    /// `GroupTopicMismatchError`, or this `InvalidStateError` once that is known.
    fn subscribe(&self, py: Python<'_>, topics: Topics) -> PyResult<()> {
        self.client().subscribe(topics.0).or_raise(py)
    }

    /// Read all topics whose whole name matches, those that are made later too.
    ///
    /// The pattern is a regular expression without look-around and back references. It never matches a name that
    /// begins with `__`. Otherwise this is as `subscribe`, and one ends what the other began. Raises
    /// `InvalidArgumentError` for what is no pattern.
    fn subscribe_pattern(&self, py: Python<'_>, pattern: &str) -> PyResult<()> {
        self.client().subscribe_pattern(pattern).or_raise(py)
    }

    /// Return the topics that this consumer reads. Readable at any time.
    fn subscription(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        Ok(self.client().consumer().or_raise(py)?.subscription())
    }

    /// Return who this consumer is in its group now, for a transaction that commits offsets on its behalf.
    ///
    /// Where a batch is at hand, its own `group_metadata` is safer: it is of the assignment that the records were read
    /// under, whatever has happened since.
    ///
    /// Raises `RebalancingError` during a rebalance, `InvalidStateError` before the first assignment and without a
    /// group.
    fn group_metadata<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        group::metadata(py, &self.client().group_metadata().or_raise(py)?)
    }

    /// Have `callback(consumer, partitions)` called whenever partitions were assigned, perhaps none. Returns it.
    ///
    /// It is called by `poll` or by an iteration's step, on the thread that does that, before any record of the new
    /// assignment is returned, and behind `on_revoked` for what it replaces. So it is the place to seek and to pause.
    /// An assignment that none of them has told when the consumer is closed is never told. Any other call may be made
    /// from inside, `close` included; only poll and iteration raise `InvalidStateError`. Its time counts for
    /// `max_poll_interval_ms`. Another rebalance may have begun meanwhile; then what it does to the partitions raises
    /// `RebalancingError`. What it raises comes out of the poll, and whatever else happened is told by the next.
    ///
    /// `Consumer` runs an `async def` callback on a temporary event loop. If the thread already runs a loop, it warns
    /// instead: use `AsyncConsumer` there.
    ///
    /// A callback that is set later is called for what happens from then on, and takes the place of the one before.
    fn on_assigned<'py>(&self, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.set_callback(&self.reader.on_assigned, callback)
    }

    /// Have `callback(consumer, partitions)` called whenever partitions were taken away, at close too. Returns it.
    ///
    /// It is called as `on_assigned` is, and by `close` for the last ones, before the poll raises `RebalancingError` or
    /// `MaxPollIntervalError`. What was read from these partitions can still be committed where `subscribe` has dropped
    /// their topic, and in a subscription group. Otherwise it is too late: another member may read them already.
    fn on_revoked<'py>(&self, callback: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.set_callback(&self.reader.on_revoked, callback)
    }

    /// Return the next offset to poll of a partition; None where it isn't assigned to this consumer.
    fn position(&self, py: Python<'_>, partition: Named) -> PyResult<Option<u64>> {
        self.client().position(partition.0).or_raise(py)
    }

    /// Return the partitions that are this consumer's now. Readable at any time.
    fn assignment(&self, py: Python<'_>) -> PyResult<Vec<TopicPartition>> {
        Ok(self.client().consumer().or_raise(py)?.assignment().into_iter().map(TopicPartition).collect())
    }

    /// Return the records of a batch that may still be committed: see `Batch.owned`.
    fn owned(&self, py: Python<'_>, batch: &Bound<'_, Batch>) -> PyResult<Batch> {
        batch.get().owned_by(py, &self.reader.client)
    }

    /// Tell what the consumer is doing right now. Readable at any time.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let consumer = self.client().consumer().or_raise(py)?;
        statistics::statistics(py, &enter(py, || Ok(consumer.statistics()))?)
    }

    /// Begin, inside of `with`.
    #[pyo3(name = "_enter")]
    pub(crate) fn enter(&self, py: Python<'_>) -> PyResult<()> {
        let consumer = self.client().open().or_raise(py)?;
        enter(py, || {
            if self.entered.swap(true, Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::InvalidState, "the consumer is inside of `with` already"));
            }
            // Otherwise it is said inside what to read: by `subscribe`, or by `assign` where there is no group.
            let is_told = self.client().group().is_some() && !consumer.subscription().is_empty();
            if is_told { consumer.begin() } else { Ok(()) }
        })
    }

    /// What takes time, for an event loop to wait for.
    #[getter(_asking)]
    fn asking(&self) -> Asking {
        Asking::new(Arc::clone(&self.reader))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.reader.on_assigned.traverse(&visit)?;
        self.reader.on_revoked.traverse(&visit)?;
        self.reader.deserializing.traverse(&visit)
    }

    fn __clear__(&self) {
        self.reader.on_assigned.clear();
        self.reader.on_revoked.clear();
    }

    fn __repr__(slf: &Bound<'_, Self>) -> String {
        slf.get().described(&type_name(slf.as_any()))
    }
}
