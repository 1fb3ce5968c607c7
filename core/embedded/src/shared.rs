//! The state, clock and shutdown token shared by a cluster's tasks.
//!
//! One lock, never held across an await, protects all state except the records.

use std::sync::{Arc, Once};

use cursus_nonpoison::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::options::Options;
use crate::state::State;
use crate::watch;

pub(crate) struct Shared {
    pub(crate) options: Arc<Options>,
    state: Mutex<State>,
    changes: watch::Sender<u64>,
    /// Wakes the timer task so that it recomputes its next deadline.
    pub(crate) timers: Notify,
    pub(crate) clock: Clock,
    /// Cancelled to stop the cluster.
    pub(crate) root: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) version_warning: Once,
}

impl Shared {
    pub(crate) fn new(state: State, clock: Clock) -> Self {
        Self {
            options: Arc::clone(&state.options),
            state: Mutex::new(state),
            changes: watch::Sender::new(0),
            timers: Notify::new(),
            clock,
            root: CancellationToken::new(),
            tasks: TaskTracker::new(),
            version_warning: Once::new(),
        }
    }

    pub(crate) fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.lock())
    }

    /// Modifies the state, then notifies the waiters and the timer task.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let done = change(&mut self.state.lock());
        self.changed();
        self.timers.notify_one();
        done
    }

    /// Modifies the state without notifying waiters. The caller notifies them if necessary.
    pub(crate) fn change_quietly<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock())
    }

    /// Notifies the tasks that wait for a state change.
    pub(crate) fn changed(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}
