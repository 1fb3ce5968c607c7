//! A background task that signals completion through a descriptor, so that an event loop can await it without a call
//! from an engine thread.

use std::sync::Arc;

use cursus_consumer::{Error, ErrorKind, Result};
use cursus_nonpoison::Mutex;
use futures_util::future::BoxFuture;
use tokio::task::AbortHandle;

use super::completion::Completion;
use crate::fork::ForkGuard;
use crate::panic::guard_async;
use crate::poll::WaitFuture;
use crate::timeout::Deadline;
use crate::{LoopWait, runtime};

/// A future that reports its completion to an event loop. Dropping it cancels the future.
#[derive(Debug)]
pub struct FdFuture<T> {
    outcome: Arc<Outcome<T>>,
    work: Work,
}

#[derive(Debug)]
enum Work {
    Task(ForkGuard<AbortHandle>),
    Wait(#[allow(dead_code)] LoopWait),
}

#[derive(Debug)]
struct Outcome<T> {
    completion: Completion,
    result: Mutex<Option<Result<T>>>,
}

impl<T> Outcome<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self { completion: Completion::new(), result: Mutex::new(None) })
    }

    fn report(&self, result: Result<T>) {
        *self.result.lock() = Some(result);
        self.completion.report();
    }
}

impl<T: Send + 'static> FdFuture<T> {
    /// Spawns the future that `begin` returns.
    pub fn spawn<F>(begin: impl FnOnce() -> Result<F>) -> Result<Self>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Self::spawn_boxed(Box::pin(begin()?))
    }

    /// The future is boxed so that the task's code is compiled once instead of once per operation.
    fn spawn_boxed(future: BoxFuture<'static, Result<T>>) -> Result<Self> {
        let outcome = Outcome::new();
        let reporter = Arc::clone(&outcome);
        let task = runtime::handle()?.spawn(async move {
            let output = guard_async(future).await;
            reporter.report(output);
        });
        Ok(Self { outcome, work: Work::Task(ForkGuard::new(task.abort_handle())) })
    }

    /// Starts a [`LoopWait`], whose result is `output`.
    pub fn wait(wait: WaitFuture, deadline: Deadline, output: T) -> Result<Self> {
        let outcome = Outcome::new();
        let reporter = Arc::clone(&outcome);
        let wait = LoopWait::start(wait, deadline, move || reporter.report(Ok(output)))?;
        Ok(Self { outcome, work: Work::Wait(wait) })
    }

    /// Returns the number that is reported on completion.
    pub fn number(&self) -> i64 {
        self.outcome.completion.number
    }

    /// Selects the pipe that gets the report. Check [`is_done`](Self::is_done) afterwards, because an earlier
    /// completion is not reported. Only the first call has an effect.
    #[cfg(unix)]
    pub fn report_to(&self, pipe: &Arc<super::completion::CompletionPipe>) {
        self.outcome.completion.pipe.get_or_init(|| Arc::clone(pipe));
    }

    /// Returns true if the result is ready to be taken.
    pub fn is_done(&self) -> bool {
        self.outcome.result.lock().is_some()
    }

    /// Takes the result. Returns [`ErrorKind::InvalidState`] before completion and on a second call.
    pub fn result(&self) -> Result<T> {
        match self.outcome.result.lock().take() {
            Some(result) => result,
            None => Err(Error::new(ErrorKind::InvalidState, "the result is not ready or was already taken")),
        }
    }
}

impl<T> Drop for FdFuture<T> {
    fn drop(&mut self) {
        if let Work::Task(task) = &self.work
            && let Ok(task) = task.get()
        {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[cfg(unix)]
    #[test]
    #[allow(unsafe_code)]
    fn descriptor_signals_completion_and_result_is_taken_once() {
        let (send, receive) = tokio::sync::oneshot::channel();
        let task = FdFuture::spawn(|| Ok(async move { Ok(receive.await.unwrap()) })).unwrap();
        assert_eq!(task.result().unwrap_err().kind(), ErrorKind::InvalidState);
        assert!(!task.is_done());
        let pipe = Arc::new(super::super::completion::CompletionPipe::new().unwrap());
        task.report_to(&pipe);
        send.send(7).unwrap();
        let mut watched = libc::pollfd { fd: pipe.descriptor(), events: libc::POLLIN, revents: 0 };
        // SAFETY: The pointer is to one valid entry.
        assert_eq!(unsafe { libc::poll(&raw mut watched, 1, -1) }, 1);
        assert_eq!(pipe.take(), [task.number()]);
        assert!(pipe.take().is_empty());
        assert!(task.is_done());
        assert_eq!(task.result().unwrap(), 7);
        assert_eq!(task.result().unwrap_err().kind(), ErrorKind::InvalidState);
    }

    #[test]
    fn dropping_cancels() {
        let (held, dropped) = channel::<()>();
        let task = FdFuture::spawn(|| {
            Ok(async move {
                let _held = held;
                std::future::pending::<Result<()>>().await
            })
        });
        drop(task);
        assert!(dropped.recv().is_err(), "the future was dropped");
    }
}
