//! Measures handlers, and the record loop and plain tasks that they are compared with.

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use clap::ValueEnum;
use cursus_consumer::{Batch, Batching, Consumer, Environment, Handler, Ordering, Record, RunOptions, Settings};
use tokio::{runtime::Builder, sync::Notify, task::JoinSet, time::sleep};

use crate::Result;
use crate::meter::{Measured, Meter};

const CONCURRENCY: usize = 256;
const DELAY: Duration = Duration::from_millis(10);
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of `max_poll_records`, which is the default size of a batch in the other languages.
const BATCH_SIZE: usize = 500;

static HANDLED: AtomicU64 = AtomicU64::new(0);
static DONE: Notify = Notify::const_new();

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// The record loop, acknowledging each record.
    Iterate,
    /// The same in `ack` mode.
    Ack,
    /// The record loop, parsing each value.
    Parse,
    /// A handler that parses the value.
    Handler,
    /// The same, while another thread scrapes the metrics.
    Metrics,
    /// The parsing handler with a timeout.
    Timeout,
    /// The parsing handler, 64 at a time, ordered by key.
    Key,
    /// The same with a timeout.
    KeyTimeout,
    /// The parsing handler, 64 at a time, in any order.
    Unordered,
    /// A batch handler that parses each value.
    BatchHandler,
    /// A handler that waits 10 ms, 256 at a time, ordered by key.
    Slow,
    /// The same waits without a consumer.
    Tasks,
    /// A handler that never returns for one key. Ends when no record has been handled for two seconds.
    Stuck,
}

impl Workload {
    pub(crate) fn settings(self) -> Vec<String> {
        match self {
            Self::Ack => vec!["commit_mode=ack".into()],
            _ => Vec::new(),
        }
    }

    fn options(self) -> RunOptions {
        let options = RunOptions::default();
        match self {
            Self::Timeout => options.handler_timeout(HANDLER_TIMEOUT),
            Self::Key => options.ordering(Ordering::Key).concurrency(64),
            Self::KeyTimeout => Self::Key.options().handler_timeout(HANDLER_TIMEOUT),
            Self::Unordered => options.ordering(Ordering::None).concurrency(64),
            Self::Slow | Self::Stuck => options.ordering(Ordering::Key).concurrency(CONCURRENCY),
            _ => options,
        }
    }
}

pub(crate) fn run(settings: Settings, records: u64, workload: Workload) -> Result<Measured> {
    // As in the other languages, the engine and the application have one thread each.
    let engine = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let consumer = Consumer::new(settings, Environment::on(engine.handle().clone()));
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let left = if workload == Workload::Tasks { records } else { records - first_batch(&consumer).await? };
        let meter = Meter::start()?;
        if workload == Workload::Metrics {
            scrape(consumer.clone());
        }
        let count = match workload {
            Workload::Iterate | Workload::Ack => iterate(&consumer, left, |_| Ok(())).await?,
            Workload::Parse => iterate(&consumer, left, |record| Ok(parse(record.value())?)).await?,
            Workload::BatchHandler => handle_batches(&consumer, left).await?,
            Workload::Tasks => tasks(left).await,
            _ => handle(&consumer, left, workload).await?,
        };
        let measured = meter.stop(count);
        consumer.close(None).await;
        measured
    })
}

/// Finishes the first batch, which is not measured, and returns its size.
async fn first_batch(consumer: &Consumer) -> Result<u64> {
    let batch = consumer.poll(None).await?;
    consumer.ack_batch(&batch)?;
    Ok(batch.len() as u64)
}

/// Formats the metrics immediately and then every second, until the process exits.
fn scrape(consumer: Consumer) {
    std::thread::spawn(move || {
        loop {
            black_box(cursus_consumer::metrics::exposition(&consumer.metrics()));
            std::thread::sleep(Duration::from_secs(1));
        }
    });
}

async fn iterate(consumer: &Consumer, count: u64, process: impl Fn(&Record) -> Result<()>) -> Result<u64> {
    let mut records = consumer.records();
    for _ in 0..count {
        let record = records.next().await?.ok_or("the consumer was closed")?;
        black_box(record.value());
        process(&record)?;
        consumer.ack(&record)?;
    }
    Ok(count)
}

fn parse(value: &[u8]) -> serde_json::Result<()> {
    black_box(serde_json::from_slice::<serde_json::Value>(value)?);
    Ok(())
}

async fn handle_batches(consumer: &Consumer, count: u64) -> Result<u64> {
    let handler = Handler::each_batch(Batching::new(BATCH_SIZE, Duration::ZERO)?, move |batch: Batch| async move {
        batch.iter().try_for_each(|record| parse(record.value()))?;
        on_handled(batch.len() as u64, count);
        Ok::<_, serde_json::Error>(())
    });
    tokio::select! {
        result = consumer.run_with(RunOptions::default(), handler) => result?,
        () = DONE.notified() => {}
    }
    Ok(count)
}

fn on_handled(records: u64, count: u64) {
    if HANDLED.fetch_add(records, Relaxed) + records == count {
        DONE.notify_one();
    }
}

async fn tasks(count: u64) -> u64 {
    let each = count / CONCURRENCY as u64;
    let task = |_| async move {
        for _ in 0..each {
            sleep(DELAY).await;
        }
    };
    (0..CONCURRENCY).map(task).collect::<JoinSet<_>>().join_all().await.len() as u64 * each
}

async fn handle(consumer: &Consumer, count: u64, workload: Workload) -> Result<u64> {
    let handler = Handler::each_record(move |record| async move {
        match workload {
            Workload::Slow => sleep(DELAY).await,
            Workload::Stuck if record.key() == b"0" => std::future::pending().await,
            Workload::Stuck => _ = black_box(record.value()),
            _ => parse(record.value())?,
        }
        on_handled(1, count);
        Ok::<_, serde_json::Error>(())
    });
    let stalled = async {
        let mut last = None;
        while last.replace(HANDLED.load(Relaxed)) != last {
            sleep(Duration::from_secs(2)).await;
        }
    };
    tokio::select! {
        result = consumer.run_with(workload.options(), handler) => result?,
        () = DONE.notified() => {}
        () = stalled, if workload == Workload::Stuck => {}
    }
    Ok(HANDLED.load(Relaxed))
}
