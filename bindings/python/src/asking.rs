//! What a consumer does that takes time, for an event loop: every call returns at once, and what comes of it is a file that can be read
//! from once it is there. So no thread waits, none of the engine's ever needs the interpreter, and any loop will do that watches files.

use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cursus_bindings_common::turns::Telling as Common;
use cursus_bindings_common::{Found, Pending, Steps as CommonSteps, Watched};
use cursus_consumer::{Error, ErrorKind, Result};
use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};

use crate::arguments::{CLOSE, MaxRecords, Seconds};
use crate::commits::CommitArgument;
use crate::errors::OrRaise;
use crate::group;
use crate::partition::{Named, Several, TopicPartition, numbers};
use crate::reading::Reader;
use crate::runtime::enter;

/// What something has come to, as Python has it.
type Make = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

/// Something under way.
///
/// It is entered by `with`, which gives a file that can be read from once it is over. Who leaves that waits no longer.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Awaited(Mutex<Option<Watched<Make>>>);

impl Awaited {
    pub(crate) fn of<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        py: Python<'_>,
        begin: impl FnOnce() -> Result<F>,
        make: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Self> {
        let begin = || {
            let future = begin()?;
            Ok(async {
                let came = future.await?;
                Ok(Box::new(|py: Python<'_>| make(py, came)) as Make)
            })
        };
        enter(py, || Watched::of(begin)).map(|watched| Self(Mutex::new(Some(watched))))
    }

    fn ask<T>(&self, py: Python<'_>, ask: impl FnOnce(&Watched<Make>) -> Result<T>) -> PyResult<T> {
        let left = || Err(Error::new(ErrorKind::InvalidState, "nobody waits for this any more"));
        lock(&self.0).as_ref().map_or_else(left, ask).or_raise(py)
    }
}

#[pymethods]
impl Awaited {
    fn __enter__(&self, py: Python<'_>) -> PyResult<i32> {
        self.ask(py, |watched| Ok(watched.file().as_raw_fd()))
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, _exception: &Bound<'_, PyTuple>) {
        // An exception may refer to this for long, and records be waited for until it is gone.
        drop(lock(&self.0).take());
    }

    /// Return what came of it, or raise it: once.
    fn result(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.ask(py, Watched::outcome)?(py)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A consumer's calls that take time. They are those of `Consumer`, and what comes of them has to be awaited.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Asking(Arc<Reader>);

impl Asking {
    pub(crate) fn new(reader: Arc<Reader>) -> Self {
        Self(reader)
    }
}

pub(crate) fn nothing(py: Python<'_>, (): ()) -> PyResult<Py<PyAny>> {
    Ok(py.None())
}

#[pymethods]
impl Asking {
    fn start(&self, py: Python<'_>, timeout: Seconds) -> PyResult<Awaited> {
        Awaited::of(py, || self.0.client.start(timeout.0), nothing)
    }

    fn commit(&self, py: Python<'_>, what: CommitArgument<'_>, timeout: Seconds) -> PyResult<Awaited> {
        Awaited::of(py, || what.begin(&self.0.client, timeout), nothing)
    }

    fn committed(&self, py: Python<'_>, partition: Named, timeout: Seconds) -> PyResult<Awaited> {
        let ask = || self.0.client.committed(partition.0, timeout.0);
        Awaited::of(py, ask, |py, offset| Ok(offset.into_pyobject(py)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn begin_offsets(&self, py: Python<'_>, partitions: Option<Several>, timeout: Seconds) -> PyResult<Awaited> {
        let partitions = partitions.map(|partitions| partitions.0);
        let ask = || self.0.client.begin_offsets(partitions, timeout.0);
        Awaited::of(py, ask, |py, offsets| Ok(numbers(py, offsets)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn end_offsets(&self, py: Python<'_>, partitions: Option<Several>, timeout: Seconds) -> PyResult<Awaited> {
        let partitions = partitions.map(|partitions| partitions.0);
        let ask = || self.0.client.end_offsets(partitions, timeout.0);
        Awaited::of(py, ask, |py, offsets| Ok(numbers(py, offsets)?.into_any().unbind()))
    }

    #[pyo3(signature = (partitions, timeout))]
    fn seek_to_beginning(&self, py: Python<'_>, partitions: Option<Several>, timeout: Seconds) -> PyResult<Awaited> {
        let partitions = partitions.map(|partitions| partitions.0);
        Awaited::of(py, || self.0.client.seek_to_beginning(partitions, timeout.0), nothing)
    }

    #[pyo3(signature = (partitions, timeout))]
    fn seek_to_end(&self, py: Python<'_>, partitions: Option<Several>, timeout: Seconds) -> PyResult<Awaited> {
        let partitions = partitions.map(|partitions| partitions.0);
        Awaited::of(py, || self.0.client.seek_to_end(partitions, timeout.0), nothing)
    }

    fn partitions_for(&self, py: Python<'_>, topic: &str, timeout: Seconds) -> PyResult<Awaited> {
        let query = || self.0.client.partitions_for(topic, timeout.0);
        Awaited::of(py, query, |py, partitions| Ok(TopicPartition::list(py, &partitions)?.into_any().unbind()))
    }

    fn lag(&self, py: Python<'_>, timeout: Seconds) -> PyResult<Awaited> {
        let ask = || self.0.client.lag(timeout.0);
        Awaited::of(py, ask, |py, offsets| Ok(numbers(py, offsets)?.into_any().unbind()))
    }

    fn describe_group(&self, py: Python<'_>, timeout: Seconds) -> PyResult<Awaited> {
        let ask = || self.0.client.describe_group(timeout.0);
        Awaited::of(py, ask, |py, found| Ok(group::description(py, &found)?.unbind()))
    }

    /// Begin to close, and return what has to be awaited, and then what is still to be told.
    #[pyo3(signature = (timeout=CLOSE), text_signature = "($self, timeout=10.0)")]
    fn close(&self, py: Python<'_>, timeout: Seconds) -> PyResult<(Awaited, Steps)> {
        let told = CommonSteps::closing(&self.0.client, timeout.0.deadline());
        let begin = || {
            let closing = self.0.client.close(timeout.0)?;
            let closing = Pending::of(async {
                closing.await;
                Ok(())
            })?;
            // It goes on where nobody awaits it any more.
            Ok(closing.done())
        };
        Ok((Awaited::of(py, begin, nothing)?, Steps::new(&self.0, told)))
    }

    #[pyo3(signature = (timeout, max_records))]
    fn poll(&self, timeout: Seconds, max_records: Option<MaxRecords>) -> Steps {
        Steps::new(&self.0, CommonSteps::poll(&self.0.client, max_records.map(|most| most.0), timeout.0))
    }

    fn records(&self, py: Python<'_>) -> PyResult<Steps> {
        self.0.client.open().or_raise(py)?;
        Ok(Steps::new(&self.0, CommonSteps::records(&self.0.client)))
    }

    fn batches(&self, py: Python<'_>) -> PyResult<Steps> {
        self.0.client.open().or_raise(py)?;
        Ok(Steps::new(&self.0, CommonSteps::batches(&self.0.client)))
    }
}

/// For how long somebody may take what is there already without the event loop having a turn.
const BREATH: Duration = Duration::from_millis(2);

/// When a loop over records had to wait last: its event loop does other things only then.
#[derive(Default)]
pub(crate) struct Breath(AtomicU64);

impl Breath {
    /// Whether it is time to let others have a turn. After a wait it isn't.
    fn is_out(&self) -> bool {
        static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
        // 0 is a wait.
        let now = BEGUN.elapsed().as_micros() as u64 + 1;
        match self.0.load(Ordering::Relaxed) {
            0 => self.0.store(now, Ordering::Relaxed),
            since if now - since >= BREATH.as_micros() as u64 => return true,
            _ => {}
        }
        false
    }

    fn waits(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// A poll, a loop, or what is still to be told at close, step by step.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Steps {
    reader: Arc<Reader>,
    steps: Mutex<CommonSteps>,
}

impl Steps {
    fn new(reader: &Arc<Reader>, steps: CommonSteps) -> Self {
        Self { reader: Arc::clone(reader), steps: Mutex::new(steps) }
    }
}

#[pymethods]
impl Steps {
    /// Take a step, and return what it has found.
    ///
    /// That is a record or a batch, what has to be told or awaited first, or None where nothing more comes.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let reader = &self.reader;
        if reader.breath.is_out() {
            reader.breath.waits();
            return Ok(Some(Bound::new(py, Awaited::of(py, || Ok(async { Ok(()) }), nothing)?)?.into_any()));
        }
        loop {
            let found = enter(py, || lock(&self.steps).step())?;
            return Ok(Some(match found {
                Found::End => return Ok(None),
                Found::Record(record) => reader.record(py, record)?.into_any(),
                Found::Batch(batch) => Bound::new(py, reader.batch(py, batch))?.into_any(),
                Found::Waiting(waiting, deadline) => {
                    reader.breath.waits();
                    let waited = async move {
                        waiting.until(deadline).await;
                        Ok(())
                    };
                    Bound::new(py, Awaited::of(py, || Ok(waited), nothing)?)?.into_any()
                }
                Found::Telling(telling) => {
                    let rebalance = telling.rebalance().or_raise(py)?;
                    let Some((callback, partitions)) = reader.callback(py, rebalance) else {
                        telling.done();
                        continue;
                    };
                    let partitions = TopicPartition::list(py, partitions)?.unbind();
                    Bound::new(py, Telling { callback, partitions, telling: Mutex::new(Some(telling)) })?.into_any()
                }
            }));
        }
    }

    /// Wait for nothing any more.
    fn leave(&self) {
        lock(&self.steps).leave();
    }

    /// Say that the call was made by a callback that these others wait for.
    fn within(&self, outer: &Bound<'_, Self>) {
        // One lock at a time: two may be within each other.
        let outer = lock(&outer.get().steps).caller();
        lock(&self.steps).within(outer);
    }
}

/// A rebalance that is being told, by the callback for it.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Telling {
    #[pyo3(get)]
    callback: Py<PyAny>,
    #[pyo3(get)]
    partitions: Py<PyList>,
    telling: Mutex<Option<Common>>,
}

#[pymethods]
impl Telling {
    /// Leave it to be told again, since the callback didn't come to its end.
    fn drop(&self) {
        let telling = lock(&self.telling).take();
        drop(telling);
    }

    /// Say that it was told, also where the callback failed.
    fn done(&self) {
        let telling = lock(&self.telling).take();
        if let Some(telling) = telling {
            telling.done();
        }
    }
}
