//! The limits that the run options put on calls and on the records that are given up.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use tokio::time::{Duration, Instant};

use crate::batch::MAX_DURATION;

/// How late a call may start without delaying the following ones. Timers are too coarse for high rates otherwise.
const TOLERANCE: Duration = Duration::from_millis(10);

pub(super) const MINUTE: Duration = Duration::from_secs(60);

/// `max_calls_per_second`. It spaces the calls evenly, so that no second has more, even after an idle time.
pub(super) struct RateLimit {
    interval: Duration,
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

/// `max_failures_per_minute`, over a sliding window.
pub(super) struct FailureBudget {
    left: usize,
    /// When records were given up, and how many. Oldest first.
    spent: VecDeque<(Instant, usize)>,
}

impl FailureBudget {
    pub(super) fn new(limit: u32) -> Self {
        Self { left: limit as usize, spent: VecDeque::new() }
    }

    pub(super) fn allows(&mut self, records: usize, now: Instant) -> bool {
        while let Some(&(_, expired)) = self.spent.front().filter(|(at, _)| *at + MINUTE <= now) {
            self.left += expired;
            self.spent.pop_front();
        }
        records <= self.left
    }

    /// Counts the records and returns true, if they may be given up.
    pub(super) fn spend(&mut self, records: usize, now: Instant) -> bool {
        let is_allowed = self.allows(records, now);
        if is_allowed {
            self.left -= records;
            self.spent.push_back((now, records));
        }
        is_allowed
    }
}

/// The count for `max_consecutive_failures`: the records or batches of a partition that were given up with no other
/// record between them. It takes the window's sequence numbers, because offsets have gaps.
#[derive(Default)]
pub(super) struct ConsecutiveFailures {
    count: u32,
    /// The first record after the counted ones.
    next: u64,
    /// The ends of the ranges after `next` that were given up, by their start. Batches of different keys interleave.
    ahead: BTreeMap<u64, u64>,
}

impl ConsecutiveFailures {
    /// Continues the count of an earlier assignment.
    pub(super) fn after(count: u32) -> Self {
        Self { count, ..Self::default() }
    }

    pub(super) fn count(&self) -> u32 {
        self.count
    }

    /// How many failures directly precede this record.
    pub(super) fn before(&self, record: u64) -> u32 {
        if record == self.next { self.count } else { 0 }
    }

    /// Counts one record or batch. They must be added in the order of their first records.
    pub(super) fn add(&mut self, records: &[Range<u64>]) {
        let Some(first) = records.first() else { return };
        self.count = self.before(first.start).saturating_add(1);
        self.next = first.start;
        self.ahead = self.ahead.split_off(&first.start);
        self.ahead.extend(records.iter().map(|range| (range.start, range.end)));
        while let Some(end) = self.ahead.remove(&self.next) {
            self.next = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_second_has_more_calls_than_the_rate_even_after_an_idle_time() {
        for rate in [1, 3, 20, 5_000] {
            let start = Instant::now();
            let (mut limit, mut calls) = (RateLimit::new(rate as f64, start), Vec::new());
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

    #[test]
    fn records_count_against_the_budget_for_a_minute() {
        let (mut budget, start) = (FailureBudget::new(3), Instant::now());
        assert!(budget.spend(2, start) && !budget.spend(2, start) && budget.spend(1, start + MINUTE / 2));
        assert!(!budget.allows(1, start + MINUTE / 2));
        assert!(budget.allows(2, start + MINUTE) && !budget.allows(3, start + MINUTE));
    }

    #[test]
    fn interleaved_batches_are_consecutive_unless_another_record_lies_between() {
        let mut failures = ConsecutiveFailures::default();
        failures.add(&[3..4, 5..6]);
        assert_eq!(failures.before(4), 1);
        failures.add(&[4..5, 8..9]);
        assert_eq!((failures.before(6), failures.before(7)), (2, 0));
        failures.add(&[7..8, 9..10]);
        assert_eq!(failures.before(10), 1);
    }
}
