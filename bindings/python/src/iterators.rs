//! The blocking iterators over a consumer's records and batches.

use std::sync::Arc;

use cursus_bindings_common::{Caller, PollState};
use cursus_consumer::driver::IteratorState;
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;

use crate::batch::Batch;
use crate::record::Record;
use crate::shared::Shared;

/// An iterator over a consumer's records.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Records {
    pub(crate) consumer: Py<PyAny>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) iteration: IteratorState,
}

impl Drop for Records {
    fn drop(&mut self) {
        self.shared.client.end_iteration(&self.iteration);
    }
}

#[pymethods]
impl Records {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    /// Callbacks often refer to the iterator that runs them. The consumer's `__clear__` breaks that cycle.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        let next = PollState::record(Caller::this_thread(), &self.iteration);
        self.shared.poll(self.consumer.bind(py), next)?.map(|record| self.shared.record(py, record)).transpose()
    }
}

/// An iterator over a consumer's batches.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Batches {
    pub(crate) consumer: Py<PyAny>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) iteration: IteratorState,
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.shared.client.end_iteration(&self.iteration);
    }
}

#[pymethods]
impl Batches {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    /// Callbacks often refer to the iterator that runs them. The consumer's `__clear__` breaks that cycle.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Batch>> {
        let next = PollState::batch(Caller::this_thread(), &self.iteration);
        Ok(self.shared.poll(self.consumer.bind(py), next)?.map(|batch| self.shared.batch(py, batch)))
    }
}
