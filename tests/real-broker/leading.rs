//! Leader changes without failures. The former leader still responds, so the consumer must notice the change itself.

use std::time::Duration;

use cursus_wire::Topic;
use cursus_wire::command::Metadata;

use crate::client::{Client, ask};
use crate::consumers::{Seen, closed, poll, read, until, within_timeout};
use crate::fixture::Fixture;

/// Moves a partition's leadership to the next broker, and returns that broker. Broker ids are `host-port`.
pub(crate) async fn replace_leader(fixture: &Fixture, topic: &Topic, partition: u32) -> String {
    let question = Metadata { topic: topic.clone() };
    let old = fixture.ask(&question).await.leaders[partition as usize].clone();
    let number = fixture.brokers.iter().position(|broker| *broker == old).expect("one of CURSUS_BROKERS");
    let new = fixture.brokers[(number + 1) % fixture.brokers.len()].clone();
    let mut client = Client::connect(&old).await.unwrap();
    let id = new.replace(':', "-");
    let done = client.tell(&format!("ELECT_LEADER topic={topic} partition={partition} broker={id}")).await;
    assert!(done.contains("changed=true"), "{done}");
    // Wait for every broker, because one with stale metadata rejects the new leader's records.
    within_timeout("the new leader to be named", async {
        for broker in &fixture.brokers {
            while !ask(broker, &question).await.is_ok_and(|found| found.leaders[partition as usize] == new) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    })
    .await;
    new
}

async fn a_leader_change_is_followed() {
    let fixture = Fixture::several().await;
    fixture.create(3).await;
    fixture.fill(3, 0..50, 50).await;
    let consumer = fixture.consumer(&[("metadata_refresh_ms", 500u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 150).await;
    for at in [50, 100] {
        let new = replace_leader(&fixture, &fixture.topic, 0).await;
        until("the new leader to be read from", &consumer, |consumer| {
            consumer.statistics().partitions[&fixture.tp(0)].leader.as_ref() == Some(&new)
        })
        .await;
        fixture.fill(3, at..at + 50, 50).await;
        read(&consumer, &mut seen, 3 * (at + 50)).await;
    }
    seen.assert_each_once_in_order(&fixture.ends().await);
    let statistics = consumer.statistics();
    assert_eq!((statistics.reconnects, statistics.rebalances), (0, 0), "{statistics:#?}");
    closed(&consumer).await;
}

async fn repeated_leader_changes_cause_no_loss_or_duplicates_for_a_slow_consumer() {
    let fixture = Fixture::several().await;
    fixture.create(6).await;
    fixture.fill(6, 0..500, 200).await;
    let settings = [
        ("metadata_refresh_ms", 300u64.into()),
        ("max_poll_records", 20u64.into()),
        ("fetch_batch_size", 50u64.into()),
        ("max_buffered_bytes", 60_000u64.into()),
    ];
    let consumer = fixture.consumer(&settings);
    let mut seen = Seen::default();
    let reading = async {
        while seen.distinct() < 3000 {
            poll(&consumer, &mut seen).await;
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
    };
    let replacing = async {
        for partition in (0..6).cycle() {
            replace_leader(&fixture, &fixture.topic, partition).await;
        }
    };
    tokio::select! {
        () = within_timeout("everything to be read", reading) => {}
        () = replacing => {}
    }
    seen.assert_each_once_in_order(&fixture.ends().await);
    assert_eq!(consumer.statistics().rebalances, 0);
    closed(&consumer).await;
}

crate::harness::tests! {
    two threads:
        a_leader_change_is_followed,
        repeated_leader_changes_cause_no_loss_or_duplicates_for_a_slow_consumer;
}
