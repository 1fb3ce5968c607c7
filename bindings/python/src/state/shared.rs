//! The state that a consumer shares with its iterators and pollers, and the blocking poll loop.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use cursus_bindings_common::callbacks::{CallbackOutcome, RebalanceEvent};
use cursus_bindings_common::poll::source::PollSource;
use cursus_bindings_common::timeout::Deadline;
use cursus_bindings_common::{Caller, Client, PollState, SharedFuture, Step, Timeout};
use cursus_consumer::{Batching, Rebalance, Result, TopicPartition as Partition};
use pyo3::prelude::*;

use super::callbacks::Callback;
use super::time_slice::TimeSlice;
use super::watch::Watch;
use crate::convert::arguments::{MaxRecords, Seconds};
use crate::convert::partition::TopicPartition;
use crate::interop::errors::OrRaise;
use crate::interop::interpreter::replace_stop_iteration;
use crate::interop::runtime::wait;
use crate::records::{Batch, DeserializersRef, Record, frames};

/// The state that a consumer shares with its iterators and pollers: the `Client`, and the application's
/// callbacks and deserializers.
pub(crate) struct Shared {
    pub(crate) client: Arc<Client>,
    pub(crate) on_assigned: Callback,
    pub(crate) on_revoked: Callback,
    pub(crate) on_lost: Callback,
    pub(crate) deserializers: DeserializersRef,
    pub(crate) time_slice: TimeSlice,
    pub(crate) watch: Watch,
    pub(crate) stops_on_signals: AtomicBool,
}

impl Shared {
    /// Blocks until the poll completes, running rebalance callbacks with `consumer` as their first argument.
    pub(crate) fn poll<S: PollSource>(
        &self,
        consumer: &Bound<'_, PyAny>,
        mut state: PollState<S>,
    ) -> PyResult<S::Item> {
        let py = consumer.py();
        self.watch.on_poll(py)?;
        loop {
            match self.client.step(&mut state).or_raise(py)? {
                Step::Done(item) => {
                    // A pending signal would raise right after this returns, and the records would be lost. Handle
                    // signals now, and requeue the records if a handler raises. A `Batch` deals with later ones.
                    if let Err(interrupt) = py.check_signals() {
                        self.client.requeue(state, &item).or_raise(py)?;
                        return Err(interrupt);
                    }
                    return Ok(item);
                }
                Step::Callback(event) => self.dispatch(consumer, event)?,
                Step::Wait(change) => {
                    frames::on_wait(py);
                    wait(py, change, state.deadline())?;
                }
            }
        }
    }

    /// Tells this consumer from the others that exist.
    pub(crate) fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// See [`Client::revoke_before_close`].
    pub(crate) fn revoke_before_close(&self, py: Python<'_>, timeout: Timeout) -> PyResult<bool> {
        let is_inside_run = || {
            let module = py.import("cursus_consumer._handlers.enclosing")?;
            module.call_method1("is_inside_run", (self.id(),))?.is_truthy()
        };
        // Import only if necessary, because imports fail while the interpreter exits.
        let is_run_stopping = self.client.driver().or_raise(py)?.is_run_stopping();
        let may_wait = is_run_stopping && !is_inside_run()?;
        self.client.revoke_before_close(timeout, may_wait).or_raise(py)
    }

    /// Starts closing in a task of its own, which continues if the returned future is dropped.
    pub(crate) fn close(&self, timeout: Timeout) -> Result<impl Future<Output = Result<()>> + Send + use<>> {
        let closing = self.client.close(timeout)?;
        let closing = SharedFuture::spawn(async {
            closing.await;
            Ok(())
        })?;
        Ok(closing.done())
    }

    /// Runs the pending rebalance callbacks. If another thread is running one, waits for it until the deadline.
    pub(crate) fn drain_callbacks(&self, consumer: &Bound<'_, PyAny>, deadline: Deadline) -> PyResult<()> {
        loop {
            match self.client.next_callback(&Caller::this_thread(), deadline).or_raise(consumer.py())? {
                Step::Callback(event) => self.dispatch(consumer, event)?,
                Step::Wait(change) => drop(wait(consumer.py(), change, deadline)?),
                Step::Done(()) => return Ok(()),
            }
        }
    }

    /// Runs a rebalance callback without holding a lock.
    pub(crate) fn dispatch(&self, consumer: &Bound<'_, PyAny>, event: RebalanceEvent) -> PyResult<()> {
        self.dispatch_with(consumer, event, Err)
    }

    /// Like `dispatch`. `recover` receives the error of an assignment callback, and may return `Ok` in its place.
    pub(crate) fn dispatch_with(
        &self,
        consumer: &Bound<'_, PyAny>,
        event: RebalanceEvent,
        recover: impl FnOnce(PyErr) -> PyResult<()>,
    ) -> PyResult<()> {
        let mut result = self.run_callback(consumer, &event);
        if event.is_assignment() {
            result = result.or_else(recover);
        }
        event.end(if result.is_ok() { CallbackOutcome::Returned } else { CallbackOutcome::Failed });
        result
    }

    fn run_callback(&self, consumer: &Bound<'_, PyAny>, event: &RebalanceEvent) -> PyResult<()> {
        let py = consumer.py();
        if let Some((callback, partitions)) = self.callback(py, event)? {
            let arguments = (consumer, TopicPartition::list(py, partitions)?).into_pyobject(py)?;
            let call = || -> PyResult<()> {
                let result = callback.bind(py).call1(&arguments)?;
                if !result.is_none() {
                    let finish = py.import("cursus_consumer._callbacks")?.getattr("finish")?;
                    finish.call1((result,))?;
                }
                Ok(())
            };
            call().map_err(|error| replace_stop_iteration(py, "a rebalance callback", error))?;
        }
        Ok(())
    }

    /// Returns the registered callback for a rebalance, if any, and the partitions to pass to it.
    pub(crate) fn callback<'a>(
        &self,
        py: Python<'_>,
        event: &'a RebalanceEvent,
    ) -> PyResult<Option<(Py<PyAny>, &'a [Partition])>> {
        let (callback, partitions) = match event.rebalance().or_raise(py)? {
            Rebalance::Revoked(partitions) if event.is_lost() => {
                (self.on_lost.get(py).or_else(|| self.on_revoked.get(py)), partitions)
            }
            Rebalance::Revoked(partitions) => (self.on_revoked.get(py), partitions),
            Rebalance::Assigned(partitions) => (self.on_assigned.get(py), partitions),
            // Ignore any kind of event that is added to the non-exhaustive `Rebalance` enum later.
            _ => return Ok(None),
        };
        Ok(callback.map(|callback| (callback, partitions.as_slice())))
    }

    /// Converts the arguments of `batches` and `run_batches`.
    pub(crate) fn batching(
        &self,
        py: Python<'_>,
        max_records: Option<MaxRecords>,
        max_wait: Seconds,
    ) -> PyResult<Batching> {
        let default = self.client.consumer().or_raise(py)?.settings().max_poll_records() as usize;
        let max_records = max_records.map_or(default, |limit| limit.0);
        Batching::new(max_records, max_wait.0.or_forever()).or_raise(py)
    }

    pub(crate) fn batch(&self, py: Python<'_>, batch: cursus_consumer::Batch) -> Batch {
        frames::on_batch(py, &batch);
        Batch::new(batch, Arc::downgrade(&self.client), self.deserializers.clone_ref(py))
    }

    #[inline]
    pub(crate) fn record<'py>(&self, py: Python<'py>, record: cursus_consumer::Record) -> PyResult<Bound<'py, Record>> {
        Record::wrap(py, record, &self.deserializers)
    }
}
