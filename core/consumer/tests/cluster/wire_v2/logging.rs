//! What the log says about failures and their end.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, State};
use tracing::{Dispatch, Event, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;

use super::support::*;
use crate::common::*;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    fn containing(&self, text: &str) -> Vec<String> {
        self.0.lock().unwrap().iter().filter(|line| line.contains(text)).cloned().collect()
    }
}

impl Layer<Registry> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        event.record(&mut |_: &Field, value: &dyn Debug| self.0.lock().unwrap().push(format!("{value:?}")));
    }
}

#[tokio::test]
async fn failing_commits_are_said_to_work_again_only_after_one_has_succeeded() {
    // With only one subscriber, `tracing` disables a message permanently if another test's thread reaches it first.
    let _second = Dispatch::new(Registry::default());
    let log = Log::default();
    let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
    let cluster = start(options(), 1, 1).await;
    let consumer = consumer(&cluster);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();

    cluster.fail_next("BATCH_COMMIT", 1, "coordinator_error").unwrap();
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap_err();
    cluster.fail_next("BATCH_COMMIT", 1_000, "coordinator_not_available").unwrap();
    let check = async {
        wait_for_requests(&cluster, "BATCH_COMMIT", 3).await;
        wait_for_requests(&cluster, "HEARTBEAT", received(&cluster, "HEARTBEAT") + 2).await;
        assert_eq!(log.containing("works again"), [""; 0]);
        cluster.clear_faults();
    };
    tokio::join!(consumer.commit(&batch, Some(TIMEOUT)), check).0.unwrap();
    assert_eq!(log.containing("offset commit works again").len(), 1);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn the_warning_about_an_unlocated_loss_has_the_replay_command() {
    let _second = Dispatch::new(Registry::default());
    let log = Log::default();
    let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
    let cluster = start(options(), 1, 5).await;
    let first = consumer(&cluster);
    read(&first, &mut Seen::default(), 5).await;
    first.commit(&polled(&first), Some(TIMEOUT)).await.unwrap();
    closed(&first).await;

    cluster.lose_tail("t", 0, 3).unwrap();
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the short log", &second, |c| c.statistics().last_error.is_some_and(|it| it.contains("ends at 3")))
        .await;
    cluster.fill("t", 3, 10).unwrap();
    within_timeout("a record", second.poll(None)).await.unwrap();
    let warnings = log.containing("Reading continues at offset 3");
    assert!(warnings[0].contains("--group g --replay g-2 --from 0:0 --brokers"), "{warnings:?}");
    second.close(None).await;
}

#[tokio::test]
async fn a_job_names_the_unfinished_partitions_of_a_live_member() {
    let _second = Dispatch::new(Registry::default());
    let log = Log::default();
    let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
    let cluster = start(options(), 1, 5).await;
    let (owner, job) = (consumer(&cluster), consumer_with(&cluster, &[("stop_at_end", true.into())]));
    started(&owner).await;
    assert!(within_timeout("the end", job.records().next()).await.unwrap().is_none());
    assert_eq!(log.containing("live members that hold them: t-0").len(), 1);
    finish(&cluster, &[owner, job]).await;
}

/// Stops a consumer whose last batch is unfinished, and returns the warning about the timeout.
async fn stop_warning(consumer: &Consumer) -> String {
    let _second = Dispatch::new(Registry::default());
    let log = Log::default();
    let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
    consumer.stop(Some(Duration::from_millis(100)));
    wait_until("the close", consumer, |c| c.state() == State::Closed).await;
    log.containing("closing before the application has finished").remove(0)
}

#[tokio::test]
async fn a_stop_that_times_out_names_an_unreachable_coordinator() {
    let cluster = start(options(), 1, 1).await;
    let consumer = consumer(&cluster);
    let _batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
    for broker in 0..cluster.brokers().len() {
        cluster.kill_broker(broker).await.unwrap();
    }
    wait_until("the outage", &consumer, |c| c.statistics().coordinator_unreachable_seconds.is_some()).await;

    let warning = stop_warning(&consumer).await;
    assert!(warning.contains("check the coordinator") && !warning.contains("longer timeout"), "{warning}");
}

#[tokio::test]
async fn a_stop_that_times_out_advises_a_longer_timeout_unless_commits_still_fail() {
    for has_recovered in [false, true] {
        let cluster = start(options(), 1, 1).await;
        let consumer = consumer(&cluster);
        let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();
        cluster.fail_next("BATCH_COMMIT", 1_000, "coordinator_not_available").unwrap();
        let commit = consumer.commit_async((&batch).into(), None).unwrap();
        wait_for_requests(&cluster, "BATCH_COMMIT", 2).await;
        if has_recovered {
            cluster.clear_faults();
            within_timeout("the commit", commit).await.unwrap();
        }
        cluster.fill("t", 1, 10).unwrap();
        let _unfinished = within_timeout("another record", consumer.poll(None)).await.unwrap();

        let warning = stop_warning(&consumer).await;
        assert_eq!(warning.contains("pass a longer timeout"), has_recovered, "{warning}");
        assert_eq!(warning.contains("coordinator_not_available"), !has_recovered, "{warning}");
    }
}

#[tokio::test]
async fn the_line_about_lost_partitions_gives_the_cause() {
    let cases = [
        ("classic", "new generation"),
        ("classic", "session has expired"),
        ("classic", "max_poll_interval_ms"),
        ("multi_topic", "new generation"),
        ("multi_topic", "session has expired"),
        ("cooperative", "session has expired"),
        ("cooperative", "max_poll_interval_ms"),
    ];
    for (protocol, cause) in cases {
        let _second = Dispatch::new(Registry::default());
        let log = Log::default();
        let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
        let cluster = start(cooperative_options(), 2, 0).await;
        let interval = if cause == "max_poll_interval_ms" { SHORT_TIMEOUT_MS } else { 300_000 };
        let settings = [("group_protocol", protocol.into()), ("max_poll_interval_ms", interval.into())];
        let (consumer, peer) = (consumer_with(&cluster, &settings), consumer_with(&cluster, &settings));
        started(&consumer).await;

        match cause {
            "new generation" => started(&peer).await,
            "session has expired" => cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap(),
            _ => skip_time(SHORT_TIMEOUT).await,
        }
        wait_until("the loss", &consumer, |_| !log.containing("no longer assigned").is_empty()).await;
        let line = log.containing("no longer assigned").remove(0);
        assert!(line.contains("t-0") && line.contains(cause), "{protocol}: {line}");
        tokio::join!(closed(&consumer), closed(&peer));
    }
}
