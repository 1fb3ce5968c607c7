//! Topic recreation, added partitions and retention.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::client::{Client, with_topic};
use crate::client::{batch, field, numbered, wait_until};

#[tokio::test(start_paused = true)]
async fn recreated_topic_restarts_but_cursors_and_groups_remain() {
    let cluster = with_topic(3, 1).await;
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.join("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=4")).await;
    assert_eq!(client.offsets("partition=0 offset=0").await, [0, 1, 2, 3, 4]);
    cluster.move_leader("t", 0, 1).unwrap();
    assert_eq!(field(&client.call("METADATA topic=t").await, "epochs"), "2");
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.produce("t", 0, numbered(6)).unwrap();
    let metadata = client.call("METADATA topic=t").await;
    assert_eq!(field(&metadata, "epochs"), "1,1", "the epoch starts over, below the old one");
    assert_eq!(client.offsets("partition=0 offset=0").await, [5], "the connection's cursor is the old topic's");
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=4");
    assert_eq!(cluster.committed("g", "t")[&0], 4);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=0 group=g").await, [4, 5]);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=0 group=other").await, [0, 1, 2, 3, 4, 5]);
    let heartbeat = format!("HEARTBEAT topic=t group=g member={member} generation=1");
    assert!(client.call(&heartbeat).await.starts_with("OK"), "the group is unaffected");
    let other = client.join("g", "n").await;
    assert_eq!(cluster.group("g").unwrap().members[&other], [0; 0], "the group still has one partition");
}

#[tokio::test(start_paused = true)]
async fn an_open_stream_outlives_its_topic_and_sees_nothing_of_the_new_one() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request("STREAM topic=t partition=0 group=s offset=0").await;
    assert_eq!(batch(stream.receive().await.unwrap()).len(), 2);
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.produce("t", 0, numbered(5)).unwrap();
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(30) {
        assert!(stream.receive().await.expect("the stream stays").is_empty(), "only keep-alives arrive");
    }
    let mut again = Client::connect(&cluster, 0).await;
    again.send_request("STREAM topic=t partition=0 group=s offset=2").await;
    assert_eq!(batch(again.receive().await.unwrap()).len(), 3);
    while let Some(frame) = stream.receive().await {
        assert!(frame.is_empty() || frame.starts_with(b"STREAM_CONTROL type=CLOSE reason=replaced offset=2"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_looks_up_its_topic_again() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let waiting = "CONSUME topic=t partition=1 offset=0 member=m wait_ms=60000";
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 1).await;
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.produce("t", 1, numbered(1)).unwrap();
    assert_eq!(batch(client.receive().await.unwrap()).len(), 1, "the record is from the new topic");
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 2).await;
    cluster.delete_topic("t").unwrap();
    assert_eq!(client.receive_text().await, "ERROR: command_failed reason=\"topic 't' does not exist\"");
    cluster.create_topic("t", 2).unwrap();
    client.send_request(waiting).await;
    wait_until(&cluster, "the request", |cluster| cluster.requests().len() == 3).await;
    cluster.delete_topic("t").unwrap();
    cluster.create_topic("t", 1).unwrap();
    assert_eq!(
        client.receive_text().await,
        "ERROR: command_failed reason=\"partition 1 out of range for topic 't' (0-0)\""
    );
}

#[tokio::test(start_paused = true)]
async fn added_partitions_reach_metadata_and_new_groups_only() {
    let cluster = with_topic(3, 2).await;
    cluster.move_coordinator("old", 1).unwrap();
    cluster.move_coordinator("new", 1).unwrap();
    let mut client = Client::connect(&cluster, 1).await;
    let member = client.join("old", "m").await;
    cluster.create_topic("t", 4).unwrap();
    let metadata = client.call("METADATA topic=t").await;
    assert_eq!((field(&metadata, "partitions"), field(&metadata, "epochs")), ("4", "1,1,1,1"));
    let synced = client.call(&format!("SYNC_GROUP topic=t group=old member={member} generation=1")).await;
    assert!(synced.ends_with("assignments=[0 1]"), "{synced}");
    let beyond = format!("COMMIT_OFFSET topic=t partition=3 group=old member={member} generation=1 offset=1");
    assert_eq!(
        client.call(&beyond).await,
        format!("ERROR: NOT_OWNER partition=3 member={member} group=old generation=1")
    );
    assert_eq!(
        client.call("REGISTER_GROUP topic=t group=old").await,
        "ERROR: register_group_failed reason=\"partition count mismatch (existing: 2, requested: 4)\""
    );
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
    assert_eq!(client.offsets("partition=0 offset=0 batch=2").await, [0, 1]);
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send_request("STREAM topic=t partition=0 group=s offset=0 batch=100").await;
    assert_eq!(batch(stream.receive().await.unwrap()).len(), 10);
    cluster.delete_records("t", 0, 6).unwrap();
    let consume = "CONSUME topic=t partition=0 offset=9 member=m";
    for isolation in ["read_committed", "read_uncommitted"] {
        assert_eq!(
            client.call(&format!("{consume} isolation={isolation}")).await,
            "ERROR: OFFSET_OUT_OF_RANGE requested=2 earliest=6 latest=10",
            "an error does not move the cursor"
        );
    }
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.offsets("partition=0 offset=6").await, [6, 7, 8, 9]);
    // Retention closes a stream only if it deletes the stream's position.
    cluster.produce("t", 0, numbered(1)).unwrap();
    loop {
        let frame = stream.receive().await.expect("the stream stays open");
        if !frame.is_empty() {
            assert_eq!(batch(frame).bounds(), Some((10, 10)));
            break;
        }
    }
    let mut late = Client::connect(&cluster, 0).await;
    cluster.delete_records("t", 0, 11).unwrap();
    late.send_request("STREAM topic=t partition=0 group=late offset=10").await;
    assert_eq!(
        late.receive_text().await,
        "STREAM_CONTROL type=CLOSE reason=offset_out_of_range offset=10 requested=10 earliest=11 latest=11"
    );
    assert_eq!(late.receive().await, None);
    let mut at_the_end = Client::connect(&cluster, 0).await;
    assert_eq!(at_the_end.offsets("partition=0 offset=11").await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn long_poll_fails_when_retention_deletes_its_position() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.send_request("CONSUME topic=t partition=0 offset=3 member=m wait_ms=60000").await;
    wait_until(&cluster, "the request", |cluster| !cluster.requests().is_empty()).await;
    assert!(timeout(Duration::from_secs(1), client.receive()).await.is_err());
    // Do both before the long poll's next check.
    cluster.produce("t", 0, numbered(2)).unwrap();
    cluster.delete_records("t", 0, 5).unwrap();
    assert_eq!(client.receive_text().await, "ERROR: OFFSET_OUT_OF_RANGE requested=3 earliest=5 latest=5");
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
