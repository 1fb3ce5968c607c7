//! Fault injection and the request log.

use std::time::Duration;

use cursus_embedded::Compression;
use cursus_wire::binary::CommandId;
use cursus_wire::binary::frame::Envelope;
use cursus_wire::binary::record::RecordVersion;
use cursus_wire::{ErrorClass, binary};
use tokio::time::timeout;

use crate::client::{Client, cluster, numbered, wait_until, with_topic};

#[tokio::test(start_paused = true)]
async fn fail_next_applies_on_any_broker_and_skips_execution() {
    let cluster = with_topic(3, 1).await;
    cluster.fail_next("publish", 2, "raft_apply_failed reason=\"no leader\"").unwrap();
    let publish = "PUBLISH topic=t producerId=p message=x";
    let (mut first, mut second) = (Client::connect(&cluster, 0).await, Client::connect(&cluster, 1).await);
    assert_eq!(first.call(publish).await, "ERROR: raft_apply_failed reason=\"no leader\"");
    let error = second.send(publish).await.error().await;
    assert_eq!(
        (&*error.code, error.class, error.retryable),
        ("raft_apply_failed", Some(ErrorClass::Internal), Some(false))
    );
    assert_eq!(cluster.end_offsets("t")[&0], 0);
    assert!(first.call(publish).await.contains("\"status\":\"OK\""));
    assert_eq!(cluster.end_offsets("t")[&0], 1);
}

#[tokio::test(start_paused = true)]
async fn lose_reply_still_executes_the_command() {
    let cluster = with_topic(1, 1).await;
    cluster.lose_reply("JOIN_GROUP", 1).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.send("JOIN_GROUP topic=t group=g member=ghost").await;
    assert!(client.is_closed().await);
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
    Client::connect(&cluster, 0).await.member("g", "m").await;
    assert_eq!(cluster.group("g").unwrap().members.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn fail_reply_still_executes_the_command() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    cluster.fail_reply("CREATE", 1, "no_raft_leader").unwrap();
    assert_eq!(client.call("CREATE topic=u partitions=2").await, "ERROR: no_raft_leader");
    assert!(client.call("METADATA topic=u").await.starts_with("OK topic=u partitions=2"));
}

#[tokio::test(start_paused = true)]
async fn a_held_command_executes_after_its_release() {
    let cluster = with_topic(1, 1).await;
    let hold = cluster.hold("JOIN_GROUP");
    let mut held = Client::connect(&cluster, 0).await;
    held.send("JOIN_GROUP topic=t group=g member=m").await;
    hold.reached().await;
    assert!(cluster.group("g").is_none());
    Client::connect(&cluster, 0).await.member("other", "m").await;
    hold.release();
    assert!(held.reply().await.starts_with("OK generation=1"));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_hold_releases_and_a_stopping_broker_does_not_wait_for_one() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    drop(cluster.hold("LIST"));
    assert!(client.call("LIST").await.starts_with("OK"));
    let unknown = cluster.hold("NO_SUCH_COMMAND");
    let hold = cluster.hold("LIST");
    client.send("LIST").await;
    hold.reached().await;
    cluster.stop_broker(0).await.unwrap();
    assert!(client.is_closed().await);
    assert!(!unknown.is_reached());
}

#[tokio::test(start_paused = true)]
async fn connections_are_cut_on_one_broker_or_on_all() {
    let cluster = cluster(3).await;
    let mut clients = Vec::new();
    for broker in 0..3 {
        let mut client = Client::connect(&cluster, broker).await;
        client.call("LIST").await;
        clients.push(client);
    }
    cluster.cut_connections(Some(1)).unwrap();
    assert!(clients[1].is_closed().await);
    assert!(clients[0].call("LIST").await.starts_with("OK"));
    cluster.cut_connections(None).unwrap();
    assert!(clients[0].is_closed().await);
    assert!(clients[2].is_closed().await);
    assert!(Client::connect(&cluster, 1).await.call("HELP").await.starts_with("OK"));
    wait_until(&cluster, "the cut connections to close", |cluster| cluster.connections(2) == 0).await;
}

#[tokio::test(start_paused = true)]
async fn requests_are_remembered_in_order() {
    let cluster = with_topic(2, 1).await;
    let mut client = Client::connect(&cluster, 1).await;
    client.call("LIST").await;
    cluster.clear_requests();
    client.call("METADATA topic=t").await;
    let batch = binary::batch::encode(RecordVersion::V3, "t", 0, "1", false, &[]);
    client.write(&Envelope::request(CommandId::PUBLISH, 99, Compression::None).encode(&batch).unwrap()).await;
    client.frame().await.unwrap();
    client.call("LIST x").await;
    let requests = cluster.requests();
    let seen: Vec<_> = requests.iter().map(|r| (r.broker, r.command.as_str(), r.text.as_str())).collect();
    assert_eq!(seen, [(1, "METADATA", "METADATA topic=t"), (1, "BATCH", ""), (1, "UNKNOWN", "LIST x")]);
    assert!(requests.iter().all(|request| request.connection == requests[0].connection));
}

#[tokio::test(start_paused = true)]
async fn debug_output_lists_timed_out_waits() {
    let cluster = with_topic(1, 1).await;
    let waiting = timeout(Duration::from_secs(1), cluster.wait_for("pigs to fly", |_| false));
    assert!(waiting.await.is_err());
    let reported = format!("{cluster:?}");
    assert!(reported.contains("pigs to fly") && reported.contains("t up to [0]"), "{reported}");
    // A wait ends immediately if its condition holds, and otherwise when a change makes it true.
    cluster.wait_for("nothing", |_| true).await;
    let (there, other) = (cluster.clone(), cluster.clone());
    let waiting = tokio::spawn(async move { there.wait_for("a record", |c| c.end_offsets("t")[&0] == 1).await });
    tokio::task::yield_now().await;
    other.produce("t", 0, numbered(1)).unwrap();
    waiting.await.unwrap();
}
