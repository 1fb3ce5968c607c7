//! Polling and iteration: ordering, timeouts, buffer limits and connection use.

use std::time::Duration;

use crate::common::*;
use bytes::Bytes;
use cursus_consumer::driver::IteratorState;
use cursus_consumer::{ErrorKind, Iteration, State};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_reads_every_record_once_and_in_order() {
    let cluster = cluster_with(3, 6, 20_000).await;
    let consumer = consumer(&cluster);
    assert_eq!(consumer.state(), State::New);
    assert!(cluster.requests().is_empty(), "the constructor sends nothing");
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20_000).await;
    seen.assert_exactly_in_order();
    assert_eq!(seen.total(), 20_000, "some records were duplicated");
    assert_eq!(consumer.assignment().len(), 6);
    for (partition, end) in cluster.end_offsets("t") {
        assert_eq!(consumer.position(&tp(partition)), Some(end));
    }
    closed(&consumer).await;
    assert_eq!(cluster.group("g").unwrap().members.len(), 0, "close leaves the group");
}

#[tokio::test]
async fn keys_and_values_are_bytes_and_outlive_the_consumer() {
    let cluster = cluster_with(1, 1, 0).await;
    let (key, value) = (Bytes::from_static(&[0, 0xff, b'='][..]), Bytes::from_static(b"\xf0\x00\n"));
    cluster.produce("t", 0, [(key.clone(), value.clone())]).unwrap();
    let consumer = consumer(&cluster);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    closed(&consumer).await;
    drop(consumer);
    let record = batch.get(0).unwrap();
    assert_eq!((record.key(), record.value()), (&key[..], &value[..]));
    assert_eq!((record.offset(), record.is_control()), (0, false));
}

#[tokio::test]
async fn a_cancelled_poll_loses_no_record() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    let mut seen = Seen::default();
    for i in 0..50 {
        cluster.produce("t", 0, [("k", i.to_string())]).unwrap();
        // The growing timeout cancels the poll at different points.
        if let Ok(batch) = tokio::time::timeout(Duration::from_micros(200 * i), consumer.poll(None)).await {
            seen.add(&batch.unwrap());
        }
    }
    read(&consumer, &mut seen, 50).await;
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_buffer_limit_covers_all_partitions_and_polls_free_memory() {
    let cluster = cluster_with(1, 8, 0).await;
    for partition in 0..8 {
        cluster.produce("t", partition, (0..200).map(|i| (i.to_string(), vec![0; 10_000]))).unwrap();
    }
    let limit: u64 = 1_000_000;
    let consumer = consumer_with(&cluster, &[("max_buffered_bytes", limit.into()), ("max_poll_records", 10u64.into())]);
    started(&consumer).await;
    // Do not poll for a second, which is enough time to fetch everything.
    within_timeout("heartbeats", cluster.wait_for("twenty heartbeats", |c| received(c, "HEARTBEAT") >= 20)).await;
    let mut seen = Seen::default();
    let mut most = consumer.statistics().buffered_bytes;
    within_timeout("all of 16 MB", async {
        while seen.distinct() < 1600 {
            let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
            assert!(batch.len() <= 10);
            seen.add(&batch);
            most = most.max(consumer.statistics().buffered_bytes);
        }
    })
    .await;
    assert!(most <= limit + (1 << 20), "{most} bytes were buffered with a limit of {limit}");
    let before = consumer.statistics().partitions;
    assert!(before.values().all(|partition| partition.buffered_bytes == 0), "{before:?}");
    assert_eq!(consumer.statistics().buffered_bytes, 0);
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_over_the_frame_limit_skip_no_record() {
    // A Wire v2 broker shortens such replies itself.
    let cluster = cluster_on(V1, 1, 1, 0).await;
    // The first fetch of 256 records far exceeds 16 MiB, and so do two of the large records.
    cluster.produce("t", 0, (0..60).map(|i| (i.to_string(), vec![i; 400_000]))).unwrap();
    cluster.produce("t", 0, (60..64).map(|i| (i.to_string(), vec![i; 9 << 20]))).unwrap();
    cluster.produce("t", 0, (64..70).map(|i| (i.to_string(), vec![i; 10]))).unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 70).await;
    seen.assert_exactly_in_order();
    assert_eq!(seen.0[&tp(0)], (0..70).collect::<Vec<_>>());
    closed(&consumer).await;
}

#[tokio::test]
async fn poll_continues_where_a_dropped_iterator_stopped() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let (mut offsets, mut records) = (Vec::new(), consumer.records());
    for _ in 0..10 {
        let record = within_timeout("a record", records.next()).await.unwrap().expect("not closed");
        offsets.push(record.offset());
    }
    let batch = consumer.poll(Some(Duration::ZERO)).await.unwrap();
    offsets.extend(batch.iter().map(|record| record.offset()));
    assert_eq!(offsets, (0..100).collect::<Vec<_>>());
    closed(&consumer).await;
    assert!(matches!(consumer.driver().try_next_record(&IteratorState::default()), Ok(Iteration::End)));
    assert!(matches!(consumer.driver().try_next_batch(&IteratorState::default()), Ok(Iteration::End)));
}

#[tokio::test]
async fn partitions_share_connections_if_they_outnumber_them() {
    let cluster = cluster_with(1, 40, 4_000).await;
    let consumer = consumer_with(&cluster, &[("max_connections_per_broker", 3u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 4_000).await;
    seen.assert_exactly_in_order();
    // Three fetch connections (or one per stream), and one each for the group, the queries and the watcher.
    let most = if streams() { 44 } else { 6 };
    within_timeout("connections to close", cluster.wait_for("few connections", |c| c.connections(0) <= most)).await;
    // Records written after all partitions were drained arrive too.
    cluster.fill("t", 400, 10).unwrap();
    read(&consumer, &mut seen, 4_400).await;
    seen.assert_exactly_in_order();
    closed(&consumer).await;
    within_timeout(
        "the connections to close",
        cluster.wait_for("no connections", |cluster| cluster.connections(0) == 0),
    )
    .await;
}

#[tokio::test]
async fn more_partitions_than_streams_are_all_read() {
    let cluster = cluster_with(2, 30, 3_000).await;
    let most = [("max_streams_per_broker", 4u64.into()), ("max_connections_per_broker", 2u64.into())];
    let consumer = consumer_with(&cluster, &most);
    let mut seen = Seen::default();
    for more in 1..=3 {
        read(&consumer, &mut seen, 3_000 * more).await;
        seen.assert_exactly_in_order();
        cluster.fill("t", 3_000, 10).unwrap();
    }
    // Per broker: four streams, two shared fetch connections and three others.
    let are_few = |c: &cursus_embedded::Cluster| c.connections(0) + c.connections(1) <= 2 * (4 + 2 + 3);
    within_timeout("connections to close", cluster.wait_for("few connections", are_few)).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn reading_starts_at_the_earliest_retained_offset() {
    let cluster = cluster_with(1, 1, 100).await;
    cluster.delete_records("t", 0, 60).unwrap();
    for isolation in ["read_committed", "read_uncommitted"] {
        let consumer = consumer_with(&cluster, &[("read_isolation", isolation.into()), ("group_id", isolation.into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 40).await;
        assert_eq!(seen.0[&tp(0)], (60..100).collect::<Vec<_>>(), "{isolation}");
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn every_call_after_close_returns_the_closed_error() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    let record = batch.get(0).unwrap();
    closed(&consumer).await;
    closed(&consumer).await;
    let kind = |result: cursus_consumer::Result<()>| result.expect_err("it should be closed").kind();
    assert_eq!(kind(consumer.poll(None).await.map(drop)), ErrorKind::Closed);
    assert_eq!(kind(consumer.start(None).await), ErrorKind::Closed);
    assert_eq!(kind(consumer.commit(&batch, None).await), ErrorKind::Closed);
    assert_eq!(kind(consumer.commit(&record, None).await), ErrorKind::Closed);
    assert_eq!(kind(consumer.commit(cursus_consumer::Commit::All, None).await), ErrorKind::Closed);
    assert_eq!(kind(consumer.committed(&tp(0), None).await.map(drop)), ErrorKind::Closed);
    assert!(consumer.assignment().is_empty());
    assert_eq!(consumer.statistics().state, State::Closed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_buffer_limit_holds_when_many_partitions_of_large_records_start_at_once() {
    let cluster = cluster_with(1, 16, 0).await;
    for partition in 0..16 {
        cluster.produce("t", partition, (0..200).map(|i| (i.to_string(), vec![0; 32_000]))).unwrap();
    }
    let limit: u64 = 4 << 20;
    let consumer = consumer_with(&cluster, &[("max_buffered_bytes", limit.into())]);
    started(&consumer).await;
    wait_until("full shares", &consumer, |c| c.statistics().buffered_bytes >= limit / 2).await;
    // Do not poll for a second, so that the concurrent first fetches complete.
    within_timeout("heartbeats", cluster.wait_for("twenty heartbeats", |c| received(c, "HEARTBEAT") >= 20)).await;
    let mut seen = Seen::default();
    let mut most = consumer.statistics().buffered_bytes;
    within_timeout("all of 100 MB", async {
        while seen.distinct() < 3200 {
            most = most.max(consumer.statistics().buffered_bytes);
            seen.add(&consumer.poll(Some(TIMEOUT)).await.unwrap());
        }
    })
    .await;
    assert!(most <= limit + (1 << 20), "{most} bytes were buffered with a limit of {limit}");
    closed(&consumer).await;
}

#[tokio::test]
async fn empty_partition_does_not_hold_buffer_memory_during_a_long_poll() {
    let cluster = cluster_with(1, 2, 0).await;
    cluster.produce("t", 1, (0..20).map(|i| (i.to_string(), "record"))).unwrap();
    // The buffer fits one reply. If the empty partition reserved it for each long poll, twenty records would take 50 s.
    let settings = [("max_buffered_bytes", 1u64.into()), ("fetch_wait_ms", 2_500u64.into())];
    let consumer = consumer_with(&cluster, &settings);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn iteration_during_a_poll_is_rejected_with_auto_commit() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer_with(&cluster, &[("enable_auto_commit", true.into())]);
    fetched(&cluster, &consumer).await;
    let (open, iteration) = (consumer.driver().begin_poll(None).unwrap(), IteratorState::default());
    assert_eq!(consumer.driver().try_next_record(&iteration).expect_err("overlapping").kind(), ErrorKind::InvalidState);
    assert_eq!(consumer.driver().try_next_batch(&iteration).expect_err("overlapping").kind(), ErrorKind::InvalidState);
    drop(open);
    assert!(matches!(consumer.driver().try_next_record(&iteration), Ok(Iteration::Item(_))));
    closed(&consumer).await;
}

#[tokio::test]
async fn empty_partition_is_not_fetched_in_a_busy_loop() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer_with(&cluster, &[("fetch_wait_ms", 0u64.into())]);
    started(&consumer).await;
    cluster.clear_requests();
    consumer.poll(Some(Duration::from_millis(500))).await.unwrap();
    assert!(received(&cluster, fetch_command()) < 60, "{} requests", received(&cluster, fetch_command()));
    closed(&consumer).await;
}

#[tokio::test]
async fn poll_at_most_is_capped_by_max_poll_records() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 5u64.into())]);
    fetched(&cluster, &consumer).await;
    for (wanted, got) in [(2, 2), (1, 1), (usize::MAX, 5)] {
        assert_eq!(consumer.poll_at_most(wanted, Some(TIMEOUT)).await.unwrap().len(), got, "with a limit of {wanted}");
    }
    let rest = consumer.poll(Some(TIMEOUT)).await.unwrap();
    assert_eq!(rest.get(0).unwrap().offset(), 8, "the next poll continues after the smaller one");
    let error = consumer.poll_at_most(0, None).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains("1 or more"), "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn clones_share_a_consumer_until_the_last_is_dropped() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = (*consumer_with(&cluster, &[])).clone();
    let poll = consumer.driver().begin_poll(None).unwrap();
    let clone = consumer.clone();
    drop(consumer);
    clone.start(Some(TIMEOUT)).await.unwrap();
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
    drop(clone);
    let has_records = async {
        while poll.try_next().unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, has_records).await.expect("an open poll keeps the consumer alive");
    drop(poll);
    let left = |cluster: &cursus_embedded::Cluster| cluster.group("g").is_none_or(|group| group.members.is_empty());
    tokio::time::timeout(TIMEOUT, cluster.wait_for("the member to leave", left))
        .await
        .expect("the last handle was dropped");
}

#[tokio::test]
async fn long_polls_are_used_only_on_unshared_connections() {
    if streams() {
        return;
    }
    for (partitions, waits) in [(1, true), (2, false)] {
        let cluster = cluster_with(1, partitions, 0).await;
        let given = [("max_connections_per_broker", 1u64.into()), ("metadata_refresh_ms", 100u64.into())];
        let consumer = consumer_with(&cluster, &given);
        started(&consumer).await;
        within_timeout("reads", cluster.wait_for("ten fetches", |c| received(c, "CONSUME") >= 10)).await;
        let requests = cluster.requests().into_iter().filter(|request| request.command == "CONSUME").skip(2);
        let waiting: Vec<_> = requests.map(|request| request.text.contains(" wait_ms=100")).collect();
        assert!(waiting.iter().all(|waiting| *waiting == waits), "{partitions} partitions: {waiting:?}");
        closed(&consumer).await;
    }
}
