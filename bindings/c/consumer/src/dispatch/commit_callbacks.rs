//! Queues the results of asynchronous commits until an application thread runs their callbacks.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use cursus_bindings_common::timeout::{Deadline, Timeout};
use cursus_bindings_common::{guard_async, runtime};
use cursus_c_pointers::UserData;
use cursus_consumer::{Error, ErrorKind, Result, Topic};
use cursus_nonpoison::Mutex;
use tokio::sync::Notify;

use super::blocking::wait;
use super::commit_order::CommitOrder;
use super::event_fd::EventFd;
use crate::values::errors::cursus_error_t;

/// The completion callback of an asynchronous commit. `error` is NULL on success. Otherwise it is the error that
/// `cursus_consumer_commit` would have returned, and is valid until the callback returns. `user_data` must stay valid
/// until the callback has run.
///
/// The callback must not poll, iterate or free the consumer. It may call any other function.
pub type cursus_commit_callback_t = Option<extern "C" fn(error: Option<&cursus_error_t>, user_data: UserData)>;

/// The pending commit callbacks of one consumer.
pub(crate) struct CommitCallbacks {
    queue: Mutex<VecDeque<CompletedCommit>>,
    order: Mutex<CommitOrder>,
    /// The number of incomplete commits that have a callback.
    in_flight: AtomicUsize,
    completed: Notify,
    event: Arc<OnceLock<EventFd>>,
}

struct CompletedCommit {
    callback: cursus_commit_callback_t,
    user_data: UserData,
    error: Option<Error>,
}

thread_local! {
    /// While this thread runs a commit callback, the `CommitCallbacks` that it belongs to. Otherwise null.
    static RUNNING: Cell<*const CommitCallbacks> = const { Cell::new(ptr::null()) };
}

impl CommitCallbacks {
    /// Creates an empty queue. Each commit result that is queued makes `event` readable, if the application has created
    /// that descriptor with `cursus_consumer_event_fd`.
    pub(crate) fn new(event: Arc<OnceLock<EventFd>>) -> Self {
        Self {
            queue: Mutex::default(),
            order: Mutex::default(),
            in_flight: AtomicUsize::new(0),
            completed: Notify::new(),
            event,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Returns a future that resolves when a commit completes. Create the future before checking the queue, so that no
    /// wakeup is lost.
    pub(crate) fn completed(&self) -> impl Future<Output = ()> + '_ {
        self.completed.notified()
    }

    /// Queues `callback` once `commit` has completed and the callbacks of earlier commits of `topics` are queued, or its
    /// `timeout` is over. Does nothing if `callback` is NULL; the commit proceeds regardless.
    pub(crate) fn on_completion(
        self: &Arc<Self>,
        commit: impl Future<Output = Result<()>> + Send + 'static,
        topics: BTreeSet<Topic>,
        timeout: Timeout,
        callback: cursus_commit_callback_t,
        user_data: UserData,
    ) -> Result<()> {
        if callback.is_none() {
            return Ok(());
        }

        let runtime = runtime::handle()?;
        self.in_flight.fetch_add(1, Ordering::AcqRel);
        let mut ticket = self.order.lock().next_ticket(topics);
        let commit_callbacks = Arc::downgrade(self);
        let deadline = timeout.deadline();
        runtime.spawn(async move {
            let error = guard_async(commit).await.err();
            ticket.wait_until(deadline).await;

            // Skip the callback if the consumer was freed.
            let Some(commit_callbacks) = commit_callbacks.upgrade() else { return };
            commit_callbacks.queue.lock().push_back(CompletedCommit { callback, user_data, error });
            commit_callbacks.in_flight.fetch_sub(1, Ordering::AcqRel);
            commit_callbacks.completed.notify_waiters();
            if let Some(event) = commit_callbacks.event.get() {
                event.signal();
            }
            drop(commit_callbacks);

            // If this callback has overtaken earlier ones, the later ones must still wait for those.
            ticket.wait().await;
        });
        Ok(())
    }

    /// Waits until every commit's result is queued. Called after close, when all results are known.
    pub(crate) fn wait_for_all(&self, deadline: Deadline) {
        loop {
            let completed = pin!(self.completed());
            if self.in_flight.load(Ordering::Acquire) == 0 {
                return;
            }
            let has_timed_out = wait(completed, deadline).is_none();
            if has_timed_out {
                return;
            }
        }
    }

    /// Runs the next callback without holding a lock. Returns false if the queue is empty.
    pub(crate) fn run_next(&self) -> bool {
        let Some(CompletedCommit { callback, user_data, error }) = self.queue.lock().pop_front() else { return false };
        if let Some(callback) = callback {
            let outer = RUNNING.replace(self);
            callback(error.map(cursus_error_t::from).as_ref(), user_data);
            RUNNING.set(outer);
        }
        true
    }

    /// Fails if this thread is inside one of this consumer's commit callbacks. A poll must not start there, because the
    /// call that is running the callback has not finished.
    pub(crate) fn reject_reentrant(&self, operation: &str) -> Result<()> {
        if !ptr::eq(RUNNING.get(), self) {
            return Ok(());
        }
        let message =
            format!("{operation} is not allowed inside a callback: poll or iterate after the callback returns");
        Err(Error::new(ErrorKind::InvalidState, message))
    }
}
