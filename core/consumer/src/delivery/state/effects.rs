//! The log events and wake-ups that the guard carries out after it has unlocked the delivery state.

use super::application::Callback;
use crate::logging::DeferredLog;

#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) log: DeferredLog,
    /// Wakes every future that waits for a change, such as a poll.
    pub(super) wakes_waiters: bool,
    /// Wakes the futures that wait only for another lifecycle state.
    pub(super) reports_state: bool,
    /// Wakes the fetchers that have reached the end offset of `stop_at_end`.
    pub(super) resumes_fetchers: bool,
    /// The functions of the `WakeUp`s that have fired.
    pub(super) callbacks: Vec<Callback>,
}

impl Effects {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        let wakes_tasks = self.wakes_waiters || self.reports_state || self.resumes_fetchers;
        !wakes_tasks && self.callbacks.is_empty() && self.log.is_empty()
    }
}
