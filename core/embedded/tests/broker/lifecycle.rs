//! Stopping, killing and restarting brokers, and the effect on leaders and coordinators.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use cursus_embedded::{Cluster, Compression, ControlError, Options};
use cursus_net::{Network, Tcp};
use cursus_wire::binary::frame::Status;
use tokio::time::Instant;

use crate::client::{Client, field, numbered, offer, piped, wait_for_requests, wait_until, with_topic};

#[tokio::test(start_paused = true)]
async fn a_killed_broker_cuts_its_connections_and_comes_back_at_the_same_address() {
    let cluster = with_topic(3, 3).await;
    let brokers = cluster.brokers();
    let mut client = Client::connect(&cluster, 1).await;
    client.send("CONSUME topic=t partition=1 offset=0 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 1).await;
    cluster.kill_broker(1).await.unwrap();
    assert!(client.is_closed().await);
    assert!(!cluster.is_running(1));
    assert_eq!(cluster.connections(1), 0);
    let refused = Client::try_connect(&cluster, 1).await.err().unwrap();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    assert_eq!(cluster.kill_broker(1).await.unwrap_err().to_string(), "broker 1 is down already");
    cluster.restart_broker(1).await.unwrap();
    assert_eq!(cluster.restart_broker(1).await.unwrap_err().to_string(), "broker 1 is running already");
    assert_eq!(cluster.brokers(), brokers);
    assert!(Client::connect(&cluster, 1).await.call("HELP").await.starts_with("OK"));
    assert!(matches!(cluster.kill_broker(9).await, Err(ControlError::NoBroker { broker: 9, count: 3 })));
}

#[tokio::test]
async fn kill_and_restart_work_over_tcp() {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    for _ in 0..3 {
        let mut client = Client::connect(&cluster, 0).await;
        client.call("LIST").await;
        cluster.kill_broker(0).await.unwrap();
        assert!(client.is_closed().await);
        let refused = Client::try_connect(&cluster, 0).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        cluster.restart_broker(0).await.unwrap();
    }
    cluster.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_killed_broker_keeps_its_port() {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    let address = cluster.brokers()[0].parse().unwrap();
    let bind = || tokio::net::TcpSocket::new_v4().unwrap().bind(address);
    cluster.kill_broker(0).await.unwrap();
    assert_eq!(bind().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    cluster.restart_broker(0).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn graceful_stop_finishes_requests_in_progress() {
    let cluster = with_topic(1, 1).await;
    let mut waiting = Client::connect(&cluster, 0).await;
    waiting.send("CONSUME topic=t partition=0 offset=0 member=m wait_ms=30000").await;
    wait_for_requests(&cluster, 1).await;
    let start = Instant::now();
    cluster.stop_broker(0).await.unwrap();
    assert!(waiting.batch().await.is_empty());
    assert!(waiting.is_closed().await);
    assert!(start.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn surviving_brokers_report_a_dead_leader_until_another_is_elected() {
    let cluster = with_topic(3, 3).await;
    cluster.produce("t", 1, numbered(2)).unwrap();
    let brokers = cluster.brokers();
    let mut client = Client::connect(&cluster, 0).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(Duration::from_millis(400));
    let consume = "CONSUME topic=t partition=1 offset=0 member=m";
    assert_eq!(client.call(consume).await, format!("ERROR: NOT_LEADER leader={}", brokers[1]));
    let refused = client.call("PUBLISH topic=t producerId=p partition=1 message=x").await;
    assert!(refused.starts_with("ERROR: forward_to_partition_leader_failed partition=1 reason="), "{refused}");
    wait_until(&cluster, "another leader", |cluster| cluster.leader("t", 1).unwrap() == 0).await;
    let metadata = client.call("METADATA topic=t").await;
    assert_eq!(field(&metadata, "leaders"), [&*brokers[0], &*brokers[0], &*brokers[2]].join(","));
    assert_eq!(field(&metadata, "epochs"), "1,2,1");
    assert_eq!(client.fetch_from(1, "member=m offset=0").await, [0, 1]);
    cluster.restart_broker(1).await.unwrap();
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.leader("t", 1).unwrap(), 0, "leadership doesn't move back");
}

#[tokio::test(start_paused = true)]
async fn quickly_restarted_leader_stays_and_election_needs_a_majority() {
    let cluster = with_topic(3, 2).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(Duration::from_millis(300));
    cluster.restart_broker(1).await.unwrap();
    cluster.advance(Duration::from_secs(5));
    assert_eq!(cluster.leader("t", 1).unwrap(), 1);
    cluster.kill_broker(0).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(Duration::from_secs(5));
    assert_eq!(
        (cluster.leader("t", 0).unwrap(), cluster.leader("t", 1).unwrap()),
        (0, 1),
        "a minority cannot elect a leader"
    );
    cluster.restart_broker(0).await.unwrap();
    wait_until(&cluster, "broker 0 to lead both", |cluster| cluster.leader("t", 1).unwrap() == 0).await;
}

#[tokio::test]
async fn nothing_listens_after_stop_or_after_the_last_handle_is_gone() {
    let cluster = Cluster::start(Options { brokers: 2, ..Options::default() }).await.unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.call("LIST").await;
    cluster.stop().await;
    cluster.stop().await;
    assert!(client.is_closed().await);
    assert!(matches!(cluster.restart_broker(0).await, Err(ControlError::Stopped)));
    assert!(matches!(cluster.create_topic("t", 1), Err(ControlError::Stopped)));
    assert!(matches!(cluster.produce("t", 0, [("", "x")]), Err(ControlError::Stopped)));

    let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
    let address: SocketAddr = cluster.brokers()[0].parse().unwrap();
    let clone = cluster.clone();
    drop(cluster);
    let mut client = Client::to(&Tcp, address).await.unwrap();
    client.call("LIST").await;
    drop(clone);
    assert!(client.is_closed().await);
    // The listener closes when its cancelled task next runs, which needs this task to yield.
    let refused = async { while Tcp.connect(address).await.is_ok() {} };
    tokio::time::timeout(Duration::from_secs(60), refused).await.expect("nothing may listen any more");
}

#[tokio::test(start_paused = true)]
async fn invalid_options_are_rejected() {
    for options in [
        Options { brokers: 0, ..piped(1) },
        Options { advertised_host: Some("a b".into()), ..piped(1) },
        Options { advertised_host: Some(String::new()), ..piped(1) },
        Options { port: Some(65_535), ..piped(2) },
    ] {
        let error = Cluster::start(options).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn maximum_durations_do_not_overflow() {
    let never = Duration::MAX;
    let options = Options {
        session_timeout: never,
        expiry_check: never,
        leader_election: never,
        follower_lag: never,
        request_timeout: never,
        idle_timeout: never,
        ..piped(2)
    };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=1")).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.advance(Duration::from_secs(365 * 86_400));
    assert_eq!(cluster.leader("t", 1).unwrap(), 1);
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=1");
    assert_eq!(cluster.group("g").unwrap().members.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn connection_over_the_limit_waits_for_a_slot() {
    let cluster = with_topic(1, 1).await;
    let mut clients = Vec::new();
    for _ in 0..1_000 {
        clients.push(Client::connect(&cluster, 0).await);
    }
    wait_until(&cluster, "a thousand connections", |cluster| cluster.connections(0) == 1_000).await;
    let mut late = Client::raw(&cluster, 0).await;
    cluster.clear_requests();
    late.write(&offer(&[Compression::None])).await;
    wait_until(&cluster, "the extra connection", |cluster| cluster.connections(0) == 1_001).await;
    // On a paused clock, this sleep ends only when all tasks are idle.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(cluster.requests().is_empty());
    clients.pop();
    late.receive(Status::Ok).await;
    late.ok("LIST").await;
}
