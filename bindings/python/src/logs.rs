//! What consumers tell of themselves, for Python's `logging`: a thread gives it line by line, so that none of the engine's ever waits for
//! the interpreter, nor for whatever an application's handlers do.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cursus_bindings_common::logs::{Line, Listening, listen};
use cursus_bindings_common::{OfProcess, forks};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::calling::call_python;
use crate::runtime::{detached, enter};

/// How many lines are kept for a handler that takes its time. Those beyond are dropped.
const MOST: usize = 1000;

/// How long an exit waits for handlers.
const PATIENCE: Duration = Duration::from_secs(2);

type Telling = (Listening, JoinHandle<()>);

/// The process in which it has begun.
static BEGUN: AtomicU32 = AtomicU32::new(0);
static TELLING: Mutex<Option<OfProcess<Telling>>> = Mutex::new(None);

/// Begins with a process's first consumer.
pub(crate) fn begin(py: Python<'_>) -> PyResult<()> {
    if BEGUN.swap(forks::process(), Ordering::Relaxed) == forks::process() {
        return Ok(());
    }
    let (tell, lines) = sync_channel(MOST);
    // A fork inherits who listens here, and nobody who takes it.
    let tell = OfProcess::new(tell);
    let keep = move |line| {
        if let Ok(tell) = tell.get() {
            let _ = tell.try_send(line);
        }
    };
    // Where there are no threads left, there is no log either.
    let teller = thread::Builder::new().name("cursus-logs".to_owned()).spawn(|| tell_all(lines));
    let Ok(teller) = teller else { return Ok(()) };
    // With the interpreter held, so that nobody forks in the middle.
    let listening = enter(py, || listen("debug", keep))?;
    let before = TELLING.lock().unwrap_or_else(PoisonError::into_inner).replace(OfProcess::new((listening, teller)));
    drop(before);
    // A handler must not be in the middle of a line when the interpreter goes.
    let end = py.import("cursus_consumer._native")?.getattr("_end_logs")?;
    py.import("atexit")?.call_method1("register", (end,)).map(drop)
}

fn tell_all(lines: Receiver<Line>) {
    for line in lines {
        let told = Python::try_attach(|py| {
            if let Err(error) = call_python(|| tell(py, &line)) {
                error.write_unraisable(py, None);
            }
        });
        if told.is_none() {
            return;
        }
    }
}

fn tell(py: Python<'_>, line: &Line) -> PyResult<()> {
    // Who hasn't loaded it has no handler, and needn't wait for it to be loaded now.
    let modules = py.import("sys")?.getattr("modules")?.cast_into::<PyDict>()?;
    if !line.is_shown_by_default() && !modules.contains("logging")? {
        return Ok(());
    }
    // Somebody may still be loading it: this waits for that.
    let logging = py.import("logging")?;
    let level = match line.level {
        "error" => 40,
        "warn" => 30,
        "info" => 20,
        _ => 10,
    };
    let logger = logging.call_method1("getLogger", (line.target.replace("::", "."),))?;
    // Without a handler, `logging` prints warnings to stderr. Most do not warrant that.
    let is_wanted = line.is_shown_by_default() || logger.call_method0("hasHandlers")?.is_truthy()?;
    if is_wanted && logger.call_method1("isEnabledFor", (level,))?.is_truthy()? {
        // By `log` it would be said to come from whatever Python code stands next.
        let record = (logger.getattr("name")?, level, "cursus_consumer", 0, "%s", (&line.text,), py.None());
        logger.call_method1("handle", (logger.call_method1("makeRecord", record)?,))?;
    }
    Ok(())
}

/// Tell what is left, and nothing after it.
#[pyfunction]
#[pyo3(name = "_end_logs")]
pub(crate) fn end_logs(py: Python<'_>) -> PyResult<()> {
    let telling = TELLING.lock().unwrap_or_else(PoisonError::into_inner).take();
    // In a fork it is the parent's.
    let Some(Ok((listening, teller))) = telling.map(OfProcess::into_inner) else { return Ok(()) };
    detached(py, || {
        drop(listening);
        // A handler may take its time, or for ever.
        let until = Instant::now() + PATIENCE;
        while !teller.is_finished() && Instant::now() < until {
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    })
}
