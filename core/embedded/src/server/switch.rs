//! Suspends a broker's tasks, to simulate a stopped process or a frozen connection.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use crate::watch;

/// Polls a future only while all `switches` are false. A switch is a flag such as "broker paused" or "connection
/// frozen".
///
/// The switches are read-locked during each poll, so the future makes no progress once one has been turned on. To avoid
/// a deadlock, never turn a switch on while holding a lock that the future takes.
pub(crate) async fn run_unless_suspended<T, const N: usize>(
    mut switches: [watch::Receiver<bool>; N],
    future: impl Future<Output = T>,
) -> T {
    let mut future = pin!(future);
    loop {
        let polled = poll_fn(|context| {
            let switches = switches.each_ref().map(watch::Receiver::borrow);
            if switches.iter().any(|on| **on) {
                return Poll::Ready(None);
            }
            future.as_mut().poll(context).map(Some)
        });
        if let Some(done) = polled.await {
            return done;
        }
        for switch in &mut switches {
            if switch.wait_for(|on| !*on).await.is_err() {
                // The switch's sender was dropped while the switch was on, so nothing can resume the future.
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn future_is_not_polled_while_any_switch_is_on() {
        let (first, second) = (watch::Sender::new(false), watch::Sender::new(false));
        let steps = Arc::new(AtomicUsize::new(0));
        let counted = steps.clone();
        let counting = async move {
            loop {
                counted.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
            }
        };
        let task = tokio::spawn(run_unless_suspended::<(), 2>([first.subscribe(), second.subscribe()], counting));
        let moves = async || {
            let before = steps.load(Ordering::Relaxed);
            for _ in 0..10 {
                yield_now().await;
            }
            steps.load(Ordering::Relaxed) > before
        };
        assert!(moves().await);
        first.send_replace(true);
        assert!(!moves().await);
        second.send_replace(true);
        first.send_replace(false);
        assert!(!moves().await);
        second.send_replace(false);
        assert!(moves().await);
        first.send_replace(true);
        drop(first);
        assert!(!moves().await);
        task.abort();
    }

    #[tokio::test]
    async fn output_of_the_future_is_returned() {
        let off = watch::Sender::new(false);
        assert_eq!(run_unless_suspended([off.subscribe()], async { 7 }).await, 7);
    }
}
