//! Seek, pause, acknowledgement, queries, manual assignment and poll timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::ErrorKind;
use cursus_embedded::TransactionalWriter;

use crate::consumers::{Seen, TIMEOUT, closed, poll, polled, read, started, until, within_timeout};
use crate::fixture::{Fixture, unique};

async fn a_seek_moves_below_and_above_the_committed_offset() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..100, 50).await;
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 100u64.into())];
    let consumer = fixture.consumer(&auto);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 200).await;
    poll(&consumer, &mut seen).await;
    fixture.wait_committed(&BTreeMap::from([(0, 100), (1, 100)])).await;
    for from in [20, 95, 0] {
        consumer.seek(&fixture.tp(0), from).unwrap();
        assert_eq!(consumer.position(&fixture.tp(0)), Some(from));
        let mut again = Seen::default();
        read(&consumer, &mut again, 100 - from).await;
        again.assert_exactly(0, from..100);
        again.assert_exactly(1, 0..0);
        poll(&consumer, &mut again).await;
    }
    // Records below the committed offset are not committed again, but later ones are.
    fixture.fill(2, 100..110, 50).await;
    read(&consumer, &mut seen, 220).await;
    poll(&consumer, &mut seen).await;
    fixture.wait_committed(&BTreeMap::from([(0, 110), (1, 110)])).await;
    let statistics = consumer.statistics();
    assert_eq!((statistics.rebalances, statistics.failing_seconds), (0, None), "{statistics:#?}");
    closed(&consumer).await;
}

async fn a_paused_partition_waits_and_the_others_are_read() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    let consumer = fixture.consumer(&[]);
    started(&consumer).await;
    consumer.pause(&[fixture.tp(0)]).unwrap();
    fixture.fill(2, 0..100, 50).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 100).await;
    poll(&consumer, &mut seen).await;
    seen.assert_exactly(0, 0..0);
    seen.assert_exactly(1, 0..100);
    consumer.resume(&[fixture.tp(0)]).unwrap();
    read(&consumer, &mut seen, 200).await;
    seen.assert_each_once_in_order(&fixture.ends().await);
    closed(&consumer).await;
}

async fn watermarks_and_lag_are_reported_and_a_trailing_marker_is_no_lag() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..5, 10).await;
    let mut writer = TransactionalWriter::new(&fixture.brokers, &unique("transaction")).unwrap();
    within_timeout("a transaction", writer.begin()).await.unwrap();
    within_timeout("a record", writer.publish(fixture.topic.as_str(), "5", "0:5:", Some(0))).await.unwrap();
    within_timeout("the commit", writer.commit()).await.unwrap();
    assert_eq!(fixture.ends().await, BTreeMap::from([(0, 7), (1, 5)]));
    for (isolation, more) in [("read_committed", 0), ("read_uncommitted", 1)] {
        let group = unique("group");
        let settings = [
            ("read_isolation", isolation.into()),
            ("group_id", group.as_str().into()),
            ("max_poll_records", 1u64.into()),
        ];
        let consumer = fixture.consumer(&settings);
        started(&consumer).await;
        let both = [fixture.tp(0), fixture.tp(1), fixture.tp(9)];
        let begins = within_timeout("the start offsets", consumer.begin_offsets(&both, Some(TIMEOUT))).await.unwrap();
        assert_eq!(begins, BTreeMap::from([(fixture.tp(0), 0), (fixture.tp(1), 0)]), "{isolation}");
        let ends = within_timeout("the end offsets", consumer.end_offsets(&both, Some(TIMEOUT))).await.unwrap();
        assert_eq!(ends, BTreeMap::from([(fixture.tp(0), 7), (fixture.tp(1), 5)]), "{isolation}");
        let lag = within_timeout("the lag", consumer.lag(Some(TIMEOUT))).await.unwrap();
        assert_eq!(lag, BTreeMap::from([(fixture.tp(0), 7), (fixture.tp(1), 5)]), "{isolation}");
        let (mut records, mut markers) = (0, 0);
        within_timeout("all records", async {
            while records < 11 + more {
                let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
                records += batch.len();
                markers += batch.iter().filter(|record| record.is_control()).count();
            }
        })
        .await;
        assert_eq!(markers, more, "{isolation}");
        let lag = within_timeout("the lag", consumer.lag(Some(TIMEOUT))).await.unwrap();
        assert_eq!(lag, BTreeMap::from([(fixture.tp(0), 0), (fixture.tp(1), 0)]), "{isolation}");
        closed(&consumer).await;
    }
}

async fn acknowledged_records_are_committed_up_to_the_first_gap() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..10, 10).await;
    let consumer = fixture.consumer(&[("commit_mode", "ack".into()), ("auto_commit_interval_ms", 50u64.into())]);
    let (mut records, mut next) = (Vec::new(), consumer.records());
    while records.len() < 10 {
        records.push(within_timeout("a record", next.next()).await.unwrap().unwrap());
    }
    for index in [4, 0, 2, 1] {
        consumer.ack(&records[index]).unwrap();
    }
    fixture.wait_committed(&BTreeMap::from([(0, 3)])).await;
    for index in [9, 8, 7, 6, 5, 3] {
        consumer.ack(&records[index]).unwrap();
    }
    // Closing commits the acknowledged records.
    closed(&consumer).await;
    fixture.wait_committed(&BTreeMap::from([(0, 10)])).await;
}

async fn a_group_is_described_with_members_owners_and_lag() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    fixture.fill(3, 0..100, 50).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 300).await;
    within_timeout("the commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.unwrap();
    fixture.wait_committed(&BTreeMap::from([(0, 100), (1, 100), (2, 100)])).await;
    fixture.fill(3, 100..110, 50).await;
    let group = within_timeout("the description", consumer.describe_group(Some(TIMEOUT))).await.unwrap();
    assert_eq!((group.group.as_str(), group.topic.as_str()), (fixture.group.as_str(), fixture.topic.as_str()));
    assert_eq!((group.state.as_str(), Some(group.generation)), ("Stable", consumer.statistics().generation));
    let [member] = &group.members[..] else { panic!("{group:?}") };
    assert_eq!(Some(&member.member), consumer.statistics().member.as_ref());
    assert_eq!(member.partitions, [fixture.tp(0), fixture.tp(1), fixture.tp(2)]);
    for (partition, told) in &group.partitions {
        let expected = (Some(100), Some(10), Some(&member.member));
        assert_eq!((told.committed, told.lag, told.member.as_ref()), expected, "{partition}");
    }
    closed(&consumer).await;
}

async fn a_poll_timeout_leaves_the_group_and_the_next_poll_rejoins() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..20, 50).await;
    let consumer = fixture.consumer(&[("max_poll_interval_ms", 1000u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    fixture.wait_members(0).await;
    let error = consumer.poll(Some(Duration::ZERO)).await.expect_err("the first poll reports the poll timeout");
    assert_eq!((error.kind(), error.stale()), (ErrorKind::MaxPollInterval, &[fixture.tp(0)][..]));
    let mut again = Seen::default();
    read(&consumer, &mut again, 20).await;
    again.assert_exactly(0, 0..20);
    closed(&consumer).await;
    fixture.wait_members(0).await;
}

async fn manual_assignment_starts_at_the_given_offsets() {
    let fixture = Fixture::any().await;
    fixture.create(3).await;
    fixture.fill(3, 0..100, 50).await;
    // Manual assignment ignores committed offsets.
    fixture.commit_externally(0, 50).await;
    let consumer = fixture.alone(&[]);
    consumer.assign([(fixture.tp(0), Some(90)), (fixture.tp(2), None)]).unwrap();
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 110).await;
    seen.assert_exactly(0, 90..100);
    seen.assert_exactly(2, 0..100);
    consumer.assign([(fixture.tp(1), None), (fixture.tp(0), None)]).unwrap();
    let mut other = Seen::default();
    read(&consumer, &mut other, 200).await;
    other.assert_exactly(0, 0..100);
    other.assert_exactly(1, 0..100);
    assert_eq!(consumer.commit(&polled(&consumer), None).await.unwrap_err().kind(), ErrorKind::InvalidState);
    closed(&consumer).await;
    // The helper's retried join may have left a stale member.
    let members = fixture.group_status().await.members;
    assert!(members.iter().all(|member| member.member_id.starts_with("by-hand")), "{members:?}");
}

async fn without_a_group_latest_begins_at_the_end() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..100, 50).await;
    let consumer = fixture.alone(&[("auto_offset_reset", "latest".into())]);
    consumer.assign((0..2).map(|partition| (fixture.tp(partition), None))).unwrap();
    started(&consumer).await;
    until("the end offsets", &consumer, |consumer| consumer.position(&fixture.tp(1)) == Some(100)).await;
    fixture.fill(2, 100..110, 50).await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    (0..2).for_each(|partition| seen.assert_exactly(partition, 100..110));
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_seek_moves_below_and_above_the_committed_offset,
        a_paused_partition_waits_and_the_others_are_read,
        watermarks_and_lag_are_reported_and_a_trailing_marker_is_no_lag,
        acknowledged_records_are_committed_up_to_the_first_gap,
        a_group_is_described_with_members_owners_and_lag,
        a_poll_timeout_leaves_the_group_and_the_next_poll_rejoins,
        manual_assignment_starts_at_the_given_offsets,
        without_a_group_latest_begins_at_the_end;
}
