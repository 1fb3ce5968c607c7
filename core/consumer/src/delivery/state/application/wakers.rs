//! The two ways to wait for a change: futures and one-shot callbacks.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::{Notify, futures::OwnedNotified};

use crate::logging;
use crate::types::State;

/// A future that completes when the result of a poll may have changed.
#[derive(Debug)]
pub struct Changed(Pin<Box<OwnedNotified>>);

impl Changed {
    pub(in crate::delivery::state) fn new(notify: &Arc<Notify>) -> Self {
        let mut changed = Box::pin(Arc::clone(notify).notified_owned());
        changed.as_mut().enable();
        Self(changed)
    }
}

impl Future for Changed {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}

pub(crate) type Callback = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
pub(crate) struct Wakers {
    last_key: u64,
    wakers: BTreeMap<u64, Waker>,
}

pub(crate) struct Waker {
    callback: Callback,
    pub(crate) is_armed: bool,
    /// The consumer's lifecycle state when the callback was last called.
    reported: State,
}

impl Waker {
    /// If a poll would return something (`is_ready`) or the consumer's lifecycle state has changed, disarms the waker
    /// and returns its callback.
    pub(crate) fn fire(&mut self, state: State, is_ready: bool) -> Option<Callback> {
        if !is_ready && self.reported == state {
            return None;
        }
        self.is_armed = false;
        self.reported = state;
        Some(Arc::clone(&self.callback))
    }
}

impl Wakers {
    pub(crate) fn add(&mut self, callback: Callback, reported: State) -> u64 {
        self.last_key += 1;
        self.wakers.insert(self.last_key, Waker { callback, is_armed: false, reported });
        self.last_key
    }

    pub(crate) fn get(&mut self, key: u64) -> Option<&mut Waker> {
        self.wakers.get_mut(&key)
    }

    pub(crate) fn remove(&mut self, key: u64) -> Option<Waker> {
        self.wakers.remove(&key)
    }

    pub(in crate::delivery::state) fn is_any_armed(&self) -> bool {
        self.wakers.values().any(|waker| waker.is_armed)
    }

    pub(in crate::delivery::state) fn fire(&mut self, state: State, is_ready: bool) -> Vec<Callback> {
        let mut callbacks = Vec::new();
        for waker in self.wakers.values_mut().filter(|waker| waker.is_armed) {
            if let Some(callback) = waker.fire(state, is_ready) {
                callbacks.push(callback);
            }
        }
        callbacks
    }
}

/// Calls a wake-up callback. A panic is caught and logged, because the calling thread may be the engine's.
pub(crate) fn run_wake_up(callback: &Callback) {
    if catch_unwind(AssertUnwindSafe(|| callback())).is_err() {
        logging::error!(target: "cursus_consumer::reading", "a wake-up callback panicked");
    }
}
