//! Records as bytes, to be sent to another process and back: with the fence that they were read under, so that a commit of what
//! comes back is judged as one of what left.
//!
//! ```text
//! format u8 = 2 · FNV-1a of the rest u64 · consumer u64
//!   · 0 u8, or 1 u8 · generation u64 · group, topic and member, each: length u32 · text
//!   · neighbouring records of one frame, as often as there are any:
//!       fence u64 · placed u64 · length u32 · a batch of just these, as the broker encodes it;
//!       its magic number names the record layout (Wire v1 or v2)
//! ```
//!
//! What was damaged on the way must not pass for other records: to commit that could skip any number of others.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use cursus_wire::{GroupMetadata, RecordBatch, Topic, fnv1a};

use super::frame::{Fence, Frame, Slice};
use super::record::check_offset;
use super::{Batch, Record, wrong};
use crate::error::Result;
use crate::types::TopicPartition;

const FORMAT: u8 = 2;
/// Where what the checksum is of begins.
const CHECKED: usize = 1 + 8;

impl Record {
    /// The record as bytes, which [`unpack`](Self::unpack) makes a record of, in this process or another.
    pub(crate) fn pack(&self) -> Vec<u8> {
        let alone = self.to_slice();
        pack(self.consumer, None, &[alone])
    }

    /// What [`pack`](Self::pack) made bytes of. Anything else is an error, whatever it is.
    pub(crate) fn unpack(packed: &[u8]) -> Result<Self> {
        let batch = Batch::unpack(packed)?;
        match (batch.len(), batch.get(0)) {
            (1, Some(record)) => Ok(record),
            (count, _) => Err(none(packed, &format!("there are {count} records in them"))),
        }
    }
}

impl Batch {
    /// The batch as bytes, which [`unpack`](Self::unpack) makes a batch of, in this process or another.
    pub(crate) fn pack(&self) -> Vec<u8> {
        pack(self.consumer, self.member.as_deref(), &self.slices)
    }

    /// What [`pack`](Self::pack) made bytes of. Anything else is an error, whatever it is.
    pub(crate) fn unpack(packed: &[u8]) -> Result<Self> {
        if packed.len() < CHECKED || packed[0] != FORMAT {
            let why = format!("they don't begin as format {FORMAT} does, which this version writes and reads");
            return Err(none(packed, &why));
        }
        if (&packed[1..]).get_u64() != fnv1a(&packed[CHECKED..]) {
            return Err(none(packed, "they were damaged on the way"));
        }
        let mut rest = Bytes::copy_from_slice(&packed[CHECKED..]);
        let ends = |_: TryGetError| none(packed, "they end too early");
        let consumer = rest.try_get_u64().map_err(ends)?;
        let member = member(&mut rest).map_err(ends)?;
        let mut slices = Vec::new();
        while !rest.is_empty() {
            let (fence, placed) = (rest.try_get_u64().map_err(ends)?, rest.try_get_u64().map_err(ends)?);
            let batch = RecordBatch::parse(part(&mut rest).map_err(ends)?);
            let batch = batch.map_err(|error| none(packed, &error.to_string()))?;
            let records = 0..batch.len();
            let Some((_, last)) = batch.bounds() else { return Err(none(packed, "a part of them has no records")) };
            check_offset(last)?;
            let topic = Topic::new(batch.topic()).map_err(|error| none(packed, &error.to_string()))?;
            let partition = TopicPartition::new(topic, batch.partition());
            let frame = Arc::new(Frame::new(batch, Arc::default()));
            slices.push(Slice { partition, fence: Fence(fence), placed, frame, records });
        }
        Ok(Self::new(consumer, member.map(Arc::new), slices))
    }
}

fn none(packed: &[u8], why: &str) -> crate::Error {
    wrong(format!("these {} bytes are no packed records: {why}", packed.len()))
}

fn pack(consumer: u64, member: Option<&GroupMetadata>, slices: &[Slice]) -> Vec<u8> {
    let mut packed = Vec::new();
    packed.put_u8(FORMAT);
    packed.put_u64(0);
    packed.put_u64(consumer);
    packed.put_u8(member.is_some().into());
    if let Some(GroupMetadata { group, topic, member, generation }) = member {
        packed.put_u64(*generation);
        [group, topic, member].into_iter().for_each(|text| put_part(&mut packed, text.as_bytes()));
    }
    for slice in slices {
        packed.put_u64(slice.fence.0);
        packed.put_u64(slice.placed);
        put_part(&mut packed, slice.by_itself().frame());
    }
    let checksum = fnv1a(&packed[CHECKED..]);
    packed[1..CHECKED].copy_from_slice(&checksum.to_be_bytes());
    packed
}

fn put_part(packed: &mut Vec<u8>, part: &[u8]) {
    // No frame and no name comes near the limit.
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

fn member(rest: &mut Bytes) -> Result<Option<GroupMetadata>, TryGetError> {
    if rest.try_get_u8()? == 0 {
        return Ok(None);
    }
    let generation = rest.try_get_u64()?;
    let mut text = || part(rest).map(|part| String::from_utf8_lossy(&part).into_owned());
    Ok(Some(GroupMetadata { group: text()?, topic: text()?, member: text()?, generation }))
}
