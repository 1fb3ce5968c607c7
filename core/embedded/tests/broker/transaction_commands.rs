//! The commands of a transaction, sent without the writer.

use cursus_embedded::Cluster;

use crate::client::{Client, cluster, field, wait_for_requests, with_topic};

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
    assert_eq!(reply, format!("OK transactional_id=x appended=true topic=t partition={partition} state=open"));
}

/// Asserts that the commit fails for this reason, and leaves the transaction open.
async fn assert_commit_fails(client: &mut Client, owner: &str, reason: &str) {
    let error = client.send(&format!("END_TXN {owner}")).await.error().await;
    assert_eq!((&*error.code, error.field("state")), ("transaction_commit_failed", Some("open")));
    assert!(error.field("reason").unwrap().contains(reason), "{error}");
}

#[tokio::test(start_paused = true)]
async fn only_the_coordinator_of_a_transactional_id_takes_its_commands() {
    let cluster = with_topic(3, 1).await;
    cluster.move_coordinator("txn:x", 2).unwrap();
    let mut other = Client::connect(&cluster, 0).await;
    let port = cluster.brokers()[2].rsplit(':').next().unwrap().to_owned();
    assert_eq!(
        other.call("FIND_COORDINATOR transactional_id=x").await,
        format!("OK coordinator_id=127.0.0.1-{port} coordinator_type=transaction host=127.0.0.1 port={port}")
    );
    let elsewhere = format!("ERROR: NOT_COORDINATOR host=127.0.0.1 port={port}");
    let owner = "transactional_id=x producerId=p epoch=0";
    for command in ["INIT_PRODUCER_ID", "BEGIN_TXN", "TXN_PUBLISH", "SEND_OFFSETS_TO_TXN", "END_TXN", "TXN_STATUS"] {
        assert_eq!(other.call(&format!("{command} {owner}")).await, elsewhere, "{command}");
        // Any broker reports a missing id, without a redirect.
        let missing = format!("ERROR: missing_transactional_id command={command}");
        assert_eq!(other.call(&format!("{command} transactional_id=")).await, missing);
    }
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "v").await;
    let reply = client.call(&format!("END_TXN {owner}")).await;
    assert_eq!(reply, "OK transactional_id=x state=committed messages=0 offsets=0", "the default result is commit");
}

#[tokio::test(start_paused = true)]
async fn a_stream_gets_a_transactions_records_when_it_is_committed() {
    let cluster = with_topic(1, 1).await;
    let mut committed = Client::connect(&cluster, 0).await;
    committed.send("STREAM topic=t partition=0 group=g").await;
    let mut all = Client::connect(&cluster, 0).await;
    all.send("STREAM topic=t partition=0 group=h isolation=read_uncommitted").await;
    wait_for_requests(&cluster, 2).await;
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "one").await;
    publish(&mut client, &owner, 0, 2, "two").await;
    assert_eq!(cluster.end_offsets("t")[&0], 2, "records are written at once");
    client.call(&format!("END_TXN {owner}")).await;
    cluster.produce("t", 0, [("", "three")]).unwrap();

    let mut seen = Vec::new();
    while seen.len() < 3 {
        seen.extend(committed.records().await.iter().map(|record| (record.offset, record.is_control())));
    }
    assert_eq!(seen, [(0, false), (1, false), (3, false)]);
    seen.clear();
    while seen.len() < 4 {
        seen.extend(all.records().await.iter().map(|record| (record.offset, record.is_control())));
    }
    assert_eq!(seen, [(0, false), (1, false), (2, true), (3, false)]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_can_be_made_without_a_transaction() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, [("", "a")]).unwrap();
    assert_eq!(cluster.append_marker("t", 0).unwrap(), 2);
    assert_eq!(cluster.append_aborted("t", 0, [("", "x"), ("", "y")]).unwrap(), 5);
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=0").await, [0]);
    assert_eq!(client.fetch("member=m offset=0").await, [0; 0], "the cursor waits before the gap");
    cluster.produce("t", 0, [("", "b"), ("", "c")]).unwrap();
    assert_eq!(client.fetch("member=m offset=0 batch=1").await, [5], "the limit counts visible records");
    assert_eq!(client.fetch("member=m offset=0").await, [6]);

    let mut client = Client::connect(&cluster, 0).await;
    let raw = client.read("CONSUME topic=t partition=0 offset=0 member=m isolation=read_uncommitted").await;
    let control: Vec<_> = raw.iter().map(|record| record.is_control()).collect();
    assert_eq!(control, [false, true, false, false, true, false, false]);
    assert_eq!(raw.details(1).transaction_marker, Some(&b"commit"[..]));
    assert_eq!(raw.details(4).transaction_marker, Some(&b"abort"[..]));
    assert!(client.call("LIST_OFFSETS topic=t").await.ends_with("P0:earliest=0:latest=7:leo=7:hwm=7"));

    assert!(cluster.append_marker("t", 9).is_err());
    assert!(cluster.append_aborted("t", 0, [(vec![0; 70_000], Vec::new())]).is_err());
    assert_eq!(cluster.end_offsets("t")[&0], 7);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_outlives_its_coordinator() {
    let cluster = with_topic(3, 1).await;
    cluster.move_coordinator("txn:x", 1).unwrap();
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "v").await;
    cluster.kill_broker(1).await.unwrap();
    cluster.restart_broker(1).await.unwrap();
    let mut client = Client::connect(&cluster, 1).await;
    let reply = client.call(&format!("END_TXN {owner} result=commit")).await;
    assert_eq!(reply, "OK transactional_id=x state=committed messages=0 offsets=0");
}

#[tokio::test(start_paused = true)]
async fn offsets_are_committed_with_the_records_or_not_at_all() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("txn:x", 0).unwrap();
    cluster.move_coordinator("g", 1).unwrap();
    let mut group = Client::connect(&cluster, 1).await;
    let member = group.member("g", "m").await;
    let (mut client, owner) = begun(&cluster).await;
    // The transaction coordinator checks partition ownership with the group coordinator.
    let offsets = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 offsets=P0:5,P1:6");
    assert_eq!(client.call(&offsets).await, "OK transactional_id=x staged_offsets=2");
    publish(&mut client, &owner, 0, 1, "v").await;
    assert!(cluster.committed("g", "t").is_empty());
    assert_eq!(
        client.call(&format!("END_TXN {owner}")).await,
        "OK transactional_id=x state=committed messages=0 offsets=2"
    );
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 6)].into());

    let owner = begin(&mut client).await;
    publish(&mut client, &owner, 0, 1, "w").await;
    let back = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 offsets=P1:4");
    assert_eq!(
        client.call(&back).await,
        "OK transactional_id=x staged_offsets=1",
        "a regression is detected only at commit"
    );
    assert_commit_fails(&mut client, &owner, "offset regression group=g topic=t partition=1 current=6 got=4").await;

    let owner = begin(&mut client).await;
    publish(&mut client, &owner, 0, 1, "w").await;
    let stale = format!("SEND_OFFSETS_TO_TXN {owner} topic=t group=g member={member} generation=1 offsets=P0:9");
    assert_eq!(client.call(&stale).await, "OK transactional_id=x staged_offsets=1");
    group.member("g", "n").await;
    assert_commit_fails(&mut client, &owner, "GEN_MISMATCH").await;
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 6)].into());
    assert_eq!(client.fetch("member=m offset=0").await, [0], "the records of rejected transactions stay hidden");
}

#[tokio::test(start_paused = true)]
async fn idempotent_topic_checks_the_transactions_epoch() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("CREATE topic=t partitions=1 idempotent=true min_in_sync_replicas=1").await;
    for end in [2, 4] {
        let owner = begin(&mut client).await;
        publish(&mut client, &owner, 0, 1, "v").await;
        // A repetition, as after a lost reply, is written once.
        publish(&mut client, &owner, 0, 1, "v").await;
        let reply = client.call(&format!("END_TXN {owner}")).await;
        assert_eq!(reply, "OK transactional_id=x state=committed messages=0 offsets=0");
        assert_eq!(cluster.end_offsets("t")[&0], end);
    }
    assert_eq!(client.fetch("member=m offset=0").await, [0, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_completes_a_waiting_long_poll() {
    let cluster = with_topic(1, 1).await;
    let (mut client, owner) = begun(&cluster).await;
    publish(&mut client, &owner, 0, 1, "v").await;
    let mut reader = Client::connect(&cluster, 0).await;
    cluster.clear_requests();
    reader.send("CONSUME topic=t partition=0 offset=0 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 1).await;
    client.call(&format!("END_TXN {owner}")).await;
    assert_eq!(reader.batch().await.record(0).value, b"v");
}
