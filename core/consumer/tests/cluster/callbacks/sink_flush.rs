use std::{sync::Arc, time::Duration};

use cursus_consumer::{Batch, Consumer, ErrorKind, Record, TopicPartition};
use tokio::{sync::Mutex, time::Instant};

type Buffer = Arc<Mutex<Vec<Record>>>;

async fn flush(consumer: Consumer, buffer: Buffer) -> anyhow::Result<()> {
    let mut records = buffer.lock().await;
    let batch = Batch::from_records(records.iter())?;
    insert(&batch).await?; // your bulk insert
    records.clear();
    match consumer.commit(&consumer.owned(&batch), None).await {
        // At worst, the records are written again.
        Err(error) if error.is_retryable() || error.kind() == ErrorKind::Closed => Ok(()),
        result => Ok(result?),
    }
}
