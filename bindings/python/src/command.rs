//! The `cursus-consumer` command.

use std::ffi::OsString;

use cursus_command::{Host, Signals, Stdout};
use pyo3::prelude::*;

/// Run the command with the arguments after the program's name, and return its exit status.
#[pyfunction]
#[pyo3(name = "_run_command", signature = (words, *, is_stdout_closed, ignores_interrupts))]
pub(crate) fn run_command(
    py: Python<'_>,
    words: Vec<OsString>,
    is_stdout_closed: bool,
    ignores_interrupts: bool,
) -> u8 {
    let stdout = if is_stdout_closed { Stdout::Closed } else { Stdout::Open };
    let signals = if ignores_interrupts { Signals::TerminationOnly } else { Signals::Both };
    py.detach(move || cursus_command::run(&words, Host { stdout, signals }))
}
