//! `cursus_iteration_t`: an iterator over a consumer's records or batches.

use std::slice;
use std::sync::{Arc, Mutex, PoisonError};

use cursus_bindings_common::timeout::Deadline;
use cursus_bindings_common::{Caller, PollState};
use cursus_c_pointers::{Address, Out, Required as _};
use cursus_consumer::driver::IteratorState;
use cursus_consumer::{Batch, Batching, Error, ErrorKind, Record, Result, State};

use super::lifecycle::{cursus_consumer_t, named_timeout, timeout};
use crate::dispatch::Shared;
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};
use crate::values::partitions::intern_topic;
use crate::values::record::{cursus_batch_t, cursus_record_t};

/// An iterator over a consumer's records. It continues across rebalances and ends when the consumer is closed.
///
/// With "enable_auto_commit", requesting the next record marks the previous one as processed. If the iteration is freed
/// early, the next iteration or poll redelivers its current record. Only one iteration can be active in this mode: once
/// a newer one is in use, the older one fails with `CURSUS_ERR_INVALID_STATE`.
///
/// An iteration keeps its consumer alive, even after `cursus_consumer_free`.
pub struct cursus_iteration_t {
    shared: Arc<Shared>,
    state: IteratorState,
    last: Mutex<Option<LastRecord>>,
}

/// The record that was returned last, and the C struct that points into it.
struct LastRecord {
    record: Record,
    view: cursus_record_t,
}

impl LastRecord {
    fn new(record: Record) -> Self {
        let view = cursus_record_t::new(intern_topic(&record.partition().topic), &record.view());
        Self { record, view }
    }
}

impl Drop for cursus_iteration_t {
    fn drop(&mut self) {
        self.shared.client.end_iteration(&self.state);
    }
}

/// Create an iterator over the consumer's records, without dequeuing any yet. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_new(
    consumer: Option<&cursus_consumer_t>,
    iteration: Out<'_, Option<Box<cursus_iteration_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let iteration = iteration.cleared("iteration")?;
        iteration.put(Some(cursus_iteration_t::new(consumer, IteratorState::default())?));
        Ok(())
    })
}

/// Like `cursus_iteration_new`, but for batches that are limited by size and time. `cursus_iteration_next_batch`
/// returns a batch when it has `max_records` records, or `max_wait_ms` after its first record arrived, or earlier if
/// the consumer's prefetch buffer is full.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_new_batches(
    consumer: Option<&cursus_consumer_t>,
    max_records: usize,
    max_wait_ms: i64,
    iteration: Out<'_, Option<Box<cursus_iteration_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let iteration = iteration.cleared("iteration")?;
        let max_wait = named_timeout("max_wait_ms", max_wait_ms)?.or_forever();
        let batching = Batching::new(max_records, max_wait)?;
        iteration.put(Some(cursus_iteration_t::new(consumer, IteratorState::batching(batching))?));
        Ok(())
    })
}

impl cursus_iteration_t {
    fn new(consumer: Option<&cursus_consumer_t>, state: IteratorState) -> Result<Box<Self>> {
        let shared = Arc::clone(consumer.required("consumer")?.shared());
        shared.client.driver()?;
        Ok(Box::new(Self { shared, state, last: Mutex::default() }))
    }

    /// Returns `next`, or a timeout error if it is `None` because the deadline has passed. C callers would take a NULL
    /// result to mean the end of the iteration.
    fn check_timeout<T>(&self, next: Option<T>, deadline: Deadline) -> Result<Option<T>> {
        let is_timed_out =
            next.is_none() && deadline.has_passed() && self.shared.client.consumer()?.state() != State::Closed;
        if is_timed_out {
            return Err(Error::new(ErrorKind::TimedOut, "no record arrived before the timeout"));
        }
        Ok(next)
    }
}

/// Wait for the next record. May block. `*record` is NULL once the consumer is closed. Otherwise it is valid until the
/// next call, or until the iteration is freed.
///
/// Fails with `CURSUS_ERR_TIMED_OUT` on timeout, and can then be called again. Fails with
/// `CURSUS_ERR_MAX_POLL_INTERVAL` once if calls were more than "max_poll_interval_ms" apart; the next call rejoins the
/// group.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_next_record(
    iteration: Option<&cursus_iteration_t>,
    timeout_ms: i64,
    record: Out<'_, Address<cursus_record_t>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let record = record.required("record")?;
        let iteration = iteration.required("iteration")?;
        let step = PollState::record(Caller::this_thread(), &iteration.state).with_timeout(timeout(timeout_ms)?);
        let deadline = step.deadline();
        let next = iteration.shared.poll(step).and_then(|next| iteration.check_timeout(next, deadline));

        // A failed call also releases the previous record, and writes NULL.
        let mut last = iteration.last.lock().unwrap_or_else(PoisonError::into_inner);
        *last = match &next {
            Ok(Some(next)) => Some(LastRecord::new(next.clone())),
            Ok(None) | Err(_) => None,
        };
        record.put(last.as_ref().map_or(Address::NULL, |last| Address::new(slice::from_ref(&last.view))));
        next.map(drop)
    })
}

/// Get the current record as a batch that can be kept, acknowledged or committed. The batch is empty if there is no
/// current record. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_last(
    iteration: Option<&cursus_iteration_t>,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let batch = batch.cleared("batch")?;
        let last = iteration.required("iteration")?.last.lock().unwrap_or_else(PoisonError::into_inner);
        let records = Batch::from_records(last.as_ref().map(|last| &last.record))?;
        batch.put(Some(Box::new(records.into())));
        Ok(())
    })
}

/// Wait for the next batch, like `cursus_iteration_next_record`. `*batch` is NULL once the consumer is closed. The
/// caller must free the batch.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_next_batch(
    iteration: Option<&cursus_iteration_t>,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let batch = batch.cleared("batch")?;
        let iteration = iteration.required("iteration")?;
        let step = PollState::batch(Caller::this_thread(), &iteration.state).with_timeout(timeout(timeout_ms)?);
        let deadline = step.deadline();
        let next = iteration.shared.poll(step)?;
        let next = iteration.check_timeout(next, deadline)?;
        batch.put(next.map(|next| Box::new(next.into())));
        Ok(())
    })
}

/// With "enable_auto_commit", mark the current record or batch as processed without dequeuing the next. Does nothing in
/// the other commit modes, or for NULL. It does not block.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_advance(iteration: Option<&cursus_iteration_t>) {
    or_on_panic((), || {
        if let Some(iteration) = iteration
            && let Ok(driver) = iteration.shared.client.driver()
        {
            driver.advance(&iteration.state);
        }
    });
}

/// End an iteration and free it. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_free(iteration: Option<Box<cursus_iteration_t>>) {
    or_on_panic((), || drop(iteration));
}
