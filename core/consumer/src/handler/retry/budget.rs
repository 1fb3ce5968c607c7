//! The failure budget, which limits the records that are given up.
//!
//! `max_failure_ratio` is a token bucket: each handled record adds a token, and giving up on one takes the ratio's inverse.
//! When the bucket is empty, `max_failures_per_minute` applies over a sliding window.
//!
//! A record adds its token once all earlier records of its partition are finished or given up, so the order in which
//! calls end does not matter. A record beyond the budget waits, and is given up when one of its retries fails and the
//! budget allows that.
//!
//! With key ordering, thousands of records may have finished ahead of a slow key when an outage begins. Their tokens would
//! pay for that key's good records, one after another. Between two successes, the tokens therefore pay for at most
//! [`SAVED_LETTERS`] *suspect* letters. A letter is suspect unless its kind of failure has occurred amid successes, as that
//! of a bad record does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use crate::handler::call::{FailingSince, Kind};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// The most letters that a bucket saves. Each starts full: a partition earns nothing behind a bad record, so a run would
/// otherwise be stuck at a few early ones.
const SAVED_LETTERS: usize = 20;

/// The most kinds of failure that a topic remembers. An error's text may make each failure a new kind.
const MAX_KINDS: usize = 100;

/// A record or batch that the run wants to give up.
#[derive(Clone, Copy)]
pub(super) struct Letters<'a> {
    pub(super) topic: &'a Topic,
    pub(super) count: usize,
    pub(super) failure: &'a FailingSince,
}

struct Bucket {
    tokens: f64,
    /// The suspect letters that the bucket has paid for since the last success.
    suspect_letters: usize,
}

impl Bucket {
    fn new(tokens: f64) -> Self {
        Self { tokens, suspect_letters: 0 }
    }

    fn can_pay(&self, tokens: f64, suspect_letters: usize) -> bool {
        tokens <= self.tokens && self.suspect_letters + suspect_letters <= SAVED_LETTERS
    }

    fn pay(&mut self, tokens: f64, suspect_letters: usize) {
        self.tokens -= tokens;
        self.suspect_letters += suspect_letters;
    }
}

struct TopicBudget {
    bucket: Bucket,
    /// When the latest call started that has succeeded.
    last_success: Option<Instant>,
    /// The kinds of failure that have occurred amid successes.
    usual_kinds: BTreeSet<Kind>,
    /// The failure of the latest suspect letter. A success may yet follow it.
    last_suspect: Option<FailingSince>,
}

impl TopicBudget {
    fn new(tokens: f64) -> Self {
        Self { bucket: Bucket::new(tokens), last_success: None, usual_kinds: BTreeSet::new(), last_suspect: None }
    }

    #[inline]
    fn on_success(&mut self, start: Instant) {
        // After so many letters, a success shows the end of an outage, and not that its error is a bad record's.
        if self.bucket.suspect_letters == SAVED_LETTERS {
            self.last_suspect = None;
        }
        if let Some(suspect) = self.last_suspect.take_if(|suspect| suspect.time <= start) {
            self.add_usual(suspect.kind);
        }
        self.bucket.suspect_letters = 0;
        self.last_success = self.last_success.max(Some(start));
    }

    /// Returns true if letters with this failure are suspect.
    fn judge(&mut self, failure: &FailingSince) -> bool {
        if self.last_success >= Some(failure.time) {
            self.add_usual(failure.kind.clone());
        }
        let is_suspect = !self.usual_kinds.contains(&failure.kind);
        if is_suspect {
            self.last_suspect = Some(failure.clone());
        }
        is_suspect
    }

    /// Remembers a kind, because the last records of a bad key may fail only when all others have finished.
    fn add_usual(&mut self, kind: Kind) {
        if self.usual_kinds.len() == MAX_KINDS {
            self.usual_kinds.pop_first();
        }
        self.usual_kinds.insert(kind);
    }
}

pub(crate) struct FailureBudget {
    per_minute: usize,
    /// When each record was given up that the tokens did not cover. Oldest first.
    spent: VecDeque<Instant>,
    /// The tokens that giving up on one record takes. It is infinite without a ratio.
    tokens_per_letter: f64,
    /// The most tokens in a bucket.
    capacity: f64,
    run: Bucket,
    /// Each topic has a bucket too. Both must pay, so that one topic's successes pay for no other's failures, and so that a
    /// bad deploy costs no more on many topics than on one.
    topics: BTreeMap<Topic, TopicBudget>,
}

impl FailureBudget {
    pub(crate) fn new(per_minute: u32, ratio: f64) -> Self {
        let tokens_per_letter = 1.0 / ratio.abs();
        // The extra half covers the rounding errors of paying letter by letter.
        let capacity = if tokens_per_letter.is_finite() { SAVED_LETTERS as f64 * tokens_per_letter + 0.5 } else { 0.0 };
        Self {
            per_minute: per_minute as usize,
            spent: VecDeque::new(),
            tokens_per_letter,
            capacity,
            run: Bucket::new(capacity),
            topics: BTreeMap::new(),
        }
    }

    pub(crate) fn refill(&mut self, topic: &Topic, handled: u64) {
        let capacity = self.capacity;
        let add = |tokens: f64| (tokens + handled as f64).min(capacity);
        self.run.tokens = add(self.run.tokens);
        if let Some(TopicBudget { bucket, .. }) = self.topics.get_mut(topic) {
            bucket.tokens = add(bucket.tokens);
        } else {
            self.topics.insert(topic.clone(), TopicBudget::new(capacity));
        }
    }

    /// Notes the success of a call that began at `start`.
    #[inline]
    pub(super) fn on_success(&mut self, topic: &Topic, start: Instant) {
        self.run.suspect_letters = 0;
        if let Some(budget) = self.topics.get_mut(topic) {
            budget.on_success(start);
        }
    }

    /// Forgets the tokens of the topics that the run no longer reads.
    pub(crate) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.topics.retain(|topic, _| is_read(topic));
    }

    /// Counts the letters and returns true, if the budget allows them.
    pub(super) fn try_acquire(&mut self, letters: Letters<'_>, now: Instant) -> bool {
        let count = letters.count;
        if self.try_pay(letters) {
            return true;
        }

        let expired = self.spent.partition_point(|time| *time + MINUTE <= now);
        self.spent.drain(..expired);
        let is_allowed = self.spent.len() + count <= self.per_minute;
        if is_allowed {
            self.spent.extend(std::iter::repeat_n(now, count));
        }
        is_allowed
    }

    /// Pays for the letters with tokens and returns true, if both buckets can.
    fn try_pay(&mut self, letters: Letters<'_>) -> bool {
        let Some(topic) = self.topics.get_mut(letters.topic) else { return false };
        let tokens = self.tokens_per_letter * letters.count as f64;
        let suspect_letters = if topic.judge(letters.failure) { letters.count } else { 0 };

        let can_pay = topic.bucket.can_pay(tokens, suspect_letters) && self.run.can_pay(tokens, suspect_letters);
        if can_pay {
            topic.bucket.pay(tokens, suspect_letters);
            self.run.pay(tokens, suspect_letters);
        }
        can_pay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks for letters whose error has this type, and whose first failure is now.
    fn acquire(budget: &mut FailureBudget, topic: &Topic, count: usize, error: &str, now: Instant) -> bool {
        let failure = &FailingSince { kind: Kind::new(error, None), time: now };
        budget.try_acquire(Letters { topic, count, failure }, now)
    }

    fn topic(name: &str) -> Topic {
        Topic::new(name).unwrap()
    }

    #[test]
    fn records_count_against_the_budget_for_a_minute() {
        let mut budget = FailureBudget::new(3, 0.0);
        let start = Instant::now();
        budget.refill(&topic("t"), 1_000);
        let mut spend = |records, time| acquire(&mut budget, &topic("t"), records, "KeyError", time);
        assert!(spend(2, start) && !spend(2, start) && spend(1, start + MINUTE / 2));
        assert!(!spend(1, start + MINUTE / 2));
        assert!(!spend(3, start + MINUTE) && spend(2, start + MINUTE));
    }

    #[test]
    fn the_savings_start_full_and_hold_twenty_letters_at_any_ratio() {
        let (now, topic) = (Instant::now(), topic("t"));
        for ratio in [0.000_1, 0.02, 0.03, 0.25, 0.3, 0.7, 1.0] {
            let mut budget = FailureBudget::new(0, ratio);
            for handled in [0, 10_000_000] {
                budget.refill(&topic, handled);
                budget.on_success(&topic, now);
                let letters = (0..100).filter(|_| acquire(&mut budget, &topic, 1, "KeyError", now)).count();
                assert_eq!(letters, 20, "{ratio}");
            }
        }
    }

    #[test]
    fn a_letter_needs_the_tokens_of_its_topic_and_of_the_run() {
        let mut budget = FailureBudget::new(0, 0.02);
        let now = Instant::now();
        let [orders, emails] = ["orders", "emails"].map(topic);
        for topic in [&orders, &emails] {
            budget.refill(topic, 0);
            budget.on_success(topic, now);
        }
        let spend = |budget: &mut FailureBudget, topic, count| acquire(budget, topic, count, "KeyError", now);
        assert!(spend(&mut budget, &emails, 20) && !spend(&mut budget, &orders, 1));
        budget.refill(&orders, 5_000);
        assert!(!spend(&mut budget, &emails, 1));
        budget.refill(&emails, 100);
        assert!(!spend(&mut budget, &emails, 3) && spend(&mut budget, &emails, 2));
        assert!(!spend(&mut budget, &orders, 19) && spend(&mut budget, &orders, 18));
        budget.refill(&emails, 1_000);
        budget.retain_topics(|topic| *topic == orders);
        assert!(!spend(&mut budget, &emails, 1));
    }

    #[test]
    fn records_that_finished_ahead_pay_only_for_a_kind_of_failure_that_occurs_amid_successes() {
        let mut budget = FailureBudget::new(0, 0.25);
        let (start, topic) = (Instant::now(), topic("t"));
        budget.refill(&topic, 0);
        budget.on_success(&topic, start);
        assert!(acquire(&mut budget, &topic, 1, "KeyError", start));

        let mut letters = |error| {
            let allowed = (0..100).filter(|_| {
                budget.refill(&topic, 10);
                acquire(&mut budget, &topic, 1, error, start + MINUTE)
            });
            allowed.count()
        };
        assert_eq!((letters("DatabaseError"), letters("KeyError")), (20, 100));
    }

    #[test]
    fn a_success_after_a_few_letters_makes_their_kind_usual_but_the_end_of_an_outage_does_not() {
        for (earlier_letters, expected) in [(3, 100), (25, 20)] {
            let mut budget = FailureBudget::new(0, 0.25);
            let (start, topic) = (Instant::now(), topic("t"));
            let letters = |budget: &mut FailureBudget, count, now| {
                let allowed = (0..count).filter(|_| {
                    budget.refill(&topic, 10);
                    acquire(budget, &topic, 1, "DatabaseError", now)
                });
                allowed.count()
            };
            letters(&mut budget, earlier_letters, start);
            budget.on_success(&topic, start + MINUTE);
            assert_eq!(letters(&mut budget, 100, start + 2 * MINUTE), expected);
        }
    }
}
