//! Clusters, and servers that follow a script.

use std::time::Duration;

use cursus_consumer::{AnyError, Consumer, Environment, Handler, Record, RunOptions, Settings};
use cursus_embedded::{Cluster, Options};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// It refuses connections. Port 1 is never allocated dynamically, so no other test can have it.
pub const DEAD_ADDRESS: &str = "127.0.0.1:1";

pub async fn within_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("it ends in time")
}

pub async fn cluster(values: &[&'static str]) -> Cluster {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    cluster.create_topic("orders", 1).unwrap();
    cluster.create_topic("orders.failed", 1).unwrap();
    cluster.produce("orders", 0, values.iter().map(|value| ("key", *value))).unwrap();
    cluster
}

pub fn job(cluster: &Cluster, topic: &str) -> Consumer {
    let settings = Settings::builder().brokers(cluster.brokers().join(",")).topic(topic).group_id(topic);
    Consumer::new(settings.stop_at_end(true).build().unwrap(), Environment::current())
}

#[derive(Debug, PartialEq)]
pub enum Verdict {
    Handled,
    Waits,
    /// The letter's number of attempts, which is 2 for an unclassified error, and its cause.
    GivenUp(u32, String),
}

/// Returns what a run does with one record.
pub async fn verdict<H, F>(handler: Handler<Record, H>) -> Verdict
where
    H: Fn(Record) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), AnyError>> + Send + 'static,
{
    let cluster = cluster(&["order"]).await;
    let consumer = job(&cluster, "orders");
    let options = RunOptions::default().max_retries(1).retry_backoff(Duration::from_millis(1));
    let is_waiting = async {
        while consumer.statistics().handler_retries < 3 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        result = within_timeout(consumer.run_with(options.dead_letter_topic("orders.failed"), handler)) => result.unwrap(),
        () = is_waiting => return Verdict::Waits,
    }
    let Some(record) = within_timeout(job(&cluster, "orders.failed").records().next()).await.unwrap() else {
        return Verdict::Handled;
    };
    let letter = record.dead_letter().unwrap();
    Verdict::GivenUp(letter.attempts, letter.cause)
}

/// Starts a server that answers each connection's first message with `reply`, and closes it. Returns its address.
pub async fn server(reply: impl Into<Vec<u8>>) -> String {
    let (listener, reply) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), reply.into());
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.read(&mut [0; 4096]).await;
            let _ = client.write_all(&reply).await;
            let _ = client.shutdown().await;
            let _ = client.read_to_end(&mut Vec::new()).await;
        }
    });
    address
}
