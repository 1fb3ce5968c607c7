//! A thread-safe slot for an application's rebalance callback.

use cursus_nonpoison::Mutex;
use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;

use crate::interop::interpreter::type_name;

#[derive(Default)]
pub(crate) struct Callback(Mutex<Option<Py<PyAny>>>);

impl Callback {
    pub(crate) fn set(&self, callback: &Bound<'_, PyAny>) -> PyResult<()> {
        if !callback.is_callable() {
            return Err(PyTypeError::new_err(format!(
                "callback must be callable as callback(consumer, partitions), not {}",
                type_name(callback)
            )));
        }
        let before = self.replace(Some(callback.clone().unbind()));
        // Dropping the old callback can run arbitrary Python code, so do it outside the lock.
        drop(before);
        Ok(())
    }

    pub(crate) fn get(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.0.lock().as_ref().map(|callback| callback.clone_ref(py))
    }

    pub(crate) fn clear(&self) {
        drop(self.replace(None));
    }

    fn replace(&self, callback: Option<Py<PyAny>>) -> Option<Py<PyAny>> {
        std::mem::replace(&mut *self.0.lock(), callback)
    }

    /// Reports the callback to the garbage collector, because it often refers back to its consumer.
    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        match self.0.try_lock() {
            Ok(callback) => visit.call(callback.as_ref()),
            // Another thread holds the lock, so it still refers to the consumer. The callback is then not garbage, and
            // need not be reported.
            Err(_) => Ok(()),
        }
    }
}
