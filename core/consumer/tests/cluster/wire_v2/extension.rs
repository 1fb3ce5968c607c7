//! Classic groups take on the partitions that their topic gains.

use std::sync::Arc;

use cursus_consumer::{Consumer, Environment, Value, admin::Admin};
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;
use crate::log::Log;

const CURE: &str = "start a consumer of this library";
const REPLAY: &str = "--group g --replay g-2";

fn member(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    consumer_with(cluster, &[&[("metadata_refresh_ms", 100u64.into())], more].concat())
}

/// Adds a partition with 20 records to `t`.
fn grow(cluster: &Cluster) {
    let count = cluster.end_offsets("t").len() as u32;
    cluster.create_topic("t", count + 1).unwrap();
    cluster.produce("t", count, [("", "added"); 20]).unwrap();
}

/// Returns a cluster whose group `g` has begun at the end of two partitions, and is stopped.
async fn stopped_group() -> Cluster {
    let cluster = start(options(), 2, 10).await;
    let founder = member(&cluster, &[("auto_offset_reset", "latest".into())]);
    started(&founder).await;
    closed(&founder).await;
    cluster.clear_requests();
    cluster
}

/// Adds a member that never leaves, and returns its id.
async fn join_foreign_member(cluster: &Cluster) -> String {
    send(cluster, "JOIN_GROUP topic=t group=g member=foreign").await;
    cluster.group("g").unwrap().members.into_keys().find(|id| id.starts_with("foreign")).unwrap()
}

async fn wait_for_warning(consumer: &Consumer, text: &str) {
    let has_warned = |it: &Consumer| it.statistics().last_error.is_some_and(|error| error.contains(text));
    wait_until("the warning", consumer, has_warned).await;
}

async fn check(cluster: &Cluster) -> String {
    let admin = Admin::new(settings(cluster, &[]), Environment::current(), TIMEOUT);
    admin.unread_partitions(&["t"], None).await.unwrap().remove(0).1
}

async fn drain(job: &Consumer) -> u64 {
    let mut records = job.records();
    let mut count = 0;
    while let Some(record) = within_timeout("a record or the end", records.next()).await.unwrap() {
        job.ack(&record).unwrap();
        count += 1;
    }
    count
}

#[tokio::test]
async fn a_stopped_group_is_extended_before_the_join() {
    for reset in ["earliest", "latest", "error"] {
        let cluster = stopped_group().await;
        grow(&cluster);
        assert!(check(&cluster).await.contains(CURE));
        let consumer = member(&cluster, &[("auto_offset_reset", reset.into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 20).await;
        assert_eq!(seen.0, [(tp(2), Vec::from_iter(0..20))].into());
        assert_eq!((received(&cluster, "REGISTER_GROUP"), received(&cluster, "JOIN_GROUP")), (1, 1));
        assert_eq!(consumer.statistics().last_error, None);
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn latest_reads_the_added_partition_of_a_group_that_someone_else_extended() {
    let cluster = stopped_group().await;
    grow(&cluster);
    send(&cluster, "REGISTER_GROUP topic=t group=g").await;
    let consumer = member(&cluster, &[("auto_offset_reset", "latest".into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    assert_eq!(seen.0, [(tp(2), Vec::from_iter(0..20))].into());
    assert_eq!(received(&cluster, "REGISTER_GROUP"), 1);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn running_members_step_aside_and_read_the_added_partitions() {
    let log = Log::capture();
    let cluster = stopped_group().await;
    // Only one member refreshes its metadata. The third has no partition, and must leave too.
    let members = [member(&cluster, &[]), consumer(&cluster), consumer(&cluster)];
    for consumer in &members {
        started(consumer).await;
    }
    grow(&cluster);
    for consumer in &members {
        wait_until("a share", consumer, |it| has(1)(it) && received(&cluster, "REGISTER_GROUP") > 0).await;
    }
    let owner = || members.iter().find(|it| it.assignment().contains(&tp(2)));
    wait_until("an owner", &members[0], |_| members.iter().all(|it| has(1)(it)) && owner().is_some()).await;
    read(owner().unwrap(), &mut Seen::default(), 20).await;
    assert_eq!((received(&cluster, "JOIN_GROUP"), log.count("assigns only")), (6, 0));
    finish(&cluster, &members).await;
}

#[tokio::test]
async fn a_member_commits_its_finished_records_before_it_steps_aside() {
    step_aside_with_finished_records(async |_| ()).await;
}

#[tokio::test]
async fn it_commits_them_too_if_it_has_not_yet_noticed_that_another_member_has_left() {
    step_aside_with_finished_records(async |cluster| {
        let other = join_foreign_member(cluster).await;
        cluster.expire_member("g", &other).unwrap();
    })
    .await;
}

async fn step_aside_with_finished_records(before_growth: impl AsyncFn(&Cluster)) {
    let cluster = start(options(), 1, 10).await;
    let settings = [
        ("heartbeat_interval_ms", 3_000u64.into()),
        ("enable_auto_commit", Value::Unset),
        ("commit_mode", "ack".into()),
        ("auto_commit_interval_ms", 600_000u64.into()),
    ];
    let consumer = member(&cluster, &settings);
    fetched(&cluster, &consumer).await;
    let batch = within_timeout("the records", consumer.poll(None)).await.unwrap();
    consumer.ack_batch(&batch).unwrap();
    before_growth(&cluster).await;
    grow(&cluster);
    wait_until("both partitions", &consumer, has(2)).await;
    assert_eq!(cluster.committed("g", "t"), [(0, 10)].into());
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_foreign_member_costs_one_pause_and_delays_the_extension_until_it_is_gone() {
    let cluster = stopped_group().await;
    let foreign = join_foreign_member(&cluster).await;
    let consumer = member(&cluster, &[]);
    started(&consumer).await;
    grow(&cluster);
    wait_for_warning(&consumer, CURE).await;
    assert!(check(&cluster).await.contains(CURE));
    wait_for_requests(&cluster, "GROUP_STATUS", received(&cluster, "GROUP_STATUS") + 3).await;
    assert_eq!((received(&cluster, "LEAVE_GROUP"), received(&cluster, "REGISTER_GROUP")), (1, 0));
    assert!(consumer.health().ready);

    cluster.expire_member("g", &foreign).unwrap();
    wait_until("all partitions", &consumer, has(3)).await;
    wait_until("the warning's end", &consumer, |it| it.statistics().failing_seconds.is_none()).await;
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_close_ends_the_wait_for_the_other_members() {
    let cluster = stopped_group().await;
    join_foreign_member(&cluster).await;
    // The wait would outlast the test's timeout.
    let slow = [("heartbeat_interval_ms", 20_000u64.into()), ("expected_session_timeout_ms", 60_000u64.into())];
    let consumer = member(&cluster, &slow);
    started(&consumer).await;
    grow(&cluster);
    wait_for_requests(&cluster, "LEAVE_GROUP", 1).await;
    wait_for_requests(&cluster, "GROUP_STATUS", received(&cluster, "GROUP_STATUS") + 2).await;
    closed(&consumer).await;
    assert_eq!((cluster.group("g").unwrap().members.len(), received(&cluster, "JOIN_GROUP")), (1, 2));
    assert!(consumer.statistics().given_up.is_empty());
    cluster.stop().await;
}

#[tokio::test]
async fn a_broker_that_cannot_extend_a_group_costs_no_pause() {
    let cluster = stopped_group().await;
    grow(&cluster);
    let refusal = "register_group_failed reason=\"partition count mismatch (existing: 2, requested: 3)\"";
    cluster.fail_next("REGISTER_GROUP", usize::MAX, refusal).unwrap();
    let consumer = member(&cluster, &[]);
    started(&consumer).await;
    wait_for_warning(&consumer, REPLAY).await;
    assert_eq!((consumer.assignment().len(), received(&cluster, "LEAVE_GROUP")), (2, 0));
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_job_extends_its_group_only_before_it_joins() {
    let log = Log::capture();
    let cluster = stopped_group().await;
    let settings = [("stop_at_end", true.into()), ("enable_auto_commit", Value::Unset)];
    let first = member(&cluster, &settings);
    started(&first).await;
    grow(&cluster);
    wait_for_warning(&first, CURE).await;
    assert_eq!((drain(&first).await, first.reached_end(), log.count("the job ends without t-2")), (0, false, 1));

    let second = member(&cluster, &settings);
    assert_eq!((drain(&second).await, second.reached_end()), (20, true));
    cluster.stop().await;
}
