//! The records of one tenure that the application must still pass to `ack` or `commit`, in the default and manual modes.

use std::collections::{BTreeMap, BTreeSet};

use super::Delivery;

#[derive(Default)]
pub(super) struct Duties {
    /// The unfinished records, each with the serial number of its latest delivery.
    unfinished: BTreeMap<u64, u64>,
    /// The records of which the application has finished an outdated copy. That may count for the latest one too.
    doubtful: BTreeSet<u64>,
    /// The records that were passed to a commit since their latest delivery. Any later commit may cover them.
    named: BTreeSet<u64>,
    /// Those of them that delivery has not gone back to, and which must therefore not be delivered again.
    retired: BTreeSet<u64>,
}

impl Duties {
    /// Returns false if the record should not have been delivered again.
    pub(super) fn deliver(&mut self, delivery: Delivery) -> bool {
        self.unfinished.insert(delivery.offset, delivery.serial);
        self.named.remove(&delivery.offset);
        !self.retired.remove(&delivery.offset)
    }

    /// A run takes over the unfinished records. A named one stays finished until a handler receives it again.
    pub(super) fn begin_run(&mut self) {
        *self = Self { named: std::mem::take(&mut self.named), ..Self::default() };
    }

    pub(super) fn deliver_to_handler(&mut self, offset: u64) {
        self.named.remove(&offset);
    }

    pub(super) fn is_unfinished(&self, delivery: Delivery) -> bool {
        self.unfinished.get(&delivery.offset) == Some(&delivery.serial)
    }

    pub(super) fn finish(&mut self, delivery: Delivery) {
        if self.is_unfinished(delivery) {
            self.unfinished.remove(&delivery.offset);
            self.doubtful.remove(&delivery.offset);
        } else {
            self.doubtful.insert(delivery.offset);
        }
    }

    /// The application passes a record to a commit.
    pub(super) fn name(&mut self, delivery: Delivery) {
        if self.is_unfinished(delivery) {
            self.retired.insert(delivery.offset);
        }
        self.named.insert(delivery.offset);
        self.finish(delivery);
    }

    /// The application commits an offset, which stands for these records before it.
    pub(super) fn name_before(&mut self, next: u64, records: impl Iterator<Item = u64>) {
        self.named.extend(records);
        self.waive_before(next);
    }

    pub(super) fn named_before(&self, next: u64) -> impl Iterator<Item = u64> {
        self.named.range(..next).copied()
    }

    /// The records before this offset need no longer be finished.
    pub(super) fn waive_before(&mut self, offset: u64) {
        self.unfinished = self.unfinished.split_off(&offset);
    }

    /// The records from `offset` on will be delivered again.
    pub(super) fn rewind(&mut self, offset: u64) {
        self.unfinished.split_off(&offset);
        self.retired.split_off(&offset);
    }

    /// The application rolls back the records from `offset` on.
    pub(super) fn retract(&mut self, offset: u64) {
        self.named.split_off(&offset);
    }

    /// The records that the consumer may regard as unfinished.
    pub(super) fn possibly_unfinished(&self) -> impl Iterator<Item = u64> {
        self.unfinished.keys().copied()
    }

    /// The first record that the consumer must regard as unfinished. It may have learned that the group has committed
    /// the earlier ones.
    pub(super) fn first_certainly_unfinished(&self, committed: u64) -> Option<u64> {
        self.unfinished.range(committed..).map(|(offset, _)| *offset).find(|offset| !self.doubtful.contains(offset))
    }
}
