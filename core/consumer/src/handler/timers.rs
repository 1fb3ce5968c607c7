//! The times at which the scheduler must act although nothing else has happened.

use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub(super) enum Timer {
    /// A call times out, or a cancelled one must be abandoned.
    Calls,
    /// A partition's next call may start, its window has stalled, or its drain ends.
    Queues,
}

/// Keeps only the earliest time of each timer, so that a call costs no insertion or removal. A timer may therefore
/// expire for nothing. Whoever handles it must set it again for the later times.
#[derive(Default)]
pub(super) struct Timers([Option<Instant>; 2]);

impl Timers {
    /// Makes the timer expire by `time`. Returns true if that is now the earliest time of all.
    pub(super) fn set(&mut self, timer: Timer, time: Instant) -> bool {
        if self.0[timer as usize].is_some_and(|earlier| earlier <= time) {
            return false;
        }
        self.0[timer as usize] = Some(time);
        self.next() == Some(time)
    }

    /// Clears the timer and returns true, if it has expired.
    pub(super) fn take_expired(&mut self, timer: Timer, now: Instant) -> bool {
        self.0[timer as usize].take_if(|time| *time <= now).is_some()
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.0.iter().flatten().min().copied()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Duration;

    use super::*;

    #[test]
    fn each_timer_expires_once_at_its_earliest_time() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(timers.set(Timer::Calls, at(3)) && timers.set(Timer::Calls, at(1)));
        assert!(!timers.set(Timer::Calls, at(2)) && !timers.set(Timer::Queues, at(4)));
        assert!(!timers.take_expired(Timer::Calls, at(0)) && !timers.take_expired(Timer::Queues, at(1)));
        assert!(timers.take_expired(Timer::Calls, at(1)) && !timers.take_expired(Timer::Calls, at(3)));
        assert_eq!(timers.next(), Some(at(4)));
    }
}
