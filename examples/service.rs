//! A service that handles records concurrently, in order per key, with retries, a dead-letter topic and monitoring.
//! `CURSUS_CONSUMER_*` variables override its settings, and `MONITORING_ADDRESS` the address of its status page.

use std::io::{self, Write};

use cursus_consumer::classify::Classify;
use cursus_consumer::{
    Consumer, Environment, Failure, Handler, Ordering, Record, RunOptions, Settings, serve_monitoring,
};

/// Processes an order. An empty one becomes a dead letter at once. Any other error or a panic is retried first.
async fn process(record: Record) -> anyhow::Result<()> {
    if record.value().is_empty() {
        anyhow::bail!(Failure::permanent("the order is empty"));
    }
    // Standard output stands in for a database. The run waits for it, and gives up on no record.
    writeln!(io::stdout(), "processed {}@{}", record.partition(), record.offset()).unavailable()?;
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let defaults = RunOptions::default().ordering(Ordering::Key).dead_letter_topic("orders.failed");
    let mut builder = Settings::builder().brokers("127.0.0.1:9000").group_id("billing").run_defaults(defaults);
    if std::env::var_os("CURSUS_CONSUMER_TOPICS").is_none_or(|topics| topics.is_empty()) {
        builder = builder.topic("orders");
    }
    let consumer = Consumer::new(builder.load_environment()?.build()?, Environment::current());
    consumer.stop_on_signals(None)?;

    let address = std::env::var("MONITORING_ADDRESS").ok().filter(|address| !address.is_empty());
    let server = serve_monitoring([&consumer], address.as_deref().unwrap_or("127.0.0.1:8000"))?;
    writeln!(io::stdout(), "listening on http://{}", server.address())?;

    let handler = Handler::each_record(process).catch_panics();
    let result = consumer.run_with(RunOptions::default(), handler).await;
    // After a failure, this commits the finished records.
    consumer.close(None).await;
    Ok(result?)
}
