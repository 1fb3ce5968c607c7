//! `cursus_consumer_t`: creating, polling and closing a consumer.

use std::ffi::{CStr, c_int};
use std::sync::Arc;
use std::time::Duration;

use cursus_bindings_common::{Caller, Client, PollState, Timeout};
use cursus_c_pointers::{Out, Required as _, Text};
use cursus_consumer::driver::Runtime;
use cursus_consumer::{Error, ErrorKind, Result, State, StopSignal};

use crate::dispatch::{Shared, logging, wait};
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};
use crate::values::record::cursus_batch_t;
use crate::values::settings::cursus_settings_t;

/// The timeout value that blocks indefinitely.
pub const CURSUS_WAIT_FOREVER: i64 = -1;

/// A consumer, either a member of a consumer group or with manually assigned partitions.
///
/// All functions except `cursus_consumer_free` are thread-safe. Polls must not overlap unless "commit_mode" is "ack" or
/// "manual". The consumer connects on the first call that starts it, polls, assigns partitions or queries a broker.
///
/// Timeouts are in milliseconds: 0 returns immediately and `CURSUS_WAIT_FOREVER` blocks indefinitely. Functions that
/// may block are documented as such.
///
/// After close, functions that need an open consumer fail with `CURSUS_ERR_CLOSED`, or with the fatal error that closed
/// it. In a forked child, every function fails with `CURSUS_ERR_FORKED`.
pub struct cursus_consumer_t(Arc<Shared>);

/// The lifecycle state of a consumer.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cursus_state_t {
    /// Created but not started. Nothing has been sent.
    CURSUS_STATE_NEW = 0,
    /// The consumer has an assignment, which may be empty.
    CURSUS_STATE_RUNNING = 1,
    /// The consumer is joining its group or waiting for a new assignment.
    CURSUS_STATE_REBALANCING = 2,
    /// The consumer is flushing commits and leaving its group.
    CURSUS_STATE_CLOSING = 3,
    /// The consumer has stopped fetching and committing, and its connections are closed.
    CURSUS_STATE_CLOSED = 4,
}

impl From<State> for cursus_state_t {
    fn from(state: State) -> Self {
        match state {
            State::New => Self::CURSUS_STATE_NEW,
            State::Running => Self::CURSUS_STATE_RUNNING,
            State::Rebalancing => Self::CURSUS_STATE_REBALANCING,
            State::Closing => Self::CURSUS_STATE_CLOSING,
            State::Closed => Self::CURSUS_STATE_CLOSED,
        }
    }
}

/// Validates a `timeout_ms` argument.
pub(crate) fn timeout(milliseconds: i64) -> Result<Timeout> {
    named_timeout("timeout_ms", milliseconds)
}

pub(crate) fn named_timeout(name: &str, milliseconds: i64) -> Result<Timeout> {
    if milliseconds == CURSUS_WAIT_FOREVER {
        return Ok(Timeout::NEVER);
    }
    let Ok(milliseconds) = u64::try_from(milliseconds) else {
        let message = format!("invalid {name}={milliseconds}: use 0 or more, or CURSUS_WAIT_FOREVER");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    };
    Ok(Timeout::from_duration(Duration::from_millis(milliseconds)))
}

impl cursus_consumer_t {
    /// Returns the state that the consumer shares with its iterations.
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.0
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }
}

/// Create a consumer, without connecting. The caller must free it.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` if the settings are invalid. On failure, `*consumer` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_new(
    settings: Option<&cursus_settings_t>,
    consumer: Out<'_, Option<Box<cursus_consumer_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let consumer = consumer.cleared("consumer")?;
        logging::install_default();
        let client = Client::new(settings.required("settings")?.build()?, Runtime::C)?;
        let shared = Arc::new(Shared::new(client)?);
        consumer.put(Some(Box::new(cursus_consumer_t(shared))));
        Ok(())
    })
}

/// Return the lifecycle state. Returns `CURSUS_STATE_CLOSED` for NULL and in a forked child.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_state(consumer: Option<&cursus_consumer_t>) -> cursus_state_t {
    let closed = cursus_state_t::CURSUS_STATE_CLOSED;
    let found = || consumer?.client().consumer().ok().map(|consumer| consumer.state().into());
    or_on_panic(closed, || found().unwrap_or(closed))
}

/// Return the name of a state, such as "running", as a static string. Returns NULL for an unknown value.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_state_name(state: u32) -> Text<'static> {
    const NAMES: [&CStr; 5] = [c"new", c"running", c"rebalancing", c"closing", c"closed"];
    NAMES.get(state as usize).map_or(Text::NULL, |name| Text::new(name))
}

/// Return true if "stop_at_end" stopped the consumer, rather than a stop, a close or an error. Call it after
/// `cursus_consumer_close`, for a job's exit status.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_reached_end(consumer: Option<&cursus_consumer_t>) -> bool {
    or_on_panic(false, || consumer.is_some_and(|it| it.client().consumer().is_ok_and(|it| it.reached_end())))
}

/// Return the first signal that `cursus_consumer_stop_on_signals` has passed to the consumer: `SIGINT`, `SIGTERM` or 0.
/// Check it after `cursus_consumer_close`, before you start another consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_stop_signal(consumer: Option<&cursus_consumer_t>) -> c_int {
    let found = || {
        let shared = consumer?.shared();
        shared.apply_stop().ok()?;
        shared.client.consumer().ok()?.stop_signal()
    };
    or_on_panic(0, || found().map_or(0, StopSignal::number))
}

/// Return the fatal error that closed the consumer, or NULL. The caller must free it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_fatal_error(consumer: Option<&cursus_consumer_t>) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let consumer = consumer.required("consumer")?.client().consumer()?;
        if let Some(error) = consumer.fatal_error() {
            return Err(error);
        }
        Ok(())
    })
}

/// Join the group and wait for the first assignment, which may be empty. May block. Calling this is optional, because
/// the first poll also joins the group.
///
/// Fails with `CURSUS_ERR_UNREACHABLE` if no broker or coordinator is reached before the timeout. The consumer keeps
/// retrying in the background, and you can call this function again.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_start(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let client = consumer.required("consumer")?.client();
        block_on(client.start(timeout(timeout_ms)?)?)
    })
}

/// Blocks until an engine call completes. This wait has no deadline, because the engine enforces the timeout itself and
/// can then say in its error what it was waiting for.
pub(crate) fn block_on<T: Send>(query: impl Future<Output = Result<T>> + Send) -> Result<T> {
    let never = || Err(Error::new(ErrorKind::Internal, "a wait without a timeout returned no result"));
    wait(query, Timeout::NEVER.deadline()).unwrap_or_else(never)
}

/// Wait for records from the assigned partitions and return them as a batch. May block.
///
/// The batch has at most "max_poll_records" records and is empty on timeout. The caller must free it, even if it is
/// empty. On failure, `*batch` is NULL.
///
/// In a group, pass each batch to `cursus_consumer_commit` or `cursus_consumer_ack_batch` before you poll again, or to
/// `cursus_consumer_nack_batch` to receive it again. Otherwise the consumer closes, and the poll fails with
/// `CURSUS_ERR_INVALID_STATE`. After an error of the consumer that is not your program's mistake, the poll starts with
/// the unfinished records instead. The setting "commit_mode" selects other rules.
///
/// Fails with `CURSUS_ERR_REBALANCING` once after each rebalance, and with `CURSUS_ERR_MAX_POLL_INTERVAL` once if polls
/// were more than "max_poll_interval_ms" apart. Poll again to continue. Unreachable brokers are not an error: the batch
/// is empty, and the statistics report the cause.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_poll(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| poll(consumer, None, timeout_ms, batch))
}

/// Like `cursus_consumer_poll`, with an additional limit of `max_records` records.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_poll_up_to(
    consumer: Option<&cursus_consumer_t>,
    max_records: usize,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| poll(consumer, Some(max_records), timeout_ms, batch))
}

fn poll(
    consumer: Option<&cursus_consumer_t>,
    max_records: Option<usize>,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Result<()> {
    let batch = batch.cleared("batch")?;
    let poll = PollState::poll(Caller::this_thread(), max_records, timeout(timeout_ms)?);
    let shared = consumer.required("consumer")?.shared();

    let polled = shared.poll(poll);
    match &polled {
        Ok(polled) if polled.is_empty() => shared.rearm(),
        Ok(_) => {}
        // Records may still be buffered although the poll failed. Signal the event descriptor again, so that an
        // edge-triggered event loop polls for them.
        Err(_) => shared.signal(),
    }
    batch.put(Some(Box::new(polled?.into())));
    Ok(())
}

/// Start a graceful stop and return immediately. This is the only async-signal-safe function.
///
/// The consumer delivers no more records. It waits until running handlers return, until the application polls or
/// iterates again if it still has records, and in the commit mode "ack" until outstanding acknowledgements
/// arrive. Then it commits, leaves the group and closes: `cursus_run_work` and iterations end normally, and a poll
/// fails with `CURSUS_ERR_CLOSED`. After that, call `cursus_consumer_close` to wait until the consumer is closed.
///
/// Work that is unfinished after three quarters of `timeout_ms` is cancelled and not committed. A later call can only shorten
/// the timeout. Returns false, and does nothing, for NULL, for an invalid timeout and in a forked child.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_stop(consumer: Option<&cursus_consumer_t>, timeout_ms: i64) -> bool {
    let Some(consumer) = consumer else { return false };
    if timeout_ms < CURSUS_WAIT_FOREVER {
        return false;
    }
    // `CURSUS_WAIT_FOREVER` is -1, which the cast turns into `u64::MAX`, the longest timeout.
    consumer.0.stop.request(timeout_ms.cast_unsigned())
}

/// Make SIGINT and SIGTERM call `cursus_consumer_stop` with `timeout_ms`; 10,000 is a good value. A repeated call
/// replaces the timeout. Closing or freeing the consumer needs no extra step.
///
/// A signal stops every open consumer that made this call. Signals within a second of the first count as the same one,
/// even if the consumers have closed by then. A later SIGINT does what it did before this call, so a second Ctrl-C ends
/// a hung program. A later SIGTERM leaves a stop in progress alone. Once those consumers are closed or freed, and in a
/// forked child, both signals do what they did before.
///
/// If a signal has stopped another consumer that is still open, this one stops at once. `cursus_consumer_stop_signal`
/// names the signal.
///
/// The handler has `SA_RESTART`. A handler that the program installs later replaces it, and stays installed. On
/// Windows, Ctrl-C and Ctrl-Break count as SIGINT, and closing the console or shutting down counts as SIGTERM.
///
/// Fails with `CURSUS_ERR_INVALID_STATE` if the calling thread blocks both signals.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_stop_on_signals(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let shared = consumer.required("consumer")?.shared();
        timeout(timeout_ms)?;
        shared.signals.begin(&shared.client, timeout_ms.cast_unsigned())
    })
}

/// Flush pending commits, commit finished records, leave the group and stop all background work. Blocks for at most
/// `timeout_ms`; 10,000 is a good value.
///
/// This is idempotent and thread-safe: every call returns once the consumer is closed. Work abandoned at the timeout is
/// listed in the statistic "given_up". A poll in progress fails with `CURSUS_ERR_CLOSED`. Pending callbacks run before
/// the function returns. In a cooperative group, the revocation callback runs first and can still commit.
///
/// Queued log messages are delivered before it returns. It waits up to half a second for stderr, or for a log callback
/// that another thread is running. A full stderr does not keep it past `timeout_ms`.
///
/// After `cursus_consumer_stop` during a run, it first lets that stop finish, within the shorter of the two timeouts,
/// or 10 seconds if both are unlimited. Inside a handler or another callback of the run, it closes at once.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_close(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let shared = consumer.required("consumer")?.shared();
        let timeout = timeout(timeout_ms)?;
        let deadline = timeout.deadline();

        shared.apply_stop()?;
        let may_wait = !shared.is_inside_run();
        let is_revoking = shared.client.revoke_before_close(timeout, may_wait)?;
        if is_revoking {
            shared.run_callbacks(deadline)?;
        }

        let remaining = deadline.remaining().map_or(Timeout::NEVER, Timeout::from_duration);
        let closed = shared.client.close(remaining)?;
        wait(closed, Timeout::NEVER.deadline());
        shared.signals.end();

        shared.commit_callbacks.wait_for_all(Timeout::CLOSE.deadline());
        let result = shared.run_callbacks(deadline);
        logging::deliver_after_close(deadline);
        result
    })
}

/// The same as `cursus_consumer_close`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_close_after_error(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    cursus_consumer_close(consumer, timeout_ms)
}

/// Free a consumer. No other thread may be using it. NULL is allowed.
///
/// A consumer that is still open stops immediately, without committing or running pending callbacks. Its batches and
/// errors remain valid.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_free(consumer: Option<Box<cursus_consumer_t>>) {
    or_on_panic((), || drop(consumer));
}
