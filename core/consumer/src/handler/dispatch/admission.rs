//! Decides whether a handler call may start, and how many further calls its worker may make without asking again.

use tokio::time::{Duration, Instant};

use super::rate_limit::RateLimit;
use crate::handler::call::Policy;

/// A lease is sized to last at most this long, so that the partitions take turns. A watched one is ended after that.
pub(crate) const LEASE_TIME: Duration = Duration::from_millis(1);
const MAX_LEASE: usize = 256;
const MAX_WATCHED_LEASE: usize = 128;

/// A call this quick costs little more than scheduling it, so running several of a partition at once gains nothing.
pub(crate) const QUICK_CALL: Duration = Duration::from_micros(5);

/// How long a partition gets no watched lease after a slow call in one has left a slot unused. Such calls then cost at
/// most about 2 % of its time.
const STALL_PENALTY: Duration = Duration::from_millis(100);

/// The calls that a worker has made since it was last admitted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Burst {
    pub(crate) calls: usize,
    pub(crate) took: Duration,
}

/// The pace of one partition's calls, which decides on its watched leases.
#[derive(Default)]
pub(crate) struct Pace {
    quick_calls: usize,
    no_lease_until: Option<Instant>,
}

impl Pace {
    #[inline]
    pub(crate) fn on_burst(&mut self, burst: Burst) {
        if burst.calls > 0 {
            let is_quick = burst.took <= QUICK_CALL * burst.calls as u32;
            self.quick_calls = if is_quick { MAX_WATCHED_LEASE.min(self.quick_calls + burst.calls) } else { 0 };
        }
    }

    pub(crate) fn on_stall(&mut self, now: Instant) {
        self.no_lease_until = Some(now + STALL_PENALTY);
    }

    /// The size of the next watched lease: the number of quick calls in a row.
    #[inline]
    pub(crate) fn lease(&self, now: Instant) -> usize {
        if self.no_lease_until.is_some_and(|end| now < end) { 0 } else { self.quick_calls }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The call may start. Its worker may then take up to `lease` following records without the lock.
    Now { lease: usize },
    /// The call may not start before this time. Its queue keeps its turn.
    NotBefore(Instant),
    /// No slot is free, a destination is unchecked, outputs must be acknowledged first, or the run is ending.
    No,
}

/// The limits on the calls of a whole run.
pub(crate) struct Gate {
    concurrency: usize,
    allows_leases: bool,
    watches_leases: bool,
    /// No call starts until the dead-letter topic and the output topics are known to be usable.
    awaits_topic_check: bool,
    /// No handler call starts until more outputs are acknowledged.
    pub(crate) awaits_outputs: bool,
    is_closed: bool,
    rate: Option<RateLimit>,
    /// The number of workers that wait to begin a handler call.
    suspended: usize,
}

impl Gate {
    pub(crate) fn new(policy: &Policy, now: Instant) -> Self {
        Self {
            concurrency: policy.options.concurrency,
            // Taking a record from a lease finishes the previous one, whose outputs would not be written yet.
            allows_leases: policy.batching.is_none() && policy.output_topics.is_empty(),
            watches_leases: policy.watches_leases(),
            awaits_topic_check: !policy.destinations.is_empty(),
            awaits_outputs: false,
            is_closed: false,
            rate: policy.options.max_calls_per_second.map(|rate| RateLimit::new(rate, now)),
            suspended: 0,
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
    /// has yet to be started has no `last_burst`.
    #[inline]
    pub(crate) fn admit(
        &self,
        running: usize,
        paced: Option<Instant>,
        last_burst: Option<Burst>,
        now: Instant,
    ) -> Admission {
        if !self.has_slot(running) || self.awaits_outputs {
            return Admission::No;
        }
        // A new worker leaves the rate limit's next calls to the workers that are suspended.
        let ahead = if last_burst.is_none() { self.suspended } else { 0 };
        let rate_limited = self.rate.as_ref().map(|rate| rate.start_at(ahead, now));
        match rate_limited.max(paced) {
            Some(time) if now < time => Admission::NotBefore(time),
            None if self.allows_leases => {
                Admission::Now { lease: last_burst.map_or(0, |burst| self.lease_limit(burst)) }
            }
            _ => Admission::Now { lease: 0 },
        }
    }

    /// The longest lease after this burst. The partition's [`Pace`] limits a watched one further, because the worker's
    /// last calls may have been for another topic.
    #[inline]
    fn lease_limit(&self, burst: Burst) -> usize {
        if self.watches_leases { MAX_WATCHED_LEASE } else { lease_after(burst) }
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

/// The number of calls that fit into `LEASE_TIME` at the pace of the last burst. It grows gradually, because a few calls
/// say little about the pace.
fn lease_after(Burst { calls, took }: Burst) -> usize {
    let most = MAX_LEASE.min(4 * calls);
    let fitting = (LEASE_TIME.as_nanos() * calls as u128).checked_div(took.as_nanos());
    fitting.map_or(most, |fitting| fitting.min(most as u128) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ordering, RunOptions, Settings};

    const FAST: Option<Burst> = Some(Burst { calls: 100, took: Duration::from_micros(100) });

    fn gate(options: &RunOptions) -> Gate {
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").group_id("g").build().unwrap();
        Gate::new(&Policy::new(&settings, options, None, false).unwrap(), Instant::now())
    }

    #[test]
    fn a_ready_call_starts_only_in_a_free_slot() {
        let gate = gate(&RunOptions::default().concurrency(2).ordering(Ordering::Key));
        assert_eq!(gate.admit(1, None, FAST, Instant::now()), Admission::Now { lease: MAX_WATCHED_LEASE });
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
    fn a_watched_lease_follows_only_quick_calls_and_no_stall() {
        let mut pace = Pace::default();
        let now = Instant::now();
        let mut lease_after = |calls, micros| {
            pace.on_burst(Burst { calls, took: Duration::from_micros(micros) });
            pace.lease(now)
        };
        assert_eq!([lease_after(1, 5), lease_after(2, 10), lease_after(0, 900), lease_after(1, 6)], [1, 3, 3, 0]);
        assert_eq!(lease_after(200, 200), MAX_WATCHED_LEASE);
        pace.on_stall(now);
        assert_eq!([pace.lease(now), pace.lease(now + STALL_PENALTY)], [0, MAX_WATCHED_LEASE]);
    }

    #[test]
    fn a_lease_grows_gradually_to_about_a_millisecond_of_calls() {
        let lease = |calls, micros| lease_after(Burst { calls, took: Duration::from_micros(micros) });
        assert_eq!([lease(0, 0), lease(1, 0), lease(5, 5), lease(85, 85)], [0, 4, 20, MAX_LEASE]);
        assert_eq!([lease(10, 1_000), lease(257, 2_570), lease(1, 1_001)], [10, 100, 0]);
    }
}
