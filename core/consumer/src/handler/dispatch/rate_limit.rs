//! The limit on the calls per second.

use tokio::time::{Duration, Instant};

use crate::batch::MAX_DURATION;

/// How late a call may start without delaying the following ones. Timers are too coarse for high rates otherwise.
const TOLERANCE: Duration = Duration::from_millis(10);

/// `max_calls_per_second`. It spaces the calls evenly, so that no second has more, even after an idle time.
pub(super) struct RateLimit {
    pub(super) interval: Duration,
    next: Instant,
}

impl RateLimit {
    pub(super) fn new(calls_per_second: f64, now: Instant) -> Self {
        // Calls that catch up can gain `TOLERANCE`, so a second's calls are spread over that much more.
        let nanoseconds = (Duration::from_secs(1) + TOLERANCE).as_nanos() as f64 / calls_per_second;
        Self { interval: Duration::from_nanos(nanoseconds.ceil() as u64).min(MAX_DURATION), next: now }
    }

    /// When a call may start, if `ahead` others start before it.
    pub(super) fn start_at(&self, ahead: usize, now: Instant) -> Instant {
        let first = self.next.max(now.checked_sub(TOLERANCE).unwrap_or(now));
        first + self.interval.saturating_mul(ahead as u32).min(MAX_DURATION)
    }

    pub(super) fn charge(&mut self, now: Instant) {
        self.next = self.start_at(1, now);
    }

    /// Undoes the last charge, because its call has not started.
    pub(super) fn refund(&mut self) {
        self.next -= self.interval;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_second_has_more_calls_than_the_rate_even_after_an_idle_time() {
        for rate in [1, 3, 20, 5_000] {
            let start = Instant::now();
            let mut limit = RateLimit::new(rate as f64, start);
            let mut calls = Vec::new();
            for now in (5_000..15_000).step_by(3).map(|time| start + Duration::from_millis(time)) {
                while limit.start_at(0, now) <= now {
                    limit.charge(now);
                    calls.push(now);
                }
            }
            assert!(calls.windows(rate + 1).all(|calls| calls[rate] - calls[0] >= Duration::from_secs(1)), "{rate}");
            assert!(calls.len() * 10 >= rate * 98, "{} calls at {rate}", calls.len());
        }
    }

    #[test]
    fn a_refunded_call_may_start_again() {
        let now = Instant::now();
        let mut limit = RateLimit::new(f64::MIN_POSITIVE, now);
        limit.charge(now);
        assert_eq!(limit.start_at(0, now), now + MAX_DURATION);
        limit.refund();
        assert_eq!(limit.start_at(0, now), now);
    }
}
