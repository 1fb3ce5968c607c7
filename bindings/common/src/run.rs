//! Drives a run, in which the consumer schedules calls of the application's handler for each record or batch. The
//! binding makes those calls, and runs rebalance callbacks between them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cursus_consumer::driver::{Run, RunEvent};
use cursus_consumer::{Batching, Failure, Result, RunOptions};

use crate::callbacks::{Caller, Dispatch};
use crate::poll::{WaitFuture, reentrancy_error};
use crate::{Client, ForkGuard, Step, guard};

/// Drives a run (one call of the application's `run` or `run_batches`) without blocking. Several threads can call
/// `step`. Dropping the runner [aborts](Self::abort) the run.
#[derive(Debug)]
pub struct Runner {
    client: Arc<Client>,
    run: ForkGuard<Run>,
    has_ended: AtomicBool,
}

/// The callbacks that a run has besides its handler.
#[derive(Debug, Clone, Copy)]
pub struct RunCallbacks {
    /// Whether failed records go to a failure callback.
    pub has_on_failure: bool,
    /// Whether the run takes its positions from checkpoints.
    pub has_load_checkpoint: bool,
}

impl Client {
    /// Starts scheduling handler calls: one per record, or one per batch if `batching` is given.
    pub fn run(
        self: &Arc<Self>,
        options: &RunOptions,
        batching: Option<Batching>,
        callbacks: RunCallbacks,
    ) -> Result<Runner> {
        let run = guard(|| {
            let driver = self.driver()?;
            if callbacks.has_load_checkpoint {
                driver.run_with_checkpoints(options, batching, callbacks.has_on_failure)
            } else {
                driver.run(options, batching, callbacks.has_on_failure)
            }
        })?;
        Ok(Runner { client: Arc::clone(self), run: ForkGuard::new(run), has_ended: AtomicBool::new(false) })
    }
}

impl Runner {
    /// Returns the binding's next action: start or cancel a worker (a sequence of handler calls on one thread or task),
    /// end the run, run a rebalance callback, or wait for a future. Cancellations are returned before the callback for
    /// lost partitions, because that callback may wait for the cancelled handlers.
    pub fn step(&self, caller: &Caller) -> Result<Step<RunEvent>> {
        let driver = self.client.driver()?;
        let run = self.run.get()?;
        let changed = driver.changed();
        if let Some(worker) = guard(|| Ok(run.next_cancellation()))? {
            return Ok(Step::Done(RunEvent::Cancel(worker)));
        }

        // Check for rebalance callbacks before new workers. Otherwise a thread that executes the workers itself would always
        // find another worker and never run a callback.
        let finished = match self.client.dispatcher().next(driver, caller, || ()) {
            Dispatch::Callback(event) => return Ok(Step::Callback(event)),
            Dispatch::Reentrant => return Err(reentrancy_error("run")),
            Dispatch::Wait(finished) => Some(finished),
            Dispatch::Ready(()) => None,
        };

        Ok(match self.try_next(run)? {
            Some(event) => Step::Done(event),
            None => Step::Wait(WaitFuture::either(changed, finished)),
        })
    }

    /// Like [`step`](Self::step), for a thread that must not run rebalance callbacks. Returns `None` if one is pending
    /// or running.
    pub(crate) fn step_unless_callback(&self) -> Result<Option<Step<RunEvent>>> {
        let driver = self.client.driver()?;
        let changed = driver.changed();
        if self.client.dispatcher().has_callback(driver) {
            return Ok(None);
        }
        Ok(Some(match self.try_next(self.run.get()?)? {
            Some(event) => Step::Done(event),
            None => Step::Wait(WaitFuture::either(changed, None)),
        }))
    }

    fn try_next(&self, run: &Run) -> Result<Option<RunEvent>> {
        let event = guard(|| run.try_next());
        if matches!(event, Ok(Some(RunEvent::End)) | Err(_)) {
            self.has_ended.store(true, Relaxed);
        }
        event
    }

    /// Whether `step` has returned the run's result. Its other errors concern only their caller.
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// See [`Run::wait_out_callback`].
    pub fn wait_out_callback(&self, failure: &Failure) -> bool {
        self.run.get().is_ok_and(|run| run.wait_out_callback(failure))
    }

    /// See [`Run::watch_event_loop`].
    pub fn watch_event_loop(&self) {
        if let Ok(run) = self.run.get() {
            run.watch_event_loop();
        }
    }

    /// See [`Run::declare_processes`].
    pub fn declare_processes(&self) {
        if let Ok(run) = self.run.get() {
            run.declare_processes();
        }
    }

    /// See [`Run::set_worker_wait`].
    pub fn set_worker_wait(&self, reason: Option<String>) {
        if let Ok(run) = self.run.get() {
            run.set_worker_wait(reason);
        }
    }

    /// Ends the run immediately; see [`Run::abort`]. Does nothing in a forked child.
    pub fn abort(&self) {
        if let Ok(run) = self.run.get() {
            run.abort();
        }
    }
}
