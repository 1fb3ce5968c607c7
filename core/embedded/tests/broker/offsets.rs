//! Commit validation.

use std::collections::BTreeMap;

use crate::client::{Client, numbered, with_topic};

#[tokio::test(start_paused = true)]
async fn commits_are_checked_like_the_real_broker() {
    let cluster = with_topic(1, 2).await;
    cluster.create_topic("u", 1).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    let batch = format!("BATCH_COMMIT topic=t group=g member={member} generation=1");
    let commit = format!("COMMIT_OFFSET topic=t group=g member={member} generation=1");
    for (command, error) in [
        ("COMMIT_OFFSET x=1".to_owned(), "missing_topic command=COMMIT_OFFSET".to_owned()),
        (format!("{commit} offset=1"), "missing_partition command=COMMIT_OFFSET".into()),
        (format!("{commit} partition=-1"), "invalid_partition".into()),
        ("COMMIT_OFFSET topic=t partition=0".into(), "missing_group command=COMMIT_OFFSET".into()),
        (format!("{commit} partition=0"), "missing_offset command=COMMIT_OFFSET".into()),
        (format!("{commit} partition=0 offset=-1"), "invalid_offset".into()),
        (
            "COMMIT_OFFSET topic=u partition=0 group=g offset=1 member=m".into(),
            "topic_not_assigned_to_group actual=u expected=t".into(),
        ),
        ("COMMIT_OFFSET topic=t partition=0 group=g offset=1".into(), "missing_member command=COMMIT_OFFSET".into()),
        (
            "COMMIT_OFFSET topic=t partition=0 group=g offset=1 member=m".into(),
            "missing_generation command=COMMIT_OFFSET".into(),
        ),
        ("BATCH_COMMIT topic=t group=g member=m offsets=P0:1".into(), "missing_generation command=BATCH_COMMIT".into()),
        (format!("{batch} offsets=P0:1,P7:1"), format!("NOT_OWNER generation=1 group=g member={member} partition=7")),
        (format!("{batch} offsets=P0:1,P0:1"), "invalid_batch_commit_entry reason=\"duplicate partition 0\"".into()),
        ("FETCH_OFFSET topic=t partition=x group=g".into(), "invalid_partition".into()),
        ("FETCH_OFFSET topic=t partition=0".into(), "missing_group command=FETCH_OFFSET".into()),
        ("FETCH_OFFSET topic=t partition=0 group=x".into(), "group_not_found group=x".into()),
        ("FETCH_OFFSET topic=u partition=0 group=g".into(), "topic_not_assigned_to_group actual=u expected=t".into()),
    ] {
        assert_eq!(client.call(&command).await, format!("ERROR: {error}"), "{command}");
    }
    assert_eq!(client.code(&format!("{commit} partition=5 offset=1")).await, "NOT_OWNER");
    for pairs in ["P0:1,", "P0:1:2", "p0:1", "P-1:1", "P0:x"] {
        assert_eq!(client.code(&format!("{batch} offsets={pairs}")).await, "invalid_batch_commit_entry", "{pairs}");
    }
    assert_eq!(cluster.committed("g", "t"), BTreeMap::new(), "a rejected batch commits nothing");
    assert_eq!(client.call(&format!("{commit} partition=0 offset=1 validate_only=true")).await, "OK validated=true");
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=-1 group=g").await, "OK offset=0");
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=99 group=g").await, "OK offset=0");
}

#[tokio::test(start_paused = true)]
async fn a_regression_is_rejected() {
    for brokers in [1, 3] {
        let cluster = with_topic(brokers, 2).await;
        let mut client = Client::connect(&cluster, cluster.coordinator("g")).await;
        let member = client.member("g", "m").await;
        let batch = format!("BATCH_COMMIT topic=t group=g member={member} generation=1");
        assert_eq!(client.call(&format!("{batch} offsets=P0:5,P1:5")).await, "OK batched=2");
        assert_eq!(
            client.call(&format!("{batch} offsets=P0:5,P1:5")).await,
            "OK batched=2",
            "a repeated commit is accepted"
        );
        assert_eq!(
            client.call(&format!("{batch} offsets=P0:9,P1:4")).await,
            "ERROR: offset_regression reason=\"offset regression for group=g topic=t partition=1: current=5 attempted=4\""
        );
        let commit = format!("COMMIT_OFFSET topic=t partition=1 group=g member={member} generation=1 offset=4");
        assert_eq!(client.code(&commit).await, "offset_regression");
        assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 5), (1, 5)]));
    }
}

#[tokio::test(start_paused = true)]
async fn commits_past_the_end_are_accepted() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let member = client.member("g", "m").await;
    client.call(&format!("COMMIT_OFFSET topic=t partition=0 group=g member={member} generation=1 offset=500")).await;
    cluster.produce("t", 0, numbered(3)).unwrap();
    assert_eq!(client.call("FETCH_OFFSET topic=t partition=0 group=g").await, "OK offset=500");
    assert_eq!(client.fetch("member=m offset=0 group=g").await, [0; 0], "the commit is past the end");
    let beyond = client.call("CONSUME topic=t partition=0 offset=0 member=m group=g isolation=read_uncommitted").await;
    assert_eq!(beyond, "ERROR: OFFSET_OUT_OF_RANGE earliest=0 latest=3 requested=500");
}
