//! Version detection and the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use cursus_consumer::net::{BoxFuture, Listener, Network, Socket, Tcp};
use cursus_consumer::{Consumer, Environment, ErrorKind};
use cursus_embedded::{Certificate, Clients, Cluster, Compression};

use super::support::*;
use crate::common::*;

/// Sends every connection to one cluster, as a load balancer does, and counts the connections.
#[derive(Default)]
struct Balancer {
    target: Mutex<String>,
    connections: AtomicUsize,
}

impl Balancer {
    fn route_to(&self, cluster: &Cluster) {
        *self.target.lock().unwrap() = cluster.brokers().remove(0);
    }
}

impl Network for Balancer {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Tcp.resolve(host, port)
    }

    fn connect(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Tcp.connect(self.target.lock().unwrap().parse().unwrap())
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

#[tokio::test]
async fn detection_costs_one_connection_and_no_retry() {
    for (wire_version, extra) in [(V1, 0), (V2, 1)] {
        let (cluster, network) = (
            start(options_with(|config| config.wire_version = wire_version), 1, 5).await,
            Arc::new(Balancer::default()),
        );
        network.route_to(&cluster);
        let consumer = Consumer::new(settings(&cluster, &[]), Environment::current().with_network(network.clone()));
        assert_eq!(consumer.statistics().wire_version, None);
        offsets(&consumer, 5).await;
        closed(&consumer).await;
        let statistics = consumer.statistics();
        assert_eq!(
            (statistics.wire_version, statistics.reconnects, statistics.last_error),
            (Some(wire_version.into()), 0, None)
        );
        assert_eq!(network.connections.load(Ordering::Relaxed), received(&cluster, "NEGOTIATE") + extra);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_replaced_cluster_is_detected_and_read_from_its_start() {
    for [old, new] in [[V1, V2], [V2, V1]] {
        let old = start(options_with(|config| config.wire_version = old), 1, 5).await;
        let replacement = start(options_with(|config| config.wire_version = new), 1, 9).await;
        let network = Arc::new(Balancer::default());
        network.route_to(&old);
        let settings = settings(&old, &[("enable_auto_commit", true.into())]);
        let consumer = Consumer::new(settings, Environment::current().with_network(network.clone()));
        offsets(&consumer, 5).await;
        // This poll marks the five records as processed. Their offset must not be committed to the new cluster.
        consumer.poll(Some(Default::default())).await.unwrap();
        old.stop().await;
        network.route_to(&replacement);
        assert_eq!(offsets(&consumer, 9).await, Vec::from_iter(0..9));
        assert_eq!(consumer.statistics().wire_version, Some(new.into()));
        closed(&consumer).await;
        replacement.stop().await;
    }
}

#[tokio::test]
async fn a_wrong_pinned_version_names_the_other_one() {
    for (wire_version, pinned) in [(V1, 2u64), (V2, 1)] {
        let cluster = start(options_with(|config| config.wire_version = wire_version), 1, 0).await;
        let consumer = consumer_with(&cluster, &[("wire_version", pinned.into())]);
        consumer.start_nowait().unwrap();
        wait_until("a failure", &consumer, |consumer| consumer.statistics().last_error.is_some()).await;
        let error = consumer.start(Some(Default::default())).await.unwrap_err();
        assert!(
            error.message().contains(&format!("may speak Wire v{wire_version}: set wire_version to auto")),
            "{error}"
        );
        assert_eq!(consumer.statistics().wire_version, None);
        closed(&consumer).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn detection_works_with_tls_each_compression_and_the_shortest_credentials() {
    for record_version in [2, 3] {
        let (cluster, folder) = (
            start(options_with(|config| config.record_version = record_version), 1, 20).await,
            tempfile::tempdir().unwrap(),
        );
        cluster.use_tls(folder.path(), Certificate::Valid, Clients::Anyone).unwrap();
        cluster.set_user("a", "b", ["*"]).unwrap();
        let connect = |token: &str, compression: Compression, mode: &str| {
            let ca = folder.path().join("ca.pem");
            let given = [
                ("tls", "true"),
                ("tls_ca_file", ca.to_str().unwrap()),
                ("principal", "a"),
                ("auth_token", token),
                ("compression", compression.name()),
                ("mode", mode),
            ];
            consumer_with(&cluster, &given.map(|(name, value)| (name, value.into())))
        };
        for compression in Compression::ALL {
            for mode in ["polling", "streaming"] {
                let consumer = connect("b", compression, mode);
                assert_eq!(offsets(&consumer, 20).await, Vec::from_iter(0..20));
                assert_eq!(consumer.statistics().last_error, None);
                closed(&consumer).await;
            }
        }
        let error = fatal_error(&connect("hunter2", Compression::None, "auto")).await;
        assert!(error.kind() == ErrorKind::Authentication && !error.message().contains("hunter2"), "{error}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn required_features_are_checked_against_help() {
    let cluster = start(options(), 1, 0).await;
    let consumer = consumer_with(&cluster, &[("required_features", "structured_errors_v1,stream_control_v1".into())]);
    started(&consumer).await;
    closed(&consumer).await;
    let error = fatal_error(&consumer_with(&cluster, &[("required_features", "subscription_groups_v1".into())])).await;
    assert!(error.kind() == ErrorKind::Unsupported && error.message().contains("subscription_groups_v1"), "{error}");
    cluster.stop().await;
}
