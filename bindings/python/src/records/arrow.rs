//! Exports batches through the Arrow PyCapsule interface, which pyarrow, Polars, DuckDB and pandas accept. None of them
//! is a dependency.

use std::sync::{Arc, LazyLock};

use arrow_array::builder::StringBuilder;
use arrow_array::ffi::{FFI_ArrowArray, to_ffi};
use arrow_array::ffi_stream::FFI_ArrowArrayStream;
use arrow_array::{
    Array, ArrayRef, BinaryArray, BinaryViewArray, Int32Array, Int64Array, RecordBatch, RecordBatchIterator,
    StringArray, StructArray,
};
use arrow_buffer::{Buffer, OffsetBuffer, ScalarBuffer};
use arrow_schema::{ArrowError, DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use cursus_consumer::Batch;
use cursus_consumer::driver::{FramePart, parts};
use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use pyo3::types::PyCapsule;

use super::detail_columns::DetailColumns;

/// Whether the Arrow export copies keys and values, or refers to them in the fetch responses.
#[derive(Clone, Copy)]
pub(crate) enum ExportMode {
    /// Keys and values are copied into new buffers.
    Copied,
    /// Exported without copying, as views into the fetch responses, which stay in memory while the views exist.
    Viewed,
}

/// A batch as Arrow data: topic, partition, offset, key and value.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Columns {
    pub(crate) batch: Batch,
    pub(crate) data: ExportMode,
    pub(crate) details: DetailColumns,
}

#[pymethods]
impl Columns {
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_array__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<(Bound<'py, PyCapsule>, Bound<'py, PyCapsule>)> {
        let _ = requested_schema;
        array(py, &self.batch, self.data, &self.details)
    }

    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema;
        stream(py, &self.batch, self.data, &self.details)
    }
}

/// Exports the batch as a schema capsule and a struct array capsule.
pub(crate) fn array<'py>(
    py: Python<'py>,
    batch: &Batch,
    data: ExportMode,
    details: &DetailColumns,
) -> PyResult<(Bound<'py, PyCapsule>, Bound<'py, PyCapsule>)> {
    let exported = py.detach(|| {
        let columns = columns(batch, data, details)?;
        to_ffi(&StructArray::from(columns).into_data())
    });
    let (array, schema): (FFI_ArrowArray, _) = exported.map_err(|error| too_large(&error))?;

    let schema = PyCapsule::new_with_value(py, schema, c"arrow_schema")?;
    let array = PyCapsule::new_with_value(py, array, c"arrow_array")?;
    Ok((schema, array))
}

/// Exports the batch as a stream that contains one record batch.
pub(crate) fn stream<'py>(
    py: Python<'py>,
    batch: &Batch,
    data: ExportMode,
    details: &DetailColumns,
) -> PyResult<Bound<'py, PyCapsule>> {
    let columns = py.detach(|| columns(batch, data, details)).map_err(|error| too_large(&error))?;
    let schema = columns.schema();
    let stream = FFI_ArrowArrayStream::new(Box::new(RecordBatchIterator::new([Ok(columns)], schema)));
    PyCapsule::new_with_value(py, stream, c"arrow_array_stream")
}

fn too_large(error: &ArrowError) -> PyErr {
    PyOverflowError::new_err(format!(
        "the batch does not fit into one Arrow array: {error}. Slice it, or use columns(copy=False)"
    ))
}

fn columns(batch: &Batch, data: ExportMode, details: &DetailColumns) -> Result<RecordBatch, ArrowError> {
    let parts: Vec<_> = parts(batch).collect();
    let RecordColumns { offsets, keys, values } = match data {
        ExportMode::Copied => copied(&parts, batch.len())?,
        ExportMode::Viewed => viewed(&parts, batch.len())?,
    };
    let mut partitions = Vec::with_capacity(batch.len());
    for part in &parts {
        partitions.extend(std::iter::repeat_n(part.partition().partition.cast_signed(), part.len()));
    }

    let columns: Vec<ArrayRef> = vec![
        Arc::new(topics(&parts)),
        Arc::new(Int32Array::from(partitions)),
        Arc::new(Int64Array::from(offsets)),
        keys,
        values,
    ];
    details.append_to(RecordBatch::try_new(schema(data), columns)?, batch)
}

/// Returns a cached schema. Building it each time would be a large part of the cost of a small batch.
fn schema(data: ExportMode) -> SchemaRef {
    static COPIED: LazyLock<SchemaRef> = LazyLock::new(|| build(DataType::Binary));
    static VIEWED: LazyLock<SchemaRef> = LazyLock::new(|| build(DataType::BinaryView));
    fn build(data: DataType) -> SchemaRef {
        let columns = [
            ("topic", DataType::Utf8),
            ("partition", DataType::Int32),
            ("offset", DataType::Int64),
            ("key", data.clone()),
            ("value", data),
        ];
        Arc::new(Schema::new(columns.map(|(name, kind)| Field::new(name, kind, false)).to_vec()))
    }
    Arc::clone(match data {
        ExportMode::Copied => &COPIED,
        ExportMode::Viewed => &VIEWED,
    })
}

/// Builds the topic column. It is not dictionary-encoded, because each batch would have its own dictionary and an Arrow
/// IPC file allows only one.
fn topics(parts: &[FramePart]) -> StringArray {
    let mut topics = StringBuilder::new();
    for part in parts {
        topics.append_value_n(part.partition().topic.as_str(), part.len());
    }
    topics.finish()
}

/// A builder for a binary column: the concatenated values and the end offset of each.
struct Column {
    bytes: Vec<u8>,
    ends: Vec<i32>,
}

impl Column {
    fn with_capacity(records: usize, bytes: usize) -> Self {
        let mut ends = Vec::with_capacity(records + 1);
        ends.push(0);
        Self { bytes: Vec::with_capacity(bytes), ends }
    }

    #[inline]
    fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        // The cast overflows for a column of 2 GiB or more. That is harmless, because `finish` rejects such a column.
        self.ends.push(self.bytes.len() as i32);
    }

    fn finish(self) -> Result<ArrayRef, ArrowError> {
        let length = self.bytes.len();
        if i32::try_from(length).is_err() {
            return Err(ArrowError::InvalidArgumentError(format!(
                "a column of {length} bytes exceeds the 2 GiB limit"
            )));
        }
        let ends = OffsetBuffer::new(ScalarBuffer::from(self.ends));
        Ok(Arc::new(BinaryArray::try_new(ends, Buffer::from_vec(self.bytes), None)?))
    }
}

/// The columns whose values differ from record to record.
struct RecordColumns {
    offsets: Vec<i64>,
    keys: ArrayRef,
    values: ArrayRef,
}

/// Estimates the total size of the keys and values in a part (consecutive records of one fetch response), assuming
/// that each record has the same encoding overhead as the first one.
fn estimate_bytes(part: &FramePart) -> usize {
    let first = part.encoded(0);
    let last = part.encoded(part.len() - 1);
    let encoded_bytes = last.as_ptr_range().end.addr() - first.as_ptr().addr();

    let layout = part.layout(0);
    let overhead = first.len() - layout.key.len() - layout.value.len();
    encoded_bytes.saturating_sub(overhead.saturating_mul(part.len()))
}

/// Copies offsets, keys and values in a single pass, because cache misses dominate the cost.
fn copied(parts: &[FramePart], records: usize) -> Result<RecordColumns, ArrowError> {
    let first_key_bytes = parts.first().map_or(0, |part| part.layout(0).key.len());
    let estimate = parts.iter().map(estimate_bytes).sum();
    let mut keys = Column::with_capacity(records, (first_key_bytes * records).min(estimate));
    let mut values = Column::with_capacity(records, estimate);
    let mut offsets = Vec::with_capacity(records);

    for part in parts {
        for record in part.records() {
            offsets.push(signed(record.offset())?);
            keys.push(record.key());
            values.push(record.value());
        }
    }
    Ok(RecordColumns { offsets, keys: keys.finish()?, values: values.finish()? })
}

/// Converts an offset to a signed integer, so that subtracting offsets in a data frame cannot wrap around.
fn signed(offset: u64) -> Result<i64, ArrowError> {
    i64::try_from(offset).map_err(|_| ArrowError::InvalidArgumentError(format!("offset {offset} must be below 2**63")))
}

/// Keeps a fetch response (a frame) in memory while an Arrow buffer refers to it.
struct Memory(FramePart);

impl AsRef<[u8]> for Memory {
    fn as_ref(&self) -> &[u8] {
        self.0.memory()
    }
}

/// Encodes one element of a view array. Arrow's own function is never inlined, and installs from source do not optimise it.
fn make_view(bytes: &[u8], buffer: u32, offset: u32) -> u128 {
    let mut view = [0; 16];
    view[..4].copy_from_slice(&(bytes.len() as u32).to_le_bytes());
    if let Some(inline) = view.get_mut(4..4 + bytes.len()) {
        inline.copy_from_slice(bytes);
    } else {
        view[4..8].copy_from_slice(&bytes[..4]);
        view[8..12].copy_from_slice(&buffer.to_le_bytes());
        view[12..].copy_from_slice(&offset.to_le_bytes());
    }
    u128::from_le_bytes(view)
}

fn viewed(parts: &[FramePart], records: usize) -> Result<RecordColumns, ArrowError> {
    let mut frames: Vec<Buffer> = Vec::new();
    let mut keys = Vec::with_capacity(records);
    let mut values = Vec::with_capacity(records);
    let mut offsets = Vec::with_capacity(records);

    for part in parts {
        let memory = part.memory();
        // Consecutive parts often come from the same fetch response, which then needs only one Arrow buffer.
        if frames.last().is_none_or(|last| last.as_ptr() != memory.as_ptr()) {
            frames.push(Buffer::from(Bytes::from_owner(Memory(part.clone()))));
        }
        let frame = frames.len() as u32 - 1;
        for i in 0..part.len() {
            let layout = part.layout(i);
            offsets.push(signed(layout.offset)?);
            let view = |range: std::ops::Range<usize>| make_view(&memory[range.clone()], frame, range.start as u32);
            keys.push(view(layout.key));
            values.push(view(layout.value));
        }
    }

    let array = |views: Vec<u128>| BinaryViewArray::try_new(ScalarBuffer::from(views), frames.clone(), None);
    Ok(RecordColumns { offsets, keys: Arc::new(array(keys)?), values: Arc::new(array(values)?) })
}
