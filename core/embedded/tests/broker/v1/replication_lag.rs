//! Replication and recovery delays between brokers.

use std::time::Duration;

use cursus_embedded::{Cluster, Options};
use tokio::time::Instant;

use super::client::{Client, piped};
use crate::client::{field, wait_until};

/// Starts three brokers with one of the realistic delays enabled. Broker 0 is the Raft leader.
async fn slow(change: impl FnOnce(&mut Options, Options)) -> Cluster {
    let mut options = piped(3);
    change(&mut options, Options::realistic());
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 3).unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn old_owner_can_commit_until_a_join_takes_effect() {
    let cluster = slow(|options, real| options.rebalance_lag = real.rebalance_lag).await;
    let coordinator = cluster.coordinator("g");
    let mut old = Client::connect(&cluster, coordinator).await;
    let member = old.join("g", "a").await;
    let mut new = Client::connect(&cluster, coordinator).await;
    let asked = Instant::now();
    new.send_request("JOIN_GROUP topic=t group=g member=b").await;
    wait_until(&cluster, "the join", |cluster| cluster.requests().len() == 2).await;
    let commit = |partition: u32| {
        format!("COMMIT_OFFSET topic=t group=g member={member} generation=1 partition={partition} offset=1")
    };
    assert_eq!(old.call(&commit(2)).await, "OK");
    let joined = new.receive_text().await;
    assert_eq!(field(&joined, "generation"), "2");
    assert!(asked.elapsed() >= Duration::from_millis(85), "{:?}", asked.elapsed());
    assert!(old.call(&commit(2)).await.starts_with("ERROR: GEN_MISMATCH current=2"));
    // A leave is acknowledged before it takes effect.
    let left = new.call(&format!("LEAVE_GROUP topic=t group=g member={} generation=2", field(&joined, "member"))).await;
    assert!(left.starts_with("OK"), "{left}");
    assert_eq!(cluster.group("g").unwrap().members.len(), 2);
    wait_until(&cluster, "the leave to take effect", |cluster| cluster.group("g").unwrap().members.len() == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_redirects_to_itself_until_it_knows_a_new_topic() {
    let cluster = slow(|options, real| options.metadata_lag = real.metadata_lag).await;
    cluster.advance(Duration::from_secs(1));
    let (mut leader, mut other) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    assert!(other.call("CREATE topic=new partitions=2").await.starts_with("OK"));
    assert!(leader.call("METADATA topic=new").await.starts_with("OK"));
    assert_eq!(other.call("METADATA topic=new").await, "ERROR: topic_not_found topic=new");
    let myself = format!("ERROR: NOT_LEADER LEADER_IS {}", cluster.brokers()[1]);
    assert_eq!(other.call("CONSUME topic=new partition=1 offset=0 member=m").await, myself);
    cluster.advance(Duration::from_millis(100));
    assert!(other.call("METADATA topic=new").await.starts_with("OK"));
}

#[tokio::test(start_paused = true)]
async fn restarted_broker_recovers_its_peers_and_then_its_groups() {
    let cluster = slow(|options, real| options.recovery = real.recovery).await;
    cluster.move_coordinator("g", 2).unwrap();
    let member = Client::connect(&cluster, 2).await.join("g", "m").await;
    cluster.kill_broker(2).await.unwrap();
    cluster.move_leader("t", 2, 0).unwrap();
    cluster.restart_broker(2).await.unwrap();
    let mut client = Client::connect(&cluster, 2).await;
    let heartbeat = format!("HEARTBEAT topic=t group=g member={member} generation=1");
    let myself = format!("ERROR: NOT_LEADER LEADER_IS {}", cluster.brokers()[2]);
    // It reports the leaders from before it went down.
    let before = format!("OK topic=t partitions=3 leaders={} epochs=1,1,1", cluster.brokers().join(","));
    for (group, coordinator, metadata) in [
        (
            "ERROR: coordinator_not_available",
            "ERROR: find_coordinator_failed reason=\"no active brokers available\"",
            "ERROR: topic_not_found topic=t",
        ),
        ("ERROR: group_not_found group=g", "OK coordinator_id=", before.as_str()),
    ] {
        assert_eq!(client.call(&heartbeat).await, group);
        assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, group);
        let found = client.call("FIND_COORDINATOR group=g").await;
        assert!(found.starts_with(coordinator), "{found}");
        let led = client.call("METADATA topic=t").await;
        assert!(led.starts_with(metadata), "{led}");
        assert_eq!(client.call("REGISTER_GROUP topic=t group=new").await, "ERROR: topic_not_found topic=t");
        assert_eq!(client.call("LIST_GROUPS").await, "OK count=0 groups=");
        assert_eq!(client.call("CONSUME topic=t partition=2 offset=0 member=m").await, myself);
        cluster.advance(Duration::from_millis(1_500));
    }
    assert!(client.call(&heartbeat).await.starts_with("OK"));
    let led = client.call("METADATA topic=t").await;
    assert!(led.contains(" epochs=1,1,2 "), "{led}");
}
