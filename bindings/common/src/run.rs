//! A run of handlers, interleaved with rebalance callbacks.

use std::sync::Arc;

use cursus_consumer::driver::{Run, RunEvent};
use cursus_consumer::{Batching, Result, RunOptions};

use crate::callbacks::{Caller, Dispatch};
use crate::poll::{WaitFuture, reentrancy_error};
use crate::{Client, ForkGuard, Step, guard};

/// Drives a run without blocking. Several threads can step it. Dropping it [aborts](Self::abort) the run.
#[derive(Debug)]
pub struct Runner {
    client: Arc<Client>,
    run: ForkGuard<Run>,
}

impl Client {
    /// Starts a run of record handlers, or of batch handlers if `batching` is given.
    pub fn run(
        self: &Arc<Self>,
        options: &RunOptions,
        batching: Option<Batching>,
        has_failure_callback: bool,
    ) -> Result<Runner> {
        let run = guard(|| self.driver()?.run(options, batching, has_failure_callback))?;
        Ok(Runner { client: Arc::clone(self), run: ForkGuard::new(run) })
    }
}

impl Runner {
    /// Returns the next event, a rebalance callback to run, or a future to wait for. Cancellations precede the callback for
    /// lost partitions, which may wait for the cancelled handlers.
    pub fn step(&self, caller: &Caller) -> Result<Step<RunEvent>> {
        let (driver, run) = (self.client.driver()?, self.run.get()?);
        let changed = driver.changed();
        if let Some(job) = guard(|| Ok(run.next_cancellation()))? {
            return Ok(Step::Done(RunEvent::Cancel(job)));
        }
        // Callbacks precede jobs, because a thread that executes jobs itself would otherwise never get to them.
        let finished = match self.client.dispatcher().next(driver, caller, || ()) {
            Dispatch::Callback(event) => return Ok(Step::Callback(event)),
            Dispatch::Reentrant => return Err(reentrancy_error("run")),
            Dispatch::Wait(finished) => Some(finished),
            Dispatch::Ready(()) => None,
        };
        Ok(guard(|| run.try_next())?.map_or_else(|| Step::Wait(WaitFuture::either(changed, finished)), Step::Done))
    }

    /// Ends the run immediately; see [`Run::abort`]. Does nothing in a forked child.
    pub fn abort(&self) {
        self.run.get().into_iter().for_each(Run::abort);
    }
}
