//! The oracle's model of a partition: its records and their processing state.

use std::fmt;

use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecordState {
    Open,
    Processed,
    /// Need not be processed, because of a seek or retention.
    Excused,
    /// Invisible to consumers.
    Hidden,
}

#[derive(Debug, Default)]
pub(super) struct Log {
    records: Vec<RecordState>,
    earliest: u64,
    /// The log's start offset after each truncation.
    forgotten: Vec<u64>,
    /// Below this everything is processed, excused or hidden.
    prefix: u64,
    committed: u64,
    /// Whether the group has stored an offset, which may be 0.
    has_start: bool,
    /// The history of committed offsets.
    commits: Vec<(Instant, u64)>,
    /// The highest seek target.
    sought: u64,
}

impl Log {
    pub(super) fn earliest(&self) -> u64 {
        self.earliest
    }

    pub(super) fn write(&mut self, count: u64, visible: bool) {
        let fate = if visible { RecordState::Open } else { RecordState::Hidden };
        self.records.extend((0..count).map(|_| fate));
        self.advance();
    }

    pub(super) fn end(&self) -> u64 {
        self.records.len() as u64
    }

    pub(super) fn forget(&mut self, earliest: u64) {
        self.earliest = self.earliest.max(earliest);
        self.forgotten.push(earliest);
        self.excuse(0, earliest);
    }

    pub(super) fn process(&mut self, offset: u64) {
        if let Some(record) = self.records.get_mut(offset as usize).filter(|record| **record == RecordState::Open) {
            *record = RecordState::Processed;
        }
        self.advance();
    }

    pub(super) fn excuse(&mut self, from: u64, to: u64) {
        let to = to.min(self.end()) as usize;
        if let Some(records) = self.records.get_mut(from as usize..to) {
            records
                .iter_mut()
                .filter(|record| **record == RecordState::Open)
                .for_each(|record| *record = RecordState::Excused);
        }
        self.advance();
    }

    /// Records a seek. Records in progress at that moment need not be committed.
    pub(super) fn leave_behind(&mut self, from: u64, to: u64) {
        if to >= from {
            self.sought = self.sought.max(to);
        }
    }

    fn advance(&mut self) {
        while self.records.get(self.prefix as usize).is_some_and(|record| *record != RecordState::Open) {
            self.prefix += 1;
        }
    }

    pub(super) fn is_visible(&self, offset: u64) -> bool {
        self.records.get(offset as usize).is_some_and(|record| *record != RecordState::Hidden)
    }

    /// Whether `offset` may follow position `next`: the records between are invisible, or had been truncated when it was fetched.
    pub(super) fn follows(&self, next: u64, offset: u64) -> bool {
        let first = |from: u64| (from..self.end()).find(|offset| self.is_visible(*offset));
        first(next) == Some(offset)
            || self.forgotten.iter().any(|earliest| *earliest > next && first(*earliest) == Some(offset))
    }

    /// Whether `offset` is a valid first record for a member that fetched the committed offset after `since`.
    pub(super) fn begins(&self, since: Instant, offset: u64) -> bool {
        let later = self.commits.partition_point(|(at, _)| *at < since);
        let before = later.checked_sub(1).map_or(0, |last| self.commits[last].1);
        self.follows(before, offset)
            || self.commits[later..].iter().any(|(_, committed)| self.follows(*committed, offset))
    }

    /// Checks an offset as it is sent. With `latest`, the first commit excuses earlier records.
    pub(super) fn may_commit(&mut self, offset: u64, latest: bool) -> Result<(), String> {
        if latest && !self.has_start {
            self.excuse(0, offset);
        }
        if offset > self.prefix {
            return Err(format!("{self}"));
        }
        Ok(())
    }

    pub(super) fn commit(&mut self, offset: u64, latest: bool) -> Result<(), String> {
        if offset < self.committed {
            return Err(format!("{} was committed", self.committed));
        }
        self.may_commit(offset, latest)?;
        if offset > self.committed {
            self.commits.push((Instant::now(), offset));
        }
        self.committed = offset;
        self.has_start = true;
        Ok(())
    }

    pub(super) fn is_committed(&self, offset: u64) -> bool {
        offset < self.committed
    }

    pub(super) fn is_processed(&self) -> bool {
        self.prefix == self.end()
    }

    pub(super) fn is_settled(&self) -> bool {
        let open = |record: &RecordState| matches!(record, RecordState::Open | RecordState::Processed);
        // Truncated records cannot be redelivered, so they may stay uncommitted.
        let from = self.committed.max(self.earliest).max(self.sought);
        self.is_processed() && !self.records.iter().skip(from as usize).any(open)
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "is processed up to {} of {}, kept from {} and committed up to {}",
            self.prefix,
            self.end(),
            self.earliest,
            self.committed
        )
    }
}
