//! Argument conversions with stricter checks than PyO3's: a `bool` is not accepted as a number, and timeouts must not
//! be negative.

use std::sync::OnceLock;
use std::time::Duration;

use cursus_bindings_common::Timeout;
use pyo3::exceptions::{PyOverflowError, PyTypeError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDelta, PyFloat, PyInt, PyType};

use crate::interop::errors::{OrRaise, invalid_argument};
use crate::interop::interpreter::type_name;

/// The class `BaseConsumer`, for `is_consumer`. It is stored here when the extension is imported, so that
/// this module need not depend on the `consumer` module.
pub(crate) static CONSUMER_TYPE: OnceLock<Py<PyType>> = OnceLock::new();

/// Returns true if the value is a consumer. Arguments that take an iterable reject one, because reading it into a list
/// would block forever.
pub(crate) fn is_consumer(value: &Bound<'_, PyAny>) -> bool {
    let Some(class) = CONSUMER_TYPE.get() else { return false };
    value.get_type().is_subclass(class.bind(value.py())).unwrap_or(false)
}

/// Returns the value as an `int` if it is one or has `__index__`, as numpy's integers do. A `bool` does not count.
pub(crate) fn integer<'py>(value: &Bound<'py, PyAny>) -> Option<Bound<'py, PyInt>> {
    if value.is_instance_of::<PyBool>() {
        return None;
    }
    if let Ok(number) = value.cast::<PyInt>() {
        return Some(number.clone());
    }
    value.call_method0("__index__").ok()?.cast_into().ok()
}

/// A timeout argument: seconds, a `timedelta`, or `None` for no limit.
#[derive(Clone, Copy)]
pub(crate) struct Seconds(pub(crate) Timeout);

/// The default timeout of `close`.
pub(crate) const CLOSE: Seconds = Seconds(Timeout::CLOSE);

impl Seconds {
    pub(crate) const NEVER: Self = Self(Timeout::NEVER);
    pub(crate) const ZERO: Self = Self(Timeout::from_duration(Duration::ZERO));
}

impl<'py> FromPyObject<'_, 'py> for Seconds {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if value.is_none() {
            return Ok(Self::NEVER);
        }
        if value.is_instance_of::<PyFloat>() {
            return seconds(&value);
        }
        if let Some(number) = integer(&value) {
            return seconds(&number);
        }
        // Check for a `timedelta` last, because that check imports `datetime`.
        if value.is_instance_of::<PyDelta>() {
            return seconds(&value.call_method0("total_seconds")?);
        }
        Err(PyTypeError::new_err(format!(
            "timeout must be a number of seconds, a timedelta or None, not {}",
            type_name(&value)
        )))
    }
}

fn seconds(number: &Bound<'_, PyAny>) -> PyResult<Seconds> {
    let py = number.py();
    let seconds = match number.extract::<f64>() {
        Err(error) if error.is_instance_of::<PyOverflowError>(py) => {
            if number.lt(0)? {
                f64::NEG_INFINITY
            } else {
                f64::INFINITY
            }
        }
        other => other?,
    };
    Timeout::from_seconds(seconds).map(Seconds).or_raise(py)
}

/// An integer argument from 0 to `T::MAX`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Unsigned<T>(pub(crate) T);

impl<'py, T: TryFrom<u64>> FromPyObject<'_, 'py> for Unsigned<T> {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let py = value.py();
        if value.is_instance_of::<PyBool>() {
            return Err(PyTypeError::new_err("must be an int, not bool"));
        }
        let number = match value.extract::<u64>() {
            Err(error) if !error.is_instance_of::<PyOverflowError>(py) => {
                return Err(PyTypeError::new_err(format!("must be an int, not {}", type_name(&value))));
            }
            other => other.ok().and_then(|number| T::try_from(number).ok()),
        };
        if let Some(number) = number {
            return Ok(Self(number));
        }

        let bits = 8 * size_of::<T>();
        let shown = value.repr().map_or_else(|_| "the number".to_owned(), |shown| shown.to_string());
        let message = format!("{shown} is not accepted: it must be a whole number from 0 to 2**{bits} - 1");
        Err(invalid_argument(py, message))
    }
}

/// The `max_records` argument: an int of at least 1. A value above `usize::MAX` becomes `usize::MAX`.
#[derive(Clone, Copy)]
pub(crate) struct MaxRecords(pub(crate) usize);

impl<'py> FromPyObject<'_, 'py> for MaxRecords {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let Some(value) = integer(&value) else {
            return Err(PyTypeError::new_err(format!("must be an int, not {}", type_name(&value))));
        };
        if value.lt(1)? {
            let message = format!(
                "max_records={} is not accepted: it must be 1 or more, or None to use max_poll_records",
                value.repr()?
            );
            return Err(invalid_argument(value.py(), message));
        }
        Ok(Self(value.extract().unwrap_or(usize::MAX)))
    }
}
