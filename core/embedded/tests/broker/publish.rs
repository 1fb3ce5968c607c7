//! PUBLISH in a cluster, over time and with a test's controls. The scripts in `tests/golden` have a standalone broker's
//! replies.

use std::time::Duration;

use cursus_embedded::{Cluster, Compression, TransactionalWriter};
use cursus_wire::binary::frame::{Envelope, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::{CommandId, batch, error};
use cursus_wire::{BrokerError, Record};
use tokio::time::Instant;

use crate::client::{Client, cluster, numbered, with_topic};

/// Publishes an idempotent batch of the producer `p` to partition 0 of `t`, with these epochs and sequence numbers.
async fn publish(client: &mut Client, numbers: &[(i64, u64)]) -> Result<(), BrokerError> {
    let entry = |&(epoch, sequence): &(i64, u64)| {
        let details = Record { producer_id: b"p", epoch, sequence, ..Record::default() }.into();
        Entry { value: b"v", details, ..Entry::default() }
    };
    let payload = batch::encode(RecordVersion::V2, "t", 0, "all", true, &Vec::from_iter(numbers.iter().map(entry)));
    client.write(&Envelope::request(CommandId::PUBLISH, 99, Compression::None).encode(&payload).unwrap()).await;
    let (envelope, reply) = client.frame().await.unwrap().expect("a reply");
    if envelope.status == Status::Error { Err(error::decode(&reply).unwrap()) } else { Ok(()) }
}

/// Asks for the epoch of the producer `p`, and returns the reason of the refusal.
async fn probe(client: &mut Client) -> String {
    let line = "PUBLISH topic=t partition=0 producerId=p epoch=-1 seqNum=2 acks=all isIdempotent=true message=probe";
    client.send(line).await.error().await.field("reason").unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_is_waited_for() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let start = Instant::now();
    assert_eq!(client.code("PUBLISH topic=t producerId=p message=x").await, "topic_not_found");
    assert_eq!(start.elapsed().as_millis(), 500);

    client.send("PUBLISH topic=t producerId=p message=x").await;
    tokio::time::sleep(Duration::from_millis(150)).await;
    cluster.create_topic("t", 1).unwrap();
    client.receive(Status::Ok).await;
    assert_eq!(cluster.end_offsets("t")[&0], 1);
}

#[tokio::test(start_paused = true)]
async fn any_broker_of_a_cluster_forwards_a_record_with_its_key() {
    let cluster = with_topic(3, 1).await;
    let reply = Client::connect(&cluster, 1).await.ok("PUBLISH topic=t producerId=p key=k message=a").await;
    assert!(reply.contains("\"last_offset\":0,") && reply.contains("\"leader\":\"127.0.0.1:"), "{reply}");
    let mut leader = Client::connect(&cluster, 0).await;
    let batch = leader.send("CONSUME topic=t partition=0 offset=0 member=m").await.batch().await;
    assert_eq!(batch.record(0).key, b"k");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_answers_a_batch_that_is_out_of_order_and_writes_none_of_it() {
    let cluster = with_topic(3, 1).await;
    let mut client = Client::connect(&cluster, 1).await;
    publish(&mut client, &[(2, 1)]).await.unwrap();
    for (numbers, problem) in [
        ([(2, 2), (2, 4)], "idempotency gap for producer p: expected 3, got 4"),
        ([(2, 2), (1, 3)], "stale_producer_epoch producer=p current=2 got=1"),
    ] {
        let error = publish(&mut client, &numbers).await.unwrap_err();
        assert_eq!(error.field("reason").unwrap(), format!("failed to append batch locally: {problem}"));
    }
    assert_eq!(cluster.end_offsets("t")[&0], 1);
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_known_after_a_failover_and_until_its_last_record_is_deleted() {
    let cluster = with_topic(3, 1).await;
    let mut client = Client::connect(&cluster, 1).await;
    publish(&mut client, &[(7, 1), (7, 2)]).await.unwrap();
    cluster.move_leader("t", 0, 2).unwrap();
    cluster.delete_records("t", 0, 1).unwrap();
    assert_eq!(probe(&mut client).await, "failed to append locally: stale_producer_epoch producer=p current=7 got=-1");

    cluster.delete_records("t", 0, 2).unwrap();
    assert!(probe(&mut client).await.ends_with("first message for producer p must have seqNum 1, got 2"));
    publish(&mut client, &[(0, 1)]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_topic_can_require_more_replicas_than_the_cluster_does() {
    let cluster = with_topic(3, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.ok("ALTER_TOPIC_CONFIG topic=t min_in_sync_replicas=3").await;
    publish(&mut client, &[(0, 1)]).await.unwrap();
    cluster.kill_broker(2).await.unwrap();
    let error = publish(&mut client, &[(0, 2)]).await.unwrap_err();
    assert_eq!([error.field("current"), error.field("required")], [Some("2"), Some("3")]);
}

#[tokio::test]
async fn a_tests_own_writes_reach_an_idempotent_topic() {
    let cluster = Cluster::start(Default::default()).await.unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.ok("CREATE topic=t partitions=1 idempotent=true").await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    let mut writer = TransactionalWriter::new(cluster.brokers(), "w").unwrap();
    for _ in 0..2 {
        writer.send("t", b"k", b"v", None).await.unwrap();
    }
    writer.begin().await.unwrap();
    writer.publish("t", "k", "v", None).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(client.fetch("member=m offset=0").await, [0, 1, 2, 3, 4]);
}
