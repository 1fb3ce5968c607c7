//! Brokers that clients reach at another address than the advertised one, as behind a container's mapped port or a tunnel.

use std::sync::Arc;

use cursus_consumer::admin::Admin;
use cursus_consumer::{Consumer, Environment, Value};
use cursus_embedded::{Certificate, Clients, Cluster, Options, WireVersion};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::common::*;

/// Starts brokers whose topic `t` has 30 records in three partitions.
async fn start(options: Options, version: WireVersion) -> Cluster {
    let cluster = Cluster::start(Options { wire_version: version, ..options }).await.unwrap();
    cluster.create_topic("t", 3).unwrap();
    cluster.fill("t", 30, 10).unwrap();
    cluster
}

async fn brokers(brokers: usize, version: WireVersion) -> Cluster {
    start(Options { brokers, ..Options::default() }, version).await
}

/// Starts a standalone broker that advertises the port of another one, which is returned second.
async fn behind_mapped_port(version: WireVersion) -> (Cluster, Cluster) {
    let (cluster, other) = (brokers(1, version).await, brokers(1, version).await);
    cluster.advertise(0, Some(&other.brokers()[0])).unwrap();
    (cluster, other)
}

/// Reserves a port that refuses connections. A connected socket holds it, because macOS silently drops connections to
/// one that is only bound.
async fn closed_port() -> ((TcpListener, TcpStream), String) {
    let bound = || {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket
    };
    let listener = bound().listen(1).unwrap();
    let stream = bound().connect(listener.local_addr().unwrap()).await.unwrap();
    let address = stream.local_addr().unwrap().to_string();
    ((listener, stream), address)
}

fn admin(cluster: &Cluster, more: &[(&str, Value)]) -> Admin {
    Admin::new(settings(cluster, more), Environment::current(), TIMEOUT)
}

/// The descriptions of the connection check's failed steps.
async fn failures(cluster: &Cluster, more: &[(&str, Value)]) -> Vec<String> {
    let results = admin(cluster, more).check(Some("t")).await.unwrap();
    results.into_iter().filter_map(|result| result.outcome.err()).collect()
}

fn assigned(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let consumer = consumer_with(cluster, &[more, &[("group_id", Value::Unset)]].concat());
    consumer.assign((0..3).map(|partition| (tp(partition), None))).unwrap();
    consumer
}

/// Reads every record with a manual assignment, then as a member that commits.
async fn consume(cluster: &Cluster, more: &[(&str, Value)]) {
    let consumer = assigned(cluster, more);
    read(&consumer, &mut Seen::default(), 30).await;
    closed(&consumer).await;
    let (consumer, mut seen) = (consumer_with(cluster, more), Seen::default());
    read(&consumer, &mut seen, 30).await;
    seen.assert_exactly_in_order();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), 30);
}

fn tls(cluster: &Cluster, folder: &TempDir) -> Vec<(&'static str, Value)> {
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Anyone).unwrap();
    vec![("tls", true.into()), ("tls_ca_file", folder.path().join("ca.pem").to_str().unwrap().into())]
}

#[tokio::test]
async fn a_standalone_broker_is_used_at_its_bootstrap_address_only() {
    for version in WireVersion::ALL {
        let (cluster, other) = behind_mapped_port(version).await;
        consume(&cluster, &[]).await;
        assert_eq!(admin(&cluster, &[]).partitions("t").await.unwrap().0.len(), 3);
        assert_eq!(admin(&cluster, &[]).committed("g", "t").await.unwrap(), [Some(10); 3]);
        assert_eq!(admin(&cluster, &[]).topics().await.unwrap()["t"], Some(3));
        assert!(admin(&cluster, &[]).groups().await.unwrap().problems.is_empty());
        admin(&cluster, &[]).create_group("replay", "t", &[(0, 5)].into()).await.unwrap();
        assert_eq!(failures(&cluster, &[]).await, [""; 0]);
        assert_eq!(other.requests(), []);
    }
}

#[tokio::test]
async fn the_advertised_port_is_not_tried_while_the_standalone_broker_fails() {
    for version in WireVersion::ALL {
        let (cluster, other) = behind_mapped_port(version).await;
        cluster.fail_next("FIND_COORDINATOR", 2, "coordinator_not_available").unwrap();
        cluster.lose_reply("FIND_COORDINATOR", 2).unwrap();
        let (consumer, mut seen) = (assigned(&cluster, &[]), Seen::default());
        read(&consumer, &mut seen, 30).await;
        cluster.kill_broker(0).await.unwrap();
        consumer.end_offsets(&[tp(0)], Some(TIMEOUT / 100)).await.expect_err("the broker is down");
        cluster.restart_broker(0).await.unwrap();
        cluster.fill("t", 30, 10).unwrap();
        read(&consumer, &mut seen, 60).await;
        closed(&consumer).await;
        assert_eq!(other.requests(), []);
    }
}

#[tokio::test]
async fn a_principal_without_the_group_permission_can_query_a_standalone_broker() {
    let (cluster, other) = behind_mapped_port(V2).await;
    cluster.set_user("alice", "hunter2", ["topic.read"]).unwrap();
    let login = [("principal", "alice".into()), ("auth_token", "hunter2".into()), ("group_id", Value::Unset)];
    let consumer = consumer_with(&cluster, &login);
    assert_eq!(consumer.end_offsets(&[tp(0)], Some(TIMEOUT)).await.unwrap()[&tp(0)], 10);
    closed(&consumer).await;
    assert_eq!(other.requests(), []);
}

#[tokio::test]
async fn tls_verifies_the_bootstrap_host_of_a_standalone_broker() {
    let (cluster, folder) = (brokers(1, V2).await, TempDir::new().unwrap());
    let ((_listener, reserved), _) = closed_port().await;
    // The certificate does not name this loopback address.
    cluster.advertise(0, Some(&format!("[::ffff:127.0.0.1]:{}", reserved.local_addr().unwrap().port()))).unwrap();
    consume(&cluster, &tls(&cluster, &folder)).await;
}

#[tokio::test]
async fn a_cluster_on_one_host_is_read_from_its_only_leader() {
    for version in WireVersion::ALL {
        let options = Options { advertised_host: Some("localhost".to_owned()), ..Options::default() };
        let cluster = start(options, version).await;
        (0..3).for_each(|partition| cluster.move_leader("t", partition, 1).unwrap());
        cluster.move_coordinator("g", 2).unwrap();
        consume(&cluster, &[("brokers", cluster.brokers().remove(0).into())]).await;
        let mut reads =
            cluster.requests().into_iter().filter(|request| ["CONSUME", "STREAM"].contains(&&*request.command));
        assert!(reads.all(|request| request.broker == 1));
    }
}

#[tokio::test]
async fn mapped_brokers_are_verified_under_their_advertised_names() {
    for version in WireVersion::ALL {
        let advertised = (0..3).map(|broker| (broker, format!("broker-{broker}.invalid:{}", broker + 1))).collect();
        let (cluster, folder) =
            (start(Options { advertised, ..Options::default() }, version).await, TempDir::new().unwrap());
        let entries = cluster.options().advertised.values().zip(cluster.brokers());
        let map = Vec::from_iter(entries.map(|(advertised, reachable)| format!("{advertised}={reachable}")));
        let mut more = tls(&cluster, &folder);
        more.extend([("brokers", "broker-0.invalid:1".into()), ("address_map", map.into())]);
        consume(&cluster, &more).await;
        assert_eq!(failures(&cluster, &more).await, [""; 0]);
        cluster.use_tls(folder.path(), Certificate::OtherHost, Clients::Anyone).unwrap();
        let failure = failures(&cluster, &more).await.remove(0);
        assert!(failure.contains("isn't for \"broker-0.invalid\""), "{failure}");
    }
}

#[tokio::test]
async fn the_check_suggests_the_entry_that_works() {
    for version in WireVersion::ALL {
        let (cluster, (_reserved, advertised)) = (brokers(3, version).await, closed_port().await);
        cluster.advertise(1, Some(&advertised)).unwrap();
        cluster.move_coordinator("g", 1).unwrap();
        let entry = format!("{advertised}={}", cluster.brokers()[1]);
        let (_wrong, wrong) = closed_port().await;
        let first = ("brokers", Value::from(cluster.brokers().remove(0)));
        for (more, expected) in [
            (vec![], format!("add {entry} to address_map")),
            (vec![first.clone()], format!("add {advertised}=HOST:PORT to address_map")),
            (vec![first, ("address_map", format!("{advertised}={wrong}").into())], format!("maps it to {wrong}")),
        ] {
            let failures = failures(&cluster, &more).await;
            assert!(failures.len() == 2 && failures.iter().all(|text| text.ends_with(&expected)), "{failures:#?}");
        }
        let more = [("address_map", entry.into())];
        consume(&cluster, &more).await;
        assert_eq!(failures(&cluster, &more).await, [""; 0]);
    }
}

#[tokio::test]
async fn the_check_suggests_an_entry_if_another_broker_has_the_advertised_port() {
    let (cluster, other) = (brokers(3, V2).await, brokers(1, V2).await);
    other.delete_topic("t").unwrap();
    cluster.advertise(1, Some(&other.brokers()[0])).unwrap();
    let failure = failures(&cluster, &[("group_id", Value::Unset)]).await.remove(0);
    let expected = format!("add {}={} to address_map", other.brokers()[0], cluster.brokers()[1]);
    assert!(failure.ends_with(&expected), "{failure}");
}
