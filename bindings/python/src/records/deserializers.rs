//! The application's key and value deserializers.

use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use crate::interop::interpreter::{replace_stop_iteration, type_name};

/// The deserializer functions, shared by a consumer and all its batches and records.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Deserializers {
    key: Option<Py<PyAny>>,
    value: Option<Py<PyAny>>,
}

#[pymethods]
impl Deserializers {
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(self.key.as_ref())?;
        visit.call(self.value.as_ref())
    }
}

/// An optional reference to [`Deserializers`].
pub(crate) struct DeserializersRef(Option<Py<Deserializers>>);

/// Selects the key or the value of a record.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Key,
    Value,
}

impl DeserializersRef {
    pub(crate) const NONE: Self = Self(None);

    pub(crate) fn new(key: Option<Bound<'_, PyAny>>, value: Option<Bound<'_, PyAny>>) -> PyResult<Self> {
        let Some(py) = key.as_ref().or(value.as_ref()).map(Bound::py) else { return Ok(Self::NONE) };
        for (name, item) in [("key_deserializer", &key), ("value_deserializer", &value)] {
            if let Some(item) = item
                && !item.is_callable()
            {
                let message = format!("{name} must be a callable that takes bytes, not {}", type_name(item));
                return Err(PyTypeError::new_err(message));
            }
        }

        let deserializers = Deserializers { key: key.map(Bound::unbind), value: value.map(Bound::unbind) };
        Ok(Self(Some(Py::new(py, deserializers)?)))
    }

    pub(crate) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Returns true if `other` has the same key deserializer and the same value deserializer.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let same = |part| match (self.get(part), other.get(part)) {
            (Some(here), Some(there)) => here.is(there),
            (here, there) => here.is_none() && there.is_none(),
        };
        same(Part::Key) && same(Part::Value)
    }

    #[inline]
    pub(crate) fn clone_ref(&self, py: Python<'_>) -> Self {
        Self(self.0.as_ref().map(|all| all.clone_ref(py)))
    }

    /// Returns the key or value deserializer, if set.
    pub(crate) fn get(&self, part: Part) -> Option<&Py<PyAny>> {
        let all = self.0.as_ref()?.get();
        match part {
            Part::Key => all.key.as_ref(),
            Part::Value => all.value.as_ref(),
        }
    }

    /// Deserializes a key or value. Returns `bytes` if no deserializer is set.
    pub(crate) fn apply<'py>(&self, part: Part, bytes: Bound<'py, PyBytes>) -> PyResult<Bound<'py, PyAny>> {
        let py = bytes.py();
        let Some(function) = self.get(part) else { return Ok(bytes.into_any()) };
        function.bind(py).call1((bytes,)).map_err(|error| replace_stop_iteration(py, "a deserializer", error))
    }

    /// Builds the arguments with which `pickle` restores a record or batch: the serialized records in `packed`,
    /// followed by the key and value deserializers if either is set.
    pub(crate) fn pickled<'py>(&self, packed: Bound<'py, PyBytes>) -> PyResult<Bound<'py, PyTuple>> {
        let py = packed.py();
        if self.0.is_none() {
            (packed,).into_pyobject(py)
        } else {
            (packed, self.get(Part::Key), self.get(Part::Value)).into_pyobject(py)
        }
    }

    /// Reports the `Deserializers` object, if any, to Python's garbage collector.
    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(self.0.as_ref())
    }
}
