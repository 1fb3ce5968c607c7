//! `AsyncResult`: an engine operation that an asyncio event loop awaits through a descriptor.

use cursus_bindings_common::FdFuture;
use cursus_bindings_common::future::completion;
use cursus_bindings_common::poll::WaitFuture;
use cursus_bindings_common::timeout::Deadline;
use cursus_consumer::{Error, ErrorKind, Result};
use cursus_nonpoison::Mutex;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use super::errors::OrRaise;
use super::runtime::enter;

/// Converts a finished operation's result to a Python object.
type Converter = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

/// A consumer operation, such as a commit, that runs in the background while asyncio awaits its result.
///
/// Entering `with` returns the number that a `CompletionPipe` or, on Windows, `_next_completed` reports on
/// completion. Leaving the block cancels the wait.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct AsyncResult {
    future: Mutex<Option<FdFuture<Converter>>>,
    on_exception: Option<Box<dyn Fn() + Send + Sync>>,
}

impl AsyncResult {
    fn new(future: FdFuture<Converter>) -> Self {
        Self { future: Mutex::new(Some(future)), on_exception: None }
    }

    /// Calls `report` if an exception, such as a cancellation, ends the wait, before the application can catch it.
    pub(crate) fn on_exception(self, report: impl Fn() + Send + Sync + 'static) -> Self {
        Self { on_exception: Some(Box::new(report)), ..self }
    }

    pub(crate) fn spawn<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        py: Python<'_>,
        begin: impl FnOnce() -> Result<F>,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Self> {
        let begin = || {
            let future = begin()?;
            Ok(async {
                let output = future.await?;
                Ok(Box::new(|py: Python<'_>| convert(py, output)) as Converter)
            })
        };
        let future = enter(py, || FdFuture::spawn(begin))?;
        Ok(Self::new(future))
    }

    /// Starts the wait between two steps of a poll, an iteration or a run.
    pub(crate) fn wait(py: Python<'_>, wait: WaitFuture, deadline: Deadline) -> PyResult<Self> {
        let convert: Converter = Box::new(|py| Ok(py.None()));
        let future = enter(py, || FdFuture::wait(wait, deadline, convert))?;
        Ok(Self::new(future))
    }

    fn with_future<T>(&self, py: Python<'_>, query: impl FnOnce(&FdFuture<Converter>) -> Result<T>) -> PyResult<T> {
        let cancelled = || Err(Error::new(ErrorKind::InvalidState, "the operation was cancelled"));
        // Release the lock before building an exception, which runs Python code.
        let result = self.future.lock().as_ref().map_or_else(cancelled, query);
        result.or_raise(py)
    }
}

#[pymethods]
impl AsyncResult {
    fn __enter__(&self, py: Python<'_>) -> PyResult<i64> {
        self.with_future(py, |future| Ok(future.number()))
    }

    #[pyo3(signature = (*exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, exception: &Bound<'_, PyTuple>) {
        // Cancel here instead of on drop: a traceback can keep this object alive for a long time, and a wait for
        // records would continue for as long.
        let future = self.future.lock().take();
        drop(future);

        let has_raised = exception.iter().any(|part| !part.is_none());
        if has_raised && let Some(report) = &self.on_exception {
            report();
        }
    }

    /// Return whether the result is ready.
    fn done(&self, py: Python<'_>) -> PyResult<bool> {
        self.with_future(py, |future| Ok(future.is_done()))
    }

    /// Return the result or raise the error. Can be called only once.
    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let convert = self.with_future(py, FdFuture::result)?;
        convert(py)
    }
}

/// Reports completed operations to one event loop.
#[cfg(unix)]
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct CompletionPipe(std::sync::Arc<completion::CompletionPipe>);

#[cfg(unix)]
#[pymethods]
impl CompletionPipe {
    #[new]
    fn new(py: Python<'_>) -> PyResult<Self> {
        Ok(Self(completion::CompletionPipe::new().or_raise(py)?.into()))
    }

    fn fileno(&self) -> i32 {
        self.0.descriptor()
    }

    fn watch(&self, py: Python<'_>, operation: &AsyncResult) -> PyResult<()> {
        operation.with_future(py, |future| {
            future.report_to(&self.0);
            Ok(())
        })
    }

    fn take(&self) -> Vec<i64> {
        self.0.take()
    }
}

/// Block until operations have completed, and return their numbers.
#[cfg(windows)]
#[pyfunction]
#[pyo3(name = "_next_completed")]
pub(crate) fn next_completed(py: Python<'_>) -> Vec<i64> {
    py.detach(completion::next_completed)
}

pub(crate) fn to_none(py: Python<'_>, (): ()) -> PyResult<Py<PyAny>> {
    Ok(py.None())
}
