//! Requests that a broker refuses because of the principal's quota.

use std::future::ready;
use std::time::Duration;

use cursus_consumer::{Batching, ErrorKind, Failure, Handler, HandlerError, RunOptions};
use cursus_embedded::{Cluster, Options};

use super::support::*;
use crate::common::*;

const THROTTLED: &str = "principal_quota_exceeded class=availability retryable=true limit=requests";
const NO_BYTES: &str = "principal_quota_exceeded class=availability retryable=true limit=request_bytes";
const TOO_LARGE: &str = "principal_quota_exceeded class=validation retryable=false limit=request_too_large";

/// Gives up one batch of four records. The broker finds the first `refusals` requests with their letters too large.
async fn give_up(refusals: usize) -> (Cluster, Result<(), HandlerError>) {
    // The broker accepts `acks=all`, so that each write is one request.
    let cluster = start(Options { min_in_sync_replicas: 1, ..options() }, 1, 4).await;
    cluster.create_topic("dead", 1).unwrap();
    cluster.fail_next("BATCH", refusals, TOO_LARGE).unwrap();
    let job = consumer_with(&cluster, &[("stop_at_end", true.into())]);
    let batching = Batching::new(4, Duration::from_secs(60)).unwrap();
    let handler = Handler::each_batch(batching, |_| ready(Err(Failure::permanent("bad"))));
    let options = RunOptions::default().dead_letter_topic("dead").split_on_failure(false);
    let result = within_timeout("the job", job.run_with(options, handler)).await;
    job.close(None).await;
    (cluster, result)
}

#[tokio::test]
async fn letters_that_exceed_the_quota_together_are_written_in_smaller_requests() {
    let (cluster, result) = give_up(1).await;
    result.unwrap();
    assert_eq!((cluster.end_offsets("dead")[&0], received(&cluster, "BATCH")), (4, 3));
    assert_eq!(cluster.committed("g", "t"), [(0, 4)].into());
    cluster.stop().await;
}

#[tokio::test]
async fn a_letter_that_exceeds_the_quota_alone_ends_the_run_uncommitted() {
    let (cluster, result) = give_up(usize::MAX).await;
    let Err(HandlerError::Consumer(error)) = result else { panic!("the run ended with {result:?}") };
    assert!(error.kind() == ErrorKind::Broker && error.message().contains("request_bytes_per_second"), "{error:?}");
    assert_eq!(cluster.committed("g", "t"), [].into());
    cluster.stop().await;
}

#[tokio::test]
async fn a_throttled_fetch_is_repeated_on_its_connection() {
    let cluster = start(options(), 1, 3).await;
    let consumer = consumer_with(&cluster, &[("mode", "polling".into()), ("metadata_refresh_ms", 600_000u64.into())]);
    assert_eq!(offsets(&consumer, 3).await, [0, 1, 2]);
    let connections = received(&cluster, "NEGOTIATE");

    cluster.fail_next("CONSUME", 3, THROTTLED).unwrap();
    let fetches = received(&cluster, "CONSUME");
    wait_for_requests(&cluster, "CONSUME", fetches + 4).await;
    cluster.fill("t", 1, 1).unwrap();
    assert_eq!(offsets(&consumer, 1).await, [3]);
    assert_eq!(received(&cluster, "NEGOTIATE"), connections);
    wait_until("the failure to clear", &consumer, |it| it.statistics().failing_seconds.is_none()).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn fetches_wait_while_a_heartbeat_is_throttled() {
    let cluster = start(options(), 1, 3).await;
    let settings =
        [("mode", "polling".into()), ("fetch_wait_ms", 10u64.into()), ("request_timeout_ms", 30_000u64.into())];
    let consumer = consumer_with(&cluster, &settings);
    assert_eq!(offsets(&consumer, 3).await, [0, 1, 2]);

    cluster.fail_next("HEARTBEAT", 12, THROTTLED).unwrap();
    let earlier = received(&cluster, "HEARTBEAT");
    wait_for_requests(&cluster, "HEARTBEAT", earlier + 12).await;

    // From the second refusal on, at most the fetch that was already in flight arrives.
    let requests = cluster.requests();
    let heartbeats = Vec::from_iter((0..requests.len()).filter(|index| requests[*index].command == "HEARTBEAT"));
    let throttled = &requests[heartbeats[earlier + 1]..heartbeats[earlier + 10]];
    let fetches = throttled.iter().filter(|request| request.command == "CONSUME").count();
    assert!(fetches <= 1, "{fetches} fetches competed with the heartbeat");

    cluster.fill("t", 1, 1).unwrap();
    assert_eq!(offsets(&consumer, 1).await, [3]);
    assert_eq!(consumer.statistics().rebalances, 0);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn fetches_wait_while_a_dead_letter_is_throttled() {
    let cluster = start(options(), 1, 1).await;
    cluster.create_topic("dead", 1).unwrap();
    cluster.fail_next("BATCH", 10, THROTTLED).unwrap();
    let settings =
        [("mode", "polling".into()), ("fetch_wait_ms", 10u64.into()), ("request_timeout_ms", 30_000u64.into())];
    let service = consumer_with(&cluster, &settings);
    let handler = Handler::each_record(|_| ready(Err(Failure::permanent("bad"))));
    let run = service.run_with(RunOptions::default().dead_letter_topic("dead"), handler);
    let stop = async {
        wait_for_requests(&cluster, "BATCH", 11).await;
        service.stop(None);
    };
    within_timeout("the service", async { tokio::join!(run, stop) }).await.0.unwrap();

    // From the second refusal on, at most the fetch that was already in flight arrives.
    let requests = cluster.requests();
    let writes = Vec::from_iter((0..requests.len()).filter(|index| requests[*index].command == "BATCH"));
    let fetches = requests[writes[1]..writes[9]].iter().filter(|request| request.command == "CONSUME").count();
    assert!(fetches <= 1, "{fetches} fetches competed with the dead letter");
    assert_eq!((cluster.end_offsets("dead")[&0], cluster.committed("g", "t")), (1, [(0, 1)].into()));
    finish(&cluster, &[service]).await;
}

#[tokio::test]
async fn fetches_continue_while_a_dead_letter_lacks_the_quotas_bytes() {
    let cluster = start(options(), 1, 1).await;
    cluster.create_topic("dead", 1).unwrap();
    cluster.fail_next("BATCH", usize::MAX, NO_BYTES).unwrap();
    let settings =
        [("mode", "polling".into()), ("fetch_wait_ms", 10u64.into()), ("request_timeout_ms", 600_000u64.into())];
    let service = consumer_with(&cluster, &settings);
    let handler = Handler::each_record(|_| ready(Err(Failure::permanent("bad"))));
    let run = service.run_with(RunOptions::default().dead_letter_topic("dead"), handler);
    let stop = async {
        wait_for_requests(&cluster, "BATCH", 2).await;
        wait_for_requests(&cluster, "CONSUME", received(&cluster, "CONSUME") + 5).await;
        cluster.clear_faults();
        service.stop(None);
    };
    within_timeout("the service", async { tokio::join!(run, stop) }).await.0.unwrap();
    assert_eq!((cluster.end_offsets("dead")[&0], cluster.committed("g", "t")), (1, [(0, 1)].into()));
    finish(&cluster, &[service]).await;
}

#[tokio::test]
async fn a_call_that_times_out_while_its_lookup_is_throttled_names_the_quota() {
    let cluster = start(options(), 1, 3).await;
    cluster.fail_next("FIND_COORDINATOR", usize::MAX, THROTTLED).unwrap();
    let consumer = consumer(&cluster);
    consumer.start_nowait().unwrap();
    wait_for_requests(&cluster, "FIND_COORDINATOR", 2).await;

    let timeout = Some(Duration::from_millis(200));
    let errors = [consumer.start(timeout).await.unwrap_err(), consumer.committed(&tp(0), timeout).await.unwrap_err()];
    for error in errors {
        assert!(error.message().contains("principal_quota_exceeded"), "{error:?}");
    }
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_throttled_request_is_repeated_without_those_before_it() {
    let cluster = start(options(), 1, 3).await;
    let throttled = ["FIND_COORDINATOR", "JOIN_GROUP", "LIST_OFFSETS", "BROWSE_MESSAGES"];
    for command in throttled {
        cluster.fail_next(command, 2, THROTTLED).unwrap();
    }
    let job = consumer_with(&cluster, &[("stop_at_end", true.into()), ("metadata_refresh_ms", 600_000u64.into())]);
    assert_eq!(offsets(&job, 3).await, [0, 1, 2]);

    let mut commands = Vec::from_iter(cluster.requests().into_iter().map(|request| request.command));
    commands.retain(|command| command != "HEARTBEAT");
    for command in throttled {
        let first = commands.iter().position(|sent| sent == command).unwrap();
        assert_eq!(commands[first..first + 3], [command; 3], "{commands:?}");
    }
    finish(&cluster, &[job]).await;
}

#[tokio::test]
async fn a_close_does_not_wait_for_a_throttled_join_or_its_lookups() {
    for command in ["FIND_COORDINATOR", "GROUP_STATUS", "JOIN_GROUP"] {
        let cluster = start(options(), 1, 3).await;
        cluster.fail_next(command, usize::MAX, THROTTLED).unwrap();
        let consumer = consumer_with(&cluster, &[("request_timeout_ms", 30_000u64.into())]);
        consumer.start_nowait().unwrap();
        wait_for_requests(&cluster, command, 2).await;

        let earlier = received(&cluster, command);
        closed(&consumer).await;
        let repeats = received(&cluster, command) - earlier;
        assert!(repeats <= 2, "{command} was sent {repeats} more times");
        assert_eq!(received(&cluster, "LEAVE_GROUP"), 0);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_close_repeats_a_throttled_commit_and_leave() {
    let cluster = start(options(), 1, 3).await;
    let settings = [
        ("commit_mode", "ack".into()),
        ("enable_auto_commit", "".into()),
        ("auto_commit_interval_ms", 600_000u64.into()),
    ];
    let consumer = consumer_with(&cluster, &settings);
    let batch = within_timeout("the records", consumer.poll(None)).await.unwrap();
    consumer.ack_batch(&batch).unwrap();
    for command in ["COMMIT_OFFSET", "BATCH_COMMIT", "LEAVE_GROUP"] {
        cluster.fail_next(command, 2, THROTTLED).unwrap();
    }
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 3)].into());
    assert_eq!(received(&cluster, "LEAVE_GROUP"), 3);
    cluster.stop().await;
}
