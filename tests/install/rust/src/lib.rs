//! The manual's Rust recipes. Its pages include these modules.

pub mod failures;
pub mod http;
pub mod postgres;
pub mod stuck_key;

/// Stands for the application's own code. It fails as its record's value says.
async fn work(record: &cursus_consumer::Record) -> anyhow::Result<()> {
    match record.value() {
        b"refused" => Err(std::io::Error::from(std::io::ErrorKind::ConnectionRefused).into()),
        b"malformed" => anyhow::bail!("the order has no amount"),
        b"panic" => panic!("the order is malformed"),
        _ => Ok(()),
    }
}
