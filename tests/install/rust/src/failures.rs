//! The recommended options.

use crate::work;

use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, Ordering, Record, RunOptions, is_network_error};

async fn handle(record: Record) -> anyhow::Result<()> {
    if record.value().is_empty() {
        anyhow::bail!(Failure::permanent("the order is empty"));
    }
    work(&record).await
}

pub async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    let options = RunOptions::default()
        .ordering(Ordering::Key)
        .handler_timeout(Duration::from_secs(30))
        .max_retries(3)
        .max_failure_ratio(0.02)
        .dead_letter_topic("orders.failed");
    let handler = Handler::each_record(handle).unavailable_on(is_network_error).catch_panics();
    Ok(consumer.run_with(options, handler).await?)
}
