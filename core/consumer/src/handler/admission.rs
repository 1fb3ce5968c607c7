//! Decides whether a handler call may start, and how many further calls its job may make without asking again.

use tokio::time::{Duration, Instant};

/// A lease is sized to last about this long, so that the partitions take turns.
const LEASE_TIME: Duration = Duration::from_millis(1);
const MAX_LEASE: usize = 256;

/// When a partition's queue has a record or batch for a call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Readiness {
    Ready,
    /// A retry's backoff or an incomplete batch's wait ends at this time.
    At(Instant),
    /// The queue is empty, paused or blocked, or its records wait for running calls.
    NotReady,
}

/// The calls that a job has made since it was last admitted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Turn {
    pub(super) calls: usize,
    pub(super) took: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    /// The call may start. Its job may then take up to `lease` following records without the lock.
    Now { lease: usize },
    /// The scheduler must ask again at this time.
    At(Instant),
    /// The scheduler must ask again when a running call has returned.
    WhenSlotIsFree,
    /// The call cannot start unless the queue or the gate changes.
    No,
}

/// The limits on the calls of a whole run.
pub(super) struct Gate {
    concurrency: usize,
    grants_leases: bool,
    awaits_topic_check: bool,
    is_closed: bool,
}

impl Gate {
    /// With `awaits_topic_check`, no call starts until the dead-letter topic is known to be usable.
    pub(super) fn new(concurrency: usize, grants_leases: bool, awaits_topic_check: bool) -> Self {
        Self { concurrency, grants_leases, awaits_topic_check, is_closed: false }
    }

    pub(super) fn on_topic_checked(&mut self) {
        self.awaits_topic_check = false;
    }

    /// Admits no further call, because the run is ending.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Decides on a queue's next call. `running` counts the other jobs, and `last_turn` is that of the job that asks.
    #[inline]
    pub(super) fn admit(&self, queue: Readiness, running: usize, last_turn: Turn) -> Admission {
        match queue {
            _ if self.is_closed || self.awaits_topic_check => Admission::No,
            Readiness::NotReady => Admission::No,
            Readiness::At(time) => Admission::At(time),
            Readiness::Ready if running >= self.concurrency => Admission::WhenSlotIsFree,
            Readiness::Ready if self.grants_leases => Admission::Now { lease: lease_after(last_turn) },
            Readiness::Ready => Admission::Now { lease: 0 },
        }
    }
}

/// The number of calls that fit into `LEASE_TIME` at the pace of the last turn. It grows gradually, because a few calls
/// say little about the pace.
fn lease_after(Turn { calls, took }: Turn) -> usize {
    let most = MAX_LEASE.min(4 * calls);
    let fitting = (LEASE_TIME.as_nanos() * calls as u128).checked_div(took.as_nanos());
    fitting.map_or(most, |fitting| fitting.min(most as u128) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: Turn = Turn { calls: 100, took: Duration::from_micros(100) };

    #[test]
    fn a_ready_call_starts_only_in_a_free_slot() {
        let gate = Gate::new(2, false, false);
        assert_eq!(gate.admit(Readiness::Ready, 1, FAST), Admission::Now { lease: 0 });
        assert_eq!(gate.admit(Readiness::Ready, 2, FAST), Admission::WhenSlotIsFree);
        assert_eq!(gate.admit(Readiness::NotReady, 0, FAST), Admission::No);
    }

    #[test]
    fn a_later_call_gets_its_time_even_if_all_slots_are_taken() {
        let due = Instant::now() + LEASE_TIME;
        assert_eq!(Gate::new(1, true, false).admit(Readiness::At(due), 1, FAST), Admission::At(due));
    }

    #[test]
    fn no_call_starts_before_the_topic_check_or_after_the_close() {
        let mut gate = Gate::new(1, true, true);
        assert_eq!(gate.admit(Readiness::Ready, 0, FAST), Admission::No);
        gate.on_topic_checked();
        assert_eq!(gate.admit(Readiness::Ready, 0, FAST), Admission::Now { lease: MAX_LEASE });
        gate.close();
        gate.on_topic_checked();
        assert_eq!(gate.admit(Readiness::Ready, 0, FAST), Admission::No);
    }

    #[test]
    fn a_lease_grows_gradually_to_about_a_millisecond_of_calls() {
        let lease = |calls, micros| lease_after(Turn { calls, took: Duration::from_micros(micros) });
        assert_eq!([lease(0, 0), lease(1, 0), lease(5, 5), lease(85, 85)], [0, 4, 20, MAX_LEASE]);
        assert_eq!([lease(10, 1_000), lease(257, 2_570), lease(1, 1_001)], [10, 100, 0]);
    }
}
