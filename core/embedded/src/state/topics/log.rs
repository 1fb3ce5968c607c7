//! A partition's log, stored in wire format in large chunks.
//!
//! A read looks up two index positions and returns slices of the chunks. It decodes no record, and copies only from the
//! last chunk, which is still being appended to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use cursus_wire::batch::{self, Record, RecordBatch};
use cursus_wire::binary::record::Entry;
use cursus_wire::command::Isolation;
use cursus_wire::replication::replicated;

use super::layout::{Layout, Slices, to_entry, to_record};

/// The size at which a chunk becomes immutable, so that reads can share it without copying. It therefore also bounds
/// how much a read copies.
const CHUNK: usize = 1 << 20;

/// The positions of the records in one chunk.
#[derive(Debug, Default, Clone)]
struct Index {
    /// The offset of the first record.
    base: u64,
    /// The byte position of each record in the chunk. `u32` suffices because a chunk is far smaller than 4 GiB.
    starts: Vec<u32>,
    /// Each record's producer sequence number.
    sequences: Vec<u64>,
}

impl Index {
    fn end(&self) -> u64 {
        self.base + self.starts.len() as u64
    }

    /// Returns the byte range of the records with offsets `from..to` in this chunk, which is `length` bytes long. The
    /// chunk must contain all of those records.
    fn range(&self, from: u64, to: u64, length: usize) -> Range<usize> {
        let at = |offset: u64| self.starts.get((offset - self.base) as usize).map_or(length, |start| *start as usize);
        at(from)..at(to)
    }
}

/// Identifies a transaction by transactional id and producer epoch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransactionKey {
    pub(crate) id: String,
    pub(crate) epoch: i64,
}

/// A log's start offset and end offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) earliest: u64,
    pub(crate) end: u64,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Log {
    layout: Layout,
    /// The topic name, kept here because every encoded Wire v2 record contains its topic and partition.
    topic: String,
    partition: u32,
    earliest: u64,
    /// The offset that the high watermark does not pass, if a test holds it back.
    pub(crate) held_watermark: Option<u64>,
    /// The offsets that `read_committed` skips: control records, aborted records and those in `compacted`.
    hidden: BTreeSet<u64>,
    /// The offsets that compaction has removed, which every read skips.
    compacted: BTreeSet<u64>,
    /// The record offsets of each transaction that is neither committed nor aborted yet. `read_committed` stops at the
    /// lowest of them.
    undecided: BTreeMap<TransactionKey, Vec<u64>>,
    closed: Vec<(Index, Bytes)>,
    open: Index,
    tail: BytesMut,
}

impl Log {
    pub(crate) fn new(layout: Layout, topic: &str, partition: u32) -> Self {
        Self { layout, topic: topic.to_owned(), partition, ..Self::default() }
    }

    pub(crate) fn layout(&self) -> Layout {
        self.layout
    }

    /// Returns the first offset of the oldest open transaction, or the high watermark if that is lower.
    pub(crate) fn last_stable_offset(&self) -> u64 {
        self.undecided.values().filter_map(|offsets| offsets.first().copied()).fold(self.high_watermark(), u64::min)
    }

    pub(crate) fn high_watermark(&self) -> u64 {
        self.end().min(self.held_watermark.unwrap_or(u64::MAX))
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds { earliest: self.earliest, end: self.end() }
    }

    /// Fails with the log's bounds if `start` is out of range. A `read_committed` read may start past the end.
    pub(crate) fn check_range(&self, start: u64, isolation: Isolation) -> Result<(), Bounds> {
        let beyond = start > self.end() && isolation == Isolation::ReadUncommitted;
        if start < self.earliest || beyond { Err(self.bounds()) } else { Ok(()) }
    }

    /// Returns the log start offset, below which records have been deleted.
    pub(crate) fn earliest(&self) -> u64 {
        self.earliest
    }

    /// Returns the end offset, which the next appended record gets.
    pub(crate) fn end(&self) -> u64 {
        self.open.end()
    }

    /// Appends a record and returns the offset assigned to it. The record must satisfy [`cursus_wire::batch::fits`].
    pub(crate) fn append(&mut self, record: &Record<'_>) -> u64 {
        self.append_entry(to_entry(record))
    }

    /// Like [`Log::append`], for a record that may have Wire v2 fields.
    pub(crate) fn append_entry(&mut self, entry: Entry<'_>) -> u64 {
        let offset = self.end();
        self.open.sequences.push(entry.details.sequence.unwrap_or_default());
        self.open.starts.push(self.tail.len() as u32);
        self.layout.put_record(&mut self.tail, &self.topic, self.partition, &Entry { offset, ..entry });
        if self.tail.len() >= CHUNK {
            let next = Index { base: self.end(), ..Index::default() };
            let closed = std::mem::replace(&mut self.open, next);
            self.closed.push((closed, self.tail.split().freeze()));
        }
        offset
    }

    /// Appends a record of an open transaction. `read_committed` consumers cannot read it, or past it, until the
    /// transaction ends; see [`Log::decide`].
    pub(crate) fn append_undecided(&mut self, transaction: &TransactionKey, record: &Record<'_>) {
        let mut entry = to_entry(record);
        entry.details.transactional_id = Some(transaction.id.as_bytes());
        entry.details.transaction_state = Some(b"open");
        let offset = self.append_entry(entry);
        self.undecided.entry(transaction.clone()).or_default().push(offset);
    }

    /// Appends a record that `read_committed` consumers skip, such as a transaction's control record.
    pub(crate) fn append_hidden(&mut self, entry: Entry<'_>) {
        let offset = self.append_entry(entry);
        self.hidden.insert(offset);
    }

    /// Marks a transaction as committed, so that `read_committed` reads do not stop at its records.
    pub(crate) fn decide(&mut self, transaction: &TransactionKey) {
        self.undecided.remove(transaction);
    }

    /// Hides an aborted transaction's records from `read_committed` consumers.
    pub(crate) fn abort(&mut self, transaction: &TransactionKey) {
        if let Some(offsets) = self.undecided.remove(transaction) {
            self.hidden.extend(offsets);
        }
    }

    /// Deletes the records below `earliest`, which is capped at the end offset.
    pub(crate) fn truncate(&mut self, earliest: u64) {
        self.earliest = earliest.clamp(self.earliest, self.end());
        self.closed.retain(|(index, _)| index.end() > self.earliest);
        self.hidden = self.hidden.split_off(&self.earliest);
        self.compacted = self.compacted.split_off(&self.earliest);
    }

    /// Removes each record whose key a later one has. Records without a key, and those of transactions, are kept.
    pub(crate) fn compact(&mut self) {
        let mut latest = BTreeMap::new();
        for offset in self.earliest..self.last_stable_offset() {
            if let Some(key) = self.compaction_key(offset)
                && let Some(superseded) = latest.insert(key, offset)
            {
                self.compacted.insert(superseded);
                self.hidden.insert(superseded);
            }
        }
    }

    /// Returns a record's key, unless compaction ignores the record.
    fn compaction_key(&self, offset: u64) -> Option<Vec<u8>> {
        if self.hidden.contains(&offset) {
            return None;
        }
        let batch = self.decode(offset)?;
        let key = batch.record(0).key;
        let is_compactable = !key.is_empty() && batch.details(0).transactional_id.is_none();
        is_compactable.then(|| key.to_vec())
    }

    /// Returns a batch with the record at `offset`, unless that is too large for a frame.
    pub(super) fn decode(&self, offset: u64) -> Option<RecordBatch> {
        let slices = self.read_stored(offset, 1);
        let mut frame = self.layout.batch_head(&self.topic, self.partition, &slices).ok()?;
        frame.extend(slices.bytes);
        RecordBatch::parse(frame.freeze()).ok()
    }

    /// Replaces each record with a real follower's copy of it. If a copy would be too large, this changes nothing and
    /// fails with its offset.
    pub(crate) fn damage_binary_records(&mut self) -> Result<(), u64> {
        let mut copy = Self::new(self.layout, &self.topic, self.partition);
        copy.open.base = self.earliest;
        for offset in self.earliest..self.end() {
            let batch = self.decode(offset).ok_or(offset)?;
            let key = replicated(batch.record(0).key);
            let value = replicated(batch.record(0).value);

            let mut details = batch.details(0);
            let text_fields = [
                &mut details.producer_id,
                &mut details.event_type,
                &mut details.metadata,
                &mut details.event_id,
                &mut details.payload_digest,
            ];
            let damaged = text_fields.each_ref().map(|field| field.map(replicated));
            for (field, damaged) in text_fields.into_iter().zip(&damaged) {
                *field = damaged.as_deref();
            }

            let entry = Entry { offset, key: &key, value: &value, details };
            let short_fields_fit = batch::fits(&Record { value: &[], ..to_record(&entry) });
            if !short_fields_fit || value.len() > self.layout.frame_limit() {
                return Err(offset);
            }
            copy.append_entry(entry);
        }

        self.closed = copy.closed;
        self.open = copy.open;
        self.tail = copy.tail;
        Ok(())
    }

    /// Removes the records from `end` on, so that the next records reuse their offsets.
    pub(crate) fn lose_tail(&mut self, end: u64) {
        let end = end.clamp(self.earliest, self.end());
        while self.open.base > end
            && let Some((index, chunk)) = self.closed.pop()
        {
            self.open = index;
            self.tail = chunk.into();
        }

        let count = (end - self.open.base) as usize;
        self.tail.truncate(self.open.range(self.open.base, end, self.tail.len()).end);
        self.open.starts.truncate(count);
        self.open.sequences.truncate(count);
        self.hidden.retain(|offset| *offset < end);
        self.compacted.retain(|offset| *offset < end);
        for offsets in self.undecided.values_mut() {
            offsets.retain(|offset| *offset < end);
        }
    }

    /// Reads up to `limit` committed records, starting at `from`.
    pub(crate) fn read_committed(&self, from: u64, limit: u32) -> Slices {
        self.read_except(&self.hidden, from.max(self.earliest), self.last_stable_offset(), limit)
    }

    /// Reads at most `limit` records from the offsets in `range`. It looks at no more than `max_bytes` of the log,
    /// except that it always looks at the first record. With `read_committed`, if fewer than `limit` records are found,
    /// the result's `next` offset is past any trailing control records and aborted records.
    pub(crate) fn page(&self, range: Range<u64>, limit: u32, max_bytes: usize, isolation: Isolation) -> Slices {
        let mut from = range.start;
        while self.compacted.contains(&from) {
            from += 1;
        }
        let end = range.end.min(self.end_within(from, max_bytes).max(from.saturating_add(1)));

        if isolation == Isolation::ReadUncommitted {
            return self.read_except(&self.compacted, from, end, limit);
        }
        let end = end.min(self.last_stable_offset());
        let slices = self.read_except(&self.hidden, from, end, limit);
        if slices.count < limit { Slices { next: end.max(from), ..slices } } else { slices }
    }

    /// Returns the end offset (exclusive) of the records from offset `from` on that together fit into `bytes`.
    fn end_within(&self, from: u64, mut bytes: usize) -> u64 {
        let first = self.closed.partition_point(|(index, _)| index.end() <= from);
        let closed = self.closed[first..].iter().map(|(index, chunk)| (index, chunk.len()));
        for (index, length) in closed.chain([(&self.open, self.tail.len())]) {
            let rest = index.range(from.clamp(index.base, index.end()), index.end(), length);
            if rest.len() > bytes {
                let started = index.starts.partition_point(|start| *start as usize <= rest.start + bytes);
                return index.base + started as u64 - 1;
            }
            bytes -= rest.len();
        }
        self.end()
    }

    fn read_except(&self, skipped: &BTreeSet<u64>, from: u64, end: u64, limit: u32) -> Slices {
        let mut all = Slices { next: from, ..Slices::default() };
        if from >= end {
            return all;
        }
        // Read each stretch of consecutive records between the skipped ones.
        let mut start = from;
        for hidden in skipped.range(from..end).copied().chain([end]) {
            let wanted = limit - all.count;
            if wanted == 0 {
                break;
            }
            let run = u32::try_from(hidden - start).unwrap_or(u32::MAX).min(wanted);
            all.extend(self.read_stored(start, run));
            start = hidden + 1;
        }
        all
    }

    /// Reads up to `limit` records, starting at `from`, whatever their transactions' outcome.
    pub(crate) fn read(&self, from: u64, limit: u32) -> Slices {
        self.read_except(&self.compacted, from.max(self.earliest), self.end(), limit)
    }

    fn read_stored(&self, from: u64, limit: u32) -> Slices {
        let from = from.max(self.earliest);
        let to = self.end().min(from.saturating_add(u64::from(limit)));
        if from >= to {
            return Slices { next: from, ..Slices::default() };
        }

        let mut slices = Slices { count: (to - from) as u32, next: to, ..Slices::default() };
        let first = self.closed.partition_point(|(index, _)| index.end() <= from);
        for (index, chunk) in self.closed[first..].iter().take_while(|(index, _)| index.base < to) {
            let range = index.range(from.max(index.base), to.min(index.end()), chunk.len());
            slices.bytes.push(chunk.slice(range));
        }
        if self.open.base < to {
            let range = self.open.range(from.max(self.open.base), to, self.tail.len());
            slices.bytes.push(Bytes::copy_from_slice(&self.tail[range]));
        }
        slices.sequences = (self.sequence(from), self.sequence(to - 1));
        slices
    }

    /// Returns the offset of the record that a producer wrote with this epoch and sequence number, if the log has it.
    pub(crate) fn find_produced(&self, producer: &[u8], epoch: i64, sequence: u64) -> Option<u64> {
        let is_from_producer = |batch: RecordBatch| {
            let record = batch.record(0);
            record.producer_id == producer && record.epoch == epoch
        };
        (self.earliest..self.end())
            .rev()
            .filter(|offset| self.sequence(*offset) == sequence && !self.compacted.contains(offset))
            .find(|offset| self.decode(*offset).is_some_and(is_from_producer))
    }

    /// The sequence number of the record at `offset`.
    fn sequence(&self, offset: u64) -> u64 {
        let closed = self.closed.get(self.closed.partition_point(|(index, _)| index.end() <= offset));
        let index = closed.map_or(&self.open, |(index, _)| index);
        index.sequences[(offset - index.base) as usize]
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::batch::{Head, put_head};

    use super::*;

    fn filled(count: u64, size: usize) -> Log {
        let mut log = Log::default();
        let value = vec![b'v'; size];
        for i in 0..count {
            let key = i.to_string();
            let record = Record { sequence: i * 10, key: key.as_bytes(), value: &value, ..Record::default() };
            assert_eq!(log.append(&record), i);
        }
        log
    }

    fn decode(slices: &Slices) -> RecordBatch {
        let mut frame = BytesMut::new();
        let head = Head {
            topic: "t",
            partition: 0,
            acks: "1",
            idempotent: false,
            sequences: slices.sequences,
            count: slices.count,
        };
        put_head(&mut frame, &head);
        for bytes in &slices.bytes {
            frame.extend_from_slice(bytes);
        }
        RecordBatch::parse(frame.freeze()).expect("a whole batch")
    }

    #[test]
    fn every_read_gives_the_records_asked_for_across_all_chunks() {
        let log = filled(5_000, 1_000);
        assert!(log.closed.len() > 3, "the test wants several chunks");
        for (from, limit) in [(0, 1), (0, 5_000), (999, 3), (1_040, 20), (4_990, 100), (4_999, 1), (3_000, 1_500)] {
            let slices = log.read(from, limit);
            let batch = decode(&slices);
            let count = u64::from(limit).min(5_000 - from);
            assert_eq!(batch.len() as u64, count);
            assert_eq!(batch.bounds(), Some((from, from + count - 1)));
            assert_eq!(batch.record(0).key, from.to_string().as_bytes());
            assert_eq!(slices.sequences, (from * 10, (from + count - 1) * 10));
            assert_eq!(slices.next, from + count);
        }
    }

    #[test]
    fn a_page_stops_at_its_byte_limit_but_has_at_least_one_record() {
        let log = filled(5_000, 1_000);
        let size = log.read(1_000, 1).len();
        for (bytes, count) in [(0, 1), (2 * size - 1, 1), (2 * size, 2), (2_500 * size, 2_500), (9_000 * size, 4_000)] {
            for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
                assert_eq!(log.page(1_000..5_000, 8_192, bytes, isolation), log.read(1_000, count), "{bytes}");
            }
        }
    }

    #[test]
    fn read_at_the_end_is_empty() {
        let log = filled(3, 1);
        assert_eq!(log.read(3, 10), Slices { next: 3, ..Slices::default() });
        assert_eq!(log.read(99, 10).count, 0);
        assert_eq!(log.read(1, 0).count, 0);
    }

    #[test]
    fn truncation_keeps_the_offsets_of_remaining_records() {
        let mut log = filled(5_000, 1_000);
        log.truncate(2_500);
        assert_eq!((log.earliest(), log.end()), (2_500, 5_000));
        assert_eq!(decode(&log.read(2_500, 10)).bounds(), Some((2_500, 2_509)));
        log.truncate(10);
        assert_eq!(log.earliest(), 2_500);
        log.truncate(9_999);
        assert_eq!((log.earliest(), log.end()), (5_000, 5_000));
        log.append(&Record::default());
        assert_eq!(decode(&log.read(5_000, 10)).bounds(), Some((5_000, 5_000)));
    }

    #[test]
    fn a_read_at_a_compacted_offset_returns_the_next_record() {
        let mut log = Log::default();
        for key in ["a", "", "b", "a", "", "b", "a"] {
            log.append(&Record { key: key.as_bytes(), ..Record::default() });
        }
        log.compact();
        let offsets = |slices: Slices| decode(&slices).iter().map(|record| record.offset).collect::<Vec<_>>();
        assert_eq!((log.earliest(), log.end()), (0, 7));
        assert_eq!(offsets(log.read(0, 10)), [1, 4, 5, 6]);
        assert_eq!(offsets(log.read_committed(2, 2)), [4, 5]);
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            assert_eq!(offsets(log.page(2..7, 10, 0, isolation)), [4]);
        }
    }

    #[test]
    fn new_records_reuse_the_offsets_of_a_lost_tail() {
        for end in [0, 999, 2_500, 4_999, 5_000] {
            let mut log = filled(5_000, 1_000);
            log.lose_tail(end);
            assert_eq!(log.append(&Record { key: b"new", ..Record::default() }), end);
            let batch = decode(&log.read(0, 9_000));
            let keys: Vec<_> = batch.iter().map(|record| record.key.to_vec()).collect();
            let expected: Vec<_> = (0..end).map(|i| i.to_string().into_bytes()).chain([b"new".to_vec()]).collect();
            assert_eq!(keys, expected);
        }
    }

    #[test]
    fn read_committed_skips_hidden_and_stops_at_undecided_records() {
        let mut log = filled(2, 1);
        let record = |sequence| Record { sequence, value: b"v", ..Record::default() };
        log.append_hidden(to_entry(&record(0)));
        let transaction = TransactionKey { id: "t".to_owned(), epoch: 0 };
        (1..=3).for_each(|sequence| log.append_undecided(&transaction, &record(sequence)));
        log.append(&record(0));
        let offsets = |slices: &Slices| decode(slices).iter().map(|record| record.offset).collect::<Vec<_>>();

        assert_eq!(offsets(&log.read_committed(0, 10)), [0, 1]);
        assert_eq!(log.read_committed(2, 10), Slices { next: 2, ..Slices::default() });
        assert_eq!(log.read(0, 10).count, 7, "read_uncommitted returns every record");

        log.decide(&transaction);
        log.append_hidden(to_entry(&record(0)));
        let all = log.read_committed(0, 10);
        assert_eq!((offsets(&all), all.next, all.sequences), (vec![0, 1, 3, 4, 5, 6], 7, (0, 0)));
        let some = log.read_committed(1, 3);
        assert_eq!((offsets(&some), some.next, some.sequences), (vec![1, 3, 4], 5, (10, 2)));
        assert_eq!(log.read_committed(7, 10).count, 0);
        assert_eq!((log.read_committed(0, 0).count, log.read_committed(99, 1).count), (0, 0));

        log.truncate(4);
        assert_eq!(offsets(&log.read_committed(0, 10)), [4, 5, 6]);
    }

    #[test]
    fn a_read_of_closed_chunks_copies_nothing() {
        let log = filled(5_000, 1_000);
        let (_, chunk) = &log.closed[0];
        let slices = log.read(1, 10);
        assert_eq!(slices.bytes.len(), 1);
        let within = chunk.as_ptr_range();
        assert!(within.contains(&slices.bytes[0].as_ptr()), "the slice must be of the chunk itself");
    }
}
