//! Delays the return to a stream after a backlog, and longer while the application keeps falling behind. Ending a stream
//! costs connections and the records in its socket.
//!
//! The delay runs from the last long wait for buffer space, and quadruples each time that the application falls behind
//! a stream.

use tokio::time::{Duration, Instant};

/// A fetch that waits this long for buffer space shows that the application is behind.
const LONG_WAIT: Duration = Duration::from_millis(100);

/// The delay after any backlog, so that steady traffic does not keep reopening the stream.
const MIN_DELAY: Duration = Duration::from_secs(2);

/// The longest delay. `on_wait` also resets the delay if the application has kept up for this long after the last one.
const MAX_DELAY: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StreamDelay {
    delay: Duration,
    /// When the last long wait ended.
    behind_at: Option<Instant>,
    until: Option<Instant>,
    /// A stream has had a backlog since the last long wait. That alone may be a burst that the application keeps up with.
    has_new_backlog: bool,
}

impl StreamDelay {
    pub(super) fn on_backlog(&mut self, now: Instant) {
        self.has_new_backlog = true;
        self.until = self.until.max(Some(now + MIN_DELAY));
    }

    /// Records that a fetch has waited this long for buffer space, until `now`. Returns the new delay if this makes it
    /// longer than the shortest.
    pub(super) fn on_wait(&mut self, waited: Duration, now: Instant) -> Option<Duration> {
        if waited < LONG_WAIT {
            return None;
        }

        let has_kept_up = self.behind_at.is_some_and(|last| last + self.delay + MAX_DELAY + waited <= now);
        if has_kept_up {
            self.delay = Duration::ZERO;
        }
        self.behind_at = Some(now);

        let is_new = std::mem::take(&mut self.has_new_backlog);
        if is_new {
            self.delay = (4 * self.delay).clamp(MIN_DELAY, MAX_DELAY);
        }
        self.until = Some(now + self.delay);
        (is_new && self.delay > MIN_DELAY).then_some(self.delay)
    }

    pub(super) fn end(&self) -> Option<Instant> {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of delay after each backlog, and whether it was reported. A backlog has its time in seconds,
    /// and a fetch's wait.
    fn delays(backlogs: &[(u64, Duration)]) -> Vec<(u64, bool)> {
        let (mut delay, start) = (StreamDelay::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let after = |&(time, waited): &(u64, Duration)| {
            delay.on_backlog(at(time));
            let is_reported = delay.on_wait(waited, at(time)).is_some();
            assert_eq!(delay.on_wait(waited, at(time)), None, "a delay is reported once");
            ((0..1_000).find(|seconds| delay.end() <= Some(at(time + seconds))).unwrap(), is_reported)
        };
        backlogs.iter().map(after).collect()
    }

    #[test]
    fn the_delay_grows_to_its_limit_and_resets_after_a_quiet_time() {
        let delays = delays(&[0, 60, 120, 180, 360, 660].map(|time| (time, LONG_WAIT)));
        assert_eq!(delays, [(2, false), (8, true), (32, true), (120, true), (120, true), (2, false)]);
    }

    #[test]
    fn bursts_that_the_application_keeps_up_with_have_the_shortest_delay() {
        let short = LONG_WAIT / 2;
        assert_eq!(delays(&[(0, short), (10, short), (20, short), (30, LONG_WAIT)]), [(2, false); 4]);
    }

    #[test]
    fn such_bursts_do_not_keep_the_delay_from_resetting() {
        let short = LONG_WAIT / 2;
        let delays = delays(&[(0, LONG_WAIT), (10, LONG_WAIT), (100, short), (200, short), (210, LONG_WAIT)]);
        assert_eq!(delays[4], (2, false));
    }
}
