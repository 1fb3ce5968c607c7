//! What an application has made of keys and values instead of bytes.

use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use crate::arguments::type_name;
use crate::calling::{call_python, replace_stop_iteration};

/// The functions that make something of keys and values: a consumer's, and of all that it has read.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Deserializers {
    key: Option<Py<PyAny>>,
    value: Option<Py<PyAny>>,
}

#[pymethods]
impl Deserializers {
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.key.iter().chain(&self.value).try_for_each(|function| visit.call(function))
    }
}

/// The same as consumers, batches and records have them.
pub(crate) struct Deserializing(Option<Py<Deserializers>>);

/// A key, or a value.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Deserializing {
    pub(crate) const NOTHING: Self = Self(None);

    pub(crate) fn new(key: Option<Bound<'_, PyAny>>, value: Option<Bound<'_, PyAny>>) -> PyResult<Self> {
        let Some(py) = key.as_ref().or(value.as_ref()).map(Bound::py) else { return Ok(Self::NOTHING) };
        for (name, given) in [("key_deserializer", &key), ("value_deserializer", &value)] {
            if let Some(given) = given.as_ref().filter(|given| !given.is_callable()) {
                let message =
                    format!("{name} is a function that is called with bytes; {} can't be called", type_name(given));
                return Err(PyTypeError::new_err(message));
            }
        }
        let (key, value) = (key.map(Bound::unbind), value.map(Bound::unbind));
        Ok(Self(Some(Py::new(py, Deserializers { key, value })?)))
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the functions are the same.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let same = |part| match (self.of(part), other.of(part)) {
            (Some(here), Some(there)) => here.is(there),
            (here, there) => here.is_none() && there.is_none(),
        };
        same(Part::Key) && same(Part::Value)
    }

    #[inline]
    pub(crate) fn clone_ref(&self, py: Python<'_>) -> Self {
        Self(self.0.as_ref().map(|all| all.clone_ref(py)))
    }

    /// The function for a part, if there is one.
    pub(crate) fn of(&self, part: Part) -> Option<&Py<PyAny>> {
        let all = self.0.as_ref()?.get();
        match part {
            Part::Key => all.key.as_ref(),
            Part::Value => all.value.as_ref(),
        }
    }

    /// What is made of these bytes.
    pub(crate) fn make<'py>(&self, py: Python<'py>, part: Part, bytes: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        let bytes = PyBytes::new(py, bytes);
        match self.of(part) {
            Some(function) => call_python(|| function.bind(py).call1((bytes,)))
                .map_err(|error| replace_stop_iteration(py, "a deserializer", error)),
            None => Ok(bytes.into_any()),
        }
    }

    /// What pickling has to take along behind what it takes anyway.
    pub(crate) fn pickled<'py>(&self, packed: Bound<'py, PyBytes>) -> PyResult<Bound<'py, PyTuple>> {
        let py = packed.py();
        if self.0.is_none() {
            (packed,).into_pyobject(py)
        } else {
            (packed, self.of(Part::Key), self.of(Part::Value)).into_pyobject(py)
        }
    }

    /// For the cycle collector.
    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.0.as_ref().map_or(Ok(()), |all| visit.call(all))
    }
}
