//! The native half of `AsyncConsumer`. Every call returns immediately, with an [`AsyncResult`] to await or a [`Poller`]
//! whose `step` the event loop calls until the operation ends.

use std::sync::Arc;

use cursus_bindings_common::Poller as CommonPoller;
use pyo3::prelude::*;

use super::commits::CommitArg;
use super::poller::Poller;
use crate::convert::arguments::{CLOSE, MaxRecords, Seconds};
use crate::convert::group;
use crate::convert::partition::{PartitionArg, PartitionsArg, TopicPartition, offset_dict};
use crate::handlers::Runner;
use crate::interop::async_result::{AsyncResult, to_none};
use crate::interop::errors::OrRaise;
use crate::interop::runtime::enter;
use crate::records::frames;
use crate::state::Shared;

/// The non-blocking forms of the `Consumer` methods that wait.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct AsyncCalls(pub(crate) Arc<Shared>);

#[pymethods]
impl AsyncCalls {
    fn start(&self, py: Python<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        AsyncResult::spawn(py, || self.0.client.start(timeout.0), to_none)
    }

    fn commit(&self, py: Python<'_>, what: CommitArg<'_>, timeout: Seconds) -> PyResult<AsyncResult> {
        enter(py, || what.begin(&self.0.client, timeout))?.awaitable(py)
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

    /// Return a poller for the rebalance callbacks that must run before `close`, if there are any.
    fn revoke_before_close(&self, py: Python<'_>, timeout: Seconds) -> PyResult<Option<Poller>> {
        let is_revoking = self.0.revoke_before_close(py, timeout.0)?;
        // Restart the time slice (how long a task may run without yielding), so that the closing task does not yield to
        // the event loop before `on_revoked` starts. If the task were cancelled during that yield, the callback would
        // be skipped.
        self.0.time_slice.reset();
        if !is_revoking {
            return Ok(None);
        }
        let poller = CommonPoller::closing(&self.0.client, timeout.0.deadline());
        Ok(Some(Poller::new(&self.0, poller)))
    }

    /// Start closing the consumer, and return an `AsyncResult` and a `Poller`.
    ///
    /// Await the result, then advance the poller to run the remaining rebalance callbacks.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn close(&self, py: Python<'_>, timeout: Seconds) -> PyResult<(AsyncResult, Poller)> {
        let poller = CommonPoller::closing(&self.0.client, timeout.0.deadline());
        frames::on_close(py);
        let closed = AsyncResult::spawn(py, || self.0.close(timeout.0), to_none)?;
        Ok((closed, Poller::new(&self.0, poller)))
    }

    #[pyo3(signature = (timeout, max_records))]
    fn poll(&self, timeout: Seconds, max_records: Option<MaxRecords>) -> Poller {
        let max_records = max_records.map(|limit| limit.0);
        Poller::new(&self.0, CommonPoller::poll(&self.0.client, max_records, timeout.0))
    }

    fn records(&self, py: Python<'_>) -> PyResult<Poller> {
        self.0.client.check_iterable().or_raise(py)?;
        Ok(Poller::new(&self.0, CommonPoller::records(&self.0.client)))
    }

    fn run(&self, runner: Py<Runner>) -> Poller {
        Poller::for_run(&self.0, runner)
    }

    fn batches(&self, py: Python<'_>, max_records: Option<MaxRecords>, max_wait: Seconds) -> PyResult<Poller> {
        self.0.client.check_iterable().or_raise(py)?;
        let batching = self.0.batching(py, max_records, max_wait)?;
        Ok(Poller::new(&self.0, CommonPoller::batches_of(&self.0.client, batching)))
    }
}
