//! What the engine tells of itself: kept here until a thread of the application's calls, and told there.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread;

use arc_swap::ArcSwapOption;
use cursus_bindings_common::forks;
use cursus_bindings_common::logs::{Line, Listening, listen};
use cursus_c_pointers::{Text, UserData, text};
use tokio::sync::Notify;

use crate::errors::{answer, cursus_error_t};
use crate::events::Event;

/// Called with a line of the log: how grave it is ("error", "warn", "info" or "debug"), what it says, and your own `user_data`. The texts are valid
/// during the call. It may call what doesn't block.
pub type cursus_log_callback_t = Option<extern "C" fn(level: Text<'_>, message: Text<'_>, user_data: UserData)>;

/// The most lines that are kept. An application that calls nothing for so long loses the next ones.
const MOST: usize = 1000;

/// Somebody who wants to be told, and the lines for it.
pub(crate) struct Log {
    process: u32,
    /// Which one it is: what an older one would have been told isn't for it.
    id: usize,
    /// What makes it be told, until it ends.
    listening: Arc<Listening>,
    callback: extern "C" fn(Text<'_>, Text<'_>, UserData),
    user_data: UserData,
    lines: Mutex<VecDeque<(&'static str, String)>>,
    /// How many there are, for those who look at every step.
    count: AtomicUsize,
    /// One thread tells at a time, and none from inside of the callback: lines stay in order.
    telling: AtomicBool,
    arrived: Notify,
}

/// Nothing here is under a lock that a fork could leave held for ever.
static LOG: ArcSwapOption<Log> = ArcSwapOption::const_empty();
/// Most applications never ask for it, and their polls pay for a look at this alone.
static WAS_WANTED: AtomicBool = AtomicBool::new(false);
/// Who waits for events, and is to call.
static EVENTS: ArcSwapOption<Vec<Weak<OnceLock<Event>>>> = ArcSwapOption::const_empty();

/// Whether the application has called `cursus_log`, which replaces the default output.
static IS_CONFIGURED: AtomicBool = AtomicBool::new(false);

/// Writes warnings about outages and stalled commits to stderr until the application configures the log.
pub(crate) fn install_default() {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if IS_INSTALLED.swap(true, Ordering::Relaxed) {
        return;
    }
    let listening = listen("warn", |line| {
        if line.is_shown_by_default() && !IS_CONFIGURED.load(Ordering::Relaxed) {
            // A full pipe must not block the engine.
            let _ = thread::Builder::new()
                .spawn(move || io::stderr().write_all(format!("cursus: {}\n", line.text).as_bytes()));
        }
    });
    std::mem::forget(listening);
}

/// The log, if somebody wants to be told.
pub(crate) fn wanted() -> Option<Arc<Log>> {
    if !WAS_WANTED.load(Ordering::Acquire) {
        return None;
    }
    let log = LOG.load();
    let found = log.as_ref()?;
    if found.process == forks::process() {
        return Some(Arc::clone(found));
    }
    // Of the process that this one was forked from, whose threads may have been in the middle of it.
    let own = Log::new(found.id, Arc::clone(&found.listening), found.callback, found.user_data);
    LOG.compare_and_swap(&log, Some(Arc::new(own)));
    LOG.load_full()
}

impl Log {
    fn new(
        id: usize,
        listening: Arc<Listening>,
        callback: extern "C" fn(Text<'_>, Text<'_>, UserData),
        user_data: UserData,
    ) -> Self {
        Self {
            process: forks::process(),
            id,
            listening,
            callback,
            user_data,
            lines: Mutex::default(),
            count: AtomicUsize::new(0),
            telling: AtomicBool::new(false),
            arrived: Notify::new(),
        }
    }

    fn lines(&self) -> MutexGuard<'_, VecDeque<(&'static str, String)>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends when a line has come. Enabled before [`tell`](Self::tell), it misses none.
    pub(crate) fn arrived(&self) -> impl Future<Output = ()> + '_ {
        self.arrived.notified()
    }

    /// Whether there are lines that nobody is telling.
    pub(crate) fn is_waiting(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0 && !self.telling.load(Ordering::Acquire)
    }

    /// Tells the lines that there are, with nothing locked.
    pub(crate) fn tell(&self) {
        while self.count.load(Ordering::Acquire) > 0 && !self.telling.swap(true, Ordering::AcqRel) {
            loop {
                let Some((level, message)) = self.lines().pop_front() else { break };
                self.count.fetch_sub(1, Ordering::AcqRel);
                (self.callback)(Text::of(&text(level)), Text::of(&text(&message)), self.user_data);
            }
            // Whoever came meanwhile has left its lines to this thread: another look.
            self.telling.store(false, Ordering::Release);
        }
    }

    fn keep(&self, level: &'static str, message: String) {
        let mut lines = self.lines();
        if lines.len() >= MOST {
            return;
        }
        lines.push_back((level, message));
        self.count.fetch_add(1, Ordering::AcqRel);
        drop(lines);
        self.arrived.notify_waiters();
        for event in EVENTS.load().iter().flat_map(|events| events.iter()).filter_map(Weak::upgrade) {
            event.get().into_iter().for_each(Event::raise);
        }
    }
}

/// From now on a line raises this event.
pub(crate) fn raises(event: &Arc<OnceLock<Event>>) {
    EVENTS.rcu(|events| {
        let there = events.iter().flat_map(|events| events.iter()).filter(|event| event.strong_count() > 0);
        Some(Arc::new(there.cloned().chain([Arc::downgrade(event)]).collect::<Vec<_>>()))
    });
}

/// Have `callback` called with whatever all consumers of this process log from now on that is at least as grave as `level`: "error", "warn", "info" or
/// "debug". It takes the place of the one before; NULL turns the log off. Until this function is called, only two warnings are logged, to stderr:
/// no broker has been usable for 10 seconds, or an unacknowledged record blocks commits.
///
/// It is called on your threads alone: by poll, by dispatch, and by any function that waits. Up to 1,000 lines are kept until then. Another thread
/// may still be in the one before when this returns, so its `user_data` has to stay.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_log(
    level: Text<'_>,
    callback: cursus_log_callback_t,
    user_data: UserData,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let Some(callback) = callback else {
            LOG.store(None);
            IS_CONFIGURED.store(true, Ordering::Relaxed);
            return Ok(());
        };
        static LAST: AtomicUsize = AtomicUsize::new(0);
        let id = LAST.fetch_add(1, Ordering::Relaxed);
        let keep = move |Line { level, text, .. }: Line| {
            if let Some(log) = wanted().filter(|log| log.id == id) {
                log.keep(level, text);
            }
        };
        let listening = Arc::new(listen(level.given("level")?, keep)?);
        LOG.store(Some(Arc::new(Log::new(id, listening, callback, user_data))));
        IS_CONFIGURED.store(true, Ordering::Relaxed);
        WAS_WANTED.store(true, Ordering::Release);
        Ok(())
    })
}
