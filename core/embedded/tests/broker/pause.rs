//! Paused brokers, which simulate SIGSTOP.

use std::time::Duration;

use cursus_embedded::{Cluster, Compression, ControlError, Options};
use cursus_wire::binary::frame::Status;
use tokio::time::timeout;

use crate::client::{Client, field, numbered, offer, wait_until, with_topic, within_timeout};

/// Asserts that no frame arrives within 30 s of paused time.
async fn stays_silent(client: &mut Client) {
    assert!(timeout(Duration::from_secs(30), client.frame()).await.is_err(), "no frame may arrive");
}

#[tokio::test(start_paused = true)]
async fn a_paused_broker_can_be_connected_to_and_answers_once_it_is_resumed() {
    let cluster = with_topic(1, 1).await;
    let mut before = Client::connect(&cluster, 0).await;
    before.call("LIST").await;
    cluster.pause_broker(0).unwrap();
    assert!(cluster.is_running(0) && cluster.is_paused(0));
    cluster.clear_requests();
    before.send("LIST").await;
    let mut during = Client::raw(&cluster, 0).await;
    during.write(&offer(&[Compression::None])).await;
    stays_silent(&mut before).await;
    stays_silent(&mut during).await;
    assert!(cluster.requests().is_empty());
    assert_eq!(cluster.connections(0), 1, "new connections are not accepted while paused");
    cluster.resume_broker(0).unwrap();
    assert!(before.reply().await.starts_with("OK"));
    during.receive(Status::Ok).await;
    during.ok("LIST").await;
}

#[tokio::test]
async fn pause_works_over_tcp() {
    let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
    let mut before = Client::connect(&cluster, 0).await;
    before.call("LIST").await;
    cluster.pause_broker(0).unwrap();
    cluster.clear_requests();
    before.send("LIST").await;
    let mut during = Client::raw(&cluster, 0).await;
    during.write(&offer(&[Compression::None])).await;
    // Give the broker's tasks many chances to run, to show that they do not.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(cluster.requests(), []);
    cluster.resume_broker(0).unwrap();
    assert!(before.reply().await.starts_with("OK"));
    during.receive(Status::Ok).await;
    during.ok("LIST").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pause_is_immediate_across_threads() {
    let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let writing = tokio::spawn(async move {
        for _ in 0..2_000 {
            client.call("PUBLISH topic=t producerId=p message=x").await;
        }
    });
    for _ in 0..20 {
        let before = cluster.end_offsets("t")[&0];
        within_timeout(cluster.wait_for("a record", |cluster| cluster.end_offsets("t")[&0] > before.min(1_999))).await;
        cluster.pause_broker(0).unwrap();
        let paused = cluster.end_offsets("t")[&0];
        for _ in 0..100 {
            tokio::task::yield_now().await;
            assert_eq!(cluster.end_offsets("t")[&0], paused);
        }
        cluster.resume_broker(0).unwrap();
    }
    within_timeout(writing).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn paused_leader_is_replaced_and_resumes_as_a_follower() {
    let cluster = with_topic(3, 3).await;
    cluster.produce("t", 1, numbered(2)).unwrap();
    let mut of_old = Client::connect(&cluster, 1).await;
    cluster.pause_broker(1).unwrap();
    let mut other = Client::connect(&cluster, 0).await;
    let consume = "CONSUME topic=t partition=1 offset=0 member=m";
    assert_eq!(other.call(consume).await, format!("ERROR: NOT_LEADER leader={}", cluster.brokers()[1]));
    of_old.send(consume).await;
    cluster.advance(Duration::from_millis(499));
    assert_eq!(cluster.leader("t", 1).unwrap(), 1);
    cluster.advance(Duration::from_millis(2));
    assert_eq!(cluster.leader("t", 1).unwrap(), 0);
    assert_eq!(other.fetch_from(1, "member=m offset=0").await, [0, 1]);
    cluster.resume_broker(1).unwrap();
    assert_eq!(of_old.reply().await, format!("ERROR: NOT_LEADER leader={}", cluster.brokers()[0]));
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.leader("t", 1).unwrap(), 0, "leadership doesn't move back");
    let metadata = other.call("METADATA topic=t").await;
    assert_eq!(field(&metadata, "epochs"), "1,2,1");
}

#[tokio::test(start_paused = true)]
async fn resumed_coordinator_expires_members_before_reading_heartbeats() {
    let cluster = with_topic(1, 2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    cluster.pause_broker(0).unwrap();
    client.send(&format!("HEARTBEAT topic=t group=g member={member} generation=1")).await;
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
    cluster.resume_broker(0).unwrap();
    assert!(cluster.group("g").unwrap().members.is_empty());
    assert_eq!(client.reply().await, format!("ERROR: member_not_found group=g member={member}"));
}

#[tokio::test(start_paused = true)]
async fn a_short_pause_of_the_coordinator_expires_no_member() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    cluster.pause_broker(0).unwrap();
    let heartbeat = format!("HEARTBEAT topic=t group=g member={member} generation=1");
    client.send(&heartbeat).await;
    // The pause spans two expiry checks but does not exceed the session timeout.
    cluster.advance(Duration::from_secs(10));
    cluster.resume_broker(0).unwrap();
    assert!(client.reply().await.starts_with("OK"));
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn stream_continues_after_a_pause() {
    let cluster = with_topic(1, 1).await;
    let mut stream = Client::connect(&cluster, 0).await;
    stream.send("STREAM topic=t partition=0 group=s offset=0").await;
    stream.keepalive().await;
    cluster.pause_broker(0).unwrap();
    cluster.produce("t", 0, numbered(1)).unwrap();
    stays_silent(&mut stream).await;
    cluster.resume_broker(0).unwrap();
    assert_eq!(stream.records().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_paused_broker_can_be_killed_stopped_and_restarted() {
    let cluster = with_topic(2, 2).await;
    let output = |result: Result<(), ControlError>| result.unwrap_err().to_string();
    for graceful in [false, true] {
        let mut client = Client::connect(&cluster, 1).await;
        client.call("LIST").await;
        cluster.pause_broker(1).unwrap();
        assert_eq!(output(cluster.pause_broker(1)), "broker 1 is paused already");
        assert!(format!("{cluster:?}").contains("paused, 1 connections"));
        if graceful {
            cluster.stop_broker(1).await.unwrap();
        } else {
            cluster.kill_broker(1).await.unwrap();
        }
        assert!(client.is_closed().await);
        assert!(!cluster.is_paused(1));
        assert_eq!(output(cluster.pause_broker(1)), "broker 1 is down; restart it first");
        assert_eq!(output(cluster.resume_broker(1)), "broker 1 is down; restart it first");
        cluster.restart_broker(1).await.unwrap();
        assert_eq!(output(cluster.resume_broker(1)), "broker 1 is running already");
        assert!(Client::connect(&cluster, 1).await.call("HELP").await.starts_with("OK"));
    }
    assert_eq!(output(cluster.pause_broker(2)), "no broker 2; there are 2, counted from 0");
    cluster.pause_broker(0).unwrap();
    wait_until(&cluster, "the pause", |cluster| cluster.is_paused(0)).await;
    within_timeout(cluster.stop()).await;
}
