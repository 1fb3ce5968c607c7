//! `Imported`: an object of the package that is needed for every record, and so is looked up only once.

use pyo3::prelude::*;

use super::gil_lock::GilLock;

/// Holds an object from the latest import of the extension. A test runner may remove the package from `sys.modules` and
/// import it again, which creates new classes and functions.
pub(crate) struct Imported<T>(GilLock<Option<Py<T>>>);

impl<T> Imported<T> {
    pub(crate) const fn new() -> Self {
        Self(GilLock::new(None))
    }

    pub(crate) fn set(&self, object: Bound<'_, T>) {
        // Drop the earlier object outside the lock, because that may run Python code.
        let earlier = self.0.with(object.py(), |slot| slot.replace(object.unbind()));
        drop(earlier);
    }

    #[inline]
    pub(crate) fn get<'py>(&self, py: Python<'py>) -> Bound<'py, T> {
        let object = self.0.with(py, |slot| slot.as_ref().map(|object| object.bind(py).clone()));
        object.expect("importing the extension sets the object")
    }
}
