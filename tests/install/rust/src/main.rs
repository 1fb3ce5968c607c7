//! A service that handles records concurrently, in order per key, with retries and a dead-letter topic.
//! It serves `/metrics`, `/livez` and `/readyz` on the address in the variable `HTTP_HOST`, or else on 127.0.0.1.
//! On SIGTERM or Ctrl-C it finishes the running handlers and commits.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, bail};
use axum::{Router, extract::State, http::StatusCode, routing::get};
use cursus_consumer::{Consumer, Environment, Failure, Handler, Ordering, Record, RunOptions, Settings};
use cursus_consumer::{is_network_error, metrics};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// Processes an order. Any other error is retried.
async fn process(record: Record) -> anyhow::Result<()> {
    if record.value().is_empty() {
        bail!(Failure::permanent("the order is empty"));
    }
    // Standard output stands in for a database. The run waits for it, and gives up on no record.
    writeln!(io::stdout(), "processed {}@{}", record.partition(), record.offset()).map_err(Failure::unavailable)?;
    Ok(())
}

fn probe(passes: bool, reason: Option<String>) -> (StatusCode, String) {
    match passes {
        true => (StatusCode::OK, "ok".to_owned()),
        false => (StatusCode::SERVICE_UNAVAILABLE, reason.unwrap_or_default()),
    }
}

async fn livez(State(consumer): State<Consumer>) -> (StatusCode, String) {
    let health = consumer.health();
    probe(health.live, health.reason)
}

async fn readyz(State(consumer): State<Consumer>) -> (StatusCode, String) {
    let health = consumer.health();
    probe(health.ready, health.reason)
}

async fn scrape(State(consumer): State<Consumer>) -> String {
    metrics::exposition(&consumer.metrics())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Ok([brokers, topic, group, dead_letter_topic, port]) = <[String; 5]>::try_from(arguments) else {
        bail!("usage: service BROKERS TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT");
    };
    let settings = Settings::builder().load_environment()?.brokers(brokers).topic(topic).group_id(group).build()?;
    let consumer = Consumer::new(settings, Environment::current());
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let (mut signals, consumer) = (signal(kind)?, consumer.clone());
        tokio::spawn(async move { signals.recv().await.map(|()| consumer.stop(None)) });
    }

    let host = std::env::var("HTTP_HOST").ok().filter(|host| !host.is_empty());
    let address = format!("{}:{port}", host.as_deref().unwrap_or("127.0.0.1"));
    let listener = TcpListener::bind(&address).await.with_context(|| format!("cannot listen on {address}"))?;
    println!("listening on http://{}", listener.local_addr()?);
    let routes = Router::new().route("/livez", get(livez)).route("/readyz", get(readyz)).route("/metrics", get(scrape));
    tokio::spawn(axum::serve(listener, routes.with_state(consumer.clone())).into_future());

    let options = RunOptions::default()
        .ordering(Ordering::Key)
        .max_retries(3)
        .handler_timeout(Duration::from_secs(30))
        .dead_letter_topic(dead_letter_topic)
        .max_failure_ratio(0.02);
    let result = consumer.run_with(options, Handler::each_record(process).unavailable_on(is_network_error)).await;
    // Only now is it safe to close what the handler uses, such as a database pool.
    consumer.close(None).await;
    Ok(result?)
}
