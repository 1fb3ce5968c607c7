//! `Lazy`: a Python object that is created on first access and then cached.
#![allow(unsafe_code)]

// With the GIL, a plain `OnceCell` suffices. It avoids the atomic operations of `OnceLock` on every record.
#[cfg(not(Py_GIL_DISABLED))]
use std::cell::OnceCell;
#[cfg(Py_GIL_DISABLED)]
use std::sync::OnceLock as OnceCell;

use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;

/// The cached Python object of a record's key or value.
pub(crate) struct Lazy<T>(OnceCell<Py<T>>);

// SAFETY: Every method that takes `&self` also takes a `Python` token or the garbage collector's visitor. Either proves
// that this thread holds the GIL, and no access to the cell spans a call that could release it.
#[cfg(not(Py_GIL_DISABLED))]
unsafe impl<T> Sync for Lazy<T> {}

impl<T> Lazy<T> {
    pub(crate) const fn empty() -> Self {
        Self(OnceCell::new())
    }

    /// Returns the cached object or creates it. This avoids `get_or_init`, because other Python threads may run during
    /// `make`: they could access this cell too, or fork while it is locked.
    #[inline]
    pub(crate) fn get<'py>(
        &self,
        py: Python<'py>,
        make: impl FnOnce() -> PyResult<Bound<'py, T>>,
    ) -> PyResult<Bound<'py, T>> {
        if let Some(object) = self.0.get() {
            return Ok(object.bind(py).clone());
        }
        let object = make()?;
        // If threads race, all of them return the first object stored.
        match self.0.set(object.clone().unbind()) {
            Ok(()) => Ok(object),
            Err(_) => Ok(self.0.get().map_or(object, |first| first.bind(py).clone())),
        }
    }

    #[inline]
    pub(crate) fn clear(&mut self, py: Python<'_>) {
        if let Some(object) = self.0.take() {
            object.drop_ref(py);
        }
    }

    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(self.0.get())
    }
}
