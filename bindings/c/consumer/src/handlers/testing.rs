//! Constructs the arguments of a handler, for unit tests.

use std::sync::atomic::Ordering::Relaxed;

use cursus_bindings_common::details::with_details;
use cursus_c_pointers::{Array, Count, Out, Required as _, Text};
use cursus_consumer::settings::Spelling;
use cursus_consumer::{Batch, Error, ErrorKind, Record, Topic, TopicPartition};

use super::call::cursus_call_t;
use super::call_source::CallSource;
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};
use crate::values::record::cursus_batch_t;

/// A field of a record that a test constructs.
#[repr(C)]
pub struct cursus_field_t<'a> {
    /// "key", "value", or the name of an optional field, such as "event_type" for `cursus_record_event_type`.
    pub name: Text<'a>,
    /// The field's bytes, or the decimal digits of a number.
    pub data: Array<'a, u8>,
    /// The length of `data` in bytes.
    pub length: Count<'a>,
}

/// Create a batch of one record with copies of `count` fields, to test a handler. It cannot be committed. The caller
/// must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_record_new<'a>(
    topic: Text<'_>,
    partition: u32,
    offset: u64,
    fields: Array<'a, cursus_field_t<'_>>,
    count: Count<'a>,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let batch = batch.cleared("batch")?;
        let topic = Topic::new(topic.required("topic")?)
            .map_err(|problem| Error::new(ErrorKind::InvalidArgument, problem.to_string()))?;

        let mut key: &[u8] = &[];
        let mut value: &[u8] = &[];
        let mut details = Vec::new();
        for field in fields.required(count, "fields")? {
            let data = field.data.required(field.length, "a field's data")?;
            match field.name.required("a field's name")? {
                "key" => key = data,
                "value" => value = data,
                name => details.push((name, data)),
            }
        }

        let record = Record::new(TopicPartition::new(topic, partition), offset, key, value)?;
        let record = with_details(record, &details, Spelling::Snake)?;
        batch.put(Some(Box::new(Batch::from_records(&[record])?.into())));
        Ok(())
    })
}

/// Create the context of a call for the records in `batch`, to test a handler. `attempt` starts at 1. A cancelled call
/// has the reason `CURSUS_ERR_TIMED_OUT`. The caller must free the context with `cursus_test_call_free`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_new(
    batch: Option<&cursus_batch_t>,
    attempt: u32,
    is_cancelled: bool,
    call: Out<'_, Option<Box<cursus_call_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let call = call.cleared("call")?;
        let batch = batch.required("batch")?.batch().clone();
        if attempt == 0 {
            return Err(Error::new(ErrorKind::InvalidArgument, "attempt=0 is not accepted: it must be 1 or more"));
        }
        let source = CallSource::Test { batch, attempt, is_cancelled, waited_ms: 0.into() };
        call.put(Some(Box::new(cursus_call_t::new(source))));
        Ok(())
    })
}

/// Set what `cursus_call_waited_ms` returns for a context from `cursus_test_call_new`. It is 0 at first.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_set_waited_ms(
    call: Option<&cursus_call_t>,
    value: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let CallSource::Test { waited_ms, .. } = &call.required("call")?.source else {
            let message = "the call belongs to a run: pass one from cursus_test_call_new";
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        };
        let Ok(value) = u64::try_from(value) else {
            let message = format!("waited_ms={value} is not accepted: it must be 0 or more");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        };
        waited_ms.store(value, Relaxed);
        Ok(())
    })
}

/// Free the result of `cursus_test_call_new`. Never pass the context that a run gave to a handler. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_test_call_free(call: Option<Box<cursus_call_t>>) {
    or_on_panic((), || drop(call));
}
