//! `Record`: a view into the frame that it came in, until its bytes are asked for.

use std::hash::{Hash, Hasher};
use std::sync::OnceLock;

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::Topic;
use cursus_consumer::driver::{pack, unpack};
use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyDict, PyTuple};

use crate::arguments::{Whole, type_name};
use crate::calling::call_python;
use crate::deserializers::{Deserializing, Part};
use crate::errors::{OrRaise, invalid_argument};
use crate::partition::TopicPartition;
use crate::runtime::enter;

/// A record. Its key and value are made when they are first asked for, and not before.
///
/// They are `bytes`, or what the consumer's `key_deserializer` and `value_deserializer` make of those. What these raise
/// is raised where the key or the value is asked for, so that the record can still be committed.
///
/// Equal records are of the same place and have the same bytes. One can be pickled, with its deserializers: what comes
/// back from another process can be committed like the one that left, and is refused after a rebalance like that one.
///
/// To test your own code, make one: `Record(topic="orders", partition=0, offset=7, value=b"...")`. No consumer has
/// read it, so that none can commit it.
#[pyclass(frozen, eq, hash, generic, subclass, module = "cursus_consumer")]
pub(crate) struct Record {
    pub(crate) record: cursus_consumer::Record,
    key: Made<PyBytes>,
    value: Made<PyBytes>,
}

/// A record whose key or value a deserializer makes something else of. That may refer back to the record, so that this one takes part in
/// the collection of cycles, which costs all of its kind something.
#[pyclass(frozen, generic, extends = Record, name = "Record", module = "cursus_consumer")]
pub(crate) struct Deserialized {
    deserializing: Deserializing,
    key: Made<PyAny>,
    value: Made<PyAny>,
}

/// A key or a value, once it was asked for.
struct Made<T>(OnceLock<Py<T>>);

impl<T> Made<T> {
    const fn not_yet() -> Self {
        Self(OnceLock::new())
    }

    /// What is made here, where nobody has asked yet. `get_or_init` isn't for this: it lets other threads run while the lock is taken, and
    /// where one of them forks, the child would wait for it for ever.
    fn get<'py>(&self, py: Python<'py>, make: impl FnOnce() -> PyResult<Bound<'py, T>>) -> PyResult<Bound<'py, T>> {
        if let Some(made) = self.0.get() {
            return Ok(made.bind(py).clone());
        }
        let made = make()?;
        // Where another thread was faster, everybody has what that one has made.
        let _ = self.0.set(made.clone().unbind());
        Ok(self.0.get().map_or(made, |made| made.bind(py).clone()))
    }
}

impl From<cursus_consumer::Record> for Record {
    fn from(record: cursus_consumer::Record) -> Self {
        Self { record, key: Made::not_yet(), value: Made::not_yet() }
    }
}

impl Record {
    /// A record as Python has it.
    pub(crate) fn made<'py>(
        py: Python<'py>,
        record: cursus_consumer::Record,
        deserializing: &Deserializing,
    ) -> PyResult<Bound<'py, Self>> {
        if deserializing.is_nothing() {
            return Bound::new(py, Self::from(record));
        }
        let (key, value) = (Made::not_yet(), Made::not_yet());
        let more = Deserialized { deserializing: deserializing.clone_ref(py), key, value };
        let made = Bound::new(py, PyClassInitializer::from(Self::from(record)).add_subclass(more))?;
        Ok(made.into_super())
    }

    /// What makes its key and its value.
    pub(crate) fn deserializing(this: &Bound<'_, Self>) -> Deserializing {
        let made = this.cast::<Deserialized>();
        made.map_or(Deserializing::NOTHING, |made| made.get().deserializing.clone_ref(this.py()))
    }
}

/// Equal records are of the same place and have the same bytes.
impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        let (this, other) = (self.record.view(), other.record.view());
        (this.offset(), this.partition(), this.key(), this.value())
            == (other.offset(), other.partition(), other.key(), other.value())
    }
}

impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.record.partition(), self.record.offset()).hash(hasher);
    }
}

/// Bytes that an application gives.
struct Payload(Vec<u8>);

/// How many bytes of a key or a value a record shows of itself.
const PREVIEW: usize = 32;

fn preview(py: Python<'_>, bytes: &[u8]) -> PyResult<String> {
    let shown = PyBytes::new(py, &bytes[..bytes.len().min(PREVIEW)]).repr()?;
    Ok(if bytes.len() > PREVIEW { format!("{shown}… of {} bytes", bytes.len()) } else { shown.to_string() })
}

impl<'py> FromPyObject<'_, 'py> for Payload {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if let Ok(bytes) = value.cast::<PyBytes>() {
            return Ok(Self(bytes.as_bytes().to_vec()));
        }
        if let Ok(bytes) = value.cast::<PyByteArray>() {
            return Ok(Self(bytes.to_vec()));
        }
        Err(PyTypeError::new_err(format!("it must be bytes, not {}", type_name(&value))))
    }
}

#[pymethods]
impl Record {
    #[classattr]
    fn __match_args__() -> (&'static str, &'static str, &'static str, &'static str, &'static str) {
        ("topic", "partition", "offset", "key", "value")
    }

    #[new]
    #[pyo3(
        signature = (
            *, topic, partition, offset, value, key=Payload(Vec::new()), key_deserializer=None, value_deserializer=None
        ),
        text_signature = "(*, topic, partition, offset, value, key=b'', key_deserializer=None, value_deserializer=None)"
    )]
    // As many as a record has, each by its name.
    #[allow(clippy::too_many_arguments)]
    fn by_hand<'py>(
        py: Python<'py>,
        topic: &str,
        partition: Whole<u32>,
        offset: Whole<u64>,
        value: Payload,
        key: Payload,
        key_deserializer: Option<Bound<'py, PyAny>>,
        value_deserializer: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, Self>> {
        let topic = Topic::new(topic).map_err(|problem| invalid_argument(py, problem.to_string()))?;
        let partition = cursus_consumer::TopicPartition::new(topic, partition.0);
        let (Payload(key), Payload(value)) = (key, value);
        let record = enter(py, || cursus_consumer::Record::new(partition, offset.0, &key, &value))?;
        Self::made(py, record, &Deserializing::new(key_deserializer, value_deserializer)?)
    }

    /// The topic's name.
    #[getter]
    fn topic(&self) -> &str {
        self.record.partition().topic.as_str()
    }

    /// The partition's number.
    #[getter]
    fn partition(&self) -> u32 {
        self.record.partition().partition
    }

    /// Topic and partition together: what everything is keyed by.
    #[getter]
    fn topic_partition(&self) -> TopicPartition {
        TopicPartition(self.record.partition().clone())
    }

    /// Its position in the partition.
    #[getter]
    fn offset(&self) -> u64 {
        self.record.offset()
    }

    /// The key; empty where there is none, which the protocol doesn't tell apart.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.key.get(py, || Ok(PyBytes::new(py, self.record.key())))
    }

    /// The payload.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.value.get(py, || Ok(PyBytes::new(py, self.record.value())))
    }

    /// The key as it came, whatever a deserializer makes of it.
    #[getter]
    fn key_bytes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.key(py)
    }

    /// The payload as it came, whatever a deserializer makes of it.
    #[getter]
    fn value_bytes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.value(py)
    }

    /// Whether it is a transaction's control record, which only `read_isolation="read_uncommitted"` shows.
    #[getter]
    fn is_control(&self) -> bool {
        self.record.is_control()
    }

    /// Decode the optional fields: producer, event and transaction data.
    ///
    /// Invalid UTF-8 in a text field becomes U+FFFD.
    fn details<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (details, fields) = (self.record.details(), PyDict::new(py));
        for field in FIELDS {
            let name = field.name;
            let written = match field.getter {
                Getter::Text(get) => get(&details).map(|text| fields.set_item(name, String::from_utf8_lossy(text))),
                Getter::Bytes(get) => get(&details).map(|bytes| fields.set_item(name, bytes)),
                Getter::I16(get) => get(&details).map(|number| fields.set_item(name, number)),
                Getter::U32(get) => get(&details).map(|number| fields.set_item(name, number)),
                Getter::I64(get) => get(&details).map(|number| fields.set_item(name, number)),
                Getter::U64(get) => get(&details).map(|number| fields.set_item(name, number)),
            };
            written.transpose()?;
        }
        call_python(|| py.import("cursus_consumer._details")?.getattr("RecordDetails")?.call((), Some(&fields)))
    }

    /// Copy it, so that it doesn't keep the memory alive in which the records around it came.
    ///
    /// The copy can be committed like this one.
    fn detach<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Self>> {
        Self::made(slf.py(), slf.get().record.detach(), &Self::deserializing(slf))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let record = self.record.view();
        let (key, value) = (preview(py, record.key())?, preview(py, record.value())?);
        Ok(format!("<Record {}@{}, key={key}, value={value}>", record.partition(), record.offset()))
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        let unpack = slf.py().import("cursus_consumer._native")?.getattr("_unpack_record")?;
        let packed = PyBytes::new(slf.py(), &pack(&slf.get().record));
        Ok((unpack, Self::deserializing(slf).pickled(packed)?))
    }
}

#[pymethods]
impl Deserialized {
    #[getter]
    fn key<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let (py, this, record) = (slf.py(), slf.get(), slf.as_super().get());
        this.key.get(py, || this.deserializing.make(py, Part::Key, record.record.key()))
    }

    #[getter]
    fn value<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let (py, this, record) = (slf.py(), slf.get(), slf.as_super().get());
        this.value.get(py, || this.deserializing.make(py, Part::Value, record.record.value()))
    }

    /// What a value refers to lets go of this, since nothing here can.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.deserializing.traverse(&visit)?;
        [&self.key, &self.value].into_iter().filter_map(|made| made.0.get()).try_for_each(|made| visit.call(made))
    }
}

/// Return the record that pickling one has made these bytes of.
#[pyfunction]
#[pyo3(
    name = "_unpack_record",
    signature = (packed, key_deserializer=None, value_deserializer=None, /)
)]
pub(crate) fn unpack_record<'py>(
    py: Python<'py>,
    packed: &[u8],
    key_deserializer: Option<Bound<'py, PyAny>>,
    value_deserializer: Option<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, Record>> {
    Record::made(py, unpack(packed).or_raise(py)?, &Deserializing::new(key_deserializer, value_deserializer)?)
}
