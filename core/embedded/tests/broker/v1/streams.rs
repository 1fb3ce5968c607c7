//! STREAM.

use std::time::Duration;

use cursus_wire::batch::RecordBatch;
use tokio::time::Instant;

use super::client::{Client, with_topic};
use crate::client::{batch, numbered};

const STREAM: &str = "STREAM topic=t partition=0 group=s member=m";

async fn offsets(stream: &mut Client) -> Vec<u64> {
    loop {
        let body = stream.receive().await.expect("a frame");
        if !body.is_empty() {
            return batch(body).iter().map(|record| record.offset).collect();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_keepalive_comes_early() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request(&format!("{STREAM} batch=2 offset=0")).await;
    assert_eq!(offsets(&mut stream).await, [0, 1]);
    assert_eq!(offsets(&mut stream).await, [2]);
    let start = Instant::now();
    assert!(stream.receive().await.unwrap().is_empty());
    assert!(start.elapsed() <= Duration::from_millis(100));
    let start = Instant::now();
    assert!(stream.receive().await.unwrap().is_empty());
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn out_of_range_or_oversized_stream_closes_with_a_reason() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.delete_records("t", 0, 3).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request(&format!("{STREAM} offset=1")).await;
    assert_eq!(
        stream.receive_text().await,
        "STREAM_CONTROL type=CLOSE reason=offset_out_of_range offset=1 requested=1 earliest=3 latest=5"
    );
    assert_eq!(stream.receive().await, None);
    let large = "x".repeat(9 << 20);
    cluster.create_topic("t", 2).unwrap();
    cluster.produce("t", 1, [("", large.clone()), ("", large)]).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request("STREAM topic=t partition=1 group=s").await;
    let closed = stream.receive_text().await;
    assert!(closed.starts_with("STREAM_CONTROL type=CLOSE reason=error offset="), "{closed}");
    assert_eq!(stream.receive().await, None);
}

#[tokio::test(start_paused = true)]
async fn the_first_batch_of_a_stream_can_be_damaged() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    cluster.corrupt_next("STREAM", 1).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request(&format!("{STREAM} offset=0 batch=1")).await;
    assert!(RecordBatch::parse(stream.receive().await.unwrap()).is_err());
    assert_eq!(offsets(&mut stream).await, [1]);
}
