//! Commits and acknowledgements.

use cursus_bindings_common::client::ToCommit;
use cursus_c_pointers::{Given as _, Out, Several, UserData};
use cursus_consumer::Result;

use crate::batch::cursus_batch_t;
use crate::consumer::{cursus_consumer_t, finished, timeout};
use crate::errors::{answer, cursus_error_t};
use crate::partitions::{cursus_partition_t, offsets};

/// Called with what came of a commit: NULL or the error that `cursus_consumer_commit` would have returned, which is valid during
/// the call, and your own `user_data`, which has to stay until then. It may call any function but those that take records, and `cursus_consumer_free`.
pub type cursus_commit_callback_t = Option<extern "C" fn(error: Option<&cursus_error_t>, user_data: UserData)>;

/// Hands a commit over, and waits for it.
fn commit(consumer: Option<&cursus_consumer_t>, what: Result<ToCommit<'_>>, timeout_ms: i64) -> Result<()> {
    let (consumer, timeout) = (consumer.given("consumer")?, timeout(timeout_ms)?);
    finished(consumer.client().commit(what?, timeout)?)
}

/// Hands a commit over, and has the callback called with what comes of it.
fn hand_over(
    consumer: Option<&cursus_consumer_t>,
    what: Result<ToCommit<'_>>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Result<()> {
    let consumer = consumer.given("consumer")?;
    let commit = consumer.client().commit(what?, timeout(timeout_ms)?)?;
    consumer.reader().outcomes.when_done(commit, callback, user_data)
}

/// Commit a batch: each partition up to its last record. May block, until the group's coordinator has taken it.
///
/// All of its partitions are committed, or none. Fails with `CURSUS_ERR_REBALANCING` where the assignment of one has ended since it was read,
/// and then nothing was sent; with `CURSUS_ERR_OFFSET_REGRESSION` for a step back; with `CURSUS_ERR_INVALID_ARGUMENT` for the batch of another
/// consumer; with `CURSUS_ERR_TIMED_OUT` where it couldn't be sent in time and was withdrawn; with `CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN` where it
/// was sent and not confirmed in time.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| commit(consumer, batch.given("batch").map(|batch| ToCommit::Batch(batch.batch())), timeout_ms))
}

/// Commit all that poll has returned, or with acknowledgements all that was acknowledged without a gap. May block, and fails as
/// `cursus_consumer_commit` does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_all(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| commit(consumer, Ok(ToCommit::All), timeout_ms))
}

/// Commit offsets: for each partition the next one to read. May block, and fails as `cursus_consumer_commit` does; also for an offset that wasn't
/// read.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_offsets(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| commit(consumer, offsets(partitions, count).map(ToCommit::Offsets), timeout_ms))
}

/// Hand the commit of a batch over, and go on. The batch may be freed at once. It doesn't block: what can't be sent within `timeout_ms` is withdrawn.
///
/// Poll, dispatch or close call `callback` with what came of it, once; it may be NULL. The commit is carried out in any case, and close waits for
/// it. What can be known at once is told at once, and then `callback` isn't called: a rebalance, a batch of another consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_async(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        hand_over(
            consumer,
            batch.given("batch").map(|batch| ToCommit::Batch(batch.batch())),
            timeout_ms,
            callback,
            user_data,
        )
    })
}

/// Hand over the commit of all that poll has returned: as `cursus_consumer_commit_async`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_all_async(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    answer(|| hand_over(consumer, Ok(ToCommit::All), timeout_ms, callback, user_data))
}

/// Hand the commit of offsets over: as `cursus_consumer_commit_async`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_commit_offsets_async(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
    callback: cursus_commit_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    answer(|| hand_over(consumer, offsets(partitions, count).map(ToCommit::Offsets), timeout_ms, callback, user_data))
}

/// The records of a batch that may still be committed: of partitions whose assignment hasn't ended since. They are a batch that is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_owned(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    owned: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let owned = owned.emptied("owned")?;
        let found = consumer.given("consumer")?.client().owned(batch.given("batch")?.batch())?;
        owned.put(Some(Box::new(found.into())));
        Ok(())
    })
}

/// Say that record `i` of a batch is processed, in whatever order.
///
/// What is acknowledged without a gap is committed every "auto_commit_interval_ms" and at close, so that several workers can share a batch. It is
/// for consumers with "commit_mode" set to "ack".
///
/// Fails with `CURSUS_ERR_REBALANCING` where the partition's assignment has ended since the record was read; with `CURSUS_ERR_INVALID_STATE` in
/// the commit modes "auto" and "manual", and without a group; with `CURSUS_ERR_INVALID_ARGUMENT` for a record of another consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_ack(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().ack(&batch.given("batch")?.record(i)?))
}

/// Acknowledge every record of a batch, as `cursus_consumer_ack` does for one. After an error, none is acknowledged.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_ack_batch(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().ack_batch(batch.given("batch")?.batch()))
}

/// Redeliver the failed record `i` and all later records of the batch that it was polled in, in every partition.
///
/// Stop processing the batch afterwards. This works in every commit mode. It has no effect on a revoked partition, and cannot undo a commit.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_nack(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().nack(&batch.given("batch")?.record(i)?))
}

/// Redeliver a whole batch: each partition restarts at its first record in it. Otherwise like `cursus_consumer_nack`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_nack_batch(
    consumer: Option<&cursus_consumer_t>,
    batch: Option<&cursus_batch_t>,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().nack_batch(batch.given("batch")?.batch()))
}
