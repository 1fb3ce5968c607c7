//! The consumer's state and its fatal error.

use std::sync::Arc;

use super::offsets::{warn_of_last_commit, warn_of_nothing_finished};
use super::state::{Changed, Inner, Monitor};
use crate::logging;
use crate::types::{State, listed};
use crate::{end_outcome, error::Error};

pub(crate) struct Lifecycle(pub(super) Arc<Monitor>);

impl Lifecycle {
    pub(crate) fn state(&self) -> State {
        self.0.lock_keeping_leases().state
    }

    /// Returns a future that completes at the next change of the delivery state. Create it before checking that state,
    /// so that no change is missed.
    pub(crate) fn changed(&self) -> Changed {
        self.0.changed()
    }

    /// How often the tasks that wait for [`changed`](Self::changed) have been woken.
    #[inline]
    pub(crate) fn wake_ups(&self) -> u64 {
        self.0.wake_ups()
    }

    pub(crate) fn state_changed(&self) -> Changed {
        self.0.state_changed()
    }

    pub(crate) fn fatal(&self) -> Option<Error> {
        self.0.lock_settling_leases().fatal.clone()
    }

    /// The error for a call on a consumer that has stopped.
    pub(crate) fn closed_error(&self) -> Error {
        self.fatal().unwrap_or_else(Error::closed)
    }

    /// Changes the state. `Closing` can only be followed by `Closed`, which is final.
    pub(crate) fn enter(&self, state: State) {
        self.0.update(|inner| {
            let is_allowed = !inner.is_closing() || state == State::Closed;
            if inner.state != state && is_allowed {
                change_state(inner, state);
            }
        });
    }

    /// Switches between `Rebalancing` and `Running` according to the topics' assignments. With an empty subscription no
    /// assignment will arrive, so this call is what enters `Running`.
    pub(crate) fn update_state(&self) {
        self.0.update(|inner| inner.update_state());
    }

    /// Records the first fatal error.
    pub(crate) fn fail(&self, error: Error) {
        self.0.update(|inner| inner.fail(error));
    }

    /// Warns if the application has dropped the consumer, and thereby loses the commit of records that it has finished.
    pub(crate) fn warn_of_drop(&self) {
        let inner = &mut *self.0.lock_settling_leases();
        // A close in progress continues without a handle, and a completed one has removed the partitions.
        if inner.state == State::Closing || !inner.has_group {
            return;
        }
        let uncommitted = inner.buffer.iter().filter(|(_, state)| state.uncommitted().is_some());
        let partitions: Vec<_> = uncommitted.map(|(name, _)| name).collect();
        if partitions.is_empty() {
            return;
        }
        let message = format!(
            "the consumer was dropped without close, so finished records of {} were not committed and will be delivered \
             again. Call close, also after an error",
            listed(partitions)
        );
        inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    /// Enters `Closing` and stops delivery. The offsets of processed records can still be committed.
    pub(crate) fn seal(&self) {
        self.enter(State::Closing);
        self.0.update(|inner| inner.buffer.seal());
    }

    /// Drops the assignment and enters `Closed`, after the engine has stopped. Both happen under one lock, or a loop on
    /// another thread could take the last revocation callback from the caller of `close`.
    pub(crate) fn finish(&self) {
        // These have their own critical sections, so that their warnings are logged before `close` can return.
        warn_of_last_commit(&mut self.0.lock_keeping_leases());
        warn_of_nothing_finished(&mut self.0.lock_settling_leases());
        self.0.lock_keeping_leases().report_to_job(end_outcome::Event::Closed);
        self.0.update(|inner| {
            if inner.state != State::Closed {
                inner.remove(|_, _| true);
                inner.topics.uninstall(|_| true);
                inner.loops = Default::default();
                change_state(inner, State::Closed);
            }
        });
    }
}

fn change_state(inner: &mut Inner, state: State) {
    let from = inner.state;
    inner.effects.log.defer(move || logging::debug!(target: "cursus_consumer::group", %from, to = %state, "state"));
    inner.set_state(state);
}
