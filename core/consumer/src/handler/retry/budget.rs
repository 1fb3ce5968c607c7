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

use std::collections::{BTreeSet, VecDeque};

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
    pub(super) count: usize,
    pub(super) failure: &'a FailingSince,
    /// When the latest call of their topic started that has succeeded.
    pub(super) last_success: Option<Instant>,
}

#[derive(Default)]
struct Bucket {
    /// The tokens that a full bucket would have more.
    missing: f64,
    /// The suspect letters that the bucket has paid for since the last success.
    suspect_letters: usize,
}

impl Bucket {
    fn can_pay(&self, tokens: f64, suspect_letters: usize, capacity: f64) -> bool {
        self.missing + tokens <= capacity && self.suspect_letters + suspect_letters <= SAVED_LETTERS
    }

    fn pay(&mut self, tokens: f64, suspect_letters: usize) {
        self.missing += tokens;
        self.suspect_letters += suspect_letters;
    }

    #[inline]
    fn refill(&mut self, handled: u64) {
        self.missing = (self.missing - handled as f64).max(0.0);
    }
}

/// One topic's part of the budget. Its bucket and the run's must both pay, so that one topic's successes pay for no other's
/// failures, and so that a bad deploy costs no more on many topics than on one.
#[derive(Default)]
pub(super) struct Savings {
    bucket: Bucket,
    /// The kinds of failure that have occurred amid successes.
    usual_kinds: BTreeSet<Kind>,
    /// The failure of the latest suspect letter. A success may yet follow it.
    last_suspect: Option<FailingSince>,
}

impl Savings {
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
    }

    /// Returns true if the letters are suspect.
    fn judge(&mut self, letters: Letters<'_>) -> bool {
        let failure = letters.failure;
        if letters.last_success >= Some(failure.time) {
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

pub(super) struct FailureBudget {
    per_minute: usize,
    /// When each record was given up that the tokens did not cover. Oldest first.
    spent: VecDeque<Instant>,
    /// The tokens that giving up on one record takes. It is infinite without a ratio.
    tokens_per_letter: f64,
    /// The most tokens in a bucket.
    capacity: f64,
    run: Bucket,
}

impl FailureBudget {
    pub(super) fn new(per_minute: u32, ratio: f64) -> Self {
        let tokens_per_letter = 1.0 / ratio.abs();
        // The extra half covers the rounding errors of paying letter by letter.
        let capacity = if tokens_per_letter.is_finite() { SAVED_LETTERS as f64 * tokens_per_letter + 0.5 } else { 0.0 };
        Self {
            per_minute: per_minute as usize,
            spent: VecDeque::new(),
            tokens_per_letter,
            capacity,
            run: Bucket::default(),
        }
    }

    #[inline]
    pub(super) fn refill(&mut self, topic: &mut Savings, handled: u64) {
        self.run.refill(handled);
        topic.bucket.refill(handled);
    }

    /// Notes the success of a call that began at `start`.
    #[inline]
    pub(super) fn on_success(&mut self, topic: &mut Savings, start: Instant) {
        self.run.suspect_letters = 0;
        topic.on_success(start);
    }

    /// Counts the letters and returns true, if the budget allows them.
    pub(super) fn try_acquire(&mut self, topic: &mut Savings, letters: Letters<'_>, now: Instant) -> bool {
        let count = letters.count;
        if self.try_pay(topic, letters) {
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
    fn try_pay(&mut self, topic: &mut Savings, letters: Letters<'_>) -> bool {
        let tokens = self.tokens_per_letter * letters.count as f64;
        let suspect_letters = if topic.judge(letters) { letters.count } else { 0 };

        let has_enough = |bucket: &Bucket| bucket.can_pay(tokens, suspect_letters, self.capacity);
        let can_pay = has_enough(&topic.bucket) && has_enough(&self.run);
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

    /// Asks for letters whose error has this type, and whose first failure is now. No success has followed it.
    fn acquire(budget: &mut FailureBudget, topic: &mut Savings, count: usize, error: &str, now: Instant) -> bool {
        let failure = &FailingSince { kind: Kind::new(error, None), time: now };
        budget.try_acquire(topic, Letters { count, failure, last_success: None }, now)
    }

    /// Like [`acquire`], for a `KeyError` that a success has followed.
    fn acquire_usual(budget: &mut FailureBudget, topic: &mut Savings, count: usize, now: Instant) -> bool {
        let failure = &FailingSince { kind: Kind::new("KeyError", None), time: now };
        budget.try_acquire(topic, Letters { count, failure, last_success: Some(now) }, now)
    }

    /// Asks for one letter after every ten handled records, and returns how many are allowed.
    fn count_allowed(
        budget: &mut FailureBudget,
        topic: &mut Savings,
        asked: usize,
        error: &str,
        now: Instant,
    ) -> usize {
        let mut allowed = 0;
        for _ in 0..asked {
            budget.refill(topic, 10);
            allowed += usize::from(acquire(budget, topic, 1, error, now));
        }
        allowed
    }

    #[test]
    fn records_count_against_the_budget_for_a_minute() {
        let mut budget = FailureBudget::new(3, 0.0);
        let (start, topic) = (Instant::now(), &mut Savings::default());
        budget.refill(topic, 1_000);
        let mut spend = |records, time| acquire(&mut budget, topic, records, "KeyError", time);
        assert!(spend(2, start) && !spend(2, start) && spend(1, start + MINUTE / 2));
        assert!(!spend(1, start + MINUTE / 2));
        assert!(!spend(3, start + MINUTE) && spend(2, start + MINUTE));
    }

    #[test]
    fn the_savings_start_full_and_hold_twenty_letters_at_any_ratio() {
        let now = Instant::now();
        for ratio in [0.000_1, 0.02, 0.03, 0.25, 0.3, 0.7, 1.0] {
            let mut budget = FailureBudget::new(0, ratio);
            let topic = &mut Savings::default();
            for handled in [0, 10_000_000] {
                budget.refill(topic, handled);
                let letters = (0..100).filter(|_| acquire_usual(&mut budget, topic, 1, now)).count();
                assert_eq!(letters, 20, "{ratio}");
            }
        }
    }

    #[test]
    fn a_letter_needs_the_tokens_of_its_topic_and_of_the_run() {
        let budget = &mut FailureBudget::new(0, 0.02);
        let now = Instant::now();
        let [orders, emails] = &mut [Savings::default(), Savings::default()];
        assert!(acquire_usual(budget, emails, 20, now) && !acquire_usual(budget, orders, 1, now));
        budget.refill(orders, 5_000);
        assert!(!acquire_usual(budget, emails, 1, now));
        budget.refill(emails, 100);
        assert!(!acquire_usual(budget, emails, 3, now) && acquire_usual(budget, emails, 2, now));
        assert!(!acquire_usual(budget, orders, 19, now) && acquire_usual(budget, orders, 18, now));
    }

    #[test]
    fn records_that_finished_ahead_pay_only_for_a_kind_of_failure_that_occurs_amid_successes() {
        let budget = &mut FailureBudget::new(0, 0.25);
        let (start, topic) = (Instant::now(), &mut Savings::default());
        assert!(acquire_usual(budget, topic, 1, start));

        let mut letters = |error| count_allowed(budget, topic, 100, error, start + MINUTE);
        assert_eq!((letters("DatabaseError"), letters("KeyError")), (20, 100));
    }

    #[test]
    fn a_success_after_a_few_letters_makes_their_kind_usual_but_the_end_of_an_outage_does_not() {
        for (earlier_letters, expected) in [(3, 100), (25, 20)] {
            let budget = &mut FailureBudget::new(0, 0.25);
            let (start, topic) = (Instant::now(), &mut Savings::default());
            count_allowed(budget, topic, earlier_letters, "DatabaseError", start);
            budget.on_success(topic, start + MINUTE);
            assert_eq!(count_allowed(budget, topic, 100, "DatabaseError", start + 2 * MINUTE), expected);
        }
    }
}
