//! Multi-topic and glob groups.

use cursus_embedded::{Cluster, GroupMetadata};
use cursus_wire::cooperative::encode;
use serde_json::{Value, json};

use crate::client::{Client, field, start};
use crate::transactions::open;

/// Registers `g` for `t` and a new topic `u` with two partitions. Returns the id of its only member.
async fn joined(brokers: usize, subscription: &str) -> (Cluster, Client, String) {
    let (cluster, mut client) = start(brokers).await;
    cluster.create_topic("u", 2).unwrap();
    client.ok(&format!("REGISTER_GROUP group=g {subscription}")).await;
    let member = field(&client.ok("JOIN_GROUP group=g member=m").await, "member").to_owned();
    (cluster, client, member)
}

#[tokio::test(start_paused = true)]
async fn a_registration_is_validated_and_permanent() {
    let (cluster, mut client, _) = joined(1, "pattern=?").await;
    assert_eq!(client.ok("REGISTER_GROUP group=g pattern=?").await, "OK group=g topics=t,u pattern=? registered=true");
    cluster.create_topic("v", 1).unwrap();
    for (arguments, code) in [
        ("g pattern=?", "register_group_failed"),
        ("g topics=t,u", "register_group_failed"),
        ("h topics=t,t", "register_group_failed"),
        ("h topics=t,x", "topic_not_found"),
        ("h pattern=x*", "invalid_subscription"),
        ("h topics=t pattern=t", "invalid_subscription"),
    ] {
        assert_eq!(client.code(&format!("REGISTER_GROUP group={arguments}")).await, code, "{arguments}");
    }
    let status: Value = serde_json::from_str(&client.ok("GROUP_STATUS group=g").await).unwrap();
    assert_eq!((&status["topics"], &status["topic_pattern"]), (&json!(["t", "u"]), &json!("?")));
    assert_eq!(status["members"][0]["topic_assignments"][7], json!({ "topic": "u", "partition": 1 }));
    assert_eq!(client.code("FETCH_OFFSET group=g topic=v partition=0").await, "topic_not_assigned_to_group");
    assert_eq!(cluster.group("h"), None);
}

#[tokio::test(start_paused = true)]
async fn an_empty_group_blocks_deletion_unless_it_lists_only_that_topic() {
    for subscription in ["topics=t,u", "pattern=t*", "topics=t"] {
        let (cluster, mut client, member) = joined(1, subscription).await;
        client.ok(&format!("LEAVE_GROUP topic=t group=g member={member} generation=1")).await;
        if subscription == "topics=t" {
            client.ok("DELETE topic=t").await;
            assert_eq!(cluster.group("g"), None);
        } else {
            assert_eq!(client.code("DELETE topic=t").await, "topic_delete_blocked");
            assert_eq!(client.code("TRUNCATE topic=t expected_revision=1").await, "topic_truncate_blocked");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_assignment_is_sticky_across_topics_and_survives_a_coordinator_change() {
    let (cluster, mut client, first) = joined(3, "topics=u,t").await;
    let reply = client.ok("JOIN_GROUP group=g member=a").await;
    assert_eq!(field(&reply, "topic_assignments"), "t:P4,t:P5,u:P0,u:P1");
    assert!(client.ok("JOIN_GROUP group=g member=z topic=t").await.ends_with(" assignments=[]"));
    let view = cluster.group("g").unwrap();
    assert_eq!(
        (&*view.topic, Vec::from_iter(view.members.into_values())),
        ("t,u", vec![vec![4, 5, 6], vec![0, 1, 2], vec![3, 7]])
    );
    cluster.expire_member("g", &first).unwrap();
    cluster.move_coordinator("g", 1).unwrap();
    let member = format!("group=g member={}", field(&reply, "member"));
    assert_eq!(client.code(&format!("SYNC_GROUP {member} generation=4")).await, "missing_topic");
    let mut client = Client::connect(&cluster, 1).await;
    assert_eq!(client.code(&format!("SYNC_GROUP {member} generation=3")).await, "GEN_MISMATCH");
    assert!(
        client.ok(&format!("JOIN_GROUP {member} generation=4")).await.ends_with("=t:P0,t:P4,t:P5,u:P0 resumed=true")
    );
}

#[tokio::test(start_paused = true)]
async fn a_commit_validates_all_topics_before_it_stores_any() {
    let (cluster, mut client, member) = joined(1, "topics=t,u").await;
    let head = format!("BATCH_COMMIT group=g member={member} generation=1");
    let commit = |epoch: u64, in_t: u64, partition: u32, in_u: u64| {
        let offsets =
            json!({ "t": [{ "partition": 1, "offset": in_t }], "u": [{ "partition": partition, "offset": in_u }] });
        format!("{head} registration_epoch={epoch} topic_offsets={}", encode(&offsets))
    };
    assert_eq!(client.ok(&commit(1, 3, 1, 5)).await, "OK batched=2 topics=2");
    for (line, code) in [
        (commit(0, 9, 1, 9), "invalid_group_epoch"),
        (commit(2, 9, 1, 9), "group_epoch_mismatch"),
        (commit(1, 9, 2, 9), "raft_batch_apply_failed"),
        (commit(1, 9, 1, 4), "raft_batch_apply_failed"),
        (format!("{head} topic=t offsets=P1:9"), "NOT_OWNER"),
    ] {
        assert_eq!(client.code(&line).await, code);
    }
    assert_eq!(["t", "u"].map(|topic| cluster.committed("g", topic)), [[(1, 3)].into(), [(1, 5)].into()]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_offsets_of_several_topics() {
    let (cluster, _, member) = joined(1, "topics=t,u").await;
    let mut writer = open(&cluster, 0).await;
    for (topic, offset) in [("t", 5), ("u", 3)] {
        let metadata = GroupMetadata {
            group: "g".to_owned(),
            topic: topic.to_owned(),
            member: member.clone(),
            generation: 1,
            ownership: None,
        };
        writer.send_offsets(&metadata, [(0, offset)]).await.unwrap();
    }
    writer.commit().await.unwrap();
    assert_eq!(["t", "u"].map(|topic| cluster.committed("g", topic)), [[(0, 5)].into(), [(0, 3)].into()]);
}
