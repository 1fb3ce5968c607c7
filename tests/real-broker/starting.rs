//! Offset reset policies, without a committed offset and after retention.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{Commit, ErrorKind, State};
use cursus_wire::{ReplyError, command::FetchOffsets};

use crate::client::{Client, Failure, ask};
use crate::consumers::{Seen, TIMEOUT, closed, poll, polled, read, started, until, within_timeout};
use crate::fixture::Fixture;

const RESET: &str = "auto_offset_reset";

async fn latest_commits_the_end_offset_before_the_first_fetch() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    fixture.fill(3, 0..40, 50).await;
    let consumer = fixture.consumer(&[(RESET, "latest".into())]);
    started(&consumer).await;
    fixture.wait_committed(&BTreeMap::from([(0, 40), (1, 40), (2, 40)])).await;
    assert_eq!(consumer.statistics().records, 0, "no record was fetched");
    fixture.fill(3, 40..50, 50).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 30).await;
    (0..3).for_each(|partition| seen.assert_exactly(partition, 40..50));
    closed(&consumer).await;
}

async fn latest_keeps_records_written_while_the_group_is_empty() {
    for before in [0, 40] {
        let fixture = Fixture::any().await;
        fixture.create(1).await;
        fixture.fill(1, 0..before, 50).await;
        let latest = [(RESET, "latest".into())];
        let first = fixture.consumer(&latest);
        started(&first).await;
        // The first member closes without reading, which leaves the group empty.
        closed(&first).await;
        fixture.fill(1, before..before + 25, 50).await;
        let second = fixture.consumer(&latest);
        let mut seen = Seen::default();
        read(&second, &mut seen, 25).await;
        seen.assert_exactly(0, before..before + 25);
        closed(&second).await;
    }
}

async fn a_committed_zero_differs_from_no_commit() {
    for reset in ["latest", "error"] {
        let fixture = Fixture::any().await;
        fixture.create(1).await;
        fixture.fill(1, 0..50, 50).await;
        let before = fixture.consumer(&[]);
        started(&before).await;
        let zero = BTreeMap::from([(fixture.tp(0), 0)]);
        within_timeout("the commit", before.commit(Commit::Offsets(&zero), Some(TIMEOUT))).await.unwrap();
        closed(&before).await;
        let consumer = fixture.consumer(&[(RESET, reset.into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 50).await;
        seen.assert_exactly(0, 0..50);
        closed(&consumer).await;
    }
}

async fn a_list_of_offsets_does_not_confuse_a_committed_zero_with_no_commit() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    fixture.fill(3, 0..20, 50).await;
    fixture.commit_externally(0, 7).await;
    fixture.commit_externally(1, 0).await;
    fixture.wait_committed(&BTreeMap::from([(0, 7)])).await;

    // The consumer falls back to single requests in silence, so only this shows that the broker accepts its list.
    let list = FetchOffsets { topic: fixture.topic.clone(), partitions: vec![0, 1, 2], group: fixture.group.clone() };
    if fixture.is_v2() {
        assert_eq!(fixture.ask_coordinator(&list).await.offsets, [(0, 7), (1, 0), (2, 0)]);
        let member = fixture.consumer(&[]);
        started(&member).await;
        let committed = Vec::from_iter(member.statistics().partitions.values().map(|partition| partition.committed));
        assert_eq!(committed, [Some(7), Some(0), None]);
        let group = within_timeout("the group", member.describe_group(None)).await.unwrap();
        assert_eq!(Vec::from_iter(group.partitions.values().map(|partition| partition.committed)), committed);
        closed(&member).await;
    } else {
        let refusal = ask(&fixture.brokers[0], &list).await;
        assert!(matches!(refusal, Err(Failure::Reply(ReplyError::Broker(error))) if error.code == "missing_partition"));
    }

    let strict = fixture.consumer(&[(RESET, "error".into())]);
    let error = within_timeout("the error", strict.poll(None)).await.expect_err("partition 2 has no offset");
    assert!(error.message().contains(&format!("nothing is committed for {}", fixture.tp(2))), "{error}");
    closed(&strict).await;
    fixture.wait_members(0).await;

    let latest = fixture.consumer(&[(RESET, "latest".into())]);
    started(&latest).await;
    assert_eq!([0, 1, 2].map(|partition| latest.position(&fixture.tp(partition))), [Some(7), Some(0), Some(20)]);
    assert_eq!(latest.statistics().last_error, None);
    closed(&latest).await;
}

async fn reset_policy_error_fails_without_a_committed_offset() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 50).await;
    let consumer = fixture.consumer(&[(RESET, "error".into())]);
    let error = within_timeout("the error", consumer.poll(None)).await.expect_err("nothing is committed");
    assert_eq!(error.kind(), ErrorKind::OffsetGap, "{error}");
    until("the consumer to close", &consumer, |consumer| consumer.state() == State::Closed).await;
    fixture.wait_members(0).await;
}

/// A topic whose retention has passed the group's committed offset.
pub(crate) async fn truncated_topic() -> Fixture {
    let lines = ["log_retention_check_interval_ms: 200"];
    let fixture = Fixture::own_with(&lines, &[("LOG_SEGMENT_BYTES", "20000")]).await;
    fixture.create(1).await;
    // A Wire v2 broker keeps a batch in one segment, and retention deletes only whole segments.
    for first in (0..100).step_by(10) {
        fixture.fill(1, first..first + 10, 1000).await;
    }
    let first = fixture.consumer(&[("max_poll_records", 5u64.into())]);
    let mut seen = Seen::default();
    read(&first, &mut seen, 5).await;
    within_timeout("the commit", first.commit(&polled(&first), Some(TIMEOUT))).await.unwrap();
    closed(&first).await;
    let mut client = Client::connect(&fixture.leader(0).await).await.unwrap();
    client.tell(&format!("CREATE topic={} partitions=1 retention_bytes=40000", fixture.topic)).await;
    within_timeout("retention to delete the first records", async {
        while fixture.earliest(0).await <= 10 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    fixture
}

async fn earliest_skips_expired_records() {
    let fixture = truncated_topic().await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    until("the offset reset", &consumer, |consumer| {
        started_at(consumer, &fixture).is_some_and(|position| position > 10)
    })
    .await;
    let begin = fixture.earliest(0).await;
    read(&consumer, &mut seen, 100 - begin).await;
    seen.assert_exactly(0, begin..100);
    // A group that has committed nothing begins there at once.
    let other = fixture.consumer(&[("group_id", format!("{}-other", fixture.group).into())]);
    started(&other).await;
    assert_eq!(other.position(&fixture.tp(0)), Some(begin));
    closed(&other).await;
    closed(&consumer).await;
}

/// Starts the consumer, and returns its position once it has one.
fn started_at(consumer: &cursus_consumer::Consumer, fixture: &Fixture) -> Option<u64> {
    consumer.start_nowait().unwrap();
    consumer.statistics().partitions.get(&fixture.tp(0)).map(|partition| partition.fetched)
}

async fn expired_records_fail_with_error_and_are_the_only_loss_with_latest() {
    let fixture = truncated_topic().await;
    let strict = fixture.consumer(&[(RESET, "error".into())]);
    let error = within_timeout("the error", strict.poll(None)).await.expect_err("there is a gap");
    assert_eq!(error.kind(), ErrorKind::OffsetGap, "{error}");
    until("the consumer to close", &strict, |consumer| consumer.state() == State::Closed).await;
    let latest = fixture.consumer(&[(RESET, "latest".into())]);
    until("the offset reset", &latest, |consumer| started_at(consumer, &fixture).is_some_and(|position| position > 10))
        .await;
    let begin = fixture.earliest(0).await;
    let mut seen = Seen::default();
    read(&latest, &mut seen, 100 - begin).await;
    seen.assert_exactly(0, begin..100);
    assert_eq!((latest.statistics().lost_records, fixture.committed(0).await), (begin - 5, 5));
    poll(&latest, &mut seen).await;
    closed(&latest).await;
}

async fn a_position_beyond_the_raw_log_end_goes_back_even_with_latest() {
    for reset in ["earliest", "latest"] {
        let fixture = Fixture::any().await;
        fixture.create(1).await;
        fixture.fill(1, 0..20, 50).await;
        let raw = [("read_isolation", "read_uncommitted".into()), (RESET, reset.into())];
        let consumer = fixture.consumer(&raw);
        started(&consumer).await;
        consumer.seek(&fixture.tp(0), 500).unwrap();
        until("the reset to the start", &consumer, |consumer| {
            started_at(consumer, &fixture).is_some_and(|position| position <= 20)
        })
        .await;
        fixture.fill(1, 20..30, 50).await;
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 30).await;
        seen.assert_exactly(0, 0..30);
        closed(&consumer).await;
    }
}

crate::harness::tests! {
    one thread:
        latest_commits_the_end_offset_before_the_first_fetch,
        latest_keeps_records_written_while_the_group_is_empty,
        a_committed_zero_differs_from_no_commit,
        a_list_of_offsets_does_not_confuse_a_committed_zero_with_no_commit,
        reset_policy_error_fails_without_a_committed_offset,
        earliest_skips_expired_records,
        expired_records_fail_with_error_and_are_the_only_loss_with_latest,
        a_position_beyond_the_raw_log_end_goes_back_even_with_latest;
}
