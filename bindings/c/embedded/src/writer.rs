//! `cursus_embedded_writer_t`, which writes records and group offsets atomically.

use std::collections::BTreeMap;

use cursus_bindings_common::testing::ClusterError;
use cursus_bindings_common::{ForkGuard, Timeout};
use cursus_c_pointers::{Array, Count, Out, Required as _, Text};
use cursus_embedded::{GroupMetadata, TransactionalWriter};
use tokio::sync::{Mutex, MutexGuard};

use crate::cluster::CURSUS_EMBEDDED_ALL;
use crate::errors::{cursus_embedded_error_t, ffi_result};

/// A producer for tests and examples that writes records and group offsets in atomic transactions.
///
/// It works with embedded and real brokers. Concurrent calls are serialized, and transient errors are retried. A newer
/// writer with the same transactional id fences this one, whose calls then fail with "ERR_FENCED".
pub struct cursus_embedded_writer_t(ForkGuard<Mutex<TransactionalWriter>>);

async fn lock(writer: Option<&cursus_embedded_writer_t>) -> Result<MutexGuard<'_, TransactionalWriter>, ClusterError> {
    Ok(writer.required("writer")?.0.get()?.lock().await)
}

/// Create a writer for a comma-separated list of brokers. Each later call on the writer retries transient errors for up
/// to `timeout_ms`. The caller must free the writer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_new(
    brokers: Text<'_>,
    transactional_id: Text<'_>,
    timeout_ms: u64,
    writer: Out<'_, Option<Box<cursus_embedded_writer_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let writer = writer.cleared("writer")?;
        let brokers: Vec<_> = brokers.required("brokers")?.split(',').collect();
        let created = TransactionalWriter::new(&brokers, transactional_id.required("transactional_id")?)?;
        let created = created.with_timeout(Timeout::from_milliseconds(timeout_ms as f64)?.or_forever());
        writer.put(Some(Box::new(cursus_embedded_writer_t(ForkGuard::new(Mutex::new(created))))));
        Ok(())
    })
}

/// Begin a transaction.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_begin(
    writer: Option<&cursus_embedded_writer_t>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async { Ok(lock(writer).await?.begin().await?) })
}

/// Add a record to the transaction. The value must have no leading or trailing whitespace. The key may be NULL and must
/// not contain whitespace.
///
/// If `partition` is `CURSUS_EMBEDDED_ALL`, a record with a key is partitioned by its hash, and others round-robin.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_publish(
    writer: Option<&cursus_embedded_writer_t>,
    topic: Text<'_>,
    partition: u32,
    key: Text<'_>,
    value: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let topic = topic.required("topic")?;
        let key = key.optional("key")?.unwrap_or_default();
        let value = value.required("value")?;
        let partition = (partition != CURSUS_EMBEDDED_ALL).then_some(partition);
        lock(writer).await?.publish(topic, key, value, partition).await?;
        Ok(())
    })
}

/// Write one record immediately, outside any transaction. The key and the value may be binary, and NULL if their length is 0.
/// `partition` is as for `cursus_embedded_writer_publish`. The record may be written twice if a reply is lost.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_send<'k, 'v>(
    writer: Option<&cursus_embedded_writer_t>,
    topic: Text<'_>,
    partition: u32,
    key: Array<'k, u8>,
    key_length: Count<'k>,
    value: Array<'v, u8>,
    value_length: Count<'v>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let key = key.required(key_length, "key")?;
        let value = value.required(value_length, "value")?;
        let partition = (partition != CURSUS_EMBEDDED_ALL).then_some(partition);
        lock(writer).await?.send(topic.required("topic")?, key, value, partition).await?;
        Ok(())
    })
}

/// Add a group's offsets to the transaction: the next offset to read from each partition. Take `group`, `topic`,
/// `member` and `generation` from a `cursus_group_metadata_t`.
#[unsafe(no_mangle)]
// The fields of `cursus_group_metadata_t` are separate arguments, because this library does not depend on the consumer
// library's types.
#[allow(clippy::too_many_arguments)]
pub extern "C" fn cursus_embedded_writer_send_offsets<'a>(
    writer: Option<&cursus_embedded_writer_t>,
    group: Text<'_>,
    topic: Text<'_>,
    member: Text<'_>,
    generation: u64,
    partitions: Array<'a, u32>,
    offsets: Array<'a, u64>,
    count: Count<'a>,
) -> Option<Box<cursus_embedded_error_t>> {
    cursus_embedded_writer_send_offsets_with_ownership(
        writer,
        group,
        topic,
        member,
        generation,
        Text::NULL,
        partitions,
        offsets,
        count,
    )
}

/// Like `cursus_embedded_writer_send_offsets`, but also works for a cooperative group, which requires proof of
/// partition ownership. `ownership` is the result of `cursus_group_metadata_ownership`, and may be NULL.
#[unsafe(no_mangle)]
#[allow(clippy::too_many_arguments)]
pub extern "C" fn cursus_embedded_writer_send_offsets_with_ownership<'a>(
    writer: Option<&cursus_embedded_writer_t>,
    group: Text<'_>,
    topic: Text<'_>,
    member: Text<'_>,
    generation: u64,
    ownership: Text<'_>,
    partitions: Array<'a, u32>,
    offsets: Array<'a, u64>,
    count: Count<'a>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let metadata = GroupMetadata {
            group: group.required("group")?.to_owned(),
            topic: topic.required("topic")?.to_owned(),
            member: member.required("member")?.to_owned(),
            generation,
            ownership: ownership.optional("ownership")?.map(str::to_owned),
        };
        let partitions = partitions.required(count, "partitions")?;
        let offsets = offsets.required(count, "offsets")?;
        let offsets: BTreeMap<_, _> = partitions.iter().copied().zip(offsets.iter().copied()).collect();

        let mut writer = lock(writer).await?;
        Ok(writer.send_offsets(&metadata, offsets).await?)
    })
}

/// Commit the transaction. "ERR_COMMIT_OUTCOME_UNKNOWN" means that no response arrived: call this function again to
/// find out the result.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_commit(
    writer: Option<&cursus_embedded_writer_t>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async { Ok(lock(writer).await?.commit().await?) })
}

/// Abort the transaction, discarding its records and offsets.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_abort(
    writer: Option<&cursus_embedded_writer_t>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async { Ok(lock(writer).await?.abort().await?) })
}

/// Free a writer. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_writer_free(writer: Option<Box<cursus_embedded_writer_t>>) {
    drop(writer);
}
