//! Reuses the `Record` objects that a loop has finished with, as CPython's `zip` reuses its tuples.
//!
//! Allocating and freeing a Python object per record is the largest cost of a fast loop. An object is reused only while
//! the pool holds its sole reference, so the application cannot observe the reuse unless it modifies the `Record` class,
//! for example by adding `__del__`.
#![allow(unsafe_code)]

use std::cell::Cell;

use pyo3::ffi::Py_REFCNT;
use pyo3::prelude::*;

use super::deserializers::DeserializersRef;
use super::record::{Record, SharedLease};

/// Only CPython with the GIL has exact reference counts that no other thread can change concurrently.
const CAN_REUSE: bool = cfg!(not(any(Py_GIL_DISABLED, PyPy, GraalPy)));

/// The last two records that an iterator returned. The loop variable still refers to the newer one when the loop asks
/// for the next record, so only the older one can be reused.
#[derive(Default)]
pub(crate) struct RecordPool {
    older: Cell<Option<Py<Record>>>,
    newer: Cell<Option<Py<Record>>>,
}

// SAFETY: The cells are accessed only if `CAN_REUSE` is true, and only with a `Python` token, which then proves that this
// thread holds the GIL.
unsafe impl Sync for RecordPool {}

impl RecordPool {
    /// Returns a Python object for a claimed record: a reused one if possible, otherwise a new one.
    #[inline(always)]
    pub(crate) fn wrap<'py>(
        &self,
        py: Python<'py>,
        lease: Py<SharedLease>,
        index: usize,
        deserializers: &DeserializersRef,
    ) -> PyResult<Bound<'py, Record>> {
        // A plain `Py` would look up in a thread-local whether this thread holds the GIL when it is dropped.
        let lease = lease.into_bound(py);
        let part = &lease.get().part;

        // Do not pool records with deserializers. They cache the application's deserialized objects, whose destruction
        // the pool would delay.
        if !CAN_REUSE || !deserializers.is_none() {
            return Record::of_part(py, part.clone(), index, deserializers);
        }

        let newer = self.newer.take();
        let older = self.older.replace(newer).map(|record| record.into_bound(py));
        let record = match older.filter(is_reusable) {
            Some(record) => {
                // SAFETY: `record` is the only reference, and `Record::replace` runs no Python code, so the garbage
                // collector cannot create another one.
                unsafe { &mut *contents(&record) }.replace(py, part, index);
                record
            }
            None => Record::of_part(py, part.clone(), index, deserializers)?,
        };
        self.newer.set(Some(record.clone().unbind()));
        Ok(record)
    }

    /// Drops the pooled records, so that they do not keep their fetch response in memory.
    pub(crate) fn clear(&self, _: Python<'_>) {
        if CAN_REUSE {
            let older = self.older.take();
            let newer = self.newer.take();
            drop(older);
            drop(newer);
        }
    }
}

/// Whether this is the only reference to the record, and the application has not assigned its `__class__`. Records have
/// no other mutable attribute, and do not support weak references.
#[inline]
fn is_reusable(record: &Bound<'_, Record>) -> bool {
    // SAFETY: `record` keeps the object alive.
    let references = unsafe { Py_REFCNT(record.as_ptr()) };
    references == 1 && record.is_exact_instance_of::<Record>()
}

/// Returns a writable pointer to the `Record` inside its Python object. It is derived from the object's pointer,
/// because a pointer cast from `&Record` must not be written through.
#[inline]
fn contents(record: &Bound<'_, Record>) -> *mut Record {
    record.as_ptr().cast::<Record>().with_addr(std::ptr::from_ref(record.get()).addr())
}
