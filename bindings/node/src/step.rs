//! The steps that polls and handler runs have in common: running rebalance listeners, and waiting.

use cursus_bindings_common::callbacks::{self, CallbackOutcome, RebalanceEvent};
use cursus_bindings_common::{LoopWait, PollEvent};
use cursus_consumer::Rebalance;
use napi::Env;
use napi_derive::napi;

use crate::hooks::{Settler, enter};
use crate::value::OwnedValue;

/// The identity of a poll, iteration or handler run, used to detect calls from inside its rebalance listeners.
#[napi]
pub struct Caller(pub(crate) callbacks::Caller);

/// The state that a `Poller` or `Runner` keeps between two calls of its `next` method.
#[derive(Default)]
pub(crate) struct StepState {
    /// The result of the last step, until the TypeScript layer consumes it. If it is a rebalance event and is dropped,
    /// the event is delivered again.
    pub(crate) result: Option<PollEvent>,
    /// The rebalance event whose listeners are running.
    event: Option<RebalanceEvent>,
    /// Dropping this resolves the promise that `wait` returned.
    waiting: Option<LoopWait>,
}

impl StepState {
    /// Stores the result of a step, and returns the string that tells the TypeScript layer what to do with it.
    pub(crate) fn store(&mut self, result: PollEvent) -> &'static str {
        match self.result.insert(result) {
            PollEvent::Batch(batch) if batch.is_empty() => "end",
            PollEvent::Record(_) | PollEvent::Batch(_) => "records",
            PollEvent::Callback(_) => "rebalance",
            PollEvent::Wait(..) => "wait",
            PollEvent::End => "end",
        }
    }

    /// Returns the pending rebalance event's name and partitions.
    pub(crate) fn rebalance(&mut self, env: &Env) -> napi::Result<OwnedValue> {
        let Some(PollEvent::Callback(event)) = self.result.take() else {
            return Ok(OwnedValue::Undefined);
        };
        let event = self.event.insert(event);
        let (name, partitions) = match enter(env, || event.rebalance())? {
            Rebalance::Assigned(partitions) => ("assigned", partitions),
            Rebalance::Revoked(partitions) if event.is_lost() => ("lost", partitions),
            Rebalance::Revoked(partitions) => ("revoked", partitions),
            // Ignore any kind of event that is added to the non-exhaustive `Rebalance` enum later.
            _ => return Ok(OwnedValue::Undefined),
        };
        Ok(OwnedValue::list([name.into(), OwnedValue::list(partitions)]))
    }

    /// Marks the rebalance event as delivered. Call this even if a listener failed.
    pub(crate) fn rebalance_done(&mut self, has_failed: bool) {
        if let Some(event) = self.event.take() {
            event.end(if has_failed { CallbackOutcome::Failed } else { CallbackOutcome::Returned });
        }
    }

    /// Returns the id of a promise that resolves when another step may make progress, or on cancellation.
    pub(crate) fn wait(&mut self, env: &Env) -> napi::Result<f64> {
        let settler = Settler::new(env)?;
        let promise = settler.promise as f64;
        let resolve = move || settler.settle(Ok(OwnedValue::Undefined));

        self.waiting = None;
        match self.result.take() {
            Some(PollEvent::Wait(wait, deadline)) => {
                let waiting = enter(env, || LoopWait::start(wait, deadline, resolve))?;
                self.waiting = Some(waiting);
            }
            _ => resolve(),
        }
        Ok(promise)
    }

    /// Resolves the promise that `wait` returned, and discards the result of the last step. A rebalance event whose
    /// listeners are running is kept until `rebalance_done`.
    pub(crate) fn cancel(&mut self) {
        self.waiting = None;
        self.result = None;
    }
}
