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
/// waiting for a CPU. A signal that the program has postponed does not count.
#[cfg(unix)]
pub(crate) fn pending_stop_signal() -> Option<libc::c_int> {
    [libc::SIGINT, libc::SIGTERM].into_iter().find(|&signal| unix::is_pending(signal) && !unix::is_postponed(signal))
}

#[cfg(unix)]
mod unix {
    use std::{fs, mem, ptr};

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

    pub(super) fn is_pending(signal: c_int) -> bool {
        // SAFETY: a signal set is plain data, and the pointers refer to local variables.
        unsafe {
            let mut set = mem::zeroed();
            let mut previous = mem::zeroed();
            libc::sigemptyset(&raw mut set);
            libc::sigaddset(&raw mut set, signal);
            // `sigpending` reports only the signals that this thread blocks.
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, &raw mut previous);
            let _restore = RestoreMask(previous);
            libc::sigpending(&raw mut set);
            libc::sigismember(&raw const set, signal) == 1
        }
    }

    /// Whether a pending signal is blocked by every thread. Only Linux tells the masks of other threads.
    pub(super) fn is_postponed(signal: c_int) -> bool {
        let Ok(threads) = fs::read_dir("/proc/self/task") else { return false };
        for thread in threads.flatten() {
            // The thread may have ended.
            let Ok(status) = fs::read_to_string(thread.path().join("status")) else { continue };
            if !blocks(&status, signal) {
                return false;
            }
        }
        // A thread that has taken the signal in the meantime blocks it too, while it runs the handler.
        is_pending(signal)
    }

    fn blocks(status: &str, signal: c_int) -> bool {
        let digits = status.lines().find_map(|line| line.strip_prefix("SigBlk:")).unwrap_or_default();
        let blocked = u128::from_str_radix(digits.trim(), 16).unwrap_or(0);
        let bit = 1 << (signal - 1);
        blocked & bit != 0
    }

    pub(super) struct RestoreMask(pub(super) sigset_t);

    impl Drop for RestoreMask {
        fn drop(&mut self) {
            // SAFETY: the set is initialised, and the output may be null.
            unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.0, ptr::null_mut()) };
        }
    }
}
