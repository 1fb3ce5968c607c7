//! Calls from Rust into Python code, made safe against interpreter shutdown.
//!
//! At shutdown, CPython before 3.14 terminates daemon threads by unwinding their stacks. Unwinding through Rust frames
//! aborts the process or frees objects without the GIL. The exit handler [`shutdown`] therefore waits for calls in
//! progress and delays new ones.

use std::cell::Cell;
use std::hint::black_box;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{mem, thread};

use cursus_bindings_common::fork;
use pyo3::exceptions::{PyRuntimeError, PyStopAsyncIteration, PyStopIteration};
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// How long shutdown waits for calls into Python. Most finish in microseconds, but some never do.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(300);

/// The id of the process that loaded the module. A forked child inherits `ACTIVE_CALLS` but not the threads that it
/// counts, so the child must not wait for them at shutdown.
static PROCESS: AtomicU32 = AtomicU32::new(0);

/// The number of threads that are inside [`call_python`].
static ACTIVE_CALLS: AtomicUsize = AtomicUsize::new(0);
static SHUTTING_DOWN: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// This thread's nesting depth of `call_python`. `shutdown` keeps it above 0 on the thread that runs the exit
    /// handlers, so that this thread's calls are never delayed.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// While it exists, counts the current thread in `ACTIVE_CALLS`, so that `shutdown` waits for its call into
/// Python.
struct CallGuard;

impl CallGuard {
    fn enter() -> Self {
        let depth = DEPTH.get();
        if depth == 0 {
            ACTIVE_CALLS.fetch_add(1, Ordering::SeqCst);
            if SHUTTING_DOWN.load(Ordering::SeqCst) {
                ACTIVE_CALLS.fetch_sub(1, Ordering::SeqCst);
                // The interpreter is shutting down, so delay the call into Python. The process normally exits during
                // this sleep. The sleep is finite because an exit handler may be waiting for this thread.
                Python::attach(|py| py.detach(|| thread::sleep(SHUTDOWN_TIMEOUT)));
                ACTIVE_CALLS.fetch_add(1, Ordering::SeqCst);
            }
        }
        DEPTH.set(depth + 1);
        Self
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let depth = DEPTH.get() - 1;
        DEPTH.set(depth);
        if depth == 0 {
            ACTIVE_CALLS.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// Blocks the thread until the process exits.
fn park_forever() {
    loop {
        thread::park();
    }
}

/// Calls Python code. If the interpreter terminates the thread during the call, the thread is parked instead
/// of unwinding further.
///
/// Use [`call_application`] for a call that may outlast [`SHUTDOWN_TIMEOUT`].
pub(crate) fn call_python<T>(call: impl FnOnce() -> T) -> T {
    struct ParkOnUnwind;

    impl Drop for ParkOnUnwind {
        fn drop(&mut self) {
            if !thread::panicking() {
                park_forever();
            }
        }
    }

    let _call = CallGuard::enter();
    let mut call = Some(call);
    let mut returned = None;
    let mut run = || returned = call.take().map(|call| call());

    // Rust assumes that C calls do not unwind, and would optimize away the code that drops `guard` during unwinding.
    // Calling through `black_box` prevents that.
    let run: &mut dyn FnMut() = &mut run;
    let guard = ParkOnUnwind;
    black_box(run)();
    mem::forget(guard);
    returned.expect("the closure has run")
}

/// Like [`call_python`], for a function that may still be running when the interpreter terminates its thread.
///
/// PyO3 declares that Python's functions do not unwind. Once the optimizer has inlined such a call into a function with
/// destructors, unwinding aborts the process before it reaches the guard.
#[allow(unsafe_code)]
pub(crate) fn call_application<'py>(
    function: &Bound<'py, PyAny>,
    arguments: &Bound<'py, PyTuple>,
) -> PyResult<Bound<'py, PyAny>> {
    type Object = *mut ffi::PyObject;
    type Call = unsafe extern "C" fn(Object, Object, Object) -> Object;
    type UnwindingCall = unsafe extern "C-unwind" fn(Object, Object, Object) -> Object;

    // SAFETY: A "C" function may be called as a "C-unwind" one.
    let call = black_box(unsafe { mem::transmute::<Call, UnwindingCall>(ffi::PyObject_Call) });
    // SAFETY: The thread is attached, both objects are alive, and null means no keyword arguments.
    let result = call_python(|| unsafe { call(function.as_ptr(), arguments.as_ptr(), null_mut()) });
    // SAFETY: The call returns a new reference, or null with an exception.
    unsafe { Bound::from_owned_ptr_or_err(function.py(), result) }
}

/// Turns a `StopIteration` from application code into a `RuntimeError`, as PEP 479 does for generators. It would otherwise end the
/// surrounding loop silently, as if it had no more records.
#[cold]
pub(crate) fn replace_stop_iteration(py: Python<'_>, source: &str, error: PyErr) -> PyErr {
    if !error.is_instance_of::<PyStopIteration>(py) && !error.is_instance_of::<PyStopAsyncIteration>(py) {
        return error;
    }
    let replacement = PyRuntimeError::new_err(format!("{source} raised {}", type_name(error.value(py))));
    replacement.set_cause(py, Some(error));
    replacement
}

pub(crate) fn prepare() {
    PROCESS.store(fork::process_id(), Ordering::Relaxed);
}

/// Prepare for interpreter shutdown: wait for other threads' calls into Python, and delay new ones.
#[pyfunction]
#[pyo3(name = "_shutdown")]
pub(crate) fn shutdown(py: Python<'_>) {
    // Keep this thread's `DEPTH` above 0, so that later exit handlers can call into Python without being delayed.
    DEPTH.set(DEPTH.get() + 1);
    SHUTTING_DOWN.store(true, Ordering::SeqCst);
    if PROCESS.load(Ordering::Relaxed) != fork::process_id() {
        return;
    }

    let until = Instant::now() + SHUTDOWN_TIMEOUT;
    while ACTIVE_CALLS.load(Ordering::SeqCst) > 0 && Instant::now() < until {
        py.detach(|| thread::sleep(Duration::from_micros(200)));
    }
}

pub(crate) fn type_name(value: &Bound<'_, PyAny>) -> String {
    value.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string())
}
