//! Owned and borrowed records.

use std::fmt;
use std::sync::Arc;

use cursus_wire::batch::{CorruptBatch, Head, Payload};
use cursus_wire::binary::{self, record::Entry, record::RecordVersion};
use cursus_wire::{RecordBatch, RecordDetails, WireVersion};

use super::frame::{Frame, Slice};
use super::{INCOMPLETE, Origin, invalid_argument};
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

/// A record borrowed from its batch, or from a [`Record`].
#[derive(Clone, Copy)]
pub struct RecordView<'a> {
    slice: &'a Slice,
    index: usize,
    record: Payload<'a>,
}

impl<'a> RecordView<'a> {
    #[inline(always)]
    pub(crate) fn new(slice: &'a Slice, index: usize) -> Self {
        Self { slice, index, record: slice.frame.batch.payload(index) }
    }

    /// Returns the name of the record's topic.
    pub fn topic(&self) -> &'a str {
        self.slice.partition.topic.as_str()
    }

    /// Returns the record's topic and partition.
    pub fn partition(&self) -> &'a TopicPartition {
        &self.slice.partition
    }

    /// Returns the record's offset.
    pub fn offset(&self) -> u64 {
        self.record.offset
    }

    /// Returns the key. The protocol does not distinguish a missing key from an empty one.
    pub fn key(&self) -> &'a [u8] {
        self.record.key
    }

    /// Returns the value.
    pub fn value(&self) -> &'a [u8] {
        self.record.value
    }

    /// Whether it is a transaction's control record, which only `read_uncommitted` shows.
    pub fn is_control(&self) -> bool {
        self.record.is_control()
    }

    /// Decodes the optional fields: producer, event and transaction data.
    pub fn details(&self) -> RecordDetails<'a> {
        self.slice.frame.batch.details(self.index)
    }

    pub(crate) fn entry(&self) -> Entry<'a> {
        self.slice.frame.batch.entry(self.index)
    }
}

impl fmt::Debug for RecordView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key().len();
        let value = self.value().len();
        write!(f, "Record({}@{}, key of {key} bytes, value of {value} bytes)", self.partition(), self.offset())
    }
}

/// An owned record. It keeps the whole fetch response that contained it in memory; use [`Record::detach`] to keep only
/// this record.
#[derive(Clone)]
pub struct Record {
    pub(crate) consumer: u64,
    pub(crate) slice: Slice,
    pub(crate) index: usize,
}

impl Record {
    /// Constructs a record for testing application code. It cannot be committed.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) for a key over 65,535 bytes, a record that
    /// encodes to more than 16 MiB, a partition of 2^31 or more, or the offset 2^64 - 1.
    pub fn new(partition: TopicPartition, offset: u64, key: &[u8], value: &[u8]) -> Result<Self> {
        Self::of(Origin::BY_HAND, partition, offset, key, value)
    }

    /// Returns a copy with exactly these optional fields, for testing application code. It cannot be committed.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if the record would exceed 64 MiB.
    pub fn with_details(&self, details: RecordDetails<'_>) -> Result<Self> {
        let entry = Entry { offset: self.offset(), key: self.key(), value: self.value(), details };
        Self::from_entry(self.partition().clone(), &entry)
    }

    /// Constructs a record that cannot be committed, in the one layout that has every optional field.
    pub(crate) fn from_entry(partition: TopicPartition, entry: &Entry<'_>) -> Result<Self> {
        check_offset(entry.offset)?;
        check_partition(&partition)?;
        let topic = partition.topic.as_str();
        let frame = binary::batch::encode(RecordVersion::V3, topic, partition.partition, "1", false, &[*entry]);
        let batch = RecordBatch::parse(frame).map_err(|error| {
            invalid_argument(format!("a record with these details doesn't fit the protocol: {error}"))
        })?;
        Ok(Self::only_record(Origin::BY_HAND, partition, batch))
    }

    /// Rebuilds a record that a binding has copied. It can be committed and acknowledged like the original, even with
    /// an empty key and value.
    ///
    /// # Errors
    ///
    /// As for [`new`](Self::new).
    #[doc(hidden)]
    pub fn of(origin: Origin, partition: TopicPartition, offset: u64, key: &[u8], value: &[u8]) -> Result<Self> {
        check_offset(offset)?;
        check_partition(&partition)?;
        let record = cursus_wire::Record { offset, key, value, ..Default::default() };
        let frame = if cursus_wire::batch::fits(&record) { single(&partition, &record).ok() } else { None };
        let Some(frame) = frame else {
            return Err(invalid_argument(format!(
                "a record with a key of {} bytes and a value of {} bytes doesn't fit the protocol: the limit is \
                 65,535 bytes for a key, and {} bytes for the whole encoded record",
                key.len(),
                value.len(),
                cursus_wire::MAX_BODY
            )));
        };
        Ok(Self::only_record(origin, partition, frame))
    }

    /// Rebuilds a record, with all its fields, from a copy of [`FramePart::encoded`](super::FramePart::encoded).
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if the bytes are not one record of this partition in
    /// the layout of `wire_version`.
    #[doc(hidden)]
    pub fn from_encoded(origin: Origin, partition: TopicPartition, wire_version: u8, encoded: &[u8]) -> Result<Self> {
        check_partition(&partition)?;
        let topic = partition.topic.as_str();
        let head =
            Head { topic, partition: partition.partition, acks: "1", idempotent: false, sequences: (0, 0), count: 1 };
        let layout = WireVersion::try_from(u64::from(wire_version)).map_err(invalid_argument)?;
        let batch =
            RecordBatch::from_encoded(layout, &head, encoded).map_err(|error| invalid_argument(error.to_string()))?;
        Ok(Self::only_record(origin, partition, batch))
    }

    fn only_record(origin: Origin, partition: TopicPartition, batch: RecordBatch) -> Self {
        let frame = Arc::new(Frame::new(batch, Arc::default()));
        let Origin { consumer, epoch, seek_epoch } = origin;
        Self::first_of(consumer, Slice { partition, epoch, seek_epoch, frame, records: 0..1 })
    }

    pub(crate) fn first_of(consumer: u64, slice: Slice) -> Self {
        slice.frame.mark_delivered();
        let index = slice.records.start;
        Self { consumer, slice, index }
    }

    /// Returns a `Slice` (a range of a fetch response's records) that holds only this record.
    pub(crate) fn to_slice(&self) -> Slice {
        Slice { records: self.index..self.index + 1, ..self.slice.clone() }
    }

    /// Marks the original of an incomplete dead letter.
    pub(crate) fn into_incomplete(self) -> Self {
        Self { consumer: INCOMPLETE, ..self }
    }

    #[inline]
    pub(crate) fn check_complete(&self) -> Result<()> {
        if self.consumer == INCOMPLETE { Err(self.incomplete_error()) } else { Ok(()) }
    }

    #[cold]
    fn incomplete_error(&self) -> Error {
        let partition = self.partition();
        let offset = self.offset();
        let message = format!(
            "the dead letter for offset {offset} of {partition} is incomplete, because the record was too large for \
             it: {}",
            advice_for_incomplete(partition, offset)
        );
        Error::new(ErrorKind::InvalidState, message)
    }

    #[cold]
    #[inline(never)]
    fn panic_as_incomplete(&self) -> ! {
        panic!("{}", self.incomplete_error())
    }

    /// Returns a borrowed view, which is faster for reading several fields.
    ///
    /// # Panics
    ///
    /// If this is the original of an [incomplete](crate::DeadLetter::incomplete) dead letter. So do the methods that
    /// read the key or the value.
    pub fn view(&self) -> RecordView<'_> {
        if self.consumer == INCOMPLETE {
            self.panic_as_incomplete();
        }
        RecordView::new(&self.slice, self.index)
    }

    /// Returns the name of the record's topic.
    pub fn topic(&self) -> &str {
        self.slice.partition.topic.as_str()
    }

    /// Returns the record's topic and partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.slice.partition
    }

    /// Returns the record's offset.
    pub fn offset(&self) -> u64 {
        self.slice.frame.batch.offset(self.index)
    }

    /// Returns the key. The protocol does not distinguish a missing key from an empty one.
    pub fn key(&self) -> &[u8] {
        self.view().key()
    }

    /// Returns the value.
    pub fn value(&self) -> &[u8] {
        self.view().value()
    }

    /// Whether it is a transaction's control record, which only `read_uncommitted` shows.
    pub fn is_control(&self) -> bool {
        self.view().is_control()
    }

    /// Decodes the optional fields: producer, event and transaction data.
    pub fn details(&self) -> RecordDetails<'_> {
        self.slice.frame.batch.details(self.index)
    }

    /// Returns a copy that does not keep the rest of the fetch response in memory. It can be committed like the
    /// original.
    #[must_use]
    pub fn detach(&self) -> Self {
        Self::first_of(self.consumer, self.to_slice().detach())
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.consumer == INCOMPLETE {
            return write!(f, "Record({}@{}, incomplete)", self.partition(), self.offset());
        }
        self.view().fmt(f)
    }
}

/// Says how to get the record that an incomplete dead letter stands for.
pub(crate) fn advice_for_incomplete(partition: &TopicPartition, offset: u64) -> String {
    format!(
        "read the record from its topic before retention deletes it, for example with `cursus-consumer {} --from \
         {}:{offset} --count 1 -J`",
        partition.topic, partition.partition
    )
}

/// Encodes a frame with one record. Fails if the record exceeds the frame limit.
fn single(partition: &TopicPartition, record: &cursus_wire::Record<'_>) -> Result<RecordBatch, CorruptBatch> {
    let frame = cursus_wire::batch::encode(partition.topic.as_str(), partition.partition, "1", false, &[*record]);
    RecordBatch::parse(frame)
}

fn check_partition(partition: &TopicPartition) -> Result<()> {
    let number = partition.partition;
    if i32::try_from(number).is_err() {
        return Err(invalid_argument(format!("partition={number} is not accepted: it must be below 2**31")));
    }
    Ok(())
}

/// Rejects `u64::MAX`, because the offset to commit for it would overflow.
pub(crate) fn check_offset(offset: u64) -> Result<()> {
    if offset == u64::MAX {
        return Err(invalid_argument(format!("offset={offset} is not accepted: it must be below 2**64 - 1")));
    }
    Ok(())
}
