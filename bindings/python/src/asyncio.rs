//! The native half of `AsyncConsumer`. Every call returns immediately, with an [`AsyncResult`] to await or a [`Poller`]
//! to step.

use std::sync::{Arc, Mutex};

use cursus_bindings_common::callbacks::RebalanceEvent as CommonEvent;
use cursus_bindings_common::{PollEvent, Poller as CommonPoller, SharedFuture};
use pyo3::prelude::*;
use pyo3::types::PyList;

use crate::arguments::{CLOSE, MaxRecords, Seconds};
use crate::async_result::{AsyncResult, lock, to_none};
use crate::commits::CommitArg;
use crate::errors::OrRaise;
use crate::group;
use crate::partition::{PartitionArg, PartitionsArg, TopicPartition, offset_dict};
use crate::runtime::enter;
use crate::shared::Shared;

/// The non-blocking forms of the `Consumer` methods that wait.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct AsyncCalls(pub(crate) Arc<Shared>);

#[pymethods]
impl AsyncCalls {
    fn start(&self, py: Python<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        AsyncResult::spawn(py, || self.0.client.start(timeout.0), to_none)
    }

    fn commit(&self, py: Python<'_>, what: CommitArg<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        AsyncResult::spawn(py, || what.begin(&self.0.client, timeout), to_none)
    }

    fn committed(&self, py: Python<'_>, partition: PartitionArg, timeout: Seconds) -> PyResult<AsyncResult> {
        let query = || self.0.client.committed(partition.0, timeout.0);
        AsyncResult::spawn(py, query, |py, offset| Ok(offset.into_pyobject(py)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn begin_offsets(
        &self,
        py: Python<'_>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<AsyncResult> {
        let partitions = partitions.map(|partitions| partitions.0);
        let query = || self.0.client.begin_offsets(partitions, timeout.0);
        AsyncResult::spawn(py, query, |py, offsets| Ok(offset_dict(py, offsets)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn end_offsets(
        &self,
        py: Python<'_>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<AsyncResult> {
        let partitions = partitions.map(|partitions| partitions.0);
        let query = || self.0.client.end_offsets(partitions, timeout.0);
        AsyncResult::spawn(py, query, |py, offsets| Ok(offset_dict(py, offsets)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn seek_to_beginning(
        &self,
        py: Python<'_>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<AsyncResult> {
        let partitions = partitions.map(|partitions| partitions.0);
        AsyncResult::spawn(py, || self.0.client.seek_to_beginning(partitions, timeout.0), to_none)
    }

    #[pyo3(signature = (partitions, timeout))]
    fn seek_to_end(
        &self,
        py: Python<'_>,
        partitions: Option<PartitionsArg>,
        timeout: Seconds,
    ) -> PyResult<AsyncResult> {
        let partitions = partitions.map(|partitions| partitions.0);
        AsyncResult::spawn(py, || self.0.client.seek_to_end(partitions, timeout.0), to_none)
    }

    fn partitions_for(&self, py: Python<'_>, topic: &str, timeout: Seconds) -> PyResult<AsyncResult> {
        let query = || self.0.client.partitions_for(topic, timeout.0);
        AsyncResult::spawn(py, query, |py, partitions| Ok(TopicPartition::list(py, &partitions)?.into_any().unbind()))
    }

    fn lag(&self, py: Python<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        let query = || self.0.client.lag(timeout.0);
        AsyncResult::spawn(py, query, |py, offsets| Ok(offset_dict(py, offsets)?.into_any().unbind()))
    }

    fn describe_group(&self, py: Python<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        let query = || self.0.client.describe_group(timeout.0);
        AsyncResult::spawn(py, query, |py, found| Ok(group::description(py, &found)?.unbind()))
    }

    /// Start closing. Return the result to await and a poller for the remaining rebalance callbacks.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn close(&self, py: Python<'_>, timeout: Seconds) -> PyResult<(AsyncResult, Poller)> {
        let poller = CommonPoller::closing(&self.0.client, timeout.0.deadline());
        let begin = || {
            let closing = self.0.client.close(timeout.0)?;
            let closing = SharedFuture::spawn(async {
                closing.await;
                Ok(())
            })?;
            // Closing runs as its own task, so it continues if the await is cancelled.
            Ok(closing.done())
        };
        Ok((AsyncResult::spawn(py, begin, to_none)?, Poller::new(&self.0, poller)))
    }

    #[pyo3(signature = (timeout, max_records))]
    fn poll(&self, timeout: Seconds, max_records: Option<MaxRecords>) -> Poller {
        Poller::new(&self.0, CommonPoller::poll(&self.0.client, max_records.map(|limit| limit.0), timeout.0))
    }

    fn records(&self, py: Python<'_>) -> PyResult<Poller> {
        self.0.client.open().or_raise(py)?;
        Ok(Poller::new(&self.0, CommonPoller::records(&self.0.client)))
    }

    fn batches(&self, py: Python<'_>) -> PyResult<Poller> {
        self.0.client.open().or_raise(py)?;
        Ok(Poller::new(&self.0, CommonPoller::batches(&self.0.client)))
    }
}

/// Drives a poll, an iteration, or the callbacks that remain after close, without blocking.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Poller {
    shared: Arc<Shared>,
    poller: Mutex<CommonPoller>,
}

impl Poller {
    fn new(shared: &Arc<Shared>, poller: CommonPoller) -> Self {
        Self { shared: Arc::clone(shared), poller: Mutex::new(poller) }
    }
}

#[pymethods]
impl Poller {
    /// Advance the operation.
    ///
    /// Returns a record or a batch, a `RebalanceEvent` to handle, an `AsyncResult` to await, or None at the end.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let shared = &self.shared;
        if shared.time_slice.is_exhausted() {
            shared.time_slice.reset();
            return Ok(Some(Bound::new(py, AsyncResult::spawn(py, || Ok(async { Ok(()) }), to_none)?)?.into_any()));
        }
        loop {
            let found = enter(py, || lock(&self.poller).step())?;
            return Ok(Some(match found {
                PollEvent::End => return Ok(None),
                PollEvent::Record(record) => shared.record(py, record)?.into_any(),
                PollEvent::Batch(batch) => Bound::new(py, shared.batch(py, batch))?.into_any(),
                PollEvent::Wait(waiting, deadline) => {
                    shared.time_slice.reset();
                    let waited = async move {
                        waiting.until(deadline).await;
                        Ok(())
                    };
                    Bound::new(py, AsyncResult::spawn(py, || Ok(waited), to_none)?)?.into_any()
                }
                PollEvent::Callback(event) => {
                    let Some((callback, partitions)) = shared.callback(py, &event)? else {
                        event.done();
                        continue;
                    };
                    let partitions = TopicPartition::list(py, partitions)?.unbind();
                    Bound::new(py, RebalanceEvent { callback, partitions, event: Mutex::new(Some(event)) })?.into_any()
                }
            }));
        }
    }

    /// Cancel the operation.
    fn cancel(&self) {
        lock(&self.poller).cancel();
    }

    /// Mark this operation as started from inside a callback that `outer` is running.
    fn nest_in(&self, outer: &Bound<'_, Self>) {
        // Take one lock at a time, because two pollers may be nested in each other.
        let outer = lock(&outer.get().poller).caller();
        lock(&self.poller).nest_in(outer);
    }
}

/// A rebalance callback to run, and the partitions to pass to it.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct RebalanceEvent {
    #[pyo3(get)]
    callback: Py<PyAny>,
    #[pyo3(get)]
    partitions: Py<PyList>,
    event: Mutex<Option<CommonEvent>>,
}

#[pymethods]
impl RebalanceEvent {
    /// Deliver the event again later, because the callback was cancelled.
    fn requeue(&self) {
        let event = lock(&self.event).take();
        drop(event);
    }

    /// Mark the event as delivered. Call this even if the callback failed.
    fn done(&self) {
        let event = lock(&self.event).take();
        if let Some(event) = event {
            event.done();
        }
    }
}
