//! The state that a consumer shares with its iterators and pollers, and the blocking poll loop.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use cursus_bindings_common::callbacks::RebalanceEvent;
use cursus_bindings_common::poll::source::PollSource;
use cursus_bindings_common::{Client, PollState, Step};
use cursus_consumer::{Rebalance, TopicPartition as Partition};
use pyo3::prelude::*;

use crate::batch::Batch;
use crate::callbacks::Callback;
use crate::deserializers::DeserializersRef;
use crate::errors::OrRaise;
use crate::interpreter::{call_python, replace_stop_iteration};
use crate::partition::TopicPartition;
use crate::record::Record;
use crate::runtime::wait;

/// The client, with the application's callbacks and deserializers.
pub(crate) struct Shared {
    pub(crate) client: Arc<Client>,
    pub(crate) on_assigned: Callback,
    pub(crate) on_revoked: Callback,
    pub(crate) on_lost: Callback,
    pub(crate) deserializers: DeserializersRef,
    pub(crate) time_slice: TimeSlice,
}

impl Shared {
    /// Blocks until the poll completes, running rebalance callbacks with `consumer` as their first argument.
    pub(crate) fn poll<S: PollSource>(
        &self,
        consumer: &Bound<'_, PyAny>,
        mut state: PollState<S>,
    ) -> PyResult<S::Item> {
        let py = consumer.py();
        loop {
            match self.client.step(&mut state).or_raise(py)? {
                Step::Done(item) => {
                    // A pending signal would raise right after this returns, and the records would be lost. Handle
                    // signals now, and requeue the records if a handler raises.
                    let (item, signals) = self.client.interruptible::<S, _>(item, || py.check_signals());
                    if let Err(interrupt) = signals {
                        self.client.requeue(state, &item).or_raise(py)?;
                        return Err(interrupt);
                    }
                    return Ok(item);
                }
                Step::Callback(event) => self.dispatch(consumer, event)?,
                Step::Wait(change) => drop(wait(py, change, state.deadline())?),
            }
        }
    }

    /// Runs a rebalance callback without holding a lock. The event counts as delivered even if the callback raises.
    pub(crate) fn dispatch(&self, consumer: &Bound<'_, PyAny>, event: RebalanceEvent) -> PyResult<()> {
        let result = self.run_callback(consumer, &event);
        event.done();
        result
    }

    fn run_callback(&self, consumer: &Bound<'_, PyAny>, event: &RebalanceEvent) -> PyResult<()> {
        let py = consumer.py();
        if let Some((callback, partitions)) = self.callback(py, event)? {
            let arguments = (consumer, TopicPartition::list(py, partitions)?).into_pyobject(py)?;
            let call = || -> PyResult<()> {
                let result = callback.call1(py, &arguments)?;
                if !result.is_none(py) {
                    py.import("cursus_consumer._callbacks")?.call_method1("finish", (result,))?;
                }
                Ok(())
            };
            call_python(call).map_err(|error| replace_stop_iteration(py, "a rebalance callback", error))?;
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
            // `Rebalance` is non-exhaustive.
            _ => return Ok(None),
        };
        Ok(callback.map(|callback| (callback, partitions.as_slice())))
    }

    pub(crate) fn batch(&self, py: Python<'_>, batch: cursus_consumer::Batch) -> Batch {
        Batch::new(batch, Arc::downgrade(&self.client), self.deserializers.clone_ref(py))
    }

    pub(crate) fn record<'py>(&self, py: Python<'py>, record: cursus_consumer::Record) -> PyResult<Bound<'py, Record>> {
        Record::wrap(py, record, &self.deserializers)
    }
}

/// How long a task may dequeue buffered records before it must yield to the event loop.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// Tracks the time since polling last yielded, so that a full buffer cannot starve the event loop.
#[derive(Default)]
pub(crate) struct TimeSlice(AtomicU64);

impl TimeSlice {
    /// Returns true if the task must yield. The first call after a reset starts a new slice.
    pub(crate) fn is_exhausted(&self) -> bool {
        static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
        // Add 1, because 0 means that the slice was reset.
        let now = EPOCH.elapsed().as_micros() as u64 + 1;
        match self.0.load(Ordering::Relaxed) {
            0 => self.0.store(now, Ordering::Relaxed),
            since if now.saturating_sub(since) >= TIME_SLICE.as_micros() as u64 => return true,
            _ => {}
        }
        false
    }

    pub(crate) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}
