//! `Record`: a view into a fetch response. The key and value are copied on first access.

use std::hash::{Hash, Hasher};

use cursus_bindings_common::Client;
use cursus_bindings_common::details::{time_ms, with_details};
use cursus_consumer::driver::{FramePart, Lease};
use cursus_consumer::settings::Spelling;
use cursus_consumer::{RecordView, Topic};
use pyo3::PyTraverseError;
use pyo3::exceptions::PyTypeError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyDict, PyTuple};

use super::deserializers::{DeserializersRef, Part};
use super::frames::{FrameRecord, SharedPart};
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
    data: FrameRecord,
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

/// A lease (a range of buffered records) as a Python object, whose reference count is cheaper than an atomic one.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct SharedLease {
    pub(crate) records: Lease,
    pub(super) part: SharedPart,
}

impl SharedLease {
    pub(crate) fn new(py: Python<'_>, records: Lease) -> PyResult<Py<Self>> {
        let part = SharedPart::new(py, records.part().clone());
        Py::new(py, Self { records, part })
    }
}

impl Record {
    /// Wraps an engine record in a Python object.
    #[inline]
    pub(crate) fn wrap<'py>(
        py: Python<'py>,
        record: cursus_consumer::Record,
        deserializers: &DeserializersRef,
    ) -> PyResult<Bound<'py, Self>> {
        Self::of_part(py, SharedPart::new(py, record.into()), 0, deserializers)
    }

    /// Creates the Python object for record `index` of a part.
    #[inline]
    pub(super) fn of_part<'py>(
        py: Python<'py>,
        part: SharedPart,
        index: usize,
        deserializers: &DeserializersRef,
    ) -> PyResult<Bound<'py, Self>> {
        let record = Self { data: part.into_record(py, index), key: Lazy::empty(), value: Lazy::empty() };
        if deserializers.is_none() {
            return Bound::new(py, record);
        }
        let more =
            Deserialized { deserializers: deserializers.clone_ref(py), key: Lazy::empty(), value: Lazy::empty() };
        let object = Bound::new(py, PyClassInitializer::from(record).add_subclass(more))?;
        Ok(object.into_super())
    }

    /// Reuses this object for another record. Runs no Python code, because the only objects that it frees are `bytes`.
    #[inline(always)]
    pub(super) fn replace(&mut self, py: Python<'_>, part: &SharedPart, index: usize) {
        self.data.move_to(py, part, index);
        self.key.clear(py);
        self.value.clear(py);
    }

    /// `read` runs under a lock, so it must not run Python code.
    #[inline(always)]
    fn with_view<R>(&self, py: Python<'_>, read: impl FnOnce(RecordView<'_>) -> R) -> R {
        self.data.with(py, |part, index| read(part.view(index)))
    }

    #[inline(always)]
    fn copy_field<'py>(&self, py: Python<'py>, field: Part) -> Bound<'py, PyBytes> {
        self.with_view(py, |view| match field {
            Part::Key => PyBytes::new(py, view.key()),
            Part::Value => PyBytes::new(py, view.value()),
        })
    }

    /// Returns the record in the form that the engine's methods take.
    pub(crate) fn record(&self, py: Python<'_>) -> cursus_consumer::Record {
        self.data.with(py, FramePart::record)
    }

    /// Acknowledges a record of `client` without building an engine record. After `false`, call `Client::ack`.
    #[inline]
    pub(crate) fn try_ack(&self, py: Python<'_>, client: &Client) -> bool {
        // In a forked child, `driver` fails.
        client.driver().is_ok_and(|driver| self.data.with(py, |part, index| driver.try_ack(part, index)))
    }

    /// Returns the record's deserializers.
    pub(crate) fn deserializers(this: &Bound<'_, Self>) -> DeserializersRef {
        let object = this.cast::<Deserialized>();
        object.map_or(DeserializersRef::NONE, |object| object.get().deserializers.clone_ref(this.py()))
    }
}

/// Whether two records are equal for Python.
pub(super) fn are_equal(one: RecordView<'_>, other: RecordView<'_>) -> bool {
    (one.offset(), one.partition(), one.key(), one.value())
        == (other.offset(), other.partition(), other.key(), other.value())
}

impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        Python::attach(|py| are_equal(self.record(py).view(), other.record(py).view()))
    }
}

impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.data.partition(), Python::attach(|py| self.offset(py))).hash(hasher);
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
        self.data.partition().topic.as_str()
    }

    /// The partition's number.
    #[getter]
    fn partition(&self) -> u32 {
        self.data.partition().partition
    }

    /// The topic and partition as a `TopicPartition`.
    #[getter]
    fn topic_partition(&self) -> TopicPartition {
        TopicPartition(self.data.partition().clone())
    }

    /// The record's offset in its partition.
    #[getter]
    fn offset(&self, py: Python<'_>) -> u64 {
        self.with_view(py, |view| view.offset())
    }

    /// The key. The protocol does not distinguish an empty key from a missing one.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.key.get(py, || Ok(self.copy_field(py, Part::Key)))
    }

    /// The record's payload.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        self.value.get(py, || Ok(self.copy_field(py, Part::Value)))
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
    fn is_control(&self, py: Python<'_>) -> bool {
        self.with_view(py, |view| view.is_control())
    }

    /// Decode the optional fields: producer, event and transaction data.
    ///
    /// Invalid UTF-8 in a text field becomes U+FFFD.
    fn details<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        super::details::to_python(py, &self.record(py).details())
    }

    /// Return the origin and the failure of a dead letter, or None for any other record.
    fn dead_letter<'py>(slf: &Bound<'py, Self>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let py = slf.py();
        let Some(letter) = slf.get().record(py).dead_letter() else { return Ok(None) };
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
    /// The copy can be committed like the original. It is rarely needed: once the application keeps at most an eighth
    /// of a response's records, and no batch of them, they are copied automatically during later polls, or by `close`.
    fn detach<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Self>> {
        Self::wrap(slf.py(), slf.get().record(slf.py()).detach(), &Self::deserializers(slf))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let record = self.record(py);
        let key = preview(py, record.key())?;
        let value = preview(py, record.value())?;
        Ok(format!("<Record {}@{}, key={key}, value={value}>", record.partition(), record.offset()))
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        let packed = PyBytes::new(slf.py(), &slf.get().record(slf.py()).pack());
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
        this.key.get(py, || this.deserializers.apply(Part::Key, record.copy_field(py, Part::Key)))
    }

    #[getter]
    fn value<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        let record = slf.as_super().get();
        this.value.get(py, || this.deserializers.apply(Part::Value, record.copy_field(py, Part::Value)))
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
