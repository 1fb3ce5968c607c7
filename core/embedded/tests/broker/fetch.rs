//! CONSUME, STREAM and BROWSE_MESSAGES.

use std::time::Duration;

use bytes::Bytes;
use cursus_wire::binary::frame::Status;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::client::{Client, numbered, start, with_topic};

#[tokio::test(start_paused = true)]
async fn each_group_member_and_generation_has_its_own_cursor() {
    let (_cluster, mut client) = start(1).await;
    for expected in [3, 4] {
        for key in ["group=a member=m", "group=b member=m", "group=a member=n", "group=a member=m generation=1"] {
            assert_eq!(client.fetch(&format!("{key} offset=3 batch=1")).await, [expected], "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_starts_at_the_higher_of_cursor_and_commit() {
    let (_cluster, mut client) = start(1).await;
    let member = client.join("g", "m").await;
    for (committed, expected) in [(2, [2, 3]), (3, [4, 5]), (8, [8, 9])] {
        client.ok(&format!("BATCH_COMMIT {member} offsets=P0:{committed}")).await;
        assert_eq!(client.fetch("group=g member=m offset=6 batch=2").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_stream_skips_to_the_commit() {
    let (cluster, mut client) = start(1).await;
    let (member, mut stream) = (client.join("g", "m").await, Client::connect(&cluster, 0).await);
    assert_eq!(stream.send("STREAM topic=t partition=0 group=g offset=9").await.offsets().await, [9]);
    client.ok(&format!("BATCH_COMMIT {member} offsets=P0:13")).await;
    cluster.produce("t", 0, numbered(5)).unwrap();
    assert_eq!(stream.offsets().await, [13, 14]);
}

#[tokio::test(start_paused = true)]
async fn reads_fail_while_the_named_groups_coordinator_is_down() {
    let (cluster, mut client) = start(3).await;
    cluster.move_coordinator("scratch", 1).unwrap();
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send("STREAM topic=t partition=0 group=scratch").await.batch().await;
    cluster.kill_broker(1).await.unwrap();
    assert_eq!(
        client.code("CONSUME topic=t partition=0 group=scratch member=m offset=9").await,
        "coordinator_not_available"
    );
    assert_eq!(client.fetch("group=g member=m offset=9").await, [9]);
    assert_eq!(stream.receive(Status::StreamEnd).await, "STREAM_CONTROL type=CLOSE reason=error offset=10");
    cluster.advance(cluster.options().leader_election);
    assert_eq!(client.fetch("group=scratch member=m offset=9").await, [9]);
}

#[tokio::test(start_paused = true)]
async fn limits_and_routing_errors_leave_the_connection_usable() {
    let (cluster, mut client) = start(3).await;
    for command in ["CONSUME", "STREAM"] {
        let line = |more: &str| format!("{command} topic=t group=g member=m offset=0 {more}");
        for (argument, code, maximum) in [
            ("batch=0", "invalid_batch", "8192"),
            ("batch=8193", "fetch_batch_too_large", "8192"),
            ("wait_ms=0", "invalid_wait_ms", "30000"),
            ("wait_ms=30001", "fetch_wait_too_large", "30000"),
        ] {
            let error = client.send(&line(&format!("partition=0 {argument}"))).await.error().await;
            assert_eq!((&*error.code, error.field("maximum"), error.retryable), (code, Some(maximum), Some(false)));
        }
        assert_eq!(client.send(&line("partition=1")).await.error().await.field("leader"), Some(&*cluster.brokers()[1]));
        assert_eq!(client.code(&line("partition=6")).await, "leader_not_found");
        assert_eq!(client.error().await.code, "command_failed");
    }
    assert_eq!(client.fetch("member=m offset=9 batch=8192 wait_ms=30000").await, [9]);
    cluster.delete_records("t", 0, 5).unwrap();
    assert_eq!(client.code("CONSUME topic=t partition=0 member=n offset=4").await, "OFFSET_OUT_OF_RANGE");
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_wakes_on_a_record_or_a_filtered_page() {
    let (cluster, mut client) = start(1).await;
    for expected in [vec![], vec![11]] {
        client.send("CONSUME topic=t partition=0 member=m offset=10 wait_ms=9000").await;
        sleep(Duration::from_millis(10)).await;
        let appended = Instant::now();
        if expected.is_empty() { cluster.append_marker("t", 0) } else { cluster.produce("t", 0, numbered(1)) }.unwrap();
        assert_eq!((client.offsets().await, appended.elapsed()), (expected, Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_stops_at_64_mib() {
    let (cluster, mut client) = start(1).await;
    cluster.produce("t", 0, vec![("", Bytes::from(vec![0; 13 << 20])); 5]).unwrap();
    assert_eq!(client.fetch("member=m offset=10").await, [10, 11, 12, 13]);
    assert_eq!(client.fetch("member=m offset=10").await, [14]);
}

#[tokio::test(start_paused = true)]
async fn a_value_is_readable_only_if_it_fits_into_a_frame() {
    let (cluster, mut client) = start(1).await;
    let produce = |size: usize| cluster.produce("t", 0, [("", vec![0; size])]);
    assert!(produce((64 << 20) + 1).unwrap_err().to_string().contains("over 64 MiB"));
    produce((64 << 20) - 200).unwrap();
    produce(64 << 20).unwrap();
    assert_eq!(client.fetch("member=m offset=10").await, [10]);
    assert_eq!(client.code("CONSUME topic=t partition=0 member=m offset=11").await, "command_failed");
}

async fn browse(client: &mut Client, arguments: &str) -> Value {
    serde_json::from_str(&client.ok(&format!("BROWSE_MESSAGES topic=t {arguments}")).await).unwrap()
}

#[tokio::test(start_paused = true)]
async fn browse_returns_a_summary_and_a_page() {
    let (cluster, mut client) = start(3).await;
    cluster.append_aborted("t", 0, numbered(1)).unwrap();
    cluster.delete_records("t", 0, 2).unwrap();
    for (arguments, offsets, next, end) in [
        ("8", vec![8, 9], 12, 12),
        ("2 max_records=2", vec![2, 3], 4, 12),
        ("2 max_bytes=135", vec![2], 3, 12),
        ("2 to_offset=4", vec![2, 3], 4, 4),
        ("10", vec![], 12, 12),
        ("99", vec![], 12, 12),
    ] {
        let expected = json!({
            "status": "OK", "topic": "t", "partition": 0, "earliest_offset": 2,
            "next_offset": next, "readable_end_offset": end, "has_more": next < end,
        });
        assert_eq!(browse(&mut client, &format!("partition=0 from_offset={arguments}")).await, expected);
        assert_eq!(client.offsets().await, offsets);
    }
    for (arguments, error) in [
        ("partition=0", "missing_from_offset"),
        ("partition=0 from_offset=1", "range_error requested=1 earliest=2 latest=12"),
        ("partition=0 from_offset=2 max_bytes=1", "record_too_large offset=2 size=68 max_bytes=1"),
        ("partition=0 from_offset=2 max_records=1001", "invalid_max_records"),
        ("partition=0 from_offset=2 to_offset=1", "invalid_to_offset"),
        ("partition=1 from_offset=0", &format!("NOT_LEADER leader={}", cluster.brokers()[1])),
    ] {
        assert_eq!(browse(&mut client, arguments).await, json!({ "status": "ERROR", "error": error }));
    }
}

#[tokio::test(start_paused = true)]
async fn a_connections_cursor_overrides_the_requested_offset() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=3 group=a").await, [0; 0], "an empty reply sets no cursor");
    cluster.produce("t", 0, numbered(6)).unwrap();
    cluster.produce("t", 1, numbered(6)).unwrap();
    assert_eq!(client.fetch("member=m offset=1 group=a batch=2").await, [1, 2]);
    assert_eq!(client.fetch("member=m offset=0 group=a batch=2").await, [3, 4]);
    assert_eq!(client.fetch_from(1, "member=m offset=4 group=a").await, [4, 5], "each partition has its own cursor");
    let uncommitted = "member=m offset=0 group=a isolation=read_uncommitted";
    assert_eq!(client.fetch(uncommitted).await, [5], "both isolation levels share the cursor");
    assert_eq!(client.fetch(uncommitted).await, [0; 0]);
    let mut fresh = Client::connect(&cluster, 0).await;
    assert_eq!(fresh.fetch("member=m offset=4 group=a").await, [4, 5]);
}

#[tokio::test(start_paused = true)]
async fn committed_offset_overrides_the_requested_one_even_if_zero() {
    let cluster = with_topic(1, 2).await;
    cluster.produce("t", 0, numbered(6)).unwrap();
    cluster.produce("t", 1, numbered(3)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    client.call(&format!("BATCH_COMMIT topic=t group=g member={member} generation=1 offsets=P0:4,P1:0")).await;
    for (partition, arguments, offsets) in [
        (0, "offset=0 group=g", &[4, 5][..]),
        (0, "offset=5 group=g", &[4, 5]),
        (1, "offset=2 group=g", &[0, 1, 2]),
        (0, "offset=5 group=g~m", &[5]),
        (0, "offset=5", &[5]),
    ] {
        let mut fresh = Client::connect(&cluster, 0).await;
        assert_eq!(fresh.fetch_from(partition, &format!("member=m {arguments}")).await, offsets, "{arguments}");
    }
    assert_eq!(cluster.group("g~m"), None, "reading makes no group");
}

#[tokio::test(start_paused = true)]
async fn arguments_are_checked_like_the_real_broker() {
    let cluster = with_topic(1, 3).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (arguments, error) in [
        ("topic=t partition=0 offset=0", "invalid_consume_syntax"),
        ("topic=t partition=0 offset= member=m", "invalid_consume_syntax"),
        ("topic=t partition=x offset=0 member=m isolation=x", "invalid_isolation isolation=x"),
        ("topic=t partition=x offset=0 member=m", "command_failed reason=\"invalid partition value: x\""),
        ("topic=t partition=0 offset=-1 member=m", "command_failed reason=\"invalid offset value: -1\""),
        ("topic=t partition=0 offset=0 member=m generation=x", "command_failed reason=\"invalid generation value: x\""),
        ("topic=x partition=0 offset=0 member=m", "command_failed reason=\"topic 'x' does not exist\""),
        (
            "topic=t partition=9 offset=0 member=m",
            "command_failed reason=\"partition 9 out of range for topic 't' (0-2)\"",
        ),
        (
            "topic=t partition=-1 offset=0 member=m",
            "command_failed reason=\"partition -1 out of range for topic 't' (0-2)\"",
        ),
    ] {
        assert_eq!(client.call(&format!("CONSUME {arguments}")).await, format!("ERROR: {error}"), "{arguments}");
    }
    assert_eq!(client.fetch("member=m offset=0 isolation=READ_COMMITTED generation=-1").await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_batch_limit_defaults_to_8192_records() {
    let cluster = with_topic(1, 1).await;
    cluster.fill("t", 10_000, 30).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=0").await.len(), 8_192);
}

#[tokio::test(start_paused = true)]
async fn out_of_range_errors_depend_on_the_isolation_level() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(6)).unwrap();
    cluster.delete_records("t", 0, 2).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=7").await, [0; 0]);
    assert_eq!(client.fetch("member=m offset=6 isolation=read_uncommitted").await, [0; 0]);
    for (offset, isolation) in [(7, "read_uncommitted"), (1, "read_uncommitted"), (1, "read_committed")] {
        let command = format!("CONSUME topic=t partition=0 offset={offset} member=m isolation={isolation}");
        let reply = client.call(&command).await;
        assert_eq!(reply, format!("ERROR: OFFSET_OUT_OF_RANGE earliest=2 latest=6 requested={offset}"));
    }
    assert_eq!(client.fetch("member=m offset=2").await, [2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_broker_redirects_until_it_leads_the_partition() {
    let cluster = with_topic(3, 3).await;
    cluster.produce("t", 1, numbered(2)).unwrap();
    let brokers = cluster.brokers();
    let mut client = Client::connect(&cluster, 0).await;
    let redirect = client.call("CONSUME topic=t partition=1 offset=0 member=m").await;
    assert_eq!(redirect, format!("ERROR: NOT_LEADER leader={}", brokers[1]));
    cluster.move_leader("t", 1, 0).unwrap();
    assert_eq!(cluster.leader("t", 1).unwrap(), 0);
    assert_eq!(client.fetch_from(1, "member=m offset=0").await, [0, 1], "the connection stays usable");
    assert!(client.call("METADATA topic=t").await.contains("epochs=1,2,1"));
}
