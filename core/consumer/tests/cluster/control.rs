//! Seek, pause, acknowledgements, queries, the poll interval and manual assignment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, Environment, ErrorKind, Rebalance, Settings, State, Value};

fn offsets(seen: &Seen, partition: u32) -> Vec<u64> {
    seen.0.get(&tp(partition)).cloned().unwrap_or_default()
}

// Seek

#[tokio::test]
async fn a_seek_discards_only_the_buffered_records_of_its_partition() {
    let cluster = cluster_with(1, 2, 200).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
    fetched(&cluster, &consumer).await;
    consumer.seek(&tp(0), 50).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 150).await;
    assert_eq!(offsets(&seen, 0), (50..100).collect::<Vec<_>>());
    assert_eq!(offsets(&seen, 1), (0..100).collect::<Vec<_>>());
    closed(&consumer).await;
}

#[tokio::test]
async fn seek_needs_an_assignment_and_is_reset_by_a_rebalance() {
    let cluster = cluster_with(1, 2, 100).await;
    let first = consumer(&cluster);
    for refused in [first.seek(&tp(0), 0), first.pause(&[tp(0)]), first.resume(&[tp(0)])] {
        let error = refused.expect_err("nothing is assigned yet");
        assert_eq!(error.kind(), ErrorKind::InvalidState);
        assert!(error.to_string().contains("t-0"), "{error}");
    }
    started(&first).await;
    first.seek(&tp(0), 30).unwrap();
    first.pause(&[tp(0)]).unwrap();
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the rebalance", &first, |c| c.state() == State::Running && c.assignment().len() == 1).await;
    let kept = first.assignment().pop().unwrap();
    assert_eq!(
        (first.position(&kept), first.paused()),
        (Some(0), vec![]),
        "the position is reset to the committed offset"
    );
    let lost = tp(1 - kept.partition);
    assert_eq!(first.seek(&lost, 0).expect_err("another member owns it").kind(), ErrorKind::Rebalancing);
    assert_eq!(first.poll(None).await.expect_err("reported once").kind(), ErrorKind::Rebalancing);
    assert_eq!(first.seek(&lost, 0).expect_err("another member owns it").kind(), ErrorKind::InvalidState);
    closed(&first).await;
    assert_eq!(first.seek(&kept, 0).expect_err("closed").kind(), ErrorKind::Closed);
    closed(&second).await;
}

#[tokio::test]
async fn seek_is_honoured_below_an_unconfirmed_committed_offset() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 1, 1, 20).await;
        let consumer = consumer(&cluster);
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        // The commit is applied but its reply is lost, so the consumer's committed offset is stale.
        cluster.lose_reply("BATCH_COMMIT", 1).unwrap();
        let hold = cluster.hold("JOIN_GROUP");
        let commit = consumer.commit_async((&batch).into(), Some(SHORT_TIMEOUT)).unwrap();
        assert_eq!(
            expire_after(&cluster, "BATCH_COMMIT", 1, commit).await.expect_err("unanswered").kind(),
            ErrorKind::CommitOutcomeUnknown
        );
        assert_eq!(cluster.committed("g", "t")[&0], batch.len() as u64);
        drop(hold);
        consumer.seek(&tp(0), 0).unwrap();
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 20).await;
        assert_eq!(offsets(&seen, 0), (0..20).collect::<Vec<_>>());
        closed(&consumer).await;
    }
}

// Pause

#[tokio::test]
async fn a_paused_partition_returns_no_records_and_the_member_stays_in_the_group() {
    let cluster = cluster_with(1, 2, 200).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    consumer.pause(&[tp(0)]).unwrap();
    assert_eq!(consumer.paused(), [tp(0)]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    assert_eq!((offsets(&seen, 0).len(), offsets(&seen, 1).len()), (0, 100));
    assert!(consumer.poll(Some(Duration::from_millis(30))).await.unwrap().is_empty());
    let heartbeats = received(&cluster, "HEARTBEAT");
    within_timeout("heartbeats", cluster.wait_for("more", |c| received(c, "HEARTBEAT") > heartbeats + 2)).await;
    consumer.resume(&[tp(0)]).unwrap();
    read(&consumer, &mut seen, 200).await;
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_partition_with_a_full_buffer_does_not_starve_others() {
    let cluster = cluster_with(1, 2, 0).await;
    for partition in 0..2 {
        cluster.produce("t", partition, (0..400).map(|i| (i.to_string(), vec![0; 1_000]))).unwrap();
    }
    let small = [("max_buffered_bytes", 50_000u64.into()), ("max_poll_records", 10u64.into())];
    let consumer = consumer_with(&cluster, &small);
    started(&consumer).await;
    wait_until("something", &consumer, |c| c.statistics().buffered_bytes > 0).await;
    let buffered = |c: &Consumer, p: u32| c.statistics().partitions[&tp(p)].buffered_bytes > 0;
    let (paused, other) = if buffered(&consumer, 0) { (0, 1) } else { (1, 0) };
    consumer.pause(&[tp(paused)]).unwrap();
    let mut seen = Seen::default();
    within_timeout("all records of the other partition", async {
        while offsets(&seen, other).len() < 400 {
            seen.add(&consumer.poll(Some(TIMEOUT)).await.unwrap());
        }
    })
    .await;
    assert!(offsets(&seen, paused).is_empty());
    consumer.resume(&[tp(paused)]).unwrap();
    read(&consumer, &mut seen, 800).await;
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

// Acknowledgements

// Queries

#[tokio::test]
async fn offsets_lag_and_subscription_can_be_queried() {
    let cluster = cluster_with(3, 3, 300).await;
    cluster.delete_records("t", 1, 40).unwrap();
    let consumer = consumer_with(&cluster, &[("max_poll_records", 10u64.into())]);
    assert_eq!(consumer.subscription(), ["t"]);
    started(&consumer).await;
    let asked = [tp(0), tp(1), tp(7)];
    let begins = consumer.begin_offsets(&asked, Some(TIMEOUT)).await.unwrap();
    assert_eq!(begins, BTreeMap::from([(tp(0), 0), (tp(1), 40)]), "unknown partitions are omitted");
    let ends = consumer.end_offsets(&asked, Some(TIMEOUT)).await.unwrap();
    assert_eq!(ends, BTreeMap::from([(tp(0), 100), (tp(1), 100)]));
    let lag = consumer.lag(Some(TIMEOUT)).await.unwrap();
    assert_eq!(lag, BTreeMap::from([(tp(0), 100), (tp(1), 60), (tp(2), 100)]));
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 260).await;
    assert!(consumer.lag(Some(TIMEOUT)).await.unwrap().values().all(|lag| *lag == 0));
    let other = cursus_consumer::TopicPartition::new(cursus_consumer::Topic::new("u").unwrap(), 0);
    assert_eq!(consumer.end_offsets(&[other], None).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    for broker in 0..3 {
        cluster.kill_broker(broker).await.unwrap();
    }
    let late = consumer.lag(Some(Duration::from_millis(50))).await.expect_err("the broker is down");
    assert_eq!(late.kind(), ErrorKind::TimedOut, "{late}");
    closed(&consumer).await;
}

#[tokio::test]
async fn a_group_is_described_with_members_owners_and_lag() {
    let cluster = cluster_with(3, 3, 300).await;
    let first = consumer_with(&cluster, &[("consumer_id", "one".into())]);
    let mut seen = Seen::default();
    read(&first, &mut seen, 300).await;
    first.commit(&polled(&first), Some(TIMEOUT)).await.unwrap();
    cluster.fill("t", 30, 10).unwrap();
    let group = first.describe_group(Some(TIMEOUT)).await.unwrap();
    assert_eq!((group.group.as_str(), group.topic.as_str(), group.state.as_str()), ("g", "t", "Stable"));
    assert_eq!(Some(group.generation), first.statistics().generation);
    let [member] = &group.members[..] else { panic!("{group:?}") };
    assert_eq!(Some(&member.member), first.statistics().member.as_ref());
    assert_eq!(member.partitions, [tp(0), tp(1), tp(2)]);
    for (partition, reported) in &group.partitions {
        assert_eq!(
            (reported.committed, reported.lag, &reported.member),
            (Some(100), Some(10), &first.statistics().member),
            "{partition}"
        );
    }
    closed(&first).await;
}

#[tokio::test]
async fn listener_receives_all_assignment_changes_in_order() {
    let cluster = cluster_with(1, 2, 20).await;
    let first = consumer(&cluster);
    first.driver().listen();
    let next = async |what: &str| {
        within_timeout(what, async {
            loop {
                let changed = first.driver().changed();
                match first.driver().next_rebalance() {
                    Some(event) => break event.done(),
                    None => changed.await,
                }
            }
        })
        .await
    };
    first.start_nowait().unwrap();
    assert_eq!(next("the first assignment").await, Rebalance::Assigned(vec![tp(0), tp(1)]));
    let second = consumer(&cluster);
    started(&second).await;
    assert_eq!(next("the revocation").await, Rebalance::Revoked(vec![tp(0), tp(1)]));
    wait_until("another assignment", &first, |first| first.state() == State::Running).await;
    assert!(first.driver().next_rebalance().is_none(), "a poll must report the rebalance first");
    assert_eq!(first.poll(None).await.expect_err("reported once").kind(), ErrorKind::Rebalancing);
    let Rebalance::Assigned(kept) = next("the new assignment").await else { panic!("revoked twice") };
    assert_eq!(kept.len(), 1);
    closed(&first).await;
    assert_eq!(next("close").await, Rebalance::Revoked(kept));
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_seeks_open_a_bounded_number_of_connections() {
    let cluster = cluster_with(1, 1, 200).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    for _ in 0..50_000 {
        consumer.seek(&tp(0), 100).unwrap();
    }
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    assert_eq!(batch.view(0).map(|record| record.offset()), Some(100));
    closed(&consumer).await;
    assert!(received(&cluster, "NEGOTIATE") < 2_000, "too many connections were opened");
}

// Spare members

#[tokio::test]
async fn a_spare_member_idles_without_an_error_and_takes_over() {
    let cluster = cluster_with(1, 1, 20).await;
    let (first, second) = (consumer(&cluster), consumer(&cluster));
    started(&first).await;
    started(&second).await;
    wait_until("one member to have no partition", &first, |first| {
        first.assignment().len() + second.assignment().len() == 1
    })
    .await;
    let (owner, spare) = if first.assignment().is_empty() { (second, first) } else { (first, second) };
    // It may have owned the partition until the other joined.
    match spare.poll(Some(Duration::from_millis(20))).await {
        Ok(batch) => assert!(batch.is_empty()),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing),
    }
    wait_until("the spare member to be idle without errors", &spare, |spare| {
        spare.state() == State::Running && spare.statistics().failing_seconds.is_none()
    })
    .await;
    closed(&owner).await;
    let mut seen = Seen::default();
    read(&spare, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    closed(&spare).await;
}

// Poll interval

#[tokio::test]
async fn poll_timeout_leaves_the_group_reports_once_and_rejoins() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
    skip_time(SHORT_TIMEOUT).await;
    within_timeout(
        "the member to leave",
        cluster.wait_for("no member", |c| c.group("g").is_some_and(|g| g.members.is_empty())),
    )
    .await;
    assert_eq!(consumer.commit(&batch, None).await.expect_err("stale").kind(), ErrorKind::Rebalancing);
    let error = consumer.poll(Some(Duration::ZERO)).await.expect_err("reported once");
    assert_eq!((error.kind(), error.stale()), (ErrorKind::MaxPollInterval, &[tp(0)][..]));
    assert!(error.to_string().contains(&format!("max_poll_interval_ms={SHORT_TIMEOUT_MS}")), "{error}");
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    assert_eq!(offsets(&seen, 0), (0..20).collect::<Vec<_>>(), "uncommitted records are redelivered");
    closed(&consumer).await;
}

#[tokio::test]
async fn a_waiting_poll_and_slow_processing_within_the_poll_interval_keep_the_membership() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    started(&consumer).await;
    let member = consumer.statistics().member;
    let longer = SHORT_TIMEOUT * 3 / 2;
    assert!(consumer.poll(Some(longer)).await.unwrap().is_empty(), "an open poll never expires");
    let waiting = tokio::time::timeout(longer, consumer.records().next()).await;
    assert!(waiting.is_err(), "a waiting iterator never expires");
    cluster.fill("t", 1, 10).unwrap();
    assert_eq!(within_timeout("the record", consumer.poll(None)).await.unwrap().len(), 1);
    assert_eq!((consumer.statistics().member, consumer.statistics().rebalances), (member, 0));
    closed(&consumer).await;
}

#[tokio::test]
async fn start_after_a_poll_timeout_reports_it_and_rejoins() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    started(&consumer).await;
    skip_time(SHORT_TIMEOUT).await;
    within_timeout(
        "the member to leave",
        cluster.wait_for("no member", |c| c.group("g").is_some_and(|g| g.members.is_empty())),
    )
    .await;
    wait_until("the statistics to be updated", &consumer, |c| {
        let statistics = c.statistics();
        statistics.failing_seconds.is_some()
            && statistics.last_error.is_some_and(|e| e.contains("max_poll_interval_ms"))
    })
    .await;
    let error = consumer.start(Some(TIMEOUT)).await.expect_err("reported once");
    assert_eq!(error.kind(), ErrorKind::MaxPollInterval);
    started(&consumer).await;
    assert_eq!(consumer.statistics().failing_seconds, None);
    closed(&consumer).await;
}

#[tokio::test]
async fn poll_timeout_commits_processed_records_before_leaving() {
    let cluster = cluster_with(1, 2, 40).await;
    let consumer = consumer_with(
        &cluster,
        &[
            ("max_poll_interval_ms", 3_000u64.into()),
            ("enable_auto_commit", true.into()),
            ("auto_commit_interval_ms", 3_600_000u64.into()),
            ("max_poll_records", 10u64.into()),
        ],
    );
    fetched(&cluster, &consumer).await;
    for _ in 0..3 {
        within_timeout("records", consumer.poll(None)).await.unwrap();
    }
    within_timeout(
        "the member to leave",
        cluster.wait_for("no member", |c| c.group("g").is_some_and(|g| g.members.is_empty())),
    )
    .await;
    assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), 20, "the third batch is not marked as processed");
    closed(&consumer).await;
}

#[tokio::test]
async fn close_completes_after_a_poll_timeout() {
    let cluster = cluster_with(1, 1, 20).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    started(&consumer).await;
    skip_time(SHORT_TIMEOUT).await;
    within_timeout(
        "the member to leave",
        cluster.wait_for("no member", |c| c.group("g").is_some_and(|g| g.members.is_empty())),
    )
    .await;
    closed(&consumer).await;
    assert!(consumer.statistics().given_up.is_empty());
}

// Manual assignment

pub(crate) fn alone(cluster: &cursus_embedded::Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    let base = [
        ("brokers", Value::List(cluster.brokers())),
        ("topic", "t".into()),
        ("retry_backoff_ms", 10u64.into()),
        ("fetch_wait_ms", 100u64.into()),
        ("mode", mode().into()),
    ];
    let settings = Settings::from_values(base.into_iter().chain(more.iter().cloned())).unwrap();
    Arc::new(Consumer::new(settings, Environment::current()))
}

#[tokio::test]
async fn manual_assignment_reads_without_a_coordinator() {
    let cluster = cluster_with(3, 3, 300).await;
    let consumer = alone(&cluster, &[]);
    assert_eq!(consumer.poll(None).await.expect_err("nothing to read").kind(), ErrorKind::InvalidState);
    consumer.assign([(tp(0), Some(90)), (tp(2), None)]).unwrap();
    started(&consumer).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 110).await;
    assert_eq!(offsets(&seen, 0), (90..100).collect::<Vec<_>>());
    assert_eq!(offsets(&seen, 2), (0..100).collect::<Vec<_>>());
    // Replacing the assignment causes no rebalancing error.
    consumer.assign([(tp(1), None)]).unwrap();
    let mut other = Seen::default();
    read(&consumer, &mut other, 100).await;
    other.assert_exactly_in_order();
    assert_eq!(offsets(&other, 1).len(), 100, "only the new assignment is delivered");
    consumer.seek(&tp(1), 99).unwrap();
    assert_eq!(
        within_timeout("the last record", consumer.poll(None)).await.unwrap().iter().next().unwrap().offset(),
        99
    );
    assert_eq!(consumer.lag(Some(TIMEOUT)).await.unwrap(), BTreeMap::from([(tp(1), 0)]));
    for error in [
        consumer.commit(&polled(&consumer), None).await.unwrap_err(),
        consumer.committed(&tp(0), None).await.unwrap_err(),
        consumer.describe_group(None).await.unwrap_err(),
        consumer.group_metadata().unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidState);
        assert!(error.to_string().contains("group_id"), "{error}");
    }
    closed(&consumer).await;
    let asked: std::collections::BTreeSet<_> = cluster.requests().into_iter().map(|r| r.command).collect();
    for command in ["JOIN_GROUP", "HEARTBEAT", "LEAVE_GROUP", "BATCH_COMMIT", "FETCH_OFFSET"] {
        assert!(!asked.iter().any(|asked| asked == command), "{asked:?}");
    }
    assert_eq!(coordinator_lookups(&cluster), 0);
    assert!(cluster.group("g").is_none());
}

#[tokio::test]
async fn manual_assignment_survives_a_killed_leader_and_latest_starts_at_the_end() {
    let cluster = cluster_with(3, 3, 300).await;
    let consumer = alone(&cluster, &[("auto_offset_reset", "latest".into())]);
    consumer.assign((0..3).map(|partition| (tp(partition), None))).unwrap();
    started(&consumer).await;
    cluster.kill_broker(1).await.unwrap();
    cluster.fill("t", 300, 10).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 300).await;
    for partition in 0..3 {
        assert_eq!(offsets(&seen, partition), (100..200).collect::<Vec<_>>());
    }
    closed(&consumer).await;
}

// Inspecting a group without joining it

#[tokio::test]
async fn querying_a_group_does_not_join_it() {
    let cluster = cluster_with(3, 2, 20).await;
    let member = consumer(&cluster);
    let mut seen = Seen::default();
    read(&member, &mut seen, 20).await;
    member.commit(&polled(&member), Some(TIMEOUT)).await.unwrap();
    let outside = consumer(&cluster);
    let group = outside.describe_group(Some(TIMEOUT)).await.unwrap();
    assert_eq!((group.members.len(), group.partitions[&tp(0)].lag), (1, Some(0)));
    assert_eq!(outside.committed(&tp(1), Some(TIMEOUT)).await.unwrap(), Some(10));
    assert_eq!(outside.end_offsets(&[tp(0)], Some(TIMEOUT)).await.unwrap()[&tp(0)], 10);
    assert_eq!(outside.state(), State::New);
    closed(&outside).await;
    assert_eq!((member.statistics().rebalances, received(&cluster, "JOIN_GROUP")), (0, 1));
    closed(&member).await;
}

#[tokio::test]
async fn unknown_group_is_described_as_empty() {
    let cluster = cluster_with(1, 1, 20).await;
    let outside = consumer(&cluster);
    let group = outside.describe_group(Some(TIMEOUT)).await.unwrap();
    assert_eq!((group.state.as_str(), group.members.len(), group.generation), ("Dead", 0, 0));
    assert_eq!((group.partitions[&tp(0)].committed, group.partitions[&tp(0)].lag), (None, Some(20)));
    assert!(cluster.group("g").is_none(), "a query must not create the group");
    closed(&outside).await;
}
