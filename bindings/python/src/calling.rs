//! Calling Python code from here.
//!
//! An interpreter that ends does away with every thread of its own that is still in Python code, by unwinding its stack. Before 3.14 that
//! aborts the process as it comes through here, or lets go of objects that nobody may touch any more. So whoever is in Python code
//! beneath this is let out first, and nobody gets in again: see [`end`].

use std::cell::Cell;
use std::hint::black_box;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{mem, thread};

use cursus_bindings_common::forks;
use pyo3::exceptions::{PyRuntimeError, PyStopAsyncIteration, PyStopIteration};
use pyo3::prelude::*;

use crate::arguments::type_name;

/// How long an exit waits for threads that are in Python code beneath this: most are through in microseconds, and some never are.
const PATIENCE: Duration = Duration::from_millis(300);

/// The process that this was made in. A fork inherits the number of threads, and none of them.
static PROCESS: AtomicU32 = AtomicU32::new(0);

/// How many threads are there.
static BENEATH: AtomicUsize = AtomicUsize::new(0);
static ENDING: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// How deep this thread is; never 0 in the one that ends the interpreter, which nobody stops.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// This thread is in Python code beneath native code.
struct Beneath;

impl Beneath {
    fn enter() -> Self {
        let depth = DEPTH.get();
        if depth == 0 {
            BENEATH.fetch_add(1, Ordering::SeqCst);
            if ENDING.load(Ordering::SeqCst) {
                BENEATH.fetch_sub(1, Ordering::SeqCst);
                // Mostly it doesn't come back from this. Where a handler of the exit still waits for this thread, it has to go on.
                Python::attach(|py| py.detach(|| thread::sleep(PATIENCE)));
                BENEATH.fetch_add(1, Ordering::SeqCst);
            }
        }
        DEPTH.set(depth + 1);
        Self
    }
}

impl Drop for Beneath {
    fn drop(&mut self) {
        let depth = DEPTH.get() - 1;
        DEPTH.set(depth);
        if depth == 0 {
            BENEATH.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// Waits until the process is gone.
fn stay() {
    loop {
        thread::park();
    }
}

/// Calls Python code. A thread that is done away with there all the same stays where it is until the process is gone.
pub(crate) fn call_python<T>(call: impl FnOnce() -> T) -> T {
    struct Stay;

    impl Drop for Stay {
        fn drop(&mut self) {
            if !thread::panicking() {
                stay();
            }
        }
    }

    let _beneath = Beneath::enter();
    let (mut call, mut returned) = (Some(call), None);
    let mut run = || returned = call.take().map(|call| call());
    // Rust takes it that nothing unwinds out of C, and would leave out what has to happen then. This way it can't tell that C is called.
    let run: &mut dyn FnMut() = &mut run;
    let stay = Stay;
    black_box(run)();
    mem::forget(stay);
    returned.expect("it was called")
}

/// Turns a `StopIteration` from application code into a `RuntimeError`, as PEP 479 does for generators. It would otherwise end the
/// surrounding loop silently, and the unprocessed records would be committed.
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
    PROCESS.store(forks::process(), Ordering::Relaxed);
}

/// Let other threads out of Python code that was called from here, and none in again: the interpreter ends.
#[pyfunction]
#[pyo3(name = "_end")]
pub(crate) fn end(py: Python<'_>) {
    // Other handlers of an exit may follow on this thread.
    DEPTH.set(DEPTH.get() + 1);
    ENDING.store(true, Ordering::SeqCst);
    if PROCESS.load(Ordering::Relaxed) != forks::process() {
        return;
    }
    let until = Instant::now() + PATIENCE;
    while BENEATH.load(Ordering::SeqCst) > 0 && Instant::now() < until {
        py.detach(|| thread::sleep(Duration::from_micros(200)));
    }
}
