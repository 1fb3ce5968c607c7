//! Behaviour without a Raft leader or a majority.

use std::time::Duration;

use cursus_embedded::Cluster;
use tokio::time::Instant;

use crate::client::{Client, field, wait_until, with_topic};

const SECOND: Duration = Duration::from_secs(1);
const UNAVAILABLE: &str = "coordinator_not_available";

/// A member of a group that broker 2 coordinates, its connection, and its arguments.
async fn member(cluster: &Cluster) -> (Client, String) {
    cluster.move_coordinator("g", 2).unwrap();
    cluster.move_coordinator("new", 2).unwrap();
    cluster.move_coordinator("txn:x", 2).unwrap();
    let mut client = Client::connect(cluster, 2).await;
    let member = client.member("g", "m").await;
    (client, format!("topic=t group=g member={member} generation=1"))
}

/// Asserts that the commands that need Raft fail, and that the others still work.
async fn assert_undecided(client: &mut Client, member: &str) {
    for (command, code) in [
        (format!("COMMIT_OFFSET {member} partition=0 offset=1"), UNAVAILABLE),
        (format!("BATCH_COMMIT {member} offsets=P0:1,P1:1"), UNAVAILABLE),
        ("JOIN_GROUP topic=t group=g member=n".to_owned(), UNAVAILABLE),
        ("JOIN_GROUP topic=t group=new member=n".to_owned(), UNAVAILABLE),
        (format!("LEAVE_GROUP {member}"), UNAVAILABLE),
        ("REGISTER_GROUP topic=t group=new".to_owned(), "register_group_failed"),
        ("INIT_PRODUCER_ID transactional_id=x".to_owned(), "transaction_sync_failed"),
    ] {
        assert_eq!(client.code(&command).await, code, "{command}");
    }
    for command in ["HEARTBEAT", "SYNC_GROUP"] {
        assert!(client.call(&format!("{command} {member}")).await.starts_with("OK"), "{command}");
    }
    assert_eq!(
        client.call(&format!("COMMIT_OFFSET {member} partition=0 offset=1 validate_only=true")).await,
        "OK validated=true"
    );
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=0");
    assert!(client.call("METADATA topic=t").await.starts_with("OK"));
}

#[tokio::test(start_paused = true)]
async fn restarted_raft_leader_becomes_a_follower() {
    let cluster = with_topic(3, 3).await;
    let (mut client, member) = member(&cluster).await;
    cluster.kill_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    assert_undecided(&mut client, &member).await;
    cluster.advance(SECOND);
    assert_eq!(client.call(&format!("BATCH_COMMIT {member} offsets=P0:1,P1:1")).await, "OK batched=2");
}

#[tokio::test(start_paused = true)]
async fn changes_fail_until_a_new_raft_leader_is_elected() {
    let cluster = with_topic(3, 3).await;
    let (mut client, member) = member(&cluster).await;
    let made = client.call("INIT_PRODUCER_ID transactional_id=x").await;
    let owner = format!("transactional_id=x producerId={} epoch=0", field(&made, "producerId"));
    client.call(&format!("BEGIN_TXN {owner}")).await;
    let abort = format!("END_TXN {owner} result=abort");
    cluster.kill_broker(0).await.unwrap();
    assert_undecided(&mut client, &member).await;
    for command in ["CREATE topic=new partitions=1", "DELETE topic=t"] {
        assert_eq!(client.code(command).await, "forward_to_leader_failed", "{command}");
    }
    assert_eq!(client.code(&abort).await, "transaction_sync_failed");
    cluster.advance(SECOND / 2);
    assert_eq!(client.call(&format!("COMMIT_OFFSET {member} partition=0 offset=1")).await, "OK");
    assert_eq!(cluster.leader("t", 0).unwrap(), 1, "the Raft leader takes over leaderless partitions");
    assert!(client.call("CLUSTER_STATUS").await.contains("\"raft_state\":\"Follower\""));
    assert_eq!(client.call(&abort).await, "OK transactional_id=x state=aborted");
    // The new leader stays in place when the old one returns.
    cluster.restart_broker(0).await.unwrap();
    cluster.kill_broker(0).await.unwrap();
    assert_eq!(client.call(&format!("COMMIT_OFFSET {member} partition=0 offset=2")).await, "OK");
}

#[tokio::test(start_paused = true)]
async fn minority_accepts_no_changes_and_expires_no_members() {
    let cluster = with_topic(3, 3).await;
    let (_, member) = member(&cluster).await;
    cluster.kill_broker(0).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(60 * SECOND);
    let mut client = Client::connect(&cluster, 2).await;
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
    assert_eq!(cluster.leader("t", 0).unwrap(), 0, "a minority cannot elect a leader");
    assert_undecided(&mut client, &member).await;
    assert_eq!(client.call("CREATE topic=new partitions=1").await, "ERROR: no_raft_leader");
    assert!(client.call("CLUSTER_STATUS").await.contains("\"raft_state\":\"Candidate\""));
    cluster.restart_broker(1).await.unwrap();
    assert_eq!(
        client.call("CREATE topic=new partitions=1").await,
        "ERROR: no_raft_leader",
        "the election has not finished"
    );
    wait_until(&cluster, "another leader", |cluster| cluster.leader("t", 0).unwrap() == 1).await;
    assert_eq!(client.call(&format!("COMMIT_OFFSET {member} partition=0 offset=1")).await, "OK");
}

#[tokio::test(start_paused = true)]
async fn request_to_a_paused_leader_waits_until_the_election() {
    let cluster = with_topic(3, 3).await;
    let (mut client, member) = member(&cluster).await;
    cluster.pause_broker(0).unwrap();
    let commit = |offset: u64| format!("COMMIT_OFFSET {member} partition=0 offset={offset}");
    client.send(&commit(1)).await;
    wait_until(&cluster, "the commit", |cluster| cluster.requests().iter().any(|it| it.command == "COMMIT_OFFSET"))
        .await;
    cluster.resume_broker(0).unwrap();
    assert_eq!(client.reply().await, "OK");
    cluster.pause_broker(0).unwrap();
    assert_eq!(client.code(&commit(2)).await, UNAVAILABLE);
    assert_eq!(client.call(&commit(2)).await, "OK", "there is another leader by then");
}

#[tokio::test(start_paused = true)]
async fn partition_moved_to_a_dead_broker_fails_over_immediately() {
    let cluster = with_topic(3, 3).await;
    cluster.kill_broker(2).await.unwrap();
    cluster.advance(SECOND);
    assert_eq!(cluster.leader("t", 2).unwrap(), 0);
    let begun = Instant::now();
    cluster.create_topic("new", 3).unwrap();
    wait_until(&cluster, "a leader", |cluster| cluster.leader("new", 2).unwrap() == 0).await;
    cluster.move_leader("t", 1, 2).unwrap();
    wait_until(&cluster, "another leader", |cluster| cluster.leader("t", 1).unwrap() == 0).await;
    assert!(begun.elapsed() < SECOND, "after {:?}", begun.elapsed());
}
