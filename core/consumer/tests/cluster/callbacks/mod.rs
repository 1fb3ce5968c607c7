//! The rebalance callbacks of the Rust API. The shared cases cover the order of their events.

mod sink;

use std::collections::BTreeSet;
use std::error::Error as _;
use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{
    Commit, Consumer, Error, ErrorKind, Handler, HandlerError, Record, Result, RunOptions, State, TopicPartition, Value,
};
use cursus_embedded::{Cluster, Options};
use futures_util::{FutureExt, TryStreamExt, future::BoxFuture};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::common::*;
use crate::log::Log;

const MOMENT: Duration = Duration::from_millis(10);

/// Starts a cluster with ten records in each of two partitions.
async fn cooperative_cluster() -> Cluster {
    let config = Options { cooperative_groups: true, ..cluster_options(1) };
    let cluster = Cluster::start(config).await.unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.fill("t", 20, 10).unwrap();
    cluster
}

fn member(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let base = [("group_protocol", "cooperative".into()), ("commit_mode", "manual".into())];
    consumer_with(cluster, &[&base, more].concat())
}

/// The names of the callbacks that have finished.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Vec<&'static str>>>);

impl Calls {
    /// Returns a callback that waits, and then notes its name.
    fn note(
        &self,
        name: &'static str,
    ) -> impl Fn(Consumer, Vec<TopicPartition>) -> BoxFuture<'static, Result<()>> + use<> {
        let calls = self.clone();
        move |_, _| {
            let calls = calls.clone();
            Box::pin(async move {
                sleep(MOMENT).await;
                calls.0.lock().unwrap().push(name);
                Ok(())
            })
        }
    }

    fn all(&self) -> Vec<&'static str> {
        self.0.lock().unwrap().clone()
    }
}

async fn fail(_: Consumer, _: Vec<TopicPartition>) -> io::Result<()> {
    sleep(MOMENT).await;
    Err(io::Error::other("the disk is full"))
}

async fn commit(consumer: Consumer, _: Vec<TopicPartition>) -> Result<()> {
    consumer.commit(&polled(&consumer), None).await
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Poll,
    Records,
    Batches,
    Stream,
    Run,
}

const WAYS: [Way; 5] = [Way::Poll, Way::Records, Way::Batches, Way::Stream, Way::Run];

impl Way {
    /// Returns a job in a classic group of its own.
    fn job(self, cluster: &Cluster) -> Arc<Consumer> {
        let group = format!("{self:?}");
        consumer_with(
            cluster,
            &[("group_id", group.into()), ("commit_mode", "ack".into()), ("stop_at_end", true.into())],
        )
    }

    /// Finishes every record until the consumer stops.
    async fn consume(self, consumer: &Consumer) -> Result<()> {
        match self {
            Self::Poll => loop {
                match consumer.poll(None).await {
                    Err(error) if error.kind() == ErrorKind::Closed => break,
                    result => consumer.ack_batch(&result?)?,
                }
            },
            Self::Records => {
                let mut records = consumer.records();
                while let Some(record) = records.next().await? {
                    consumer.ack(&record)?;
                }
            }
            Self::Batches => {
                let mut batches = consumer.batches();
                while let Some(batch) = batches.next().await? {
                    consumer.ack_batch(&batch)?;
                }
            }
            Self::Stream => consumer.stream()?.try_for_each(|record| async move { consumer.ack(&record) }).await?,
            Self::Run => {
                let handler = Handler::each_record(|_| async { anyhow::Ok(()) });
                match consumer.run_with(RunOptions::default(), handler).await {
                    Err(HandlerError::Consumer(error)) => return Err(error),
                    result => result.unwrap(),
                }
            }
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_repeats_a_failed_assignment_callback_and_lets_the_last_one_commit() {
    let cluster = cluster_with(1, 2, 20).await;
    for way in WAYS {
        let job = way.job(&cluster);
        let calls = Calls::default();
        let note = calls.note("revoked");
        job.on_assigned(fail).unwrap();
        job.on_revoked(move |consumer, all| note(consumer.clone(), Vec::new()).then(|_| commit(consumer, all)))
            .unwrap();

        let error = within_timeout("the failure", way.consume(&job)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::HandlerFailed, "{way:?}");
        assert!(error.message().contains("on_assigned failed for t-0"), "{error}");
        assert!(error.source().unwrap().is::<io::Error>());
        assert_eq!(job.position(&tp(0)), Some(0), "{way:?}");
        let repeated = within_timeout("the second failure", way.consume(&job)).await.unwrap_err();
        assert_eq!(repeated.message(), error.message(), "{way:?}");

        job.on_assigned(|_, _| async { anyhow::Ok(()) }).unwrap();
        within_timeout("the job", way.consume(&job)).await.unwrap();
        closed(&job).await;
        assert_eq!((calls.all(), job.reached_end()), (vec!["revoked"], true), "{way:?}");
    }
}

#[tokio::test]
async fn a_busy_run_handles_no_record_of_the_partitions_whose_callback_has_failed() {
    let cluster = cooperative_cluster().await;
    cluster.fill("t", 2_000, 10).unwrap();
    let other = member(&cluster, &[]);
    started(&other).await;
    let consumer = member(&cluster, &[]);
    started(&consumer).await;
    while consumer.assignment().is_empty() {
        let _ = other.poll(Some(MOMENT)).await;
    }
    let first = consumer.assignment().remove(0);

    let handled = Arc::new(Mutex::new(BTreeSet::new()));
    let shared = handled.clone();
    let handler = Handler::each_record(move |record: Record| {
        shared.lock().unwrap().insert(record.partition().clone());
        sleep(MOMENT).map(anyhow::Ok)
    });
    let mut run = Box::pin(consumer.run_with(RunOptions::default().concurrency(1), handler));
    tokio::select! {
        result = &mut run => panic!("the run has ended: {result:?}"),
        () = wait_until("a call", &consumer, |_| !handled.lock().unwrap().is_empty()) => {}
    }

    let has_started = Arc::new(Notify::new());
    let shared = has_started.clone();
    let assigned = move |consumer, partitions| {
        shared.notify_one();
        fail(consumer, partitions)
    };
    consumer.on_assigned(assigned).unwrap();
    closed(&other).await;
    tokio::select! {
        result = &mut run => panic!("the run has ended: {result:?}"),
        () = within_timeout("the callback", has_started.notified()) => {}
    }

    // The run's own task is not polled meanwhile, so only its busy worker sees the end of the callback.
    let later = consumer.position(&first).unwrap() + 50;
    wait_until("more calls", &consumer, |consumer| consumer.position(&first) > Some(later)).await;
    let error = within_timeout("the failure", run).await.unwrap_err();
    assert!(error.to_string().contains("on_assigned failed"), "{error}");
    assert_eq!(*handled.lock().unwrap(), BTreeSet::from([first.clone()]));
    closed(&consumer).await;
    assert_eq!(Vec::from_iter(cluster.committed("g", "t").into_keys()), [first.partition]);
}

#[tokio::test]
async fn a_failed_last_flush_is_logged_and_makes_a_job_incomplete() {
    let log = Log::capture();
    let cluster = cluster_with(1, 2, 20).await;
    for way in WAYS {
        let job = way.job(&cluster);
        job.on_revoked(fail).unwrap();
        let result = within_timeout("the job", way.consume(&job)).await;
        closed(&job).await;
        assert_eq!((result.is_err(), job.reached_end()), (way != Way::Stream, false), "{way:?}");
    }
    assert_eq!(log.count("the disk is full"), WAYS.len());
}

#[tokio::test]
async fn a_callback_may_close_but_not_consume() {
    let cluster = cluster_with(1, 2, 20).await;
    for way in WAYS {
        let job = way.job(&cluster);
        let calls = Calls::default();
        let assigned = |consumer: Consumer, _| async move {
            for inner in WAYS {
                let error = inner.consume(&consumer).await.unwrap_err();
                assert!(error.message().contains("not allowed inside a callback"), "{error}");
            }
            consumer.close(Some(TIMEOUT * 2)).await;
            anyhow::Ok(())
        };
        job.on_assigned(assigned).unwrap();
        job.on_revoked(calls.note("revoked")).unwrap();
        within_timeout("the close", way.consume(&job)).await.unwrap();
        assert_eq!((calls.all(), job.state()), (vec!["revoked"], State::Closed), "{way:?}");
    }
}

#[tokio::test]
async fn a_hung_callback_delays_neither_a_stop_nor_a_close_beyond_its_timeout() {
    for stops in [true, false] {
        let cluster = cluster_with(1, 2, 20).await;
        for way in WAYS {
            let job = way.job(&cluster);
            let hang = move |consumer: Consumer, _| {
                if stops {
                    consumer.stop(Some(MOMENT));
                } else {
                    tokio::spawn(async move { consumer.close(Some(MOMENT)).await });
                }
                pending::<Result<()>>()
            };
            job.on_assigned(hang).unwrap();
            within_timeout("the end", way.consume(&job)).await.unwrap();
            within_timeout("the close", job.close(Some(MOMENT))).await;
            assert_eq!((job.state(), job.reached_end()), (State::Closed, false));
        }
    }
}

#[tokio::test]
async fn a_callback_starts_only_in_a_poll_which_outlasts_its_own_timeout() {
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = consumer(&cluster);
    let calls = Calls::default();
    consumer.on_assigned(calls.note("replaced")).unwrap();
    consumer.on_assigned(calls.note("assigned")).unwrap();
    started(&consumer).await;
    skip_time(MOMENT * 2).await;
    assert!(calls.all().is_empty());
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    assert_eq!(calls.all(), ["assigned"]);
}

#[tokio::test]
async fn a_poll_whose_caller_holds_the_lock_of_its_callback_returns_and_commits_nothing_unwritten() {
    let log = Log::capture();
    let cluster = cooperative_cluster().await;
    let job = member(&cluster, &[("stop_at_end", true.into()), ("revocation_timeout_ms", 200u64.into())]);
    let buffer = Arc::new(tokio::sync::Mutex::new(Seen::default()));
    let shared = buffer.clone();
    let flush = move |consumer, partitions| shared.clone().lock_owned().then(|_| commit(consumer, partitions));
    job.on_revoked(flush).unwrap();

    let mut held = buffer.lock().await;
    read(&job, &mut held, 20).await;
    let overtake = async {
        while log.count("take the lock after the poll has returned") == 0 {
            assert!(job.poll(Some(MOMENT)).await.unwrap().is_empty());
        }
    };
    within_timeout("the poll", overtake).await;
    assert_eq!(log.count("on_revoked, called for t-0, t-1, has not returned within revocation_timeout_ms=200"), 1);
    assert!(cluster.committed("g", "t").is_empty());

    drop(held);
    assert_eq!(job.poll(Some(TIMEOUT)).await.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    assert!(job.reached_end());
}

#[tokio::test]
async fn an_interrupted_callback_holds_back_the_records_of_every_task() {
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let gate = Arc::new(Notify::new());
    let shared = gate.clone();
    consumer
        .on_assigned(move |consumer, _| shared.clone().notified_owned().map(move |()| consumer.seek(&tp(0), 3)))
        .unwrap();
    assert!(consumer.poll(None).now_or_never().is_none());

    let clone = consumer.clone();
    let other = tokio::spawn(async move { clone.poll(None).await });
    assert!(consumer.poll(Some(MOMENT)).await.unwrap().is_empty());
    gate.notify_one();
    let batch = within_timeout("records", other).await.unwrap().unwrap();
    assert_eq!(batch.get(0).unwrap().offset(), 3);
}

#[tokio::test]
async fn an_interrupted_callback_finishes_once_and_keeps_nothing_alive() {
    for (closes, expected) in [(true, &["assigned", "revoked"][..]), (false, &["assigned"])] {
        let cluster = cluster_with(1, 1, 5).await;
        let consumer = consumer(&cluster);
        let calls = Calls::default();
        consumer.on_assigned(calls.note("assigned")).unwrap();
        consumer.on_revoked(calls.note("revoked")).unwrap();
        started(&consumer).await;
        drop(consumer.poll(None).now_or_never());
        if closes {
            closed(&consumer).await;
        }
        drop(consumer);
        cluster.wait_for("the member to leave", |cluster| received(cluster, "LEAVE_GROUP") > 0).await;
        assert_eq!(calls.all(), expected);
        assert_eq!(Arc::strong_count(&calls.0), 1);
    }
}

#[tokio::test]
async fn a_callback_that_is_registered_during_a_wait_runs() {
    let cluster = cluster_with(1, 2, 20).await;
    for way in WAYS {
        let job = way.job(&cluster);
        let mut consuming = Box::pin(way.consume(&job));
        assert!(consuming.as_mut().now_or_never().is_none());
        job.on_assigned(fail).unwrap();
        assert_eq!(within_timeout("the failure", consuming).await.unwrap_err().kind(), ErrorKind::HandlerFailed);
    }
}

#[tokio::test]
async fn a_panic_reaches_the_poll_or_close() {
    async fn panics(_: Consumer, _: Vec<TopicPartition>) -> Result<()> {
        sleep(MOMENT).await;
        panic!("a bug")
    }
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = consumer(&cluster);
    consumer.on_assigned(panics).unwrap();
    consumer.on_revoked(panics).unwrap();

    let clone = consumer.clone();
    assert!(tokio::spawn(async move { clone.poll(Some(TIMEOUT)).await }).await.unwrap_err().is_panic());
    consumer.on_assigned(|_, _| async { anyhow::Ok(()) }).unwrap();
    read(&consumer, &mut Seen::default(), 5).await;
    let clone = consumer.clone();
    assert!(tokio::spawn(async move { clone.close(None).await }).await.unwrap_err().is_panic());
    assert_eq!(consumer.state(), State::Closed);
}

#[tokio::test]
async fn on_lost_replaces_on_revoked_in_a_classic_rebalance_and_its_retryable_error_stays_so() {
    let cluster = cluster_with(1, 2, 0).await;
    let first = consumer(&cluster);
    first.on_revoked(fail).unwrap();
    first.on_lost(|_, _| async { Err(anyhow::Error::from(Error::new(ErrorKind::TimedOut, "lost"))) }).unwrap();
    started(&first).await;
    let second = consumer(&cluster);
    second.start_nowait().unwrap();
    for kind in [ErrorKind::TimedOut, ErrorKind::Rebalancing] {
        assert_eq!(first.poll(Some(TIMEOUT)).await.unwrap_err().kind(), kind);
    }
}

#[tokio::test]
async fn a_cooperative_member_commits_in_the_callback_of_its_close() {
    let cluster = cooperative_cluster().await;
    let consumer = member(&cluster, &[]);
    // A close may have interrupted the application, so its callback must name the finished records.
    let commit_finished = |consumer: Consumer, partitions: Vec<TopicPartition>| async move {
        let offsets = partitions.into_iter().map(|partition| (partition, 10)).collect();
        consumer.commit(Commit::Offsets(&offsets), None).await
    };
    consumer.on_revoked(commit_finished).unwrap();
    read(&consumer, &mut Seen::default(), 20).await;
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    assert_eq!(consumer.on_revoked(commit).unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn callbacks_and_the_drivers_events_exclude_each_other() {
    let cluster = cluster_with(1, 1, 0).await;
    let first = consumer(&cluster);
    first.driver().listen();
    let second = consumer(&cluster);
    second.on_revoked(commit).unwrap();
    second.driver().listen();
    for error in [first.on_revoked(commit).unwrap_err(), second.poll(Some(TIMEOUT)).await.unwrap_err()] {
        assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("Driver::listen"), "{error}");
    }
}

/// The snapshot of the released API does not cover the auto traits of futures.
const _: fn(&Consumer) = |consumer| {
    fn is_send_and_sync(_: impl Send + Sync) {}
    is_send_and_sync(consumer.poll(None));
    is_send_and_sync(consumer.records().next());
    is_send_and_sync(consumer.batches().next());
    is_send_and_sync(consumer.close(None));
};
