//! `Poller`: lets an asyncio task advance a poll, an iteration or a handler run without blocking the event loop.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cursus_bindings_common::callbacks::{CallbackOutcome, RebalanceEvent as CommonEvent};
use cursus_bindings_common::future::blocking::SIGNAL_CHECK_INTERVAL;
use cursus_bindings_common::timeout::Deadline;
use cursus_bindings_common::{Caller, PollEvent, Poller as CommonPoller, Step, Timeout};
use cursus_consumer::driver::RunEvent;
use cursus_nonpoison::Mutex;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyList;

use super::lease::{LeasedRecords, LoopLease};
use crate::convert::partition::TopicPartition;
use crate::handlers::Runner;
use crate::interop::async_result::AsyncResult;
use crate::interop::runtime::enter;
use crate::records::{RecordPool, frames};
use crate::state::Shared;

enum Operation {
    Poll(Box<Mutex<CommonPoller>>),
    Run { runner: Py<Runner>, caller: Mutex<Caller> },
}

/// Advances one operation without blocking the event loop.
///
/// The operation is a poll, an iteration, a handler run, or the rebalance callbacks that `close` runs.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Poller {
    shared: Arc<Shared>,
    operation: Operation,
}

impl Poller {
    pub(crate) fn new(shared: &Arc<Shared>, poller: CommonPoller) -> Self {
        Self { shared: Arc::clone(shared), operation: Operation::Poll(Box::new(Mutex::new(poller))) }
    }

    pub(crate) fn for_run(shared: &Arc<Shared>, runner: Py<Runner>) -> Self {
        let operation = Operation::Run { runner, caller: Mutex::new(Caller::new()) };
        Self { shared: Arc::clone(shared), operation }
    }

    /// Shortens a wait so that the handlers of `stop_on_signals` get to run. Python runs them only once the event loop
    /// wakes, and a signal that goes to another thread, or arrives just before the loop sleeps, does not wake it.
    fn limit_for_signals(&self, deadline: Deadline) -> Deadline {
        if !self.shared.stops_on_signals.load(Ordering::Relaxed) {
            return deadline;
        }
        let slice = deadline.slice(SIGNAL_CHECK_INTERVAL);
        Timeout::from_duration(slice).deadline()
    }
}

#[pymethods]
impl Poller {
    /// Advance the operation.
    ///
    /// Returns an item, a `RebalanceEvent` to handle, an `AsyncResult` to await, `YieldToLoop` or `End`. An item is a
    /// record, a batch, a `Job` to start or a `CancelJob`.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let shared = &self.shared;
        if shared.time_slice.is_exhausted(1) {
            shared.time_slice.reset();
            return Ok(Bound::new(py, YieldToLoop)?.into_any());
        }

        loop {
            let event = match &self.operation {
                Operation::Poll(poller) => enter(py, || poller.lock().step())?,
                Operation::Run { runner, caller } => match enter(py, || runner.get().runner.step(&caller.lock()))? {
                    Step::Done(RunEvent::Start(job)) => {
                        return Ok(Bound::new(py, runner.get().task_job(job))?.into_any());
                    }
                    Step::Done(RunEvent::Cancel(job_id)) => return Ok(Bound::new(py, CancelJob { job_id })?.into_any()),
                    Step::Done(RunEvent::End) => PollEvent::End,
                    Step::Callback(event) => PollEvent::Callback(event),
                    Step::Wait(change) => PollEvent::Wait(change, Timeout::NEVER.deadline()),
                },
            };

            let item = match event {
                PollEvent::End => Bound::new(py, End)?.into_any(),
                PollEvent::Record(record) => shared.record(py, record)?.into_any(),
                PollEvent::Batch(batch) => Bound::new(py, shared.batch(py, batch).unseen())?.into_any(),
                PollEvent::Wait(waiting, deadline) => {
                    frames::on_wait(py);
                    shared.time_slice.reset();
                    let deadline = self.limit_for_signals(deadline);
                    let result = AsyncResult::wait(py, waiting, deadline)?;
                    Bound::new(py, result)?.into_any()
                }
                PollEvent::Callback(event) => {
                    let Some((callback, partitions)) = shared.callback(py, &event)? else {
                        event.end(CallbackOutcome::Returned);
                        continue;
                    };
                    let partitions = TopicPartition::list(py, partitions)?.unbind();
                    let is_assignment = event.is_assignment();
                    let event = Mutex::new(Some(event));
                    Bound::new(py, RebalanceEvent { callback, partitions, is_assignment, event })?.into_any()
                }
            };
            return Ok(item);
        }
    }

    /// Return a fast iterator over the buffered records after the one that `next` has just returned.
    ///
    /// Returns None if the next record requires a call of `next`.
    fn lease(&self, py: Python<'_>) -> PyResult<Option<LeasedRecords>> {
        let Operation::Poll(poller) = &self.operation else { return Ok(None) };
        let Some(lease) = poller.lock().lease() else { return Ok(None) };
        Ok(Some(LeasedRecords {
            lease: LoopLease::new(py, lease)?,
            shared: Arc::clone(&self.shared),
            pool: RecordPool::default(),
        }))
    }

    /// Cancel the operation.
    fn cancel(&self) {
        match &self.operation {
            Operation::Poll(poller) => poller.lock().cancel(),
            Operation::Run { runner, .. } => runner.get().runner.abort(),
        }
    }

    /// Mark this operation as started from inside a rebalance callback that the poller `outer` is running.
    fn nest_in(&self, outer: &Bound<'_, Self>) {
        // Release `outer`'s lock before taking this poller's, so that two pollers nested in each other cannot deadlock.
        let outer = match &outer.get().operation {
            Operation::Poll(poller) => poller.lock().caller(),
            Operation::Run { caller, .. } => caller.lock().clone(),
        };
        match &self.operation {
            Operation::Poll(poller) => poller.lock().nest_in(outer),
            Operation::Run { caller, .. } => *caller.lock() = outer.nested(),
        }
    }
}

/// The task has used up its time slice, and must yield to the event loop before it calls `Poller.next` again.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct YieldToLoop;

/// The poller's operation has ended.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct End;

/// The run must cancel the task of a job, if it still runs.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct CancelJob {
    #[pyo3(get)]
    job_id: u64,
}

/// A rebalance callback to run, and the partitions to pass to it.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct RebalanceEvent {
    #[pyo3(get)]
    callback: Py<PyAny>,
    #[pyo3(get)]
    partitions: Py<PyList>,
    #[pyo3(get)]
    is_assignment: bool,
    event: Mutex<Option<CommonEvent>>,
}

#[pymethods]
impl RebalanceEvent {
    /// Put the event back before its callback has started.
    fn requeue(&self) {
        let event = self.event.lock().take();
        drop(event);
    }

    /// End the callback, even if it failed. A later poll runs an interrupted callback again.
    fn end(&self, outcome: &str) -> PyResult<()> {
        let outcome = match outcome {
            "returned" => CallbackOutcome::Returned,
            "failed" => CallbackOutcome::Failed,
            "interrupted" => CallbackOutcome::Interrupted,
            _ => return Err(PyValueError::new_err(format!("{outcome:?} is not an outcome of a callback"))),
        };
        let event = self.event.lock().take();
        if let Some(event) = event {
            event.end(outcome);
        }
        Ok(())
    }
}
