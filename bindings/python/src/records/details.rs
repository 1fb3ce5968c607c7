//! Converts a record's optional fields from and to `RecordDetails`.
#![allow(unsafe_code)]

use std::ptr::null_mut;

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::RecordDetails;
use pyo3::exceptions::PyTypeError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString, PyType};

use crate::convert::arguments::integer;
use crate::interop::imported::Imported;
use crate::interop::interpreter::type_name;

static TEMPLATE: Imported<Template> = Imported::new();

/// Builds instances of the frozen dataclass without its constructor, which takes microseconds to set every field.
#[pyclass(frozen, module = "cursus_consumer._native")]
struct Template {
    class: Py<PyType>,
    /// The `__dict__` of an instance whose fields are all `None`.
    absent: Py<PyDict>,
    /// The interned name of each of `FIELDS`.
    names: Vec<Py<PyString>>,
}

impl Template {
    fn instance<'py>(&self, attributes: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyAny>> {
        let py = attributes.py();
        let class = self.class.bind(py).as_type_ptr();
        // SAFETY: `class` is a Python class that derives directly from `object`, so its instances need no more than
        // zeroed memory. The call returns a new reference, or null with an exception.
        let instance = unsafe { Bound::from_owned_ptr_or_err(py, ffi::PyType_GenericAlloc(class, 0))? };
        // SAFETY: Both objects are alive, and the last argument is unused.
        let status = unsafe { ffi::PyObject_GenericSetDict(instance.as_ptr(), attributes.as_ptr(), null_mut()) };
        if status == 0 { Ok(instance) } else { Err(PyErr::fetch(py)) }
    }
}

/// Looks up the class. Called when the module is imported.
pub(super) fn prepare(py: Python<'_>) -> PyResult<()> {
    let class = py.import("cursus_consumer._details")?.getattr("RecordDetails")?.cast_into::<PyType>()?;
    let absent = class.call0()?.getattr("__dict__")?.cast_into::<PyDict>()?;
    let names = FIELDS.iter().map(|field| PyString::intern(py, field.name).unbind()).collect();
    TEMPLATE.set(Bound::new(py, Template { class: class.unbind(), absent: absent.unbind(), names })?);
    Ok(())
}

/// Returns the fields that are set, in the form that `with_details` takes.
pub(crate) fn from_python(details: &Bound<'_, PyAny>) -> PyResult<Vec<(&'static str, Vec<u8>)>> {
    let py = details.py();
    if !details.is_instance(TEMPLATE.get(py).get().class.bind(py))? {
        return Err(PyTypeError::new_err(format!("details must be a RecordDetails, not {}", type_name(details))));
    }
    let mut fields = Vec::new();
    for field in FIELDS {
        let value = details.getattr(field.name)?;
        if value.is_none() {
            continue;
        }
        let (expected, bytes) = match field.getter {
            Getter::Text(_) => ("a str", value.extract::<String>().ok().map(String::into_bytes)),
            Getter::Bytes(_) => ("bytes", value.cast::<PyBytes>().ok().map(|bytes| bytes.as_bytes().to_vec())),
            _ => ("an int", integer(&value).map(|number| number.to_string().into_bytes())),
        };
        let Some(bytes) = bytes else {
            let message = format!("{} must be {expected}, not {}", field.name, type_name(&value));
            return Err(PyTypeError::new_err(message));
        };
        fields.push((field.name, bytes));
    }
    Ok(fields)
}

pub(crate) fn to_python<'py>(py: Python<'py>, details: &RecordDetails<'_>) -> PyResult<Bound<'py, PyAny>> {
    let template = TEMPLATE.get(py);
    let template = template.get();
    let attributes = template.absent.bind(py).copy()?;
    for (field, name) in FIELDS.iter().zip(&template.names) {
        let name = name.bind(py);
        match field.getter {
            Getter::Text(get) => set_if_present(&attributes, name, get(details).map(String::from_utf8_lossy))?,
            Getter::Bytes(get) => set_if_present(&attributes, name, get(details))?,
            Getter::I16(get) => set_if_present(&attributes, name, get(details))?,
            Getter::U32(get) => set_if_present(&attributes, name, get(details))?,
            Getter::I64(get) => set_if_present(&attributes, name, get(details))?,
            Getter::U64(get) => set_if_present(&attributes, name, get(details))?,
        }
    }
    template.instance(&attributes)
}

#[inline]
fn set_if_present<'py>(
    attributes: &Bound<'py, PyDict>,
    name: &Bound<'py, PyString>,
    value: Option<impl IntoPyObject<'py>>,
) -> PyResult<()> {
    match value {
        Some(value) => attributes.set_item(name, value),
        None => Ok(()),
    }
}
