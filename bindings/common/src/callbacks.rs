//! Runs rebalance callbacks one at a time, and blocks record delivery while one runs.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use cursus_nonpoison::Mutex;

pub use cursus_consumer::driver::CallbackOutcome;
use cursus_consumer::driver::{self, Driver};
use cursus_consumer::{Rebalance, Result};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use crate::fork::ForkGuard;

/// The identity of a caller, used to distinguish a reentrant call from a concurrent one.
///
/// Blocking bindings use [`this_thread`](Self::this_thread). Event-loop bindings create a [`new`](Self::new) identity
/// per call, and a [`nested`](Self::nested) one for a call made from a callback. They track the outer caller in async
/// context, such as JavaScript's `AsyncLocalStorage`.
#[derive(Debug, Clone)]
pub struct Caller {
    id: u64,
    /// For a call made from inside a rebalance callback, the caller that is running that callback.
    outer: Option<Arc<Self>>,
}

impl Caller {
    /// Creates a caller with a unique id, for a call that is not made from inside a rebalance callback.
    #[allow(clippy::new_without_default)]
    pub fn new() -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), outer: None }
    }

    /// Creates the identity for a call made from inside a rebalance callback that this caller is running. Such a call
    /// counts as reentrant only while that callback, or an enclosing one, is still running.
    #[must_use]
    pub fn nested(self) -> Self {
        Self { outer: Some(Arc::new(self)), ..Self::new() }
    }

    /// Returns true if `id` is this caller's, or that of a caller from whose callback this call was made, at any depth.
    fn is_inside(&self, id: u64) -> bool {
        let mut callers = std::iter::successors(Some(self), |caller| caller.outer.as_deref());
        callers.any(|caller| caller.id == id)
    }

    /// Returns the identity of the current thread.
    pub fn this_thread() -> Self {
        thread_local!(static THREAD: u64 = Caller::new().id);
        Self { id: THREAD.with(|id| *id), outer: None }
    }
}

/// Delivers each rebalance event once, in order, to one caller at a time. No records of an assignment are delivered
/// before its callback returns. No lock is held during a callback.
#[derive(Debug, Default, Clone)]
pub struct CallbackDispatcher(Arc<DispatcherState>);

#[derive(Debug, Default)]
struct DispatcherState {
    /// False if no callbacks are registered, which lets polls skip the lock.
    listening: AtomicBool,
    /// The id of the caller that is running a callback.
    active_caller: Mutex<Option<u64>>,
    finished: Arc<Notify>,
}

/// The result of `CallbackDispatcher::next`: the dequeued value, or the reason why records cannot be dequeued yet.
#[derive(Debug)]
pub enum Dispatch<T> {
    /// No callback was pending or running. Holds the result of dequeuing records.
    Ready(T),
    /// The caller must run the callback for this event, then call `next` again. Other callers wait meanwhile.
    Callback(RebalanceEvent),
    /// Another caller is running a callback. This caller must await this future, then call `next` again.
    Wait(Pin<Box<OwnedNotified>>),
    /// The call to dequeue records came from inside the running rebalance callback. It must fail, because waiting for
    /// that callback would deadlock.
    Reentrant,
}

/// A rebalance event that one caller is delivering. Other callers wait until it is completed or dropped.
#[derive(Debug)]
pub struct RebalanceEvent(ForkGuard<ActiveCallback>);

#[derive(Debug)]
struct ActiveCallback {
    dispatcher: CallbackDispatcher,
    /// `None` once the event is completed or dropped.
    event: Option<driver::RebalanceEvent>,
}

impl RebalanceEvent {
    /// Returns the rebalance, or [`ErrorKind::Forked`](cursus_consumer::ErrorKind::Forked) in a forked child.
    pub fn rebalance(&self) -> Result<&Rebalance> {
        let event = self.0.get()?.event.as_ref().expect("only `end` and `drop` take the event");
        Ok(event.rebalance())
    }

    /// Returns true if the event is for the assignment callback.
    pub fn is_assignment(&self) -> bool {
        matches!(self.rebalance(), Ok(Rebalance::Assigned(_)))
    }

    /// Returns true for a revocation whose partitions can no longer be committed.
    pub fn is_lost(&self) -> bool {
        self.0.get().is_ok_and(|active| active.event.as_ref().is_some_and(driver::RebalanceEvent::is_lost))
    }

    /// Ends the callback. Call this even if it failed: a dropped event is delivered again.
    pub fn end(self, outcome: CallbackOutcome) {
        let Ok(mut active) = self.0.into_inner() else { return };
        if let Some(event) = active.event.take() {
            event.end(outcome);
        }
    }
}

impl Drop for ActiveCallback {
    fn drop(&mut self) {
        drop(self.event.take());
        *self.dispatcher.0.active_caller.lock() = None;
        self.dispatcher.0.finished.notify_waiters();
    }
}

impl CallbackDispatcher {
    /// Makes the consumer queue rebalance events, and makes `next` return them. Call it when a callback is registered.
    pub fn listen(&self, driver: &Driver) {
        // Set `listening` before the engine queues events. A queued event blocks record delivery, and a poll that saw
        // `listening` unset would never dispatch that event.
        self.0.listening.store(true, Ordering::Release);
        driver.listen_for_changes();
    }

    /// Calls `take` to dequeue records, unless a callback is pending or running. `take` must not block.
    pub fn next<T>(&self, driver: &Driver, caller: &Caller, take: impl FnOnce() -> T) -> Dispatch<T> {
        self.next_unless(driver, caller, || false, take)
    }

    /// Like [`next`](Self::next), but if `skips_callbacks` returns true, leaves the callbacks to other callers and
    /// calls `take` anyway.
    pub(crate) fn next_unless<T>(
        &self,
        driver: &Driver,
        caller: &Caller,
        mut skips_callbacks: impl FnMut() -> bool,
        take: impl FnOnce() -> T,
    ) -> Dispatch<T> {
        if !self.0.listening.load(Ordering::Acquire) {
            return Dispatch::Ready(take());
        }

        // Hold the lock across the check and the dequeue, so that no callback can start between them.
        let mut active_caller = self.0.active_caller.lock();
        match *active_caller {
            Some(active) if caller.is_inside(active) => Dispatch::Reentrant,
            Some(_) if skips_callbacks() => Dispatch::Ready(take()),
            Some(_) => {
                let mut finished = Box::pin(Arc::clone(&self.0.finished).notified_owned());
                finished.as_mut().enable();
                Dispatch::Wait(finished)
            }
            None => match driver.next_rebalance() {
                Some(event) if skips_callbacks() => {
                    // Requeue the event under the lock, so that no other caller mistakes it for a running callback.
                    drop(event);
                    Dispatch::Ready(take())
                }
                Some(event) => {
                    *active_caller = Some(caller.id);
                    let active = ActiveCallback { dispatcher: self.clone(), event: Some(event) };
                    Dispatch::Callback(RebalanceEvent(ForkGuard::new(active)))
                }
                None => Dispatch::Ready(take()),
            },
        }
    }

    /// Returns true if a callback is running or may start. A pending one is left to the callers of `next`.
    pub(crate) fn has_callback(&self, driver: &Driver) -> bool {
        if !self.0.listening.load(Ordering::Acquire) {
            return false;
        }
        let active_caller = self.0.active_caller.lock();
        if active_caller.is_some() {
            return true;
        }
        let event = driver.next_rebalance();
        let is_pending = event.is_some();
        // Requeue the event under the lock, so that no other caller mistakes it for a running callback.
        drop(event);
        is_pending
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::thread;
    use std::time::Duration;

    use cursus_consumer::{Consumer, Settings};
    use cursus_embedded::{Cluster, Options};

    use super::*;
    use crate::future::blocking::block_for;
    use crate::runtime;

    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Creates a consumer with an undelivered assignment event.
    fn assigned() -> (Cluster, Consumer, Driver, CallbackDispatcher) {
        let cluster = block_for(pin!(Cluster::start(Options::default())), TIMEOUT).unwrap().unwrap();
        cluster.create_topic("t", 2).unwrap();
        let settings =
            [("brokers", cluster.brokers().join(",").into()), ("topic", "t".into()), ("group_id", "g".into())];
        let consumer = Consumer::new(Settings::from_values(settings).unwrap(), runtime::environment().unwrap());
        let dispatcher = CallbackDispatcher::default();
        let driver = consumer.driver();
        assert!(
            matches!(dispatcher.next(&driver, &Caller::this_thread(), || 7), Dispatch::Ready(7)),
            "no callbacks are registered"
        );
        dispatcher.listen(&driver);
        block_for(pin!(consumer.start(None)), TIMEOUT).unwrap().unwrap();
        (cluster, consumer, driver, dispatcher)
    }

    #[test]
    fn running_callback_blocks_concurrent_polls_and_rejects_reentrant_ones() {
        let (_cluster, consumer, driver, dispatcher) = assigned();
        let (here, never) = (Caller::this_thread(), || panic!("dequeued before the callback finished"));
        let Dispatch::Callback(event) = dispatcher.next(&driver, &here, never) else { panic!("expected an event") };
        assert!(matches!(event.rebalance(), Ok(Rebalance::Assigned(partitions)) if partitions.len() == 2));
        assert!(matches!(dispatcher.next(&driver, &here, never), Dispatch::Reentrant), "the same caller is reentrant");
        assert!(
            matches!(dispatcher.next(&driver, &here.clone().nested(), never), Dispatch::Reentrant),
            "a nested caller is reentrant"
        );
        let deeper = here.clone().nested().nested();
        assert!(matches!(dispatcher.next(&driver, &deeper, never), Dispatch::Reentrant), "so is a doubly nested one");
        let concurrent = Caller::new();
        for other in [concurrent.clone(), concurrent.nested()] {
            assert!(matches!(dispatcher.next(&driver, &other, never), Dispatch::Wait(_)), "concurrent callers wait");
        }
        thread::scope(|scope| {
            let (started, waits) = std::sync::mpsc::channel();
            let (driver, dispatcher) = (&driver, &dispatcher);
            let other = scope.spawn(move || {
                let there = Caller::this_thread();
                let Dispatch::Wait(mut finished) = dispatcher.next(driver, &there, never) else {
                    panic!("expected a wait")
                };
                assert!(block_for(finished.as_mut(), Duration::ZERO).is_none());
                started.send(()).unwrap();
                assert!(block_for(finished.as_mut(), TIMEOUT).is_some());
                matches!(dispatcher.next(driver, &there, || 7), Dispatch::Ready(7))
            });
            waits.recv_timeout(TIMEOUT).unwrap();
            event.end(CallbackOutcome::Returned);
            assert!(other.join().unwrap());
            assert!(
                matches!(dispatcher.next(driver, &here.clone().nested(), || 7), Dispatch::Ready(7)),
                "the callback has returned"
            );
        });
        block_for(pin!(consumer.close(None)), TIMEOUT).unwrap();
        for complete in [false, true] {
            let Dispatch::Callback(event) = dispatcher.next(&driver, &here, never) else { panic!("close revokes") };
            assert!(matches!(event.rebalance(), Ok(Rebalance::Revoked(partitions)) if partitions.len() == 2));
            // A dropped event is delivered again.
            if complete { event.end(CallbackOutcome::Returned) } else { drop(event) }
        }
        assert!(matches!(dispatcher.next(&driver, &here, || 7), Dispatch::Ready(7)));
    }
}
