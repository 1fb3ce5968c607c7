//! The ledger of produced and processed records.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::lines::Run;
use crate::ranges::Ranges;

/// A record that arrived out of order, after an unprocessed gap, or under an ended assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Disorder {
    member: u64,
    partition: u32,
    assignment: u64,
    /// The member's previous assignment and position.
    before: (u64, u64),
    /// The offset that it processed next.
    then: u64,
}

impl fmt::Display for Disorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, partition, assignment, before: (old, next), then } = self;
        write!(
            f,
            "member {member} processed offset {then} of partition {partition} under assignment {assignment}, where {next} \
             was next under assignment {old}"
        )
    }
}

/// A partition's longest stall.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stall {
    pub(crate) lasted: Duration,
    /// When it ended, since the start.
    pub(crate) until: Duration,
}

#[derive(Debug, Default)]
struct Partition {
    produced: u64,
    processed: Ranges,
    last_new: Duration,
    stall: Stall,
}

/// Tracks produced and processed records.
#[derive(Debug)]
pub(crate) struct Ledger {
    partitions: Vec<Partition>,
    /// The assignment and next expected offset, by member and partition.
    reading: BTreeMap<(u64, u32), (u64, u64)>,
    duplicates: BTreeMap<&'static str, u64>,
}

impl Ledger {
    pub(crate) fn new(partitions: u32) -> Self {
        let partitions = (0..partitions).map(|_| Partition::default()).collect();
        Self { partitions, reading: BTreeMap::new(), duplicates: BTreeMap::new() }
    }

    /// A partition's log now ends here.
    pub(crate) fn produced(&mut self, partition: u32, end: u64) {
        if let Some(found) = self.partitions.get_mut(partition as usize) {
            found.produced = end;
        }
    }

    /// Records processed offsets, and attributes duplicates to `cause`.
    pub(crate) fn processed(
        &mut self,
        member: u64,
        assignment: u64,
        run: Run,
        now: Duration,
        cause: &'static str,
    ) -> Result<(), Disorder> {
        let Some(found) = self.partitions.get_mut(run.partition as usize) else { return Ok(()) };
        let before = self.reading.insert((member, run.partition), (assignment, run.to));
        // These logs have no gaps. A member may only skip ahead over records that were already processed.
        let follows = |next| run.from == next || (run.from > next && found.processed.has(next..run.from));
        let disorder = before.filter(|(old, next)| assignment < *old || (assignment == *old && !follows(*next)));
        let new = found.processed.add(run.from..run.to);
        let again = (run.to - run.from) - new;
        if again > 0 {
            *self.duplicates.entry(cause).or_default() += again;
        }
        if new > 0 {
            found.note_silence(now);
            found.last_new = now;
        }
        disorder.map_or(Ok(()), |before| {
            Err(Disorder { member, partition: run.partition, assignment, before, then: run.from })
        })
    }

    /// How many records were written.
    pub(crate) fn records(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.produced).sum()
    }

    /// How many times a record was processed again, by cause.
    pub(crate) fn duplicates(&self) -> &BTreeMap<&'static str, u64> {
        &self.duplicates
    }

    /// Unprocessed offsets by partition.
    pub(crate) fn missing(&self) -> BTreeMap<u32, Vec<Range<u64>>> {
        let missing =
            (0..).zip(&self.partitions).map(|(number, found)| (number, found.processed.missing(found.produced)));
        missing.filter(|(_, missing)| !missing.is_empty()).collect()
    }

    /// The processed end offset of each partition where it exceeds the log's end.
    pub(crate) fn never_produced(&self) -> BTreeMap<u32, u64> {
        let ends = (0..).zip(&self.partitions).map(|(number, found)| (number, found.processed.end(), found.produced));
        ends.filter(|(_, end, produced)| end > produced).map(|(number, end, _)| (number, end)).collect()
    }

    /// The ends of the logs, by partition.
    pub(crate) fn ends(&self) -> BTreeMap<u32, u64> {
        (0..).zip(self.partitions.iter().map(|partition| partition.produced)).collect()
    }

    /// Each partition's longest stall, including a current one.
    pub(crate) fn stalls(&self, now: Duration) -> Vec<Stall> {
        self.partitions.iter().map(|partition| partition.stall(now)).collect()
    }

    /// The current stall of each partition that has unprocessed records.
    pub(crate) fn stalled_for(&self, now: Duration) -> BTreeMap<u32, Duration> {
        let waiting = (0..).zip(&self.partitions).filter(|(_, found)| found.is_behind());
        waiting.map(|(number, found)| (number, now.saturating_sub(found.last_new))).collect()
    }
}

impl Partition {
    fn is_behind(&self) -> bool {
        !self.processed.missing(self.produced).is_empty()
    }

    fn note_silence(&mut self, now: Duration) {
        let lasted = now.saturating_sub(self.last_new);
        if lasted > self.stall.lasted {
            self.stall = Stall { lasted, until: now };
        }
    }

    fn stall(&self, now: Duration) -> Stall {
        let lasting = now.saturating_sub(self.last_new);
        if self.is_behind() && lasting > self.stall.lasted {
            return Stall { lasted: lasting, until: now };
        }
        self.stall
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn second(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn run(from: u64, to: u64) -> Run {
        Run { partition: 0, from, to }
    }

    #[test]
    fn missing_and_duplicate_records_are_counted() {
        let mut ledger = Ledger::new(2);
        ledger.produced(0, 10);
        ledger.produced(1, 5);
        ledger.processed(1, 1, run(0, 4), second(1), "none").unwrap();
        ledger.processed(2, 2, run(2, 8), second(2), "kill_broker").unwrap();
        assert_eq!(ledger.missing(), BTreeMap::from([(0, vec![8..10]), (1, vec![0..5])]));
        assert_eq!(ledger.duplicates(), &BTreeMap::from([("kill_broker", 2)]));
        assert_eq!(ledger.records(), 15);
        ledger.processed(2, 2, run(8, 10), second(2), "none").unwrap();
        ledger.processed(2, 2, Run { partition: 1, from: 0, to: 5 }, second(2), "none").unwrap();
        assert!(ledger.missing().is_empty() && ledger.never_produced().is_empty());
    }

    #[test]
    fn records_that_were_never_produced_are_detected() {
        let mut ledger = Ledger::new(1);
        ledger.produced(0, 3);
        ledger.processed(1, 1, run(0, 4), second(1), "none").unwrap();
        assert_eq!(ledger.never_produced(), BTreeMap::from([(0, 4)]));
    }

    #[test]
    fn within_an_assignment_each_record_follows_the_one_before() {
        for (from, to) in [(3, 6), (4, 6), (6, 8)] {
            let mut ledger = Ledger::new(1);
            ledger.processed(1, 7, run(0, 5), second(1), "none").unwrap();
            let disorder = ledger.processed(1, 7, run(from, to), second(1), "none").unwrap_err();
            assert_eq!((disorder.before, disorder.then), ((7, 5), from));
        }
        let mut ledger = Ledger::new(1);
        ledger.processed(1, 7, run(0, 5), second(1), "none").unwrap();
        ledger.processed(1, 7, run(5, 6), second(1), "none").unwrap();
    }

    #[test]
    fn already_processed_records_may_be_skipped() {
        let mut ledger = Ledger::new(1);
        ledger.processed(1, 6, run(0, 9), second(1), "none").unwrap();
        ledger.processed(2, 7, run(3, 5), second(1), "none").unwrap();
        ledger.processed(2, 7, run(9, 10), second(1), "none").unwrap();
        ledger.processed(2, 7, run(12, 13), second(1), "none").expect_err("10 and 11 are unprocessed");
    }

    #[test]
    fn a_new_assignment_may_begin_anywhere_and_an_older_one_never_comes_back() {
        let mut ledger = Ledger::new(1);
        ledger.processed(1, 7, run(0, 5), second(1), "none").unwrap();
        ledger.processed(2, 3, run(2, 9), second(1), "none").unwrap();
        ledger.processed(1, 8, run(3, 5), second(1), "none").unwrap();
        let disorder = ledger.processed(1, 7, run(5, 6), second(1), "none").unwrap_err();
        assert_eq!((disorder.before, disorder.assignment), ((8, 5), 7));
    }

    #[test]
    fn only_new_records_end_a_stall() {
        let mut ledger = Ledger::new(1);
        ledger.produced(0, 10);
        ledger.processed(1, 1, run(0, 2), second(3), "none").unwrap();
        ledger.processed(2, 2, run(0, 2), second(9), "none").unwrap();
        ledger.processed(2, 2, run(2, 4), second(10), "none").unwrap();
        assert_eq!(ledger.stalls(second(11)), [Stall { lasted: second(7), until: second(10) }]);
        assert_eq!(ledger.stalled_for(second(30)), BTreeMap::from([(0, second(20))]));
        assert_eq!(ledger.stalls(second(30)), [Stall { lasted: second(20), until: second(30) }]);
        ledger.processed(2, 2, run(4, 10), second(31), "none").unwrap();
        assert!(ledger.stalled_for(second(90)).is_empty(), "a caught-up partition is not stalled");
        assert_eq!(ledger.stalls(second(90)), [Stall { lasted: second(21), until: second(31) }]);
    }
}
