//! Lets an event loop wait between two steps, without a task on the engine's runtime.
//!
//! A task would wake the engine's threads when it starts and when it ends, which is most of the cost of a live record.
//! Here, the thread that makes a change notifies the event loop itself.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use cursus_consumer::Result;
use cursus_nonpoison::Mutex;
use futures_util::future::BoxFuture;

use super::WaitFuture;
use crate::fork::ForkGuard;
use crate::runtime;
use crate::timeout::Deadline;

/// A wait in progress. Dropping it ends the wait.
pub struct LoopWait(ForkGuard<Arc<Notifier>>);

impl LoopWait {
    /// Calls `notify` once: when another step may make progress, at the deadline, or when the result is dropped.
    ///
    /// `notify` runs on any thread, possibly during this call. It must only signal the event loop.
    pub fn start(wait: WaitFuture, deadline: Deadline, notify: impl FnOnce() + Send + 'static) -> Result<Self> {
        Self::start_boxed(Box::pin(wait.until(deadline)), Box::new(notify))
    }

    fn start_boxed(mut future: BoxFuture<'static, ()>, notify: Box<dyn FnOnce() + Send>) -> Result<Self> {
        // The deadline needs the runtime's timer.
        let runtime = runtime::handle()?;
        let _entered = runtime.enter();
        let pending = Pending { future: None, notify };
        let notifier = Arc::new(Notifier(Mutex::new(Some(pending))));
        let waker = Waker::from(Arc::clone(&notifier));

        // One poll is enough, because a spurious wake-up only causes another step.
        if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            notifier.end();
        } else if let Some(pending) = notifier.0.lock().as_mut() {
            pending.future = Some(future);
        }
        Ok(Self(ForkGuard::new(notifier)))
    }
}

impl Drop for LoopWait {
    fn drop(&mut self) {
        if let Ok(notifier) = self.0.get() {
            notifier.end();
        }
    }
}

impl fmt::Debug for LoopWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LoopWait")
    }
}

struct Pending {
    /// Keeps the waker registered. `None` during the poll, which may call the waker and so cannot hold the lock.
    future: Option<BoxFuture<'static, ()>>,
    notify: Box<dyn FnOnce() + Send>,
}

/// The waker of a wait. It holds `None` once the wait has ended.
struct Notifier(Mutex<Option<Pending>>);

impl Notifier {
    fn end(&self) {
        let pending = self.0.lock().take();
        let Some(Pending { future, notify }) = pending else { return };
        // The future suspends the `max_poll_interval_ms` timer. If the event loop had to drop it, a blocked loop
        // would keep its partitions forever.
        drop(future);
        notify();
    }
}

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};
    use std::sync::mpsc::{Receiver, channel};
    use std::task::Poll;
    use std::time::Duration;

    use super::*;

    /// Starts a wait whose future holds a guard. Each notification tells whether that guard had been dropped.
    fn start(future: impl Future<Output = ()> + Send + 'static) -> (LoopWait, Receiver<bool>) {
        let guard = Arc::new(());
        let watched = Arc::downgrade(&guard);
        let (sender, notifications) = channel();
        let guarded = async move {
            future.await;
            drop(guard);
        };
        let notify = move || sender.send(watched.strong_count() == 0).unwrap();
        (LoopWait::start_boxed(Box::pin(guarded), Box::new(notify)).unwrap(), notifications)
    }

    #[test]
    fn the_waking_thread_drops_the_guard_and_notifies_once() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let (wait, notifications) = start(async { receiver.await.unwrap() });
        assert!(notifications.try_recv().is_err());
        sender.send(()).unwrap();
        assert_eq!(notifications.try_recv(), Ok(true));
        drop(wait);
        assert!(notifications.recv().is_err());
    }

    #[test]
    fn a_change_before_or_during_the_poll_is_not_missed() {
        let (_wait, notifications) = start(async {});
        assert_eq!(notifications.try_recv(), Ok(true));

        let (_wait, notifications) = start(poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::Pending
        }));
        assert!(notifications.try_recv().is_ok());
    }

    #[test]
    fn a_timer_or_a_drop_ends_the_wait() {
        let (_wait, notifications) = start(async { tokio::time::sleep(Duration::from_millis(20)).await });
        assert!(notifications.recv().is_ok());

        let (wait, notifications) = start(pending());
        drop(wait);
        assert_eq!(notifications.try_recv(), Ok(true));
    }
}
