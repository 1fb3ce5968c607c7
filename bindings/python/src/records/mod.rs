//! `Record` and `Batch`, with their deserializers, optional fields and Arrow export.

mod arrow;
mod batch;
mod deserializers;
mod detail_columns;
mod details;
pub(crate) mod frames;
mod lazy;
mod record;
mod record_pool;

use pyo3::prelude::*;

pub(crate) use arrow::Columns;
pub(crate) use batch::{Batch, BatchIterator, unpack_batch};
pub(crate) use deserializers::{DeserializersRef, Part};
pub(crate) use record::{Record, SharedLease, unpack_record};
pub(crate) use record_pool::RecordPool;

/// Looks up the Python objects that records need. Called when the module is imported.
pub(crate) fn prepare(module: &Bound<'_, PyModule>) -> PyResult<()> {
    record::UNPACK.set(module.getattr("_unpack_record")?);
    details::prepare(module.py())
}
