//! `TopicPartition`, and the conversion of partition, topic and offset arguments.

use cursus_bindings_common::PartitionRef;
use cursus_consumer::{Topic, TopicPartition as Partition};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyDict, PyInt, PyList, PyMapping, PyString, PyTuple};

use super::arguments::{Unsigned, integer, is_consumer};
use crate::interop::errors::invalid_argument;
use crate::interop::interpreter::type_name;

/// A topic name and a partition number. Hashable, ordered and compared by value.
#[pyclass(frozen, eq, ord, hash, module = "cursus_consumer")]
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TopicPartition(pub(crate) Partition);

impl TopicPartition {
    pub(crate) fn list<'py>(py: Python<'py>, partitions: &[Partition]) -> PyResult<Bound<'py, PyList>> {
        PyList::new(py, partitions.iter().cloned().map(Self))
    }
}

#[pymethods]
impl TopicPartition {
    #[classattr]
    fn __match_args__() -> (&'static str, &'static str) {
        ("topic", "partition")
    }

    #[new]
    #[pyo3(text_signature = "(topic, partition)")]
    fn new(py: Python<'_>, topic: &str, partition: Unsigned<u32>) -> PyResult<Self> {
        let topic = Topic::new(topic).map_err(|problem| invalid_argument(py, problem.to_string()))?;
        Ok(Self(Partition::new(topic, partition.0)))
    }

    /// The topic's name.
    #[getter]
    fn topic(&self) -> &str {
        self.0.topic.as_str()
    }

    /// The partition's number, from 0.
    #[getter]
    fn partition(&self) -> u32 {
        self.0.partition
    }

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.__getnewargs__(py)?.into_any().try_iter().map(Bound::into_any)
    }

    fn __getnewargs__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        (self.topic(), self.partition()).into_pyobject(py)
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let topic = self.topic().into_pyobject(py)?;
        Ok(format!("TopicPartition({}, {})", topic.repr()?, self.partition()))
    }

    fn __str__(&self) -> String {
        self.0.to_string()
    }
}

pub(crate) fn offset_dict(
    py: Python<'_>,
    source: impl IntoIterator<Item = (Partition, u64)>,
) -> PyResult<Bound<'_, PyDict>> {
    let offset_dict = PyDict::new(py);
    for (partition, number) in source {
        offset_dict.set_item(TopicPartition(partition), number)?;
    }
    Ok(offset_dict)
}

/// A partition argument: a `TopicPartition` or a partition number.
pub(crate) struct PartitionArg(pub(crate) PartitionRef);

impl<'py> FromPyObject<'_, 'py> for PartitionArg {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if let Ok(partition) = value.cast::<TopicPartition>() {
            return Ok(Self(PartitionRef::Full(partition.get().0.clone())));
        }
        let Some(number) = integer(&value) else {
            let name = type_name(&value);
            return Err(PyTypeError::new_err(format!(
                "a partition must be a TopicPartition or its number, not {name}"
            )));
        };
        Ok(Self(PartitionRef::Number(number.extract::<Unsigned<u32>>()?.0)))
    }
}

/// An argument that is one partition or an iterable of partitions.
pub(crate) struct PartitionsArg(pub(crate) Vec<PartitionRef>);

impl<'py> FromPyObject<'_, 'py> for PartitionsArg {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        // Check for a single partition first, because `TopicPartition` is itself iterable.
        if value.is_instance_of::<TopicPartition>() || value.is_instance_of::<PyInt>() {
            return Ok(Self(vec![value.extract::<PartitionArg>()?.0]));
        }
        let rejection = || {
            PyTypeError::new_err(format!(
                "partitions must be a TopicPartition or its number, or an iterable of those, not {}",
                type_name(&value)
            ))
        };
        // Reject iterables that are not collections of partitions: bytes yield ints, a str yields characters, and
        // iterating over a consumer would block.
        let is_string = value.is_instance_of::<PyBytes>()
            || value.is_instance_of::<PyByteArray>()
            || value.is_instance_of::<PyString>();
        if is_string || is_consumer(&value) {
            return Err(rejection());
        }

        let entries = match value.try_iter() {
            // Try `__index__` only now, because arrays have that method too.
            Err(error) if error.is_instance_of::<PyTypeError>(value.py()) => {
                let number = integer(&value).ok_or_else(rejection)?;
                return Ok(Self(vec![number.extract::<PartitionArg>()?.0]));
            }
            other => other?,
        };
        entries.map(|entry| Ok(entry?.extract::<PartitionArg>()?.0)).collect::<PyResult<_>>().map(Self)
    }
}

/// An argument that is one topic name or an iterable of names.
pub(crate) struct TopicsArg(pub(crate) Vec<String>);

impl<'py> FromPyObject<'_, 'py> for TopicsArg {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        // Iterating over a str would yield its characters.
        if value.is_instance_of::<PyString>() {
            return Ok(Self(vec![value.extract()?]));
        }
        let rejection = |entry: &Bound<'py, PyAny>| {
            let message = format!("topics must be a str or an iterable of str, not {}", type_name(entry));
            PyTypeError::new_err(message)
        };
        let entries = match value.try_iter() {
            // Reject `bytes` before iterating, or the error would name `int`, the type of its items.
            Ok(_) if value.is_instance_of::<PyBytes>() => return Err(rejection(&value)),
            Err(error) if error.is_instance_of::<PyTypeError>(value.py()) => return Err(rejection(&value)),
            other => other?,
        };
        let name = |entry: PyResult<Bound<'py, PyAny>>| {
            let entry = entry?;
            if entry.is_instance_of::<PyString>() { entry.extract() } else { Err(rejection(&entry)) }
        };
        entries.map(name).collect::<PyResult<_>>().map(Self)
    }
}

/// The argument of `assign`: partitions with optional start offsets.
pub(crate) struct AssignmentArg(pub(crate) Vec<(PartitionRef, Option<u64>)>);

impl<'py> FromPyObject<'_, 'py> for AssignmentArg {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if let Ok(offsets) = value.cast::<PyMapping>() {
            let start = |(partition, offset): (Bound<'py, PyAny>, Bound<'py, PyAny>)| {
                let offset = offset.extract::<Option<Unsigned<u64>>>()?.map(|offset| offset.0);
                Ok((partition.extract::<PartitionArg>()?.0, offset))
            };
            return entries(&offsets, start).map(Self);
        }
        let several = value.extract::<PartitionsArg>()?;
        Ok(Self(several.0.into_iter().map(|named| (named, None)).collect()))
    }
}

/// Converts a mapping from partitions to offsets. Returns `None` if the value is not a mapping.
pub(crate) fn offsets(value: &Bound<'_, PyAny>) -> PyResult<Option<Vec<(PartitionRef, u64)>>> {
    let Ok(offsets) = value.cast::<PyMapping>() else { return Ok(None) };
    let offsets = entries(offsets, |(partition, offset)| {
        let PartitionArg(partition) = partition.extract()?;
        let Unsigned(offset) = offset.extract()?;
        Ok((partition, offset))
    })?;
    Ok(Some(offsets))
}

fn entries<'py, T>(
    mapping: &Bound<'py, PyMapping>,
    entry: impl Fn((Bound<'py, PyAny>, Bound<'py, PyAny>)) -> PyResult<T>,
) -> PyResult<Vec<T>> {
    mapping.items()?.iter().map(|item| entry(item.extract()?)).collect()
}
