//! Topic recreation, added partitions and retention.

use std::time::Duration;

use tokio::time::Instant;

use super::client::{Client, with_topic};
use crate::client::{batch, field, numbered, wait_until};

#[tokio::test(start_paused = true)]
async fn recreated_topic_restarts_but_cursors_and_groups_remain() {
    let cluster = with_topic(3, 1).await;
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.join("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=4")).await;
    assert_eq!(client.offsets("partition=0 offset=0").await, [0, 1, 2, 3, 4]);
    cluster.move_leader("t", 0, 1).unwrap();
    assert_eq!(field(&client.call("METADATA topic=t").await, "epochs"), "2");
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.produce("t", 0, numbered(6)).unwrap();
    let metadata = client.call("METADATA topic=t").await;
    assert_eq!(field(&metadata, "epochs"), "1,1", "the epoch starts over, below the old one");
    assert_eq!(client.offsets("partition=0 offset=0").await, [5], "the connection's cursor is the old topic's");
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=4");
    assert_eq!(cluster.committed("g", "t")[&0], 4);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=0 group=g").await, [4, 5]);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=0 group=other").await, [0, 1, 2, 3, 4, 5]);
    let heartbeat = format!("HEARTBEAT topic=t group=g member={member} generation=1");
    assert!(client.call(&heartbeat).await.starts_with("OK"), "the group is unaffected");
    let other = client.join("g", "n").await;
    assert_eq!(cluster.group("g").unwrap().members[&other], [0; 0], "the group still has one partition");
}

#[tokio::test(start_paused = true)]
async fn an_open_stream_outlives_its_topic_and_sees_nothing_of_the_new_one() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request("STREAM topic=t partition=0 group=s offset=0").await;
    assert_eq!(batch(stream.receive().await.unwrap()).len(), 2);
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.produce("t", 0, numbered(5)).unwrap();
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(30) {
        assert!(stream.receive().await.expect("the stream stays").is_empty(), "only keep-alives arrive");
    }
    let mut again = Client::connect(&cluster, 0).await;
    again.send_request("STREAM topic=t partition=0 group=s offset=2").await;
    assert_eq!(batch(again.receive().await.unwrap()).len(), 3);
    while let Some(frame) = stream.receive().await {
        assert!(frame.is_empty() || frame.starts_with(b"STREAM_CONTROL type=CLOSE reason=replaced offset=2"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_looks_up_its_topic_again() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let waiting = "CONSUME topic=t partition=1 offset=0 member=m wait_ms=60000";
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 1).await;
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.produce("t", 1, numbered(1)).unwrap();
    assert_eq!(batch(client.receive().await.unwrap()).len(), 1, "the record is from the new topic");
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 2).await;
    cluster.delete_topic("t").unwrap();
    assert_eq!(client.receive_text().await, "ERROR: command_failed reason=\"topic 't' does not exist\"");
    cluster.create_topic("t", 2).unwrap();
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 3).await;
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    assert_eq!(
        client.receive_text().await,
        "ERROR: command_failed reason=\"partition 1 out of range for topic 't' (0-0)\""
    );
}

#[tokio::test(start_paused = true)]
async fn not_even_an_empty_group_can_be_extended_to_added_partitions() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("old", 1).unwrap();
    let mut client = Client::connect(&cluster, 1).await;
    let member = client.join("old", "m").await;
    cluster.create_topic("t", 4).unwrap();
    client.call(&format!("LEAVE_GROUP topic=t group=old member={member} generation=1")).await;
    assert_eq!(
        client.call("REGISTER_GROUP topic=t group=old").await,
        "ERROR: register_group_failed reason=\"partition count mismatch (existing: 2, requested: 4)\""
    );
}
