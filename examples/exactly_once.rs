//! A pipeline stage that stores each output exactly once, even if it is killed: it copies the orders in upper case.
//! Create `orders.upper` and `orders.failed` first. On a standalone broker, give `orders.upper` `min_in_sync_replicas=1`.
//! `CURSUS_CONSUMER_*` variables override its settings.

use cursus_consumer::{Consumer, Environment, Failure, Handler, Ordering, Record, RunOptions, Settings};

/// Returns the output, which keeps the order's key. After a crash, this can be called again for the same order.
async fn shout(record: Record) -> Result<String, Failure> {
    let text = str::from_utf8(record.value()).map_err(|_| Failure::permanent("the order is not text"))?;
    Ok(text.to_uppercase())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let defaults = RunOptions::default()
        .ordering(Ordering::Key)
        .output_topic("orders.upper")
        .exactly_once(true)
        .dead_letter_topic("orders.failed");
    let builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders").group_id("shout");
    let settings = builder.run_defaults(defaults).load_environment()?.build()?;
    let consumer = Consumer::new(settings, Environment::current());
    consumer.stop_on_signals(None)?;

    let result = consumer.run_with(RunOptions::default(), Handler::transform_record(shout)).await;
    // After a failure, this commits the finished records.
    consumer.close(None).await;
    Ok(result?)
}
