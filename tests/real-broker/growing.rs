//! Topics that gain partitions under a group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind};
use cursus_wire::command::{Heartbeat, JoinGroup, LeaveGroup};
use futures_util::future::join_all;

use crate::client::ask;
use crate::consumers::{Seen, TIMEOUT, closed, poll, read, started, until, within_timeout};
use crate::fixture::Fixture;
use crate::harness::ignore;

/// Returns Wire v2 brokers with cooperative groups, and a topic whose two partitions have five records each.
async fn prepared() -> Fixture {
    let mut fixture = Fixture::any().await;
    if !fixture.is_v2() {
        drop(fixture);
        ignore("groups grow only on Wire v2");
    }
    if let Some(broker) = &mut fixture.broker {
        broker.reconfigure(&["consumer_cooperative_enabled: true"]);
        broker.restart().await;
    }
    fixture.create(2).await;
    fixture.fill(2, 0..5, 50).await;
    fixture
}

fn at_latest(fixture: &Fixture, protocol: &str) -> Arc<Consumer> {
    fixture.consumer(&[("group_protocol", protocol.into()), ("auto_offset_reset", "latest".into())])
}

/// Waits until a member has `count` partitions, or ignores the test if the brokers lack its kind of group.
async fn assigned(consumer: &Consumer, count: usize) {
    match consumer.start(Some(TIMEOUT)).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => ignore(error.to_string()),
        other => other.unwrap(),
    }
    until("its partitions", consumer, |it| it.assignment().len() == count).await;
}

/// Adds partition 2, with 20 records.
async fn grow(fixture: &Fixture) {
    fixture.create(3).await;
    let record = |offset: u64| (offset.to_string().into_bytes(), format!("2:{offset}:").into_bytes());
    fixture.publish(2, &Vec::from_iter((0..20).map(record))).await;
}

async fn assert_reads_only_the_added_partition(consumer: &Consumer) {
    let mut seen = Seen::default();
    read(consumer, &mut seen, 20).await;
    seen.assert_each_once_in_order(&BTreeMap::from([(0, 0), (1, 0), (2, 20)]));
    closed(consumer).await;
}

async fn a_running_cooperative_member_at_latest_reads_an_added_partition() {
    let fixture = prepared().await;
    // The records are written before the next heartbeat brings the partition.
    let consumer = fixture.consumer(&[
        ("group_protocol", "cooperative".into()),
        ("auto_offset_reset", "latest".into()),
        ("heartbeat_interval_ms", 3_000u64.into()),
    ]);
    assigned(&consumer, 2).await;
    grow(&fixture).await;
    assert_reads_only_the_added_partition(&consumer).await;
    let error = consumer.statistics().last_error.unwrap_or_default();
    assert!(!error.contains("there is no"), "{error}");
}

async fn a_stopped_cooperative_group_at_latest_reads_an_added_partition() {
    let fixture = prepared().await;
    let founder = at_latest(&fixture, "cooperative");
    assigned(&founder, 2).await;
    closed(&founder).await;
    grow(&fixture).await;
    assert_reads_only_the_added_partition(&at_latest(&fixture, "cooperative")).await;
}

async fn a_half_done_first_commit_replays_nothing() {
    let fixture = prepared().await;
    fixture.commit_externally(0, 5).await;
    let consumer = at_latest(&fixture, "auto");
    started(&consumer).await;
    assert_eq!(fixture.all_committed(2).await, [(0, 5), (1, 5)].into());
    closed(&consumer).await;
}

async fn members_that_start_together_at_latest_replay_nothing() {
    for protocol in ["classic", "cooperative"] {
        let fixture = prepared().await;
        fixture.create(6).await;
        fixture.fill(6, 5..10, 50).await;
        let members = [(); 3].map(|()| at_latest(&fixture, protocol));
        join_all(members.iter().map(|member| assigned(member, 2))).await;
        fixture.wait_committed(&fixture.ends().await).await;
        for member in &members {
            closed(member).await;
        }
    }
}

async fn a_stopped_classic_group_reads_an_added_partition() {
    let fixture = prepared().await;
    let founder = at_latest(&fixture, "auto");
    started(&founder).await;
    closed(&founder).await;
    grow(&fixture).await;
    assert_reads_only_the_added_partition(&at_latest(&fixture, "auto")).await;
}

async fn running_classic_members_extend_their_group() {
    for size in [1, 3, 12] {
        let fixture = prepared().await;
        // Only the first member learns of the partition from its metadata.
        let refresh = |number| if number == 0 { 500u64 } else { 600_000 };
        let member = |number| {
            fixture.consumer(&[("auto_offset_reset", "latest".into()), ("metadata_refresh_ms", refresh(number).into())])
        };
        let members = Vec::from_iter((0..size).map(member));
        join_all(members.iter().map(|member| started(member))).await;
        fixture.wait_committed(&fixture.ends().await).await;
        grow(&fixture).await;

        let mut seen = Seen::default();
        within_timeout("the added records", async {
            while seen.distinct() < 20 {
                for member in members.iter().filter(|member| member.assignment().contains(&fixture.tp(2))) {
                    poll(member, &mut seen).await;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        })
        .await;
        Seen::assert_nothing_lost(&[&seen], &[(2, 20)].into());
        fixture.wait_members(size).await;
        assert_eq!(fixture.all_committed(2).await, [(0, 5), (1, 5)].into());
        join_all(members.iter().map(|member| closed(member))).await;
    }
}

async fn a_foreign_member_delays_the_extension_until_it_has_left() {
    let fixture = prepared().await;
    let consumer = fixture.consumer(&[("auto_offset_reset", "latest".into()), ("metadata_refresh_ms", 500u64.into())]);
    started(&consumer).await;
    let (topic, group) = (fixture.topic.clone(), fixture.group.clone());
    let join =
        JoinGroup { topic: topic.clone(), group: group.clone(), member: "foreign".parse().unwrap(), generation: None };
    let member = fixture.ask_coordinator(&join).await.member;
    grow(&fixture).await;

    let mut heartbeat =
        Heartbeat { topic: topic.clone(), group: group.clone(), member: member.clone(), generation: None };
    within_timeout("the warning", async {
        while !consumer.statistics().last_error.is_some_and(|error| error.contains("a consumer of this library")) {
            heartbeat.generation = Some(fixture.group_status().await.generation);
            // A heartbeat that meets a rebalance is repeated in the next round.
            let _ = ask(&fixture.coordinator(&group).await, &heartbeat).await;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    })
    .await;
    let status = fixture.group_status().await;
    assert_eq!((status.partition_count, status.members.len()), (2, 2));

    fixture.ask_coordinator(&LeaveGroup { topic, group, member, generation: Some(status.generation) }).await;
    assert_reads_only_the_added_partition(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_running_cooperative_member_at_latest_reads_an_added_partition,
        a_stopped_cooperative_group_at_latest_reads_an_added_partition,
        a_stopped_classic_group_reads_an_added_partition,
        running_classic_members_extend_their_group,
        a_foreign_member_delays_the_extension_until_it_has_left,
        a_half_done_first_commit_replays_nothing,
        members_that_start_together_at_latest_replay_nothing;
}
