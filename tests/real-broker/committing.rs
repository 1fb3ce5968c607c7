//! Commit visibility, resuming, fencing and offset regression.

use std::collections::BTreeMap;

use cursus_consumer::{Batch, Consumer, ErrorKind};
use cursus_embedded::TransactionalWriter;
use cursus_wire::command::{CommitOffset, JoinGroup};
use cursus_wire::{Meaning, Member};

use crate::client::ask;
use crate::consumers::{Seen, TIMEOUT, closed, poll, polled, read, started, told, until, within_timeout};
use crate::fixture::{Fixture, unique};

async fn a_commit_is_seen_by_fetch_offset_and_the_member_by_group_status() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    fixture.fill(3, 0..200, 50).await;
    let consumer = fixture.consumer(&[("max_poll_records", 50u64.into())]);
    let mut seen = Seen::default();
    let mut expected = BTreeMap::from([(0, 0), (1, 0), (2, 0)]);
    while seen.distinct() < 600 {
        let batch = poll(&consumer, &mut seen).await;
        within_timeout("the commit", consumer.commit(&batch, Some(TIMEOUT))).await.unwrap();
        expected.extend(batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next)));
        fixture.wait_committed(&expected).await;
    }
    assert!(expected.values().all(|offset| *offset == 200), "{expected:?}");
    for partition in consumer.assignment() {
        let committed = within_timeout("the committed offset", consumer.committed(&partition, Some(TIMEOUT))).await;
        assert_eq!(committed.unwrap(), Some(200));
    }
    let (status, statistics) = (fixture.group_status().await, consumer.statistics());
    assert_eq!((status.state.as_str(), status.topic_name.as_str()), ("Stable", fixture.topic.as_str()));
    assert_eq!(Some(status.generation), statistics.generation);
    assert_eq!(fixture.wait_members(1).await, BTreeMap::from([(statistics.member.unwrap(), vec![0, 1, 2])]));
    closed(&consumer).await;
}

async fn a_new_consumer_resumes_at_the_committed_offset() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..100, 50).await;
    let first = fixture.consumer(&[("max_poll_records", 30u64.into())]);
    let mut committed = BTreeMap::new();
    let mut seen = Seen::default();
    while committed.len() < 2 {
        let batch = poll(&first, &mut seen).await;
        within_timeout("the commit", first.commit(&batch, Some(TIMEOUT))).await.unwrap();
        committed.extend(batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next)));
    }
    // Uncommitted records are redelivered.
    poll(&first, &mut seen).await;
    closed(&first).await;
    let second = fixture.consumer(&[]);
    let mut again = Seen::default();
    read(&second, &mut again, 200 - committed.values().sum::<u64>()).await;
    for (partition, from) in committed {
        assert_eq!(again.of(partition), (from..100).collect());
    }
    assert_eq!(again.duplicates(), 0);
    closed(&second).await;
}

async fn auto_commit_runs_periodically_and_at_close() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..100, 50).await;
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 200u64.into())];
    let consumer = fixture.consumer(&auto);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    // This poll marks the earlier records as processed.
    poll(&consumer, &mut seen).await;
    fixture.wait_committed(&BTreeMap::from([(0, 100), (1, 100)])).await;
    closed(&consumer).await;
    fixture.fill(2, 100..150, 50).await;
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())];
    let consumer = fixture.consumer(&auto);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    poll(&consumer, &mut seen).await;
    assert_eq!(fixture.all_committed(2).await, BTreeMap::from([(0, 100), (1, 100)]));
    closed(&consumer).await;
    fixture.wait_committed(&BTreeMap::from([(0, 150), (1, 150)])).await;
}

async fn a_commit_from_before_a_rebalance_is_rejected_and_changes_nothing() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..50, 50).await;
    let first = fixture.consumer(&[]);
    let mut seen = Seen::default();
    let batch = within_timeout("records", async {
        loop {
            let batch = poll(&first, &mut seen).await;
            if !batch.is_empty() {
                return batch;
            }
        }
    })
    .await;
    let second = fixture.consumer(&[]);
    started(&second).await;
    assert_eq!(told(&first).await, 2);
    let generation = fixture.group_status().await.generation;
    for _ in 0..2 {
        let error = first.commit(&batch, Some(TIMEOUT)).await.expect_err("stale");
        assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}");
        assert_eq!(error.stale(), batch.partitions());
    }
    assert_eq!(fixture.all_committed(2).await, BTreeMap::from([(0, 0), (1, 0)]));
    assert_eq!(fixture.group_status().await.generation, generation);
    closed(&first).await;
    closed(&second).await;
}

async fn a_commit_fenced_by_the_broker_is_a_rebalance() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..50, 50).await;
    // Prevent heartbeats from discovering the rebalance. The test ends within the ten-second session.
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let first = fixture.consumer(&slow);
    let mut seen = Seen::default();
    read(&first, &mut seen, 100).await;
    let second = fixture.consumer(&slow);
    started(&second).await;
    let error = within_timeout("the commit", first.commit(&polled(&first), Some(TIMEOUT)))
        .await
        .expect_err("the generation is stale");
    assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}");
    assert_eq!(fixture.all_committed(2).await, BTreeMap::from([(0, 0), (1, 0)]));
    until("the new assignment", &first, |c| c.statistics().rebalances == 1 && c.assignment().len() == 1).await;
    closed(&first).await;
    closed(&second).await;
}

async fn a_regression_is_rejected_and_a_superseded_commit_succeeds() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..100, 50).await;
    let consumer = fixture.consumer(&[("max_poll_records", 10u64.into())]);
    let mut seen = Seen::default();
    let mut batches = Vec::new();
    while batches.len() < 4 {
        batches.push(poll(&consumer, &mut seen).await);
        batches.retain(|batch| !batch.is_empty());
    }
    within_timeout("the commit", consumer.commit(&batches[1].next_offsets(), Some(TIMEOUT))).await.unwrap();
    let error = consumer.commit(&batches[0], Some(TIMEOUT)).await.expect_err("an offset regression");
    assert_eq!(error.kind(), ErrorKind::OffsetRegression);
    assert!(error.broker().is_none(), "expected a client-side error: {error}");
    // Commit under this member's id without its knowledge.
    let statistics = consumer.statistics();
    let behind_our_back = CommitOffset {
        topic: fixture.topic.clone(),
        partition: 0,
        group: fixture.group.clone(),
        offset: 90,
        member: Member::new(statistics.member.unwrap()).unwrap(),
        generation: statistics.generation,
    };
    ask(&fixture.coordinator(&fixture.group).await, &behind_our_back).await.unwrap();
    within_timeout("the commit", consumer.commit(&batches[2], Some(TIMEOUT)))
        .await
        .expect("a superseded commit succeeds");
    assert_eq!(consumer.statistics().overtaken_commits, 1);
    fixture.wait_committed(&BTreeMap::from([(0, 90)])).await;
    // Fetching and committing continue from that offset.
    let so_far = seen.distinct();
    read(&consumer, &mut seen, so_far + 10).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.unwrap();
    fixture.wait_committed(&BTreeMap::from([(0, 100)])).await;
    closed(&consumer).await;
}

async fn a_transaction_commits_batch_offsets_unless_a_rebalance_fences_it() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..20, 50).await;
    let out = unique("out").parse().unwrap();
    fixture.create_topic(&out, 1).await;
    let first = fixture.consumer(&[("max_poll_records", 10u64.into())]);
    let mut writer = TransactionalWriter::new(&fixture.brokers, &unique("transactional")).unwrap();
    let mut seen = Seen::default();
    let mut expected = BTreeMap::from([(0, 0), (1, 0)]);
    for _ in 0..2 {
        let batch = some(&first, &mut seen).await;
        stage(&mut writer, out.as_str(), &batch).await;
        within_timeout("the commit", writer.commit()).await.unwrap();
        expected.extend(batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next)));
        fixture.wait_committed(&expected).await;
    }
    let batch = some(&first, &mut seen).await;
    stage(&mut writer, out.as_str(), &batch).await;
    let second = fixture.consumer(&[]);
    started(&second).await;
    let error = within_timeout("the commit", writer.commit()).await.expect_err("the generation is stale");
    assert!(matches!(error.meaning(), Some(Meaning::GenerationMismatch { .. })), "{error}");
    within_timeout("the abort", writer.abort()).await.unwrap();
    assert_eq!(fixture.all_committed(2).await, expected);
    // The consumer has not seen those commits, and resumes at the group's offsets.
    assert_eq!(told(&first).await, 2);
    let [mut one, mut two] = [Seen::default(), Seen::default()];
    let left = |owner: &Consumer| owner.assignment().iter().map(|tp| 20 - expected[&tp.partition]).sum();
    read(&first, &mut one, left(&first)).await;
    read(&second, &mut two, left(&second)).await;
    for (partition, from) in &expected {
        let read = if one.of(*partition).is_empty() { &two } else { &one };
        read.assert_exactly(*partition, *from..20);
    }
    closed(&first).await;
    closed(&second).await;
}

/// The next batch that has records.
async fn some(consumer: &Consumer, seen: &mut Seen) -> Batch {
    within_timeout("records", async {
        loop {
            let batch = poll(consumer, seen).await;
            if !batch.is_empty() {
                return batch;
            }
        }
    })
    .await
}

/// Begins a transaction with a record and a batch's offsets.
async fn stage(writer: &mut TransactionalWriter, out: &str, batch: &Batch) {
    within_timeout("a transaction", writer.begin()).await.unwrap();
    within_timeout("a record", writer.publish(out, "", "made of a batch", Some(0))).await.unwrap();
    let metadata = batch.group_metadata().unwrap().expect("a batch of a member");
    let offsets = batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next));
    within_timeout("the offsets", writer.send_offsets(metadata, offsets)).await.unwrap();
}

async fn an_external_commit_waits_for_an_abandoned_member_to_expire() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let (topic, group) = (fixture.topic.clone(), fixture.group.clone());
    let member = Member::new("abandoned").unwrap();
    fixture.ask_coordinator(&JoinGroup { topic, group, member, generation: None }).await;
    fixture.wait_members(1).await;
    fixture.commit_externally(0, 5).await;
    fixture.wait_committed(&BTreeMap::from([(0, 5)])).await;
}

crate::harness::tests! {
    one thread:
        an_external_commit_waits_for_an_abandoned_member_to_expire,
        a_commit_is_seen_by_fetch_offset_and_the_member_by_group_status,
        a_new_consumer_resumes_at_the_committed_offset,
        auto_commit_runs_periodically_and_at_close,
        a_commit_from_before_a_rebalance_is_rejected_and_changes_nothing,
        a_commit_fenced_by_the_broker_is_a_rebalance,
        a_regression_is_rejected_and_a_superseded_commit_succeeds,
        a_transaction_commits_batch_offsets_unless_a_rebalance_fences_it;
}
