//! Exposes the polling state machine to the TypeScript layer, which calls `next` in a loop and waits or runs rebalance
//! listeners in between. Records are dequeued synchronously on the JavaScript thread, so a cancelled wait loses none.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use cursus_bindings_common::{PollEvent, Poller as CommonPoller};
use cursus_consumer::Record;
use cursus_consumer::driver::{FramePart, Lease};
use napi::Env;
use napi::bindgen_prelude::{BufferSlice, Either};
use napi_derive::napi;

use crate::fast_call::{FastFunction, fast_function};
use crate::hooks::enter;
use crate::records::{self, READ_AHEAD};
use crate::step::{Caller, StepState};
use crate::value::OwnedValue;

#[napi]
pub struct Poller {
    poller: CommonPoller,
    step: StepState,
    /// Set only when iterating record by record.
    last_chunk: Rc<RefCell<Option<LastChunk>>>,
    lease: Rc<RefCell<Option<ChunkLease>>>,
}

/// The group of records that was last copied to JavaScript.
struct LastChunk {
    /// The records of a fetch response, from the start of the chunk.
    part: FramePart,
    /// How many of them the chunk contains.
    count: usize,
}

/// Permission to dequeue buffered records without a full poll step, for records that were already copied to JavaScript
/// in the last chunk. See `Driver::lease` for what revokes it.
struct ChunkLease {
    lease: Lease,
    /// The positions in the last chunk of the records that `claim` has yet to return. `lease` may extend past the
    /// chunk, but `claim` stops at the chunk's end.
    indexes: Range<usize>,
}

impl ChunkLease {
    fn claim(&mut self) -> Option<usize> {
        let index = self.indexes.next()?;
        self.lease.claim()?;
        Some(index)
    }
}

impl From<CommonPoller> for Poller {
    fn from(poller: CommonPoller) -> Self {
        Self { poller, step: StepState::default(), last_chunk: Rc::default(), lease: Rc::default() }
    }
}

impl Poller {
    /// If `record` is in the chunk that was last copied to JavaScript, returns the index range from that record to the
    /// end of the chunk.
    fn indexes_from(&self, record: &Record) -> Option<Range<usize>> {
        let last_chunk = self.last_chunk.borrow();
        let LastChunk { part, count } = last_chunk.as_ref()?;
        let indexes = part.find(record)?..*count;
        if indexes.is_empty() { None } else { Some(indexes) }
    }

    fn renew_lease(&self) {
        let in_chunk = |lease: Lease| Some(ChunkLease { indexes: self.indexes_from(&lease.record(0))?, lease });
        self.lease.replace(self.poller.lease().and_then(in_chunk));
    }
}

#[napi]
impl Poller {
    /// Advances the poll or iteration. If the next record was already copied to JavaScript, returns its index in the
    /// last chunk. Otherwise returns what the caller must do: `records` to call `take`, `rebalance` to run listeners,
    /// `wait` to call `wait`, or `end` to finish.
    #[napi(catch_unwind, ts_return_type = "number | 'records' | 'rebalance' | 'wait' | 'end'")]
    pub fn next(&mut self, env: &Env) -> napi::Result<Either<u32, &'static str>> {
        // If the previous result is a rebalance event that was never delivered, dropping it requeues it. Do that first,
        // so that this step returns the event again.
        self.step.result = None;
        self.lease.take();

        let result = enter(env, || self.poller.step())?;
        if let PollEvent::Record(record) = &result
            && let Some(indexes) = self.indexes_from(record)
        {
            self.renew_lease();
            return Ok(Either::A(indexes.start as u32));
        }
        Ok(Either::B(self.step.store(result)))
    }

    /// Creates the fast path of `next`: a function that dequeues a record and returns its index in the chunk that was
    /// last copied to JavaScript, or returns -1 if the iterator must call `next`.
    #[napi(ts_return_type = "() => number")]
    pub fn claim_function<'env>(&self, env: &'env Env) -> napi::Result<FastFunction<'env>> {
        let lease = Rc::clone(&self.lease);
        fast_function(env, move |_| {
            let mut lease = lease.borrow_mut();
            let Some(lease) = lease.as_mut() else { return -1 };
            lease.claim().map_or(-1, |index| index as i32)
        })
    }

    /// Creates the fast path of `Consumer.ack`: a function that acknowledges the record with a given index in the chunk
    /// that was last copied to JavaScript, and returns 1. It returns 0 if the caller must use `Consumer.ack`.
    #[napi(ts_return_type = "(index: number) => number")]
    pub fn ack_function<'env>(&self, env: &'env Env) -> napi::Result<FastFunction<'env>> {
        // The consumer keeps this function, which must not keep the frame of an abandoned loop in memory.
        let last_chunk = Rc::downgrade(&self.last_chunk);
        fast_function(env, move |index| {
            let Some(last_chunk) = last_chunk.upgrade() else { return 0 };
            match &*last_chunk.borrow() {
                Some(chunk) => chunk.part.try_ack(index as usize).into(),
                None => 0,
            }
        })
    }

    /// Copies the dequeued records to JavaScript in chunks, and returns each chunk's index buffer and data buffer. When
    /// iterating record by record, there is one chunk: the dequeued record, and the records after it in the same fetch
    /// response, up to `READ_AHEAD` in total.
    #[napi(catch_unwind)]
    pub fn take<'env>(&mut self, env: &'env Env) -> napi::Result<Vec<BufferSlice<'env>>> {
        // Get the driver, which can fail, before taking the records. It is needed to requeue them if copying fails.
        let driver = enter(env, || self.poller.client().driver())?;
        match self.step.result.take() {
            Some(PollEvent::Batch(batch)) => {
                let copied = records::buffers(env, &batch);
                if copied.is_err() {
                    driver.requeue(&batch);
                }
                copied
            }
            Some(PollEvent::Record(record)) => {
                let part = FramePart::from_on(&record);
                let copied = records::chunk(env, &part, 0..READ_AHEAD);
                if copied.is_err() {
                    driver.requeue_record(&record);
                }
                let (buffers, count) = copied?;

                self.last_chunk.replace(Some(LastChunk { part, count }));
                self.renew_lease();
                Ok(buffers)
            }
            _ => Ok(Vec::new()),
        }
    }

    #[napi(ts_return_type = "['assigned' | 'revoked' | 'lost', [string, number][]]")]
    pub fn rebalance(&mut self, env: &Env) -> napi::Result<OwnedValue> {
        self.step.rebalance(env)
    }

    #[napi]
    pub fn rebalance_done(&mut self, has_failed: bool) {
        self.step.rebalance_done(has_failed);
    }

    #[napi]
    pub fn wait(&mut self, env: &Env) -> napi::Result<f64> {
        self.step.wait(env)
    }

    #[napi]
    pub fn caller(&self) -> Caller {
        Caller(self.poller.caller())
    }

    /// Marks this poll or iteration as started from inside a rebalance listener that `outer` is running, so that it
    /// does not deadlock by waiting for that listener.
    #[napi]
    pub fn nest_in(&mut self, outer: &Caller) {
        self.poller.nest_in(outer.0.clone());
    }

    /// Throws the "not allowed inside a callback" error if this poller is running a rebalance listener.
    #[napi]
    pub fn reject_reentrant(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.poller.reject_reentrant())
    }

    /// Cancels the poll or iteration. Buffered records stay buffered, and the record or batch that an iteration
    /// returned last stays unfinished.
    #[napi]
    pub fn cancel(&mut self) {
        self.step.cancel();
        self.last_chunk.take();
        self.lease.take();
        self.poller.cancel();
    }
}
