//! `Consumer`: what waits on the thread that calls it.

use std::sync::Arc;

use cursus_bindings_common::{Caller, Client, Step, Taking, Timeout};
use cursus_consumer::driver::Iterating;
use cursus_consumer::{Error, ErrorKind, Result};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};

use crate::arguments::{CLOSE, MaxRecords, Seconds};
use crate::batch::Batch;
use crate::commits::CommitArgument;
use crate::consumer::BaseConsumer;
use crate::errors::OrRaise;
use crate::group;
use crate::partition::{Named, Several, TopicPartition, numbers};
use crate::reading::{Batches, Reader, Records};
use crate::runtime::wait;

/// A consumer of a topic's partitions: a member of the group that shares them, or one without a group.
///
/// Settings are keyword arguments; `brokers` must be given, `ConsumerSettings` lists them all. With a
/// `group_id` the group hands out the partitions, and `topic` may wait for `subscribe`;
/// without one `assign` chooses them.
///
/// Iterating over a consumer gives records one by one until it is closed; a rebalance is a boundary, and not an error.
/// Asking for the next record says that the one before is processed.
///
/// All methods may be called from any thread. Nothing is sent before the first of `start`, `poll`, `assign`, iteration,
/// `with` or a question to the brokers. With `enable_auto_commit`, poll or iterate from one thread only: each step says
/// that what was given out before is processed, whoever works on it.
///
/// Leaving `with` closes it. One that nobody closes is dropped with a `ResourceWarning`, and commits nothing more.
///
/// Time-outs are in seconds. None waits for ever and 0 doesn't wait; Ctrl-C ends every wait, and what it had taken
/// comes again. A consumer that was closed by an error raises that error from then on, and one that was closed raises
/// `ClosedError`; a consumer that was made before a fork raises `ForkedError` in the child.
#[pyclass(frozen, extends = BaseConsumer, generic, module = "cursus_consumer")]
pub(crate) struct Consumer;

fn reader<'a>(consumer: &'a Bound<'_, Consumer>) -> &'a Arc<Reader> {
    &consumer.as_super().get().reader
}

fn client<'a>(consumer: &'a Bound<'_, Consumer>) -> &'a Client {
    &reader(consumer).client
}

/// Waits for an answer. The engine keeps the time, and says what was late.
fn answer<T: Send>(py: Python<'_>, asked: impl Future<Output = Result<T>> + Send) -> PyResult<T> {
    let never = || Err(Error::new(ErrorKind::Internal, "a wait without a limit ended without an answer"));
    wait(py, asked, Timeout::NEVER.deadline())?.unwrap_or_else(never).or_raise(py)
}

#[pymethods]
impl Consumer {
    #[new]
    #[pyo3(signature = (*, key_deserializer=None, value_deserializer=None, **settings))]
    fn new(
        py: Python<'_>,
        key_deserializer: Option<Bound<'_, PyAny>>,
        value_deserializer: Option<Bound<'_, PyAny>>,
        settings: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<PyClassInitializer<Self>> {
        let base = BaseConsumer::new(py, key_deserializer, value_deserializer, settings)?;
        Ok(PyClassInitializer::from(base).add_subclass(Self))
    }

    /// Join the group and wait for the first assignment, an empty one included.
    ///
    /// Raises `UnreachableError` where no broker, or no coordinator, could be reached in the time. The consumer goes on
    /// trying, and so may you.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn start(slf: &Bound<'_, Self>, timeout: Seconds) -> PyResult<()> {
        answer(slf.py(), client(slf).start(timeout.0).or_raise(slf.py())?)
    }

    /// Wait for records and take them, from any of the assigned partitions.
    ///
    /// At most `max_records`, and never more than the setting `max_poll_records`; what is left is the next poll's. The
    /// batch is empty where the time is over first. With `enable_auto_commit` this says that what the poll before
    /// returned is processed, also where an error came in between: then `seek` back first, or iterate, which knows.
    ///
    /// Raises `RebalancingError` once after each rebalance, and `MaxPollIntervalError` once after
    /// `max_poll_interval_ms` without a poll; poll again to go on. Brokers out of reach raise nothing: the batch is
    /// empty, and `stats` says what is wrong and for how long. With `enable_auto_commit` a poll beside another one
    /// raises `InvalidStateError`, as does a poll without a group before anything was assigned.
    #[pyo3(
        signature = (timeout=Seconds::NEVER, *, max_records=None),
        text_signature = "($self, timeout=None, *, max_records=None)"
    )]
    fn poll(slf: &Bound<'_, Self>, timeout: Seconds, max_records: Option<MaxRecords>) -> PyResult<Batch> {
        let reader = reader(slf);
        let poll = Taking::poll(Caller::this_thread(), max_records.map(|most| most.0), timeout.0);
        Ok(reader.batch(slf.py(), reader.take(slf, poll)?))
    }

    /// Commit a batch, a list of records, everything up to a record, offsets, or all that poll has returned.
    ///
    /// It waits until the group's coordinator has taken it. Offsets are the next ones to read; a partition's bare
    /// number is enough while there is one topic. All partitions of one call are committed, or none.
    ///
    /// Raises `RebalancingError` where a partition's assignment has ended since it was read, and then nothing was sent;
    /// `OffsetRegressionError` for a step back; `InvalidArgumentError` for records of another consumer or an offset
    /// that wasn't read; `TimedOutError` where it couldn't be sent in time and was withdrawn;
    /// `CommitOutcomeUnknownError` where it was sent and not answered in time.
    #[pyo3(
        signature = (what=CommitArgument::All, timeout=Seconds::NEVER),
        text_signature = "($self, what=..., timeout=None)"
    )]
    fn commit(slf: &Bound<'_, Self>, what: CommitArgument<'_>, timeout: Seconds) -> PyResult<()> {
        answer(slf.py(), what.begin(client(slf), timeout).or_raise(slf.py())?)
    }

    /// Ask where the logs of these partitions begin: the first offset that is kept. Without any, of those assigned.
    ///
    /// A partition that doesn't exist is left out.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn begin_offsets<'py>(
        slf: &Bound<'py, Self>,
        partitions: Option<Several>,
        timeout: Seconds,
    ) -> PyResult<Bound<'py, PyDict>> {
        let partitions = partitions.map(|partitions| partitions.0);
        numbers(slf.py(), answer(slf.py(), client(slf).begin_offsets(partitions, timeout.0).or_raise(slf.py())?)?)
    }

    /// Ask where the logs of these partitions end: the offset behind the last. Without any, of those assigned.
    ///
    /// With `read_committed` that is one past the last offset whose fate is known; where it is a control record, no
    /// position ever equals it. A partition that doesn't exist is left out.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn end_offsets<'py>(
        slf: &Bound<'py, Self>,
        partitions: Option<Several>,
        timeout: Seconds,
    ) -> PyResult<Bound<'py, PyDict>> {
        let partitions = partitions.map(|partitions| partitions.0);
        numbers(slf.py(), answer(slf.py(), client(slf).end_offsets(partitions, timeout.0).or_raise(slf.py())?)?)
    }

    /// Move these partitions, or all assigned ones, to their earliest retained record.
    ///
    /// Waits for the assignment if there is none yet, and asks the leaders for the offsets.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn seek_to_beginning(slf: &Bound<'_, Self>, partitions: Option<Several>, timeout: Seconds) -> PyResult<()> {
        let partitions = partitions.map(|partitions| partitions.0);
        answer(slf.py(), client(slf).seek_to_beginning(partitions, timeout.0).or_raise(slf.py())?)
    }

    /// Move these partitions, or all assigned ones, to their end, so that only new records are delivered.
    ///
    /// Waits for the assignment if there is none yet, and asks the leaders for the offsets.
    #[pyo3(
        signature = (partitions=None, timeout=Seconds::NEVER),
        text_signature = "($self, partitions=None, timeout=None)"
    )]
    fn seek_to_end(slf: &Bound<'_, Self>, partitions: Option<Several>, timeout: Seconds) -> PyResult<()> {
        let partitions = partitions.map(|partitions| partitions.0);
        answer(slf.py(), client(slf).seek_to_end(partitions, timeout.0).or_raise(slf.py())?)
    }

    /// List the partitions of any topic. Raises `BrokerResponseError` if the topic does not exist.
    #[pyo3(signature = (topic, timeout=Seconds::NEVER), text_signature = "($self, topic, timeout=None)")]
    fn partitions_for<'py>(slf: &Bound<'py, Self>, topic: &str, timeout: Seconds) -> PyResult<Bound<'py, PyList>> {
        let py = slf.py();
        TopicPartition::list(py, &answer(py, client(slf).partitions_for(topic, timeout.0).or_raise(py)?)?)
    }

    /// Ask how many offsets each assigned partition has ahead of its position: 0 where nothing is left to read.
    ///
    /// Where the position is beyond the end of the log, as after a topic was made anew, it is how far the log has to
    /// grow before anything is read, and never 0.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn lag<'py>(slf: &Bound<'py, Self>, timeout: Seconds) -> PyResult<Bound<'py, PyDict>> {
        numbers(slf.py(), answer(slf.py(), client(slf).lag(timeout.0).or_raise(slf.py())?)?)
    }

    /// Ask the coordinator and the leaders for the group's members, their partitions and how far it is.
    ///
    /// Raises `InvalidStateError` without a group.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn describe_group<'py>(slf: &Bound<'py, Self>, timeout: Seconds) -> PyResult<Bound<'py, PyAny>> {
        group::description(slf.py(), &answer(slf.py(), client(slf).describe_group(timeout.0).or_raise(slf.py())?)?)
    }

    /// Ask the group's coordinator what is committed for a partition; None where nothing is.
    #[pyo3(signature = (partition, timeout=Seconds::NEVER), text_signature = "($self, partition, timeout=None)")]
    fn committed(slf: &Bound<'_, Self>, partition: Named, timeout: Seconds) -> PyResult<Option<u64>> {
        answer(slf.py(), client(slf).committed(partition.0, timeout.0).or_raise(slf.py())?)
    }

    /// Commit what is waiting and what is proven processed, leave the group, and end everything that runs.
    ///
    /// Any number of calls from any threads are one; each returns once the consumer is closed. What couldn't be done in
    /// the time is in `stats().given_up`. A poll in progress ends with `ClosedError`, and an iteration ends. Last it
    /// calls `on_revoked`, and waits for callbacks of other threads. Interrupted, closing goes on in the background.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn close(slf: &Bound<'_, Self>, timeout: Seconds) -> PyResult<()> {
        let (py, reader) = (slf.py(), reader(slf));
        let deadline = timeout.0.deadline();
        // It always has a limit of its own; an interrupt leaves it going on by itself.
        wait(py, reader.client.close(timeout.0).or_raise(slf.py())?, Timeout::NEVER.deadline())?;
        loop {
            match reader.client.tell(&Caller::this_thread(), deadline).or_raise(slf.py())? {
                Step::Tell(telling) => reader.tell(slf, telling)?,
                Step::Wait(change) => drop(wait(py, change, deadline)?),
                Step::Done(()) => return Ok(()),
            }
        }
    }

    /// Iterate batch by batch, until the consumer is closed. A rebalance is a boundary, and not an error.
    ///
    /// With `enable_auto_commit` asking for the next batch says that the last one is processed. Where the loop is
    /// left, by an error or `break`, that isn't: the next loop or poll begins with it. One loop at a time takes
    /// records then, and one that another has taken over from raises `InvalidStateError`. With `commit_mode="ack"`
    /// the next loop begins with the unacknowledged records. Otherwise it continues after the last record returned,
    /// unless you call `nack`.
    ///
    /// After `max_poll_interval_ms` without a step it raises `MaxPollIntervalError` once, and the next step joins anew.
    fn batches(slf: Bound<'_, Self>) -> PyResult<Batches> {
        let reader = Arc::clone(reader(&slf));
        reader.client.open().or_raise(slf.py())?;
        Ok(Batches { consumer: slf.into_any().unbind(), reader, iteration: Iterating::default() })
    }

    /// Iterate record by record, until the consumer is closed. A rebalance is a boundary, and not an error.
    ///
    /// With `enable_auto_commit` asking for the next record says that the last one is processed. Where the loop is
    /// left, by an error or `break`, that isn't: the next loop or poll begins with it. One loop at a time takes
    /// records then, and one that another has taken over from raises `InvalidStateError`. With `commit_mode="ack"`
    /// the next loop begins with the unacknowledged records. Otherwise it continues after the last record returned,
    /// unless you call `nack`.
    ///
    /// After `max_poll_interval_ms` without a step it raises `MaxPollIntervalError` once, and the next step joins anew.
    fn __iter__(slf: Bound<'_, Self>) -> PyResult<Records> {
        let reader = Arc::clone(reader(&slf));
        reader.client.open().or_raise(slf.py())?;
        Ok(Records { consumer: slf.into_any().unbind(), reader, iteration: Iterating::default() })
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.as_super().get().enter(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(slf: &Bound<'_, Self>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        if client(slf).consumer().is_err() {
            // A fork that leaves the block is done with it: the consumer is the parent's.
            return Ok(());
        }
        Self::close(slf, CLOSE)
    }
}
