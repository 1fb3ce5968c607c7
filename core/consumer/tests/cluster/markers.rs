//! Commits pass transaction markers and aborted records, whose deletion is no loss.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, ErrorKind, Value};
use cursus_embedded::Cluster;
use tokio::time::sleep;

use crate::common::*;

/// The records 0 and 1 of a committed transaction, and its marker.
async fn with_transaction() -> Cluster {
    let cluster = cluster_with(1, 1, 0).await;
    commit_transaction(&cluster, 2).await;
    cluster
}

fn member(cluster: &Cluster, commit_mode: Option<&str>, more: &[(&str, Value)]) -> Arc<Consumer> {
    let mut values = setting_values(cluster, more);
    values.remove("enable_auto_commit");
    values.insert("auto_commit_interval_ms".into(), 20u64.into());
    values.insert("metadata_refresh_ms".into(), 100u64.into());
    if let Some(mode) = commit_mode {
        values.insert("commit_mode".into(), mode.into());
    }
    consumer_from(values)
}

/// Polls for the next `count` records, which one response holds.
async fn next_records(consumer: &Consumer, count: usize) -> Batch {
    let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
    assert_eq!(batch.len(), count);
    batch
}

/// Waits while the clock goes faster, because an idle stream sends a keep-alive only every 5 s.
async fn hurry_until(what: &str, condition: impl Fn() -> bool) {
    within_timeout(what, async {
        while !condition() {
            sleep(Duration::from_millis(20)).await;
            if streams() {
                skip_time(Duration::from_millis(200)).await;
            }
        }
    })
    .await;
}

fn committed(cluster: &Cluster) -> Option<u64> {
    cluster.committed("g", "t").get(&0).copied()
}

async fn reaches(cluster: &Cluster, offset: u64) {
    hurry_until(&format!("the commit of {offset}"), || committed(cluster) >= Some(offset)).await;
    assert_eq!(committed(cluster), Some(offset));
}

#[tokio::test]
async fn every_way_to_finish_a_transaction_commits_its_marker() {
    for (mode, way) in [
        (None, "ack"),
        (None, "records"),
        (Some("ack"), "ack"),
        (Some("auto"), "poll"),
        (Some("manual"), "records"),
        (Some("manual"), "offset"),
    ] {
        let cluster = with_transaction().await;
        let consumer = member(&cluster, mode, &[]);
        let batch = next_records(&consumer, 2).await;
        assert_eq!(consumer.position(&tp(0)), Some(3));
        match way {
            "ack" => consumer.ack_batch(&batch).unwrap(),
            "records" => consumer.commit(&batch, None).await.unwrap(),
            "offset" => consumer.commit(&BTreeMap::from([(tp(0), 2)]), None).await.unwrap(),
            _ => assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty()),
        }
        closed(&consumer).await;
        assert_eq!(committed(&cluster), Some(3), "{mode:?} with {way}");
    }
}

#[tokio::test]
async fn an_unfinished_record_keeps_the_commit_before_the_marker() {
    let cluster = with_transaction().await;
    let consumer = member(&cluster, Some("ack"), &[]);
    let batch = next_records(&consumer, 2).await;
    consumer.ack(&batch.get(0).unwrap()).unwrap();
    consumer.commit(Commit::All, None).await.unwrap();
    closed(&consumer).await;
    assert_eq!(committed(&cluster), Some(1));
}

#[tokio::test]
async fn a_later_aborted_transaction_is_passed_and_an_open_one_is_not() {
    let cluster = with_transaction().await;
    let consumer = member(&cluster, None, &[]);
    consumer.ack_batch(&next_records(&consumer, 2).await).unwrap();
    cluster.append_aborted("t", 0, [("", "v"); 2]).unwrap();
    let mut open = open_transaction(&cluster, 2).await;
    reaches(&cluster, 6).await;

    open.commit().await.unwrap();
    consumer.ack_batch(&next_records(&consumer, 2).await).unwrap();
    reaches(&cluster, 9).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn in_manual_mode_only_a_commit_of_the_program_passes_a_gap() {
    let cluster = with_transaction().await;
    let consumer = member(&cluster, Some("manual"), &[]);
    let batch = next_records(&consumer, 2).await;
    consumer.commit(&batch, None).await.unwrap();

    cluster.clear_requests();
    cluster.append_aborted("t", 0, [("", "v")]).unwrap();
    hurry_until("the search", || received(&cluster, "BROWSE_MESSAGES") > 0).await;
    let checks = received(&cluster, "LIST_OFFSETS");
    hurry_until("further checks", || received(&cluster, "LIST_OFFSETS") > checks + 2).await;
    assert_eq!(committed(&cluster), Some(3));

    consumer.commit(&batch, None).await.unwrap();
    assert_eq!(committed(&cluster), Some(5));
    closed(&consumer).await;
}

#[tokio::test]
async fn repeating_a_commit_that_has_passed_a_marker_is_no_regression() {
    let cluster = with_transaction().await;
    let consumer = member(&cluster, Some("manual"), &[]);
    next_records(&consumer, 2).await;
    let offsets = BTreeMap::from([(tp(0), 2)]);
    consumer.commit(&offsets, None).await.unwrap();

    commit_transaction(&cluster, 2).await;
    wait_until("the next records", &consumer, |it| it.statistics().partitions[&tp(0)].fetched == 5).await;
    consumer.commit(&offsets, None).await.unwrap();
    consumer.commit(&BTreeMap::from([(tp(0), 3)]), None).await.unwrap();

    let member_id = cluster.group("g").unwrap().members.into_keys().next().unwrap();
    cluster.expire_member("g", &member_id).unwrap();
    within_timeout("the rebalance", async { while consumer.poll(Some(TIMEOUT)).await.is_ok() {} }).await;
    next_records(&consumer, 2).await;
    consumer.commit(&offsets, None).await.unwrap();
    assert_eq!(committed(&cluster), Some(3));
    closed(&consumer).await;
}

#[tokio::test]
async fn another_process_may_repeat_that_commit_but_not_go_back_over_a_record() {
    for deleted in [0, 3] {
        let cluster = cluster_with(1, 2, 0).await;
        commit_transaction(&cluster, 2).await;
        let first = member(&cluster, Some("manual"), &[]);
        first.commit(&next_records(&first, 2).await, None).await.unwrap();
        closed(&first).await;
        cluster.delete_records("t", 0, deleted).unwrap();

        cluster.produce("t", 1, [("", "v"); 2]).unwrap();
        let second = member(&cluster, Some("manual"), &[]);
        next_records(&second, 2).await;
        if deleted == 0 {
            let error = second.commit(&BTreeMap::from([(tp(0), 1), (tp(1), 2)]), None).await.unwrap_err();
            assert_eq!((error.kind(), cluster.committed("g", "t")), (ErrorKind::OffsetRegression, [(0, 3)].into()));
        }
        second.commit(&BTreeMap::from([(tp(0), 2), (tp(1), 2)]), None).await.unwrap();
        assert_eq!(cluster.committed("g", "t"), [(0, 3), (1, 2)].into());
        closed(&second).await;
    }
}

#[tokio::test]
async fn a_job_reports_only_deleted_records_as_lost() {
    let cluster = with_transaction().await;
    let job = async || {
        let consumer = member(&cluster, None, &[("stop_at_end", true.into())]);
        let mut records = consumer.records();
        while let Some(record) = within_timeout("the job", records.next()).await.unwrap() {
            consumer.ack(&record).unwrap();
        }
        closed(&consumer).await;
        (consumer.reached_end(), consumer.statistics().lost_records, committed(&cluster))
    };
    assert_eq!(job().await, (true, 0, Some(3)));
    cluster.append_aborted("t", 0, [("", "v"); 2]).unwrap();
    cluster.delete_records("t", 0, 3).unwrap();
    assert_eq!(job().await, (true, 0, Some(6)));

    cluster.produce("t", 0, [("", "v"); 2]).unwrap();
    cluster.delete_records("t", 0, 7).unwrap();
    assert_eq!(job().await, (false, 1, Some(8)));
}

#[tokio::test]
async fn a_running_consumer_loses_nothing_with_a_deleted_marker() {
    for (reset, deleted_records) in [("error", 0), ("earliest", 0), ("earliest", 1)] {
        let cluster = with_transaction().await;
        let consumer = without_group(&cluster, &[("auto_offset_reset", reset.into())]);
        consumer.assign([(tp(0), Some(0))]).unwrap();
        next_records(&consumer, 2).await;

        cluster.kill_broker(0).await.unwrap();
        cluster.produce("t", 0, [("", "v"); 2]).unwrap();
        cluster.delete_records("t", 0, 3 + deleted_records).unwrap();
        cluster.restart_broker(0).await.unwrap();
        next_records(&consumer, 2 - deleted_records as usize).await;
        assert_eq!(consumer.statistics().lost_records, deleted_records);
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn records_that_replace_a_lost_gap_are_not_passed() {
    let cluster = cluster_with(1, 1, 0).await;
    let mut open = open_transaction(&cluster, 2).await;
    cluster.append_aborted("t", 0, [("", "v"); 3]).unwrap();
    open.commit().await.unwrap();
    let consumer = member(&cluster, Some("manual"), &[]);
    let first = next_records(&consumer, 2).await;

    cluster.kill_broker(0).await.unwrap();
    cluster.lose_tail("t", 0, 2).unwrap();
    cluster.produce("t", 0, [("", "v"); 2]).unwrap();
    cluster.restart_broker(0).await.unwrap();
    next_records(&consumer, 2).await;
    consumer.commit(&first, Some(TIMEOUT)).await.unwrap();
    assert_eq!(committed(&cluster), Some(2));
    closed(&consumer).await;
}

#[tokio::test]
async fn a_broker_that_does_not_answer_the_search_still_delivers() {
    let cluster = with_transaction().await;
    cluster.fail_next("BROWSE_MESSAGES", 1, "partition_recovery_pending").unwrap();
    let consumer = member(&cluster, None, &[]);
    consumer.ack_batch(&next_records(&consumer, 2).await).unwrap();
    reaches(&cluster, 3).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn a_topic_without_transactions_is_never_browsed() {
    let cluster = cluster_with(1, 3, 3_000).await;
    let consumer = member(&cluster, Some("auto"), &[]);
    let mut seen = Seen::default();
    for count in (3_000..3_030).step_by(3) {
        read(&consumer, &mut seen, count).await;
        let checks = received(&cluster, "LIST_OFFSETS");
        cluster.fill("t", 3, 100).unwrap();
        wait_until("a check", &consumer, |_| received(&cluster, "LIST_OFFSETS") > checks).await;
    }
    closed(&consumer).await;
    assert_eq!(received(&cluster, "BROWSE_MESSAGES"), 0);
}
