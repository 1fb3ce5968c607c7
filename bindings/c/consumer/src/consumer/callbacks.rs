//! Callback registration and event-loop integration. Callbacks run on the application thread that polls, dispatches or
//! closes, never on an engine thread.

use std::ffi::c_void;
use std::time::Duration;

use cursus_bindings_common::Timeout;
use cursus_c_pointers::{Out, Required as _, UserData};
use cursus_consumer::{Error, ErrorKind, Result};

use super::lifecycle::cursus_consumer_t;
use crate::dispatch::{CallbackSlot, RebalanceCallbacks, Shared, cursus_rebalance_callback_t, logging};
use crate::values::errors::{cursus_error_t, ffi_result};

fn listen(
    consumer: Option<&cursus_consumer_t>,
    slot: impl FnOnce(&RebalanceCallbacks) -> &CallbackSlot,
    callback: cursus_rebalance_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let consumer = consumer.required("consumer")?;
        consumer.client().open()?;
        slot(&consumer.shared().callbacks).set(callback, user_data);
        consumer.client().listen()
    })
}

/// Register a callback for new assignments, which may be empty. It runs inside poll, dispatch or close, on the calling
/// thread, after the revocation callback and before any record of the new assignment is returned.
///
/// Use the callback to seek or pause. The time that it takes counts against "max_poll_interval_ms". It replaces the
/// previous callback and receives the assignments that occur after this call. The first callback also receives the
/// current assignment, if no record has been delivered yet. NULL removes the callback.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_on_assigned(
    consumer: Option<&cursus_consumer_t>,
    callback: cursus_rebalance_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    let error = listen(consumer, |callbacks| &callbacks.assigned, callback, user_data);
    if error.is_some() || callback.is_none() {
        return error;
    }
    ffi_result(|| consumer.required("consumer")?.client().listen_for_assignments())
}

/// Register a callback for partitions revoked by a rebalance, by close or by a fatal error. It runs inside poll,
/// dispatch or close, on the calling thread.
///
/// The callback can still commit offsets of these partitions in four cases: `cursus_consumer_subscribe` removed their
/// topic; `cursus_consumer_stop` is in progress; a rebalance under the "cooperative" or "subscription" group protocol
/// moves them; or the consumer is closing in a "cooperative" group. Otherwise another member may already own them, and
/// a commit fails.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_on_revoked(
    consumer: Option<&cursus_consumer_t>,
    callback: cursus_rebalance_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    listen(consumer, |callbacks| &callbacks.revoked, callback, user_data)
}

/// Register a callback for lost partitions. If there is none, the revocation callback receives the lost partitions.
///
/// Partitions are lost if they are taken away without a chance to commit: in every rebalance of a classic or
/// multi-topic group, and otherwise after an expired session or a timeout.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_on_lost(
    consumer: Option<&cursus_consumer_t>,
    callback: cursus_rebalance_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    listen(consumer, |callbacks| &callbacks.lost, callback, user_data)
}

/// Run pending log, commit and rebalance callbacks on this thread, without blocking or dequeuing records. Poll and
/// close also run them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_dispatch(consumer: Option<&cursus_consumer_t>) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let shared = consumer.required("consumer")?.shared();
        if let Some(log) = logging::current() {
            log.flush();
        }
        shared.run_callbacks(Timeout::from_duration(Duration::ZERO).deadline())?;
        shared.rearm();
        Ok(())
    })
}

/// Get a file descriptor for poll, select, epoll or kqueue. It is readable when `cursus_consumer_poll` has records, an
/// error or a callback to deliver, or the consumer is closed. Starts the consumer.
///
/// You can wait on the descriptor indefinitely, because "max_poll_interval_ms" counts only from when it becomes
/// readable. It stays readable until a poll returns no records. Poll with a timeout of 0 whenever it is readable or, if
/// edge-triggered, until the batch is empty. Do not read, write or close it: the consumer closes it when freed. Every
/// call returns the same descriptor. On Windows this function fails: use `cursus_consumer_event_handle`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_event_fd(
    consumer: Option<&cursus_consumer_t>,
    fd: Out<'_, i32>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let fd = fd.required("fd")?;
        fd.put(event_fd(consumer.required("consumer")?.shared())?);
        Ok(())
    })
}

/// Get the Windows equivalent of `cursus_consumer_event_fd`: the `HANDLE` of a manual-reset event, for
/// `WaitForMultipleObjects` or `RegisterWaitForSingleObject`. It is signalled whenever that descriptor would be
/// readable. Starts the consumer.
///
/// Do not set, reset or close the event: the consumer closes it when freed. On other systems this function fails.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_event_handle(
    consumer: Option<&cursus_consumer_t>,
    handle: Out<'_, *mut c_void>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let handle = handle.required("handle")?;
        handle.put(event_handle(consumer.required("consumer")?.shared())?);
        Ok(())
    })
}

#[cfg(unix)]
fn event_fd(shared: &Shared) -> Result<i32> {
    Ok(std::os::fd::AsRawFd::as_raw_fd(&shared.event()?.read))
}

#[cfg(windows)]
fn event_fd(_: &Shared) -> Result<i32> {
    Err(Error::new(ErrorKind::InvalidState, "Windows has no event file descriptor: use cursus_consumer_event_handle"))
}

#[cfg(unix)]
fn event_handle(_: &Shared) -> Result<*mut c_void> {
    Err(Error::new(ErrorKind::InvalidState, "only Windows has event handles: use cursus_consumer_event_fd"))
}

#[cfg(windows)]
fn event_handle(shared: &Shared) -> Result<*mut c_void> {
    Ok(shared.event()?.handle())
}
