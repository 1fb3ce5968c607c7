//! The arguments of `commit`, `ack` and `nack`, and the `PendingCommit` that `commit_async` returns.

use cursus_bindings_common::client::{CommitTarget, PartitionRef};
use cursus_bindings_common::{Client, ForkGuard, SharedFuture};
use cursus_consumer::{Error, ErrorKind, Result};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyEllipsis, PyMapping, PyString};

use crate::arguments::Seconds;
use crate::async_result::{AsyncResult, to_none};
use crate::batch::Batch;
use crate::errors::OrRaise;
use crate::interpreter::{call_python, type_name};
use crate::partition::offsets;
use crate::record::Record;
use crate::runtime::{enter, wait};

/// A record, a batch, or a collection of records.
pub(crate) enum RecordsArg<'py> {
    One(Bound<'py, Record>),
    Many(cursus_consumer::Batch),
}

impl<'py> RecordsArg<'py> {
    /// Returns `None` for any other type. Iterators are not accepted, because one over a consumer never ends.
    fn convert(value: &Bound<'py, PyAny>) -> PyResult<Option<Self>> {
        if let Ok(record) = value.cast::<Record>() {
            return Ok(Some(Self::One(record.clone())));
        }
        if let Ok(batch) = value.cast::<Batch>() {
            return Ok(Some(Self::Many(batch.get().batch.clone())));
        }
        let is_text = value.is_instance_of::<PyString>() || value.is_instance_of::<PyBytes>();
        if is_text || call_python(|| value.cast::<PyMapping>().is_ok() || value.len().is_err()) {
            return Ok(None);
        }
        let items = call_python(|| value.try_iter()?.collect::<PyResult<Vec<_>>>())?;
        let records: Option<Vec<_>> =
            items.iter().map(|item| Some(&item.cast::<Record>().ok()?.get().record)).collect();
        records
            .map(|records| cursus_consumer::Batch::from_records(records).map(Self::Many))
            .transpose()
            .or_raise(value.py())
    }
}

impl<'py> FromPyObject<'_, 'py> for RecordsArg<'py> {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        Self::convert(&value)?.ok_or_else(|| {
            PyTypeError::new_err(format!("must be a Record, a Batch or a list of records, not {}", type_name(&value)))
        })
    }
}

pub(crate) enum CommitArg<'py> {
    All,
    Records(RecordsArg<'py>),
    Offsets(Vec<(PartitionRef, u64)>),
}

impl CommitArg<'_> {
    /// Starts the commit and returns its result as a future.
    pub(crate) fn begin(
        self,
        client: &Client,
        timeout: Seconds,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        match self {
            Self::All => client.commit(CommitTarget::All, timeout.0),
            Self::Records(RecordsArg::Many(batch)) => client.commit(CommitTarget::Batch(&batch), timeout.0),
            Self::Records(RecordsArg::One(record)) => {
                client.commit(CommitTarget::Record(&record.get().record), timeout.0)
            }
            Self::Offsets(offsets) => client.commit(CommitTarget::Offsets(offsets), timeout.0),
        }
    }
}

impl<'py> FromPyObject<'_, 'py> for CommitArg<'py> {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if value.is(PyEllipsis::get(value.py())) {
            return Ok(Self::All);
        }
        if let Some(records) = RecordsArg::convert(&value)? {
            return Ok(Self::Records(records));
        }
        if let Some(offsets) = offsets(&value)? {
            return Ok(Self::Offsets(offsets));
        }
        let hint = if value.is_none() { ". To commit all polled records, omit the argument" } else { "" };
        Err(PyTypeError::new_err(format!(
            "expected a Batch, a Record, a list of records or a mapping from partitions to offsets, not {}{hint}",
            type_name(&value)
        )))
    }
}

/// A commit in progress. It continues even if this object is discarded.
///
/// A failure is raised only by `result` or `await`. Uncommitted records are redelivered after a rebalance or a restart.
#[pyclass(frozen, weakref, module = "cursus_consumer")]
pub(crate) struct PendingCommit(ForkGuard<SharedFuture<()>>);

impl PendingCommit {
    pub(crate) fn spawn(py: Python<'_>, commit: impl Future<Output = Result<()>> + Send + 'static) -> PyResult<Self> {
        enter(py, || SharedFuture::spawn(commit)).map(|pending| Self(ForkGuard::new(pending)))
    }
}

#[pymethods]
impl PendingCommit {
    /// Return True if the commit has succeeded or failed. Does not block.
    fn done(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.0.get().or_raise(py)?.result().is_some())
    }

    /// Wait for the commit to complete. Raises the same errors as `Consumer.commit`.
    ///
    /// Raises `TimedOutError` on timeout, in which case the commit continues. This method can be called repeatedly and
    /// from several threads.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn result(&self, py: Python<'_>, timeout: Seconds) -> PyResult<()> {
        let pending = self.0.get().or_raise(py)?;
        match wait(py, pending.done(), timeout.0.deadline())? {
            Some(result) => result.or_raise(py),
            None => {
                let message = "the commit is still in progress: call result() again";
                Err(Error::new(ErrorKind::TimedOut, message)).or_raise(py)
            }
        }
    }

    /// Await the commit. This is the asyncio form of `result`.
    fn __await__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let awaited = AsyncResult::spawn(py, || Ok(self.0.get()?.done()), to_none)?;
        call_python(|| py.import("cursus_consumer._asyncio")?.getattr("await_result")?.call1((awaited,)))?
            .call_method0("__await__")
    }

    fn __repr__(&self) -> String {
        let result = self.0.get().map(SharedFuture::result);
        match result {
            Err(_) => "<PendingCommit of another process>".to_owned(),
            Ok(None) => "<PendingCommit, in progress>".to_owned(),
            Ok(Some(Ok(()))) => "<PendingCommit, done>".to_owned(),
            Ok(Some(Err(error))) => format!("<PendingCommit, failed with {}>", error.kind().row().name),
        }
    }
}
