//! Transactions, driven by the transactional writer.

use std::time::Duration;

use cursus_embedded::{Cluster, GroupMetadata, Meaning, TransactionalWriter, WriterError};

use crate::client::{Client, field, numbered, start, wait_until};

fn writer(cluster: &Cluster) -> TransactionalWriter {
    cluster.move_coordinator("txn:x", 0).unwrap();
    TransactionalWriter::new(cluster.brokers(), "x").unwrap().with_network(cluster.options().network.clone())
}

/// A writer whose open transaction has one record in this partition.
pub(crate) async fn open(cluster: &Cluster, partition: u32) -> TransactionalWriter {
    let mut writer = writer(cluster);
    writer.begin().await.unwrap();
    writer.publish("t", "", "value", Some(partition)).await.unwrap();
    writer
}

async fn join(client: &mut Client) -> GroupMetadata {
    let member = field(&client.join("g", "m").await, "member").to_owned();
    GroupMetadata { group: "g".to_owned(), topic: "t".to_owned(), member, generation: 1, ownership: None }
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_holds_back_committed_readers_until_its_marker() {
    for ending in ["commit", "abort", "timeout", "fenced"] {
        let (cluster, mut client) = start(3).await;
        let mut first = open(&cluster, 0).await;
        cluster.produce("t", 0, numbered(1)).unwrap();
        assert_eq!(client.fetch("member=m offset=9").await, [9]);
        assert_eq!(client.fetch("member=n offset=9 isolation=read_uncommitted").await, [9, 10, 11]);
        assert_eq!(client.code("DELETE topic=t").await, "topic_delete_blocked");
        match ending {
            "commit" => first.commit().await.unwrap(),
            "abort" => first.abort().await.unwrap(),
            "timeout" => {
                cluster.advance(Duration::from_secs(60));
                assert!(first.commit().await.is_err());
            }
            _ => {
                writer(&cluster).begin().await.unwrap();
                assert!(matches!(first.commit().await, Err(WriterError::Fenced { .. })));
            }
        }
        let (visible, marker) = if ending == "commit" { (vec![10, 11], "commit") } else { (vec![11], "abort") };
        let mut client = Client::connect(&cluster, 0).await;
        assert_eq!(client.fetch("member=m offset=10").await, visible, "{ending}");
        let raw = client
            .send("CONSUME topic=t partition=0 member=n offset=10 isolation=read_uncommitted")
            .await
            .batch()
            .await;
        assert_eq!(raw.details(0).transactional_id, Some(&b"x"[..]));
        assert_eq!((raw.len(), raw.details(2).transaction_marker), (3, Some(marker.as_bytes())), "{ending}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prepared_commit_reserves_its_offsets_and_survives_a_rebalance() {
    let (cluster, mut client) = start(3).await;
    let mut writer = open(&cluster, 1).await.with_timeout(Duration::from_millis(100));
    writer.send_offsets(&join(&mut client).await, [(0, 7)]).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    assert!(matches!(writer.commit().await, Err(WriterError::OutcomeUnknown { .. })));
    assert_eq!(field(&client.ok("TXN_STATUS transactional_id=x").await, "state"), "prepare_commit");
    for command in ["FETCH_OFFSET", "CONSUME", "STREAM"] {
        assert_eq!(
            client.code(&format!("{command} topic=t partition=0 group=g member=m offset=0")).await,
            "unstable_offset_commit"
        );
    }
    client.ok("FETCH_OFFSET topic=t partition=3 group=g").await;
    assert_eq!(client.code("FETCH_OFFSET topic=t partitions=3,0 group=g").await, "unstable_offset_commit");
    client.ok("FETCH_OFFSET topic=t partitions=3,1 group=g").await;
    client.join("g", "other").await;
    wait_until(&cluster, "the commit", |cluster| cluster.committed("g", "t") == [(0, 7)].into()).await;
    assert_eq!(client.fetch("group=g member=m offset=0").await, [7, 8, 9]);
    writer.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_writer_splits_offsets_at_the_brokers_limit() {
    let (cluster, mut client) = start(1).await;
    cluster.create_topic("t", 1_025).unwrap();
    let mut writer = open(&cluster, 0).await;
    writer.send_offsets(&join(&mut client).await, (0..1_025).map(|partition| (partition, 1))).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(cluster.committed("g", "t").len(), 1_025);
}

/// Commits a transaction under another transactional id, which advances the brokers' epoch counter.
async fn commit_as_other(cluster: &Cluster) {
    let other = TransactionalWriter::new(cluster.brokers(), "other").unwrap();
    let mut other = other.with_network(cluster.options().network.clone());
    other.begin().await.unwrap();
    other.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_epoch_counter_serves_all_transactional_ids() {
    let (_cluster, mut client) = start(1).await;
    for (id, epoch) in [("x", "0"), ("y", "1"), ("y", "2"), ("x", "3")] {
        assert_eq!(field(&client.ok(&format!("INIT_PRODUCER_ID transactional_id={id}")).await, "epoch"), epoch);
    }
}

#[tokio::test(start_paused = true)]
async fn writers_with_different_ids_take_turns_and_a_takeover_still_fences() {
    let (cluster, mut client) = start(3).await;
    let mut first = writer(&cluster);
    for _ in 0..3 {
        first.begin().await.unwrap();
        first.publish("t", "", "value", Some(0)).await.unwrap();
        first.commit().await.unwrap();
        commit_as_other(&cluster).await;
    }
    let mut successor = open(&cluster, 0).await;
    assert!(matches!(first.begin().await, Err(WriterError::Fenced { .. })));
    successor.commit().await.unwrap();
    assert_eq!(client.fetch("member=m offset=10").await, [10, 12, 14, 16]);
}

#[tokio::test(start_paused = true)]
async fn after_an_unanswered_init_only_a_takeover_fences() {
    for takeover in ["none", "open", "committed"] {
        let (cluster, _) = start(1).await;
        // The timeout is too short for a retry.
        let mut first = open(&cluster, 0).await.with_timeout(Duration::from_millis(10));
        first.commit().await.unwrap();
        for _ in 0..5 {
            commit_as_other(&cluster).await;
        }
        cluster.lose_reply("INIT_PRODUCER_ID", 1).unwrap();
        assert!(matches!(first.begin().await, Err(WriterError::Unavailable { .. })));
        if takeover == "none" {
            first.begin().await.unwrap();
            first.commit().await.unwrap();
            continue;
        }
        let mut successor = open(&cluster, 0).await;
        if takeover == "committed" {
            successor.commit().await.unwrap();
        }
        assert!(matches!(first.begin().await, Err(WriterError::Fenced { .. })), "{takeover}");
        if takeover == "committed" {
            successor.begin().await.unwrap();
        }
        successor.commit().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn begin_waits_for_an_interrupted_commit_with_offsets() {
    let (cluster, mut client) = start(3).await;
    let mut interrupted = open(&cluster, 1).await.with_timeout(Duration::from_millis(100));
    interrupted.send_offsets(&join(&mut client).await, [(0, 7)]).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    assert!(matches!(interrupted.commit().await, Err(WriterError::OutcomeUnknown { .. })));
    let error = writer(&cluster).with_timeout(Duration::from_millis(100)).begin().await.unwrap_err();
    assert!(matches!(&error, WriterError::Unavailable { last, .. } if last.contains("offset reservations")), "{error}");
    writer(&cluster).begin().await.unwrap();
    assert_eq!(cluster.committed("g", "t"), [(0, 7)].into());
}

#[tokio::test(start_paused = true)]
async fn a_stale_generation_is_recognised_in_the_quoted_reply_of_another_broker() {
    let (cluster, mut client) = start(3).await;
    let mut writer = open(&cluster, 0).await;
    writer.send_offsets(&join(&mut client).await, [(0, 7)]).await.unwrap();
    client.join("g", "other").await;
    cluster.move_coordinator("txn:x", 1).unwrap();
    let error = writer.commit().await.unwrap_err();
    assert!(error.to_string().contains(r#"current=\"2\""#), "{error}");
    assert_eq!(error.meaning(), Some(Meaning::GenerationMismatch { current: 2 }));
    writer.abort().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refused_reservation_is_classified_by_its_innermost_error() {
    let wrapped_twice = |error: &str| {
        let reply =
            format!("ERROR: transaction_offset_prepare_failed class=availability retryable=true reason={error:?}");
        format!("transaction_offset_prepare_failed state=open reason={reply:?}")
    };
    let (cluster, _) = start(3).await;
    for (inner, meaning) in [
        ("ERROR: GEN_MISMATCH current=2 requested=1", Some(Meaning::GenerationMismatch { current: 2 })),
        ("ERROR: member_not_found member=m", Some(Meaning::MemberNotFound)),
        ("ERROR: NOT_OWNER partition=0", Some(Meaning::NotOwner)),
        ("ERROR: unstable_offset_commit group=g", None),
        ("the group's coordinator is moving", None),
    ] {
        let mut writer = open(&cluster, 0).await;
        cluster.fail_next("END_TXN", 1, &wrapped_twice(inner)).unwrap();
        assert_eq!(writer.commit().await.err().map(|error| error.meaning().unwrap()), meaning, "{inner}");
    }
}
