//! Converts engine errors to the exceptions in `cursus_consumer.errors`, which has one class per error kind.

use cursus_bindings_common::guard;
#[cfg(feature = "testing")]
use cursus_bindings_common::testing::ClusterError;
use cursus_consumer::error::ERRORS;
use cursus_consumer::{BrokerError, Error, ErrorKind, Result, TopicPartition};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};

const MODULE: &str = "cursus_consumer.errors";

/// Converts an engine result to a Python result.
pub(crate) trait OrRaise<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T>;
}

impl<T> OrRaise<T> for Result<T> {
    #[inline]
    fn or_raise(self, py: Python<'_>) -> PyResult<T> {
        self.map_err(|error| exception(py, &error))
    }
}

#[cold]
pub(crate) fn exception(py: Python<'_>, error: &Error) -> PyErr {
    match build(py, error, error.broker()) {
        Ok(object) => PyErr::from_value(object),
        Err(failure) => failure,
    }
}

/// Builds the exception for an argument that has the right type but an invalid value.
pub(crate) fn invalid_argument(py: Python<'_>, message: impl Into<String>) -> PyErr {
    exception(py, &Error::new(ErrorKind::InvalidArgument, message))
}

/// Builds the exception with which a handler call fails without a retry.
pub(crate) fn permanent_error(py: Python<'_>, message: &str) -> PyErr {
    match py.import(MODULE).and_then(|module| module.call_method1("PermanentError", (message,))) {
        Ok(object) => PyErr::from_value(object),
        Err(failure) => failure,
    }
}

/// Converts an error of the test cluster or its writer to an exception.
#[cfg(feature = "testing")]
pub(crate) fn cluster_exception(py: Python<'_>, failed: ClusterError) -> PyErr {
    let object = match failed {
        ClusterError::Consumer(error) => return exception(py, &error),
        ClusterError::System(error) => return error.into(),
        ClusterError::Broker(error, broker) => build(py, &error, Some(&broker)),
        ClusterError::Fenced(message) => {
            let class = py.import("cursus_consumer.testing").and_then(|module| module.getattr("FencedError"));
            class.and_then(|class| class.call1((message,)))
        }
    };
    match object {
        Ok(object) => PyErr::from_value(object),
        Err(failure) => failure,
    }
}

fn build<'py>(py: Python<'py>, error: &Error, broker: Option<&BrokerError>) -> PyResult<Bound<'py, PyAny>> {
    let module = py.import(MODULE)?;
    let more = PyDict::new(py);
    if let Some(broker) = broker {
        more.set_item("broker", broker_failure(&module, broker)?)?;
    }
    if matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::MaxPollInterval) {
        more.set_item("stale", partitions(py, error.stale())?)?;
    }
    if error.kind() == ErrorKind::Rebalancing {
        more.set_item("owned", partitions(py, error.still_owned())?)?;
    }

    let class = module.getattr(error.kind().row().class)?;
    let object = class.call((error.to_string(),), Some(&more))?;
    if error.is_fatal() {
        object.setattr("fatal", true)?;
    }

    // Python does not link an exception that is raised from Rust to the exception that is being handled, so set
    // `__context__` explicitly.
    let handled = py.import("sys")?.call_method0("exc_info")?.get_item(1)?;
    if !handled.is_none() {
        object.setattr("__context__", handled)?;
    }
    Ok(object)
}

/// Builds a list of `TopicPartition`. The class is looked up by name at run time, to avoid a cyclic dependency between
/// this module and `partition`.
fn partitions<'py>(py: Python<'py>, partitions: &[TopicPartition]) -> PyResult<Bound<'py, PyList>> {
    let class = py.import("cursus_consumer._native")?.getattr("TopicPartition")?;
    let all = PyList::empty(py);
    for partition in partitions {
        all.append(class.call1((partition.topic.as_str(), partition.partition))?)?;
    }
    Ok(all)
}

fn broker_failure<'py>(module: &Bound<'py, PyModule>, broker: &BrokerError) -> PyResult<Bound<'py, PyAny>> {
    let fields = PyDict::new(module.py());
    for (key, value) in &broker.fields {
        fields.set_item(key, value)?;
    }
    let class = broker.class.map(cursus_consumer::ErrorClass::name);
    let fields = (!fields.is_empty()).then_some(fields);
    module.getattr("BrokerFailure")?.call1((&broker.code, class, broker.retryable, fields))
}

/// Return each error kind as (number, code string, exception name, retryable, fatal), for the package's tests.
#[pyfunction]
#[pyo3(name = "_error_table")]
pub(crate) fn error_table() -> Vec<(u32, &'static str, &'static str, bool, bool)> {
    ERRORS.iter().map(|row| (row.number, row.name, row.class, row.retryable, row.fatal)).collect()
}

/// Raise the error with the given number, or panic if there is none. For the package's tests.
#[pyfunction]
#[pyo3(name = "_raise_error")]
pub(crate) fn raise_error(py: Python<'_>, number: u32, message: &str) -> PyResult<()> {
    guard(|| {
        let row = ERRORS.iter().find(|row| row.number == number).expect("a known error number");
        Err(Error::new(row.kind, message))
    })
    .or_raise(py)
}
