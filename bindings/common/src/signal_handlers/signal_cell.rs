//! A value that threads replace and signal handlers read. `ArcSwap` would not do, because its readers may allocate.

use std::ptr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::SeqCst};

use crate::signals::with_signals_blocked;

/// It is meant for statics, and never drops its last value.
pub(super) struct SignalCell<T> {
    value: AtomicPtr<T>,
    readers: AtomicUsize,
}

impl<T: Send + Sync> SignalCell<T> {
    pub(super) const fn empty() -> Self {
        Self { value: AtomicPtr::new(ptr::null_mut()), readers: AtomicUsize::new(0) }
    }

    /// Returns `None` if the cell is empty. This is async-signal-safe if `reader` is.
    pub(super) fn read<R>(&self, reader: impl FnOnce(&T) -> R) -> Option<R> {
        // Another signal's handler might never return here, and `replace` would then wait forever.
        with_signals_blocked(|| {
            self.readers.fetch_add(1, SeqCst);
            // SAFETY: the pointer is null or from `replace`, which does not free it while this reader is counted.
            let value = unsafe { self.value.load(SeqCst).as_ref() };
            let result = value.map(reader);
            self.readers.fetch_sub(1, SeqCst);
            result
        })
    }

    /// Returns once nothing reads the old value.
    pub(super) fn replace(&self, value: T) {
        let old = self.value.swap(Box::into_raw(Box::new(value)), SeqCst);
        while self.readers.load(SeqCst) > 0 {
            std::thread::yield_now();
        }
        if !old.is_null() {
            // SAFETY: the pointer is from `Box::into_raw`. Its readers have finished, and later ones cannot load it.
            drop(unsafe { Box::from_raw(old) });
        }
    }

    /// Forgets the readers on the parent's other threads, which a forked child does not have.
    ///
    /// # Safety
    ///
    /// No thread of this process may be in `read`.
    #[cfg(unix)]
    pub(super) unsafe fn forget_readers(&self) {
        self.readers.store(0, SeqCst);
    }

    /// Empties the cell without running a destructor.
    #[cfg(unix)]
    pub(super) fn leak(&self) {
        self.value.store(ptr::null_mut(), SeqCst);
    }
}
