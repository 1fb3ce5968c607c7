use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use cursus_wire::RecordBatch;

use super::frame::{AssignmentEpoch, Frame, Slice};
use super::{BY_HAND, Batch, Record, RecordView, check_offset, invalid_argument, several_consumers};
use crate::error::Result;
use crate::types::TopicPartition;

/// Consecutive records of one frame (fetch response), for bindings that read the frame's memory directly.
///
/// A part shares ownership of its frame. [`memory`](Self::memory) neither moves nor changes while the part exists, on
/// any thread and even after the consumer is dropped. Parts of the same frame return the same memory.
#[derive(Clone)]
pub struct FramePart {
    consumer: u64,
    slice: Slice,
}

/// Identifies the consumer and the assignment that records were read under. A binding that copies records and releases
/// their frame keeps this, and passes it to [`Record::of`] to commit them.
///
/// It converts to and from three integers, which can be stored anywhere. A commit with an unknown origin is rejected,
/// like a commit of another consumer's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    pub(super) consumer: u64,
    pub(super) epoch: AssignmentEpoch,
    pub(super) seek_epoch: u64,
}

impl Origin {
    /// The origin of records that the application constructs.
    pub const BY_HAND: Self = Self { consumer: BY_HAND, epoch: AssignmentEpoch(0), seek_epoch: 0 };
}

impl From<[u64; 3]> for Origin {
    fn from([consumer, epoch, seek_epoch]: [u64; 3]) -> Self {
        Self { consumer, epoch: AssignmentEpoch(epoch), seek_epoch }
    }
}

impl From<Origin> for [u64; 3] {
    fn from(Origin { consumer, epoch, seek_epoch }: Origin) -> Self {
        [consumer, epoch.0, seek_epoch]
    }
}

/// The location of a record's fields in [`FramePart::memory`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordLayout {
    /// The record's offset in its partition.
    pub offset: u64,
    /// The byte range of the key.
    pub key: Range<usize>,
    /// The byte range of the value.
    pub value: Range<usize>,
    /// Whether it is a transaction's control record.
    pub is_control: bool,
}

/// Identifies a record for as long as its frame is in memory, without reading the record. The ids of a frame's records
/// are adjacent and in offset order. A record has another id after a rebalance or seek.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The frame's address, the assignment epoch and the seek epoch.
    frame: (usize, AssignmentEpoch, u64),
    index: usize,
}

impl RecordId {
    #[inline]
    pub(crate) fn new(slice: &Slice, index: usize) -> Self {
        Self { frame: (Arc::as_ptr(&slice.frame).addr(), slice.epoch, slice.seek_epoch), index }
    }

    /// Returns how many records after `first` this one is, or `None` if it is before it or in another frame.
    #[inline]
    pub fn distance_from(self, first: Self) -> Option<usize> {
        let distance = self.index.checked_sub(first.index)?;
        if self.frame == first.frame { Some(distance) } else { None }
    }

    /// Whether both records are in one frame, even if a rebalance or seek separates them. Such ids sort together.
    pub fn is_in_same_memory(self, other: Self) -> bool {
        self.frame.0 == other.frame.0
    }
}

impl From<&Record> for RecordId {
    #[inline]
    fn from(record: &Record) -> Self {
        Self::new(&record.slice, record.index)
    }
}

impl Batch {
    /// Splits the batch into groups of consecutive records from the same fetch response.
    pub(crate) fn parts(&self) -> impl ExactSizeIterator<Item = FramePart> {
        self.slices.iter().map(|slice| FramePart { consumer: self.consumer, slice: slice.clone() })
    }
}

impl From<Record> for FramePart {
    #[inline]
    fn from(record: Record) -> Self {
        let slice = Slice { records: record.index..record.index + 1, ..record.slice };
        Self { consumer: record.consumer, slice }
    }
}

impl From<&Record> for FramePart {
    fn from(record: &Record) -> Self {
        record.clone().into()
    }
}

impl FramePart {
    pub(crate) fn new(consumer: u64, slice: Slice) -> Self {
        slice.frame.mark_delivered();
        Self { consumer, slice }
    }

    /// Rebuilds records that a binding has copied, with empty keys and values. They can be committed and acknowledged
    /// like the originals. One frame holds them all, which is much cheaper than a [`Record::of`] for each.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) unless the offsets could be those of one fetch
    /// response: at least one, in ascending order.
    pub fn of_offsets(origin: Origin, partition: TopicPartition, offsets: &[u64]) -> Result<Self> {
        let Some(last) = offsets.last() else { return Err(invalid_argument("a part needs at least one offset")) };
        check_offset(*last)?;

        let empty_record = |offset: &u64| cursus_wire::Record { offset: *offset, ..Default::default() };
        let records: Vec<_> = offsets.iter().map(empty_record).collect();
        let encoded = cursus_wire::batch::encode(partition.topic.as_str(), partition.partition, "1", false, &records);
        let batch = RecordBatch::parse(encoded).map_err(|error| invalid_argument(error.to_string()))?;

        let frame = Arc::new(Frame::new(batch, Arc::default()));
        let Origin { consumer, epoch, seek_epoch } = origin;
        Ok(Self::new(consumer, Slice { partition, epoch, seek_epoch, frame, records: 0..offsets.len() }))
    }

    /// Builds a batch from parts, like [`Batch::from_records`].
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if the parts come from different consumers.
    pub fn join(parts: Vec<Self>) -> Result<Batch> {
        let Some(consumer) = parts.first().map(|first| first.consumer) else { return Ok(Batch::default()) };
        if parts.iter().any(|part| part.consumer != consumer) {
            return Err(several_consumers());
        }
        Ok(Batch::new(consumer, None, parts.into_iter().map(|part| part.slice).collect()))
    }

    /// Returns the part of a batch that has record `i`, and the index of that part's first record in the batch.
    #[inline]
    pub fn of_batch(batch: &Batch, i: usize) -> Option<(Self, usize)> {
        let (slice, index) = batch.locate(i)?;
        Some((Self { consumer: batch.consumer, slice: slice.clone() }, i - (index - slice.records.start)))
    }

    /// Returns all records of this part's frame. This does not mark the others as delivered.
    #[inline]
    #[must_use]
    pub fn into_whole_frame(mut self) -> Self {
        self.slice.records = 0..self.slice.frame.batch.len();
        self
    }

    /// Returns the index of the first record within the frame.
    #[inline]
    pub fn start(&self) -> usize {
        self.slice.records.start
    }

    /// Returns how many parts, records and queues keep the frame in memory, including this one.
    pub fn frame_owners(&self) -> usize {
        Arc::strong_count(&self.slice.frame)
    }

    /// Returns the encoded size of the records in bytes.
    #[inline]
    pub fn encoded_length(&self) -> usize {
        self.slice.frame.batch.encoded_length(self.slice.records.clone())
    }

    /// Returns record `i`. Panics if `i` is out of range.
    #[inline]
    pub fn record(&self, i: usize) -> Record {
        assert!(i < self.len(), "record index {i} is out of range for {} records", self.len());
        Record { consumer: self.consumer, slice: self.slice.clone(), index: self.slice.records.start + i }
    }

    /// Returns `record` and all later records of its frame, so that a binding can copy them in one step and locate each
    /// with [`find`](Self::find). This does not mark the later records as delivered.
    pub fn from_on(record: &Record) -> Self {
        let slice = Slice { records: record.index..record.slice.frame.batch.len(), ..record.slice.clone() };
        Self { consumer: record.consumer, slice }
    }

    /// Returns the index of `record` in this part. Returns `None` if it is outside the part, or if a rebalance or seek
    /// separates the two.
    pub fn find(&self, record: &Record) -> Option<usize> {
        let found = self.slice.shares_frame(&record.slice) && self.slice.records.contains(&record.index);
        found.then(|| record.index - self.slice.records.start)
    }

    /// Returns the id of record `i`.
    #[inline]
    pub fn id(&self, i: usize) -> RecordId {
        RecordId::new(&self.slice, self.slice.records.start + i)
    }

    /// Acknowledges delivered record `i` without the delivery lock, which works if records are acknowledged in order.
    /// After `false`, call [`Consumer::ack`](crate::Consumer::ack), which also reports any error.
    #[inline]
    pub fn try_ack(&self, i: usize) -> bool {
        i < self.len() && self.slice.frame.acks.advance(self.slice.records.start + i)
    }

    #[inline]
    pub(crate) fn consumer(&self) -> u64 {
        self.consumer
    }

    /// Whether record `i` is the next to be acknowledged without the delivery lock.
    #[inline]
    pub(crate) fn is_acknowledged_before(&self, i: usize) -> bool {
        self.slice.frame.acks.position() == self.slice.records.start + i
    }

    /// Returns the identity of the consumer and assignment that these records were read under, which is needed to
    /// commit copies of them.
    pub fn origin(&self) -> Origin {
        Origin { consumer: self.consumer, epoch: self.slice.epoch, seek_epoch: self.slice.seek_epoch }
    }

    /// Returns the records' partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.slice.partition
    }

    /// Returns the number of records, which is at least 1.
    #[allow(clippy::len_without_is_empty)]
    #[inline]
    pub fn len(&self) -> usize {
        self.slice.records.len()
    }

    /// Returns the bytes of the whole fetch response. Bindings must expose them as read-only, because they may include
    /// records that have not been delivered yet.
    #[inline]
    pub fn memory(&self) -> &[u8] {
        self.slice.frame.batch.frame()
    }

    /// Iterates over the records without copying them.
    pub fn records(&self) -> impl ExactSizeIterator<Item = RecordView<'_>> {
        self.slice.records.clone().map(|i| RecordView::new(&self.slice, i))
    }

    /// Returns record `i` without copying it. Panics if `i` is out of range.
    #[inline(always)]
    pub fn view(&self, i: usize) -> RecordView<'_> {
        assert!(i < self.len(), "record index {i} is out of range for {} records", self.len());
        RecordView::new(&self.slice, self.slice.records.start + i)
    }

    /// Returns the location of record `i`. Panics if `i` is out of range.
    #[inline]
    pub fn layout(&self, i: usize) -> RecordLayout {
        let record = self.view(i);
        RecordLayout {
            offset: record.offset(),
            key: self.position(record.key()),
            value: self.position(record.value()),
            is_control: record.is_control(),
        }
    }

    /// The encoded bytes of record `i`, within [`memory`](Self::memory). Panics if `i` is out of range.
    #[inline]
    pub fn encoded(&self, i: usize) -> &[u8] {
        assert!(i < self.len(), "record index {i} is out of range for {} records", self.len());
        self.slice.frame.batch.encoded(self.slice.records.start + i)
    }

    /// The wire version whose layout the encoded records have: 1 or 2.
    pub fn wire_version(&self) -> u8 {
        self.slice.frame.batch.layout() as u8
    }

    /// Converts a subslice of the frame to its byte range.
    fn position(&self, bytes: &[u8]) -> Range<usize> {
        let begin = bytes.as_ptr().addr() - self.memory().as_ptr().addr();
        begin..begin + bytes.len()
    }
}

impl fmt::Debug for FramePart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FramePart({} records of {})", self.slice.records.len(), self.slice.partition)
    }
}
