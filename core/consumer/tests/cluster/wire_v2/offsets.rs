//! Start offsets and lag.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use cursus_consumer::{Consumer, Environment, ErrorKind, Settings, Value};
use cursus_embedded::Cluster;
use cursus_wire::BrokerError;
use cursus_wire::binary::error;
use cursus_wire::binary::frame::{Envelope, Status};
use tokio::sync::watch;

use super::proxy::{editing, proxy};
use super::support::*;
use crate::common::*;

#[tokio::test]
async fn a_committed_zero_is_honoured_with_or_without_found() {
    for has_found in [true, false] {
        let cluster = start(options(), 1, 0).await;
        let brokers = editing(&cluster, &["FETCH_OFFSET"], move |text| {
            text.replace("found=", if has_found { "found=" } else { "other=" })
        });
        let given = [brokers.await, ("auto_offset_reset", "latest".into())];
        let first = consumer_with(&cluster, &given);
        started(&first).await;
        closed(&first).await;
        cluster.fill("t", 4, 1).unwrap();
        cluster.delete_records("t", 0, 1).unwrap();
        let second = consumer_with(&cluster, &given);
        assert_eq!(offsets(&second, 3).await, [1, 2, 3]);
        let has_probed = requests(&cluster, "CONSUME").iter().any(|request| request.contains(" group=g "));
        assert_eq!(has_probed, !has_found);
        closed(&second).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_zero_bounds_of_a_recovering_partition_are_not_trusted() {
    for reset in ["latest", "error"] {
        let cluster = start(options(), 1, 77).await;
        cluster.fail_next("CONSUME", 1, "command_failed reason=recovering").unwrap();
        let responses = AtomicUsize::new(0);
        let brokers = editing(&cluster, &["LIST_OFFSETS"], move |text| {
            text.replace("=77", if responses.fetch_add(1, Ordering::Relaxed) < 5 { "=0" } else { "=77" })
        });
        let consumer = consumer_with(&cluster, &[brokers.await, ("auto_offset_reset", reset.into())]);
        if reset == "error" {
            assert_eq!(fatal_error(&consumer).await.kind(), ErrorKind::OffsetGap);
        } else {
            started(&consumer).await;
            cluster.wait_for("the start to be committed", |cluster| !cluster.committed("g", "t").is_empty()).await;
            cluster.fill("t", 1, 1).unwrap();
            assert_eq!(offsets(&consumer, 1).await, [77]);
        }
        closed(&consumer).await;
        cluster.stop().await;
    }
}

/// A broker that lists the offsets of partition 2 only once `is_recovered` is true, and no whole topic until then.
async fn recovering(cluster: &Cluster, is_recovered: watch::Receiver<bool>) -> (&'static str, Value) {
    proxy(cluster, move |envelope: Envelope, payload: &Bytes| {
        let is_listed = envelope.command.name() == "LIST_OFFSETS" && String::from_utf8_lossy(payload).contains("P2:");
        let pending = BrokerError::new("partition_recovery_pending").with("topic", "t").with("partition", 2);
        (is_listed && !*is_recovered.borrow())
            .then(|| envelope.response(Status::Error).encode(&error::encode(&pending)).unwrap().into())
    })
    .await
}

#[tokio::test]
async fn a_recovering_partition_does_not_delay_the_start_of_the_others() {
    let cluster = start(options(), 3, 9).await;
    let (recover, is_recovered) = watch::channel(false);
    let given = [recovering(&cluster, is_recovered).await, ("auto_offset_reset", "latest".into())];
    let consumer = consumer_with(&cluster, &given);
    started(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 3), (1, 3)].into());

    recover.send_replace(true);
    cluster.wait_for("the last start offset", |cluster| cluster.committed("g", "t").get(&2) == Some(&3)).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_job_ends_while_its_leader_recovers_another_partition() {
    let cluster = start(options(), 3, 9).await;
    let (_recover, is_recovered) = watch::channel(false);
    let (_, brokers) = recovering(&cluster, is_recovered).await;
    let given = [("brokers", brokers), ("topic", "t".into()), ("stop_at_end", true.into())];
    let settings = Settings::from_values(given.map(|(name, value)| (name.to_owned(), value))).unwrap();
    let job = Consumer::new(settings, Environment::current());
    job.assign([(tp(0), Some(0)), (tp(1), Some(0))]).unwrap();

    let mut records = job.records();
    let mut count = 0;
    while let Some(record) = within_timeout("a record or the end", records.next()).await.unwrap() {
        job.ack(&record).unwrap();
        count += 1;
    }
    assert_eq!(count, 6);
    closed(&job).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_reserved_offset_delays_only_its_partition() {
    let cluster = start(options(), 2, 0).await;
    cluster.produce("t", 0, [("", "committed")]).unwrap();
    let first = consumer(&cluster);
    let batch = within_timeout("a record", first.poll(None)).await.unwrap();
    within_timeout("the commit", first.commit(&batch, None)).await.unwrap();
    closed(&first).await;
    cluster.fill("t", 4, 1).unwrap();
    let (release, released) = watch::channel(false);
    let brokers = proxy(&cluster, move |envelope: Envelope, payload: &Bytes| {
        let unstable = error::encode(&BrokerError::new("unstable_offset_commit"));
        let has_partition_0 = payload.starts_with(b"OK offset=1 ") || payload.starts_with(b"OK offsets=P0:");
        (has_partition_0 && !*released.borrow())
            .then(|| envelope.response(Status::Error).encode(&unstable).unwrap().into())
    });
    let second = consumer_with(&cluster, &[brokers.await]);
    assert!(offsets(&second, 2).await.is_empty(), "partition 0 was read while its offset was reserved");
    release.send_replace(true);
    assert_eq!(offsets(&second, 2).await, [1, 2]);
    closed(&second).await;
    cluster.stop().await;
}

#[tokio::test]
async fn lag_sees_past_aborted_records_and_browses_only_if_help_lists_it() {
    for listed in ["BROWSE_MESSAGES", "OTHER"] {
        let cluster = start(options(), 1, 0).await;
        let brokers = editing(&cluster, &["HELP"], move |text| text.replace("BROWSE_MESSAGES", listed));
        let consumer = consumer_with(&cluster, &[brokers.await]);
        let lag =
            async || within_timeout("the group", consumer.describe_group(None)).await.unwrap().partitions[&tp(0)].lag;
        cluster.append_aborted("t", 0, [("", "aborted"); 5]).unwrap();
        assert_eq!(lag().await, Some(0));
        cluster.fill("t", 1, 1).unwrap();
        assert_eq!(lag().await, Some(cluster.end_offsets("t")[&0]));
        assert_eq!(received(&cluster, "BROWSE_MESSAGES") > 0, listed == "BROWSE_MESSAGES");
        assert_eq!(consumer.statistics().corrupt_frames, 0);
        closed(&consumer).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn latest_starts_before_an_open_transaction() {
    let cluster = start(options(), 1, 5).await;
    let mut writer = cursus_embedded::TransactionalWriter::new(cluster.brokers(), "writer").unwrap();
    writer.begin().await.unwrap();
    writer.publish("t", "", "first", None).await.unwrap();
    // The error of a browse has no retryable flag.
    let responses = AtomicUsize::new(0);
    let brokers = editing(&cluster, &["BROWSE_MESSAGES"], move |text| {
        let is_first = text.starts_with('{') && responses.fetch_add(1, Ordering::Relaxed) == 0;
        if is_first { r#"{"status":"ERROR","error":"partition_recovery_pending"}"# } else { text }.to_owned()
    });
    let consumer = consumer_with(&cluster, &[brokers.await, ("auto_offset_reset", "latest".into())]);
    started(&consumer).await;
    cluster.wait_for("the start to be committed", |cluster| !cluster.committed("g", "t").is_empty()).await;
    writer.publish("t", "", "second", None).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(offsets(&consumer, 2).await, [5, 6]);
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn latest_commits_its_start_offsets_in_batches() {
    for (protocol, batches) in [("classic", 1), ("cooperative", 4), ("multi_topic", 1)] {
        // Some of the partitions stay empty.
        let cluster = start(cooperative_options(), 200, 150).await;
        let consumer =
            consumer_with(&cluster, &[("group_protocol", protocol.into()), ("auto_offset_reset", "latest".into())]);
        started(&consumer).await;
        assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"), "{protocol}");
        assert_eq!(
            (received(&cluster, "BATCH_COMMIT"), received(&cluster, "COMMIT_OFFSET")),
            (batches, 0),
            "{protocol}"
        );
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn latest_adopts_a_commit_that_overtakes_its_batch_and_still_commits_the_others() {
    let cluster = start(options(), 2, 10).await;
    let hold = cluster.hold("BATCH_COMMIT");
    let consumer = consumer_with(&cluster, &[("auto_offset_reset", "latest".into())]);
    consumer.start_nowait().unwrap();
    within_timeout("the batch", hold.reached()).await;
    cluster.fill("t", 10, 1).unwrap();
    let group = cluster.group("g").unwrap();
    let (member, generation) = (group.members.keys().next().unwrap(), group.generation);
    let commit = format!("COMMIT_OFFSET topic=t partition=0 group=g offset=8 member={member} generation={generation}");
    send(&cluster, &commit).await;
    hold.release();
    assert_eq!(offsets(&consumer, 7).await, [8, 9]);
    assert_eq!(cluster.committed("g", "t"), [(0, 8), (1, 5)].into());
    finish(&cluster, &[consumer]).await;
}
