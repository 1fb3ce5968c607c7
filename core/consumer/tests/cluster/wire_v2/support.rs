//! Fixtures for the Wire v2 tests.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, Error, ErrorKind, Settings, State, Value};
use cursus_embedded::control_port::Session;
use cursus_embedded::{Cluster, Options};

use crate::common::*;

pub(super) fn options() -> Options {
    Options { brokers: 1, session_timeout: Duration::from_secs(60), ..Options::default() }
}

pub(super) fn options_with(change: impl FnOnce(&mut Options)) -> Options {
    let mut config = options();
    change(&mut config);
    config
}

pub(super) fn cooperative_options() -> Options {
    options_with(|config| config.cooperative_groups = true)
}

/// Settings under which a test ends before the first retry.
pub(super) fn long_backoff() -> [(&'static str, Value); 2] {
    [("retry_backoff_ms", 20_000u64.into()), ("retry_backoff_max_ms", 20_000u64.into())]
}

/// Starts a cluster whose topic `t` has `count` records.
pub(super) async fn start(config: Options, partitions: u32, count: u64) -> Cluster {
    let cluster = Cluster::start(config).await.unwrap();
    cluster.create_topic("t", partitions).unwrap();
    cluster.fill("t", count, 100).unwrap();
    cluster
}

/// A consumer without a group that reads partition 0 from the start.
pub(super) fn manual(broker: &str, mode: &str, reset: &str) -> Consumer {
    let settings =
        Settings::builder().brokers(broker).topic("t").mode(mode).auto_offset_reset(reset).metadata_refresh_ms(100u64);
    let consumer = Consumer::new(settings.build().unwrap(), Environment::current());
    consumer.assign([(tp(0), Some(0))]).unwrap();
    consumer
}

/// Polls `count` distinct records and returns the offsets of partition 0.
pub(super) async fn offsets(consumer: &Consumer, count: u64) -> Vec<u64> {
    let mut seen = Seen::default();
    read(consumer, &mut seen, count).await;
    seen.0.remove(&tp(0)).unwrap_or_default()
}

pub(super) async fn fatal_error(consumer: &Consumer) -> Error {
    let error = within_timeout("a fatal error", consumer.poll(None)).await.unwrap_err();
    wait_until("the consumer to close", consumer, |consumer| consumer.state() == State::Closed).await;
    assert!(error.is_fatal(), "{error:?}");
    error
}

pub(super) async fn assert_fatal(consumer: &Consumer, kind: ErrorKind, fragment: &str) {
    let error = fatal_error(consumer).await;
    assert!(
        error.kind() == kind && error.message().contains(fragment),
        "expected {kind:?} with {fragment:?}: {error:?}"
    );
}

/// Closes the consumers and stops the cluster.
pub(super) async fn finish(cluster: &Cluster, consumers: &[Arc<Consumer>]) {
    for consumer in consumers {
        closed(consumer).await;
    }
    cluster.stop().await;
}

/// Sends a command line to the coordinator of `g`, as another client would.
pub(super) async fn send(cluster: &Cluster, line: &str) {
    let arguments = [("broker".to_owned(), cluster.coordinator("g").into()), ("text".to_owned(), line.into())];
    let reply = Session::new(cluster.clone()).call("send", arguments.into_iter().collect()).await.unwrap();
    assert!(reply.as_str().unwrap().starts_with("OK"), "{reply}");
}

/// The command lines that the cluster has received for one command.
pub(super) fn requests(cluster: &Cluster, command: &str) -> Vec<String> {
    cluster.requests().into_iter().filter(|request| request.command == command).map(|request| request.text).collect()
}

pub(super) async fn wait_for_requests(cluster: &Cluster, command: &str, count: usize) {
    within_timeout(command, cluster.wait_for(command, |cluster| received(cluster, command) >= count)).await;
}
