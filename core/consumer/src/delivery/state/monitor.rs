//! The lock around the delivery state, and the waiting for its changes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_wire::Topic;
use tokio::sync::Notify;

use super::application::{Changed, run_wake_up};
use super::inner::Inner;
use crate::settings::{CommitMode, Spelling};

pub(crate) struct Config {
    pub(crate) consumer_id: u64,
    pub(crate) max_buffered: u64,
    pub(crate) max_poll_records: usize,
    pub(crate) max_poll_bytes: usize,
    pub(crate) commit_mode: CommitMode,
    pub(crate) spelling: Spelling,
}

/// The lock around the delivery state, and the notifiers that wake the tasks waiting for that state to change.
pub(crate) struct Monitor {
    inner: Mutex<Inner>,
    changed: Arc<Notify>,
    /// The number of `WakeUp` callbacks waiting to be called. It is usually 0, and then [`notify`](Self::notify) skips
    /// the lock.
    pub(crate) armed: AtomicUsize,
    /// Wakes the fetchers that have reached the end offset of `stop_at_end`.
    pub(crate) resumed: Notify,
    pub(crate) config: Config,
}

impl Monitor {
    pub(crate) fn new(config: Config, topic: Option<Topic>) -> Self {
        let inner = Mutex::new(Inner::new(topic, config.max_buffered, config.max_poll_records, config.commit_mode));
        Self { inner, changed: Arc::default(), armed: AtomicUsize::new(0), resumed: Notify::new(), config }
    }

    /// Locks and ends all leases, so that the partitions' progress includes the records taken or acknowledged through
    /// them.
    #[inline]
    pub(crate) fn lock_settling_leases(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.lock_keeping_leases();
        inner.revoke_all_leases();
        inner
    }

    /// Locks without revoking the leases, so the partitions' progress may not include the records taken or
    /// acknowledged through a lease.
    pub(crate) fn lock_keeping_leases(&self) -> MutexGuard<'_, Inner> {
        // Nothing should panic under this lock. If it does, continuing is better than a panic in every later poll.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, then wakes every poll and fetcher that it may have unblocked.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock_settling_leases();
        let result = change(&mut inner);
        inner.buffer.distribute_memory();
        self.unlock_and_notify(inner);
        self.resumed.notify_waiters();
        result
    }

    /// Returns a future for the next change of the state. Create it before checking the state, so that no change is
    /// missed.
    pub(crate) fn changed(&self) -> Changed {
        Changed::new(&self.changed)
    }

    /// Waits until a condition on the state holds.
    pub(crate) async fn until(&self, condition: impl Fn(&Inner) -> bool) {
        loop {
            let changed = self.changed();
            if condition(&self.lock_settling_leases()) {
                return;
            }
            changed.await;
        }
    }

    /// Releases the lock, and wakes waiting polls.
    #[inline]
    pub(crate) fn unlock_and_notify(&self, inner: MutexGuard<'_, Inner>) {
        drop(inner);
        self.notify();
    }

    /// Releases the lock, and wakes waiting polls if the condition holds.
    #[inline]
    pub(crate) fn notify_if(&self, condition: bool, inner: MutexGuard<'_, Inner>) {
        drop(inner);
        if condition {
            self.notify();
        }
    }

    /// Wakes waiting polls. The lock must not be held.
    pub(crate) fn notify(&self) {
        self.changed.notify_waiters();
        // `WakeUp::arm` checks readiness under the lock, so it has either seen this change or already incremented
        // `armed`.
        if self.armed.load(Ordering::Acquire) == 0 {
            return;
        }

        let mut inner = self.lock_settling_leases();
        let state = inner.state;
        let is_ready = inner.is_ready();
        let callbacks = inner.wakers.fire(state, is_ready);
        for _ in &callbacks {
            inner.polls.end_wait();
        }
        self.armed.fetch_sub(callbacks.len(), Ordering::Release);

        // Release the lock first, because a wake-up callback may call into the consumer.
        drop(inner);
        for callback in &callbacks {
            run_wake_up(callback);
        }
    }
}
