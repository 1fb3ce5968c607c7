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

use rustc_hash::FxHashMap;
use tokio::time::Instant;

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

/// One topic's count of failed records. It stays at 0 without `assume_outage_for`.
#[derive(Default)]
pub(super) struct FailedRecords {
    count: usize,
    /// Counted only while `count` is not 0.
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

impl FailedRecords {
    pub(super) fn is_outage_assumed(&self, now: Instant) -> bool {
        self.count >= FAILED_RECORDS && self.deadline.is_none_or(|deadline| now < deadline)
    }

    pub(super) fn has_outage_ended_since(&self, time: Instant) -> bool {
        self.last_end > Some(time)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Notes that a record waits for the assumed outage until this time.
    pub(super) fn on_wait(&mut self, until: Instant) {
        self.deadline = Some(until);
    }

    /// Notes a failure of this key. Returns true if the key has kept failing while the topic's other keys succeeded.
    fn on_key_failed(&mut self, key: KeyId) -> bool {
        if self.failing_keys.len() >= MAX_FAILING_KEYS {
            self.failing_keys.clear();
        }
        let resets_at_first_failure = *self.failing_keys.entry(key).or_insert(self.resets);
        resets_at_first_failure < self.resets
    }

    /// Counts a record's first unclassified error or timeout. `handled_in_batch` records of its split batch have
    /// succeeded directly before it. `key` is given only with key ordering.
    pub(super) fn on_first_failure(&mut self, key: Option<KeyId>, handled_in_batch: usize) {
        if handled_in_batch >= SUCCESSES_IN_BATCH {
            return;
        }
        let is_bad_key = key.is_some_and(|key| self.on_key_failed(key));
        if is_bad_key {
            return;
        }
        if self.successes_in_a_row < SUCCESSES_BEFORE_BAD_RECORD {
            self.count += 1;
        }
        self.successes_in_a_row = 0;
    }

    /// Counts handled records. Returns true if they end an assumed outage.
    pub(super) fn on_handled(&mut self, key: Option<KeyId>, records: usize, now: Instant) -> bool {
        if let Some(key) = key {
            self.failing_keys.remove(&key);
        }
        if self.count == 0 {
            return false;
        }
        self.successes_in_a_row += records;
        if self.successes_in_a_row < SUCCESSES_IN_A_ROW {
            return false;
        }

        let was_assumed = self.is_outage_assumed(now);
        if was_assumed {
            self.last_end = Some(now);
        }
        self.count = 0;
        self.successes_in_a_row = 0;
        self.deadline = None;
        self.resets += 1;
        was_assumed
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Duration;

    use super::*;

    /// Reports calls: `x` is a record's first failure, and `.` a success.
    fn report(failed: &mut FailedRecords, calls: &str, now: Instant) {
        for call in calls.chars() {
            if call == 'x' {
                failed.on_first_failure(None, 0);
            } else {
                failed.on_handled(None, 1, now);
            }
        }
    }

    #[test]
    fn six_failed_records_make_the_run_assume_an_outage_of_their_topic() {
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
            let mut failed = FailedRecords::default();
            let now = Instant::now();
            report(&mut failed, calls, now);
            assert_eq!(failed.is_outage_assumed(now), expected, "{calls}");
        }
    }

    #[test]
    fn a_key_that_has_failed_while_others_succeeded_counts_again_only_after_a_success_of_its_own() {
        let mut failed = FailedRecords::default();
        let now = Instant::now();
        let key = Some(KeyId { partition: 0, lane: 7 });
        let fail_six = |failed: &mut FailedRecords| {
            for _ in 0..6 {
                failed.on_first_failure(key, 0);
            }
            failed.is_outage_assumed(now)
        };
        assert!(fail_six(&mut failed), "it may be the topic's only key");
        report(&mut failed, "..........", now);
        assert!(!fail_six(&mut failed));
        failed.on_handled(key, 1, now);
        assert!(fail_six(&mut failed));
    }

    #[test]
    fn the_clock_runs_from_the_first_wait_until_ten_successes_reset_it() {
        let mut failed = FailedRecords::default();
        let start = Instant::now();
        let [first_wait, end] = [600, 900].map(|seconds| start + Duration::from_secs(seconds));
        report(&mut failed, "xxxxxx", start);
        assert!(failed.is_outage_assumed(first_wait) && failed.deadline().is_none());
        failed.on_wait(end);

        report(&mut failed, "xxxxxx", end);
        assert!(!failed.is_outage_assumed(end));
        assert!(!failed.on_handled(None, 10, end), "the assumption had expired");
        report(&mut failed, "xxxxxx", end);
        assert!(failed.is_outage_assumed(end) && failed.deadline().is_none());
        assert!(failed.on_handled(None, 10, end) && failed.has_outage_ended_since(first_wait));
    }
}
