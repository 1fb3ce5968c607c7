//! Decides whether a handler call may start, and how many further calls its worker may make without asking again.

use tokio::time::{Duration, Instant};

use super::rate_limit::RateLimit;
use crate::handler::call::Policy;

/// A lease is sized to last about this long, so that the partitions take turns.
const LEASE_TIME: Duration = Duration::from_millis(1);
const MAX_LEASE: usize = 256;

/// Without leases, a partition gets at most this many calls in a row, and only if they fit into `LEASE_TIME`.
const MAX_QUICK_CALLS: u32 = 16;

/// With fewer ready partitions than this, their queues stay in the CPU cache.
const MANY_PARTITIONS: usize = 64;

/// The calls that a worker has made since it was last admitted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Turn {
    pub(crate) calls: usize,
    pub(crate) took: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The call may start. Its worker may then take up to `lease` following records without the lock.
    Now { lease: usize },
    /// The call may not start before this time. Its queue keeps its turn.
    NotBefore(Instant),
    /// No slot is free, the dead-letter topic is unchecked, or the run is ending.
    No,
}

/// The limits on the calls of a whole run.
pub(crate) struct Gate {
    concurrency: usize,
    allows_leases: bool,
    /// No call starts until the dead-letter topic is known to be usable.
    awaits_topic_check: bool,
    is_closed: bool,
    rate: Option<RateLimit>,
    /// The number of workers that wait to begin a handler call.
    suspended: usize,
    /// The number of quick calls since a worker last moved to the next partition.
    quick_calls: u32,
}

impl Gate {
    pub(crate) fn new(policy: &Policy, now: Instant) -> Self {
        Self {
            concurrency: policy.options.concurrency,
            allows_leases: policy.allows_leases(),
            awaits_topic_check: policy.dead_letter_topic.is_some(),
            is_closed: false,
            rate: policy.options.max_calls_per_second.map(|rate| RateLimit::new(rate, now)),
            suspended: 0,
            quick_calls: 0,
        }
    }

    pub(crate) fn on_topic_checked(&mut self) {
        self.awaits_topic_check = false;
    }

    /// Admits no further call, because the run is ending.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Whether any call may start. That is all that the failure callback needs. `running` counts the other workers.
    #[inline]
    pub(crate) fn has_slot(&self, running: usize) -> bool {
        running < self.concurrency && !self.is_closed && !self.awaits_topic_check
    }

    /// The time between calls that the rate limit requires.
    pub(crate) fn call_interval(&self) -> Duration {
        self.rate.as_ref().map_or(Duration::ZERO, |rate| rate.interval)
    }

    /// Decides on the next handler call. `paced` is the time from which a backoff lets its partition start one. A worker that
    /// has yet to be started has no `last_turn`.
    #[inline]
    pub(crate) fn admit(
        &self,
        running: usize,
        paced: Option<Instant>,
        last_turn: Option<Turn>,
        now: Instant,
    ) -> Admission {
        if !self.has_slot(running) {
            return Admission::No;
        }
        // A new worker leaves the rate limit's next calls to the workers that are suspended.
        let ahead = if last_turn.is_none() { self.suspended } else { 0 };
        let rate_limited = self.rate.as_ref().map(|rate| rate.start_at(ahead, now));
        match rate_limited.max(paced) {
            Some(time) if now < time => Admission::NotBefore(time),
            None if self.allows_leases => Admission::Now { lease: last_turn.map_or(0, lease_after) },
            _ => Admission::Now { lease: 0 },
        }
    }

    /// Whether a worker should stay with its partition after a successful turn. With many partitions, moving to the next one
    /// causes cache misses that take as long as a quick call.
    #[inline]
    pub(crate) fn extends_turn(&mut self, turn: Turn, ready_partitions: usize) -> bool {
        if ready_partitions < MANY_PARTITIONS || self.allows_leases || self.rate.is_some() {
            return false;
        }
        let is_quick = turn.took <= LEASE_TIME / MAX_QUICK_CALLS;
        self.quick_calls = if is_quick { (self.quick_calls + 1) % MAX_QUICK_CALLS } else { 0 };
        self.quick_calls > 0
    }

    /// Counts an admitted handler call.
    #[inline]
    pub(crate) fn on_call(&mut self, now: Instant) {
        if let Some(rate) = &mut self.rate {
            rate.charge(now);
        }
    }

    /// Takes back a call whose worker has yet to begin it. Workers that wait for a busy thread would otherwise all call at once.
    pub(super) fn on_suspended(&mut self) {
        self.suspended += 1;
        if let Some(rate) = &mut self.rate {
            rate.refund();
        }
    }

    /// Notes that a suspended worker has left its slot.
    pub(super) fn on_resumed(&mut self) {
        self.suspended -= 1;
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
    use crate::{Ordering, RunOptions, Settings};

    const FAST: Option<Turn> = Some(Turn { calls: 100, took: Duration::from_micros(100) });

    fn gate(options: &RunOptions) -> Gate {
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").group_id("g").build().unwrap();
        Gate::new(&Policy::new(&settings, options, None, false).unwrap(), Instant::now())
    }

    #[test]
    fn a_ready_call_starts_only_in_a_free_slot() {
        let gate = gate(&RunOptions::default().concurrency(2).ordering(Ordering::Key));
        assert_eq!(gate.admit(1, None, FAST, Instant::now()), Admission::Now { lease: 0 });
        assert_eq!(gate.admit(2, None, FAST, Instant::now()), Admission::No);
    }

    #[test]
    fn no_call_starts_before_the_topic_check_or_after_the_close() {
        let mut gate = gate(&RunOptions::default().dead_letter_topic("dead"));
        assert_eq!(gate.admit(0, None, FAST, Instant::now()), Admission::No);
        gate.on_topic_checked();
        assert_eq!(gate.admit(0, None, FAST, Instant::now()), Admission::Now { lease: MAX_LEASE });
        gate.close();
        gate.on_topic_checked();
        assert_eq!(gate.admit(0, None, FAST, Instant::now()), Admission::No);
    }

    #[test]
    fn a_rate_limit_grants_no_lease_and_counts_a_call_when_it_begins() {
        let mut gate = gate(&RunOptions::default().concurrency(8).max_calls_per_second(1.0));
        let now = Instant::now();
        gate.on_call(now);
        assert!(matches!(gate.admit(1, None, FAST, now), Admission::NotBefore(_)));
        assert!(gate.has_slot(1));
        gate.on_suspended();
        assert!(matches!(gate.admit(1, None, None, now), Admission::NotBefore(_)));
        assert_eq!(gate.admit(0, None, FAST, now), Admission::Now { lease: 0 });
    }

    #[test]
    fn a_lease_grows_gradually_to_about_a_millisecond_of_calls() {
        let lease = |calls, micros| lease_after(Turn { calls, took: Duration::from_micros(micros) });
        assert_eq!([lease(0, 0), lease(1, 0), lease(5, 5), lease(85, 85)], [0, 4, 20, MAX_LEASE]);
        assert_eq!([lease(10, 1_000), lease(257, 2_570), lease(1, 1_001)], [10, 100, 0]);
    }
}
