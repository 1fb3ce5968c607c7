//! Helpers for the objects and errors of application code.
//!
//! Calls into Python need no guard against interpreter shutdown: CPython then parks a daemon thread, and never unwinds it.

use pyo3::exceptions::{PyRuntimeError, PyStopAsyncIteration, PyStopIteration};
use pyo3::prelude::*;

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

pub(crate) fn type_name(value: &Bound<'_, PyAny>) -> String {
    value.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string())
}
