//! A record is committed only once the application has finished it, whatever else it does.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, ErrorKind, Record, State, Value};
use cursus_embedded::Cluster;

use crate::common::*;
use crate::log::Log;

/// A consumer without a commit mode, whose timer commits often.
fn default_consumer(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let base = [("enable_auto_commit", "".into()), ("auto_commit_interval_ms", 10u64.into())];
    consumer_with(cluster, &[&base, more].concat())
}

async fn poll(consumer: &Consumer, count: usize) -> Batch {
    let batch = within_timeout("records", consumer.poll_at_most(count, None)).await.unwrap();
    assert_eq!(batch.len(), count);
    batch
}

fn offsets(batch: &Batch) -> Vec<u64> {
    batch.iter().map(|record| record.offset()).collect()
}

fn committed(cluster: &Cluster) -> u64 {
    cluster.committed("g", "t").values().sum()
}

/// Makes the broker reject a commit of these records.
async fn fail_commit(cluster: &Cluster, consumer: &Consumer, batch: &Batch) {
    cluster.fail_next("BATCH_COMMIT", 1, "coordinator_error class=internal retryable=false").unwrap();
    assert_eq!(consumer.commit(batch, None).await.unwrap_err().kind(), ErrorKind::Broker);
}

#[tokio::test]
async fn a_loop_that_skips_a_record_fails_once_the_earlier_ones_are_committed() {
    let cluster = cluster_with(1, 1, 1_000).await;
    let consumer = default_consumer(&cluster, &[("auto_commit_interval_ms", 3_600_000u64.into())]);
    let mut records = consumer.records();
    let error = loop {
        match within_timeout("a record", records.next()).await {
            Ok(Some(record)) if record.offset() == 700 => {}
            Ok(record) => consumer.ack(&record.unwrap()).unwrap(),
            Err(error) => break error,
        }
    };

    assert!(error.kind() == ErrorKind::InvalidState && error.is_fatal());
    for words in ["offset 700 of t-0", "ack or commit", "commit_mode to ack", "commit_mode to auto"] {
        assert!(error.message().contains(words), "{error}");
    }
    assert_eq!((consumer.state(), committed(&cluster)), (State::Closed, 700));
    assert_eq!(consumer.poll(None).await.unwrap_err().message(), error.message());
}

#[tokio::test]
async fn a_poll_that_cannot_wait_for_the_close_still_reports_the_unfinished_record() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    poll(&consumer, 5).await;
    let error = consumer.poll(Some(Duration::ZERO)).await.unwrap_err();
    assert!(error.message().contains("offset 0 of t-0"), "{error}");
    closed(&consumer).await;
    assert_eq!(committed(&cluster), 0);
    assert_eq!(consumer.poll(None).await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn a_mistaken_commit_does_not_make_the_next_poll_repeat_the_batch() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    let last = poll(&consumer, 5).await.get(4).unwrap();
    let error = consumer.commit(&last, None).await.unwrap_err();
    assert!(!error.is_fatal() && error.message().contains("offset 0 of t-0 is unfinished"), "{error}");
    assert!(consumer.poll(None).await.unwrap_err().is_fatal());
    assert_eq!(committed(&cluster), 0);
}

#[tokio::test]
async fn after_a_failed_query_the_next_step_of_a_loop_repeats_its_record() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    let mut records = consumer.records();
    let mut next = async || -> Record { within_timeout("a record", records.next()).await.unwrap().unwrap() };
    consumer.ack(&next().await).unwrap();
    assert_eq!(next().await.offset(), 1);

    let lookup = cluster.hold("FETCH_OFFSET");
    let error = consumer.committed(&tp(0), Some(Duration::ZERO)).await.unwrap_err();
    lookup.release();
    assert!(error.is_retryable());
    assert_eq!(next().await.offset(), 1);
    assert!(records.next().await.unwrap_err().is_fatal(), "the error excuses one step");
}

#[tokio::test]
async fn a_failed_commit_blocks_nothing_and_only_a_later_commit_or_ack_sends_its_records() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = default_consumer(&cluster, &[]);
    let batch = poll(&consumer, 6).await;
    fail_commit(&cluster, &consumer, &batch.select(0..3)).await;

    let rest = poll(&consumer, 5).await;
    assert_eq!(offsets(&rest), [3, 4, 5, 6, 7], "only the records that the error interrupted come again");
    consumer.ack_batch(&rest).unwrap();
    assert_eq!(consumer.statistics().partitions[&tp(0)].unacknowledged_offset, None);
    consumer.commit(Commit::All, None).await.unwrap();
    assert_eq!(committed(&cluster), 8);

    fail_commit(&cluster, &consumer, &poll(&consumer, 2).await).await;
    closed(&consumer).await;
    assert_eq!(committed(&cluster), 8, "neither the timer nor the close has sent the failed commit's records");
}

#[tokio::test]
async fn a_close_commits_the_acknowledged_records_behind_a_pending_commit() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    let hold = cluster.hold("BATCH_COMMIT");
    let pending = consumer.commit_async(Commit::Batch(&poll(&consumer, 3).await), None).unwrap();
    consumer.ack_batch(&poll(&consumer, 3).await).unwrap();
    within_timeout("the commit to arrive", hold.reached()).await;

    // The close begins first, and the engine sees it before the commit's response.
    tokio::join!(closed(&consumer), async { hold.release() });
    pending.await.unwrap();
    assert_eq!(committed(&cluster), 6);
}

#[tokio::test]
async fn a_commit_succeeds_although_the_timer_sends_a_later_ack_first() {
    let cluster = cluster_with(1, 1, 60).await;
    let consumer = default_consumer(&cluster, &[]);
    for _ in 0..30 {
        let batch = poll(&consumer, 2).await;
        // The engine shares this thread, so its timer fires before it receives the commit.
        #[expect(clippy::disallowed_methods, reason = "the engine must not run meanwhile")]
        std::thread::sleep(Duration::from_millis(15));
        tokio::task::yield_now().await;
        let pending = consumer.commit_async(Commit::Batch(&batch.select([0])), None).unwrap();
        consumer.ack_batch(&batch.select([1])).unwrap();
        pending.await.unwrap();
    }
    closed(&consumer).await;
    assert_eq!(committed(&cluster), 60);
}

#[tokio::test]
async fn a_job_whose_last_commit_has_failed_is_incomplete() {
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = default_consumer(&cluster, &[("stop_at_end", true.into())]);
    fail_commit(&cluster, &consumer, &poll(&consumer, 5).await).await;
    assert_eq!(within_timeout("the end", consumer.poll(None)).await.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!((consumer.reached_end(), committed(&cluster)), (false, 0));
}

#[tokio::test]
async fn acks_are_committed_after_replayed_records_were_passed_to_commit() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    consumer.commit(&poll(&consumer, 5).await, None).await.unwrap();
    consumer.seek(&tp(0), 0).unwrap();
    consumer.commit(&poll(&consumer, 5).await, None).await.unwrap();
    consumer.ack_batch(&poll(&consumer, 5).await).unwrap();
    cluster.wait_for("the timer's commit", |cluster| committed(cluster) == 10).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn a_stop_lets_the_body_of_a_loop_commit_after_its_ack() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[("auto_commit_interval_ms", 3_600_000u64.into())]);
    let mut records = consumer.records();
    let record = records.next().await.unwrap().unwrap();
    consumer.stop(None);
    consumer.ack(&record).unwrap();
    // The round trip lets the stop's task run.
    assert_eq!(consumer.committed(&tp(0), None).await.unwrap(), None);
    consumer.commit(Commit::All, None).await.unwrap();
    assert!(within_timeout("the end", records.next()).await.unwrap().is_none());
    assert_eq!(committed(&cluster), 1);
}

#[tokio::test]
async fn a_new_loop_replaces_one_whose_iterator_still_exists() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    let (mut old, mut new) = (consumer.records(), consumer.records());
    assert_eq!(old.next().await.unwrap().unwrap().offset(), 0);
    assert_eq!(new.next().await.unwrap().unwrap().offset(), 0);
    let error = old.next().await.unwrap_err();
    assert!(!error.is_fatal() && error.message().contains("taken over"), "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn a_program_that_commits_without_ever_finishing_a_record_gets_one_warning() {
    let log = Log::capture();
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = default_consumer(&cluster, &[]);
    poll(&consumer, 5).await;
    consumer.commit(Commit::All, None).await.unwrap();
    consumer.commit(Commit::All, None).await.unwrap();
    closed(&consumer).await;
    assert_eq!(log.count("without arguments, it finishes none"), 1);

    let consumer = default_consumer(&cluster, &[("commit_mode", "ack".into())]);
    consumer.commit(&poll(&consumer, 5).await, None).await.unwrap();
    closed(&consumer).await;
    assert_eq!((log.count("only ack finishes a record"), committed(&cluster)), (1, 0));

    // With `auto`, only the second poll finishes records.
    for (polls, offset) in [(1, 0), (2, 1)] {
        let consumer = default_consumer(&cluster, &[("commit_mode", "auto".into())]);
        for _ in 0..polls {
            poll(&consumer, 1).await;
            consumer.commit(Commit::All, None).await.unwrap();
        }
        closed(&consumer).await;
        assert_eq!((log.count("without arguments, it finishes none"), committed(&cluster)), (2, offset));
    }

    // A commit without arguments may follow one of the records that is still pending.
    let consumer = default_consumer(&cluster, &[("commit_mode", "auto".into())]);
    let batch = poll(&consumer, 1).await;
    let (of_batch, of_all) = tokio::join!(consumer.commit(&batch, None), consumer.commit(Commit::All, None));
    of_batch.and(of_all).unwrap();
    closed(&consumer).await;
    assert_eq!((log.count("without arguments, it finishes none"), committed(&cluster)), (2, 2));
}
