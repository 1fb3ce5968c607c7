//! Exposes the polling state machine to the package, which waits and runs listeners between steps. Records are dequeued
//! synchronously on the JavaScript thread, so a cancelled wait loses none.

use std::pin::pin;

use cursus_bindings_common::callbacks::RebalanceEvent;
use cursus_bindings_common::{PollEvent, Poller as CommonPoller};
use cursus_consumer::driver::FramePart;
use cursus_consumer::{Error, Rebalance};
use futures_util::future::select;
use napi::Env;
use napi::bindgen_prelude::{BufferSlice, Either};
use napi_derive::napi;
use tokio::sync::oneshot;

use crate::hooks::{enter, promise};
use crate::records;
use crate::value::OwnedValue;

/// The number of records transferred at a time when iterating record by record. It is about as many as the engine
/// delivers before it switches partitions.
const READ_AHEAD: usize = 256;

#[napi]
pub struct Poller {
    poller: CommonPoller,
    /// The result of the last step, which `take`, `rebalance` or `wait` consumes.
    found: PollEvent,
    /// The rebalance event whose listeners are running.
    event: Option<RebalanceEvent>,
    /// The source and length of the last chunk, when iterating record by record.
    last_chunk: Option<(FramePart, usize)>,
    /// Dropping this ends the current wait.
    waiting: Option<oneshot::Sender<()>>,
}

impl From<CommonPoller> for Poller {
    fn from(poller: CommonPoller) -> Self {
        Self { poller, found: PollEvent::End, event: None, last_chunk: None, waiting: None }
    }
}

#[napi]
impl Poller {
    /// Advances the operation. Returns the next record's index in the last chunk, or the next action: `records` to call
    /// `take`, `rebalance` to run listeners, `wait` to wait, or `end`.
    #[napi(ts_return_type = "number | 'records' | 'rebalance' | 'wait' | 'end'")]
    pub fn next(&mut self, env: &Env) -> napi::Result<Either<u32, &'static str>> {
        // Drop any unconsumed result first, so that its rebalance event is delivered again.
        self.found = PollEvent::End;
        self.found = enter(env, || self.poller.step())?;
        Ok(Either::B(match &self.found {
            PollEvent::Record(record) => {
                let at = self.last_chunk.as_ref().and_then(|(part, count)| part.find(record).filter(|at| at < count));
                if let Some(at) = at {
                    return Ok(Either::A(at as u32));
                }
                "records"
            }
            PollEvent::Batch(batch) if batch.is_empty() => "end",
            PollEvent::Batch(_) => "records",
            PollEvent::Callback(_) => "rebalance",
            PollEvent::Wait(..) => "wait",
            PollEvent::End => "end",
        }))
    }

    /// Returns the dequeued records as chunks. When iterating record by record, the chunk starts with the dequeued
    /// record and includes those likely to follow.
    #[napi(catch_unwind)]
    pub fn take<'env>(&mut self, env: &'env Env) -> napi::Result<Vec<BufferSlice<'env>>> {
        // The driver requeues the records if the conversion fails.
        let driver = enter(env, || self.poller.client().driver())?;
        match std::mem::replace(&mut self.found, PollEvent::End) {
            PollEvent::Batch(batch) => records::buffers(env, &batch).inspect_err(|_| driver.requeue(&batch)),
            PollEvent::Record(record) => {
                let part = FramePart::from_on(&record);
                let last_chunk = records::first_chunk(env, &part, READ_AHEAD);
                let (buffers, count) = last_chunk.inspect_err(|_| driver.requeue_record(&record))?;
                self.last_chunk = Some((part, count));
                Ok(buffers)
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the pending rebalance event's name and partitions.
    #[napi(ts_return_type = "['assigned' | 'revoked' | 'lost', [string, number][]]")]
    pub fn rebalance(&mut self, env: &Env) -> napi::Result<OwnedValue> {
        let PollEvent::Callback(event) = std::mem::replace(&mut self.found, PollEvent::End) else {
            return Ok(OwnedValue::Undefined);
        };
        let event = self.event.insert(event);
        let (name, partitions) = match enter(env, || event.rebalance())? {
            Rebalance::Assigned(partitions) => ("assigned", partitions),
            Rebalance::Revoked(partitions) if event.is_lost() => ("lost", partitions),
            Rebalance::Revoked(partitions) => ("revoked", partitions),
            // `Rebalance` is non-exhaustive.
            _ => return Ok(OwnedValue::Undefined),
        };
        Ok(OwnedValue::list([name.into(), OwnedValue::list(partitions)]))
    }

    /// Marks the rebalance event as delivered. Call this even if a listener failed.
    #[napi]
    pub fn rebalance_done(&mut self) {
        if let Some(event) = self.event.take() {
            event.done();
        }
    }

    /// Returns the id of a promise that resolves when another step may make progress, or on cancellation.
    #[napi]
    pub fn wait(&mut self, env: &Env) -> napi::Result<f64> {
        let found = std::mem::replace(&mut self.found, PollEvent::End);
        let (keep, ended) = oneshot::channel();
        self.waiting = Some(keep);
        promise(env, async move {
            if let PollEvent::Wait(waiting, deadline) = found {
                drop(select(pin!(waiting.until(deadline)), ended).await);
            }
            Ok::<_, Error>(())
        })
    }

    /// Marks this operation as started from inside a listener that `outer` is running.
    #[napi]
    pub fn nest_in(&mut self, outer: &Poller) {
        self.poller.nest_in(outer.poller.caller());
    }

    /// Throws the error that a poll would get from inside the listener that this poller is running.
    #[napi]
    pub fn reject_reentrant(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.poller.reject_reentrant())
    }

    /// Cancels the operation. Buffered records stay buffered, and an iteration's current item is not marked as
    /// processed.
    #[napi]
    pub fn cancel(&mut self) {
        self.waiting = None;
        self.last_chunk = None;
        self.found = PollEvent::End;
        self.poller.cancel();
    }
}
