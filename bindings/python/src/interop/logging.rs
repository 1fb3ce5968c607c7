//! Forwards log messages to Python's `logging` on a dedicated thread, so that engine threads never wait for the GIL or
//! for a log handler.

use std::cell::Cell;

use cursus_bindings_common::logging::{ListenerGuard, LogMessage, listen};
use cursus_bindings_common::{ForkGuard, guard};
use cursus_nonpoison::Mutex;
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::background::BackgroundThread;
use super::errors::OrRaise;

/// The maximum number of messages queued for a slow log handler. Further messages are dropped.
const MAX_QUEUED: usize = 1000;

static THREAD: BackgroundThread<Line> = BackgroundThread::new("cursus-logs", MAX_QUEUED, forward);

/// The listener that feeds the thread.
static LISTENER: Mutex<Option<ForkGuard<ListenerGuard>>> = Mutex::new(None);

struct Line {
    message: LogMessage,
    /// The exception that the message reports.
    error: Option<Py<PyAny>>,
}

thread_local! {
    static REPORTED_ERROR: Cell<Option<Py<PyAny>>> = const { Cell::new(None) };
}

/// Calls `report`, which tells the engine of a failed call. If the engine logs that, the log record gets `error`.
pub(crate) fn with_error<T>(error: &Bound<'_, PyAny>, report: impl FnOnce() -> T) -> T {
    REPORTED_ERROR.set(Some(error.clone().unbind()));
    let result = report();
    REPORTED_ERROR.set(None);
    result
}

/// Starts the logging thread, once per process. If no thread can be spawned, the process continues without logging.
pub(crate) fn start(py: Python<'_>) -> PyResult<()> {
    let Some(lines) = THREAD.start(py, "_stop_logging")? else { return Ok(()) };
    let mut listener = LISTENER.lock();
    if listener.as_ref().is_some_and(|listening| listening.get().is_ok()) {
        return Ok(());
    }

    let enqueue = move |message: LogMessage| {
        // A forked child inherits this listener, which must leave the error to the child's own.
        if lines.is_local() {
            let error = if message.is_failed_call { REPORTED_ERROR.take() } else { None };
            lines.send(Line { message, error });
        }
    };
    // Keep the GIL while registering the listener, so that no other Python thread can fork in the meantime.
    match guard(|| listen("debug", enqueue)) {
        Ok(listening) => *listener = Some(ForkGuard::new(listening)),
        Err(error) => {
            // Creating the exception runs Python code.
            drop(listener);
            return Err(error).or_raise(py);
        }
    }
    Ok(())
}

fn forward(py: Python<'_>, Line { message, error: reported }: Line) {
    if let Err(error) = emit(py, &message, reported) {
        error.write_unraisable(py, None);
    }
}

fn emit(py: Python<'_>, line: &LogMessage, error: Option<Py<PyAny>>) -> PyResult<()> {
    // If `logging` was never imported, there are no handlers, so skip the cost of importing it.
    let modules = py.import("sys")?.getattr("modules")?.cast_into::<PyDict>()?;
    if !line.is_shown_by_default() && !modules.contains("logging")? {
        return Ok(());
    }

    // Import `logging` even if it is in `sys.modules`: the import waits if another thread is still initializing it.
    let logging = match py.import("logging") {
        Ok(logging) => logging,
        // The process may be out of descriptors, which is one of the things to warn of.
        Err(error) if error.is_instance_of::<PyOSError>(py) => return print_without_logging(py, line),
        Err(error) => return Err(error),
    };
    let level = match line.level {
        "error" => 40,
        "warn" => 30,
        "info" => 20,
        _ => 10,
    };
    let logger = logging.call_method1("getLogger", (line.target.replace("::", "."),))?;

    // Without a handler, `logging` prints every warning to stderr. Allow that only for the few warnings that are meant
    // to be shown by default.
    let is_wanted = line.is_shown_by_default() || logger.call_method0("hasHandlers")?.is_truthy()?;
    if is_wanted && logger.call_method1("isEnabledFor", (level,))?.is_truthy()? {
        // `Logger.log` would attribute the message to an unrelated Python frame.
        let record = (logger.getattr("name")?, level, "cursus_consumer", 0, "%s", (&line.text,), py.None());
        let record = logger.call_method1("makeRecord", record)?;
        if let Some(error) = error {
            py.import("cursus_consumer._logged_errors")?.getattr("exceptions")?.set_item(&record, error)?;
        }
        logger.call_method1("handle", (record,))?;
    }
    Ok(())
}

/// Prints a warning as `logging` does if it has no handler.
fn print_without_logging(py: Python<'_>, line: &LogMessage) -> PyResult<()> {
    let stderr = py.import("sys")?.getattr("stderr")?;
    if line.is_shown_by_default() && !stderr.is_none() {
        stderr.call_method1("write", (format!("{}\n", line.text),))?;
        stderr.call_method0("flush")?;
    }
    Ok(())
}

/// Flush queued log messages and stop the logging thread.
#[pyfunction]
#[pyo3(name = "_stop_logging")]
pub(crate) fn stop_logging(py: Python<'_>) -> PyResult<()> {
    let listening = LISTENER.lock().take();
    py.detach(|| drop(listening));
    THREAD.stop(py)
}
