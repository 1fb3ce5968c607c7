//! The `cursus-embedded` command-line program.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;

use cursus_net::{Network, Tcp};
use cursus_wire::frame::encode_text;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::client::{Client, within_timeout};
use crate::control::Control;

pub(crate) fn embedded(arguments: &[&str]) -> Child {
    embedded_with(Stdio::piped(), arguments)
}

fn embedded_with(input: Stdio, arguments: &[&str]) -> Child {
    Command::new(env!("CARGO_BIN_EXE_cursus-embedded"))
        .args(arguments)
        .stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn line(child: &mut Child) -> Value {
    let mut line = String::new();
    within_timeout(BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line)).await.unwrap();
    serde_json::from_str(&line).unwrap()
}

pub(crate) async fn ready(child: &mut Child) -> Vec<String> {
    let line = line(child).await;
    line["brokers"].as_array().unwrap().iter().map(|broker| broker.as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn control_port_controls_and_stops_the_process() {
    let arguments =
        ["--brokers", "3", "--topic", "t:2", "--advertise", "1=broker.example:9001", "--cooperative-groups"];
    let mut child = embedded(&arguments);
    let line = line(&mut child).await;
    let address: SocketAddr = line["control"].as_str().unwrap().parse().unwrap();
    assert!(address.ip().is_loopback());
    let mut control = Control::to(&Tcp, address).await;
    assert_eq!(control.ok(json!({"do": "brokers"})).await, line["brokers"]);
    control.ok(json!({"do": "pause_broker", "broker": 1})).await;
    control.ok(json!({"do": "advance", "by_ms": 500})).await;
    assert_eq!(control.ok(json!({"do": "leader", "topic": "t", "partition": 1})).await, 0);
    control.ok(json!({"do": "resume_broker", "broker": 1})).await;
    control.ok(json!({"do": "move_coordinator", "group": "g", "broker": 1})).await;
    let mut client = Client::to(&Tcp, line["brokers"][0].as_str().unwrap().parse().unwrap()).await.unwrap();
    let redirect = "ERROR: NOT_COORDINATOR host=broker.example port=9001";
    assert_eq!(client.call("GROUP_STATUS group=g").await, redirect);
    assert!(client.call("HELP").await.contains("consumer_cooperative_v1"));
    assert_eq!(control.ok(json!({"do": "stop"})).await, true);
    assert!(within_timeout(child.wait()).await.unwrap().success());
}

#[tokio::test]
async fn control_port_number_can_be_chosen() {
    // Pick a free port, and retry with another if it is taken before the program binds it.
    for _ in 0..20 {
        let port = {
            let listener = Tcp.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await.unwrap();
            listener.local_address().unwrap().port()
        };
        let mut child = embedded(&["--brokers", "1", "--control-port", &port.to_string()]);
        let mut output = String::new();
        within_timeout(BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut output)).await.unwrap();
        if let Ok(line) = serde_json::from_str::<Value>(&output) {
            assert_eq!(line["control"], format!("127.0.0.1:{port}"));
            return;
        }
        let mut problem = String::new();
        within_timeout(child.stderr.take().unwrap().read_to_string(&mut problem)).await.unwrap();
        assert!(problem.contains(&format!("the control port on 127.0.0.1:{port}: ")), "{problem}");
    }
    panic!("none of twenty ports was free");
}

#[tokio::test]
async fn program_prints_its_brokers_and_exits_at_eof() {
    let mut child =
        embedded(&["--brokers", "3", "--topic", "orders:6", "--topic", "b:1", "--produce", "orders:13:100"]);
    let brokers = ready(&mut child).await;
    assert_eq!(brokers.len(), 3);
    let mut client = Client::to(&Tcp, brokers[0].parse().unwrap()).await.unwrap();
    assert_eq!(client.call("LIST").await, "OK count=3 topics=__consumer_offsets,b,orders");
    let batch = client.read("CONSUME topic=orders partition=0 offset=0 member=m").await;
    assert_eq!((batch.len(), batch.record(2).key, batch.record(0).value.len()), (3, &b"12"[..], 100));
    drop(child.stdin.take());
    assert!(within_timeout(child.wait()).await.unwrap().success());
}

#[cfg(unix)]
#[tokio::test]
async fn null_standard_input_does_not_stop_the_program() {
    let mut child = embedded_with(Stdio::null(), &["--brokers", "1"]);
    let address = line(&mut child).await["control"].as_str().unwrap().parse().unwrap();
    let mut control = Control::to(&Tcp, address).await;
    assert_eq!(control.ok(json!({"do": "is_running", "broker": 0})).await, true);
    assert_eq!(control.ok(json!({"do": "stop"})).await, true);
    assert!(within_timeout(child.wait()).await.unwrap().success());
}

#[cfg(unix)]
#[tokio::test]
async fn program_exits_on_sigterm() {
    let mut child = embedded(&["--brokers", "1"]);
    ready(&mut child).await;
    let id = child.id().unwrap().to_string();
    assert!(Command::new("kill").args(["-TERM", &id]).status().await.unwrap().success());
    assert!(within_timeout(child.wait()).await.unwrap().success());
}

#[tokio::test]
async fn wrong_arguments_are_explained() {
    for (arguments, explanation) in [
        (&["--topic", "orders"][..], "expected NAME:PARTITIONS, such as orders:6"),
        (&["--topic", "orders:x"], "\"x\" is not a number of partitions"),
        (&["--topic", "orders:0"], "can't have 0 partitions"),
        (&["--topic", "a b:1"], "can't be named \"a b\""),
        (&["--produce", "orders:10"], "expected NAME:COUNT:BYTES, such as orders:100000:100"),
        (&["--produce", "nope:10:10"], "no topic \"nope\"; there are: none"),
        (&["--advertise", "localhost:1"], "expected BROKER=HOST:PORT, such as 0=localhost:9000"),
        (&["--advertise", "7=localhost:1"], "there is no broker 7 to advertise"),
        (&["--advertise", "0=localhost"], "expected HOST:PORT"),
        (&["--control-port", "0"], "0 is not in 1..=65535"),
        (&["--brokers", "0"], "there can be 1 to 1000 brokers, not 0"),
        (&["--subscription-groups"], "use wire_version 1"),
        (&["--bogus"], "unexpected argument '--bogus'"),
        (&["--host", "not-an-address"], "invalid value"),
    ] {
        let mut child = embedded(arguments);
        let mut output = String::new();
        within_timeout(child.stderr.take().unwrap().read_to_string(&mut output)).await.unwrap();
        assert!(output.contains(explanation), "{arguments:?}: {output}");
        assert_eq!(within_timeout(child.wait()).await.unwrap().code(), Some(2), "{arguments:?}");
    }
}

/// Sends each request on a connection of its own, and returns the program's standard error.
async fn log_after(wire_version: &str, requests: &[&[u8]]) -> String {
    let mut child = embedded(&["--brokers", "1", "--wire-version", wire_version]);
    let address = ready(&mut child).await[0].parse().unwrap();
    for request in requests {
        let mut client = Client::raw_to(&Tcp, address).await.unwrap();
        client.write(request).await;
        assert!(client.is_closed().await);
    }
    child.start_kill().unwrap();
    String::from_utf8(within_timeout(child.wait_with_output()).await.unwrap().stderr).unwrap()
}

#[tokio::test]
async fn a_client_of_the_other_wire_version_is_logged_once() {
    let command = encode_text("CREATE topic=orders partitions=6 idempotent=false").unwrap();
    let start_of_batch = [&b"\0\x01\0\0\xba\x7c\0\x01t"[..], &[0; 64]].concat();
    for (cluster, client, request) in [("2", 1, &command[..]), ("2", 1, &start_of_batch[..]), ("1", 2, &b"CRS2"[..])] {
        let log = log_after(cluster, &[request, request]).await;
        assert_eq!(log.lines().count(), 1, "{log}");
        assert!(log.contains(&format!("start the cluster with wire version {client}")), "{log}");
    }
}

#[tokio::test]
async fn version_detection_and_other_protocols_are_not_logged() {
    let negotiate = encode_text("NEGOTIATE version=1 features=structured_errors_v1").unwrap();
    let authenticate = encode_text("AUTH principal=billing token=a-long-secret").unwrap();
    let http = b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n";
    assert_eq!(log_after("2", &[&negotiate, &authenticate, http]).await, "");
    assert_eq!(log_after("1", &[http]).await, "");
}

#[tokio::test]
async fn a_writer_that_detects_wire_v2_is_not_logged() {
    let mut child = embedded(&["--brokers", "1"]);
    let mut writer = cursus_embedded::TransactionalWriter::new(ready(&mut child).await, "x").unwrap();
    within_timeout(writer.begin()).await.unwrap();
    child.start_kill().unwrap();
    let log = within_timeout(child.wait_with_output()).await.unwrap().stderr;
    assert_eq!(String::from_utf8_lossy(&log), "");
}
