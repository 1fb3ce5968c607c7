//! STREAM.

use std::time::Duration;

use cursus_embedded::Compression;
use tokio::time::{Instant, sleep};

use crate::client::{Client, numbered, request, wait_until, with_topic};

const STREAM: &str = "STREAM topic=t partition=0 group=s member=m";

#[tokio::test(start_paused = true)]
async fn records_are_pushed_immediately_and_keepalives_every_five_seconds() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} batch=2 offset=0")).await;
    assert_eq!(stream.offsets().await, [0, 1]);
    assert_eq!(stream.offsets().await, [2]);
    let start = Instant::now();
    stream.keepalive().await;
    assert_eq!(start.elapsed().as_secs(), 5);
    sleep(Duration::from_secs(1)).await;
    cluster.produce("t", 0, numbered(1)).unwrap();
    let start = Instant::now();
    assert_eq!(stream.offsets().await, [3]);
    assert!(start.elapsed() < Duration::from_millis(10));
}

#[tokio::test(start_paused = true)]
async fn stream_starts_at_the_commit_then_the_offset_then_the_reset_policy() {
    let cluster = with_topic(1, 2).await;
    cluster.produce("t", 0, numbered(4)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=2")).await;
    for (arguments, first) in
        [("group=g offset=0", 2), ("group=x offset=3", 3), ("group=y", 0), ("group=z autoOffsetReset=earliest", 0)]
    {
        let mut stream = Client::connect(&cluster, 0).await;
        stream.send(&format!("STREAM topic=t partition=0 {arguments}")).await;
        assert_eq!(stream.offsets().await[0], first, "{arguments}");
    }
    let mut latest = Client::connect(&cluster, 0).await;
    latest.send("STREAM topic=t partition=0 group=l autoOffsetReset=latest").await;
    wait_until(&cluster, "the stream", |cluster| cluster.requests().last().unwrap().text.contains("group=l")).await;
    latest.keepalive().await;
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert_eq!(latest.offsets().await, [4]);
}

#[tokio::test(start_paused = true)]
async fn a_second_stream_replaces_the_first() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    let mut first = Client::connect(&cluster, 0).await;
    first.send(&format!("{STREAM} offset=0")).await;
    assert_eq!(first.offsets().await, [0, 1]);
    let mut second = Client::connect(&cluster, 0).await;
    second.send(&format!("{STREAM} offset=0")).await;
    assert_eq!(second.offsets().await, [0, 1]);
    assert_eq!(first.reply().await, "STREAM_CONTROL type=CLOSE reason=replaced offset=2");
    assert!(first.is_closed().await);
    let mut other = Client::connect(&cluster, 0).await;
    other.send("STREAM topic=t partition=0 group=other offset=0").await;
    assert_eq!(other.offsets().await, [0, 1]);
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert_eq!(second.offsets().await, [2], "another group's stream leaves it alone");
}

#[tokio::test(start_paused = true)]
async fn a_rejected_stream_leaves_the_connection_usable() {
    let cluster = with_topic(3, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.call("STREAM topic=t partition=0").await, "ERROR: invalid_stream_syntax");
    assert_eq!(
        client.call("STREAM topic=t partition=1 group=g").await,
        format!("ERROR: NOT_LEADER leader={}", cluster.brokers()[1])
    );
    assert!(client.call("LIST").await.starts_with("OK"));
}

#[tokio::test(start_paused = true)]
async fn a_stream_takes_the_whole_connection_and_flows_from_a_demoted_leader() {
    let cluster = with_topic(3, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} offset=0")).await;
    stream.write(&request("LIST", 2, Compression::None)).await;
    stream.keepalive().await;
    cluster.move_leader("t", 0, 1).unwrap();
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert_eq!(stream.offsets().await, [0], "and LIST is never answered");
}

#[tokio::test(start_paused = true)]
async fn stopping_broker_ends_streams_without_a_close_frame() {
    let cluster = with_topic(1, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} offset=0")).await;
    stream.keepalive().await;
    cluster.stop_broker(0).await.unwrap();
    assert!(stream.is_closed().await);
}

#[tokio::test(start_paused = true)]
async fn the_broker_detects_that_a_stream_client_disconnected() {
    let cluster = with_topic(1, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} offset=0")).await;
    stream.keepalive().await;
    drop(stream);
    wait_until(&cluster, "the connection to be gone", |cluster| cluster.connections(0) == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_out_of_range_stream_closes_with_a_reason() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.delete_records("t", 0, 3).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} offset=1")).await;
    assert_eq!(
        stream.reply().await,
        "STREAM_CONTROL type=CLOSE reason=offset_out_of_range offset=1 requested=1 earliest=3 latest=5"
    );
    assert!(stream.is_closed().await);
}

#[tokio::test(start_paused = true)]
async fn the_first_batch_of_a_stream_can_be_damaged() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    cluster.corrupt_next("STREAM", 1).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send(&format!("{STREAM} offset=0 batch=1")).await;
    assert!(stream.frame().await.unwrap_err().to_string().contains("checksum"));
    assert_eq!(stream.offsets().await, [1]);
}
