//! The native part of a worker process of `run(processes=…)`.

use cursus_bindings_common::parent_process;
use pyo3::prelude::*;

/// Kill this process once its parent has ended, even if a thread keeps the GIL.
///
/// `parent` is the parent's process id, or on Windows its handle.
#[pyfunction]
#[pyo3(name = "_exit_with_parent", signature = (parent, /))]
pub(crate) fn exit_with_parent(parent: usize) -> PyResult<()> {
    Ok(parent_process::exit_with_parent(parent)?)
}
