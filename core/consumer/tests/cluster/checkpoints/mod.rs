//! Runs with checkpoints. `destination` has the faults of what they write to, and `logs` those of what they read.

mod destination;
mod logs;
mod store;

use std::time::Duration;

use cursus_consumer::{Batch, Batching, ErrorKind, Failure, Handler, HandlerError, Ordering, RunOptions};

use crate::common::*;
use store::*;

fn consumer_error(result: Result<(), HandlerError>, kind: ErrorKind) -> String {
    match result {
        Err(HandlerError::Consumer(error)) if error.kind() == kind => error.to_string(),
        other => panic!("expected {kind:?}, but the run's result is {other:?}"),
    }
}

fn from_hex(text: &str) -> Vec<u8> {
    let (pairs, _) = text.as_bytes().as_chunks::<2>();
    pairs.iter().map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

fn fixture_rows(fixture: &str) -> Vec<Vec<&str>> {
    fixture.lines().filter(|line| !line.starts_with('#')).map(|line| line.split(' ').collect()).collect()
}

#[tokio::test]
async fn each_wire_version_writes_its_version_of_checkpoints_and_reads_both() {
    let rows = fixture_rows(include_str!("../../../../../tests/checkpoints/v1.txt"));
    let version_1 = Vec::from_iter(rows.iter().map(|row| row[0]));
    let version_2 = fixture_rows(include_str!("../../../../../tests/checkpoints/v2.txt")).concat();
    for (version, expected) in [(V1, &version_1), (V2, &version_2)] {
        let cluster = cluster_on(version, 1, 1, 0).await;
        let records = rows.iter().map(|row| (from_hex(row[1]), from_hex(row[2]).repeat(row[3].parse().unwrap())));
        cluster.produce("t", 0, records).unwrap();

        let store = Store::default();
        let consumer = member(&cluster, &[("stop_at_end", true.into())]);
        ended(store.spawn_with(&consumer, RunOptions::default(), 1)).await.unwrap();
        let mut written = store.state().history.clone();
        if version == V2 {
            for text in &mut written {
                assert_ne!(&text[33..41], "00000000");
                text.replace_range(33..41, "00000000");
            }
        }
        assert_eq!(written, *expected);

        for (next, checkpoint) in (1..).zip(&version_1).chain((1..).zip(&version_2)) {
            let store = Store::default();
            store.set_checkpoint(0, checkpoint);
            store.run_job(&cluster).await.unwrap();
            assert_eq!(store.offsets(0), Vec::from_iter(next..rows.len() as u64));
        }
    }
}

#[tokio::test]
async fn a_partition_without_a_checkpoint_starts_at_its_oldest_record_whatever_the_reset_and_the_commit() {
    for reset in ["latest", "error"] {
        let cluster = cluster_with(1, 1, 30).await;
        cluster.delete_records("t", 0, 5).unwrap();
        for _ in ["uncommitted", "committed"] {
            let store = Store::default();
            let consumer = member(&cluster, &[("stop_at_end", true.into()), ("auto_offset_reset", reset.into())]);
            ended(store.spawn(&consumer)).await.unwrap();
            assert_eq!(store.offsets(0), Vec::from_iter(5..30));
            assert!(consumer.reached_end());
            assert_eq!(cluster.committed("g", "t"), [(0, 30)].into());
        }
    }
}

#[tokio::test]
async fn a_plain_offset_is_a_checkpoint_and_is_committed_without_a_further_record() {
    let cluster = cluster_with(1, 2, 60).await;
    let store = Store::default();
    store.set_checkpoint(0, "0010");
    store.set_checkpoint(1, "30");
    let consumer = member(&cluster, &[]);
    let run = store.spawn(&consumer);
    all_committed(&cluster).await;
    assert_eq!((store.offsets(0), store.offsets(1)), (Vec::from_iter(10..30), vec![]));
    assert_eq!(store.state().loads, 2);
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn a_run_discards_what_was_fetched_before_it_and_needs_no_group() {
    let cluster = cluster_with(1, 1, 30).await;
    let builder = cursus_consumer::Settings::builder().brokers(cluster.brokers()[0].as_str()).topic("t");
    let settings = builder.build().unwrap();
    let consumer =
        std::sync::Arc::new(cursus_consumer::Consumer::new(settings, cursus_consumer::Environment::current()));
    consumer.assign([(tp(0), Some(0))]).unwrap();
    fetched(&cluster, &consumer).await;

    let store = Store::default();
    store.set_checkpoint(0, "20");
    let run = store.spawn(&consumer);
    store.wait_for_rows(&consumer, 10).await;
    assert_eq!(store.offsets(0), Vec::from_iter(20..30));
    assert!(consumer.seek(&tp(0), 0).unwrap_err().message().contains("store offset 0 as the checkpoint"));
    stopped(&consumer, run).await;
}

#[tokio::test]
async fn text_that_is_no_checkpoint_ends_the_run() {
    let cluster = cluster_with(1, 1, 30).await;
    let store = Store::default();
    store.set_checkpoint(0, "None");
    let message = consumer_error(store.run_job(&cluster).await, ErrorKind::InvalidArgument);
    assert!(message.contains("t-0") && message.contains("\"None\" is neither"), "{message}");
    assert!(store.state().attempts.is_empty());
}

#[tokio::test]
async fn other_orderings_and_destinations_for_failed_records_are_refused() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = member(&cluster, &[]);
    let handler = || {
        let batching = Batching::new(10, Duration::ZERO).unwrap();
        Handler::each_batch(batching, async |_: Batch| Ok::<_, Failure>(()))
            .load_checkpoint(async |_| Ok::<_, Failure>(None))
    };
    for (options, handler, remedy) in [
        (RunOptions::default().ordering(Ordering::Key), handler(), "set ordering to partition"),
        (RunOptions::default().dead_letter_topic("dead"), handler(), "remove dead_letter_topic, and let the handler"),
        (RunOptions::default(), handler().on_failure(async |_, _| Ok(())), "remove on_failure, and let the handler"),
    ] {
        let message = consumer_error(consumer.run_with(options, handler).await, ErrorKind::InvalidArgument);
        assert!(message.contains(remedy), "{message}");
    }
    assert_eq!(received(&cluster, "JOIN_GROUP"), 0);
}
