//! A standalone broker loses the end of a log, because its data folder is restored from an earlier copy.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind};

use crate::consumers::{Seen, closed, read, read_and_commit_all, started, within_timeout};
use crate::fixture::Fixture;

const NEW: Range<u64> = 50..65;

/// Returns a consumer that has read 60 records, and a killed broker whose data folder has only the first 50.
async fn restored() -> (Fixture, Arc<Consumer>) {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    let (consumer, mut seen) = (fixture.consumer(&[]), Seen::default());
    started(&consumer).await;
    fixture.fill(1, 0..50, 50).await;
    read(&consumer, &mut seen, 50).await;
    fixture.broker().terminate().await;
    fixture.broker().copy_data("data", "backup");
    fixture.broker().restart().await;
    fixture.fill(1, 50..60, 50).await;
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    assert_eq!(consumer.statistics().log_truncations, 0, "a restart alone is no truncation");
    fixture.broker().kill();
    fixture.broker().copy_data("backup", "data");
    (fixture, consumer)
}

/// Polls until the last new record has arrived, and returns the offsets of the new ones, which are longer.
async fn read_new(consumer: &Consumer) -> Vec<u64> {
    let mut offsets = Vec::new();
    while offsets.last() != Some(&(NEW.end - 1)) {
        match within_timeout("the new records", consumer.poll(None)).await {
            Ok(batch) => offsets.extend(batch.iter().filter(|it| it.value().len() == 80).map(|it| it.offset())),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
        }
    }
    offsets
}

/// Polls until the record at `last` has arrived, and returns the offsets received.
async fn offsets_until(consumer: &Consumer, last: u64) -> Vec<u64> {
    let mut offsets = Vec::new();
    while offsets.last() != Some(&last) {
        let batch = within_timeout("the records", consumer.poll(None)).await.unwrap();
        offsets.extend(batch.iter().map(|record| record.offset()));
    }
    offsets
}

async fn the_records_written_after_a_restored_backup_are_all_delivered() {
    let (mut fixture, consumer) = restored().await;
    fixture.broker().restart().await;
    fixture.fill(1, NEW, 80).await;
    let offsets = read_new(&consumer).await;
    assert!(offsets.ends_with(&Vec::from_iter(NEW)), "{offsets:?}");
    closed(&consumer).await;
}

async fn a_manual_assignment_goes_back_to_where_the_logs_diverge() {
    let (mut fixture, member) = restored().await;
    member.close(Some(Duration::ZERO)).await;
    fixture.broker().restart().await;
    fixture.fill(1, 50..60, 50).await;
    let consumer = fixture.alone(&[]);
    consumer.assign([(fixture.tp(0), Some(0))]).unwrap();
    read(&consumer, &mut Seen::default(), 60).await;
    // A paused consumer does not read on before the log has grown past its position again.
    consumer.pause(&[fixture.tp(0)]).unwrap();
    fixture.broker().kill();
    fixture.broker().copy_data("backup", "data");
    fixture.broker().restart().await;
    fixture.fill(1, NEW, 80).await;
    consumer.resume(&[fixture.tp(0)]).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 15).await;
    seen.assert_exactly(0, NEW);
    assert_eq!(consumer.statistics().log_truncations, 1);
    closed(&consumer).await;
}

async fn a_committed_offset_past_the_restored_log_raises_with_the_error_policy() {
    let (mut fixture, first) = restored().await;
    first.close(Some(Duration::ZERO)).await;
    fixture.broker().restart().await;
    fixture.commit_externally(0, 60).await;
    let consumer = fixture.consumer(&[("auto_offset_reset", "error".into())]);
    let error = within_timeout("the error", consumer.poll(None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OffsetGap, "{error}");
    assert!(error.message().contains("below position 60: it was found to end at 50"), "{error}");
}

async fn compaction_of_the_compared_records_is_no_truncation() {
    let config = ["log_cleanup_policy: compact", "log_compaction_check_interval_ms: 200"];
    let mut fixture = Fixture::own_with(&config, &[("LOG_SEGMENT_BYTES", "4096")]).await;
    fixture.create(1).await;
    let updates = vec![(b"key".to_vec(), vec![b'v'; 500]); 20];
    fixture.publish(0, &updates).await;
    let reader_at = |fixture: &Fixture, offset| {
        let reader = fixture.alone(&[]);
        reader.assign([(fixture.tp(0), Some(offset))]).unwrap();
        reader
    };
    let consumer = reader_at(&fixture, 0);
    offsets_until(&consumer, 19).await;
    consumer.pause(&[fixture.tp(0)]).unwrap();
    for _ in 0..5 {
        fixture.publish(0, &updates).await;
    }
    let compacted = async { while offsets_until(&reader_at(&fixture, 0), 119).await.len() > 40 {} };
    within_timeout("the compaction", compacted).await;
    fixture.broker().terminate().await;
    fixture.broker().restart().await;
    consumer.resume(&[fixture.tp(0)]).unwrap();
    fixture.publish(0, &updates).await;
    let offsets = offsets_until(&consumer, 139).await;
    assert!(offsets[0] >= 20 && offsets.is_sorted(), "{offsets:?}");
    assert_eq!(consumer.statistics().log_truncations, 0);
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        compaction_of_the_compared_records_is_no_truncation,
        the_records_written_after_a_restored_backup_are_all_delivered,
        a_manual_assignment_goes_back_to_where_the_logs_diverge,
        a_committed_offset_past_the_restored_log_raises_with_the_error_policy;
}
