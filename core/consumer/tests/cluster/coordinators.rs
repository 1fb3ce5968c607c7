//! Membership and reading continue when the coordinator moves, fails, restarts or lags.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Commit, ErrorKind, State};
use cursus_embedded::{Cluster, Options};

#[tokio::test]
async fn redirects_to_a_dead_coordinator_are_retried() {
    let cluster = cluster_with(3, 1, 10).await;
    let dead = dead_address();
    let redirect = format!("NOT_COORDINATOR host=127.0.0.1 port={}", dead.rsplit_once(':').unwrap().1);
    // First, redirect the initial join.
    cluster.fail_next("JOIN_GROUP", 10, &redirect).unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    assert!(received(&cluster, "JOIN_GROUP") > 10);
    // Then redirect an established member.
    let before = consumer.statistics();
    cluster.clear_requests();
    cluster.fail_next("JOIN_GROUP", 10, &redirect).unwrap();
    cluster.fail_next("HEARTBEAT", 2, &redirect).unwrap();
    wait_until("the consumer to notice", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_some()).await;
    cluster.fill("t", 10, 10).unwrap();
    read(&consumer, &mut seen, 20).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    wait_until("the failure to clear", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_none()).await;
    let after = consumer.statistics();
    assert_eq!((after.member, after.generation, after.rebalances), (before.member, before.generation, 0));
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn coordinator_redirect_is_followed_without_a_lookup() {
    let cluster = cluster_with(3, 1, 10).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    let to = (cluster.coordinator("g") + 1) % 3;
    cluster.clear_requests();
    cluster.move_coordinator("g", to).unwrap();
    let followed = |c: &Cluster| c.requests().iter().any(|r| r.command == "HEARTBEAT" && r.broker == to);
    within_timeout("heartbeats at the new coordinator", cluster.wait_for("heartbeats", followed)).await;
    assert_eq!(coordinator_lookups(&cluster), 0);
    assert_eq!(received(&cluster, "JOIN_GROUP"), 0, "no new membership");
    closed(&consumer).await;
}

#[tokio::test]
async fn coordinator_redirect_without_an_address_causes_a_lookup() {
    // With more brokers, a slow lookup would be repeated at the next one.
    let cluster = cluster_with(1, 1, 10).await;
    // In auto mode, a lookup precedes each stream too.
    let consumer = consumer_with(&cluster, &[("mode", "polling".into())]);
    read(&consumer, &mut Seen::default(), 10).await;
    cluster.clear_requests();
    cluster.fail_next("BATCH_COMMIT", 1, "NOT_COORDINATOR").unwrap();
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    assert_eq!(received(&cluster, "BATCH_COMMIT"), 2);
    assert_eq!(coordinator_lookups(&cluster), 1);
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    closed(&consumer).await;
}

#[tokio::test]
async fn transient_errors_are_retried_for_every_group_command() {
    let cluster = cluster_with(3, 2, 20).await;
    let never = "class=internal retryable=false reason=\"leader raft apply: no leader\"";
    let refusals = [
        ("METADATA", "cluster_metadata_unavailable"),
        ("FIND_COORDINATOR", "find_coordinator_failed"),
        ("JOIN_GROUP", "register_group_failed"),
        ("JOIN_GROUP", "raft_apply_failed"),
        ("SYNC_GROUP", "raft_apply_failed"),
        ("FETCH_OFFSET", "offset_sync_failed"),
        (fetch_command(), "raft_apply_failed"),
        ("HEARTBEAT", "raft_apply_failed"),
    ];
    for (command, code) in refusals {
        cluster.fail_next(command, 3, &format!("{code} {never}")).unwrap();
    }
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    for code in ["raft_apply_failed", "raft_batch_apply_failed", "offset_sync_failed", "find_coordinator_failed"] {
        cluster.fail_next("BATCH_COMMIT", 2, &format!("{code} {never}")).unwrap();
    }
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    let beats = cluster.wait_for("heartbeats again", |c| received(c, "HEARTBEAT") > 4);
    within_timeout("heartbeats again", beats).await;
    for (command, _) in refusals {
        assert!(received(&cluster, command) > 3, "{command} was not tried again");
    }
    assert_eq!(cluster.group("g").unwrap().members.len(), 1, "the retries must leave no stale member");
    assert_eq!(consumer.statistics().rebalances, 0);
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn failed_coordinator_lookup_does_not_fail_a_commit() {
    let cluster = cluster_with(3, 1, 10).await;
    // In auto mode, the lookup that precedes a stream could take one of the failures.
    let consumer = consumer_with(&cluster, &[("mode", "polling".into()), ("heartbeat_interval_ms", 3_000u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    cluster.lose_reply("BATCH_COMMIT", 1).unwrap();
    cluster.fail_next("FIND_COORDINATOR", 2, "unforeseen class=internal retryable=false").unwrap();
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.expect("the third lookup finds the coordinator");
    assert!(coordinator_lookups(&cluster) >= 4, "one lookup at the start and three now, and any second opinions");
    closed(&consumer).await;
}

#[tokio::test]
async fn lagging_coordinator_does_not_rewind_the_position() {
    // Only Wire v1 delays the visibility of a commit.
    let options = Options {
        session_timeout: Duration::from_secs(60),
        coordinator_commit_lag: Duration::from_millis(150),
        ..Options::default()
    };
    let cluster = Cluster::start(Options { wire_version: V1, ..options }).await.unwrap();
    cluster.create_topic("t", 2).unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    for round in 1..=4 {
        cluster.fill("t", 20, 10).unwrap();
        read(&consumer, &mut seen, 20 * round).await;
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        // The next assignment asks for offsets at once.
        cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
        wait_until("another assignment", &consumer, |c| {
            c.statistics().rebalances == round && c.state() == State::Running
        })
        .await;
        for (partition, end) in cluster.end_offsets("t") {
            assert_eq!(consumer.position(&tp(partition)), Some(end), "partition {partition} in round {round}");
        }
    }
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn fetch_from_a_stale_committed_offset_delivers_no_duplicates() {
    // Only Wire v1 delays the visibility of a commit.
    let options = Options {
        session_timeout: Duration::from_secs(60),
        coordinator_commit_lag: Duration::from_secs(2),
        ..Options::default()
    };
    let cluster = Cluster::start(Options { wire_version: V1, ..options }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.move_coordinator("g", 1).unwrap();
    cluster.fill("t", 40, 10).unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 40).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    within_timeout("the commit of offset 40 to be visible", async {
        while consumer.committed(&tp(0), Some(TIMEOUT)).await.unwrap() != Some(40) {}
    })
    .await;
    cluster.fill("t", 60, 10).unwrap();
    read(&consumer, &mut seen, 100).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    // The position equals the committed offset, so the fetch names the group, and the lagging broker starts it at 40.
    cluster.cut_connections(Some(0)).unwrap();
    wait_until("the old records", &consumer, |c| c.statistics().dropped_records >= 60).await;
    cluster.fill("t", 50, 10).unwrap();
    read(&consumer, &mut seen, 150).await;
    seen.assert_exactly_in_order();
    assert_eq!(seen.total(), 150);
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_commits_are_sent_when_the_coordinator_returns() {
    // Wire v1 never replaces a coordinator.
    let cluster = cluster_on(V1, 3, 2, 20).await;
    cluster.move_coordinator("g", 2).unwrap();
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 20u64.into())];
    let consumer = consumer_with(&cluster, &auto);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let before = consumer.statistics();
    cluster.kill_broker(2).await.unwrap();
    wait_until("the consumer to notice", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_some()).await;
    for round in 2..=6 {
        cluster.clear_requests();
        cluster.fill("t", 20, 10).unwrap();
        read(&consumer, &mut seen, 20 * round).await;
        // The consumer repeats the lookup while the coordinator is down.
        within_timeout(
            "another coordinator lookup",
            cluster.wait_for("a lookup", |c| received(c, "FIND_COORDINATOR") > 3),
        )
        .await;
    }
    assert_eq!(consumer.state(), State::Running);
    let waiting = consumer.commit_async(Commit::Offsets(&polled(&consumer)), Some(TIMEOUT)).unwrap();
    let error = consumer
        .commit(&polled(&consumer), Some(Duration::from_millis(50)))
        .await
        .expect_err("the coordinator is down");
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    cluster.fill("t", 20, 10).unwrap();
    read(&consumer, &mut seen, 140).await;
    // This poll marks the earlier records as processed, so auto-commit goes past the explicit commit.
    consumer.poll(Some(Duration::ZERO)).await.unwrap();
    cluster.restart_broker(2).await.unwrap();
    within_timeout("the explicit commit", waiting).await.unwrap();
    within_timeout("the automatic commit", cluster.wait_for("all", |c| c.committed("g", "t") == c.end_offsets("t")))
        .await;
    wait_until("the failure to clear", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_none()).await;
    let after = consumer.statistics();
    assert_eq!((after.member, after.rebalances), (before.member, 0));
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn a_commit_that_cannot_connect_is_reported_as_not_sent() {
    let cluster = start_cluster(Options { leader_election: Duration::MAX, ..cluster_options(3) }).await;
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    cluster.move_coordinator("g", 1).unwrap();
    // Use a long heartbeat interval, so that no heartbeat detects the outage first.
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let consumer = consumer_with(&cluster, &slow);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    cluster.kill_broker(1).await.unwrap();
    // A timed-out query ensures that the consumer has noticed the closed connection.
    let asked = consumer.committed(&tp(0), Some(Duration::from_millis(100))).await;
    assert_eq!(asked.expect_err("the broker is down").kind(), ErrorKind::TimedOut);
    let commit = consumer.commit(&polled(&consumer), Some(Duration::from_millis(200))).await;
    assert_eq!(commit.expect_err("the broker is down").kind(), ErrorKind::TimedOut);
    closed(&consumer).await;
}
