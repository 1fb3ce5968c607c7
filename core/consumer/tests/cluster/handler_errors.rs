//! How a Rust handler's errors and panics reach dead letters, the log, health checks and the caller.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, anyhow};
use cursus_consumer::classify::Classify;
use cursus_consumer::{
    Batch, Batching, Consumer, DeadLetter, Failure, Handler, HandlerContext, HandlerError, Record, RunOptions,
    is_network_error,
};
use cursus_embedded::Cluster;

use crate::common::*;
use crate::log::Log;

#[derive(Debug, thiserror::Error)]
enum OrderError {
    #[error(transparent)]
    Classified(#[from] Failure),
    #[error("the order is malformed")]
    Malformed(#[from] serde_json::Error),
}

/// Returns a cluster with three records, and a consumer that stops after them.
async fn job() -> (Cluster, Arc<Consumer>) {
    let cluster = cluster_with(1, 1, 3).await;
    cluster.create_topic("dead", 1).unwrap();
    let consumer = consumer_with(&cluster, &[("stop_at_end", true.into())]);
    (cluster, consumer)
}

fn options() -> RunOptions {
    RunOptions::default().max_retries(1).retry_backoff(Duration::from_millis(1)).dead_letter_topic("dead")
}

/// Returns a handler that fails more often than `options` retries, and then succeeds.
fn outage<E>(error: fn() -> E) -> impl Fn(Record) -> std::future::Ready<Result<(), E>> {
    let calls = AtomicU32::new(0);
    move |_| std::future::ready(if calls.fetch_add(1, Ordering::Relaxed) < 4 { Err(error()) } else { Ok(()) })
}

async fn assert_no_letter<H, F>(handler: Handler<Record, H>)
where
    H: Fn(Record) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), cursus_consumer::AnyError>> + Send + 'static,
{
    let (cluster, consumer) = job().await;
    within_timeout("the run", consumer.run_with(options(), handler)).await.unwrap();
    assert_eq!((cluster.end_offsets("dead")[&0], cluster.committed("g", "t")[&0]), (0, 3));
}

/// Runs a handler that must give up exactly one of the three records, and returns its letter.
async fn only_letter<T, H, F>(options: RunOptions, handler: Handler<T, H>) -> DeadLetter
where
    T: Send + 'static,
    H: Fn(T) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), cursus_consumer::AnyError>> + Send + 'static,
{
    let (cluster, consumer) = job().await;
    within_timeout("the run", consumer.run_with(options, handler)).await.unwrap();
    assert_eq!((cluster.end_offsets("dead")[&0], cluster.committed("g", "t")[&0]), (1, 3));
    let reader = consumer_with(&cluster, &[("topic", "dead".into()), ("group_id", "reader".into())]);
    within_timeout("a letter", reader.poll(None)).await.unwrap().get(0).unwrap().dead_letter().unwrap()
}

#[tokio::test]
async fn a_classified_result_makes_its_record_wait() {
    fn save<E: From<Failure>>() -> Result<(), E> {
        Ok(Err(io::Error::other("down")).unavailable()?)
    }
    assert_no_letter(Handler::each_record(outage(|| save::<anyhow::Error>().unwrap_err()))).await;
    assert_no_letter(Handler::each_record(outage(|| save::<OrderError>().unwrap_err()))).await;
    assert_no_letter(Handler::each_record(outage(|| save::<Box<dyn Error + Send + Sync>>().unwrap_err()))).await;
}

#[tokio::test]
async fn the_letter_of_a_classified_result_has_the_causes_and_the_line() {
    const LINE: u32 = line!() + 3;
    async fn parse(record: Record) -> anyhow::Result<()> {
        let text = if record.offset() == 1 { "" } else { "null" };
        serde_json::from_str::<()>(text).map_err(OrderError::from).permanent()?;
        Ok(())
    }
    let letter = only_letter(options(), Handler::each_record(parse)).await;
    let cause = "the order is malformed: EOF while parsing a value at line 1 column 0";
    assert_eq!((letter.cause.as_str(), letter.attempts), (cause, 1));
    assert_eq!(letter.location, Some(format!("{}:{LINE}", file!())));
}

#[tokio::test]
async fn a_wrapped_failure_makes_its_record_wait() {
    assert_no_letter(Handler::each_record(outage(|| anyhow!(Failure::unavailable("down")).context("save")))).await;
    assert_no_letter(Handler::each_record(outage(|| OrderError::from(Failure::unavailable("down"))))).await;
    assert_no_letter(Handler::each_record(outage(|| anyhow!(Failure::unavailable("down"))))).await;
}

#[tokio::test]
async fn unavailable_on_makes_a_record_wait() {
    let refused = outage(|| anyhow::Error::from(io::Error::from(io::ErrorKind::ConnectionRefused)));
    assert_no_letter(Handler::each_record(refused).unavailable_on(is_network_error).permanent_on(|_| true)).await;
}

#[tokio::test]
async fn a_permanent_error_is_not_retried_and_its_letter_and_the_log_have_its_causes() {
    let log = Log::capture();
    let (cluster, consumer) = job().await;
    let handler = Handler::each_record(|_| async { serde_json::from_str::<()>("").map_err(OrderError::from) });
    let handler = handler.permanent_on(|error| error.is::<serde_json::Error>());
    within_timeout("the run", consumer.run_with(options(), handler)).await.unwrap();

    let reader = consumer_with(&cluster, &[("topic", "dead".into()), ("group_id", "reader".into())]);
    let letter = within_timeout("a letter", reader.poll(None)).await.unwrap().get(0).unwrap().dead_letter().unwrap();
    let cause = "the order is malformed: EOF while parsing a value at line 1 column 0";
    assert_eq!((letter.cause.as_str(), letter.attempts), (cause, 1));
    assert_ne!(log.count(cause), 0);
    assert_eq!(log.count("cannot read the handler's errors"), 0);
}

#[tokio::test]
async fn the_failure_callback_gets_the_original_error_and_its_own_errors_are_classified() {
    let (cluster, consumer) = job().await;
    let store = Arc::new(outage(|| io::Error::from(io::ErrorKind::TimedOut)));
    let handler = Handler::each_record(|_| async { anyhow::Ok(serde_json::from_str::<()>("")?) });
    let handler = handler.unavailable_on(is_network_error).on_failure(move |record, cause| {
        assert!(matches!(cause, cursus_consumer::Cause::Error(error) if error.is::<serde_json::Error>()));
        let stored = store(record);
        async { Ok(stored.await?) }
    });
    within_timeout("the run", consumer.run_with(RunOptions::default(), handler)).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 3);
}

#[tokio::test]
async fn a_failed_run_converts_into_the_error_of_either_kind_of_main() {
    async fn with_anyhow(consumer: &Consumer) -> anyhow::Result<()> {
        let handler = Handler::each_record(|_| async { Err(io::Error::other("full")).context("cannot save") });
        Ok(consumer.run_with(RunOptions::default(), handler).await?)
    }
    async fn with_box(consumer: &Consumer) -> Result<(), Box<dyn Error>> {
        let save = |_| async { Err::<(), Box<dyn Error + Send + Sync>>("full".into()) };
        let handler = Handler::each_batch(Batching::new(1, Duration::ZERO)?, save);
        Ok(consumer.run_with(RunOptions::default(), handler).await?)
    }
    let (_cluster, consumer) = job().await;
    let error = within_timeout("the run", with_anyhow(&consumer)).await.unwrap_err();
    assert_eq!(error.to_string(), "the handler failed at offset 0 of t-0, on attempt 1: cannot save: full");
    assert!(error.root_cause().is::<io::Error>());
    assert!(consumer.health().reason.unwrap().ends_with("cannot save: full"));
    let error = within_timeout("the run", with_box(&consumer)).await.unwrap_err();
    assert!(error.is::<HandlerError>(), "{error}");
}

#[tokio::test]
async fn run_obeys_the_settings_and_reads_anyhows_errors() -> anyhow::Result<()> {
    let cluster = cluster_with(1, 1, 3).await;
    cluster.create_topic("dead", 1)?;
    let consumer = consumer_with(&cluster, &[("stop_at_end", true.into()), ("dead_letter_topic", "dead".into())]);
    let handler = async |record: Record| match record.offset() {
        1 => Err(anyhow!(Failure::permanent("bad")).context("save")),
        _ => Ok(()),
    };
    within_timeout("the run", consumer.run(handler)).await?;
    assert_eq!((cluster.end_offsets("dead")[&0], cluster.committed("g", "t")[&0]), (1, 3));
    Ok(())
}

#[tokio::test]
async fn health_and_the_log_name_a_panic_without_the_value() {
    async fn handle(record: Record) -> anyhow::Result<()> {
        assert!(record.partition().partition == 0, "cannot parse {}", record.value().escape_ascii());
        std::future::pending().await
    }
    let log = Log::capture();
    let cluster = cluster_with(1, 2, 0).await;
    (0..2).for_each(|partition| _ = cluster.produce("t", partition, [("key", "card 4111")]).unwrap());
    let consumer = consumer(&cluster);
    let own = consumer.clone();
    let options = RunOptions::default().concurrency(2);
    let run = tokio::spawn(async move { own.run_with(options, Handler::each_record(handle)).await });
    let payload = within_timeout("the panic", run).await.unwrap_err().into_panic();
    assert_eq!(payload.downcast_ref::<String>().unwrap(), "cannot parse card 4111");
    let message = "the handler panicked at offset 0 of t-1: cannot parse <value>";
    assert_eq!(consumer.health().reason.unwrap(), format!("the last run failed: {message}"));
    assert_eq!((log.count(message), log.count("card 4111")), (1, 0));
}

#[tokio::test]
async fn a_caught_panic_is_retried_and_dead_lettered_by_every_kind_of_handler() {
    fn check(offset: u64) {
        assert!(offset != 1, "bad order {offset}");
    }
    let before_the_future = |record: Record| {
        check(record.offset());
        std::future::ready(anyhow::Ok(()))
    };
    async fn in_the_future(record: Record) -> anyhow::Result<()> {
        tokio::task::yield_now().await;
        check(record.offset());
        Ok(())
    }
    async fn in_a_batch(batch: Batch) -> Result<(), Failure> {
        batch.iter().for_each(|record| check(record.offset()));
        Ok(())
    }
    let single = Batching::new(1, Duration::ZERO).unwrap();
    let letters = [
        only_letter(options(), Handler::each_record(before_the_future).catch_panics()).await,
        only_letter(options(), Handler::each_record(in_the_future).catch_panics()).await,
        only_letter(options(), Handler::each_record(in_the_future).catch_panics()).await,
        only_letter(options(), Handler::each_batch(single, in_a_batch).catch_panics()).await,
        only_letter(options(), Handler::each_batch(single, in_a_batch).catch_panics()).await,
    ];
    for letter in letters {
        assert_eq!((letter.cause.as_str(), letter.attempts), ("panicked: bad order 1", 2));
    }

    let whole = Handler::each_batch(Batching::new(3, TIMEOUT).unwrap(), in_a_batch).catch_panics();
    assert_eq!(only_letter(options().split_on_failure(true), whole).await.original.offset(), 1);
}

#[tokio::test]
async fn a_caught_panic_without_a_destination_ends_the_run_with_an_error_and_logs_no_value() {
    async fn handle(record: Record) -> anyhow::Result<()> {
        assert!(record.offset() == 0, "cannot parse {}", record.value().escape_ascii());
        Ok(())
    }
    let log = Log::capture();
    let cluster = cluster_with(1, 1, 0).await;
    cluster.produce("t", 0, [("key", "card 4111"); 2]).unwrap();
    let consumer = consumer(&cluster);
    let run = consumer.run_with(RunOptions::default(), Handler::each_record(handle).catch_panics());
    let error = within_timeout("the run", run).await.unwrap_err();
    assert!(error.to_string().ends_with("at offset 1 of t-0, on attempt 1: panicked: cannot parse card 4111"));
    assert!(consumer.health().reason.unwrap().ends_with("panicked: cannot parse <value>"));
    consumer.close(None).await;
    assert_eq!((cluster.committed("g", "t")[&0], log.count("card 4111")), (1, 0));
}

#[tokio::test]
async fn a_caught_panic_of_the_failure_callback_ends_the_run_and_skips_no_record() {
    let (cluster, consumer) = job().await;
    let handler = Handler::each_record(|_| async { Err(anyhow!("bad")) }).catch_panics();
    let handler = handler.on_failure(|_, _| async { std::panic::panic_any(7) });
    let error = within_timeout("the run", consumer.run_with(options(), handler)).await.unwrap_err();
    assert!(error.to_string().ends_with("panicked: no message"), "{error}");
    consumer.close(None).await;
    assert_eq!(cluster.end_offsets("dead")[&0], 0);
    assert_eq!(cluster.committed("g", "t").get(&0).copied().unwrap_or(0), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_guard_against_panics_leaves_room_on_the_stack_for_a_large_future() {
    async fn handle(_: Record) -> anyhow::Result<()> {
        #[expect(clippy::large_stack_arrays)]
        let buffer = [0_u8; 88 * 1024];
        tokio::task::yield_now().await;
        std::hint::black_box(&buffer);
        Ok(())
    }
    let (cluster, consumer) = job().await;
    within_timeout("the run", consumer.run_with(RunOptions::default(), Handler::each_record(handle))).await.unwrap();
    consumer.close(None).await;
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
}

#[tokio::test]
async fn a_failed_batch_is_named_by_its_range() {
    let log = Log::capture();
    let (_cluster, consumer) = job().await;
    let handler = Handler::each_batch(Batching::new(3, TIMEOUT).unwrap(), |_| async { Err(anyhow!("full")) });
    let error = within_timeout("the run", consumer.run_with(RunOptions::default(), handler)).await.unwrap_err();
    let message = "the handler failed on a batch of 3 records at offsets 0 to 2 of t-0, on attempt 1";
    assert_eq!(error.to_string(), format!("{message}: full"));
    assert!(consumer.health().reason.unwrap().contains(message));
    assert_eq!(log.count("at offset 0"), 0);
}

#[tokio::test]
async fn a_unit_test_chooses_the_context_of_a_call() {
    let call = async {
        tokio::task::yield_now().await;
        HandlerContext::current().unwrap()
    };
    let seen = HandlerContext::new(3, Duration::from_secs(601)).scope(call).await;
    assert_eq!((seen.attempt, seen.waited.as_secs()), (3, 601));
    assert_eq!(HandlerContext::current(), None);
}
