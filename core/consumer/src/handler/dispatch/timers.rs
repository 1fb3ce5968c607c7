//! The times at which the scheduler must act although nothing else has happened.

use std::collections::BTreeSet;

use tokio::time::Instant;

use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;

/// The earlier of two optional times.
#[inline]
pub(crate) fn earlier(first: Option<Instant>, second: Option<Instant>) -> Option<Instant> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        _ => first.or(second),
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum TimerKind {
    /// A call times out, or a cancelled one must be abandoned.
    Calls,
    /// A partition's next call may start, its window has stalled, or its drain ends.
    Queues,
    /// The gate admits the next call.
    Gate,
    /// The waiting records must be reviewed.
    Waiting,
    /// A call may have waited too long for a thread.
    ThreadWait,
    /// The event loop must be pinged.
    EventLoop,
    /// A watched lease may have lasted too long.
    Leases,
    /// The log's summary is due.
    Log,
    /// An idle partition's checkpoint may have to be loaded again.
    Checkpoints,
    /// Outputs may have waited too long for their topic.
    Outputs,
}

/// Keeps only the earliest time of each timer, so that a call costs no insertion or removal. A timer may therefore
/// expire for nothing. Whoever handles it must set it again for the later times.
#[derive(Default)]
pub(crate) struct TimerTable([Option<Instant>; 10]);

impl TimerTable {
    /// Makes the timer expire by `time`. Returns true if that is now the earliest time of all.
    pub(crate) fn set(&mut self, timer: TimerKind, time: Instant) -> bool {
        if self.0[timer as usize].is_some_and(|earlier| earlier <= time) {
            return false;
        }
        self.0[timer as usize] = Some(time);
        self.next() == Some(time)
    }

    /// Makes the timer expire by `time` if that is given, and wakes the run's background task if it would sleep for longer.
    #[inline]
    pub(crate) fn schedule(&mut self, timer: TimerKind, time: Option<Instant>, view: &mut HandlerView<'_>) {
        let Some(time) = time else { return };
        let is_earliest = self.set(timer, time);
        if is_earliest {
            view.request_wake_up();
        }
    }

    /// Clears the timer and returns true, if it has expired.
    pub(crate) fn take_expired(&mut self, timer: TimerKind, now: Instant) -> bool {
        self.0[timer as usize].take_if(|time| *time <= now).is_some()
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.0.iter().flatten().min().copied()
    }
}

/// The partition queues that have set [`TimerKind::Queues`], in the order of their times.
#[derive(Default)]
pub(crate) struct QueueTimers(BTreeSet<(Instant, AssignmentEpoch)>);

impl QueueTimers {
    /// Makes a queue expire by `time`. The queue stores its time in `due`, so that most calls need no lookup.
    #[inline]
    pub(crate) fn set(&mut self, epoch: AssignmentEpoch, due: &mut Option<Instant>, time: Option<Instant>) {
        let Some(time) = time else { return };
        if due.is_some_and(|due| due <= time) {
            return;
        }
        if let Some(later) = due.replace(time) {
            self.0.remove(&(later, epoch));
        }
        self.0.insert((time, epoch));
    }

    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<AssignmentEpoch> {
        if self.next()? > now {
            return None;
        }
        self.0.pop_first().map(|(_, epoch)| epoch)
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.0.first().map(|(time, _)| *time)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Duration;

    use super::*;

    #[test]
    fn each_timer_expires_once_at_its_earliest_time() {
        let (mut timers, start) = (TimerTable::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(timers.set(TimerKind::Calls, at(3)) && timers.set(TimerKind::Calls, at(1)));
        assert!(!timers.set(TimerKind::Calls, at(2)) && !timers.set(TimerKind::Queues, at(4)));
        assert!(!timers.take_expired(TimerKind::Calls, at(0)) && !timers.take_expired(TimerKind::Queues, at(1)));
        assert!(timers.take_expired(TimerKind::Calls, at(1)) && !timers.take_expired(TimerKind::Calls, at(3)));
        assert_eq!(timers.next(), Some(at(4)));
    }
}
