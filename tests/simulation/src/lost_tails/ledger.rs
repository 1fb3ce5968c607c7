//! The oracle for lost tails. Offsets are reused, so it identifies a record by the unique number in its value.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

struct Written {
    partition: u32,
    offset: u64,
    is_control: bool,
    /// The members that have processed the record.
    readers: BTreeSet<usize>,
}

impl Written {
    fn is_unprocessed(&self) -> bool {
        !self.is_control && self.readers.is_empty()
    }
}

/// One lost tail of a partition.
struct Loss {
    partition: u32,
    /// The ids of the lost records.
    records: Vec<usize>,
    offsets: Range<u64>,
    /// The number of records that had been written by then, in all partitions.
    written: usize,
    /// The members that have owned the partition since, until the records that reuse the offsets were processed.
    owners: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Every record ever written. Its index is its id.
    records: Vec<Written>,
    /// Per partition, the id of the record that the log now has at each offset.
    logs: BTreeMap<u32, Vec<usize>>,
    losses: Vec<Loss>,
    members: usize,
    pub(super) violation: Option<String>,
}

impl Ledger {
    pub(super) fn end(&self, partition: u32) -> u64 {
        self.logs.get(&partition).map_or(0, Vec::len) as u64
    }

    /// The highest end offset that the partition has ever had.
    pub(super) fn highest_end(&self, partition: u32) -> u64 {
        let losses = self.losses.iter().filter(|loss| loss.partition == partition);
        losses.map(|loss| loss.offsets.end).fold(self.end(partition), u64::max)
    }

    /// Returns the id of a new member.
    pub(super) fn add_member(&mut self) -> usize {
        self.members += 1;
        self.members
    }

    /// Appends a record, and returns its id.
    pub(super) fn write(&mut self, partition: u32, is_control: bool) -> usize {
        let id = self.records.len();
        self.records.push(Written { partition, offset: self.end(partition), is_control, readers: BTreeSet::new() });
        self.logs.entry(partition).or_default().push(id);
        id
    }

    /// Returns the id of the latest control record at this offset. Its value has none.
    pub(super) fn control_record(&self, partition: u32, offset: u64) -> usize {
        let is_match = |it: &Written| it.is_control && (it.partition, it.offset) == (partition, offset);
        self.records.iter().rposition(is_match).expect("a control record was written there")
    }

    pub(super) fn lose_tail(&mut self, partition: u32, end: u64) {
        let offsets = end..self.end(partition);
        let records = self.logs.entry(partition).or_default().drain(end as usize..).collect();
        self.losses.push(Loss { partition, records, offsets, written: self.records.len(), owners: BTreeSet::new() });
    }

    pub(super) fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    pub(super) fn on_owned(&mut self, member: usize, partition: u32) {
        for index in 0..self.losses.len() {
            let loss = &self.losses[index];
            if loss.partition == partition && !self.is_repaired(loss) {
                self.losses[index].owners.insert(member);
            }
        }
    }

    fn is_repaired(&self, loss: &Loss) -> bool {
        let log = &self.logs[&loss.partition];
        let reused = log.get(loss.offsets.start as usize..loss.offsets.end as usize);
        reused.is_some_and(|ids| !ids.iter().any(|id| self.records[*id].is_unprocessed()))
    }

    pub(super) fn on_processed(&mut self, member: usize, partition: u32, offset: u64, id: usize) {
        self.on_owned(member, partition);
        let record = &mut self.records[id];
        record.readers.insert(member);
        if (record.partition, record.offset) != (partition, offset) {
            self.violation.get_or_insert(format!("record {id} was delivered at {partition}:{offset}"));
        }
    }

    /// Whether no consumer could have known of this record: it reuses the offset of a lost record that was processed,
    /// and the partition changed hands before the loss was repaired. Brokers cannot lower a committed offset, so the
    /// next owner may start after it.
    fn is_excused(&self, id: usize) -> bool {
        let Written { partition, offset, .. } = self.records[id];
        self.losses.iter().filter(|loss| loss.partition == partition && loss.written <= id).any(|loss| {
            let lost = loss.records.iter().map(|id| &self.records[*id]);
            let last_read = lost.rev().find(|record| !record.readers.is_empty());
            last_read.is_some_and(|last| offset <= last.offset && last.readers.union(&loss.owners).count() > 1)
        })
    }

    fn unprocessed(&self) -> impl Iterator<Item = usize> {
        self.logs.values().flatten().copied().filter(|id| self.records[*id].is_unprocessed())
    }

    /// Describes the first record of the logs that must still be processed.
    pub(super) fn missing(&self) -> Option<String> {
        let id = self.unprocessed().find(|id| !self.is_excused(*id))?;
        let Written { partition, offset, .. } = self.records[id];
        Some(format!("record {id} at {partition}:{offset} was never processed"))
    }

    /// Counts the records that reuse the offset of a processed record: those that were processed, and the others.
    pub(super) fn reused(&self) -> (u64, u64) {
        let read = self.losses.iter().flat_map(|loss| &loss.records).map(|id| &self.records[*id]);
        let read: BTreeSet<_> = read.filter(|it| !it.readers.is_empty()).map(|it| (it.partition, it.offset)).collect();
        let current = self.logs.values().flatten().map(|id| &self.records[*id]);
        let processed = current.filter(|it| !it.readers.is_empty() && read.contains(&(it.partition, it.offset)));
        (processed.count() as u64, self.unprocessed().count() as u64)
    }
}
