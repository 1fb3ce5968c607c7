//! The arguments of `commit`, `ack` and `nack`, and the `PendingCommit` that `commit_async` returns.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use cursus_bindings_common::client::{CommitTarget, PartitionRef};
use cursus_bindings_common::{Client, ForkGuard};
use cursus_consumer::driver::PollTimer;
use cursus_consumer::{Error, ErrorKind, Result};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyEllipsis, PyMapping, PyString};
use tokio::sync::SetOnce;

use crate::convert::arguments::Seconds;
use crate::convert::partition::offsets;
use crate::interop::async_result::AsyncResult;
use crate::interop::errors::OrRaise;
use crate::interop::interpreter::type_name;
use crate::interop::runtime::wait;
use crate::records::{Batch, Record};

/// A record, a batch, or a collection of records.
pub(crate) enum RecordsArg<'py> {
    One(Bound<'py, Record>),
    Many(ManyRecords<'py>),
}

/// The application's own `Batch`, or one that was built from its collection.
pub(crate) enum ManyRecords<'py> {
    Given(Bound<'py, Batch>),
    Built(cursus_consumer::Batch),
}

impl Deref for ManyRecords<'_> {
    type Target = cursus_consumer::Batch;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Given(batch) => &batch.get().batch,
            Self::Built(batch) => batch,
        }
    }
}

impl<'py> RecordsArg<'py> {
    /// Converts a `Record`, a `Batch` or a sized collection of records, and returns `None` for anything else. Iterators
    /// are not accepted, because an iterator over a consumer never ends.
    fn convert(value: &Bound<'py, PyAny>) -> PyResult<Option<Self>> {
        if let Ok(record) = value.cast::<Record>() {
            return Ok(Some(Self::One(record.clone())));
        }
        if let Ok(batch) = value.cast::<Batch>() {
            return Ok(Some(Self::Many(ManyRecords::Given(batch.clone()))));
        }
        let is_text = value.is_instance_of::<PyString>() || value.is_instance_of::<PyBytes>();
        if is_text || value.cast::<PyMapping>().is_ok() || value.len().is_err() {
            return Ok(None);
        }

        let items = value.try_iter()?.collect::<PyResult<Vec<_>>>()?;
        let records: Option<Vec<_>> =
            items.iter().map(|item| Some(item.cast::<Record>().ok()?.get().record(value.py()))).collect();
        let Some(records) = records else { return Ok(None) };
        let batch = cursus_consumer::Batch::from_records(&records);
        Ok(Some(Self::Many(ManyRecords::Built(batch.or_raise(value.py())?))))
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
    /// Starts the commit.
    pub(crate) fn begin(self, client: &Arc<Client>, timeout: Seconds) -> Result<PendingCommit> {
        match self {
            Self::All => PendingCommit::start(client, CommitTarget::All, timeout),
            Self::Records(RecordsArg::Many(batch)) => {
                PendingCommit::start(client, CommitTarget::Batch(&batch), timeout)
            }
            Self::Records(RecordsArg::One(record)) => {
                PendingCommit::start(client, CommitTarget::Record(&record.get().record(record.py())), timeout)
            }
            Self::Offsets(offsets) => PendingCommit::start(client, CommitTarget::Offsets(offsets), timeout),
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
        let hint =
            if value.is_none() { ". To commit the records that are already finished, omit the argument" } else { "" };
        Err(PyTypeError::new_err(format!(
            "expected a Batch, a Record, a list of records or a mapping from partitions to offsets, not {}{hint}",
            type_name(&value)
        )))
    }
}

/// A commit's result. When dropped, it logs the commit's failure unless the application has retrieved it. A
/// failure goes unretrieved if the application discards the `PendingCommit`, or its `commit` call is
/// cancelled or interrupted.
struct Outcome {
    result: ForkGuard<SetOnce<Result<()>>>,
    retrieved: AtomicBool,
    client: Weak<Client>,
}

impl Outcome {
    fn set(&self, result: Result<()>) {
        if let Ok(cell) = self.result.get() {
            // The engine reports each commit only once.
            let _ = cell.set(result);
        }
    }

    /// Returns `None` while the commit is in progress, and in a forked child.
    fn get(&self) -> Option<&Result<()>> {
        self.result.get().ok()?.get()
    }

    /// Returns the result of a commit that has completed.
    fn retrieve(&self) -> Result<()> {
        self.retrieved.store(true, Ordering::Relaxed);
        let result = self.result.get()?.get().expect("the commit has completed").clone();
        if let Err(error) = &result {
            report_error(&self.client, error);
        }
        result
    }
}

/// Tells the consumer that the application receives this error now, so that its next poll starts with the unfinished
/// records. The engine has noted a failed commit already, but the application may have polled since.
fn report_error(client: &Weak<Client>, error: &Error) {
    if let Some(client) = client.upgrade()
        && let Ok(driver) = client.driver()
    {
        driver.on_error(error);
    }
}

/// Like [`report_error`], for a signal or a cancellation that ends the wait for a commit.
fn report_interrupt(client: &Weak<Client>) {
    if let Some(client) = client.upgrade()
        && let Ok(driver) = client.driver()
    {
        driver.on_interrupt();
    }
}

impl Drop for Outcome {
    fn drop(&mut self) {
        if !*self.retrieved.get_mut()
            && let Some(Err(error)) = self.get()
        {
            tracing::warn!(target: "cursus_consumer::group", "a commit failed and its result was never retrieved: {error}");
        }
    }
}

/// A commit in progress. It continues even if this object is discarded.
///
/// A failure is raised by `result` or `await`. If you use neither, it is logged as a warning when this object is
/// discarded. Uncommitted records are redelivered after a rebalance or a restart.
///
/// After `result` or `await` has raised or was cancelled, the next poll or loop step starts with any records that you
/// have not finished, as it does after an error of `commit`.
#[pyclass(frozen, weakref, module = "cursus_consumer")]
pub(crate) struct PendingCommit {
    outcome: ForkGuard<Arc<Outcome>>,
    poll_timer: PollTimer,
}

impl PendingCommit {
    fn start(client: &Arc<Client>, target: CommitTarget<'_>, timeout: Seconds) -> Result<Self> {
        let poll_timer = client.driver()?.poll_timer();
        let result = ForkGuard::new(SetOnce::new());
        let outcome = Arc::new(Outcome { result, retrieved: AtomicBool::new(false), client: Arc::downgrade(client) });
        let completed = Arc::clone(&outcome);
        client.commit_with_callback(target, timeout.0, move |result| completed.set(result))?;
        Ok(Self { outcome: ForkGuard::new(outcome), poll_timer })
    }

    /// Waits for the outcome, with the poll-interval timer paused.
    fn completion(&self) -> Result<impl Future<Output = Result<Arc<Outcome>>> + Send + use<>> {
        let outcome = Arc::clone(self.outcome.get()?);
        let pause = ForkGuard::new(self.poll_timer.pause());
        Ok(async move {
            let _pause = pause;
            outcome.result.get()?.wait().await;
            Ok(outcome)
        })
    }

    /// Returns an `AsyncResult` through which asyncio awaits the commit.
    pub(crate) fn awaitable(&self, py: Python<'_>) -> PyResult<AsyncResult> {
        let client = self.outcome.get().or_raise(py)?.client.clone();
        let completion = || self.completion();
        let result = AsyncResult::spawn(py, completion, |py, outcome| {
            outcome.retrieve().or_raise(py)?;
            Ok(py.None())
        })?;
        Ok(result.on_exception(move || report_interrupt(&client)))
    }
}

#[pymethods]
impl PendingCommit {
    /// Return True if the commit has succeeded or failed. Does not block.
    fn done(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.outcome.get().or_raise(py)?.get().is_some())
    }

    /// Wait for the commit to complete. Raises the same errors as `Consumer.commit`.
    ///
    /// Raises `TimedOutError` on timeout, in which case the commit continues. This method can be called repeatedly and
    /// from several threads.
    #[pyo3(signature = (timeout=Seconds::NEVER), text_signature = "($self, timeout=None)")]
    pub(crate) fn result(&self, py: Python<'_>, timeout: Seconds) -> PyResult<()> {
        let completion = self.completion().or_raise(py)?;
        let client = &self.outcome.get().or_raise(py)?.client;
        match wait(py, completion, timeout.0.deadline()).inspect_err(|_| report_interrupt(client))? {
            Some(outcome) => outcome.and_then(|outcome| outcome.retrieve()).or_raise(py),
            None => {
                let message = "the wait timed out, and the commit is still in progress: call result() again";
                let error = Error::new(ErrorKind::TimedOut, message);
                report_error(client, &error);
                Err(error).or_raise(py)
            }
        }
    }

    /// Await the commit. This is the asyncio form of `result`.
    fn __await__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let awaited = self.awaitable(py)?;
        let coroutine = py.import("cursus_consumer._asyncio")?.getattr("await_result")?.call1((awaited,))?;
        coroutine.call_method0("__await__")
    }

    fn __repr__(&self) -> String {
        let Ok(outcome) = self.outcome.get() else { return "<PendingCommit of another process>".to_owned() };
        match outcome.get() {
            None => "<PendingCommit, in progress>".to_owned(),
            Some(Ok(())) => "<PendingCommit, done>".to_owned(),
            Some(Err(error)) => format!("<PendingCommit, failed with {}>", error.kind().row().name),
        }
    }
}
