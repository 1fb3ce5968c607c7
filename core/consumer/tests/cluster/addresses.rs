//! Brokers whose addresses change, as those of containers do.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use crate::common::*;
use cursus_consumer::{Consumer, Environment};
use cursus_net::{BoxFuture, Listener, Network, Socket, Tcp};

/// A resolver with changeable entries. It logs every lookup, and fails those of unknown names.
#[derive(Clone, Default)]
struct Names {
    leading: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Names {
    fn lead(&self, name: &str, to: &str) {
        self.leading.lock().unwrap().insert(name.to_owned(), to.parse().unwrap());
    }

    fn take_asked(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

impl Network for Names {
    fn resolve<'a>(&'a self, host: &'a str, _: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.asked.lock().unwrap().push(host.to_owned());
        let found = self.leading.lock().unwrap().get(host).copied();
        Box::pin(async move { found.map(|address| vec![address]).ok_or_else(|| io::Error::other("unknown host")) })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Tcp.connect(address)
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

#[tokio::test]
async fn stale_broker_addresses_are_forgotten() {
    let cluster = cluster_with(3, 3, 0).await;
    let (names, real) = (Names::default(), cluster.brokers());
    let mut current: Vec<String> = (0..3).map(|broker| format!("broker-{broker}")).collect();
    for (broker, name) in current.iter().enumerate() {
        names.lead(name, &real[broker]);
        cluster.advertise(broker, Some(&format!("{name}:9000"))).unwrap();
    }
    let given: Vec<String> = current.iter().map(|name| format!("{name}:9000")).collect();
    let settings = settings(&cluster, &[("brokers", cursus_consumer::Value::List(given))]);
    let consumer = Consumer::new(settings, Environment::current().with_network(Arc::new(names.clone())));
    let question = async || consumer.end_offsets(&[tp(0), tp(1), tp(2)], Some(TIMEOUT)).await;
    question().await.expect("end offsets");
    let mut most = Vec::new();
    for change in 0..100 {
        let broker = change % 3;
        names.leading.lock().unwrap().remove(&current[broker]);
        current[broker] = format!("moved-{change}");
        names.lead(&current[broker], &real[broker]);
        cluster.advertise(broker, Some(&format!("{}:9000", current[broker]))).unwrap();
        cluster.cut_connections(Some(broker)).unwrap();
        names.take_asked();
        question().await.unwrap_or_else(|error| panic!("after change {change}: {error}"));
        let asked = names.take_asked();
        if asked.len() > most.len() {
            most = asked;
        }
    }
    assert!(most.len() <= 6, "one query took {} connections: {most:?}", most.len());
    // With all brokers unreachable, the consumer tries every known address, including the bootstrap list.
    names.leading.lock().unwrap().clear();
    cluster.cut_connections(None).unwrap();
    names.take_asked();
    consumer.end_offsets(&[tp(0)], Some(SHORT_TIMEOUT)).await.expect_err("the broker is down");
    let known: std::collections::BTreeSet<_> = names.take_asked().into_iter().collect();
    assert!(known.len() <= 6 && known.contains("broker-0"), "{} are known: {known:?}", known.len());
    // Make a bootstrap name resolve again.
    names.lead("broker-1", &real[1]);
    names.lead(&current[0], &real[0]);
    names.lead(&current[2], &real[2]);
    cluster.advertise(1, Some("broker-1:9000")).unwrap();
    question().await.expect("end offsets through a bootstrap name");
    closed(&consumer).await;
}

#[tokio::test]
async fn a_cluster_that_replaces_a_standalone_broker_can_reuse_its_advertised_address() {
    let (standalone, cluster, names) = (cluster_with(1, 2, 0).await, cluster_with(3, 2, 0).await, Names::default());
    standalone.advertise(0, Some("advertised:1")).unwrap();
    names.lead("bootstrap", &standalone.brokers()[0]);
    let settings = settings(&cluster, &[("brokers", "bootstrap:1".into()), ("group_id", "".into())]);
    let consumer = Consumer::new(settings, Environment::current().with_network(Arc::new(names.clone())));
    consumer.end_offsets(&[tp(1)], Some(TIMEOUT)).await.unwrap();
    cluster.advertise(0, Some("bootstrap:1")).unwrap();
    cluster.advertise(1, Some("advertised:1")).unwrap();
    names.lead("bootstrap", &cluster.brokers()[0]);
    names.lead("advertised", &cluster.brokers()[1]);
    standalone.stop().await;
    consumer.end_offsets(&[tp(1)], Some(TIMEOUT)).await.unwrap();
    let asked = cluster.requests().into_iter().find(|request| request.command == "LIST_OFFSETS").unwrap();
    assert_eq!(asked.broker, 1);
    closed(&consumer).await;
}
