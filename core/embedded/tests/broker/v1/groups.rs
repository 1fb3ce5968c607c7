//! The group protocol.

use tokio::time::Instant;

use super::client::{Client, cluster, with_topic};
use crate::client::wait_until;

#[tokio::test(start_paused = true)]
async fn a_surplus_member_of_a_cluster_waits_half_a_second_for_its_empty_assignment() {
    let cluster = with_topic(3, 1).await;
    let mut client = Client::connect(&cluster, cluster.coordinator("g")).await;
    client.join("g", "a").await;
    let start = Instant::now();
    let surplus = client.call("JOIN_GROUP topic=t group=g member=b").await;
    assert!(surplus.starts_with("OK generation=2") && surplus.ends_with("assignments=[]"), "{surplus}");
    assert_eq!(start.elapsed().as_millis(), 500);
}

#[tokio::test(start_paused = true)]
async fn waiting_join_returns_an_assignment_that_arrives_meanwhile() {
    let cluster = with_topic(3, 1).await;
    let coordinator = cluster.coordinator("g");
    let (mut first, mut second) =
        (Client::connect(&cluster, coordinator).await, Client::connect(&cluster, coordinator).await);
    let member = first.join("g", "a").await;
    second.send_request("JOIN_GROUP topic=t group=g member=b").await;
    wait_until(&cluster, "the second member", |cluster| cluster.group("g").unwrap().members.len() == 2).await;
    first.call(&format!("LEAVE_GROUP topic=t group=g member={member} generation=2")).await;
    let joined = second.receive_text().await;
    assert!(joined.starts_with("OK generation=3") && joined.ends_with("[0]"), "{joined}");
}

#[tokio::test(start_paused = true)]
async fn a_join_needs_a_topic_and_a_cluster_wraps_the_error_for_an_unknown_one() {
    let cluster = cluster(3).await;
    let mut client = Client::connect(&cluster, cluster.coordinator("g")).await;
    assert_eq!(client.call("JOIN_GROUP group=g").await, "ERROR: missing_topic command=JOIN_GROUP");
    assert_eq!(
        client.call("JOIN_GROUP topic=nope group=g member=m").await,
        "ERROR: register_group_failed reason=\"leader raft apply: ERROR: raft_apply_failed reason=\\\"topic 'nope' not \
         found during group join\\\"\""
    );
}
