//! `Record`: a view into a fetch response. The key and value are copied on first access.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use cursus_bindings_common::Client;
use cursus_bindings_common::details::{time_ms, with_details};
use cursus_consumer::driver::Lease;
use cursus_consumer::settings::Spelling;
use cursus_consumer::{RecordView, Topic};
use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyDict, PyTuple};

use super::deserializers::{DeserializersRef, Part};
use super::lazy::Lazy;
use crate::convert::arguments::Unsigned;
use crate::convert::partition::TopicPartition;
use crate::interop::errors::{OrRaise, invalid_argument};
use crate::interop::imported::Imported;
use crate::interop::interpreter::type_name;
use crate::interop::runtime::enter;

/// The function `_unpack_record`, which a pickled record names.
pub(super) static UNPACK: Imported<PyAny> = Imported::new();

/// A consumed record. Its key and value are created on first access.
///
/// They are `bytes`, or the results of the consumer's `key_deserializer` and `value_deserializer`. A deserializer's
/// exception is raised on that access, so a malformed record can still be committed.
///
/// Records are equal if their partition, offset, key and value are equal. A record can be pickled only if its
/// deserializers can, which a lambda cannot. An unpickled record can be committed like the original, until its
/// partition is revoked.
///
/// For tests, construct one with `Record(topic="orders", partition=0, offset=7, value=b"...")`. Such a record cannot be
/// committed.
#[pyclass(frozen, eq, hash, generic, subclass, module = "cursus_consumer")]
pub(crate) struct Record {
    source: Source,
    key: Lazy<PyBytes>,
    value: Lazy<PyBytes>,
}

/// A record with deserializers.
///
/// A deserialized value may refer back to its record, so this subclass of `Record` takes part in garbage
/// collection, which can then free that cycle.
#[pyclass(frozen, generic, extends = Record, name = "Record", module = "cursus_consumer")]
pub(crate) struct Deserialized {
    deserializers: DeserializersRef,
    key: Lazy<PyAny>,
    value: Lazy<PyAny>,
}

/// A lease (a range of buffered records) as a Python object.
///
/// Each `Record` from the lease refers to this object, which keeps the fetch response alive. Python's
/// reference count is cheaper than the atomic one of an engine record.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct SharedLease {
    pub(crate) records: Lease,
    /// The consumer whose loop reads the records. `None` in a run, where `ack` has no effect.
    pub(crate) client: Option<Weak<Client>>,
}

/// Where a record's data is: in an engine record of its own, or at an index of a `SharedLease`.
pub(crate) enum Source {
    Owned(cursus_consumer::Record),
    Leased(Py<SharedLease>, usize),
}

impl From<cursus_consumer::Record> for Source {
    fn from(record: cursus_consumer::Record) -> Self {
        Self::Owned(record)
    }
}

impl Record {
    pub(crate) fn new(source: impl Into<Source>) -> Self {
        Self { source: source.into(), key: Lazy::empty(), value: Lazy::empty() }
    }

    /// Reuses this object for another record. Runs no Python code, because it frees only `bytes` and a `SharedLease`.
    #[inline(always)]
    pub(crate) fn replace(&mut self, py: Python<'_>, source: Source) {
        // Use `drop_ref`, because a plain drop would look up in a thread-local whether this thread holds the GIL.
        if let Source::Leased(lease, _) = std::mem::replace(&mut self.source, source) {
            lease.drop_ref(py);
        }
        self.key.clear(py);
        self.value.clear(py);
    }

    fn location(&self) -> &cursus_consumer::TopicPartition {
        match &self.source {
            Source::Owned(record) => record.partition(),
            Source::Leased(lease, _) => lease.get().records.part().partition(),
        }
    }

    #[inline(always)]
    fn view(&self) -> RecordView<'_> {
        match &self.source {
            Source::Owned(record) => record.view(),
            Source::Leased(lease, index) => lease.get().records.part().view(*index),
        }
    }

    #[inline(always)]
    fn bytes(&self, field: Part) -> &[u8] {
        match field {
            Part::Key => self.view().key(),
            Part::Value => self.view().value(),
        }
    }

    /// Returns the record in the form that the engine's methods take.
    pub(crate) fn record(&self) -> Cow<'_, cursus_consumer::Record> {
        match &self.source {
            Source::Owned(record) => Cow::Borrowed(record),
            Source::Leased(lease, index) => Cow::Owned(lease.get().records.record(*index)),
        }
    }

    /// Acknowledges a leased record of `client` without building an engine record. After `false`, call `Client::ack`.
    #[inline]
    pub(crate) fn try_ack(&self, client: &Arc<Client>) -> bool {
        let Source::Leased(lease, index) = &self.source else { return false };
        let lease = lease.get();
        let is_own = lease.client.as_ref().is_some_and(|reader| reader.as_ptr() == Arc::as_ptr(client));
        // In a forked child, `driver` fails.
        is_own && client.driver().is_ok() && lease.records.part().try_ack(*index)
    }

    /// Wraps an engine record in a Python object.
    #[inline]
    pub(crate) fn wrap<'py>(
        py: Python<'py>,
        record: impl Into<Source>,
        deserializers: &DeserializersRef,
    ) -> PyResult<Bound<'py, Self>> {
        if deserializers.is_none() {
            return Bound::new(py, Self::new(record));
        }
        let more =
            Deserialized { deserializers: deserializers.clone_ref(py), key: Lazy::empty(), value: Lazy::empty() };
        let object = Bound::new(py, PyClassInitializer::from(Self::new(record)).add_subclass(more))?;
        Ok(object.into_super())
    }

    /// Returns the record's deserializers.
    pub(crate) fn deserializers(this: &Bound<'_, Self>) -> DeserializersRef {
        let object = this.cast::<Deserialized>();
        object.map_or(DeserializersRef::NONE, |object| object.get().deserializers.clone_ref(this.py()))
    }
}

impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        let this = self.record();
        let other = other.record();
        (this.offset(), this.partition(), this.key(), this.value())
            == (other.offset(), other.partition(), other.key(), other.value())
    }
}

impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.location(), self.offset()).hash(hasher);
    }
}

/// A `bytes` or `bytearray` argument.
struct Payload(Vec<u8>);

/// The number of key and value bytes that `repr` shows.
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
        Err(PyTypeError::new_err(format!("must be bytes, not {}", type_name(&value))))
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
            *, topic, partition, offset, value, key=Payload(Vec::new()), details=None, key_deserializer=None,
            value_deserializer=None
        ),
        text_signature = "(*, topic, partition, offset, value, key=b'', details=None, key_deserializer=None, value_deserializer=None)"
    )]
    // The parameters are not grouped in a struct, because each is a keyword argument in Python.
    #[allow(clippy::too_many_arguments)]
    fn from_fields<'py>(
        py: Python<'py>,
        topic: &str,
        partition: Unsigned<u32>,
        offset: Unsigned<u64>,
        value: Payload,
        key: Payload,
        details: Option<&Bound<'py, PyAny>>,
        key_deserializer: Option<Bound<'py, PyAny>>,
        value_deserializer: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, Self>> {
        let topic = Topic::new(topic).map_err(|problem| invalid_argument(py, problem.to_string()))?;
        let partition = cursus_consumer::TopicPartition::new(topic, partition.0);
        let Payload(key) = key;
        let Payload(value) = value;
        let record = enter(py, || cursus_consumer::Record::new(partition, offset.0, &key, &value))?;

        let details = details.map(super::details::from_python).transpose()?.unwrap_or_default();
        let record = enter(py, || with_details(record, &details, Spelling::Snake))?;

        let deserializers = DeserializersRef::new(key_deserializer, value_deserializer)?;
        Self::wrap(py, record, &deserializers)
    }

    /// The topic's name.
    #[getter]
    fn topic(&self) -> &str {
        self.location().topic.as_str()
    }

    /// The partition's number.
    #[getter]
    fn partition(&self) -> u32 {
        self.location().partition
    }

    /// The topic and partition as a `TopicPartition`.
    #[getter]
    fn topic_partition(&self) -> TopicPartition {
        TopicPartition(self.location().clone())
    }

    /// The record's offset in its partition.
    #[getter]
    fn offset(&self) -> u64 {
        match &self.source {
            Source::Owned(record) => record.offset(),
            Source::Leased(lease, index) => lease.get().records.part().view(*index).offset(),
        }
    }

    /// The key. The protocol does not distinguish an empty key from a missing one.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.key.get(py, || Ok(PyBytes::new(py, self.bytes(Part::Key))))
    }

    /// The record's payload.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.value.get(py, || Ok(PyBytes::new(py, self.bytes(Part::Value))))
    }

    /// The raw key, without deserialization.
    #[getter]
    fn key_bytes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.key(py)
    }

    /// The raw value, without deserialization.
    #[getter]
    fn value_bytes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.value(py)
    }

    /// True for a transaction control record. These are delivered only with `read_isolation="read_uncommitted"`.
    #[getter]
    fn is_control(&self) -> bool {
        self.record().is_control()
    }

    /// Decode the optional fields: producer, event and transaction data.
    ///
    /// Invalid UTF-8 in a text field becomes U+FFFD.
    fn details<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        super::details::to_python(py, &self.view().details())
    }

    /// Return the origin and the failure of a dead letter, or None for any other record.
    fn dead_letter<'py>(slf: &Bound<'py, Self>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Some(letter) = slf.get().record().dead_letter() else { return Ok(None) };
        let py = slf.py();
        let fields = PyDict::new(py);
        match letter.try_original() {
            Ok(original) => {
                fields.set_item("original", Self::wrap(py, original.clone(), &Self::deserializers(slf))?)?;
            }
            Err(error) => fields.set_item("problem", error.message())?,
        }
        fields.set_item("time_ms", time_ms(&letter))?;
        fields.set_item("topic", letter.topic.as_str())?;
        fields.set_item("partition", letter.partition)?;
        fields.set_item("offset", letter.offset)?;
        fields.set_item("group", letter.group)?;
        fields.set_item("attempts", letter.attempts)?;
        fields.set_item("cause", letter.cause)?;
        fields.set_item("location", letter.location)?;
        fields.set_item("metadata", letter.metadata)?;
        fields.set_item("details_omitted", letter.details_omitted)?;
        py.import("cursus_consumer._dead_letter")?.call_method("from_native", (), Some(&fields)).map(Some)
    }

    /// Return a copy that does not keep the whole fetch response in memory.
    ///
    /// The copy can be committed like the original.
    fn detach<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Self>> {
        Self::wrap(slf.py(), slf.get().record().detach(), &Self::deserializers(slf))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let record = self.record();
        let key = preview(py, record.key())?;
        let value = preview(py, record.value())?;
        Ok(format!("<Record {}@{}, key={key}, value={value}>", record.partition(), record.offset()))
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        let packed = PyBytes::new(slf.py(), &slf.get().record().pack());
        Ok((UNPACK.get(slf.py()), Self::deserializers(slf).pickled(packed)?))
    }
}

#[pymethods]
impl Deserialized {
    #[getter]
    fn key<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        let record = slf.as_super().get();
        this.key.get(py, || this.deserializers.apply(py, Part::Key, record.bytes(Part::Key)))
    }

    #[getter]
    fn value<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        let record = slf.as_super().get();
        this.value.get(py, || this.deserializers.apply(py, Part::Value, record.bytes(Part::Value)))
    }

    /// Reports the deserializers and their results to the garbage collector. There is no `__clear__`, because the
    /// record is immutable: a cycle is broken at one of its other objects.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.deserializers.traverse(&visit)?;
        self.key.traverse(&visit)?;
        self.value.traverse(&visit)
    }
}

/// Unpickle a record.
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
    let record = cursus_consumer::Record::unpack(packed).or_raise(py)?;
    let deserializers = DeserializersRef::new(key_deserializer, value_deserializer)?;
    Record::wrap(py, record, &deserializers)
}
