//! `Consumer::stream` with combinators that read ahead.

use std::sync::Arc;

use cursus_consumer::{Consumer, ErrorKind, Value};
use cursus_embedded::Cluster;
use futures_util::{StreamExt, TryStreamExt};

use crate::common::*;

fn acknowledging(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    consumer_with(cluster, &[&[("commit_mode", "ack".into()), ("enable_auto_commit", "".into())], more].concat())
}

/// Acknowledges chunks of four records until the stream ends, and closes the consumer. Returns the chunks' sizes.
async fn save_in_chunks(consumer: &Consumer) -> Vec<usize> {
    let chunks = consumer
        .stream()
        .unwrap()
        .try_chunks(4)
        .map(|chunk| chunk.unwrap().iter().inspect(|record| consumer.ack(record).unwrap()).count());
    let sizes = within_timeout("the stream to end", chunks.collect()).await;
    closed(consumer).await;
    sizes
}

#[tokio::test]
async fn a_stream_needs_ack_mode_only_in_a_group() {
    let cluster = cluster_with(1, 1, 1).await;
    let error = consumer_with(&cluster, &[("enable_auto_commit", true.into())]).stream().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidState);
    assert!(error.message().ends_with("commit_mode is auto: set commit_mode to ack"), "{error}");

    let reader = consumer_with(&cluster, &[("group_id", "".into())]);
    reader.assign([(tp(0), None)]).unwrap();
    assert_eq!(within_timeout("a record", reader.stream().unwrap().try_next()).await.unwrap().unwrap().offset(), 0);
}

#[tokio::test]
async fn records_that_were_read_ahead_are_not_committed_and_start_the_next_stream() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = acknowledging(&cluster, &[]);
    let first: Vec<_> = within_timeout("records", consumer.stream().unwrap().take(6).try_collect()).await.unwrap();
    first[..2].iter().for_each(|record| consumer.ack(record).unwrap());
    let next = within_timeout("a record", consumer.stream().unwrap().try_next()).await.unwrap().unwrap();
    closed(&consumer).await;
    assert_eq!((next.offset(), cluster.committed("g", "t")[&0]), (2, 2));
}

#[tokio::test]
async fn a_stop_ends_the_stream_in_time_for_the_last_chunk() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = acknowledging(&cluster, &[]);
    let stop = async {
        wait_until("all to be read", &consumer, |consumer| consumer.position(&tp(0)) == Some(10)).await;
        consumer.stop(Some(2 * TIMEOUT));
    };
    assert_eq!(tokio::join!(save_in_chunks(&consumer), stop).0, [4, 4, 2]);
    assert_eq!(cluster.committed("g", "t")[&0], 10);
}

#[tokio::test]
async fn a_job_reaches_its_end_with_an_incomplete_chunk() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = acknowledging(&cluster, &[("stop_at_end", true.into())]);
    assert_eq!(save_in_chunks(&consumer).await, [4, 4, 2]);
    assert!(consumer.reached_end());
    assert_eq!(cluster.committed("g", "t")[&0], 10);
}

#[tokio::test]
async fn dropping_a_replaced_stream_does_not_keep_a_job_from_ending() {
    let cluster = cluster_with(1, 1, 3).await;
    let consumer = acknowledging(&cluster, &[("stop_at_end", true.into())]);
    let (replaced, stream) = (consumer.stream().unwrap(), consumer.stream().unwrap());
    drop(replaced);
    let chunk = within_timeout("the last chunk", stream.try_chunks(4).try_next()).await.unwrap().unwrap();
    assert_eq!(chunk.len(), 3);
}

#[tokio::test]
async fn a_stream_ends_after_a_fatal_error() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = acknowledging(&cluster, &[("topic", "nowhere".into()), ("topic_missing_timeout_ms", 50u64.into())]);
    let kinds = consumer.stream().unwrap().map(|item| item.unwrap_err().kind()).take(2);
    assert_eq!(within_timeout("the end", kinds.collect::<Vec<_>>()).await, [ErrorKind::UnknownTopic]);
}
