//! Brokers on IPv6, whose addresses contain colons and brackets that are separators elsewhere in the protocol.

#[path = "cluster/common.rs"]
mod common;

use std::net::Ipv6Addr;
use std::process::ExitCode;

use common::*;
use cursus_consumer::{Consumer, Environment};
use cursus_embedded::{Cluster, Options};
use cursus_net::{Network, Tcp};
use libtest_mimic::{Arguments, Completion, Trial};

async fn cluster_on_ipv6(brokers: usize, advertised_host: Option<&str>) -> Cluster {
    let host = Ipv6Addr::LOCALHOST.into();
    let options = Options { brokers, host, advertised_host: advertised_host.map(str::to_owned), ..Options::default() };
    let cluster = start_cluster(options).await;
    cluster.create_topic("t", 6).expect("a new topic");
    cluster.fill("t", 60, 10).expect("a topic to fill");
    cluster
}

fn consumer_in(mode: &str, cluster: &Cluster) -> Consumer {
    // Streams detect a leader change only by a metadata refresh. Polling must manage with redirects alone.
    let refresh: u64 = if mode != "polling" { 100 } else { 600_000 };
    let settings = settings(cluster, &[("mode", mode.into()), ("metadata_refresh_ms", refresh.into())]);
    Consumer::new(settings, Environment::current())
}

/// Whether the consumer has the current addresses of the coordinator and all leaders.
fn is_found(cluster: &Cluster, consumer: &Consumer) -> bool {
    let (brokers, now) = (cluster.brokers(), consumer.statistics());
    now.coordinator.as_ref() == Some(&brokers[cluster.coordinator("g")])
        && (0..6).all(|partition| {
            let leader = &brokers[cluster.leader("t", partition).expect("it has a leader")];
            now.partitions.get(&tp(partition)).is_some_and(|found| found.leader.as_ref() == Some(leader))
        })
}

async fn read_moved_committed_and_closed(mode: &'static str, advertised_host: Option<&'static str>) {
    let cluster = cluster_on_ipv6(3, advertised_host).await;
    let consumer = consumer_in(mode, &cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 60).await;
    wait_until("leaders and coordinator to be found", &consumer, |c| is_found(&cluster, c)).await;
    let before = consumer.statistics();
    for partition in 0..6 {
        let next = (cluster.leader("t", partition).unwrap() + 1) % 3;
        cluster.move_leader("t", partition, next).unwrap();
    }
    cluster.move_coordinator("g", (cluster.coordinator("g") + 1) % 3).unwrap();
    cluster.fill("t", 60, 10).unwrap();
    read(&consumer, &mut seen, 120).await;
    seen.assert_exactly_in_order();
    within_timeout("a commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    wait_until("the new leaders and coordinator", &consumer, |c| is_found(&cluster, c)).await;
    let after = consumer.statistics();
    assert_eq!((&after.member, after.rebalances), (&before.member, 0), "a redirect is no reason to join again");
    closed(&consumer).await;
    assert_eq!(cluster.group("g").map(|group| group.members.len()), Some(0), "the group is left");
}

async fn broker_that_advertises_localhost(mode: &'static str) {
    let cluster = cluster_on_ipv6(1, None).await;
    let consumer = consumer_in(mode, &cluster);
    read(&consumer, &mut Seen::default(), 60).await;
    within_timeout("a commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.unwrap();
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
    closed(&consumer).await;
}

/// A test that is ignored where this machine has no IPv6 loopback. The usual harness would count it as passed.
fn on_ipv6<F: Future<Output = ()>>(name: String, test: impl FnOnce() -> F + Send + 'static) -> Trial {
    Trial::ignorable_test(name, move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            if let Err(error) = Tcp.listen((Ipv6Addr::LOCALHOST, 0).into()).await {
                return Ok(Completion::ignored_with(format!("there is no IPv6 loopback here: {error}")));
            }
            test().await;
            Ok(Completion::Completed)
        })
    })
}

fn main() -> ExitCode {
    let mut tests = Vec::new();
    for mode in ["auto", "streaming"] {
        for (how, host) in [("", None), ("_whose_advertised_host_has_brackets", Some("[::1]"))] {
            let name = format!("{mode}::a_group_is_read_moved_committed_and_closed_on_brokers{how}");
            tests.push(on_ipv6(name, move || read_moved_committed_and_closed(mode, host)));
        }
        let name = format!("{mode}::a_broker_on_ipv6_that_advertises_localhost_is_read");
        tests.push(on_ipv6(name, move || broker_that_advertises_localhost(mode)));
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}
