//! Polls, iterators, runs and the close of a consumer that has callbacks.
//!
//! Callers box these futures, so that they do not enlarge those of a program without callbacks.

use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use super::call::{WaitOut, is_inside_callback};
use super::dispatcher::Dispatcher;
use crate::batch::Batch;
use crate::consumer::driver::{Driver, IteratorState, Run};
use crate::consumer::poll::EndsAt;
use crate::consumer::{close_deadline, stop};
use crate::error::Result;
use crate::types::{Iteration, State};

impl Dispatcher<'_> {
    pub(in crate::consumer) async fn poll(
        self,
        max_records: Option<usize>,
        deadline: Option<Instant>,
    ) -> Result<Batch> {
        self.check_outside_callback("poll")?;
        let driver = self.consumer.driver();
        let slice = &self.consumer.0.time_slice;
        if slice.is_over(Instant::now()) {
            slice.yield_now(&self.consumer.shared().environment).await;
        }

        let mut open_poll = None;
        loop {
            let changed = driver.changed();
            if self.has_work() {
                // The time in a callback counts towards `max_poll_interval_ms`.
                open_poll = None;
                if !self.run_due(deadline).await? {
                    return Ok(Batch::default());
                }
            }

            let poll = match &open_poll {
                Some(poll) => poll,
                None if let Some(batch) = driver.try_poll_leased(max_records) => return Ok(batch),
                None => open_poll.insert(driver.begin_poll(max_records)?),
            };
            if let Some(batch) = poll.try_next()? {
                return Ok(batch);
            }
            let has_changed = slice.watch(pin!(self.consumer.wait(changed, deadline))).await;
            if !has_changed {
                driver.check_timed_out()?;
                return Ok(Batch::default());
            }
        }
    }

    /// Waits for an iterator's next record or batch, which `step` dequeues.
    pub(in crate::consumer) async fn next<T>(
        self,
        iteration: &IteratorState,
        ends_at: EndsAt,
        step: impl Fn(&Driver) -> Result<Iteration<T>>,
    ) -> Result<Option<T>> {
        self.check_outside_callback("iteration")?;
        let driver = self.consumer.driver();
        // A stream leaves a stop's revocation to `close`, so that its later stages flush first.
        let has_work = || self.has_work() && !ends_at.is_stopped(&driver);
        let mut wait_guard = None;
        loop {
            let changed = driver.changed();
            if has_work() {
                wait_guard = None;
                driver.advance(iteration);
                self.run_due(None).await?;
            }

            match step(&driver)? {
                Iteration::Item(item) => return Ok(Some(item)),
                Iteration::End => break,
                Iteration::Wait => {}
            }
            wait_guard.get_or_insert_with(|| self.consumer.shared().delivery.polls.begin_iterator_wait());
            self.consumer.0.time_slice.watch(pin!(changed)).await;
        }

        // The close may have queued its revocation since the last check.
        if has_work() {
            self.run_due(None).await?;
        }
        Ok(None)
    }

    /// Starts a run's callbacks without waiting for them, because the other partitions still need new workers.
    #[inline(never)]
    pub(in crate::consumer) fn step_run(self, run: &Run, wait_out: &WaitOut) -> Result<()> {
        if self.has_work() {
            // Cancel the handlers of lost partitions first, because the callback may wait for them.
            while run.next_cancellation().is_some() {}
            self.start_due(Some(wait_out))?;
        }
        Ok(())
    }

    pub(in crate::consumer) async fn close(self, timeout: Option<Duration>) {
        let consumer = self.consumer;
        let deadline = close_deadline(timeout);
        let remaining = || Some(deadline.duration_since(Instant::now()));
        self.set_close_deadline(deadline);
        stop::finish_handlers(consumer, timeout).await;
        if is_inside_callback(consumer) {
            // The call that waits for this callback runs the remaining ones.
            return consumer.close_now(remaining()).await;
        }

        if self.revokes_before_close() {
            stop::close_gracefully(consumer, remaining(), stop::WaitFor::Callback);
            self.drain(deadline).await;
        }
        consumer.close_now(remaining()).await;
        self.drain(deadline).await;
        self.resume_panic();
    }

    /// Whether the last revocation callback is entitled to commit.
    fn revokes_before_close(self) -> bool {
        let stop = &self.consumer.shared().delivery.stop;
        let is_open = matches!(self.consumer.state(), State::Running | State::Rebalancing);
        stop.has_cooperative_callback() || (is_open && stop.deadline().is_some())
    }
}
