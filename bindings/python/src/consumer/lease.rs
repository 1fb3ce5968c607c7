//! The fast path of record loops. A lease is a run of buffered records that an iterator can claim one by one without
//! locking the consumer's buffer. The engine revokes it before a seek, pause or rebalance takes effect.

use std::sync::Arc;

use cursus_bindings_common::ForkGuard;
use cursus_consumer::driver;
use pyo3::prelude::*;

use crate::records::{Record, RecordPool, SharedLease};
use crate::state::Shared;

pub(crate) struct LoopLease(ForkGuard<Py<SharedLease>>);

impl LoopLease {
    pub(crate) fn new(py: Python<'_>, records: driver::Lease) -> PyResult<Self> {
        Ok(Self(ForkGuard::new(SharedLease::new(py, records)?)))
    }

    /// Claims the next record. Returns `None` if the lease is used up or revoked, or if the previous record needs an
    /// `ack` and has none; the iterator must then poll the buffer.
    #[inline(always)]
    pub(crate) fn claim(&self, py: Python<'_>) -> Option<(Py<SharedLease>, usize)> {
        let lease = self.0.get().ok()?;
        let index = lease.get().records.claim()?;
        Some((lease.clone_ref(py), index))
    }
}

/// An iterator over buffered records that `async for` can take without polling the consumer.
///
/// It also ends when the task must yield to the event loop.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct LeasedRecords {
    pub(crate) lease: LoopLease,
    pub(crate) shared: Arc<Shared>,
    pub(crate) pool: RecordPool,
}

#[pymethods]
impl LeasedRecords {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        if self.shared.time_slice.is_exhausted(1) {
            return Ok(None);
        }
        let Some((lease, index)) = self.lease.claim(py) else { return Ok(None) };
        self.pool.wrap(py, lease, index, &self.shared.deserializers).map(Some)
    }
}
