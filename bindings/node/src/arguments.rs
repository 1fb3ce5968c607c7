//! Converts arguments that the TypeScript layer has already type-checked and normalized.

use cursus_bindings_common::{PartitionRef, Timeout};
use cursus_consumer::{Error, ErrorKind, Result, Topic, TopicPartition};
use napi::Env;
use napi::bindgen_prelude::BigInt;
use napi_derive::napi;

use crate::hooks::enter;

/// A partition with an optional offset.
#[napi(object, object_to_js = false)]
pub struct PartitionArg {
    /// `None` if the caller gave only a partition number.
    pub topic: Option<String>,
    pub partition: u32,
    pub offset: Option<BigInt>,
}

pub(crate) fn partition(topic: &str, partition: u32) -> Result<TopicPartition> {
    let topic = Topic::new(topic).map_err(Error::from)?;
    Ok(TopicPartition::new(topic, partition))
}

impl PartitionArg {
    pub(crate) fn resolve(&self) -> Result<PartitionRef> {
        match &self.topic {
            Some(topic) => partition(topic, self.partition).map(PartitionRef::Full),
            None => Ok(PartitionRef::Number(self.partition)),
        }
    }
}

pub(crate) fn partition_refs(partitions: &[PartitionArg]) -> Result<Vec<PartitionRef>> {
    partitions.iter().map(PartitionArg::resolve).collect()
}

/// Converts partitions with optional start offsets.
pub(crate) fn starts(partitions: &[PartitionArg]) -> Result<Vec<(PartitionRef, Option<u64>)>> {
    partitions
        .iter()
        .map(|argument| Ok((argument.resolve()?, argument.offset.as_ref().map(offset).transpose()?)))
        .collect()
}

pub(crate) fn offsets(partitions: &[PartitionArg]) -> Result<Vec<(PartitionRef, u64)>> {
    let needed = |offset: Option<u64>| {
        offset.ok_or_else(|| Error::new(ErrorKind::InvalidArgument, "every partition needs an offset"))
    };
    starts(partitions)?.into_iter().map(|(resolved, offset)| Ok((resolved, needed(offset)?))).collect()
}

pub(crate) fn offset(number: &BigInt) -> Result<u64> {
    let (_, offset, lossless) = number.get_u64();
    if lossless {
        return Ok(offset);
    }
    Err(Error::new(ErrorKind::InvalidArgument, "an offset must be a whole number from 0 to 2**64 - 1"))
}

/// Throws if the timeout is negative or NaN.
#[napi]
pub fn check_timeout(env: &Env, milliseconds: f64) -> napi::Result<()> {
    enter(env, || timeout(Some(milliseconds)).map(drop))
}

/// Converts a timeout in milliseconds. `None` means no limit.
pub(crate) fn timeout(milliseconds: Option<f64>) -> Result<Timeout> {
    milliseconds.map_or(Ok(Timeout::NEVER), Timeout::from_milliseconds)
}
