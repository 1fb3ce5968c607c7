use cursus_consumer::{Consumer, Environment, Settings};

#[tokio::main]
async fn main() -> cursus_consumer::Result<()> {
    let settings = Settings::from_values([
        ("brokers", brokers().into()),
        ("topic", "orders".into()),
        ("group_id", "billing".into()),
    ])?;
    let consumer = Consumer::new(settings, Environment::current());
    let closing = consumer.clone(); // the same one
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            closing.close(None).await; // ends the loop below, with the last commits made
        }
    });
    let mut records = consumer.records();
    while let Some(record) = records.next().await? {
        println!("{}@{}: {} bytes", record.partition(), record.offset(), record.value().len());
    }
    Ok(())
}
