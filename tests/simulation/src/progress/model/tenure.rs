//! One member's work on one partition during one assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Delivery, duties::Duties, log::Log};
use crate::progress::violation::Fault;

/// A record that the application is working on.
pub(super) struct Open {
    /// The serial number of its latest delivery.
    pub(super) serial: u64,
    /// The fault of a graceful handover that does not wait for this record, if it has to.
    pub(super) awaited: Option<Fault>,
}

#[derive(Default)]
pub(super) struct Tenure {
    pub(super) assignment: u64,
    /// Every record that was delivered.
    pub(super) delivered: BTreeSet<u64>,
    pub(super) open: BTreeMap<u64, Open>,
    pub(super) duties: Duties,
    /// The records whose latest delivery was finished.
    pub(super) done: BTreeSet<u64>,
    /// The records that a seek has passed, and that no longer hold up a commit.
    pub(super) passed: BTreeSet<u64>,
    /// The failed records that the application has skipped with `ack`.
    pub(super) dismissed: BTreeSet<u64>,
    /// The highest record that a handler has received since the run began or since the last seek.
    pub(super) highest_started: Option<u64>,
    /// The lowest offset that delivery has gone back to. It may be below the committed offset.
    lowest_rewind: Option<u64>,
    /// For each `nack` and seek: the serial number of the last delivery before it, and the offset that it went to.
    voids: Vec<(u64, u64)>,
}

impl Tenure {
    pub(super) fn new(assignment: u64) -> Self {
        Self { assignment, ..Self::default() }
    }

    pub(super) fn deliver(&mut self, delivery: Delivery, awaited: Option<Fault>, log: &Log) {
        let Delivery { offset, serial, .. } = delivery;
        if offset < log.committed {
            self.note_rewind(offset);
        }
        self.delivered.insert(offset);
        self.done.remove(&offset);
        self.passed.remove(&offset);
        self.open.insert(offset, Open { serial, awaited });
    }

    /// Only the latest delivery of a record is certain to be committed, and only if a handover waits for it.
    pub(super) fn finish(&mut self, delivery: Delivery) {
        let open = self.open.remove(&delivery.offset);
        if open.is_some_and(|open| open.serial == delivery.serial && open.awaited.is_some()) {
            self.done.insert(delivery.offset);
        }
    }

    /// A handover need no longer wait for these records.
    pub(super) fn release(&mut self, offsets: Range<u64>) {
        for (_, open) in self.open.range_mut(offsets) {
            open.awaited = None;
        }
    }

    /// The records from `offset` on will be delivered again.
    pub(super) fn rewind(&mut self, offset: u64) {
        self.note_rewind(offset);
        self.duties.rewind(offset);
        self.open.split_off(&offset);
        self.done.split_off(&offset);
        self.passed.split_off(&offset);
        self.dismissed.split_off(&offset);
    }

    /// Delivery goes back to the first unfinished record.
    pub(super) fn restart(&mut self, log: &Log) {
        if let Some(first) = self.first_unfinished(log) {
            self.done.split_off(&first);
            self.passed.split_off(&first);
        }
        self.open.clear();
        self.highest_started = None;
    }

    pub(super) fn nack(&mut self, offset: u64, last_serial: u64) {
        self.rewind(offset);
        self.duties.retract(offset);
        self.void(offset, last_serial);
    }

    pub(super) fn void(&mut self, offset: u64, last_serial: u64) {
        self.voids.push((last_serial, offset));
    }

    /// The lowest offset that a `nack` or a seek has gone back to since a delivery. Older copies from there on do not count.
    pub(super) fn void_from(&self, delivery: Delivery) -> u64 {
        let later = self.voids.iter().filter(|(last_serial, _)| delivery.serial <= *last_serial);
        later.map(|(_, offset)| *offset).min().unwrap_or(u64::MAX)
    }

    pub(super) fn first_unfinished(&self, log: &Log) -> Option<u64> {
        let from = self.lowest_rewind.map_or(log.committed, |offset| offset.min(log.committed));
        log.records.range(from..).copied().find(|offset| !self.done.contains(offset) && !self.passed.contains(offset))
    }

    fn note_rewind(&mut self, offset: u64) {
        self.lowest_rewind = Some(self.lowest_rewind.map_or(offset, |lowest| lowest.min(offset)));
    }
}
