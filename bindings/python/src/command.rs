//! The `cursus-consumer` command. It runs on a thread of its own, while the calling thread runs Python's signal handlers
//! and writes to the streams that the program has replaced.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use std::{io, panic, thread};

#[cfg(unix)]
use cursus_bindings_common::termination::Termination;
use cursus_command::{Host, Redirects, Signals, Stdout, Writer};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// That of a main thread, on which the other packages run the command.
const STACK_SIZE: usize = 8 << 20;
const INTERRUPTED: u8 = 128 + 2;
#[cfg(unix)]
const TERMINATED: u8 = 128 + 15;

enum Event {
    Write { function: Arc<Py<PyAny>>, bytes: Vec<u8>, reply: Sender<io::Result<()>> },
    Exit,
}

/// Run the command with the arguments after the program's name, and return its exit status.
///
/// Signal handlers end it by appending an exit status to `statuses`. A `write_` function replaces that standard stream.
#[pyfunction]
#[pyo3(name = "_run_command", signature = (words, *, is_stdout_closed, catches_sigterm, statuses, write_stdout, write_stderr))]
pub(crate) fn run_command(
    py: Python<'_>,
    words: Vec<OsString>,
    is_stdout_closed: bool,
    #[cfg_attr(not(unix), expect(unused_variables))] catches_sigterm: bool,
    statuses: &Bound<'_, PyList>,
    write_stdout: Option<Py<PyAny>>,
    write_stderr: Option<Py<PyAny>>,
) -> PyResult<u8> {
    let (sender, mut events) = channel();
    let write_stdout = write_stdout.map(Arc::new);
    let write_stderr = write_stderr.map(Arc::new);
    let redirects = Redirects {
        stdout: write_stdout.as_ref().map(|function| writer(function, sender.clone())),
        stderr: write_stderr.as_ref().map(|function| writer(function, sender.clone())),
    };
    let stdout = if is_stdout_closed { Stdout::Closed } else { Stdout::Open };
    #[cfg(unix)]
    let termination = if catches_sigterm { Some(Termination::catch()?) } else { None };
    let (signals, forward) = Signals::forwarded();
    let command = thread::Builder::new().stack_size(STACK_SIZE).spawn(move || {
        let status = cursus_command::run(&words, Host { stdout, signals, redirects });
        let _ = sender.send(Event::Exit);
        status
    })?;

    let mut raised = None;
    // A panic ends the thread without an event.
    while !command.is_finished() {
        let receiver = &mut events;
        match py.detach(move || receiver.recv_timeout(SIGNAL_CHECK_INTERVAL)) {
            Ok(Event::Write { function, bytes, reply }) => {
                let result = function.call1(py, (PyBytes::new(py, &bytes),));
                let _ = reply.send(result.map(drop).map_err(io::Error::from));
            }
            Ok(Event::Exit) => break,
            Err(_) => {}
        }
        #[cfg(unix)]
        if termination.as_ref().is_some_and(Termination::take_arrival) {
            forward(TERMINATED);
        }
        // If another handler raises, the command still commits and leaves its group first.
        if let Err(error) = forward_signals(statuses, &forward) {
            forward(INTERRUPTED);
            raised = Some(error);
        }
    }

    let status = py.detach(move || command.join()).unwrap_or_else(|cause| panic::resume_unwind(cause));
    raised.map_or(Ok(status), Err)
}

fn forward_signals(statuses: &Bound<'_, PyList>, forward: &impl Fn(u8)) -> PyResult<()> {
    statuses.py().check_signals()?;
    while !statuses.is_empty() {
        forward(statuses.call_method1("pop", (0,))?.extract()?);
    }
    Ok(())
}

/// The command keeps its writers after it has ended, so they do not own the function.
fn writer(function: &Arc<Py<PyAny>>, events: Sender<Event>) -> Writer {
    let function = Arc::downgrade(function);
    Arc::new(move |bytes: &[u8]| {
        let function = function.upgrade().ok_or(io::ErrorKind::BrokenPipe)?;
        let (reply, result) = channel();
        // If the call has returned, this drops `reply`, which fails the write.
        let _ = events.send(Event::Write { function, bytes: bytes.to_vec(), reply });
        result.recv().map_err(|_| io::ErrorKind::BrokenPipe)?
    })
}
