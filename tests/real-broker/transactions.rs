//! The transactional writer against a real broker.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_embedded::{GroupMetadata, TransactionalWriter, WriterError};
use cursus_wire::Meaning;
use cursus_wire::command::{Consume, FindTransactionCoordinator, Isolation, JoinGroup};

use crate::client::ask;
use crate::consumers::{TIMEOUT, within_timeout};
use crate::fixture::{Fixture, unique};

fn writer(fixture: &Fixture, id: &str) -> TransactionalWriter {
    TransactionalWriter::new(&fixture.brokers, id).unwrap().with_timeout(TIMEOUT)
}

/// Joins the group without heartbeats. One session is long enough for a test.
async fn joined(fixture: &Fixture) -> GroupMetadata {
    let (topic, group) = (fixture.topic.clone(), fixture.group.clone());
    let request =
        JoinGroup { topic: topic.clone(), group: group.clone(), member: "by-hand".parse().unwrap(), generation: None };
    let joined = ask(&fixture.coordinator(&group).await, &request).await.expect("a member");
    let (group, topic) = (group.to_string(), topic.to_string());
    GroupMetadata { group, topic, member: joined.member.to_string(), generation: joined.generation, ownership: None }
}

/// A record as it is seen: offset, value and whether it is a marker.
type Shown = (u64, String, bool);

fn from_start(fixture: &Fixture, partition: u32, isolation: Isolation) -> Consume {
    Consume {
        topic: fixture.topic.clone(),
        partition,
        offset: 0,
        member: "reader".parse().unwrap(),
        group: Some(unique("reader").parse().unwrap()),
        generation: None,
        isolation: Some(isolation),
        batch: None,
        wait_ms: None,
    }
}

/// Asserts a partition's visible records. In a cluster, a commit reaches the leader with a delay.
async fn assert_shown(fixture: &Fixture, partition: u32, isolation: Isolation, expected: &[Shown]) {
    let request = from_start(fixture, partition, isolation);
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    within_timeout("the records", async {
        loop {
            let records = ask(&fixture.leader(partition).await, &request).await.expect("a batch").0;
            let seen: Vec<Shown> =
                records.iter().map(|record| (record.offset, text(record.value), record.is_control())).collect();
            if seen.len() >= expected.len() {
                return assert_eq!(seen, expected);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

async fn records_and_offsets_are_written_together_or_not_at_all() {
    let fixture = Fixture::any().await;
    let appends_before_commit = fixture.appends_before_commit().await;
    fixture.create(2).await;
    let topic = fixture.topic.as_str();
    let metadata = joined(&fixture).await;
    let mut writer = writer(&fixture, &unique("transactional"));
    for (round, value) in (1..).zip(["first", "dropped", "second"]) {
        let before = fixture.ends().await;
        // The records, and a marker in each partition.
        let written = BTreeMap::from([(0, before[&0] + 3), (1, before[&1] + 2)]);
        within_timeout("a transaction", writer.begin()).await.unwrap();
        for partition in [0, 1, 0] {
            assert_eq!(
                within_timeout("a record", writer.publish(topic, "k", value, Some(partition))).await,
                Ok(partition)
            );
        }
        within_timeout("offsets", writer.send_offsets(&metadata, [(0, round), (1, 10 * round)])).await.unwrap();
        if value == "dropped" {
            within_timeout("the abort", writer.abort()).await.unwrap();
            assert_eq!(fixture.ends().await, if appends_before_commit { written } else { before });
        } else {
            within_timeout("the commit", writer.commit()).await.unwrap();
            assert_eq!(fixture.ends().await, written);
            fixture.wait_committed(&BTreeMap::from([(0, round), (1, 10 * round)])).await;
        }
    }
    let record = |offset, value: &str| (offset, value.to_owned(), false);
    let marker = |offset| (offset, "__cursus_txn_control_marker__".to_owned(), true);
    let second = if appends_before_commit { 6 } else { 3 };
    let seen = [record(0, "first"), record(1, "first"), record(second, "second"), record(second + 1, "second")];
    assert_shown(&fixture, 0, Isolation::ReadCommitted, &seen).await;
    let appended =
        ["first", "dropped", "second"].into_iter().filter(|value| appends_before_commit || *value != "dropped");
    let raw: Vec<_> = (0..)
        .step_by(2)
        .zip(appended)
        .flat_map(|(offset, value)| [record(offset, value), marker(offset + 1)])
        .collect();
    assert_shown(&fixture, 1, Isolation::ReadUncommitted, &raw).await;
}

async fn a_newer_writer_fences_the_older_one() {
    let fixture = Fixture::any().await;
    let appends_before_commit = fixture.appends_before_commit().await;
    fixture.create(1).await;
    let (topic, id) = (fixture.topic.as_str(), unique("transactional"));
    let (mut old, mut new) = (writer(&fixture, &id), writer(&fixture, &id));
    within_timeout("a transaction", old.begin()).await.unwrap();
    within_timeout("a record", old.publish(topic, "", "old", Some(0))).await.unwrap();
    within_timeout("a transaction", new.begin()).await.unwrap();
    let fenced = WriterError::Fenced { transactional_id: id };
    assert_eq!(within_timeout("the rejection", old.publish(topic, "", "old", Some(0))).await, Err(fenced.clone()));
    assert_eq!(within_timeout("the rejection", old.commit()).await, Err(fenced.clone()));
    within_timeout("a record", new.publish(topic, "", "new", Some(0))).await.unwrap();
    within_timeout("the commit", new.commit()).await.unwrap();
    assert_eq!(within_timeout("the rejection", old.begin()).await, Err(fenced));
    within_timeout("a transaction", new.begin()).await.unwrap();
    within_timeout("the abort", new.abort()).await.unwrap();
    // If the fenced record was appended, it and its abort marker come first.
    let offset = if appends_before_commit { 2 } else { 0 };
    assert_shown(&fixture, 0, Isolation::ReadCommitted, &[(offset, "new".to_owned(), false)]).await;
}

async fn between_transactions_an_older_writer_is_fenced_too() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let id = unique("transactional");
    let (mut old, mut new) = (writer(&fixture, &id), writer(&fixture, &id));
    within_timeout("a transaction", old.begin()).await.unwrap();
    within_timeout("the commit", old.commit()).await.unwrap();
    within_timeout("a transaction", new.begin()).await.unwrap();
    assert_eq!(within_timeout("the rejection", old.begin()).await, Err(WriterError::Fenced { transactional_id: id }));
    // The newer writer is unaffected.
    within_timeout("a record", new.publish(fixture.topic.as_str(), "", "new", None)).await.unwrap();
    within_timeout("the commit", new.commit()).await.unwrap();
}

async fn offsets_of_a_stale_generation_fail_the_whole_transaction() {
    let fixture = Fixture::any().await;
    let appends_before_commit = fixture.appends_before_commit().await;
    fixture.create(1).await;
    let metadata = joined(&fixture).await;
    let mut writer = writer(&fixture, &unique("transactional"));
    within_timeout("a transaction", writer.begin()).await.unwrap();
    within_timeout("a record", writer.publish(fixture.topic.as_str(), "", "v", Some(0))).await.unwrap();
    within_timeout("offsets", writer.send_offsets(&metadata, [(0, 5)])).await.unwrap();
    let current = joined(&fixture).await.generation;
    let over = Some(Meaning::GenerationMismatch { current });
    assert_eq!(within_timeout("the rejection", writer.commit()).await.unwrap_err().meaning(), over);
    assert_eq!(
        within_timeout("the rejection", writer.send_offsets(&metadata, [(0, 5)])).await.unwrap_err().meaning(),
        over
    );
    within_timeout("the abort", writer.abort()).await.unwrap();
    let end = if appends_before_commit { 2 } else { 0 };
    assert_eq!((fixture.ends().await[&0], fixture.committed(0).await), (end, 0));
    assert_shown(&fixture, 0, Isolation::ReadCommitted, &[]).await;
}

async fn a_transaction_outlives_its_broker() {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    let topic = fixture.topic.clone();
    let mut writer = writer(&fixture, &unique("transactional"));
    for value in ["first", "second"] {
        within_timeout("a transaction", writer.begin()).await.unwrap();
        within_timeout("a record", writer.publish(topic.as_str(), "", value, None)).await.unwrap();
        fixture.broker().kill();
        fixture.broker().restart().await;
        within_timeout("the commit", writer.commit()).await.unwrap();
    }
    let expected = [(0, "first".to_owned(), false), (2, "second".to_owned(), false)];
    assert_shown(&fixture, 0, Isolation::ReadCommitted, &expected).await;
}

async fn a_commit_waits_for_its_coordinator_to_come_back() {
    let fixture = Fixture::with_faults().await;
    fixture.create(6).await;
    let leaders = fixture.leaders().await;
    // Find a partition that the coordinator does not lead. After several kills, one broker may lead all of them.
    let (id, coordinator, partition) = loop {
        let id = unique("transactional");
        let found = fixture.ask(&FindTransactionCoordinator { transactional_id: id.parse().unwrap() }).await;
        let coordinator = format!("{}:{}", found.host, found.port);
        if let Some(partition) = leaders.iter().position(|leader| *leader != coordinator) {
            break (id, coordinator, u32::try_from(partition).unwrap());
        }
    };
    let mut writer = writer(&fixture, &id);
    within_timeout("a transaction", writer.begin()).await.unwrap();
    within_timeout("a record", writer.publish(fixture.topic.as_str(), "", "v", Some(partition))).await.unwrap();
    fixture.cluster().kill(&coordinator);
    let (committed, ()) =
        tokio::join!(within_timeout("the commit", writer.commit()), fixture.cluster().heal(&coordinator));
    committed.unwrap();
    assert_shown(&fixture, partition, Isolation::ReadCommitted, &[(0, "v".to_owned(), false)]).await;
}

async fn send_keeps_binary_keys_and_values() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    let (mut writer, bytes) = (writer(&fixture, &unique("send")), &b" \xff\n\0"[..]);
    for partition in 0..3 {
        writer.send(fixture.topic.as_str(), bytes, bytes, Some(partition)).await.unwrap();
        let request = Consume { wait_ms: Some(5_000), ..from_start(&fixture, partition, Isolation::ReadCommitted) };
        let records = ask(&fixture.leader(partition).await, &request).await.expect("a batch").0;
        assert_eq!(records.iter().map(|record| (record.key, record.value)).collect::<Vec<_>>(), [(bytes, bytes)]);
    }
}

crate::harness::tests! {
    one thread:
        send_keeps_binary_keys_and_values,
        records_and_offsets_are_written_together_or_not_at_all,
        a_newer_writer_fences_the_older_one,
        between_transactions_an_older_writer_is_fenced_too,
        offsets_of_a_stale_generation_fail_the_whole_transaction,
        a_transaction_outlives_its_broker;
    two threads:
        a_commit_waits_for_its_coordinator_to_come_back;
}
