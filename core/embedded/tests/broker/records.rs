//! Publishing, record versions and optional fields.

use cursus_embedded::Compression;
use cursus_embedded::control_port::Session;
use cursus_wire::binary::frame::{Envelope, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::{CommandId, batch, error};
use serde_json::json;

use crate::client::{Client, piped, start, start_with};

#[tokio::test(start_paused = true)]
async fn a_record_has_the_optional_fields_of_its_version() {
    for (record_version, event_id) in [(2, None), (3, Some(&b"e"[..]))] {
        let mut config = piped(1);
        config.record_version = record_version;
        let cluster = start_with(config).await;
        let session = Session::new(cluster.clone());
        let produce = async |fields: &str| {
            let arguments = json!({ "topic": "t", "partition": 1, "value": "v", "fields": fields });
            session.call("produce_record", serde_json::from_value(arguments).unwrap()).await
        };
        assert!(produce(r#"{"event": "e"}"#).await.is_err());
        assert_eq!(produce(r#"{"key": "k", "timestamp": -5, "event_id": "e"}"#).await.unwrap(), 1);
        let mut client = Client::connect(&cluster, 0).await;
        let batch = client.send("CONSUME topic=t partition=1 member=m offset=0").await.batch().await;
        assert_eq!(batch.encoded(0)[4..6], record_version.to_be_bytes());
        let details = batch.details(0);
        assert_eq!(
            (batch.record(0).key, details.timestamp, details.event_id, details.producer_id),
            (&b"k"[..], Some(-5), event_id, None)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn publishing_with_acks_0_gets_no_reply_and_timestamps_are_not_stored() {
    let (_cluster, mut client) = start(1).await;
    let mut entry = Entry { value: b"v", ..Entry::default() };
    (entry.details.timestamp, entry.details.event_id) = (Some(5), Some(&b"e"[..]));
    let payload = batch::encode(RecordVersion::V3, "t", 0, "0", false, &[entry]);
    client.write(&Envelope::request(CommandId::PUBLISH, 99, Compression::None).encode(&payload).unwrap()).await;
    client.send("PUBLISH topic=missing acks=0 producerId=p message=lost").await;
    client.ok("PUBLISH topic=t partition=0 producerId=p message=two words").await;
    let batch = client.send("CONSUME topic=t partition=0 member=m offset=10").await.batch().await;
    assert_eq!((batch.details(0).timestamp, batch.details(0).event_id), (None, entry.details.event_id));
    assert_eq!(batch.record(1).value, b"two words");
}

/// Publishes a batch of one record to partition 1, and returns the error code if it is refused.
async fn publish(client: &mut Client, topic: &str, acks: &str, entry: Entry<'_>) -> Option<String> {
    let payload = batch::encode(RecordVersion::V2, topic, 1, acks, false, &[entry]);
    client.write(&Envelope::request(CommandId::PUBLISH, 99, Compression::None).encode(&payload).unwrap()).await;
    let (envelope, reply) = client.frame().await.unwrap().unwrap();
    (envelope.status == Status::Error).then(|| error::decode(&reply).unwrap().code)
}

#[tokio::test(start_paused = true)]
async fn a_batch_keeps_metadata_and_event_type_and_creates_no_topic() {
    let (cluster, mut client) = start(1).await;
    let mut entry = Entry { value: b"v", ..Entry::default() };
    (entry.details.metadata, entry.details.event_type) = (Some(&b"{}"[..]), Some(&b"created"[..]));
    assert_eq!(publish(&mut client, "missing", "1", entry).await.unwrap(), "topic_not_found");
    assert!(cluster.end_offsets("missing").is_empty());
    assert_eq!(publish(&mut client, "t", "1", entry).await, None);
    let batch = client.send("CONSUME topic=t partition=1 member=m offset=0").await.batch().await;
    assert_eq!(batch.details(0), entry.details);
}

#[tokio::test(start_paused = true)]
async fn acks_all_needs_enough_running_brokers() {
    let entry = Entry { value: b"v", ..Entry::default() };
    for brokers in [1, 2] {
        let cluster = start_with(piped(brokers)).await;
        cluster.move_leader("t", 1, 0).unwrap();
        let mut client = Client::connect(&cluster, 0).await;
        if brokers == 2 {
            assert_eq!(publish(&mut client, "t", "all", entry).await, None);
            cluster.kill_broker(1).await.unwrap();
        }
        let end = cluster.end_offsets("t")[&1];
        for acks in ["all", "-1"] {
            assert_eq!(publish(&mut client, "t", acks, entry).await.unwrap(), "insufficient_in_sync_replicas");
        }
        assert_eq!(publish(&mut client, "t", "1", entry).await, None);
        assert_eq!(cluster.end_offsets("t")[&1], end + 1);
    }
}
