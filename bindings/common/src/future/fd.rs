//! A background task that signals completion through a file descriptor, so that an event loop can await it without a
//! blocked thread or a call from an engine thread.

use std::io::{self, PipeReader, Write as _};
use std::sync::{Arc, Mutex, PoisonError};

use cursus_consumer::{Error, ErrorKind, Result};
use tokio::task::AbortHandle;

use crate::fork::ForkGuard;
use crate::panic::guard_async;
use crate::runtime;

/// A spawned future with a pipe that becomes readable on completion. Dropping it cancels the future.
#[derive(Debug)]
pub struct FdFuture<T> {
    reader: Arc<PipeReader>,
    result: Arc<Mutex<Option<Result<T>>>>,
    task: ForkGuard<AbortHandle>,
}

impl<T: Send + 'static> FdFuture<T> {
    /// Spawns the future that `begin` returns. If the pipe cannot be created, `begin` is not called.
    pub fn spawn<F>(begin: impl FnOnce() -> Result<F>) -> Result<Self>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (reader, mut writer) = io::pipe().map_err(|error| runtime::resource_exhausted("files", &error))?;
        let future = begin()?;
        let (reader, result) = (Arc::new(reader), Arc::new(Mutex::new(None)));
        let (keep_open, slot) = (Arc::clone(&reader), Arc::clone(&result));
        let task = runtime::handle()?.spawn(async move {
            let output = guard_async(future).await;
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(output);
            // Write a byte instead of closing the pipe: a forked child may hold a copy of the write end, and the reader
            // would then see no end of file. Keep the read end open until after the write, to avoid SIGPIPE.
            let _ = writer.write_all(&[1]);
            drop(keep_open);
        });
        Ok(Self { reader, result, task: ForkGuard::new(task.abort_handle()) })
    }

    /// Returns the pipe to watch for readability.
    pub fn file(&self) -> &PipeReader {
        &self.reader
    }

    /// Takes the result. Returns [`ErrorKind::InvalidState`] before completion and on a second call.
    pub fn result(&self) -> Result<T> {
        let early = || Err(Error::new(ErrorKind::InvalidState, "the result is not ready or was already taken"));
        self.result.lock().unwrap_or_else(PoisonError::into_inner).take().unwrap_or_else(early)
    }
}

impl<T> Drop for FdFuture<T> {
    fn drop(&mut self) {
        if let Ok(task) = self.task.get() {
            task.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::mpsc::channel;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn descriptor_signals_completion_and_result_is_taken_once() {
        let (send, receive) = oneshot::channel();
        let task = FdFuture::spawn(|| Ok(async move { Ok(receive.await.unwrap()) })).unwrap();
        assert_eq!(task.result().unwrap_err().kind(), ErrorKind::InvalidState);
        send.send(7).unwrap();
        task.file().read_exact(&mut [0]).unwrap();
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
