//! The transactional writer, where its records are staged, its epochs count per id and no coordinator fails over.

use std::time::Duration;

use cursus_embedded::{Cluster, GroupMetadata, TransactionalWriter, WriterError};

use super::client::{Client, with_topic};
use crate::client::within_timeout;

/// A writer on the cluster's pipes.
fn writer(cluster: &Cluster) -> TransactionalWriter {
    TransactionalWriter::new(cluster.brokers(), "x").unwrap().with_network(cluster.options().network.clone())
}

/// A writer with a transaction open.
async fn begun(cluster: &Cluster) -> TransactionalWriter {
    let mut writer = writer(cluster);
    writer.begin().await.unwrap();
    writer
}

/// A member of group `g`, which reads `t`.
async fn joined(cluster: &Cluster) -> GroupMetadata {
    let mut client = Client::connect(cluster, cluster.coordinator("g")).await;
    let member = client.join("g", "m").await;
    GroupMetadata { group: "g".to_owned(), topic: "t".to_owned(), member, generation: 1, ownership: None }
}

/// The values of a partition that committed readers see.
async fn values(cluster: &Cluster, partition: u32) -> Vec<String> {
    let leader = cluster.leader("t", partition).unwrap();
    let mut client = Client::connect(cluster, leader).await;
    let batch = client.read(&format!("CONSUME topic=t partition={partition} offset=0 member=m")).await;
    batch.iter().map(|record| String::from_utf8(record.value.to_vec()).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn records_and_offsets_are_written_at_the_commit_and_only_then() {
    let cluster = with_topic(3, 2).await;
    let metadata = joined(&cluster).await;
    let mut writer = begun(&cluster).await;
    assert_eq!(writer.publish("t", "", "one", Some(0)).await, Ok(0));
    assert_eq!(writer.publish("t", "k", "two words", Some(1)).await, Ok(1));
    assert_eq!(writer.publish("t", "", "three", Some(0)).await, Ok(0));
    writer.send_offsets(&metadata, [(0, 7), (1, 9)]).await.unwrap();
    writer.send_offsets(&metadata, []).await.unwrap();
    assert_eq!(cluster.end_offsets("t"), [(0, 0), (1, 0)].into());
    writer.commit().await.unwrap();
    assert_eq!(
        (values(&cluster, 0).await, values(&cluster, 1).await),
        (vec!["one".into(), "three".into()], vec!["two words".into()])
    );
    assert_eq!(cluster.committed("g", "t"), [(0, 7), (1, 9)].into());

    for value in ["dropped", "kept"] {
        writer.begin().await.unwrap();
        writer.publish("t", "", value, Some(1)).await.unwrap();
        if value == "kept" {
            writer.commit().await.unwrap();
        } else {
            writer.abort().await.unwrap();
        }
    }
    assert_eq!(values(&cluster, 1).await, ["two words", "kept"]);
}

#[tokio::test(start_paused = true)]
async fn the_record_is_written_once_whichever_reply_is_lost() {
    for command in
        ["INIT_PRODUCER_ID", "BEGIN_TXN", "TXN_PUBLISH", "SEND_OFFSETS_TO_TXN", "END_TXN", "FIND_COORDINATOR"]
    {
        let cluster = with_topic(3, 1).await;
        let metadata = joined(&cluster).await;
        cluster.lose_reply(command, 2).unwrap();
        let mut writer = writer(&cluster);
        for round in 1..=2 {
            writer.begin().await.unwrap();
            writer.publish("t", "", "v", Some(0)).await.unwrap();
            writer.send_offsets(&metadata, [(0, round)]).await.unwrap();
            writer.commit().await.unwrap();
        }
        assert_eq!(values(&cluster, 0).await, ["v", "v"], "{command}");
        assert_eq!(cluster.committed("g", "t"), [(0, 2)].into(), "{command}");
    }
}

#[tokio::test(start_paused = true)]
async fn newer_writer_fences_the_older_one_in_every_state() {
    let cluster = with_topic(3, 1).await;
    let metadata = joined(&cluster).await;
    for at in ["publish", "publish while the newer one writes", "send_offsets", "commit", "abort", "begin"] {
        let mut old = begun(&cluster).await;
        old.publish("t", "", "never", Some(0)).await.unwrap();
        if at == "begin" {
            old.abort().await.unwrap();
        }
        let mut new = writer(&cluster);
        let mut other = TransactionalWriter::new(cluster.brokers(), "other")
            .unwrap()
            .with_network(cluster.options().network.clone());
        other.begin().await.unwrap();
        new.begin().await.unwrap();
        new.publish("t", "", at, Some(0)).await.unwrap();
        if at != "publish while the newer one writes" {
            new.abort().await.unwrap();
        }
        let fenced = Err(WriterError::Fenced { transactional_id: "x".to_owned() });
        match at {
            "send_offsets" => assert_eq!(old.send_offsets(&metadata, [(0, 1)]).await, fenced),
            "commit" => assert_eq!(old.commit().await, fenced),
            "abort" => assert_eq!(old.abort().await, fenced),
            "begin" => assert_eq!(old.begin().await, fenced),
            _ => assert_eq!(old.publish("t", "", "never", Some(0)).await.map(drop), fenced),
        }
        // Fencing is permanent, and does not affect the newer writer.
        assert_eq!(old.begin().await, fenced, "{at}");
        assert_eq!(old.commit().await, fenced, "{at}");
        if at != "publish while the newer one writes" {
            new.begin().await.unwrap();
        }
        new.commit().await.unwrap();
        other.commit().await.unwrap();
    }
    assert_eq!(values(&cluster, 0).await, ["publish while the newer one writes"]);
}

#[tokio::test(start_paused = true)]
async fn offsets_and_commits_wait_for_the_groups_coordinator_and_for_a_leader() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("txn:x", 1).unwrap();
    cluster.move_coordinator("g", 2).unwrap();
    let member = joined(&cluster).await;
    for (offset, dead, is_late) in [(7, 0, false), (8, 2, false), (9, 2, true)] {
        let mut writer = begun(&cluster).await;
        within_timeout(writer.publish("t", "k", "v", Some(1))).await.unwrap();
        if is_late {
            // Stage the offsets first, so that the outage hits the commit.
            within_timeout(writer.send_offsets(&member, [(0, offset)])).await.unwrap();
        }
        cluster.kill_broker(dead).await.unwrap();
        let restarting = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            cluster.restart_broker(dead).await.unwrap();
        };
        let writing = async {
            if !is_late {
                writer.send_offsets(&member, [(0, offset)]).await.unwrap();
            }
            writer.commit().await.unwrap();
        };
        within_timeout(async { tokio::join!(restarting, writing) }).await;
        assert_eq!(cluster.committed("g", "t")[&0], offset);
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_never_reached_the_groups_coordinator_can_be_aborted() {
    let cluster = with_topic(3, 1).await;
    cluster.move_coordinator("txn:x", 1).unwrap();
    cluster.move_coordinator("g", 2).unwrap();
    let member = joined(&cluster).await;
    let mut writer = writer(&cluster).with_timeout(Duration::from_secs(3));
    writer.begin().await.unwrap();
    writer.publish("t", "", "v", Some(0)).await.unwrap();
    writer.send_offsets(&member, [(0, 7)]).await.unwrap();
    cluster.kill_broker(2).await.unwrap();
    let error = writer.commit().await.unwrap_err();
    assert!(matches!(error, WriterError::Unavailable { .. }), "{error}");
    writer.abort().await.unwrap();
    assert!(values(&cluster, 0).await.is_empty());
}
