//! Where a partition without a committed offset starts: one that the topic gained, and one that the group began with.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_consumer::{Consumer, ErrorKind};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

fn member(cluster: &Cluster, protocol: &str, reset: &str) -> Arc<Consumer> {
    consumer_with(cluster, &[("group_protocol", protocol.into()), ("auto_offset_reset", reset.into())])
}

/// Adds a partition with 20 records to `t`.
fn grow(cluster: &Cluster) {
    let count = cluster.end_offsets("t").len() as u32;
    cluster.create_topic("t", count + 1).unwrap();
    cluster.produce("t", count, [("", "added"); 20]).unwrap();
}

async fn assert_reads_only(consumer: &Consumer, partition: u32) {
    let mut seen = Seen::default();
    read(consumer, &mut seen, 20).await;
    assert_eq!(seen.0, [(tp(partition), Vec::from_iter(0..20))].into());
}

#[tokio::test]
async fn a_running_member_reads_an_added_partition_from_its_start() {
    for (reset, records) in [("latest", 10), ("error", 0)] {
        let cluster = start(cooperative_options(), 2, records).await;
        let consumer = member(&cluster, "cooperative", reset);
        consumer.start_nowait().unwrap();
        wait_until("both partitions", &consumer, has(2)).await;
        grow(&cluster);
        assert_reads_only(&consumer, 2).await;
        assert_eq!(consumer.statistics().last_error, None);
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_partition_that_another_member_was_given_first_is_read_from_its_start() {
    let cluster = start(cooperative_options(), 2, 10).await;
    for (count, reset) in [(2, "latest"), (3, "earliest")] {
        let consumer = member(&cluster, "cooperative", reset);
        consumer.start_nowait().unwrap();
        wait_until("all partitions", &consumer, has(count)).await;
        closed(&consumer).await;
        if count == 2 {
            grow(&cluster);
        }
    }
    let consumer = member(&cluster, "auto", "latest");
    assert_reads_only(&consumer, 2).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn error_fails_if_retention_has_deleted_records_of_an_added_partition() {
    let cluster = start(cooperative_options(), 1, 0).await;
    let consumer = member(&cluster, "cooperative", "error");
    consumer.start_nowait().unwrap();
    wait_until("the partition", &consumer, has(1)).await;
    grow(&cluster);
    cluster.delete_records("t", 1, 5).unwrap();
    assert_fatal(&consumer, ErrorKind::OffsetGap, "t-1").await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_half_done_first_commit_replays_nothing_in_a_classic_group() {
    let cluster = start(options(), 2, 10).await;
    send(&cluster, "JOIN_GROUP topic=t group=g member=crashed").await;
    let id = cluster.group("g").unwrap().members.pop_first().unwrap().0;
    send(&cluster, &format!("COMMIT_OFFSET topic=t group=g member={id} generation=1 partition=0 offset=5")).await;
    cluster.expire_member("g", &id).unwrap();

    let consumer = member(&cluster, "auto", "latest");
    started(&consumer).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 5)].into());
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn cooperative_members_that_start_together_replay_nothing() {
    let cluster = start(cooperative_options(), 2, 10).await;
    // The first member gives one partition away before it has committed either.
    let held = cluster.hold("LIST_OFFSETS");
    let members = [(); 2].map(|()| member(&cluster, "cooperative", "latest"));
    members[0].start_nowait().unwrap();
    wait_for_requests(&cluster, "LIST_OFFSETS", 1).await;
    let join = cluster.hold("JOIN_GROUP");
    members[1].start_nowait().unwrap();
    wait_for_requests(&cluster, "JOIN_GROUP", 2).await;
    drop(join);
    within_timeout("a handover", cluster.wait_for("a handover", |it| !it.committed("g", "t").is_empty())).await;
    drop(held);

    for consumer in &members {
        wait_until("a share", consumer, has(1)).await;
    }
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 5)].into());
    finish(&cluster, &members).await;
}

#[tokio::test]
async fn a_member_that_saw_the_group_before_its_first_commit_replays_nothing() {
    let cluster = start(cooperative_options(), 2, 10).await;
    let join = cluster.hold("JOIN_GROUP");
    let witness = member(&cluster, "cooperative", "latest");
    witness.start_nowait().unwrap();
    wait_for_requests(&cluster, "JOIN_GROUP", 1).await;

    let other = member(&cluster, "cooperative", "earliest");
    other.start_nowait().unwrap();
    wait_until("both partitions", &other, has(2)).await;
    read(&other, &mut Seen::default(), 10).await;
    other.commit(&BTreeMap::from([(tp(0), 5)]), Some(TIMEOUT)).await.unwrap();
    closed(&other).await;

    drop(join);
    wait_until("both partitions", &witness, has(2)).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 5), (1, 5)].into());
    finish(&cluster, &[witness]).await;
}
