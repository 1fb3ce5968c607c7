//! The failure budget, which limits the records that are given up.
//!
//! `max_failure_ratio` is a token bucket: each handled record adds a token, and giving up on one takes the ratio's inverse.
//! When the bucket is empty, `max_failures_per_minute` applies over a sliding window.
//!
//! A record adds its token once all earlier records of its partition are finished or given up, so the order in which
//! calls end does not matter. A record beyond the budget waits, and is given up when one of its retries fails and the
//! budget allows that.

use std::collections::{BTreeMap, VecDeque};

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// The most letters that a bucket saves. Each starts full: a partition earns nothing behind a bad record, so a run would
/// otherwise be stuck at a few early ones.
const SAVED_LETTERS: f64 = 20.0;

pub(crate) struct FailureBudget {
    per_minute: usize,
    /// When each record was given up that the tokens did not cover. Oldest first.
    spent: VecDeque<Instant>,
    /// The tokens that giving up on one record takes. It is infinite without a ratio.
    tokens_per_letter: f64,
    /// The most tokens in a bucket.
    capacity: f64,
    /// The run's bucket.
    tokens: f64,
    /// Each topic's bucket. Both must pay, so that one topic's successes pay for no other's failures, and so that a bad
    /// deploy costs no more on many topics than on one.
    topic_tokens: BTreeMap<Topic, f64>,
}

impl FailureBudget {
    pub(crate) fn new(per_minute: u32, ratio: f64) -> Self {
        let tokens_per_letter = 1.0 / ratio.abs();
        let capacity = if tokens_per_letter.is_finite() { SAVED_LETTERS * tokens_per_letter } else { 0.0 };
        Self {
            per_minute: per_minute as usize,
            spent: VecDeque::new(),
            tokens_per_letter,
            capacity,
            tokens: capacity,
            topic_tokens: BTreeMap::new(),
        }
    }

    pub(crate) fn refill(&mut self, topic: &Topic, handled: u64) {
        let capacity = self.capacity;
        let add = |tokens: f64| (tokens + handled as f64).min(capacity);
        self.tokens = add(self.tokens);
        if let Some(tokens) = self.topic_tokens.get_mut(topic) {
            *tokens = add(*tokens);
        } else {
            self.topic_tokens.insert(topic.clone(), capacity);
        }
    }

    /// Forgets the tokens of the topics that the run no longer reads.
    pub(crate) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.topic_tokens.retain(|topic, _| is_read(topic));
    }

    /// Counts the records and returns true, if they may be given up.
    pub(super) fn try_acquire(&mut self, topic: &Topic, records: usize, now: Instant) -> bool {
        let expired = self.spent.partition_point(|time| *time + MINUTE <= now);
        self.spent.drain(..expired);

        let cost = self.tokens_per_letter * records as f64;
        if let Some(tokens) = self.topic_tokens.get_mut(topic)
            && cost <= tokens.min(self.tokens)
        {
            *tokens -= cost;
            self.tokens -= cost;
        } else if self.spent.len() + records <= self.per_minute {
            self.spent.extend(std::iter::repeat_n(now, records));
        } else {
            return false;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_count_against_the_budget_for_a_minute() {
        let mut budget = FailureBudget::new(3, 0.0);
        let start = Instant::now();
        let topic = Topic::new("t").unwrap();
        let mut spend = |records, time| budget.try_acquire(&topic, records, time);
        assert!(spend(2, start) && !spend(2, start) && spend(1, start + MINUTE / 2));
        assert!(!spend(1, start + MINUTE / 2));
        assert!(!spend(3, start + MINUTE) && spend(2, start + MINUTE));
    }

    #[test]
    fn a_letter_needs_the_tokens_of_its_topic_and_of_the_run() {
        let mut budget = FailureBudget::new(0, 0.02);
        let now = Instant::now();
        let [orders, emails] = ["orders", "emails"].map(|name| Topic::new(name).unwrap());
        budget.refill(&emails, 0);
        assert!(!budget.try_acquire(&emails, 21, now) && budget.try_acquire(&emails, 20, now));
        budget.refill(&orders, 0);
        assert!(!budget.try_acquire(&orders, 1, now));
        budget.refill(&orders, 5_000);
        assert!(!budget.try_acquire(&emails, 1, now));
        budget.refill(&emails, 100);
        assert!(!budget.try_acquire(&emails, 3, now) && budget.try_acquire(&emails, 2, now));
        assert!(!budget.try_acquire(&orders, 19, now) && budget.try_acquire(&orders, 18, now));
        budget.refill(&emails, 1_000);
        budget.retain_topics(|topic| *topic == orders);
        assert!(!budget.try_acquire(&emails, 1, now));
    }
}
