use std::{io, time::Duration};

use cursus_consumer::{Consumer, ErrorKind, Record, Result};

/// Processes each record at least once, until the consumer is closed. Requires `commit_mode=ack`.
pub(crate) async fn consume(consumer: &Consumer, mut process: impl FnMut(&Record) -> io::Result<()>) -> Result<()> {
    let mut records = consumer.records();
    while let Some(record) = records.next().await? {
        let result = if process(&record).is_ok() {
            consumer.ack(&record)
        } else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            consumer.nack(&record)
        };
        match result {
            // The partition's next owner receives the record again.
            Err(error) if matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::Closed) => {}
            other => other?,
        }
    }
    Ok(())
}
