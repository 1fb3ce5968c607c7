//! A Wire v2 broker's quotas, which refuse any request of a principal that exceeds them.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::{ErrorKind, Failure, Handler, HandlerError, RunOptions, TopicPartition};
use tokio::sync::Semaphore;

use crate::consumers::{Seen, TIMEOUT, closed, polled, read, within_timeout};
use crate::fixture::Fixture;
use crate::harness::ignore;

const PARTITIONS: u32 = 4;

/// Starts a broker with `count` records of `size` bytes in each partition and the topic `dead`, and then sets the quota.
async fn limited(quota: &str, count: u64, size: usize) -> Fixture {
    limited_with(PARTITIONS, quota, count, size).await
}

async fn limited_with(partitions: u32, quota: &str, count: u64, size: usize) -> Fixture {
    let mut fixture = Fixture::own(&[]).await;
    if !fixture.is_v2() {
        drop(fixture);
        ignore("quotas need Wire v2");
    }
    fixture.create(partitions).await;
    fixture.create_topic(&"dead".parse().unwrap(), 1).await;
    fixture.fill(partitions, 0..count, size).await;
    fixture.broker().reconfigure(&[&format!("principal_quota: {{{quota}}}")]);
    fixture.broker().restart().await;
    fixture
}

/// Reads a backlog, stays idle for longer than a session, and commits.
async fn read_and_commit(quota: &str) {
    let fixture = limited(quota, 500, 50).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 2000).await;
    assert!(consumer.poll(Some(Duration::from_secs(20))).await.unwrap().is_empty());
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();

    let ends = BTreeMap::from_iter((0..PARTITIONS).map(|partition| (partition, 500)));
    seen.assert_each_once_in_order(&ends);
    assert_eq!(consumer.statistics().rebalances, 0);
    closed(&consumer).await;
}

async fn a_member_keeps_its_session_under_a_quota_of_requests() {
    read_and_commit("requests_per_second: 5").await;
}

async fn a_member_keeps_its_session_under_a_quota_of_concurrent_requests() {
    read_and_commit("max_inflight: 2").await;
}

/// A job needs more requests to start than this quota allows at once.
async fn a_job_finishes_under_a_quota_of_requests() {
    let fixture = limited("requests_per_second: 5", 10, 50).await;
    let job = fixture.consumer(&[("stop_at_end", true.into())]);
    let calls = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&calls);
    let handler = Handler::each_record(move |_| {
        counted.fetch_add(1, Relaxed);
        ready(Ok::<_, Failure>(()))
    });
    within_timeout("the job", job.run_with(RunOptions::default(), handler)).await.unwrap();
    assert_eq!((calls.load(Relaxed), job.reached_end()), (10 * PARTITIONS, true));
    closed(&job).await;
}

/// A new group asks for each partition's offset, which takes longer than one lookup waits for the quota.
async fn a_member_with_many_partitions_starts_under_a_quota_of_requests() {
    let fixture = limited_with(120, "requests_per_second: 20", 1, 50).await;
    let consumer = fixture.consumer(&[]);
    read(&consumer, &mut Seen::default(), 120).await;
    closed(&consumer).await;
}

/// Empty fetches alone would use up this quota, and a letter needs three requests on a standalone broker.
async fn each_dead_letter_is_written_once_under_a_quota_of_requests() {
    let fixture = limited("requests_per_second: 10", 50, 50).await;
    let service = fixture.consumer(&[("fetch_wait_ms", 10u64.into())]);
    let last_records = Arc::new(Semaphore::new(0));
    let reached = Arc::clone(&last_records);
    let handler = Handler::each_record(move |record| {
        reached.add_permits(usize::from(record.offset() == 49));
        ready(if record.offset() % 20 == 3 { Err(Failure::permanent("bad")) } else { Ok(()) })
    });
    let run = service.run_with(RunOptions::default().dead_letter_topic("dead"), handler);
    let stop = async {
        drop(last_records.acquire_many(PARTITIONS).await);
        service.stop(None);
    };
    within_timeout("the service", async { tokio::join!(run, stop) }).await.0.unwrap();
    closed(&service).await;

    let reader = fixture.consumer(&[("topic", "dead".into())]);
    let partition = TopicPartition::new("dead".parse().unwrap(), 0);
    let ends = reader.end_offsets(&[partition], Some(TIMEOUT)).await.unwrap();
    assert_eq!(ends.values().sum::<u64>(), 3 * u64::from(PARTITIONS));
    closed(&reader).await;
}

/// Runs a job that gives up every record.
async fn fail_all(fixture: &Fixture) -> Result<(), HandlerError> {
    let job = fixture.consumer(&[("stop_at_end", true.into())]);
    let handler = Handler::each_record(|_| ready(Err(Failure::permanent("bad"))));
    within_timeout("the job", job.run_with(RunOptions::default().dead_letter_topic("dead"), handler)).await
}

async fn a_dead_letter_above_the_quota_of_bytes_ends_the_run_with_the_remedy() {
    let fixture = limited("request_bytes_per_second: 50000", 1, 60_000).await;
    let Err(HandlerError::Consumer(error)) = fail_all(&fixture).await else { panic!("the run succeeded") };
    assert!(error.kind() == ErrorKind::Broker && error.message().contains("request_bytes_per_second"), "{error:?}");
    assert_eq!(fixture.committed(0).await, 0);
}

crate::harness::tests! {
    two threads:
        a_member_keeps_its_session_under_a_quota_of_requests,
        a_member_keeps_its_session_under_a_quota_of_concurrent_requests,
        a_job_finishes_under_a_quota_of_requests,
        a_member_with_many_partitions_starts_under_a_quota_of_requests,
        each_dead_letter_is_written_once_under_a_quota_of_requests,
        a_dead_letter_above_the_quota_of_bytes_ends_the_run_with_the_remedy;
}
