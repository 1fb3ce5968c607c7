//! Passes the engine's requests for the places of calls to the package's `Watch`, on a thread that may wait for the GIL.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use cursus_bindings_common::Client;
use cursus_consumer::driver::{self, Subject};
use pyo3::prelude::*;

use crate::convert::place::PlaceArg;
use crate::interop::background::BackgroundThread;
use crate::interop::errors::OrRaise;

/// The most requests that wait for the GIL. Further ones are dropped.
const MAX_QUEUED: usize = 64;

struct Request {
    watch: Arc<Py<PyAny>>,
    request: driver::PlaceRequest,
}

static THREAD: BackgroundThread<Request> = BackgroundThread::new("cursus-places", MAX_QUEUED, answer);

thread_local! {
    /// Its address tells the living threads apart.
    static THREAD_MARK: u8 = const { 0 };
}

/// One consumer's `Watch`, which knows the threads and tasks that consume.
pub(crate) struct Watch {
    /// It refers to the consumer's run and tasks only weakly, so the garbage collector need not know of it.
    pub(crate) object: Arc<Py<PyAny>>,
    polling_thread: AtomicUsize,
}

impl Watch {
    pub(crate) fn new(py: Python<'_>, client: &Client) -> PyResult<Self> {
        let object = py.import("cursus_consumer._diagnosis.watch")?.call_method0("Watch")?;
        let object = Arc::new(object.unbind());
        if let Some(requests) = THREAD.start(py, "_stop_watching")? {
            let watch = Arc::clone(&object);
            let ask = move |request| requests.send(Request { watch: Arc::clone(&watch), request });
            client.driver().or_raise(py)?.on_place_request(ask);
        }
        Ok(Self { object, polling_thread: AtomicUsize::new(0) })
    }

    /// Notes that the current thread polls. This runs Python code only if another thread polled last.
    #[inline]
    pub(crate) fn on_poll(&self, py: Python<'_>) -> PyResult<()> {
        let thread = THREAD_MARK.with(|mark| std::ptr::from_ref(mark).addr());
        if self.polling_thread.load(Relaxed) != thread {
            self.object.call_method0(py, "watch_thread")?;
            self.polling_thread.store(thread, Relaxed);
        }
        Ok(())
    }
}

fn answer(py: Python<'_>, Request { watch, request }: Request) {
    if request.has_expired() {
        return;
    }
    let Ok(request) = Bound::new(py, PlaceRequest(request)) else { return };
    if let Err(error) = watch.call_method1(py, "answer", (&request,)) {
        let name = error.get_type(py).to_string();
        tracing::debug!(target: "cursus_consumer::reading", "cannot find the places of the calls: {name}");
    }
}

/// Stop the thread that finds the places of calls.
#[pyfunction]
#[pyo3(name = "_stop_watching")]
pub(crate) fn stop_watching(py: Python<'_>) -> PyResult<()> {
    THREAD.stop(py)
}

/// The engine's request for the places of calls. It ignores answers that come late.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct PlaceRequest(driver::PlaceRequest);

#[pymethods]
impl PlaceRequest {
    /// The ids of the jobs whose calls are stuck. Each needs an answer.
    #[getter]
    fn stuck_jobs(&self) -> Vec<u64> {
        self.0.stuck_workers().to_vec()
    }

    /// Whether the other running calls need answers too.
    #[getter]
    fn includes_calls(&self) -> bool {
        self.0.includes_calls()
    }

    /// Give the place of a job's call, or without a job that of the loop. None means outside the application.
    fn answer(&self, job_id: Option<u64>, place: Option<PlaceArg<'_>>) {
        let subject = job_id.map_or(Subject::Loop, Subject::Call);
        self.0.answer(subject, place.map(Into::into));
    }
}
