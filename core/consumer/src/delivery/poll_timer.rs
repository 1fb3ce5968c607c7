//! Keeps the application's waits for a commit from counting towards `max_poll_interval_ms`.

use std::sync::Weak;

use super::state::Monitor;

/// A consumer's `max_poll_interval_ms` timer. It does not keep the consumer alive.
#[derive(Debug, Clone)]
pub struct PollTimer(pub(super) Weak<Monitor>);

impl PollTimer {
    /// Pauses the timer until the guard is dropped. Unlike a poll, this marks nothing as processed.
    pub fn pause(&self) -> PollTimerPause {
        if let Some(monitor) = self.0.upgrade() {
            monitor.lock_keeping_leases().polls.pause_timer();
        }
        PollTimerPause(self.0.clone())
    }
}

/// Resumes a [`PollTimer`] when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct PollTimerPause(Weak<Monitor>);

impl Drop for PollTimerPause {
    fn drop(&mut self) {
        if let Some(monitor) = self.0.upgrade() {
            monitor.lock_keeping_leases().polls.resume_timer();
        }
    }
}
