//! Calls from Python threads into the engine. Panics become exceptions, waits release the GIL, and the main thread
//! handles signals.

use std::cell::Cell;
use std::pin::Pin;
use std::time::Duration;

use cursus_bindings_common::future::blocking;
use cursus_bindings_common::timeout::Deadline;
use cursus_bindings_common::{ForkGuard, Timeout, fork, guard};
use cursus_consumer::Result;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use super::errors::OrRaise;

/// The C function `_signal.signal`. Its Python wrapper, `signal.signal`, could run a pending signal handler, and
/// [`handles_signals`] would mistake that handler's exception for the result of its main-thread test.
static SET_HANDLER: PyOnceLock<Py<PyAny>> = PyOnceLock::new();

/// `sys.is_finalizing`, cached because imports fail during shutdown.
static IS_FINALIZING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();

/// `SIGINT` is 2 on every platform.
const SIGINT: i32 = 2;

/// Whether a thread handles signals. It holds for one process, because a thread that forks becomes the child's main
/// thread.
#[derive(Clone, Copy)]
struct ThreadRole {
    process: u32,
    is_main: bool,
}

thread_local! {
    /// The cache of [`handles_signals`].
    static THREAD_ROLE: Cell<Option<ThreadRole>> = const { Cell::new(None) };
}

/// Looks up and caches `_signal.signal` and `sys.is_finalizing`. Called when the module is imported.
pub(crate) fn prepare(py: Python<'_>) -> PyResult<()> {
    // The values are already set if the module is imported a second time.
    let _ = SET_HANDLER.set(py, py.import("_signal")?.getattr("signal")?.unbind());
    let _ = IS_FINALIZING.set(py, py.import("sys")?.getattr("is_finalizing")?.unbind());
    Ok(())
}

/// Returns true if the interpreter is shutting down.
pub(crate) fn is_finalizing(py: Python<'_>) -> bool {
    let Some(function) = IS_FINALIZING.get(py) else { return true };
    let Ok(result) = function.call0(py) else { return true };
    result.is_truthy(py).unwrap_or(true)
}

/// Returns true on the main thread. Other threads never handle signals, so they need no periodic wakeup.
pub(crate) fn handles_signals(py: Python<'_>) -> bool {
    let process = fork::process_id();
    if let Some(role) = THREAD_ROLE.get()
        && role.process == process
    {
        return role.is_main;
    }

    // `threading.main_thread` is wrong under gevent, or if another thread imported `threading` first. Instead, try to
    // install an invalid signal handler, which changes nothing: the main thread gets a TypeError and other threads get
    // a ValueError.
    let rejection = SET_HANDLER.get(py).and_then(|set| set.call1(py, (SIGINT, py.None())).err());
    let is_main = !rejection.is_some_and(|rejection| rejection.is_instance_of::<PyValueError>(py));
    THREAD_ROLE.set(Some(ThreadRole { process, is_main }));
    is_main
}

/// Runs a non-blocking engine call, converting errors and panics to exceptions.
#[inline]
pub(crate) fn enter<T>(py: Python<'_>, run: impl FnOnce() -> Result<T>) -> PyResult<T> {
    guard(run).or_raise(py)
}

/// Runs a slow engine call with the GIL released.
pub(crate) fn detached<T: Send>(py: Python<'_>, run: impl FnOnce() -> Result<T> + Send) -> PyResult<T> {
    py.detach(|| guard(run)).or_raise(py)
}

/// Blocks on a future with the GIL released. Returns `None` at the deadline. Signal handlers run during and after the
/// wait and may raise, which discards the future's output. The future must therefore not dequeue records: do that after
/// this returns.
pub(crate) fn wait<F>(py: Python<'_>, future: F, deadline: Deadline) -> PyResult<Option<F::Output>>
where
    F: Future<Output: Send> + Send,
{
    wait_boxed(py, Box::pin(future), deadline)
}

/// The body of [`wait`], which is compiled once per output type instead of once per future.
fn wait_boxed<T: Send>(
    py: Python<'_>,
    future: Pin<Box<dyn Future<Output = T> + Send + '_>>,
    deadline: Deadline,
) -> PyResult<Option<T>> {
    // A signal handler may fork. The child must then stop waiting and leak the future, whose sockets and timers belong
    // to the parent.
    let mut future = ForkGuard::new(future);
    let longest = if handles_signals(py) { blocking::SIGNAL_CHECK_INTERVAL } else { Duration::MAX };
    loop {
        let slice = deadline.slice(longest);
        let output = detached(py, || Ok(blocking::block_for(future.get_mut()?.as_mut(), slice)))?;
        py.check_signals()?;
        future.get().or_raise(py)?;
        if output.is_some() || deadline.has_passed() {
            return Ok(output);
        }
    }
}

/// Like [`wait`], without a deadline.
pub(crate) fn wait_forever<T: Send>(py: Python<'_>, future: impl Future<Output = T> + Send) -> PyResult<T> {
    Ok(wait(py, future, Timeout::NEVER.deadline())?.expect("a wait without a deadline cannot time out"))
}
