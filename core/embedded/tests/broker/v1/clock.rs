//! `Cluster::advance`. Tokio's clock is paused, so every timer that fires here is due to the advance.

use std::time::Duration;

use cursus_embedded::{Cluster, Options};

use super::client::{Client, piped};
use crate::client::numbered;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn advance_makes_a_lagging_commit_visible() {
    let options = Options { coordinator_commit_lag: SECOND, ..piped(2) };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.produce("t", 0, numbered(5)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.join("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=4")).await;
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=0");
    cluster.advance(SECOND);
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=4");
    assert_eq!(client.offsets("partition=0 offset=0 group=g").await, [4]);
}
