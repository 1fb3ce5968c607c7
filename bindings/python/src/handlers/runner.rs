//! `Runner`: hands out the jobs of one `run` call. A job is a sequence of calls of the application's handler, which the
//! Python package makes on one thread or asyncio task.

use std::sync::Arc;

use cursus_bindings_common::{Caller, ForkGuard, Runner as CommonRunner, Step};
use cursus_consumer::driver::{self, KeptErrors, RunEvent};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::job::{Errors, Job, LoopBudget};
use super::run_options::run_options;
use crate::convert::arguments::{MaxRecords, Seconds};
use crate::interop::runtime::{enter, wait_forever};
use crate::state::Shared;

/// Hands out the jobs of one `run` call. A job is a sequence of handler calls for one thread or task.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Runner {
    pub(crate) runner: CommonRunner,
    shared: Arc<Shared>,
    is_batched: bool,
    budget: Arc<LoopBudget>,
    errors: Errors,
}

impl Runner {
    pub(crate) fn new(
        shared: Arc<Shared>,
        options: &Bound<'_, PyDict>,
        batching: Option<(Option<MaxRecords>, Seconds)>,
        has_failure_callback: bool,
    ) -> PyResult<Self> {
        let py = options.py();
        let options = run_options(options)?;
        let batching =
            batching.map(|(max_records, max_wait)| shared.batching(py, max_records, max_wait)).transpose()?;

        let runner = enter(py, || shared.client.run(&options, batching, has_failure_callback))?;
        let errors = Arc::new(ForkGuard::new(KeptErrors::default()));
        Ok(Self { runner, shared, is_batched: batching.is_some(), budget: Arc::default(), errors })
    }

    /// Wraps a job for an asyncio task. The jobs of a run share a time budget, after which they yield to the event
    /// loop.
    pub(crate) fn task_job(&self, job: driver::Job) -> Job {
        self.job(job, Some(Arc::clone(&self.budget)))
    }

    fn job(&self, job: driver::Job, budget: Option<Arc<LoopBudget>>) -> Job {
        Job::new(job, Arc::clone(&self.shared), self.is_batched, budget, Arc::clone(&self.errors))
    }
}

#[pymethods]
impl Runner {
    /// The id that the consumer's `close` passes to `is_inside_run`.
    #[getter]
    fn consumer_id(&self) -> usize {
        self.shared.id()
    }

    /// Block until there is a job to start, running rebalance callbacks meanwhile. Returns None if the run ends.
    fn next_job(&self, consumer: &Bound<'_, PyAny>) -> PyResult<Option<Job>> {
        let py = consumer.py();
        loop {
            match enter(py, || self.runner.step(&Caller::this_thread()))? {
                Step::Done(RunEvent::Start(job)) => return Ok(Some(self.job(job, None))),
                // A cancelled job needs no action here, because a thread cannot be interrupted. Its handler can check
                // `handler_context().cancelled`.
                Step::Done(RunEvent::Cancel(_)) => {}
                Step::Done(RunEvent::End) => return Ok(None),
                Step::Callback(event) => self.shared.dispatch(consumer, event)?,
                Step::Wait(change) => wait_forever(py, change)?,
            }
        }
    }

    /// Leave the time in which the event loop is blocked out of the handler timeout.
    fn watch_event_loop(&self) {
        self.runner.watch_event_loop();
    }

    /// End the run: cancel all jobs, and rewind each partition to its first unfinished record.
    fn abort(&self) {
        self.runner.abort();
        // The errors' tracebacks refer to this object, in a cycle that the garbage collector cannot see.
        if let Ok(errors) = self.errors.get() {
            drop(errors.take_all());
        }
    }
}
