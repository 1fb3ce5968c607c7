//! CONSUME: where it starts, how it waits, what it skips.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::{Client, with_topic};
use crate::client::{batch, numbered};

#[tokio::test(start_paused = true)]
async fn connection_cursor_overrides_requested_and_committed_offsets() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.offsets("partition=0 offset=3 group=a").await, [0; 0], "an empty reply sets no cursor");
    cluster.produce("t", 0, numbered(6)).unwrap();
    cluster.produce("t", 1, numbered(6)).unwrap();
    assert_eq!(client.offsets("partition=0 offset=1 group=a batch=2").await, [1, 2]);
    assert_eq!(client.offsets("partition=0 offset=0 group=b batch=2").await, [3, 4]);
    assert_eq!(client.offsets("partition=1 offset=4 group=b").await, [4, 5], "each partition has its own cursor");
    let uncommitted = "partition=0 offset=0 group=c isolation=read_uncommitted";
    assert_eq!(client.offsets(uncommitted).await, [5], "both isolation levels share the cursor");
    assert_eq!(client.offsets(uncommitted).await, [0; 0]);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=4 group=a").await, [4, 5]);
}

#[tokio::test(start_paused = true)]
async fn invalid_limits_fall_back_to_the_default() {
    let cluster = with_topic(1, 3).await;
    let mut client = Client::connect(&cluster, 0).await;
    let odd = "partition=0 offset=0 batch=x wait_ms=-5 isolation=READ_COMMITTED generation=-1";
    assert_eq!(client.offsets(odd).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_may_exceed_the_default_limit() {
    let cluster = with_topic(1, 1).await;
    cluster.fill("t", 20_000, 30).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.offsets("partition=0 offset=0").await.len(), 8_192);
    assert_eq!(client.offsets("partition=0 offset=0 batch=10000").await.len(), 10_000);
    assert_eq!(client.offsets("partition=0 offset=0 batch=0").await.len(), 1_808);
}

#[tokio::test(start_paused = true)]
async fn long_poll_checks_every_100_ms() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let start = Instant::now();
    assert_eq!(client.offsets("partition=0 offset=0 wait_ms=250").await, [0; 0]);
    assert_eq!(start.elapsed().as_millis(), 250);
    let start = Instant::now();
    client.send_request("CONSUME topic=t partition=0 offset=0 member=m wait_ms=5000").await;
    sleep(Duration::from_millis(130)).await;
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert_eq!(batch(client.receive().await.unwrap()).len(), 1);
    assert_eq!(start.elapsed().as_millis(), 200, "the next check finds the record");
}

#[tokio::test(start_paused = true)]
async fn oversized_reply_is_an_error_and_advances_the_cursor() {
    let cluster = with_topic(1, 1).await;
    let large = "x".repeat(9 << 20);
    cluster.produce("t", 0, [("a", large.clone()), ("b", large)]).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let refused = client.call("CONSUME topic=t partition=0 offset=0 member=m").await;
    let size = 2 * ((9 << 20) + 48 + "embedded".len() + 1) + 32;
    assert_eq!(
        refused,
        format!("ERROR: command_failed reason=\"failed to stream batch: data size {size} exceeds maximum 16777216\"")
    );
    assert_eq!(client.offsets("partition=0 offset=0").await, [0; 0], "the cursor has still advanced");
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=0 batch=1").await, [0]);
    assert_eq!(fresh.offsets("partition=0 offset=0 batch=1").await, [1]);
}

#[tokio::test(start_paused = true)]
async fn broker_redirects_to_the_leader_or_to_itself_for_unknown_partitions() {
    let cluster = with_topic(3, 3).await;
    cluster.produce("t", 1, numbered(2)).unwrap();
    let brokers = cluster.brokers();
    let mut client = Client::connect(&cluster, 0).await;
    let call = |topic: &str, partition: i32| format!("CONSUME topic={topic} partition={partition} offset=0 member=m");
    assert_eq!(client.call(&call("t", 1)).await, format!("ERROR: NOT_LEADER LEADER_IS {}", brokers[1]));
    for (topic, partition) in [("nope", 0), ("t", 99), ("t", -1), ("*", 0)] {
        let reply = client.call(&call(topic, partition)).await;
        assert_eq!(reply, format!("ERROR: NOT_LEADER LEADER_IS {}", brokers[0]), "{topic} {partition}");
    }
    cluster.move_leader("t", 1, 0).unwrap();
    assert_eq!(cluster.leader("t", 1).unwrap(), 0);
    assert_eq!(client.offsets("partition=1 offset=0").await, [0, 1], "the connection stays usable");
    assert!(client.call("METADATA topic=t").await.contains("epochs=1,2,1"));
}

#[tokio::test(start_paused = true)]
async fn a_pattern_reads_all_matches_each_with_its_own_cursor() {
    let cluster = with_topic(1, 1).await;
    cluster.create_topic("p1", 1).unwrap();
    cluster.create_topic("p2", 1).unwrap();
    cluster.produce("p1", 0, numbered(3)).unwrap();
    cluster.produce("p2", 0, [("", "z")]).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let unmatched = client.call("CONSUME topic=zz* partition=0 offset=0 member=m").await;
    assert_eq!(unmatched, "ERROR: command_failed reason=\"no topics match pattern 'zz*'\"");
    // Offsets of several topics in one batch need not rise, so it can't be decoded like any other.
    client.send_request("CONSUME topic=p? partition=0 offset=0 member=m batch=10").await;
    let body = client.receive().await.unwrap();
    assert_eq!(&body[2..6], b"\0\x02p?");
    assert_eq!(body[body.len() - 17 - 4..][..4], [0, 0, 0, 1], "the last value has one byte");
    let rest = client.read("CONSUME topic=p1 partition=0 offset=0 member=m").await;
    assert!(rest.is_empty(), "cursors are keyed by topic, not by pattern");
}
