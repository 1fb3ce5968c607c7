//! What poll returns: records that still lie in the frames they came in.

mod frame;
mod packed;
mod part;
mod record;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use cursus_wire::GroupMetadata;

use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

pub(crate) use frame::{Fence, Frame, Slice};
pub use part::{FramePart, Origin, RecordLayout};
pub(crate) use record::check_offset;
pub use record::{Record, RecordRef, RecordView};

/// Who reads nothing: the records that an application makes by itself are of this consumer.
pub(crate) const BY_HAND: u64 = 0;

/// Records that one poll returned: an immutable sequence, in order per partition, and perhaps empty.
///
/// It stays valid after a rebalance and after the consumer is gone; what ends is the right to commit it.
#[derive(Clone, Default)]
pub struct Batch {
    pub(crate) consumer: u64,
    member: Option<Arc<GroupMetadata>>,
    slices: Vec<Slice>,
    /// Where each slice begins, as an index of the batch.
    starts: Vec<usize>,
    len: usize,
}

impl Batch {
    pub(crate) fn new(consumer: u64, member: Option<Arc<GroupMetadata>>, slices: Vec<Slice>) -> Self {
        let mut starts = Vec::with_capacity(slices.len());
        let mut len = 0;
        for slice in &slices {
            slice.frame.hand_out();
            starts.push(len);
            len += slice.records.len();
        }
        Self { consumer, member, slices, starts, len }
    }

    /// How many records there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the poll's time was over before a record came.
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
        let at = self.starts.partition_point(|start| *start <= i) - 1;
        let slice = &self.slices[at];
        Some((slice, slice.records.start + i - self.starts[at]))
    }

    /// Record `i`, borrowed, if there is one.
    pub fn view(&self, i: usize) -> Option<RecordView<'_>> {
        self.locate(i).map(|(slice, index)| RecordView::new(slice, index))
    }

    /// The records at these indices, in this order. One beyond the end is left out.
    #[must_use]
    pub fn select(&self, indices: impl IntoIterator<Item = usize>) -> Self {
        let slices = joined(indices.into_iter().filter_map(|i| self.locate(i)));
        Self::new(self.consumer, self.member.clone(), slices)
    }

    /// A batch of these records, in this order: of those that one consumer read, or of some made by hand. What it commits is
    /// what they allow, and where a partition's records were read under several assignments, what the oldest allows.
    ///
    /// Errors: [`ErrorKind::InvalidArgument`] for records of several consumers.
    pub fn from_records<'a>(records: impl IntoIterator<Item = &'a Record>) -> Result<Self> {
        let records: Vec<_> = records.into_iter().collect();
        let Some(first) = records.first() else { return Ok(Self::default()) };
        if records.iter().any(|record| record.consumer != first.consumer) {
            return Err(wrong(
                "records of several consumers can't be one batch: only the one that read them can commit them",
            ));
        }
        let slices = joined(records.iter().map(|record| (&record.slice, record.index)));
        Ok(Self::new(first.consumer, None, slices))
    }

    /// All records, borrowed; nothing is copied or counted.
    pub fn iter(&self) -> impl Iterator<Item = RecordView<'_>> {
        Views { slices: &self.slices, index: self.slices.first().map_or(0, |slice| slice.records.start) }
    }

    /// The same records, each partition's by itself.
    pub fn by_partition(&self) -> BTreeMap<TopicPartition, Self> {
        let mut all = BTreeMap::<_, Vec<Slice>>::new();
        for slice in &self.slices {
            all.entry(slice.partition.clone()).or_default().push(slice.clone());
        }
        let batch = |slices| Self::new(self.consumer, self.member.clone(), slices);
        all.into_iter().map(|(partition, slices)| (partition, batch(slices))).collect()
    }

    /// How many bytes of memory it keeps: those of the frames in which its records lie, whole, each once. Other batches and
    /// records may keep the same ones.
    pub fn bytes(&self) -> u64 {
        let frames: BTreeMap<_, _> =
            self.slices.iter().map(|slice| (Arc::as_ptr(&slice.frame), slice.frame.bytes())).collect();
        frames.into_values().sum()
    }

    /// The partitions that have records here.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.next_offsets().into_keys().collect()
    }

    /// Partition by partition, the offset after the furthest record: what [`Consumer::commit`](crate::Consumer::commit) commits.
    pub fn next_offsets(&self) -> BTreeMap<TopicPartition, u64> {
        self.claims().into_iter().map(|(partition, (_, next))| (partition, next)).collect()
    }

    /// Who read these records: the group, its generation and the member, as a transaction that commits their offsets has to
    /// name them. The broker refuses it once a rebalance has come, as it refuses a commit. Nothing for an empty batch, for one that
    /// was read without a group, and for one that was put together: ask the batch that poll returned.
    pub fn group_metadata(&self) -> Option<&GroupMetadata> {
        self.member.as_deref()
    }

    pub(crate) fn slices(&self) -> &[Slice] {
        &self.slices
    }

    /// Partition by partition, the fence the records were born under, the oldest where there are several, and the next offset.
    pub(crate) fn claims(&self) -> BTreeMap<TopicPartition, (Fence, u64)> {
        Slice::claims(&self.slices)
    }

    pub(crate) fn filtered(&self, keep: impl Fn(&TopicPartition, Fence) -> bool) -> Self {
        let slices = self.slices.iter().filter(|slice| keep(&slice.partition, slice.fence)).cloned();
        Self::new(self.consumer, self.member.clone(), slices.collect())
    }
}

/// Iterates over a batch. Unlike `flat_map` it inlines into the caller's loop, which then decodes only the fields it uses.
struct Views<'a> {
    slices: &'a [Slice],
    /// The next record of the first slice.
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
            (self.slices, self.index) = (rest, rest.first()?.records.start);
        }
    }
}

/// Records as slices, neighbours of one frame together.
fn joined<'a>(records: impl IntoIterator<Item = (&'a Slice, usize)>) -> Vec<Slice> {
    let mut slices: Vec<Slice> = Vec::new();
    for (slice, index) in records {
        match slices.last_mut() {
            Some(last) if last.is_beside(slice) && last.records.end == index => last.records.end += 1,
            _ => slices.push(Slice { records: index..index + 1, ..slice.clone() }),
        }
    }
    slices
}

fn wrong(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batch({} records of {})", self.len, crate::types::listed(&self.partitions()))
    }
}
