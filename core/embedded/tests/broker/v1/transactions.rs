//! Transaction behaviour that the recordings do not cover: clusters, failures and visibility to readers.

use cursus_embedded::Cluster;

use super::client::{Client, cluster, with_topic};
use crate::client::{batch, field, wait_until};

/// Opens a transaction for the id `x`. Returns the coordinator's client and the arguments that identify the producer.
async fn begun(cluster: &Cluster) -> (Client, String) {
    let mut client = Client::connect(cluster, cluster.coordinator("txn:x")).await;
    let owner = begin(&mut client).await;
    (client, owner)
}

async fn begin(client: &mut Client) -> String {
    let reply = client.call("INIT_PRODUCER_ID transactional_id=x").await;
    let (producer, epoch) = (field(&reply, "producerId"), field(&reply, "epoch"));
    let owner = format!("transactional_id=x producerId={producer} epoch={epoch}");
    let reply = client.call(&format!("BEGIN_TXN {owner}")).await;
    assert_eq!(reply, format!("OK transactional_id=x state=open producerId={producer} epoch={epoch}"));
    owner
}

async fn publish(client: &mut Client, owner: &str, partition: u32, sequence: u64, value: &str) {
    let reply = client
        .call(&format!("TXN_PUBLISH {owner} topic=t partition={partition} seqNum={sequence} message={value}"))
        .await;
    assert_eq!(reply, format!("OK transactional_id=x staged_messages=1 topic=t partition={partition}"));
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_a_transactions_records_when_it_is_committed() {
    let cluster = with_topic(1, 1).await;
    let mut committed = Client::connect(&cluster, 0).await;
    committed.send_request("STREAM topic=t partition=0 group=g").await;
    let mut all = Client::connect(&cluster, 0).await;
    all.send_request("STREAM topic=t partition=0 group=h isolation=read_uncommitted").await;
    // An empty stream starts with a keep-alive.
    for stream in [&mut committed, &mut all] {
        assert!(stream.receive().await.unwrap().is_empty());
    }
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "one").await;
    publish(&mut client, &owner, 0, 2, "two").await;
    assert_eq!(cluster.end_offsets("t")[&0], 0, "nothing is written while it is open");
    client.call(&format!("END_TXN {owner}")).await;
    cluster.produce("t", 0, [("", "three")]).unwrap();

    let mut seen = Vec::new();
    while seen.len() < 3 {
        let body = committed.receive().await.unwrap();
        if !body.is_empty() {
            seen.extend(batch(body).iter().map(|record| (record.offset, record.is_control())));
        }
    }
    assert_eq!(seen, [(0, false), (1, false), (3, false)]);
    seen.clear();
    while seen.len() < 4 {
        let body = all.receive().await.unwrap();
        if !body.is_empty() {
            seen.extend(batch(body).iter().map(|record| (record.offset, record.is_control())));
        }
    }
    assert_eq!(seen, [(0, false), (1, false), (2, true), (3, false)]);
}

#[tokio::test(start_paused = true)]
async fn a_marker_is_told_by_its_producer_id() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, [("", "a")]).unwrap();
    assert_eq!(cluster.append_marker("t", 0).unwrap(), 2);
    assert_eq!(cluster.append_aborted("t", 0, [("", "x"), ("", "y")]).unwrap(), 5);

    let mut client = Client::connect(&cluster, 0).await;
    let raw = client.read("CONSUME topic=t partition=0 offset=0 member=m isolation=read_uncommitted").await;
    let control: Vec<_> = raw.iter().map(|record| record.is_control()).collect();
    assert_eq!(control, [false, true, false, false, true]);
    assert_eq!(raw.record(1).producer_id, b"txn-marker:embedded:commit");
    assert_eq!(raw.record(4).producer_id, b"txn-marker:embedded:abort");
}

#[tokio::test(start_paused = true)]
async fn commit_resumes_after_a_leader_failover() {
    let cluster = with_topic(3, 3).await;
    cluster.move_coordinator("txn:x", 0).unwrap();
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "here").await;
    publish(&mut client, &owner, 1, 1, "there").await;
    cluster.kill_broker(1).await.unwrap();
    let reply = client.call(&format!("END_TXN {owner} result=commit")).await;
    assert!(
        reply.starts_with(
            "ERROR: transaction_commit_failed state=committing reason=\"ERROR: forward_to_partition_leader_failed"
        ),
        "{reply}"
    );
    assert!(client.call("TXN_STATUS transactional_id=x").await.ends_with("state=committing messages=2 offsets=0"));
    assert!(client.call("INIT_PRODUCER_ID transactional_id=x").await.starts_with("ERROR: init_producer_failed"));
    // The records written so far stay hidden until the commit completes.
    assert_eq!(cluster.end_offsets("t")[&0], 1);
    assert_eq!(client.offsets("partition=0 offset=0").await, [0; 0]);

    wait_until(&cluster, "another leader", |cluster| cluster.leader("t", 1).unwrap() != 1).await;
    let reply = client.call(&format!("END_TXN {owner} result=commit")).await;
    assert_eq!(reply, "OK transactional_id=x state=committed messages=2 offsets=0");
    assert_eq!(client.offsets("partition=0 offset=0").await, [0]);
    assert_eq!(cluster.end_offsets("t"), [(0, 2), (1, 2), (2, 0)].into(), "each record once, and a marker");
}

#[tokio::test(start_paused = true)]
async fn offsets_are_committed_with_the_records_or_not_at_all() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("txn:x", 0).unwrap();
    cluster.move_coordinator("g", 1).unwrap();
    let mut group = Client::connect(&cluster, 1).await;
    let member = group.join("g", "m").await;
    let (mut client, owner) = begun(&cluster).await;
    // The transaction coordinator checks partition ownership with the group coordinator.
    let offsets = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 P0:5,P1:6");
    assert_eq!(client.call(&offsets).await, "OK transactional_id=x staged_offsets=2");
    publish(&mut client, &owner, 0, 1, "v").await;
    assert!(cluster.committed("g", "t").is_empty());
    assert_eq!(
        client.call(&format!("END_TXN {owner}")).await,
        "OK transactional_id=x state=committed messages=1 offsets=2"
    );
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 6)].into());

    let owner = begin(&mut client).await;
    publish(&mut client, &owner, 0, 1, "w").await;
    let back = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 P1:4");
    assert_eq!(
        client.call(&back).await,
        "OK transactional_id=x staged_offsets=1",
        "a regression is detected only at commit"
    );
    assert_eq!(
        client.call(&format!("END_TXN {owner}")).await,
        "ERROR: transaction_commit_failed state=open reason=\"ERROR: offset_regression reason=\\\"offset regression \
         group=g topic=t partition=1 current=6 got=4\\\"\""
    );

    let owner = begin(&mut client).await;
    publish(&mut client, &owner, 0, 1, "w").await;
    let stale = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 P0:9");
    assert_eq!(client.call(&stale).await, "OK transactional_id=x staged_offsets=1");
    group.join("g", "n").await;
    assert_eq!(
        client.call(&format!("END_TXN {owner}")).await,
        format!(
            "ERROR: transaction_commit_failed state=open reason=\"ERROR: GEN_MISMATCH current=2 requested=1 group=g \
             member={member}\""
        )
    );
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 6)].into());
    assert_eq!(cluster.end_offsets("t")[&0], 2, "rejected transactions write nothing");
}

#[tokio::test(start_paused = true)]
async fn a_gap_in_the_sequence_numbers_leaves_a_transaction_stuck() {
    let cluster = with_topic(3, 1).await;
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "v").await;
    publish(&mut client, &owner, 0, 3, "v").await;
    let producer = field(&owner, "producerId");
    for _ in 0..2 {
        assert_eq!(
            client.call(&format!("END_TXN {owner}")).await,
            format!(
                "ERROR: transaction_commit_failed state=committing reason=\"ERROR: broker_error reason=\\\"failed to \
                 append locally: idempotency gap for producer {producer}: expected 2, got 3\\\"\""
            )
        );
    }
    assert_eq!(cluster.end_offsets("t")[&0], 1, "records before the gap are written once");
    assert_eq!(
        client.call(&format!("END_TXN {owner} result=abort")).await,
        "ERROR: transaction_not_abortable transactional_id=x state=committing"
    );
}

#[tokio::test(start_paused = true)]
async fn deleted_topic_fails_the_commit() {
    let cluster = with_topic(1, 1).await;
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "v").await;
    cluster.delete_topic("t").unwrap();
    assert_eq!(
        client.call(&format!("END_TXN {owner}")).await,
        "ERROR: transaction_commit_failed state=open reason=\"topic t not found\""
    );
    assert_eq!(client.call(&format!("END_TXN {owner} result=ABORT")).await, "OK transactional_id=x state=aborted");
}

#[tokio::test(start_paused = true)]
async fn idempotent_topic_checks_the_transactions_epoch() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("CREATE topic=t partitions=1 idempotent=true").await;
    for end in [2, 4] {
        let owner = begin(&mut client).await;
        publish(&mut client, &owner, 0, 1, "v").await;
        // A repetition, as after a lost reply, is staged twice and written once.
        publish(&mut client, &owner, 0, 1, "v").await;
        let reply = client.call(&format!("END_TXN {owner}")).await;
        assert_eq!(reply, "OK transactional_id=x state=committed messages=2 offsets=0");
        assert_eq!(cluster.end_offsets("t")[&0], end);
    }
    assert_eq!(client.offsets("partition=0 offset=0").await, [0, 2]);
}
