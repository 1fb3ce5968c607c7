//! Locks that ignore poisoning, named after those of `std::sync::nonpoison`, which is not stable yet.
//!
//! Nothing should panic under one of our locks. If it does, continuing is better than a panic in every later call.
//!
//! These wrap the standard library's locks, whose whole state is in the lock itself. Those of `parking_lot` share a
//! process-wide table of waiting threads, which a forked child could inherit in a locked state.
#![forbid(unsafe_code)]

use std::fmt;
use std::sync::{self, PoisonError, TryLockError};
use std::time::Duration;

pub use std::sync::{MutexGuard, RwLockReadGuard, RwLockWriteGuard, WaitTimeoutResult};

/// The lock is held, so taking it would block.
#[derive(Debug)]
pub struct WouldBlock;

/// A [`std::sync::Mutex`] that stays usable after a panic.
#[derive(Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    /// Blocks until this thread holds the lock.
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the lock without blocking.
    ///
    /// # Errors
    ///
    /// [`WouldBlock`] if the lock is held.
    #[inline]
    pub fn try_lock(&self) -> Result<MutexGuard<'_, T>, WouldBlock> {
        match self.0.try_lock() {
            Ok(guard) => Ok(guard),
            Err(TryLockError::Poisoned(poisoned)) => Ok(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => Err(WouldBlock),
        }
    }

    /// Borrows the value without locking.
    #[inline]
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the value.
    pub fn into_inner(self) -> T {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A [`std::sync::RwLock`] that stays usable after a panic.
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    /// Blocks until this thread has shared access.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until this thread has exclusive access.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A [`std::sync::Condvar`] for a [`Mutex`].
#[derive(Debug, Default)]
pub struct Condvar(sync::Condvar);

impl Condvar {
    /// Creates a condition variable on which no thread waits.
    pub const fn new() -> Self {
        Self(sync::Condvar::new())
    }

    /// Releases the lock and blocks for as long as `condition` holds.
    pub fn wait_while<'a, T>(
        &self,
        mut guard: MutexGuard<'a, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) -> MutexGuard<'a, T> {
        while condition(&mut guard) {
            guard = self.0.wait(guard).unwrap_or_else(PoisonError::into_inner);
        }
        guard
    }

    /// Like [`wait_while`](Self::wait_while), for at most `timeout`. After a panic under the lock, it may return early.
    pub fn wait_timeout_while<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        timeout: Duration,
        condition: impl FnMut(&mut T) -> bool,
    ) -> (MutexGuard<'a, T>, WaitTimeoutResult) {
        self.0.wait_timeout_while(guard, timeout, condition).unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes one waiting thread.
    pub fn notify_one(&self) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;

    #[test]
    fn a_mutex_keeps_its_value_after_a_panic() {
        let mut mutex = Mutex::new(0);
        let outcome = catch_unwind(|| {
            let mut value = mutex.lock();
            *value = 1;
            panic!("under the lock");
        });
        assert!(outcome.is_err());

        assert_eq!(*mutex.lock(), 1);
        assert_eq!(*mutex.try_lock().unwrap(), 1);
        let (value, _) = Condvar::new().wait_timeout_while(mutex.lock(), Duration::from_millis(1), |_| true);
        assert_eq!(*value, 1);
        drop(value);
        assert_eq!(*mutex.get_mut(), 1);
        assert_eq!(mutex.into_inner(), 1);
    }

    #[test]
    fn try_lock_fails_while_the_lock_is_held() {
        let mutex = Mutex::new(());
        let _held = mutex.lock();
        assert!(mutex.try_lock().is_err());
    }

    #[test]
    fn a_read_write_lock_keeps_its_value_after_a_panic() {
        let lock = RwLock::new(0);
        let outcome = catch_unwind(|| {
            let mut value = lock.write();
            *value = 1;
            panic!("under the lock");
        });
        assert!(outcome.is_err());

        *lock.write() += 1;
        assert_eq!(*lock.read(), 2);
    }
}
