//! `Batch`: an immutable sequence of records.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use cursus_bindings_common::Client;
use cursus_consumer::driver::{pack_batch, unpack_batch as unpack};
use cursus_consumer::{Error, ErrorKind, RecordView};
use pyo3::PyTraverseError;
use pyo3::exceptions::{PyIndexError, PyOverflowError, PyTypeError, PyValueError};
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyCapsule, PyDict, PyList, PyMemoryView, PySlice, PyTuple};

use crate::arguments::type_name;
use crate::arrow::{self, Columns, Data};
use crate::calling::call_python;
use crate::consumer::BaseConsumer;
use crate::deserializers::{Deserializing, Part};
use crate::detail_columns::DetailColumns;
use crate::errors::{OrRaise, invalid_argument};
use crate::group;
use crate::partition::{TopicPartition, numbers};
use crate::record::Record;

/// What one poll returned: an immutable sequence of records, in order per partition, and perhaps empty.
///
/// A slice of it is a batch too, and can be committed. It stays readable after a rebalance and after the consumer is
/// gone; what ends is the right to commit it.
///
/// `Batch(records)` puts one together: of records that one consumer has read, or that you have made for a test.
/// Committing it commits what they allow, each partition up to its furthest record.
///
/// A batch can be pickled as a record can, for a process that works on all of it. What comes back doesn't know its
/// consumer: ask `Consumer.owned`.
#[pyclass(frozen, sequence, weakref, generic, module = "cursus_consumer")]
pub(crate) struct Batch {
    pub(crate) batch: cursus_consumer::Batch,
    /// Who read it, if it came from there as it is. A batch doesn't keep its consumer from being collected.
    client: Option<Weak<Client>>,
    deserializing: Deserializing,
}

impl Batch {
    pub(crate) fn new(batch: cursus_consumer::Batch, client: Weak<Client>, deserializing: Deserializing) -> Self {
        Self { batch, client: Some(client), deserializing }
    }

    /// Records of it, or all of them in other batches.
    fn part(&self, py: Python<'_>, batch: cursus_consumer::Batch) -> Self {
        Self { batch, client: self.client.clone(), deserializing: self.deserializing.clone_ref(py) }
    }

    fn record<'py>(&self, py: Python<'py>, i: usize) -> PyResult<Option<Bound<'py, Record>>> {
        self.batch.get(i).map(|record| Record::made(py, record, &self.deserializing)).transpose()
    }

    /// What of it this consumer may still commit.
    pub(crate) fn owned_by(&self, py: Python<'_>, client: &Arc<Client>) -> PyResult<Self> {
        let owned = client.owned(&self.batch).or_raise(py)?;
        Ok(Self::new(owned, Arc::downgrade(client), self.deserializing.clone_ref(py)))
    }

    /// Every record's key or value, in order.
    fn each<'a, 'py>(
        &'a self,
        py: Python<'py>,
        part: Part,
        field: impl Fn(RecordView<'a>) -> &'a [u8],
    ) -> PyResult<Bound<'py, PyList>> {
        let mut records = self.batch.iter();
        if self.deserializing.of(part).is_some() {
            let all = PyList::empty(py);
            records.try_for_each(|record| all.append(self.deserializing.make(py, part, field(record))?))?;
            return Ok(all);
        }
        // A list wants to know how many there will be.
        let all = (0..self.batch.len()).map(|_| records.next().map_or(&[][..], &field));
        PyList::new(py, all.map(|bytes| PyBytes::new(py, bytes)))
    }

    fn positions<'a>(&'a self, value: &'a Bound<'_, PyAny>) -> impl Iterator<Item = usize> + 'a {
        let wanted = value.cast::<Record>().ok();
        (0..self.batch.len()).filter(move |i| {
            let found = self.batch.get(*i).map(Record::from);
            found.zip(wanted).is_some_and(|(found, wanted)| found == *wanted.get())
        })
    }
}

#[pymethods]
impl Batch {
    #[new]
    #[pyo3(signature = (records, /))]
    fn from_records(py: Python<'_>, records: &Bound<'_, PyAny>) -> PyResult<Self> {
        if records.is_instance_of::<BaseConsumer>() {
            return Err(PyTypeError::new_err("a batch is made of records that were read: a consumer has no last one"));
        }
        let all = call_python(|| records.try_iter()?.collect::<PyResult<Vec<_>>>())?;
        let record = |given: Bound<'_, PyAny>| {
            let refused = |_| PyTypeError::new_err("a batch is made of records: an iterable of Record");
            given.cast_into::<Record>().map(Bound::unbind).map_err(refused)
        };
        let all = all.into_iter().map(record).collect::<PyResult<Vec<_>>>()?;
        let batch = cursus_consumer::Batch::from_records(all.iter().map(|record| &record.get().record));
        let mut deserializing = all.iter().map(|record| Record::deserializing(record.bind(py)));
        let first = deserializing.next().unwrap_or(Deserializing::NOTHING);
        if !deserializing.all(|other| other.is_same(&first)) {
            let message = "records with different deserializers can't be one batch: it has the same for all of them";
            return Err(invalid_argument(py, message));
        }
        Ok(Self { batch: batch.or_raise(py)?, client: None, deserializing: first })
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.deserializing.traverse(&visit)
    }

    fn __len__(&self) -> usize {
        self.batch.len()
    }

    fn __getitem__<'py>(&self, py: Python<'py>, index: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let len = self.batch.len();
        if let Ok(slice) = index.cast::<PySlice>() {
            let range = slice.indices(len.cast_signed())?;
            let indices = (0..range.slicelength).map(|i| (range.start + i.cast_signed() * range.step).cast_unsigned());
            return Ok(Bound::new(py, self.part(py, self.batch.select(indices)))?.into_any());
        }
        let index: isize = call_python(|| index.extract()).map_err(|error: PyErr| {
            if error.is_instance_of::<PyTypeError>(py) {
                PyTypeError::new_err(format!("a batch's indices are ints or slices, not {}", type_name(index)))
            } else if error.is_instance_of::<PyOverflowError>(py) {
                PyIndexError::new_err("the index is out of range")
            } else {
                error
            }
        })?;
        let index = if index < 0 { index + len.cast_signed() } else { index };
        let record = usize::try_from(index).map_or(Ok(None), |index| self.record(py, index))?;
        let none = || PyIndexError::new_err(format!("the batch has {len} records"));
        Ok(record.ok_or_else(none)?.into_any())
    }

    fn __iter__(slf: Bound<'_, Self>) -> BatchIterator {
        BatchIterator { batch: slf.unbind(), next: AtomicUsize::new(0) }
    }

    /// Return the position of the first record that equals `value`.
    #[pyo3(signature = (value, start=None, stop=None), text_signature = "($self, value, start=0, stop=None)")]
    fn index(
        &self,
        value: &Bound<'_, PyAny>,
        start: Option<Bound<'_, PyAny>>,
        stop: Option<Bound<'_, PyAny>>,
    ) -> PyResult<usize> {
        // However large they are: a slice takes what any sequence does.
        let slice = value.py().get_type::<PySlice>().call1((start, stop))?.cast_into::<PySlice>()?;
        let range = slice.indices(self.batch.len().cast_signed())?;
        let range = range.start..range.stop;
        let found = self.positions(value).find(|i| range.contains(&i.cast_signed()));
        found.ok_or_else(|| PyValueError::new_err("the record is not in the batch"))
    }

    /// Count the records that equal `value`.
    fn count(&self, value: &Bound<'_, PyAny>) -> usize {
        self.positions(value).count()
    }

    /// Return every record's value, in order.
    ///
    /// It takes a fraction of what going through the records takes: there is no object for each.
    fn values<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.each(py, Part::Value, |record| record.value())
    }

    /// Return every record's key, in order; empty where there is none.
    fn keys<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.each(py, Part::Key, |record| record.key())
    }

    /// Every record's offset, in order: a sequence, and an array of 64-bit integers for numpy, without a copy.
    ///
    /// It is made when it is asked for. Where the batch is of several partitions, ask those of `by_partition`.
    #[getter]
    fn offsets<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let offsets = PyBytes::new_with(py, self.batch.len() * 8, |to| {
            for (record, to) in self.batch.iter().zip(to.chunks_exact_mut(8)) {
                let offset = i64::try_from(record.offset());
                let offset =
                    offset.map_err(|_| PyOverflowError::new_err("an offset isn't below 2**63: ask the records"))?;
                to.copy_from_slice(&offset.to_ne_bytes());
            }
            Ok(())
        })?;
        PyMemoryView::from(&offsets)?.call_method1("cast", ("q",))
    }

    /// Return the same records, each partition's by itself: batches that can be committed one by one.
    fn by_partition<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let by_partition = PyDict::new(py);
        for (partition, batch) in self.batch.by_partition() {
            by_partition.set_item(TopicPartition(partition), self.part(py, batch))?;
        }
        Ok(by_partition)
    }

    /// Return the batch as Arrow data and nothing else: `polars.DataFrame(batch.columns())`.
    ///
    /// Some libraries take the batch itself for a list of objects; all of them take this. Without `copy`, keys and
    /// values stay where they are: they are of the type `binary_view`, which not every library knows, and keep the
    /// memory of whole frames, up to some MiB each, for as long as the data lives.
    ///
    /// `details` appends nullable columns for the fields of `RecordDetails`: True for all, or a list of their names.
    /// These columns are always copied.
    #[pyo3(
        signature = (*, copy=true, details=DetailColumns::default()),
        text_signature = "($self, *, copy=True, details=False)"
    )]
    fn columns(&self, copy: bool, details: DetailColumns) -> Columns {
        Columns { batch: self.batch.clone(), data: if copy { Data::Copied } else { Data::Viewed }, details }
    }

    /// Give the batch to a library that takes Arrow data: `pyarrow.record_batch(batch)`, for one.
    ///
    /// The columns are topic, partition, offset, key and value; each of them is made at once, with one copy. Which
    /// schema is wanted isn't looked at: who wants another casts.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_array__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<(Bound<'py, PyCapsule>, Bound<'py, PyCapsule>)> {
        let _ = requested_schema;
        arrow::array(py, &self.batch, Data::Copied, &DetailColumns::default())
    }

    /// Give the same as a stream, for DuckDB and `pandas.DataFrame.from_arrow(batch)` among others.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema;
        arrow::stream(py, &self.batch, Data::Copied, &DetailColumns::default())
    }

    /// Return what committing this batch commits: partition by partition, the offset after the last record.
    fn next_offsets<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        numbers(py, self.batch.next_offsets())
    }

    /// Return who read these records: what a transaction that commits their offsets has to name.
    ///
    /// The broker refuses it once a rebalance has come, as it refuses a commit. None for an empty batch, for one that
    /// was read without a group, and for one that was put together: ask the batch that `poll` returned.
    fn group_metadata<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.batch.group_metadata().map(|metadata| group::metadata(py, metadata)).transpose()
    }

    /// Return the records that may still be committed: of partitions whose assignment hasn't ended since.
    ///
    /// Raises `InvalidStateError` for a batch that was put together, which doesn't know its consumer: ask
    /// `Consumer.owned`.
    fn owned(&self, py: Python<'_>) -> PyResult<Self> {
        let Some(client) = &self.client else {
            let message = "this batch was put together and doesn't know its consumer: ask consumer.owned(batch)";
            return Err(Error::new(ErrorKind::InvalidState, message)).or_raise(py);
        };
        match client.upgrade() {
            Some(client) => self.owned_by(py, &client),
            // Nobody is left who could commit anything.
            None => Ok(self.part(py, cursus_consumer::Batch::default())),
        }
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        let unpack = py.import("cursus_consumer._native")?.getattr("_unpack_batch")?;
        Ok((unpack, self.deserializing.pickled(PyBytes::new(py, &pack_batch(&self.batch)))?))
    }

    fn __repr__(&self) -> String {
        let partitions: Vec<_> = self.batch.partitions().iter().map(ToString::to_string).collect();
        match (self.batch.len(), partitions.is_empty()) {
            (_, true) => "<Batch, empty>".to_owned(),
            (1, _) => format!("<Batch of 1 record from {}>", partitions.join(", ")),
            (len, _) => format!("<Batch of {len} records from {}>", partitions.join(", ")),
        }
    }
}

/// Return the batch that pickling one has made these bytes of.
#[pyfunction]
#[pyo3(
    name = "_unpack_batch",
    signature = (packed, key_deserializer=None, value_deserializer=None, /)
)]
pub(crate) fn unpack_batch(
    py: Python<'_>,
    packed: &[u8],
    key_deserializer: Option<Bound<'_, PyAny>>,
    value_deserializer: Option<Bound<'_, PyAny>>,
) -> PyResult<Batch> {
    let deserializing = Deserializing::new(key_deserializer, value_deserializer)?;
    Ok(Batch { batch: unpack(packed).or_raise(py)?, client: None, deserializing })
}

/// Goes through a batch.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct BatchIterator {
    batch: Py<Batch>,
    next: AtomicUsize,
}

#[pymethods]
impl BatchIterator {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        self.batch.get().record(py, self.next.fetch_add(1, Ordering::Relaxed))
    }

    fn __length_hint__(&self) -> usize {
        self.batch.get().batch.len().saturating_sub(self.next.load(Ordering::Relaxed))
    }
}
