//! Keeps the process's signals away from the library's threads.
//!
//! The kernel delivers a signal to any thread that does not block it. If the application blocks SIGTERM for `sigwait`
//! after our threads have started, one of them would take it, and the process would die.
#![allow(unsafe_code)]

/// Calls `spawn` with asynchronous signals blocked. The threads that it starts inherit that mask.
pub fn with_signals_blocked<T>(spawn: impl FnOnce() -> T) -> T {
    #[cfg(unix)]
    let _restore = unix::RestoreMask(unix::block());
    spawn()
}

/// Blocks asynchronous signals for the rest of this thread's life.
pub(crate) fn block_signals() {
    #[cfg(unix)]
    unix::block();
}

/// Returns SIGINT or SIGTERM if it was sent, but no thread has begun to handle it. The thread that the kernel chose may be
/// waiting for a CPU.
#[cfg(unix)]
pub(crate) fn pending_stop_signal() -> Option<libc::c_int> {
    unix::first_pending([libc::SIGINT, libc::SIGTERM])
}

#[cfg(unix)]
mod unix {
    use std::{mem, ptr};

    use libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGPROF, SIGSEGV, SIGSYS, SIGTRAP, c_int, sigset_t};

    /// Crash handlers and profilers need these on the thread that caused them.
    const UNBLOCKED: [c_int; 8] = [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGPROF, SIGSEGV, SIGSYS, SIGTRAP];

    /// Returns the previous mask.
    pub(super) fn block() -> sigset_t {
        // SAFETY: a signal set is plain data, and the pointers refer to local variables.
        unsafe {
            let mut blocked = mem::zeroed();
            let mut previous = mem::zeroed();
            libc::sigfillset(&raw mut blocked);
            for signal in UNBLOCKED {
                libc::sigdelset(&raw mut blocked, signal);
            }
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut previous);
            previous
        }
    }

    pub(super) fn first_pending(signals: [c_int; 2]) -> Option<c_int> {
        // SAFETY: a signal set is plain data, and the pointers refer to local variables.
        unsafe {
            let mut set = mem::zeroed();
            let mut previous = mem::zeroed();
            libc::sigemptyset(&raw mut set);
            for signal in signals {
                libc::sigaddset(&raw mut set, signal);
            }
            // `sigpending` reports only the signals that this thread blocks.
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, &raw mut previous);
            let _restore = RestoreMask(previous);
            libc::sigpending(&raw mut set);
            signals.into_iter().find(|&signal| libc::sigismember(&raw const set, signal) == 1)
        }
    }

    pub(super) struct RestoreMask(pub(super) sigset_t);

    impl Drop for RestoreMask {
        fn drop(&mut self) {
            // SAFETY: the set is initialised, and the output may be null.
            unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.0, ptr::null_mut()) };
        }
    }
}
