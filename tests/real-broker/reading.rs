//! Reading a topic from its start: everything, in order, each record once, byte for byte.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{ErrorKind, State};
use cursus_embedded::TransactionalWriter;
use cursus_wire::MAX_BODY;

use crate::client::Client;
use crate::consumers::{Seen, closed, poll, read, started, until, within_timeout};
use crate::fixture::{Fixture, unique};

async fn six_partitions_are_read_once_and_in_order() {
    let fixture = Fixture::any().await;
    fixture.create(6).await;
    fixture.fill(6, 0..2000, 100).await;
    let ends = fixture.ends().await;
    assert_eq!(ends.values().sum::<u64>(), 12_000);
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 12_000).await;
    seen.assert_each_once_in_order(&ends);
    for partition in consumer.assignment() {
        assert_eq!(consumer.position(&partition), Some(ends[&partition.partition]));
    }
    assert_eq!(consumer.assignment().len(), 6);
    closed(&consumer).await;
}

async fn a_record_written_while_a_poll_waits_ends_the_poll() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    let consumer = fixture.consumer(&[]);
    started(&consumer).await;
    for offset in 0..3 {
        let (batch, ()) =
            tokio::join!(within_timeout("the record", consumer.poll(None)), fixture.fill(1, offset..offset + 1, 10));
        assert_eq!(batch.unwrap().get(0).unwrap().offset(), offset);
    }
    closed(&consumer).await;
}

async fn keys_and_values_are_bytes() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let every_byte: Vec<u8> = (0..=255).collect();
    // A Wire v2 cluster does not replicate every record with ` message=`.
    let field = if fixture.is_v2() && fixture.brokers.len() > 1 { "offset" } else { "message" };
    let records = [
        (every_byte.clone(), every_byte.repeat(100)),
        (vec![], b"no key".to_vec()),
        (b"no value".to_vec(), vec![]),
        (vec![0xba, 0x7c], vec![0; 3]),
        (format!("\u{17e}ivjo {field}=x \n").into(), b"ERROR: no error\r\n".to_vec()),
        (vec![b'k'; 60_000], vec![0xff]),
    ];
    fixture.publish(0, &records).await;
    let mut client = Client::connect(&fixture.leader(0).await).await.unwrap();
    let text = format!("PUBLISH topic={} acks=1 producerId=p partition=0 key=word message=some text", fixture.topic);
    client.tell(&text).await;
    let consumer = fixture.consumer(&[]);
    let mut read = Vec::new();
    within_timeout("all records", async {
        while read.len() < records.len() + 1 {
            let batch = consumer.poll(Some(Duration::from_secs(1))).await.unwrap();
            read.extend(batch.iter().map(|record| (record.key().to_vec(), record.value().to_vec())));
        }
    })
    .await;
    assert_eq!(read[..records.len()], records);
    assert_eq!(read[records.len()], (b"word".to_vec(), b"some text".to_vec()));
    closed(&consumer).await;
}

async fn replies_over_the_frame_limit_skip_no_record() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    // The first fetch would exceed 16 MiB, as would any two of the large records.
    fixture.fill(1, 0..60, 400_000).await;
    fixture.fill(1, 60..64, 9 << 20).await;
    fixture.fill(1, 64..70, 10).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 70).await;
    seen.assert_each_once_in_order(&BTreeMap::from([(0, 70)]));
    closed(&consumer).await;
}

async fn a_record_as_large_as_can_be_written_is_read() {
    // A cluster can't copy records over some 12 MiB to its followers.
    let fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    fixture.fill(1, 0..5, 10).await;
    fixture.fill(1, 5..6, MAX_BODY - 512).await;
    fixture.fill(1, 6..10, 10).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    seen.assert_each_once_in_order(&BTreeMap::from([(0, 10)]));
    closed(&consumer).await;
}

async fn a_transaction_marker_is_a_gap_or_a_control_record_by_isolation_level() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let topic = &fixture.topic;
    fixture.fill(1, 0..5, 10).await;
    let mut writer = TransactionalWriter::new(&fixture.brokers, &unique("transaction")).unwrap();
    for result in ["commit", "abort"] {
        within_timeout("a transaction", writer.begin()).await.unwrap();
        within_timeout("a record", writer.publish(topic.as_str(), "k", result, Some(0))).await.unwrap();
        match result {
            "commit" => within_timeout("the commit", writer.commit()).await.unwrap(),
            _ => within_timeout("the abort", writer.abort()).await.unwrap(),
        }
    }
    // Five records, the committed one and its marker. Some brokers append the aborted record, also with a marker.
    let (next, all_markers) = if fixture.appends_before_commit().await { (9, vec![6, 8]) } else { (7, vec![6]) };
    fixture.fill(1, next..10, 10).await;
    for (isolation, expected) in
        [("read_committed", (0..6).chain(next..10).collect()), ("read_uncommitted", (0..10).collect::<Vec<u64>>())]
    {
        let group = unique("group");
        let consumer = fixture.consumer(&[("read_isolation", isolation.into()), ("group_id", group.as_str().into())]);
        let (mut offsets, mut markers, mut values) = (Vec::new(), Vec::new(), Vec::new());
        within_timeout("all records", async {
            while offsets.last() != Some(&9) {
                let batch = consumer.poll(Some(Duration::from_secs(1))).await.unwrap();
                offsets.extend(batch.iter().map(|record| record.offset()));
                markers.extend(batch.iter().filter(|record| record.is_control()).map(|record| record.offset()));
                values.extend(batch.iter().map(|record| record.value().to_vec()));
            }
        })
        .await;
        assert_eq!(offsets, expected, "{isolation}");
        assert_eq!(values[5], b"commit");
        let (marked, skipped) =
            if isolation == "read_committed" { (vec![], next - 6) } else { (all_markers.clone(), 0) };
        assert_eq!((markers, consumer.statistics().skipped_offsets), (marked, skipped), "{isolation}");
        closed(&consumer).await;
    }
}

async fn partitions_share_connections_if_they_outnumber_them() {
    let fixture = Fixture::any().await;
    fixture.create(24).await;
    fixture.fill(24, 0..100, 50).await;
    let consumer = fixture.consumer(&[("max_connections_per_broker", 2u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 2400).await;
    // Also read records that arrive after every partition was empty.
    fixture.fill(24, 100..110, 50).await;
    read(&consumer, &mut seen, 2640).await;
    seen.assert_each_once_in_order(&fixture.ends().await);
    closed(&consumer).await;
}

async fn an_unknown_topic_is_fatal() {
    let fixture = Fixture::any().await;
    let consumer = fixture.consumer(&[("topic_missing_timeout_ms", 1000u64.into())]);
    let error = within_timeout("the error", consumer.poll(None)).await.expect_err("there is no such topic");
    assert_eq!(error.kind(), ErrorKind::UnknownTopic, "{error}");
    assert!(error.message().contains(fixture.topic.as_str()) && error.is_fatal(), "{error}");
    until("the consumer to close", &consumer, |consumer| consumer.state() == State::Closed).await;
    assert_eq!(consumer.poll(None).await.expect_err("still").kind(), ErrorKind::UnknownTopic);
}

async fn a_topic_created_shortly_after_start_is_found() {
    let fixture = Fixture::any().await;
    let consumer = fixture.consumer(&[]);
    assert!(consumer.poll(Some(Duration::from_millis(300))).await.unwrap().is_empty());
    fixture.create(2).await;
    fixture.fill(2, 0..10, 10).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    closed(&consumer).await;
}

async fn group_topic_mismatch_is_fatal_and_names_the_group_and_both_topics() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let other = unique("other").parse().unwrap();
    fixture.create_topic(&other, 1).await;
    let first = fixture.consumer(&[]);
    started(&first).await;
    let second = fixture.consumer(&[("topic", other.as_str().into())]);
    let error = within_timeout("the error", second.start(None)).await.expect_err("one group, one topic");
    assert_eq!(error.kind(), ErrorKind::GroupTopicMismatch);
    for name in [fixture.group.as_str(), fixture.topic.as_str(), other.as_str()] {
        assert!(error.message().contains(name), "{error}");
    }
    poll(&first, &mut Seen::default()).await;
    closed(&first).await;
}

crate::harness::tests! {
    one thread:
        a_record_written_while_a_poll_waits_ends_the_poll,
        keys_and_values_are_bytes,
        a_record_as_large_as_can_be_written_is_read,
        a_transaction_marker_is_a_gap_or_a_control_record_by_isolation_level,
        an_unknown_topic_is_fatal,
        a_topic_created_shortly_after_start_is_found,
        group_topic_mismatch_is_fatal_and_names_the_group_and_both_topics;
    two threads:
        six_partitions_are_read_once_and_in_order,
        replies_over_the_frame_limit_skip_no_record,
        partitions_share_connections_if_they_outnumber_them;
}
