//! What the log says about failures and their end.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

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
    first.commit(cursus_consumer::Commit::All, Some(TIMEOUT)).await.unwrap();
    closed(&first).await;

    cluster.lose_tail("t", 0, 3).unwrap();
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the short log", &second, |c| c.statistics().last_error.is_some_and(|it| it.contains("ends at 3")))
        .await;
    cluster.fill("t", 3, 10).unwrap();
    within_timeout("a record", second.poll(None)).await.unwrap();
    let warnings = log.containing("Reading continues at offset 3");
    assert!(warnings[0].ends_with("--group g --replay g-2 --from 0:0`"), "{warnings:?}");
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
