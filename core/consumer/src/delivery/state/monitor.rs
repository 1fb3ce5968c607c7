//! The lock around the delivery state, its guard, and the waiting for its changes.
//!
//! Besides at the guard's drop, free memory is distributed after a lease is settled, and each time that the scheduler takes
//! records or throttles a partition, because the next fetch's size depends on that moment.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_wire::Topic;
use tokio::sync::Notify;

use super::application::{Changed, run_wake_up};
use super::effects::Effects;
use super::inner::{Config, Inner};
use crate::logging::{QuietGuard, QuietMutex};

/// The lock around the delivery state, and the notifiers that wake the tasks waiting for that state to change.
pub(crate) struct Monitor {
    inner: QuietMutex<Inner>,
    changed: Arc<Notify>,
    /// How often `changed` has been notified.
    wake_ups: AtomicU64,
    state_changed: Arc<Notify>,
    /// Wakes the fetchers that have reached the end offset of `stop_at_end`.
    pub(crate) resumed: Notify,
    pub(crate) config: Config,
}

impl Monitor {
    pub(crate) fn new(config: Config, topic: Option<Topic>) -> Self {
        let inner = QuietMutex::new(Inner::new(&config, topic));
        Self {
            inner,
            changed: Arc::default(),
            wake_ups: AtomicU64::new(0),
            state_changed: Arc::default(),
            resumed: Notify::new(),
            config,
        }
    }

    /// Locks and ends all leases, so that the partitions' progress includes the records taken or acknowledged through
    /// them.
    #[inline]
    pub(crate) fn lock_settling_leases(&self) -> Guard<'_> {
        let mut inner = self.lock_keeping_leases();
        inner.revoke_all_leases();
        inner
    }

    /// Locks without revoking the leases, so the partitions' progress may not include the records taken or
    /// acknowledged through a lease.
    #[inline]
    pub(crate) fn lock_keeping_leases(&self) -> Guard<'_> {
        Guard { inner: self.inner.lock(), after_unlock: AfterUnlock { monitor: self, effects: None } }
    }

    /// Applies a change that any poll or fetcher may depend on, such as one of the assignment or the lifecycle.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let mut inner = self.lock_settling_leases();
        let result = change(&mut inner);
        inner.buffer.budget.needs_distribution = true;
        inner.effects.wakes_waiters = true;
        inner.effects.resumes_fetchers = true;
        result
    }

    /// Returns a future for the next change of the state. Create it before checking the state, so that no change is
    /// missed.
    pub(crate) fn changed(&self) -> Changed {
        Changed::new(&self.changed)
    }

    #[inline]
    pub(crate) fn wake_ups(&self) -> u64 {
        self.wake_ups.load(Ordering::Relaxed)
    }

    /// Like [`changed`](Self::changed), for the lifecycle state alone.
    pub(crate) fn state_changed(&self) -> Changed {
        Changed::new(&self.state_changed)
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

    fn carry_out(&self, effects: Effects) {
        // The log comes first, because a program may exit as soon as it is woken.
        effects.log.flush();
        if effects.reports_state {
            self.state_changed.notify_waiters();
        }
        if effects.wakes_waiters {
            self.wake_ups.fetch_add(1, Ordering::Relaxed);
            self.changed.notify_waiters();
        }
        for callback in &effects.callbacks {
            run_wake_up(callback);
        }
        if effects.resumes_fetchers {
            self.resumed.notify_waiters();
        }
    }
}

/// The locked delivery state. Dropping it distributes the memory that has become free, unlocks, and then carries out the
/// [`Effects`] of the changes.
pub(crate) struct Guard<'a> {
    // Fields are dropped in order, so this one must come first.
    inner: QuietGuard<'a, Inner>,
    after_unlock: AfterUnlock<'a>,
}

impl Deref for Guard<'_> {
    type Target = Inner;

    #[inline]
    fn deref(&self) -> &Inner {
        &self.inner
    }
}

impl DerefMut for Guard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Inner {
        &mut self.inner
    }
}

impl Drop for Guard<'_> {
    #[inline]
    fn drop(&mut self) {
        self.after_unlock.effects = self.inner.take_effects();
    }
}

struct AfterUnlock<'a> {
    monitor: &'a Monitor,
    effects: Option<Effects>,
}

impl Drop for AfterUnlock<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some(effects) = self.effects.take() {
            self.monitor.carry_out(effects);
        }
    }
}
