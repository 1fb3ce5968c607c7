//! Runs the service example: it must dead-letter nine empty records in a row, serve its probes, and commit on SIGTERM.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cursus_embedded::{Cluster, Options};

/// The example's process, which is killed on drop.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Repeats a request until the response contains `text`.
fn await_response(address: &str, path: &str, text: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let (mut connection, mut response) = (TcpStream::connect(address).unwrap(), String::new());
        connection.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        connection.read_to_string(&mut response).unwrap();
        if response.contains(text) {
            return;
        }
        assert!(Instant::now() < deadline, "{path} does not say {text:?}: {response}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_service_dead_letters_serves_its_probes_and_commits_on_sigterm() {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.create_topic("dead", 1).unwrap();
    cluster.produce("t", 0, [("a", "1")]).unwrap();
    cluster.produce("t", 0, [("b", ""); 9]).unwrap();
    cluster.produce("t", 0, [("b", "3")]).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_service"));
    command.env("MONITORING_ADDRESS", "127.0.0.1:0").stdout(Stdio::piped());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CURSUS_CONSUMER_")) {
        command.env_remove(name);
    }
    command.env("CURSUS_CONSUMER_BROKERS", cluster.brokers().join(","));
    command.envs([("CURSUS_CONSUMER_TOPICS", "t"), ("CURSUS_CONSUMER_DEAD_LETTER_TOPIC", "dead")]);
    let mut service = Service(command.spawn().unwrap());
    let mut lines = BufReader::new(service.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.next().unwrap().replace("listening on http://", "");

    await_response(&address, "/metrics", "dead_letters_total{consumer=\"0\",group=\"billing\",topic=\"\"} 9\n");
    await_response(&address, "/livez", "200 OK");
    await_response(&address, "/readyz", "200 OK");
    assert_eq!(lines.by_ref().take(2).count(), 2);
    assert!(Command::new("sh").args(["-c", &format!("kill -TERM {}", service.0.id())]).status().unwrap().success());
    assert!(service.0.wait().unwrap().success());
    assert_eq!((cluster.committed("billing", "t")[&0], cluster.end_offsets("dead")[&0]), (11, 9));
}
