//! The limits that the run options put on calls and on the records that are given up.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use crate::batch::MAX_DURATION;

/// How late a call may start without delaying the following ones. Timers are too coarse for high rates otherwise.
const TOLERANCE: Duration = Duration::from_millis(10);

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// The most handled records that `max_failure_ratio` saves up.
const MAX_SAVINGS: f64 = 1_000.0;

/// The dead letters that a topic's savings cover at first. A partition earns nothing behind a bad record, so a small topic
/// would otherwise be stuck at an early one.
const INITIAL_TOPIC_LETTERS: f64 = 3.0;

/// `max_calls_per_second`. It spaces the calls evenly, so that no second has more, even after an idle time.
pub(crate) struct RateLimit {
    pub(crate) interval: Duration,
    next: Instant,
}

impl RateLimit {
    pub(crate) fn new(calls_per_second: f64, now: Instant) -> Self {
        // Calls that catch up can gain `TOLERANCE`, so a second's calls are spread over that much more.
        let nanoseconds = (Duration::from_secs(1) + TOLERANCE).as_nanos() as f64 / calls_per_second;
        Self { interval: Duration::from_nanos(nanoseconds.ceil() as u64).min(MAX_DURATION), next: now }
    }

    /// When a call may start, if `ahead` others start before it.
    pub(crate) fn start_at(&self, ahead: usize, now: Instant) -> Instant {
        let first = self.next.max(now.checked_sub(TOLERANCE).unwrap_or(now));
        first + self.interval.saturating_mul(ahead as u32).min(MAX_DURATION)
    }

    pub(crate) fn charge(&mut self, now: Instant) {
        self.next = self.start_at(1, now);
    }

    /// Undoes the last charge, because its call has not started.
    pub(crate) fn refund(&mut self) {
        self.next -= self.interval;
    }
}

/// `max_failure_ratio`, and then `max_failures_per_minute` over a sliding window.
pub(crate) struct FailureBudget {
    per_minute: usize,
    /// When each record was given up that the savings did not cover. Oldest first.
    spent: VecDeque<Instant>,
    /// How many handled records pay for giving up on one. It is infinite without a ratio.
    price: f64,
    /// The handled records that have not paid for anything yet.
    savings: f64,
    /// The same for each topic. Both must pay, so that one topic's successes pay for no other's failures, and so that a bad
    /// deploy costs no more on many topics than on one.
    topic_savings: BTreeMap<Topic, f64>,
}

impl FailureBudget {
    pub(crate) fn new(per_minute: u32, ratio: f64) -> Self {
        Self {
            per_minute: per_minute as usize,
            spent: VecDeque::new(),
            price: 1.0 / ratio.abs(),
            savings: 0.0,
            topic_savings: BTreeMap::new(),
        }
    }

    pub(crate) fn earn(&mut self, topic: &Topic, handled: u64) {
        let add = |savings: f64| (savings + handled as f64).min(MAX_SAVINGS.max(self.price));
        self.savings = add(self.savings);
        if let Some(savings) = self.topic_savings.get_mut(topic) {
            *savings = add(*savings);
        } else {
            self.topic_savings.insert(topic.clone(), add(INITIAL_TOPIC_LETTERS * self.price));
        }
    }

    /// Forgets the savings of the topics that the run no longer reads.
    pub(crate) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.topic_savings.retain(|topic, _| is_read(topic));
    }

    /// Counts the records and returns true, if they may be given up.
    pub(crate) fn spend(&mut self, topic: &Topic, records: usize, now: Instant) -> bool {
        self.spent.drain(..self.spent.partition_point(|time| *time + MINUTE <= now));
        let cost = self.price * records as f64;
        if let Some(savings) = self.topic_savings.get_mut(topic).filter(|savings| cost <= savings.min(self.savings)) {
            *savings -= cost;
            self.savings -= cost;
        } else if self.spent.len() + records <= self.per_minute {
            self.spent.extend(std::iter::repeat_n(now, records));
        } else {
            return false;
        }
        true
    }
}

/// The count for `max_consecutive_failures`: the records or batches of a partition that were given up with no other
/// record between them. It takes the window's sequence numbers, because offsets have gaps.
#[derive(Default)]
pub(crate) struct ConsecutiveFailures {
    count: u32,
    /// The first record after the counted ones.
    next: u64,
    /// The ends of the ranges after `next` that were given up, by their start. Batches of different keys interleave.
    ahead: BTreeMap<u64, u64>,
}

impl ConsecutiveFailures {
    /// Continues the count of an earlier assignment.
    pub(crate) fn after(count: u32) -> Self {
        Self { count, ..Self::default() }
    }

    /// How many failures directly precede this record.
    pub(crate) fn before(&self, record: u64) -> u32 {
        if record == self.next { self.count } else { 0 }
    }

    /// Counts one record or batch, and returns the new count. They must be added in the order of their first records.
    pub(crate) fn add(&mut self, records: &[Range<u64>]) -> u32 {
        let Some(first) = records.first() else { return self.count };
        self.count = self.before(first.start).saturating_add(1);
        self.next = first.start;
        self.ahead = self.ahead.split_off(&first.start);
        self.ahead.extend(records.iter().map(|range| (range.start, range.end)));
        while let Some(end) = self.ahead.remove(&self.next) {
            self.next = end;
        }
        self.count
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
        let (mut budget, start, topic) = (FailureBudget::new(3, 0.0), Instant::now(), Topic::new("t").unwrap());
        let mut spend = |records, time| budget.spend(&topic, records, time);
        assert!(spend(2, start) && !spend(2, start) && spend(1, start + MINUTE / 2));
        assert!(!spend(1, start + MINUTE / 2));
        assert!(!spend(3, start + MINUTE) && spend(2, start + MINUTE));
    }

    #[test]
    fn a_letter_needs_the_savings_of_its_topic_and_of_the_run() {
        let (mut budget, now) = (FailureBudget::new(0, 0.02), Instant::now());
        let [orders, emails] = ["orders", "emails"].map(|name| Topic::new(name).unwrap());
        budget.earn(&emails, 0);
        assert!(!budget.spend(&emails, 1, now));
        budget.earn(&orders, 5_000);
        assert!(!budget.spend(&emails, 4, now) && budget.spend(&emails, 3, now));
        budget.earn(&emails, 100);
        assert!(!budget.spend(&emails, 3, now) && budget.spend(&emails, 2, now));
        assert!(!budget.spend(&orders, 18, now) && budget.spend(&orders, 17, now));
        budget.earn(&emails, 1_000);
        assert!(!budget.spend(&orders, 4, now) && budget.spend(&orders, 3, now));
        budget.retain_topics(|topic| *topic == orders);
        assert!(!budget.spend(&emails, 1, now));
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
