//! What a commit is given, and `PendingCommit`: one that nobody waits for, until somebody does.

use cursus_bindings_common::client::{Named, ToCommit};
use cursus_bindings_common::{Client, OfProcess, Pending};
use cursus_consumer::{Error, ErrorKind, Result};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyEllipsis, PyMapping, PyString};

use crate::arguments::{Seconds, type_name};
use crate::asking::{Awaited, nothing};
use crate::batch::Batch;
use crate::calling::call_python;
use crate::errors::OrRaise;
use crate::partition::offsets;
use crate::record::Record;
use crate::runtime::{enter, wait};

/// A record, a batch, or a collection of records.
pub(crate) enum RecordsArgument<'py> {
    One(Bound<'py, Record>),
    Several(cursus_consumer::Batch),
}

impl<'py> RecordsArgument<'py> {
    /// Returns `None` for a value of another type. An iterator is one, because it could be an endless loop over a consumer.
    fn convert(value: &Bound<'py, PyAny>) -> PyResult<Option<Self>> {
        if let Ok(record) = value.cast::<Record>() {
            return Ok(Some(Self::One(record.clone())));
        }
        if let Ok(batch) = value.cast::<Batch>() {
            return Ok(Some(Self::Several(batch.get().batch.clone())));
        }
        let is_text = value.is_instance_of::<PyString>() || value.is_instance_of::<PyBytes>();
        if is_text || call_python(|| value.cast::<PyMapping>().is_ok() || value.len().is_err()) {
            return Ok(None);
        }
        let items = call_python(|| value.try_iter()?.collect::<PyResult<Vec<_>>>())?;
        let records: Option<Vec<_>> =
            items.iter().map(|item| Some(&item.cast::<Record>().ok()?.get().record)).collect();
        records
            .map(|records| cursus_consumer::Batch::from_records(records).map(Self::Several))
            .transpose()
            .or_raise(value.py())
    }
}

impl<'py> FromPyObject<'_, 'py> for RecordsArgument<'py> {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        Self::convert(&value)?.ok_or_else(|| {
            PyTypeError::new_err(format!(
                "it must be a Record, a Batch or a list of records, not {}",
                type_name(&value)
            ))
        })
    }
}

pub(crate) enum CommitArgument<'py> {
    All,
    Records(RecordsArgument<'py>),
    Offsets(Vec<(Named, u64)>),
}

impl CommitArgument<'_> {
    /// Hands it over, and gives what comes of it.
    pub(crate) fn begin(
        self,
        client: &Client,
        timeout: Seconds,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        match self {
            Self::All => client.commit(ToCommit::All, timeout.0),
            Self::Records(RecordsArgument::Several(batch)) => client.commit(ToCommit::Batch(&batch), timeout.0),
            Self::Records(RecordsArgument::One(record)) => {
                client.commit(ToCommit::Record(&record.get().record), timeout.0)
            }
            Self::Offsets(offsets) => client.commit(ToCommit::Offsets(offsets), timeout.0),
        }
    }
}

impl<'py> FromPyObject<'_, 'py> for CommitArgument<'py> {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if value.is(PyEllipsis::get(value.py())) {
            return Ok(Self::All);
        }
        if let Some(records) = RecordsArgument::convert(&value)? {
            return Ok(Self::Records(records));
        }
        if let Some(offsets) = offsets(&value)? {
            return Ok(Self::Offsets(offsets));
        }
        let hint = if value.is_none() { ". To commit all that poll has returned, give nothing" } else { "" };
        Err(PyTypeError::new_err(format!(
            "a commit is of a Batch, a Record or a mapping from partitions to offsets, or of a list of records, not {}{hint}",
            type_name(&value)
        )))
    }
}

/// A commit that was handed over. It is carried out whether anybody asks or not, also if this is dropped.
///
/// A commit that nobody asks about fails in silence; what isn't committed is delivered again after a rebalance or a
/// restart.
#[pyclass(frozen, weakref, module = "cursus_consumer")]
pub(crate) struct PendingCommit(OfProcess<Pending<()>>);

impl PendingCommit {
    pub(crate) fn of(py: Python<'_>, commit: impl Future<Output = Result<()>> + Send + 'static) -> PyResult<Self> {
        enter(py, || Pending::of(commit)).map(|pending| Self(OfProcess::new(pending)))
    }
}

#[pymethods]
impl PendingCommit {
    /// Tell whether the outcome is known, a failure included. Never waits.
    fn done(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.0.get().or_raise(py)?.outcome().is_some())
    }

    /// Wait until the group's coordinator has taken the commit, and raise what `commit` would where it hasn't.
    ///
    /// Raises `TimedOutError` where the outcome isn't known in the time: the commit goes on, and may be asked again.
    /// Any number of threads may wait, each as often as it likes.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    fn result(&self, py: Python<'_>, timeout: Seconds) -> PyResult<()> {
        let pending = self.0.get().or_raise(py)?;
        match wait(py, pending.done(), timeout.0.deadline())? {
            Some(outcome) => outcome.or_raise(py),
            None => {
                let message = "the commit's outcome isn't known yet. It goes on: ask again";
                Err(Error::new(ErrorKind::TimedOut, message)).or_raise(py)
            }
        }
    }

    /// Wait for it on an event loop, as `result` does on a thread.
    fn __await__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let awaited = Awaited::of(py, || Ok(self.0.get()?.done()), nothing)?;
        call_python(|| py.import("cursus_consumer._asyncio")?.getattr("outcome")?.call1((awaited,)))?
            .call_method0("__await__")
    }

    fn __repr__(&self) -> String {
        let outcome = self.0.get().map(Pending::outcome);
        match outcome {
            Err(_) => "<PendingCommit of another process>".to_owned(),
            Ok(None) => "<PendingCommit, under way>".to_owned(),
            Ok(Some(Ok(()))) => "<PendingCommit, done>".to_owned(),
            Ok(Some(Err(error))) => format!("<PendingCommit, failed with {}>", error.kind().row().name),
        }
    }
}
