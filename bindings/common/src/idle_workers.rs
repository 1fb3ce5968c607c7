//! Passes a run's jobs to its idle worker threads, so that a record wakes only the thread that handles it.
//!
//! The *caller* is the thread that called `run`. It steps the [`Runner`], runs the rebalance callbacks and starts the
//! workers. While it waits, a change wakes the worker that became idle last instead. That worker steps the runner, and
//! wakes the caller only for a callback, a cancellation, the end of the run, or a job for which no worker is idle.
//!
//! Workers step the runner only while the caller waits. A caller that hangs in a callback or a signal handler therefore
//! starts no job, and the poll-interval timer notices it.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use std::{fmt, mem};

use cursus_consumer::Result;
use cursus_consumer::driver::{RunEvent, Worker};
use cursus_nonpoison::Mutex;
use tokio::sync::Notify;

use crate::future::blocking::block_for;
use crate::poll::WaitFuture;
use crate::{Runner, Step};

/// The worker threads of one run that wait for a job.
#[derive(Debug, Default)]
pub struct IdleWorkers {
    sleepers: Arc<Sleepers>,
    /// A worker holds this lock while it steps the runner.
    caller: Mutex<CallerState>,
    /// The other workers, by the id of their job. A worker holds this lock while it becomes idle.
    busy: Mutex<BTreeMap<u64, BusyWorker>>,
}

/// A worker that has yet to ask for another job. The scheduler frees a job's slot some time before that.
struct BusyWorker {
    has_job_ended: Box<dyn Fn() -> bool + Send>,
    next_job: Option<Box<Worker>>,
}

impl BusyWorker {
    fn is_about_to_be_idle(&self) -> bool {
        self.next_job.is_none() && (self.has_job_ended)()
    }
}

impl fmt::Debug for BusyWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BusyWorker").field("next_job", &self.next_job).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
enum CallerState {
    /// The caller steps the runner itself, or runs application code.
    #[default]
    Busy,
    /// The caller waits, and this future wakes one of the sleepers at the next change.
    Waiting(#[expect(dead_code, reason = "dropping the future would cancel the wake-up")] WaitFuture),
    /// A worker has woken the caller, and left it the result of its wait.
    Needed(Result<Option<Box<RunEvent>>>),
}

/// A worker's place among the idle ones. Pass it to [`IdleWorkers::wait_as_worker`].
#[derive(Debug)]
pub struct Inbox(Receiver<Message>);

enum Message {
    /// The worker must step the runner. It stays idle until it gets a job.
    Changed,
    Start(Box<Worker>),
}

impl IdleWorkers {
    /// Gives the job to an idle worker, or else to one whose job has ended.
    ///
    /// Returns the job if it needs a new thread. Each worker then has a slot or an abandoned call, so only abandoned
    /// calls can raise the number of threads above the concurrency.
    pub fn give(&self, job: Worker) -> Option<Worker> {
        let mut busy = self.busy.lock();
        let job = self.give_to_idle(job)?;
        let Some(worker) = busy.values_mut().find(|worker| worker.is_about_to_be_idle()) else { return Some(job) };
        worker.next_job = Some(Box::new(job));
        None
    }

    /// Gives the job to the worker that became idle last. Returns the job if no worker is idle.
    fn give_to_idle(&self, job: Worker) -> Option<Worker> {
        let Some(worker) = self.sleepers.pop() else { return Some(job) };
        // A worker keeps its inbox until it gets a job.
        let _ = worker.send(Message::Start(Box::new(job)));
        None
    }

    /// Blocks the caller, and lets the workers act on `change` and on later changes meanwhile.
    ///
    /// Returns a cancellation, or a job for which no worker was idle. Returns `None` if the caller must step the runner, if
    /// `time` has passed, or if a signal interrupts the thread.
    ///
    /// # Errors
    ///
    /// Those of [`Runner::step`].
    pub fn wait_as_caller(&self, change: WaitFuture, time: Duration) -> Result<Option<RunEvent>> {
        let mut caller = self.caller.lock();
        *caller = self.watch(change);
        drop(caller);

        block_for(pin!(self.sleepers.caller.notified()), time);

        let caller = mem::take(&mut *self.caller.lock());
        let CallerState::Needed(result) = caller else { return Ok(None) };
        Ok(result?.map(|event| *event))
    }

    /// Registers a job before its worker begins it.
    ///
    /// `has_job_ended` must take the lock under which the worker reports the job's outcomes. It is then never false
    /// for a job that has given up its slot.
    pub fn add_job(&self, id: u64, has_job_ended: impl Fn() -> bool + Send + 'static) {
        let worker = BusyWorker { has_job_ended: Box::new(has_job_ended), next_job: None };
        self.busy.lock().insert(id, worker);
    }

    /// Counts the worker of the job `last_id` as idle, unless it has its next job already. Does not block.
    pub fn add_worker(&self, last_id: u64) -> Inbox {
        let (sender, receiver) = channel();
        let mut busy = self.busy.lock();
        let worker = busy.remove(&last_id);
        if let Some(job) = worker.and_then(|worker| worker.next_job) {
            let _ = sender.send(Message::Start(job));
        } else if let Some(workers) = &mut *self.sleepers.workers.lock() {
            workers.push(sender);
        }
        Inbox(receiver)
    }

    /// Blocks a worker until it gets a job. Returns `None` after [`dismiss`](Self::dismiss).
    pub fn wait_as_worker(&self, inbox: Inbox, runner: &Runner) -> Option<Worker> {
        for message in inbox.0 {
            match message {
                Message::Changed => self.step_for_caller(runner),
                Message::Start(job) => return Some(*job),
            }
        }
        None
    }

    /// Ends the wait of each idle worker, and of those that become idle later.
    pub fn dismiss(&self) {
        let workers = self.sleepers.workers.lock().take();
        drop(workers);
        let busy = mem::take(&mut *self.busy.lock());
        drop(busy);
    }

    fn step_for_caller(&self, runner: &Runner) {
        let mut caller = self.caller.lock();
        if !matches!(*caller, CallerState::Waiting(_)) {
            return;
        }
        *caller = self.start_jobs(runner);
        let is_needed = matches!(*caller, CallerState::Needed(_));
        drop(caller);
        if is_needed {
            self.sleepers.caller.notify_one();
        }
    }

    /// Gives jobs to idle workers until there is none to start, or until only the caller can continue.
    fn start_jobs(&self, runner: &Runner) -> CallerState {
        loop {
            match runner.step_unless_callback() {
                Ok(Some(Step::Done(RunEvent::Start(job)))) => {
                    if let Some(job) = self.give_to_idle(job) {
                        return CallerState::Needed(Ok(Some(Box::new(RunEvent::Start(job)))));
                    }
                }
                Ok(Some(Step::Done(event @ RunEvent::Cancel(_)))) => {
                    return CallerState::Needed(Ok(Some(Box::new(event))));
                }
                Ok(Some(Step::Wait(change))) => return self.watch(change),
                // The caller's own step finds the callback or the end again.
                Ok(_) => return CallerState::Needed(Ok(None)),
                Err(error) => return CallerState::Needed(Err(error)),
            }
        }
    }

    /// Makes the change wake one of the sleepers. Which one is decided only then, so a worker can leave with its job
    /// without waking another to take its place.
    fn watch(&self, mut change: WaitFuture) -> CallerState {
        let waker = Waker::from(Arc::clone(&self.sleepers));
        let polled = Pin::new(&mut change).poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            waker.wake();
        }
        CallerState::Waiting(change)
    }
}

/// The threads that a change can wake.
#[derive(Debug)]
struct Sleepers {
    /// The idle workers, in the order in which they became idle. `None` once they are dismissed.
    workers: Mutex<Option<Vec<Sender<Message>>>>,
    caller: Notify,
}

impl Default for Sleepers {
    fn default() -> Self {
        Self { workers: Mutex::new(Some(Vec::new())), caller: Notify::new() }
    }
}

impl Sleepers {
    fn pop(&self) -> Option<Sender<Message>> {
        self.workers.lock().as_mut()?.pop()
    }

    fn last(&self) -> Option<Sender<Message>> {
        self.workers.lock().as_ref()?.last().cloned()
    }
}

impl Wake for Sleepers {
    fn wake(self: Arc<Self>) {
        match self.last() {
            // The worker may get a job first and never read this. The thread that gave it the job then steps again.
            Some(worker) => drop(worker.send(Message::Changed)),
            None => self.caller.notify_one(),
        }
    }
}
