//! The commands that change and describe topics, and the control of topics.

use cursus_embedded::ControlError;

use crate::client::{Client, cluster, field, numbered, start, with_topic};

const POLICY: &str = "cleanup_policy=delete partitioner=hash_key auth_policy=open read_acl= write_acl= retention_hours=0 retention_bytes=0";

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

#[tokio::test(start_paused = true)]
async fn create_checks_its_arguments_like_the_real_broker() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (command, error) in [
        ("CREATE partitions=x", "missing_topic expected=\"CREATE topic=<name> [partitions=<N>]\""),
        (
            "CREATE topic=b/2 partitions=x",
            "invalid_topic_name reason=\"topic name \\\"b/2\\\" contains unsupported characters\" topic=b/2",
        ),
        ("CREATE topic=.. ", "invalid_topic_name reason=\"invalid topic name \\\"..\\\"\" topic=.."),
        ("CREATE topic=t partitions=0", "invalid_partitions reason=\"must be a positive integer\""),
        ("CREATE topic=t retention_hours=x", "invalid_retention_hours value=x"),
        ("CREATE topic=t retention_bytes=x", "invalid_retention_bytes value=x"),
        ("CREATE topic=t retention_hours=-1", "invalid_topic_policy reason=\"retention_hours must be >= 0\""),
        ("CREATE topic=t replication_factor=0", "invalid_replication_factor reason=\"must be a positive integer\""),
    ] {
        assert_eq!(client.call(command).await, format!("ERROR: {error}"), "{command}");
    }
    assert_eq!(client.code("CREATE topic=t partitioner=zzz").await, "invalid_topic_policy");
    let created = client.ok("CREATE topic=t").await;
    assert!(created.starts_with(&format!("OK topic=t partitions=4 {POLICY} ")), "{created}");
    assert_eq!(client.code("CREATE topic=t partitions=1").await, "create_topic_failed");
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
        "ERROR: internal_topic_delete_forbidden topic=__consumer_offsets"
    );
    assert_eq!(client.call("LIST").await, "OK count=1 topics=__consumer_offsets");
}

#[tokio::test(start_paused = true)]
async fn metadata_and_offsets_are_answered_by_every_broker() {
    let cluster = with_topic(3, 3).await;
    cluster.produce("t", 1, numbered(5)).unwrap();
    cluster.delete_records("t", 1, 2).unwrap();
    let leaders = cluster.brokers().join(",");
    for broker in 0..3 {
        let mut client = Client::connect(&cluster, broker).await;
        let metadata = client.ok("METADATA topic=t").await;
        assert!(
            metadata.starts_with(&format!("OK topic=t partitions=3 leaders={leaders} epochs=1,1,1 {POLICY} ")),
            "{metadata}"
        );
        assert_eq!(
            client.call("LIST_OFFSETS topic=t partition=1").await,
            "OK topic=t partitions=1 offsets=P1:earliest=2:latest=5:leo=5:hwm=5"
        );
        for (command, error) in [
            ("METADATA x=1", "missing_topic command=METADATA"),
            ("LIST_OFFSETS", "missing_topic command=LIST_OFFSETS"),
            ("LIST_OFFSETS topic=x", "topic_not_found topic=x"),
            ("LIST_OFFSETS topic=t partition=x", "invalid_partition command=LIST_OFFSETS"),
            ("LIST_OFFSETS topic=t partition=7", "partition_not_found partition=7"),
        ] {
            assert_eq!(client.call(command).await, format!("ERROR: {error}"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn admin_commands_describe_the_cluster() {
    let cluster = with_topic(3, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let described: serde_json::Value = serde_json::from_str(&client.call("DESCRIBE topic=t").await).unwrap();
    assert_eq!(described["partitions"][0]["isr"].as_array().unwrap().len(), 3);
    let status = client.call("CLUSTER_STATUS").await;
    let status: serde_json::Value = serde_json::from_str(status.strip_prefix("OK cluster=").unwrap()).unwrap();
    assert_eq!((&status["broker_count"], &status["leaderless_partitions"]), (&3.into(), &0.into()));
    let alone = crate::client::cluster(1).await;
    let mut client = Client::connect(&alone, 0).await;
    assert_eq!(client.call("CLUSTER_STATUS").await, "ERROR: distribution_required command=CLUSTER_STATUS");
    assert_eq!(client.call("LIST_CLUSTER").await, "ERROR: distribution_not_enabled");
}

#[tokio::test(start_paused = true)]
async fn control_errors_list_the_valid_values() {
    let cluster = with_topic(2, 2).await;
    let output = |result: Result<(), ControlError>| result.unwrap_err().to_string();
    assert_eq!(
        output(cluster.create_topic("a b", 1)),
        "a topic can't be named \"a b\": topic name \"a b\" contains unsupported characters"
    );
    assert_eq!(output(cluster.create_topic("", 1)), "a topic can't be named \"\": topic name is empty");
    assert_eq!(
        output(cluster.create_topic("u", 0)),
        "topic \"u\" can't have 0 partitions: the count must be 1 to 10000"
    );
    assert_eq!(
        output(cluster.create_topic("t", 1)),
        "topic \"t\" can't have 1 partitions: it has 2, and partitions cannot be removed"
    );
    assert_eq!(output(cluster.fill("x", 1, 1)), "no topic \"x\"; there are: t");
    assert_eq!(output(cluster.delete_topic("x")), "no topic \"x\"; there are: t");
    assert_eq!(output(cluster.delete_records("t", 5, 1)), "no partition 5 in topic \"t\"; it has 2, counted from 0");
    assert_eq!(output(cluster.move_leader("t", 0, 9)), "no broker 9; there are 2, counted from 0");
    assert_eq!(output(cluster.move_coordinator("g", 2)), "no broker 2; there are 2, counted from 0");
    assert_eq!(output(cluster.expire_member("g", "m")), "no group \"g\"; there are: none");
    assert_eq!(output(cluster.cut_connections(Some(3))), "no broker 3; there are 2, counted from 0");
    assert!(
        output(cluster.fail_next("JOIN", 1, "x"))
            .starts_with("no command \"JOIN\"; there are: ALTER_TOPIC_CONFIG, APPEND")
    );
    let key = "k".repeat(65_536);
    let refused = cluster.produce("t", 0, [("k".to_owned(), ""), (key, "")]).unwrap_err();
    assert_eq!(refused.to_string(), "record 1 has a key of 65536 bytes, over 65,535");
    assert_eq!(cluster.end_offsets("t").values().sum::<u64>(), 0, "a rejected call writes no record");
    assert!(cluster.end_offsets("x").is_empty());
}

#[tokio::test(start_paused = true)]
async fn fill_is_round_robin_and_deterministic() {
    let cluster = with_topic(1, 3).await;
    cluster.fill("t", 7, 25).unwrap();
    assert_eq!(cluster.end_offsets("t").into_values().collect::<Vec<_>>(), [3, 2, 2]);
    let mut client = Client::connect(&cluster, 0).await;
    let batch = client.read("CONSUME topic=t partition=1 offset=0 member=m").await;
    let records: Vec<_> = batch.iter().map(|record| (record.key, record.value)).collect();
    assert_eq!(records, [(&b"1"[..], &b"00000000000000000001....."[..]), (b"4", b"00000000000000000004.....")]);
    cluster.fill("t", 12, 1).unwrap();
    let batch = client.read("CONSUME topic=t partition=2 offset=0 member=m").await;
    assert_eq!(batch.iter().map(|record| record.value).collect::<Vec<_>>()[2..], [b"2", b"5", b"8", b"1"]);
}

#[tokio::test(start_paused = true)]
async fn standalone_broker_rejects_elect_leader() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("CREATE topic=t partitions=1").await;
    let refused = "ERROR: distribution_required command=ELECT_LEADER";
    assert_eq!(client.call("ELECT_LEADER topic=t partition=0 broker=x").await, refused);
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_replaced_by_command_and_every_broker_names_the_new_one() {
    let cluster = cluster(3).await;
    let mut client = Client::connect(&cluster, 1).await;
    client.call("CREATE topic=t partitions=1").await;
    let ids: Vec<_> = cluster.brokers().iter().map(|broker| broker.replace(':', "-")).collect();
    let old = cluster.leader("t", 0).unwrap();
    let new = (old + 1) % 3;
    let [from, to] = [&ids[old], &ids[new]];
    let elect = format!("ELECT_LEADER topic=t partition=0 broker={to}");
    let done = format!("OK topic=t partition=0 previous_leader={from} leader={to} leader_epoch=2 changed=true");
    assert_eq!(client.call(&elect).await, done);
    let same = format!("OK topic=t partition=0 previous_leader={to} leader={to} leader_epoch=2 changed=false");
    assert_eq!(client.call(&elect).await, same);
    let reported = client.call("METADATA topic=t").await;
    assert_eq!((field(&reported, "leaders"), field(&reported, "epochs")), (cluster.brokers()[new].as_str(), "2"));
    for (command, error) in [
        ("ELECT_LEADER partition=x", "missing_topic command=ELECT_LEADER"),
        ("ELECT_LEADER topic=t partition=-1", "invalid_partition command=ELECT_LEADER"),
        ("ELECT_LEADER topic=t partition=0", "missing_broker command=ELECT_LEADER"),
        ("ELECT_LEADER topic=nope partition=0 broker=x", "partition_not_found partition=0 topic=nope"),
        ("ELECT_LEADER topic=t partition=9 broker=x", "partition_not_found partition=9 topic=t"),
        (
            "ELECT_LEADER topic=t partition=0 broker=x",
            "leader_election_rejected broker=x partition=0 reason=\"broker x not found\" topic=t",
        ),
    ] {
        assert_eq!(client.call(command).await, format!("ERROR: {error}"), "{command}");
    }
    assert_eq!(cluster.leader("t", 0).unwrap(), new, "an error changes nothing");
}

#[tokio::test(start_paused = true)]
async fn every_broker_describes_a_topic_with_one_id_while_the_cluster_has_a_leader() {
    let cluster = with_topic(3, 1).await;
    let mut clients = [Client::connect(&cluster, 1).await, Client::connect(&cluster, 2).await];
    let description = clients[0].ok("DESCRIBE topic=t").await;
    assert!(description.contains("\"instance_id\": "), "{description}");
    assert_eq!(clients[1].ok("DESCRIBE topic=t").await, description);

    cluster.kill_broker(0).await.unwrap();
    assert_eq!(clients[0].code("DESCRIBE topic=t").await, "forward_to_leader_failed");
}
