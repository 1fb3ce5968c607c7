//! The `cursus-embedded` command-line program.

use cursus_net::Tcp;

use super::client::Client;
use crate::cli::{embedded, ready};

#[tokio::test]
async fn flags_select_wire_v1_and_subscription_groups() {
    let mut child = embedded(&["--wire-version", "1", "--subscription-groups"]);
    let mut client = Client::to(&Tcp, ready(&mut child).await[0].parse().unwrap()).await.unwrap();
    assert!(client.call("PROTOCOL_INFO").await.contains("subscription_groups_v1"));
}
