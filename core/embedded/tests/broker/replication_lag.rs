//! Replication delays between brokers.

use std::time::Duration;

use cursus_embedded::{Cluster, Options};

use crate::client::{Client, numbered, piped};

/// Starts three brokers with one of the realistic delays enabled. Broker 0 is the Raft leader.
async fn slow(change: impl FnOnce(&mut Options, Options)) -> Cluster {
    let mut options = piped(3);
    change(&mut options, Options::realistic());
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 3).unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_is_briefly_unknown_to_other_brokers() {
    let cluster = slow(|options, real| options.metadata_lag = real.metadata_lag).await;
    cluster.advance(Duration::from_secs(1));
    let (mut leader, mut other) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    assert!(other.call("CREATE topic=new partitions=2").await.starts_with("OK"));
    assert!(leader.call("METADATA topic=new").await.starts_with("OK"));
    assert_eq!(other.call("METADATA topic=new").await, "ERROR: topic_not_found topic=new");
    cluster.advance(Duration::from_millis(100));
    assert!(other.call("METADATA topic=new").await.starts_with("OK"));
}

#[tokio::test(start_paused = true)]
async fn followers_lag_behind_their_leader() {
    let cluster = slow(|options, real| options.follower_lag = real.follower_lag).await;
    cluster.advance(Duration::from_secs(1));
    cluster.produce("t", 0, numbered(5)).unwrap();
    let (mut leader, mut other) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    let end = |answer: String| answer.rsplit_once("hwm=").unwrap().1.to_owned();
    assert_eq!(end(leader.call("LIST_OFFSETS topic=t partition=0").await), "5");
    assert_eq!(end(other.call("LIST_OFFSETS topic=t partition=0").await), "0");
    cluster.delete_records("t", 0, 3).unwrap();
    let bounds = other.call("LIST_OFFSETS topic=t partition=0").await;
    assert!(
        bounds.ends_with("earliest=3:latest=3:leo=3:hwm=3"),
        "the end offset is never below the start offset: {bounds}"
    );
    cluster.advance(Duration::from_millis(100));
    assert_eq!(end(other.call("LIST_OFFSETS topic=t partition=0").await), "5");
}
