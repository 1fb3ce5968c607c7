//! `Cluster::advance`. Tokio's clock is paused, so every timer that fires here is due to the advance.

use std::time::{Duration, UNIX_EPOCH};

use cursus_embedded::{Cluster, Options};
use tokio::time::{Instant, timeout};

use crate::client::{Client, wait_for_requests, with_topic};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn advance_expires_silent_members_immediately() {
    let cluster = with_topic(1, 2).await;
    let start = Instant::now();
    let mut client = Client::connect(&cluster, 0).await;
    let silent = client.member("g", "silent").await;
    let heard = client.member("g", "heard").await;
    cluster.advance(9 * SECOND);
    let heartbeat =
        |member: &str, generation| format!("HEARTBEAT topic=t group=g member={member} generation={generation}");
    assert!(client.call(&heartbeat(&heard, 2)).await.starts_with("OK"));
    cluster.advance(5 * SECOND);
    // Expiry is synchronous, so no await is needed.
    let group = cluster.group("g").unwrap();
    assert_eq!((group.members.keys().collect::<Vec<_>>(), group.generation), (vec![&heard], 3));
    assert_eq!(client.call(&heartbeat(&silent, 3)).await, format!("ERROR: member_not_found group=g member={silent}"));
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
    waiting.send("CONSUME topic=t partition=0 offset=0 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 2).await;
    cluster.advance(59 * SECOND);
    assert!(waiting.batch().await.is_empty());
    assert!(idle.call("LIST").await.starts_with("OK"));
    cluster.advance(59 * SECOND);
    assert!(idle.call("LIST").await.starts_with("OK"));
    cluster.advance(2 * SECOND);
    assert!(waiting.is_closed().await, "the connection was idle for 61 s");
    cluster.advance(59 * SECOND);
    assert!(idle.is_closed().await);
    assert!(start.elapsed() < SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn advance_sends_one_keepalive_and_skips_the_missed_ones() {
    let cluster = with_topic(1, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send("STREAM topic=t partition=0 group=s offset=0").await;
    stream.keepalive().await;
    let start = Instant::now();
    cluster.advance(3_600 * SECOND);
    stream.keepalive().await;
    assert_eq!(start.elapsed(), Duration::ZERO);
    stream.keepalive().await;
    assert_eq!(start.elapsed(), 5 * SECOND, "one keep-alive for the whole hour");
}

#[tokio::test]
async fn advance_works_with_the_real_clock() {
    let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    let mut waiting = Client::connect(&cluster, 0).await;
    waiting.send("CONSUME topic=t partition=0 offset=0 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 1).await;
    cluster.advance(3_600 * SECOND);
    assert!(timeout(20 * SECOND, waiting.batch()).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn group_status_uses_the_cluster_clock() {
    let date = Some(UNIX_EPOCH + 86_400 * SECOND);
    let cluster = Cluster::start(Options { brokers: 1, date, ..Options::default() }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.advance(61 * SECOND);
    let mut client = Client::connect(&cluster, 0).await;
    client.member("g", "m").await;
    let status = client.call("GROUP_STATUS group=g").await;
    assert!(status.contains("\"last_rebalance\":\"1970-01-02T00:01:01Z\""), "{status}");
}
