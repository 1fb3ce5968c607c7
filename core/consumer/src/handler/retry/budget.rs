//! The limit on the records that are given up.

use std::collections::{BTreeMap, VecDeque};

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// The most handled records that `max_failure_ratio` saves up.
const MAX_SAVINGS: f64 = 1_000.0;

/// The dead letters that a topic's savings cover at first. A partition earns nothing behind a bad record, so a small topic
/// would otherwise be stuck at an early one.
const INITIAL_TOPIC_LETTERS: f64 = 3.0;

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

#[cfg(test)]
mod tests {
    use super::*;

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
}
