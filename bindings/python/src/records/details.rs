//! Converts a record's optional fields from and to `RecordDetails`.

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::RecordDetails;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

use crate::convert::arguments::integer;
use crate::interop::interpreter::{call_python, type_name};

fn class(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    call_python(|| py.import("cursus_consumer._details")?.getattr("RecordDetails"))
}

/// Returns the fields that are set, in the form that `with_details` takes.
pub(crate) fn from_python(details: &Bound<'_, PyAny>) -> PyResult<Vec<(&'static str, Vec<u8>)>> {
    if !details.is_instance(&class(details.py())?)? {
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
    let class = class(py)?;
    let fields = PyDict::new(py);
    for field in FIELDS {
        let name = field.name;
        match field.getter {
            Getter::Text(get) => set_if_present(&fields, name, get(details).map(String::from_utf8_lossy))?,
            Getter::Bytes(get) => set_if_present(&fields, name, get(details))?,
            Getter::I16(get) => set_if_present(&fields, name, get(details))?,
            Getter::U32(get) => set_if_present(&fields, name, get(details))?,
            Getter::I64(get) => set_if_present(&fields, name, get(details))?,
            Getter::U64(get) => set_if_present(&fields, name, get(details))?,
        }
    }
    call_python(|| class.call((), Some(&fields)))
}

fn set_if_present<'py>(fields: &Bound<'py, PyDict>, name: &str, value: Option<impl IntoPyObject<'py>>) -> PyResult<()> {
    match value {
        Some(value) => fields.set_item(name, value),
        None => Ok(()),
    }
}
