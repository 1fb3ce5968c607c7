//! Transactions: consumers see only committed ones, which can commit a consumer's offsets together with its output.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Batch, Consumer, Environment, ErrorKind, GroupMetadata, Settings, Value};
use cursus_embedded::{Cluster, Meaning, TransactionalWriter};

/// Writes each record of a batch to the topic `out`, and the batch's offsets, into the open transaction.
async fn stage(writer: &mut TransactionalWriter, batch: &Batch) {
    for record in batch.iter() {
        let place = format!("{}:{}", record.partition().partition, record.offset());
        within_timeout("a record", writer.publish("out", "", &place, None)).await.unwrap();
    }
    let metadata = batch.group_metadata().unwrap().expect("a batch of a member");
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

#[tokio::test]
async fn a_transaction_commits_once_although_each_command_loses_a_reply() {
    let cluster = cluster_with(3, 1, 2).await;
    cluster.create_topic("out", 1).unwrap();
    let reader = consumer(&cluster);
    let batch = within_timeout("records", reader.poll(None)).await.unwrap();
    for command in ["INIT_PRODUCER_ID", "BEGIN_TXN", "SEND_OFFSETS_TO_TXN", "TXN_PUBLISH", "END_TXN"] {
        cluster.lose_reply(command, 1).unwrap();
    }
    let mut writer = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    within_timeout("a transaction", writer.begin()).await.unwrap();
    stage(&mut writer, &batch).await;
    within_timeout("the commit", writer.commit()).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), [(0, 2)].into());
    cluster.produce("out", 0, [("", "later")]).unwrap();
    assert_eq!(written(&cluster, 3).await, ["0:0", "0:1", "later"]);
    closed(&reader).await;
}

#[tokio::test]
async fn a_late_commit_of_the_previous_process_is_fenced_and_its_records_are_read_again() {
    let cluster = cluster_with(3, 1, 2).await;
    cluster.create_topic("out", 1).unwrap();
    let reader = consumer(&cluster);
    let batch = within_timeout("records", reader.poll(None)).await.unwrap();
    let mut previous = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    within_timeout("a transaction", previous.begin()).await.unwrap();
    stage(&mut previous, &batch).await;

    let held = cluster.hold("END_TXN");
    let mut writer = TransactionalWriter::new(cluster.brokers(), "worker").unwrap();
    let restart = async {
        held.reached().await;
        writer.begin().await.unwrap();
        held.release();
    };
    let (late, ()) = within_timeout("the late commit", async { tokio::join!(previous.commit(), restart) }).await;
    assert!(late.is_err() && cluster.committed("g", "t").is_empty(), "{late:?}");

    closed(&reader).await;
    let reader = consumer(&cluster);
    stage(&mut writer, &within_timeout("records", reader.poll(None)).await.unwrap()).await;
    within_timeout("the commit", writer.commit()).await.unwrap();
    assert_eq!(written(&cluster, 2).await, ["0:0", "0:1"]);
    closed(&reader).await;
}

/// Returns a member of the topics `t` and `u`, and its batch with one record of each.
async fn mixed_batch(cluster: &Cluster, more: &[(&str, Value)]) -> (Consumer, Batch) {
    cluster.create_topic("u", 1).unwrap();
    cluster.fill("u", 1, 1).unwrap();
    let base =
        [("brokers", cluster.brokers().join(",").into()), ("topics", "t,u".into()), ("commit_mode", "manual".into())];
    let settings = Settings::from_values([&base, more].concat()).unwrap();
    let consumer = Consumer::new(settings, Environment::current());
    started(&consumer).await;
    let is_fetched = || consumer.statistics().partitions.values().filter(|of| of.buffered_bytes > 0).count() == 2;
    within_timeout("both topics' records", async {
        while !is_fetched() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    assert_eq!(batch.partitions().len(), 2);
    (consumer, batch)
}

#[tokio::test]
async fn one_transaction_commits_a_batch_of_several_topics() {
    let cluster = cluster_with(3, 1, 1).await;
    let more = [("group_id", "g".into()), ("group_protocol", "multi_topic".into())];
    let (consumer, batch) = mixed_batch(&cluster, &more).await;
    let joint = batch.group_metadata().unwrap().unwrap();
    assert_eq!(joint.topic, "");
    assert_eq!(Batch::unpack(&batch.pack()).unwrap().group_metadata().unwrap(), Some(joint));
    let mut writer = TransactionalWriter::new(cluster.brokers(), "x").unwrap();
    writer.begin().await.unwrap();
    for (partition, next) in batch.next_offsets() {
        let metadata = GroupMetadata { topic: partition.topic.to_string(), ..joint.clone() };
        writer.send_offsets(&metadata, [(partition.partition, next)]).await.unwrap();
    }
    writer.commit().await.unwrap();
    assert_eq!((cluster.committed("g", "t")[&0], cluster.committed("g", "u")[&0]), (1, 1));
    closed(&consumer).await;
}

#[tokio::test]
async fn with_a_group_for_each_topic_only_the_parts_of_a_batch_have_group_metadata() {
    let cluster = cluster_with(3, 1, 1).await;
    let more = [("group_id", "g".into()), ("group_template", "{group}.{topic}".into())];
    let (consumer, batch) = mixed_batch(&cluster, &more).await;
    for batch in [Batch::unpack(&batch.pack()).unwrap(), batch] {
        assert_eq!(batch.group_metadata().unwrap_err().kind(), ErrorKind::InvalidState);
        for (partition, part) in batch.by_partition() {
            assert_eq!(part.group_metadata().unwrap().unwrap().group, format!("g.{}", partition.topic));
        }
    }
    closed(&consumer).await;
}
