//! Converts keyword arguments to settings. The core's settings table validates names and values.

use std::borrow::Cow;
use std::path::PathBuf;

use cursus_consumer::settings::toml_file;
use cursus_consumer::{Settings, SettingsBuilder, Value};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyDictKeys, PyFloat, PyFrozenSet, PyList, PySet, PyString, PyTuple};

use super::arguments::integer;
use crate::interop::errors::invalid_argument;
use crate::interop::interpreter::type_name;
use crate::interop::runtime::enter;

fn builder() -> SettingsBuilder {
    Settings::builder()
}

pub(crate) fn settings(py: Python<'_>, keywords: Option<&Bound<'_, PyDict>>) -> PyResult<Settings> {
    let mut settings = builder();
    if let Some(keywords) = keywords {
        for (name, object) in keywords {
            let name = name.extract::<String>()?;
            let value = convert(&object)?;
            enter(py, || settings.set(&name, value).map(drop))?;
        }
    }
    enter(py, || settings.build())
}

/// Describes, in error messages, a `str` that cannot be encoded as UTF-8.
const INVALID_TEXT: &str = "text with a lone surrogate";

/// Converts a `str` or a string enum. Returns `None` if it cannot be encoded as UTF-8.
fn text(object: &Bound<'_, PyString>) -> Option<String> {
    object.to_cow().ok().map(Cow::into_owned)
}

fn convert(object: &Bound<'_, PyAny>) -> PyResult<Value> {
    if object.is_none() {
        return Ok(Value::Unset);
    }
    if let Ok(text) = object.cast::<PyString>() {
        return Ok(match self::text(text) {
            Some(text) => Value::Text(text),
            None => Value::Other(INVALID_TEXT.to_owned()),
        });
    }
    // Check `bool` first, because it is a subclass of `int`.
    if let Ok(flag) = object.cast::<PyBool>() {
        return Ok(Value::Boolean(flag.is_true()));
    }
    if let Some(number) = integer(object) {
        return Ok(match number.extract() {
            Ok(number) => Value::Integer(number),
            Err(_) => Value::Other("a number of over 127 bits".to_owned()),
        });
    }
    let is_set = object.is_instance_of::<PySet>() || object.is_instance_of::<PyFrozenSet>();
    let is_sequence = object.is_instance_of::<PyList>() || object.is_instance_of::<PyTuple>();
    if is_set || is_sequence || object.is_instance_of::<PyDictKeys>() {
        let mut texts = Vec::new();
        for entry in object.try_iter()? {
            let entry = entry?;
            let Ok(text) = entry.cast::<PyString>() else {
                return Ok(Value::Other(format!("a {} with an item of type {}", type_name(object), type_name(&entry))));
            };
            let Some(text) = self::text(text) else {
                return Ok(Value::Other(format!("a list containing {INVALID_TEXT}")));
            };
            texts.push(text);
        }
        if is_set {
            // A set's order differs between processes.
            texts.sort();
        }
        return Ok(Value::List(texts));
    }
    if let Ok(path) = object.extract::<PathBuf>() {
        return Ok(match path.into_os_string().into_string() {
            Ok(path) => Value::Text(path),
            Err(_) => Value::Other(INVALID_TEXT.to_owned()),
        });
    }
    if let Ok(number) = object.cast::<PyFloat>() {
        return Ok(Value::Number(number.value()));
    }
    // An object can have a long `repr`, so only its type is shown.
    Ok(Value::Other(format!("a value of type {}", type_name(object))))
}

/// Validate a setting and return its canonical value, or None if it is not set.
#[pyfunction]
#[pyo3(name = "_read_setting", signature = (name, object, /))]
pub(crate) fn read_setting<'py>(py: Python<'py>, name: &str, object: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    let value = convert(&object)?;
    enter(py, || builder().set(name, value.clone()).map(drop))?;

    let is_text = object.is_instance_of::<PyString>();
    let row = builder().rows().find(|row| row.name == name);
    match row.map(|row| row.normalize(value)) {
        Some(Value::Unset) => Ok(py.None().into_bound(py)),
        Some(Value::Integer(number)) => number.into_bound_py_any(py),
        Some(Value::Number(number)) => number.into_bound_py_any(py),
        Some(Value::Boolean(flag)) => flag.into_bound_py_any(py),
        // Return a list or a path as the type that the caller passed: for example, a comma-separated `str` stays a
        // `str`.
        Some(Value::List(entries)) if is_text => entries.join(",").into_bound_py_any(py),
        Some(Value::List(entries)) => entries.into_bound_py_any(py),
        Some(Value::Text(text)) if is_text => text.into_bound_py_any(py),
        _ => Ok(object),
    }
}

/// Return True if a setting's value must not appear in output.
#[pyfunction]
#[pyo3(name = "_is_secret", signature = (name, /))]
pub(crate) fn is_secret(name: &str) -> bool {
    builder().rows().any(|row| row.name == name && row.secret)
}

/// Validate an environment variable. Return the name of its setting, or None if it sets nothing.
#[pyfunction]
#[pyo3(name = "_read_variable", signature = (variable, object, /))]
pub(crate) fn read_variable(
    variable: &Bound<'_, PyString>,
    object: &Bound<'_, PyAny>,
) -> PyResult<Option<Cow<'static, str>>> {
    let name = variable.to_string_lossy();
    let value = convert(object)?;
    enter(variable.py(), || builder().set_variable(&name, value))
}

/// Read a settings file. Return the table's names and values, which are valid but not canonical.
#[pyfunction]
#[pyo3(name = "_read_file", signature = (name, stream, table, /))]
pub(crate) fn read_file<'py>(
    name: &Bound<'py, PyString>,
    stream: &Bound<'py, PyAny>,
    table: &Bound<'py, PyString>,
) -> PyResult<Bound<'py, PyDict>> {
    let py = name.py();
    let content = stream.call_method1("read", (toml_file::MAX_BYTES + 1,))?;
    let content: &[u8] = content.extract()?;
    let entries = enter(py, || toml_file::parse(&name.to_string_lossy(), content, &table.to_string_lossy()))?;

    let settings = PyDict::new(py);
    for (setting, value) in entries {
        match value {
            Value::Text(text) => settings.set_item(setting, text)?,
            Value::List(texts) => settings.set_item(setting, texts)?,
            Value::Integer(number) => settings.set_item(setting, number)?,
            Value::Boolean(flag) => settings.set_item(setting, flag)?,
            Value::Number(number) => settings.set_item(setting, number)?,
            _ => {}
        }
    }
    Ok(settings)
}

/// Converts an authentication token to UTF-8 without raising `UnicodeEncodeError`, which would contain the secret.
pub(crate) fn secret(object: &Bound<'_, PyString>) -> PyResult<String> {
    text(object).ok_or_else(|| invalid_argument(object.py(), format!("invalid token: it is {INVALID_TEXT}")))
}

/// Return the names of all settings. For the package's tests.
#[pyfunction]
#[pyo3(name = "_setting_names")]
pub(crate) fn setting_names() -> Vec<&'static str> {
    builder().rows().map(|row| row.name).collect()
}
