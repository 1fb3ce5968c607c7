//! `Output`: a record that a handler returns for the run's `output_topic`.
//!
//! `_handlers/results.py` decides which results are outputs, and passes each as `bytes` or as an `Output`.

use std::fmt::Write as _;

use pyo3::exceptions::{PyTypeError, PyUnicodeEncodeError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyByteArray, PyBytes, PyMemoryView, PyString, PyTuple};

use crate::interop::errors::permanent_error;
use crate::interop::imported::Imported;
use crate::interop::interpreter::type_name;

/// The function `_unpack_output`, which a pickled output names.
pub(crate) static UNPACK: Imported<PyAny> = Imported::new();

/// A handler's result with its own key, topic, event type or metadata, in a run with `output_topic`.
///
/// Without `key`, an output has the key of the handler's record, and that of a batch handler has none. An empty key
/// writes none. `topic` must be one of the run's `output_topic`, and defaults to the first.
///
/// The value, the key and the metadata are copied to `bytes`, and a `str` is encoded as UTF-8. Text with a lone
/// surrogate raises `PermanentError`, so that only its own record fails.
///
/// Outputs are immutable, hashable and picklable, and equal if all their fields are.
#[pyclass(frozen, eq, hash, module = "cursus_consumer")]
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Output {
    /// The payload.
    #[pyo3(get)]
    value: PyBackedBytes,
    /// The key, or None for the default.
    #[pyo3(get)]
    key: Option<PyBackedBytes>,
    /// The topic, or None for the first of `output_topic`.
    #[pyo3(get)]
    topic: Option<String>,
    /// The event type. A broker's retention stops at the first segment that has one.
    #[pyo3(get)]
    event_type: Option<String>,
    /// The metadata, which `Record.details()` shows.
    #[pyo3(get)]
    metadata: Option<PyBackedBytes>,
}

#[pymethods]
impl Output {
    #[new]
    #[pyo3(signature = (value, *, key=None, topic=None, event_type=None, metadata=None))]
    fn new(
        value: &Bound<'_, PyAny>,
        key: Option<&Bound<'_, PyAny>>,
        topic: Option<&Bound<'_, PyAny>>,
        event_type: Option<&Bound<'_, PyAny>>,
        metadata: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        Ok(Self {
            value: bytes_of("value", value)?,
            key: key.map(|key| bytes_of("key", key)).transpose()?,
            topic: topic.map(|topic| text_of("topic", topic)).transpose()?,
            event_type: event_type.map(|event_type| text_of("event_type", event_type)).transpose()?,
            metadata: metadata.map(|metadata| bytes_of("metadata", metadata)).transpose()?,
        })
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let fields = self.fields(py)?;
        let mut text = format!("Output({}", fields.get_item(0)?.repr()?);
        for (name, field) in ["key", "topic", "event_type", "metadata"].into_iter().zip(fields.iter().skip(1)) {
            if !field.is_none() {
                let _ = write!(text, ", {name}={}", field.repr()?);
            }
        }
        Ok(text + ")")
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        Ok((UNPACK.get(py), self.fields(py)?))
    }
}

impl Output {
    fn fields<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        (&self.value, &self.key, &self.topic, &self.event_type, &self.metadata).into_pyobject(py)
    }

    fn for_engine(&self) -> cursus_consumer::Output {
        let mut output = cursus_consumer::Output::new(&*self.value);
        if let Some(key) = &self.key {
            output = output.with_key(&**key);
        }
        if let Some(topic) = &self.topic {
            output = output.with_topic(topic.as_str());
        }
        if let Some(event_type) = &self.event_type {
            output = output.with_event_type(event_type.as_str());
        }
        if let Some(metadata) = &self.metadata {
            output = output.with_metadata(&**metadata);
        }
        output
    }
}

/// Copies `bytes` or an `Output` for the engine.
pub(super) fn for_engine(output: &Bound<'_, PyAny>) -> PyResult<cursus_consumer::Output> {
    if let Ok(value) = output.cast_exact::<PyBytes>() {
        return Ok(cursus_consumer::Output::new(value.as_bytes()));
    }
    Ok(output.cast::<Output>()?.get().for_engine())
}

/// Unpickle an output.
#[pyfunction]
#[pyo3(name = "_unpack_output", signature = (value, key, topic, event_type, metadata, /))]
pub(crate) fn unpack_output(
    value: &Bound<'_, PyAny>,
    key: Option<&Bound<'_, PyAny>>,
    topic: Option<&Bound<'_, PyAny>>,
    event_type: Option<&Bound<'_, PyAny>>,
    metadata: Option<&Bound<'_, PyAny>>,
) -> PyResult<Output> {
    Output::new(value, key, topic, event_type, metadata)
}

/// Returns a field as plain `bytes`. An object of a subclass might not be picklable, or might refer to its output.
fn bytes_of(name: &str, field: &Bound<'_, PyAny>) -> PyResult<PyBackedBytes> {
    let py = field.py();
    let bytes = if let Ok(bytes) = field.cast_exact::<PyBytes>() {
        bytes.clone()
    } else if let Ok(text) = field.cast::<PyString>() {
        text.encode_utf8().map_err(|error| encoding_failure(py, name, error))?
    } else if field.is_instance_of::<PyBytes>()
        || field.is_instance_of::<PyByteArray>()
        || field.is_instance_of::<PyMemoryView>()
    {
        PyMemoryView::from(field)?.call_method0("tobytes")?.cast_into()?
    } else {
        let found = type_name(field);
        let remedy = match name {
            _ if field.get_type().hasattr("__await__")? => "await it",
            "key" => "convert it, as with str",
            _ => "convert it, as with json.dumps",
        };
        let message = format!("an output's {name} must be bytes or a str, not {found}: {remedy}");
        return Err(PyTypeError::new_err(message));
    };
    Ok(bytes.into())
}

fn text_of(name: &str, field: &Bound<'_, PyAny>) -> PyResult<String> {
    let Ok(text) = field.cast::<PyString>() else {
        return Err(PyTypeError::new_err(format!("an output's {name} must be a str, not {}", type_name(field))));
    };
    let text = text.to_str().map_err(|error| encoding_failure(field.py(), name, error))?;
    Ok(text.to_owned())
}

/// A lone surrogate usually comes from the record, as from `"\ud800"` in its JSON, so a retry would fail again.
#[cold]
fn encoding_failure(py: Python<'_>, name: &str, error: PyErr) -> PyErr {
    if !error.is_instance_of::<PyUnicodeEncodeError>(py) {
        return error;
    }
    let message = format!(
        "an output's {name} has a lone surrogate, which UTF-8 cannot encode: escape it, as json.dumps does by default"
    );
    permanent_error(py, &message)
}
