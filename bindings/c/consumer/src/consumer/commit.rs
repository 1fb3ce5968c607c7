//! Commits and acknowledgements.

use cursus_bindings_common::client::CommitTarget;
use cursus_c_pointers::{Array, Count, Out, Required as _, UserData};
use cursus_consumer::Result;

use super::lifecycle::{block_on, cursus_consumer_t, timeout};
use crate::dispatch::{commit_order, cursus_commit_callback_t};
use crate::values::errors::{cursus_error_t, ffi_result};
use crate::values::partitions::{cursus_partition_t, offsets};
use crate::values::record::cursus_batch_t;

fn batch_target(batch: Option<&cursus_batch_t>) -> Result<CommitTarget<'_>> {
    Ok(CommitTarget::Batch(batch.required("batch")?.batch()))
}

/// Starts a commit and blocks until it completes.
fn commit(consumer: Option<&cursus_consumer_t>, target: Result<CommitTarget<'_>>, timeout_ms: i64) -> Result<()> {
    let consumer = consumer.required("consumer")?;
    let timeout = timeout(timeout_ms)?;

    let _pause = consumer.client().driver()?.poll_timer().pause();
    block_on(consumer.client().commit(target?, timeout)?)
}

/// Starts a commit. When it completes, `callback` is queued for a later poll, dispatch or close to run.
fn commit_async(
    consumer: Option<&cursus_consumer_t>,
    target: Result<CommitTarget<'_>>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Result<()> {
    let consumer = consumer.required("consumer")?;
    let target = target?;
    let timeout = timeout(timeout_ms)?;

    let topics = commit_order::topics_of(&target, consumer.client().consumer()?);
    let commit = consumer.client().commit(target, timeout)?;
    consumer.shared().commit_callbacks.on_completion(commit, topics, timeout, callback, user_data)
}

/// Finish the records of a batch, and commit their offsets. Blocks until the coordinator acknowledges the commit.
///
/// If the commit fails, the consumer neither delivers its records again nor commits them by itself. Your next commit or
/// acknowledgement in their partition covers them, so call `cursus_consumer_nack_batch` if you roll back. In the commit
/// mode "ack" and during a run, a commit finishes no record, and stops before the first unfinished one.
///
/// A commit is atomic for up to 1,024 partitions of one topic, or 64 in a cooperative group.
///
/// Fails with `CURSUS_ERR_REBALANCING`, without sending anything, if a partition was revoked after its records were
/// read; `CURSUS_ERR_OFFSET_REGRESSION` for an offset below the committed one; `CURSUS_ERR_INVALID_ARGUMENT` for a
/// batch of another consumer; `CURSUS_ERR_TIMED_OUT` if the commit timed out before it was sent;
/// `CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN` if it timed out after it was sent; `CURSUS_ERR_INVALID_STATE` if an earlier
/// record of a partition is unfinished.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| commit(consumer, batch_target(batch), timeout_ms))
}

/// Commit the records that are already finished. It finishes none, so in the commit mode "manual" it fails with
/// `CURSUS_ERR_INVALID_ARGUMENT`. May block. Otherwise it fails like `cursus_consumer_commit`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_all(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| commit(consumer, Ok(CommitTarget::All), timeout_ms))
}

/// Commit the given offsets. Each is the next offset to read from its partition, and finishes all earlier records. May
/// block. Fails like `cursus_consumer_commit`, and also for an offset beyond the records that this consumer has read.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_offsets<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| commit(consumer, offsets(partitions, count).map(CommitTarget::Offsets), timeout_ms))
}

/// Start committing a batch without blocking. The batch may be freed immediately. A commit that cannot be sent within
/// `timeout_ms` is cancelled, and close waits for commits in flight.
///
/// Poll, dispatch or close calls `callback` once with the result. `callback` may be NULL. Errors that are detected
/// locally, such as a revoked partition or a batch of another consumer, are returned immediately, and `callback` is
/// then not called. The callbacks of one topic's commits run in the order in which the commits were started,
/// except that a callback does not wait for earlier ones beyond its own `timeout_ms`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_async(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| commit_async(consumer, batch_target(batch), timeout_ms, callback, user_data))
}

/// Like `cursus_consumer_commit_all`, but without blocking. Otherwise like `cursus_consumer_commit_async`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_all_async(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| commit_async(consumer, Ok(CommitTarget::All), timeout_ms, callback, user_data))
}

/// Start committing the given offsets without blocking. Otherwise like `cursus_consumer_commit_async`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_offsets_async<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let target = offsets(partitions, count).map(CommitTarget::Offsets);
        commit_async(consumer, target, timeout_ms, callback, user_data)
    })
}

/// Create a batch of those records of `batch` that can still be committed, because their partitions have not been
/// revoked. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_owned(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    owned: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let owned = owned.cleared("owned")?;
        let found = consumer.required("consumer")?.client().owned(batch.required("batch")?.batch())?;
        owned.put(Some(Box::new(found.into())));
        Ok(())
    })
}

/// Finish record `i` of a batch. Records can be acknowledged in any order.
///
/// Each partition is committed up to its first unfinished record, every "auto_commit_interval_ms" and on close, so
/// several workers can share a batch. To request more records before you have acknowledged the earlier ones, set
/// "commit_mode" to "ack".
///
/// It does nothing if the partition was revoked or the consumer is closed, because the record is then delivered again.
/// During a run it has no effect. After `CURSUS_ERR_HANDLER_FAILED`, it skips a record of `cursus_error_records`, in
/// any mode. Without a group it commits nothing, but the iteration after a freed one does not repeat the record.
///
/// Fails with `CURSUS_ERR_INVALID_STATE` in a group with the commit mode "auto" or "manual";
/// `CURSUS_ERR_INVALID_ARGUMENT` for a record of another consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_ack(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().ack(&batch.required("batch")?.record(i)?))
}

/// Acknowledge every record of a batch, as `cursus_consumer_ack` does for one. If this fails, no record is
/// acknowledged.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_ack_batch(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().ack_batch(batch.required("batch")?.batch()))
}

/// Redeliver the failed record `i` and all later records of the batch that it was polled in, in every partition.
///
/// Stop processing the batch afterwards. This function works in every commit mode. It has no effect on a revoked
/// partition, and cannot undo a commit.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_nack(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().nack(&batch.required("batch")?.record(i)?))
}

/// Redeliver a whole batch: each partition is rewound to its first record in the batch. Otherwise like
/// `cursus_consumer_nack`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_nack_batch(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().nack_batch(batch.required("batch")?.batch()))
}
