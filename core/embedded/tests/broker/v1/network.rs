//! Delayed and half-open connections, and address changes.

use std::time::Duration;

use super::client::{Client, cluster};

#[tokio::test(start_paused = true)]
async fn a_last_reply_is_still_written_before_the_connection_closes() {
    let cluster = cluster(1).await;
    cluster.delay(None, Duration::from_secs(1)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    client.send(&cursus_wire::frame::encode(b"\0\0BOGUS").unwrap()).await;
    assert!(client.receive_text().await.starts_with("ERROR: malformed_input"));
    assert_eq!(client.receive().await, None);
}
