//! Converts arguments that the TypeScript layer has already type-checked and normalized.

use std::cell::RefCell;
use std::time::Duration;

use cursus_bindings_common::{Client, PartitionRef, Timeout};
use cursus_consumer::{Batching, Error, ErrorKind, Failure, Result, Topic, TopicPartition};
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

thread_local! {
    /// The topic of the records that were last copied to JavaScript, which their `ack` or commit usually names next.
    /// A clone needs no validation, and the engine compares it without reading its text.
    static LAST_TOPIC: RefCell<Option<Topic>> = const { RefCell::new(None) };
}

pub(crate) fn remember_topic(topic: &Topic) {
    LAST_TOPIC.set(Some(topic.clone()));
}

pub(crate) fn partition(topic: &str, partition: u32) -> Result<TopicPartition> {
    let known = LAST_TOPIC.with_borrow(|last| last.as_ref().filter(|last| last.as_str() == topic).cloned());
    let topic = match known {
        Some(known) => known,
        None => Topic::new(topic).map_err(Error::from)?,
    };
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

/// Converts an optional list of partitions, whose absence selects all assigned ones.
pub(crate) fn optional_partition_refs(partitions: Option<&[PartitionArg]>) -> Result<Option<Vec<PartitionRef>>> {
    partitions.map(partition_refs).transpose()
}

pub(crate) fn partition_refs(partitions: &[PartitionArg]) -> Result<Vec<PartitionRef>> {
    partitions.iter().map(PartitionArg::resolve).collect()
}

/// Converts partitions with optional start offsets.
pub(crate) fn starts(partitions: &[PartitionArg]) -> Result<Vec<(PartitionRef, Option<u64>)>> {
    let start = |argument: &PartitionArg| {
        let partition = argument.resolve()?;
        let offset = argument.offset.as_ref().map(offset).transpose()?;
        Ok((partition, offset))
    };
    partitions.iter().map(start).collect()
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

fn duration(milliseconds: f64) -> Result<Duration> {
    Timeout::from_milliseconds(milliseconds).map(Timeout::or_forever)
}

/// The size and time limits of a batch.
#[napi(object, object_to_js = false)]
pub struct BatchingArg {
    pub max_records: Option<f64>,
    pub max_wait_ms: Option<f64>,
}

impl BatchingArg {
    pub(crate) fn resolve(&self, client: &Client) -> Result<Batching> {
        let default = client.consumer()?.settings().max_poll_records() as usize;
        let max_records = self.max_records.map_or(default, |max| max as usize);
        let max_wait = duration(self.max_wait_ms.unwrap_or(0.0))?;
        Batching::new(max_records, max_wait)
    }
}

/// Why a handler call failed, and whether to retry it.
#[napi(object, object_to_js = false)]
pub struct FailureArg {
    pub cause: String,
    pub permanent: Option<bool>,
    pub unavailable: Option<bool>,
    pub suspects_outage: Option<bool>,
    pub retry_after_ms: Option<f64>,
    pub location: String,
    pub traceback: String,
    pub error_type: String,
    pub code: String,
}

impl From<FailureArg> for Failure {
    fn from(given: FailureArg) -> Self {
        let FailureArg { cause, permanent, unavailable, suspects_outage, retry_after_ms, .. } = given;
        let failure = match retry_after_ms.map(duration) {
            Some(Ok(delay)) if unavailable == Some(true) => Self::unavailable_for(delay, cause),
            _ if unavailable == Some(true) => Self::unavailable(cause),
            _ if permanent == Some(true) => Self::permanent(cause),
            Some(Ok(delay)) if suspects_outage == Some(true) => Self::new(cause).suspecting_outage_for(delay),
            _ if suspects_outage == Some(true) => Self::new(cause).suspecting_outage(),
            Some(Ok(delay)) => Self::retry_after(delay, cause),
            Some(Err(_)) => Self::retry_after_backoff(cause),
            None => Self::new(cause),
        };
        failure
            .with_location(given.location)
            .with_traceback(&given.traceback)
            .with_error_type(&given.error_type, &given.code)
    }
}
