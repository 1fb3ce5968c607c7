//! Binary records and their dead letters after a change of leader, whose copies replication has damaged.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions, Topic};
use cursus_wire::replication::replicated;
use tokio::time::sleep;

use crate::client::Client;
use crate::consumers::{TIMEOUT, closed, within_timeout};
use crate::fixture::{Fixture, unique};
use crate::harness::ignore;
use crate::leading::replace_leader;

/// Returns a binary key and a value like Protobuf's, with an incomplete character. Every tenth value is longer than what
/// a fingerprint covers.
fn binary_record(offset: u64) -> (Vec<u8>, Vec<u8>) {
    let unit = [b"\x08\x96\x01\xf0\x9f\x98", &offset.to_le_bytes()[..], "é".as_bytes()].concat();
    let units = if offset % 10 == 9 { 100 } else { 1 };
    (offset.to_be_bytes().to_vec(), unit.repeat(units))
}

/// Reads and commits at least `count` records.
async fn read(consumer: &Consumer, count: usize) -> Vec<Record> {
    let mut records = Vec::new();
    while records.len() < count {
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        records.extend((0..batch.len()).filter_map(|index| batch.get(index)));
        consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    }
    records
}

async fn first_error_with(words: &str, consumer: Arc<Consumer>) -> String {
    loop {
        if let Some(error) = consumer.statistics().last_error.filter(|error| error.contains(words)) {
            return error;
        }
        sleep(Duration::from_millis(5)).await;
    }
}

async fn a_new_leader_with_damaged_binary_records_causes_no_repeats() {
    const COUNT: u64 = 20_000;
    let fixture = Fixture::several().await;
    fixture.create(1).await;
    let written: Vec<_> = (0..COUNT).map(binary_record).collect();
    fixture.publish(0, &written).await;
    let consumer = fixture.consumer(&[("metadata_refresh_ms", 500u64.into())]);
    assert_eq!(read(&consumer, written.len()).await.len(), written.len());

    // Any later error replaces the warning, so the wait for it starts before its cause.
    let warning = tokio::spawn(first_error_with("are damaged on its leader", Arc::clone(&consumer)));
    let leader = replace_leader(&fixture, &fixture.topic, 0).await;

    let newcomer = fixture.consumer(&[("group_id", unique("newcomer").as_str().into())]);
    let copies = read(&newcomer, written.len()).await;
    closed(&newcomer).await;
    if copies[0].value() == written[0].1 {
        ignore("these brokers replicate binary records intact");
    }
    // The embedded cluster and the fingerprints both rest on this model of the damage.
    for (copy, (key, value)) in copies.iter().zip(&written) {
        // A follower can hold some of the records intact.
        if (copy.key(), copy.value()) != (key.as_slice(), value.as_slice()) {
            assert_eq!((copy.key(), copy.value()), (&*replicated(key), &*replicated(value)));
        }
    }

    let warning = within_timeout("the warning", warning).await.unwrap();
    assert!(warning.contains(&format!("its leader {leader}")), "{warning}");
    fixture.publish(0, &[binary_record(COUNT)]).await;
    let offsets: Vec<_> = read(&consumer, 1).await.iter().map(Record::offset).collect();
    assert_eq!((offsets, consumer.statistics().log_truncations), (vec![COUNT], 0));
    closed(&consumer).await;
}

async fn a_binary_dead_letter_has_its_original_on_every_replica() {
    const CAUSE: &str = "400, message='Bad Request': no internal_token=set";
    let fixture = Fixture::several().await;
    let letters = Topic::new(unique("letters")).unwrap();
    fixture.create(1).await;
    fixture.create_topic(&letters, 1).await;
    let (key, value) = binary_record(200);
    let record =
        cursus_wire::Record { key: &key, value: &value, event_type: b"\xff", metadata: b"\xfe", ..Default::default() };
    let mut client = within_timeout("a connection", Client::connect(&fixture.leader(0).await)).await.unwrap();
    client.publish_record(&fixture.topic, 0, record).await;

    let service = fixture.consumer(&[("stop_at_end", true.into())]);
    let handler = Handler::each_record(|_| ready(Err(Failure::permanent(CAUSE))));
    let options = RunOptions::default().dead_letter_topic(letters.as_str());
    within_timeout("the service", service.run_with(options, handler)).await.unwrap();

    for _ in &fixture.brokers {
        replace_leader(&fixture, &letters, 0).await;
        let reader =
            fixture.consumer(&[("topic", letters.as_str().into()), ("group_id", unique("reader").as_str().into())]);
        let batch = within_timeout("the letter", reader.poll(None)).await.unwrap();
        let letter = batch.get(0).unwrap().dead_letter().unwrap();
        let original = &letter.original;
        assert_eq!((original.key(), original.value(), original.details()), (&*key, &*value, record.into()));
        assert_eq!(letter.cause, CAUSE.replace("=set", "=***"));
        closed(&reader).await;
    }
}

crate::harness::tests! {
    two threads:
        a_new_leader_with_damaged_binary_records_causes_no_repeats,
        a_binary_dead_letter_has_its_original_on_every_replica;
}
