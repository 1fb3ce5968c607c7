//! The promises that hold for every way to consume.

use std::collections::BTreeSet;
use std::error::Error;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::anyhow;
use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, Record, RunOptions, Value};
use cursus_embedded::Cluster;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, future::BoxFuture};
use tokio::time::sleep;

use crate::common::*;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Poll,
    RecordLoop,
    BatchLoop,
    Stream,
    Chunks,
    ReadyChunks,
    BufferUnordered,
    /// A stream of polls behind a combinator that reads ahead.
    PollsAhead,
    RecordHandler,
    BatchHandler,
}

const WAYS: [Way; 10] = [
    Way::Poll,
    Way::RecordLoop,
    Way::BatchLoop,
    Way::Stream,
    Way::Chunks,
    Way::ReadyChunks,
    Way::BufferUnordered,
    Way::PollsAhead,
    Way::RecordHandler,
    Way::BatchHandler,
];
const HANDLERS: [Way; 2] = [Way::RecordHandler, Way::BatchHandler];

/// The most records in one write.
const CHUNK: usize = 4;

/// Writes some records.
type Sink = Arc<dyn Fn(Batch) -> BoxFuture<'static, anyhow::Result<()>> + Send + Sync>;

fn sink<F>(write: impl Fn(Batch) -> F + Send + Sync + 'static) -> Sink
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    Arc::new(move |batch| write(batch).boxed())
}

fn single(record: Record) -> Batch {
    joined([record])
}

fn joined(records: impl AsRef<[Record]>) -> Batch {
    Batch::from_records(records.as_ref()).unwrap()
}

fn polls(consumer: &Consumer) -> BoxStream<'static, Batch> {
    let next = async |consumer: Consumer| Some((consumer.poll_at_most(CHUNK, None).await.ok()?, consumer));
    stream::unfold(consumer.clone(), next).boxed()
}

/// The writes of a program without handlers.
fn writes(way: Way, consumer: &Consumer) -> BoxStream<'static, Batch> {
    let records = || consumer.stream().unwrap().map(Result::unwrap);
    match way {
        Way::Poll => polls(consumer),
        Way::RecordLoop => {
            let next = async |mut records: cursus_consumer::Records| Some((records.next().await.unwrap()?, records));
            stream::unfold(consumer.records(), next).map(single).boxed()
        }
        Way::BatchLoop => {
            let next = async |mut batches: cursus_consumer::Batches| Some((batches.next().await.unwrap()?, batches));
            stream::unfold(consumer.batches_of(batching()), next).boxed()
        }
        Way::Stream => records().map(single).boxed(),
        Way::Chunks => records().chunks(CHUNK).map(joined).boxed(),
        Way::ReadyChunks => records().ready_chunks(CHUNK).map(joined).boxed(),
        Way::BufferUnordered => records().map(async |record| single(record)).buffer_unordered(CHUNK).boxed(),
        Way::PollsAhead => polls(consumer).map(async |batch| batch).buffered(2).boxed(),
        Way::RecordHandler | Way::BatchHandler => unreachable!("a run calls the sink itself"),
    }
}

fn batching() -> Batching {
    Batching::new(CHUNK, Duration::ZERO).unwrap()
}

/// Passes records to the sink until the consumer closes. In `ack` mode, it reports the result of each write.
async fn consume(way: Way, consumer: &Consumer, sink: Sink) {
    let options =
        RunOptions::default().max_retries(1).retry_backoff(Duration::from_millis(1)).dead_letter_topic("dead");
    match way {
        Way::RecordHandler => {
            consumer.run_with(options, Handler::each_record(move |record| sink(single(record)))).await.unwrap();
        }
        Way::BatchHandler => {
            consumer.run_with(options, Handler::each_batch(batching(), move |batch| sink(batch))).await.unwrap();
        }
        _ => {
            let mut writes = writes(way, consumer);
            while let Some(batch) = writes.next().await {
                // Both calls fail once the consumer has closed, and `ack_batch` also in other modes.
                let _ = match sink(batch.clone()).await {
                    Ok(()) => consumer.ack_batch(&batch),
                    Err(_) => consumer.nack_batch(&batch),
                };
            }
        }
    }
}

async fn start(records: u64, more: &[(&str, Value)]) -> (Cluster, Arc<Consumer>) {
    let cluster = cluster_with(1, 1, records).await;
    cluster.create_topic("dead", 1).unwrap();
    let mode = [("commit_mode", "ack".into()), ("enable_auto_commit", "".into())];
    let consumer = consumer_with(&cluster, &[&mode, more].concat());
    (cluster, consumer)
}

fn committed(cluster: &Cluster) -> u64 {
    cluster.committed("g", "t").get(&0).copied().unwrap_or(0)
}

/// The offsets that a sink has written.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<BTreeSet<u64>>>);

impl Written {
    fn add(&self, batch: &Batch) {
        self.0.lock().unwrap().extend(batch.iter().map(|record| record.offset()));
    }

    fn count(&self) -> u64 {
        self.0.lock().unwrap().len() as u64
    }
}

#[derive(Debug, thiserror::Error)]
enum Wrapper {
    #[error("cannot save")]
    Source(#[source] Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Transparent(Failure),
}

#[tokio::test]
async fn a_reported_outage_costs_no_record_even_if_it_is_wrapped() {
    type Wrap = fn(Failure) -> anyhow::Error;
    // Each row has the number of records that are given up.
    let table: [(Wrap, u64); 7] = [
        (|outage| anyhow!(outage), 0),
        (|outage| anyhow!(outage).context("cannot save"), 0),
        (|outage| anyhow!("refused").context(outage), 0),
        (|outage| Wrapper::Transparent(outage).into(), 0),
        (|outage| Wrapper::Source(anyhow!(outage).into()).into(), 0),
        (|outage| anyhow!(outage).context(Failure::new("cannot save")), 0),
        (|outage| anyhow!(outage).context(Failure::permanent("down for too long")), 1),
    ];
    let mut failures = Vec::new();
    for way in HANDLERS {
        for (row, (wrap, letters)) in table.into_iter().enumerate() {
            let (cluster, consumer) = start(1, &[("stop_at_end", true.into())]).await;
            let calls = AtomicU32::new(0);
            let write = sink(move |_| {
                let is_down = calls.fetch_add(1, Ordering::Relaxed) < 3;
                async move { if is_down { Err(wrap(Failure::unavailable("down"))) } else { Ok(()) } }
            });
            within_timeout("the job", consume(way, &consumer, write)).await;
            if (cluster.end_offsets("dead")[&0], committed(&cluster)) != (letters, 1) {
                failures.push((way, row));
            }
        }
    }
    assert_eq!(failures, []);
}

/// Whether the consumer stays live for three times its `max_poll_interval_ms`, while each write takes this long.
async fn stays_live(way: Way, write_time: Duration) -> bool {
    const INTERVAL: Duration = Duration::from_secs(10);
    let (cluster, consumer) = start(1, &[("max_poll_interval_ms", (INTERVAL.as_millis() as u64).into())]).await;
    if way == Way::Chunks {
        cluster.fill("t", CHUNK as u64, 10).unwrap();
    }
    let has_begun = Arc::new(AtomicBool::new(false));
    let begun = has_begun.clone();
    let write = sink(move |_| {
        begun.store(true, Ordering::Relaxed);
        sleep(write_time).map(Ok)
    });
    let watch = async {
        wait_until("the first write", &consumer, |_| has_begun.load(Ordering::Relaxed)).await;
        for _ in 0..15 {
            skip_time(INTERVAL / 5).await;
            // The engine's timers and the tasks that they wake run meanwhile.
            sleep(Duration::from_millis(2)).await;
            if !consumer.health().live {
                return false;
            }
        }
        true
    };
    tokio::select! {
        () = consume(way, &consumer, write) => false,
        is_live = watch => is_live,
    }
}

#[tokio::test]
async fn a_program_stops_being_live_only_if_it_can_make_no_progress() {
    let mut failures = Vec::new();
    for way in WAYS {
        // After its slow write, the working program is idle.
        for (seconds, is_live) in [(3_600, false), (5, true)] {
            if stays_live(way, Duration::from_secs(seconds)).await != is_live {
                failures.push((way, seconds));
            }
        }
    }
    assert_eq!(failures, []);
}

#[tokio::test]
async fn a_job_is_complete_only_if_every_record_was_finished() {
    let mut failures = Vec::new();
    for way in WAYS {
        for group in ["g", ""] {
            let (cluster, consumer) = start(10, &[("stop_at_end", true.into()), ("group_id", group.into())]).await;
            if group.is_empty() {
                consumer.assign([(tp(0), None)]).unwrap();
            }
            let written = Written::default();
            let has_failed = AtomicBool::new(false);
            let log = written.clone();
            // The first write of the last record fails.
            let write = sink(move |batch| {
                let has_last = batch.iter().any(|record| record.offset() == 9);
                if has_last && !has_failed.swap(true, Ordering::Relaxed) {
                    return std::future::ready(Err(anyhow!("refused")));
                }
                log.add(&batch);
                std::future::ready(Ok(()))
            });
            within_timeout("the job", consume(way, &consumer, write)).await;
            let before_close = consumer.reached_end();
            closed(&consumer).await;
            let is_complete = written.count() == 10;
            let must_complete = way != Way::Chunks;
            let verdicts = [before_close, consumer.reached_end()];
            if verdicts != [is_complete; 2] || must_complete != is_complete || committed(&cluster) > written.count() {
                failures.push((way, group, verdicts, written.count()));
            }
        }
    }
    assert_eq!(failures, []);
}

#[tokio::test]
async fn no_record_is_committed_that_the_program_never_saw() {
    let mut failures = Vec::new();
    let automatic = [Way::Poll, Way::RecordLoop, Way::BatchLoop].map(|way| (way, "auto"));
    for (way, mode) in WAYS.map(|way| (way, "ack")).into_iter().chain(automatic) {
        let (cluster, consumer) = start(60, &[("commit_mode", mode.into())]).await;
        let written = Written::default();
        // The program leaves its loop or run three times, each time in the third write.
        for _ in 0..3 {
            let (writes, mut count) = tokio::sync::watch::channel(0);
            let log = written.clone();
            let write = sink(move |batch| {
                log.add(&batch);
                writes.send_modify(|count| *count += 1);
                let is_third = *writes.borrow() == 3;
                async move { if is_third { pending().await } else { Ok(()) } }
            });
            tokio::select! {
                () = consume(way, &consumer, write) => panic!("{way:?} has ended"),
                _ = within_timeout("three writes", count.wait_for(|count| *count == 3)) => {}
            }
            wait_until("the run to end", &consumer, |it| it.statistics().handlers_in_flight == 0).await;
        }
        closed(&consumer).await;
        let has_seen_all = (0..committed(&cluster)).all(|offset| written.0.lock().unwrap().contains(&offset));
        if !has_seen_all || committed(&cluster) == 0 {
            failures.push((way, mode, committed(&cluster)));
        }
    }
    assert_eq!(failures, []);
}

#[tokio::test]
async fn a_dead_letter_says_why_without_the_records_value() {
    type Reject = fn(&[u8]) -> anyhow::Error;
    let table: [(Reject, &str); 7] = [
        (|value| anyhow!("no {}", String::from_utf8_lossy(value)), "no <value>"),
        (|value| anyhow!("no {:?}", String::from_utf8_lossy(value)), "no \"<value>\""),
        (|value| anyhow!("no {}", value.escape_ascii()), "no <value>"),
        (|value| anyhow!("no {value:?}"), "no [<value>]"),
        (|value| anyhow!("no {:?}", bytes::Bytes::copy_from_slice(value)), "no b\"<value>\""),
        (|value| anyhow!("no {}", value.escape_ascii()).context("query ".repeat(200)), "; caused by no <value>"),
        (
            |value| anyhow!("duplicate").context(value.escape_ascii().to_string().repeat(500)),
            "<value>; caused by duplicate",
        ),
    ];
    let mut failures = Vec::new();
    for way in HANDLERS {
        for (fail, ending) in table {
            let (cluster, consumer) = start(0, &[("stop_at_end", true.into())]).await;
            cluster.produce("t", 0, [("key", "{\"card\": \"O'Ne\u{301}il\0 4111\"}")]).unwrap();
            let write = sink(move |batch| async move { Err(fail(batch.get(0).unwrap().value())) });
            within_timeout("the job", consume(way, &consumer, write)).await;
            let reader = consumer_with(&cluster, &[("topic", "dead".into()), ("group_id", "reader".into())]);
            let letters = within_timeout("a letter", reader.poll(None)).await.unwrap();
            let cause = letters.get(0).unwrap().dead_letter().unwrap().cause;
            if !cause.ends_with(ending) || cause.contains("card") {
                failures.push((way, ending, cause));
            }
        }
    }
    assert_eq!(failures, []);
}
