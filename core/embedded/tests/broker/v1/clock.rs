//! `Cluster::advance`. Tokio's clock is paused, so every timer that fires here is due to the advance.

use std::time::{Duration, UNIX_EPOCH};

use cursus_embedded::{Cluster, Options};
use tokio::time::Instant;

use super::client::{Client, piped, with_topic};
use crate::client::{numbered, wait_until, within_timeout};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn advance_expires_silent_members_immediately() {
    let cluster = with_topic(1, 2).await;
    let start = Instant::now();
    let mut client = Client::connect(&cluster, 0).await;
    let silent = client.join("g", "silent").await;
    let heard = client.join("g", "heard").await;
    cluster.advance(9 * SECOND);
    let heartbeat =
        |member: &str, generation| format!("HEARTBEAT topic=t group=g member={member} generation={generation}");
    assert!(client.call(&heartbeat(&heard, 2)).await.starts_with("OK"));
    cluster.advance(5 * SECOND);
    // Expiry is synchronous, so no await is needed.
    let group = cluster.group("g").unwrap();
    assert_eq!((group.members.keys().collect::<Vec<_>>(), group.generation), (vec![&heard], 3));
    assert_eq!(client.call(&heartbeat(&silent, 3)).await, format!("ERROR: member_not_found member={silent} group=g"));
    cluster.advance(Duration::MAX);
    assert!(cluster.group("g").unwrap().members.is_empty());
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn advance_triggers_leader_election() {
    let cluster = with_topic(3, 2).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(Duration::from_millis(499));
    assert_eq!(cluster.leader("t", 1).unwrap(), 1);
    cluster.advance(Duration::from_millis(1));
    assert_eq!(cluster.leader("t", 1).unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn advance_closes_idle_connections_and_ends_long_polls() {
    let cluster = with_topic(1, 1).await;
    let start = Instant::now();
    let mut idle = Client::connect(&cluster, 0).await;
    idle.call("LIST").await;
    let mut waiting = Client::connect(&cluster, 0).await;
    waiting.send_request("CONSUME topic=t partition=0 offset=0 member=m wait_ms=60000").await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 2).await;
    cluster.advance(59 * SECOND);
    assert!(idle.call("LIST").await.starts_with("OK"));
    cluster.advance(59 * SECOND);
    assert!(waiting.receive().await.unwrap().starts_with(b"\xba\x7c"));
    assert_eq!(waiting.receive().await, None, "the connection was idle for 118 s");
    cluster.advance(2 * SECOND);
    assert_eq!(idle.receive().await, None);
    assert!(start.elapsed() < SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn advance_sends_one_keepalive_and_skips_the_missed_ones() {
    let cluster = with_topic(1, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request("STREAM topic=t partition=0 group=s offset=0").await;
    assert!(stream.receive().await.unwrap().is_empty());
    let start = Instant::now();
    cluster.advance(3_600 * SECOND);
    assert!(stream.receive().await.unwrap().is_empty());
    assert_eq!(start.elapsed(), Duration::ZERO);
    assert!(stream.receive().await.unwrap().is_empty());
    assert_eq!(start.elapsed(), 5 * SECOND, "one keep-alive for the whole hour");
}

#[tokio::test(start_paused = true)]
async fn advance_makes_a_lagging_commit_visible() {
    let options = Options { coordinator_commit_lag: SECOND, ..piped(2) };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.join("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=4")).await;
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=0");
    cluster.advance(SECOND);
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=4");
    assert_eq!(client.offsets("partition=0 offset=0 group=g").await, [4]);
}

#[tokio::test]
async fn advance_works_with_the_real_clock() {
    let cluster = Cluster::start(Options {
        brokers: 1,
        ..Options { wire_version: cursus_embedded::WireVersion::V1, ..Options::default() }
    })
    .await
    .unwrap();
    cluster.create_topic("t", 1).unwrap();
    let mut waiting = Client::connect(&cluster, 0).await;
    waiting.send_request("CONSUME topic=t partition=0 offset=0 member=m wait_ms=3600000").await;
    wait_until(&cluster, "the request", |cluster| !cluster.requests().is_empty()).await;
    cluster.advance(3_600 * SECOND);
    assert!(within_timeout(waiting.receive()).await.unwrap().starts_with(b"\xba\x7c"));
}

#[tokio::test(start_paused = true)]
async fn group_status_uses_the_cluster_clock() {
    let date = Some(UNIX_EPOCH + 86_400 * SECOND);
    let cluster = Cluster::start(Options {
        brokers: 1,
        date,
        ..Options { wire_version: cursus_embedded::WireVersion::V1, ..Options::default() }
    })
    .await
    .unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.advance(61 * SECOND);
    let mut client = Client::connect(&cluster, 0).await;
    client.join("g", "m").await;
    let status = client.call("GROUP_STATUS group=g").await;
    assert!(status.contains("\"last_rebalance\":\"1970-01-02T00:01:01Z\""), "{status}");
}
