//! Added partitions, retention and damaged records.

use std::time::Duration;

use tokio::time::timeout;

use crate::client::{Client, field, numbered, wait_for_requests, with_topic};

#[tokio::test(start_paused = true)]
async fn added_partitions_reach_metadata_and_new_groups_only() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("old", 1).unwrap();
    cluster.move_coordinator("new", 1).unwrap();
    let mut client = Client::connect(&cluster, 1).await;
    let member = client.member("old", "m").await;
    cluster.create_topic("t", 4).unwrap();
    let metadata = client.call("METADATA topic=t").await;
    assert_eq!((field(&metadata, "partitions"), field(&metadata, "epochs")), ("4", "1,1,1,1"));
    let synced = client.call(&format!("SYNC_GROUP topic=t group=old member={member} generation=1")).await;
    assert!(synced.ends_with("assignments=[0 1]"), "{synced}");
    let beyond = format!("COMMIT_OFFSET topic=t partition=3 group=old member={member} generation=1 offset=1");
    assert_eq!(client.code(&beyond).await, "NOT_OWNER");
    // The group keeps its partition count even after it empties and its coordinator restarts.
    client.call(&format!("LEAVE_GROUP topic=t group=old member={member} generation=1")).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.restart_broker(1).await.unwrap();
    let mut client = Client::connect(&cluster, 1).await;
    assert!(client.call("JOIN_GROUP topic=t group=old member=m").await.ends_with("assignments=[0 1]"));
    assert!(client.call("JOIN_GROUP topic=t group=new member=m").await.ends_with("assignments=[0 1 2 3]"));
}

#[tokio::test(start_paused = true)]
async fn fetch_below_the_earliest_offset_returns_the_bounds() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(10)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=0 batch=2").await, [0, 1]);
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send("STREAM topic=t partition=0 group=s offset=0 batch=100").await;
    assert_eq!(stream.batch().await.len(), 10);
    cluster.delete_records("t", 0, 6).unwrap();
    let consume = "CONSUME topic=t partition=0 offset=9 member=m";
    for isolation in ["read_committed", "read_uncommitted"] {
        assert_eq!(
            client.call(&format!("{consume} isolation={isolation}")).await,
            "ERROR: OFFSET_OUT_OF_RANGE earliest=6 latest=10 requested=2",
            "an error does not move the cursor"
        );
    }
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.fetch("member=m offset=6").await, [6, 7, 8, 9]);
    // Retention closes a stream only if it deletes the stream's position.
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert_eq!(stream.offsets().await, [10]);
    let mut late = Client::connect(&cluster, 0).await;
    cluster.delete_records("t", 0, 11).unwrap();
    late.send("STREAM topic=t partition=0 group=late offset=10").await;
    assert_eq!(
        late.reply().await,
        "STREAM_CONTROL type=CLOSE reason=offset_out_of_range offset=10 requested=10 earliest=11 latest=11"
    );
    assert!(late.is_closed().await);
    let mut at_the_end = Client::connect(&cluster, 0).await;
    assert_eq!(at_the_end.fetch("member=m offset=11").await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn long_poll_fails_when_retention_deletes_its_position() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.send("CONSUME topic=t partition=0 offset=3 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 1).await;
    assert!(timeout(Duration::from_secs(1), client.frame()).await.is_err());
    // Do both before the long poll wakes.
    cluster.produce("t", 0, numbered(2)).unwrap();
    cluster.delete_records("t", 0, 5).unwrap();
    assert_eq!(client.reply().await, "ERROR: OFFSET_OUT_OF_RANGE earliest=5 latest=5 requested=3");
}

#[tokio::test(start_paused = true)]
async fn damaged_records_keep_their_offsets_and_later_ones_are_intact() {
    let cluster = with_topic(1, 1).await;
    let binary = (&b"\x80"[..], &b"\x08\x96\x01"[..]);
    cluster.produce("t", 0, [binary; 2]).unwrap();
    cluster.append_aborted("t", 0, [binary]).unwrap();
    cluster.delete_records("t", 0, 1).unwrap();
    cluster.damage_binary_records("t", 0).unwrap();
    cluster.produce("t", 0, [binary]).unwrap();

    let mut client = Client::connect(&cluster, 0).await;
    let read = client.read("CONSUME topic=t partition=0 offset=1 member=m").await;
    let records: Vec<_> = read.iter().map(|record| (record.offset, (record.key, record.value))).collect();
    assert_eq!(records, [(1, (&b"\xef\xbf\xbd"[..], &b"\x08\xef\xbf\xbd\x01"[..])), (4, binary)]);
}

#[tokio::test(start_paused = true)]
async fn no_record_is_damaged_if_one_would_become_too_large() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, [(vec![0xff], "v"), (vec![0xff; 30_000], "v")]).unwrap();
    let error = cluster.damage_binary_records("t", 0).unwrap_err();
    assert!(error.to_string().starts_with("record 1 has a field that would exceed"), "{error}");
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.read("CONSUME topic=t partition=0 offset=0 member=m").await.record(0).key, b"\xff");
}
