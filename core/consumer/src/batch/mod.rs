//! Batches and records, which refer to the memory of fetch responses (frames) without copying them.

mod ack_cursor;
mod batching;
mod frame;
mod membership;
mod packed;
mod part;
mod record;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use cursus_wire::{GroupMetadata, Topic};

use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

pub(crate) use ack_cursor::AckCursor;
pub use batching::Batching;
pub(crate) use batching::{MAX_DURATION, SizeLimit};
pub(crate) use frame::{AssignmentEpoch, FencedOffset, FencedOffsets, Frame, Slice};
pub(crate) use membership::Membership;
pub use membership::joint_metadata;
pub use part::{FramePart, Origin, RecordId, RecordLayout};
pub use record::{Record, RecordView};
pub(crate) use record::{advice_for_incomplete, check_offset};

/// The consumer id of records that the application constructs. No real consumer has this id.
pub(crate) const BY_HAND: u64 = 0;

/// The consumer id of the original of an incomplete dead letter, whose key and value must not be read.
const INCOMPLETE: u64 = u64::MAX;

/// The records returned by one poll: immutable, ordered within each partition, and possibly empty.
///
/// A batch stays readable after its partitions are revoked or the consumer is closed, but can no longer be committed.
#[derive(Clone, Default)]
pub struct Batch {
    pub(crate) consumer: u64,
    membership: Membership,
    slices: Vec<Slice>,
    /// For each entry of `slices` but the first, the index of its first record within the batch.
    later_starts: Vec<usize>,
    len: usize,
}

impl Batch {
    pub(crate) fn new(consumer: u64, member: Option<Arc<GroupMetadata>>, slices: Vec<Slice>) -> Self {
        Self::with_membership(consumer, member.map_or(Membership::None, Membership::OneTopic), slices)
    }

    pub(crate) fn with_membership(consumer: u64, membership: Membership, slices: Vec<Slice>) -> Self {
        let mut later_starts = Vec::with_capacity(slices.len().saturating_sub(1));
        let mut len = 0;
        for (i, slice) in slices.iter().enumerate() {
            slice.frame.mark_delivered();
            if i > 0 {
                later_starts.push(len);
            }
            len += slice.records.len();
        }
        Self { consumer, membership, slices, later_starts, len }
    }

    /// Builds a batch from some of this one's records.
    fn subset(&self, slices: Vec<Slice>) -> Self {
        Self::with_membership(self.consumer, self.membership.narrowed(&slices), slices)
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there are no records, as after a poll that timed out.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Record `i`, if there is one.
    pub fn get(&self, i: usize) -> Option<Record> {
        let (slice, index) = self.locate(i)?;
        Some(Record { consumer: self.consumer, slice: slice.clone(), index })
    }

    fn locate(&self, i: usize) -> Option<(&Slice, usize)> {
        if i >= self.len {
            return None;
        }
        let at = self.later_starts.partition_point(|start| *start <= i);
        let start = self.later_starts[..at].last().copied().unwrap_or(0);
        let slice = &self.slices[at];
        Some((slice, slice.records.start + i - start))
    }

    /// Record `i`, borrowed, if there is one.
    pub fn view(&self, i: usize) -> Option<RecordView<'_>> {
        self.locate(i).map(|(slice, index)| RecordView::new(slice, index))
    }

    /// Returns the records at these indices, in the given order. Indices out of range are ignored.
    #[must_use]
    pub fn select(&self, indices: impl IntoIterator<Item = usize>) -> Self {
        let slices = merge_slices(indices.into_iter().filter_map(|i| self.locate(i)));
        self.subset(slices)
    }

    /// Builds a batch from records, in the given order. If a partition's records were read under several assignments,
    /// committing the batch fails, because the oldest of those assignments has ended.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`] if the records come from different consumers, and [`ErrorKind::InvalidState`] for
    /// the original of an [incomplete](crate::DeadLetter::incomplete) dead letter.
    pub fn from_records<'a>(records: impl IntoIterator<Item = &'a Record>) -> Result<Self> {
        let records: Vec<_> = records.into_iter().collect();
        let Some(first) = records.first() else { return Ok(Self::default()) };
        for record in &records {
            record.check_complete()?;
        }
        if records.iter().any(|record| record.consumer != first.consumer) {
            return Err(several_consumers());
        }
        let slices = merge_slices(records.iter().map(|record| (&record.slice, record.index)));
        Ok(Self::new(first.consumer, None, slices))
    }

    /// Iterates over the records without copying or reference counting.
    pub fn iter(&self) -> impl Iterator<Item = RecordView<'_>> {
        self.into_iter()
    }

    /// Splits the batch by partition.
    pub fn by_partition(&self) -> BTreeMap<TopicPartition, Self> {
        let mut all = BTreeMap::<_, Vec<Slice>>::new();
        for slice in &self.slices {
            all.entry(slice.partition.clone()).or_default().push(slice.clone());
        }
        all.into_iter().map(|(partition, slices)| (partition, self.subset(slices))).collect()
    }

    /// Returns the total size of the fetch responses that this batch keeps in memory. Other batches and records may
    /// share them.
    pub fn bytes(&self) -> u64 {
        let frames: BTreeMap<_, _> =
            self.slices.iter().map(|slice| (Arc::as_ptr(&slice.frame), slice.frame.bytes())).collect();
        frames.into_values().sum()
    }

    /// Returns the partitions that have records in this batch.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.next_offsets().into_keys().collect()
    }

    /// Returns the offsets that [`Consumer::commit`](crate::Consumer::commit) would commit: each partition's highest
    /// offset plus one.
    pub fn next_offsets(&self) -> BTreeMap<TopicPartition, u64> {
        self.fenced_offsets().into_iter().map(|(partition, fenced)| (partition, fenced.offset)).collect()
    }

    /// Returns the group, member id and generation that these records were read under, for committing their offsets in
    /// a transaction. The broker rejects such a commit after a rebalance.
    ///
    /// For a batch of several topics, the result's `topic` is empty: send each topic's offsets under its own name.
    /// Returns `None` if the batch is empty, was read without a group or comes from [`from_records`](Self::from_records).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] if one transaction cannot cover the batch's topics, as on Wire v1 or with a group for
    /// each topic. Commit each part of [`by_partition`](Self::by_partition) in its own transaction then.
    pub fn group_metadata(&self) -> Result<Option<&GroupMetadata>> {
        self.membership.metadata(&self.slices)
    }

    pub(crate) fn topic_metadata(&self, topic: &Topic) -> Option<&GroupMetadata> {
        self.membership.of_topic(topic).map(Arc::as_ref)
    }

    pub(crate) fn slices(&self) -> &[Slice] {
        &self.slices
    }

    /// Returns, per partition, the oldest assignment epoch among the batch's records and the offset to commit.
    pub(crate) fn fenced_offsets(&self) -> FencedOffsets {
        Slice::fenced_offsets(&self.slices)
    }

    pub(crate) fn filtered(&self, keep: impl Fn(&TopicPartition, AssignmentEpoch) -> bool) -> Self {
        let slices = self.slices.iter().filter(|slice| keep(&slice.partition, slice.epoch)).cloned();
        self.subset(slices.collect())
    }
}

impl<'a> IntoIterator for &'a Batch {
    type Item = RecordView<'a>;
    type IntoIter = Views<'a>;

    #[inline]
    fn into_iter(self) -> Views<'a> {
        Views { slices: &self.slices, index: self.slices.first().map_or(0, |slice| slice.records.start) }
    }
}

/// Iterates over a batch. Unlike `flat_map` it inlines into the caller's loop, which then decodes only the fields it uses.
pub struct Views<'a> {
    slices: &'a [Slice],
    /// The index, within its frame, of the next record to return from `slices[0]`.
    index: usize,
}

impl<'a> Iterator for Views<'a> {
    type Item = RecordView<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<RecordView<'a>> {
        loop {
            let (slice, rest) = self.slices.split_first()?;
            if self.index < slice.records.end {
                self.index += 1;
                return Some(RecordView::new(slice, self.index - 1));
            }
            self.index = rest.first()?.records.start;
            self.slices = rest;
        }
    }
}

/// Merges consecutive records of the same frame into slices.
fn merge_slices<'a>(records: impl IntoIterator<Item = (&'a Slice, usize)>) -> Vec<Slice> {
    let mut slices: Vec<Slice> = Vec::new();
    for (slice, index) in records {
        match slices.last_mut() {
            Some(last) if last.shares_frame(slice) && last.records.end == index => last.records.end += 1,
            _ => slices.push(Slice { records: index..index + 1, ..slice.clone() }),
        }
    }
    slices
}

fn several_consumers() -> Error {
    invalid_argument(
        "records of several consumers can't be combined into one batch: build a separate batch for each consumer",
    )
}

fn invalid_argument(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batch({} records of {})", self.len, crate::types::listed(&self.partitions()))
    }
}
