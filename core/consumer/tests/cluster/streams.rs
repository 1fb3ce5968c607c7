//! Behaviour specific to streams: closing, replacement by other readers, and leader changes.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, Environment, ErrorKind, State, Value};
use cursus_embedded::{Cluster, Options};
use cursus_net::{BoxFuture, Listener, Network, Socket, Tcp};
use cursus_wire::{Request, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;

fn streaming(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let mode = [("mode", "streaming".into())];
    consumer_with(cluster, &mode.into_iter().chain(more.iter().cloned()).collect::<Vec<_>>())
}

fn streams(cluster: &Cluster) -> Vec<String> {
    cluster.requests().into_iter().filter(|request| request.command == "STREAM").map(|request| request.text).collect()
}

/// Opens a raw stream under the group's name, as another client would.
async fn foreign_stream(cluster: &Cluster, partition: u32) -> TcpStream {
    #[allow(clippy::disallowed_methods)] // The test needs a real socket.
    let mut socket = TcpStream::connect(&cluster.brokers()[0]).await.unwrap();
    let request = cursus_wire::command::Stream {
        topic: cursus_wire::Topic::new("t").unwrap(),
        partition,
        member: cursus_wire::Member::new("stranger").unwrap(),
        group: cursus_wire::Group::new("g").unwrap(),
        generation: None,
        isolation: None,
        batch: None,
        offset: Some(0),
    };
    socket.write_all(&request.frame().unwrap()).await.unwrap();
    socket
}

/// Commits and reopens the streams. A stream uses the real group name only if its position is the committed offset.
async fn committed_and_under_the_groups_name(cluster: &Cluster, consumer: &Consumer, count: usize) {
    consumer.commit(&polled(consumer), Some(TIMEOUT)).await.unwrap();
    cluster.clear_requests();
    cluster.cut_connections(None).unwrap();
    let named = |cluster: &Cluster| streams(cluster).iter().filter(|text| text.contains(" group=g ")).count();
    within_timeout("streams of the group", cluster.wait_for("the group's name", |cluster| named(cluster) >= count))
        .await;
}

/// Reads the next frame's body, or `None` at EOF.
async fn next_frame(socket: &mut TcpStream) -> Option<Vec<u8>> {
    let mut header = [0; frame::HEADER];
    socket.read_exact(&mut header).await.ok()?;
    let mut body = vec![0; frame::body_length(header).unwrap()];
    socket.read_exact(&mut body).await.ok()?;
    Some(body)
}

#[tokio::test]
async fn one_stream_request_delivers_records_as_they_are_written() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 3, 300).await;
        let consumer = streaming(&cluster, &[]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 300).await;
        for round in 1..=10 {
            cluster.fill("t", 30, 10).unwrap();
            read(&consumer, &mut seen, 300 + round * 30).await;
        }
        seen.assert_exactly_in_order();
        let is_fetch = |text: &str| text.starts_with("CONSUME") && !text.contains("isolation=read_uncommitted");
        let fetches = cluster.requests().iter().filter(|request| is_fetch(&request.text)).count();
        assert_eq!((fetches, consumer.statistics().reconnects), (0, 0), "only position checks may use CONSUME");
        assert!(
            streams(&cluster).len() <= 6,
            "expected one stream per partition, plus one reopened for larger batches: {:#?}",
            streams(&cluster)
        );
        closed(&consumer).await;
        within_timeout("the streams to end", cluster.wait_for("none", |c| (0..3).all(|b| c.connections(b) == 0))).await;
    }
}

#[tokio::test]
async fn stream_is_reopened_after_three_missed_keepalives() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = streaming(&cluster, &[("request_timeout_ms", 1_000u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let opened = streams(&cluster).len();
    // Half-open: nothing is answered and nothing closed.
    cluster.freeze_connections(Some(0)).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    skip_time(Duration::from_secs(16)).await;
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    // The records of the silent stream are fetched first.
    within_timeout("a new stream", cluster.wait_for("a new stream", |c| streams(c).len() > opened)).await;
    closed(&consumer).await;
}

#[tokio::test]
async fn replaced_stream_reveals_a_rebalance_immediately() {
    // Only on Wire v1 does a classic member stream under its group's name.
    let cluster = cluster_on(V1, 1, 2, 200).await;
    // A heartbeat would detect the rebalance only after a minute.
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let first = streaming(&cluster, &slow);
    let mut seen = Seen::default();
    read(&first, &mut seen, 200).await;
    committed_and_under_the_groups_name(&cluster, &first, 2).await;
    let second = streaming(&cluster, &slow);
    started(&second).await;
    wait_until("the first member to rebalance", &first, |c| {
        c.statistics().rebalances == 1 && c.state() == State::Running
    })
    .await;
    wait_until("the second to have its half", &second, |c| c.assignment().len() == 1).await;
    cluster.fill("t", 20, 10).unwrap();
    let (mut one, mut other) = (Seen::default(), Seen::default());
    tokio::join!(read(&first, &mut one, 10), read(&second, &mut other, 10));
    assert_eq!((one.total(), other.total()), (10, 10));
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn two_readers_of_one_group_do_not_fight_over_a_stream() {
    // Only on Wire v1 does a classic member stream under its group's name.
    let cluster = cluster_on(V1, 1, 1, 10).await;
    let consumer = streaming(&cluster, &[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    committed_and_under_the_groups_name(&cluster, &consumer, 1).await;
    // Another client streams under the group's name, and the consumer must not displace it.
    let mut foreign = foreign_stream(&cluster, 0).await;
    within_timeout(
        "the consumer to reopen its stream",
        cluster.wait_for("the consumer's stream", |cluster| {
            streams(cluster).last().is_some_and(|text| text.contains(" group=g~"))
        }),
    )
    .await;
    let opened = streams(&cluster).len();
    for round in 1..=5 {
        cluster.fill("t", 10, 10).unwrap();
        read(&consumer, &mut seen, 10 + round * 10).await;
        let body = loop {
            let body =
                within_timeout("the other reader's records", next_frame(&mut foreign)).await.expect("it is still open");
            if !body.is_empty() {
                break body;
            }
        };
        assert!(!body.starts_with(b"STREAM_CONTROL"), "{}", String::from_utf8_lossy(&body));
    }
    seen.assert_exactly_in_order();
    assert_eq!(streams(&cluster).len(), opened, "the readers must not keep replacing each other");
    assert_eq!(consumer.statistics().rebalances, 0);
    closed(&consumer).await;
}

#[tokio::test]
async fn lost_stream_rechecks_the_committed_offset_and_resumes_at_its_position() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 100).await;
        let consumer = streaming(&cluster, &[("max_poll_records", 40u64.into())]);
        fetched(&cluster, &consumer).await;
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
        cluster.clear_requests();
        cluster.cut_connections(None).unwrap();
        within_timeout("another stream", cluster.wait_for("a stream", |cluster| !streams(cluster).is_empty())).await;
        let requests = cluster.requests();
        let at = |command: &str| requests.iter().position(|request| request.command == command);
        assert!(at("FETCH_OFFSET").unwrap() < at("STREAM").unwrap(), "{requests:#?}");
        assert!(streams(&cluster)[0].contains(" offset=100"), "the position never falls: {:?}", streams(&cluster));
        let mut seen = Seen::default();
        seen.add(&batch);
        cluster.fill("t", 20, 10).unwrap();
        read(&consumer, &mut seen, 120).await;
        seen.assert_exactly_in_order();
        closed(&consumer).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_change_during_a_stream_is_detected() {
    let cluster = cluster_with(3, 1, 10).await;
    let consumer = streaming(&cluster, &[("metadata_refresh_ms", 100u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let before = cluster.leader("t", 0).unwrap();
    let to = (before + 1) % 3;
    cluster.move_leader("t", 0, to).unwrap();
    within_timeout(
        "a stream from the new leader",
        cluster.wait_for("it", |cluster| {
            cluster.requests().iter().any(|request| request.command == "STREAM" && request.broker == to)
        }),
    )
    .await;
    cluster.fill("t", 10, 10).unwrap();
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    assert_eq!(consumer.statistics().rebalances, 0);
    closed(&consumer).await;
}

#[tokio::test]
async fn out_of_range_stream_resumes_by_the_reset_policy() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 100).await;
        let consumer = streaming(&cluster, &[]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 100).await;
        consumer.pause(&[tp(0)]).unwrap();
        cluster.fill("t", 100, 10).unwrap();
        cluster.delete_records("t", 0, 150).unwrap();
        consumer.seek(&tp(0), 20).unwrap();
        consumer.resume(&[tp(0)]).unwrap();
        read(&consumer, &mut seen, 150).await;
        assert_eq!(seen.0[&tp(0)][100..], (150..200).collect::<Vec<_>>());
        assert_eq!(consumer.statistics().failing_seconds, None, "the reset must clear the failure");
        closed(&consumer).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_near_the_frame_limit_streams_and_an_oversized_one_is_reported() {
    // The limit of Wire v2 is four times as high.
    let cluster = cluster_on(V1, 1, 1, 0).await;
    let most = 16 << 20;
    cluster.produce("t", 0, [("small", vec![1; 10])]).unwrap();
    cluster.produce("t", 0, [("large", vec![2; most - 200]), ("large", vec![3; most - 200])]).unwrap();
    let consumer = streaming(&cluster, &[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 3).await;
    seen.assert_exactly_in_order();
    cluster.produce("t", 0, [("too large", vec![4; most])]).unwrap();
    let error = within_timeout("the error", async {
        loop {
            match consumer.poll(Some(TIMEOUT)).await {
                Ok(batch) => assert!(batch.is_empty()),
                Err(error) => break error,
            }
        }
    })
    .await;
    assert_eq!(error.kind(), ErrorKind::RecordTooLarge, "{error}");
    closed(&consumer).await;
}

#[tokio::test]
async fn full_buffer_applies_backpressure_to_a_stream_without_loss() {
    let cluster = cluster_with(1, 4, 0).await;
    for partition in 0..4 {
        cluster.produce("t", partition, (0..500).map(|i| (i.to_string(), vec![0; 2_000]))).unwrap();
    }
    let limit: u64 = 200_000;
    let consumer = streaming(&cluster, &[("max_buffered_bytes", limit.into()), ("max_poll_records", 10u64.into())]);
    started(&consumer).await;
    let (mut seen, mut most) = (Seen::default(), 0);
    within_timeout("all of 4 MB", async {
        while seen.distinct() < 2_000 {
            most = most.max(consumer.statistics().buffered_bytes);
            seen.add(&consumer.poll(Some(TIMEOUT)).await.unwrap());
        }
    })
    .await;
    seen.assert_exactly_in_order();
    assert!(most <= limit, "{most} bytes were buffered, with a limit of {limit}");
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keepalives_keep_an_idle_stream_open() {
    let options = Options { brokers: 1, idle_timeout: Duration::from_secs(60), ..Options::default() };
    let cluster = start_cluster(options).await;
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    let consumer = streaming(&cluster, &[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let opened = streams(&cluster).len();
    for _ in 0..10 {
        // Advance the broker's clock by over a minute, in steps shorter than the session timeout.
        cluster.advance(Duration::from_secs(7));
        let heard = received(&cluster, "HEARTBEAT");
        within_timeout("heartbeats", cluster.wait_for("two", |c| received(c, "HEARTBEAT") > heard + 1)).await;
    }
    cluster.fill("t", 10, 10).unwrap();
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    assert_eq!((streams(&cluster).len(), consumer.statistics().rebalances), (opened, 0));
    closed(&consumer).await;
}

#[tokio::test]
async fn stream_limit_falls_back_to_fetch_requests() {
    let cluster = cluster_with(2, 4, 400).await;
    cluster.fail_next("STREAM", 1_000, "command_failed reason=\"maximum connections (1000) reached\"").unwrap();
    let consumer = consumer_with(&cluster, &[("mode", "streaming".into())]);
    let mut seen = Seen::default();
    for round in 1..=3 {
        read(&consumer, &mut seen, 400 * round).await;
        within_timeout(
            "every partition to request a stream",
            cluster.wait_for("four attempts", |cluster| streams(cluster).len() >= 4),
        )
        .await;
        cluster.fill("t", 400, 10).unwrap();
    }
    seen.assert_exactly_in_order();
    assert_eq!(streams(&cluster).len(), 4, "one attempt for each partition");
    closed(&consumer).await;
}

/// A network with a connection limit. As with real brokers, further connections hang.
struct Full {
    left: AtomicUsize,
    refused: Notify,
}

impl Network for Full {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Tcp.resolve(host, port)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        #[allow(deprecated, reason = "the oldest supported Rust lacks `try_update`")]
        if self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            return Tcp.connect(address);
        }
        self.refused.notify_one();
        Box::pin(pending())
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

#[tokio::test]
async fn fetches_continue_if_no_connection_is_available_for_a_stream() {
    let cluster = cluster_with(1, 1, 0).await;
    let settings = settings(
        &cluster,
        &[
            ("mode", "streaming".into()),
            ("expected_session_timeout_ms", 3_000u64.into()),
            ("heartbeat_interval_ms", 1_000u64.into()),
        ],
    );
    let network = Arc::new(Full { left: AtomicUsize::new(usize::MAX), refused: Notify::new() });
    let environment = Environment::current().with_network(Arc::clone(&network) as _);
    let consumer = Arc::new(Consumer::new(settings, environment));
    started(&consumer).await;
    within_timeout("the first stream", cluster.wait_for("a stream", |cluster| streams(cluster).len() == 1)).await;

    // A partition fetches after a seek, until it has caught up.
    let fetch = cluster.hold("CONSUME");
    consumer.seek(&tp(0), 0).unwrap();
    within_timeout("the fetch", fetch.reached()).await;
    network.left.store(0, Ordering::Relaxed);
    cluster.fill("t", 100, 10).unwrap();
    fetch.release();

    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    within_timeout("a connection attempt over the limit", network.refused.notified()).await;
    for round in 2..=4 {
        cluster.fill("t", 100, 10).unwrap();
        read(&consumer, &mut seen, 100 * round).await;
    }
    seen.assert_exactly_in_order();
    assert_eq!(streams(&cluster).len(), 1, "no connection is available for another stream");
    closed(&consumer).await;
}
