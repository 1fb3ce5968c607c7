//! A lock that needs no atomic operations where the GIL already excludes other threads.
#![allow(unsafe_code)]

#[cfg(not(Py_GIL_DISABLED))]
use std::cell::RefCell as Lock;

#[cfg(Py_GIL_DISABLED)]
use cursus_nonpoison::Mutex as Lock;
use pyo3::prelude::*;

#[derive(Default)]
pub(crate) struct GilLock<T>(Lock<T>);

// SAFETY: The cell's borrow flag changes only at the start and end of `with`, where the `Python` token proves that this
// thread holds the GIL. The flag makes access to the value exclusive.
#[cfg(not(Py_GIL_DISABLED))]
unsafe impl<T: Send> Sync for GilLock<T> {}

impl<T> GilLock<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(Lock::new(value))
    }

    /// Gives `access` the value. It must not run Python code or release the GIL, or another caller could panic.
    #[inline(always)]
    pub(crate) fn with<R>(&self, _: Python<'_>, access: impl FnOnce(&mut T) -> R) -> R {
        #[cfg(not(Py_GIL_DISABLED))]
        let mut value = self.0.borrow_mut();
        #[cfg(Py_GIL_DISABLED)]
        let mut value = self.0.lock();
        access(&mut value)
    }
}
