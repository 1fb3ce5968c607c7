//! `Batch`: an immutable sequence of records.

use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use cursus_bindings_common::Client;
use cursus_consumer::driver::FramePart;
use cursus_consumer::{Error, ErrorKind, RecordView};
use pyo3::PyTraverseError;
use pyo3::exceptions::{PyIndexError, PyOverflowError, PyTypeError, PyValueError};
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyCapsule, PyDict, PyList, PyMemoryView, PySlice, PyTuple};

use super::arrow::{self, Columns, ExportMode};
use super::deserializers::{DeserializersRef, Part};
use super::detail_columns::DetailColumns;
use super::frames::SharedPart;
use super::record::{Record, are_equal};
use crate::convert::arguments::is_consumer;
use crate::convert::group;
use crate::convert::partition::{TopicPartition, offset_dict};
use crate::interop::errors::{OrRaise, invalid_argument};
use crate::interop::gil_lock::GilLock;
use crate::interop::interpreter::type_name;

/// An immutable sequence of records, ordered within each partition. `poll` returns one, which may be empty.
///
/// A slice such as `batch[:10]` is also a batch and can be committed. A batch stays readable after its partitions are
/// revoked or the consumer is closed, but can then no longer be committed.
///
/// `Batch(records)` builds a batch from the records of one consumer, or from records constructed for a test. Committing
/// it is the same as committing a list of those records.
///
/// Each pass over a batch creates new records, which run the deserializers again. A change to one record's value
/// therefore affects neither the next pass nor `values()`. To keep such changes, keep the records: `list(batch)`.
///
/// A batch can be pickled if its deserializers can, for example for a worker process. An unpickled batch has no
/// reference to its consumer, so use `Consumer.owned` instead of `Batch.owned`.
#[pyclass(frozen, sequence, weakref, generic, module = "cursus_consumer")]
pub(crate) struct Batch {
    pub(crate) batch: Contents,
    /// The consumer that returned the batch, if any. Weak, so that a batch does not keep its consumer alive.
    client: Option<Weak<Client>>,
    deserializers: DeserializersRef,
}

/// The records of a [`Batch`]. Any access shows that the application has received them.
pub(crate) struct Contents {
    records: cursus_consumer::Batch,
    /// A poll or a loop has returned the records, and nothing has looked at them yet.
    is_unseen: AtomicBool,
    /// The part that has the last record returned, and the indices of its records in the batch.
    last_part: GilLock<Option<(SharedPart, Range<usize>)>>,
}

impl Contents {
    /// Returns the part that has record `i`, and the record's index in it.
    #[inline]
    fn locate(&self, py: Python<'_>, i: usize) -> Option<(SharedPart, usize)> {
        let records: &cursus_consumer::Batch = self;
        self.last_part.with(py, |last| {
            if last.as_ref().is_none_or(|(_, indices)| !indices.contains(&i)) {
                let (part, start) = FramePart::of_batch(records, i)?;
                let indices = start..start + part.len();
                *last = Some((SharedPart::of_batch(py, part), indices));
            }
            last.as_ref().map(|(part, indices)| (part.clone(), i - indices.start))
        })
    }
}

impl From<cursus_consumer::Batch> for Contents {
    fn from(records: cursus_consumer::Batch) -> Self {
        Self { records, is_unseen: AtomicBool::new(false), last_part: GilLock::default() }
    }
}

impl Deref for Contents {
    type Target = cursus_consumer::Batch;

    fn deref(&self) -> &Self::Target {
        self.is_unseen.store(false, Ordering::Relaxed);
        &self.records
    }
}

/// Python checks for signals between the return of `poll` and the assignment of its result, and discards the batch if a
/// handler raises there. Its records must then come again. A program that discards a batch by itself has no exception
/// in flight.
impl Drop for Batch {
    fn drop(&mut self) {
        if *self.batch.is_unseen.get_mut()
            && Python::attach(PyErr::occurred)
            && let Some(client) = self.client.as_ref().and_then(Weak::upgrade)
            && let Ok(driver) = client.driver()
        {
            driver.requeue(&self.batch);
        }
    }
}

impl Batch {
    pub(crate) fn new(batch: cursus_consumer::Batch, client: Weak<Client>, deserializers: DeserializersRef) -> Self {
        Self { batch: batch.into(), client: Some(client), deserializers }
    }

    /// Marks the result of a poll or a loop's step, which an interrupt may yet keep from the application.
    pub(crate) fn unseen(mut self) -> Self {
        *self.batch.is_unseen.get_mut() = true;
        self
    }

    /// Wraps a subset of this batch, keeping its consumer and deserializers.
    fn subset(&self, py: Python<'_>, batch: cursus_consumer::Batch) -> Self {
        Self { batch: batch.into(), client: self.client.clone(), deserializers: self.deserializers.clone_ref(py) }
    }

    fn record<'py>(&self, py: Python<'py>, i: usize) -> PyResult<Option<Bound<'py, Record>>> {
        let Some((part, index)) = self.batch.locate(py, i) else { return Ok(None) };
        Record::of_part(py, part, index, &self.deserializers).map(Some)
    }

    /// Returns the records that `client` can still commit.
    pub(crate) fn owned_by(&self, py: Python<'_>, client: &Arc<Client>) -> PyResult<Self> {
        let owned = client.owned(&self.batch).or_raise(py)?;
        Ok(Self::new(owned, Arc::downgrade(client), self.deserializers.clone_ref(py)))
    }

    /// Builds a list of all keys or all values, in order.
    fn collect_field<'a, 'py>(
        &'a self,
        py: Python<'py>,
        part: Part,
        field: impl Fn(RecordView<'a>) -> &'a [u8],
    ) -> PyResult<Bound<'py, PyList>> {
        let mut records = self.batch.iter();
        if self.deserializers.get(part).is_some() {
            let all = PyList::empty(py);
            for record in records {
                all.append(self.deserializers.apply(part, PyBytes::new(py, field(record)))?)?;
            }
            return Ok(all);
        }

        // `PyList::new` needs an iterator of known length.
        let all = (0..self.batch.len()).map(|_| records.next().map_or(&[][..], &field));
        PyList::new(py, all.map(|bytes| PyBytes::new(py, bytes)))
    }

    fn positions<'a>(&'a self, value: &'a Bound<'_, PyAny>) -> impl Iterator<Item = usize> + 'a {
        let wanted = value.cast::<Record>().ok().map(|wanted| wanted.get().record(value.py()));
        let is_wanted = move |found| wanted.as_ref().is_some_and(|wanted| are_equal(found, wanted.view()));
        self.batch.iter().enumerate().filter_map(move |(i, found)| is_wanted(found).then_some(i))
    }
}

#[pymethods]
impl Batch {
    #[new]
    #[pyo3(signature = (records, /))]
    fn from_records(py: Python<'_>, records: &Bound<'_, PyAny>) -> PyResult<Self> {
        if is_consumer(records) {
            return Err(PyTypeError::new_err(
                "cannot build a batch from a consumer: pass an iterable of records, or call the consumer's poll() to get a batch",
            ));
        }

        let all = records.try_iter()?.collect::<PyResult<Vec<_>>>()?;
        let record = |entry: Bound<'_, PyAny>| {
            let rejection = |_| PyTypeError::new_err("records must be an iterable of Record");
            entry.cast_into::<Record>().map(Bound::unbind).map_err(rejection)
        };
        let all = all.into_iter().map(record).collect::<PyResult<Vec<_>>>()?;
        let records: Vec<_> = all.iter().map(|record| record.get().record(py)).collect();
        let batch = cursus_consumer::Batch::from_records(&records);

        let mut deserializers = all.iter().map(|record| Record::deserializers(record.bind(py)));
        let first = deserializers.next().unwrap_or(DeserializersRef::NONE);
        if !deserializers.all(|other| other.is_same(&first)) {
            let message = "cannot build a batch from records with different deserializers: build a separate batch for each set of deserializers";
            return Err(invalid_argument(py, message));
        }
        Ok(Self { batch: batch.or_raise(py)?.into(), client: None, deserializers: first })
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.deserializers.traverse(&visit)
    }

    fn __len__(&self) -> usize {
        self.batch.len()
    }

    fn __getitem__<'py>(&self, py: Python<'py>, index: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let len = self.batch.len();
        if let Ok(slice) = index.cast::<PySlice>() {
            let range = slice.indices(len.cast_signed())?;
            let indices = (0..range.slicelength).map(|i| (range.start + i.cast_signed() * range.step).cast_unsigned());
            let selected = self.subset(py, self.batch.select(indices));
            return Ok(Bound::new(py, selected)?.into_any());
        }

        let index: isize = index.extract().map_err(|error: PyErr| {
            if error.is_instance_of::<PyTypeError>(py) {
                PyTypeError::new_err(format!("batch indices must be ints or slices, not {}", type_name(index)))
            } else if error.is_instance_of::<PyOverflowError>(py) {
                PyIndexError::new_err(format!("the index is out of range: the batch has {len} records"))
            } else {
                error
            }
        })?;
        let index = if index < 0 { index + len.cast_signed() } else { index };
        if let Ok(index) = usize::try_from(index)
            && let Some(record) = self.record(py, index)?
        {
            return Ok(record.into_any());
        }
        Err(PyIndexError::new_err(format!("index out of range: the batch has {len} records")))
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
        // Convert `start` and `stop` through a Python `slice`, which clamps arbitrarily large bounds like `list.index`.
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
    /// This is much faster than iterating, because it creates no `Record` objects.
    fn values<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.collect_field(py, Part::Value, |record| record.value())
    }

    /// Return every record's key, in order. A record without a key has an empty one.
    fn keys<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self.collect_field(py, Part::Key, |record| record.key())
    }

    /// Every record's offset, in order, as a memoryview of 64-bit integers that NumPy can use without copying.
    ///
    /// It is built on each access. For the offsets of one partition, use `by_partition` first.
    #[getter]
    fn offsets<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let offsets = PyBytes::new_with(py, self.batch.len() * 8, |to| {
            for (record, to) in self.batch.iter().zip(to.as_chunks_mut::<8>().0) {
                let Ok(offset) = i64::try_from(record.offset()) else {
                    return Err(PyOverflowError::new_err(
                        "an offset of 2**63 or more does not fit a signed 64-bit column: read each Record.offset instead",
                    ));
                };
                to.copy_from_slice(&offset.to_ne_bytes());
            }
            Ok(())
        })?;
        PyMemoryView::from(&offsets)?.call_method1("cast", ("q",))
    }

    /// Split the batch into one batch per partition. Each can be committed separately.
    fn by_partition<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let by_partition = PyDict::new(py);
        for (partition, batch) in self.batch.by_partition() {
            by_partition.set_item(TopicPartition(partition), self.subset(py, batch))?;
        }
        Ok(by_partition)
    }

    /// Return the batch as an Arrow-only object: `polars.DataFrame(batch.columns())`.
    ///
    /// Use this for libraries that would treat the batch itself as a list of objects. With `copy=False`, keys and
    /// values have the type `binary_view`, which not every library supports, and keep whole fetch responses of up to
    /// several MiB each in memory. Serializing such columns, as to Arrow IPC, writes those whole responses, including
    /// the data of other records.
    ///
    /// `details` appends nullable columns for the fields of `RecordDetails`: True for all, or a list of their names.
    /// These columns are always copied.
    #[pyo3(
        signature = (*, copy=true, details=DetailColumns::default()),
        text_signature = "($self, *, copy=True, details=False)"
    )]
    fn columns(&self, copy: bool, details: DetailColumns) -> Columns {
        let data = if copy { ExportMode::Copied } else { ExportMode::Viewed };
        Columns { batch: self.batch.clone(), data, details }
    }

    /// Export the batch as an Arrow array, for example to `pyarrow.record_batch(batch)`.
    ///
    /// The columns are topic, partition, offset, key and value. The data is copied once. `requested_schema` is ignored,
    /// so cast the result if you need other types.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_array__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<(Bound<'py, PyCapsule>, Bound<'py, PyCapsule>)> {
        let _ = requested_schema;
        arrow::array(py, &self.batch, ExportMode::Copied, &DetailColumns::default())
    }

    /// Export the batch as an Arrow stream, for example to DuckDB or `pandas.DataFrame.from_arrow(batch)`.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema;
        arrow::stream(py, &self.batch, ExportMode::Copied, &DetailColumns::default())
    }

    /// Return the offsets that committing this batch would commit: the last offset plus one, per partition.
    fn next_offsets<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        offset_dict(py, self.batch.next_offsets())
    }

    /// Return the group membership under which these records were read, for a transactional offset commit.
    ///
    /// After a rebalance, the broker rejects a commit with this membership. Returns None if the batch is empty, was
    /// read without a group, or was built with `Batch(records)`.
    ///
    /// For a batch of several topics, the result's `topic` is empty. Raises `InvalidStateError` if one transaction
    /// cannot cover those topics. Commit each part of `by_partition` in its own transaction then.
    fn group_metadata<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Some(metadata) = self.batch.group_metadata().or_raise(py)? else { return Ok(None) };
        group::metadata(py, metadata).map(Some)
    }

    /// Return the records that can still be committed, because their partitions have not been revoked.
    ///
    /// Raises `InvalidStateError` for a constructed or unpickled batch. Use `Consumer.owned` for those.
    fn owned(&self, py: Python<'_>) -> PyResult<Self> {
        let Some(client) = &self.client else {
            let message = "a constructed or unpickled batch has no consumer: use consumer.owned(batch)";
            return Err(Error::new(ErrorKind::InvalidState, message)).or_raise(py);
        };
        match client.upgrade() {
            Some(client) => self.owned_by(py, &client),
            // The consumer is gone, so nothing can be committed.
            None => Ok(self.subset(py, cursus_consumer::Batch::default())),
        }
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<(Bound<'py, PyAny>, Bound<'py, PyTuple>)> {
        let unpack = py.import("cursus_consumer._native")?.getattr("_unpack_batch")?;
        let packed = PyBytes::new(py, &self.batch.pack());
        Ok((unpack, self.deserializers.pickled(packed)?))
    }

    fn __repr__(&self) -> String {
        let partitions: Vec<_> = self.batch.partitions().iter().map(ToString::to_string).collect();
        if partitions.is_empty() {
            return "<Batch, empty>".to_owned();
        }
        match self.batch.len() {
            1 => format!("<Batch of 1 record from {}>", partitions.join(", ")),
            len => format!("<Batch of {len} records from {}>", partitions.join(", ")),
        }
    }
}

/// Unpickle a batch.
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
    let deserializers = DeserializersRef::new(key_deserializer, value_deserializer)?;
    Ok(Batch { batch: cursus_consumer::Batch::unpack(packed).or_raise(py)?.into(), client: None, deserializers })
}

/// An iterator over the records of a batch.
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
        let index = self.next.fetch_add(1, Ordering::Relaxed);
        self.batch.get().record(py, index)
    }

    fn __length_hint__(&self) -> usize {
        self.batch.get().batch.len().saturating_sub(self.next.load(Ordering::Relaxed))
    }
}
