//! `cursus_run_t`, which calls the application's handlers on the application's threads. The engine schedules the work
//! as workers, each of which is a sequence of handler calls on one thread.

use std::ffi::c_int;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cursus_bindings_common::{Caller, ForkGuard, RunCallbacks, Runner, Step, Timeout, guard};
use cursus_c_pointers::{Out, Required as _, Text, UserData};
use cursus_consumer::driver::{Action, KeptErrors, RunEvent, Worker, is_likely_outage};
use cursus_consumer::{ErrorKind, Failure, Result};
use cursus_nonpoison::Mutex;
use futures_util::future::select;

use super::call::{cursus_call_fail_permanently, cursus_call_t};
use super::checkpoints::cursus_checkpoint_loader_t;
use super::run_options::cursus_run_options_t;
use crate::consumer::cursus_consumer_t;
use crate::dispatch::{Shared, returns_early, wait};
use crate::values::errors::{HandlerFailure, cursus_error_t, ffi_result, or_on_panic};
use crate::values::partitions::{LastTopic, intern_topic};
use crate::values::record::{cursus_batch_t, cursus_record_t};

/// A handler for one record, which is valid until the handler returns. Return true if the record was processed. To
/// report a failure, return false or the result of `cursus_call_fail`, `cursus_call_fail_permanently`,
/// `cursus_call_fail_unavailable` or `cursus_call_retry_after`.
///
/// The handler must not poll, iterate, call `cursus_run_work`, or free the run or the consumer.
pub type cursus_record_handler_t =
    Option<extern "C" fn(record: &cursus_record_t, call: &cursus_call_t, user_data: UserData) -> bool>;

/// Like `cursus_record_handler_t`, for a batch of records from a single partition. The batch succeeds or fails as a
/// whole.
pub type cursus_batch_handler_t =
    Option<extern "C" fn(batch: &cursus_batch_t, call: &cursus_call_t, user_data: UserData) -> bool>;

/// A callback for a record or batch on which the handler's last attempt has failed. Return true to commit the records
/// and continue, after writing them to the dead-letter topic if there is one. Return false to end the run. The arguments
/// are valid until the callback returns. Like a handler, it must not poll, iterate, call `cursus_run_work`, or free the
/// run or the consumer.
///
/// `cause` is `CURSUS_ERR_TIMED_OUT` after a handler timeout, and `CURSUS_ERR_INVALID_ARGUMENT` if the run has refused an
/// output. Otherwise it has the message from `cursus_call_fail`.
pub type cursus_failure_callback_t = Option<
    extern "C" fn(records: &cursus_batch_t, cause: &cursus_error_t, call: &cursus_call_t, user_data: UserData) -> bool,
>;

/// A run: a processing loop that passes a consumer's records to a handler, retries failures and commits. It starts no
/// threads: each thread that calls `cursus_run_work` executes one handler at a time.
///
/// A partition is committed up to its first unfinished record. Polls fail until the run has ended. A run keeps its consumer
/// alive, even after `cursus_consumer_free`.
pub struct cursus_run_t {
    runner: Arc<Runner>,
    shared: Arc<Shared>,
    concurrency: usize,
    handler: Handler,
    on_failure: cursus_failure_callback_t,
    load_checkpoint: cursus_checkpoint_loader_t,
    user_data: UserData,
    /// Held by the one idle thread that waits for the engine. The other idle threads block on this lock, so that new
    /// work does not wake them all.
    waiter: Mutex<()>,
    failure: OnceLock<Arc<HandlerFailure>>,
    errors: ForkGuard<KeptErrors<CallErrors>>,
}

/// The errors of a failed call. Dropping them calls the application's `free_payload`, so no lock may be held then.
struct CallErrors {
    cause: cursus_error_t,
    /// The handler's error, if `cause` is the failure callback's.
    handler_cause: Option<cursus_error_t>,
}

enum Handler {
    Record(extern "C" fn(&cursus_record_t, &cursus_call_t, UserData) -> bool),
    Batch(extern "C" fn(&cursus_batch_t, &cursus_call_t, UserData) -> bool),
}

impl cursus_run_t {
    fn start(
        consumer: Option<&cursus_consumer_t>,
        options: Option<&cursus_run_options_t>,
        handler: Handler,
        on_failure: cursus_failure_callback_t,
        user_data: UserData,
    ) -> Result<Box<Self>> {
        let shared = Arc::clone(consumer.required("consumer")?.shared());
        let options = options.map(cursus_run_options_t::values).unwrap_or_default();
        let batching = match handler {
            Handler::Record(_) => None,
            Handler::Batch(_) => Some(options.batching(shared.client.consumer()?.settings())?),
        };
        let load_checkpoint = options.load_checkpoint;
        let callbacks =
            RunCallbacks { has_on_failure: on_failure.is_some(), has_load_checkpoint: load_checkpoint.is_some() };
        let options = options.build()?;
        let concurrency = options.effective_concurrency(shared.client.consumer()?.settings());

        let runner = shared.start_run(|| shared.client.run(&options, batching, callbacks))?;
        Ok(Box::new(Self {
            runner,
            shared,
            concurrency,
            handler,
            on_failure,
            load_checkpoint,
            user_data,
            waiter: Mutex::default(),
            failure: OnceLock::new(),
            errors: ForkGuard::new(KeptErrors::default()),
        }))
    }

    fn work(&self) -> Result<()> {
        let result = self.shared.inside_run(|| guard(|| self.take_steps()));
        if self.runner.has_ended() {
            drop(self.errors.get()?.take_all());
        }
        result
    }

    fn take_steps(&self) -> Result<()> {
        let shared = &self.shared;
        let caller = Caller::this_thread();
        shared.client.driver()?;
        shared.commit_callbacks.reject_reentrant("run")?;

        loop {
            self.run_callback(|| shared.run_queued_callbacks());

            let waiter = self.waiter.lock();
            let completed = pin!(shared.commit_callbacks.completed());
            shared.apply_stop()?;
            match self.runner.step(&caller)? {
                Step::Wait(change) if shared.commit_callbacks.is_empty() => {
                    wait(select(pin!(change), completed), Timeout::NEVER.deadline());
                }
                // A thread cannot be interrupted, so handlers check for cancellation themselves.
                Step::Wait(_) | Step::Done(RunEvent::Cancel(_)) => {}
                Step::Callback(event) => {
                    drop(waiter);
                    let outcome = self.run_callback(|| shared.call_rebalance_callback(&event))?;
                    event.end(outcome);
                }
                Step::Done(RunEvent::Start(worker)) => {
                    drop(waiter);
                    self.execute(worker)?;
                    drop(self.errors.get()?.take_unused());
                }
                Step::Done(RunEvent::End) => return Ok(()),
            }
        }
    }

    /// Runs `callback`, and aborts the run if it calls `cursus_return_early`.
    fn run_callback<T>(&self, callback: impl FnOnce() -> T) -> T {
        let (result, must_abort) = returns_early(callback);
        if must_abort {
            self.runner.abort();
        }
        result
    }

    fn execute(&self, mut worker: Worker) -> Result<()> {
        let mut action = worker.begin();
        let mut call = cursus_call_t::new(worker);
        let mut last_topic = LastTopic::default();
        loop {
            let mut handler_cause = None;
            let mut succeeded = match action {
                Action::Handle => self.handle(&call, &mut last_topic)?,
                Action::Load => self.load(&call)?,
                Action::Report => {
                    let worker = call.source.worker()?;
                    let Some(CallErrors { cause, .. }) = self.take_errors(worker)? else { return Ok(()) };
                    let cause = handler_cause.insert(cause);
                    let records = worker.batch().into();
                    match self.on_failure {
                        Some(callback) => callback(&records, cause, &call, self.user_data),
                        None => false,
                    }
                }
                Action::Fail => {
                    let worker = call.source.worker()?;
                    let Some(CallErrors { cause, handler_cause }) = self.take_errors(worker)? else { return Ok(()) };
                    let records = worker.batch().into();
                    let attempts = worker.attempt();
                    let failure = HandlerFailure { records, attempts, cause, handler_cause };
                    self.failure.get_or_init(|| Arc::new(failure));
                    false
                }
                Action::Exit => return Ok(()),
            };

            if !call.outputs.is_empty() {
                succeeded = self.settle_outputs(&mut call, action, succeeded)?;
            }
            if !succeeded {
                self.shared.signals.handle_pending();
            }
            self.shared.apply_stop()?;
            let given = call.take_given();
            let worker = call.source.worker_mut()?;
            action = if succeeded && action == Action::Load {
                worker.finish_load(call.checkpoints.take_loaded().as_deref())
            } else if succeeded {
                worker.finish(true)
            } else {
                let (failure, cause) = given.into_parts();
                let unused = self.errors.get()?.fail(worker, &failure, CallErrors { cause, handler_cause });
                drop(unused);
                worker.action()
            };

            // Run log and commit callbacks between handler calls too. A worker keeps its thread for as long as records are
            // waiting, so there may be no idle thread to run them.
            let has_next_call = matches!(action, Action::Handle | Action::Load | Action::Report);
            if has_next_call && self.shared.has_queued_callbacks() {
                worker.suspend();
                self.run_callback(|| self.shared.run_queued_callbacks());
                self.shared.apply_stop()?;
                action = call.source.worker_mut()?.begin();
            }
        }
    }

    /// Passes on or discards the outputs that a call has added. Returns whether the call still counts as a success.
    fn settle_outputs(&self, call: &mut cursus_call_t, action: Action, succeeded: bool) -> Result<bool> {
        if succeeded && action == Action::Handle {
            call.pass_outputs(matches!(self.handler, Handler::Batch(_)))?;
            return Ok(true);
        }
        call.outputs.clear();
        if succeeded {
            // The run would otherwise commit a record whose output the application believes to be written.
            let message = c"only a handler can add outputs: to keep failed records, set dead_letter_topic";
            cursus_call_fail_permanently(Some(call), Text::new(message));
        }
        Ok(false)
    }

    /// Returns why a worker's record or batch failed, possibly on another thread. `None` if the run has ended meanwhile.
    fn take_errors(&self, worker: &Worker) -> Result<Option<CallErrors>> {
        Ok(match worker.timeout_error() {
            Some(cause) => Some(CallErrors { cause: cause.into(), handler_cause: None }),
            None => self.errors.get()?.take(worker),
        })
    }

    fn load(&self, call: &cursus_call_t) -> Result<bool> {
        // An earlier call may have given a checkpoint, and then failed.
        call.checkpoints.take_loaded();
        let partition = call.source.worker()?.partition();
        let topic = intern_topic(&partition.topic);
        let succeeded = self.load_checkpoint.is_some_and(|load| load(topic, partition.partition, call, self.user_data));
        // A child that the loader has forked must not continue the run.
        call.source.worker()?;
        Ok(succeeded)
    }

    fn handle(&self, call: &cursus_call_t, last_topic: &mut LastTopic) -> Result<bool> {
        let worker = call.source.worker()?;
        let succeeded = match self.handler {
            Handler::Batch(handler) => handler(&worker.batch().into(), call, self.user_data),
            Handler::Record(handler) => {
                let record = worker.record();
                let topic = last_topic.intern(&record.partition().topic);
                let view = cursus_record_t::new(topic, &record.view());
                handler(&view, call, self.user_data)
            }
        };
        // A child that the handler has forked must not continue the run.
        call.source.worker()?;
        Ok(succeeded)
    }
}

/// Create a run that passes each record to `handler`, and start the consumer. Call `cursus_run_work` to execute it. The
/// caller must free the run.
///
/// `options` and `on_failure` may be NULL. Both callbacks receive `user_data`, on several threads at once. Fails with
/// `CURSUS_ERR_INVALID_ARGUMENT` if an option is invalid.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_new(
    consumer: Option<&cursus_consumer_t>,
    options: Option<&cursus_run_options_t>,
    handler: cursus_record_handler_t,
    on_failure: cursus_failure_callback_t,
    user_data: UserData,
    run: Out<'_, Option<Box<cursus_run_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let run = run.cleared("run")?;
        let handler = Handler::Record(*handler.as_ref().required("handler")?);
        run.put(Some(cursus_run_t::start(consumer, options, handler, on_failure, user_data)?));
        Ok(())
    })
}

/// Like `cursus_run_new`, with a handler for batches. The options "max_records" and "max_wait_ms" limit a batch's size
/// and how long it waits to fill.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_new_batches(
    consumer: Option<&cursus_consumer_t>,
    options: Option<&cursus_run_options_t>,
    handler: cursus_batch_handler_t,
    on_failure: cursus_failure_callback_t,
    user_data: UserData,
    run: Out<'_, Option<Box<cursus_run_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let run = run.cleared("run")?;
        let handler = Handler::Batch(*handler.as_ref().required("handler")?);
        run.put(Some(cursus_run_t::start(consumer, options, handler, on_failure, user_data)?));
        Ok(())
    })
}

/// Return the run's "concurrency", from its options or else the consumer's settings. To reach it and keep a thread free
/// for callbacks, call `cursus_run_work` on one thread more than that.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_concurrency(run: Option<&cursus_run_t>) -> usize {
    run.map_or(0, |run| run.concurrency)
}

/// Execute handlers and the consumer's callbacks on this thread until the run ends. Blocks. Any number of threads may call it,
/// and all get the same result. Do not call it from a callback.
///
/// Returns NULL once the consumer has been stopped or closed. Fails with `CURSUS_ERR_HANDLER_FAILED` if a record's last
/// attempt failed and neither `on_failure` nor a dead-letter topic took it; see `cursus_error_records`. The consumer
/// then stays open, and the next run or poll delivers that record again.
///
/// A handler that ignores its cancellation blocks only its own thread. The other threads keep working, and return from
/// this function without waiting for that handler. If every thread is blocked for "max_poll_interval_ms", the consumer
/// is not live and stays out of its group until one is free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_work(run: Option<&cursus_run_t>) -> Option<Box<cursus_error_t>> {
    let error = guard(|| run.required("run")?.work()).err()?;
    Some(Box::new(match run.and_then(|run| run.failure.get()) {
        Some(failure) if error.kind() == ErrorKind::HandlerFailed => cursus_error_t::with_failure(&error, failure),
        _ => error.into(),
    }))
}

/// From inside the assignment callback of a run, report that a dependency is unavailable, and then return. The run calls
/// the callback again after `delay_ms`, or with -1 after a backoff, and reads none of its partitions until then.
///
/// If `error_number` is not 0, this applies only where `cursus_call_fail_with_errno` would make a record wait. Returns
/// whether the callback will be repeated. `message` is logged.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_repeat_assigned(
    run: Option<&cursus_run_t>,
    error_number: c_int,
    delay_ms: i64,
    message: Text<'_>,
) -> bool {
    or_on_panic(false, || {
        let Some(run) = run else { return false };
        let cause = message.lossy().unwrap_or_default();
        let failure = if error_number == 0 {
            Failure::unavailable_for(Duration::from_millis(delay_ms.try_into().unwrap_or(0)), cause)
        } else if is_likely_outage(&io::Error::from_raw_os_error(error_number)) {
            Failure::new(cause).suspecting_outage()
        } else {
            return false;
        };
        run.runner.wait_out_callback(&failure)
    })
}

/// End a run immediately and cancel the handler calls in progress. `cursus_run_work` then fails with
/// `CURSUS_ERR_INVALID_STATE`. The consumer stays open, and the next run or poll starts at the first unfinished
/// records. To let the handlers finish instead, use `cursus_consumer_stop`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_abort(run: Option<&cursus_run_t>) {
    if let Some(run) = run {
        or_on_panic((), || run.runner.abort());
    }
}

/// Free a run, and abort it if it has not ended. Every call of `cursus_run_work` must have returned. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_free(run: Option<Box<cursus_run_t>>) {
    or_on_panic((), || drop(run));
}
