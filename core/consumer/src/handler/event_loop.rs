//! Measures how long the application's event loop is blocked, so that the calls on it do not time out for that.
//!
//! While calls run, the scheduler regularly wakes the task that waits for the run's events (a *ping*). The time until that
//! task asks for the next event is the loop's delay.

use tokio::time::{Duration, Instant};

pub(super) struct LoopWatch {
    interval: Duration,
    pinged_at: Option<Instant>,
}

impl LoopWatch {
    pub(super) fn new(handler_timeout: Duration) -> Self {
        let interval = (handler_timeout / 10).clamp(Duration::from_millis(5), Duration::from_millis(100));
        Self { interval, pinged_at: None }
    }

    pub(super) fn next_ping(&self, now: Instant) -> Instant {
        now + self.interval
    }

    pub(super) fn ping(&mut self, now: Instant) {
        self.pinged_at.get_or_insert(now);
    }

    /// Whether the loop may be blocked right now.
    pub(super) fn awaits_answer(&self) -> bool {
        self.pinged_at.is_some()
    }

    /// Returns how long the loop was blocked, if it answers a ping. A delay within the interval counts as zero, so that
    /// a loop that is merely busy does not prolong timeouts.
    pub(super) fn answer(&mut self, now: Instant) -> Option<Duration> {
        let delay = now - self.pinged_at.take()?;
        Some(if delay > self.interval { delay } else { Duration::ZERO })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_late_answer_counts_and_from_the_first_ping() {
        let (second, start) = (Duration::from_secs(1), Instant::now());
        let mut watch = LoopWatch::new(second);
        watch.ping(start);
        assert_eq!(watch.answer(start + second / 20), Some(Duration::ZERO));
        watch.ping(start + second);
        watch.ping(start + 2 * second);
        assert_eq!([watch.answer(start + 4 * second), watch.answer(start + 5 * second)], [Some(3 * second), None]);
    }
}
