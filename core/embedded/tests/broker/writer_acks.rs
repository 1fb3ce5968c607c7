//! The writer's `send` where brokers refuse `acks=all`.

use std::time::Duration;

use cursus_embedded::{Cluster, TransactionalWriter, WriterError};

use crate::client::{piped, start_with, within_timeout};

fn writer(cluster: &Cluster) -> TransactionalWriter {
    cluster.move_coordinator("txn:x", 0).unwrap();
    let writer = TransactionalWriter::new(cluster.brokers(), "x").unwrap();
    writer.with_network(cluster.options().network.clone()).with_timeout(Duration::from_secs(3))
}

#[tokio::test(start_paused = true)]
async fn send_writes_each_record_once_to_a_standalone_broker() {
    let cluster = start_with(piped(1)).await;
    let mut writer = writer(&cluster);
    for _ in 0..3 {
        assert_eq!(writer.send("t", b"k", b"v", Some(1)).await, Ok(1));
    }
    assert_eq!(cluster.end_offsets("t")[&1], 3);
}

#[tokio::test(start_paused = true)]
async fn send_fails_if_the_high_watermark_does_not_pass_the_record() {
    let cluster = start_with(piped(1)).await;
    let mut writer = writer(&cluster);
    let hold = cluster.hold("LIST_OFFSETS");
    let sending = tokio::spawn(async move { writer.send("t", b"k", b"v", Some(1)).await });
    within_timeout(hold.reached()).await;
    cluster.truncate_topic("t").unwrap();
    hold.release();
    let error = within_timeout(sending).await.unwrap().unwrap_err();
    assert!(matches!(&error, WriterError::Unavailable { last, .. } if last.contains("high watermark")), "{error}");
}

#[tokio::test(start_paused = true)]
async fn send_keeps_acks_all_in_a_cluster_that_is_short_of_replicas() {
    let cluster = start_with(piped(2)).await;
    let mut writer = writer(&cluster);
    cluster.kill_broker(1).await.unwrap();
    let error = writer.send("t", b"k", b"v", Some(2)).await.unwrap_err();
    assert!(error.to_string().contains("insufficient_in_sync_replicas"), "{error}");
    assert_eq!(cluster.end_offsets("t")[&2], 0);
    cluster.restart_broker(1).await.unwrap();
    assert_eq!(writer.send("t", b"k", b"v", Some(2)).await, Ok(2));
}
