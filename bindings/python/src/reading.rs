//! Taking records: what poll and the iterators do alike, with the callbacks that this calls.

use std::sync::Arc;

use cursus_bindings_common::taking::{Batches as BatchSteps, Records as RecordSteps, Take};
use cursus_bindings_common::turns::Telling;
use cursus_bindings_common::{Caller, Client, Step, Taking};
use cursus_consumer::driver::Iterating;
use cursus_consumer::{Rebalance, TopicPartition as Partition};
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;

use crate::asking::Breath;
use crate::batch::Batch;
use crate::callbacks::Callback;
use crate::calling::{call_python, replace_stop_iteration};
use crate::deserializers::Deserializing;
use crate::errors::OrRaise;
use crate::partition::TopicPartition;
use crate::record::Record;
use crate::runtime::wait;

/// A consumer for those who take records from it.
pub(crate) struct Reader {
    pub(crate) client: Arc<Client>,
    pub(crate) on_assigned: Callback,
    pub(crate) on_revoked: Callback,
    pub(crate) deserializing: Deserializing,
    pub(crate) breath: Breath,
}

impl Reader {
    /// Waits for something and takes it. `consumer` is what callbacks are called with.
    pub(crate) fn take<S: Take>(&self, consumer: &Bound<'_, PyAny>, mut taking: Taking<S>) -> PyResult<S::Item> {
        let py = consumer.py();
        loop {
            match self.client.step(&mut taking).or_raise(py)? {
                Step::Done(item) => {
                    // An interrupt that came meanwhile would be raised as soon as this returns, and what was taken would
                    // reach nobody: it is raised here, and that goes back.
                    let (item, answered) = self.client.interruptible::<S, _>(item, || py.check_signals());
                    if let Err(interrupt) = answered {
                        self.client.give_back(taking, &item).or_raise(py)?;
                        return Err(interrupt);
                    }
                    return Ok(item);
                }
                Step::Tell(telling) => self.tell(consumer, telling)?,
                Step::Wait(change) => drop(wait(py, change, taking.deadline())?),
            }
        }
    }

    /// Tells of a rebalance, with nothing locked. What the callback raises is raised here, and that rebalance is told.
    pub(crate) fn tell(&self, consumer: &Bound<'_, PyAny>, telling: Telling) -> PyResult<()> {
        let told = self.call_back(consumer, telling.rebalance().or_raise(consumer.py())?);
        telling.done();
        told
    }

    fn call_back(&self, consumer: &Bound<'_, PyAny>, rebalance: &Rebalance) -> PyResult<()> {
        let py = consumer.py();
        if let Some((callback, partitions)) = self.callback(py, rebalance) {
            let partitions = TopicPartition::list(py, partitions)?;
            let call = || -> PyResult<()> {
                let result = callback.call1(py, (consumer, partitions))?;
                if !result.is_none(py) {
                    py.import("cursus_consumer._callbacks")?.call_method1("finish", (result,))?;
                }
                Ok(())
            };
            call_python(call).map_err(|error| replace_stop_iteration(py, "a rebalance callback", error))?;
        }
        Ok(())
    }

    /// The callback for a rebalance, if there is one, and the partitions that it is called with.
    pub(crate) fn callback<'a>(&self, py: Python<'_>, of: &'a Rebalance) -> Option<(Py<PyAny>, &'a [Partition])> {
        let (callback, partitions) = match of {
            Rebalance::Revoked(partitions) => (&self.on_revoked, partitions),
            Rebalance::Assigned(partitions) => (&self.on_assigned, partitions),
            // What there may be one day has a callback of its own, and none here.
            _ => return None,
        };
        callback.get(py).map(|callback| (callback, partitions.as_slice()))
    }

    pub(crate) fn batch(&self, py: Python<'_>, batch: cursus_consumer::Batch) -> Batch {
        Batch::new(batch, Arc::downgrade(&self.client), self.deserializing.clone_ref(py))
    }

    pub(crate) fn record<'py>(&self, py: Python<'py>, record: cursus_consumer::Record) -> PyResult<Bound<'py, Record>> {
        Record::made(py, record, &self.deserializing)
    }
}

/// Goes through a consumer's records, one by one.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Records {
    pub(crate) consumer: Py<PyAny>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) iteration: Iterating,
}

impl Drop for Records {
    fn drop(&mut self) {
        self.reader.client.leave(&self.iteration);
    }
}

#[pymethods]
impl Records {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    /// For the cycle collector: callbacks often refer to the iterator that calls them. It is the consumer that lets go of them.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Record>>> {
        let next = Taking::<RecordSteps<_>>::record(Caller::this_thread(), &self.iteration);
        self.reader.take(self.consumer.bind(py), next)?.map(|record| self.reader.record(py, record)).transpose()
    }
}

/// Goes through a consumer's records, batch by batch.
#[pyclass(frozen, generic, module = "cursus_consumer._native")]
pub(crate) struct Batches {
    pub(crate) consumer: Py<PyAny>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) iteration: Iterating,
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.reader.client.leave(&self.iteration);
    }
}

#[pymethods]
impl Batches {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    /// For the cycle collector: callbacks often refer to the iterator that calls them. It is the consumer that lets go of them.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.consumer)
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Batch>> {
        let next = Taking::<BatchSteps<_>>::batch(Caller::this_thread(), &self.iteration);
        Ok(self.reader.take(self.consumer.bind(py), next)?.map(|batch| self.reader.batch(py, batch)))
    }
}
