//! The polling adapter for event loops. The loop calls [`Poller::step`], runs the callback or awaits the future that
//! the step returns, and then calls `step` again.

use std::sync::Arc;

use cursus_consumer::driver::{IteratorState, Lease};
use cursus_consumer::{Batch, Batching, Record, Result};

use super::source::{NextBatch, NextRecord, PollCall, PollSource};
use super::{PollState, Step, WaitFuture};
use crate::callbacks::{Caller, RebalanceEvent};
use crate::client::Client;
use crate::timeout::{Deadline, Timeout};

/// The operation that a [`Poller`] drives.
#[derive(Debug)]
enum Operation {
    Poll(Option<PollState<PollCall>>),
    NextRecord(Arc<IteratorState>, Option<PollState<NextRecord<Arc<IteratorState>>>>),
    NextBatch(Arc<IteratorState>, Option<PollState<NextBatch<Arc<IteratorState>>>>),
    Closing(Deadline),
}

/// The result of [`Poller::step`].
#[derive(Debug)]
pub enum PollEvent {
    /// No further step is needed: the iteration has ended, the poller was cancelled, or a close has no more rebalance
    /// callbacks to run.
    End,
    /// The next batch. It is empty if a poll timed out.
    Batch(Batch),
    /// The next record of an iteration.
    Record(Record),
    /// The binding must run the application's rebalance callback, call `RebalanceEvent::done`, then step again.
    Callback(RebalanceEvent),
    /// The binding must wait until this future resolves or the deadline passes, then step again.
    Wait(WaitFuture, Deadline),
}

/// Drives a poll, an iteration, or the callbacks that remain after close. Dropping it [cancels](Self::cancel) the
/// operation.
#[derive(Debug)]
pub struct Poller {
    client: Arc<Client>,
    caller: Caller,
    source: Operation,
    cancelled: bool,
}

impl Poller {
    fn new(client: &Arc<Client>, caller: Caller, source: Operation) -> Self {
        Self { client: Arc::clone(client), caller, source, cancelled: false }
    }

    /// Starts a poll for at most `max_records` records.
    pub fn poll(client: &Arc<Client>, max_records: Option<usize>, timeout: Timeout) -> Self {
        let caller = Caller::new();
        let state = PollState::poll(caller.clone(), max_records, timeout);
        Self::new(client, caller, Operation::Poll(Some(state)))
    }

    /// Starts an iteration over records.
    pub fn records(client: &Arc<Client>) -> Self {
        Self::new(client, Caller::new(), Operation::NextRecord(Arc::default(), None))
    }

    /// Starts an iteration over batches.
    pub fn batches(client: &Arc<Client>) -> Self {
        Self::new(client, Caller::new(), Operation::NextBatch(Arc::default(), None))
    }

    /// Starts an iteration over batches that are collected by size or time.
    pub fn batches_of(client: &Arc<Client>, batching: Batching) -> Self {
        let iteration = Arc::new(IteratorState::batching(batching));
        Self::new(client, Caller::new(), Operation::NextBatch(iteration, None))
    }

    /// Returns a lease: the iteration's next buffered records, which the binding can take one by one without calling
    /// `step`. Call this after a step has returned a record. Returns `None` if the next record requires a `step`.
    pub fn lease(&self) -> Option<Lease> {
        match &self.source {
            Operation::NextRecord(iteration, None) if !self.cancelled => self.client.driver().ok()?.lease(iteration),
            _ => None,
        }
    }

    /// Starts delivering the rebalance events that remain after close.
    pub fn closing(client: &Arc<Client>, deadline: Deadline) -> Self {
        Self::new(client, Caller::new(), Operation::Closing(deadline))
    }

    /// Returns the consumer that is being polled.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Advances the operation without blocking.
    pub fn step(&mut self) -> Result<PollEvent> {
        if self.cancelled {
            return Ok(PollEvent::End);
        }
        let Self { client, caller, source, .. } = self;
        match source {
            Operation::Poll(state) => {
                advance(client, state, || unreachable!("the poll has already completed"), PollEvent::Batch)
            }
            Operation::NextRecord(iteration, state) => {
                let begin = || PollState::<NextRecord<_>>::record(caller.clone(), Arc::clone(iteration));
                advance(client, state, begin, |record| record.map_or(PollEvent::End, PollEvent::Record))
            }
            Operation::NextBatch(iteration, state) => {
                let begin = || PollState::<NextBatch<_>>::batch(caller.clone(), Arc::clone(iteration));
                advance(client, state, begin, |batch| batch.map_or(PollEvent::End, PollEvent::Batch))
            }
            Operation::Closing(deadline) => Ok(match client.next_callback(caller, *deadline)? {
                Step::Done(()) => PollEvent::End,
                Step::Callback(event) => PollEvent::Callback(event),
                Step::Wait(waiting) => PollEvent::Wait(waiting, *deadline),
            }),
        }
    }

    /// Returns the caller identity used to detect reentrant calls.
    pub fn caller(&self) -> Caller {
        self.caller.clone()
    }

    /// Marks this poll or iteration as started from inside a rebalance callback that the caller `outer` is running, so
    /// that it does not deadlock by waiting for that callback.
    pub fn nest_in(&mut self, outer: Caller) {
        self.caller = outer.nested();
        match &mut self.source {
            Operation::Poll(Some(state)) => state.set_caller(self.caller.clone()),
            Operation::NextRecord(_, Some(state)) => state.set_caller(self.caller.clone()),
            Operation::NextBatch(_, Some(state)) => state.set_caller(self.caller.clone()),
            _ => {}
        }
    }

    /// Fails with the "not allowed inside a callback" error if this poller is running a rebalance callback. A binding
    /// calls this to reject a poll that the callback makes.
    pub fn reject_reentrant(&self) -> Result<()> {
        let mut inner = Self::batches(&self.client);
        inner.caller = self.caller().nested();
        inner.step().map(drop)
    }

    /// Cancels the operation. Buffered records stay buffered, and the record or batch that an iteration returned last
    /// is not marked as processed.
    pub fn cancel(&mut self) {
        self.cancelled = true;
        match &mut self.source {
            Operation::Poll(state) => *state = None,
            Operation::NextRecord(iteration, state) => {
                *state = None;
                self.client.end_iteration(iteration);
            }
            Operation::NextBatch(iteration, state) => {
                *state = None;
                self.client.end_iteration(iteration);
            }
            Operation::Closing(_) => {}
        }
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// Advances the poll in `state`, or starts one with `begin`. When the poll completes, `found` converts its result to
/// the event to return, and the poll's state is dropped, which restarts the `max_poll_interval_ms` timer.
fn advance<S: PollSource>(
    client: &Client,
    state: &mut Option<PollState<S>>,
    begin: impl FnOnce() -> PollState<S>,
    found: impl FnOnce(S::Item) -> PollEvent,
) -> Result<PollEvent> {
    let mut current = state.take().unwrap_or_else(begin);
    Ok(match client.step(&mut current)? {
        Step::Done(item) => found(item),
        Step::Callback(event) => {
            *state = Some(current);
            PollEvent::Callback(event)
        }
        Step::Wait(waiting) => {
            let deadline = current.deadline();
            *state = Some(current);
            PollEvent::Wait(waiting, deadline)
        }
    })
}
