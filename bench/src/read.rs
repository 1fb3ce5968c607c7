//! Reads a topic once, in one of the ways to consume. [`crate::work`] has what it does with each record or batch.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use cursus_consumer::{
    AnyError, Batch, Batching, Consumer, Environment, Handler, Record, RunOptions, Settings, serve_monitoring,
};
use futures_util::StreamExt as _;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::engine::POLL_TIMEOUT;
use crate::meter::{Measured, Meter};
use crate::{Result, work};

/// The default of `max_poll_records`, which is the default size of a batch in the other languages.
const BATCH_SIZE: usize = 500;
const CLOSED: &str = "the consumer was closed";

static HANDLED: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Way {
    Loop,
    Stream,
    Poll,
    PollOne,
    Batches,
    Run,
    RunBatches,
    /// A run with the monitoring server.
    Service,
}

pub(crate) fn run(settings: Settings, records: u64, way: Way, work: &str) -> Result<Measured> {
    // As in Python and Node, the engine and the application have one thread each. Only computing gains from more.
    let engine = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut application = if work == "compute" { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    let created = Instant::now();
    let consumer = Consumer::new(settings, Environment::on(engine.handle().clone()));
    let _server = if way == Way::Service { Some(serve_monitoring([&consumer], "127.0.0.1:0")?) } else { None };
    application.enable_all().build()?.block_on(async {
        timeout(POLL_TIMEOUT, wait_for_records(&consumer)).await??;
        let (start, meter) = (created.elapsed(), Meter::start()?);
        let count = read(&consumer, records, way, work).await?;
        let measured = meter.stop(count);
        consumer.close(Some(Duration::from_secs(1))).await;
        Ok(measured?.with_start(start))
    })
}

/// Waits until the first records have arrived, without the poll that a service would not make.
async fn wait_for_records(consumer: &Consumer) -> Result<()> {
    consumer.start(None).await?;
    while consumer.statistics().buffered_bytes == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Returns the number of records that it has read.
async fn read(consumer: &Consumer, count: u64, way: Way, work: &str) -> Result<u64> {
    let finishes = work.starts_with("commit-") || work == "nack";
    match way {
        Way::Loop => iterate(consumer, count, work, finishes).await,
        Way::Stream => stream(consumer, count, work).await,
        Way::Poll | Way::PollOne | Way::Batches => read_batches(consumer, count, way, work, finishes).await,
        Way::Run | Way::Service => handle(consumer, count, work).await,
        Way::RunBatches => handle_batches(consumer, count, work).await,
    }
}

async fn poll(consumer: &Consumer, max_records: usize) -> Result<Batch> {
    let batch = consumer.poll_at_most(max_records, Some(POLL_TIMEOUT)).await?;
    if batch.is_empty() {
        return Err(format!("no records arrived within {POLL_TIMEOUT:?}").into());
    }
    Ok(batch)
}

async fn iterate(consumer: &Consumer, count: u64, work: &str, finishes: bool) -> Result<u64> {
    let (mut records, call) = (consumer.records(), work::for_record(work));
    for _ in 0..count {
        let record = records.next().await?.ok_or(CLOSED)?;
        match call {
            Some(call) => call(consumer, &record).map_err(|error| error.to_string())?,
            None => work::request_for_record(work, consumer, &record).await?,
        }
        if !finishes {
            consumer.ack(&record)?;
        }
    }
    Ok(count)
}

async fn stream(consumer: &Consumer, count: u64, work: &str) -> Result<u64> {
    let (mut records, call) = (consumer.stream()?, work::for_record(work).ok_or_else(|| work::unknown(work))?);
    for _ in 0..count {
        let record = records.next().await.ok_or(CLOSED)??;
        call(consumer, &record).map_err(|error| error.to_string())?;
        consumer.ack(&record)?;
    }
    Ok(count)
}

async fn read_batches(consumer: &Consumer, count: u64, way: Way, work: &str, finishes: bool) -> Result<u64> {
    let mut batches = (way == Way::Batches).then(|| consumer.batches());
    let max_records = if way == Way::PollOne { 1 } else { BATCH_SIZE };
    let (mut read, call) = (0, work::for_batch(work));
    while read < count {
        let batch = match &mut batches {
            Some(batches) => batches.next().await?.ok_or(CLOSED)?,
            None => poll(consumer, max_records).await?,
        };
        match call {
            Some(call) => call(consumer, &batch).map_err(|error| error.to_string())?,
            None => work::request_for_batch(work, consumer, &batch).await?,
        }
        if !finishes {
            consumer.ack_batch(&batch)?;
        }
        read += batch.len() as u64;
    }
    Ok(read)
}

/// Counts the records of a call, and stops the run after the last.
fn count_call(consumer: &Consumer, records: u64, count: u64) {
    if HANDLED.fetch_add(records, Relaxed) + records == count {
        consumer.stop(Some(POLL_TIMEOUT));
    }
}

/// Returns a reference that a handler can copy, because a clone for each call would be measured too.
fn leaked(consumer: &Consumer) -> &'static Consumer {
    Box::leak(Box::new(consumer.clone()))
}

async fn handle(consumer: &Consumer, count: u64, work: &str) -> Result<u64> {
    let (consumer, delay) = (leaked(consumer), work::delay(work));
    let call = work::for_record(if delay.is_some() { "value" } else { work }).ok_or_else(|| work::unknown(work))?;
    let running = consumer.run(move |record: Record| async move {
        if let Some(time) = delay.and_then(|delay| delay(&record)) {
            sleep(time).await;
        }
        count_call(consumer, 1, count);
        call(consumer, &record)
    });
    tokio::select! {
        result = running => result?,
        () = stalled(), if work == "stuck" => {}
    }
    Ok(HANDLED.load(Relaxed))
}

/// Returns when no record has been handled for two seconds.
async fn stalled() {
    let mut last = None;
    while last.replace(HANDLED.load(Relaxed)) != last {
        sleep(Duration::from_secs(2)).await;
    }
}

async fn handle_batches(consumer: &Consumer, count: u64, work: &str) -> Result<u64> {
    let (consumer, call) = (leaked(consumer), work::for_batch(work).ok_or_else(|| work::unknown(work))?);
    let handler = Handler::each_batch(Batching::new(BATCH_SIZE, Duration::ZERO)?, move |batch: Batch| async move {
        call(consumer, &batch)?;
        count_call(consumer, batch.len() as u64, count);
        Ok::<_, AnyError>(())
    });
    consumer.run_with(RunOptions::default(), handler).await?;
    Ok(count)
}
