//! The work that the Rust reader performs on each record or batch. `bench/operations.py` selects it by name.

use std::hint::black_box;
use std::io;
use std::slice::from_ref;
use std::time::Duration;

use cursus_consumer::{AnyError, Batch, Commit, Consumer, Failure, Record, is_network_error};

use crate::Result;
use crate::engine::look;

type Outcome = std::result::Result<(), AnyError>;
type Call<T> = fn(&Consumer, &T) -> Outcome;

/// Returns the work that does not wait, or `None` for any other name.
pub(crate) fn for_record(name: &str) -> Option<Call<Record>> {
    Some(match name {
        "value" => |_, record| keep(record.value()),
        "parse" => |_, record| parse(record.value()),
        "compute" => |_, record| keep(hash(record.offset())),
        "fail" => |_, record| fail_one_in_50(record, || "the customer is unknown".into()),
        "reject" => |_, record| fail_one_in_50(record, || Failure::permanent("the customer is unknown").into()),
        "commit-async" => |consumer, record| keep(consumer.commit_async(Commit::Record(record), None)?),
        "pause-resume" => |consumer, record| {
            consumer.pause(from_ref(record.partition()))?;
            Ok(consumer.resume(from_ref(record.partition()))?)
        },
        "paused" => |consumer, _| keep(consumer.paused()),
        "subscription" => |consumer, _| keep(consumer.subscription()),
        "assignment" => |consumer, _| keep(consumer.assignment()),
        "position" => |consumer, record| keep(consumer.position(record.partition())),
        "group-metadata" => |consumer, _| keep(consumer.group_metadata()?),
        "state" => |consumer, _| keep((consumer.state(), consumer.reached_end(), consumer.fatal_error())),
        "health" => |consumer, _| keep(consumer.health()),
        "stats" => |consumer, _| keep(consumer.statistics()),
        "metrics" => |consumer, _| keep(consumer.metrics()),
        "fields" => |_, record| {
            let position = (record.topic(), record.partition(), record.offset());
            keep((position, record.key(), record.value(), record.is_control()))
        },
        "details" => |_, record| keep(record.details().event_type),
        "dead-letter" => |_, record| keep(record.dead_letter().ok_or("the record is not a letter")?.original),
        "detach" => |_, record| keep(record.detach()),
        "is-network-error" => {
            |_, _| keep(is_network_error(black_box(&io::Error::from(io::ErrorKind::ConnectionRefused))))
        }
        _ => return None,
    })
}

/// Returns the work that does not wait, or `None` for any other name.
pub(crate) fn for_batch(name: &str) -> Option<Call<Batch>> {
    Some(match name {
        "nothing" => |_, _| Ok(()),
        "records" => |_, batch| {
            look(batch);
            Ok(())
        },
        "parse-records" => |_, batch| batch.iter().try_for_each(|record| parse(record.value())),
        "index" => |_, batch| (0..batch.len()).try_for_each(|i| keep(batch.get(i))),
        "slice" => |_, batch| keep(batch.select(0..batch.len() / 2)),
        "by-partition" => |_, batch| keep(batch.by_partition()),
        "owned" => |consumer, batch| keep(consumer.owned(batch)),
        "next-offsets" => |_, batch| keep(batch.next_offsets()),
        "batch-metadata" => |_, batch| keep(batch.group_metadata()),
        "nack" => |consumer, batch| Ok(consumer.nack_batch(batch)?),
        "seek" => |consumer, batch| {
            let last = batch.get(batch.len() - 1).ok_or("the batch is empty")?;
            Ok(consumer.seek(last.partition(), last.offset() + 1)?)
        },
        _ => return None,
    })
}

/// Sends a request, and waits for its answer.
pub(crate) async fn request_for_record(name: &str, consumer: &Consumer, record: &Record) -> Result<()> {
    let partition = record.partition();
    match name {
        "commit-record" => consumer.commit(record, None).await?,
        "committed" => _ = consumer.committed(partition, None).await?,
        "lag" => _ = consumer.lag(None).await?,
        "begin-offsets" => _ = consumer.begin_offsets(from_ref(partition), None).await?,
        "end-offsets" => _ = consumer.end_offsets(from_ref(partition), None).await?,
        "partitions-for" => _ = consumer.partitions_for(&partition.topic, None).await?,
        "describe-group" => _ = consumer.describe_group(None).await?,
        _ => return Err(unknown(name).into()),
    }
    Ok(())
}

/// Sends a request, and waits for its answer.
pub(crate) async fn request_for_batch(name: &str, consumer: &Consumer, batch: &Batch) -> Result<()> {
    match name {
        "commit-batch" => consumer.commit(batch, None).await?,
        "commit-offsets" => consumer.commit(&batch.next_offsets(), None).await?,
        "commit-finished" => {
            consumer.ack_batch(batch)?;
            consumer.commit(Commit::All, None).await?;
        }
        _ => return Err(unknown(name).into()),
    }
    Ok(())
}

/// For a handler that waits, returns the function that says how long.
pub(crate) fn delay(name: &str) -> Option<fn(&Record) -> Option<Duration>> {
    Some(match name {
        "wait" => |_| Some(Duration::from_millis(10)),
        "mix" => |record| (record.offset() % 100 == 99).then_some(Duration::from_millis(50)),
        "stuck" => |record| (record.key() == b"0").then_some(Duration::MAX),
        _ => return None,
    })
}

pub(crate) fn unknown(name: &str) -> String {
    format!("this way to consume has no work {name:?}")
}

/// Keeps the compiler from removing the computation of a value.
fn keep<T>(value: T) -> Outcome {
    black_box(value);
    Ok(())
}

fn parse(value: &[u8]) -> Outcome {
    keep(serde_json::from_slice::<serde_json::Value>(value)?)
}

fn hash(seed: u64) -> u64 {
    (0..10_000).fold(seed, |hash, step| (hash ^ step).wrapping_mul(0x100_0000_01B3))
}

fn fail_one_in_50(record: &Record, error: fn() -> AnyError) -> Outcome {
    if record.offset() % 50 == 49 { Err(error()) } else { Ok(()) }
}
