//! Runs the manual's Rust poll program in a child process, and stops it with a signal as a user would.
#![cfg(unix)]
#![allow(clippy::print_stdout)]

use std::process::Stdio;

use cursus_embedded::{Cluster, Options, WireVersion};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::common::within_timeout;

include!("program.rs");

/// The broker addresses, which are set only in the child process.
fn brokers() -> Option<String> {
    std::env::var("POLL_PROGRAM_BROKERS").ok()
}

#[test]
fn program_matches_the_manual_except_for_its_address() {
    let program = include_str!("program.rs").replace("brokers()", "\"127.0.0.1:9000\"");
    let page = include_str!("../../../../../docs/poll-programs.md");
    assert!(page.contains(&format!("\n{program}```")), "copy the manual's program to poll_program/program.rs");
}

#[test]
fn program_runs_on_both_wire_versions() {
    if brokers().is_some() {
        // End the line on which the test harness may have printed the test's name.
        println!();
        return main().unwrap();
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (version, signal, in_outage) in [(WireVersion::V1, "INT", false), (WireVersion::V2, "TERM", true)] {
        runtime.block_on(within_timeout("the program to finish", run(version, signal, in_outage)));
    }
}

async fn run(version: WireVersion, signal: &str, in_outage: bool) {
    let cluster = Cluster::start(Options { wire_version: version, ..Options::default() }).await.unwrap();
    cluster.create_topic("orders", 1).unwrap();
    cluster.fill("orders", 5, 30).unwrap();
    cluster.lose_reply("BATCH_COMMIT", 1_000_000).unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "poll_program::program_runs_on_both_wire_versions", "--nocapture"])
        .env("POLL_PROGRAM_BROKERS", cluster.brokers().join(","))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut expect = async |start: &str| {
        while !lines.next_line().await.unwrap().expect("the program exited early").starts_with(start) {}
    };
    expect("running orders-0 4 ").await;

    // The commit is stored but never confirmed, and a rebalance ends its retries.
    cluster.wait_for("the commit", |cluster| !cluster.committed("billing", "orders").is_empty()).await;
    let member = cluster.group("billing").unwrap().members.into_keys().next().unwrap();
    cluster.expire_member("billing", &member).unwrap();
    expect("continuing: ").await;
    expect("the group rebalanced: ").await;
    cluster.clear_faults();
    cluster.fill("orders", 5, 30).unwrap();
    expect("running orders-0 9 ").await;

    if in_outage {
        cluster.wait_for("the commit", |cluster| cluster.committed("billing", "orders")[&0] == 10).await;
        for broker in 0..cluster.brokers().len() {
            cluster.kill_broker(broker).await.unwrap();
        }
    }
    let interrupt = format!("kill -{signal} {}", child.id().unwrap());
    assert!(Command::new("sh").args(["-c", &interrupt]).status().await.unwrap().success());
    assert!(child.wait().await.unwrap().success());
    assert_eq!(cluster.committed("billing", "orders")[&0], 10, "{cluster:?}");
    assert!(in_outage || cluster.group("billing").unwrap().members.is_empty(), "{cluster:?}");
}
