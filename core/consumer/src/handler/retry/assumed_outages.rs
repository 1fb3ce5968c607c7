//! Recognises an outage that no call reports, from the way in which a topic's calls fail: `assume_outage_for`.
//!
//! Each topic counts the records that have had an unclassified error or a timeout since it last handled ten records in a
//! row. From the sixth on, the run *assumes* an outage: a record without an attempt left waits instead of being given up.
//! That lasts until ten successes in a row reset the count, or for the option's duration from the first such wait.
//!
//! Only a record's first such failure counts and interrupts the successes, so the retries of a few bad records cannot
//! look like an outage. The rule never requires a success, because none can come once every partition is at a bad record.
//! A batch that is not split counts as one record.
//!
//! For the same reason, a false alarm can stop a topic for the whole duration. These failures therefore do not count:
//!
//! - One that directly follows three successes of its topic. A fast service with 1 % of bad records would otherwise stop
//!   about once an hour.
//! - One that directly follows two successes in its own split batch. It does not interrupt the successes either. On a
//!   backlog, the partitions split their batches in step, and so all reach their bad records together.
//! - With key ordering, one whose key has not succeeded since it failed before the last reset. Its retries make a bad key
//!   fall behind, so that its records fail in a row once the other keys have finished.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use rustc_hash::FxHashMap;
use tokio::time::{Duration, Instant};

/// The count of failed records from which the run assumes an outage.
const FAILED_RECORDS: usize = 6;

/// The records that a topic must handle in a row to show that its dependency works. Fewer may just have been ignored.
const SUCCESSES_IN_A_ROW: usize = 10;

/// The successes that make the next failure look like a bad record. They are rare in an outage, even if the handler
/// ignores half of the records.
const SUCCESSES_BEFORE_BAD_RECORD: usize = 3;

/// The same within a split batch. It is lower, so that it also covers small batches.
const SUCCESSES_IN_BATCH: usize = 2;

/// A topic forgets its failing keys once it has this many. Most of them had one bad record, and never return.
const MAX_FAILING_KEYS: usize = 1_000;

/// Identifies a key, or the group of keys from which a batch is formed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct KeyId {
    pub(super) partition: u32,
    pub(super) lane: u64,
}

#[derive(Default)]
struct TopicFailures {
    failed_records: usize,
    /// Counted only while `failed_records` is not 0.
    successes_in_a_row: usize,
    /// When the assumption expires. The first wait sets it.
    deadline: Option<Instant>,
    /// When successes last ended an assumed outage.
    last_end: Option<Instant>,
    /// How often successes have reset the count.
    resets: u64,
    /// The keys that have not succeeded since a failure, each with the value of `resets` at that failure.
    failing_keys: FxHashMap<KeyId, u64>,
}

impl TopicFailures {
    fn is_outage_assumed(&self, now: Instant) -> bool {
        self.failed_records >= FAILED_RECORDS && self.deadline.is_none_or(|deadline| now < deadline)
    }

    /// Notes a failure of this key. Returns true if the key has kept failing while the topic's other keys succeeded.
    fn on_key_failed(&mut self, key: KeyId) -> bool {
        if self.failing_keys.len() >= MAX_FAILING_KEYS {
            self.failing_keys.clear();
        }
        let resets_at_first_failure = *self.failing_keys.entry(key).or_insert(self.resets);
        resets_at_first_failure < self.resets
    }
}

pub(super) struct AssumedOutages {
    duration: Duration,
    /// The topics that have had a failure.
    topics: BTreeMap<Topic, TopicFailures>,
}

impl AssumedOutages {
    pub(super) fn new(duration: Duration) -> Self {
        Self { duration, topics: BTreeMap::new() }
    }

    /// Counts a record's first unclassified error or timeout. `handled_in_batch` records of its split batch have
    /// succeeded directly before it. `key` is given only with key ordering.
    pub(super) fn on_first_failure(&mut self, topic: &Topic, key: Option<KeyId>, handled_in_batch: usize) {
        if handled_in_batch >= SUCCESSES_IN_BATCH {
            return;
        }
        let failures = self.topics.entry(topic.clone()).or_default();
        let is_bad_key = key.is_some_and(|key| failures.on_key_failed(key));
        if is_bad_key {
            return;
        }
        if failures.successes_in_a_row < SUCCESSES_BEFORE_BAD_RECORD {
            failures.failed_records += 1;
        }
        failures.successes_in_a_row = 0;
    }

    /// Counts handled records. Returns true if they end an assumed outage.
    pub(super) fn on_handled(&mut self, topic: &Topic, key: Option<KeyId>, records: usize, now: Instant) -> bool {
        let Some(failures) = self.topics.get_mut(topic) else { return false };
        if let Some(key) = key {
            failures.failing_keys.remove(&key);
        }
        if failures.failed_records == 0 {
            return false;
        }
        failures.successes_in_a_row += records;
        if failures.successes_in_a_row < SUCCESSES_IN_A_ROW {
            return false;
        }

        let was_assumed = failures.is_outage_assumed(now);
        if was_assumed {
            failures.last_end = Some(now);
        }
        failures.failed_records = 0;
        failures.successes_in_a_row = 0;
        failures.deadline = None;
        failures.resets += 1;
        was_assumed
    }

    pub(super) fn is_assumed(&self, topic: &Topic, now: Instant) -> bool {
        self.topics.get(topic).is_some_and(|failures| failures.is_outage_assumed(now))
    }

    /// If an outage is assumed, starts its clock unless that runs already, and returns when the assumption expires.
    pub(super) fn begin_wait(&mut self, topic: &Topic, now: Instant) -> Option<Instant> {
        let failures = self.topics.get_mut(topic).filter(|failures| failures.is_outage_assumed(now))?;
        Some(*failures.deadline.get_or_insert(now + self.duration))
    }

    pub(super) fn has_ended_since(&self, topic: &Topic, time: Instant) -> bool {
        self.topics.get(topic).is_some_and(|failures| failures.last_end > Some(time))
    }

    /// Forgets the topics that the run no longer reads.
    pub(super) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.topics.retain(|topic, _| is_read(topic));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(300);

    /// Reports calls: `x` is a record's first failure, and `.` a success.
    fn report(outages: &mut AssumedOutages, topic: &Topic, calls: &str, now: Instant) {
        for call in calls.chars() {
            if call == 'x' {
                outages.on_first_failure(topic, None, 0);
            } else {
                outages.on_handled(topic, None, 1, now);
            }
        }
    }

    #[test]
    fn six_failed_records_make_the_run_assume_an_outage_of_their_topic() {
        let [topic, other] = ["t", "u"].map(|name| Topic::new(name).unwrap());
        for (calls, expected) in [
            ("xxxxx", false),
            ("xxxxxx", true),
            ("............xxxxxx", true),
            ("x..x..x..x..x..x", true),
            ("x...x...x...x...x...x...x", false),
            ("xxxxx.........x", false),
            ("xxxxx.........xx", true),
            ("xxxxx..........xxxxx", false),
            ("xxxxxx.........x.........", true),
            ("xxxxxx..........", false),
        ] {
            let mut outages = AssumedOutages::new(LIMIT);
            let now = Instant::now();
            report(&mut outages, &topic, calls, now);
            report(&mut outages, &other, "x..........", now);
            assert_eq!(
                (outages.is_assumed(&topic, now), outages.is_assumed(&other, now)),
                (expected, false),
                "{calls}"
            );
        }
    }

    #[test]
    fn a_key_that_has_failed_while_others_succeeded_counts_again_only_after_a_success_of_its_own() {
        let mut outages = AssumedOutages::new(LIMIT);
        let topic = Topic::new("t").unwrap();
        let now = Instant::now();
        let key = Some(KeyId { partition: 0, lane: 7 });
        let fail_six = |outages: &mut AssumedOutages| {
            for _ in 0..6 {
                outages.on_first_failure(&topic, key, 0);
            }
            outages.is_assumed(&topic, now)
        };
        assert!(fail_six(&mut outages), "it may be the topic's only key");
        report(&mut outages, &topic, "..........", now);
        assert!(!fail_six(&mut outages));
        outages.on_handled(&topic, key, 1, now);
        assert!(fail_six(&mut outages));
    }

    #[test]
    fn the_clock_runs_from_the_first_wait_until_ten_successes_reset_it() {
        let mut outages = AssumedOutages::new(LIMIT);
        let topic = Topic::new("t").unwrap();
        let start = Instant::now();
        report(&mut outages, &topic, "xxxxxx", start);
        let [first_wait, end] = [start + 2 * LIMIT, start + 3 * LIMIT];
        assert_eq!(outages.begin_wait(&topic, first_wait), Some(end));
        assert_eq!(outages.begin_wait(&topic, first_wait + LIMIT / 2), Some(end));

        report(&mut outages, &topic, "xxxxxx", end);
        assert_eq!(outages.begin_wait(&topic, end), None);
        assert!(!outages.on_handled(&topic, None, 10, end), "the assumption had expired");
        report(&mut outages, &topic, "xxxxxx", end);
        assert_eq!(outages.begin_wait(&topic, end), Some(end + LIMIT));
        assert!(outages.on_handled(&topic, None, 10, end) && outages.has_ended_since(&topic, first_wait));
    }
}
