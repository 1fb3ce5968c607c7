//! Blocks an application thread on a future.

use std::panic::resume_unwind;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use crate::runtime;
use crate::timeout::Deadline;
#[cfg(target_os = "linux")]
use parker::Parker;
#[cfg(not(target_os = "linux"))]
use portable_parker::Parker;

/// The longest that a thread may block without checking for signals. On Linux a signal usually interrupts the wait at
/// once, so the interval only matters if the signal arrives just before the wait starts or goes to another thread.
pub const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(if cfg!(target_os = "linux") { 1000 } else { 250 });

/// Blocks on a future for at most `time`. Returns `None` on timeout or if a signal interrupts the thread. The future is
/// polled only during this call, and can be passed in again.
pub fn block_for<F: Future + ?Sized>(mut future: Pin<&mut F>, time: Duration) -> Option<F::Output> {
    // Enter the runtime, because the future may spawn tasks and set timers.
    let handle = runtime::handle().ok();
    let _entered = handle.as_ref().map(|handle| handle.enter());
    let parker = Arc::new(Parker::new());
    let waker = Waker::from(Arc::clone(&parker));
    let mut context = Context::from_waker(&waker);

    let started = Instant::now();
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Some(output);
        }
        let remaining = time.saturating_sub(started.elapsed());
        if remaining.is_zero() {
            return None;
        }
        // A spurious wakeup only polls the future once more.
        if !parker.sleep(remaining) {
            return None;
        }
    }
}

/// Blocks on a future until the deadline, ignoring signals.
///
/// Tokio's thread-locals are already destroyed when the destructors of C++ globals run. In that case a temporary thread
/// polls the future.
pub fn block_until<F: Future<Output: Send> + Send>(future: F, deadline: Deadline) -> Option<F::Output> {
    let wait = move || {
        let mut future = pin!(future);
        loop {
            let output = block_for(future.as_mut(), deadline.slice(Duration::MAX));
            if output.is_some() || deadline.has_passed() {
                return output;
            }
        }
    };
    if Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed()) {
        return thread::scope(|threads| threads.spawn(wait).join()).unwrap_or_else(|panic| resume_unwind(panic));
    }
    wait()
}

/// Thread parking that a signal interrupts. `std::thread::park` resumes waiting after a signal.
#[cfg(target_os = "linux")]
mod parker {
    use std::sync::atomic::{AtomicU32, Ordering};

    use rustix::io::Errno;
    use rustix::thread::futex::{self, Flags};

    use super::{Arc, Duration, Wake};

    const ASLEEP: u32 = 0;
    const WOKEN: u32 = 1;

    pub(super) struct Parker(AtomicU32);

    impl Parker {
        pub(super) fn new() -> Self {
            Self(AtomicU32::new(ASLEEP))
        }

        /// Blocks until woken or until `time` has passed. Returns false if a signal interrupted the wait.
        pub(super) fn sleep(&self, time: Duration) -> bool {
            // A duration that overflows `timespec` means no timeout.
            let time = time.try_into().ok();
            let ended = futex::wait(&self.0, Flags::PRIVATE, ASLEEP, time.as_ref());
            // Acquire ordering makes the waker's writes visible to the next poll.
            self.0.swap(ASLEEP, Ordering::AcqRel);
            ended != Err(Errno::INTR)
        }
    }

    impl Wake for Parker {
        fn wake(self: Arc<Self>) {
            if self.0.swap(WOKEN, Ordering::AcqRel) == ASLEEP {
                // The futex wake is harmless if the thread has already stopped waiting.
                let _ = futex::wake(&self.0, Flags::PRIVATE, 1);
            }
        }
    }
}

/// Thread parking that survives a fork. On macOS, `std::thread::park` waits on a semaphore that the thread keeps for
/// life, and that is invalid in a forked child.
#[cfg(any(test, not(target_os = "linux")))]
mod portable_parker {
    use cursus_nonpoison::{Condvar, Mutex};

    use super::{Arc, Duration, Wake};

    pub(super) struct Parker {
        is_woken: Mutex<bool>,
        woken: Condvar,
    }

    impl Parker {
        pub(super) fn new() -> Self {
            Self { is_woken: Mutex::new(false), woken: Condvar::new() }
        }

        pub(super) fn sleep(&self, time: Duration) -> bool {
            let is_woken = self.is_woken.lock();
            let (mut is_woken, _) = self.woken.wait_timeout_while(is_woken, time, |is_woken| !*is_woken);
            *is_woken = false;
            true
        }
    }

    impl Wake for Parker {
        fn wake(self: Arc<Self>) {
            *self.is_woken.lock() = true;
            self.woken.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::portable_parker::Parker;
    use super::*;

    #[test]
    fn portable_parker_ends_one_sleep_per_wakeup() {
        let parker = Arc::new(Parker::new());
        parker.wake_by_ref();
        assert!(parker.sleep(Duration::MAX), "an early wakeup is kept");
        thread::scope(|threads| {
            threads.spawn(|| parker.wake_by_ref());
            assert!(parker.sleep(Duration::MAX));
        });
        let (started, time) = (Instant::now(), Duration::from_millis(5));
        parker.sleep(time);
        assert!(started.elapsed() >= time, "no wakeup is left");
    }

    #[test]
    fn future_resumes_after_a_timeout() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let mut sleep = pin!(async {
            tokio::time::sleep(Duration::from_millis(60)).await;
            receiver.await.unwrap()
        });
        let started = Instant::now();
        assert_eq!(block_for(sleep.as_mut(), Duration::ZERO), None);
        assert_eq!(block_for(sleep.as_mut(), Duration::from_millis(5)), None);
        sender.send(7).unwrap();
        assert_eq!(block_for(sleep.as_mut(), Duration::from_secs(10)), Some(7));
        assert!(started.elapsed() >= Duration::from_millis(60));
    }

    #[test]
    fn unlimited_wait_ends_on_wakeup() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let waiting = thread::spawn(|| block_for(pin!(receiver), Duration::MAX));
        sender.send(7).unwrap();
        assert_eq!(waiting.join().unwrap(), Some(Ok(7)));
    }
}
