//! The blocking iterators over a consumer's records and batches.

use std::sync::Arc;

use cursus_bindings_common::{Caller, PollState};
use cursus_consumer::driver::IteratorState;
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;

use super::lease::LoopLease;
use crate::interop::errors::OrRaise;
use crate::interop::gil_lock::GilLock;
use crate::records::{Batch, Record, RecordPool};
use crate::state::Shared;

/// An iterator over a consumer's records.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Records {
    pub(crate) consumer: Py<PyAny>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) iteration: IteratorState,
    /// The buffered records that this iterator can take without a poll. No Python code runs under this lock.
    pub(crate) lease: GilLock<Option<LoopLease>>,
    pub(crate) pool: RecordPool,
}

impl Records {
    /// Polls one record, waiting if necessary. Also takes a lease on the buffered records after it, which lets
    /// `__next__` return those without a poll.
    #[inline(never)]
    fn step<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        // Free the previous fetch response before a possibly long wait.
        self.lease.with(py, Option::take);
        self.pool.clear(py);

        let next = PollState::record(Caller::this_thread(), &self.iteration);
        let Some(record) = self.shared.poll(self.consumer.bind(py), next)? else { return Ok(None) };

        if let Some(lease) = self.shared.client.driver().or_raise(py)?.lease(&self.iteration) {
            let lease = LoopLease::new(py, lease)?;
            self.lease.with(py, |current| current.replace(lease));
        }
        self.shared.record(py, record).map(Some)
    }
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

    /// Reports the consumer to the garbage collector, because its rebalance callbacks often refer back to this
    /// iterator. The consumer's `__clear__` breaks that cycle.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        // Run signal handlers before taking a record. If a handler raised afterwards, the loop would lose that record.
        py.check_signals()?;
        // Fail in a forked child before locking `lease`, which another thread may have held during the fork.
        self.shared.client.driver().or_raise(py)?;
        let claimed = self.lease.with(py, |lease| lease.as_ref()?.claim(py));
        match claimed {
            Some((lease, index)) => self.pool.wrap(py, lease, index, &self.shared.deserializers).map(Some),
            None => self.step(py),
        }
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

    /// Reports the consumer to the garbage collector, because its rebalance callbacks often refer back to this
    /// iterator. The consumer's `__clear__` breaks that cycle.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Batch>> {
        let next = PollState::batch(Caller::this_thread(), &self.iteration);
        let batch = self.shared.poll(self.consumer.bind(py), next)?;
        Ok(batch.map(|batch| self.shared.batch(py, batch).unseen()))
    }
}
