//! Offset and metadata queries.

use cursus_bindings_common::client::Offsets;
use cursus_c_pointers::{Array, Count, Out, Required as _, Text};
use cursus_consumer::Result;

use super::lifecycle::{block_on, cursus_consumer_t, timeout};
use crate::values::errors::{cursus_error_t, ffi_result};
use crate::values::partitions::{
    CURSUS_NO_OFFSET, cursus_partition_t, cursus_partitions_t, partition_ref, partitions_or_assigned,
};

/// Runs an offset query and writes the result to the output parameter.
fn write_offsets(
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
    query: impl FnOnce() -> Result<Offsets>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let offsets = offsets.cleared("offsets")?;
        offsets.put(cursus_partitions_t::with_offsets(&query()?));
        Ok(())
    })
}

/// Fetch the group's committed offset for a partition, or `CURSUS_NO_OFFSET` if there is none. May block. `topic` may
/// be NULL if the consumer has one topic.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_committed(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    timeout_ms: i64,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let offset = offset.required("offset")?;
        let partition = partition_ref(topic, partition)?;
        let client = consumer.required("consumer")?.client();

        let committed = block_on(client.committed(partition, timeout(timeout_ms)?)?)?;
        offset.put(committed.unwrap_or(CURSUS_NO_OFFSET));
        Ok(())
    })
}

/// Fetch the earliest retained offset of each partition. NULL with `count` 0 means all assigned partitions. May block.
///
/// Partitions that do not exist are omitted. The caller must free the list.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_begin_offsets<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    write_offsets(offsets, || {
        let partitions = partitions_or_assigned(partitions, count)?;
        let client = consumer.required("consumer")?.client();
        block_on(client.begin_offsets(partitions, timeout(timeout_ms)?)?)
    })
}

/// Fetch the end offset (the last offset plus one) of each partition. NULL with `count` 0 means all assigned
/// partitions. May block.
///
/// With "read_committed", this is the last stable offset. If the log ends in a transaction control record, the
/// consumer's position never reaches the end offset. Partitions that do not exist are omitted. The caller must free the
/// list.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_end_offsets<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    write_offsets(offsets, || {
        let partitions = partitions_or_assigned(partitions, count)?;
        let client = consumer.required("consumer")?.client();
        block_on(client.end_offsets(partitions, timeout(timeout_ms)?)?)
    })
}

/// Fetch the lag of each assigned partition: the number of offsets between its position and the log end. The lag is in
/// each entry's `offset` field. May block. The caller must free the list.
///
/// If the position is past the log end, for example after a topic was recreated, the lag is never 0. It is then the
/// number of offsets by which the log must grow before a record is delivered.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_lag(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    lag: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    write_offsets(lag, || {
        let client = consumer.required("consumer")?.client();
        block_on(client.lag(timeout(timeout_ms)?)?)
    })
}

/// List the partitions of any topic. May block. The caller must free the list. Fails with `CURSUS_ERR_BROKER` if the
/// topic does not exist.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_partitions_for(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    timeout_ms: i64,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let partitions = partitions.cleared("partitions")?;
        let client = consumer.required("consumer")?.client();
        let query = client.partitions_for(topic.required("topic")?, timeout(timeout_ms)?)?;
        partitions.put(cursus_partitions_t::new(&block_on(query)?));
        Ok(())
    })
}
