/// Needs `commit_mode=manual`. Close the consumer afterwards.
async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    let buffer = Buffer::default();
    let shared = buffer.clone();
    consumer.on_revoked(move |consumer, _| flush(consumer, shared.clone()))?;
    let shared = buffer.clone();
    consumer.on_lost(move |_, lost| discard(shared.clone(), lost))?;
    let result = poll_and_flush(consumer, &buffer).await;
    // After an error, closing would write these records again, too late to commit them.
    buffer.lock().await.clear();
    result
}

/// The records of lost partitions can no longer be committed, and are delivered again.
async fn discard(buffer: Buffer, lost: Vec<TopicPartition>) -> anyhow::Result<()> {
    buffer.lock().await.retain(|record| !lost.contains(record.partition()));
    Ok(())
}

async fn poll_and_flush(consumer: &Consumer, buffer: &Buffer) -> anyhow::Result<()> {
    let mut flushed = Instant::now();
    loop {
        let batch = match consumer.poll(Some(Duration::from_secs(1))).await {
            Err(error) if error.kind() == ErrorKind::Closed => return Ok(()),
            Err(error) if error.is_retryable() => continue,
            result => result?,
        };
        buffer.lock().await.extend((0..batch.len()).filter_map(|i| batch.get(i)));
        let count = buffer.lock().await.len();
        if count >= 1000 || flushed.elapsed() >= Duration::from_secs(5) {
            flush(consumer.clone(), buffer.clone()).await?;
            flushed = Instant::now();
        }
    }
}
