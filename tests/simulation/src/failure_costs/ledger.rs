//! Derives an incident's costs from the service's calls.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::setup::{ONSET, Setup};

/// The result of one measurement.
#[derive(Debug, Clone, Default)]
pub struct Costs {
    /// Distinct records.
    pub handled: u64,
    /// Those that were handled after the first two seconds, before which many incidents have not begun, and before the repair.
    pub handled_after_onset: u64,
    /// Records that were handled again.
    pub duplicates: u64,
    /// Over the whole time.
    pub failed_calls: u64,
    /// The rate of the calls that the incident failed, in the last quarter of the time before the repair or the end.
    pub late_failed_calls_per_second: f64,
    /// Records in the dead-letter topic.
    pub letters: u64,
    /// The dead letters whose records are not bad.
    pub good_letters: u64,
    /// The longest time before the repair in which a partition had failed records, and made no call to the dependency.
    pub longest_pause: Duration,
    /// The longest such time in which no partition called the dependency.
    pub longest_silence: Duration,
    /// The time from the repair to the first call of a failed record that finds the dependency working.
    pub resumption: Option<Duration>,
    /// The time from the repair to the last such call. It is `None` if a record has neither had one nor been given up.
    pub recovery: Option<Duration>,
    /// How long the oldest member was not ready, after its first second.
    pub unready: Duration,
}

/// How a call ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Success,
    /// A bad record or a reset, which no repair prevents.
    Noise,
    Incident,
}

/// The records that the incident has failed and that have not reached the dependency since, and the calls that it has failed meanwhile.
#[derive(Clone, Default)]
struct Outage {
    records: BTreeSet<u64>,
    calls: Vec<Range<Duration>>,
    /// Of the earlier times in which some records had failed.
    longest_gap: Duration,
}

impl Outage {
    fn on_failed(&mut self, records: &[u64], time: Range<Duration>) {
        self.records.extend(records);
        self.calls.push(time);
    }

    /// Returns true if the record had failed.
    fn on_reached(&mut self, record: u64, time: Duration) -> bool {
        let had_failed = self.records.remove(&record);
        if had_failed && self.records.is_empty() {
            self.longest_gap = self.longest_gap_until(time);
            self.calls.clear();
        }
        had_failed
    }

    /// The longest time in which records had failed, and no call was running.
    fn longest_gap_until(&self, end: Duration) -> Duration {
        let mut calls = self.calls.clone();
        calls.push(end..end);
        calls.sort_by_key(|call| call.start);
        let (mut longest, mut busy_until) = (self.longest_gap, calls[0].start);
        for call in calls {
            longest = longest.max(call.start.saturating_sub(busy_until));
            busy_until = busy_until.max(call.end);
        }
        longest
    }
}

/// Records are identified by their numbers, and times count from the service's start.
#[derive(Clone)]
pub(super) struct Ledger {
    setup: Setup,
    pub(super) costs: Costs,
    handled: BTreeSet<u64>,
    outage: Outage,
    by_partition: BTreeMap<u64, Outage>,
    last_recovery: Duration,
}

impl Ledger {
    pub(super) fn new(setup: Setup) -> Self {
        Self {
            setup,
            costs: Costs::default(),
            handled: BTreeSet::new(),
            outage: Outage::default(),
            by_partition: BTreeMap::new(),
            last_recovery: Duration::ZERO,
        }
    }

    fn partition_of(&mut self, record: u64) -> &mut Outage {
        self.by_partition.entry(record % self.setup.workload.all_partitions()).or_default()
    }

    fn incident_end(&self) -> Duration {
        self.setup.repair.unwrap_or(Duration::from_secs(self.setup.seconds.into()))
    }

    pub(super) fn on_call(&mut self, records: &[u64], time: Range<Duration>, ending: Ending) {
        self.costs.failed_calls += u64::from(ending != Ending::Success);
        if ending == Ending::Incident {
            return self.on_failed(records, time);
        }
        for &record in records {
            self.on_reached(record, time.end);
            if ending == Ending::Success {
                self.on_handled(record, time.end);
            }
        }
    }

    fn on_failed(&mut self, records: &[u64], time: Range<Duration>) {
        let end = self.incident_end();
        if end * 3 / 4 < time.end && time.end <= end {
            self.costs.late_failed_calls_per_second += 1.0 / (end / 4).as_secs_f64();
        }
        self.partition_of(records[0]).on_failed(records, time.clone());
        self.outage.on_failed(records, time);
    }

    /// Notes that a record's call has found the dependency working.
    fn on_reached(&mut self, record: u64, time: Duration) {
        let end = self.incident_end();
        if self.outage.on_reached(record, time.min(end)) {
            self.partition_of(record).on_reached(record, time.min(end));
            self.last_recovery = time.saturating_sub(end);
            self.costs.resumption.get_or_insert(self.last_recovery);
        }
    }

    fn on_handled(&mut self, record: u64, time: Duration) {
        if self.handled.insert(record) {
            self.costs.handled += 1;
            self.costs.handled_after_onset += u64::from((ONSET..=self.incident_end()).contains(&time));
        } else {
            self.costs.duplicates += 1;
        }
    }

    /// The costs so far, with these records in the dead-letter topic.
    pub(super) fn total(&self, letters: &[u64], is_bad: impl Fn(u64) -> bool) -> Costs {
        let end = self.incident_end();
        let has_recovered = self.outage.records.iter().all(|record| letters.contains(record));
        Costs {
            letters: letters.len() as u64,
            good_letters: letters.iter().filter(|record| !is_bad(**record)).count() as u64,
            longest_pause: self.by_partition.values().map(|it| it.longest_gap_until(end)).max().unwrap_or_default(),
            longest_silence: self.outage.longest_gap_until(end),
            recovery: has_recovered.then_some(self.last_recovery),
            ..self.costs.clone()
        }
    }
}
