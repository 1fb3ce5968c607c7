//! Keeps the application's waits for a commit from counting towards `max_poll_interval_ms`.
//!
//! A poll or loop that waits suspends that timer. A wait for a commit pauses it only until the commit ends, whether or not
//! the application resumes.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

use cursus_nonpoison::Mutex;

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

    /// Wraps a future, so that the timer pauses while the application waits for it.
    pub(crate) fn paused_during<F: Future + Unpin>(self, future: F) -> PausedWait<F> {
        PausedWait { timer: self, future, waker: None }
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

/// Pauses the timer from each poll that finds the future pending until the future wakes its task or is dropped. The
/// pause cannot last until the next poll, because a stuck application never polls again.
pub(crate) struct PausedWait<F> {
    timer: PollTimer,
    future: F,
    waker: Option<Arc<ResumingWaker>>,
}

impl<F: Future + Unpin> Future for PausedWait<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let pause = Mutex::new(Some(self.timer.pause()));
        let waker = Arc::new(ResumingWaker { pause, task: context.waker().clone() });
        self.resume();
        self.waker = Some(Arc::clone(&waker));

        let result = Pin::new(&mut self.future).poll(&mut Context::from_waker(&waker.into()));
        if result.is_ready() {
            self.resume();
        }
        result
    }
}

impl<F> PausedWait<F> {
    fn resume(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.resume();
        }
    }
}

impl<F> Drop for PausedWait<F> {
    fn drop(&mut self) {
        self.resume();
    }
}

/// Ends a pause of the timer, and then wakes the task.
struct ResumingWaker {
    pause: Mutex<Option<PollTimerPause>>,
    task: Waker,
}

impl ResumingWaker {
    fn resume(&self) {
        let pause = self.pause.lock().take();
        drop(pause);
    }
}

impl Wake for ResumingWaker {
    fn wake(self: Arc<Self>) {
        self.resume();
        self.task.wake_by_ref();
    }
}
