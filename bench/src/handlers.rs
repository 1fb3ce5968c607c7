//! Measures handlers, and the record loop and plain tasks that they are compared with.

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use clap::ValueEnum;
use cursus_consumer::{Consumer, Environment, Handler, Ordering, RunOptions, Settings};
use tokio::{runtime::Builder, sync::Notify, task::JoinSet, time::sleep};

use crate::Result;
use crate::meter::{Measured, Meter};

const CONCURRENCY: usize = 256;
const DELAY: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    /// The record loop.
    Iterate,
    /// A handler that only reads the value.
    Handler,
    /// The same, while another thread scrapes the metrics.
    Metrics,
    /// A handler that waits 10 ms, 256 at a time, ordered by key.
    Slow,
    /// The same waits without a consumer.
    Tasks,
    /// A handler that never returns for one key. Ends when no record has been handled for two seconds.
    Stuck,
}

pub(crate) fn run(settings: Settings, records: u64, workload: Workload) -> Result<Measured> {
    // As in the other languages, the engine and the application have one thread each.
    let engine = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let consumer = Consumer::new(settings, Environment::on(engine.handle().clone()));
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let left =
            if workload == Workload::Tasks { records } else { records - consumer.poll(None).await?.len() as u64 };
        let meter = Meter::start()?;
        if workload == Workload::Metrics {
            scrape(consumer.clone());
        }
        let count = match workload {
            Workload::Iterate => iterate(&consumer, left).await?,
            Workload::Tasks => tasks(left).await,
            _ => handle(&consumer, left, workload).await?,
        };
        let measured = meter.stop(count);
        consumer.close(None).await;
        measured
    })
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

async fn iterate(consumer: &Consumer, count: u64) -> Result<u64> {
    let mut records = consumer.records();
    for _ in 0..count {
        black_box(records.next().await?.ok_or("the consumer was closed")?.value());
    }
    Ok(count)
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
    static HANDLED: AtomicU64 = AtomicU64::new(0);
    static DONE: Notify = Notify::const_new();
    let handler = Handler::records(move |record| async move {
        match workload {
            Workload::Slow => sleep(DELAY).await,
            Workload::Stuck if record.key() == b"0" => std::future::pending().await,
            _ => _ = black_box(record.value()),
        }
        if HANDLED.fetch_add(1, Relaxed) + 1 == count {
            DONE.notify_one();
        }
        Ok::<_, std::convert::Infallible>(())
    });
    let options = match workload {
        Workload::Handler | Workload::Metrics => RunOptions::default(),
        _ => RunOptions::default().ordering(Ordering::Key).concurrency(CONCURRENCY),
    };
    let stalled = async {
        let mut last = None;
        while last.replace(HANDLED.load(Relaxed)) != last {
            sleep(Duration::from_secs(2)).await;
        }
    };
    tokio::select! {
        result = consumer.run_with(options, handler) => result?,
        () = DONE.notified() => {}
        () = stalled, if workload == Workload::Stuck => {}
    }
    Ok(HANDLED.load(Relaxed))
}
