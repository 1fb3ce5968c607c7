//! Logs that end with a transaction's marker or with aborted records, which retention later deletes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Value};
use cursus_embedded::TransactionalWriter;

use crate::client::Client;
use crate::consumers::{Seen, TIMEOUT, closed, poll, read, until, within_timeout};
use crate::destination::{Destination, assert_gap};
use crate::fixture::{Fixture, unique};
use crate::harness::ignore;

/// Lets retention delete every record soon after [`delete_all`].
const SHORT_SEGMENTS: [&str; 2] = ["log_segment_roll_ms: 300", "log_retention_check_interval_ms: 200"];

/// Gives the fixture a topic with the records 0 and 1 of a committed transaction, and its marker.
async fn with_transaction(fixture: Fixture) -> Fixture {
    if !fixture.is_v2() {
        ignore("Wire v1 brokers cannot prove that offsets hold no record".to_owned());
    }
    fixture.create(1).await;
    open_transaction(&fixture, 0..2).await.commit().await.unwrap();
    assert_eq!(fixture.ends().await[&0], 3);
    fixture
}

async fn open_transaction(fixture: &Fixture, offsets: Range<u64>) -> TransactionalWriter {
    let mut writer = TransactionalWriter::new(&fixture.brokers, &unique("writer")).unwrap().with_timeout(TIMEOUT);
    writer.begin().await.unwrap();
    for offset in offsets {
        writer.publish(fixture.topic.as_str(), &offset.to_string(), &format!("0:{offset}:"), Some(0)).await.unwrap();
    }
    writer
}

/// Has retention delete the whole log, and keep the records that follow.
async fn delete_all(fixture: &Fixture) {
    let end = fixture.ends().await[&0];
    let mut client = Client::connect(&fixture.leader(0).await).await.unwrap();
    client.tell(&format!("CREATE topic={} partitions=1 retention_bytes=1", fixture.topic)).await;
    within_timeout("retention to delete the log", async {
        while fixture.earliest(0).await < end {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    client.tell(&format!("CREATE topic={} partitions=1 retention_bytes=1000000", fixture.topic)).await;
}

/// A member in the default commit mode.
fn member(fixture: &Fixture, more: &[(&str, Value)]) -> Arc<Consumer> {
    let usual = [("group_id", fixture.group.as_str().into()), ("auto_commit_interval_ms", 200u64.into())];
    fixture.alone(&[&usual, more].concat())
}

/// Runs a job that acknowledges its records, and returns how many it has had.
async fn complete_job(fixture: &Fixture) -> usize {
    let job = member(fixture, &[("stop_at_end", true.into())]);
    let mut count = 0;
    let mut records = job.records();
    while let Some(record) = within_timeout("the job", records.next()).await.unwrap() {
        job.ack(&record).unwrap();
        count += 1;
    }
    closed(&job).await;
    assert!(job.reached_end() && job.statistics().lost_records == 0, "{:#?}", job.statistics());
    count
}

async fn the_commit_of_a_whole_transaction_passes_its_marker() {
    for mode in ["manual", "auto"] {
        let fixture = with_transaction(Fixture::any().await).await;
        let consumer = member(&fixture, &[("commit_mode", mode.into())]);
        let mut seen = Seen::default();
        while seen.distinct() < 2 {
            let batch = poll(&consumer, &mut seen).await;
            consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
        }
        closed(&consumer).await;
        fixture.wait_committed(&BTreeMap::from([(0, 3)])).await;
    }
}

async fn a_service_passes_an_aborted_transaction_but_not_an_open_one() {
    let fixture = with_transaction(Fixture::any().await).await;
    let consumer = member(&fixture, &[("commit_mode", "auto".into()), ("metadata_refresh_ms", 500u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 2).await;
    poll(&consumer, &mut seen).await;

    open_transaction(&fixture, 3..5).await.abort().await.unwrap();
    let mut open = open_transaction(&fixture, 6..8).await;
    fixture.wait_committed(&BTreeMap::from([(0, 6)])).await;

    open.commit().await.unwrap();
    read(&consumer, &mut seen, 4).await;
    poll(&consumer, &mut seen).await;
    fixture.wait_committed(&BTreeMap::from([(0, 9)])).await;
    assert_eq!(seen.of(0), [0, 1, 6, 7].into());
    closed(&consumer).await;
}

async fn jobs_report_no_loss_once_retention_has_deleted_the_markers() {
    let fixture = with_transaction(Fixture::own(&SHORT_SEGMENTS).await).await;
    assert_eq!(complete_job(&fixture).await, 2);
    delete_all(&fixture).await;
    assert_eq!(complete_job(&fixture).await, 0);

    open_transaction(&fixture, 3..5).await.abort().await.unwrap();
    assert_eq!(complete_job(&fixture).await, 0);
    delete_all(&fixture).await;
    fixture.fill(1, 6..8, 50).await;
    assert_eq!(complete_job(&fixture).await, 2);
}

async fn a_consumer_that_forbids_resets_outlasts_the_deletion_of_a_marker() {
    let mut fixture = with_transaction(Fixture::own(&SHORT_SEGMENTS).await).await;
    fixture.commit_externally(0, 1).await;
    let consumer = member(&fixture, &[("commit_mode", "auto".into()), ("auto_offset_reset", "error".into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 1).await;
    poll(&consumer, &mut seen).await;

    delete_all(&fixture).await;
    fixture.broker().terminate().await;
    fixture.broker().restart().await;
    fixture.fill(1, 3..5, 50).await;
    read(&consumer, &mut seen, 3).await;
    assert_eq!(consumer.statistics().lost_records, 0);
    closed(&consumer).await;
}

async fn a_sink_outlasts_the_deletion_of_a_marker_and_reports_that_of_records() {
    let mut fixture = with_transaction(Fixture::own(&SHORT_SEGMENTS).await).await;
    let destination = Destination::default();
    let consumer = fixture.consumer(&[]);
    let run = destination.run(&consumer);
    until("the rows", &consumer, |_| destination.offsets(0).len() == 2).await;
    let backup = destination.table(0);

    delete_all(&fixture).await;
    fixture.broker().terminate().await;
    fixture.broker().restart().await;
    fixture.fill(1, 3..4, 50).await;
    until("the next row", &consumer, |_| destination.offsets(0).len() == 3 || run.is_finished()).await;
    consumer.stop(None);
    within_timeout("the run to end", run).await.unwrap().unwrap();

    destination.restore(0, backup.clone());
    destination.job(&fixture).await.unwrap();
    assert_eq!(destination.offsets(0), [0, 1, 3]);

    // The group has committed offset 4, but the restored destination lacks the record before it.
    delete_all(&fixture).await;
    destination.restore(0, backup);
    assert_gap(destination.job(&fixture).await, "the unread offsets 3 to 3 have been deleted");
}

crate::harness::tests! {
    one thread:
        the_commit_of_a_whole_transaction_passes_its_marker,
        a_service_passes_an_aborted_transaction_but_not_an_open_one,
        jobs_report_no_loss_once_retention_has_deleted_the_markers,
        a_consumer_that_forbids_resets_outlasts_the_deletion_of_a_marker,
        a_sink_outlasts_the_deletion_of_a_marker_and_reports_that_of_records;
}
