//! The native base class of `cursus_consumer.testing.EmbeddedCluster`. Most methods are generated from the table of the
//! cluster's control commands. This module has the rest: the constructor, the methods that take binary records,
//! `wait_for` with a Python condition, and `Hold`, which blocks a request inside a broker.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use cursus_bindings_common::testing::{self, ClusterError, TestCluster};
use cursus_bindings_common::{ForkGuard, runtime as process};
use cursus_consumer::{Error, ErrorKind};
use cursus_embedded::control_port::{Kind, TABLE};
use cursus_embedded::{Cluster, NewRecord, Options, SubscriptionGroups};
use cursus_nonpoison::Mutex;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyByteArray, PyBytes, PyDict, PyList, PyMapping, PyString, PyTuple};
use serde_json::{Map, Value};

use crate::convert::arguments::{Seconds, Unsigned};
use crate::interop::errors::{OrRaise, cluster_exception, exception, invalid_argument};
use crate::interop::interpreter::type_name;
use crate::interop::runtime::{detached, enter, wait, wait_forever};

const DEFAULT_TIMEOUT: Seconds = Seconds(testing::DEFAULT_TIMEOUT);

/// The native base class of `cursus_consumer.testing.EmbeddedCluster`.
#[pyclass(frozen, weakref, subclass, module = "cursus_consumer._native")]
pub(crate) struct EmbeddedCluster {
    test: TestCluster,
    is_stopped: AtomicBool,
}

impl Drop for EmbeddedCluster {
    /// Leaves the brokers running until the process exits, because a program may have kept only their addresses.
    fn drop(&mut self) {
        if let Ok(cluster) = self.test.cluster()
            && !*self.is_stopped.get_mut()
        {
            std::mem::forget(cluster.clone());
        }
    }
}

impl EmbeddedCluster {
    fn cluster(&self, py: Python<'_>) -> PyResult<&Cluster> {
        self.test.cluster().or_raise(py)
    }

    /// Runs a cluster operation with the GIL released, because it may be slow.
    fn control<T: Send>(
        &self,
        py: Python<'_>,
        operation: impl FnOnce(&TestCluster) -> Result<T, ClusterError> + Send,
    ) -> PyResult<T> {
        self.cluster(py)?;
        let outcome = detached(py, || {
            let runtime = process::handle()?;
            let _entered = runtime.enter();
            Ok(operation(&self.test))
        })?;
        outcome.map_err(|error| cluster_exception(py, error))
    }
}

#[pymethods]
impl EmbeddedCluster {
    #[new]
    #[pyo3(
        signature = (
            *, brokers=Unsigned(3), realistic=false, subscription_groups=false, cooperative_groups=false,
            strict_cooperative_groups=false,
            port=None, advertised_host=None,
            advertised=None, **numeric_options
        ),
        text_signature = "(*, brokers=3, realistic=False, session_timeout_ms=10000, expiry_check_ms=5000, \
                          leader_election_ms=500, coordinator_commit_lag_ms=0, rebalance_lag_ms=0, metadata_lag_ms=0, \
                          follower_lag_ms=0, recovery_ms=0, idle_timeout_ms=60000, subscription_groups=False, \
                          port=None, advertised_host=None, advertised=None, wire_version=2, record_version=3, \
                          request_timeout_ms=30000, transaction_timeout_ms=60000, cooperative_groups=False, \
                          min_in_sync_replicas=2, strict_cooperative_groups=False)"
    )]
    // These are keyword arguments in Python.
    #[allow(clippy::too_many_arguments)]
    fn new(
        py: Python<'_>,
        brokers: Unsigned<usize>,
        realistic: bool,
        subscription_groups: bool,
        cooperative_groups: bool,
        strict_cooperative_groups: bool,
        port: Option<Unsigned<u16>>,
        advertised_host: Option<String>,
        advertised: Option<BTreeMap<Unsigned<usize>, String>>,
        numeric_options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        let defaults = if realistic { Options::realistic() } else { Options::default() };
        let mut options = Options {
            brokers: brokers.0,
            subscription_groups: subscription_groups.then(SubscriptionGroups::default),
            port: port.map(|port| port.0),
            advertised_host,
            advertised: advertised.unwrap_or_default().into_iter().map(|(broker, it)| (broker.0, it)).collect(),
            cooperative_groups,
            strict_cooperative_groups,
            ..defaults
        };
        if let Some(numeric_options) = numeric_options {
            set_numeric_options(&mut options, numeric_options)?;
        }

        enter(py, process::handle)?;
        let test = wait_forever(py, TestCluster::start(options))?.map_err(|error| cluster_exception(py, error))?;
        Ok(Self { test, is_stopped: AtomicBool::new(false) })
    }

    /// The brokers' `host:port` addresses, for a consumer's `brokers` setting.
    #[getter]
    fn brokers(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        Ok(self.cluster(py)?.brokers())
    }

    /// Run a control command and return its result. The generated methods call this.
    #[pyo3(name = "_call", signature = (command, /, **arguments))]
    fn call<'py>(
        &self,
        py: Python<'py>,
        command: &str,
        arguments: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.cluster(py)?;
        let arguments = command_arguments(command, arguments)?;
        let outcome = wait_forever(py, self.test.call(command, arguments))?;
        let result = outcome.map_err(|error| cluster_exception(py, error))?;
        to_python(py, &result)
    }

    /// Append records and return the new end offset of each partition written to.
    ///
    /// Each record is a value or a `(key, value)` pair. Without `partition`, records with a key are partitioned by its
    /// hash, and the others round-robin.
    #[pyo3(signature = (topic, records, partition=None))]
    fn produce(
        &self,
        py: Python<'_>,
        topic: &str,
        records: &Bound<'_, PyAny>,
        partition: Option<Unsigned<u32>>,
    ) -> PyResult<BTreeMap<u32, u64>> {
        let records = new_records(records)?;
        self.control(py, |test| test.produce(topic, records, partition.map(|partition| partition.0)))
    }

    /// Append an aborted transaction's records and its control record, and return the new end offset.
    ///
    /// Records are given as for `produce`. A `read_committed` consumer skips them. Wire v1 brokers write nothing for an
    /// aborted transaction, but their log format allows it.
    fn append_aborted(
        &self,
        py: Python<'_>,
        topic: &str,
        records: &Bound<'_, PyAny>,
        partition: Unsigned<u32>,
    ) -> PyResult<u64> {
        let records = new_records(records)?;
        self.control(py, |test| Ok(test.cluster()?.append_aborted(topic, partition.0, records)?))
    }

    /// Make the brokers block the next request with this command until the returned `Hold` is released.
    fn hold(&self, py: Python<'_>, command: &str) -> PyResult<Hold> {
        self.control(py, |test| {
            let cluster = test.cluster()?;
            // Injecting zero failures has no effect, but validates the command name.
            cluster.fail_next(command, 0, "")?;
            Ok(Hold(ForkGuard::new(Mutex::new(Some(cluster.hold(command))))))
        })
    }

    /// Wait until `condition()` is true. It is called every few milliseconds and may query the cluster.
    ///
    /// Raises `TimedOutError` after `timeout` seconds.
    #[pyo3(signature = (condition, timeout=DEFAULT_TIMEOUT), text_signature = "($self, condition, timeout=10.0)")]
    fn wait_for(&self, py: Python<'_>, condition: &Bound<'_, PyAny>, timeout: Seconds) -> PyResult<()> {
        let cluster = self.cluster(py)?;
        let condition = condition.clone().unbind();
        let failure = Mutex::new(None);
        let holds = || {
            Python::attach(|py| {
                let result = condition.bind(py).call0().and_then(|result| result.is_truthy());
                result.unwrap_or_else(|error| {
                    // End the wait. The exception is raised below.
                    *failure.lock() = Some(error);
                    true
                })
            })
        };

        let held = wait(py, testing::until(holds), timeout.0.deadline())?;
        match failure.into_inner() {
            Some(error) => Err(error),
            None if held.is_some() => Ok(()),
            None => {
                let message = format!("timed out waiting for the condition; cluster state: {cluster:#?}");
                Err(exception(py, &Error::new(ErrorKind::TimedOut, message)))
            }
        }
    }

    /// Stop all brokers. The cluster's final state can still be queried.
    fn stop(&self, py: Python<'_>) -> PyResult<()> {
        let cluster = self.cluster(py)?;
        self.is_stopped.store(true, Ordering::Relaxed);
        wait_forever(py, cluster.stop())
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.get().cluster(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        // A forked child must not stop the parent's cluster.
        if self.test.cluster().is_ok() { self.stop(py) } else { Ok(()) }
    }

    fn __repr__(&self) -> String {
        match self.test.cluster() {
            Ok(cluster) => format!("<EmbeddedCluster of {}>", cluster.brokers().join(", ")),
            Err(_) => "<EmbeddedCluster of another process>".to_owned(),
        }
    }
}

/// Applies the constructor's keyword arguments that have no parameter of their own.
fn set_numeric_options(options: &mut Options, keywords: &Bound<'_, PyDict>) -> PyResult<()> {
    let names = testing::numeric_options();
    for (name, value) in keywords {
        let name: String = name.extract()?;
        if !names.contains(&name.as_str()) {
            let message = format!(
                "EmbeddedCluster has no option '{name}'; choose from brokers, realistic, subscription_groups, port, \
                 advertised_host, advertised, {}",
                names.join(", ")
            );
            return Err(PyTypeError::new_err(message));
        }
        let number = value.extract::<Unsigned<u64>>().map_err(|error| argument_error(&value, &name, &error))?;
        testing::set_option(options, &name, number.0).or_raise(keywords.py())?;
    }
    Ok(())
}

/// Converts keyword arguments to JSON, using the argument types in the command table.
fn command_arguments(command: &str, arguments: Option<&Bound<'_, PyDict>>) -> PyResult<Map<String, Value>> {
    let Some(arguments) = arguments else { return Ok(Map::new()) };
    let Some(row) = TABLE.iter().find(|row| row.name == command) else { return Ok(Map::new()) };

    let mut converted = Map::new();
    for argument in row.arguments {
        let Some(value) = arguments.get_item(argument.name)? else { continue };
        let accepts_none = argument.is_optional() && argument.default().is_none();
        if value.is_none() && accepts_none {
            continue;
        }
        let read = match argument.kind {
            Kind::Number => value.extract::<Unsigned<u32>>().map(|number| number.0.into()),
            Kind::Large | Kind::Millis => value.extract::<Unsigned<u64>>().map(|number| number.0.into()),
            Kind::Text => value.extract::<String>().map(Value::String),
            Kind::Folder => value.extract::<PathBuf>().map(|path| path.to_string_lossy().into()),
            Kind::Records => Err(PyTypeError::new_err("use produce() or append_aborted() for records")),
        };
        let read = read.map_err(|error| argument_error(&value, argument.name, &error))?;
        converted.insert(argument.name.to_owned(), read);
    }
    Ok(converted)
}

/// Adds the argument's name to a conversion error.
fn argument_error(value: &Bound<'_, PyAny>, name: &str, error: &PyErr) -> PyErr {
    let py = value.py();
    let message = format!("argument '{name}': {}", error.value(py));
    if error.get_type(py).is(py.get_type::<PyTypeError>()) {
        return PyTypeError::new_err(message);
    }
    invalid_argument(py, message)
}

fn to_python<'py>(py: Python<'py>, result: &Value) -> PyResult<Bound<'py, PyAny>> {
    Ok(match result {
        Value::Null => py.None().into_bound(py),
        Value::Bool(flag) => PyBool::new(py, *flag).to_owned().into_any(),
        Value::Number(number) => match number.as_u64() {
            Some(number) => number.into_pyobject(py)?.into_any(),
            None => number.as_f64().into_pyobject(py)?.into_any(),
        },
        Value::String(text) => PyString::new(py, text).into_any(),
        Value::Array(entries) => {
            let entries: Vec<_> = entries.iter().map(|entry| to_python(py, entry)).collect::<PyResult<_>>()?;
            PyList::new(py, entries)?.into_any()
        }
        Value::Object(fields) => {
            let dict = PyDict::new(py);
            for (name, value) in fields {
                dict.set_item(name, to_python(py, value)?)?;
            }
            dict.into_any()
        }
    })
}

fn new_records(records: &Bound<'_, PyAny>) -> PyResult<Vec<NewRecord>> {
    if records.is_instance_of::<PyString>() || records.is_instance_of::<PyBytes>() {
        let message = "records must be a list of records: put a single record into a list";
        return Err(PyTypeError::new_err(message));
    }
    if records.cast::<PyMapping>().is_ok() {
        // Iterating over a mapping would yield only its keys.
        return Err(PyTypeError::new_err("records must be a list of records, not a dict: pass its items()"));
    }
    records.try_iter()?.enumerate().map(|(i, record)| new_record(i, &record?)).collect()
}

fn new_record(i: usize, record: &Bound<'_, PyAny>) -> PyResult<NewRecord> {
    if let Some(value) = payload(record)? {
        return Ok(NewRecord { key: Bytes::new(), value });
    }
    if let Ok((key, value)) = record.extract::<(Bound<'_, PyAny>, Bound<'_, PyAny>)>() {
        let key = if key.is_none() { Some(Bytes::new()) } else { payload(&key)? };
        let value = payload(&value)?;
        if let Some(key) = key
            && let Some(value) = value
        {
            return Ok(NewRecord { key, value });
        }
    }
    let name = type_name(record);
    Err(PyTypeError::new_err(format!("record {i} must be bytes, str or a (key, value) pair of these, not {name}")))
}

fn payload(value: &Bound<'_, PyAny>) -> PyResult<Option<Bytes>> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(Some(Bytes::copy_from_slice(bytes.as_bytes())));
    }
    if let Ok(text) = value.cast::<PyString>() {
        return Ok(Some(Bytes::copy_from_slice(text.to_cow()?.as_bytes())));
    }
    Ok(value.cast::<PyByteArray>().ok().map(|bytes| bytes.to_vec().into()))
}

/// Makes the brokers block the next request with a given command. Leaving `with` unblocks the request.
#[pyclass(frozen, module = "cursus_consumer.testing")]
pub(crate) struct Hold(ForkGuard<Mutex<Option<cursus_embedded::Hold>>>);

#[pymethods]
impl Hold {
    /// Return True if a request is currently blocked.
    fn is_reached(&self, py: Python<'_>) -> PyResult<bool> {
        let hold = self.0.get().or_raise(py)?.lock();
        Ok(hold.as_ref().is_some_and(cursus_embedded::Hold::is_reached))
    }

    /// Unblock the request, or cancel the hold if no request has arrived.
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        let mut hold = self.0.get().or_raise(py)?.lock();
        *hold = None;
        Ok(())
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        if self.0.get().is_ok() { self.release(py) } else { Ok(()) }
    }
}
