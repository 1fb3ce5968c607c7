//! Serializes records for transfer between processes. The format includes the assignment epoch, so a commit of the copy
//! is validated like a commit of the original.
//!
//! ```text
//! format u8 = 2 · FNV-1a of the rest u64 · consumer u64
//!   · 0 u8, or 1 u8 · generation u64 · group, topic and member, each: length u32 · text
//!     (2 u8 instead of 1: followed by the ownership tokens as a fourth text)
//!     or, for several topics, 3 u8 · count u32 · each topic's membership in the form above
//!   · for each slice of consecutive records:
//!       assignment epoch u64 · seek epoch u64 · length u32 · the slice as a wire batch;
//!       its magic number names the record layout (Wire v1 or v2)
//! ```
//!
//! The checksum is needed because committing a corrupted offset could skip any number of records.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use cursus_wire::{GroupMetadata, RecordBatch, Topic, fnv1a};

use super::frame::{AssignmentEpoch, Frame, Slice};
use super::record::check_offset;
use super::{Batch, Membership, Record, invalid_argument};
use crate::error::Result;
use crate::types::TopicPartition;

const FORMAT: u8 = 2;
/// Precedes the memberships of a batch of several topics.
const SEVERAL_TOPICS: u8 = 3;
/// The position of the first byte that the checksum covers.
const BODY_START: usize = 1 + 8;
/// Room for the headers that precede a slice's records, unless its topic has a long name.
const SLICE_HEAD_ESTIMATE: usize = 160;

impl Record {
    /// Serializes the record for transfer to another process, with the assignment that it was read under.
    pub fn pack(&self) -> Vec<u8> {
        let single = self.to_slice();
        pack(self.consumer, &[], &[single])
    }

    /// Deserializes the output of [`pack`](Self::pack) in any process. The consumer that read the original record can
    /// commit the copy, under the same conditions as the original.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if the bytes are not one intact packed record.
    pub fn unpack(packed: &[u8]) -> Result<Self> {
        let batch = Batch::unpack(packed)?;
        match (batch.len(), batch.get(0)) {
            (1, Some(record)) => Ok(record),
            (count, _) => Err(invalid(packed, &format!("expected one record, found {count} records"))),
        }
    }
}

impl Batch {
    /// Serializes the batch, like [`Record::pack`].
    pub fn pack(&self) -> Vec<u8> {
        pack(self.consumer, self.membership.members(), &self.slices)
    }

    /// Deserializes the output of [`pack`](Self::pack), like [`Record::unpack`].
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`](crate::ErrorKind::InvalidArgument) if the bytes are not an intact packed batch.
    pub fn unpack(packed: &[u8]) -> Result<Self> {
        if packed.len() < BODY_START || packed[0] != FORMAT {
            let why = format!("this version supports only format {FORMAT}");
            return Err(invalid(packed, &why));
        }
        if (&packed[1..]).get_u64() != fnv1a(&packed[BODY_START..]) {
            return Err(invalid(packed, "checksum mismatch, the data is damaged"));
        }

        let mut rest = Bytes::copy_from_slice(&packed[BODY_START..]);
        let ends = |_: TryGetError| invalid(packed, "the data is truncated");
        let consumer = rest.try_get_u64().map_err(ends)?;
        let members = members(&mut rest).map_err(ends)?;

        let mut slices = Vec::new();
        while !rest.is_empty() {
            let epoch = rest.try_get_u64().map_err(ends)?;
            let seek_epoch = rest.try_get_u64().map_err(ends)?;
            let batch = RecordBatch::parse(part(&mut rest).map_err(ends)?);
            let batch = batch.map_err(|error| invalid(packed, &error.to_string()))?;
            let records = 0..batch.len();
            let Some((_, last)) = batch.bounds() else { return Err(invalid(packed, "a slice has no records")) };
            check_offset(last)?;

            let topic = Topic::new(batch.topic()).map_err(|error| invalid(packed, &error.to_string()))?;
            let partition = TopicPartition::new(topic, batch.partition());
            let frame = Arc::new(Frame::new(batch, Arc::default()));
            slices.push(Slice { partition, epoch: AssignmentEpoch(epoch), seek_epoch, frame, records });
        }
        Ok(Self::with_membership(consumer, Membership::new(members), slices))
    }
}

fn invalid(packed: &[u8], why: &str) -> crate::Error {
    invalid_argument(format!("cannot unpack records from {} bytes: {why}", packed.len()))
}

fn pack(consumer: u64, members: &[Arc<GroupMetadata>], slices: &[Slice]) -> Vec<u8> {
    let slice_bytes = |slice: &Slice| SLICE_HEAD_ESTIMATE + slice.frame.batch.encoded_length(slice.records.clone());
    let mut packed = Vec::with_capacity(slices.iter().map(slice_bytes).sum());
    packed.put_u8(FORMAT);
    packed.put_u64(0);
    packed.put_u64(consumer);
    if members.is_empty() {
        packed.put_u8(0);
    } else if members.len() > 1 {
        packed.put_u8(SEVERAL_TOPICS);
        packed.put_u32(u32::try_from(members.len()).unwrap_or(u32::MAX));
    }
    for member in members {
        put_member(&mut packed, member);
    }

    for slice in slices {
        packed.put_u64(slice.epoch.0);
        packed.put_u64(slice.seek_epoch);
        put_part(&mut packed, &slice.frame.batch.copy_range(slice.records.clone()));
    }

    let checksum = fnv1a(&packed[BODY_START..]);
    packed[1..BODY_START].copy_from_slice(&checksum.to_be_bytes());
    packed
}

fn put_member(packed: &mut Vec<u8>, metadata: &GroupMetadata) {
    let GroupMetadata { group, topic, member, generation, ownership } = metadata;
    packed.put_u8(1 + u8::from(ownership.is_some()));
    packed.put_u64(*generation);
    for text in [group, topic, member].into_iter().chain(ownership) {
        put_part(packed, text.as_bytes());
    }
}

fn put_part(packed: &mut Vec<u8>, part: &[u8]) {
    // A part is a frame or a name, both far smaller than 4 GiB, so its length fits into a `u32`.
    packed.put_u32(u32::try_from(part.len()).unwrap_or(u32::MAX));
    packed.put_slice(part);
}

fn part(rest: &mut Bytes) -> Result<Bytes, TryGetError> {
    let requested = rest.try_get_u32()? as usize;
    if requested > rest.len() {
        return Err(TryGetError { requested, available: rest.len() });
    }
    Ok(rest.split_to(requested))
}

fn members(rest: &mut Bytes) -> Result<Vec<Arc<GroupMetadata>>, TryGetError> {
    let mut count = 1;
    if rest.first() == Some(&SEVERAL_TOPICS) {
        rest.advance(1);
        count = rest.try_get_u32()?;
    }
    let mut members = Vec::new();
    for _ in 0..count {
        members.extend(member(rest)?.map(Arc::new));
    }
    Ok(members)
}

fn member(rest: &mut Bytes) -> Result<Option<GroupMetadata>, TryGetError> {
    let kind = rest.try_get_u8()?;
    if kind == 0 {
        return Ok(None);
    }
    let generation = rest.try_get_u64()?;
    let mut text = || part(rest).map(|part| String::from_utf8_lossy(&part).into_owned());
    let group = text()?;
    let topic = text()?;
    let member = text()?;
    let ownership = if kind == 2 { Some(text()?) } else { None };
    Ok(Some(GroupMetadata { group, topic, member, generation, ownership }))
}
