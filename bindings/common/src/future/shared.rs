//! A background task whose result several threads can wait for.

use cursus_consumer::{Error, ErrorKind, Result};
use tokio::sync::watch;

use crate::panic::guard_async;
use crate::runtime;

/// The shared result of a spawned future. Dropping it does not cancel the future.
#[derive(Debug, Clone)]
pub struct SharedFuture<T>(watch::Receiver<Option<Result<T>>>);

impl<T: Clone + Send + Sync + 'static> SharedFuture<T> {
    /// Spawns the future on the shared runtime.
    pub fn spawn(future: impl Future<Output = Result<T>> + Send + 'static) -> Result<Self> {
        let (sender, result) = watch::channel(None);
        runtime::handle()?.spawn(async move {
            sender.send_replace(Some(guard_async(future).await));
        });
        Ok(Self(result))
    }

    /// Returns the result, or `None` if the future is still running.
    pub fn result(&self) -> Option<Result<T>> {
        self.0.borrow().clone()
    }

    /// Waits for the result.
    pub fn done(&self) -> impl Future<Output = Result<T>> + Send + use<T> {
        let mut result = self.0.clone();
        async move {
            let ended = || Error::new(ErrorKind::Internal, "the runtime shut down before the operation completed");
            let result = result.wait_for(Option::is_some).await.map_err(|_| ended())?;
            result.clone().unwrap_or_else(|| Err(ended()))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;
    use crate::future::blocking::block_for;

    const TIMEOUT: Duration = Duration::from_secs(10);

    #[test]
    fn all_waiters_get_the_same_result() {
        let (send, receive) = oneshot::channel();
        let pending = SharedFuture::spawn(async move { receive.await.unwrap() }).unwrap();
        assert!(pending.result().is_none());
        assert!(block_for(pin!(pending.done()), Duration::ZERO).is_none());
        std::thread::scope(|scope| {
            let waiter: Vec<_> = (0..4).map(|_| scope.spawn(|| block_for(pin!(pending.done()), TIMEOUT))).collect();
            send.send(Ok(7)).unwrap();
            assert!(waiter.into_iter().all(|waiter| waiter.join().unwrap().unwrap().unwrap() == 7));
        });
        assert_eq!(pending.result().unwrap().unwrap(), 7);
        assert_eq!(block_for(pin!(pending.done()), Duration::ZERO).unwrap().unwrap(), 7);
    }

    #[test]
    fn error_can_be_read_repeatedly() {
        let pending = SharedFuture::<()>::spawn(async { Err(Error::new(ErrorKind::TimedOut, "too late")) }).unwrap();
        for _ in 0..2 {
            let error = block_for(pin!(pending.done()), TIMEOUT).unwrap().unwrap_err();
            assert_eq!((error.kind(), error.message()), (ErrorKind::TimedOut, "too late"));
        }
    }

    #[test]
    fn panic_becomes_an_error_result() {
        let pending = SharedFuture::<()>::spawn(async { panic!("out of cheese") }).unwrap();
        let error = block_for(pin!(pending.done()), TIMEOUT).unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::Internal && error.message().contains("out of cheese"), "{error}");
    }

    #[test]
    fn dropping_does_not_cancel() {
        let (send, receive) = oneshot::channel();
        drop(SharedFuture::spawn(async move {
            send.send(()).unwrap();
            Ok(())
        }));
        assert!(block_for(pin!(receive), TIMEOUT).unwrap().is_ok());
    }
}
