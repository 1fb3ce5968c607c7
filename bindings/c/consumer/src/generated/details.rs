//! The optional fields of a record. Generated from the core's tables by `make generate`. Do not edit.

use cursus_c_pointers::{Out, cursus_bytes_t};

use crate::values::{batch::detail, record::cursus_batch_t};

/// The producer's event time, in a unit that the producer chooses. Current brokers do not store it.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_timestamp(batch: Option<&cursus_batch_t>, i: usize, value: Out<'_, i64>) -> bool {
    detail(batch, i, value, |details| details.timestamp)
}

/// The id of the producer.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_producer_id(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.producer_id)
}

/// The producer's sequence number.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_sequence(batch: Option<&cursus_batch_t>, i: usize, value: Out<'_, u64>) -> bool {
    detail(batch, i, value, |details| details.sequence)
}

/// The producer's epoch.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_producer_epoch(batch: Option<&cursus_batch_t>, i: usize, value: Out<'_, i64>) -> bool {
    detail(batch, i, value, |details| details.producer_epoch)
}

/// Event sourcing: the type of the event.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_event_type(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.event_type)
}

/// Event sourcing: the version of the event's schema.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_schema_version(batch: Option<&cursus_batch_t>, i: usize, value: Out<'_, u32>) -> bool {
    detail(batch, i, value, |details| details.schema_version)
}

/// Event sourcing: the version of the aggregate.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_aggregate_version(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, u64>,
) -> bool {
    detail(batch, i, value, |details| details.aggregate_version)
}

/// Event sourcing: free-form metadata.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_metadata(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.metadata)
}

/// The transactional id of the producer.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_transactional_id(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.transactional_id)
}

/// The state of the transaction when the record was stored: `open`, `committed` or `aborted`.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_transaction_state(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.transaction_state)
}

/// Control records: `commit` or `abort`.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_transaction_marker(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.transaction_marker)
}

/// Control records: `transaction`.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_control_type(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.control_type)
}

/// Control records: the version of the control key and value.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_control_version(batch: Option<&cursus_batch_t>, i: usize, value: Out<'_, i16>) -> bool {
    detail(batch, i, value, |details| details.control_version)
}

/// Control records: the epoch of the transaction coordinator.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_control_coordinator_epoch(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, i64>,
) -> bool {
    detail(batch, i, value, |details| details.control_coordinator_epoch)
}

/// Control records: the binary key.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_control_key(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.control_key)
}

/// Control records: the binary value.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_control_value(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.control_value)
}

/// Event sourcing: the id of the event. Requires record version 3.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_event_id(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.event_id)
}

/// Event sourcing: a digest of the value. Requires record version 3.
///
/// Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
/// The bytes are not NUL-terminated, and are valid until the batch is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_payload_digest(
    batch: Option<&cursus_batch_t>,
    i: usize,
    value: Out<'_, cursus_bytes_t>,
) -> bool {
    detail(batch, i, value, |details| details.payload_digest)
}
