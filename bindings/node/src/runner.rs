//! The native side of `Consumer.run` and `Consumer.runBatches`. The engine schedules jobs, each of which is a sequence
//! of handler calls made one at a time, and `node/src/handlers/runner.ts` makes those calls.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use cursus_bindings_common::{Client, PollEvent, RunCallbacks, Runner as CommonRunner, Step, Timeout, callbacks};
use cursus_consumer::driver::{Action, FramePart, KeptErrors, RunEvent, Worker};
use cursus_consumer::{Batching, Result, RunOptions};
use napi::Env;
use napi::bindgen_prelude::{BufferSlice, Either, Function};
use napi_derive::napi;
use slab::Slab;

use crate::arguments::FailureArg;
use crate::chunk_cache::{ChunkCache, Hint};
use crate::fast_call::{FastFunction, fast_function};
use crate::hooks::enter;
use crate::outputs::output;
use crate::records;
use crate::step::{Caller, StepState};
use crate::value::OwnedValue;

// The outcome of a job's last handler call, in the two low bits of the argument of `advance`. The value 3 reports no
// outcome, and makes `advance` return the job's current action again.
const NOT_CALLED: u32 = 0;
const SUCCEEDED: u32 = 1;
const FAILED: u32 = 2;

// The negative results of `advance`, which are actions rather than the location of a cached record.
// `node/src/handlers/runner.ts` describes them.
const EXIT: i32 = -1;
const LOAD: i32 = -2;
const HANDLE: i32 = -3;
const REPORT: i32 = -4;
const FAIL: i32 = -5;
const LOAD_CHECKPOINT: i32 = -6;
const FAIL_CHECKPOINT: i32 = -7;

#[napi]
pub struct Runner {
    /// The engine's side of the run. `None` after `cancel`.
    runner: Option<CommonRunner>,
    caller: callbacks::Caller,
    /// The caller identity under which the latest rebalance listeners were started, used to detect calls from inside
    /// them. The run continues meanwhile under a new identity in `caller`, so that its own steps are not rejected.
    listener: callbacks::Caller,
    step: StepState,
    jobs: Rc<RefCell<Jobs>>,
}

/// The active jobs (sequences of handler calls). The TypeScript layer identifies each by its slot: its key in
/// `running`.
#[derive(Default)]
struct Jobs {
    running: Slab<RunningJob>,
    cache: ChunkCache,
    has_batches: bool,
    /// The keys under which the TypeScript layer keeps the errors of failed calls.
    errors: KeptErrors<f64>,
}

struct RunningJob {
    job: Worker,
    hint: Hint,
}

impl Jobs {
    fn advance(&mut self, slot: usize, outcome: u32) -> i32 {
        let Some(RunningJob { job, hint }) = self.running.get_mut(slot) else { return EXIT };
        let action = match outcome {
            NOT_CALLED => job.begin(),
            SUCCEEDED | FAILED => job.finish(outcome == SUCCEEDED),
            _ => job.action(),
        };
        match action {
            // A retry gets a new copy of the record, because the failed attempt may have modified the cached one's
            // buffers.
            Action::Handle if self.has_batches || job.is_retry() => HANDLE,
            Action::Handle => self.cache.deliver(job.record_id(), hint).map_or(LOAD, |location| location as i32),
            Action::Load => LOAD_CHECKPOINT,
            Action::Report => REPORT,
            Action::Fail if job.is_load() => FAIL_CHECKPOINT,
            Action::Fail => FAIL,
            Action::Exit => {
                self.running.remove(slot);
                EXIT
            }
        }
    }
}

impl Runner {
    pub(crate) fn start(
        client: &Arc<Client>,
        options: &RunOptions,
        batching: Option<Batching>,
        run_callbacks: RunCallbacks,
    ) -> Result<Self> {
        let runner = client.run(options, batching, run_callbacks)?;
        runner.watch_event_loop();
        Ok(Self {
            runner: Some(runner),
            caller: callbacks::Caller::new(),
            listener: callbacks::Caller::new(),
            step: StepState::default(),
            jobs: Rc::new(RefCell::new(Jobs { has_batches: batching.is_some(), ..Jobs::default() })),
        })
    }
}

#[napi]
impl Runner {
    /// Advances the run. Returns the slot (the numeric id) of a job to start, the bitwise complement of the slot of a
    /// job to cancel, or `rebalance`, `wait` or `end`, which mean the same as for `Poller.next`.
    #[napi(ts_return_type = "number | 'rebalance' | 'wait' | 'end'")]
    pub fn next(&mut self, env: &Env) -> napi::Result<Either<i32, &'static str>> {
        self.step.result = None;
        let result = loop {
            let Some(runner) = &self.runner else { break PollEvent::End };
            let step = enter(env, || runner.step(&self.caller))?;
            let running = &mut self.jobs.borrow_mut().running;
            match step {
                Step::Done(RunEvent::Start(job)) => {
                    let slot = running.insert(RunningJob { job, hint: Hint::default() });
                    return Ok(Either::A(slot as i32));
                }
                Step::Done(RunEvent::Cancel(id)) => {
                    if let Some((slot, _)) = running.iter().find(|(_, running)| running.job.id() == id) {
                        return Ok(Either::A(!(slot as i32)));
                    }
                }
                Step::Done(RunEvent::End) => break PollEvent::End,
                Step::Callback(event) => {
                    self.listener = std::mem::replace(&mut self.caller, callbacks::Caller::new());
                    break PollEvent::Callback(event);
                }
                Step::Wait(waiting) => break PollEvent::Wait(waiting, Timeout::NEVER.deadline()),
            }
        };
        Ok(Either::B(self.step.store(result)))
    }

    /// Creates the function `advance(slot << 2 | outcome)`, which reports the outcome of the last handler call of the
    /// job in `slot`. It returns the location of the job's next record in the chunk cache, or a negative number for
    /// another action, such as `EXIT`.
    #[napi(ts_return_type = "(slotAndOutcome: number) => number")]
    pub fn advance_function<'env>(&self, env: &'env Env) -> napi::Result<FastFunction<'env>> {
        let jobs = Rc::clone(&self.jobs);
        fast_function(env, move |argument| jobs.borrow_mut().advance(argument as usize >> 2, argument & 3))
    }

    /// Whether the run has an output topic, from its options or from the consumer's settings.
    #[napi(catch_unwind)]
    pub fn has_output_topic(&self, slot: u32) -> bool {
        self.jobs.borrow().running[slot as usize].job.has_output_topic()
    }

    /// Creates the function `addOutput`, which copies an output to the current handler call of the job in `slot`. It
    /// is called for every output, so it avoids a method's check of its receiver.
    #[napi(ts_return_type = "(slot: number, value: string | Uint8Array, key?: string | Uint8Array, topic?: string, \
                             eventType?: string, metadata?: string | Uint8Array) => void")]
    pub fn add_output_function<'env>(&self, env: &'env Env) -> napi::Result<Function<'env, (), ()>> {
        let jobs = Rc::clone(&self.jobs);
        env.create_function_from_closure("addOutput", move |call| {
            let slot: u32 = call.get(0)?;
            let output = output(&call)?;
            if let Some(RunningJob { job, .. }) = jobs.borrow_mut().running.get_mut(slot as usize) {
                job.add_output(output);
            }
            Ok(())
        })
    }

    /// Notes that the handler returned something that is no output. Reporting the call's success then ends the run.
    #[napi(catch_unwind)]
    pub fn reject_result(&self, slot: u32, found: String, remedy: String) {
        if let Some(RunningJob { job, .. }) = self.jobs.borrow_mut().running.get_mut(slot as usize) {
            job.reject_result(&found, &remedy);
        }
    }

    /// Reports that a call succeeded, and suspends the handler timeout while the job yields to the event loop.
    #[napi(catch_unwind)]
    pub fn finish(&self, slot: u32) {
        if let Some(RunningJob { job, .. }) = self.jobs.borrow_mut().running.get_mut(slot as usize) {
            job.finish(true);
            job.suspend();
        }
    }

    /// Like `finish`, for the action `LOAD_CHECKPOINT`.
    #[napi(catch_unwind)]
    pub fn finish_load(&self, slot: u32, checkpoint: Option<String>) {
        if let Some(RunningJob { job, .. }) = self.jobs.borrow_mut().running.get_mut(slot as usize) {
            job.finish_load(checkpoint.as_deref());
            job.suspend();
        }
    }

    /// Like `finish`, for a failed call whose error has this key. Returns the keys that `takeError` will never return.
    #[napi(catch_unwind)]
    pub fn fail(&self, slot: u32, failure: FailureArg, key: f64) -> Vec<f64> {
        let Jobs { running, errors, .. } = &mut *self.jobs.borrow_mut();
        let Some(RunningJob { job, .. }) = running.get_mut(slot as usize) else { return vec![key] };
        let unused = errors.fail(job, &failure.into(), key);
        job.suspend();
        unused
    }

    /// Returns the keys that `takeError` will never return, like `fail`.
    #[napi(catch_unwind)]
    pub fn take_unused_errors(&self) -> Vec<f64> {
        self.jobs.borrow().errors.take_unused()
    }

    /// Returns the key of the error for the action `REPORT` or `FAIL`, or `null` if `timeoutError` has the cause.
    #[napi(catch_unwind)]
    pub fn take_error(&self, slot: u32) -> Option<f64> {
        let jobs = self.jobs.borrow();
        jobs.errors.take(&jobs.running[slot as usize].job)
    }

    /// Copies the record that a job handles next, and its neighbours, to a new chunk in the cache. Returns the chunk's
    /// index in the cache and its buffers. Returns `null` if the neighbours already have a chunk, which reached its
    /// size limit before this record; the caller must then use `copy`.
    #[napi(catch_unwind)]
    pub fn load<'env>(&self, env: &'env Env, slot: u32) -> napi::Result<Option<(u32, Vec<BufferSlice<'env>>)>> {
        let Jobs { running, cache, .. } = &mut *self.jobs.borrow_mut();
        cache.load(env, &running[slot as usize].job.record())
    }

    /// Copies a job's record or batch to new JavaScript buffers, bypassing the chunk cache.
    #[napi(catch_unwind)]
    pub fn copy<'env>(&self, env: &'env Env, slot: u32) -> napi::Result<Vec<BufferSlice<'env>>> {
        let jobs = self.jobs.borrow();
        let job = &jobs.running[slot as usize].job;
        if jobs.has_batches {
            return records::buffers(env, &job.batch());
        }
        let (buffers, _) = records::chunk(env, &FramePart::from(&job.record()), 0..1)?;
        Ok(buffers)
    }

    /// The topic and the number of the partition whose checkpoint a job must load.
    #[napi(catch_unwind)]
    pub fn partition(&self, slot: u32) -> (String, u32) {
        let jobs = self.jobs.borrow();
        let partition = jobs.running[slot as usize].job.partition();
        (partition.topic.to_string(), partition.partition)
    }

    #[napi(catch_unwind)]
    pub fn checkpoint(&self, slot: u32) -> Option<String> {
        Some(self.jobs.borrow().running[slot as usize].job.checkpoint()?.as_str().to_owned())
    }

    #[napi(catch_unwind)]
    pub fn previous_checkpoint(&self, slot: u32) -> Option<String> {
        Some(self.jobs.borrow().running[slot as usize].job.previous_checkpoint()?.as_str().to_owned())
    }

    #[napi(catch_unwind)]
    pub fn attempt(&self, slot: u32) -> u32 {
        self.jobs.borrow().running[slot as usize].job.attempt()
    }

    #[napi(catch_unwind)]
    pub fn waited_ms(&self, slot: u32) -> f64 {
        self.jobs.borrow().running[slot as usize].job.waited().as_millis() as f64
    }

    /// If the job's last handler call timed out, or the engine refused its output, returns the error as a plain object
    /// for the TypeScript layer's `toError`. Otherwise returns `undefined`.
    #[napi(catch_unwind, ts_return_type = "any")]
    pub fn timeout_error(&self, slot: u32) -> OwnedValue {
        self.jobs.borrow().running[slot as usize].job.timeout_error().into()
    }

    /// Like `timeoutError`, but returns why the job was cancelled.
    #[napi(catch_unwind, ts_return_type = "any")]
    pub fn cancellation_error(&self, slot: u32) -> OwnedValue {
        self.jobs.borrow().running.get(slot as usize).and_then(|running| running.job.cancellation_error()).into()
    }

    #[napi(ts_return_type = "['assigned' | 'revoked' | 'lost', [string, number][]]")]
    pub fn rebalance(&mut self, env: &Env) -> napi::Result<OwnedValue> {
        self.step.rebalance(env)
    }

    /// Reports the failure of the running `assigned` listener. Returns true if it is an outage, after which the run
    /// repeats the listeners.
    #[napi(catch_unwind)]
    pub fn wait_out_listener(&self, failure: FailureArg) -> bool {
        self.runner.as_ref().is_some_and(|runner| runner.wait_out_callback(&failure.into()))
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
        Caller(self.listener.clone())
    }

    /// Marks this run as started from inside a rebalance listener that `outer` is running, so that it does not deadlock
    /// by waiting for that listener.
    #[napi]
    pub fn nest_in(&mut self, outer: &Caller) {
        self.caller = outer.0.clone().nested();
    }

    /// Ends the run and releases the fetch responses that it has cached. Unfinished records are delivered again.
    #[napi(catch_unwind)]
    pub fn cancel(&mut self) {
        self.step.cancel();
        self.runner = None;
        self.jobs.take();
    }
}
