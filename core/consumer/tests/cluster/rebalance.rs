//! Rebalances in classic groups: fencing, the errors of poll and commit, and at-least-once delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Commit, Consumer, ErrorKind, State, TopicPartition};
use cursus_embedded::{Cluster, Request};

/// Polls until the rebalancing error occurs, and returns its stale partitions.
async fn reported(consumer: &Consumer) -> Vec<TopicPartition> {
    within_timeout("the rebalancing error", async {
        loop {
            if let Err(error) = consumer.poll(Some(TIMEOUT)).await {
                assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error:?}");
                return error.stale().to_vec();
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_rebalances_between_two_polls_are_one_error() {
    let cluster = cluster_with(3, 6, 60).await;
    let first = consumer(&cluster);
    started(&first).await;
    for _ in 0..3 {
        let rebalances = first.statistics().rebalances;
        let other = consumer(&cluster);
        started(&other).await;
        wait_until("the first member to rebalance", &first, |c| {
            c.statistics().rebalances > rebalances && c.state() == State::Running
        })
        .await;
        closed(&other).await;
        wait_until("the first member to own all partitions again", &first, |c| c.assignment().len() == 6).await;
    }
    assert_eq!(reported(&first).await.len(), 6);
    let batch = within_timeout("records", first.poll(None)).await.expect("reported once");
    first.commit(&batch, Some(TIMEOUT)).await.unwrap();
    closed(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_from_before_a_rebalance_is_rejected_locally() {
    let cluster = cluster_with(3, 4, 400).await;
    let first = consumer(&cluster);
    let mut batches = Vec::new();
    within_timeout("records of every partition", async {
        while batches.iter().flat_map(cursus_consumer::Batch::partitions).collect::<BTreeSet<_>>().len() < 4 {
            batches.push(first.poll(None).await.unwrap());
        }
    })
    .await;
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the first member to rebalance", &first, |c| c.assignment().len() == 2).await;
    cluster.clear_requests();
    let generation = cluster.group("g").unwrap().generation;
    for batch in &batches {
        for _ in 0..2 {
            let error = first.commit(batch, Some(TIMEOUT)).await.expect_err("stale");
            assert_eq!(error.kind(), ErrorKind::Rebalancing);
            assert_eq!(error.stale(), batch.partitions(), "every partition has a new assignment epoch");
            assert!(error.message().contains("t-"), "{error}");
        }
        let error = first.commit(&batch.get(0).unwrap(), Some(TIMEOUT)).await.expect_err("stale");
        assert_eq!(error.kind(), ErrorKind::Rebalancing);
        assert!(first.owned(batch).is_empty());
    }
    let error = first.commit(&batches[0].next_offsets(), Some(TIMEOUT)).await.expect_err("the offsets are stale too");
    assert_eq!(error.kind(), ErrorKind::Rebalancing);
    reported(&first).await;
    assert_eq!((received(&cluster, "BATCH_COMMIT"), received(&cluster, "COMMIT_OFFSET")), (0, 0));
    assert!(cluster.committed("g", "t").is_empty());
    assert_eq!(cluster.group("g").unwrap().generation, generation, "a stale commit must not cause a rebalance");
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_record_is_lost_while_members_join_and_leave() {
    let cluster = cluster_with(3, 6, 6_000).await;
    let seen = Arc::new(std::sync::Mutex::new(BTreeMap::<_, BTreeSet<u64>>::new()));
    let member = |limit: usize| {
        let (consumer, seen) = (consumer_with(&cluster, &[("max_poll_records", 50u64.into())]), seen.clone());
        async move {
            let mut polls = 0;
            while polls < limit && seen.lock().unwrap().values().map(|s| s.len()).sum::<usize>() < 6_000 {
                polls += 1;
                match consumer.poll(Some(Duration::from_millis(100))).await {
                    Ok(batch) => {
                        for record in batch.iter() {
                            seen.lock().unwrap().entry(record.partition().clone()).or_default().insert(record.offset());
                        }
                        match consumer.commit(&batch, Some(TIMEOUT)).await {
                            Err(error) if error.kind() != ErrorKind::Rebalancing => panic!("{error:?}"),
                            _ => {}
                        }
                    }
                    Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error:?}"),
                }
            }
            closed(&consumer).await;
        }
    };
    within_timeout("6000 records", async { tokio::join!(member(usize::MAX), member(10), member(25), member(40)) })
        .await;
    for (partition, end) in cluster.end_offsets("t") {
        let offsets = seen.lock().unwrap().get(&tp(partition)).cloned().unwrap_or_default();
        assert_eq!(offsets, (0..end).collect(), "partition {partition}");
    }
}

#[tokio::test]
async fn an_expired_member_rejoins_and_resumes_at_the_committed_offset() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 30u64.into())]);
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    let next = batch.next_offsets()[&tp(0)];
    let old = consumer.statistics().member.unwrap();
    cluster.expire_member("g", &old).unwrap();
    assert_eq!(reported(&consumer).await, [tp(0)]);
    started(&consumer).await;
    assert_ne!(consumer.statistics().member.unwrap(), old);
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    assert_eq!(batch.get(0).unwrap().offset(), next);
    closed(&consumer).await;
}

#[tokio::test]
async fn processed_records_are_not_redelivered_after_a_rebalance() {
    let cluster = cluster_with(1, 2, 200).await;
    // The auto-commit interval is long, so only the rebalance can trigger a commit.
    let auto = [
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
        ("max_poll_records", 20u64.into()),
    ];
    let first = consumer_with(&cluster, &auto);
    let mut proven = BTreeMap::new();
    for _ in 0..4 {
        let batch = within_timeout("records", first.poll(None)).await.unwrap();
        proven.extend(batch.next_offsets());
    }
    // This poll marks the previous four batches as processed.
    let last = first.poll(Some(Duration::ZERO)).await.unwrap();
    assert!(cluster.committed("g", "t").is_empty());
    let second = consumer_with(&cluster, &auto);
    started(&second).await;
    wait_until("the first to have its new assignment", &first, |c| {
        c.statistics().rebalances == 1 && c.state() == State::Running
    })
    .await;
    for partition in first.assignment() {
        if let Some(next) = proven.get(&partition) {
            assert_eq!(
                cluster.committed("g", "t").get(&partition.partition),
                Some(next),
                "{partition}; last was {last:?}"
            );
            assert_eq!(first.position(&partition), Some(*next));
        }
    }
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn iteration_continues_across_a_rebalance_without_an_error() {
    let cluster = cluster_with(1, 2, 100).await;
    let first = consumer(&cluster);
    started(&first).await;
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the first member to rebalance", &first, |c| c.assignment().len() == 1).await;
    assert!(within_timeout("a record", first.records().next()).await.unwrap().is_some());
    assert!(within_timeout("a batch", first.batches().next()).await.unwrap().is_some());
    assert_eq!(first.poll(Some(Duration::ZERO)).await.map(|_| ()).map_err(|e| e.kind()), Ok(()));
    closed(&first).await;
    closed(&second).await;
}

/// Processes records of four partitions without committing, and returns the processed offsets.
async fn uncommitted(cluster: &Cluster, first: &Consumer) -> BTreeMap<TopicPartition, u64> {
    fetched(cluster, first).await;
    let batch = within_timeout("records", first.poll(None)).await.unwrap();
    assert_eq!(batch.len(), 40);
    first.poll(Some(Duration::ZERO)).await.unwrap();
    batch.next_offsets()
}

fn auto(cluster: &Cluster) -> Arc<Consumer> {
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())];
    consumer_with(cluster, &auto)
}

/// Waits for a rebalance to leave this many partitions, and checks that each resumes at its processed offset.
async fn assert_resumes(first: &Consumer, processed: &BTreeMap<TopicPartition, u64>, partitions: usize) {
    wait_until("the rebalance", first, |c| c.assignment().len() == partitions && c.state() == State::Running).await;
    for partition in first.assignment() {
        assert_eq!(first.position(&partition), Some(processed[&partition]), "{partition} isn't read twice");
    }
}

#[tokio::test]
async fn processed_offsets_are_committed_after_a_rebalance_despite_a_brief_outage() {
    for (version, command) in [(V1, "COMMIT_OFFSET"), (V2, "BATCH_COMMIT")] {
        let cluster = cluster_on(version, 1, 4, 40).await;
        let first = auto(&cluster);
        let processed = uncommitted(&cluster, &first).await;
        cluster.fail_next(command, 1, "coordinator_not_available").unwrap();
        let second = consumer(&cluster);
        started(&second).await;
        assert_resumes(&first, &processed, 2).await;
        closed(&first).await;
        closed(&second).await;
    }
}

#[tokio::test]
async fn processed_offsets_are_committed_in_the_latest_generation() {
    let cluster = cluster_with(1, 4, 40).await;
    let first = auto(&cluster);
    let processed = uncommitted(&cluster, &first).await;
    let commits = cluster.hold("BATCH_COMMIT");
    let second = consumer_with(
        &cluster,
        &[("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())],
    );
    started(&second).await;
    within_timeout("the commit of the processed offsets", commits.reached()).await;
    // Start another generation with heartbeats held, so that the in-flight commit is what detects it.
    let heartbeats = cluster.hold("HEARTBEAT");
    within_timeout("a heartbeat", heartbeats.reached()).await;
    closed(&second).await;
    commits.release();
    assert_resumes(&first, &processed, 4).await;
    assert_eq!(first.statistics().rebalances, 1, "nothing was read in between");
    heartbeats.release();
    closed(&first).await;
}

#[tokio::test]
async fn rebalance_resumes_at_a_higher_offset_committed_by_another_member() {
    let cluster = cluster_with(1, 4, 40).await;
    let first = auto(&cluster);
    let mut processed = uncommitted(&cluster, &first).await;
    let error = "offset_regression reason=\"offset regression group=g topic=t partition=0 current=50 attempted=10\"";
    cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
    cluster.fail_next("COMMIT_OFFSET", 1, error).unwrap();
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the rebalance", &first, |c| c.assignment().len() == 2 && c.state() == State::Running).await;
    let refused: Vec<_> = first.assignment().into_iter().filter(|p| first.position(p) != Some(processed[p])).collect();
    assert_eq!(refused.len(), 1, "the rejected partition resumes at the group's offset");
    for partition in refused {
        processed.insert(partition, 0);
    }
    assert_resumes(&first, &processed, 2).await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn commit_waiting_for_a_connection_is_not_sent_after_revocation() {
    let cluster = cluster_with(6, 2, 20).await;
    // After the first metadata refresh, the consumer sends the coordinator no background queries.
    // It must not stream, or the hold below may catch a stream's new connection instead of the commit's.
    let first = consumer_with(&cluster, &[("metadata_refresh_ms", 3_600_000u64.into()), ("mode", "polling".into())]);
    let batch = within_timeout("records", first.poll(None)).await.unwrap();
    wait_until("the first metadata refresh", &first, |_| received(&cluster, "GROUP_STATUS") > 0).await;
    first.committed(&tp(0), Some(TIMEOUT)).await.unwrap();
    // Move the group to a broker that this member has no connection to.
    let asked: BTreeSet<_> = cluster.requests().iter().map(|request| request.broker).collect();
    let next = (0..6).find(|broker| !asked.contains(broker)).expect("an unused broker");
    cluster.move_coordinator("g", next).unwrap();
    let heard = |request: &Request| request.broker == next && request.command == "HEARTBEAT";
    wait_until("a heartbeat", &first, |_| cluster.requests().iter().any(heard)).await;
    let connecting = cluster.hold("NEGOTIATE");
    let commit = first.commit_async(Commit::Batch(&batch), None).unwrap();
    within_timeout("a connection for the commit", connecting.reached()).await;
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the rebalance", &first, |c| c.assignment().len() == 1 && c.state() == State::Running).await;
    connecting.release();
    assert_eq!(within_timeout("the commit's end", commit).await.unwrap_err().kind(), ErrorKind::Rebalancing);
    closed(&first).await;
    closed(&second).await;
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 0, "no commit may be sent");
}
