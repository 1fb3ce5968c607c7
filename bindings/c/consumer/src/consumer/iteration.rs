//! `cursus_iteration_t`: an iterator over a consumer's records or batches.

use std::slice;
use std::sync::Arc;

use cursus_bindings_common::timeout::{Deadline, Timeout};
use cursus_bindings_common::{Caller, PollState};
use cursus_c_pointers::{Address, Out, Required as _};
use cursus_consumer::driver::{IteratorState, Lease};
use cursus_consumer::{Batch, Batching, Error, ErrorKind, Record, Result, State};
use cursus_nonpoison::Mutex;

use super::lifecycle::{cursus_consumer_t, named_timeout, timeout};
use crate::dispatch::Shared;
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};
use crate::values::partitions::LastTopic;
use crate::values::record::{cursus_batch_t, cursus_record_t};

/// An iterator over a consumer's records. It continues across rebalances and ends when the consumer is closed.
///
/// In a group, finish each record with `cursus_iteration_ack`, and each batch with `cursus_consumer_ack_batch` or a
/// commit, before you request the next one. Otherwise the consumer closes, and that request fails with
/// `CURSUS_ERR_INVALID_STATE`. To hold records meanwhile, set "commit_mode" to "ack".
///
/// If the iteration is freed early, the next iteration or poll starts with the unfinished records, except in the commit
/// mode "manual". Unless the mode is "ack" or "manual", only one iteration can be active: once a newer one is in use,
/// the older one fails with `CURSUS_ERR_INVALID_STATE`.
///
/// An iteration keeps its consumer alive, even after `cursus_consumer_free`.
pub struct cursus_iteration_t {
    shared: Arc<Shared>,
    state: IteratorState,
    /// Otherwise `cursus_iteration_advance` has nothing to do, and must not end the lease by taking the engine's lock.
    steps_finish_records: bool,
    cursor: Mutex<Cursor>,
}

/// The position of an iteration over records.
#[derive(Default)]
struct Cursor {
    last: Option<LastRecord>,
    last_topic: LastTopic,
    lease: Option<Lease>,
    /// `cursus_iteration_advance` takes the engine's lock between records, so no lease would ever be used.
    is_advanced_separately: bool,
}

/// The record that was returned last, and the C struct that points into it.
struct LastRecord {
    record: Record,
    view: cursus_record_t,
}

impl Cursor {
    /// Returns the current record, which the application passes to `call`.
    fn current(&self, call: &str) -> Result<&Record> {
        let Some(last) = &self.last else {
            let message = format!(
                "the iteration has no current record to {call}: do that before you request the next one, and pass a \
                 batch to cursus_consumer_{call}_batch"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        };
        Ok(&last.record)
    }

    /// Replaces the current record, and returns the address of its C struct.
    fn set_last(&mut self, record: Option<Record>) -> Address<cursus_record_t> {
        let Some(record) = record else {
            self.last = None;
            return Address::NULL;
        };
        let topic = self.last_topic.intern(&record.partition().topic);
        let view = cursus_record_t::new(topic, &record.view());
        let last = self.last.insert(LastRecord { record, view });
        Address::new(slice::from_ref(&last.view))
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
        let settings = shared.client.consumer()?.settings();
        let steps_finish_records = settings.commit_mode().map_or(settings.group_id().is_none(), |mode| mode == "auto");
        Ok(Box::new(Self { shared, state, steps_finish_records, cursor: Mutex::default() }))
    }

    fn next_record(&self, timeout: Timeout) -> Result<Option<Record>> {
        if let Some(record) = self.claim()? {
            return Ok(Some(record));
        }

        let step = PollState::record(Caller::this_thread(), &self.state).with_timeout(timeout);
        let deadline = step.deadline();
        let next = self.shared.poll(step)?;
        let mut cursor = self.cursor.lock();
        if next.is_some() && !cursor.is_advanced_separately {
            cursor.lease = self.shared.client.driver()?.lease(&self.state);
        }
        self.check_timeout(next, deadline)
    }

    /// Takes the next record without the engine's lock, unless a full step has more to do.
    fn claim(&self) -> Result<Option<Record>> {
        let may_skip_step = self.shared.may_skip_step()?;
        let mut cursor = self.cursor.lock();
        if may_skip_step
            && let Some(lease) = &cursor.lease
            && let Some(index) = lease.claim()
        {
            return Ok(Some(lease.record(index)));
        }
        cursor.lease = None;
        Ok(None)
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
        let (next, result) = match iteration.next_record(timeout(timeout_ms)?) {
            Ok(next) => (next, Ok(())),
            // A failed call also releases the previous record, and writes NULL.
            Err(error) => (None, Err(error)),
        };
        record.put(iteration.cursor.lock().set_last(next));
        result
    })
}

/// Finish the record that `cursus_iteration_next_record` returned last. Call it after you have processed the record, and
/// before you request the next one. It does not block.
///
/// Otherwise like `cursus_consumer_ack`. It also fails with `CURSUS_ERR_INVALID_STATE` if there is no current record.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_ack(iteration: Option<&cursus_iteration_t>) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let iteration = iteration.required("iteration")?;
        let consumer = iteration.shared.client.consumer()?;
        consumer.ack(iteration.cursor.lock().current("ack")?)
    })
}

/// Report that the record which `cursus_iteration_next_record` returned last has failed, so that it is delivered again.
/// It does not block.
///
/// Otherwise like `cursus_consumer_nack`. It also fails with `CURSUS_ERR_INVALID_STATE` if there is no current record.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_nack(iteration: Option<&cursus_iteration_t>) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let iteration = iteration.required("iteration")?;
        iteration.shared.client.nack(iteration.cursor.lock().current("nack")?)
    })
}

/// Report that the program has left its loop over this iteration, and begins another. Without a "commit_mode", the next
/// request then starts with the unfinished records instead of closing the consumer. Does nothing in the other commit
/// modes, or for NULL. It does not block.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_restart(iteration: Option<&cursus_iteration_t>) {
    or_on_panic((), || {
        if let Some(iteration) = iteration
            && let Ok(driver) = iteration.shared.client.driver()
        {
            driver.on_interrupt();
        }
    });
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
        let cursor = iteration.required("iteration")?.cursor.lock();
        let records = Batch::from_records(cursor.last.as_ref().map(|last| &last.record))?;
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

/// With "commit_mode" set to "auto", or without a group, finish the current record or batch without dequeuing the next.
/// Does nothing in the other commit modes, or for NULL. It does not block.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_advance(iteration: Option<&cursus_iteration_t>) {
    or_on_panic((), || {
        if let Some(iteration) = iteration
            && iteration.steps_finish_records
            && let Ok(driver) = iteration.shared.client.driver()
        {
            iteration.cursor.lock().is_advanced_separately = true;
            driver.advance(&iteration.state);
        }
    });
}

/// End an iteration and free it. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_iteration_free(iteration: Option<Box<cursus_iteration_t>>) {
    or_on_panic((), || drop(iteration));
}
