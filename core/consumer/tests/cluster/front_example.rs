use std::{io, time::Duration};

use cursus_consumer::{Consumer, Record, Result};

/// Processes each record at least once, until the consumer is closed.
pub(crate) async fn consume(consumer: &Consumer, mut process: impl FnMut(&Record) -> io::Result<()>) -> Result<()> {
    let mut records = consumer.records();
    while let Some(record) = records.next().await? {
        if process(&record).is_ok() {
            consumer.ack(&record)?;
        } else {
            consumer.nack(&record)?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}
