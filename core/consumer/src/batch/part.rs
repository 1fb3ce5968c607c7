use std::fmt;
use std::ops::Range;

use super::frame::{Fence, Slice};
use super::{BY_HAND, Batch, Record, RecordView};
use crate::types::TopicPartition;

/// Neighbouring records of one frame, which were handed out together, for a language that looks into the memory by itself.
///
/// It owns the frame's memory with all others that refer to it: while it lives, [`memory`](Self::memory) stays where it is and as
/// it is, on whatever thread, also when the consumer is gone. Two parts of one frame have the same memory.
#[derive(Clone)]
pub struct FramePart {
    consumer: u64,
    slice: Slice,
}

/// By whom and under which assignment records were read: all that a commit of them is judged by, beside their place. It is for languages
/// that copy records and let go of the frame; [`Record::of`] makes one of it again.
///
/// As numbers it can be kept anywhere, also in another process. Numbers that came from nowhere else are refused, as is another
/// consumer's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    pub(super) consumer: u64,
    pub(super) fence: Fence,
    pub(super) placed: u64,
}

impl Origin {
    /// That of records which an application makes by itself.
    pub const BY_HAND: Self = Self { consumer: BY_HAND, fence: Fence(0), placed: 0 };
}

impl From<[u64; 3]> for Origin {
    fn from([consumer, fence, placed]: [u64; 3]) -> Self {
        Self { consumer, fence: Fence(fence), placed }
    }
}

impl From<Origin> for [u64; 3] {
    fn from(Origin { consumer, fence, placed }: Origin) -> Self {
        [consumer, fence.0, placed]
    }
}

/// Where a record lies in its frame's memory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordLayout {
    /// Its position in the partition.
    pub offset: u64,
    /// The bytes of its key.
    pub key: Range<usize>,
    /// The bytes of its value.
    pub value: Range<usize>,
    /// Whether it is a transaction's control record.
    pub is_control: bool,
}

impl Batch {
    /// The same records frame by frame.
    pub(crate) fn parts(&self) -> impl ExactSizeIterator<Item = FramePart> {
        self.slices.iter().map(|slice| FramePart { consumer: self.consumer, slice: slice.clone() })
    }
}

impl From<&Record> for FramePart {
    fn from(record: &Record) -> Self {
        let slice = Slice { records: record.index..record.index + 1, ..record.slice.clone() };
        Self { consumer: record.consumer, slice }
    }
}

impl FramePart {
    /// A record and all that lies behind it in its frame. Who copies these at once has the next records already, and learns
    /// from [`find`](Self::find) which they are. None of them counts as given out before it is.
    pub fn from_on(record: &Record) -> Self {
        let slice = Slice { records: record.index..record.slice.frame.batch.len(), ..record.slice.clone() };
        Self { consumer: record.consumer, slice }
    }

    /// Which of these a record is, if it is one, read under the same assignment and after the same move.
    pub fn find(&self, record: &Record) -> Option<usize> {
        let found = self.slice.is_beside(&record.slice) && self.slice.records.contains(&record.index);
        found.then(|| record.index - self.slice.records.start)
    }

    /// What a commit of these is judged by.
    pub fn origin(&self) -> Origin {
        Origin { consumer: self.consumer, fence: self.slice.fence, placed: self.slice.placed }
    }

    /// The first record's offset, where it is of this partition, under this fence and since it was last moved.
    pub(crate) fn first_under(&self, partition: &TopicPartition, fence: Fence, placed: u64) -> Option<u64> {
        let this = (&self.slice.partition, self.slice.fence, self.slice.placed);
        (this == (partition, fence, placed)).then(|| self.slice.first_offset())
    }

    /// Where the records were read from.
    pub fn partition(&self) -> &TopicPartition {
        &self.slice.partition
    }

    /// How many records there are; one at least.
    #[allow(clippy::len_without_is_empty)]
    pub fn len(&self) -> usize {
        self.slice.records.len()
    }

    /// The frame's memory. Records that nobody has been given yet may lie there too: it is to be read only.
    pub fn memory(&self) -> &[u8] {
        self.slice.frame.batch.frame()
    }

    /// All of them, borrowed.
    pub fn records(&self) -> impl ExactSizeIterator<Item = RecordView<'_>> {
        self.slice.records.clone().map(|i| RecordView::new(&self.slice, i))
    }

    /// Where record `i` of these lies. Panics where there is none, as a slice does.
    pub fn layout(&self, i: usize) -> RecordLayout {
        assert!(i < self.len(), "record {i} of {}", self.len());
        let record = RecordView::new(&self.slice, self.slice.records.start + i);
        RecordLayout {
            offset: record.offset(),
            key: self.position(record.key()),
            value: self.position(record.value()),
            is_control: record.is_control(),
        }
    }

    /// The encoded bytes of record `i`, within [`memory`](Self::memory). Panics if `i` is out of range.
    pub fn encoded(&self, i: usize) -> &[u8] {
        assert!(i < self.len(), "record {i} of {}", self.len());
        self.slice.frame.batch.encoded(self.slice.records.start + i)
    }

    /// The wire version whose layout the encoded records have: 1 or 2.
    pub fn wire_version(&self) -> u8 {
        self.slice.frame.batch.layout() as u8
    }

    /// Where in the memory these bytes of it are.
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
