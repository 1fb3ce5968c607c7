//! Idempotent dead-letter topics, which accept only `acks=all`.

use std::future::ready;

use cursus_consumer::{Error, ErrorKind, Failure, Handler, HandlerError, Record, RunOptions, Value};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

const REMEDY: &str = "min_in_sync_replicas=1";

/// Returns brokers that require two replicas, as real ones do by default.
async fn prepared(brokers: usize, topic_settings: &str) -> Cluster {
    let cluster = start(options_with(|it| (it.brokers, it.min_in_sync_replicas) = (brokers, 2)), 1, 1).await;
    send(&cluster, &format!("CREATE topic=dead partitions=1 {topic_settings}")).await;
    cluster
}

/// Runs a job whose handler fails.
async fn run(cluster: &Cluster) -> Result<(), Error> {
    let consumer = consumer_with(cluster, &[("stop_at_end", true.into()), ("enable_auto_commit", Value::Unset)]);
    let handler = Handler::each_record(|_: Record| ready(Err::<(), _>(Failure::new("not JSON"))));
    let options = RunOptions::default().max_retries(0).dead_letter_topic("dead");
    match within_timeout("the run", consumer.run_with(options, handler)).await {
        Ok(()) => Ok(()),
        Err(HandlerError::Consumer(error)) => Err(error),
        Err(other) => panic!("{other}"),
    }
}

#[tokio::test]
async fn a_standalone_broker_that_could_take_no_letter_is_refused_before_the_join() {
    let cluster = prepared(1, "idempotent=true").await;
    let error = run(&cluster).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains(REMEDY), "{error:?}");
    assert_eq!(received(&cluster, "JOIN_GROUP"), 0);
    cluster.stop().await;
}

#[tokio::test]
async fn other_topics_and_clusters_take_the_letter() {
    for (brokers, settings) in [(1, ""), (1, "idempotent=true min_in_sync_replicas=1"), (3, "idempotent=true")] {
        let cluster = prepared(brokers, settings).await;
        run(&cluster).await.unwrap();
        assert_eq!(cluster.end_offsets("dead")[&0], 1);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_broker_that_makes_every_write_idempotent_ends_the_run_with_the_same_remedy() {
    let cluster = prepared(1, "").await;
    cluster.fail_next("BATCH", usize::MAX, "invalid_acks").unwrap();
    let error = run(&cluster).await.unwrap_err();
    assert!(error.message().contains(REMEDY) && !error.message().contains("seek"), "{error:?}");
    cluster.stop().await;
}
