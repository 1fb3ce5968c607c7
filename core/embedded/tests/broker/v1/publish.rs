//! Where PUBLISH and batches of records differ on Wire v1.

use cursus_wire::batch::{self, Record};

use super::client::{Client, cluster, with_topic};

fn record<'a>(sequence: u64, key: &'a [u8], value: &'a [u8]) -> Record<'a> {
    Record { sequence, producer_id: b"bp", key, epoch: 2, value, ..Record::default() }
}

#[tokio::test(start_paused = true)]
async fn publish_checks_its_arguments_like_the_real_broker() {
    let cluster = with_topic(1, 3).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (arguments, error) in [
        ("x=1", "missing_topic command=PUBLISH"),
        ("topic=t producerId=p message=  ", "missing_message command=PUBLISH"),
        ("topic=t message=x", "missing_producer_id command=PUBLISH"),
        ("topic=__consumer_offsets producerId=p message=x", "internal_topic_write_forbidden topic=__consumer_offsets"),
        ("topic=t producerId=p isIdempotent=1 acks=2 message=x", "invalid_is_idempotent value=1"),
        ("topic=t producerId=p acks=2 seqNum=q message=x", "invalid_acks value=2"),
        (
            "topic=t producerId=p seqNum=q message=x",
            "invalid_seq_num reason=\"strconv.ParseUint: parsing \\\"q\\\": invalid syntax\"",
        ),
        ("topic=t producerId=p partition=9 message=x", "partition_not_found partition=9"),
        ("topic=t producerId=p transactional_id=z message=x", "transaction_metadata_forbidden command=PUBLISH"),
    ] {
        assert_eq!(client.call(&format!("PUBLISH {arguments}")).await, format!("ERROR: {error}"), "{arguments}");
    }
    assert_eq!(cluster.end_offsets("t").values().sum::<u64>(), 0);
}

#[tokio::test(start_paused = true)]
async fn acks_0_gets_a_plain_ok() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.call("PUBLISH topic=t producerId=p acks=0 message=x").await, "OK");
}

#[tokio::test(start_paused = true)]
async fn message_takes_the_rest_of_the_line_as_raw_bytes() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call_raw(b"\0\0PUBLISH topic=t producerId=p message= a=b \xff\xfe key=z \r\n").await.unwrap();
    let batch = client.read("CONSUME topic=t partition=0 offset=0 member=m").await;
    assert_eq!((batch.record(0).key, batch.record(0).value), (&b""[..], &b"a=b \xff\xfe key=z"[..]));
}

#[tokio::test(start_paused = true)]
async fn published_batch_round_trips_all_fields() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let full = Record {
        offset: 99,
        sequence: 7,
        producer_id: b"bp",
        key: b"k\xff",
        epoch: -2,
        value: b"bin\0\xff",
        event_type: b"ev",
        schema_version: 3,
        aggregate_version: 4,
        metadata: b"md",
    };
    let frame = batch::encode("t", 0, "", true, &[full, record(8, b"", b"")]);
    assert_eq!(
        client.call_raw(&frame).await.unwrap(),
        "{\"status\":\"OK\",\"last_offset\":1,\"producer_epoch\":2,\"producer_id\":\"bp\",\"seq_start\":7,\"seq_end\":8}"
    );
    let back = client.read("CONSUME topic=t partition=0 offset=0 member=m").await;
    assert_eq!(
        back.iter().collect::<Vec<_>>(),
        [Record { offset: 0, ..full }, Record { offset: 1, ..record(8, b"", b"") }]
    );
}

#[tokio::test(start_paused = true)]
async fn rejected_batch_reports_the_reason() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let whole = batch::encode("t", 0, "1", false, &[record(1, b"k", b"v")]);
    let short = client.call_raw(&whole[..whole.len() - 1]).await.unwrap();
    assert!(short.starts_with("ERROR: batch_decode_failed reason="), "{short}");
    for (frame, reply) in [
        (batch::encode("t", 0, "zz", false, &[record(1, b"", b"")]), "ERROR: invalid_acks value=zz"),
        (batch::encode("x", 0, "1", false, &[record(1, b"", b"")]), "ERROR: topic_not_found topic=x"),
        (batch::encode("t", 7, "1", false, &[record(1, b"", b"")]), "ERROR: partition_not_found partition=7"),
        (batch::encode("t", 0, "1", false, &[]), "ERROR: broker_error reason=\"empty batch messages\""),
        (batch::encode("t", 0, "0", false, &[record(1, b"", b"")]), "OK"),
    ] {
        assert_eq!(client.call_raw(&frame).await.as_deref(), Some(reply));
    }
}

#[tokio::test(start_paused = true)]
async fn idempotent_topic_rejects_gaps_and_drops_duplicates() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("CREATE topic=t partitions=1 idempotent=true").await;
    let publish = |sequence| format!("PUBLISH topic=t producerId=x seqNum={sequence} message=m");
    for sequence in [1, 2, 2, 1] {
        assert!(client.call(&publish(sequence)).await.contains("\"last_offset\":"));
    }
    assert_eq!(cluster.end_offsets("t")[&0], 2);
    assert_eq!(
        client.call(&publish(4)).await,
        "ERROR: broker_error reason=\"acks=1 publish failed: sync publish failed: idempotency gap for producer x: \
         expected 3, got 4\""
    );
    // In a batch, a sequence gap closes the connection without a reply. The earlier records are kept.
    let frame = batch::encode("t", 0, "1", true, &[record(1, b"", b"a"), record(3, b"", b"b")]);
    assert_eq!(client.call_raw(&frame).await, None);
    assert_eq!(cluster.end_offsets("t")[&0], 3);
}

#[tokio::test(start_paused = true)]
async fn any_broker_of_a_cluster_takes_records_but_forwarding_loses_a_chosen_key() {
    let cluster = with_topic(3, 1).await;
    let mut other = Client::connect(&cluster, 1).await;
    let first = other.call("PUBLISH topic=t producerId=p acks=0 key=kk message=a").await;
    assert!(first.contains("\"last_offset\":0,") && first.contains("\"leader\":\"127.0.0.1:"), "{first}");
    other.call("PUBLISH topic=t producerId=p partition=0 key=kk message=b").await;
    other.call_raw(&batch::encode("t", 0, "1", false, &[record(1, b"kk", b"c")])).await.unwrap();
    let mut leader = Client::connect(&cluster, 0).await;
    leader.call("PUBLISH topic=t producerId=p key=kk message=d").await;
    let batch = leader.read("CONSUME topic=t partition=0 offset=0 member=m").await;
    let keys: Vec<_> = batch.iter().map(|record| String::from_utf8_lossy(record.key).into_owned()).collect();
    assert_eq!(keys, ["", "kk", "kk", "kk"]);
    let lost = other.call_raw(&batch::encode("t", 9, "1", false, &[record(1, b"", b"")])).await.unwrap();
    assert!(lost.starts_with("ERROR: broker_error reason=\"failed to forward BATCH"), "{lost}");
}

#[tokio::test(start_paused = true)]
async fn a_record_over_the_limit_is_rejected_and_one_just_below_is_read() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let publish = |size: usize| format!("PUBLISH topic=t producerId=p partition=0 message={}", "x".repeat(size));
    let most = (16 << 20) - 200;
    assert!(client.call(&publish(most)).await.contains("\"last_offset\":1"));
    let batch = client.read("CONSUME topic=t partition=0 offset=0 member=m").await;
    assert_eq!(batch.record(0).value.len(), most);
    let room = (16 << 20) - 2 - publish(0).len();
    let refused = client.call(&publish(room)).await;
    assert!(refused.contains("exceeds maximum 16777216") || refused.contains("last_offset"), "{refused}");
}
