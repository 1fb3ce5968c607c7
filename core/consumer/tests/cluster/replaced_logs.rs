//! A topic is recreated or truncated, or a position is past the end of its log. `checkpoints` has the runs.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Value};
use cursus_embedded::Cluster;

use crate::common::*;

/// Replaces the log by one whose records equal the old ones, so that only its identity differs.
fn recreate(cluster: &Cluster, count: u64) {
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", count, 100).unwrap();
}

fn truncate(cluster: &Cluster, count: u64) {
    cluster.truncate_topic("t").unwrap();
    cluster.fill("t", count, 100).unwrap();
}

async fn reader_of_100(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = without_group(cluster, more);
    consumer.assign([(tp(0), Some(0))]).unwrap();
    read(&consumer, &mut Seen::default(), 100).await;
    consumer
}

#[tokio::test]
async fn a_reader_without_a_group_gets_the_whole_new_log_within_a_metadata_interval() {
    for replace in [recreate, truncate] {
        for count in [40, 100, 150] {
            let cluster = cluster_with(1, 1, 100).await;
            let more = [("metadata_refresh_ms", 2_000u64.into()), ("auto_offset_reset", "latest".into())];
            let consumer = reader_of_100(&cluster, &more).await;
            replace(&cluster, count);
            skip_time(Duration::from_secs(2)).await;

            read(&consumer, &mut Seen::default(), count).await;
            assert_eq!(consumer.statistics().log_truncations, 1);
            closed(&consumer).await;
        }
    }
}

#[tokio::test]
async fn a_reader_that_forbids_resets_fails_on_a_new_log() {
    let cluster = cluster_with(1, 1, 100).await;
    let more = [("metadata_refresh_ms", 100u64.into()), ("auto_offset_reset", "error".into())];
    let consumer = reader_of_100(&cluster, &more).await;
    recreate(&cluster, 100);
    let error = consumer.poll(Some(TIMEOUT)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OffsetGap);
    assert!(error.message().contains("the topic was recreated or truncated, so offset 100 of t-0 is gone"), "{error}");
}

#[tokio::test]
async fn a_reader_that_forbids_resets_may_start_in_an_empty_log() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = without_group(&cluster, &[("auto_offset_reset", "error".into())]);
    consumer.assign([(tp(0), None)]).unwrap();
    started(&consumer).await;
    // The policy applies only once the application polls, because it may seek before that.
    assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    wait_until("the fetcher", &consumer, |it| it.statistics().partitions[&tp(0)].leader.is_some()).await;
    cluster.fill("t", 5, 100).unwrap();
    read(&consumer, &mut Seen::default(), 5).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn a_job_whose_log_is_replaced_is_incomplete() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = without_group(&cluster, &[("stop_at_end", true.into()), ("metadata_refresh_ms", 600_000u64.into())]);
    let hold = cluster.hold("CONSUME");
    let stream_hold = cluster.hold("STREAM");
    consumer.assign([(tp(0), Some(50))]).unwrap();
    wait_until("a read", &consumer, |_| received(&cluster, "CONSUME") > 0).await;
    recreate(&cluster, 150);
    drop((hold, stream_hold));

    let mut records = consumer.records();
    while within_timeout("the job", records.next()).await.unwrap().is_some() {}
    assert!(!consumer.reached_end());
}

#[tokio::test]
async fn a_new_assignment_does_not_compare_the_new_log_with_the_old() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = reader_of_100(&cluster, &[("metadata_refresh_ms", 600_000u64.into())]).await;
    consumer.assign([]).unwrap();
    wait_until("the empty assignment", &consumer, |it| it.statistics().partitions.is_empty()).await;

    cluster.truncate_topic("t").unwrap();
    cluster.produce("t", 0, (0..60).map(|number| ("", format!("new {number}")))).unwrap();
    consumer.assign([(tp(0), Some(50))]).unwrap();
    let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
    assert_eq!(batch.iter().next().map(|record| record.offset()), Some(50));
    assert_eq!(consumer.statistics().log_truncations, 0);
    closed(&consumer).await;
}

#[tokio::test]
async fn a_member_asks_for_the_identity_only_at_its_assignment() {
    let cluster = cluster_with(1, 20, 100).await;
    let consumer = consumer_with(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    read(&consumer, &mut Seen::default(), 100).await;
    let checks = received(&cluster, "LIST_OFFSETS");
    wait_until("further checks", &consumer, |_| received(&cluster, "LIST_OFFSETS") > checks + 2).await;
    assert_eq!(received(&cluster, "DESCRIBE"), 1);
    closed(&consumer).await;
}

#[tokio::test]
async fn records_arrive_while_the_identity_is_unavailable_and_it_is_learned_later() {
    let cluster = cluster_with(1, 1, 100).await;
    cluster.fail_next("DESCRIBE", 1_000, "no_raft_leader").unwrap();
    let member = consumer(&cluster);
    read(&member, &mut Seen::default(), 100).await;
    closed(&member).await;
    let reader = reader_of_100(&cluster, &[("metadata_refresh_ms", 100u64.into())]).await;

    cluster.clear_faults();
    cluster.clear_requests();
    wait_until("two lookups", &reader, |_| received(&cluster, "DESCRIBE") >= 2).await;
    recreate(&cluster, 100);
    read(&reader, &mut Seen::default(), 100).await;
    closed(&reader).await;
}

#[tokio::test]
async fn a_job_that_starts_past_the_end_of_the_log_is_incomplete() {
    for (position, is_complete) in [(5, true), (50, false)] {
        let cluster = cluster_with(1, 1, 5).await;
        let consumer = consumer_with(&cluster, &[("stop_at_end", true.into())]);
        consumer.on_assigned(move |consumer, _| std::future::ready(consumer.seek(&tp(0), position))).unwrap();
        assert!(within_timeout("the job", consumer.records().next()).await.unwrap().is_none());
        assert_eq!(consumer.reached_end(), is_complete);
    }
}

#[tokio::test]
async fn a_job_that_seeks_back_from_past_the_end_is_complete() {
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = consumer_with(&cluster, &[("stop_at_end", true.into())]);
    started(&consumer).await;
    consumer.seek(&tp(0), 50).unwrap();
    let is_warning = |error: &String| error.contains("past the log end");
    wait_until("the warning", &consumer, |it| it.statistics().last_error.iter().any(is_warning)).await;

    consumer.seek(&tp(0), 0).unwrap();
    let mut records = consumer.records();
    while let Some(record) = within_timeout("the job", records.next()).await.unwrap() {
        consumer.commit(&record, None).await.unwrap();
    }
    assert_eq!((consumer.reached_end(), cluster.committed("g", "t")), (true, [(0, 5)].into()));
}

#[tokio::test]
async fn a_position_past_the_end_is_reported_at_once_and_until_the_log_reaches_it() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 5).await;
        let consumer = consumer_with(&cluster, &[("metadata_refresh_ms", 600_000u64.into())]);
        consumer.on_assigned(async |consumer: Consumer, _| consumer.seek(&tp(0), 50)).unwrap();
        started(&consumer).await;
        assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
        let is_warning = |error: &String| error.contains("position 50 of t-0 is past the log end 5");
        wait_until("the warning", &consumer, |it| it.statistics().last_error.iter().any(is_warning)).await;

        cluster.fill("t", 50, 100).unwrap();
        read(&consumer, &mut Seen::default(), 5).await;
        assert!(consumer.health().ready, "{:?}", consumer.health());
        closed(&consumer).await;
    }
}
