//! Conditions that would stall a consumer silently are reported as its last error.

use cursus_consumer::{Consumer, ErrorKind};
use cursus_wire::command::Delete;

use crate::client::Client;
use crate::consumers::{Seen, TIMEOUT, closed, polled, read, started, until, within_timeout};
use crate::fixture::{Fixture, unique};

const REFRESH: (&str, u64) = ("metadata_refresh_ms", 300);

/// Closes a consumer that has read 20 records of a log whose committed offset is higher.
async fn close_below_the_committed_offset(consumer: &Consumer) {
    within_timeout("close", consumer.close(None)).await;
    let given_up = consumer.statistics().given_up;
    assert!(given_up.len() == 1 && given_up[0].contains("may skip the records from 20"), "{given_up:?}");
}

/// Waits until the consumer's last error contains all of `words`.
async fn reports(consumer: &Consumer, words: &[&str]) {
    until(&format!("an error that contains {words:?}"), consumer, |consumer| {
        consumer.statistics().last_error.is_some_and(|error| words.iter().all(|word| error.contains(word)))
    })
    .await;
}

async fn a_commit_beyond_the_end_is_reported_and_reset() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..20, 50).await;
    fixture.commit_externally(0, 500).await;
    let consumer = fixture.consumer(&[(REFRESH.0, REFRESH.1.into())]);
    started(&consumer).await;
    reports(&consumer, &["ends at 20, before the position"]).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly(0, 0..20);
    reports(&consumer, &["up to 500, beyond the end", "another group"]).await;
    close_below_the_committed_offset(&consumer).await;
}

async fn a_recreated_topic_is_read_from_its_start() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..50, 50).await;
    let before = fixture.consumer(&[]);
    read(&before, &mut Seen::default(), 50).await;
    within_timeout("the commit", before.commit(&polled(&before), Some(TIMEOUT))).await.unwrap();
    // Close first, because deleting a topic during a read can crash the broker.
    closed(&before).await;
    fixture.recreate(1).await;
    fixture.fill(1, 0..10, 50).await;
    let consumer = fixture.consumer(&[(REFRESH.0, REFRESH.1.into())]);
    started(&consumer).await;
    let mut again = Seen::default();
    read(&consumer, &mut again, 10).await;
    fixture.fill(1, 10..20, 50).await;
    read(&consumer, &mut again, 20).await;
    again.assert_exactly(0, 0..20);
    // Wire v2 deletes the offsets with the topic.
    assert_eq!(consumer.statistics().log_truncations, u64::from(!fixture.is_v2()));
    if fixture.is_v2() {
        closed(&consumer).await;
    } else {
        close_below_the_committed_offset(&consumer).await;
    }
}

/// A stream would crash the broker only sometimes, so this takes several turns. Each removes the records of a long poll, of
/// a watched partition and of a backlog.
async fn the_broker_survives_deleting_and_truncating_topics_that_the_default_mode_reads() {
    let mut fixture = Fixture::own(&[]).await;
    // Wire v2 brokers refuse to delete the topic of a group with members, so these consumers have no group.
    for turn in 0..12 {
        fixture.topic = unique(&format!("deleted-{turn}")).parse().unwrap();
        fixture.create(6).await;
        let isolation = if turn % 2 == 0 { "read_committed" } else { "read_uncommitted" };
        let given = [("mode", "auto"), ("read_isolation", isolation), ("topic_missing_timeout_ms", "0")];
        let consumer = fixture.alone(&given.map(|(name, value)| (name, value.into())));
        consumer.assign((0..6).map(|partition| (fixture.tp(partition), Some(0)))).unwrap();
        let mut seen = Seen::default();
        for round in 1..=2 {
            fixture.fill(6, 10 * (round - 1)..10 * round, 50).await;
            read(&consumer, &mut seen, 60 * round).await;
        }
        fixture.fill(1, 20..5_000, 1_000).await;
        if fixture.is_v2() && turn % 3 == 0 {
            let mut client = Client::connect(&fixture.brokers[0]).await.unwrap();
            client.tell(&format!("TRUNCATE topic={} expected_revision=1", fixture.topic)).await;
            assert_eq!(fixture.ends().await.values().sum::<u64>(), 0);
        }

        fixture.ask(&Delete { topic: fixture.topic.clone() }).await;
        let error = loop {
            if let Err(error) = within_timeout("the error", consumer.poll(None)).await {
                break error;
            }
        };
        assert_eq!(error.kind(), ErrorKind::UnknownTopic, "{error}");
    }
}

async fn unassigned_new_partitions_are_reported() {
    let fixture = Fixture::any().await;
    if fixture.is_v2() {
        drop(fixture);
        crate::harness::ignore("Wire v2 brokers extend the group");
    }
    fixture.create(2).await;
    fixture.fill(2, 0..10, 50).await;
    let consumer = fixture.consumer(&[(REFRESH.0, REFRESH.1.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    fixture.create(4).await;
    reports(&consumer, &["has 4 partitions", "assigns only the 2"]).await;
    // The assigned partitions are still read.
    fixture.fill(2, 10..20, 50).await;
    read(&consumer, &mut seen, 40).await;
    seen.assert_exactly(0, 0..20);
    seen.assert_exactly(1, 0..20);
    closed(&consumer).await;
    // A new group gets all partitions.
    let other = fixture.consumer(&[("group_id", format!("{}-other", fixture.group).into())]);
    started(&other).await;
    assert_eq!(other.assignment().len(), 4);
    closed(&other).await;
}

crate::harness::tests! {
    one thread:
        a_commit_beyond_the_end_is_reported_and_reset,
        a_recreated_topic_is_read_from_its_start,
        the_broker_survives_deleting_and_truncating_topics_that_the_default_mode_reads,
        unassigned_new_partitions_are_reported;
}
