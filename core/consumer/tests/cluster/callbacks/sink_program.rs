use std::{sync::Arc, time::Duration};

use cursus_consumer::{Batch, Commit, Consumer, ErrorKind};
use tokio::{sync::Mutex, time::Instant};

type Buffer = Arc<Mutex<Vec<Batch>>>;

async fn flush(consumer: Consumer, buffer: Buffer) -> anyhow::Result<()> {
    let mut batches = buffer.lock().await;
    insert(&batches).await?; // your bulk insert
    batches.clear();
    match consumer.commit(Commit::All, None).await {
        // At worst, the records are written again.
        Err(error) if error.is_retryable() || error.kind() == ErrorKind::Closed => Ok(()),
        result => Ok(result?),
    }
}

/// Close the consumer afterwards.
async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    anyhow::ensure!(!consumer.settings().enable_auto_commit(), "this sink needs commit_mode=manual");
    let buffer = Buffer::default();
    let shared = buffer.clone();
    consumer.on_revoked(move |consumer, _| flush(consumer, shared.clone()))?;
    let mut flushed = Instant::now();
    loop {
        let batch = match consumer.poll(Some(Duration::from_secs(1))).await {
            Err(error) if error.kind() == ErrorKind::Closed => return Ok(()),
            Err(error) if error.is_retryable() => continue,
            result => result?,
        };
        buffer.lock().await.push(batch);
        let count: usize = buffer.lock().await.iter().map(Batch::len).sum();
        if count >= 1000 || flushed.elapsed() >= Duration::from_secs(5) {
            flush(consumer.clone(), buffer.clone()).await?;
            flushed = Instant::now();
        }
    }
}
