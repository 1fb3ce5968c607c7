//! `EmbeddedCluster`: a cluster in this process, for tests. The package offers it as `cursus_consumer.testing`, with methods
//! that are generated from its table of commands. Here is what that table can't have: a constructor, records as bytes, a
//! condition in Python, and holds that end with their object.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use cursus_bindings_common::testing::{self, Failed, TestCluster};
use cursus_bindings_common::{OfProcess, Timeout, runtime as process};
use cursus_consumer::{Error, ErrorKind};
use cursus_embedded::control_port::{Kind, TABLE};
use cursus_embedded::{Cluster, ClusterConfig, NewRecord, Options, SubscriptionGroups};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyByteArray, PyBytes, PyDict, PyList, PyString, PyTuple};
use serde_json::{Map, Value};

use crate::arguments::{Seconds, Whole, type_name};
use crate::calling::call_python;
use crate::errors::{OrRaise, exception, failed, invalid_argument};
use crate::runtime::{detached, enter, wait};

const PATIENCE: Seconds = Seconds(testing::PATIENCE);

/// What `cursus_consumer.testing.EmbeddedCluster` is made from: all that its table of commands can't have.
#[pyclass(frozen, weakref, subclass, module = "cursus_consumer._native")]
pub(crate) struct EmbeddedCluster(TestCluster);

impl EmbeddedCluster {
    fn cluster(&self, py: Python<'_>) -> PyResult<&Cluster> {
        self.0.cluster().or_raise(py)
    }

    /// Something that a cluster can be told, with the interpreter released: much of it takes a while.
    fn control<T: Send>(
        &self,
        py: Python<'_>,
        ask: impl FnOnce(&TestCluster) -> Result<T, Failed> + Send,
    ) -> PyResult<T> {
        self.cluster(py)?;
        detached(py, || {
            let runtime = process::handle()?;
            let _entered = runtime.enter();
            Ok(ask(&self.0))
        })?
        .map_err(|error| failed(py, error))
    }
}

fn forever<T: Send>(py: Python<'_>, future: impl Future<Output = T> + Send) -> PyResult<T> {
    let output = wait(py, future, Timeout::NEVER.deadline())?;
    Ok(output.expect("a wait without an end ends with an output"))
}

#[pymethods]
impl EmbeddedCluster {
    #[new]
    #[pyo3(
        signature = (
            *, brokers=Whole(3), realistic=false, subscription_groups=false, port=None, advertised_host=None,
            advertised=None, **numbers
        ),
        text_signature = "(*, brokers=3, realistic=False, session_timeout_ms=10000, expiry_check_ms=5000, \
                          leader_election_ms=500, coordinator_commit_lag_ms=0, rebalance_lag_ms=0, metadata_lag_ms=0, \
                          follower_lag_ms=0, recovery_ms=0, idle_timeout_ms=60000, subscription_groups=False, \
                          port=None, advertised_host=None, advertised=None, wire_version=1, record_version=3, \
                          request_timeout_ms=30000, transaction_timeout_ms=60000)"
    )]
    // As many as there are options, each by its name.
    #[allow(clippy::too_many_arguments)]
    fn new(
        py: Python<'_>,
        brokers: Whole<usize>,
        realistic: bool,
        subscription_groups: bool,
        port: Option<Whole<u16>>,
        advertised_host: Option<String>,
        advertised: Option<BTreeMap<Whole<usize>, String>>,
        numbers: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        let mut options = ClusterConfig::from(Options {
            brokers: brokers.0,
            subscription_groups: subscription_groups.then(SubscriptionGroups::default),
            port: port.map(|port| port.0),
            advertised_host,
            advertised: advertised.unwrap_or_default().into_iter().map(|(broker, it)| (broker.0, it)).collect(),
            ..if realistic { Options::realistic() } else { Options::default() }
        });
        let names = testing::numeric_options();
        for (name, value) in numbers.into_iter().flatten() {
            let name: String = name.extract()?;
            if names.contains(&name.as_str()) {
                let number = value.extract::<Whole<u64>>().map_err(|error| of_argument(&value, &name, &error))?;
                testing::set_option(&mut options, &name, number.0).or_raise(py)?;
            } else {
                let message = format!(
                    "EmbeddedCluster has no option '{name}'; there are brokers, realistic, subscription_groups, port, \
                     advertised_host, advertised, {}",
                    names.join(", ")
                );
                return Err(PyTypeError::new_err(message));
            }
        }
        enter(py, process::handle)?;
        forever(py, TestCluster::start(options))?.map(Self).map_err(|error| failed(py, error))
    }

    /// Where the brokers listen, as `host:port`, for a consumer's `brokers`.
    #[getter]
    fn brokers(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        Ok(self.cluster(py)?.brokers())
    }

    /// Carry out a command of the cluster's table, and return its answer. The methods generated from it do.
    #[pyo3(name = "_call", signature = (command, /, **arguments))]
    fn call<'py>(
        &self,
        py: Python<'py>,
        command: &str,
        arguments: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.cluster(py)?;
        let arguments = given(command, arguments)?;
        python(py, &forever(py, self.0.call(command, arguments))?.map_err(|error| failed(py, error))?)
    }

    /// Write records, and give the offset behind the last one of each partition that was written to.
    ///
    /// A record is its value, or a pair of key and value. Without a partition records with a key go where their key
    /// always goes, and those without one are dealt out in turn.
    #[pyo3(signature = (topic, records, partition=None))]
    fn produce(
        &self,
        py: Python<'_>,
        topic: &str,
        records: &Bound<'_, PyAny>,
        partition: Option<Whole<u32>>,
    ) -> PyResult<BTreeMap<u32, u64>> {
        let records = new_records(records)?;
        self.control(py, |test| test.produce(topic, records, partition.map(|partition| partition.0)))
    }

    /// Write records of an aborted transaction and its control record, and give the offset behind that.
    ///
    /// Records are as for `produce`. Committed readers see none of it. Today's brokers write nothing when a transaction
    /// is aborted; their format allows it.
    fn append_aborted(
        &self,
        py: Python<'_>,
        topic: &str,
        records: &Bound<'_, PyAny>,
        partition: Whole<u32>,
    ) -> PyResult<u64> {
        let records = new_records(records)?;
        self.control(py, |test| Ok(test.cluster()?.append_aborted(topic, partition.0, records)?))
    }

    /// Hold the next of a command until the hold is released.
    fn hold(&self, py: Python<'_>, command: &str) -> PyResult<Hold> {
        self.control(py, |test| {
            let cluster = test.cluster()?;
            // Failing it no times changes nothing, and tells whether there is such a command.
            cluster.fail_next(command, 0, "")?;
            Ok(Hold(OfProcess::new(Mutex::new(Some(cluster.hold(command))))))
        })
    }

    /// Wait until `condition()` is true. It is called every few milliseconds, and may ask whatever it likes.
    ///
    /// Raises `TimedOutError` where that takes longer than `timeout`.
    #[pyo3(signature = (condition, timeout=PATIENCE), text_signature = "($self, condition, timeout=10.0)")]
    fn wait_for(&self, py: Python<'_>, condition: &Bound<'_, PyAny>, timeout: Seconds) -> PyResult<()> {
        let cluster = self.cluster(py)?;
        let condition = condition.clone().unbind();
        let failure = Mutex::new(None);
        let holds = || {
            Python::attach(|py| {
                let answer = call_python(|| condition.bind(py).call0()).and_then(|answer| answer.is_truthy());
                answer.unwrap_or_else(|error| {
                    // It ends the wait; what it was is raised behind it.
                    *failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
                    true
                })
            })
        };
        let held = wait(py, testing::until(holds), timeout.0.deadline())?;
        match failure.into_inner().unwrap_or_else(PoisonError::into_inner) {
            Some(error) => Err(error),
            None if held.is_some() => Ok(()),
            None => {
                let message = format!("the condition did not come true in time; there is {cluster:#?}");
                Err(exception(py, &Error::new(ErrorKind::TimedOut, message)))
            }
        }
    }

    /// End all brokers. What is still asked of the cluster afterwards is answered from what it was.
    fn stop(&self, py: Python<'_>) -> PyResult<()> {
        forever(py, self.cluster(py)?.stop())
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.get().cluster(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        // A fork that leaves the block is done with it: the cluster is the parent's.
        if self.0.cluster().is_ok() { self.stop(py) } else { Ok(()) }
    }

    fn __repr__(&self) -> String {
        match self.0.cluster() {
            Ok(cluster) => format!("<EmbeddedCluster of {}>", cluster.brokers().join(", ")),
            Err(_) => "<EmbeddedCluster of another process>".to_owned(),
        }
    }
}

/// What a command is given, by the kinds of its arguments.
fn given(command: &str, arguments: Option<&Bound<'_, PyDict>>) -> PyResult<Map<String, Value>> {
    let (Some(arguments), Some(row)) = (arguments, TABLE.iter().find(|row| row.name == command)) else {
        return Ok(Map::new());
    };
    let mut given = Map::new();
    for argument in row.arguments {
        let Some(value) = arguments.get_item(argument.name)? else { continue };
        if value.is_none() && argument.is_optional() && argument.default().is_none() {
            continue;
        }
        let read = match argument.kind {
            Kind::Number => value.extract::<Whole<u32>>().map(|number| number.0.into()),
            Kind::Large | Kind::Millis => value.extract::<Whole<u64>>().map(|number| number.0.into()),
            Kind::Text => value.extract::<String>().map(Value::String),
            Kind::Folder => value.extract::<PathBuf>().map(|path| path.to_string_lossy().into()),
            Kind::Records => Err(PyTypeError::new_err("records are given to methods of their own")),
        };
        let read = read.map_err(|error| of_argument(&value, argument.name, &error))?;
        given.insert(argument.name.to_owned(), read);
    }
    Ok(given)
}

/// Names the argument that a method doesn't take.
fn of_argument(value: &Bound<'_, PyAny>, name: &str, error: &PyErr) -> PyErr {
    let py = value.py();
    let message = format!("argument '{name}': {}", error.value(py));
    if error.get_type(py).is(py.get_type::<PyTypeError>()) {
        return PyTypeError::new_err(message);
    }
    invalid_argument(py, message)
}

fn python<'py>(py: Python<'py>, answer: &Value) -> PyResult<Bound<'py, PyAny>> {
    Ok(match answer {
        Value::Null => py.None().into_bound(py),
        Value::Bool(truth) => PyBool::new(py, *truth).to_owned().into_any(),
        Value::Number(number) => match number.as_u64() {
            Some(number) => number.into_pyobject(py)?.into_any(),
            None => number.as_f64().into_pyobject(py)?.into_any(),
        },
        Value::String(text) => PyString::new(py, text).into_any(),
        Value::Array(entries) => {
            let entries: Vec<_> = entries.iter().map(|entry| python(py, entry)).collect::<PyResult<_>>()?;
            PyList::new(py, entries)?.into_any()
        }
        Value::Object(fields) => {
            let dict = PyDict::new(py);
            for (name, value) in fields {
                dict.set_item(name, python(py, value)?)?;
            }
            dict.into_any()
        }
    })
}

fn new_records(records: &Bound<'_, PyAny>) -> PyResult<Vec<NewRecord>> {
    if records.is_instance_of::<PyString>() || records.is_instance_of::<PyBytes>() {
        let message = "records is a list of records, not a single one: put it into a list";
        return Err(PyTypeError::new_err(message));
    }
    if records.is_instance_of::<PyDict>() {
        // It would be its keys alone.
        return Err(PyTypeError::new_err(
            "records is a list of records, not a dict: its items() are pairs of key and value",
        ));
    }
    call_python(|| records.try_iter()?.enumerate().map(|(i, record)| new_record(i, &record?)).collect())
}

fn new_record(i: usize, record: &Bound<'_, PyAny>) -> PyResult<NewRecord> {
    if let Some(value) = payload(record)? {
        return Ok(NewRecord { key: Bytes::new(), value });
    }
    if let Ok((key, value)) = record.extract::<(Bound<'_, PyAny>, Bound<'_, PyAny>)>() {
        let key = if key.is_none() { Some(Bytes::new()) } else { payload(&key)? };
        if let (Some(key), Some(value)) = (key, payload(&value)?) {
            return Ok(NewRecord { key, value });
        }
    }
    let name = type_name(record);
    Err(PyTypeError::new_err(format!("record {i} is bytes, str or a (key, value) pair of these, not {name}")))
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

/// A hold on the next request of some command. Leaving `with` releases it.
#[pyclass(frozen, module = "cursus_consumer.testing")]
pub(crate) struct Hold(OfProcess<Mutex<Option<cursus_embedded::Hold>>>);

#[pymethods]
impl Hold {
    /// Tell whether a request is held.
    fn is_reached(&self, py: Python<'_>) -> PyResult<bool> {
        let hold = self.0.get().or_raise(py)?.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(hold.as_ref().is_some_and(cursus_embedded::Hold::is_reached))
    }

    /// Let the held request go on; without one, the hold is taken back.
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        drop(self.0.get().or_raise(py)?.lock().unwrap_or_else(PoisonError::into_inner).take());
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
