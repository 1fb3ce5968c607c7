//! The opt-in Arrow columns for the optional fields of records.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, Int16Array, Int64Array, LargeBinaryArray, LargeStringArray, RecordBatch, UInt32Array, UInt64Array,
};
use arrow_schema::{ArrowError, Schema};
use cursus_bindings_common::details::{FIELDS, Field, Getter};
use cursus_consumer::{Batch, RecordDetails};
use pyo3::prelude::*;

use crate::interop::errors::invalid_argument;

/// The fields selected by the `details` argument.
#[derive(Default)]
pub(crate) struct DetailColumns(Vec<&'static Field>);

impl<'py> FromPyObject<'_, 'py> for DetailColumns {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        if let Ok(all) = value.extract::<bool>() {
            return Ok(if all { Self(FIELDS.iter().collect()) } else { Self::default() });
        }
        let names = match value.extract::<String>() {
            Ok(name) => vec![name],
            Err(_) => value.extract::<Vec<String>>()?,
        };

        let mut selected: Vec<&Field> = Vec::new();
        for name in names {
            let Some(field) = FIELDS.iter().find(|field| field.name == name) else {
                let known: Vec<_> = FIELDS.iter().map(|field| field.name).collect();
                let message = format!("unknown field {name:?} in details: choose from {}", known.join(", "));
                return Err(invalid_argument(value.py(), message));
            };
            if selected.iter().all(|field| field.name != name) {
                selected.push(field);
            }
        }
        Ok(Self(selected))
    }
}

impl DetailColumns {
    /// Appends the selected columns to the default columns of `batch`.
    pub(crate) fn append_to(&self, default: RecordBatch, batch: &Batch) -> Result<RecordBatch, ArrowError> {
        if self.0.is_empty() {
            return Ok(default);
        }
        let details: Vec<_> = batch.iter().map(|record| record.details()).collect();
        let mut fields = default.schema().fields().to_vec();
        let mut columns = default.columns().to_vec();
        for field in &self.0 {
            let column = column(field.getter, &details);
            fields.push(Arc::new(arrow_schema::Field::new(field.name, column.data_type().clone(), true)));
            columns.push(column);
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
    }
}

/// Builds the column of one optional field. Text and bytes use Arrow's large types, whose 64-bit offsets no batch can
/// overflow.
fn column(getter: Getter, details: &[RecordDetails<'_>]) -> ArrayRef {
    let rows = details.iter();
    match getter {
        Getter::Text(get) => {
            Arc::new(rows.map(|row| get(row).map(String::from_utf8_lossy)).collect::<LargeStringArray>())
        }
        Getter::Bytes(get) => Arc::new(rows.map(get).collect::<LargeBinaryArray>()),
        Getter::I16(get) => Arc::new(rows.map(get).collect::<Int16Array>()),
        Getter::U32(get) => Arc::new(rows.map(get).collect::<UInt32Array>()),
        Getter::I64(get) => Arc::new(rows.map(get).collect::<Int64Array>()),
        Getter::U64(get) => Arc::new(rows.map(get).collect::<UInt64Array>()),
    }
}
