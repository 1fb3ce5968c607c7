//! The `auto_offset_reset` policies, for partitions without a committed offset and for positions out of range.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::*;
use crate::control::alone;
use crate::log::Log;
use cursus_consumer::Commit;
use cursus_embedded::{Cluster, Options};

const RESET: &str = "auto_offset_reset";

fn offsets(seen: &Seen, partition: u32) -> Vec<u64> {
    seen.0.get(&tp(partition)).cloned().unwrap_or_default()
}

#[tokio::test]
async fn earliest_queries_the_log_start_offset_before_the_first_fetch() {
    let cluster = cluster_with(3, 3, 300).await;
    cluster.delete_records("t", 1, 60).unwrap();
    let consumer = consumer(&cluster);
    started(&consumer).await;
    assert_eq!(consumer.position(&tp(1)), Some(60));
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 240).await;
    seen.assert_exactly_in_order();
    let statistics = consumer.statistics();
    assert_eq!((statistics.skipped_offsets, statistics.last_error), (0, None), "no out-of-range fetch is needed");
    closed(&consumer).await;
}

#[tokio::test]
async fn latest_commits_the_end_offset_before_the_first_fetch() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 3, 300).await;
        let consumer = consumer_with(&cluster, &[(RESET, "latest".into())]);
        started(&consumer).await;
        assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 100), (1, 100), (2, 100)]));
        assert!(consumer.statistics().partitions.values().all(|partition| partition.committed == Some(100)));
        let requests = cluster.requests();
        let last_commit = requests.iter().rposition(|request| request.command.contains("COMMIT")).expect("a commit");
        let probe = |text: &str| text.contains(" batch=1") && text.starts_with("CONSUME");
        let reads = requests.iter().position(|request| request.command == fetch_command() && !probe(&request.text));
        assert!(reads.is_none_or(|first| last_commit < first), "committed before anything is read: {requests:#?}");
        cluster.fill("t", 30, 10).unwrap();
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 30).await;
        for partition in 0..3 {
            assert_eq!(offsets(&seen, partition), (100..110).collect::<Vec<_>>());
        }
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn latest_loses_no_records_written_during_a_handover() {
    for version in [V1, V2] {
        for written_before in [0, 40] {
            let cluster = cluster_on(version, 3, 1, written_before).await;
            let first = consumer_with(&cluster, &[(RESET, "latest".into())]);
            started(&first).await;
            let committed = (written_before > 0).then_some(written_before);
            assert_eq!(
                first.statistics().partitions[&tp(0)].committed,
                committed,
                "Wire v1 reports offset 0 as uncommitted"
            );
            // The first member closes without reading. The records written next must reach its successor.
            closed(&first).await;
            cluster.fill("t", 25, 10).unwrap();
            let second = consumer_with(&cluster, &[(RESET, "latest".into())]);
            let mut seen = Seen::default();
            read(&second, &mut seen, 25).await;
            assert_eq!(offsets(&seen, 0), (written_before..written_before + 25).collect::<Vec<_>>());
            closed(&second).await;
        }
    }
}

#[tokio::test]
async fn committed_zero_is_honoured_by_latest_and_error() {
    for version in [V1, V2] {
        for reset in ["latest", "error"] {
            let cluster = cluster_on(version, 1, 1, 50).await;
            let before = consumer(&cluster);
            started(&before).await;
            before.commit(Commit::Offsets(&BTreeMap::from([(tp(0), 0)])), Some(TIMEOUT)).await.unwrap();
            closed(&before).await;
            if cluster.committed("g", "t").is_empty() {
                panic!("the commit of offset 0 was not sent");
            }
            let consumer = consumer_with(&cluster, &[(RESET, reset.into())]);
            let mut seen = Seen::default();
            read(&consumer, &mut seen, 50).await;
            assert_eq!(offsets(&seen, 0), (0..50).collect::<Vec<_>>(), "{reset}");
            closed(&consumer).await;
        }
    }
}

#[tokio::test]
async fn latest_resumes_at_the_committed_offset() {
    let cluster = cluster_with(1, 1, 100).await;
    let before = consumer_with(&cluster, &[("max_poll_records", 30u64.into())]);
    let batch = within_timeout("records", before.poll(None)).await.unwrap();
    before.commit(&batch, Some(TIMEOUT)).await.unwrap();
    closed(&before).await;
    let consumer = consumer_with(&cluster, &[(RESET, "latest".into())]);
    let mut seen = Seen::default();
    let left = 100 - batch.len() as u64;
    read(&consumer, &mut seen, left).await;
    assert_eq!(offsets(&seen, 0), (batch.len() as u64..100).collect::<Vec<_>>());
    closed(&consumer).await;
}

#[tokio::test]
async fn records_returned_before_an_offset_reset_can_be_committed() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    let batch = consumer.poll(None).await.unwrap();
    overtake_by_retention(&cluster, &consumer).await;
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 10);
    closed(&consumer).await;
}

#[tokio::test]
async fn reading_continues_at_the_oldest_record_after_retention() {
    for (reset, isolation) in
        [("earliest", "read_committed"), ("earliest", "read_uncommitted"), ("latest", "read_committed")]
    {
        let cluster = cluster_with(1, 1, 100).await;
        let first = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
        let batch = within_timeout("records", first.poll(None)).await.unwrap();
        first.commit(&batch, Some(TIMEOUT)).await.unwrap();
        closed(&first).await;
        cluster.delete_records("t", 0, 60).unwrap();
        let consumer = consumer_with(&cluster, &[(RESET, reset.into()), ("read_isolation", isolation.into())]);
        started(&consumer).await;
        wait_until("the offset reset", &consumer, |c| c.statistics().partitions[&tp(0)].fetched >= 60).await;
        assert_eq!(cluster.committed("g", "t")[&0], batch.len() as u64, "the reset commits nothing");
        cluster.fill("t", 10, 10).unwrap();
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 50).await;
        assert_eq!(offsets(&seen, 0), (60..110).collect::<Vec<_>>(), "{reset} {isolation}");
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn latest_skips_only_the_deleted_records_if_retention_overtakes_a_running_consumer() {
    for version in [V1, V2] {
        for is_grouped in [true, false] {
            let log = Log::capture();
            let cluster = cluster_on(version, 1, 1, 10).await;
            let latest = [(RESET, "latest".into())];
            let consumer = if is_grouped { consumer_with(&cluster, &latest) } else { alone(&cluster, &latest) };
            if !is_grouped {
                consumer.assign([(tp(0), None)]).unwrap();
            }
            overtake_by_retention(&cluster, &consumer).await;
            let mut seen = Seen::default();
            read(&consumer, &mut seen, 20).await;
            assert_eq!(offsets(&seen, 0), (40..60).collect::<Vec<_>>(), "{version}, {is_grouped}");
            let statistics = consumer.statistics();
            assert_eq!((statistics.offset_gaps, statistics.lost_records), (1, 30));
            assert_eq!(log.count("30 unread offsets are skipped. Reading continues at offset 40"), 1);
            closed(&consumer).await;
        }
    }
}

#[tokio::test]
async fn a_position_beyond_the_end_is_reset_only_after_bounded_retries() {
    let cluster = cluster_with(1, 1, 100).await;
    let more = [("read_isolation", "read_uncommitted".into()), (RESET, "latest".into())];
    let consumer = consumer_with(&cluster, &more);
    started(&consumer).await;
    consumer.seek(&tp(0), 500).unwrap();
    wait_until("the offset reset", &consumer, |c| c.position(&tp(0)) == Some(0)).await;
    let refused = cluster.requests().iter().filter(|request| request.text.contains("offset=500")).count();
    assert!((5..10).contains(&refused), "{refused} attempts");
    cluster.fill("t", 10, 10).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 110).await;
    assert_eq!(offsets(&seen, 0), (0..110).collect::<Vec<_>>());
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_committed_offsets_from_a_lagging_broker_are_ignored() {
    // Only Wire v1 delays the visibility of a commit.
    let options = Options {
        brokers: 3,
        session_timeout: Duration::from_secs(60),
        coordinator_commit_lag: Duration::from_millis(100),
        ..Options::default()
    };
    let cluster = Cluster::start(Options { wire_version: V1, ..options }).await.unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.fill("t", 200, 10).unwrap();
    let first = consumer(&cluster);
    let mut seen = Seen::default();
    read(&first, &mut seen, 200).await;
    first.commit(&polled(&first), Some(TIMEOUT)).await.unwrap();
    // A second member joins before the commit is visible, which makes the first fetch its offsets again.
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the rebalance", &first, |c| c.statistics().rebalances == 1 && c.assignment().len() == 1).await;
    let partition = first.assignment().pop().unwrap();
    assert_eq!(first.position(&partition), Some(100), "a stale offset would redeliver every record");
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_offset_probes_use_few_concurrent_connections() {
    // Only Wire v1 needs a fetch to tell a committed 0 from no commit.
    let cluster = cluster_on(V1, 1, 200, 400).await;
    let consumer = consumer_with(&cluster, &[(RESET, "latest".into()), ("mode", "polling".into())]);
    let most = std::cell::Cell::new(0);
    let watching = cluster.wait_for("a condition that only samples connections", |cluster| {
        most.set(most.get().max(cluster.connections(0)));
        false
    });
    tokio::select! {
        () = watching => {}
        () = started(&consumer) => {}
    }
    assert!(most.get() < 30, "{} connections at once", most.get());
    assert_eq!(cluster.committed("g", "t").len(), 200);
    closed(&consumer).await;
}

#[tokio::test]
async fn reset_error_accepts_an_empty_partition() {
    let cluster = cluster_with(1, 2, 0).await;
    let consumer = consumer_with(&cluster, &[(RESET, "error".into())]);
    started(&consumer).await;
    cluster.fill("t", 20, 10).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test]
async fn latest_resumes_a_deleted_committed_zero_at_the_log_start() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 100).await;
        let before = consumer(&cluster);
        started(&before).await;
        before.commit(Commit::Offsets(&BTreeMap::from([(tp(0), 0)])), Some(TIMEOUT)).await.unwrap();
        closed(&before).await;
        cluster.delete_records("t", 0, 60).unwrap();
        let consumer = consumer_with(&cluster, &[(RESET, "latest".into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 40).await;
        assert_eq!(offsets(&seen, 0), (60..100).collect::<Vec<_>>(), "retained records must not be skipped");
        let statistics = consumer.statistics();
        assert_eq!((statistics.offset_gaps, statistics.lost_records), (1, 60));
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn next_member_starts_at_a_commit_that_is_not_yet_visible() {
    // Only Wire v1 delays the visibility of a commit.
    for reset in ["latest", "error"] {
        let options = Options {
            brokers: 3,
            session_timeout: Duration::from_secs(60),
            coordinator_commit_lag: Duration::from_millis(190),
            ..Options::default()
        };
        let cluster = Cluster::start(Options { wire_version: V1, ..options }).await.unwrap();
        cluster.create_topic("t", 1).unwrap();
        cluster.fill("t", 100, 10).unwrap();
        let before = consumer_with(&cluster, &[("max_poll_records", 30u64.into())]);
        let batch = within_timeout("records", before.poll(None)).await.unwrap();
        before.commit(&batch, Some(TIMEOUT)).await.unwrap();
        closed(&before).await;
        let consumer = consumer_with(&cluster, &[(RESET, reset.into())]);
        started(&consumer).await;
        assert_eq!(consumer.position(&tp(0)), Some(batch.len() as u64), "{reset}");
        assert_eq!(consumer.statistics().last_error, None, "{reset}: no request was retried");
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn latest_does_not_rewind_during_a_coordinator_outage() {
    let cluster = cluster_with(1, 1, 100).await;
    cluster.fail_next("COMMIT_OFFSET", 1, "coordinator_not_available").unwrap();
    let consumer = consumer_with(&cluster, &[(RESET, "latest".into())]);
    started(&consumer).await;
    assert_eq!(consumer.position(&tp(0)), Some(100));
    closed(&consumer).await;
}

#[tokio::test]
async fn latest_does_not_mistake_a_concurrent_write_for_a_commit() {
    // Only Wire v1 needs a fetch to tell a committed 0 from no commit.
    let cluster = cluster_on(V1, 1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[(RESET, "latest".into())]);
    let hold = cluster.hold("CONSUME");
    consumer.start_nowait().unwrap();
    within_timeout("the probe", hold.reached()).await;
    cluster.fill("t", 1, 10).unwrap();
    hold.release();
    started(&consumer).await;
    assert_eq!(consumer.position(&tp(0)), Some(100));
    closed(&consumer).await;
}
