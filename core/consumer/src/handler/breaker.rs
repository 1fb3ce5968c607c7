//! The circuit breaker of a run. While it is open the run *backs off*: the only calls are *probes*, which repeat one failed
//! call at a time.

use tokio::time::{Duration, Instant};

/// The shortest time between two probes. Unlike retries, their number has no limit.
pub(super) const MIN_PROBE_DELAY: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BackoffReason {
    /// A call has reported that a dependency is down.
    Unavailable,
    /// `max_failures_per_minute` does not allow giving up on a record.
    OverBudget,
}

struct Open {
    reason: BackoffReason,
    failed_probes: u32,
    probe_at: Instant,
    is_probing: bool,
}

#[derive(Default)]
pub(super) struct Breaker(Option<Open>);

impl Breaker {
    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn reason(&self) -> Option<BackoffReason> {
        self.0.as_ref().map(|open| open.reason)
    }

    /// When the next probe may start. `None` while one is running, or if the breaker is closed.
    #[inline]
    pub(super) fn probe_at(&self) -> Option<Instant> {
        self.0.as_ref().filter(|open| !open.is_probing).map(|open| open.probe_at)
    }

    pub(super) fn set_probing(&mut self, is_probing: bool) {
        if let Some(open) = &mut self.0 {
            open.is_probing = is_probing;
        }
    }

    /// Opens the breaker or keeps it open, because a call has failed. `delay` is given the number of failed probes, and
    /// returns the time until the next.
    pub(super) fn trip(
        &mut self,
        reason: BackoffReason,
        was_probe: bool,
        now: Instant,
        delay: impl FnOnce(u32) -> Duration,
    ) {
        let open = self.0.get_or_insert(Open { reason, failed_probes: 0, probe_at: now, is_probing: false });
        open.reason = reason;
        open.failed_probes = open.failed_probes.saturating_add(was_probe.into());
        open.probe_at = open.probe_at.max(now + delay(open.failed_probes).max(MIN_PROBE_DELAY));
    }

    /// Returns why the breaker was open.
    pub(super) fn close(&mut self) -> Option<BackoffReason> {
        self.0.take().map(|open| open.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_failed_probes_lengthen_the_delay() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        for (was_probe, seconds) in [(false, 1), (false, 1), (true, 2), (true, 3)] {
            breaker.trip(BackoffReason::Unavailable, was_probe, now, |probes| SECOND * (probes + 1));
            assert_eq!(breaker.probe_at(), Some(now + SECOND * seconds));
        }
    }

    #[test]
    fn the_longest_requested_delay_applies() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        for (requested, applied) in [(Duration::ZERO, MIN_PROBE_DELAY), (SECOND, SECOND), (SECOND / 2, SECOND)] {
            breaker.trip(BackoffReason::Unavailable, false, now, |_| requested);
            assert_eq!(breaker.probe_at(), Some(now + applied));
        }
    }
}
