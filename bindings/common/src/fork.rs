//! Fork detection. The process id is cached, because a system call per record would slow iteration by about 10%.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicU32, Ordering};
use std::{mem, process};

use cursus_consumer::{Error, ErrorKind, Result};

/// The cached process id, or 0 before the first use.
static PROCESS_ID: AtomicU32 = AtomicU32::new(0);

/// Returns the id of the current process.
#[inline]
pub fn process_id() -> u32 {
    match PROCESS_ID.load(Ordering::Relaxed) {
        0 => init(),
        process => process,
    }
}

#[cold]
fn init() -> u32 {
    // Several threads may race here. Registering the handler twice is harmless.
    #[cfg(unix)]
    // SAFETY: the handler is async-signal-safe: it only calls `getpid` and stores an atomic.
    if unsafe { libc::pthread_atfork(None, None, Some(after_fork)) } != 0 {
        // `pthread_atfork` ran out of memory. Without the fork handler, a cached process id would be stale in a child,
        // so do not cache it.
        return process::id();
    }
    PROCESS_ID.store(process::id(), Ordering::Relaxed);
    process::id()
}

#[cfg(unix)]
extern "C" fn after_fork() {
    PROCESS_ID.store(process::id(), Ordering::Relaxed);
}

/// Restricts a value to the process that created it.
///
/// A forked child inherits memory but no threads. Using the value there would hang, and dropping it would unregister
/// the parent's sockets. In a child, [`get`](Self::get) therefore fails and dropping leaks the value.
#[derive(Debug)]
pub struct ForkGuard<T> {
    process: u32,
    /// `None` only while the guard is being consumed or dropped.
    value: Option<T>,
}

impl<T> ForkGuard<T> {
    /// Wraps a value so that it can be used only in the current process, not in a forked child.
    pub fn new(value: T) -> Self {
        Self { process: process_id(), value: Some(value) }
    }

    /// Returns the value, or [`ErrorKind::Forked`] in a forked child.
    #[inline]
    pub fn get(&self) -> Result<&T> {
        match &self.value {
            Some(value) if self.process == process_id() => Ok(value),
            _ => Err(forked(self.process)),
        }
    }

    /// Returns the value mutably, or [`ErrorKind::Forked`] in a forked child.
    pub fn get_mut(&mut self) -> Result<&mut T> {
        self.get()?;
        Ok(self.value.as_mut().expect("`get` checked that the value is present"))
    }

    /// Unwraps the value. In a forked child, leaks it and returns [`ErrorKind::Forked`].
    pub fn into_inner(mut self) -> Result<T> {
        self.get()?;
        Ok(self.value.take().expect("`get` checked that the value is present"))
    }
}

#[cold]
fn forked(parent: u32) -> Error {
    let problem = format!("this object belongs to process {parent} and cannot be used after a fork");
    Error::new(ErrorKind::Forked, format!("{problem}: create a new one in the child"))
}

impl<T> Drop for ForkGuard<T> {
    fn drop(&mut self) {
        if self.process != process_id() {
            mem::forget(self.value.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn guard_allows_access_and_drops_in_its_own_process() {
        let value = Arc::new(());
        let own = ForkGuard::new(Arc::clone(&value));
        assert!(own.get().is_ok());
        drop(own);
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn guard_denies_access_and_leaks_in_another_process() {
        let value = Arc::new(());
        let inherited = ForkGuard { process: process_id() ^ 1, value: Some(Arc::clone(&value)) };
        let error = inherited.get().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Forked);
        assert!(error.to_string().contains("create a new one"), "{error}");
        drop(inherited);
        assert_eq!(Arc::strong_count(&value), 2);
    }

    #[test]
    fn cached_id_matches_the_system() {
        assert_eq!([process_id(), process_id()], [process::id(); 2]);
    }

    #[test]
    #[cfg(unix)]
    fn forked_child_updates_the_cached_id() {
        process_id();
        // SAFETY: the child only compares integers and calls `_exit`.
        let child = unsafe { libc::fork() };
        if child == 0 {
            let right = PROCESS_ID.load(Ordering::Relaxed) == process::id();
            // SAFETY: as above.
            unsafe { libc::_exit(i32::from(!right)) };
        }
        let mut status = -1;
        // SAFETY: `status` is a valid local variable.
        assert_eq!(unsafe { libc::waitpid(child, &raw mut status, 0) }, child);
        assert_eq!(status, 0, "the child still has the parent's process id");
    }
}
