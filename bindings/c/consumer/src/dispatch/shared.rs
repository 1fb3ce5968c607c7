//! The state that a consumer shares with its iterators and handler runs, and the blocking poll loop that runs
//! callbacks.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};

use cursus_bindings_common::callbacks::{CallbackOutcome, RebalanceEvent};
use cursus_bindings_common::poll::source::PollSource;
use cursus_bindings_common::timeout::Deadline;
use cursus_bindings_common::{Caller, Client, ForkGuard, PollState, Runner, Step};
use cursus_consumer::Result;
use cursus_consumer::driver::WakeUp;
use cursus_nonpoison::Mutex;
use futures_util::future::select;

use super::blocking::wait;
use super::commit_callbacks::CommitCallbacks;
use super::event_fd::EventFd;
use super::logging;
use super::rebalance_callbacks::RebalanceCallbacks;
use super::signals::SignalRegistration;
use super::stop::StopSignal;

/// The state that a consumer shares with its iterators and runs: the `Client`, the application's callbacks and the
/// event descriptor.
pub(crate) struct Shared {
    pub(crate) client: Arc<Client>,
    pub(crate) stop: Arc<StopSignal>,
    pub(crate) signals: SignalRegistration,
    pub(crate) callbacks: RebalanceCallbacks,
    pub(crate) commit_callbacks: Arc<CommitCallbacks>,
    /// The descriptor that `cursus_consumer_event_fd` returns, created on the first call of that function.
    event: Arc<OnceLock<EventFd>>,
    /// Makes the `event` descriptor readable when a poll would make progress, for example because records have arrived.
    wake_up: OnceLock<ForkGuard<WakeUp>>,
    latest_run: Mutex<Weak<Runner>>,
}

thread_local! {
    /// True if a callback on this thread has called [`cursus_return_early`].
    static RETURN_EARLY: Cell<bool> = const { Cell::new(false) };
    /// The addresses of the consumers whose `cursus_run_work` this thread is in. A handler may run another consumer.
    static RUNS: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// From inside a callback, make the enclosing poll or `cursus_iteration_next_*` call return without records as soon as
/// the callback returns. If a commit callback calls this inside `cursus_run_work`, or a rebalance callback calls it on
/// any thread during a run, the run is aborted.
///
/// This is for wrappers in languages with exceptions, which must not propagate through C. The wrapper catches the
/// exception, calls this function, and rethrows after the poll, so no records are lost.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_return_early() {
    RETURN_EARLY.set(true);
}

/// Runs callbacks, and also returns whether one of them called [`cursus_return_early`].
pub(crate) fn returns_early<T>(callbacks: impl FnOnce() -> T) -> (T, bool) {
    RETURN_EARLY.set(false);
    let result = callbacks();
    (result, RETURN_EARLY.take())
}

impl Shared {
    /// Calls `work`, which must not panic, as a thread of this consumer's run.
    pub(crate) fn inside_run<T>(&self, work: impl FnOnce() -> T) -> T {
        // The list is gone if the destructor of a C++ global calls this.
        let _ = RUNS.try_with(|runs| runs.borrow_mut().push(std::ptr::from_ref(self).addr()));
        let result = work();
        let _ = RUNS.try_with(|runs| runs.borrow_mut().pop());
        result
    }

    /// Whether this consumer's run may be waiting for the calling thread.
    pub(crate) fn is_inside_run(&self) -> bool {
        RUNS.try_with(|runs| runs.borrow().contains(&std::ptr::from_ref(self).addr())).unwrap_or(false)
    }

    pub(crate) fn new(client: Client) -> Result<Self> {
        let client = Arc::new(client);
        let stop = Arc::new(StopSignal::new(&client)?);
        let event = Arc::new(OnceLock::new());
        let commit_callbacks = Arc::new(CommitCallbacks::new(Arc::clone(&event)));
        Ok(Self {
            client,
            signals: SignalRegistration::new(Arc::clone(&stop)),
            stop,
            callbacks: RebalanceCallbacks::default(),
            commit_callbacks,
            event,
            wake_up: OnceLock::new(),
            latest_run: Mutex::default(),
        })
    }

    /// Starts a run, which a failed rebalance callback aborts even if a poll or dispatch on another thread has called it.
    pub(crate) fn start_run(&self, start: impl FnOnce() -> Result<Runner>) -> Result<Arc<Runner>> {
        // The lock keeps such a failure from missing a run that has just started.
        let mut latest_run = self.latest_run.lock();
        let runner = Arc::new(start()?);
        *latest_run = Arc::downgrade(&runner);
        Ok(runner)
    }

    /// Aborts the current run, unless a stop or close is ending it anyway.
    fn abort_run(&self) -> Result<()> {
        if self.client.driver()?.was_stopped() || self.client.open().is_err() {
            return Ok(());
        }
        let runner = self.latest_run.lock().upgrade();
        if let Some(runner) = runner {
            runner.abort();
        }
        Ok(())
    }

    pub(crate) fn apply_stop(&self) -> Result<()> {
        self.stop.apply(&self.client)
    }

    pub(crate) fn has_queued_callbacks(&self) -> bool {
        !self.commit_callbacks.is_empty() || logging::current().is_some_and(|log| log.has_pending())
    }

    /// Delivers the queued log messages, then runs the queued commit callbacks. Leaves the remaining commit callbacks
    /// queued once a callback has called [`cursus_return_early`].
    pub(crate) fn run_queued_callbacks(&self) {
        if let Some(log) = logging::current() {
            log.flush();
        }
        while !RETURN_EARLY.get() {
            let has_run = self.commit_callbacks.run_next();
            if !has_run {
                break;
            }
        }
    }

    /// Blocks until the poll completes, running log, commit and rebalance callbacks meanwhile.
    pub(crate) fn poll<S: PollSource>(&self, mut state: PollState<S>) -> Result<S::Item> {
        self.client.driver()?;
        self.commit_callbacks.reject_reentrant(S::NAME)?;

        RETURN_EARLY.set(false);
        loop {
            let completed = pin!(self.commit_callbacks.completed());
            self.run_queued_callbacks();
            if RETURN_EARLY.take() {
                return Ok(S::Item::default());
            }

            self.apply_stop()?;
            match self.client.step(&mut state)? {
                Step::Done(item) => return Ok(item),
                Step::Callback(event) => self.run_rebalance_callback(event)?,
                Step::Wait(change) => drop(wait(select(pin!(change), completed), state.deadline())),
            }
        }
    }

    /// Whether an iteration may take a leased record instead of calling [`poll`](Self::poll), which would run no callback.
    /// A requested stop revokes the lease.
    pub(crate) fn may_skip_step(&self) -> Result<bool> {
        self.client.driver()?;
        self.commit_callbacks.reject_reentrant("iteration")?;
        self.apply_stop()?;
        Ok(!self.has_queued_callbacks())
    }

    /// Calls a rebalance callback without holding a lock. It has failed if it calls [`cursus_return_early`].
    pub(crate) fn call_rebalance_callback(&self, event: &RebalanceEvent) -> Result<CallbackOutcome> {
        let rebalance = event.rebalance()?;
        let was_set = RETURN_EARLY.get();
        let ((), has_failed) = returns_early(|| self.callbacks.call(rebalance, event.is_lost()));
        RETURN_EARLY.set(was_set || has_failed);
        Ok(if has_failed { CallbackOutcome::Failed } else { CallbackOutcome::Returned })
    }

    fn run_rebalance_callback(&self, event: RebalanceEvent) -> Result<()> {
        let outcome = self.call_rebalance_callback(&event)?;
        event.end(outcome);
        if outcome == CallbackOutcome::Failed {
            self.abort_run()?;
        }
        Ok(())
    }

    /// Runs all pending commit and rebalance callbacks. If another thread is running a rebalance callback, this waits
    /// for it until the deadline. No records are dequeued here, so this ignores [`cursus_return_early`].
    pub(crate) fn run_callbacks(&self, deadline: Deadline) -> Result<()> {
        self.client.driver()?;
        loop {
            while self.commit_callbacks.run_next() {}
            match self.client.next_callback(&Caller::this_thread(), deadline)? {
                Step::Done(()) => return Ok(()),
                Step::Callback(event) => self.run_rebalance_callback(event)?,
                Step::Wait(change) => drop(wait(change, deadline)),
            }
        }
    }

    /// Starts the consumer and returns its event descriptor.
    pub(crate) fn event(&self) -> Result<&EventFd> {
        self.client.open()?.start_nowait()?;
        if self.event.get().is_none() {
            // If two threads get here at once, only one stores its descriptor. The other's is dropped, which closes it.
            let is_first = self.event.set(EventFd::new()?).is_ok();
            if is_first {
                self.connect_event()?;
            }
        }
        Ok(self.event.get().expect("the descriptor was set above"))
    }

    /// Makes the log and the engine signal the new event descriptor.
    fn connect_event(&self) -> Result<()> {
        logging::register_event(&self.event);

        let event = Arc::clone(&self.event);
        let wake_up = self.client.driver()?.wake_up(move || {
            if let Some(event) = event.get() {
                event.signal();
            }
        });
        let _ = self.wake_up.set(ForkGuard::new(wake_up));
        self.rearm();
        Ok(())
    }

    /// Makes the event descriptor readable, if there is one.
    pub(crate) fn signal(&self) {
        if let Some(event) = self.event.get() {
            event.signal();
        }
    }

    /// Makes the event descriptor unreadable, and asks the engine to make it readable again when a poll would make
    /// progress. Called after an empty poll or a dispatch, and when the descriptor is created.
    pub(crate) fn rearm(&self) {
        let Some(event) = self.event.get() else { return };
        let Some(Ok(wake_up)) = self.wake_up.get().map(ForkGuard::get) else { return };

        event.clear();
        wake_up.arm();
        // A commit callback or log message may have been queued just before `clear`, which erased its signal. If so,
        // make the descriptor readable again.
        if self.has_queued_callbacks() {
            event.signal();
        }
    }
}
