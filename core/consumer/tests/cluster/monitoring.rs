//! The monitoring server, through plain sockets. Requests block the test's runtime, which the server must not need.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};

use cursus_consumer::{Consumer, ErrorKind, Failure, Handler, MonitoringServer, Record, RunOptions, serve_monitoring};
use serde_json::{Value, json};

use crate::common::*;

const ANY_PORT: &str = "127.0.0.1:0";

struct Reply {
    status: u16,
    head: String,
    body: String,
}

fn send(server: &MonitoringServer, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

fn receive(mut stream: TcpStream) -> Reply {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    Reply { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
}

fn request(server: &MonitoringServer, method: &str, path: &str) -> Reply {
    receive(send(server, &format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")))
}

fn get(server: &MonitoringServer, path: &str) -> (u16, String) {
    let reply = request(server, "GET", path);
    (reply.status, reply.body)
}

fn stats(server: &MonitoringServer) -> Value {
    serde_json::from_str::<Value>(&get(server, "/stats").1).unwrap()["consumers"].take()
}

/// Returns the reason that the routes give, after checking that only `health` has the token.
fn published_reason(server: &MonitoringServer, consumer: &Consumer) -> String {
    assert!(consumer.health().reason.unwrap().contains("hunter2"));
    for path in ["/", "/livez", "/readyz", "/metrics", "/stats"] {
        let body = get(server, path).1;
        assert!(!body.contains("hunter2"), "{path}: {body}");
    }
    get(server, "/readyz").1
}

fn error_with_token() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "the token hunter2 has expired")
}

/// Whether the server has neither answered nor closed a connection.
fn is_pending(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    stream.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

#[tokio::test]
async fn probes_follow_the_consumers_health() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    assert_eq!(get(&server, "/livez"), (200, "ok".into()));
    assert_eq!(get(&server, "/readyz"), (503, "the consumer has not started".into()));
    started(&consumer).await;
    assert_eq!(get(&server, "/readyz?verbose=1"), (200, "ok".into()));
    closed(&consumer).await;
    assert_eq!(get(&server, "/livez"), (503, "the consumer is closed".into()));
}

#[tokio::test]
async fn several_consumers_share_a_server() {
    let cluster = cluster_with(1, 2, 10).await;
    let first = consumer(&cluster);
    let second = consumer_with(&cluster, &[("group_id", "other".into())]);
    let server = serve_monitoring([&*first, &*second, &*first], ANY_PORT).unwrap();
    read(&first, &mut Seen::default(), 10).await;

    let stats = stats(&server);
    assert_eq!(stats.as_array().unwrap().len(), 2);
    assert_eq!(stats[0]["health"], json!({ "live": true, "ready": true, "reason": null }));
    assert_eq!(stats[0]["processed"], 10);
    assert_eq!(stats[0]["topics"], json!(["t"]));
    assert_eq!(stats[0]["statistics"]["partitions"]["t-1"]["position"], 5);
    let reason = format!("consumer {} of group \"other\": the consumer has not started", stats[1]["consumer"]);
    assert_eq!(get(&server, "/readyz"), (503, reason));

    let metrics = request(&server, "GET", "/metrics");
    assert!(metrics.head.contains("text/plain; version=0.0.4"));
    let received = metrics.body.lines().filter(|line| line.starts_with("cursus_consumer_messages_received_total"));
    let mut values: Vec<_> = received.map(|line| line.rsplit_once(' ').unwrap().1).collect();
    values.sort_unstable();
    assert_eq!(values, ["0", "10"]);
}

#[tokio::test]
async fn a_finished_job_fails_no_probe_while_another_consumer_is_open() {
    let cluster = cluster_with(1, 1, 3).await;
    let service = consumer(&cluster);
    let job = consumer_with(&cluster, &[("group_id", "job".into()), ("stop_at_end", true.into())]);
    let server = serve_monitoring([&*service, &*job], ANY_PORT).unwrap();
    started(&service).await;
    let handler = Handler::each_record(|_: Record| async { anyhow::Ok(()) });
    within_timeout("the job", job.run_with(RunOptions::default(), handler)).await.unwrap();
    closed(&job).await;
    assert_eq!((get(&server, "/livez").0, get(&server, "/readyz").0), (200, 200));
    let reports = stats(&server);
    assert_eq!(reports[0]["retired"], false);
    assert_eq!(reports[1]["retired"], true);
    drop(job);
    assert_eq!(get(&server, "/livez").0, 200);

    service.stop(None);
    closed(&service).await;
    assert_eq!(get(&server, "/livez").0, 503);
}

#[tokio::test]
async fn a_closed_consumer_fails_the_liveness_probe_unless_the_other_is_stopping() {
    let cluster = cluster_with(1, 1, 3).await;
    let first = consumer_with(&cluster, &[("group_id", "other".into())]);
    let second = consumer(&cluster);
    let server = serve_monitoring([&*first, &*second], ANY_PORT).unwrap();
    // The stop waits for the next poll.
    read(&second, &mut Seen::default(), 3).await;
    closed(&first).await;
    assert_eq!(get(&server, "/livez").0, 503);
    second.stop(Some(TIMEOUT));
    assert_eq!((get(&server, "/livez").0, get(&server, "/readyz").0), (200, 503));
}

#[tokio::test]
async fn a_dropped_consumer_leaves_its_group_and_counts_as_closed() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    started(&consumer).await;
    drop(consumer);
    cluster.wait_for("the member to leave", |cluster| cluster.group("g").unwrap().members.is_empty()).await;
    assert_eq!(get(&server, "/livez"), (503, "the consumer is closed".into()));
    assert_eq!(stats(&server)[0]["statistics"], Value::Null);
    let metrics = get(&server, "/metrics").1;
    assert!(metrics.lines().any(|line| line.starts_with("cursus_consumer_live{") && line.ends_with(" 0")), "{metrics}");
}

#[tokio::test]
async fn waiting_records_are_counted_and_no_path_shows_a_token_or_a_dead_letters_error() {
    let cluster = cluster_with(1, 3, 0).await;
    cluster.create_topic("dead", 1).unwrap();
    cluster.produce("t", 0, [("k", "bad")]).unwrap();
    let consumer = consumer_with(&cluster, &[("enable_auto_commit", true.into())]);
    let with_token = consumer_with(&cluster, &[("principal", "me".into()), ("auth_token", "hunter2".into())]);
    let server = serve_monitoring([&*consumer, &*with_token], ANY_PORT).unwrap();
    let handler = Handler::each_record(|record: Record| async move {
        match record.value() {
            b"bad" => Err::<(), _>(Failure::permanent("card hunter2 is invalid")),
            _ => Err(Failure::unavailable("the database is down")),
        }
    });
    let checks = async {
        wait_until("the letter", &consumer, |consumer| consumer.statistics().dead_letters == 1).await;
        assert!(consumer.statistics().last_error.unwrap().contains("hunter2"));
        for path in ["/", "/livez", "/readyz", "/metrics", "/stats"] {
            assert!(!get(&server, path).1.contains("hunter2"), "{path}");
        }
        cluster.produce("t", 1, [("k", "good")]).unwrap();
        cluster.produce("t", 2, [("k", "good")]).unwrap();
        wait_until("two waiting records", &consumer, |_| stats(&server)[0]["waiting"] == 2).await;
        closed(&consumer).await;
    };
    let _ = tokio::join!(consumer.run_with(RunOptions::default().dead_letter_topic("dead"), handler), checks);
    assert_eq!(stats(&server)[0]["waiting"], 0);
}

#[tokio::test]
async fn the_routes_name_an_outages_error_without_its_message() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let handler = Handler::each_record(|_: Record| async {
        let outage = Failure::unavailable("the API is down").with_location("orders.rs:7");
        Err::<(), _>(anyhow::Error::from(error_with_token()).context(outage))
    });
    let checks = async {
        let is_waiting = |consumer: &Consumer| consumer.health().reason.is_some_and(|it| it.contains("are waiting"));
        wait_until("a lasting wait", &consumer, is_waiting).await;
        let reason = published_reason(&server, &consumer);
        assert!(reason.contains("io::Error (PermissionDenied) at orders.rs:7"), "{reason}");
        closed(&consumer).await;
    };
    let _ = tokio::join!(consumer.run_with(RunOptions::default(), handler), checks);
}

#[tokio::test]
async fn the_routes_name_the_errors_of_a_failed_run_without_their_messages() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let handler = Handler::each_record(|_: Record| async { Err::<(), _>(error_with_token()) });
    let handler = handler.on_failure(|_, _| async { Err(error_with_token().into()) });
    consumer.run_with(RunOptions::default().max_retries(0), handler).await.unwrap_err();
    let reason = published_reason(&server, &consumer);
    assert_eq!(reason.matches("io::Error (PermissionDenied)").count(), 2, "{reason}");
}

#[tokio::test]
async fn the_routes_name_a_panic_without_its_message() {
    async fn handle(_: Record) -> anyhow::Result<()> {
        panic!("{}", error_with_token())
    }
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let own = consumer.clone();
    let run = tokio::spawn(async move { own.run_with(RunOptions::default(), Handler::each_record(handle)).await });
    assert!(within_timeout("the panic", run).await.unwrap_err().is_panic());
    assert!(published_reason(&server, &consumer).contains("the handler panicked at offset 0"));
}

#[tokio::test]
async fn a_run_has_processed_only_the_records_whose_calls_succeeded() {
    let cluster = cluster_with(1, 1, 1000).await;
    let consumer = consumer_with(&cluster, &[("enable_auto_commit", true.into())]);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let handler = Handler::each_record(|record: Record| async move {
        if record.offset() < 700 { Ok(()) } else { Err(Failure::unavailable("the database is down")) }
    });
    let checks = async {
        wait_until("a waiting record", &consumer, |_| stats(&server)[0]["waiting"] == 1).await;
        assert_eq!(stats(&server)[0]["processed"], 700);
        closed(&consumer).await;
    };
    let _ = tokio::join!(consumer.run_with(RunOptions::default(), handler), checks);
}

#[tokio::test]
async fn only_get_and_head_of_known_paths_are_served() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let head = request(&server, "HEAD", "/");
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    assert!(head.head.contains("content-security-policy: default-src 'none'"));
    assert!(get(&server, "/").1.starts_with("<!doctype html>"));
    assert_eq!(get(&server, "/healthz").0, 404);
    let post = request(&server, "POST", "/livez");
    assert!(post.status == 405 && post.head.contains("allow: GET, HEAD"));
    assert_eq!(receive(send(&server, "hello\r\n\r\n")).status, 400);

    let start = "GET /livez HTTP/1.1\r\nCookie: ";
    let oversized = start.to_owned() + &"x".repeat(32 * 1024 - start.len());
    assert_eq!(receive(send(&server, &oversized)).status, 431);

    let half_closed = send(&server, "GET /metrics HTTP/1.0\r\n\r\n");
    half_closed.shutdown(Shutdown::Write).unwrap();
    assert_eq!(receive(half_closed).status, 200);
}

#[tokio::test]
async fn idle_connections_are_bounded_and_block_no_probe() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let mut idle: Vec<_> = (0..130).map(|_| send(&server, "")).collect();
    assert_eq!(get(&server, "/livez").0, 200);
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0);
    assert!(is_pending(&idle[3]));
    drop(idle);

    let mut unfinished = send(&server, "GET /livez HTTP/1.1\r\n");
    assert_eq!(unfinished.read(&mut [0]).unwrap(), 0);
}

#[tokio::test]
async fn a_probe_overtakes_queued_scrapes() {
    let cluster = cluster(1).await;
    let consumers: Vec<_> = (0..500).map(|_| consumer(&cluster)).collect();
    let server = serve_monitoring(consumers.iter().map(|consumer| &**consumer), ANY_PORT).unwrap();
    let scrapes: Vec<_> = (0..50).map(|_| send(&server, "GET /metrics HTTP/1.0\r\n\r\n")).collect();
    assert_eq!(get(&server, "/livez").0, 200);
    assert!(scrapes.iter().any(is_pending));
}

#[tokio::test]
async fn a_port_is_taken_until_its_server_is_closed() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], "localhost:0").unwrap();
    assert!(server.address().ip().is_loopback());
    let address = format!("localhost:{}", server.address().port());
    let error = serve_monitoring([&*consumer], &address).unwrap_err();
    assert!(error.message().contains(&address) && error.message().contains("choose another port"), "{error}");

    let _idle = send(&server, "");
    assert_eq!(get(&server, "/livez").0, 200);
    server.close();
    let server = serve_monitoring([&*consumer], &address).unwrap();
    assert_eq!(get(&server, "/livez").0, 200);
}

#[tokio::test]
async fn bad_arguments_fail_with_the_remedy() {
    let cluster = cluster(1).await;
    let consumer = consumer(&cluster);
    for address in
        ["", "8000", ":8000", "*:0", "localhost", "127.0.0.1:65536", "::1:0", "http://me:hunter2@localhost:0"]
    {
        let error = serve_monitoring([&*consumer], address).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().contains("Use host:port") && !error.message().contains("hunter2"), "{error}");
    }
    assert!(serve_monitoring([], ANY_PORT).unwrap_err().message().contains("pass at least one"));
}

#[tokio::test]
async fn a_server_on_loopback_refuses_a_foreign_host() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    let server = serve_monitoring([&*consumer], ANY_PORT).unwrap();
    let get_as =
        |host: &str, path: &str| receive(send(&server, &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")));
    for host in ["localhost", "LocalHost:8000", "127.0.0.1:8000", "192.0.2.1", "[::1]", "[::1]:8000", ""] {
        assert_eq!(get_as(host, "/stats").status, 200, "{host}");
    }
    for host in ["site.test", "site.test:8000", "localhost.site.test", "127.0.0.1.site.test", "no host"] {
        for path in ["/", "/livez", "/readyz", "/metrics", "/stats"] {
            let Reply { status, body, .. } = get_as(host, path);
            assert_eq!(status, 403, "{host}{path}");
            assert!(body.contains(host) && body.contains("use localhost or an IP address"), "{body}");
        }
    }
}
