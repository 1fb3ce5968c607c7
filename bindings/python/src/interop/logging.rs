//! Forwards log messages to Python's `logging` on a dedicated thread, so that engine threads never wait for the GIL or
//! for a log handler.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Barrier, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cursus_bindings_common::logging::{ListenerGuard, LogMessage, listen};
use cursus_bindings_common::signals::with_signals_blocked;
use cursus_bindings_common::{ForkGuard, fork};
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::interpreter::call_python;
use super::runtime::{detached, enter};

/// The maximum number of messages queued for a slow log handler. Further messages are dropped.
const MAX_QUEUED: usize = 1000;

/// How long interpreter shutdown waits for log handlers.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The logging thread, and the listener that feeds it. The thread ends once the listener is dropped.
struct Forwarder {
    listening: ListenerGuard,
    worker: JoinHandle<()>,
}

/// The id of the process in which the logging thread was started.
static STARTED_IN: AtomicU32 = AtomicU32::new(0);
static FORWARDER: Mutex<Option<ForkGuard<Forwarder>>> = Mutex::new(None);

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

/// Starts the logging thread, once per process.
pub(crate) fn start(py: Python<'_>) -> PyResult<()> {
    // Before Python 3.13, the thread that first imports `threading` counts as the main one, and the interpreter waits for
    // it at exit. That must not be the logging thread.
    py.import("threading")?;
    let started_in = STARTED_IN.swap(fork::process_id(), Ordering::Relaxed);
    if started_in == fork::process_id() {
        return Ok(());
    }

    let (sender, lines) = sync_channel(MAX_QUEUED);
    // A forked child inherits the log listener but not the thread that empties the channel. `ForkGuard` makes the
    // listener discard messages there.
    let sender = ForkGuard::new(sender);
    let enqueue = move |message: LogMessage| {
        if let Ok(sender) = sender.get() {
            let error = if message.is_failed_call { REPORTED_ERROR.take() } else { None };
            let _ = sender.try_send(Line { message, error });
        }
    };

    // A channel would park this thread, which aborts a forked child on macOS.
    let started = Arc::new(Barrier::new(2));
    let starting = Arc::clone(&started);
    // If no thread can be spawned, continue without logging.
    let worker = with_signals_blocked(|| {
        thread::Builder::new().name("cursus-logs".to_owned()).spawn(move || run(&starting, lines))
    });
    let Ok(worker) = worker else { return Ok(()) };

    // Keep the GIL while registering the listener, so that no other Python thread can fork in the meantime.
    let listening = enter(py, || listen("debug", enqueue))?;
    let forwarder = ForkGuard::new(Forwarder { listening, worker });
    let before = FORWARDER.lock().unwrap_or_else(PoisonError::into_inner).replace(forwarder);
    drop(before);

    // Return only once the thread has its Python thread state, because the caller may fork next.
    py.detach(move || started.wait());

    // Stop the thread at exit, so that no handler runs while the interpreter shuts down.
    let end = py.import("cursus_consumer._native")?.getattr("_stop_logging")?;
    py.import("atexit")?.call_method1("register", (end,))?;
    Ok(())
}

/// The body of the logging thread. It creates its Python thread state once, and then passes `starting`.
///
/// Creating a thread state takes an interpreter lock without the GIL. Before Python 3.12, a child that is forked at that
/// moment hangs inside `os.fork`, so the thread must not create one for each message.
fn run(starting: &Barrier, lines: Receiver<Line>) {
    let attached = Python::try_attach(|py| {
        py.detach(|| {
            starting.wait();
            forward(lines);
        });
    });
    if attached.is_none() {
        starting.wait();
    }
}

fn forward(lines: Receiver<Line>) {
    for Line { message, error: reported } in lines {
        let emitted = Python::try_attach(|py| {
            if let Err(error) = call_python(|| emit(py, &message, reported)) {
                error.write_unraisable(py, None);
            }
        });
        if emitted.is_none() {
            return;
        }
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
    let forwarder = FORWARDER.lock().unwrap_or_else(PoisonError::into_inner).take();
    // Do nothing if the logging thread is not running, or if it belongs to the parent of this forked process.
    let Some(Ok(Forwarder { listening, worker })) = forwarder.map(ForkGuard::into_inner) else { return Ok(()) };
    detached(py, || {
        drop(listening);
        // Bound the wait, because a handler may block indefinitely.
        let until = Instant::now() + SHUTDOWN_TIMEOUT;
        while !worker.is_finished() && Instant::now() < until {
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    })
}
