//! CREATE, DELETE and TRUNCATE.

use crate::client::{field, numbered, start};

#[tokio::test(start_paused = true)]
async fn delete_and_truncate_wait_for_members_to_leave_and_remove_the_groups() {
    for (line, blocked) in
        [("DELETE topic=t", "topic_delete_blocked"), ("TRUNCATE topic=t expected_revision=1", "topic_truncate_blocked")]
    {
        let (cluster, mut client) = start(3).await;
        let member = client.join("g", "m").await;
        assert_eq!(client.code(line).await, blocked);
        client.ok(&format!("LEAVE_GROUP {member}")).await;
        client.ok(line).await;
        assert_eq!((cluster.group("g"), cluster.end_offsets("t").values().sum()), (None, 0u64));
    }
}

#[tokio::test(start_paused = true)]
async fn truncate_restarts_offsets_but_keeps_cursors() {
    let (cluster, mut client) = start(1).await;
    assert_eq!(client.fetch("member=old offset=9").await, [9]);
    assert_eq!(client.code("TRUNCATE topic=t expected_revision=2").await, "topic_revision_conflict");
    assert_eq!(
        client.ok("TRUNCATE topic=t expected_revision=1").await,
        "OK topic=t truncated=true revision=2 lifecycle_epoch=2 leo=0 hwm=0"
    );
    cluster.truncate_topic("t").unwrap();
    assert_eq!(field(&client.ok("METADATA topic=t").await, "lifecycle_epoch"), "3");
    cluster.produce("t", 0, numbered(1)).unwrap();
    assert!(client.fetch("member=old offset=0").await.is_empty());
    assert_eq!(client.fetch("member=new offset=0").await, [0]);
}

#[tokio::test(start_paused = true)]
async fn create_changes_only_the_given_fields() {
    let (_cluster, mut client) = start(3).await;
    client.ok("CREATE topic=t cleanup_policy=compact").await;
    let reply = client.ok("CREATE topic=t").await;
    assert_eq!(["partitions", "cleanup_policy", "revision"].map(|key| field(&reply, key)), ["6", "compact", "2"]);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_missing_topic_needs_if_exists() {
    let (_cluster, mut client) = start(1).await;
    assert_eq!(client.code("DELETE topic=u").await, "topic_not_found");
    assert_eq!(client.ok("DELETE topic=u if_exists=true").await, "OK topic=u deleted=false");
}
