//! Behaviour without a Raft leader or a majority, as recorded from three real brokers.

use std::time::Duration;

use cursus_embedded::Cluster;

use super::client::{Client, with_topic};
use crate::client::{field, wait_until};

const SECOND: Duration = Duration::from_secs(1);

/// A member of a group that broker 2 coordinates, its connection, and its arguments.
async fn member(cluster: &Cluster) -> (Client, String) {
    cluster.move_coordinator("g", 2).unwrap();
    cluster.move_coordinator("txn:x", 2).unwrap();
    let mut client = Client::connect(cluster, 2).await;
    let member = client.join("g", "m").await;
    (client, format!("topic=t group=g member={member} generation=1"))
}

/// Asserts that the commands that need Raft fail with this reason, and that the others still work.
async fn assert_undecided(client: &mut Client, member: &str, reason: &str) {
    let applied = format!("reason=\"forward raft apply to leader: {reason}\"");
    for (command, code) in [
        (format!("COMMIT_OFFSET {member} partition=0 offset=1"), "offset_sync_failed"),
        (format!("BATCH_COMMIT {member} P0:1,P1:1"), "raft_batch_apply_failed"),
        ("JOIN_GROUP topic=t group=g member=n".to_owned(), "register_group_failed"),
        ("JOIN_GROUP topic=t group=new member=n".to_owned(), "register_group_failed"),
        (format!("LEAVE_GROUP {member}"), "register_group_failed"),
        ("REGISTER_GROUP topic=t group=new".to_owned(), "register_group_failed"),
        ("INIT_PRODUCER_ID transactional_id=x".to_owned(), "transaction_sync_failed"),
    ] {
        let answer = client.call(&command).await;
        // Skip redirects for groups that another broker coordinates.
        if !answer.starts_with("ERROR: NOT_COORDINATOR") {
            assert_eq!(answer, format!("ERROR: {code} {applied}"), "{command}");
        }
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
async fn changes_fail_until_a_new_raft_leader_is_elected() {
    let cluster = with_topic(3, 3).await;
    let (mut client, member) = member(&cluster).await;
    let made = client.call("INIT_PRODUCER_ID transactional_id=x").await;
    let owner = format!("transactional_id=x producerId={} epoch=0", field(&made, "producerId"));
    client.call(&format!("BEGIN_TXN {owner}")).await;
    let abort = format!("END_TXN {owner} result=abort");
    let leader = cluster.brokers()[0].parse::<std::net::SocketAddr>().unwrap();
    let leader = format!("{}:{}", leader.ip(), leader.port() + 1);
    cluster.kill_broker(0).await.unwrap();
    let refused = format!("failed to forward request to {leader}: dial tcp {leader}: connect: connection refused");
    assert_undecided(&mut client, &member, &refused).await;
    let forwarded = format!("ERROR: forward_to_leader_failed leader={leader} reason=\"{refused}\"");
    assert_eq!(client.call("CREATE topic=new partitions=1").await, forwarded);
    assert_eq!(client.call("DELETE topic=t").await, forwarded);
    assert_eq!(client.call("LIST").await, forwarded);
    let undecided = format!("ERROR: transaction_abort_failed reason=\"forward raft apply to leader: {refused}\"");
    assert_eq!(client.call(&abort).await, undecided);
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
    assert_undecided(&mut client, &member, "leader unknown, cannot process command: no leader available from Raft")
        .await;
    assert_eq!(client.call("CREATE topic=new partitions=1").await, "ERROR: no_raft_leader");
    assert_eq!(client.call("LIST").await, "ERROR: no_raft_leader");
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
async fn a_transaction_needs_the_groups_coordinator_for_its_offsets() {
    let cluster = with_topic(3, 3).await;
    let (_client, member) = member(&cluster).await;
    cluster.move_coordinator("txn:x", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let made = client.call("INIT_PRODUCER_ID transactional_id=x").await;
    let owner = format!("transactional_id=x producerId={} epoch=0", field(&made, "producerId"));
    client.call(&format!("BEGIN_TXN {owner}")).await;
    assert!(client.call(&format!("SEND_OFFSETS_TO_TXN {owner} {member} P0:1")).await.starts_with("OK"));
    cluster.kill_broker(2).await.unwrap();
    cluster.advance(60 * SECOND);
    let mut client = Client::connect(&cluster, 0).await;
    let refused = client.call(&format!("SEND_OFFSETS_TO_TXN {owner} {member} P0:2")).await;
    assert!(refused.starts_with("failed to forward request to"), "real brokers omit the ERROR prefix too: {refused}");
    let refused = client.call(&format!("END_TXN {owner} result=commit")).await;
    assert!(refused.starts_with("ERROR: transaction_commit_failed state=open reason=\"failed to forward"), "{refused}");
    cluster.restart_broker(2).await.unwrap();
    assert!(client.call(&format!("END_TXN {owner} result=commit")).await.contains("state=committed"));
    assert_eq!(cluster.committed("g", "t")[&0], 1);
}

#[tokio::test(start_paused = true)]
async fn only_the_raft_leader_serves_list() {
    let cluster = with_topic(3, 1).await;
    let topics = "OK count=2 topics=__consumer_offsets,t";
    assert_eq!(Client::connect(&cluster, 0).await.call("LIST").await, topics);
    let mut other = Client::connect(&cluster, 1).await;
    let answer = other.call("LIST").await;
    assert!(answer.starts_with("ERROR: unknown_command command=\"LIST internal_token="), "{answer}");
    cluster.kill_broker(0).await.unwrap();
    cluster.advance(SECOND);
    assert_eq!(other.call("LIST").await, topics, "this broker is now the Raft leader");
}
