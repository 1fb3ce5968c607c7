//! A service that handles records concurrently, in order per key, with retries and a dead-letter topic. It serves
//! `/metrics`, `/livez` and `/readyz`. On SIGINT or SIGTERM it finishes the running handlers and commits its progress.
//! It listens on the address in the variable `HTTP_HOST`, or else on 127.0.0.1.
//!
//! ```sh
//! cargo run --bin service -- 127.0.0.1:9000 orders billing orders.failed 9464
//! ```
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, Failure, Handler, Ordering, Record, RunOptions, Settings};
use cursus_consumer::{is_network_error, metrics};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

async fn process(record: Record) -> Result<(), Failure> {
    if record.value().is_empty() {
        return Err(Failure::permanent("the order is empty"));
    }
    // Standard output stands in for a database. The run waits for it, and gives up on no record.
    writeln!(io::stdout(), "{}@{}", record.partition(), record.offset()).map_err(Failure::unavailable)
}

/// Answers one HTTP request. A real service would add these routes to its web framework.
async fn respond(consumer: Consumer, mut client: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new((&mut client).take(8192)).lines();
    let request = lines.next_line().await?.unwrap_or_default();
    while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}

    let health = consumer.health();
    let probe = |passes| match passes {
        true => ("200 OK", "ok".to_owned()),
        false => ("503 Service Unavailable", health.reason.clone().unwrap_or_default()),
    };
    let (status, body) = match request.split([' ', '?']).nth(1) {
        Some("/metrics") => ("200 OK", metrics::exposition(&consumer.metrics())),
        Some("/livez") => probe(health.live),
        Some("/readyz") => probe(health.ready),
        _ => ("404 Not Found", "use /metrics, /livez or /readyz".to_owned()),
    };
    let response = format!("HTTP/1.0 {status}\r\nContent-Type: text/plain; version=0.0.4\r\n\r\n{body}");
    client.write_all(response.as_bytes()).await
}

async fn serve(consumer: Consumer, listener: TcpListener) {
    while let Ok((client, _)) = listener.accept().await {
        tokio::spawn(tokio::time::timeout(Duration::from_secs(5), respond(consumer.clone(), client)));
    }
}

async fn run([brokers, topic, group, dead_letter_topic, port]: [String; 5]) -> Result<(), Box<dyn std::error::Error>> {
    let settings = Settings::builder().load_environment()?.brokers(brokers).topic(topic).group_id(group).build()?;
    let consumer = Consumer::new(settings, Environment::current());
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let (mut signals, consumer) = (signal(kind)?, consumer.clone());
        tokio::spawn(async move {
            signals.recv().await;
            consumer.stop(None);
        });
    }
    let host = std::env::var("HTTP_HOST").ok().filter(|host| !host.is_empty());
    let listener = TcpListener::bind(format!("{}:{port}", host.as_deref().unwrap_or("127.0.0.1"))).await?;
    println!("listening on http://{}", listener.local_addr()?);
    tokio::spawn(serve(consumer.clone(), listener));

    let options = RunOptions::default()
        .ordering(Ordering::Key)
        .max_retries(3)
        .handler_timeout(Duration::from_secs(30))
        .dead_letter_topic(dead_letter_topic)
        .max_failure_ratio(0.02);
    let result = consumer.run_with(options, Handler::each_record(process).unavailable_on(is_network_error)).await;
    // Only now is it safe to close what the handler uses. After a failure, this commits the finished records.
    consumer.close(None).await;
    Ok(result?)
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let Ok(arguments) = std::env::args().skip(1).collect::<Vec<_>>().try_into() else {
        eprintln!("usage: service HOST:PORT[,HOST:PORT] TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT");
        return ExitCode::from(2);
    };
    if let Err(error) = run(arguments).await {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
