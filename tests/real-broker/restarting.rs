//! Recovery when a standalone broker restarts, pauses or closes idle connections.

use std::time::{Duration, Instant};

use cursus_consumer::{Commit, ErrorKind, State};
use tokio::time::sleep;

use crate::consumers::{Seen, closed, poll, polled, read, read_and_commit_all, started, until, within_timeout};
use crate::fixture::Fixture;

/// Restarts the broker three times, with SIGKILL or SIGTERM. Neither notifies its clients.
async fn ended(killed: bool) {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(6).await;
    fixture.fill(6, 0..500, 100).await;
    let consumer = fixture.consumer(&[("max_poll_records", 100u64.into())]);
    let mut seen = Seen::default();
    // In the middle of reading, then with everything read and committed.
    read(&consumer, &mut seen, 1000).await;
    for round in 1..=3 {
        if killed {
            fixture.broker().kill();
        } else {
            fixture.broker().terminate().await;
        }
        until("the outage to be detected", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_some())
            .await;
        fixture.broker().restart().await;
        read_and_commit_all(&fixture, &consumer, &mut seen).await;
        fixture.fill(6, 500 + 100 * (round - 1)..500 + 100 * round, 100).await;
    }
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    Seen::assert_nothing_lost(&[&seen], &fixture.ends().await);
    until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
    fixture.wait_members(0).await;
}

async fn a_broker_killed_and_started_again_loses_nothing() {
    ended(true).await;
}

async fn a_graceful_broker_restart_loses_nothing() {
    ended(false).await;
}

async fn a_broker_that_comes_up_later_is_found() {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    fixture.fill(1, 0..10, 10).await;
    fixture.broker().kill();
    let consumer = fixture.consumer(&[]);
    let error = within_timeout("start to time out", consumer.start(Some(Duration::from_millis(500)))).await;
    assert_eq!(error.expect_err("the broker is down").kind(), ErrorKind::Unreachable);
    fixture.broker().restart().await;
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    closed(&consumer).await;
}

async fn close_meets_its_deadline_while_the_broker_is_down_or_paused() {
    for paused in [false, true] {
        let mut fixture = Fixture::own(&[]).await;
        fixture.create(1).await;
        fixture.fill(1, 0..10, 10).await;
        let consumer = fixture.consumer(&[]);
        read(&consumer, &mut Seen::default(), 10).await;
        if paused {
            fixture.broker().pause();
        } else {
            fixture.broker().kill();
        }
        let commit = consumer.commit_async(Commit::Offsets(&polled(&consumer)), None).unwrap();
        let before = Instant::now();
        within_timeout("close", consumer.close(Some(Duration::from_secs(1)))).await;
        assert!(before.elapsed() < Duration::from_millis(1500), "{:?}", before.elapsed());
        assert_eq!(consumer.state(), State::Closed);
        let kind = within_timeout("the commit", commit).await.expect_err("the broker is down").kind();
        assert!(matches!(kind, ErrorKind::TimedOut | ErrorKind::CommitOutcomeUnknown), "{kind:?}");
        let given_up = consumer.statistics().given_up.join("; ");
        assert!(given_up.contains("committing") && given_up.contains("leaving group"), "{given_up}");
    }
}

/// Pauses the broker while a consumer reads.
async fn paused(pause: Duration) {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(3).await;
    fixture.fill(3, 0..1000, 100).await;
    let consumer = fixture.consumer(&[("max_poll_records", 50u64.into()), ("request_timeout_ms", 2000u64.into())]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 500).await;
    fixture.broker().pause();
    let before = Instant::now();
    while before.elapsed() < pause {
        poll(&consumer, &mut seen).await;
        sleep(Duration::from_millis(10)).await;
    }
    fixture.broker().resume();
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    fixture.fill(3, 1000..1100, 100).await;
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    Seen::assert_nothing_lost(&[&seen], &fixture.ends().await);
    until("the failure to clear", &consumer, |c| c.statistics().failing_seconds.is_none()).await;
    closed(&consumer).await;
    fixture.wait_members(0).await;
}

async fn a_broker_paused_for_less_than_a_session_loses_nothing() {
    paused(Duration::from_secs(5)).await;
}

async fn a_broker_paused_for_longer_than_a_session_loses_nothing() {
    paused(Duration::from_secs(16)).await;
}

async fn connections_closed_as_idle_are_reopened() {
    // Make the idle timeout shorter than the interval between heartbeats and fetches.
    let fixture = Fixture::own(&["client_idle_timeout_ms: 1000"]).await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 10).await;
    let consumer = fixture.consumer(&[("heartbeat_interval_ms", 3000u64.into()), ("fetch_wait_ms", 2000u64.into())]);
    started(&consumer).await;
    let mut seen = Seen::default();
    for round in 1..=4 {
        read_and_commit_all(&fixture, &consumer, &mut seen).await;
        let before = Instant::now();
        while before.elapsed() < Duration::from_secs(4) {
            poll(&consumer, &mut seen).await;
        }
        fixture.fill(2, 10 * round..10 * (round + 1), 10).await;
    }
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    seen.assert_each_once_in_order(&fixture.ends().await);
    assert_eq!(consumer.statistics().rebalances, 0, "{:#?}", consumer.statistics());
    closed(&consumer).await;
}

async fn an_idle_consumer_survives_the_default_idle_timeout() {
    // Use the broker's default idle timeout of one minute.
    let fixture = Fixture::own(&[]).await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 10).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    consumer.pause(&[fixture.tp(0), fixture.tp(1)]).unwrap();
    fixture.fill(2, 10..20, 10).await;
    let before = Instant::now();
    while before.elapsed() < Duration::from_secs(66) {
        assert!(poll(&consumer, &mut seen).await.is_empty());
    }
    consumer.resume(&[fixture.tp(0), fixture.tp(1)]).unwrap();
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    fixture.fill(2, 20..30, 10).await;
    read_and_commit_all(&fixture, &consumer, &mut seen).await;
    seen.assert_each_once_in_order(&fixture.ends().await);
    let statistics = consumer.statistics();
    assert_eq!((statistics.rebalances, statistics.failing_seconds), (0, None), "{statistics:#?}");
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_broker_that_comes_up_later_is_found,
        close_meets_its_deadline_while_the_broker_is_down_or_paused,
        a_broker_paused_for_less_than_a_session_loses_nothing,
        a_broker_paused_for_longer_than_a_session_loses_nothing,
        connections_closed_as_idle_are_reopened,
        an_idle_consumer_survives_the_default_idle_timeout;
    two threads:
        a_broker_killed_and_started_again_loses_nothing,
        a_graceful_broker_restart_loses_nothing;
}
