//! `cursus_consumer_t`: its life, and polling.

use std::ffi::CStr;
use std::sync::Arc;
use std::time::Duration;

use cursus_bindings_common::{Caller, Client, Taking, Timeout};
use cursus_c_pointers::{Given as _, Out, Text};
use cursus_consumer::{Error, ErrorKind, Result, State};

use crate::batch::cursus_batch_t;
use crate::errors::{answer, cursus_error_t, otherwise};
use crate::reading::Reader;
use crate::settings::cursus_settings_t;
use crate::statistics::cursus_stats_t;
use crate::waiting::wait;

/// A timeout: it waits for as long as it takes.
pub const CURSUS_WAIT_FOREVER: i64 = -1;

/// A consumer of a topic's partitions: a member of the group that shares them, or one without a group.
///
/// All of its functions may be called from any thread, while others are at it too, but for `cursus_consumer_free`. Nothing is sent before the
/// first of start, poll, assign or a question to the brokers. With "enable_auto_commit", poll from one thread only: each poll says that what
/// the one before returned is processed, whoever works on it.
///
/// Timeouts are in milliseconds; 0 doesn't wait, and `CURSUS_WAIT_FOREVER` waits for as long as it takes. Functions that may block
/// say so.
///
/// Once it is closed, every function that makes no sense any more fails with `CURSUS_ERR_CLOSED`, or with the error that closed it; in a child
/// of the process that made it, every function fails with `CURSUS_ERR_FORKED`.
pub struct cursus_consumer_t(Arc<Reader>);

/// Where a consumer is in its life.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cursus_state_t {
    /// Made, and not started: nothing was sent yet.
    CURSUS_STATE_NEW = 0,
    /// It has an assignment, an empty one included.
    CURSUS_STATE_RUNNING = 1,
    /// It joins, or its assignment is being replaced.
    CURSUS_STATE_REBALANCING = 2,
    /// Close was called: commits are flushed and the group is left.
    CURSUS_STATE_CLOSING = 3,
    /// Nothing of it runs any more.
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

/// A timeout that C gives.
pub(crate) fn timeout(milliseconds: i64) -> Result<Timeout> {
    match (milliseconds, u64::try_from(milliseconds)) {
        (CURSUS_WAIT_FOREVER, _) => Ok(Timeout::NEVER),
        (_, Ok(milliseconds)) => Ok(Timeout::from_duration(Duration::from_millis(milliseconds))),
        _ => {
            let message = format!("timeout_ms={milliseconds} is not accepted: it is 0 or more, or CURSUS_WAIT_FOREVER");
            Err(Error::new(ErrorKind::InvalidArgument, message))
        }
    }
}

impl cursus_consumer_t {
    /// For what takes records beside it.
    pub(crate) fn reader(&self) -> &Arc<Reader> {
        &self.0
    }

    pub(crate) fn client(&self) -> &Client {
        &self.0.client
    }
}

/// Make a consumer of these settings. Nothing is sent yet. It is yours to free.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` for what is wrong with the settings. Where it fails `consumer` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_new(
    settings: Option<&cursus_settings_t>,
    consumer: Out<'_, Option<Box<cursus_consumer_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let consumer = consumer.emptied("consumer")?;
        crate::logs::install_default();
        let client = Client::new(settings.given("settings")?.build()?)?;
        consumer.put(Some(Box::new(cursus_consumer_t(Arc::new(Reader::new(client))))));
        Ok(())
    })
}

/// Where the consumer is in its life. `CURSUS_STATE_CLOSED` for NULL, and in a child of the process that made it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_state(consumer: Option<&cursus_consumer_t>) -> cursus_state_t {
    let closed = cursus_state_t::CURSUS_STATE_CLOSED;
    let found = || consumer?.client().consumer().ok().map(|consumer| consumer.state().into());
    otherwise(closed, || found().unwrap_or(closed))
}

/// A state's name, the same in every language: "running". Valid for ever; NULL for a number that is no `cursus_state_t`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_state_name(state: u32) -> Text<'static> {
    const NAMES: [&CStr; 5] = [c"new", c"running", c"rebalancing", c"closing", c"closed"];
    NAMES.get(state as usize).map_or(Text::NULL, |name| Text::of(name))
}

/// The error that closed the consumer; NULL if none did. It is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_fatal_error(consumer: Option<&cursus_consumer_t>) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().consumer()?.fatal_error().map_or(Ok(()), Err))
}

/// Join the group and wait for the first assignment, an empty one included. May block. Poll does it by itself.
///
/// Fails with `CURSUS_ERR_UNREACHABLE` where no broker, or no coordinator, could be reached in the time. The consumer goes on trying, and so
/// may you.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_start(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| finished(consumer.given("consumer")?.client().start(timeout(timeout_ms)?)?))
}

/// Waits for an answer. The engine keeps the time, and says what was late.
pub(crate) fn finished<T: Send>(asked: impl Future<Output = Result<T>> + Send) -> Result<T> {
    let never = || Err(Error::new(ErrorKind::Internal, "a wait without a limit ended without an answer"));
    wait(asked, Timeout::NEVER.deadline()).unwrap_or_else(never)
}

/// Wait for records and take them, from any of the assigned partitions. May block.
///
/// At most as many as the setting "max_poll_records" says; what is left is the next poll's. Where the time is over first the batch has no
/// records. It is yours to free in any case; where this fails, `batch` is NULL.
///
/// With "enable_auto_commit" this says that what the poll before returned is processed, also where an error came in between: then
/// seek back first.
///
/// Fails with `CURSUS_ERR_REBALANCING` once after each rebalance, and with `CURSUS_ERR_MAX_POLL_INTERVAL` once after "max_poll_interval_ms"
/// without a poll: poll again to go on. Brokers out of reach are no failure: there are no records, and the statistics say what is wrong.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_poll(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| poll(consumer, None, timeout_ms, batch))
}

/// The same for `max_records` at most, and never more than "max_poll_records".
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_poll_up_to(
    consumer: Option<&cursus_consumer_t>,
    max_records: usize,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| poll(consumer, Some(max_records), timeout_ms, batch))
}

fn poll(
    consumer: Option<&cursus_consumer_t>,
    max_records: Option<usize>,
    timeout_ms: i64,
    batch: Out<'_, Option<Box<cursus_batch_t>>>,
) -> Result<()> {
    let batch = batch.emptied("batch")?;
    let poll = Taking::poll(Caller::this_thread(), max_records, timeout(timeout_ms)?);
    let reader = consumer.given("consumer")?.reader();
    let polled = reader.take(poll);
    match &polled {
        Ok(polled) if polled.is_empty() => reader.rest(),
        Ok(_) => {}
        // There may be more behind it, and who waits for edges needs another one.
        Err(_) => reader.raise(),
    }
    batch.put(Some(Box::new(polled?.into())));
    Ok(())
}

/// What the consumer is doing right now. The statistics are yours to free. Works also once it is closed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_stats(
    consumer: Option<&cursus_consumer_t>,
    stats: Out<'_, Option<Box<cursus_stats_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let stats = stats.emptied("stats")?;
        let now = consumer.given("consumer")?.client().consumer()?.statistics();
        stats.put(Some(Box::new((&now).into())));
        Ok(())
    })
}

/// Commit what is waiting and what is proven processed, leave the group, and end everything that runs. May block, for `timeout_ms` at most;
/// 10,000 is a good value.
///
/// Any number of calls from any threads are one; each returns once the consumer is closed. What couldn't be done in the time is in
/// the statistics' "given_up". A poll in progress fails with `CURSUS_ERR_CLOSED`. Last it calls what is still to be told.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_close(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let (consumer, timeout) = (consumer.given("consumer")?, timeout(timeout_ms)?);
        let deadline = timeout.deadline();
        let _ = wait(consumer.client().close(timeout)?, Timeout::NEVER.deadline());
        let reader = consumer.reader();
        reader.outcomes.all_come(Timeout::CLOSE.deadline());
        reader.tell_all(deadline)
    })
}

/// Free a consumer. Nobody may be using it. NULL is allowed.
///
/// One that isn't closed ends without waiting for anything, and without committing anything; callbacks that are still owed aren't called. Batches and
/// errors of it stay as they are.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_free(consumer: Option<Box<cursus_consumer_t>>) {
    otherwise((), || drop(consumer));
}
