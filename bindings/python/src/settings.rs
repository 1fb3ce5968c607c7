//! Settings from keyword arguments. Which there are, and what they accept, the core's table knows.

use std::borrow::Cow;
use std::path::PathBuf;

use cursus_consumer::settings::SETTINGS;
use cursus_consumer::{Settings, Value};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};

use crate::arguments::type_name;
use crate::errors::invalid_argument;
use crate::runtime::enter;

pub(crate) fn settings(py: Python<'_>, keywords: Option<&Bound<'_, PyDict>>) -> PyResult<Settings> {
    let mut settings = Settings::builder();
    for (name, given) in keywords.into_iter().flatten() {
        let (name, given) = (name.extract::<String>()?, value(&given)?);
        enter(py, || settings.set(&name, given).map(drop))?;
    }
    enter(py, || settings.build())
}

/// What a text with half of a character in it is called.
const NO_TEXT: &str = "text with a lone surrogate";

/// The text that a `str`, or an enum that is one, holds; nothing where it can't be encoded.
fn text(given: &Bound<'_, PyString>) -> Option<String> {
    given.to_cow().ok().map(Cow::into_owned)
}

fn value(given: &Bound<'_, PyAny>) -> PyResult<Value> {
    if given.is_none() {
        return Ok(Value::Unset);
    }
    if let Ok(text) = given.cast::<PyString>() {
        return Ok(match self::text(text) {
            Some(text) => Value::Text(text),
            None => Value::Other(NO_TEXT.to_owned()),
        });
    }
    // Before the numbers: a bool is an int in Python, and not here.
    if let Ok(truth) = given.cast::<PyBool>() {
        return Ok(Value::Boolean(truth.is_true()));
    }
    if given.is_instance_of::<PyInt>() {
        return Ok(given
            .extract()
            .map_or_else(|_| Value::Other("a number of over 127 bits".to_owned()), Value::Integer));
    }
    if given.is_instance_of::<PyList>() || given.is_instance_of::<PyTuple>() {
        let mut texts = Vec::new();
        for entry in given.try_iter()? {
            let entry = entry?;
            let Ok(text) = entry.cast::<PyString>() else {
                return Ok(Value::Other(format!("a {} with a {} in it", type_name(given), type_name(&entry))));
            };
            let Some(text) = self::text(text) else { return Ok(Value::Other(format!("a list with {NO_TEXT} in it"))) };
            texts.push(text);
        }
        return Ok(Value::List(texts));
    }
    if let Ok(path) = given.extract::<PathBuf>() {
        return Ok(path.into_os_string().into_string().map_or_else(|_| Value::Other(NO_TEXT.to_owned()), Value::Text));
    }
    // Only what has a short text of its own is shown as it is.
    if given.is_instance_of::<PyFloat>() {
        return Ok(Value::Other(given.repr()?.to_string()));
    }
    Ok(Value::Other(format!("a value of type {}", type_name(given))))
}

/// Validate a setting and return its canonical value, or None if it is not set.
#[pyfunction]
#[pyo3(name = "_read_setting", signature = (name, given, /))]
pub(crate) fn read_setting<'py>(py: Python<'py>, name: &str, given: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    let value = value(&given)?;
    enter(py, || Settings::builder().set(name, value.clone()).map(drop))?;
    let is_text = given.is_instance_of::<PyString>();
    match SETTINGS.iter().find(|row| row.name == name).map(|row| row.normalize(value)) {
        Some(Value::Unset) => Ok(py.None().into_bound(py)),
        Some(Value::Integer(number)) => number.into_bound_py_any(py),
        Some(Value::Boolean(truth)) => truth.into_bound_py_any(py),
        // Lists and paths keep the type that they were given as.
        Some(Value::List(entries)) if is_text => entries.join(",").into_bound_py_any(py),
        Some(Value::List(entries)) => entries.into_bound_py_any(py),
        Some(Value::Text(text)) if is_text => text.into_bound_py_any(py),
        _ => Ok(given),
    }
}

/// A secret that an application gives: where it is no text, Python's own error would show it.
pub(crate) fn secret(given: &Bound<'_, PyString>) -> PyResult<String> {
    text(given).ok_or_else(|| invalid_argument(given.py(), format!("a token is not accepted: it is {NO_TEXT}")))
}

/// Return the names of all settings. For the package's tests.
#[pyfunction]
#[pyo3(name = "_setting_names")]
pub(crate) fn setting_names() -> Vec<&'static str> {
    SETTINGS.iter().map(|row| row.name).collect()
}
