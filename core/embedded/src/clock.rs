//! The cluster's clock, which tests can advance.

use std::time::Duration;

use crate::watch;
use tokio::time::{Instant, sleep_until};

/// How far tests can advance the clock in total: 100 years, so that adding a timeout cannot overflow.
const MAX_ADVANCE: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The brokers' clock: Tokio's time plus the total by which the test has advanced it.
#[derive(Debug)]
pub(crate) struct Clock {
    ahead: watch::Sender<Duration>,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self { ahead: watch::Sender::new(Duration::ZERO) }
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::now() + *self.ahead.borrow()
    }

    /// Advances the clock and wakes the sleepers whose deadline has passed.
    pub(crate) fn advance(&self, by: Duration) {
        self.ahead.send_modify(|ahead| *ahead = ahead.saturating_add(by).min(MAX_ADVANCE));
    }

    /// Waits until this clock reaches `when`, through elapsed time or an advance.
    pub(crate) async fn sleep_until(&self, when: Instant) {
        let mut advanced = self.ahead.subscribe();
        loop {
            let ahead = *advanced.borrow_and_update();
            // Convert the deadline to tokio's time. An underflow means that it has already passed.
            let Some(then) = when.checked_sub(ahead) else { return };
            tokio::select! {
                biased;
                () = sleep_until(then) => return,
                // This cannot fail, because `self` owns the sender.
                _ = advanced.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sleeper_wakes_by_time_or_when_the_clock_is_advanced_far_enough() {
        let (clock, start) = (Clock::new(), Instant::now());
        clock.sleep_until(clock.now() + Duration::from_secs(3)).await;
        assert_eq!(start.elapsed().as_secs(), 3);
        let sleep = clock.sleep_until(clock.now() + Duration::from_secs(1_000));
        tokio::pin!(sleep);
        for _ in 0..2 {
            assert!(tokio::time::timeout(Duration::from_secs(1), &mut sleep).await.is_err());
            clock.advance(Duration::from_secs(499));
        }
        sleep.await;
        assert_eq!(start.elapsed().as_secs(), 5, "two of the thousand seconds were waited for");
        assert_eq!(clock.now().duration_since(start).as_secs(), 5 + 998);
    }

    /// Code that read tokio's clock directly would ignore `advance`. The writer is exempt because it is a client.
    #[test]
    fn brokers_use_only_the_cluster_clock() {
        let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
        let mut seen = 0;
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.extend((!path.ends_with("src/writer")).then_some(path));
                } else if !path.ends_with("src/clock.rs") && !path.ends_with("tests.rs") {
                    let text = std::fs::read_to_string(&path).unwrap();
                    for asking in ["Instant::now", "sleep_until, ", "timeout_at", "interval("] {
                        assert!(!text.contains(asking), "{} has {asking}; it needs the clock", path.display());
                    }
                    seen += 1;
                }
            }
        }
        assert!(seen > 20, "{seen} files aren't the whole crate");
    }

    #[tokio::test(start_paused = true)]
    async fn advance_saturates_at_its_limit() {
        let (clock, start) = (Clock::new(), Instant::now());
        clock.advance(Duration::MAX);
        clock.advance(Duration::MAX);
        assert_eq!(clock.now().duration_since(start), MAX_ADVANCE);
    }
}
