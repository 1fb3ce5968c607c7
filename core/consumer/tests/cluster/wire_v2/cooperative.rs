//! Cooperative groups.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Consumer, ErrorKind, Rebalance, Value};
use cursus_embedded::{Cluster, TransactionalWriter, WriteOutcome};

use super::support::*;
use crate::common::*;

fn member(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let base = [("group_protocol", "cooperative".into()), ("revocation_timeout_ms", 600_000u64.into())];
    consumer_with(cluster, &[&base, more].concat())
}

/// Starts a cluster with ten records in each of two partitions, and a listening member that has polled them all.
async fn busy_member(more: &[(&str, Value)]) -> (Cluster, Arc<Consumer>, Batch) {
    let cluster = start(cooperative_options(), 2, 20).await;
    let first = member(&cluster, more);
    first.driver().listen();
    fetched(&cluster, &first).await;
    assert_eq!(next_event(&first).await.done(), Rebalance::Assigned(vec![tp(0), tp(1)]));
    let batch = within_timeout("records", first.poll(None)).await.unwrap();
    assert_eq!(batch.len(), 20);
    (cluster, first, batch)
}

async fn standby(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = member(cluster, more);
    within_timeout("the join", consumer.start(None)).await.unwrap();
    consumer
}

async fn assert_stale(cluster: &Cluster, consumer: &Consumer, batch: &Batch) {
    let sent = received(cluster, "BATCH_COMMIT");
    assert_eq!(
        within_timeout("the commit", consumer.commit(batch, None)).await.unwrap_err().kind(),
        ErrorKind::Rebalancing
    );
    assert_eq!(received(cluster, "BATCH_COMMIT"), sent);
}

#[tokio::test]
async fn a_revoked_partition_is_committed_in_the_callback_and_the_other_keeps_its_state() {
    for mode in ["polling", "streaming"] {
        let (cluster, first, batch) = busy_member(&[("mode", mode.into())]).await;
        first.pause(&[tp(0)]).unwrap();
        let second = standby(&cluster, &[]).await;
        let event = next_event(&first).await;
        assert_eq!((event.rebalance(), event.is_lost()), (&Rebalance::Revoked(vec![tp(1)]), false));
        wait_for_requests(&cluster, "HEARTBEAT", received(&cluster, "HEARTBEAT") + 6).await;
        assert_eq!(second.assignment(), [], "the callback has not returned");
        within_timeout("the commit", first.commit(&batch, None)).await.unwrap();
        event.done();
        wait_until("the handover", &second, has(1)).await;
        assert_eq!(
            (first.paused(), first.position(&tp(0)), second.position(&tp(1))),
            (vec![tp(0)], Some(10), Some(10))
        );
        assert_stale(&cluster, &first, &batch).await;
        cluster.fill("t", 2, 1).unwrap();
        first.resume(&[tp(0)]).unwrap();
        assert_eq!(offsets(&first, 1).await, [10]);
        let fetches = requests(&cluster, if mode == "polling" { "CONSUME" } else { "STREAM" });
        assert!(fetches.iter().any(|line| line.contains(" ownership=")), "{fetches:?}");
        finish(&cluster, &[first, second]).await;
    }
}

#[tokio::test]
async fn expiry_and_the_revocation_timeout_lose_partitions() {
    for is_expired in [true, false] {
        let (cluster, first, batch) = busy_member(&[("revocation_timeout_ms", 50u64.into())]).await;
        let second = member(&cluster, &[]);
        let (lost, next_owner) = if is_expired {
            cluster.expire_member("g", &first.group_metadata().unwrap().member).unwrap();
            (vec![tp(0), tp(1)], &first)
        } else {
            second.start_nowait().unwrap();
            (vec![tp(1)], &second)
        };
        wait_until("the redelivery", next_owner, |owner| owner.position(&tp(1)) == Some(0)).await;
        let event = next_event(&first).await;
        assert!(event.is_lost());
        assert_eq!(event.done(), Rebalance::Revoked(lost));
        assert_stale(&cluster, &first, &batch).await;
        finish(&cluster, &[first, second]).await;
    }
}

#[tokio::test]
async fn members_outlast_a_failed_join_or_release_without_duplicates() {
    for (outcome, fails_release) in
        [WriteOutcome::Lost, WriteOutcome::Stored].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (cluster, first, batch) = busy_member(&[]).await;
        within_timeout("the commit", first.commit(&batch, None)).await.unwrap();
        let second = member(&cluster, &[]);
        let mut revocation = None;
        if fails_release {
            second.start_nowait().unwrap();
            revocation = Some(next_event(&first).await);
        }
        cluster.fail_membership_write("g", outcome).unwrap();
        match revocation {
            Some(event) => drop(event.done()),
            None => second.start_nowait().unwrap(),
        }
        wait_until("the outage", &first, |first| first.statistics().failing_seconds.is_some()).await;
        assert_eq!(second.assignment(), []);

        cluster.move_coordinator("g", 0).unwrap();
        if !fails_release {
            assert_eq!(next_event(&first).await.done(), Rebalance::Revoked(vec![tp(1)]));
        }
        wait_until("the handover", &second, has(1)).await;
        assert_eq!((first.position(&tp(0)), second.position(&tp(1))), (Some(10), Some(10)));
        assert_eq!(cluster.group("g").unwrap().members.len(), 2, "{outcome:?}");
        cluster.fill("t", 2, 1).unwrap();
        assert_eq!(offsets(&first, 1).await, [10]);
        finish(&cluster, &[first, second]).await;
    }
}

#[tokio::test]
async fn a_seek_goes_below_the_committed_offset() {
    for mode in ["polling", "streaming"] {
        let (cluster, first, batch) = busy_member(&[("mode", mode.into())]).await;
        within_timeout("the commit", first.commit(&batch, None)).await.unwrap();
        first.seek(&tp(0), 7).unwrap();
        assert_eq!(offsets(&first, 3).await, [7, 8, 9]);
        finish(&cluster, &[first]).await;
    }
}

#[tokio::test]
async fn a_rolling_restart_processes_every_record_once() {
    let mut config = cooperative_options();
    config.brokers = 3;
    let (cluster, seen) = (start(config, 6, 0).await, Arc::new(Mutex::new(Seen::default())));
    let launch = || {
        let consumer = member(&cluster, &[("enable_auto_commit", true.into()), ("max_poll_records", 7u64.into())]);
        let (mut batches, seen) = (consumer.batches(), seen.clone());
        let task = tokio::spawn(async move {
            while let Some(batch) = batches.next().await.unwrap() {
                seen.lock().unwrap().add(&batch);
            }
        });
        (consumer, task)
    };
    let mut members = vec![launch(), launch(), launch()];
    for _ in 0..6 {
        for (consumer, _) in &members {
            wait_until("a balanced group", consumer, |consumer| {
                cluster.fill("t", 6, 1).unwrap();
                has(2)(consumer)
            })
            .await;
        }
        let (oldest, task) = members.remove(0);
        closed(&oldest).await;
        task.await.unwrap();
        members.push(launch());
    }
    let total = cluster.end_offsets("t").values().sum::<u64>();
    wait_until("all records", &members[0].0, |_| seen.lock().unwrap().distinct() == total).await;
    for (consumer, task) in members {
        closed(&consumer).await;
        task.await.unwrap();
    }
    seen.lock().unwrap().assert_exactly_in_order();
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    cluster.stop().await;
}

#[tokio::test]
async fn commits_and_transactions_cover_more_than_64_partitions() {
    let cluster = start(cooperative_options(), 70, 70).await;
    let consumer = member(&cluster, &[]);
    offsets(&consumer, 70).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!((received(&cluster, "BATCH_COMMIT"), cluster.committed("g", "t")), (2, cluster.end_offsets("t")));
    let metadata = consumer.group_metadata().unwrap();
    let mut writer = TransactionalWriter::new(cluster.brokers(), "x").unwrap();
    writer.begin().await.unwrap();
    writer.send_offsets(&metadata, (0..70).map(|number| (number, 2))).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), 140);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_rebalance_fences_a_transaction_only_for_the_moved_partition() {
    let (cluster, first, batch) = busy_member(&[]).await;
    let second = standby(&cluster, &[]).await;
    next_event(&first).await.done();
    // The batch is in progress until the next poll.
    drop(first.poll(Some(Duration::ZERO)).await);
    wait_until("the handover", &second, has(1)).await;
    let (mut writer, metadata) =
        (TransactionalWriter::new(cluster.brokers(), "x").unwrap(), batch.group_metadata().unwrap().unwrap());
    writer.begin().await.unwrap();
    let error = writer.send_offsets(metadata, [(1, 10)]).await.unwrap_err();
    assert!(error.to_string().contains("cooperative_fenced"), "{error}");
    writer.send_offsets(metadata, [(0, 10)]).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(cluster.committed("g", "t"), [(0, 10)].into());
    finish(&cluster, &[first, second]).await;
}

#[tokio::test]
async fn auto_joins_a_cooperative_group_but_never_creates_one() {
    for brokers in [1, 3] {
        let mut config = cooperative_options();
        config.brokers = brokers;
        let cluster = start(config, 1, 9).await;
        for (offset, (protocol, has_tokens)) in
            (0..).zip([("auto", false), ("auto", false), ("cooperative", true), ("auto", true)])
        {
            let consumer = member(&cluster, &[("group_protocol", protocol.into())]);
            let batch = within_timeout("a record", consumer.poll_at_most(1, None)).await.unwrap();
            assert_eq!(
                (batch.get(0).unwrap().offset(), batch.group_metadata().unwrap().unwrap().ownership.is_some()),
                (offset, has_tokens)
            );
            within_timeout("the commit", consumer.commit(&batch, None)).await.unwrap();
            closed(&consumer).await;
        }
        // Truncation deletes the group, and its replacement must be a classic one.
        let consumer = consumer(&cluster);
        offsets(&consumer, 5).await;
        cluster.truncate_topic("t").unwrap();
        cluster.fill("t", 2, 1).unwrap();
        assert_eq!(offsets(&consumer, 2).await, [0, 1]);
        assert_eq!(consumer.group_metadata().unwrap().ownership, None);
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_dropped_topic_is_neither_listed_nor_delivered_while_its_revocation_is_pending() {
    let template = [("group_template", "{group}.{topic}".into())];
    let (cluster, first, _) = busy_member(&template).await;
    cluster.create_topic("u", 1).unwrap();
    for topic in ["t", "u"] {
        cluster.fill(topic, 4, 1).unwrap();
    }
    fetched(&cluster, &first).await;
    let second = standby(&cluster, &template).await;
    let pending = next_event(&first).await;
    first.subscribe(["u"]).unwrap();
    let (mut seen, mut pending) = (Seen::default(), Some(pending));
    within_timeout("the other topic", async {
        while seen.total() < 4 {
            assert!(first.assignment().iter().all(|name| name.topic.as_str() == "u"));
            pending.take().or_else(|| first.driver().next_rebalance()).map(|event| event.done());
            match first.poll(Some(Duration::from_millis(10))).await {
                Ok(batch) => seen.add(&batch),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing),
            }
        }
    })
    .await;
    assert_eq!(Vec::from_iter(seen.0.into_keys()), [named("u", 0)]);
    wait_until("the whole dropped topic", &second, has(2)).await;
    finish(&cluster, &[first, second]).await;
}

#[tokio::test]
async fn rejected_commits_stop_counting_against_readiness_once_their_partition_has_moved() {
    let cluster = start(cooperative_options(), 2, 0).await;
    cluster.produce("t", 1, [("key", "value")]).unwrap();
    cluster.fail_next("BATCH_COMMIT", 1_000_000, "NOT_AUTHORIZED_FOR_OPERATION").unwrap();
    let first = member(&cluster, &[("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 50u64.into())]);
    assert_eq!(within_timeout("the record", first.poll(None)).await.unwrap().len(), 1);
    assert!(first.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    wait_until("the rejections", &first, |first| !first.health().ready).await;
    let second = standby(&cluster, &[]).await;
    wait_until("readiness", &first, |first| first.assignment() == [tp(0)] && first.health().ready).await;
    finish(&cluster, &[first, second]).await;
}

#[tokio::test]
async fn a_lost_join_reply_leaves_no_stale_member() {
    let cluster = start(cooperative_options(), 1, 1).await;
    cluster.lose_reply("JOIN_GROUP", 1).unwrap();
    let consumer = member(&cluster, &long_backoff());
    consumer.start_nowait().unwrap();
    wait_for_requests(&cluster, "JOIN_GROUP", 1).await;
    wait_until("the lost reply", &consumer, |consumer| consumer.statistics().failing_seconds.is_some()).await;
    closed(&consumer).await;
    assert!(cluster.group("g").unwrap().members.is_empty());
    cluster.stop().await;
}

#[tokio::test]
async fn close_does_not_repeat_a_join_that_had_no_effect() {
    for error in ["coordinator_not_available", "consumer_metadata_recovering"] {
        let cluster = start(cooperative_options(), 1, 1).await;
        cluster.fail_next("JOIN_GROUP", 1, error).unwrap();
        let consumer = member(&cluster, &long_backoff());
        consumer.start_nowait().unwrap();
        wait_until("the failure", &consumer, |consumer| consumer.statistics().failing_seconds.is_some()).await;
        closed(&consumer).await;
        assert_eq!((received(&cluster, "JOIN_GROUP"), cluster.group("g")), (1, None), "{error}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_late_heartbeat_reply_does_not_restore_a_fenced_session() {
    let cluster = start(cooperative_options(), 1, 5).await;
    let consumer = member(&cluster, &[]);
    offsets(&consumer, 5).await;
    let heartbeat = cluster.hold("HEARTBEAT");
    heartbeat.reached().await;
    cluster.fail_next("BATCH_COMMIT", 1, "group_epoch_mismatch").unwrap();
    assert_eq!(consumer.commit(&polled(&consumer), None).await.unwrap_err().kind(), ErrorKind::Rebalancing);
    heartbeat.release();
    wait_until("the next assignment", &consumer, has(1)).await;
    assert_eq!(received(&cluster, "JOIN_GROUP"), 2, "the partition must come from a new join");
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_member_rejoins_if_its_heartbeat_finds_the_group_being_registered_again() {
    let cluster = start(cooperative_options(), 1, 1).await;
    let consumer = member(&cluster, &[]);
    started(&consumer).await;
    cluster.fail_next("HEARTBEAT", 1, "cooperative_protocol_required").unwrap();
    within_timeout("the second join", wait_for_requests(&cluster, "JOIN_GROUP", 2)).await;
    assert_eq!(offsets(&consumer, 1).await, [0]);
    finish(&cluster, &[consumer]).await;
}
