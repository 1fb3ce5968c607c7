//! `cursus_call_t`: the context of one call of a handler or failure callback.

use std::ffi::{CString, c_int};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cursus_bindings_common::future::blocking::block_until;
use cursus_c_pointers::{Out, Required as _, Text, UserData};
use cursus_consumer::driver::is_likely_outage;
use cursus_consumer::{Batch, Error, ErrorKind, Failure, Record, Result};
use cursus_nonpoison::Mutex;

use super::call_source::CallSource;
use super::outputs::CallOutputs;
use crate::consumer::timeout;
use crate::generated::codes::cursus_code_t;
use crate::values::errors::{Payload, cursus_error_t, cursus_free_payload_t, ffi_result, or_on_panic};
use crate::values::record::{cursus_batch_t, cursus_record_t};

/// The context of one invocation of a handler or failure callback. Any thread may use it until that invocation returns.
pub struct cursus_call_t {
    pub(crate) source: CallSource,
    pub(super) checkpoints: CallCheckpoints,
    pub(super) outputs: CallOutputs,
    given: Mutex<GivenFailure>,
    /// The original records of the current call's dead letters, during a redrive.
    original: Mutex<Option<Box<Batch>>>,
}

/// The checkpoints that a handler stores, and the one that a loader has found.
#[derive(Default)]
pub(super) struct CallCheckpoints {
    pub(super) texts: OnceLock<CheckpointTexts>,
    pub(super) loaded: Mutex<Option<String>>,
}

#[derive(Default)]
pub(super) struct CheckpointTexts {
    pub(super) previous: Option<CString>,
    pub(super) next: Option<CString>,
}

impl CallCheckpoints {
    fn forget_texts(&mut self) {
        self.texts.take();
    }

    pub(super) fn take_loaded(&self) -> Option<String> {
        self.loaded.lock().take()
    }
}

/// The application's description of the current call's failure.
#[derive(Default)]
pub(crate) struct GivenFailure {
    cause: Option<Box<cursus_error_t>>,
    retry: Retry,
    suspects_outage: bool,
    location: String,
    error_type: String,
    code: String,
}

/// The retry behaviour that the handler has requested for a failed call.
#[derive(Default)]
enum Retry {
    #[default]
    WithBackoff,
    AfterBackoff,
    After(Duration),
    Never,
    WhenAvailable(Option<Duration>),
}

const NO_CAUSE: &str = "the callback returned false";

fn handler_error(message: &str) -> cursus_error_t {
    Error::new(ErrorKind::HandlerFailed, message.to_owned()).into()
}

impl cursus_call_t {
    pub(crate) fn new(source: impl Into<CallSource>) -> Self {
        Self {
            source: source.into(),
            checkpoints: CallCheckpoints::default(),
            outputs: CallOutputs::default(),
            given: Mutex::default(),
            original: Mutex::default(),
        }
    }

    /// Moves the outputs of a handler that has succeeded to the engine.
    pub(super) fn pass_outputs(&mut self, is_batch: bool) -> Result<()> {
        // A letter's key may be encoded, so a redrive's outputs take the original's.
        let original = match self.original.get_mut().as_deref() {
            Some(batch) if !is_batch => batch.get(0),
            _ => None,
        };
        self.outputs.pass_to(self.source.worker_mut()?, original.as_ref().map(Record::key));
        Ok(())
    }

    /// Resets the context for the next call.
    pub(crate) fn take_given(&mut self) -> GivenFailure {
        self.checkpoints.forget_texts();
        *self.original.get_mut() = None;
        std::mem::take(self.given.get_mut())
    }
}

impl GivenFailure {
    /// Returns the description for the engine, and the cause for the application.
    pub(crate) fn into_parts(self) -> (Failure, cursus_error_t) {
        let cause = self.cause.map_or_else(|| handler_error(NO_CAUSE), |cause| *cause);
        let message = cause.message();
        let failure = match self.retry {
            Retry::WithBackoff if self.suspects_outage => Failure::new(message).suspecting_outage(),
            Retry::WithBackoff => Failure::new(message),
            Retry::AfterBackoff => Failure::retry_after_backoff(message),
            Retry::After(delay) => Failure::retry_after(delay, message),
            Retry::Never => Failure::permanent(message),
            Retry::WhenAvailable(Some(delay)) => Failure::unavailable_for(delay, message),
            Retry::WhenAvailable(None) => Failure::unavailable(message),
        };
        (failure.with_location(self.location).with_error_type(&self.error_type, &self.code), cause)
    }
}

fn update<T>(call: Option<&cursus_call_t>, change: impl FnOnce(&mut GivenFailure) -> T) -> Option<T> {
    let mut given = call?.given.lock();
    Some(change(&mut given))
}

/// Return the number of this attempt to handle the record or batch, starting at 1. In a failure callback, this is the
/// number of attempts that were made.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_attempt(call: Option<&cursus_call_t>) -> u32 {
    call.map_or(0, |call| call.source.attempt())
}

/// Return the milliseconds since the record first had to wait for an unavailable dependency or the failure budget, or
/// 0. Waiting spends no attempt. To give up on a record that has waited too long, use `cursus_call_fail_permanently`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_waited_ms(call: Option<&cursus_call_t>) -> u64 {
    call.map_or(0, |call| call.source.waited_ms())
}

/// Return true if the handler should return as soon as possible: the call has timed out, its partition was lost, the
/// run was aborted, or the consumer is closing. A cancelled call never counts as a success.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_is_cancelled(call: Option<&cursus_call_t>) -> bool {
    call.is_none_or(|call| call.source.is_cancelled())
}

/// Return why the call was cancelled: `CURSUS_ERR_TIMED_OUT` for the handler timeout, `CURSUS_ERR_REBALANCING` for a
/// lost partition, `CURSUS_ERR_CLOSED` if the consumer is closing, or `CURSUS_ERR_INVALID_STATE` for an aborted run.
/// Returns `CURSUS_OK` if it was not cancelled.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_cancellation_reason(call: Option<&cursus_call_t>) -> cursus_code_t {
    let Some(call) = call else { return ErrorKind::InvalidState.into() };
    call.source.cancellation_reason().map_or(cursus_code_t::CURSUS_OK, Into::into)
}

/// Block until the call is cancelled or the timeout has passed, and return `cursus_call_is_cancelled`. Use it instead of
/// sleeping. An invalid timeout counts as 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_wait_for_cancellation(call: Option<&cursus_call_t>, timeout_ms: i64) -> bool {
    if let Some(call) = call
        && !call.source.is_cancelled()
        && let Ok(timeout) = timeout(timeout_ms)
    {
        or_on_panic(None, || block_until(call.source.cancellation(), timeout.deadline()));
    }
    cursus_call_is_cancelled(call)
}

/// Get the records that are being handled as a batch, to keep them after the handler returns or to read their optional
/// fields. The caller must free the batch. It has group metadata only if the run was created with
/// `cursus_run_new_batches`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_batch(
    call: Option<&cursus_call_t>,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let batch = batch.cleared("batch")?;
        let call = call.required("call")?;
        let original = call.original.lock().as_deref().cloned();
        let records = match original {
            Some(original) => original,
            None => call.source.batch()?,
        };
        batch.put(Some(Box::new(records.into())));
        Ok(())
    })
}

/// Like `cursus_call_batch`, but gives the letter that the run delivered even after `cursus_call_redrive`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_delivered_batch(
    call: Option<&cursus_call_t>,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let batch = batch.cleared("batch")?;
        let records = call.required("call")?.source.batch()?;
        batch.put(Some(Box::new(records.into())));
        Ok(())
    })
}

/// Pass a dead letter's original to the service's own handler:
/// `return process(cursus_call_redrive(call, cursus_dead_letter_original(letter)), call, user_data);`.
///
/// Until the handler returns, `cursus_call_batch` gives `original` instead of the letter, so that the optional fields are
/// the original's too, as is the default key of an output. The call's result still applies to the letter. Returns the first record of `original`, which is
/// valid as long as that batch is. Returns NULL, and changes nothing, if an argument is NULL or the batch is empty.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_redrive<'a>(
    call: Option<&cursus_call_t>,
    original: Option<&'a cursus_batch_t>,
) -> Option<&'a cursus_record_t> {
    or_on_panic(None, || {
        let call = call?;
        let original = original?;
        let first = original.records().first()?;
        *call.original.lock() = Some(Box::new(original.batch().clone()));
        Some(first)
    })
}

/// Set the cause of this call's failure, and return false: `return cursus_call_fail(call, "no such account");`. The message
/// is copied.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_fail(call: Option<&cursus_call_t>, message: Text<'_>) -> bool {
    cursus_call_fail_with(call, message, UserData::null(), None)
}

/// Like `cursus_call_fail`, for a failure that no retry can fix: the remaining retries are skipped. To attach a payload
/// too, cast the result to `void`, and return that of `cursus_call_fail_with`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_fail_permanently(call: Option<&cursus_call_t>, message: Text<'_>) -> bool {
    set_retry(call, Retry::Never);
    cursus_call_fail(call, message)
}

/// Like `cursus_call_fail`, but retry after `delay_ms` instead of the backoff. The retry counts towards "max_retries". A
/// negative delay selects the backoff. A payload is attached as after `cursus_call_fail_permanently`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_retry_after(call: Option<&cursus_call_t>, delay_ms: i64, message: Text<'_>) -> bool {
    set_retry(call, delay(delay_ms).map_or(Retry::AfterBackoff, Retry::After));
    cursus_call_fail(call, message)
}

/// Like `cursus_call_fail`, if a dependency is down and the record is fine. The record waits, and is retried with
/// backoff. It spends no attempt and is not given up, however long that takes. Records that need not follow it continue,
/// unless so many wait that their partitions back off.
///
/// `delay_ms` holds every call of its topic for that long; a negative value selects the backoff. A failure callback may
/// use this function too.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_fail_unavailable(call: Option<&cursus_call_t>, delay_ms: i64, message: Text<'_>) -> bool {
    set_retry(call, Retry::WhenAvailable(delay(delay_ms)));
    cursus_call_fail(call, message)
}

/// Like `cursus_call_fail`, for a failed system call: `return cursus_call_fail_with_errno(call, errno, "cannot save");`.
/// The cause is `message`, which may be NULL, followed by the system's description of the error.
///
/// If the run has a dead-letter topic or a failure callback, and the error is a full disk or quota or one that
/// `cursus_is_network_error` accepts, the record waits as after `cursus_call_fail_unavailable`. On Windows, pass the
/// value of `GetLastError` or `WSAGetLastError` instead.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_fail_with_errno(
    call: Option<&cursus_call_t>,
    error_number: c_int,
    message: Text<'_>,
) -> bool {
    let error = io::Error::from_raw_os_error(error_number);
    // C++ reports each link of a chain of exceptions, and any of them may be the outage.
    if is_likely_outage(&error) {
        update(call, |given| given.suspects_outage = true);
    }
    let text = match message.lossy() {
        Some(message) => format!("{message}: {error}"),
        None => error.to_string(),
    };
    set_cause(call, handler_error(&text));
    false
}

/// Converts a `delay_ms` argument. A negative one selects the backoff.
fn delay(milliseconds: i64) -> Option<Duration> {
    milliseconds.try_into().ok().map(Duration::from_millis)
}

fn set_retry(call: Option<&cursus_call_t>, retry: Retry) {
    update(call, |given| given.retry = retry);
}

/// Say where this call failed, for the log and the dead letter:
/// `cursus_call_set_location(call, __FILE__, __LINE__, __func__);`. It has no effect if the call succeeds.
///
/// The texts are copied, without the file's directory. `function` may be NULL. If `file` is NULL, the place is unknown.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_set_location(
    call: Option<&cursus_call_t>,
    file: Text<'_>,
    line: u32,
    function: Text<'_>,
) {
    let location = file.lossy().map(|path| {
        let file = path.rsplit(['/', '\\']).next().unwrap_or_default();
        match function.lossy().filter(|function| !function.is_empty()) {
            Some(function) => format!("{file}:{line} in {function}"),
            None => format!("{file}:{line}"),
        }
    });
    update(call, |given| given.location = location.unwrap_or_default());
}

/// Name the type and the code of this call's error, which the monitoring server shows instead of its message:
/// `cursus_call_set_error_type(call, "PostgreSQL", sqlstate);`. It has no effect if the call succeeds.
///
/// The texts are copied, and either may be NULL. A code is shown only if it has at most 64 capital letters, digits,
/// underscores and hyphens.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_set_error_type(call: Option<&cursus_call_t>, name: Text<'_>, code: Text<'_>) {
    update(call, |given| {
        given.error_type = name.lossy().map(String::from).unwrap_or_default();
        given.code = code.lossy().map(String::from).unwrap_or_default();
    });
}

/// Like `cursus_call_fail`, but also attach your own error object as `payload`. To get it back, call
/// `cursus_error_payload` on the cause that the failure callback receives or that `cursus_error_cause` returns.
///
/// Unless `free_payload` is NULL, it is called once, on one of your threads, when the last copy of the cause is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_fail_with(
    call: Option<&cursus_call_t>,
    message: Text<'_>,
    payload: UserData,
    free_payload: cursus_free_payload_t,
) -> bool {
    let mut cause = handler_error(message.lossy().as_deref().unwrap_or("the callback gave no reason"));
    cause.payload = Some(Arc::new(Payload { data: payload, free: free_payload }));
    set_cause(call, cause);
    false
}

fn set_cause(call: Option<&cursus_call_t>, cause: cursus_error_t) {
    let replaced = update(call, |given| given.cause.replace(Box::new(cause)));
    // Dropping the previous cause may call the application's `free_payload`, so do it without holding the lock.
    drop(replaced);
}
