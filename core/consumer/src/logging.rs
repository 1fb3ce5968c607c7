//! Logging that never happens under a lock.
//!
//! A `tracing` subscriber is application code: it may block, or call the consumer. This crate therefore logs through the
//! macros below, which assert in development builds that the thread holds no [`QuietMutex`].

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use cursus_nonpoison::{Mutex, MutexGuard};

macro_rules! event {
    ($level:ident, target: $target:expr, $($fields:tt)+) => {{
        crate::logging::assert_unlocked();
        tracing::event!(target: $target, tracing::Level::$level, { $($fields)+ });
    }};
    ($level:ident, $($fields:tt)+) => {
        crate::logging::event!($level, target: module_path!(), $($fields)+)
    };
}

macro_rules! error {
    ($($arguments:tt)+) => { crate::logging::event!(ERROR, $($arguments)+) };
}

macro_rules! warning {
    ($($arguments:tt)+) => { crate::logging::event!(WARN, $($arguments)+) };
}

macro_rules! info {
    ($($arguments:tt)+) => { crate::logging::event!(INFO, $($arguments)+) };
}

macro_rules! debug {
    ($($arguments:tt)+) => { crate::logging::event!(DEBUG, $($arguments)+) };
}

macro_rules! trace {
    ($($arguments:tt)+) => { crate::logging::event!(TRACE, $($arguments)+) };
}

// A macro defined as `warn` would clash with the attribute.
pub(crate) use {debug, error, event, info, trace, warning as warn};

thread_local! {
    /// How many quiet locks this thread holds. Only development builds count them.
    static HELD: Cell<usize> = const { Cell::new(0) };
}

#[inline]
#[track_caller]
pub(crate) fn assert_unlocked() {
    debug_assert!(HELD.get() == 0, "an event is logged under a lock: defer it, or release the lock first");
}

/// A mutex under which nothing may be logged, because the application's calls need it too.
#[derive(Default)]
pub(crate) struct QuietMutex<T>(Mutex<T>);

impl<T> QuietMutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    #[inline]
    pub(crate) fn lock(&self) -> QuietGuard<'_, T> {
        let guard = self.0.lock();
        if cfg!(debug_assertions) {
            HELD.set(HELD.get() + 1);
        }
        QuietGuard(guard)
    }
}

pub(crate) struct QuietGuard<'a, T>(MutexGuard<'a, T>);

impl<T> Deref for QuietGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for QuietGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> Drop for QuietGuard<'_, T> {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            HELD.set(HELD.get() - 1);
        }
    }
}

type Event = Box<dyn FnOnce() + Send>;

/// The events that arose under a lock, to be logged once it is released.
#[derive(Default)]
pub(crate) struct DeferredLog(Vec<Event>);

impl DeferredLog {
    #[cold]
    pub(crate) fn defer(&mut self, event: impl FnOnce() + Send + 'static) {
        self.0.push(Box::new(event));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn flush(self) {
        for event in self.0 {
            event();
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "an event is logged under a lock")]
    fn logging_under_a_quiet_lock_panics_even_without_a_subscriber() {
        let mutex = QuietMutex::new(());
        let _guard = mutex.lock();
        trace!("too early");
    }
}
