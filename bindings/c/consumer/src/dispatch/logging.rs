//! The log callback. Messages are queued, and delivered on an application thread when it calls into the library.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use cursus_bindings_common::fork;
use cursus_bindings_common::logging::{ListenerGuard, LogMessage, listen};
use cursus_bindings_common::timeout::Deadline;
use cursus_c_pointers::{Text, UserData, text};
use cursus_nonpoison::Mutex;
use tokio::sync::Notify;

use super::event_fd::EventFd;
use super::stderr_log;
use crate::values::errors::{cursus_error_t, ffi_result};

/// A log callback. `level` is "error", "warn", "info" or "debug". Both strings are valid during the call. The callback
/// may call only non-blocking functions.
pub type cursus_log_callback_t = Option<extern "C" fn(level: Text<'_>, message: Text<'_>, user_data: UserData)>;

/// The maximum number of messages that are queued until the application next calls into the library. Further messages
/// are dropped.
const MAX_QUEUED: usize = 1000;

/// The longest that a close waits for messages that another thread delivers.
const MAX_CLOSE_WAIT: Duration = Duration::from_millis(500);

thread_local! {
    /// True while this thread runs the log callback.
    static IS_IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
}

/// A registered log callback and its message queue.
pub(crate) struct Log {
    process: u32,
    /// Identifies this registration of a log callback, so that a new callback receives no messages meant for the
    /// callback that it replaced.
    id: usize,
    /// Keeps the engine's log messages flowing to this queue. Dropping the last reference unregisters the listener.
    listening: Arc<ListenerGuard>,
    callback: extern "C" fn(Text<'_>, Text<'_>, UserData),
    user_data: UserData,
    lines: Mutex<VecDeque<LogMessage>>,
    /// The queue length, which each poll checks without taking the lock.
    count: AtomicUsize,
    /// Set while a thread delivers messages. It prevents concurrent and reentrant delivery, which would reorder them.
    flushing: AtomicBool,
    /// A close has waited in vain for the call of the callback that is in progress.
    is_stalled: AtomicBool,
    arrived: Notify,
}

/// The registered log callback. It is stored without a lock, because a lock held by another thread during a fork would
/// stay locked in the child.
static LOG: ArcSwapOption<Log> = ArcSwapOption::const_empty();
/// False until a callback is first registered, which lets polls skip loading `LOG`.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);
/// The event descriptors to signal when a message is queued.
static EVENTS: ArcSwapOption<Vec<Weak<OnceLock<EventFd>>>> = ArcSwapOption::const_empty();

/// Whether the application has called `cursus_log`, which turns off the default warnings on stderr.
static IS_CONFIGURED: AtomicBool = AtomicBool::new(false);

/// Writes warnings about outages, stalled commits, stuck handlers and incomplete shutdowns to stderr until the
/// application configures the log.
pub(crate) fn install_default() {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if IS_INSTALLED.swap(true, Ordering::Relaxed) {
        return;
    }
    let listening = listen("warn", |line| {
        if line.is_shown_by_default() && !IS_CONFIGURED.load(Ordering::Relaxed) {
            stderr_log::enqueue(&line.text);
        }
    });
    std::mem::forget(listening);
}

/// Delivers the queued messages at the end of a close, because the process may exit next.
///
/// A close that runs out of time logs its warning at the deadline. The deadline therefore ends this wait only if stderr
/// is full, or if no message is queued for the callback. Only one close waits for a stalled write or callback.
pub(crate) fn deliver_after_close(deadline: Deadline) {
    let started = Instant::now();
    let log = current().filter(|_| !IS_IN_CALLBACK.get());
    let mut has_found_messages = false;
    while started.elapsed() < MAX_CLOSE_WAIT {
        let mut awaits_callback = false;
        if let Some(log) = &log {
            log.flush();
            has_found_messages |= log.count.load(Ordering::Acquire) > 0;
            awaits_callback = log.is_delivering() && (has_found_messages || !deadline.has_passed());
        }
        let awaits_stderr = stderr_log::is_writing() && (!deadline.has_passed() || !stderr_log::is_full());
        if !awaits_callback && !awaits_stderr {
            return;
        }
        thread::sleep(Duration::from_millis(1));
    }

    stderr_log::mark_stalled();
    if let Some(log) = &log {
        log.is_stalled.store(true, Ordering::Relaxed);
    }
}

/// Returns the registered log callback, if any.
pub(crate) fn current() -> Option<Arc<Log>> {
    if !IS_ENABLED.load(Ordering::Acquire) {
        return None;
    }
    let log = LOG.load();
    let found = log.as_ref()?;
    if found.process == fork::process_id() {
        return Some(Arc::clone(found));
    }

    // This is a forked child. Use a new queue, because a parent thread may have held the old one's lock at the fork.
    let own = Log::new(found.id, Arc::clone(&found.listening), found.callback, found.user_data);
    LOG.compare_and_swap(&log, Some(Arc::new(own)));
    LOG.load_full()
}

impl Log {
    fn new(
        id: usize,
        listening: Arc<ListenerGuard>,
        callback: extern "C" fn(Text<'_>, Text<'_>, UserData),
        user_data: UserData,
    ) -> Self {
        Self {
            process: fork::process_id(),
            id,
            listening,
            callback,
            user_data,
            lines: Mutex::default(),
            count: AtomicUsize::new(0),
            flushing: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            arrived: Notify::new(),
        }
    }

    /// Returns a future that resolves when a message is queued. Create the future before calling
    /// [`flush`](Self::flush), so that no wakeup is lost.
    pub(crate) fn arrived(&self) -> impl Future<Output = ()> + '_ {
        self.arrived.notified()
    }

    /// Returns true if messages are queued and no thread is delivering them.
    pub(crate) fn has_pending(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0 && !self.flushing.load(Ordering::Acquire)
    }

    /// Returns true while a thread delivers messages, unless its callback is known to be stalled.
    fn is_delivering(&self) -> bool {
        self.flushing.load(Ordering::Acquire) && !self.is_stalled.load(Ordering::Relaxed)
    }

    /// Passes the queued messages to the callback without holding a lock.
    pub(crate) fn flush(&self) {
        while self.count.load(Ordering::Acquire) > 0 {
            let was_flushing = self.flushing.swap(true, Ordering::AcqRel);
            if was_flushing {
                return;
            }

            loop {
                let Some(LogMessage { level, text: message, .. }) = self.lines.lock().pop_front() else { break };
                self.count.fetch_sub(1, Ordering::AcqRel);
                self.is_stalled.store(false, Ordering::Relaxed);
                let was_in_callback = IS_IN_CALLBACK.replace(true);
                (self.callback)(Text::new(&text(level)), Text::new(&text(&message)), self.user_data);
                IS_IN_CALLBACK.set(was_in_callback);
            }

            // Another thread may have queued a message just now and left it undelivered, because `flushing` was set.
            // The outer loop therefore checks the queue again.
            self.flushing.store(false, Ordering::Release);
        }
    }

    fn enqueue(&self, message: LogMessage) {
        let mut lines = self.lines.lock();
        if lines.len() >= MAX_QUEUED {
            return;
        }
        lines.push_back(message);
        self.count.fetch_add(1, Ordering::AcqRel);
        drop(lines);

        self.arrived.notify_waiters();
        let events = EVENTS.load();
        let Some(events) = events.as_deref() else { return };
        for event in events.iter().filter_map(Weak::upgrade) {
            if let Some(event) = event.get() {
                event.signal();
            }
        }
    }
}

/// Adds a consumer's event descriptor to those that are signalled whenever a log message is queued.
pub(crate) fn register_event(event: &Arc<OnceLock<EventFd>>) {
    EVENTS.rcu(|events| {
        let live = events.iter().flat_map(|events| events.iter()).filter(|event| event.strong_count() > 0);
        Some(Arc::new(live.cloned().chain([Arc::downgrade(event)]).collect::<Vec<_>>()))
    });
}

/// Set the log callback for all consumers in the process. It receives messages at `level` or above: "error", "warn",
/// "info" or "debug". It replaces the previous callback, and NULL disables logging. Until this function is called, the
/// warnings about handlers, broker outages and stalled or unfinished work go to stderr. They include a handler's error
/// messages, which may quote a record.
///
/// The callback runs only on application threads, inside poll, dispatch or any blocking function, and inside
/// `cursus_consumer_health` if a run has no thread left. Up to 1,000 messages are queued between such calls, and further
/// ones are dropped. The previous callback may still be running on another thread when this returns, so keep its
/// `user_data` valid.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_log(
    level: Text<'_>,
    callback: cursus_log_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let Some(callback) = callback else {
            LOG.store(None);
            IS_CONFIGURED.store(true, Ordering::Relaxed);
            return Ok(());
        };

        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let enqueue = move |message: LogMessage| {
            if let Some(log) = current()
                && log.id == id
            {
                log.enqueue(message);
            }
        };
        let listening = Arc::new(listen(level.required("level")?, enqueue)?);

        LOG.store(Some(Arc::new(Log::new(id, listening, callback, user_data))));
        IS_CONFIGURED.store(true, Ordering::Relaxed);
        IS_ENABLED.store(true, Ordering::Release);
        Ok(())
    })
}
