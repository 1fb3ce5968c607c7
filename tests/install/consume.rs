//! Reads ten records, prints their offsets and commits them. Argument: the broker's address.

use cursus_consumer::{Consumer, Environment, Settings};

#[tokio::main]
async fn main() -> cursus_consumer::Result<()> {
    let broker = std::env::args().nth(1).expect("the broker's address");
    let settings = [("brokers", broker.as_str()), ("topic", "orders"), ("group_id", "billing")];
    let settings = Settings::from_values(settings.map(|(name, value)| (name, value.into())))?;
    let consumer = Consumer::new(settings, Environment::current());
    let mut records = consumer.records();
    while let Some(record) = records.next().await? {
        println!("{}", record.offset());
        consumer.commit(&record, None).await?;
        if record.offset() == 9 {
            break;
        }
    }
    consumer.close(None).await;
    Ok(())
}
