//! Delays the return to a stream while the application keeps falling behind, because ending a stream costs connections
//! and the records in its socket.

use tokio::time::{Duration, Instant};

/// A fetch that waits this long for buffer space shows that the application is behind.
const LONG_WAIT: Duration = Duration::from_millis(100);

const MIN_DELAY: Duration = Duration::from_secs(2);

/// The longest delay. `on_wait` also resets the delay if the application has kept up for this long after the last one.
const MAX_DELAY: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StreamDelay {
    delay: Duration,
    until: Option<Instant>,
    /// A stream has had a backlog since the last long wait. That alone may be a burst that the application keeps up with.
    has_new_backlog: bool,
}

impl StreamDelay {
    pub(super) fn on_backlog(&mut self) {
        self.has_new_backlog = true;
    }

    /// Records that a fetch has waited this long for buffer space, until `now`.
    pub(super) fn on_wait(&mut self, waited: Duration, now: Instant) {
        if waited < LONG_WAIT {
            return;
        }
        if self.until.is_some_and(|until| until + MAX_DELAY + waited <= now) {
            self.delay = Duration::ZERO;
        }
        if std::mem::take(&mut self.has_new_backlog) {
            self.delay = (4 * self.delay).clamp(MIN_DELAY, MAX_DELAY);
        }
        self.until = Some(now + self.delay);
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| until <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of delay after each backlog. A backlog has its time in seconds, and a fetch's wait.
    fn delays(backlogs: &[(u64, Duration)]) -> Vec<u64> {
        let (mut delay, start) = (StreamDelay::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let after = |&(time, waited): &(u64, Duration)| {
            delay.on_backlog();
            delay.on_wait(waited, at(time));
            delay.on_wait(waited, at(time));
            (0..1_000).find(|seconds| delay.is_over(at(time + seconds))).unwrap()
        };
        backlogs.iter().map(after).collect()
    }

    #[test]
    fn the_delay_grows_to_its_limit_and_resets_after_a_quiet_time() {
        assert_eq!(delays(&[0, 60, 120, 180, 360, 660].map(|time| (time, LONG_WAIT))), [2, 8, 32, 120, 120, 2]);
    }

    #[test]
    fn bursts_that_the_application_keeps_up_with_add_no_delay() {
        let short = LONG_WAIT / 2;
        assert_eq!(delays(&[(0, short), (10, short), (20, short), (30, LONG_WAIT)]), [0, 0, 0, 2]);
    }
}
