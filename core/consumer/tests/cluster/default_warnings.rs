//! The warnings about a close that loses a commit and about a mistyped group, which need no logging configuration.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, admin::Admin};
use cursus_embedded::{Cluster, Options};

use crate::common::*;
use crate::log::Log;

const INCOMPLETE: &str = "the shutdown was incomplete";
const SECOND: Option<Duration> = Some(Duration::from_secs(1));

/// Returns a consumer that has processed one record, and will commit it when it closes.
async fn with_uncommitted_record() -> (Cluster, Arc<Consumer>) {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = process_record(&cluster, "auto").await;
    (cluster, consumer)
}

async fn cooperative_cluster() -> Cluster {
    let options = Options { cooperative_groups: true, ..cluster_options(1) };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 1, 10).unwrap();
    cluster
}

async fn process_record(cluster: &Cluster, protocol: &str) -> Arc<Consumer> {
    let settings = [
        ("group_protocol", protocol.into()),
        ("enable_auto_commit", true.into()),
        ("auto_commit_interval_ms", 3_600_000u64.into()),
    ];
    let consumer = consumer_with(cluster, &settings);
    read(&consumer, &mut Seen::default(), 1).await;
    assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    consumer
}

#[tokio::test]
async fn a_close_warns_if_its_last_commit_is_refused() {
    for error in ["disk_full", "coordinator_not_available"] {
        let log = Log::capture();
        let (cluster, consumer) = with_uncommitted_record().await;
        cluster.fail_next("BATCH_COMMIT", 100_000, error).unwrap();
        consumer.close(SECOND).await;
        let warning = format!("{INCOMPLETE}. The first operation left unfinished: committing t-0 at 1");
        assert_eq!(log.count(&warning), 1, "{error}: {:?}", consumer.statistics().given_up);
    }
}

#[tokio::test]
async fn a_close_warns_if_its_last_commit_gets_no_answer() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    let _hold = cluster.hold("BATCH_COMMIT");
    consumer.close(Some(SHORT_TIMEOUT)).await;
    assert_eq!(log.count(INCOMPLETE), 1);
}

#[tokio::test]
async fn a_close_warns_if_its_member_has_expired() {
    for protocol in ["classic", "cooperative", "multi_topic"] {
        let log = Log::capture();
        let cluster = cooperative_cluster().await;
        let consumer = process_record(&cluster, protocol).await;
        let member = consumer.statistics().member.unwrap();
        let commit = cluster.hold("BATCH_COMMIT");
        tokio::join!(closed(&consumer), async {
            commit.reached().await;
            cluster.expire_member("g", &member).unwrap();
            commit.release();
        });
        assert!(cluster.committed("g", "t").is_empty(), "{protocol}");
        assert_eq!(consumer.statistics().given_up, ["committing t-0 at 1: a rebalance came first"], "{protocol}");
        assert_eq!(log.count(INCOMPLETE), 1, "{protocol}");
    }
}

#[tokio::test]
async fn a_close_warns_if_a_heartbeat_finds_its_member_expired_while_it_commits() {
    for protocol in ["classic", "cooperative", "multi_topic"] {
        let log = Log::capture();
        let cluster = cooperative_cluster().await;
        let consumer = process_record(&cluster, protocol).await;
        let member = consumer.statistics().member;
        let commit = cluster.hold("BATCH_COMMIT");
        tokio::join!(closed(&consumer), async {
            commit.reached().await;
            cluster.expire_member("g", member.as_ref().unwrap()).unwrap();
            wait_until(protocol, &consumer, |consumer| consumer.statistics().member != member).await;
            commit.release();
        });
        assert!(cluster.committed("g", "t").is_empty(), "{protocol}");
        assert_eq!(consumer.statistics().given_up, ["committing t-0 at 1: a rebalance came first"], "{protocol}");
        assert_eq!(log.count(INCOMPLETE), 1, "{protocol}");
    }
}

#[tokio::test]
async fn a_close_warns_if_its_member_has_expired_and_is_joining_again() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    let join = cluster.hold("JOIN_GROUP");
    cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
    within_timeout("the join", join.reached()).await;
    consumer.close(SECOND).await;
    assert_eq!(log.count("left unfinished: committing t-0 at 1: a rebalance came first"), 1);
}

#[tokio::test]
async fn a_close_warns_if_its_cooperative_member_no_longer_owns_the_partition() {
    let log = Log::capture();
    let cluster = cooperative_cluster().await;
    let consumer = process_record(&cluster, "cooperative").await;
    cluster.fail_next("BATCH_COMMIT", 1, "NOT_OWNER").unwrap();
    closed(&consumer).await;
    assert_eq!(consumer.statistics().given_up, ["committing t-0 at 1: a rebalance came first"]);
    assert_eq!(log.count(INCOMPLETE), 1);
}

#[tokio::test]
async fn a_close_whose_commit_succeeds_after_a_rebalance_is_silent() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    cluster.fail_next("BATCH_COMMIT", 100_000, "NOT_OWNER").unwrap();
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t")[&0], 1);
    assert_eq!(log.count(INCOMPLETE), 0);
}

#[tokio::test]
async fn a_close_that_only_fails_to_leave_is_silent() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    cluster.fail_next("LEAVE_GROUP", 100_000, "disk_full").unwrap();
    closed(&consumer).await;
    assert_eq!(cluster.committed("g", "t")[&0], 1);
    assert_eq!(log.count(INCOMPLETE), 0);
}

#[tokio::test]
async fn a_close_without_time_to_commit_is_silent() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    let _hold = cluster.hold("BATCH_COMMIT");
    consumer.close(Some(Duration::ZERO)).await;
    assert_eq!((log.count("close abandoned committing"), log.count(INCOMPLETE)), (1, 0));
}

#[tokio::test]
async fn a_close_after_the_cluster_has_stopped_is_silent() {
    let log = Log::capture();
    let (cluster, consumer) = with_uncommitted_record().await;
    cluster.kill_broker(0).await.unwrap();
    consumer.close(SECOND).await;
    assert_eq!((log.count("close abandoned committing"), log.count(INCOMPLETE)), (1, 0));
}

#[tokio::test]
async fn a_group_with_a_slip_gets_one_warning_and_keeps_its_name() {
    let cluster = cluster_with(1, 1, 0).await;
    for name in ["“billing”", "billing\u{200b}"] {
        let log = Log::capture();
        let consumer = consumer_with(&cluster, &[("group_id", name.into())]);
        started(&consumer).await;
        assert_eq!(cluster.group(name).unwrap().members.len(), 1);
        closed(&consumer).await;
        assert_eq!(log.count(&format!("group_id={name:?}")), 1);
        assert_eq!(log.count("cursus_consumer::stalled"), 1);
    }
}

#[tokio::test]
async fn an_existing_group_with_a_placeholder_in_its_name_resumes_silently_if_it_is_required() {
    for (version, name) in [(V1, "billing-$(STAGE)"), (V2, "billing-$(STAGE)"), (V1, "-"), (V2, "-")] {
        let cluster = cluster_on(version, 1, 1, 10).await;
        let admin = Admin::new(settings(&cluster, &[]), Environment::current(), TIMEOUT);
        admin.create_group(name, "t", &[(0, 7)].into()).await.unwrap();
        // Its offset must not affect the group `-`.
        let other = consumer_with(&cluster, &[("group_id", "default-group".into())]);
        read(&other, &mut Seen::default(), 10).await;
        other.commit(&polled(&other), Some(TIMEOUT)).await.unwrap();
        closed(&other).await;

        let log = Log::capture();
        let consumer = consumer_with(&cluster, &[("group_id", name.into()), ("require_existing_group", true.into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 3).await;
        assert_eq!(seen.0[&tp(0)], [7, 8, 9]);
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        closed(&consumer).await;
        assert_eq!((cluster.committed(name, "t")[&0], log.count("cursus_consumer::stalled")), (10, 0));
    }
}
