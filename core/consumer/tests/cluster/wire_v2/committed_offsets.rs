//! One request fetches the committed offsets of several partitions.

use std::collections::BTreeMap;

use cursus_consumer::{Commit, Consumer, ErrorKind};
use cursus_embedded::Cluster;

use super::proxy::editing;
use super::support::*;
use crate::common::*;

/// Commits these offsets through a member that then leaves.
async fn commit(cluster: &Cluster, protocol: &str, offsets: impl IntoIterator<Item = (u32, u64)>) {
    let offsets = BTreeMap::from_iter(offsets.into_iter().map(|(partition, offset)| (tp(partition), offset)));
    let member = consumer_with(cluster, &[("group_protocol", protocol.into())]);
    let total: u64 = cluster.end_offsets("t").values().sum();
    let committed: u64 = cluster.committed("g", "t").values().sum();
    read(&member, &mut Seen::default(), total - committed).await;
    within_timeout("the commit", member.commit(Commit::Offsets(&offsets), None)).await.unwrap();
    closed(&member).await;
}

/// The argument that names the partitions, in each FETCH_OFFSET after the first `skipped` that asks only for offsets.
fn lookups(cluster: &Cluster, skipped: usize) -> Vec<String> {
    let lines = requests(cluster, "FETCH_OFFSET");
    let lines = lines[skipped..].iter().filter(|line| !line.contains("include_epoch"));
    lines.flat_map(|line| line.split(' ')).filter(|word| word.starts_with("partition")).map(str::to_owned).collect()
}

/// Each partition's position and committed offset.
fn starts(consumer: &Consumer) -> Vec<(u64, Option<u64>)> {
    consumer.statistics().partitions.values().map(|partition| (partition.position, partition.committed)).collect()
}

#[tokio::test]
async fn an_assignment_takes_one_request() {
    for protocol in ["classic", "cooperative", "multi_topic"] {
        let cluster = start(cooperative_options(), 3, 30).await;
        commit(&cluster, protocol, [(0, 1), (1, 2), (2, 3)]).await;
        let before = received(&cluster, "FETCH_OFFSET");
        let consumer = consumer_with(&cluster, &[("group_protocol", protocol.into())]);
        started(&consumer).await;
        wait_until("the assignment", &consumer, has(3)).await;
        assert_eq!(starts(&consumer), [(1, Some(1)), (2, Some(2)), (3, Some(3))], "{protocol}");
        assert_eq!(lookups(&cluster, before), ["partitions=0,1,2"], "{protocol}");
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_long_list_is_split_at_the_limit() {
    let cluster = start(options(), 1_030, 1_030).await;
    commit(&cluster, "classic", (0..1_030).map(|partition| (partition, 1))).await;
    let before = received(&cluster, "FETCH_OFFSET");
    let consumer = consumer(&cluster);
    started(&consumer).await;
    assert_eq!(starts(&consumer), [(1, Some(1)); 1_030]);
    // The cluster records only the start of a long request.
    let lists = lookups(&cluster, before);
    let firsts = Vec::from_iter(lists.iter().filter_map(|list| list.split(',').next()));
    assert_eq!(firsts, ["partitions=0", "partitions=1024"]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_committed_zero_differs_from_no_commit() {
    for (reset, uncommitted) in [("earliest", (0, None)), ("latest", (10, Some(10)))] {
        let cluster = start(options(), 3, 30).await;
        commit(&cluster, "classic", [(0, 4), (1, 0)]).await;
        let before = received(&cluster, "FETCH_OFFSET");
        let consumer = consumer_with(&cluster, &[("auto_offset_reset", reset.into())]);
        started(&consumer).await;
        assert_eq!(starts(&consumer), [(4, Some(4)), (0, Some(0)), uncommitted], "{reset}");
        let asked = lookups(&cluster, before);
        assert_eq!(asked.iter().filter(|word| *word == "partition=1" || *word == "partition=2").count(), 2);

        let group = within_timeout("the group", consumer.describe_group(None)).await.unwrap();
        let committed = Vec::from_iter(group.partitions.values().map(|partition| partition.committed));
        assert_eq!(committed, [Some(4), Some(0), uncommitted.1], "{reset}");
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn the_policy_error_accepts_a_committed_zero_and_refuses_no_commit() {
    let cluster = start(options(), 2, 20).await;
    let strict = [("auto_offset_reset", "error".into())];
    commit(&cluster, "classic", [(0, 4)]).await;
    assert_fatal(&consumer_with(&cluster, &strict), ErrorKind::OffsetGap, "nothing is committed for t-1").await;

    commit(&cluster, "classic", [(1, 0)]).await;
    let consumer = consumer_with(&cluster, &strict);
    started(&consumer).await;
    assert_eq!(starts(&consumer), [(4, Some(4)), (0, Some(0))]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn retention_loses_records_only_after_a_committed_zero() {
    let cluster = start(options(), 2, 20).await;
    commit(&cluster, "classic", [(0, 0)]).await;
    cluster.delete_records("t", 0, 3).unwrap();
    cluster.delete_records("t", 1, 5).unwrap();
    let consumer = consumer(&cluster);
    started(&consumer).await;
    assert_eq!(starts(&consumer), [(3, Some(0)), (5, None)]);
    assert_eq!(consumer.statistics().lost_records, 3);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_job_does_not_ask_about_zeros_for_its_end_offsets() {
    let cluster = start(options(), 2, 20).await;
    commit(&cluster, "classic", [(0, 4)]).await;
    let before = received(&cluster, "FETCH_OFFSET");
    let job = consumer_with(&cluster, &[("stop_at_end", true.into())]);
    started(&job).await;
    assert_eq!(lookups(&cluster, before), ["partitions=0,1", "partitions=0,1", "partition=1"]);
    finish(&cluster, &[job]).await;
}

#[tokio::test]
async fn a_refused_list_is_no_failure_and_only_an_early_broker_gets_no_other() {
    for (error, next) in [("missing_partition", 2), ("unstable_offset_commit", 1)] {
        let cluster = start(options(), 2, 20).await;
        commit(&cluster, "classic", [(0, 4), (1, 5)]).await;
        cluster.fail_next("FETCH_OFFSET", 1, error).unwrap();
        let consumer = consumer(&cluster);
        started(&consumer).await;
        assert_eq!(starts(&consumer), [(4, Some(4)), (5, Some(5))], "{error}");
        assert_eq!(consumer.statistics().last_error, None);

        let before = received(&cluster, "FETCH_OFFSET");
        within_timeout("the group", consumer.describe_group(None)).await.unwrap();
        assert_eq!(lookups(&cluster, before).len(), next, "{error}");
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_partition_that_the_reply_lacks_is_asked_for_again() {
    let cluster = start(options(), 2, 20).await;
    commit(&cluster, "classic", [(0, 4), (1, 5)]).await;
    let brokers = editing(&cluster, &["FETCH_OFFSET"], |text| text.replace("P1:5", "P7:9")).await;
    let consumer = consumer_with(&cluster, &[brokers]);
    started(&consumer).await;
    assert_eq!(starts(&consumer), [(4, Some(4)), (5, Some(5))]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_wire_v1_broker_gets_no_list() {
    let cluster = cluster_on(V1, 1, 2, 20).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    assert_eq!(lookups(&cluster, 0), ["partition=0", "partition=1"]);
    finish(&cluster, &[consumer]).await;
}
