//! Brokers of a cluster are killed, restarted and paused. Records are published beforehand, because only the consumer is under
//! test.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cursus_consumer::{Commit, Consumer, Handler, Ordering, Record, RunOptions};
use cursus_wire::command::FindCoordinator;
use tokio::time::{sleep, timeout};

use crate::client::ask;
use crate::consumers::{Seen, TIMEOUT, closed, poll, polled, read_and_commit_all, until, within_timeout};
use crate::fixture::{Fixture, mode, unique};

const PARTITIONS: u32 = 6;

/// How long to wait for a new coordinator. Brokers that replace one take 11 to 13 s.
const COORDINATOR_FAILOVER: Duration = Duration::from_secs(30);

/// Fills a topic that has at least one leader other than the group's coordinator.
async fn filled(each: u64) -> Fixture {
    let mut fixture = Fixture::with_faults().await;
    fixture.create(PARTITIONS).await;
    fixture.fill(PARTITIONS, 0..each, 200).await;
    // Try other group names until the coordinator does not lead every partition.
    while non_coordinator_leader(&fixture).await.is_none() {
        fixture.group = unique("group").parse().unwrap();
    }
    fixture
}

/// A consumer with little prefetch, so that faults interrupt its fetching.
fn slow_consumer(fixture: &Fixture) -> Arc<Consumer> {
    let settings = [
        ("max_poll_records", 50u64.into()),
        ("fetch_batch_size", 100u64.into()),
        ("max_buffered_bytes", 200_000u64.into()),
        ("request_timeout_ms", 5000u64.into()),
    ];
    fixture.consumer(&settings)
}

/// Simulates an application: a pause and an asynchronous commit after each batch.
async fn work(consumer: &Consumer, seen: &mut Seen, pause: Duration, mut on: impl FnMut(&Seen) -> bool) {
    while on(seen) {
        let batch = poll(consumer, seen).await;
        if !batch.is_empty() {
            sleep(pause).await;
            // The commit proceeds without being awaited. A failure only causes redelivery.
            drop(consumer.commit_async((&batch).into(), Some(TIMEOUT)));
        }
    }
}

/// Checks that all records are read and committed, and that the consumer is healthy.
async fn finished(fixture: &Fixture, consumer: &Consumer, seen: &mut Seen) {
    read_and_commit_all(fixture, consumer, seen).await;
    Seen::assert_nothing_lost(&[seen], &fixture.ends().await);
    until("the failure to clear", consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(consumer).await;
    fixture.wait_members(0).await;
}

/// The figures of a run, for the report.
#[allow(clippy::print_stdout)]
fn report(what: &str, consumer: &Consumer, seen: &mut Seen) {
    let statistics = consumer.statistics();
    println!(
        "{}: {what}: {} records, {} duplicates, longest silence {:.1} s, {} rebalances, {} reconnects, {} commits",
        mode(),
        seen.distinct(),
        seen.duplicates(),
        seen.longest_stall().as_secs_f64(),
        statistics.rebalances,
        statistics.reconnects,
        statistics.commits,
    );
}

/// A partition's leader that does not coordinate the group.
async fn non_coordinator_leader(fixture: &Fixture) -> Option<String> {
    let coordinator = fixture.coordinator(&fixture.group).await;
    fixture.leaders().await.into_iter().find(|leader| *leader != coordinator)
}

/// The same if there is one. After a failover on Wire v2, the new coordinator may lead every partition.
async fn leader_after_failover(fixture: &Fixture) -> String {
    non_coordinator_leader(fixture).await.unwrap_or(fixture.leader(0).await)
}

/// Whether the brokers replace the group's dead coordinator. Wire v1 and early v2 brokers never do.
async fn replaces_coordinator(fixture: &Fixture, dead: &str) -> bool {
    let alive = fixture.brokers.iter().find(|broker| *broker != dead).expect("another broker");
    let request = FindCoordinator { group: fixture.group.clone() };
    let replaced = async {
        while !ask(alive, &request).await.is_ok_and(|found| format!("{}:{}", found.host, found.port) != dead) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    fixture.is_v2() && timeout(COORDINATOR_FAILOVER, replaced).await.is_ok()
}

/// Measures the time until the dead broker leads no partition.
async fn failover(fixture: &Fixture, dead: &str) -> Duration {
    let before = Instant::now();
    within_timeout("other leaders", async {
        while fixture.leaders().await.iter().any(|leader| leader == dead) {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    before.elapsed()
}

async fn fetching_continues_after_a_leader_is_killed() {
    let fixture = filled(1000).await;
    let leader = non_coordinator_leader(&fixture).await.unwrap();
    let consumer = slow_consumer(&fixture);
    let mut seen = Seen::default();
    work(&consumer, &mut seen, Duration::from_millis(20), |seen| seen.distinct() < 1500).await;
    fixture.cluster().kill(&leader);
    let all = |seen: &Seen| seen.distinct() < 6000;
    let (took, ()) = tokio::join!(failover(&fixture, &leader), work(&consumer, &mut seen, Duration::ZERO, all));
    finished(&fixture, &consumer, &mut seen).await;
    report(&format!("leader killed, new leaders after {took:.1?}"), &consumer, &mut seen);
    assert_eq!(consumer.statistics().rebalances, 0, "a leader's death is no rebalance");
    fixture.cluster().heal(&leader).await;
}

async fn a_slow_consumer_survives_a_coordinator_outage_and_then_a_killed_leader() {
    let fixture = filled(10_000).await;
    let coordinator = fixture.coordinator(&fixture.group).await;
    let consumer = slow_consumer(&fixture);
    let mut seen = Seen::default();
    let pause = Duration::from_millis(95);
    work(&consumer, &mut seen, pause, |seen| seen.distinct() < 5000).await;
    let member = consumer.statistics().member;
    fixture.cluster().kill(&coordinator);
    let (killed, before) = (Instant::now(), seen.distinct());
    work(&consumer, &mut seen, pause, |_| killed.elapsed() < Duration::from_secs(60)).await;
    assert!(seen.distinct() > before + 15_000, "fetching stalled: {before} to {}", seen.distinct());
    let is_unreachable = consumer.statistics().coordinator_unreachable_seconds.is_some_and(|seconds| seconds > 50.0);
    assert_eq!(is_unreachable, !replaces_coordinator(&fixture, &coordinator).await);
    let committed = consumer.statistics().commits;
    // This commit stays pending until the coordinator returns.
    let commit = consumer.commit_async(Commit::Offsets(&polled(&consumer)), Some(TIMEOUT)).unwrap();
    fixture.cluster().heal(&coordinator).await;
    let back = Instant::now();
    within_timeout("the commit", commit).await.expect("a commit made while the coordinator was down");
    let landed = back.elapsed();
    report(
        &format!("coordinator down for 60 s, queued commit applied {landed:.1?} after its return"),
        &consumer,
        &mut seen,
    );
    assert_eq!(consumer.statistics().member, member, "the member id is unchanged");
    work(&consumer, &mut seen, pause, |seen| seen.distinct() < 45_000).await;
    assert!(consumer.statistics().commits > committed + 10, "{:#?}", consumer.statistics());
    let leader = leader_after_failover(&fixture).await;
    fixture.cluster().kill(&leader);
    let all = |seen: &Seen| seen.distinct() < 60_000;
    let (took, ()) = tokio::join!(failover(&fixture, &leader), work(&consumer, &mut seen, pause, all));
    finished(&fixture, &consumer, &mut seen).await;
    report(&format!("then a leader killed, new leaders after {took:.1?}"), &consumer, &mut seen);
    assert_eq!((seen.duplicates(), consumer.statistics().rebalances), (0, 0));
    fixture.cluster().heal(&leader).await;
}

async fn handlers_outlive_a_coordinator_killed_for_a_minute_and_then_a_leader() {
    let fixture = filled(10_000).await;
    let coordinator = fixture.coordinator(&fixture.group).await;
    let consumer = slow_consumer(&fixture);
    let seen = Arc::new(Mutex::new(Seen::default()));
    let (handling, noted) = (Arc::clone(&consumer), Arc::clone(&seen));
    let handle = move |record: Record| {
        let noted = Arc::clone(&noted);
        async move {
            sleep(Duration::from_millis(11)).await;
            noted.lock().unwrap().add_record(&record);
            Ok::<_, String>(())
        }
    };
    let options = RunOptions::default().ordering(Ordering::Partition);
    let running = tokio::spawn(async move { handling.run_with(options, Handler::each_record(handle)).await });
    let count = || seen.lock().unwrap().distinct();
    let until_handled = async |goal: u64| {
        // Six partitions at 11 ms per record need more than the usual timeout.
        let end = Instant::now() + 4 * TIMEOUT;
        while count() < goal {
            assert!(
                Instant::now() < end && !running.is_finished(),
                "{} handled; {:#?}",
                count(),
                consumer.statistics()
            );
            sleep(Duration::from_millis(20)).await;
        }
    };
    until_handled(5000).await;
    let member = consumer.statistics().member;
    fixture.cluster().kill(&coordinator);
    let before = count();
    sleep(Duration::from_secs(60)).await;
    assert!(count() > before + 15_000, "handlers stalled: {before} to {}", count());
    fixture.cluster().heal(&coordinator).await;
    report("handlers, coordinator down for 60 s", &consumer, &mut seen.lock().unwrap());
    until_handled(45_000).await;
    assert_eq!(consumer.statistics().member, member, "the member id is unchanged");
    let leader = leader_after_failover(&fixture).await;
    fixture.cluster().kill(&leader);
    let took = failover(&fixture, &leader).await;
    until_handled(60_000).await;
    let ends = fixture.ends().await;
    fixture.wait_committed(&ends).await;
    until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().expect("closed");
    seen.lock().unwrap().assert_each_once_in_order(&ends);
    let what = format!("handlers, then a leader killed, new leaders after {took:.1?}");
    report(&what, &consumer, &mut seen.lock().unwrap());
    assert_eq!(consumer.statistics().rebalances, 0);
    fixture.cluster().heal(&leader).await;
}

async fn a_leader_is_paused_and_resumed() {
    let fixture = filled(1000).await;
    let leader = non_coordinator_leader(&fixture).await.unwrap();
    let consumer = slow_consumer(&fixture);
    let mut seen = Seen::default();
    let pause = Duration::from_millis(20);
    work(&consumer, &mut seen, pause, |seen| seen.distinct() < 1500).await;
    fixture.cluster().pause(&leader);
    let paused = Instant::now();
    let on = |_: &Seen| paused.elapsed() < Duration::from_secs(15);
    let (took, ()) = tokio::join!(failover(&fixture, &leader), work(&consumer, &mut seen, pause, on));
    fixture.cluster().heal(&leader).await;
    finished(&fixture, &consumer, &mut seen).await;
    report(&format!("leader paused for 15 s, new leaders after {took:.1?}"), &consumer, &mut seen);
}

async fn a_coordinator_is_paused_and_resumed() {
    let fixture = filled(1000).await;
    let coordinator = fixture.coordinator(&fixture.group).await;
    let consumer = slow_consumer(&fixture);
    let mut seen = Seen::default();
    let pause = Duration::from_millis(20);
    work(&consumer, &mut seen, pause, |seen| seen.distinct() < 1500).await;
    fixture.cluster().pause(&coordinator);
    let paused = Instant::now();
    work(&consumer, &mut seen, pause, |_| paused.elapsed() < Duration::from_secs(25)).await;
    assert_eq!(seen.distinct(), u64::from(PARTITIONS) * 1000, "everything can be read without it");
    fixture.cluster().heal(&coordinator).await;
    finished(&fixture, &consumer, &mut seen).await;
    report("coordinator paused for 25 s", &consumer, &mut seen);
}

async fn all_brokers_but_one_are_restarted_one_after_the_other() {
    // A restarted broker does not rejoin the replica set, so one broker must stay up.
    let fixture = filled(4000).await;
    let consumer = slow_consumer(&fixture);
    let mut seen = Seen::default();
    let pause = Duration::from_millis(30);
    for (round, broker) in (1..).zip(&fixture.brokers[1..]) {
        work(&consumer, &mut seen, pause, |seen| seen.distinct() < 4000 * round).await;
        fixture.cluster().kill(broker);
        let killed = Instant::now();
        work(&consumer, &mut seen, pause, |_| killed.elapsed() < Duration::from_secs(8)).await;
        fixture.cluster().heal(broker).await;
    }
    finished(&fixture, &consumer, &mut seen).await;
    report("two of three restarted", &consumer, &mut seen);
}

async fn a_new_member_joins_once_the_coordinator_is_back() {
    let fixture = filled(100).await;
    let coordinator = fixture.coordinator(&fixture.group).await;
    fixture.cluster().kill(&coordinator);
    let consumer = fixture.consumer(&[]);
    if replaces_coordinator(&fixture, &coordinator).await {
        consumer.start(Some(TIMEOUT)).await.expect("the coordinator fails over");
    } else {
        assert!(consumer.start(Some(Duration::from_secs(2))).await.is_err(), "the group has no coordinator");
    }
    fixture.cluster().heal(&coordinator).await;
    let mut seen = Seen::default();
    finished(&fixture, &consumer, &mut seen).await;
    report("joined late", &consumer, &mut seen);
}

crate::harness::tests! {
    two threads:
        fetching_continues_after_a_leader_is_killed,
        a_slow_consumer_survives_a_coordinator_outage_and_then_a_killed_leader,
        handlers_outlive_a_coordinator_killed_for_a_minute_and_then_a_leader,
        a_leader_is_paused_and_resumed,
        a_coordinator_is_paused_and_resumed,
        all_brokers_but_one_are_restarted_one_after_the_other,
        a_new_member_joins_once_the_coordinator_is_back;
}
