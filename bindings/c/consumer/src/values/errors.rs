//! `cursus_error_t`.

use std::ffi::{CString, c_int};
use std::io;
use std::sync::Arc;

use cursus_bindings_common::guard;
use cursus_c_pointers::{Address, Out, Text, UserData, text};
use cursus_consumer::driver::redact_for_span;
use cursus_consumer::{BrokerError, Error, ErrorClass, Result, is_network_error};

use super::partitions::cursus_partition_t;
use super::record::cursus_batch_t;
use crate::generated::codes::cursus_code_t;

/// An error. Fallible functions return NULL on success, or an error that the caller must free.
///
/// Pointers returned by the accessors are valid until the error is freed.
pub struct cursus_error_t {
    error: Error,
    name: CString,
    message: CString,
    broker: Option<Broker>,
    stale: Vec<cursus_partition_t<'static>>,
    owned: Vec<cursus_partition_t<'static>>,
    failure: Option<Arc<HandlerFailure>>,
    pub(crate) payload: Option<Arc<Payload>>,
}

/// The handler failure that ended a run: the failed records, the number of attempts and the last error.
pub(crate) struct HandlerFailure {
    pub(crate) records: cursus_batch_t,
    pub(crate) attempts: u32,
    pub(crate) cause: cursus_error_t,
    /// The handler's error, if `cause` is the failure callback's.
    pub(crate) handler_cause: Option<cursus_error_t>,
}

/// A function that frees the `payload` that was passed to `cursus_call_fail_with`.
pub type cursus_free_payload_t = Option<extern "C" fn(payload: UserData)>;

/// The error object that the application passed to `cursus_call_fail_with`, and the function that frees it.
pub(crate) struct Payload {
    pub(crate) data: UserData,
    pub(crate) free: cursus_free_payload_t,
}

impl Drop for Payload {
    fn drop(&mut self) {
        if let Some(free) = self.free {
            free(self.data);
        }
    }
}

impl cursus_error_t {
    pub(crate) fn message(&self) -> &str {
        self.error.message()
    }

    pub(crate) fn with_failure(error: &Error, failure: &Arc<HandlerFailure>) -> Self {
        // Programs log this message. `cursus_error_cause` still has the handler's own words.
        let values = failure.records.batch().iter().map(|record| record.value());
        let cause = redact_for_span(&failure.cause.error.to_string(), values);
        let error = Error::new(error.kind(), format!("{error}. Cause: {cause}"));
        Self { failure: Some(Arc::clone(failure)), ..error.into() }
    }
}

/// A broker's error response as C strings.
struct Broker {
    code: CString,
    class: Option<CString>,
    fields: Vec<BrokerField>,
}

struct BrokerField {
    name: CString,
    value: CString,
}

impl From<&BrokerError> for Broker {
    fn from(source: &BrokerError) -> Self {
        let fields = source.fields.iter().map(|(name, value)| BrokerField { name: text(name), value: text(value) });
        Self { code: text(&source.code), class: source.class.map(ErrorClass::name).map(text), fields: fields.collect() }
    }
}

impl From<Error> for cursus_error_t {
    fn from(error: Error) -> Self {
        Self {
            name: text(error.kind().row().name),
            message: text(&error.to_string()),
            broker: error.broker().map(Broker::from),
            stale: cursus_partition_t::all(error.stale()),
            owned: cursus_partition_t::all(error.still_owned()),
            failure: None,
            payload: None,
            error,
        }
    }
}

/// Runs the body of a fallible C function, converting errors and panics to `cursus_error_t`.
pub(crate) fn ffi_result(run: impl FnOnce() -> Result<()>) -> Option<Box<cursus_error_t>> {
    guard(run).err().map(|error| Box::new(error.into()))
}

/// Runs the body of an infallible C function, returning `fallback` if it panics.
pub(crate) fn or_on_panic<T>(fallback: T, run: impl FnOnce() -> T) -> T {
    guard(|| Ok(run())).unwrap_or(fallback)
}

/// Return the error's code, such as `CURSUS_ERR_REBALANCING`. Returns `CURSUS_OK` for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_code(error: Option<&cursus_error_t>) -> cursus_code_t {
    error.map_or(cursus_code_t::CURSUS_OK, |error| error.error.kind().into())
}

/// Return the error's stable name, such as "ERR_REBALANCING", which is the same in every language. Returns "OK" for
/// NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_name(error: Option<&cursus_error_t>) -> Text<'_> {
    error.map_or(Text::new(c"OK"), |error| Text::new(&error.name))
}

/// Return the human-readable message. Returns an empty string for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_message(error: Option<&cursus_error_t>) -> Text<'_> {
    error.map_or(Text::new(c""), |error| Text::new(&error.message))
}

/// Return true if retrying the call may succeed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_is_retryable(error: Option<&cursus_error_t>) -> bool {
    error.is_some_and(|error| error.error.is_retryable())
}

/// Return true if the error closed the consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_is_fatal(error: Option<&cursus_error_t>) -> bool {
    error.is_some_and(|error| error.error.is_fatal())
}

/// Return the revoked partitions and store their number in `count`. Discard any unprocessed records from them. The list
/// is empty for errors other than `CURSUS_ERR_REBALANCING` and `CURSUS_ERR_MAX_POLL_INTERVAL`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_stale(
    error: Option<&cursus_error_t>,
    count: Out<'_, usize>,
) -> Address<cursus_partition_t<'static>> {
    cursus_partition_t::array(error.map(|error| &error.stale[..]), count)
}

/// For `CURSUS_ERR_REBALANCING`, return partitions that were not revoked and store their number in `count`: for a poll,
/// all of them, and for a call such as a commit, those that it named. The list may be empty even if some remain.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_owned(
    error: Option<&cursus_error_t>,
    count: Out<'_, usize>,
) -> Address<cursus_partition_t<'static>> {
    cursus_partition_t::array(error.map(|error| &error.owned[..]), count)
}

/// Return the broker's error code, such as "GEN_MISMATCH", or NULL if the error did not come from a broker.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_broker_code(error: Option<&cursus_error_t>) -> Text<'_> {
    broker(error).map_or(Text::NULL, |broker| Text::new(&broker.code))
}

/// Return the category that the broker gave its error, such as "fencing", or NULL if the broker sent none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_broker_class(error: Option<&cursus_error_t>) -> Text<'_> {
    broker(error).and_then(|broker| broker.class.as_deref()).map_or(Text::NULL, Text::new)
}

/// Return true if the broker marked the error as retryable.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_broker_is_retryable(error: Option<&cursus_error_t>) -> bool {
    error.and_then(|error| error.error.broker()).and_then(|broker| broker.retryable).unwrap_or(false)
}

/// Get the name and value of additional field `i` of the broker's error response. Returns false if `i` is out of range.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_broker_field<'a>(
    error: Option<&'a cursus_error_t>,
    i: usize,
    name: Out<'_, Text<'a>>,
    value: Out<'_, Text<'a>>,
) -> bool {
    let Some(field) = broker(error).and_then(|broker| broker.fields.get(i)) else { return false };
    name.put_some(Some(Text::new(&field.name)));
    value.put_some(Some(Text::new(&field.value)));
    true
}

fn broker(error: Option<&cursus_error_t>) -> Option<&Broker> {
    error?.broker.as_ref()
}

/// For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return the failed batch, or the failed record as a batch.
/// It is empty if loading a checkpoint failed. Otherwise return NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_records(error: Option<&cursus_error_t>) -> Option<&cursus_batch_t> {
    Some(&error?.failure.as_ref()?.records)
}

/// For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return how many times the handler was called with the failed
/// record or batch. Otherwise return 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_attempts(error: Option<&cursus_error_t>) -> u32 {
    error.and_then(|error| error.failure.as_ref()).map_or(0, |failure| failure.attempts)
}

/// For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return the error of the last handler attempt or of the
/// failure callback; see `cursus_failure_callback_t`. Otherwise return NULL. Do not free the result, which belongs to
/// `error`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_cause(error: Option<&cursus_error_t>) -> Option<&cursus_error_t> {
    Some(&error?.failure.as_ref()?.cause)
}

/// Like `cursus_error_cause`, but return the error of the last handler attempt even if the failure callback failed too.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_handler_cause(error: Option<&cursus_error_t>) -> Option<&cursus_error_t> {
    let failure = error?.failure.as_ref()?;
    Some(failure.handler_cause.as_ref().unwrap_or(&failure.cause))
}

/// Return the application's error object that `cursus_call_fail_with` attached, or NULL. `cause` is the result of
/// `cursus_error_cause`, or the error that a failure callback receives.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_payload(cause: Option<&cursus_error_t>) -> UserData {
    cause.and_then(|cause| cause.payload.as_ref()).map_or(UserData::null(), |payload| payload.data)
}

/// Copy an error, for example to keep one passed to a callback. The caller must free the copy. Returns NULL for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_copy(error: Option<&cursus_error_t>) -> Option<Box<cursus_error_t>> {
    let cursus_error_t { error, failure, payload, .. } = error?;
    Some(Box::new(cursus_error_t { failure: failure.clone(), payload: payload.clone(), ..error.clone().into() }))
}

/// Free an error. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_error_free(error: Option<Box<cursus_error_t>>) {
    drop(error);
}

/// Return true if an `errno` value means a refused, reset or broken connection, an unreachable host or a timeout. On
/// Windows, pass the value of `WSAGetLastError` instead. `cursus_call_fail_with_errno` makes this check for a handler.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_is_network_error(error_number: c_int) -> bool {
    or_on_panic(false, || is_network_error(&io::Error::from_raw_os_error(error_number)))
}
