//! A consumer resumes its membership if possible, and rejoins if the coordinator has lost it.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, ErrorKind, State};
use cursus_embedded::{Cluster, Options};

/// Whether a command was received whose text has all of these words.
fn asked(cluster: &Cluster, command: &str, words: &[&str]) -> bool {
    let has = |text: &str, word: &str| text.split(' ').any(|found| found == word);
    cluster
        .requests()
        .iter()
        .any(|request| request.command == command && words.iter().all(|word| has(&request.text, word)))
}

fn member_word(consumer: &Consumer) -> String {
    format!("member={}", consumer.statistics().member.expect("a member"))
}

#[tokio::test]
async fn membership_resumes_after_a_disconnect_and_earlier_records_can_be_committed() {
    let cluster = cluster_with(3, 2, 20).await;
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let before = consumer.statistics();
    cluster.clear_requests();
    cluster.lose_reply("HEARTBEAT", 1).unwrap();
    let (member, generation) = (member_word(&consumer), format!("generation={}", before.generation.unwrap()));
    let resume = cluster.wait_for("the resume", |c| asked(c, "JOIN_GROUP", &[&member, &generation]));
    within_timeout("the resume", resume).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.expect("the assignment is still valid");
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    let after = consumer.statistics();
    assert_eq!((after.member, after.generation, after.rebalances), (before.member, before.generation, 0));
    assert!(!asked(&cluster, "SYNC_GROUP", &[]), "the same generation is the same assignment");
    closed(&consumer).await;
}

#[tokio::test]
async fn disconnect_between_heartbeats_causes_no_join() {
    let cluster = cluster_with(1, 1, 10).await;
    // The first heartbeat is due 5 s after the assignment.
    let rare = [("heartbeat_interval_ms", 30_000u64.into()), ("expected_session_timeout_ms", 90_000u64.into())];
    let consumer = consumer_with(&cluster, &rare);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let member = member_word(&consumer);
    cluster.clear_requests();
    cluster.cut_connections(None).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    read(&consumer, &mut seen, 20).await;
    skip_time(Duration::from_secs(5)).await;
    let heartbeat = cluster.wait_for("a heartbeat", |c| asked(c, "HEARTBEAT", &[&member]));
    within_timeout("a heartbeat", heartbeat).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.expect("the assignment is still valid");
    assert_eq!(received(&cluster, "JOIN_GROUP"), 0);
    closed(&consumer).await;
}

#[tokio::test]
async fn new_generation_causes_a_sync_without_a_rejoin() {
    let cluster = cluster_with(3, 4, 40).await;
    let first = consumer(&cluster);
    let mut seen = Seen::default();
    read(&first, &mut seen, 40).await;
    let member = first.statistics().member;
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the new assignment", &first, |c| c.assignment().len() == 2).await;
    let generation = format!("generation={}", second.statistics().generation.unwrap());
    assert!(asked(&cluster, "SYNC_GROUP", &[&member_word(&first), &generation]));
    assert_eq!(first.statistics().member, member);
    assert_eq!(received(&cluster, "JOIN_GROUP"), 2, "one join per member");
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn resume_with_a_stale_generation_causes_a_sync() {
    let cluster = cluster_with(1, 4, 40).await;
    let first = consumer(&cluster);
    let mut seen = Seen::default();
    read(&first, &mut seen, 40).await;
    first.commit(&polled(&first), Some(TIMEOUT)).await.unwrap();
    let member = first.statistics().member;
    // Hold the first member's heartbeat, so that it misses the new generation.
    let hold = cluster.hold("HEARTBEAT");
    within_timeout("a heartbeat", hold.reached()).await;
    let second = consumer(&cluster);
    started(&second).await;
    cluster.clear_requests();
    cluster.cut_connections(None).unwrap();
    wait_until("the new assignment", &first, |c| c.assignment().len() == 2 && c.state() == State::Running).await;
    assert!(asked(&cluster, "JOIN_GROUP", &[&member_word(&first), "generation=1"]));
    assert!(asked(&cluster, "SYNC_GROUP", &[&member_word(&first), "generation=2"]));
    assert_eq!((first.statistics().member, first.statistics().rebalances), (member, 1));
    drop(hold);
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovering_coordinator_does_not_revoke_the_assignment() {
    let cluster = cluster_with(3, 2, 20).await;
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let before = consumer.statistics();
    let denial = "group_not_found class=not_found retryable=false group=g";
    cluster.fail_next("JOIN_GROUP", 4, denial).unwrap();
    cluster.fail_next("BATCH_COMMIT", 1, denial).unwrap();
    // Both the commit and the resulting resume get `group_not_found`, and are retried until the coordinator recovers.
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    cluster.fail_next("JOIN_GROUP", 4, denial).unwrap();
    cluster.fail_next("HEARTBEAT", 1, denial).unwrap();
    wait_until("the error to be reported", &consumer, |c| c.statistics().failing_seconds.is_some()).await;
    cluster.fill("t", 20, 10).unwrap();
    read(&consumer, &mut seen, 40).await;
    wait_until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    let after = consumer.statistics();
    assert_eq!((after.rebalances, after.member, after.generation), (0, before.member, before.generation));
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn join_at_a_recovering_coordinator_leaves_no_stale_member() {
    let cluster = cluster_with(3, 2, 20).await;
    cluster.fail_next("SYNC_GROUP", 3, "group_not_found group=g").unwrap();
    cluster.fail_next("FETCH_OFFSET", 1, "group_not_found group=g").unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    assert_eq!(received(&cluster, "JOIN_GROUP"), 1);
    closed(&consumer).await;
}

/// Skips ahead by half a minute while the coordinator keeps replying `group_not_found`.
async fn denied_for_half_a_minute(cluster: &Cluster) {
    for _ in 0..5 {
        let tries = received(cluster, "JOIN_GROUP");
        // A second attempt shows that the consumer has handled the first reply.
        within_timeout(
            "the join to be retried",
            cluster.wait_for("two joins", |c| received(c, "JOIN_GROUP") > tries + 1),
        )
        .await;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(7)).await;
        tokio::time::resume();
    }
}

#[tokio::test]
async fn persistently_unknown_group_is_rejoined() {
    // A recovering Wire v1 broker reports its groups as unknown.
    let cluster = cluster_on(V1, 1, 2, 20).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    let member = consumer.statistics().member;
    cluster.fail_next("HEARTBEAT", 1, "group_not_found group=g").unwrap();
    cluster.fail_next("JOIN_GROUP", 100_000, "group_not_found group=g").unwrap();
    // A clock jump can time out a request, which restarts the half minute.
    let is_resuming =
        || cluster.requests().iter().rfind(|it| it.command == "JOIN_GROUP").unwrap().text.contains("generation=");
    for _ in 0..3 {
        denied_for_half_a_minute(&cluster).await;
    }
    wait_until("the membership to be abandoned", &consumer, |c| c.state() == State::Rebalancing && !is_resuming())
        .await;
    cluster.clear_faults();
    wait_until("a new member id", &consumer, |c| {
        c.statistics().rebalances == 1 && c.state() == State::Running && c.statistics().member != member
    })
    .await;
    closed(&consumer).await;
}

#[tokio::test]
async fn committed_offsets_are_reset_after_a_broker_loses_its_data() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 100).await;
        let consumer = consumer(&cluster);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 100).await;
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        // Start a new cluster on the same address, without the group and with different records.
        let port = cluster.brokers()[0].rsplit_once(':').unwrap().1.parse().unwrap();
        cluster.stop().await;
        let options = Options { brokers: 1, port: Some(port), ..Default::default() };
        let wiped = Cluster::start(Options { wire_version: version, ..options }).await.unwrap();
        wiped.create_topic("t", 1).unwrap();
        wiped.fill("t", 50, 100).unwrap();
        // Wire v2 reports its recovery, so the consumer believes it within seconds.
        if version == V1 {
            denied_for_half_a_minute(&wiped).await;
        }
        let mut again = Seen::default();
        read(&consumer, &mut again, 50).await;
        assert_eq!(again.0[&tp(0)], (0..50).collect::<Vec<_>>());
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn an_unanswered_heartbeat_or_commit_does_not_end_the_membership() {
    let options = Options {
        brokers: 1,
        session_timeout: Duration::from_secs(3),
        expiry_check: Duration::from_millis(50),
        ..Default::default()
    };
    let cluster = start_cluster(options).await;
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    let consumer = consumer_with(&cluster, &[("expected_session_timeout_ms", 3_000u64.into())]);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    let member = consumer.statistics().member;
    let holds = [cluster.hold("HEARTBEAT"), cluster.hold("BATCH_COMMIT")];
    let commit = consumer.commit_async((&batch).into(), None).unwrap();
    for hold in &holds {
        within_timeout("the held request", hold.reached()).await;
    }
    cluster.clear_requests();
    // Check that the member survives for two session timeouts.
    within_timeout(
        "heartbeats for two sessions",
        cluster.wait_for("heartbeats", |c| {
            c.requests().iter().filter(|request| request.command == "HEARTBEAT").count() > 60
        }),
    )
    .await;
    assert_eq!((consumer.statistics().member, consumer.statistics().rebalances), (member, 0));
    for hold in holds {
        hold.release();
    }
    within_timeout("the commit", commit).await.unwrap();
    closed(&consumer).await;
}

#[tokio::test]
async fn unauthorized_join_or_fetch_is_reported() {
    for command in ["JOIN_GROUP", fetch_command()] {
        let cluster = cluster_with(1, 1, 10).await;
        cluster.fail_next(command, 1000, &format!("NOT_AUTHORIZED_FOR_OPERATION command={command}")).unwrap();
        let consumer = consumer(&cluster);
        let refused = async {
            loop {
                if let Err(error) = consumer.poll(Some(TIMEOUT)).await {
                    return error;
                }
            }
        };
        let error = within_timeout("the authorization error", refused).await;
        assert_eq!(error.kind(), ErrorKind::Authorization, "{command}: {error}");
    }
}
