//! CREATE, DELETE, LIST, METADATA, LIST_OFFSETS, DESCRIBE, and the control of topics.

use super::client::{Client, cluster, with_topic};
use crate::client::field;

const POLICY: &str = "cleanup_policy=delete partitioner=hash_key auth_policy=open read_acl= write_acl= retention_hours=0 retention_bytes=0";

#[tokio::test(start_paused = true)]
async fn creating_again_adds_partitions_and_resets_the_policy() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let reply = client.call("CREATE topic=t partitions=2 partitioner=round_robin retention_hours=5").await;
    assert_eq!((field(&reply, "partitioner"), field(&reply, "retention_hours")), ("round_robin", "5"));
    assert_eq!(client.call("CREATE topic=t partitions=3").await, format!("OK topic=t partitions=3 {POLICY}"));
    assert_eq!(
        client.call("CREATE topic=t partitions=1").await,
        "ERROR: create_topic_failed topic=t reason=\"cannot decrease partition count for topic 't': 3 -> 1\""
    );
}

#[tokio::test(start_paused = true)]
async fn cluster_has_different_create_errors() {
    let cluster = cluster(3).await;
    let mut client = Client::connect(&cluster, 1).await;
    client.call("CREATE topic=ct partitions=8").await;
    assert_eq!(
        client.call("CREATE topic=ct partitions=2").await,
        "ERROR: create_topic_failed reason=\"cannot decrease partition count for topic \\\"ct\\\": 8 -> 2\""
    );
    assert_eq!(
        client.call("CREATE topic=cc cleanup_policy=compact").await,
        "ERROR: unsupported_topic_policy field=cleanup_policy reason=\"compaction is not supported in distributed mode\""
    );
}

#[tokio::test(start_paused = true)]
async fn the_first_create_makes_the_default_group() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.call("LIST_GROUPS").await, "OK count=0 groups=");
    client.call("CREATE topic=a").await;
    client.call("CREATE topic=b").await;
    assert_eq!(client.call("LIST_GROUPS").await, "OK count=1 groups=default-group");
    let status = client.call("GROUP_STATUS group=default-group").await;
    assert!(status.contains("\"topic_name\":\"a\"") && status.contains("\"state\":\"Dead\""), "{status}");
    assert!(status.contains("\"members\":[],\"last_rebalance\":\"0001-01-01T00:00:00Z\""), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_knows_its_default_group_on_one_broker_only() {
    let cluster = cluster(3).await;
    Client::connect(&cluster, 1).await.call("CREATE topic=a").await;
    assert_eq!(Client::connect(&cluster, 0).await.call("LIST_GROUPS").await, "OK count=1 groups=default-group");
    assert_eq!(Client::connect(&cluster, 2).await.call("LIST_GROUPS").await, "OK count=0 groups=");
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_is_gone_and_the_internal_one_stays() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.call("LIST").await, "OK count=2 topics=__consumer_offsets,t");
    assert_eq!(client.call("DELETE topic=t").await, "OK topic=t deleted=true");
    assert_eq!(client.call("DELETE topic=t").await, "ERROR: topic_not_found topic=t");
    assert_eq!(client.call("DELETE x=1").await, "ERROR: missing_topic expected=\"DELETE topic=<name>\"");
    assert_eq!(
        client.call("DELETE topic=__consumer_offsets").await,
        "ERROR: delete_topic_failed topic=__consumer_offsets reason=\"cannot delete broker-owned internal consumer \
         metadata topic\""
    );
    assert_eq!(client.call("LIST").await, "OK count=1 topics=__consumer_offsets");
}
