use cursus_consumer::{Consumer, Environment, ErrorKind, Settings};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let settings = Settings::from_values([
        ("brokers", brokers().into()),
        ("topic", "orders".into()),
        ("group_id", "billing".into()),
    ])?;
    let consumer = Consumer::new(settings, Environment::current());
    consumer.stop_on_signals(None)?;
    loop {
        let Err(error) = poll_and_commit(&consumer).await else { continue };
        match error.kind() {
            // Only the revoked partitions are delivered again.
            ErrorKind::Rebalancing => println!("the group rebalanced: {:?}", error.stale()),
            ErrorKind::Closed => break, // after stop
            _ if error.is_retryable() => println!("continuing: {error}"),
            _ => return Err(error.into()),
        }
    }
    consumer.close(None).await;
    Ok(())
}

async fn poll_and_commit(consumer: &Consumer) -> cursus_consumer::Result<()> {
    let batch = consumer.poll(None).await?;
    for record in batch.iter() {
        println!("{} {} {} {}", consumer.state(), record.partition(), record.offset(), record.value().escape_ascii());
    }
    consumer.commit(&batch, None).await
}
