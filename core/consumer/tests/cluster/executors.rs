//! Tokio's conventions: yielding, use from another executor, and spans.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use cursus_consumer::{Batching, Consumer, Environment, ErrorKind, Handler, RunOptions, State};
use cursus_embedded::Cluster;
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::{Builder, Runtime};
use tracing::{Dispatch, Instrument, Span};
use tracing_subscriber::layer::{Identity, SubscriberExt};
use tracing_subscriber::registry::{LookupSpan, Registry};

use crate::common::*;

/// Blocks the thread for each record of a backlog, and stops the consumer once it has sent heartbeats meanwhile.
struct Work {
    cluster: Cluster,
    consumer: Consumer,
    per_record: Duration,
    records_left: AtomicU64,
}

impl Work {
    #[expect(clippy::disallowed_methods, reason = "it stands for work that does not yield")]
    fn step(&self) {
        assert!(self.records_left.fetch_sub(1, Ordering::Relaxed) > 1, "the whole backlog passed without heartbeats");
        thread::sleep(self.per_record);
        if received(&self.cluster, "HEARTBEAT") >= 3 {
            self.consumer.stop(None);
        }
    }
}

fn runtime_in_the_background() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Runs `consume` beside the engine on one thread. The slow backlog is shorter than tokio's budget of 128 operations.
fn assert_heartbeats_continue(consume: impl AsyncFn(&Consumer, Arc<Work>) + Copy) {
    let brokers = runtime_in_the_background();
    for (milliseconds, records) in [(1, 5_000), (100, 100)] {
        let cluster = brokers.block_on(cluster_with(1, 1, records));
        let settings = settings(&cluster, &[("commit_mode", "ack".into()), ("enable_auto_commit", "".into())]);
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let consumer = Consumer::new(settings, Environment::current());
            fetched(&cluster, &consumer).await;
            cluster.clear_requests();
            let (per_record, records_left) = (Duration::from_millis(milliseconds), records.into());
            let work = Arc::new(Work { cluster, consumer: consumer.clone(), per_record, records_left });
            within_timeout("the stop", consume(&consumer, work.clone())).await;
            assert!(received(&work.cluster, "HEARTBEAT") >= 3);
        });
    }
}

#[test]
fn a_record_loop_yields() {
    assert_heartbeats_continue(async |consumer, work| {
        let mut records = consumer.records();
        while let Some(record) = records.next().await.unwrap() {
            work.step();
            consumer.ack(&record).unwrap();
        }
    });
}

#[test]
fn a_batch_loop_yields() {
    assert_heartbeats_continue(async |consumer, work| {
        let mut batches = consumer.batches_of(Batching::new(1, Duration::ZERO).unwrap());
        while let Some(batch) = batches.next().await.unwrap() {
            work.step();
            consumer.ack_batch(&batch).unwrap();
        }
    });
}

#[test]
fn a_poll_loop_yields() {
    assert_heartbeats_continue(async |consumer, work| {
        while let Ok(batch) = consumer.poll_at_most(1, None).await {
            work.step();
            consumer.ack_batch(&batch).unwrap();
        }
    });
}

#[test]
fn a_stream_yields() {
    assert_heartbeats_continue(async |consumer, work| {
        let mut records = consumer.stream().unwrap();
        while let Some(record) = records.next().await {
            work.step();
            consumer.ack(&record.unwrap()).unwrap();
        }
    });
}

#[test]
fn a_stream_yields_behind_a_combinator_that_polls_ahead() {
    assert_heartbeats_continue(async |consumer, work| {
        let calls = consumer.stream().unwrap().map(|record| async {
            work.step();
            consumer.ack(&record.unwrap()).unwrap();
        });
        calls.buffer_unordered(4).collect::<()>().await;
    });
}

#[test]
fn a_handler_yields() {
    assert_heartbeats_continue(async |consumer, work| {
        let handler = Handler::each_record(move |_| {
            work.step();
            async { anyhow::Ok(()) }
        });
        consumer.run_with(RunOptions::default(), handler).await.unwrap();
    });
}

#[tokio::test]
async fn cancelling_a_loop_while_it_yields_loses_no_record_and_finishes_the_previous_one() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer_with(&cluster, &[("enable_auto_commit", true.into())]);
    fetched(&cluster, &consumer).await;
    let mut records = consumer.records();
    for offset in 0..5 {
        assert_eq!(records.next().now_or_never().unwrap().unwrap().unwrap().offset(), offset);
        skip_time(Duration::from_millis(20)).await;
        assert!(records.next().now_or_never().is_none());
        skip_time(Duration::from_millis(20)).await;
    }
    drop(records);
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t")[&0], 5);
}

/// An executor without a timer or any other part of tokio.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it stands for work that outlasts a time slice")]
fn loops_and_polls_return_when_they_block_a_tokio_task() {
    let runtime = runtime_in_the_background();
    let cluster = runtime.block_on(cluster_with(1, 1, 12));
    let consumer = Consumer::new(settings(&cluster, &[]), Environment::on(runtime.handle().clone()));
    runtime.block_on(fetched(&cluster, &consumer));
    let (done, is_done) = tokio::sync::oneshot::channel();
    let read = async move {
        // A long task has used up tokio's budget.
        while tokio::task::coop::consume_budget().now_or_never().is_some() {}
        let work = || thread::sleep(Duration::from_millis(15));
        let mut records = consumer.records();
        let mut batches = consumer.batches_of(Batching::new(1, Duration::ZERO).unwrap());
        for _ in 0..4 {
            block_on(records.next()).unwrap();
            work();
        }
        for _ in 0..4 {
            block_on(batches.next()).unwrap();
            work();
        }
        for _ in 0..4 {
            block_on(consumer.poll_at_most(1, None)).unwrap();
            work();
        }
        done.send(consumer.position(&tp(0))).unwrap();
    };
    // A test that joined this thread would hang instead of failing.
    thread::spawn(|| Builder::new_current_thread().build().unwrap().block_on(read));
    assert_eq!(runtime.block_on(within_timeout("the records", is_done)).unwrap(), Some(12));
}

#[tokio::test]
async fn yields_do_not_split_the_chunks_of_an_awaited_sink() {
    let cluster = cluster_with(1, 1, 1_000).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    // Only the inserts take time.
    tokio::time::pause();
    let records = futures_util::stream::unfold(consumer.records(), async |mut records| {
        Some((records.next().await.unwrap()?, records))
    });
    let mut chunks = pin!(records.ready_chunks(100));
    let mut sizes = Vec::new();
    for _ in 0..10 {
        sizes.push(chunks.next().await.unwrap().len());
        tokio::time::advance(Duration::from_millis(20)).await;
    }
    assert_eq!(sizes, [100; 10]);
}

#[test]
fn timeouts_work_on_another_executor() {
    let runtime = runtime_in_the_background();
    let cluster = runtime.block_on(cluster_with(1, 1, 3));
    let consumer = Consumer::new(settings(&cluster, &[]), Environment::on(runtime.handle().clone()));
    block_on(async {
        consumer.start(Some(TIMEOUT)).await.unwrap();
        assert_eq!(consumer.lag(Some(TIMEOUT)).await.unwrap()[&tp(0)], 3);
        let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
        assert_eq!(batch.len(), 3);
        consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
        assert!(consumer.poll(Some(Duration::from_millis(10))).await.unwrap().is_empty());
        cluster.fill("t", 1, 10).unwrap();
        let mut batches = consumer.batches_of(Batching::new(2, Duration::from_millis(10)).unwrap());
        assert_eq!(batches.next().await.unwrap().unwrap().len(), 1);
        consumer.close(None).await;
    });
    assert_eq!(consumer.state(), State::Closed);
}

#[test]
fn close_waits_for_handlers_on_another_executor() {
    let runtime = runtime_in_the_background();
    let cluster = runtime.block_on(cluster_with(1, 1, 1));
    let consumer = Consumer::new(settings(&cluster, &[]), Environment::on(runtime.handle().clone()));
    let run = consumer.driver().run(&RunOptions::default(), None, false).unwrap();
    let _job = block_on(async {
        loop {
            let changed = consumer.driver().changed();
            match run.try_next().unwrap() {
                Some(job) => break job,
                None => changed.await,
            }
        }
    });
    block_on(consumer.close(Some(Duration::from_millis(500))));
    assert_eq!(block_on(consumer.poll(None)).unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn the_span_that_starts_a_consumer_closes_and_handlers_run_in_the_span_of_their_run() {
    // With only one subscriber, `tracing` disables a span permanently if another test's thread reaches it first.
    let _second = Dispatch::new(Registry::default());
    // A registry removes closed spans only if it has a layer.
    let dispatch = Dispatch::new(Registry::default().with(Identity::new()));
    let _guard = tracing::dispatcher::set_default(&dispatch);
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer(&cluster);

    let request = tracing::info_span!("request");
    let id = request.id().unwrap();
    started(&consumer).instrument(request).await;
    assert!(dispatch.downcast_ref::<Registry>().unwrap().span(&id).is_none(), "the span is still open");

    let handler = |_| async { Err(Span::current().metadata().map_or("no span", |span| span.name())) };
    let run = consumer.run(handler).instrument(tracing::info_span!("service"));
    let error = within_timeout("the run", run).await.unwrap_err();
    assert!(error.to_string().ends_with(": service"), "{error:?}");
}

#[tokio::test]
async fn an_environment_can_be_debugged() {
    assert_eq!(format!("{:?}", Environment::current()), "Environment { .. }");
}
