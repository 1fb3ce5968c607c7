//! The service of `docs/services.md`.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::support::*;

/// Repeats a request until it succeeds with a body that contains `text`.
async fn await_response(url: &str, text: &str) {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    loop {
        let response = client.get(url).send().await.unwrap();
        if response.status().is_success() && response.text().await.unwrap().contains(text) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn the_service_dead_letters_logs_serves_its_probes_and_commits_on_sigterm() {
    let cluster = cluster(&["good", "", "good"]).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_application"));
    command.args([&cluster.brokers().join(","), "orders", "billing", "orders.failed", "0"]).env_clear();
    let mut service = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(service.stdout.take().unwrap()).lines();
    let mut next_line = async || within_timeout(lines.next_line()).await.unwrap().unwrap();
    let url = next_line().await.replace("listening on ", "");
    assert_eq!([next_line().await, next_line().await], ["processed orders-0@0", "processed orders-0@2"]);

    let letter = "dead_letters_total{consumer=\"0\",group=\"billing\",topic=\"orders\"} 1\n";
    for (path, text) in [("metrics", letter), ("livez", "ok"), ("readyz", "ok")] {
        within_timeout(await_response(&format!("{url}/{path}"), text)).await;
    }
    Command::new("sh").args(["-c", &format!("kill -TERM {}", service.id().unwrap())]).status().await.unwrap();
    let output = within_timeout(service.wait_with_output()).await.unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.contains("the order is empty"), "{log}");
    assert_eq!((cluster.committed("billing", "orders")[&0], cluster.end_offsets("orders.failed")[&0]), (3, 1));
}
