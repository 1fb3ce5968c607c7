//! Commit validation, batching, retries and error reporting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Batch, Commit, Consumer, ErrorKind, State};
use cursus_embedded::{Cluster, TransactionalWriter};

/// Settings with intervals so long that no heartbeat or periodic commit happens during a test.
fn slow() -> [(&'static str, cursus_consumer::Value); 3] {
    [
        ("heartbeat_interval_ms", 60_000u64.into()),
        ("expected_session_timeout_ms", 600_000u64.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
    ]
}

/// Commits an offset through a transaction, as the member that read `batch` but without its knowledge.
async fn commit_externally(cluster: &Cluster, batch: &Batch, partition: u32, offset: u64) {
    let mut writer = TransactionalWriter::new(cluster.brokers(), "beside").unwrap();
    within_timeout("a transaction", writer.begin()).await.unwrap();
    let metadata = batch.group_metadata().unwrap().expect("a batch of a member");
    within_timeout("the offset", writer.send_offsets(metadata, [(partition, offset)])).await.unwrap();
    within_timeout("the commit", writer.commit()).await.unwrap();
}

/// Returns a consumer that has polled two batches of ten records and committed nothing.
async fn two_batches(records: u64) -> (Cluster, Arc<Consumer>, Batch, Batch) {
    let cluster = cluster_with(1, 1, records).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
    fetched(&cluster, &consumer).await;
    let first = within_timeout("records", consumer.poll(None)).await.unwrap();
    let second = within_timeout("records", consumer.poll(None)).await.unwrap();
    (cluster, consumer, first, second)
}

#[tokio::test]
async fn the_next_offset_is_committed_by_batch_record_and_offsets() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
    fetched(&cluster, &consumer).await;
    let committed = || cluster.committed("g", "t").get(&0).copied();
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    consumer.commit(&batch.get(0).unwrap(), Some(TIMEOUT)).await.unwrap();
    assert_eq!(committed(), Some(1));
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    assert_eq!(committed(), Some(10));
    let _ = within_timeout("records", consumer.poll(None)).await.unwrap();
    consumer.commit(&BTreeMap::from([(tp(0), 15)]), Some(TIMEOUT)).await.unwrap();
    assert_eq!(committed(), Some(15));
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    assert_eq!(committed(), Some(20));
    assert_eq!(consumer.committed(&tp(0), Some(TIMEOUT)).await.unwrap(), Some(20));
    assert_eq!(consumer.statistics().commits, 4);
    // Repeating the commit succeeds without a request.
    cluster.clear_requests();
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    consumer.commit(&BTreeMap::from([(tp(0), 20)]), Some(TIMEOUT)).await.unwrap();
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 0);
    closed(&consumer).await;
    // A new member starts at the committed offset.
    let next = consumer_with(&cluster, &[]);
    assert_eq!(within_timeout("records", next.poll(None)).await.unwrap().get(0).unwrap().offset(), 20);
    closed(&next).await;
}

#[tokio::test]
async fn offsets_below_the_commit_or_past_the_position_are_rejected_locally() {
    let (cluster, consumer, first, second) = two_batches(100).await;
    let partition = first.partitions()[0].clone();
    consumer.commit(&second.next_offsets(), Some(TIMEOUT)).await.unwrap();
    cluster.clear_requests();
    let error = consumer.commit(&first, Some(TIMEOUT)).await.expect_err("an offset regression");
    assert_eq!(error.kind(), ErrorKind::OffsetRegression);
    assert!(error.message().contains("committed up to"), "{error}");
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 0);
    let position = consumer.position(&partition).unwrap();
    let error = consumer
        .commit(&BTreeMap::from([(partition.clone(), position + 1)]), Some(TIMEOUT))
        .await
        .expect_err("the offset is past the position");
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    let error =
        consumer.commit(&BTreeMap::from([(tp(7), 1)]), Some(TIMEOUT)).await.expect_err("the partition is not assigned");
    assert_eq!((error.kind(), error.stale()), (ErrorKind::Rebalancing, &[tp(7)][..]));
    closed(&consumer).await;
}

#[tokio::test]
async fn a_batch_of_another_consumer_is_rejected() {
    let cluster = cluster_with(1, 1, 10).await;
    let (one, other) = (consumer(&cluster), consumer_with(&cluster, &[("group_id", "other".into())]));
    let batch = within_timeout("records", one.poll(None)).await.unwrap();
    started(&other).await;
    let error = other.commit(&batch, Some(TIMEOUT)).await.expect_err("another consumer's batch");
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    assert!(other.owned(&batch).is_empty());
    assert_eq!(one.owned(&batch).len(), batch.len());
    closed(&one).await;
    closed(&other).await;
}

#[tokio::test]
async fn commits_queued_behind_an_in_flight_commit_are_merged() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
    fetched(&cluster, &consumer).await;
    let mut batches = Vec::new();
    for _ in 0..5 {
        batches.push(within_timeout("records", consumer.poll(None)).await.unwrap());
    }
    let hold = cluster.hold("BATCH_COMMIT");
    cluster.clear_requests();
    let mut commits: Vec<_> =
        batches.iter().map(|batch| Box::pin(consumer.commit_async(batch.into(), Some(TIMEOUT)).unwrap())).collect();
    within_timeout("the first to arrive", hold.reached()).await;
    hold.release();
    for commit in &mut commits {
        within_timeout("the commit", commit).await.unwrap();
    }
    assert_eq!(cluster.committed("g", "t")[&0], 50);
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 2, "one in flight, and one for the four queued commits");
    closed(&consumer).await;
}

#[tokio::test]
async fn close_flushes_a_commit_whose_future_was_dropped() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    drop(consumer.commit_async((&batch).into(), None).unwrap());
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t")[&0], batch.len() as u64);
}

#[tokio::test]
async fn auto_commit_covers_only_records_followed_by_another_poll() {
    let cluster = cluster_with(1, 1, 100).await;
    let auto = [
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 20u64.into()),
        ("max_poll_records", 10u64.into()),
    ];
    let consumer = consumer_with(&cluster, &auto);
    fetched(&cluster, &consumer).await;
    within_timeout("records", consumer.poll(None)).await.unwrap();
    within_timeout("records", consumer.poll(None)).await.unwrap();
    within_timeout("the automatic commit", cluster.wait_for("commit", |c| c.committed("g", "t").get(&0) == Some(&10)))
        .await;
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t")[&0], 10, "the second batch was never marked as processed");

    let consumer = consumer_with(
        &cluster,
        &[("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())],
    );
    let mut records = consumer.records();
    for _ in 0..6 {
        within_timeout("a record", records.next()).await.unwrap();
    }
    closed(&consumer).await;
    assert_eq!(
        cluster.committed("g", "t")[&0],
        15,
        "requesting a record marks the previous one as processed, and close commits it"
    );
}

#[tokio::test]
async fn concurrent_polls_are_rejected_only_with_auto_commit() {
    let cluster = cluster_with(1, 1, 0).await;
    let auto = consumer_with(&cluster, &[("enable_auto_commit", true.into())]);
    started(&auto).await;
    let open = auto.driver().begin_poll(None).unwrap();
    assert_eq!(auto.poll(None).await.expect_err("overlapping").kind(), ErrorKind::InvalidState);
    drop(open);
    assert!(auto.poll(Some(Duration::ZERO)).await.is_ok());
    closed(&auto).await;
    let manual = consumer(&cluster);
    let (one, two) = (manual.driver().begin_poll(None), manual.driver().begin_poll(None));
    assert!(one.is_ok() && two.is_ok());
    drop((one, two));
    closed(&manual).await;
}

#[tokio::test]
async fn replication_failure_gives_an_unknown_commit_outcome() {
    let cluster = cluster_with(3, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    // Each attempt loses the Raft leader during replication, but the next leader applies the commit.
    let refusal = "raft_batch_apply_failed reason=\"raft apply failed: leadership lost while committing log\"";
    cluster.fail_reply("BATCH_COMMIT", 1_000, refusal).unwrap();
    let commit = consumer.commit(&batch, Some(SHORT_TIMEOUT));
    let error = expire_after(&cluster, "BATCH_COMMIT", 2, commit).await.expect_err("replication failed");
    assert_eq!((error.kind(), cluster.committed("g", "t")[&0]), (ErrorKind::CommitOutcomeUnknown, 10), "{error}");
    cluster.clear_faults();
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    closed(&consumer).await;
}

#[tokio::test]
async fn every_form_of_broker_regression_error_maps_to_offset_regression() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    // A regression is reported after a seek by the application, or if the broker omits the committed offset.
    consumer.seek(&tp(0), 5).unwrap();
    for refusal in [
        "offset_regression reason=\"offset regression\"",
        "raft_apply_failed reason=\"offset regression for group=g topic=t partition=0: current=50 attempted=10\"",
    ] {
        cluster.fail_next("BATCH_COMMIT", 1, refusal).unwrap();
        let error = consumer.commit(&batch, Some(TIMEOUT)).await.expect_err("a regression");
        assert_eq!(error.kind(), ErrorKind::OffsetRegression);
        assert!(refusal.starts_with(&error.broker().unwrap().code), "{error}");
    }
    closed(&consumer).await;
}

#[tokio::test]
async fn superseded_commit_succeeds_and_reading_skips_to_the_committed_offset() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 2, 1000).await;
        let consumer = consumer_with(&cluster, &[&slow()[..], &[("max_poll_records", 400u64.into())]].concat());
        fetched(&cluster, &consumer).await;
        // Round-robin delivery returns 250 records of one partition and 150 of the other.
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        // Simulate the previous owner's last commits becoming visible after this assignment started.
        commit_externally(&cluster, &batch, 0, 480).await;
        commit_externally(&cluster, &batch, 1, 520).await;
        consumer.commit(&batch, Some(TIMEOUT)).await.expect("a superseded commit succeeds");
        consumer.commit(&BTreeMap::from([(tp(1), 0)]), Some(TIMEOUT)).await.expect("this commit is superseded too");
        assert_eq!(consumer.statistics().overtaken_commits, 2);
        let mut rest = Seen::default();
        read(&consumer, &mut rest, 20).await;
        assert_eq!(rest.0, BTreeMap::from([(tp(0), (480..500).collect())]), "records committed by others are skipped");
        cluster.fill("t", 60, 10).unwrap();
        read(&consumer, &mut rest, 60).await;
        assert_eq!(rest.0, BTreeMap::from([(tp(0), (480..530).collect()), (tp(1), (520..530).collect())]));
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        assert_eq!(cluster.committed("g", "t"), [(0, 530), (1, 530)].into());
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn pending_commits_resolve_at_the_close_deadline() {
    const COUNT: u64 = 50_000;
    let cluster = cluster_with(1, 1, COUNT).await;
    let consumer = consumer_with(&cluster, &[&slow()[..], &[("request_timeout_ms", 600_000u64.into())]].concat());
    let hold = cluster.hold("BATCH_COMMIT");
    let mut records = consumer.records();
    let mut pending = Vec::new();
    while pending.len() < COUNT as usize {
        let record = within_timeout("a record", records.next()).await.unwrap().unwrap();
        pending.push(consumer.commit_async((&record).into(), None).unwrap());
    }
    within_timeout("the first commit to arrive", hold.reached()).await;
    within_timeout("close", consumer.close(Some(Duration::from_secs(1)))).await;
    let mut kinds = BTreeMap::new();
    for commit in pending {
        let error = within_timeout("the commit's result", commit).await.expect_err("nothing was answered");
        *kinds.entry(format!("{:?}", error.kind())).or_insert(0) += 1;
    }
    assert_eq!(kinds.values().sum::<u64>(), COUNT);
    assert_eq!(kinds.keys().collect::<Vec<_>>(), ["CommitOutcomeUnknown", "TimedOut"], "some were sent: {kinds:?}");
    let given_up = consumer.statistics().given_up;
    assert!(
        given_up[0].starts_with("committing t-0 at 50000") && given_up.len() <= 2,
        "one entry covers all commits: {given_up:?}"
    );
    drop(hold);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_a_commit_was_fenced_no_poll_returns_a_record_of_the_old_assignment() {
    let cluster = cluster_with(1, 1, 1000).await;
    let slow = [
        ("heartbeat_interval_ms", 60_000u64.into()),
        ("expected_session_timeout_ms", 600_000u64.into()),
        ("max_poll_records", 1u64.into()),
    ];
    // Repeat to hit the race between the engine completing the commit and a poll on another thread.
    for _ in 0..50 {
        let consumer = consumer_with(&cluster, &slow);
        fetched(&cluster, &consumer).await;
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        let other = consumer_with(&cluster, &slow);
        started(&other).await;
        let error = consumer.commit(&batch, Some(TIMEOUT)).await.expect_err("the generation is stale");
        assert_eq!(error.kind(), ErrorKind::Rebalancing);
        let reported = consumer.poll(Some(Duration::ZERO)).await.expect_err("the next poll reports the rebalance");
        assert_eq!(reported.kind(), ErrorKind::Rebalancing);
        closed(&consumer).await;
        closed(&other).await;
    }
}

#[tokio::test]
async fn a_commit_that_times_out_reports_whether_it_was_sent() {
    let (cluster, consumer, first, second) = two_batches(20).await;
    let hold = cluster.hold("BATCH_COMMIT");
    let sent = consumer.commit_async((&first).into(), Some(SHORT_TIMEOUT)).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    let unsent = consumer.commit_async((&second).into(), Some(Duration::from_millis(50))).unwrap();
    let error = within_timeout("the second commit to time out", unsent).await.expect_err("it can't be sent");
    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
    skip_time(SHORT_TIMEOUT).await;
    let error = within_timeout("the first commit to time out", sent).await.expect_err("it is not answered");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    hold.release();
    consumer.commit(&second, Some(TIMEOUT)).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 20);
    closed(&consumer).await;
}

#[tokio::test]
async fn duplicate_of_an_in_flight_commit_has_an_unknown_outcome() {
    let (cluster, consumer, _, second) = two_batches(20).await;
    let hold = cluster.hold("BATCH_COMMIT");
    let sent = consumer.commit_async((&second.next_offsets()).into(), None).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    let error = consumer.commit(&second, Some(Duration::from_millis(50))).await.expect_err("it isn't answered");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    let waits = consumer.commit_async((&second).into(), None).unwrap();
    let other = consumer_with(&cluster, &slow());
    started(&other).await;
    let error = within_timeout("the queued commit", waits).await.expect_err("its assignment has ended");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    hold.release();
    within_timeout("the in-flight commit", sent).await.expect_err("its generation is stale");
    closed(&consumer).await;
    closed(&other).await;
}

#[tokio::test]
async fn close_commits_stored_offsets_after_an_explicit_commit_times_out_and_fails() {
    let cluster = cluster_with(1, 1, 10).await;
    let automatic = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 600_000u64.into())];
    let consumer = consumer_with(&cluster, &[&slow()[..], &automatic].concat());
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    cluster.fail_next("BATCH_COMMIT", 1, "coordinator_not_available").unwrap();
    let hold = cluster.hold("BATCH_COMMIT");
    let explicit = consumer.commit_async((&batch).into(), Some(Duration::from_secs(2))).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    assert_eq!(explicit.await.unwrap_err().kind(), ErrorKind::CommitOutcomeUnknown);
    let release = async {
        wait_until("the close to start", &consumer, |consumer| consumer.state() == State::Closing).await;
        hold.release();
    };
    tokio::join!(closed(&consumer), release);
    assert_eq!(cluster.committed("g", "t").get(&0), Some(&10));
}

#[tokio::test]
async fn close_does_not_repeat_a_final_commit_that_is_rejected_slowly() {
    let cluster = cluster_with(1, 1, 10).await;
    let automatic = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 10u64.into())];
    let consumer = consumer_with(&cluster, &[&slow()[..], &automatic].concat());
    fetched(&cluster, &consumer).await;
    cluster.fail_next("BATCH_COMMIT", 1_000_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
    cluster.delay(None, Duration::from_millis(200)).unwrap();
    within_timeout("records", consumer.poll(None)).await.unwrap();
    assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    within_timeout("close", consumer.close(Some(Duration::from_secs(600)))).await;
    assert!(received(&cluster, "BATCH_COMMIT") > 0 && cluster.committed("g", "t").is_empty());
}

#[tokio::test]
async fn commit_partly_covered_by_an_earlier_one_is_not_reported_as_unapplied() {
    let cluster = cluster_with(1, 2, 20).await;
    let consumer = consumer_with(&cluster, &slow());
    fetched(&cluster, &consumer).await;
    within_timeout("records", consumer.poll(None)).await.unwrap();
    let statistics = consumer.statistics();
    let (generation, member) = (statistics.generation.unwrap(), statistics.member.unwrap());
    let commit = |offsets: &[(u32, u64)]| {
        let offsets = offsets.iter().map(|(partition, offset)| (tp(*partition), *offset)).collect();
        consumer.commit_async(Commit::Offsets(&offsets), None).unwrap()
    };
    let hold = cluster.hold("BATCH_COMMIT");
    let sent = commit(&[(0, 10)]);
    within_timeout("the commit to arrive", hold.reached()).await;
    let (same, further) = (commit(&[(0, 10)]), commit(&[(0, 10), (1, 5)]));
    let refusal = format!("GEN_MISMATCH current={} requested={generation} group=g member={member}", generation + 1);
    cluster.fail_next("BATCH_COMMIT", 1, &refusal).unwrap();
    hold.release();
    within_timeout("the in-flight commit", sent).await.unwrap();
    within_timeout("the duplicate commit", same).await.expect("the first commit covers it");
    let error =
        within_timeout("the higher commit", further).await.expect_err("the broker rejected its remaining offsets");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn commit_is_retried_with_backoff_after_connection_failures() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    cluster.lose_reply("BATCH_COMMIT", 1000).unwrap();
    cluster.clear_requests();
    let error = consumer.commit(&batch, Some(SHORT_TIMEOUT)).await.expect_err("it is never answered");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown);
    // The backoff is 10 to 100 ms in this test.
    assert!(received(&cluster, "BATCH_COMMIT") < 80, "{} tries", received(&cluster, "BATCH_COMMIT"));
    closed(&consumer).await;
}

#[tokio::test]
async fn commit_with_a_lost_reply_before_a_rebalance_has_an_unknown_outcome() {
    let cluster = cluster_with(1, 1, 10).await;
    // Use a long heartbeat interval, so that the commit detects the rebalance first.
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let first = consumer_with(&cluster, &slow);
    fetched(&cluster, &first).await;
    let batch = within_timeout("records", first.poll(None)).await.unwrap();
    let hold = cluster.hold("BATCH_COMMIT");
    let commit = first.commit_async((&batch).into(), Some(TIMEOUT)).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    let second = consumer_with(&cluster, &slow);
    started(&second).await;
    cluster.cut_connections(None).unwrap();
    let error = within_timeout("the commit", commit).await.expect_err("the generation is stale");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    hold.release();
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn regression_in_one_partition_does_not_block_auto_commit_of_others() {
    let cluster = cluster_with(1, 2, 20).await;
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 20u64.into())];
    let consumer = consumer_with(&cluster, &auto);
    fetched(&cluster, &consumer).await;
    let refusal =
        "offset_regression reason=\"offset regression for group=g topic=t partition=0: current=50 attempted=10\"";
    // Fail the combined commit, and then the separate retry for partition 0.
    cluster.fail_next("BATCH_COMMIT", 2, refusal).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    within_timeout("the other's commit", cluster.wait_for("commit", |c| c.committed("g", "t").get(&1) == Some(&10)))
        .await;
    closed(&consumer).await;
}

#[tokio::test]
async fn committed_offset_query_retries_until_the_coordinator_has_recovered() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    cluster.fail_next("FETCH_OFFSET", 1, "group_not_found group=g").unwrap();
    cluster.fail_next("FETCH_OFFSET", 1, "coordinator_not_available").unwrap();
    cluster.lose_reply("FETCH_OFFSET", 1).unwrap();
    assert_eq!(consumer.committed(&tp(0), Some(TIMEOUT)).await.unwrap(), Some(10));
    cluster.fail_next("FETCH_OFFSET", 1000, "coordinator_not_available").unwrap();
    let error = consumer.committed(&tp(0), Some(Duration::from_millis(100))).await.expect_err("never");
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    closed(&consumer).await;
}

#[tokio::test]
async fn one_unanswered_attempt_makes_the_commit_outcome_unknown() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = consumer(&cluster);
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    let statistics = consumer.statistics();
    let (generation, member) = (statistics.generation.unwrap(), statistics.member.unwrap());
    cluster.lose_reply("BATCH_COMMIT", 1).unwrap();
    let hold = cluster.hold("BATCH_COMMIT");
    let commit = consumer.commit_async((&batch).into(), None).unwrap();
    within_timeout("the commit", hold.reached()).await;
    let refusal = format!("GEN_MISMATCH current={} requested={generation} group=g member={member}", generation + 1);
    drop(hold);
    within_timeout("the commit to be applied", cluster.wait_for("a commit", |c| !c.committed("g", "t").is_empty()))
        .await;
    cluster.fail_next("BATCH_COMMIT", 1, &refusal).unwrap();
    let error = within_timeout("the outcome", commit).await.expect_err("the outcome is unknown");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn failed_retry_of_an_unknown_commit_is_still_unknown() {
    let (cluster, consumer, batch, _) = two_batches(20).await;
    let statistics = consumer.statistics();
    let (generation, member) = (statistics.generation.unwrap(), statistics.member.unwrap());
    let undecided = "raft_batch_apply_failed reason=\"raft apply failed: leadership lost while committing log\"";
    cluster.fail_reply("BATCH_COMMIT", usize::MAX, undecided).unwrap();
    let commit = consumer.commit(&batch, Some(SHORT_TIMEOUT));
    let error = expire_after(&cluster, "BATCH_COMMIT", 2, commit).await.expect_err("replication failed");
    assert_eq!((error.kind(), cluster.committed("g", "t")[&0]), (ErrorKind::CommitOutcomeUnknown, 10), "{error}");
    cluster.clear_faults();
    let refusal = format!("GEN_MISMATCH current={} requested={generation} group=g member={member}", generation + 1);
    cluster.fail_next("BATCH_COMMIT", 1, &refusal).unwrap();
    let error =
        within_timeout("the outcome", consumer.commit(&batch, None)).await.expect_err("the broker rejects the retry");
    assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn commit_below_an_in_flight_commit_is_rejected_immediately() {
    let (cluster, consumer, first, second) = two_batches(20).await;
    let hold = cluster.hold("BATCH_COMMIT");
    let further = consumer.commit_async((&second.next_offsets()).into(), Some(TIMEOUT)).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    let error = within_timeout("the error", consumer.commit(&first, None)).await.expect_err("an offset regression");
    assert_eq!(error.kind(), ErrorKind::OffsetRegression);
    assert!(error.message().contains("up to 20"), "{error}");
    hold.release();
    within_timeout("the first", further).await.unwrap();
    closed(&consumer).await;
}

#[tokio::test]
async fn close_does_not_repeat_an_in_flight_commit_but_sends_later_offsets() {
    let cluster = cluster_with(1, 1, 20).await;
    let auto = [
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
        ("max_poll_records", 10u64.into()),
    ];
    let consumer = consumer_with(&cluster, &auto);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    within_timeout("records", consumer.poll(None)).await.unwrap();
    let hold = cluster.hold("BATCH_COMMIT");
    cluster.clear_requests();
    let commit = consumer.commit_async((&batch).into(), None).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    // The offsets that close would commit are already in flight.
    let ended = consumer.close(None);
    tokio::pin!(ended);
    assert!(futures_util::poll!(&mut ended).is_pending());
    wait_until("the consumer to notice", &consumer, |c| c.state() == State::Closing).await;
    hold.release();
    within_timeout("the commit", commit).await.unwrap();
    within_timeout("close", ended).await;
    assert_eq!((cluster.committed("g", "t")[&0], received(&cluster, "BATCH_COMMIT")), (10, 1));

    let consumer = consumer_with(&cluster, &auto);
    fetched(&cluster, &consumer).await;
    let mut records = consumer.records();
    within_timeout("a record", records.next()).await.unwrap();
    let second = within_timeout("a record", records.next()).await.unwrap().unwrap();
    let hold = cluster.hold("BATCH_COMMIT");
    let commit = consumer.commit_async((&second).into(), None).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    for _ in 0..3 {
        within_timeout("a record", records.next()).await.unwrap();
    }
    let ended = consumer.close(None);
    tokio::pin!(ended);
    assert!(futures_util::poll!(&mut ended).is_pending());
    wait_until("the consumer to notice", &consumer, |c| c.state() == State::Closing).await;
    hold.release();
    within_timeout("the commit", commit).await.unwrap();
    within_timeout("close", ended).await;
    assert_eq!(cluster.committed("g", "t")[&0], 14, "the fifth record was never marked as processed");
}

#[tokio::test]
async fn regression_in_one_partition_does_not_block_the_final_commit_of_others() {
    let cluster = cluster_with(1, 3, 30).await;
    let consumer = consumer_with(&cluster, &[&slow()[..], &[("enable_auto_commit", true.into())]].concat());
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    assert_eq!(batch.len(), 30);
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    commit_externally(&cluster, &batch, 1, 50).await;
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 10), (1, 50), (2, 10)].into());
    assert!(consumer.statistics().given_up.is_empty(), "{:?}", consumer.statistics().given_up);
}

#[tokio::test]
async fn rejected_commit_does_not_fail_commits_merged_with_it() {
    let cluster = cluster_with(1, 3, 30).await;
    let consumer = consumer_with(&cluster, &slow());
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    commit_externally(&cluster, &batch, 1, 50).await;
    consumer.seek(&tp(1), 10).unwrap();
    let offsets = |partition, offset| BTreeMap::from([(tp(partition), offset)]);
    let hold = cluster.hold("BATCH_COMMIT");
    let first = consumer.commit_async(Commit::Offsets(&offsets(0, 1)), Some(TIMEOUT)).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    // These two commits are queued, and then sent in one request.
    let regresses = consumer.commit_async(Commit::Offsets(&offsets(1, 10)), Some(TIMEOUT)).unwrap();
    let good = consumer.commit_async(Commit::Offsets(&offsets(2, 10)), Some(TIMEOUT)).unwrap();
    hold.release();
    within_timeout("the first", first).await.unwrap();
    assert_eq!(
        within_timeout("the second", regresses).await.expect_err("an offset regression").kind(),
        ErrorKind::OffsetRegression
    );
    within_timeout("the third", good).await.expect("the third commit is valid");
    assert_eq!(cluster.committed("g", "t"), [(0, 1), (1, 50), (2, 10)].into());
    closed(&consumer).await;
}

#[tokio::test]
async fn not_owner_error_on_commit_revokes_the_assignment() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer_with(&cluster, &slow());
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    cluster.fail_next("BATCH_COMMIT", 1, "NOT_OWNER partition=0 member=m").unwrap();
    let error = consumer.commit(&batch, Some(TIMEOUT)).await.expect_err("another member owns it");
    assert_eq!((error.kind(), error.stale()), (ErrorKind::Rebalancing, &[tp(0)][..]));
    let reported = consumer.poll(Some(Duration::ZERO)).await.expect_err("the assignment was revoked");
    assert_eq!(reported.kind(), ErrorKind::Rebalancing);
    wait_until("the new assignment", &consumer, |c| c.state() == State::Running).await;
    assert_eq!(consumer.statistics().rebalances, 1);
    closed(&consumer).await;
}

#[tokio::test]
async fn unauthorized_commit_fails_without_a_lasting_failure_state() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    for (code, kind) in [
        ("authentication_required command=BATCH_COMMIT", ErrorKind::Authentication),
        ("NOT_AUTHORIZED_FOR_OPERATION command=BATCH_COMMIT", ErrorKind::Authorization),
        ("something_new", ErrorKind::Broker),
    ] {
        cluster.fail_next("BATCH_COMMIT", 1, code).unwrap();
        assert_eq!(consumer.commit(&batch, Some(TIMEOUT)).await.expect_err(code).kind(), kind);
    }
    cluster.fail_next("BATCH_COMMIT", 1_000_000, "coordinator_not_available").unwrap();
    consumer.commit(&batch, Some(Duration::from_millis(50))).await.expect_err("every attempt fails");
    wait_until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn queued_commit_fails_when_its_assignment_is_revoked() {
    let (cluster, consumer, first, second) = two_batches(20).await;
    let hold = cluster.hold("BATCH_COMMIT");
    let sent = consumer.commit_async((&first).into(), None).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;
    let waits = consumer.commit_async((&second).into(), None).unwrap();
    let other = consumer_with(&cluster, &slow());
    started(&other).await;
    let error = within_timeout("the queued commit", waits).await.expect_err("it will never be sent");
    assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}");
    hold.release();
    within_timeout("the in-flight commit", sent).await.expect_err("its generation is stale");
    assert!(cluster.committed("g", "t").is_empty());
    closed(&consumer).await;
    closed(&other).await;
}

#[tokio::test]
async fn pending_commit_reports_the_consumers_fatal_error() {
    // Repeat, because the outcome is unknown instead if a retry happens to be in flight at the failure.
    for _ in 0..10 {
        let cluster = cluster_with(1, 1, 100).await;
        let consumer = consumer_with(&cluster, &[("topic_missing_timeout_ms", 10u64.into())]);
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        // This error shows that the commit was not stored.
        cluster.fail_next("BATCH_COMMIT", usize::MAX, "consumer_metadata_recovering").unwrap();
        let commit = consumer.commit_async(Commit::Batch(&batch), None).unwrap();
        cluster.delete_topic("t").unwrap();
        wait_until("the end", &consumer, |consumer| consumer.state() == State::Closed).await;
        let error = within_timeout("the commit's end", commit).await.unwrap_err();
        assert_eq!(consumer.poll(None).await.unwrap_err().kind(), ErrorKind::UnknownTopic);
        if error.kind() == ErrorKind::UnknownTopic {
            return;
        }
        assert_eq!(error.kind(), ErrorKind::CommitOutcomeUnknown, "{error}");
    }
    panic!("no commit reported the deleted topic");
}

#[tokio::test]
async fn an_applied_commit_succeeds_although_its_assignment_ended_before_the_response() {
    let cluster = cluster_with(1, 1, 1).await;
    let settings = [("max_poll_interval_ms", SHORT_TIMEOUT_MS.into()), ("request_timeout_ms", 30_000u64.into())];
    let consumer = consumer_with(&cluster, &settings);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    let (commit, leave) = (cluster.hold("BATCH_COMMIT"), cluster.hold("LEAVE_GROUP"));
    let sent = consumer.commit_async((&batch).into(), None).unwrap();
    within_timeout("the commit to arrive", commit.reached()).await;
    skip_time(SHORT_TIMEOUT).await;
    wait_until("the poll timeout", &consumer, |c| c.assignment().is_empty()).await;
    drop(commit);
    within_timeout("the response", sent).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 1);
    drop(leave);
    closed(&consumer).await;
}

#[tokio::test]
async fn awaiting_an_asynchronous_commit_does_not_count_towards_the_poll_interval() {
    let cluster = cluster_with(1, 1, 1).await;
    let settings = [("max_poll_interval_ms", SHORT_TIMEOUT_MS.into()), ("request_timeout_ms", 30_000u64.into())];
    let consumer = consumer_with(&cluster, &settings);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    let held = cluster.hold("BATCH_COMMIT");
    let commit = consumer.commit_async((&batch).into(), None).unwrap();
    let delay = async {
        within_timeout("the commit to arrive", held.reached()).await;
        skip_time(2 * SHORT_TIMEOUT).await;
        assert_eq!(consumer.health().reason, None);
        drop(held);
    };
    tokio::join!(commit, delay).0.unwrap();
    assert_eq!(received(&cluster, "LEAVE_GROUP"), 0);
    closed(&consumer).await;
}

#[tokio::test]
async fn the_poll_timer_resumes_when_a_commit_ends_although_its_future_is_not_polled() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    let mut commit = std::pin::pin!(consumer.commit(&batch, None));
    assert!(futures_util::FutureExt::now_or_never(&mut commit).is_none());
    wait_until("the commit", &consumer, |c| c.statistics().commits == 1).await;

    skip_time(SHORT_TIMEOUT).await;
    assert!(!consumer.health().live);
    wait_until("the poll timeout", &consumer, |c| c.assignment().is_empty()).await;
    commit.await.unwrap();
    closed(&consumer).await;
}

#[tokio::test]
async fn the_poll_timer_resumes_when_the_wait_for_a_commit_is_cancelled() {
    let cluster = cluster_with(1, 1, 1).await;
    let settings = [("max_poll_interval_ms", SHORT_TIMEOUT_MS.into()), ("request_timeout_ms", 30_000u64.into())];
    let consumer = consumer_with(&cluster, &settings);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    let held = cluster.hold("BATCH_COMMIT");
    assert!(futures_util::FutureExt::now_or_never(consumer.commit(&batch, None)).is_none());
    within_timeout("the commit to arrive", held.reached()).await;

    skip_time(SHORT_TIMEOUT).await;
    assert!(!consumer.health().live);
    drop(held);
    closed(&consumer).await;
}
