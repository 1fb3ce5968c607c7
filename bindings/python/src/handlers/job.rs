//! `Job`: the sequence of handler calls that one thread or task makes.
//!
//! Python code iterates over the job and calls the handler. That is cheaper than a call from Rust, and leaves no Rust
//! frames under a handler that is still running at interpreter exit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cursus_bindings_common::ForkGuard;
use cursus_consumer::driver::{self, Action, KeptErrors};
use cursus_consumer::{Batch, Checkpoint, Record, TopicPartition as Partition};
use cursus_nonpoison::Mutex;
use pyo3::exceptions::PyBaseException;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyString};

use super::failure::FailureArg;
use super::output;
use crate::convert::arguments::Seconds;
use crate::convert::partition::TopicPartition;
use crate::convert::place::PlaceArg;
use crate::interop::errors::{OrRaise, exception};
use crate::interop::logging;
use crate::interop::runtime::{enter, wait};
use crate::records::{RecordPool, SharedLease};
use crate::state::{Shared, TimeSlice};

/// Makes the asyncio tasks of one run yield to the event loop regularly, even if their handlers never
/// suspend. The tasks divide one time slice (the time that they may run without yielding) among themselves.
#[derive(Default)]
pub(crate) struct LoopBudget {
    last_job: AtomicU64,
    /// `last_job` has resumed alone, so it need not share the slice.
    is_undivided: AtomicBool,
    slice: TimeSlice,
}

/// How much of a time slice a task may use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    /// The slice is divided among the live jobs.
    Divided,
    Whole,
}

impl LoopBudget {
    fn must_yield(self: &Arc<Self>, job: u64) -> bool {
        // If another job has called `must_yield` since this job last did, this job's handler must have yielded to the
        // event loop in between, so start a new time slice.
        if self.last_job.load(Relaxed) != job {
            self.start_slice(job, Share::Divided);
        }

        // Divide the time slice by the number of live jobs. That is the reference count minus one, because each job and
        // the `Runner` hold one reference to this budget.
        let tasks = if self.is_undivided.load(Relaxed) { 1 } else { Arc::strong_count(self) - 1 };
        let must_yield = self.slice.is_exhausted(tasks);
        if must_yield {
            self.start_slice(job, Share::Divided);
        }
        must_yield
    }

    fn start_slice(&self, job: u64, share: Share) {
        self.last_job.store(job, Relaxed);
        self.is_undivided.store(share == Share::Whole, Relaxed);
        self.slice.reset();
    }
}

/// The exceptions of a run's failed calls. Dropping one can run Python code.
pub(crate) type Errors = Arc<ForkGuard<KeptErrors<Py<PyAny>>>>;

type CheckpointTexts<'py> = (Option<Bound<'py, PyString>>, Bound<'py, PyString>);

enum Item {
    Record(Record),
    Batch(Batch),
    /// The partition whose checkpoint must be loaded.
    Load(Partition),
    /// A record at an index of the lease (a range of buffered records) that `Active::lease` already holds.
    Leased(Py<SharedLease>, usize),
    /// A record at an index of a lease (a range of buffered records) that `Active::lease` does not hold yet. The
    /// lease must first be wrapped in a `SharedLease` Python object.
    NewLease(Box<driver::Lease>, usize),
}

struct Active {
    job: driver::Worker,
    /// True if the iterator has returned an item whose outcome is not reported yet.
    in_call: bool,
    budget: Option<Arc<LoopBudget>>,
    /// The lease (a range of buffered records) that contains the current record, if any.
    lease: Option<Py<SharedLease>>,
    /// The result of the running load, once it has returned.
    loaded: Option<String>,
}

impl Active {
    #[inline]
    fn item(&mut self, py: Python<'_>, is_batched: bool) -> Item {
        let leased = if is_batched { None } else { self.job.leased() };
        if let Some((lease, index)) = leased
            && let Some(shared) = &self.lease
            && shared.get().records.is_same(lease)
        {
            return Item::Leased(shared.clone_ref(py), index);
        }

        self.lease = None;
        match leased {
            Some((lease, index)) => Item::NewLease(Box::new(lease.clone()), index),
            None if self.job.is_load() => Item::Load(self.job.partition().clone()),
            None if is_batched => Item::Batch(self.job.batch()),
            None => Item::Record(self.job.record()),
        }
    }

    fn finish(&mut self) {
        self.in_call = false;
        if self.job.action() == Action::Load {
            self.job.finish_load(self.loaded.take().as_deref());
        } else {
            self.job.finish(true);
        }
    }

    /// Reports the previous handler call as successful, if its outcome is unreported, and moves to the job's
    /// next action. Returns true if the next action is a handler call and the task need not yield to the event
    /// loop first.
    fn advance(&mut self) -> bool {
        if self.in_call {
            self.finish();
        } else {
            self.job.begin();
        }

        self.in_call = matches!(self.job.action(), Action::Handle | Action::Load);
        if self.in_call
            && let Some(budget) = &self.budget
        {
            self.in_call = !budget.must_yield(self.job.id());
        }
        if !self.in_call {
            self.job.suspend();
        }
        self.in_call
    }
}

enum State {
    Active(Box<Active>),
    /// The job has ended. Its attempt number, waiting time and cancellation flag are kept, because a thread or task
    /// that the handler started may still read them through `handler_context()`.
    Released {
        attempt: u32,
        waited: Duration,
        cancelled: bool,
    },
}

/// An iterator over the records or batches that one thread or task passes to the handler.
///
/// Requesting the next item reports that the last handler call succeeded. When the iteration ends, `action`
/// says what the caller must do. Unless that is `exit`, iterating again then continues the job.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Job {
    #[pyo3(get)]
    pub(super) id: u64,
    state: ForkGuard<Mutex<State>>,
    shared: Arc<Shared>,
    is_batched: bool,
    pool: RecordPool,
    errors: Errors,
}

impl Job {
    pub(crate) fn new(
        job: driver::Worker,
        shared: Arc<Shared>,
        is_batched: bool,
        budget: Option<Arc<LoopBudget>>,
        errors: Errors,
    ) -> Self {
        let id = job.id();
        let active = Box::new(Active { job, in_call: false, budget, lease: None, loaded: None });
        Self {
            id,
            state: ForkGuard::new(Mutex::new(State::Active(active))),
            shared,
            is_batched,
            pool: RecordPool::default(),
            errors,
        }
    }

    /// Whether the job has no further action, and so has given up its slot.
    pub(super) fn has_ended(&self) -> bool {
        let Ok(state) = self.state.get() else { return true };
        match &*state.lock() {
            State::Active(active) => active.job.action() == Action::Exit,
            State::Released { .. } => true,
        }
    }

    /// Calls `access` with the running job, or returns `None` after `release`. `access` runs under a lock, so it must not
    /// run Python code.
    #[inline]
    fn with_active<T>(&self, py: Python<'_>, access: impl FnOnce(&mut Active) -> Option<T>) -> PyResult<Option<T>> {
        enter(py, || match &mut *self.state.get()?.lock() {
            State::Active(active) => Ok(access(active)),
            State::Released { .. } => Ok(None),
        })
    }

    /// Like `with_active`, for a change that has no result.
    fn update(&self, py: Python<'_>, change: impl FnOnce(&mut Active)) -> PyResult<()> {
        self.with_active(py, |active| {
            change(active);
            Some(())
        })?;
        Ok(())
    }

    #[inline]
    fn item_if<'py>(
        &self,
        py: Python<'py>,
        condition: impl FnOnce(&mut Active) -> bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let item = self.with_active(py, |active| {
            let has_item = condition(active);
            has_item.then(|| active.item(py, self.is_batched))
        })?;
        match item {
            Some(Item::Leased(lease, index)) => {
                let record = self.pool.wrap(py, lease, index, &self.shared.deserializers)?;
                Ok(Some(record.into_any()))
            }
            item => self.wrap_after_lease(py, item),
        }
    }

    /// Creates a new Python object for the record or batch. Also empties the pool of reusable `Record` objects,
    /// so that the pool keeps no earlier fetch response in memory.
    #[inline(never)]
    fn wrap_after_lease<'py>(&self, py: Python<'py>, item: Option<Item>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.pool.clear(py);
        let (lease, index) = match item {
            None => return Ok(None),
            Some(Item::Batch(batch)) => return Ok(Some(Bound::new(py, self.shared.batch(py, batch))?.into_any())),
            Some(Item::Load(partition)) => return Ok(Some(Bound::new(py, TopicPartition(partition))?.into_any())),
            Some(Item::Record(record)) => return Ok(Some(self.shared.record(py, record)?.into_any())),
            Some(Item::Leased(lease, index)) => (lease, index),
            Some(Item::NewLease(lease, index)) => {
                let lease = SharedLease::new(py, *lease)?;
                self.with_active(py, |active| active.lease.replace(lease.clone_ref(py)))?;
                (lease, index)
            }
        };
        Ok(Some(self.pool.wrap(py, lease, index, &self.shared.deserializers)?.into_any()))
    }
}

#[pymethods]
impl Job {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.item_if(py, Active::advance)
    }

    /// The next action for the job's thread or task, once the iteration has ended.
    ///
    /// One of the strings `yield` (to the event loop), `report` (the failure to `on_failure`), `fail` (the
    /// run) and `exit` (the job).
    #[getter]
    fn action(&self, py: Python<'_>) -> PyResult<&'static str> {
        Ok(match self.with_active(py, |active| Some(active.job.action()))? {
            Some(Action::Handle | Action::Load) => "yield",
            Some(Action::Report) => "report",
            Some(Action::Fail) => "fail",
            Some(Action::Exit) | None => "exit",
        })
    }

    /// The current record or batch, or the partition whose checkpoint to load.
    #[getter]
    fn item<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.item_if(py, |active| active.job.action() != Action::Exit)
    }

    /// The previous and the new checkpoint of the current handler call, in a run with checkpoints.
    #[getter]
    fn checkpoints<'py>(&self, py: Python<'py>) -> PyResult<Option<CheckpointTexts<'py>>> {
        let pair = self.with_active(py, |active| Some((active.job.previous_checkpoint(), active.job.checkpoint()?)))?;
        let text = |checkpoint: Checkpoint| PyString::new(py, checkpoint.as_str());
        Ok(pair.map(|(previous, next)| (previous.map(text), text(next))))
    }

    /// Keep the result of `load_checkpoint`, which requesting the next item then reports.
    #[pyo3(signature = (checkpoint, /))]
    fn set_loaded(&self, py: Python<'_>, checkpoint: Option<String>) -> PyResult<()> {
        self.update(py, |active| active.loaded = checkpoint)
    }

    /// Add outputs to the current handler call. They are written once the call is reported as successful.
    #[pyo3(signature = (outputs, /))]
    fn add_outputs(&self, outputs: &Bound<'_, PyList>) -> PyResult<()> {
        for output in outputs {
            let output = output::for_engine(&output)?;
            self.update(outputs.py(), |active| active.job.add_output(output))?;
        }
        Ok(())
    }

    /// Note that the current handler call has returned something that is no output.
    ///
    /// Requesting the next item then ends the run with `InvalidArgumentError`.
    #[pyo3(signature = (found, remedy, /))]
    fn reject_result(&self, py: Python<'_>, found: &str, remedy: &str) -> PyResult<()> {
        self.update(py, |active| active.job.reject_result(found, remedy))
    }

    /// The error to report if the handler's last attempt timed out or its output was refused, otherwise None.
    #[getter]
    fn timeout_error(&self, py: Python<'_>) -> PyResult<Option<Py<PyBaseException>>> {
        let error = self.with_active(py, |active| active.job.timeout_error())?;
        Ok(error.map(|error| exception(py, &error).into_value(py)))
    }

    #[getter]
    fn attempt(&self, py: Python<'_>) -> PyResult<u32> {
        Ok(match &*self.state.get().or_raise(py)?.lock() {
            State::Active(active) => active.job.attempt(),
            State::Released { attempt, .. } => *attempt,
        })
    }

    #[getter]
    fn waited(&self, py: Python<'_>) -> PyResult<f64> {
        Ok(match &*self.state.get().or_raise(py)?.lock() {
            State::Active(active) => active.job.waited().as_secs_f64(),
            State::Released { waited, .. } => waited.as_secs_f64(),
        })
    }

    #[getter]
    fn cancelled(&self) -> bool {
        let Ok(state) = self.state.get() else { return true };
        match &*state.lock() {
            State::Active(active) => active.job.is_cancelled(),
            State::Released { cancelled, .. } => *cancelled,
        }
    }

    /// Whether the job was cancelled because its running call has exceeded the handler timeout.
    #[getter]
    fn has_timed_out(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.with_active(py, |active| Some(active.job.has_timed_out()))?.unwrap_or(false))
    }

    /// Say where the call was when it timed out. That must happen before the call's end is reported.
    fn set_timeout_place(&self, py: Python<'_>, place: PlaceArg<'_>) -> PyResult<()> {
        let place = place.into();
        self.update(py, |active| active.job.set_timeout_place(place))
    }

    fn wait_cancelled(&self, py: Python<'_>, timeout: Seconds) -> PyResult<bool> {
        if let Some(token) = self.with_active(py, |active| Some(active.job.cancellation()))? {
            wait(py, token.cancelled_owned(), timeout.0.deadline())?;
        }
        Ok(self.cancelled())
    }

    /// Let the job's task run for a whole time slice, because no other task resumes with it.
    fn take_whole_slice(&self, py: Python<'_>) -> PyResult<()> {
        self.update(py, |active| {
            if let Some(budget) = &active.budget {
                budget.start_slice(self.id, Share::Whole);
            }
        })
    }

    /// Pause or resume the timeout of the running handler call.
    fn set_timeout_paused(&self, py: Python<'_>, is_paused: bool) -> PyResult<()> {
        self.update(py, |active| active.job.set_timeout_paused(is_paused))
    }

    /// Withdraw the current handler call, so that it spends no attempt, and stop its timeout.
    ///
    /// Iterating again returns the same record or batch, unless a stop, a seek or a rebalance has come between.
    fn postpone(&self, py: Python<'_>) -> PyResult<()> {
        self.update(py, |active| {
            active.in_call = false;
            active.job.suspend();
        })
    }

    /// Report that the current action is done.
    ///
    /// If `action` is `fail`, calling this ends the run with `HandlerFailedError`.
    fn finish(&self, py: Python<'_>) -> PyResult<()> {
        self.update(py, Active::finish)
    }

    /// Report that the current handler or `on_failure` call failed, and keep `errors` for `take_errors`.
    ///
    /// Returns True if they must wait for earlier records.
    fn fail(&self, failure: FailureArg<'_>, errors: &Bound<'_, PyAny>) -> PyResult<bool> {
        let py = errors.py();
        let kept = self.errors.get().or_raise(py)?;
        let failure = failure.into();
        let fail = |active: &mut Active| {
            active.in_call = false;
            let unused = kept.fail(&mut active.job, &failure, errors.clone().unbind());
            Some((unused, active.job.is_failure_waiting()))
        };

        let reported = logging::with_error(&errors.getattr("cause")?, || self.with_active(py, fail))?;
        let Some((unused, is_waiting)) = reported else { return Ok(false) };
        // Dropping an exception can run Python code, so do it outside the lock.
        drop(unused);
        Ok(is_waiting)
    }

    /// Remove and return the errors for the action `report` or `fail`, whichever job's call raised them.
    ///
    /// Returns None after a timeout or a refused output, or if the run has ended.
    fn take_errors(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        let kept = self.errors.get().or_raise(py)?;
        self.with_active(py, |active| kept.take(&active.job))
    }

    /// Free the job's records.
    ///
    /// If the job is not cancelled and its `action` is not yet `exit`, this ends the run with an error.
    pub(super) fn release(&self, py: Python<'_>) {
        self.pool.clear(py);
        if let Ok(errors) = self.errors.get() {
            drop(errors.take_unused());
        }

        let Ok(mut state) = self.state.get().map(Mutex::lock) else { return };
        if let State::Active(active) = &*state {
            let cancelled = active.job.is_cancelled() || active.job.action() != Action::Exit;
            *state = State::Released { attempt: active.job.attempt(), waited: active.job.waited(), cancelled };
        }
    }
}
