//! Membership, failover and committed offsets.

use std::time::Duration;

use cursus_embedded::Options;

use crate::client::{Client, piped, start, start_with, wait_until};

const FETCH_OFFSET: &str = "FETCH_OFFSET topic=t partition=0 group=g include_found=true";

#[tokio::test(start_paused = true)]
async fn members_keep_their_partitions_as_far_as_balance_allows() {
    let (cluster, mut client) = start(1).await;
    let assigned = || Vec::from_iter(cluster.group("g").unwrap().members.into_values());
    client.join("g", "d").await;
    client.join("g", "c").await;
    assert_eq!(assigned(), [[3, 4, 5], [0, 1, 2]]);
    client.join("g", "b").await;
    assert_eq!(assigned(), [[2, 5], [3, 4], [0, 1]]);
    client.join("g", "a").await;
    assert_eq!(assigned(), [vec![1], vec![2, 5], vec![3, 4], vec![0]]);
}

#[tokio::test(start_paused = true)]
async fn the_coordinator_fails_over_with_members_offsets_and_a_grace_period() {
    for group in ["g", "not-moved"] {
        let (cluster, _) = start(3).await;
        let old = cluster.coordinator(group);
        let mut client = Client::connect(&cluster, old).await;
        let member = client.join(group, "m").await;
        client.ok(&format!("BATCH_COMMIT {member} offsets=P0:4")).await;
        cluster.advance(Duration::from_secs(9));
        cluster.kill_broker(old).await.unwrap();
        wait_until(&cluster, "the failover", |cluster| cluster.coordinator(group) != old).await;
        cluster.advance(Duration::from_secs(9));
        let mut client = Client::connect(&cluster, cluster.coordinator(group)).await;
        client.ok(&format!("HEARTBEAT {member}")).await;
        assert_eq!(client.code(&format!("BATCH_COMMIT {member} offsets=P0:3")).await, "offset_regression");
    }
}

#[tokio::test(start_paused = true)]
async fn members_survive_a_standalone_restart() {
    let (cluster, mut client) = start(1).await;
    let member = client.join("g", "m").await;
    cluster.kill_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    assert!(Client::connect(&cluster, 0).await.ok(&format!("JOIN_GROUP {member}")).await.ends_with("resumed=true"));
}

#[tokio::test(start_paused = true)]
async fn a_recovering_broker_rejects_group_commands_and_reports_zero_offsets() {
    let cluster = start_with(Options { recovery: Duration::from_secs(4), ..piped(3) }).await;
    let heartbeat = format!("HEARTBEAT {}", Client::connect(&cluster, 0).await.join("g", "m").await);
    cluster.kill_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    cluster.advance(Duration::from_secs(3));
    let mut client = Client::connect(&cluster, 0).await;
    for line in [&heartbeat, FETCH_OFFSET, "JOIN_GROUP topic=t group=g member=n", "STREAM topic=t partition=0 group=g"]
    {
        assert_eq!(client.code(line).await, "consumer_metadata_recovering");
    }
    assert!(client.ok("LIST_OFFSETS topic=t partition=0").await.ends_with("earliest=0:latest=0:leo=0:hwm=0"));
    cluster.advance(Duration::from_secs(1));
    client.ok(&heartbeat).await;
    assert!(client.ok("LIST_OFFSETS topic=t partition=0").await.ends_with("hwm=10"));
}

#[tokio::test(start_paused = true)]
async fn found_distinguishes_a_commit_of_zero_without_lag() {
    let lag = Duration::from_secs(1);
    let cluster = start_with(Options { coordinator_commit_lag: lag, follower_lag: lag, ..piped(3) }).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.code(FETCH_OFFSET).await, "group_not_found");
    let commit = format!("COMMIT_OFFSET {} partition=0 offset=0", client.join("g", "m").await);
    assert_eq!(client.code(&format!("{commit} registration_epoch=2")).await, "group_epoch_mismatch");
    assert_eq!(client.ok(FETCH_OFFSET).await, "OK offset=0 found=false");
    client.ok(&commit).await;
    assert_eq!(
        client.ok(&format!("{FETCH_OFFSET} include_epoch=true")).await,
        "OK offset=0 found=true registration_epoch=1"
    );
}

#[tokio::test(start_paused = true)]
async fn a_batch_commit_takes_at_most_1024_distinct_named_pairs() {
    let (cluster, mut client) = start(1).await;
    cluster.create_topic("t", 1_025).unwrap();
    let commit = format!("BATCH_COMMIT {}", client.join("g", "m").await);
    let pairs = |count| Vec::from_iter((0..count).map(|number| format!("P{number}:1"))).join(",");
    assert_eq!(client.code(&format!("{commit} P0:1")).await, "invalid_batch_commit_format");
    for invalid in ["P0:1,P0:2", "0:1", &pairs(1_025)] {
        assert_eq!(client.code(&format!("{commit} offsets={invalid}")).await, "invalid_batch_commit_entry");
    }
    assert!(cluster.committed("g", "t").is_empty());
    assert_eq!(client.ok(&format!("{commit} offsets={}", pairs(1_024))).await, "OK batched=1024");
}

#[tokio::test(start_paused = true)]
async fn commits_fail_while_a_join_is_being_stored() {
    let cluster = start_with(Options { rebalance_lag: Duration::from_secs(1), ..piped(3) }).await;
    let (mut client, mut other) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 0).await);
    let commit = format!("BATCH_COMMIT {} offsets=P0:1", client.join("g", "m").await);
    cluster.clear_requests();
    other.send("JOIN_GROUP topic=t group=g member=n").await;
    wait_until(&cluster, "the join", |cluster| !cluster.requests().is_empty()).await;
    let error = client.send(&commit).await.error().await;
    assert_eq!((&*error.code, error.retryable), ("coordinator_error", Some(false)));
    assert!(error.field("reason").unwrap().contains("lifecycle update in progress"));
    other.frame().await.unwrap();
    assert_eq!(client.code(&commit).await, "GEN_MISMATCH");
}

#[tokio::test(start_paused = true)]
async fn remaining_members_lose_no_partition_to_a_leave_an_expiry_or_a_restart() {
    for expires in [false, true] {
        let (cluster, mut client) = start(1).await;
        for name in ["a", "b", "c", "d"] {
            client.join("g", name).await;
        }
        let before = cluster.group("g").unwrap().members;
        let members = Vec::from_iter(before.keys().map(|id| format!("topic=t group=g member={id} generation=4")));
        if expires {
            cluster.advance(Duration::from_secs(8));
            for member in &members[2..] {
                client.ok(&format!("HEARTBEAT {member}")).await;
            }
            cluster.advance(Duration::from_secs(8));
        } else {
            client.ok(&format!("LEAVE_GROUP {}", members[0])).await;
        }
        let after = cluster.group("g").unwrap();
        assert_eq!((after.generation, after.members.len()), (5, if expires { 2 } else { 3 }));
        assert!(after.members.iter().all(|(id, owned)| before[id].iter().all(|number| owned.contains(number))));

        cluster.kill_broker(0).await.unwrap();
        cluster.restart_broker(0).await.unwrap();
        assert_eq!(cluster.group("g").unwrap(), after);
        let commit = format!("BATCH_COMMIT {} offsets=P0:1", members[3]);
        assert_eq!(Client::connect(&cluster, 0).await.code(&commit).await, "GEN_MISMATCH");
    }
}
