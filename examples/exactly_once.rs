//! An exactly-once consume-process-produce loop. A `read_committed` consumer of the output sees each result once, even
//! if this program is killed and restarted with the same arguments.
//!
//!     exactly_once BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID
//!
//! - **Results and offsets are written in one transaction,** so resuming at the committed offset neither repeats nor
//!   skips a result. The consumer itself commits nothing.
//! - **Fence before joining.** A killed run may have a commit in flight. Beginning a transaction fences that commit or
//!   waits for it, so the committed offsets cannot change after the consumer has fetched them.
//! - **Offsets carry the batch's generation,** from `group_metadata()`. Brokers reject a transaction from an older
//!   generation, whose partitions may have a new owner.
//! - **A rejected batch needs no seek.** All later batches of its generation are rejected too, and the next generation
//!   starts at the committed offsets.
//! - **After an outage of the writer, it starts over,** because a commit's outcome may be unknown: it fences, and joins
//!   again. Any other error ends the program. Restart it to recover.
//!
//! Use one transactional id per process, because processes that share one fence each other. See docs/transactions.md.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::env;
use std::error::Error;

use cursus_consumer::{Batch, Consumer, Environment, RecordView, Settings};
use cursus_embedded::{GroupMetadata, Meaning, TransactionalWriter, WriterError};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [brokers, input, output, group, transactional_id] = &arguments[..] else {
        return Err("usage: exactly_once BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID".into());
    };
    let settings = Settings::from_values([
        ("brokers", brokers.as_str().into()),
        ("topic", input.as_str().into()),
        ("group_id", group.as_str().into()),
        ("commit_mode", "manual".into()),
        // Each batch becomes one transaction.
        ("max_poll_records", 50u64.into()),
        // Detect rebalances quickly, because transactions fail until then.
        ("heartbeat_interval_ms", 500u64.into()),
    ])?;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    loop {
        let writer = TransactionalWriter::new(brokers.split(','), transactional_id)?;
        let consumer = Consumer::new(settings.clone(), Environment::current());
        let result = tokio::select! {
            result = consume(&consumer, writer, output) => result,
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
        };
        consumer.close(None).await;
        match result {
            Err(error) if error.downcast_ref().is_some_and(is_outage) => eprintln!("starting over: {error}"),
            result => return result,
        }
    }
}

fn is_outage(error: &WriterError) -> bool {
    matches!(error, WriterError::Unavailable { .. } | WriterError::OutcomeUnknown { .. })
}

async fn consume(consumer: &Consumer, mut writer: TransactionalWriter, output: &str) -> Result<(), Box<dyn Error>> {
    writer.begin().await?;
    writer.abort().await?;
    loop {
        let batch = match consumer.poll(None).await {
            Ok(batch) => batch,
            Err(error) if error.is_retryable() => continue,
            Err(error) => return Err(error.into()),
        };
        let Some(member) = batch.group_metadata() else { continue };
        match transact(&mut writer, &batch, member, output).await {
            Ok(()) => println!("{} records of generation {}", batch.len(), member.generation),
            Err(error) if is_stale_generation(&error, member) => writer.abort().await?,
            Err(error) => return Err(error.into()),
        }
    }
}

async fn transact(
    writer: &mut TransactionalWriter,
    batch: &Batch,
    member: &GroupMetadata,
    output: &str,
) -> Result<(), WriterError> {
    writer.begin().await?;
    let offsets = batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next));
    writer.send_offsets(member, offsets).await?;
    for record in batch.iter() {
        writer.publish(output, &String::from_utf8_lossy(record.key()), &process(record), None).await?;
    }
    writer.commit().await
}

/// Computes a record's result. The writer requires text values, and keys without whitespace.
fn process(record: RecordView<'_>) -> String {
    format!(
        "{}/{} {}",
        record.partition().partition,
        record.offset(),
        String::from_utf8_lossy(record.value()).to_uppercase()
    )
}

/// Returns true if the group has a newer generation than the batch. Only then is it safe to skip the batch. A broker
/// that just restarted may briefly report an older one or an unknown member, and continuing would commit past the
/// rejected batch.
fn is_stale_generation(error: &WriterError, member: &GroupMetadata) -> bool {
    matches!(error.meaning(), Some(Meaning::GenerationMismatch { current }) if current > member.generation)
}
