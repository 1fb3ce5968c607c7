//! Membership, failover and committed offsets.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use cursus_embedded::{Cluster, Options};
use tokio::time::Instant;

use crate::client::{Client, Scripted, cluster, field, piped, start, start_with, wait_until, with_topic};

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

#[tokio::test(start_paused = true)]
async fn a_group_lives_through_joins_syncs_and_leaves() {
    let cluster = with_topic(1, 3).await;
    let mut client = Client::connect(&cluster, 0).await;
    let first = client.call("JOIN_GROUP topic=t group=g member=m").await;
    let member = field(&first, "member").to_owned();
    let (base, suffix) = member.rsplit_once('-').unwrap();
    assert!(base == "m" && suffix.len() == 4 && suffix.bytes().all(|b| b.is_ascii_digit()), "{member}");
    assert_eq!(first, format!("OK generation=1 member={member} assignments=[0 1 2]"));
    let second = client.call("JOIN_GROUP topic=t group=g member=n").await;
    assert!(second.ends_with("assignments=[2]"), "{second}");
    let call =
        |command: &str, generation: i64| format!("{command} topic=t group=g member={member} generation={generation}");
    assert_eq!(
        client.call(&call("HEARTBEAT", 1)).await,
        format!("ERROR: GEN_MISMATCH current=2 group=g member={member} requested=1")
    );
    assert_eq!(client.call(&call("SYNC_GROUP", 2)).await, format!("OK generation=2 member={member} assignments=[0 1]"));
    assert_eq!(
        client.call(&call("JOIN_GROUP", 2)).await,
        format!("OK generation=2 member={member} assignments=[0 1] resumed=true")
    );
    assert_eq!(client.call(&call("HEARTBEAT", -1)).await, format!("OK member={member} generation=-1"));
    assert_eq!(client.call(&call("LEAVE_GROUP", 2)).await, format!("OK group=g member={member} left=true"));
    assert_eq!(client.call(&call("HEARTBEAT", 3)).await, format!("ERROR: member_not_found group=g member={member}"));
    let view = cluster.group("g").unwrap();
    assert_eq!((view.generation, view.state.as_str(), view.members.len()), (3, "Stable", 1));
}

#[tokio::test(start_paused = true)]
async fn join_without_a_generation_leaves_the_previous_member_stale() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    let second = client.member("g", &member).await;
    assert!(second.starts_with(&format!("{member}-")), "{second}");
    assert_eq!(cluster.group("g").unwrap().members.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_rejoins_gets_another_id_even_if_the_same_digits_are_drawn() {
    let randomness = Arc::new(Scripted(&[9_999, 9_999], AtomicUsize::new(0)));
    let cluster = Cluster::start(Options { randomness, ..piped(1) }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!([client.member("g", "m").await, client.member("g", "m").await], ["m-9999", "m-0000"]);
}

#[tokio::test(start_paused = true)]
async fn every_command_checks_like_the_real_broker() {
    let cluster = with_topic(1, 1).await;
    cluster.create_topic("u", 1).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    for (command, error) in [
        ("JOIN_GROUP group=g", "missing_member command=JOIN_GROUP"),
        ("JOIN_GROUP topic=t", "missing_group command=JOIN_GROUP"),
        ("JOIN_GROUP topic=t group=g", "missing_member command=JOIN_GROUP"),
        ("JOIN_GROUP topic=u group=g member=m generation=x", "topic_not_assigned_to_group actual=u expected=t"),
        ("JOIN_GROUP topic=t group=g member=m generation=x", "invalid_generation command=JOIN_GROUP"),
        ("JOIN_GROUP topic=t group=x member=m generation=1", "group_not_found group=x"),
        ("JOIN_GROUP topic=x group=x member=m", "topic_not_found topic=x"),
        ("JOIN_GROUP topic=? group=x member=m", "topic_not_found topic=?"),
        ("SYNC_GROUP topic=t group=g member=m", "missing_generation command=SYNC_GROUP"),
        ("SYNC_GROUP topic=t group=x member=m generation=1", "group_not_found group=x"),
        ("SYNC_GROUP topic=t group=g member=z generation=9", "member_not_found group=g member=z"),
        ("HEARTBEAT topic=u group=g member=m", "topic_not_assigned_to_group actual=u expected=t"),
        ("HEARTBEAT topic=t group=g member=m generation=", "missing_generation command=HEARTBEAT"),
        ("LEAVE_GROUP topic=u group=g member=m", "missing_generation command=LEAVE_GROUP"),
        ("LEAVE_GROUP topic=u group=g member=m generation=x", "invalid_generation command=LEAVE_GROUP"),
        ("LEAVE_GROUP topic=u group=g member=m generation=1", "topic_not_assigned_to_group actual=u expected=t"),
        ("GROUP_STATUS x=1", "missing_group command=GROUP_STATUS"),
        ("GROUP_STATUS group=x", "group_status_failed reason=\"group 'x' not found\""),
        ("FIND_COORDINATOR x=1", "missing_coordinator_key command=FIND_COORDINATOR"),
        ("REGISTER_GROUP topic=x group=r", "topic_not_found topic=x"),
        (
            "REGISTER_GROUP topic=u group=g",
            "register_group_failed reason=\"topic mismatch (existing: t, requested: u)\"",
        ),
    ] {
        assert_eq!(client.call(command).await, format!("ERROR: {error}"), "{command}");
    }
    assert_eq!(client.call("REGISTER_GROUP topic=u group=r").await, "OK group=r topic=u registered=true");
    let pattern = client.call(&format!("SYNC_GROUP topic=? group=g member={member} generation=1")).await;
    assert!(pattern.ends_with("assignments=[0]"), "a pattern that matches the group's topic passes: {pattern}");
}

#[tokio::test(start_paused = true)]
async fn group_and_member_names_are_not_validated() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let joined = client.call("JOIN_GROUP topic=t group=a,b/~ž member=x=y\"").await;
    assert!(joined.contains(" member=x=y\"-"), "{joined}");
    assert!(client.call("LIST_GROUPS").await.contains(" groups=a,b/~ž"));
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_expires_and_the_others_get_a_generation_mismatch() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let first = client.member("g", "a").await;
    client.member("g", "b").await;
    let heartbeat = |generation| format!("HEARTBEAT topic=t group=g member={first} generation={generation}");
    let mut silent = Duration::ZERO;
    while cluster.group("g").unwrap().members.len() == 2 {
        client.call(&heartbeat(2)).await;
        cluster.advance(Duration::from_secs(2));
        silent += Duration::from_secs(2);
    }
    // Expiry comes after the session timeout, within one check interval.
    assert!((10..=16).contains(&silent.as_secs()), "{silent:?}");
    assert_eq!(
        client.call(&heartbeat(2)).await,
        format!("ERROR: GEN_MISMATCH current=3 group=g member={first} requested=2")
    );
    wait_until(&cluster, "the other to expire too", |cluster| cluster.group("g").unwrap().state == "Dead").await;
    assert_eq!(cluster.group("g").unwrap().generation, 4);
}

#[tokio::test(start_paused = true)]
async fn the_session_timeout_and_its_check_are_options() {
    let (session_timeout, expiry_check) = (Duration::from_millis(300), Duration::from_millis(50));
    let cluster = Cluster::start(Options { session_timeout, expiry_check, ..piped(1) }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    Client::connect(&cluster, 0).await.member("g", "a").await;
    let start = Instant::now();
    wait_until(&cluster, "the member to expire", |cluster| cluster.group("g").unwrap().members.is_empty()).await;
    assert!((300..=350).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_member_expires_on_command() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "a").await;
    cluster.expire_member("g", &member).unwrap();
    assert_eq!(
        client.call(&format!("HEARTBEAT topic=t group=g member={member} generation=1")).await,
        format!("ERROR: member_not_found group=g member={member}")
    );
    let again = cluster.expire_member("g", &member).unwrap_err().to_string();
    assert_eq!(again, format!("no member \"{member}\" in group \"g\"; its members are: none"));
}

#[tokio::test(start_paused = true)]
async fn existing_group_ignores_added_partitions() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.member("g", "a").await;
    cluster.create_topic("t", 4).unwrap();
    client.member("g", "b").await;
    let members = cluster.group("g").unwrap().members;
    assert_eq!(members.into_values().collect::<Vec<_>>(), [[0], [1]]);
    let fresh = client.call("JOIN_GROUP topic=t group=h member=a").await;
    assert!(fresh.ends_with("[0 1 2 3]"), "{fresh}");
}

#[tokio::test(start_paused = true)]
async fn moved_coordinator_keeps_members_and_grants_a_grace_period() {
    let cluster = with_topic(3, 3).await;
    let (old, new) = (cluster.coordinator("g"), (cluster.coordinator("g") + 1) % 3);
    let mut before = Client::connect(&cluster, old).await;
    let member = before.member("g", "m").await;
    cluster.advance(Duration::from_secs(9));
    cluster.move_coordinator("g", new).unwrap();
    assert_eq!(cluster.coordinator("g"), new);
    let port = cluster.brokers()[new].rsplit(':').next().unwrap().to_owned();
    let resume = format!("JOIN_GROUP topic=t group=g member={member} generation=1");
    assert_eq!(before.call(&resume).await, format!("ERROR: NOT_COORDINATOR host=127.0.0.1 port={port}"));
    let found = before.call("FIND_COORDINATOR group=g").await;
    assert_eq!(field(&found, "port"), port);
    cluster.advance(Duration::from_secs(9));
    let mut after = Client::connect(&cluster, new).await;
    let resumed = after.call(&resume).await;
    assert!(resumed.starts_with("OK generation=1") && resumed.ends_with("resumed=true"), "{resumed}");
}

#[tokio::test(start_paused = true)]
async fn a_standalone_broker_advertises_localhost_by_default() {
    let alone = cluster(1).await;
    let found = Client::connect(&alone, 0).await.call("FIND_COORDINATOR group=g").await;
    assert_eq!((field(&found, "coordinator_id"), field(&found, "host")), ("standalone", "localhost"));
    let options = Options { advertised_host: Some("broker.test".into()), ..piped(3) };
    let named = Cluster::start(options).await.unwrap();
    let found = Client::connect(&named, 0).await.call("FIND_COORDINATOR group=g").await;
    assert_eq!(field(&found, "host"), "broker.test");
    assert!(field(&found, "coordinator_id").starts_with("broker.test-"));
}
