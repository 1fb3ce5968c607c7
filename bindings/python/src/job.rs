//! `Job`: the sequence of handler calls that one thread or task makes.
//!
//! Python code iterates over the job and calls the handler. That is cheaper than a call from Rust, and leaves no Rust
//! frames under a handler that is still running at interpreter exit.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use cursus_bindings_common::ForkGuard;
use cursus_consumer::driver::{self, Action};
use cursus_consumer::{Batch, Record};
use pyo3::exceptions::PyBaseException;
use pyo3::prelude::*;

use crate::arguments::Seconds;
use crate::async_result::lock;
use crate::errors::{OrRaise, exception};
use crate::runtime::{enter, wait};
use crate::shared::Shared;
use crate::time_slice::TimeSlice;

/// Divides one time slice among the jobs on an event loop, whose handlers may never suspend.
#[derive(Default)]
pub(crate) struct LoopBudget {
    last_job: AtomicU64,
    slice: TimeSlice,
}

impl LoopBudget {
    fn must_yield(self: &Arc<Self>, job: u64) -> bool {
        // If another job has run in between, this job's handler was suspended.
        if self.last_job.load(Relaxed) != job {
            self.last_job.store(job, Relaxed);
            self.slice.reset();
        }
        // The run and each live job hold one reference.
        let must_yield = self.slice.is_exhausted(Arc::strong_count(self) - 1);
        if must_yield {
            self.slice.reset();
        }
        must_yield
    }
}

enum Item {
    Record(Record),
    Batch(Batch),
}

struct Active {
    job: driver::Job,
    /// True if the iterator has returned an item whose outcome is not reported yet.
    in_call: bool,
    budget: Option<Arc<LoopBudget>>,
}

impl Active {
    fn finish(&mut self, succeeded: bool) {
        self.in_call = false;
        self.job.finish(succeeded);
    }

    /// Returns true if the handler is to be called now.
    fn advance(&mut self) -> bool {
        if self.in_call {
            self.finish(true);
        } else {
            self.job.begin();
        }
        self.in_call = self.job.action() == Action::Handle
            && !self.budget.as_ref().is_some_and(|budget| budget.must_yield(self.job.id()));
        if !self.in_call {
            self.job.suspend();
        }
        self.in_call
    }
}

enum State {
    Active(Box<Active>),
    /// A thread or task that the handler started may still read these.
    Released {
        attempt: u32,
        cancelled: bool,
    },
}

/// An iterator over the items to pass to a handler. Requesting the next item reports that the last call succeeded.
///
/// When the iteration ends, `action` has the reason, and iterating again continues the job.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Job {
    #[pyo3(get)]
    id: u64,
    state: ForkGuard<Mutex<State>>,
    shared: Arc<Shared>,
    is_batched: bool,
}

impl Job {
    pub(crate) fn new(
        job: driver::Job,
        shared: Arc<Shared>,
        is_batched: bool,
        budget: Option<Arc<LoopBudget>>,
    ) -> Self {
        let id = job.id();
        let active = Box::new(Active { job, in_call: false, budget });
        Self { id, state: ForkGuard::new(Mutex::new(State::Active(active))), shared, is_batched }
    }

    /// Returns `None` after the release. `access` runs under a lock, so it must not run Python code.
    #[inline]
    fn with_active<T>(&self, py: Python<'_>, access: impl FnOnce(&mut Active) -> Option<T>) -> PyResult<Option<T>> {
        enter(py, || match &mut *lock(self.state.get()?) {
            State::Active(active) => Ok(access(active)),
            State::Released { .. } => Ok(None),
        })
    }

    #[inline]
    fn item_if<'py>(
        &self,
        py: Python<'py>,
        condition: impl FnOnce(&mut Active) -> bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let item =
            |job: &driver::Job| if self.is_batched { Item::Batch(job.batch()) } else { Item::Record(job.record()) };
        Ok(match self.with_active(py, |active| condition(active).then(|| item(&active.job)))? {
            Some(Item::Record(record)) => Some(self.shared.record(py, record)?.into_any()),
            Some(Item::Batch(batch)) => Some(Bound::new(py, self.shared.batch(py, batch))?.into_any()),
            None => None,
        })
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

    /// The next action: yield to the event loop, call `on_failure`, record the run's failure, or exit.
    #[getter]
    fn action(&self, py: Python<'_>) -> PyResult<&'static str> {
        Ok(match self.with_active(py, |active| Some(active.job.action()))? {
            Some(Action::Handle) => "yield",
            Some(Action::Report) => "report",
            Some(Action::Fail) => "fail",
            Some(Action::Exit) | None => "exit",
        })
    }

    /// The current record or batch.
    #[getter]
    fn item<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.item_if(py, |active| active.job.action() != Action::Exit)
    }

    /// The cause of the failure if the last attempt timed out.
    #[getter]
    fn timeout_error(&self, py: Python<'_>) -> PyResult<Option<Py<PyBaseException>>> {
        let error = self.with_active(py, |active| active.job.timeout_error())?;
        Ok(error.map(|error| exception(py, &error).into_value(py)))
    }

    #[getter]
    fn attempt(&self, py: Python<'_>) -> PyResult<u32> {
        Ok(match &*lock(self.state.get().or_raise(py)?) {
            State::Active(active) => active.job.attempt(),
            State::Released { attempt, .. } => *attempt,
        })
    }

    #[getter]
    fn cancelled(&self) -> bool {
        self.state.get().ok().is_none_or(|state| match &*lock(state) {
            State::Active(active) => active.job.is_cancelled(),
            State::Released { cancelled, .. } => *cancelled,
        })
    }

    fn wait_cancelled(&self, py: Python<'_>, timeout: Seconds) -> PyResult<bool> {
        if let Some(token) = self.with_active(py, |active| Some(active.job.cancellation()))? {
            wait(py, token.cancelled_owned(), timeout.0.deadline())?;
        }
        Ok(self.cancelled())
    }

    /// Report the outcome of the current call or action.
    fn finish(&self, py: Python<'_>, succeeded: bool) -> PyResult<()> {
        let finish = |active: &mut Active| {
            active.finish(succeeded);
            Some(())
        };
        self.with_active(py, finish).map(drop)
    }

    /// Free the job's records. If the job has neither exited nor been cancelled, this ends the run with an error.
    fn release(&self) {
        let Ok(mut state) = self.state.get().map(lock) else { return };
        if let State::Active(active) = &*state {
            let cancelled = active.job.is_cancelled() || active.job.action() != Action::Exit;
            *state = State::Released { attempt: active.job.attempt(), cancelled };
        }
    }
}
