//! Transactions: consumers see only committed ones, which can commit a consumer's offsets together with its output.

use crate::common::*;
use cursus_consumer::{Batch, Consumer};
use cursus_embedded::{Cluster, Meaning, TransactionalWriter};

/// Writes each record of a batch to the topic `out`, and the batch's offsets, into the open transaction.
async fn stage(writer: &mut TransactionalWriter, batch: &Batch) {
    for record in batch.iter() {
        let place = format!("{}:{}", record.partition().partition, record.offset());
        within_timeout("a record", writer.publish("out", "", &place, None)).await.unwrap();
    }
    let metadata = batch.group_metadata().expect("a batch of a member");
    let offsets = batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next));
    within_timeout("the offsets", writer.send_offsets(metadata, offsets)).await.unwrap();
}

/// Reads `count` committed values from the topic `out`.
async fn written(cluster: &Cluster, count: u64) -> Vec<String> {
    let more = [("topic", "out".into()), ("group_id", "reader".into()), ("mode", "polling".into())];
    let reader = consumer_with(cluster, &more);
    let mut values = Vec::new();
    while (values.len() as u64) < count {
        let batch = within_timeout("the output records", reader.poll(None)).await.unwrap();
        values.extend(batch.iter().map(|record| String::from_utf8(record.value().to_vec()).unwrap()));
    }
    closed(&reader).await;
    values.sort();
    values
}

#[tokio::test]
async fn aborted_input_is_reread_and_output_is_written_once() {
    let cluster = cluster_with(3, 2, 60).await;
    cluster.create_topic("out", 2).unwrap();
    let mut writer = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    let mut taken = 0;
    for round in 0.. {
        let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        within_timeout("a transaction", writer.begin()).await.unwrap();
        stage(&mut writer, &batch).await;
        if round % 2 == 0 {
            within_timeout("the abort", writer.abort()).await.unwrap();
        } else {
            within_timeout("the commit", writer.commit()).await.unwrap();
            taken += batch.len();
        }
        closed(&consumer).await;
        if taken == 60 {
            break;
        }
    }
    assert_eq!(cluster.committed("g", "t"), [(0, 30), (1, 30)].into());
    let mut expected: Vec<_> = (0..2).flat_map(|p| (0..30).map(move |offset| format!("{p}:{offset}"))).collect();
    expected.sort();
    assert_eq!(written(&cluster, 60).await, expected);
}

#[tokio::test]
async fn rebalance_fences_a_transaction_from_the_previous_generation() {
    let cluster = cluster_with(3, 2, 20).await;
    cluster.create_topic("out", 1).unwrap();
    let first = consumer(&cluster);
    let batch = within_timeout("records", first.poll(None)).await.unwrap();
    let mut writer = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    within_timeout("a transaction", writer.begin()).await.unwrap();
    stage(&mut writer, &batch).await;
    let second = consumer(&cluster);
    started(&second).await;
    let error = within_timeout("the commit", writer.commit()).await.unwrap_err();
    assert!(matches!(error.meaning(), Some(Meaning::GenerationMismatch { .. })), "{error}");
    within_timeout("the abort", writer.abort()).await.unwrap();
    assert!(cluster.committed("g", "t").is_empty());
    cluster.produce("out", 0, [("", "later")]).unwrap();
    assert_eq!(written(&cluster, 1).await, ["later"]);
    closed(&first).await;
    closed(&second).await;
}

/// Polls once, and returns the values.
async fn next_values(consumer: &Consumer) -> Vec<String> {
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    batch.iter().map(|record| String::from_utf8(record.value().to_vec()).unwrap()).collect()
}

#[tokio::test]
async fn open_transaction_is_not_delivered() {
    let cluster = cluster_with(1, 1, 0).await;
    cluster.produce("t", 0, [("", "before")]).unwrap();
    let mut writer = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    within_timeout("a transaction", writer.begin()).await.unwrap();
    within_timeout("a record", writer.publish("t", "", "open", None)).await.unwrap();
    cluster.produce("t", 0, [("", "after")]).unwrap();
    let consumer = consumer(&cluster);
    assert_eq!(next_values(&consumer).await, ["before"]);
    within_timeout("the abort", writer.abort()).await.unwrap();
    assert_eq!(next_values(&consumer).await, ["after"]);
    closed(&consumer).await;
}

#[tokio::test]
async fn position_probe_uses_read_uncommitted_and_delivers_nothing() {
    let cluster = cluster_with(1, 1, 0).await;
    cluster.append_aborted("t", 0, [("", "aborted")]).unwrap();
    cluster.produce("t", 0, [("", "before")]).unwrap();
    let consumer = consumer(&cluster);
    assert_eq!(next_values(&consumer).await, ["before"]);
    cluster.clear_requests();
    cluster.cut_connections(None).unwrap();
    let is_probe = |text: &str| text.starts_with("CONSUME") && text.contains("isolation=read_uncommitted");
    let probe = cluster.wait_for("a probe", |c| c.requests().iter().any(|request| is_probe(&request.text)));
    within_timeout("a probe", probe).await;
    cluster.produce("t", 0, [("", "after")]).unwrap();
    assert_eq!(next_values(&consumer).await, ["after"]);
    closed(&consumer).await;
}

#[tokio::test]
async fn the_writer_sends_any_bytes_outside_a_transaction() {
    for version in cursus_embedded::WireVersion::ALL {
        let config = cursus_embedded::Options { wire_version: version, ..Default::default() };
        let cluster = Cluster::start(config).await.unwrap();
        cluster.create_topic("t", 3).unwrap();
        let (consumer, mut writer) = (consumer(&cluster), TransactionalWriter::new(cluster.brokers(), "x").unwrap());
        for bytes in [&b" \xff\n\0"[..], b""] {
            let partition = writer.send("t", bytes, bytes, None).await.unwrap();
            let record = within_timeout("the record", consumer.poll(None)).await.unwrap().get(0).unwrap();
            assert_eq!((record.partition(), record.key(), record.value()), (&tp(partition), bytes, bytes));
        }
        assert!(writer.send("t", &[0; 70_000], b"", None).await.unwrap_err().to_string().contains("65,535"));
        closed(&consumer).await;
    }
}
