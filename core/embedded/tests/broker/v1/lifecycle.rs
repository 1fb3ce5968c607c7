//! Stopping, killing and restarting brokers, and the effect on leaders and coordinators.

use std::time::Duration;

use super::client::{Client, with_topic};
use crate::client::{field, numbered};

#[tokio::test(start_paused = true)]
async fn a_dead_coordinator_is_never_replaced_and_keeps_its_members_across_a_restart() {
    let cluster = with_topic(3, 3).await;
    cluster.move_coordinator("g", 2).unwrap();
    let mut client = Client::connect(&cluster, 2).await;
    let member = client.join("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=1")).await;
    cluster.kill_broker(2).await.unwrap();
    cluster.advance(Duration::from_secs(30));
    let mut other = Client::connect(&cluster, 0).await;
    let port = cluster.brokers()[2].rsplit(':').next().unwrap().to_owned();
    assert_eq!(field(&other.call("FIND_COORDINATOR group=g").await, "port"), port);
    assert_eq!(other.call("GROUP_STATUS group=g").await, format!("ERROR: NOT_COORDINATOR host=127.0.0.1 port={port}"));
    cluster.restart_broker(2).await.unwrap();
    cluster.advance(Duration::from_secs(9));
    let mut client = Client::connect(&cluster, 2).await;
    let resumed = client.call(&format!("JOIN_GROUP topic=t group=g member={member} generation=1")).await;
    assert!(resumed.ends_with("resumed=true"), "{resumed}");
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=1");
}

#[tokio::test(start_paused = true)]
async fn a_standalone_restart_loses_members_and_keeps_offsets() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.join("g", "m").await;
    client.join("g", "n").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=2 offset=2")).await;
    cluster.stop_broker(0).await.unwrap();
    cluster.restart_broker(0).await.unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(
        client.call(&format!("HEARTBEAT topic=t group=g member={member} generation=2")).await,
        format!("ERROR: member_not_found member={member} group=g")
    );
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=2");
    assert!(client.call("JOIN_GROUP topic=t group=g member=m").await.starts_with("OK generation=1 "));
    assert_eq!(client.offsets("partition=0 offset=0 group=g").await, [2]);
}
