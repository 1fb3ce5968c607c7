//! `Runner`: hands out the jobs of one `run` call. A job is a sequence of calls of the application's handler, which the
//! Python package makes on one thread or asyncio task.

use std::sync::Arc;
use std::time::Duration;

use cursus_bindings_common::{Caller, ForkGuard, IdleWorkers, RunCallbacks, Runner as CommonRunner, Step};
use cursus_consumer::driver::{self, KeptErrors, RunEvent};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::failure::FailureArg;
use super::job::{Errors, Job, LoopBudget};
use super::run_options::run_options;
use crate::convert::arguments::{MaxRecords, Seconds};
use crate::interop::errors::OrRaise;
use crate::interop::runtime::{detached, enter, handles_signals};
use crate::records::{Part, frames};
use crate::state::Shared;

/// How often `run` checks for signals that do not interrupt its wait, such as those of `_thread.interrupt_main`. It is
/// shorter than in other waits, because records do not wake this thread, and the workers keep handling them meanwhile.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Hands out the jobs of one `run` call. A job is a sequence of handler calls for one thread or task.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Runner {
    pub(crate) runner: CommonRunner,
    shared: Arc<Shared>,
    is_batched: bool,
    /// Whether the run has a dead-letter topic or a failure callback, and so waits out a suspected outage.
    #[pyo3(get)]
    has_destination: bool,
    /// Whether the run writes its handler's results to a topic.
    #[pyo3(get)]
    has_output_topic: bool,
    budget: Arc<LoopBudget>,
    errors: Errors,
    idle_workers: ForkGuard<IdleWorkers>,
}

impl Runner {
    pub(crate) fn new(
        shared: Arc<Shared>,
        arguments: &Bound<'_, PyDict>,
        batching: Option<(Option<MaxRecords>, Seconds)>,
        callbacks: RunCallbacks,
    ) -> PyResult<Self> {
        let py = arguments.py();
        let options = run_options(arguments)?;
        let batching =
            batching.map(|(max_records, max_wait)| shared.batching(py, max_records, max_wait)).transpose()?;

        let runner = enter(py, || shared.client.run(&options, batching, callbacks))?;
        let setting_names = shared.client.consumer().or_raise(py)?.settings().run_option_names();
        let is_given = |option: &str| -> PyResult<bool> {
            let is_argument = arguments.get_item(option)?.is_some_and(|value| !value.is_none());
            Ok(is_argument || setting_names.iter().any(|name| name == option))
        };
        let has_destination = callbacks.has_on_failure || is_given("dead_letter_topic")?;
        let has_output_topic = is_given("output_topic")?;
        let is_batched = batching.is_some();
        let errors = Arc::new(ForkGuard::new(KeptErrors::default()));
        let idle_workers = ForkGuard::new(IdleWorkers::default());
        Ok(Self {
            runner,
            shared,
            is_batched,
            has_destination,
            has_output_topic,
            budget: Arc::default(),
            errors,
            idle_workers,
        })
    }

    /// Wraps a job for an asyncio task. The jobs of a run share a time budget, after which they yield to the event
    /// loop.
    pub(crate) fn task_job(&self, job: driver::Worker) -> Job {
        self.job(job, Some(Arc::clone(&self.budget)))
    }

    /// Wraps a job for a worker thread.
    fn thread_job(&self, py: Python<'_>, job: driver::Worker) -> PyResult<Py<Job>> {
        let id = job.id();
        let job = Py::new(py, self.job(job, None))?;
        let watched = job.clone_ref(py);
        self.idle_workers.get().or_raise(py)?.add_job(id, move || watched.get().has_ended());
        Ok(job)
    }

    fn job(&self, job: driver::Worker, budget: Option<Arc<LoopBudget>>) -> Job {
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

    /// The consumer's key deserializer and value deserializer. Either may be None.
    #[getter]
    fn deserializers(&self, py: Python<'_>) -> (Option<Py<PyAny>>, Option<Py<PyAny>>) {
        let function = |part| self.shared.deserializers.get(part).map(|function| function.clone_ref(py));
        (function(Part::Key), function(Part::Value))
    }

    /// Block until there is a job for which no worker thread is idle, or a job is cancelled.
    ///
    /// Returns the new job, the id of the cancelled one, or None if the run ends. Meanwhile this runs rebalance
    /// callbacks and signal handlers, and the other jobs go to `wait_as_worker`. An exception of `on_assigned` is
    /// raised unless `waits_out` returns True for it.
    fn next_job<'py>(
        &self,
        consumer: &Bound<'py, PyAny>,
        waits_out: &Bound<'py, PyAny>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let py = consumer.py();
        loop {
            // Handle signals while no job is held here, because an exception would drop it.
            py.check_signals()?;
            let idle_workers = self.idle_workers.get().or_raise(py)?;
            let event = match enter(py, || self.runner.step(&Caller::this_thread()))? {
                Step::Done(event) => Some(event),
                Step::Callback(event) => {
                    self.shared.dispatch_with(consumer, event, |error| {
                        let is_waited_out = waits_out.call1((error.value(py),))?.is_truthy()?;
                        if is_waited_out { Ok(()) } else { Err(error) }
                    })?;
                    None
                }
                Step::Wait(change) => {
                    frames::on_wait(py);
                    let time = if handles_signals(py) { SIGNAL_CHECK_INTERVAL } else { Duration::MAX };
                    detached(py, || idle_workers.wait_as_caller(change, time))?
                }
            };

            let job = match event {
                Some(RunEvent::Start(job)) => job,
                Some(RunEvent::Cancel(id)) => return id.into_bound_py_any(py).map(Some),
                Some(RunEvent::End) => return Ok(None),
                None => continue,
            };
            // Offer a job from the wait again, because a worker may have become idle while this thread took the GIL.
            if let Some(job) = idle_workers.give(job) {
                return self.thread_job(py, job)?.into_bound_py_any(py).map(Some);
            }
        }
    }

    /// Release a worker's last job, and block until the next. Returns None after `abort`, and in a forked child.
    fn wait_as_worker(&self, py: Python<'_>, last: &Job) -> PyResult<Option<Py<Job>>> {
        let idle = self.idle_workers.get().map(|workers| (workers, workers.add_worker(last.id)));
        last.release(py);
        let Ok((idle_workers, inbox)) = idle else { return Ok(None) };
        let job = py.detach(|| idle_workers.wait_as_worker(inbox, &self.runner));
        job.map(|job| self.thread_job(py, job)).transpose()
    }

    /// Report the failure of the running `on_assigned`. Returns True for an outage, which the run waits out.
    #[pyo3(signature = (failure, /))]
    fn wait_out_callback(&self, failure: FailureArg<'_>) -> bool {
        self.runner.wait_out_callback(&failure.into())
    }

    /// Leave the time in which the event loop is blocked out of the handler timeout.
    fn watch_event_loop(&self) {
        self.runner.watch_event_loop();
    }

    /// Tell the diagnosis of a slow service that worker processes make the calls.
    fn declare_processes(&self) {
        self.runner.declare_processes();
    }

    /// Say why no worker process can take a call, or with None that one can. Meanwhile the consumer is not ready.
    #[pyo3(signature = (reason, /))]
    fn set_worker_wait(&self, reason: Option<String>) {
        self.runner.set_worker_wait(reason);
    }

    /// End the run and its workers: cancel all jobs, and rewind each partition to its first unfinished record.
    fn abort(&self) {
        self.runner.abort();
        if let Ok(idle_workers) = self.idle_workers.get() {
            idle_workers.dismiss();
        }
        // The errors' tracebacks refer to this object, in a cycle that the garbage collector cannot see.
        if let Ok(errors) = self.errors.get() {
            drop(errors.take_all());
        }
    }
}
