//! Measures the engine through its Rust API.

use std::hint::black_box;
use std::time::Duration;

use cursus_consumer::{Batch, Consumer, Environment, Settings};
use tokio::runtime::Builder;

use crate::meter::{Measured, Meter};
use crate::{Result, Source};

/// An empty poll of this length fails the benchmark.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns a consumer's settings. The command line overrides the environment.
pub(crate) fn settings(source: &Source, group: &str, more: &[String]) -> Result<Settings> {
    let mut builder = Settings::builder().load_environment()?;
    builder.set("brokers", source.brokers.clone())?;
    builder.set("topic", source.topic.as_str())?;
    builder.set("group_id", group)?;
    if let Some(batch) = source.batch {
        builder.set("fetch_batch_size", u64::from(batch))?;
    }
    for setting in more {
        let (name, value) = setting.split_once('=').ok_or_else(|| format!("{setting:?} is not NAME=VALUE"))?;
        builder.set(name, value)?;
    }
    Ok(builder.build()?)
}

pub(crate) fn run(settings: Settings, records: u64, touch: bool, threads: usize, idle: Duration) -> Result<Measured> {
    let runtime = match threads {
        0 => Builder::new_current_thread().enable_all().build()?,
        threads => Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
    };
    runtime.block_on(async {
        let consumer = Consumer::new(settings, Environment::current());
        let measured = read(&consumer, records, touch, idle).await;
        consumer.close(None).await;
        measured
    })
}

async fn read(consumer: &Consumer, records: u64, touch: bool, idle: Duration) -> Result<Measured> {
    let start = poll(consumer).await?.len() as u64;
    tokio::time::sleep(idle).await;
    let meter = Meter::start()?;
    let mut read = start;
    while read < records {
        let batch = poll(consumer).await?;
        if touch {
            look(&batch);
        }
        read += batch.len() as u64;
    }
    meter.stop(read - start)
}

/// Returns an acknowledged batch.
async fn poll(consumer: &Consumer) -> Result<Batch> {
    let batch = consumer.poll(Some(POLL_TIMEOUT)).await?;
    if batch.is_empty() {
        return Err(format!("no records within {POLL_TIMEOUT:?}: {:?}", consumer.statistics()).into());
    }
    consumer.ack_batch(&batch)?;
    Ok(batch)
}

/// Looks at the first byte of each record's key and value.
pub(crate) fn look(batch: &Batch) {
    for record in batch.iter() {
        black_box((record.key().first(), record.value().first()));
    }
}
