//! A run with a dead-letter topic.

use crate::work;

use cursus_consumer::{Consumer, Failure, Handler, Ordering, Record, RunOptions};

async fn handle(record: Record) -> anyhow::Result<()> {
    if record.value().is_empty() {
        anyhow::bail!(Failure::permanent("the order is empty"));
    }
    work(&record).await
}

pub async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    let options = RunOptions::default().ordering(Ordering::Key).dead_letter_topic("orders.failed");
    let handler = Handler::each_record(handle).catch_panics();
    Ok(consumer.run_with(options, handler).await?)
}
