//! Converts the keyword arguments of `run` to run options, as the core's table describes them.

use std::time::Duration;

use cursus_consumer::RunOptions;
use cursus_consumer::settings::{OptionKind, OptionValue, RUN_OPTIONS, RunOption};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyString};

use crate::convert::arguments::{Seconds, Unsigned};
use crate::interop::errors::{OrRaise, invalid_argument};
use crate::interop::interpreter::type_name;

pub(crate) fn run_options(arguments: &Bound<'_, PyDict>) -> PyResult<RunOptions> {
    let py = arguments.py();
    let mut options = RunOptions::default();
    for (name, value) in arguments {
        apply(&mut options, &name.extract::<String>()?, &value).map_err(|error| {
            let message = format!("argument '{name}': {}", error.value(py));
            if error.is_instance_of::<PyTypeError>(py) {
                PyTypeError::new_err(message)
            } else {
                invalid_argument(py, message)
            }
        })?;
    }
    Ok(options)
}

fn apply(options: &mut RunOptions, name: &str, value: &Bound<'_, PyAny>) -> PyResult<()> {
    let Some(row) = RUN_OPTIONS.iter().find(|row| row.name == name) else {
        let all = Vec::from_iter(RUN_OPTIONS.iter().map(|row| row.name)).join(", ");
        return Err(PyTypeError::new_err(format!(
            "unknown option: use {all}, unavailable_on, permanent_on or on_failure"
        )));
    };
    if value.is_none() && row.is_nullable() {
        return Ok(());
    }
    options.set(name, convert(row, value)?).or_raise(value.py())
}

fn convert(row: &RunOption, value: &Bound<'_, PyAny>) -> PyResult<OptionValue> {
    Ok(match row.kind {
        OptionKind::Size => value.extract::<Unsigned<usize>>()?.0.into(),
        OptionKind::Count => value.extract::<Unsigned<u32>>()?.0.into(),
        OptionKind::Number if value.is_instance_of::<PyBool>() => {
            return Err(PyTypeError::new_err("must be a number, not bool"));
        }
        OptionKind::Number => value.extract::<f64>()?.into(),
        OptionKind::Duration => value.extract::<Seconds>()?.0.limit().unwrap_or(Duration::MAX).into(),
        OptionKind::Boolean => value.extract::<bool>()?.into(),
        OptionKind::Choice(_) | OptionKind::Text | OptionKind::Topic => value.extract::<String>()?.into(),
        OptionKind::Topics => topic_names(value)?.into(),
        other => unreachable!("no Python type for {}: {other:?}", row.name),
    })
}

/// Joins one name or a sequence of names with commas. A set is refused, because the first name is the default.
fn topic_names(value: &Bound<'_, PyAny>) -> PyResult<String> {
    if value.is_instance_of::<PyString>() {
        return value.extract();
    }
    let Ok(names) = value.extract::<Vec<Bound<'_, PyAny>>>() else {
        return Err(PyTypeError::new_err(format!("must be a str or a list of them, not {}", type_name(value))));
    };
    let names = names.iter().map(|name| name.extract()).collect::<PyResult<Vec<String>>>()?;
    Ok(names.join(","))
}
